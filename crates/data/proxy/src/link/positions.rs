//! Tracks which log position each client has seen of each shard, so that no replica shows the client older data.
//!
//! ```text
//!   client         SET k 1 --> master, by now at 5-7                   GET k --> replica, if it has 5-7
//!                                        |                                           ^
//!   LinkPosition   POLLUX POSITION after the requests of a turn --> 5-7              |
//!   ReadState      reply 1 of this shard shows nothing newer than 5-7 ---------------'
//! ```
//!
//! Invariants
//! - When a client has received a reply, its next requests see at least what that reply has shown or written.
//! - Requests that a client has in flight together take effect in their order: a write waits for the client's reads at
//!   replicas, and all reads of one shard go to one node.

use std::mem;

use base::{NodeId, Position, ShardId};
use net::Token;

use super::Purpose;

/// How many consecutive reads of a client go to the same node. The next node may lag, and then cannot answer.
const READS_PER_TURN: u32 = 8;
/// How many reads the master answers after a write, while the write travels to the replicas.
const READS_AFTER_WRITE: u32 = 2;
/// A write waits until replicas have answered the client's earlier reads. After such a wait, the client's reads go to masters
/// for this long, so that the client does not wait again, ms.
const MIXED_MS: u64 = 100;

/// Classifies a request by which nodes may answer it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    /// A read that replicas may answer.
    Read,
    /// A request that changes nothing, but that only masters answer.
    Query,
    /// A request that may change data.
    Change,
}

/// Which of a shard's links a reply came on. Replies on different lanes may overtake each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    /// The first link, a link to a replica, or a dedicated link.
    First,
    /// The link for slots that are moving.
    Second,
}

impl Lane {
    pub(crate) fn link(purpose: Purpose) -> Lane {
        if purpose == Purpose::Moving { Lane::Second } else { Lane::First }
    }
}

/// What one client has seen of all shards.
#[derive(Debug, Default)]
pub(crate) struct ReadState {
    /// A round begins with each request that is sent while no other request is in flight.
    round: u64,
    /// A read went to a replica in this round.
    is_at_replicas: bool,
    /// A request other than a read went to a master in this round.
    is_at_masters: bool,
    /// Until this time, masters answer the client's reads.
    mixed_until_ms: u64,
    /// The client received replies before positions were tracked.
    has_past: bool,
    /// Sorted by shard id.
    shards: Vec<ShardReads>,
}

/// What a client has seen of one shard.
#[derive(Clone, Copy, Debug)]
struct ShardReads {
    shard: ShardId,
    /// The last round with a read of this shard.
    round: u64,
    /// The number of replies on each [`Lane`]. `placed` holds the number of the last reply whose data is known to be no
    /// newer than `position`.
    replies: [u64; 2],
    placed: [u64; 2],
    position: Position,
    /// The replica connection that got the last read. `None`: another node was used since.
    last: Option<Token>,
    /// The node that answers reads now (`None`: the master). `left` holds how many more reads go to that node.
    reader: Option<NodeId>,
    left: u32,
}

impl ReadState {
    /// The state of a client that was served before positions were tracked.
    pub(crate) fn with_past() -> ReadState {
        ReadState { has_past: true, ..ReadState::default() }
    }

    /// Notes a request. `is_first`: no other request is in flight. Returns `false` if the request must wait for the earlier
    /// replies.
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

    /// Whether only masters may answer the client's reads at present.
    pub(crate) fn needs_masters(&self, now_ms: u64) -> bool {
        self.is_at_masters || now_ms < self.mixed_until_ms
    }

    /// The replica that answers reads of this shard now, or `None` for the master. `next` picks another node when the
    /// current node has had its share of reads.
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

    /// Notes a read that is about to go to this replica connection, or to the master. Returns the position that the replica
    /// must have reached. `None`: the master must answer.
    pub(crate) fn note_read(&mut self, shard: ShardId, replica: Option<Token>) -> Option<Position> {
        let round = self.round;
        let seen = self.seen(shard);
        let is_under_way = mem::replace(&mut seen.round, round) == round;
        // A connection answers in order, so a later reply on it cannot show older data.
        let is_same = replica.is_some() && replica == seen.last;
        let may_change = !is_under_way && seen.replies == seen.placed;
        seen.last = replica.filter(|_| is_same || may_change);
        let needed = seen.last.map(|_| seen.position);
        self.is_at_replicas |= needed.is_some();
        needed
    }

    /// Notes a reply of this shard. Returns the number of the reply, for [`ReadState::place`].
    pub(crate) fn note_reply(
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

    /// Notes a transaction whose log positions are not known. The next read of each shard goes to its master.
    pub(crate) fn note_transaction(&mut self) {
        self.has_past = true;
        for seen in &mut self.shards {
            seen.replies[Lane::First as usize] += 1;
            seen.last = None;
        }
    }

    /// Records that the shard's replies up to this reply showed no data newer than `position`.
    pub(crate) fn place(&mut self, shard: ShardId, lane: Lane, reply: u64, position: Position) {
        let seen = self.seen(shard);
        seen.position = seen.position.max(position);
        if reply == seen.replies[lane as usize] {
            seen.placed[lane as usize] = reply;
        }
    }

    /// The replica did not answer, so the master answers the next reads.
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

/// The log position of a link's node, which shows how new its data is.
#[derive(Debug, Default)]
pub(crate) struct LinkPosition {
    /// The node has all ops up to this position.
    pub(crate) reached: Position,
    /// The position that the replica was told to reach before it answers.
    needed: Position,
    /// Requests were sent since the last `POLLUX POSITION`.
    pub(crate) is_due: bool,
    /// Clients that got a reply since the node last reported its position, each with the number of that reply.
    pub(crate) answered: Vec<(Token, u64)>,
}

impl LinkPosition {
    /// The position to send with POLLUX READ, so that the node answers only if it has `position`. `None`: no new POLLUX READ is
    /// needed.
    pub(crate) fn require(&mut self, position: Position) -> Option<Position> {
        // A node never falls back from a position that it has reached.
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

    /// The tokens of two connections.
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
        assert_eq!(reading.note_read(SHARD, Some(replica)), Some(at(0, 0)), "it has seen nothing");
        let reply = reading.note_reply(SHARD, Lane::First, replica, true);
        // The same connection cannot return older data.
        reading.begin(RequestKind::Read, true, 0);
        assert!(reading.note_read(SHARD, Some(replica)).is_some());
        reading.place(SHARD, Lane::First, reply, at(5, 3));

        reading.begin(RequestKind::Change, true, 0);
        let reply = reading.note_reply(SHARD, Lane::First, master, false);
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(
            reading.note_read(SHARD, Some(replica)),
            None,
            "nobody knows how new its write is"
        );
        reading.place(SHARD, Lane::First, reply, at(5, 7));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.note_read(SHARD, Some(replica)), Some(at(5, 7)));
        // The next master has a lower op number, but a newer epoch.
        let reply = reading.note_reply(SHARD, Lane::First, master, true);
        reading.place(SHARD, Lane::First, reply, at(6, 6));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.note_read(SHARD, Some(replica)), Some(at(6, 6)));
    }

    #[test]
    fn of_a_client_with_a_past_the_master_answers_first() {
        let [master, replica] = connections();
        let mut reading = ReadState::with_past();
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.note_read(SHARD, Some(replica)), None);
        let reply = reading.note_reply(SHARD, Lane::First, master, true);
        reading.place(SHARD, Lane::First, reply, at(1, 1));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.note_read(SHARD, Some(replica)), Some(at(1, 1)));
    }

    #[test]
    fn positions_are_told_by_each_link_for_itself() {
        let [master, replica] = connections();
        let mut reading = ReadState::default();
        reading.begin(RequestKind::Read, true, 0);
        let second = reading.note_reply(SHARD, Lane::Second, master, true);
        let first = reading.note_reply(SHARD, Lane::First, master, true);
        reading.place(SHARD, Lane::First, first, at(1, 3));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.note_read(SHARD, Some(replica)), None, "the other reply may be newer");
        reading.place(SHARD, Lane::Second, second, at(1, 5));
        reading.begin(RequestKind::Read, true, 0);
        assert_eq!(reading.note_read(SHARD, Some(replica)), Some(at(1, 5)));
    }

    #[test]
    fn what_is_under_way_keeps_its_order() {
        let [_, replica] = connections();
        let mut reading = ReadState::default();
        reading.begin(RequestKind::Read, true, 0);
        reading.note_read(SHARD, Some(replica));
        assert!(reading.begin(RequestKind::Query, false, 0));
        assert!(reading.needs_masters(0), "a later read must not show less than that answer");
        assert!(!reading.begin(RequestKind::Change, false, 0), "the read would see the change");
        assert!(reading.begin(RequestKind::Change, true, 0));
        // The read went to the master, and the next read does not overtake it.
        reading.note_read(SHARD, None);
        assert_eq!(reading.note_read(SHARD, Some(replica)), None);
        // A client that always mixes reads and writes does not wait each time.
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
            reading.note_read(SHARD, None);
            reader
        };
        for _ in 0..READS_PER_TURN {
            assert_eq!(read(&mut reading, Some(REPLICA)), Some(REPLICA));
        }
        assert_eq!(read(&mut reading, None), None);
        reading.note_reply(SHARD, Lane::First, master, false);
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
