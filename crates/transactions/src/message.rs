//! The requests and responses of `POLLUX TRANSACTION`, encoded with postcard.
//!
//! Invariant: postcard encodes by position, so a released type never changes. New variants go at the end.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;

use base::{KeyGroups, ShardId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The error of a node that has rolled a script back, because the script needs a key that is locked or in another shard.
/// The proxy then runs the script as a transaction.
pub const NEEDS_TRANSACTION: &str = "TRYAGAIN This script needs a transaction over several shards";

/// Names one attempt of a transaction, or one WATCH.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Id {
    /// A random number that the issuer drew when it started.
    pub issuer: u64,
    pub number: u64,
}

impl Id {
    /// Advances to the issuer's next id, and returns that id.
    pub fn advance(&mut self) -> Id {
        self.number += 1;
        *self
    }
}

/// Exclusive locks at one shard. The lock of a key covers that name in all databases.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Locks {
    pub keys: BTreeSet<Vec<u8>>,
    /// The whole shard.
    pub all: bool,
}

impl Locks {
    pub fn add(&mut self, other: Locks) {
        self.keys.extend(other.keys);
        self.all |= other.all;
    }
}

/// The facts about a transaction that all of its parts know.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Header {
    pub id: Id,
    /// The shard whose log decides the transaction.
    pub primary: ShardId,
    /// The version of the coordinator's routes.
    pub routes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    pub db: u16,
    pub is_resp3: bool,
    pub words: Vec<Vec<u8>>,
}

/// The work of one step at one shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Work {
    /// Includes the keys of `commands` and of `watch`, even if the part has locked these keys already.
    pub locks: Locks,
    /// A WATCH, and its keys at this shard, which must be unchanged.
    pub watch: Option<(Id, Vec<Vec<u8>>)>,
    pub commands: Vec<Command>,
    /// Takes the place of the commands, and has one reply. Needs the lock of the whole shard.
    pub regroup: Option<Box<Regroup>>,
}

/// The steps of a *round*: a transaction that puts key groups in force for a range of plain slots.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Regroup {
    /// Replies with the next range that the shard can regroup in a moment, as an encoded `Option<Range<usize>>`.
    Measure(KeyGroups),
    /// Removes the keys that get another slot, and changes the grouping. Replies with the encoded [`Dumps`].
    Export(KeyGroups, Range<usize>),
    /// Stores the keys of one dump.
    Import(Vec<u8>),
}

impl Regroup {
    /// After a round, clients have the shards to themselves for this multiple of the round's duration.
    pub const REST_FACTOR: u64 = 4;
}

/// The exported keys, with the shard that gets them. Only nodes read a dump.
pub type Dumps = Vec<(ShardId, Vec<u8>)>;

/// The client of a transaction, as MONITOR and the slow log show that client.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Client {
    /// The coordinator has checked this user's rights.
    pub user: Vec<u8>,
    /// `None`: the client has left.
    pub address: Option<SocketAddr>,
    pub name: Vec<u8>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    pub header: Header,
    pub client: Client,
    /// The step begins the part.
    pub is_first: bool,
    /// Waiting for a lock cannot cause a deadlock.
    pub may_wait: bool,
    pub work: Work,
    pub then: Then,
}

/// What a shard does after the work of a step.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Then {
    Continue,
    /// Responds when every successor of the master has the part.
    Prepare,
    /// Only for the primary. `writers` are the other shards that have written.
    Commit {
        writers: Vec<ShardId>,
    },
}

/// A request or its response. Transactions share a connection, and their responses come in any order.
#[derive(Debug, Serialize, Deserialize)]
pub struct Numbered<T> {
    /// The sender of the request chooses the number, and the response repeats that number.
    pub number: usize,
    pub message: T,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "most requests are steps")]
pub enum Request {
    Step(Step),
    /// Ends a part whose outcome the coordinator knows.
    End {
        id: Id,
        is_committed: bool,
    },
    /// From another master: the state of these transactions.
    Status(Vec<Id>),
    /// Names the WATCH of this connection.
    Watch(Id),
    /// Runs commands on an empty keyspace that is discarded afterwards.
    Compute(Vec<Command>),
    /// The coordinator does not know the outcome. The shard finds out from the primary.
    Abandon(Id),
}

impl Request {
    pub fn encode(&self, number: usize) -> Vec<u8> {
        encode(&Numbered { number, message: self })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Response {
    /// One RESP reply for each command. `has_written` is about the whole part.
    Done { replies: Vec<Vec<u8>>, has_written: bool },
    /// The step has not committed the transaction.
    Failed(Failure),
    /// One state for each transaction of the request.
    Status(Vec<State>),
}

impl Response {
    pub const OK: Response = Response::Done { replies: Vec::new(), has_written: false };
}

/// Why an attempt has ended without a known commit.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Failure {
    /// The step could not wait for these locks. The next attempt must take them at its beginning.
    Conflict(Locks),
    /// A shard cannot take part at the moment. A later attempt may succeed.
    Unavailable,
    /// A watched key has changed.
    Changed,
    /// An error for the client.
    Refused(String),
    /// The primary has not answered the commit, so the transaction may have committed.
    Unknown,
}

/// A transaction as one shard knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum State {
    Open,
    /// Only the primary says this.
    Committed,
    /// At the primary: aborted. At another shard: ended.
    Absent,
}

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).expect("messages are plain data")
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}
