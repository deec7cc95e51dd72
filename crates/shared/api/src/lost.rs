//! A shard that has lost all of its nodes is restored from its archive, while the other shards serve.

use base::{ShardId, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ShardPlan;

/// `POST /v1/instances/{name}/restore-shard`: a job. Its result is a [`ShardRestored`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreShard {
    /// It must have no node with data.
    pub shard: ShardId,
    /// Only look for the data.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a store has of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ArchivedShard {
    pub timeline: ShardId,
    pub plan: ShardPlan,
    /// When its last op was written.
    pub at_ms: UnixMs,
    /// About so much must be read.
    pub bytes: u64,
    /// The archive goes on after a hole, which this describes. The plan ends before the hole.
    #[serde(default)]
    pub hole: Option<String>,
    /// About how much memory the data takes. 0: the worker is too old to say.
    #[serde(default)]
    pub estimated_bytes: u64,
    /// The settings of the instance at the last op, if the store has them.
    #[serde(default)]
    pub instance: Option<crate::Description>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShardRestored {
    /// The shard that has the slots now. `None`: it was a dry run.
    pub shard: Option<ShardId>,
    /// Time of the last write that is restored. Later writes are lost.
    pub at_ms: UnixMs,
    pub bytes: u64,
    #[serde(default)]
    pub warnings: Vec<String>,
}
