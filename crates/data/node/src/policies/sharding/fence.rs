//! Slots that are about to be another shard's: what may be about them waits, unanswered, until that is decided.
//!
//! ```text
//!   GET, SET, ... key of these slots ---.
//!   PUBLISH in a channel of them        |
//!   EXEC with such a command, or WATCH  |
//!   FLUSHALL, FLUSHDB, SWAPDB           +--> held --routes--> MOVED, or it runs
//!   scripts: they may name any key -----'
//!   everything else                     -->  runs
//! ```
//!
//! Reads wait as well: when the other shard has the slots, this one may be the last to hear of it. Messages would miss the subscribers
//! that are there already.
//!
//! A WATCH cannot follow its key, and libraries such as arq take a failed EXEC for a conflict. So keys leave only when their
//! [recent watches](recently_watched) have ended, and new watches wait meanwhile.

use base::{Grouping, Slot, SlotSet, Tick};
use catalog::{Args, CommandSpec, Flag, Property};

use super::{Sharding, Subject};
use crate::basics::queued::Queued;
use crate::clients::client::Session;
use crate::clients::frontend::Frontend;
use crate::data::keyspace::Keyspace;

/// How long a client may take from WATCH to EXEC before its keys leave all the same, ms. The config servers give a fence 1 s.
pub(crate) const WATCH_PATIENCE_MS: u64 = 500;

/// The keys of the clients that have begun to watch within [`WATCH_PATIENCE_MS`], and whose EXEC can still succeed.
pub(crate) fn recently_watched<'f>(
    front: &'f Frontend,
    keys: &'f Keyspace,
    now: Tick,
) -> impl Iterator<Item = &'f [u8]> {
    let sessions = keys.interest.has_watched().then(|| front.clients.iter());
    let recent = sessions.into_iter().flatten().filter(move |session| {
        session.watched.first().is_some_and(|it| now.ms_since(it.since) < WATCH_PATIENCE_MS)
            && !keys.interest.is_broken(session.token)
    });
    recent.flat_map(|session| &session.watched).map(|watched| &*watched.key)
}

impl Sharding {
    /// Has commands on these slots wait from now on, as far as they are this shard's, and lets all others run.
    pub(crate) fn fence(&mut self, fenced: Option<&SlotSet>) {
        let fenced = fenced.filter(|fenced| fenced.meets(&self.slots));
        self.open =
            fenced.map(|fenced| self.slots.iter().filter(|slot| !fenced.contains(*slot)).collect());
    }

    /// The slots of this shard that are not about to be another shard's.
    pub(crate) fn open_slots(&self) -> &SlotSet {
        self.open.as_ref().unwrap_or(&self.slots)
    }

    /// Whether a slot of this shard is about to be another one's.
    pub(crate) fn is_fenced(&self, slot: Slot) -> bool {
        self.slots.contains(slot) && self.open.as_ref().is_some_and(|open| !open.contains(slot))
    }

    /// Whether a command has to wait.
    #[inline]
    pub(crate) fn holds(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        grouping: &Grouping,
    ) -> bool {
        if let Some(closing) = &self.closing
            && spec.name == "watch"
            && session.watched.is_empty()
            && args.iter_from(1).any(|key| closing.contains(grouping.slot_of(key)))
        {
            return true;
        }
        let Some(open) = &self.open else { return false };
        let may_leave = |spec: &CommandSpec, args: &Args<'_>| {
            may_leave(open, spec, args, grouping)
                || spec.name == "publish" && self.is_fenced(Slot::of(args.key(1)))
        };
        match &session.transaction {
            None => may_leave(spec, args),
            Some(transaction) if spec.is(Property::Exec) => {
                let mut queue = transaction.queue.iter();
                // Whether a watched key has changed is for the other shard to know, too.
                let mut watched =
                    session.watched.iter().map(|watched| grouping.slot_of(&watched.key));
                watched.any(|slot| !open.contains(slot))
                    || queue.any(|queued| may_leave(queued.spec, &queued.args()))
            }
            Some(_) => false,
        }
    }

    /// Whether the command of a client that waits for a key has to wait on, though the key is there.
    pub(crate) fn holds_parked(&self, command: &Queued, grouping: &Grouping) -> bool {
        let open = self.open.as_ref();
        open.is_some_and(|open| may_leave(open, command.spec, &command.args(), grouping))
    }
}

/// Whether a command may be about other slots than these.
#[cold]
fn may_leave(open: &SlotSet, spec: &CommandSpec, args: &Args<'_>, grouping: &Grouping) -> bool {
    // All commands that call scripts have this flag.
    if spec.has(Flag::NoMandatoryKeys) {
        return true;
    }
    let mut subject = Subject::default();
    subject.add(spec, args, open, grouping);
    subject.foreign.is_some() || subject.first.is_none() && spec.has(Flag::Write)
}
