//! What clients have seen of each shard, so that no replica shows them anything older.
//!
//! ```text
//!   client    SET k 1 --> master, by now at 5-7                   GET k --> replica, if it has 5-7
//!                                   |                                           ^
//!   LinkPosition      POLLUX POSITION after the requests of a turn --> 5-7              |
//!   ReadState   reply 1 of this shard shows nothing newer than that --------------'
//! ```
//!
//! Invariants
//! - When a client has received a reply, its next requests see at least what that reply has shown or written.
//! - Requests of a client that are under way at the same time are not answered in another order than they have: what may change
//!   something waits for its reads at replicas, and all reads of a shard go to one node.

use std::mem;

use base::{NodeId, Position, ShardId};
use net::Token;

use super::Purpose;

/// Reads of a client that one node answers before the turn is another's, which may not have what the first one has shown.
const READS_PER_TURN: u32 = 8;
/// Reads that the master answers after a write, while that is on its way to the replicas.
const READS_AFTER_WRITE: u32 = 2;
/// A client that sends a write before replicas have answered its reads has to wait for them. For this long, ms, its next reads go to
/// masters, so that it does not wait again.
const MIXED_MS: u64 = 100;

/// What a request is to those who may answer it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    /// Replicas may answer it.
    Read,
    /// It changes nothing, and replicas do not answer it.
    Query,
    /// It may change something.
    Change,
}

/// By which links to a shard something has come: replies of different ones may overtake each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    /// The first, that to a replica, or one of the client's own.
    First,
    /// That for slots which the shard gives away.
    Second,
}

impl Lane {
    pub(crate) fn link(purpose: Purpose) -> Lane {
        if purpose == Purpose::Moving { Lane::Second } else { Lane::First }
    }
}

/// The side of a client.
#[derive(Debug, Default)]
pub(crate) struct ReadState {
    /// A round begins with each request that finds nothing under way.
    round: u64,
    /// A replica was asked in this round.
    is_at_replicas: bool,
    /// A master was asked in this round for what is no read.
    is_at_masters: bool,
    /// Until then, on the clock of the worker, masters answer its reads.
    mixed_until_ms: u64,
    /// There were replies that nobody has noted.
    has_past: bool,
    /// In the order of their ids.
    shards: Vec<ShardReads>,
}

/// What a client has seen of one shard.
#[derive(Clone, Copy, Debug)]
struct ShardReads {
    shard: ShardId,
    /// The round in which it was asked last.
    round: u64,
    /// Replies so far by each kind of link ([`Lane`]); and up to which of them nothing is newer than `position`.
    replies: [u64; 2],
    placed: [u64; 2],
    position: Position,
    /// The connection by which a replica was asked last; `None`: since then somebody else was.
    last: Option<Token>,
    /// Whose turn it is to answer reads (`None`: the master's), and for how many more.
    reader: Option<NodeId>,
    left: u32,
}

impl ReadState {
    /// Of a client that was served before replies were noted.
    pub(crate) fn with_past() -> ReadState {
        ReadState { has_past: true, ..ReadState::default() }
    }

    /// Takes note of a request. `is_first`: nothing is under way. `false`: it has to wait until nothing is.
    pub(crate) fn begin(&mut self, kind: RequestKind, is_first: bool, now_ms: u64) -> bool {
        if is_first {
            self.round += 1;
            (self.is_at_replicas, self.is_at_masters) = (false, false);
        }
        if kind == RequestKind::Change && self.is_at_replicas {
            self.mixed_until_ms = now_ms + MIXED_MS;
            return false;
        }
        self.is_at_masters |= kind != RequestKind::Read;
        true
    }

    /// Whether only masters may answer its reads at present.
    pub(crate) fn needs_masters(&self, now_ms: u64) -> bool {
        self.is_at_masters || now_ms < self.mixed_until_ms
    }

    /// Whose turn it is to answer reads of this shard: that of a replica, or of the master. `next` decides when a turn is over.
    pub(crate) fn reader(
        &mut self,
        shard: ShardId,
        next: impl FnOnce() -> Option<NodeId>,
    ) -> Option<NodeId> {
        let round = self.round;
        let seen = self.seen(shard);
        if seen.left == 0 && seen.round != round {
            (seen.reader, seen.left) = (next(), READS_PER_TURN);
        }
        seen.left = seen.left.saturating_sub(1);
        seen.reader
    }

    /// The shard is asked for a read: by this connection to a replica, or its master. Returns what the replica must have; `None`: the
    /// master has to answer.
    pub(crate) fn ask(&mut self, shard: ShardId, replica: Option<Token>) -> Option<Position> {
        let round = self.round;
        let seen = self.seen(shard);
        let is_under_way = mem::replace(&mut seen.round, round) == round;
        // One connection answers in order, so that nothing older can follow.
        let is_same = replica.is_some() && replica == seen.last;
        let may_change = !is_under_way && seen.replies == seen.placed;
        seen.last = replica.filter(|_| is_same || may_change);
        let needed = seen.last.map(|_| seen.position);
        self.is_at_replicas |= needed.is_some();
        needed
    }

    /// A reply of this shard has come. Returns its number, for [`ReadState::place`].
    pub(crate) fn hear(
        &mut self,
        shard: ShardId,
        lane: Lane,
        connection: Token,
        only_reads: bool,
    ) -> u64 {
        let seen = self.seen(shard);
        seen.replies[lane as usize] += 1;
        seen.last = seen.last.filter(|last| *last == connection);
        if !only_reads {
            (seen.reader, seen.left) = (None, READS_AFTER_WRITE);
        }
        seen.replies[lane as usize]
    }

    /// Up to this reply the shard has shown nothing that is newer than `position`.
    pub(crate) fn place(&mut self, shard: ShardId, lane: Lane, reply: u64, position: Position) {
        let seen = self.seen(shard);
        seen.position = seen.position.max(position);
        if reply == seen.replies[lane as usize] {
            seen.placed[lane as usize] = reply;
        }
    }

    /// The replica did not answer: it is the turn of the master.
    pub(crate) fn leave_replica(&mut self, shard: ShardId) {
        let seen = self.seen(shard);
        (seen.reader, seen.left, seen.last) = (None, READS_PER_TURN, None);
    }

    fn seen(&mut self, shard: ShardId) -> &mut ShardReads {
        let at = match self.shards.binary_search_by_key(&shard, |seen| seen.shard) {
            Ok(at) => at,
            Err(at) => {
                let seen = ShardReads {
                    shard,
                    round: 0,
                    replies: [u64::from(self.has_past), 0],
                    placed: [0; 2],
                    position: Position::default(),
                    last: None,
                    reader: None,
                    left: 0,
                };
                self.shards.insert(at, seen);
                at
            }
        };
        &mut self.shards[at]
    }
}

/// The side of a link: how new the data of its node is.
#[derive(Debug, Default)]
pub(crate) struct LinkPosition {
    /// The node has everything up to here.
    pub(crate) reached: Position,
    /// What a replica was told to have before it answers.
    needed: Position,
    /// There are requests after which the position was not asked for.
    pub(crate) is_due: bool,
    /// Clients that were answered since the position was told, each with the number of the reply.
    pub(crate) answered: Vec<(Token, u64)>,
}

impl LinkPosition {
    /// What the node has to be told so that it answers only if it has `position`. `None`: nothing.
    pub(crate) fn require(&mut self, position: Position) -> Option<Position> {
        // What it has it will always have.
        let [wanted, held] = [position, self.needed]
            .map(|needed| if needed <= self.reached { Position::default() } else { needed });
        if wanted == held {
            return None;
        }
        self.needed = wanted;
        Some(wanted)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use base::Epoch;
    use net::{Driver, TcpOptions};

    use super::*;

    const SHARD: ShardId = ShardId(1);
    const REPLICA: NodeId = NodeId(7);

    fn at(epoch: u64, opid: u64) -> Position {
        Position { epoch: Epoch(epoch), opid }
    }

    /// Names of two connections.
    fn connections() -> [Token; 2] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut driver = Driver::new().unwrap();
        [(); 2].map(|()| {
            let stream = TcpStream::connect(address).unwrap();
            driver.adopt(stream, &TcpOptions::default()).unwrap()
        })
    }

    #[test]
    fn a_replica_needs_what_the_client_has_seen() {
        let [master, replica] = connections();
        let mut reading = ReadState::default();
        assert!(reading.begin(RequestKind::Read, true, 0));
        assert_eq!(reading.ask(SHARD, Some(replica)), Some(at(0, 0)), "it has seen nothing");
        let reply = reading.hear(SHARD, Lane::First, replica, true);
        // By the same connection nothing older can come.
        reading.begin(RequestKind::Read, true, 0);
        assert!(reading.ask(SHARD, Some(replica)).is_some());
        reading.place(SHARD, Lane::First, reply, at(5, 3));

        reading.begin(RequestKind::Change, true, 0);
        let reply = reading.hear(SHARD, Lane::First, master, false);
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.ask(SHARD, Some(replica)), None, "nobody knows how new its write is");
        reading.place(SHARD, Lane::First, reply, at(5, 7));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.ask(SHARD, Some(replica)), Some(at(5, 7)));
        // The next master has fewer ops, and newer ones.
        let reply = reading.hear(SHARD, Lane::First, master, true);
        reading.place(SHARD, Lane::First, reply, at(6, 6));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.ask(SHARD, Some(replica)), Some(at(6, 6)));
    }

    #[test]
    fn of_a_client_with_a_past_the_master_answers_first() {
        let [master, replica] = connections();
        let mut reading = ReadState::with_past();
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.ask(SHARD, Some(replica)), None);
        let reply = reading.hear(SHARD, Lane::First, master, true);
        reading.place(SHARD, Lane::First, reply, at(1, 1));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.ask(SHARD, Some(replica)), Some(at(1, 1)));
    }

    #[test]
    fn positions_are_told_by_each_link_for_itself() {
        let [master, replica] = connections();
        let mut reading = ReadState::default();
        reading.begin(RequestKind::Read, true, 0);
        let second = reading.hear(SHARD, Lane::Second, master, true);
        let first = reading.hear(SHARD, Lane::First, master, true);
        reading.place(SHARD, Lane::First, first, at(1, 3));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.ask(SHARD, Some(replica)), None, "the other reply may be newer");
        reading.place(SHARD, Lane::Second, second, at(1, 5));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.ask(SHARD, Some(replica)), Some(at(1, 5)));
    }

    #[test]
    fn what_is_under_way_keeps_its_order() {
        let [_, replica] = connections();
        let mut reading = ReadState::default();
        reading.begin(RequestKind::Read, true, 0);
        reading.ask(SHARD, Some(replica));
        assert!(reading.begin(RequestKind::Query, false, 0));
        assert!(reading.needs_masters(0), "a later read must not show less than that answer");
        assert!(!reading.begin(RequestKind::Change, false, 0), "the read would see the change");
        assert!(reading.begin(RequestKind::Change, true, 0));
        // It went to the master, and what follows does not overtake it.
        reading.ask(SHARD, None);
        assert_eq!(reading.ask(SHARD, Some(replica)), None);
        // Who does so all the time does not wait each time.
        reading.begin(RequestKind::Read, true, 1);
        assert!(reading.needs_masters(1) && !reading.needs_masters(MIXED_MS));
    }

    #[test]
    fn nodes_take_turns() {
        let [master, _] = connections();
        let mut reading = ReadState::default();
        let read = |reading: &mut ReadState, next: Option<NodeId>| {
            reading.begin(RequestKind::Read, true, 0);
            let reader = reading.reader(SHARD, || next);
            reading.ask(SHARD, None);
            reader
        };
        for _ in 0..READS_PER_TURN {
            assert_eq!(read(&mut reading, Some(REPLICA)), Some(REPLICA));
        }
        assert_eq!(read(&mut reading, None), None);
        reading.hear(SHARD, Lane::First, master, false);
        for _ in 0..READS_AFTER_WRITE {
            assert_eq!(read(&mut reading, Some(REPLICA)), None);
        }
        assert_eq!(read(&mut reading, Some(REPLICA)), Some(REPLICA));
        reading.leave_replica(SHARD);
        assert_eq!(read(&mut reading, Some(REPLICA)), None);
    }

    #[test]
    fn a_replica_is_told_only_what_is_news() {
        let mut node_position = LinkPosition { reached: at(1, 5), ..LinkPosition::default() };
        assert_eq!(node_position.require(at(1, 5)), None);
        assert_eq!(node_position.require(at(1, 8)), Some(at(1, 8)));
        assert_eq!(node_position.require(at(1, 8)), None);
        assert_eq!(node_position.require(at(1, 3)), Some(at(0, 0)), "others need less");
        node_position.require(at(1, 8));
        node_position.reached = at(1, 9);
        assert_eq!(node_position.require(at(0, 0)), None);
    }
}
