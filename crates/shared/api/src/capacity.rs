//! The memory of all hosts: how much is promised, and how `pollux host rebalance` evens it out.

use base::text::size;
use base::{NodeId, ShardId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /v1/capacity`. The sums cover the hosts that take nodes, and have reported their memory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Capacity {
    /// The memory that is for nodes and proxies.
    pub usable_bytes: u64,
    /// The memory that they need when they are full.
    pub promised_bytes: u64,
    /// The usable memory that is not promised, host by host.
    pub free_bytes: u64,
    /// The loss of the host with the most promised memory. `None`: there is only one host.
    pub largest_host: Option<Loss>,
    /// The same for zones.
    pub largest_zone: Option<Loss>,
}

/// Whether the other hosts have room for the nodes of a host or a zone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Loss {
    pub name: String,
    /// The nodes that would be replaced.
    pub nodes: usize,
    /// The nodes for which no host has enough free memory, or which would find no host without a node of their shard.
    pub unplaced_nodes: usize,
    /// The memory that is promised to the unplaced nodes.
    pub unplaced_bytes: u64,
}

impl std::fmt::Display for Loss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Loss { name, nodes, unplaced_nodes, unplaced_bytes } = self;
        match unplaced_nodes {
            0 => write!(f, "{name} would fit"),
            _ => write!(
                f,
                "{name} would not fit: no other host has room for {unplaced_nodes} of its {nodes} nodes ({})",
                size(*unplaced_bytes as f64)
            ),
        }
    }
}

/// Body of `POST /v1/rebalance`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RebalanceRequest {
    /// Only return the plan.
    pub dry_run: bool,
    /// Move only replicas, so that no client has to find a new master.
    pub keep_masters: bool,
}

/// The answer to a [`RebalanceRequest`]. The result of its operation is a sentence.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RebalancePlan {
    /// Each node is copied to its new host before the old node is removed.
    pub moves: Vec<NodeMove>,
    /// The masters that hand over to a replica after the moves.
    pub handovers: Vec<Handover>,
    pub before: Evenness,
    pub after: Evenness,
    /// `None`: this is a dry run, or there is nothing to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeMove {
    pub instance: String,
    pub shard: ShardId,
    pub node: NodeId,
    pub from: String,
    pub to: String,
    pub data_bytes: u64,
    /// The node hands its mastership over before it is removed.
    pub is_master: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Handover {
    pub instance: String,
    pub shard: ShardId,
    pub from: String,
    pub to: String,
}

/// The least and the greatest value among the hosts that take nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Evenness {
    pub promised_percent: (u64, u64),
    pub nodes: (u64, u64),
    pub masters: (u64, u64),
}

impl std::fmt::Display for Evenness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [promised, nodes, masters] =
            [self.promised_percent, self.nodes, self.masters].map(|(least, most)| {
                match least == most {
                    true => least.to_string(),
                    false => format!("{least} to {most}"),
                }
            });
        write!(
            f,
            "each host has {nodes} nodes, {masters} masters, and {promised} % of its memory promised"
        )
    }
}
