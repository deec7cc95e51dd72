//! Where the slots of an instance with several shards are served. The config servers make it, agents bring it to nodes and proxies.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{Incarnation, NodeId, ShardId};
use crate::slot::Slot;
use crate::slot_set::SlotSet;

/// The slot map of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Routes {
    /// Of two maps the one with the greater version is newer. Maps of different versions may say the same.
    pub version: u64,
    /// In the order of their numbers. No slot is in two of them; while one is moved it may be in none.
    pub shards: Vec<ShardRoute>,
    /// Slots that are being copied to another shard. At the end the one that has them holds commands on them for a moment.
    #[serde(default, skip_serializing_if = "SlotSet::is_empty")]
    pub moving: SlotSet,
    /// Only with change feeds, which read the logs of these shards, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerRoute>,
}

/// A shard that has given all its slots away.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FormerRoute {
    pub shard: ShardId,
    /// The stamp of the shard's last change. `None`: its master has not reported that stamp yet.
    pub last_change: Option<u64>,
    /// The shard is removed, so only an archive has its log.
    pub is_gone: bool,
    pub master: Option<NodeRoute>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShardRoute {
    pub shard: ShardId,
    pub slots: SlotSet,
    /// `None`: there is none at present, or it is not known yet where it is.
    pub master: Option<NodeRoute>,
    pub replicas: Vec<NodeRoute>,
}

/// How a node is reached.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeRoute {
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub host: String,
    /// The node address: for proxies.
    pub address: SocketAddr,
    /// Where clients reach it without a proxy.
    pub client: SocketAddr,
}

impl Routes {
    pub fn shard_of(&self, slot: Slot) -> Option<&ShardRoute> {
        self.shards.iter().find(|route| route.slots.contains(slot))
    }

    /// Whether both say the same.
    pub fn is_same(&self, other: &Routes) -> bool {
        self.shards == other.shards && self.moving == other.moving && self.former == other.former
    }
}
