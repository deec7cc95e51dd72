//! A master as the home of change feeds: asks all shards for the readers that are here. [`source`] answers such questions.
//!
//! ```text
//!   feed::Readers --Question--> this shard:    source, in a thread -------------------------.
//!                          `--> other shards:  POLLUX CHANGES in a thread --> their source --+--Answer--> feed::Readers
//! ```
//!
//! Invariant: scans and questions have separate threads, so two homes that ask each other cannot block each other.

mod source;

use std::time::Duration;

use base::routes::{FormerRoute, NodeRoute};
use base::{ShardId, SlotSet, Tick};
use feed::{Answer, Call, Question, ReaderId, Readers, Shards};
use protocol::Verb;
use protocol::feeds::FeedGroup;
use replication::slots::{Lines, SlotsTarget};
pub(crate) use source::put_answer;
use wire::record::Stamp;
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
    pub(crate) source: source::Source,
    /// From the routes. An instance keeps its former shards when it returns to the standard edition.
    pub(super) former: Vec<FormerRoute>,
    askers: Threads,
    lines: Lines,
    /// The answers that readers at this node wait for.
    answers: Vec<(ReaderId, ShardId, Task<Option<Answer>>)>,
    /// The readers have no work before this moment, unless an answer comes or a client begins to wait.
    pub(crate) due: Tick,
}

impl FeedWork {
    pub(crate) fn is_idle(&self, keys: &Keyspace) -> bool {
        keys.feeds.is_unused() && self.answers.is_empty() && self.source.is_idle()
    }

    pub(crate) fn patience(&self, keys: &Keyspace, now: Tick) -> Duration {
        if keys.feeds.is_unused() { Duration::MAX } else { self.due.since(now) }
    }
}

/// An answer, or the thread that gets the answer. `None`: the shard cannot answer now.
pub(crate) enum Coming {
    Now(Option<Answer>),
    Later(Task<Option<Answer>>),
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

    /// The masters of all shards that have a log.
    fn feed_masters(&self) -> impl Iterator<Item = (ShardId, &NodeRoute)> {
        let serving = self.sharding.iter().flat_map(|it| &it.routes().shards);
        let serving = serving.map(|route| (route.shard, &route.master));
        let all = serving.chain(self.feeds.former.iter().map(|route| (route.shard, &route.master)));
        all.filter_map(|(shard, master)| Some((shard, master.as_ref()?)))
    }

    fn ask_shard(
        &mut self,
        keys: &mut Keyspace,
        shard: ShardId,
        question: Question,
        now: Tick,
    ) -> Coming {
        if shard == keys.feeds.shard() {
            return self.answer(keys, question, now);
        }
        let gone = self.feeds.former.iter().find(|it| it.shard == shard && it.is_gone);
        if let Some(end) = gone.and_then(|it| it.last_change) {
            return self.answer_for_former(keys, (shard, Stamp(end)), question);
        }
        let master = self.feed_masters().find(|(it, _)| *it == shard);
        let (Some(role), Some((_, master))) = (&self.replication, master) else {
            return Coming::Now(None);
        };
        let (identity, epoch) = (role.identity().clone(), role.epoch());
        let target =
            SlotsTarget { identity, epoch, shard, node: master.node, address: master.address };
        let words = [Verb::COMMAND.into(), Verb::Changes.name().into(), question.encode()];
        let lines = self.feeds.lines.clone();
        let ask = move |_: search::IsOver<'_>| {
            Answer::decode(lines.ask(&target, &words).ok()?.as_bytes()?)
        };
        let started = self.feeds.askers.start("feed-ask", self.front.net.wake_handle(), ask);
        started.map_or(Coming::Now(None), Coming::Later)
    }

    /// Passes answers on, asks the next questions, and wakes the clients whose entries have come.
    #[cold]
    pub(crate) fn tend_feeds(&mut self, keys: &mut Keyspace, now: Tick) {
        self.send_answers();
        for (reader, shard, task) in self.feeds.answers.extract_if(.., |(.., task)| task.is_done())
        {
            keys.feeds.readers.receive(reader, shard, task.take().flatten());
            self.feeds.due = now;
        }
        if now < self.feeds.due {
            return;
        }
        self.tend_source(keys, now);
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
        let serving = match &self.sharding {
            Some(sharding) => {
                let with_slots = sharding.routes().shards.iter().filter(|it| !it.slots.is_empty());
                with_slots.map(|route| route.shard).collect()
            }
            None => vec![keys.feeds.shard()],
        };
        let former = self.feeds.former.iter().map(|it| (it.shard, it.last_change.map(Stamp)));
        let (shards, stamp) = (Shards { serving, former: former.collect() }, keys.present_stamp());
        let clients = &self.front.clients;
        let is_waiting = |call: &Call| {
            let session = clients.by_id(ClientId(call.client)).and_then(|token| clients.get(token));
            session.is_some_and(|it| it.blocked.is_some() && it.commands == call.number)
        };
        for (reader, shard, question) in keys.feeds.readers.asks((&shards, stamp), is_waiting, now)
        {
            match self.ask_shard(keys, shard, question, now) {
                Coming::Now(answer) => keys.feeds.readers.receive(reader, shard, answer),
                Coming::Later(task) => self.feeds.answers.push((reader, shard, task)),
            }
        }
    }

    /// Keeps a reader for each group, so that the group's lag is known, and its position moves past other keys' changes.
    fn tend_groups(&mut self, keys: &mut Keyspace, now: Tick) {
        keys.drop_stale_readers();
        self.feeds.lines.retain(|node| self.feed_masters().any(|(_, master)| master.node == node));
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
            let window = group.map(feed::Group::window);
            FeedGroup {
                feed: feed.name.clone(),
                name: String::from_utf8_lossy(&name).into_owned(),
                position: String::from_utf8_lossy(IdText::of(stored).as_bytes()).into_owned(),
                consumers: group.map_or(0, |it| it.consumers() as u64),
                pending: group.map_or(0, |it| it.pending() as u64),
                waiting_since: group.and_then(feed::Group::waiting_since),
                error: window
                    .and_then(|it| it.gap().map(|gap| &*gap.0).or(it.failure()))
                    .map(str::to_owned),
            }
        }))
    }
}

fn wake_readers(keys: &mut Keyspace, key: &str) {
    (0..keys.databases()).for_each(|db| keys.interest.arrived(db, key.as_bytes()));
}

fn wake_all_readers(keys: &mut Keyspace) {
    let all = Vec::from_iter(keys.feeds.all.iter().map(protocol::feeds::Feed::key));
    all.iter().for_each(|key| wake_readers(keys, key));
}
