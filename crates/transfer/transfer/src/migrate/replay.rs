//! Applies the changes of the feeds to the receiving side.
//!
//! A key is *in step* if its copy equals the original at the position of the feeds. A command is replayed only on keys that
//! are in step. In every other case, and after any doubt about the result, the key goes into the backlog.
//!
//! The main doubt is expiry. The receiving side expires keys by its own clock, so a command may arrive just after its key has
//! gone. So a PTTL goes before each command whose key may have a deadline.

mod notes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use api::KeyFilter;
use base::SlotSet;
use remote::Info;
use wire::resp::response::Response;

use self::notes::Notes;
use super::backlog::{Backlog, Position};
use super::changes::{Change, Deadline, Kind, Write};
use super::side::{SCRIPT_WORDS_MAX, Side, bytes_of_command};

const BATCH_COMMANDS: usize = 1024;
/// One op of the log for many keys costs masters, replicas and archives much less than an op for each key.
pub(super) const MSET_BYTES: usize = 32 << 10;
const WITNESSES_COUNT_MAX: usize = 256;
/// An older command with a relative deadline would give the copy a date that the verifier reports.
const FRESH: Duration = Duration::from_millis(200);

/// The state of one feed.
#[derive(Debug, Default)]
pub(super) struct Origin {
    /// The feeds have no common order, so only one feed is replayed for each slot.
    pub(super) slots: SlotSet,
    /// A former session may have replayed the commands up to this offset.
    pub(super) replays_after: u64,
    /// While the selected database is unknown: keys of that database, each with an offset since which the key exists.
    pub(super) witnesses: HashMap<Vec<u8>, u64>,
}

#[derive(Debug)]
enum Queued {
    /// Asks for the time that the key has left.
    Probe(Write),
    Write(Write),
    /// Moves data from the first argument to the key.
    Transfer(Write),
    /// An MSET of keys from a snapshot.
    Strings(Write),
}

impl Queued {
    fn write(&self) -> &Write {
        let (Queued::Probe(write)
        | Queued::Write(write)
        | Queued::Transfer(write)
        | Queued::Strings(write)) = self;
        write
    }
}

#[derive(Debug, Default)]
pub(super) struct Replayer {
    pub(super) origins: Vec<Origin>,
    /// Each key that is being read, and whether a change has named the key.
    pub(super) watched: HashMap<Vec<u8>, bool>,
    /// The receiving side must not be written.
    pub(super) is_off: bool,
    /// Removals go into the backlog, where a comparison tells an expiry from a client's write.
    pub(super) compares_removals: bool,
    pub(super) replayed: u64,
    pub(super) have_definitions_changed: bool,
    /// Every command that is still to come is younger than this time.
    pub(super) caught_up_at: Option<Instant>,
    /// The selected databases that have had keys on either side.
    dbs: BTreeSet<u16>,
    /// Changed keys of an unknown database, which may be missing in `dbs`.
    unplaced: Vec<Vec<u8>>,
    /// Some key has had a deadline.
    has_deadlines: bool,
    /// The receiving side has evicted keys, so any key may be missing.
    evicts: bool,
    notes: Notes,
    queue: Vec<Queued>,
    queued_db: u16,
    queued_bytes: usize,
}

impl Replayer {
    /// Reads the newest INFO of both sides.
    pub(super) fn observe(&mut self, from: &Side, to: &Side) {
        let expiring = |info: &Info| {
            let has_expired = info.number("expired_keys") != Some(0);
            u64::from(has_expired || info.databases().any(|it| it.expires > 0))
        };
        self.has_deadlines |= from.sum(expiring) + to.sum(expiring) > 0;
        self.evicts |= to.evicted() > 0;
        self.dbs.extend(from.dbs().union(&to.dbs()));
    }

    pub(super) fn is_busy(&self, db: u16, key: &[u8]) -> bool {
        self.notes.get(db, key).is_some_and(|note| note.is_busy())
    }

    /// Records that the key is in step. Small keys that do not change get no note.
    pub(super) fn note_copy(&mut self, db: u16, key: &[u8], has_deadline: bool, is_large: bool) {
        self.has_deadlines |= has_deadline;
        if is_large || self.notes.get(db, key).is_some() {
            let note = self.notes.entry(db, key);
            (note.is_copied, note.is_lasting, note.has_counted) = (true, !has_deadline, false);
        }
    }
}

/// A replayer at work. [`Replay::finish`] must end that work.
pub(super) struct Replay<'a> {
    pub(super) state: &'a mut Replayer,
    pub(super) from: &'a mut Side,
    pub(super) to: &'a mut Side,
    pub(super) backlog: &'a mut Backlog,
    pub(super) filter: &'a KeyFilter,
}

/// The place of a command.
#[derive(Clone, Copy)]
struct At {
    feed: usize,
    offset: u64,
    db: u16,
}

impl Replay<'_> {
    /// `position`: that of the feed after the command.
    pub(super) fn apply(
        &mut self,
        feed: usize,
        position: &mut Position,
        change: Change<'_>,
    ) -> Result<(), String> {
        let offset = position.offset;
        match (change, position.db.map(|db| At { feed, offset, db })) {
            (Change::Select(db), _) => position.db = db,
            (Change::Definitions, _) => self.state.have_definitions_changed = true,
            (Change::Script, _) => self.backlog.is_inexact = true,
            (Change::All, _) => {
                self.flush()?;
                self.backlog.needs_scan = true;
                (self.state.notes, self.state.origins[feed].witnesses) = Default::default();
                self.state.watched.values_mut().for_each(|is_named| *is_named = true);
            }
            (Change::Value { db: Some(db), key }, _)
            | (Change::Value { key, .. }, Some(At { db, .. })) => self.copy_later(db, key),
            (Change::Write(write), Some(at)) => _ = self.write(at, write)?,
            (Change::Rename { from, to }, Some(at)) => self.rename(at, from, to)?,
            (Change::Move { from, to, pops_left, pushes_left }, Some(at)) => {
                self.move_element(at, (from, pops_left), (to, pushes_left))?;
            }
            (Change::Write(write), None) => {
                let exists = matches!(write.kind, Kind::Overwrite | Kind::Add | Kind::CountField);
                self.copy_from_any_db(feed, write.key(), exists.then_some(offset));
            }
            (Change::Value { key, .. }, None) => self.copy_from_any_db(feed, key, None),
            (Change::Rename { from, to } | Change::Move { from, to, .. }, None) => {
                self.copy_from_any_db(feed, from, None);
                self.copy_from_any_db(feed, to, Some(offset));
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<(), String> {
        self.flush()?;
        let unplaced = std::mem::take(&mut self.state.unplaced);
        if !unplaced.is_empty() {
            self.from.refresh()?;
            for db in &self.from.dbs() - &self.state.dbs {
                unplaced.iter().for_each(|key| self.copy_later(db, key));
            }
        }
        Ok(())
    }

    pub(super) fn selects(&self, db: u16, key: &[u8]) -> bool {
        self.filter.has_db(db) && self.filter.has_name(key)
    }

    pub(super) fn is_at_home(&self, feed: usize, key: &[u8]) -> bool {
        let origins = &self.state.origins;
        origins.len() == 1 || origins[feed].slots.contains(self.from.grouping.slot_of(key))
    }

    /// Puts a key into the backlog.
    pub(super) fn copy_later(&mut self, db: u16, key: &[u8]) {
        if self.selects(db, key) {
            self.touch(db, key).is_copied = false;
            self.backlog.add((db, key.to_vec()));
        }
    }

    /// Sends a command that builds a value of a snapshot.
    pub(super) fn load(&mut self, db: u16, write: Write) -> Result<(), String> {
        self.queue(db, Queued::Write(write))
    }

    /// Sends a string of a snapshot that has no deadline.
    pub(super) fn load_string(
        &mut self,
        db: u16,
        key: Vec<u8>,
        text: Vec<u8>,
    ) -> Result<(), String> {
        let (pair, state) = ([key, text], &mut *self.state);
        let bytes = state.queued_bytes + bytes_of_command(&pair);
        if let Some(Queued::Strings(mset)) = state.queue.last_mut()
            && state.queued_db == db
            && bytes / MSET_BYTES == state.queued_bytes / MSET_BYTES
            && !self.to.is_cluster
        {
            mset.words.extend(pair);
            state.queued_bytes = bytes;
            return Ok(());
        }
        let mut mset = Write::new(Kind::Overwrite, &[b"MSET"]);
        mset.words.extend(pair);
        self.queue(db, Queued::Strings(mset))
    }

    fn touch(&mut self, db: u16, key: &[u8]) -> &mut notes::Note {
        self.state.dbs.insert(db);
        if let Some(is_named) = self.state.watched.get_mut(key) {
            *is_named = true;
        }
        let note = self.state.notes.entry(db, key);
        note.changed_at = Some(Instant::now());
        note
    }

    /// `exists_at`: the offset of the command, if the key exists after the command.
    fn copy_from_any_db(&mut self, feed: usize, key: &[u8], exists_at: Option<u64>) {
        for db in self.state.dbs.clone() {
            self.copy_later(db, key);
        }
        self.state.unplaced.push(key.to_vec());
        let witnesses = &mut self.state.origins[feed].witnesses;
        match exists_at {
            None => _ = witnesses.remove(key),
            Some(_) if witnesses.len() >= WITNESSES_COUNT_MAX => {}
            Some(offset) => _ = witnesses.entry(key.to_vec()).or_insert(offset),
        }
    }

    /// `overwrites`: the result does not depend on the present copy.
    fn may_replay(&self, at: At, key: &[u8], overwrites: bool) -> bool {
        !self.state.is_off
            && !self.backlog.is_inexact
            && at.offset > self.state.origins[at.feed].replays_after
            && self.selects(at.db, key)
            && self.is_at_home(at.feed, key)
            && match overwrites && self.backlog.aside.is_none() {
                true => !self.backlog.has(at.db, key),
                false => self.is_in_step(at.db, key),
            }
    }

    fn is_in_step(&self, db: u16, key: &[u8]) -> bool {
        let is_copied = || self.state.notes.get(db, key).is_some_and(|note| note.is_copied);
        !self.backlog.has(db, key) && (!self.backlog.is_scanning() || is_copied())
    }

    /// Returns whether the command is replayed.
    fn write(&mut self, at: At, mut write: Write) -> Result<bool, String> {
        let (key, kind) = (write.key(), write.kind);
        let overwrites = matches!(kind, Kind::Overwrite | Kind::Remove);
        let needs_value = match kind {
            // A master of a cluster also removes the keys that have moved to another master.
            Kind::Remove => self.state.compares_removals || self.from.is_cluster,
            Kind::RemoveFields => self.state.compares_removals,
            // The field may have expired just before its increment arrived. A new deadline would keep the wrong count.
            Kind::ExpireFields => self.state.notes.get(at.db, key).is_some_and(|it| it.has_counted),
            _ => false,
        };
        let is_too_long = self.to.is_fenced() && write.words.len() > SCRIPT_WORDS_MAX;
        if needs_value || is_too_long || !self.may_replay(at, key, overwrites) {
            self.copy_later(at.db, key);
            return Ok(false);
        }
        let note = self.touch(at.db, key);
        note.is_copied = true;
        note.is_lasting = write.deadline.is_none() && (overwrites || note.is_lasting);
        note.has_counted |= kind == Kind::CountField;
        self.state.has_deadlines |= write.deadline.is_some() || kind == Kind::ExpireFields;
        if !overwrites && kind != Kind::Expire {
            self.probe(at.db, key)?;
        }
        // Before Redis 7, XGROUP lacks this option, which only feeds statistics.
        if let [_, _, _, _, _, .., option, _] = &write.words[..]
            && write.key_at == 2
            && self.to.version < 7
            && option.eq_ignore_ascii_case(b"ENTRIESREAD")
        {
            write.words.truncate(write.words.len() - 2);
        }
        self.state.replayed += 1;
        self.queue(at.db, Queued::Write(write)).map(|()| true)
    }

    fn rename(&mut self, at: At, from: &[u8], to: &[u8]) -> Result<(), String> {
        let write = Write::new(Kind::Overwrite, &[b"RENAME", from, to]);
        if !self.transfer(at, Write { key_at: 2, deadline: Some(Deadline::Date), ..write })? {
            [from, to].into_iter().for_each(|key| self.copy_later(at.db, key));
        }
        Ok(())
    }

    fn move_element(
        &mut self,
        at: At,
        (from, pops_left): (&[u8], bool),
        (to, pushes_left): (&[u8], bool),
    ) -> Result<(), String> {
        let end = |is_left: bool| if is_left { &b"LEFT"[..] } else { b"RIGHT" };
        let write = match (pops_left, pushes_left) {
            (false, true) => Write::new(Kind::Add, &[b"RPOPLPUSH", from, to]),
            _ => Write::new(Kind::Add, &[b"LMOVE", from, to, end(pops_left), end(pushes_left)]),
        };
        if self.transfer(at, Write { key_at: 2, ..write })? {
            return Ok(());
        }
        let pop = Write::new(Kind::Update, &[if pops_left { b"LPOP" } else { b"RPOP" }, from]);
        if self.write(at, pop)?
            && self.may_replay(at, to, false)
            && let Some(Response::Bulk(element)) = self.flush()?
            && self.is_in_step(at.db, from)
        {
            let push = if pushes_left { b"LPUSH" } else { b"RPUSH" };
            return self.write(at, Write::new(Kind::Add, &[push, to, &element])).map(drop);
        }
        self.copy_later(at.db, to);
        Ok(())
    }

    /// Replays a command with two keys. Returns false if the receiving side cannot run the command as a whole.
    fn transfer(&mut self, at: At, write: Write) -> Result<bool, String> {
        let (from, to, overwrites) = (&write.words[1], write.key(), write.kind == Kind::Overwrite);
        if !(self.to.are_together(from, to)
            && self.may_replay(at, from, false)
            && self.may_replay(at, to, overwrites))
        {
            return Ok(false);
        }
        let has_counted = self.touch(at.db, from).has_counted;
        let note = self.touch(at.db, to);
        (note.is_copied, note.has_counted) = (true, has_counted);
        note.is_lasting &= !overwrites;
        self.probe(at.db, from)?;
        if !overwrites {
            self.probe(at.db, to)?;
        }
        self.state.replayed += 1;
        self.queue(at.db, Queued::Transfer(write)).map(|()| true)
    }

    fn probe(&mut self, db: u16, key: &[u8]) -> Result<(), String> {
        let is_lasting = || self.state.notes.get(db, key).is_some_and(|note| note.is_lasting);
        if self.state.evicts || self.state.has_deadlines && !is_lasting() {
            self.queue(db, Queued::Probe(Write::new(Kind::Update, &[b"PTTL", key])))?;
        }
        Ok(())
    }

    /// A probe stays in the batch of its command.
    fn queue(&mut self, db: u16, queued: Queued) -> Result<(), String> {
        let Replayer { queue, queued_db, queued_bytes, .. } = &*self.state;
        let is_full = queue.len() >= BATCH_COMMANDS || *queued_bytes >= self.to.room.batch_bytes();
        if *queued_db != db || is_full && !matches!(queue.last(), Some(Queued::Probe(_))) {
            self.flush()?;
        }
        self.state.queued_db = db;
        self.state.queued_bytes += bytes_of_command(&queued.write().words);
        self.state.queue.push(queued);
        Ok(())
    }

    /// Sends the queued commands. Returns the last reply.
    fn flush(&mut self) -> Result<Option<Response>, String> {
        let (queue, db) = (std::mem::take(&mut self.state.queue), self.state.queued_db);
        self.state.queued_bytes = 0;
        if queue.is_empty() {
            return Ok(None);
        }
        let begun = Instant::now();
        let commands = Vec::from_iter(queue.iter().map(|it| (it.write().key(), &it.write().words)));
        let mut replies = match self.to.select(db)? {
            true => self.to.apply(&commands)?,
            false => vec![Response::Null; queue.len()],
        };
        let took_ms = begun.elapsed().as_millis() as i64 + 1;
        for (queued, reply) in queue.iter().zip(&replies) {
            if !self.is_certain(db, queued, reply, took_ms) {
                self.copy_later(db, queued.write().key());
            }
        }
        Ok(replies.pop())
    }

    /// Whether the reply shows that the key is still in step.
    fn is_certain(&mut self, db: u16, queued: &Queued, reply: &Response, took_ms: i64) -> bool {
        let write = queued.write();
        if write.deadline.is_some() {
            // An earlier probe of the same batch may have found no deadline.
            self.state.notes.entry(db, write.key()).is_lasting = false;
        }
        let is_fresh = || self.state.caught_up_at.is_some_and(|at| at.elapsed() < FRESH);
        let is_positive = |reply: &Response| matches!(reply, Response::Integer(1..));
        match (queued, reply) {
            (Queued::Probe(_), Response::Integer(-1)) => {
                self.state.notes.entry(db, write.key()).is_lasting = true;
                true
            }
            (Queued::Probe(_), _) => matches!(reply, Response::Integer(left) if *left > took_ms),
            (Queued::Transfer(_), Response::Error(_) | Response::Null) => {
                self.copy_later(db, &write.words[1]);
                false
            }
            (Queued::Transfer(_), _) => self.is_in_step(db, &write.words[1]),
            (Queued::Strings(_), Response::Error(_) | Response::Null) => {
                write.words[1..].iter().step_by(2).for_each(|key| self.copy_later(db, key));
                false
            }
            _ if write.kind == Kind::Optional => true,
            _ if write.deadline == Some(Deadline::Relative) && !is_fresh() => false,
            (_, Response::Error(_) | Response::Null) => false,
            // Before Redis 7, a deleted entry can be claimed. Newer servers drop the pending entry instead.
            (_, Response::Array(ids)) if write.kind == Kind::Claim => {
                !ids.is_empty() || self.from.version >= 7
            }
            (_, Response::Array(each)) if write.kind == Kind::ExpireFields => {
                each.iter().all(is_positive)
            }
            _ => !matches!(write.kind, Kind::Expire | Kind::ExpireFields) || is_positive(reply),
        }
    }
}
