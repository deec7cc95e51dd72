//! The keys that are used most, and the largest: what `POLLUX TOPKEYS` answers for a node, and the REST API for an instance.

use base::{NodeId, ShardId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What one node knows.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TopKeys {
    #[serde(default)]
    pub hot: HotKeys,
    #[serde(default)]
    pub big: BigKeys,
}

/// `GET /v1/instances/{name}/hotkeys`: the first key of each list has most.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct HotKeys {
    #[serde(default)]
    pub by_ops: Vec<HotKey>,
    #[serde(default)]
    pub by_bytes: Vec<HotKey>,
    /// Nodes of the instance that have not answered: what only they know is missing.
    #[serde(default)]
    pub silent: Vec<NodeId>,
}

/// `GET /v1/instances/{name}/bigkeys`: the first key of each list has most.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BigKeys {
    #[serde(default)]
    pub by_memory: Vec<BigKey>,
    #[serde(default)]
    pub by_elements: Vec<BigKey>,
    /// Nodes of the instance that have not answered: if one of them is a master, its keys are missing.
    #[serde(default)]
    pub silent: Vec<NodeId>,
}

/// A key that is used, as it was over the last few seconds.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HotKey {
    /// Any bytes as text: what cannot be read is written as in `\n`, `\x00` or `\u{7f}`. A long key ends with `...(N bytes)`.
    pub key: String,
    #[serde(default)]
    pub db: u16,
    /// `None`: a node does not say it of itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<ShardId>,
    pub slot: u16,
    pub ops_per_second: f64,
    /// Arguments and replies.
    pub bytes_per_second: f64,
}

/// A key with a large value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BigKey {
    /// As that of a [`HotKey`].
    pub key: String,
    #[serde(default)]
    pub db: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<ShardId>,
    pub slot: u16,
    #[serde(rename = "type")]
    pub kind: String,
    /// As MEMORY USAGE says it.
    pub memory_bytes: u64,
    /// 0: a string.
    #[serde(default)]
    pub elements: u64,
}
