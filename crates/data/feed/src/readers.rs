//! The readers of all feeds whose home is this node: a window for each XREAD client, and the groups.

use std::collections::BTreeMap;
use std::fmt;

use base::{ShardId, Tick, UnixMs};
use protocol::feeds::{Feed, Feeds};
use wire::record::Stamp;
use wire::stream::StreamId;

use crate::entry::Entry;
use crate::group::Group;
use crate::id;
use crate::message::{Answer, Gap, Question};
use crate::window::{Demand, Shards, Window};

/// The windows for XREAD. Each may hold some megabytes.
const WINDOWS_MAX: usize = 64;
/// A window reads ahead for this long after a read, ms.
const READ_AHEAD_MS: u64 = 200;
/// The window of an XREAD client stays for this long after a read, ms.
const KEPT_MS: u64 = 60_000;
/// An XREAD client gets a `progress` entry when its position is this far behind, ms.
const PROGRESS_MS: u64 = 10_000;
const TEND_MS: u64 = 1_000;

/// Names a reader while its questions are on their way. Never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReaderId(u64);

/// One run of a read command. A command that waits runs again with the same `client` and `number`.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub client: u64,
    /// Tells the commands of a client apart.
    pub number: u64,
    pub count_max: usize,
    /// With BLOCK. Any other command waits only until the present changes are known.
    pub blocks: bool,
    pub now: Tick,
}

/// A user who may read only some keys of the feed.
#[derive(Clone, Copy)]
pub struct Viewer<'a> {
    pub name: &'a [u8],
    /// Gets the database and the key.
    pub may_read: &'a dyn Fn(u16, &[u8]) -> bool,
}

impl fmt::Debug for Viewer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Viewer({})", self.name.escape_ascii())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Found {
    Entries(usize),
    /// No entry, but the reader may go on from this later position.
    Progress(StreamId),
    Nothing,
    /// The command must wait, and run again when [`Readers::take_news`] names its feed.
    NotYet,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    Gap(Gap),
    /// The snapshot has failed for this reason, and is tried again.
    NoSnapshot(String),
    TooManyReaders,
    TooManyConsumers,
}

#[derive(Debug)]
enum Kind {
    /// `viewer`: the window has dropped entries that this user may not read, so no other user can take the window over.
    Plain {
        window: Window,
        position: StreamId,
        viewer: Option<Box<[u8]>>,
    },
    Group {
        name: Box<[u8]>,
        group: Group,
    },
}

#[derive(Debug)]
struct Reader {
    feed: Feed,
    kind: Kind,
    /// `None`: no client has read yet.
    read_at: Option<Tick>,
    waits: Vec<Call>,
    has_news: bool,
}

impl Reader {
    fn window(&self) -> &Window {
        let (Kind::Plain { window, .. } | Kind::Group { group: Group { window, .. }, .. }) =
            &self.kind;
        window
    }

    fn window_mut(&mut self) -> &mut Window {
        let (Kind::Plain { window, .. } | Kind::Group { group: Group { window, .. }, .. }) =
            &mut self.kind;
        window
    }

    fn demand(&self, now: Tick) -> Option<Demand> {
        let since = self.waits.iter().filter(|call| !call.blocks).map(|call| call.now).max();
        if !self.waits.is_empty() || self.read_at.is_some_and(|at| now.ms_since(at) < READ_AHEAD_MS)
        {
            return Some(Demand::Reading { since: since.unwrap_or_default() });
        }
        matches!(self.kind, Kind::Group { .. }).then_some(Demand::Lag)
    }

    /// Ends or notes the wait of a command that has got `count` entries.
    fn conclude(&mut self, call: Call, count: usize) -> Result<Found, Refusal> {
        self.read_at = Some(call.now);
        let earlier = self.waits.extract_if(.., |it| it.client == call.client).next();
        let call = earlier.filter(|it| it.number == call.number).unwrap_or(call);
        if count > 0 {
            return Ok(Found::Entries(count));
        }
        if let Some(gap) = self.window().gap() {
            return Err(Refusal::Gap(gap.clone()));
        }
        if let Some(why) = self.window().failure() {
            return Err(Refusal::NoSnapshot(why.to_owned()));
        }
        if let Kind::Plain { window, position, .. } = &mut self.kind
            && let Some(later) = window.progress_of(*position)
            && (later.ms >= position.ms.saturating_add(PROGRESS_MS)
                || window.has_passed_former_shard(*position))
        {
            *position = later;
            return Ok(Found::Progress(later));
        }
        // Ready entries that a consumer does not get are in the lanes of other consumers.
        if !call.blocks
            && (self.window().is_complete(call.now) || self.window().first_ready().is_some())
        {
            return Ok(Found::Nothing);
        }
        self.waits.push(call);
        Ok(Found::NotYet)
    }
}

#[derive(Debug, Default)]
pub struct Readers {
    all: BTreeMap<ReaderId, Reader>,
    last_id: u64,
    next_tending: Tick,
    /// No two snapshots of this home have the same time.
    next_snapshot: UnixMs,
}

impl Readers {
    fn insert(&mut self, feed: &Feed, kind: Kind) -> ReaderId {
        self.last_id += 1;
        let reader =
            Reader { feed: feed.clone(), kind, read_at: None, waits: Vec::new(), has_news: false };
        self.all.insert(ReaderId(self.last_id), reader);
        ReaderId(self.last_id)
    }

    /// XREAD: passes the entries after `after` to `put`.
    pub fn read(
        &mut self,
        feed: &Feed,
        (after, viewer): (StreamId, Option<Viewer<'_>>),
        call: Call,
        mut put: impl FnMut(&Entry),
    ) -> Result<Found, Refusal> {
        let id = self.window_at(feed, (after, viewer.map(|it| it.name)), call.client)?;
        let reader = self.all.get_mut(&id).expect("found above");
        let Kind::Plain { window, position, .. } = &mut reader.kind else {
            unreachable!("a window was found")
        };
        let entries = std::iter::from_fn(|| window.take()).filter_map(|entry| match viewer {
            Some(viewer) => entry.shown(viewer.may_read),
            None => Some(entry),
        });
        let entries = entries.take(call.count_max).inspect(|entry| put(entry));
        let count = entries.map(|entry| *position = entry.id).count();
        let found = reader.conclude(call, count);
        if matches!(found, Err(Refusal::Gap(_))) {
            self.all.remove(&id);
        }
        found
    }

    /// The window that the client waits at, an unused window at this position, or a new window.
    fn window_at(
        &mut self,
        feed: &Feed,
        (after, user): (StreamId, Option<&[u8]>),
        client: u64,
    ) -> Result<ReaderId, Refusal> {
        let plain = || self.all.iter().filter(|(_, it)| matches!(it.kind, Kind::Plain { .. }));
        let fitting = plain().filter(|(_, it)| {
            matches!(&it.kind, Kind::Plain { position, viewer, .. } if (*position, viewer.as_deref()) == (after, user))
                && it.feed == *feed
                && it.waits.iter().all(|call| call.client == client)
        });
        if let Some((id, _)) = fitting.max_by_key(|(_, it)| it.waits.len()) {
            return Ok(*id);
        }
        if plain().count() >= WINDOWS_MAX {
            let unused =
                plain().filter(|(_, it)| it.waits.is_empty()).min_by_key(|(_, it)| it.read_at);
            let id = *unused.ok_or(Refusal::TooManyReaders)?.0;
            self.all.remove(&id);
        }
        let (window, viewer) = (Window::new(after, feed), user.map(Box::from));
        Ok(self.insert(feed, Kind::Plain { window, position: after, viewer }))
    }

    fn find_group(&self, feed: &str, wanted: &[u8]) -> Option<(ReaderId, &Group)> {
        self.all.iter().find_map(|(id, reader)| match &reader.kind {
            Kind::Group { name, group } if reader.feed.name == feed && **name == *wanted => {
                Some((*id, group))
            }
            _ => None,
        })
    }

    /// The group, if it is in memory.
    pub fn known_group(&self, feed: &str, name: &[u8]) -> Option<&Group> {
        self.find_group(feed, name).map(|(_, group)| group)
    }

    /// The reader of a group. It begins again if the feed's key has another position than the group has stored there.
    fn group_reader(&mut self, feed: &Feed, name: &[u8], stored: StreamId) -> &mut Reader {
        let known = self.find_group(&feed.name, name).filter(|(_, group)| group.stored == stored);
        let id = known.map(|(id, _)| id).unwrap_or_else(|| {
            self.forget_group(&feed.name, name);
            self.insert(feed, Kind::Group { name: name.into(), group: Group::new(stored, feed) })
        });
        self.all.get_mut(&id).expect("found above")
    }

    pub fn group(&mut self, feed: &Feed, name: &[u8], stored: StreamId) -> &mut Group {
        let Kind::Group { group, .. } = &mut self.group_reader(feed, name, stored).kind else {
            unreachable!("the reader of a group was found")
        };
        group
    }

    pub fn forget_group(&mut self, feed: &str, name: &[u8]) {
        if let Some((id, _)) = self.find_group(feed, name) {
            self.all.remove(&id);
        }
    }

    /// XREADGROUP. `pending_after`: the consumer wants its pending entries after this ID, and no new entries.
    pub fn read_group(
        &mut self,
        (feed, name, stored): (&Feed, &[u8], StreamId),
        (consumer, pending_after, is_done): (&[u8], Option<StreamId>, bool),
        call: Call,
        put: impl FnMut(&Entry),
    ) -> Result<Found, Refusal> {
        let group = self.group(feed, name, stored);
        let owner = group.meet(consumer, call.client, call.now).ok_or(Refusal::TooManyConsumers)?;
        if let Some(after) = pending_after {
            return Ok(Found::Entries(group.redeliver(
                owner,
                (after, call.count_max),
                call.now,
                put,
            )));
        }
        let count = group.deliver(owner, (call.count_max, is_done), call.now, put);
        self.group_reader(feed, name, stored).conclude(call, count)
    }

    /// Keeps the readers of these feeds, and of the groups that `has_group` knows.
    pub fn retain(&mut self, feeds: &Feeds, has_group: impl Fn(&Feed, Option<&[u8]>) -> bool) {
        self.all.retain(|_, reader| {
            let group =
                if let Kind::Group { name, .. } = &reader.kind { Some(&**name) } else { None };
            feeds.get(&reader.feed.name) == Some(&reader.feed) && has_group(&reader.feed, group)
        });
    }

    /// Ends the waits of commands that are over, and gives the questions that are due.
    /// `stamp`: the present stamp of the home's shard, which no delivered entry is newer than.
    pub fn asks(
        &mut self,
        (shards, stamp): (&Shards, Stamp),
        is_waiting: impl Fn(&Call) -> bool,
        now: Tick,
    ) -> Vec<(ReaderId, ShardId, Question)> {
        self.next_snapshot = self.next_snapshot.max(stamp.time().plus_ms(1));
        let mut asks = Vec::new();
        for (id, reader) in &mut self.all {
            reader.waits.retain(&is_waiting);
            reader.window_mut().set_shards(shards);
            reader.has_news |= reader.window().gap().is_some();
            let Some(demand) = reader.demand(now) else { continue };
            let Reader {
                feed,
                kind: Kind::Plain { window, .. } | Kind::Group { group: Group { window, .. }, .. },
                ..
            } = reader;
            let due = window.asks((feed, shards), demand, (now, &mut self.next_snapshot));
            asks.extend(due.into_iter().map(|(shard, question)| (*id, shard, question)));
        }
        asks
    }

    /// `None`: the shard could not be asked.
    pub fn receive(&mut self, id: ReaderId, shard: ShardId, answer: Option<Answer>) {
        if let Some(reader) = self.all.get_mut(&id) {
            reader.window_mut().receive(shard, answer);
            reader.has_news = true;
        }
    }

    /// The oldest position from which a reader can go on. A reader that has yet to get a snapshot needs no log.
    pub fn oldest_position(&self) -> Option<Stamp> {
        let readers = self.all.values().filter(|it| it.window().gap().is_none());
        let positions = readers.map(|it| match &it.kind {
            Kind::Plain { position, .. } => *position,
            Kind::Group { group, .. } => group.position(),
        });
        positions.filter(|it| *it != StreamId::MIN).map(id::stamp_of).min()
    }

    /// The feeds whose waiting commands should run again.
    pub fn take_news(&mut self) -> impl Iterator<Item = &Feed> {
        let readers = self.all.values_mut();
        readers.filter_map(|it| {
            (std::mem::take(&mut it.has_news) && !it.waits.is_empty()).then_some(&it.feed)
        })
    }

    /// Does the work of each second, if that work is due. Returns whether it was.
    pub fn tend(&mut self, now: Tick) -> bool {
        if now < self.next_tending {
            return false;
        }
        self.next_tending = now.plus_ms(TEND_MS);
        self.all.retain(|_, reader| match &mut reader.kind {
            Kind::Group { group, .. } => {
                reader.has_news |= group.tend(now);
                true
            }
            Kind::Plain { .. } => {
                !reader.waits.is_empty()
                    || reader.read_at.is_some_and(|at| now.ms_since(at) < KEPT_MS)
            }
        });
        true
    }

    /// When [`Readers::asks`] or [`Readers::tend`] has work next.
    pub fn due(&self, now: Tick) -> Tick {
        let due = self.all.values().filter_map(|it| it.window().due(it.demand(now)?));
        due.fold(self.next_tending, Tick::min)
    }
}
