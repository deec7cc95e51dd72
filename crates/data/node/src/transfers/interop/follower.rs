//! The node as a replica of a Redis server: after REPLICAOF or FAILOVER, or while an instance imports the server's data.

use net::Token;

use super::failover::Failover;
use super::import::Import;
use super::sink::Sink;

/// The state of following a Redis server. The methods are in `sink`, `failover` and `import`.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// The link to the Redis master that this node follows.
    pub(crate) sink: Option<Box<Sink>>,
    /// The server whose data the instance takes over.
    pub(crate) import: Option<Box<Import>>,
    /// FAILOVER: this node is handing its role to a replica.
    pub(crate) failover: Option<Failover>,
    /// The target of the failover has refused to become the master.
    pub(super) is_refused: bool,
}

impl Follower {
    /// Whether this connection brings the commands of the Redis master.
    pub(crate) fn is_master_link(&self, token: Token) -> bool {
        self.sink.as_ref().is_some_and(|sink| sink.master() == Some(token))
            || self.import.as_ref().is_some_and(|import| import.feeder() == Some(token))
    }

    /// Whether the node has a Redis master, and does not receive its stream.
    #[inline]
    pub(crate) fn is_link_down(&self) -> bool {
        self.sink.as_ref().is_some_and(|sink| !sink.is_up())
            || self.import.as_ref().is_some_and(|import| import.is_down())
    }

    /// Names the write at which the node has stopped following.
    pub(crate) fn failure(&self) -> Option<&str> {
        let of_sink = self.sink.as_ref().and_then(|sink| sink.failure.as_deref());
        of_sink.or_else(|| self.import.as_ref()?.failure())
    }
}
