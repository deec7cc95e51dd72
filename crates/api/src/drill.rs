//! Failures that a person provokes, to see what they cost.

use base::{NodeId, ShardId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::host::ProcessId;

/// What is taken away.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DrillKind {
    /// The master's process is killed.
    Process,
    /// Everything on the master's host is gone for a while.
    Host,
    /// The same of all hosts in the zone of the master's host.
    Zone,
}

impl std::fmt::Display for DrillKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            DrillKind::Process => "process",
            DrillKind::Host => "host",
            DrillKind::Zone => "zone",
        })
    }
}

/// Body of `POST /v1/instances/{name}/drill`: provokes a failure. Refused (409), with the reason, where it would be an outage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrillRequest {
    pub kind: DrillKind,
    /// How long a host is gone, 10 to 600 s; default 20. A process is back as soon as it has started.
    #[serde(default)]
    pub seconds: Option<u64>,
    /// Only say what would be taken away, or why that must not be.
    #[serde(default)]
    pub check_only: bool,
}

/// Answer of the same: what is taken away. The events tell the rest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DrillPlan {
    /// The event of its start, which later ones name as their `drill`; `None`: it was only checked.
    pub drill: Option<u64>,
    pub kind: DrillKind,
    pub instance: String,
    pub shard: ShardId,
    /// The node that is master now.
    pub master: NodeId,
    pub process: ProcessId,
    /// Hosts that will be gone; none when it is about a process.
    pub hosts: Vec<String>,
    /// For so long.
    pub seconds: u64,
    /// Other instances that have nodes there.
    pub others: Vec<String>,
    /// `ip:port` of the config servers that are gone with their hosts.
    pub config_servers: Vec<String>,
}

/// What an agent is to take away. Not part of the revision, and not kept: handed out for some seconds after the start only, so
/// that a host that returns later does not fail once more.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DrillOrder {
    /// Grows with each drill; one that was obeyed is not obeyed again.
    pub drill: u64,
    pub victim: Victim,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "is", rename_all = "lowercase")]
pub enum Victim {
    /// Exactly this process.
    Process { process: ProcessId },
    /// All nodes of the host, and the agent's voice, for so long.
    Host { ms: u64 },
}
