//! A drill as it is stored.

use std::collections::BTreeMap;

use api::{CutResult, DrillKind, ProcessId};
use base::{NodeId, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

/// A failure that a user has ordered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Drill {
    /// The number of the event that reports the start.
    pub id: u64,
    /// When the start was committed.
    pub at: UnixMs,
    pub kind: DrillKind,
    pub shard: ShardId,
    /// The master that the drill stops.
    pub node: NodeId,
    pub process: ProcessId,
    /// The hosts that the drill stops; empty: the drill stops only a process.
    pub hosts: Vec<String>,
    /// The duration of the failure.
    pub ms: u64,
}

/// The commands of a drill that cuts its hosts off from the network, instead of stopping them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NetworkDrillChange {
    Start {
        drill: Drill,
    },
    /// `cuts` has a result for each host of the drill.
    End {
        id: u64,
        is_back: bool,
        cuts: BTreeMap<String, CutResult>,
    },
}
