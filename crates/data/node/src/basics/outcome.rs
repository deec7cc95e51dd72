//! How a command ends that has written no reply: with an error, or parked until something happens.

use base::UnixMs;
use wire::resp::reply::ErrorReply;

/// `Ok` when the handler wrote its reply.
pub type CmdResult = Result<(), Stop>;

/// Why a handler wrote no reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    /// The client's mistake; the shell sends it.
    Error(ErrorReply),
    /// Nothing to take: the shell parks the client and runs the same command again later.
    Block(BlockOn),
}

impl From<ErrorReply> for Stop {
    fn from(error: ErrorReply) -> Stop {
        Stop::Error(error)
    }
}

/// What a parked client waits for. The shell keeps the deadline of the first run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockOn {
    /// Keys of the selected db whose arrival makes the command worth another run.
    pub keys: Vec<Vec<u8>>,
    /// The kind of value that is awaited; keys of other kinds do not wake the client.
    pub awaited: Awaited,
    /// `None`: for ever.
    pub deadline: Option<UnixMs>,
    pub on_timeout: TimeoutReply,
    /// The arguments of later runs, where they are not those of the first: what "from now on" meant stays.
    pub again: Option<Vec<Vec<u8>>>,
}

impl BlockOn {
    /// A wait for an event other than the arrival of a key, such as a checkpoint or an acknowledgement.
    pub(crate) fn without_keys(deadline: Option<UnixMs>, on_timeout: TimeoutReply) -> BlockOn {
        BlockOn { keys: Vec::new(), awaited: Awaited::List, deadline, on_timeout, again: None }
    }
}

/// The kinds of value that clients block for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Awaited {
    List,
    Zset,
    Stream,
    /// A stream with a certain group. Who waits for one is also woken when the key is gone or holds something else.
    Group {
        /// The client also waits for pending entries to become idle, so its command runs again on every beat.
        claims: bool,
    },
    /// Entries of a change feed. The key itself need not exist.
    Feed,
}

/// The reply when the deadline passes, and at once inside MULTI.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeoutReply {
    /// What was waited for has happened (SAVE).
    Ok,
    /// A checkpoint is being written, and nobody waits for its end (DEBUG RELOAD inside MULTI).
    Busy,
    /// A command of search has no deadline here, and ends by itself with its answer or an error.
    Search,
    /// A read of a change feed without BLOCK has not heard from all shards.
    Feed,
    NullArray,
    /// As `NullArray`, but null inside MULTI (BLMOVE): what RESP2 sees of the difference between a
    /// command that did not wait and one that waited in vain.
    NullArrayAfterWait,
    /// A number, as DEL replies it.
    Count(usize),
    /// The config servers have not answered whether the settings of the instance may change: see `crate::server::instance`.
    Unsettled {
        number: u64,
    },
    /// How many nodes have what the client wrote.
    Reached(Quorum),
}

/// What a client waits for: its newest write, on so many nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quorum {
    pub op: u64,
    /// On the disk of this node.
    pub local: bool,
    /// On so many replicas.
    pub replicas: usize,
    /// On their disks; else in their memory.
    pub is_durable: bool,
}

/// How many nodes have it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reached {
    pub local: bool,
    pub replicas: usize,
}
