//! Failures that a person provokes, to see what they cost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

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
    /// For a host or zone: the processes stay alive, and their packets to and from other machines are dropped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut_network: bool,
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
    /// The hosts are cut off from the network, and their processes stay alive.
    #[serde(default)]
    pub cut_network: bool,
    /// The addresses of the hosts.
    #[serde(default)]
    pub addresses: Vec<IpAddr>,
}

/// What an agent is to take away. Not part of the revision, and not kept: handed out for some seconds after the start only, so
/// that a host that returns later does not fail once more.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DrillOrder {
    /// Grows with each drill; one that was obeyed is not obeyed again.
    pub drill: u64,
    pub victim: Victim,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "is", rename_all = "lowercase")]
pub enum Victim {
    /// Exactly this process.
    Process { process: ProcessId },
    /// All nodes of the host, and the agent's voice, for so long.
    Host { ms: u64 },
    /// The packets of Pollux between this host and the outside. Only for agents with the capability `network-drill`.
    Network(NetworkCut),
}

/// The packets that a host drops in a drill. An unspecified address stands for all addresses of the host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NetworkCut {
    /// The duration of the cut.
    pub ms: u64,
    /// The hosts that are cut off together. Packets between them pass.
    pub inside: BTreeSet<IpAddr>,
    /// The TCP sockets at which Pollux listens on this host.
    pub own_tcp: BTreeSet<SocketAddr>,
    /// The same for UDP.
    pub own_udp: BTreeSet<SocketAddr>,
    /// The TCP sockets outside to which the processes of this host connect. Endpoints are not among them.
    pub peers: BTreeSet<SocketAddr>,
}

/// What an agent reports about cuts of the network.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CutReport {
    /// Why the agent cannot cut the network. `None`: it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<CutObstacle>,
    /// The newest drill whose cut is over on this host, and the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<(u64, CutResult)>,
}

/// Why an agent cannot cut the network.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema, thiserror::Error,
)]
#[serde(rename_all = "kebab-case")]
pub enum CutObstacle {
    #[error("it uses a loopback address, so no network is between it and other hosts")]
    Loopback,
    #[error("the program nft is not installed")]
    NoTool,
    #[error("its agent lacks the capability CAP_NET_ADMIN")]
    NoRight,
}

/// The result of a cut on one host. A Raft command contains this type.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CutResult {
    /// The cut lasted for the whole time, and the kernel dropped this many packets.
    DroppedPackets(u64),
    /// The cut did not begin, or ended early, for this reason.
    Failed(String),
}

impl CutResult {
    /// The packets that all hosts have dropped. An error unless the cut took effect on each host.
    pub fn total(cuts: &BTreeMap<String, CutResult>) -> Result<u64, String> {
        if cuts.is_empty() {
            return Err("no host has confirmed the cut".to_owned());
        }
        cuts.iter().try_fold(0_u64, |total, (host, result)| match result {
            CutResult::DroppedPackets(0) => Err(format!("host {host} has dropped no packet")),
            CutResult::DroppedPackets(packets) => Ok(total.saturating_add(*packets)),
            CutResult::Failed(why) => Err(format!("host {host}: {why}")),
        })
    }
}
