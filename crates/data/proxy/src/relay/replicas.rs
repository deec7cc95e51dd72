//! Sends reads to replicas (`read-replicas`), to take load off the masters.
//!
//! ```text
//!   GET k --> whose turn is it?
//!               master   --> the link that all clients share
//!               replica  --> POLLUX READ 5-7 1000, if the required position has changed; GET k
//!                              `- BEHIND, LAGGING, MOVED: the read goes to the master
//!   after the requests of a turn: POLLUX POSITION --> the positions that clients have seen (`link::positions`)
//! ```
//!
//! Invariants
//! - Reads go only to replicas of the routes, and only on links that are ready. No client waits for a replica that is gone.
//! - A read that a replica does not answer goes to the master, and the client does not notice.

use std::collections::HashMap;
use std::mem;

use base::routes::ShardRoute;
use base::{NodeId, Position, ShardId};
use catalog::{COMMANDS, Category, CommandSpec, Flag};
use net::Token;
use tracing::debug;

use super::Relay;
use crate::link::positions::{Lane, ReadState};
use crate::link::profile::ProfileId;
use crate::link::queue::{Due, Recipient};
use crate::link::{Link, LinkId, Purpose, write_read};
use crate::pending::retries::Retry;
use crate::settings::ReplicaReads;

const POSITION: &[u8] = b"*2\r\n$6\r\nPOLLUX\r\n$8\r\nPOSITION\r\n";
/// The link to a replica is closed if a read stays unanswered for this long, ms.
const SILENCE_MS_MAX: u64 = 1000;
/// A link that was not used for this long is closed, ms.
const IDLE_MS_MAX: u64 = 60_000;
/// How long a replica gets no reads after its link was lost, ms.
const REST_AFTER_LOSS_MS: u64 = 1000;
/// How long a replica gets no reads after it has reported that its data is too old or missing, ms.
const REST_AFTER_LAG_MS: u64 = 100;

/// A worker's links to replicas, and the order in which nodes answer reads.
#[derive(Debug)]
pub(crate) struct Replicas {
    settings: ReplicaReads,
    /// Whether replicas answer a command, indexed by the command's id.
    answered: Vec<bool>,
    links: HashMap<(ProfileId, NodeId), LinkId>,
    /// Replicas that get no reads, each until this time on the clock of the worker.
    resting: HashMap<NodeId, u64>,
    /// The round-robin counter of each shard, by the place of the shard.
    turns: Vec<usize>,
    /// The number of reads of each node since the last report to the hub.
    reads: HashMap<NodeId, u64>,
}

/// Whether replicas may answer a command. The command must read keys, and must not depend on a cursor, a loaded script or the
/// time of the last access, which differ between nodes.
fn is_answered(spec: &CommandSpec) -> bool {
    let is_of_master = spec.categories.contains(Category::Scripting)
        || spec.name.ends_with("scan")
        || spec.name.starts_with("object|")
        || matches!(spec.name, "pfcount" | "touch");
    spec.has(Flag::Readonly) && !spec.keys.is_empty() && !is_of_master
}

impl Replicas {
    pub(crate) fn new() -> Replicas {
        Replicas {
            settings: ReplicaReads::default(),
            answered: COMMANDS.iter().map(is_answered).collect(),
            links: HashMap::new(),
            resting: HashMap::new(),
            turns: Vec::new(),
            reads: HashMap::new(),
        }
    }

    #[inline]
    pub(crate) fn are_read(&self) -> bool {
        self.settings.are_on
    }

    /// Whether this command may go to replicas.
    #[inline]
    pub(crate) fn may_answer(&self, spec: &CommandSpec) -> bool {
        self.settings.are_on && self.answered[spec.id.index()]
    }

    fn count_read(&mut self, node: NodeId) {
        *self.reads.entry(node).or_default() += 1;
    }

    /// The arguments of the first POLLUX READ on a connection: the required position and the largest lag.
    pub(crate) fn first_terms(&self) -> (Position, u64) {
        (Position::default(), self.settings.lag_ms_max)
    }

    /// The replica that answers the next reads of a shard. `None`: the master answers them.
    fn next(&mut self, place: usize, route: &ShardRoute, now_ms: u64) -> Option<NodeId> {
        self.resting.retain(|_, until_ms| *until_ms > now_ms);
        let replicas = route.replicas.iter().map(|replica| replica.node);
        let ready: Vec<NodeId> = replicas.filter(|node| !self.resting.contains_key(node)).collect();
        if ready.is_empty() {
            return None;
        }
        if place >= self.turns.len() {
            self.turns.resize(place + 1, 0);
        }
        let turn = self.turns[place] % (ready.len() + self.settings.master_weight);
        self.turns[place] = turn + 1;
        ready.get(turn).copied()
    }
}

/// The `Due` for a request that a node answers with its position.
fn position_due(request: &[u8], now_ms: u64) -> Due {
    Due { to: Recipient::Position, ..Due::own(request.len(), now_ms) }
}

impl Relay {
    /// Applies a change of `read-replicas` and its related settings.
    pub(crate) fn apply_replica_settings(&mut self) {
        let wanted = self.env.view.settings.replica_reads;
        let former = mem::replace(&mut self.replicas.settings, wanted);
        if former == wanted {
            return;
        }
        if wanted.are_on && !former.are_on {
            for client in self.clients.iter_mut() {
                client.reading = ReadState::with_past();
            }
        }
        // Each client waits for its requests in flight before its reads follow the new settings.
        self.router.epoch += 1;
        let links: Vec<LinkId> = self.replicas.links.values().copied().collect();
        links.into_iter().for_each(|id| self.leave_replica(id));
    }

    /// Sends a client's read to a replica, or to the master of the shard at `place`.
    pub(crate) fn send_read(
        &mut self,
        token: Token,
        profile: ProfileId,
        place: usize,
        due: Due,
        request: &[u8],
    ) -> LinkId {
        match self.choose_replica(token, profile, place) {
            Some(id) => {
                self.push(id, due, request);
                id
            }
            None => self.send_read_to_master(profile, place, due, request),
        }
    }

    fn send_read_to_master(
        &mut self,
        profile: ProfileId,
        place: usize,
        due: Due,
        request: &[u8],
    ) -> LinkId {
        if let Some(master) = &self.router.map.shard(place).master {
            self.replicas.count_read(master.node);
        }
        self.send_to_shard(profile, place, due, request)
    }

    /// The link to the replica that gets this read. `None`: the master gets the read.
    fn choose_replica(&mut self, token: Token, profile: ProfileId, place: usize) -> Option<LinkId> {
        let (route, now_ms) = (self.router.map.shard(place), self.env.now_ms);
        let shard = route.shard;
        let client = self.clients.get_mut(token)?;
        // Such a client must not read data that is older than its WATCH, or than a message that it has received. Also, only
        // masters track keys.
        let is_session =
            client.watch.is_some() || client.subscriptions.is_some() || client.tracking.is_some();
        // Replicas do not answer for moving slots.
        let is_for_master = is_session || self.router.map.is_second(place);
        let wanted = match is_for_master || client.reading.needs_masters(now_ms) {
            true => None,
            false => client.reading.reader(shard, || self.replicas.next(place, route, now_ms)),
        };
        let ready = wanted.and_then(|node| self.ready_link(shard, profile, node));
        let client = self.clients.get_mut(token)?;
        let needed = client.reading.note_read(shard, ready.map(|(_, connection)| connection))?;
        let (id, _) = ready?;
        self.require(id, needed);
        Some(id)
    }

    /// The link to a replica and its connection, if the link is ready. Otherwise the link connects at the end of the turn.
    fn ready_link(
        &mut self,
        shard: ShardId,
        profile: ProfileId,
        node: NodeId,
    ) -> Option<(LinkId, Token)> {
        let id = match self.replicas.links.get(&(profile, node)).copied() {
            Some(id) => id,
            None => {
                let id = self.open_link(shard, profile, Purpose::Replica { node });
                self.replicas.links.insert((profile, node), id);
                id
            }
        };
        let link = &self.links[id];
        if let Some(connection) = &link.connection {
            return (connection.greetings == 0).then_some((id, connection.token));
        }
        if link.retry_ms <= self.env.now_ms {
            self.links.list(id);
        }
        None
    }

    /// Makes a replica answer the following reads only if it has reached `position`.
    fn require(&mut self, id: LinkId, position: Position) {
        let Some(needed) = self.links[id].node_position.require(position) else { return };
        let mut request = Vec::new();
        write_read(&mut request, needed, self.replicas.settings.lag_ms_max);
        self.push(id, position_due(&request, self.env.now_ms), &request);
    }

    /// Queues POLLUX POSITION after the requests of this turn, to learn how new the data in their replies is.
    pub(super) fn request_position(&mut self, id: LinkId) {
        let link = &mut self.links[id];
        if link.purpose.is_for_all() && mem::take(&mut link.node_position.is_due) {
            link.queue.push(position_due(POSITION, self.env.now_ms), POSITION);
        }
    }

    /// Takes the reply to POLLUX POSITION or POLLUX READ. No earlier reply on the link shows newer data.
    pub(super) fn take_position(&mut self, id: LinkId, reply: &[u8]) {
        let Link { shard, purpose, node_position, .. } = &mut self.links[id];
        let lane = Lane::link(*purpose);
        let text = std::str::from_utf8(reply).ok().and_then(|text| text.strip_prefix('+'));
        let position = text.and_then(|text| text.trim_end().parse::<Position>().ok());
        // A node of an older version, or without a role, reports no position. The age of its replies stays unknown.
        let Some(position) = position else { return node_position.answered.clear() };
        node_position.reached = position;
        for (token, reply) in node_position.answered.drain(..) {
            if let Some(client) = self.clients.get_mut(token) {
                client.reading.place(*shard, lane, reply, position);
            }
        }
    }

    /// Notes that a client is about to get a reply which has come by this link.
    #[inline]
    pub(super) fn note_reply(&mut self, id: LinkId, due: &Due) {
        if self.replicas.are_read() {
            self.note_reply_position(id, due);
        }
    }

    fn note_reply_position(&mut self, id: LinkId, due: &Due) {
        let Some(token) = self.gathers.client_of(due.to) else { return };
        let Link { shard, purpose, connection, node_position, .. } = &mut self.links[id];
        let (Some(connection), Some(client)) = (connection, self.clients.get_mut(token)) else {
            return;
        };
        let lane = Lane::link(*purpose);
        let number = client.reading.note_reply(*shard, lane, connection.token, due.only_reads);
        if purpose.is_for_all() {
            node_position.answered.push((token, number));
        }
        if let Purpose::Replica { node } = purpose {
            self.replicas.count_read(*node);
        }
    }

    /// A replica has refused a read: `replies` says why.
    pub(super) fn take_refusal(&mut self, id: LinkId, due: Due, request: &[u8], replies: &[u8]) {
        // A replica that lacks one write, or has moving slots, can still answer other reads.
        let is_about_this = replies.starts_with(b"-BEHIND ") || replies.starts_with(b"-MOVED ");
        if !is_about_this && let Purpose::Replica { node } = self.links[id].purpose {
            self.replicas.resting.insert(node, self.env.now_ms + REST_AFTER_LAG_MS);
        }
        self.retry_at_master(id, due, request);
    }

    /// Sends a read that a replica has not answered to the master of the shard.
    fn retry_at_master(&mut self, id: LinkId, due: Due, request: &[u8]) {
        let link = &self.links[id];
        let (shard, profile) = (link.shard, link.profile);
        if let Some(client) =
            self.gathers.client_of(due.to).and_then(|token| self.clients.get_mut(token))
        {
            client.reading.leave_replica(shard);
        }
        match self.router.map.place_of(shard) {
            Some(place) => {
                let place = self.router.place_of_request(place, request);
                self.send_read_to_master(profile, place, due, request);
            }
            None => {
                let (profile, request) = (self.profiles.share(profile), request.to_vec());
                self.retry_later(Retry { profile, shard: None, dedicated_to: None, due, request });
            }
        }
    }

    /// Closes the link to a replica. Its unanswered reads go to the master.
    pub(crate) fn leave_replica(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(id) else { return };
        let unanswered = link.queue.take_all();
        if let Purpose::Replica { node } = link.purpose {
            self.replicas.links.remove(&(link.profile, node));
        }
        for (due, request) in unanswered {
            if due.to != Recipient::Position {
                self.retry_at_master(id, due, &request);
            }
        }
        self.remove_link(id);
    }

    /// Like [`Relay::leave_replica`]. The replica also gets no reads for a while.
    pub(super) fn lose_replica(&mut self, id: LinkId) {
        if let Purpose::Replica { node } = self.links[id].purpose {
            debug!(%node, "a replica is not read from for a while");
            self.replicas.resting.insert(node, self.env.now_ms + REST_AFTER_LOSS_MS);
        }
        self.leave_replica(id);
    }

    /// Closes the links to replicas that hang, and unused links. Reports the numbers of reads to the hub.
    pub(crate) fn check_replicas(&mut self) {
        if !self.replicas.reads.is_empty() {
            self.env.hub.add_reads(self.replicas.reads.drain());
        }
        let (mut silent, mut idle) = (Vec::new(), Vec::new());
        for id in self.replicas.links.values() {
            let link = &self.links[*id];
            match link.queue.oldest_ms() {
                Some(since_ms) if self.env.now_ms > since_ms + SILENCE_MS_MAX => silent.push(*id),
                None if self.env.now_ms > link.used_ms + IDLE_MS_MAX => idle.push(*id),
                Some(_) | None => {}
            }
        }
        silent.into_iter().for_each(|id| self.lose_replica(id));
        idle.into_iter().for_each(|id| self.leave_replica(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::tests::routes;

    #[test]
    fn replicas_answer_what_means_the_same_everywhere() {
        let replicas = Replicas::new();
        let check = |names: &str, expect: bool| {
            for name in names.split(' ') {
                let spec = catalog::find_full(name.as_bytes()).expect(name);
                assert_eq!(replicas.answered[spec.id.index()], expect, "{name}");
            }
        };
        check(
            "get mget hgetall lrange zrange smembers exists ttl type strlen xrange sort_ro",
            true,
        );
        check("set getdel getex incr lpop spop sort eval eval_ro fcall_ro", false);
        check("scan hscan keys dbsize randomkey touch object|freq pfcount ping watch", false);
    }

    #[test]
    fn turns_follow_the_weights() {
        let mut route = routes(1).shards.remove(0);
        let mut second = route.replicas[0].clone();
        second.node = NodeId(200);
        route.replicas.push(second);
        let mut replicas = Replicas::new();
        let mut turns = |weight: usize, now_ms: u64| {
            replicas.settings.master_weight = weight;
            replicas.turns.clear();
            replicas.resting.insert(NodeId(200), 50);
            let turns = [(); 6].map(|()| replicas.next(0, &route, now_ms).map_or(0, |node| node.0));
            turns.to_vec()
        };
        assert_eq!(turns(1, 60), [100, 200, 0, 100, 200, 0]);
        assert_eq!(turns(2, 40), [100, 0, 0, 100, 0, 0], "one of them rests");
        assert_eq!(turns(0, 40), [100; 6]);
        route.replicas.clear();
        assert_eq!(replicas.next(0, &route, 60), None);
    }
}
