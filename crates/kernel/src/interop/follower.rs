//! The node as a replica of a Redis server: after REPLICAOF or FAILOVER, or while an instance imports the server's data.

use super::adopt::Adoption;
use super::failover::Failover;
use super::sink::Sink;

/// The state of following a Redis server. The methods are in `sink`, `failover` and `adopt`.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// The link to the Redis master that this node follows.
    pub(crate) sink: Option<Box<Sink>>,
    /// The server whose data the instance takes over.
    pub(crate) adoption: Option<Box<Adoption>>,
    /// FAILOVER: this node is handing its role to a replica.
    pub(crate) failover: Option<Failover>,
    /// The target of the failover has refused to become the master.
    pub(super) is_refused: bool,
}
