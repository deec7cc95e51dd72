//! How far an instance is on its way to another number of shards.

use base::{ShardId, SlotSet};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Of the status of an instance; it goes when everything is in its place.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScalingStatus {
    /// How many shards there are to be.
    pub shards: usize,
    /// Slots that had to change their shard when it began, and those that still have to.
    pub slots: usize,
    pub slots_left: usize,
    /// Of the whole way, with what is copied of slots that are on theirs.
    pub percent: u8,
    /// If it goes on like this.
    #[serde(default)]
    pub seconds_left: Option<u64>,
    #[serde(default)]
    pub moves: Vec<MoveStatus>,
    /// What it waits for, in words.
    #[serde(default)]
    pub waits: Vec<String>,
    /// Why the scaling was given up. Slots stay where they are, and copies are being removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_up: Option<String>,
}

/// Slots on their way.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MoveStatus {
    pub id: u64,
    pub slots: SlotSet,
    pub from: ShardId,
    pub to: ShardId,
    /// `waiting`, or what the nodes say: `cleaning`, `copying`, `comparing`, `following`, `fenced`.
    pub stage: String,
    /// Keys that are copied, of so many; 0: not known yet.
    #[serde(default)]
    pub keys: u64,
    #[serde(default)]
    pub keys_total: u64,
    #[serde(default)]
    pub percent: u8,
    #[serde(default)]
    pub seconds_left: Option<u64>,
    /// What is in the way, in words for a person.
    #[serde(default)]
    pub error: Option<String>,
}

impl std::fmt::Display for MoveStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let MoveStatus { slots, from, to, stage, keys, keys_total, percent, .. } = self;
        write!(f, "{} slots {from} -> {to}: {stage}", slots.len())?;
        if *keys_total > 0 {
            write!(f, " {percent} % ({keys} of {keys_total} keys)")?;
        }
        if let Some(seconds) = self.seconds_left {
            write!(f, ", about {seconds} s left")?;
        }
        self.error.iter().try_for_each(|error| write!(f, ", {error}"))
    }
}
