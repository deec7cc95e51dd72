//! A proxy as it is stored, and the commands that name hosts.

use std::collections::BTreeSet;

use base::{Epoch, NodeId, ProxyId, ShardId};
use serde::{Deserialize, Serialize};

use crate::state::Command;

/// `taken`: the ports of other programs. Raft identifies a variant by its position. Add new commands to [`Command`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PlacementChange {
    /// A command that creates shards, with the hosts of its new nodes and proxies in the order of their numbers.
    Seat { command: Box<Command>, nodes: Vec<String>, proxies: Vec<String>, taken: BTreeSet<u16> },
    /// The shard gets a node on `host` that [replaces](crate::state::Node::replaces) `node`.
    Move {
        shard: ShardId,
        epoch: Epoch,
        node: NodeId,
        host: String,
        reason: String,
        taken: BTreeSet<u16>,
    },
    /// The old nodes of all moves stay.
    CancelMoves,
    /// The undrained hosts have their share of the nodes.
    EndRefill,
}

/// A process that serves clients of an instance, and knows in which shard each key is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proxy {
    pub id: ProxyId,
    pub instance: String,
    pub host: String,
    /// The proxy served clients at the last check. Clients learn of proxies without this flag only if no proxy serves.
    #[serde(default)]
    pub serves: bool,
    /// The place of the proxy's host in the line for an address that moves. `None` comes first: the proxy has served since before
    /// the instance had such an address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rank: Option<u64>,
}
