//! Moves of slots between shards: what nodes are told of them, and what they tell (docs/internals/design/slot-moves.md).
//!
//! ```text
//!   POLLUX MOVES <JSON> [version]      all moves of the shard; a move that is no longer listed has ended
//!     {"id": 7, "slots": "5461-8191", "do": "give", "fenced": false}
//!     {"id": 7, "slots": "5461-8191", "do": "take", "from": <NodeRoute of the giving master>, "shard": "shard-1"}
//!     {"id": 7, "slots": "5461-8191", "do": "drop"}
//! ```
//!
//! | do | stages in the report | `op` in the report |
//! |---|---|---|
//! | give | `open`, `fenced` | the op of the fence, or 0 |
//! | take | `cleaning`, `copying`, `comparing`, `following`, `lost` | the giver's op up to which the taker's in-sync set has everything. 0 until the snapshot is fsynced, and it may fall back to 0 |
//! | drop | `dropping`, `done` | 0 |
//!
//! Invariants
//! - A node ignores a list of moves with an older version: lifting a fence after the commit would give the slots two masters.
//! - Routes arrive before moves, so a node refuses to remove slots that its routes give to its own shard.

use base::routes::NodeRoute;
use base::{ShardId, SlotSet};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The part of one shard in a move.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MoveOrder {
    pub id: u64,
    pub slots: SlotSet,
    #[serde(flatten)]
    pub task: MoveTask,
}

impl MoveOrder {
    /// Whether this order continues the work of an earlier one: the same move, slots and kind of task.
    pub fn continues(&self, earlier: &MoveOrder) -> bool {
        (self.id, self.task.name(), &self.slots)
            == (earlier.id, earlier.task.name(), &earlier.slots)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum MoveTask {
    /// Lets the other shard copy them; `fenced`: holds commands on them.
    Give { fenced: bool },
    /// Copies them from the master of `shard`.
    Take { from: NodeRoute, shard: ShardId },
    /// Removes what it has of them.
    Drop,
}

impl MoveTask {
    /// As [`MoveState::task`] has it.
    pub fn name(&self) -> &'static str {
        match self {
            MoveTask::Give { .. } => "give",
            MoveTask::Take { .. } => "take",
            MoveTask::Drop => "drop",
        }
    }
}

/// How far a master is with its part of a move.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MoveState {
    pub id: u64,
    /// `give`, `take` or `drop`.
    #[serde(rename = "do")]
    pub task: String,
    /// One word, see docs/internals/design/slot-moves.md.
    pub stage: String,
    #[serde(default)]
    pub keys: u64,
    /// 0: not known yet.
    #[serde(default)]
    pub keys_total: u64,
    #[serde(default)]
    pub op: u64,
    #[serde(default)]
    pub error: Option<String>,
}
