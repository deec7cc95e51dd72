//! A master's work for change feeds: answers questions about its log, and asks all shards for the feeds that are at home here.
//!
//! ```text
//!   feed::Readers --Ask--> this shard:    scan in a thread ------------------------------.
//!                     `--> other shards:  POLLUX CHANGES in a thread --> their scan -----+--Part--> feed::Readers
//! ```
//!
//! Invariant: scans and questions have separate threads, so two homes that ask each other cannot block each other.

use std::time::Duration;

use base::{ShardId, SlotSet, Tick};
use feed::{Ask, Call, Part, ReaderId, Readers};
use net::Token;
use protocol::Verb;
use protocol::feeds::FeedGroup;
use replication::slots::{Lines, SlotsTarget};
use wire::record::Stamp;
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::stream::IdText;

use crate::clients::client::ClientId;
use crate::clients::threads::{Task, Threads};
use crate::data::keyspace::Keyspace;
use crate::policies::sharding::Standing;
use crate::server::node::Node;

/// Between two looks whether this node has become a master, ms.
const STANDBY_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct FeedWork {
    scanners: Threads,
    askers: Threads,
    lines: Lines,
    /// The answers that readers at this node wait for. `None`: the shard could not be asked.
    parts: Vec<(ReaderId, ShardId, Task<Option<Part>>)>,
    /// The answers that other homes wait for.
    answers: Vec<(Token, Task<Option<Part>>)>,
    /// The readers have no work before this moment, unless an answer comes or a client begins to wait.
    pub(crate) due: Tick,
}

impl FeedWork {
    pub(crate) fn is_idle(&self, keys: &Keyspace) -> bool {
        keys.feeds.is_unused() && self.parts.is_empty() && self.answers.is_empty()
    }

    pub(crate) fn patience(&self, keys: &Keyspace, now: Tick) -> Duration {
        if keys.feeds.is_unused() { Duration::MAX } else { self.due.since(now) }
    }
}

/// The answer of this shard, or the thread that makes the answer.
pub(crate) enum Answer {
    Now(Option<Part>),
    Later(Task<Option<Part>>),
}

impl Node {
    /// The slots that this node may write. `None`: the node is no master, or does not know its slots yet.
    fn open_slots(&self, keys: &Keyspace, now: Tick) -> Option<SlotSet> {
        let is_master =
            self.replication.as_ref().map_or(!keys.is_replica(), |it| it.has_lease(now));
        match &self.sharding {
            _ if !is_master || self.env.is_loading || keys.log().is_none() => None,
            Some(sharding) => {
                (sharding.standing == Standing::Master).then(|| sharding.open_slots().clone())
            }
            None => {
                Some(SlotSet::all()).filter(|all| keys.marked_slots().is_none_or(|it| it == all))
            }
        }
    }

    fn may_write_for_feed(&self, keys: &Keyspace, now: Tick) -> bool {
        match &self.replication {
            Some(_) => self.may_mark(keys, now),
            None => keys.may_clean_up(),
        }
    }

    /// Whether the executor may write the key of a feed, without a command.
    fn may_write_key(&self, keys: &Keyspace, key: &[u8], now: Tick) -> bool {
        let slot = keys.grouping().slot_of(key);
        self.may_write_for_feed(keys, now)
            && self.sharding.as_ref().is_none_or(|it| it.open_slots().contains(slot))
            && keys.transactions.table.holder(key).is_none()
    }

    /// Begins to answer a question about this shard's log.
    pub(crate) fn answer_ask(&mut self, keys: &mut Keyspace, ask: Ask, now: Tick) -> Answer {
        let Some(slots) = self.open_slots(keys, now) else { return Answer::Now(None) };
        if !keys.feeds.all.is_empty() && self.may_write_for_feed(keys, now) {
            keys.seal(Stamp(ask.seal));
        }
        keys.commit();
        let is_replicated = |op| self.replication.as_ref().is_none_or(|it| it.is_held_by_set(op));
        let held = keys.newest_held(keys.newest_op(), is_replicated);
        if is_replicated(u64::MAX) {
            keys.request_sync(keys.newest_op());
        }
        let state = keys.log_state(slots, held);
        if let Some(part) = state.answer_at_once(&ask) {
            return Answer::Now(Some(part));
        }
        let log = keys.log().expect("a master with slots has a log").log();
        let scan = move |_: search::IsOver<'_>| Some(feed::scan(&log, &state, &ask));
        let started = self.feeds.scanners.start("feed-scan", self.front.net.wake_handle(), scan);
        started.map_or(Answer::Now(None), Answer::Later)
    }

    /// The reply to `POLLUX CHANGES` leaves when the task is done.
    pub(crate) fn answer_later(&mut self, token: Token, task: Task<Option<Part>>) {
        self.feeds.answers.push((token, task));
    }

    fn ask_shard(&mut self, keys: &mut Keyspace, shard: ShardId, ask: Ask, now: Tick) -> Answer {
        if shard == keys.feeds.shard() {
            return self.answer_ask(keys, ask, now);
        }
        let route =
            self.sharding.iter().flat_map(|it| &it.routes().shards).find(|it| it.shard == shard);
        let (Some(role), Some(master)) =
            (&self.replication, route.and_then(|it| it.master.as_ref()))
        else {
            return Answer::Now(None);
        };
        let (identity, epoch) = (role.identity().clone(), role.epoch());
        let target =
            SlotsTarget { identity, epoch, shard, node: master.node, address: master.address };
        let words = [Verb::COMMAND.into(), Verb::Changes.name().into(), ask.encode()];
        let lines = self.feeds.lines.clone();
        let question =
            move |_: search::IsOver<'_>| Part::decode(lines.ask(&target, &words).ok()?.as_bytes()?);
        let started = self.feeds.askers.start("feed-ask", self.front.net.wake_handle(), question);
        started.map_or(Answer::Now(None), Answer::Later)
    }

    /// Passes answers on, asks the next questions, and wakes the clients whose entries have come.
    #[cold]
    pub(crate) fn tend_feeds(&mut self, keys: &mut Keyspace, now: Tick) {
        for (token, task) in self.feeds.answers.extract_if(.., |(_, task)| task.is_done()) {
            if let Some(output) = self.front.net.output(token) {
                put_part(
                    &mut ReplyWriter::new(output.chunk(), Protocol::Resp2),
                    task.take().flatten(),
                );
                self.front.touch(token);
            }
        }
        for (reader, shard, task) in self.feeds.parts.extract_if(.., |(.., task)| task.is_done()) {
            keys.feeds.readers.receive(reader, shard, task.take().flatten());
            self.feeds.due = now;
        }
        if now < self.feeds.due {
            return;
        }
        keys.remove_obsolete_feeds(|keys, key| self.may_write_key(keys, key, now));
        if self.open_slots(keys, now).is_none() {
            keys.feeds.readers.retain(&protocol::feeds::Feeds::default(), |_, _| false);
            self.feeds.lines.retain(|_| false);
            self.feeds.due = now.plus_ms(STANDBY_MS);
            // A client may wait through a short loss of the lease.
            return wake_all_readers(keys);
        }
        if keys.feeds.readers.tend(now) {
            self.tend_groups(keys, now);
        }
        self.ask_shards(keys, now);
        let news = Vec::from_iter(keys.feeds.readers.take_news().map(protocol::feeds::Feed::key));
        news.iter().for_each(|key| wake_readers(keys, key));
        self.feeds.due = keys.feeds.readers.due(now);
    }

    fn ask_shards(&mut self, keys: &mut Keyspace, now: Tick) {
        let shards = match &self.sharding {
            Some(sharding) => {
                let with_slots = sharding.routes().shards.iter().filter(|it| !it.slots.is_empty());
                with_slots.map(|route| route.shard).collect()
            }
            None => vec![keys.feeds.shard()],
        };
        let clients = &self.front.clients;
        let is_waiting = |call: &Call| {
            let session = clients.by_id(ClientId(call.client)).and_then(|token| clients.get(token));
            session.is_some_and(|it| it.blocked.is_some() && it.commands == call.number)
        };
        for (reader, shard, ask) in keys.feeds.readers.asks(&shards, is_waiting, now) {
            match self.ask_shard(keys, shard, ask, now) {
                Answer::Now(part) => keys.feeds.readers.receive(reader, shard, part),
                Answer::Later(task) => self.feeds.parts.push((reader, shard, task)),
            }
        }
    }

    /// Keeps a reader for each group, so that the group's lag is known, and its position moves past other keys' changes.
    fn tend_groups(&mut self, keys: &mut Keyspace, now: Tick) {
        keys.drop_stale_readers();
        let masters =
            || self.sharding.iter().flat_map(|it| &it.routes().shards).flat_map(|it| &it.master);
        self.feeds.lines.retain(|node| masters().any(|master| master.node == node));
        for feed in keys.feeds.all.clone().iter() {
            let key = feed.key();
            let may_write = self.may_write_key(keys, key.as_bytes(), now);
            for (name, stored) in keys.feed_groups(feed).into_iter().filter(|_| may_write) {
                keys.store_position(feed, &name, stored);
            }
        }
        // The reader of a waiting client may have been dropped.
        wake_all_readers(keys);
    }

    /// The groups whose home is this master.
    pub(crate) fn report_feeds(keys: &Keyspace) -> Vec<FeedGroup> {
        let readers: &Readers = &keys.feeds.readers;
        let at_home = keys
            .feeds
            .all
            .iter()
            .filter(|it| !keys.is_replica() && keys.serves(it.key().as_bytes()));
        let groups =
            at_home.flat_map(|feed| keys.feed_groups(feed).into_iter().map(move |it| (feed, it)));
        Vec::from_iter(groups.map(|(feed, (name, stored))| {
            let group = readers.known_group(&feed.name, &name);
            FeedGroup {
                feed: feed.name.clone(),
                name: String::from_utf8_lossy(&name).into_owned(),
                position: String::from_utf8_lossy(IdText::of(stored).as_bytes()).into_owned(),
                consumers: group.map_or(0, |it| it.consumers() as u64),
                pending: group.map_or(0, |it| it.pending() as u64),
                waiting_since: group.and_then(feed::Group::waiting_since),
                error: group.and_then(|it| Some(it.window().gap()?.0.clone())),
            }
        }))
    }
}

/// The reply to `POLLUX CHANGES`. Null: this node cannot answer now.
pub(crate) fn put_part(reply: &mut ReplyWriter<'_>, part: Option<Part>) {
    match part {
        Some(part) => reply.bulk(&part.encode()),
        None => reply.null(),
    }
}

fn wake_readers(keys: &mut Keyspace, key: &str) {
    (0..keys.databases()).for_each(|db| keys.interest.arrived(db, key.as_bytes()));
}

fn wake_all_readers(keys: &mut Keyspace) {
    let all = Vec::from_iter(keys.feeds.all.iter().map(protocol::feeds::Feed::key));
    all.iter().for_each(|key| wake_readers(keys, key));
}
