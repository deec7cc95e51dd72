//! A drill as it is stored.

use api::{DrillKind, ProcessId};
use base::{NodeId, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

/// A failure that a person has ordered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Drill {
    /// The event of its start.
    pub id: u64,
    /// When that was committed.
    pub at: UnixMs,
    pub kind: DrillKind,
    pub shard: ShardId,
    /// Who was master, and is taken away.
    pub node: NodeId,
    pub process: ProcessId,
    /// Hosts that are gone; none when it is about a process.
    pub hosts: Vec<String>,
    /// For so long.
    pub ms: u64,
}
