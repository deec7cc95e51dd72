//! Scalings and slot moves as they are stored, and their commands.

use std::collections::{BTreeMap, BTreeSet};

use base::{Epoch, ShardId, SlotSet};
use serde::{Deserialize, Serialize};

/// An instance on its way to another number of shards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Scaling {
    /// How many slots each shard is to have. One that is not named gives all of its slots away, and is forgotten then.
    pub parts: BTreeMap<ShardId, usize>,
    /// How many slots had to change their shard when it began.
    pub slots: usize,
    /// It goes on even if the data is not expected to fit.
    #[serde(default)]
    pub is_forced: bool,
    /// Why it was given up. `parts` then names the slots that the shards have, and only the cleanup is left.
    #[serde(default)]
    pub given_up: Option<String>,
}

impl Scaling {
    pub(crate) fn new(parts: BTreeMap<ShardId, usize>, slots: usize) -> Scaling {
        Scaling { parts, slots, is_forced: false, given_up: None }
    }
}

/// Slots on their way from one shard to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Move {
    pub id: u64,
    pub slots: SlotSet,
    pub from: ShardId,
    pub to: ShardId,
    /// Epochs of the masters between which they are copied.
    pub from_epoch: Epoch,
    pub to_epoch: Epoch,
    pub phase: MovePhase,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MovePhase {
    /// The taking shard copies them, while the other one serves them as ever.
    Copy,
    /// The giving shard holds commands on them by the orders of this revision.
    Fence { revision: u64 },
}

/// What a shard may have of slots that are not its own. Nodes remove it by this order alone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leftover {
    pub shard: ShardId,
    pub slots: SlotSet,
}

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SlotChange {
    /// The instance is to have so many shards with equal parts of the slots.
    SetShards {
        name: String,
        shards: u16,
        /// For the new shards; there may be more than are needed.
        hash_seeds: Vec<u64>,
        /// Hosts that the proposer has not heard of lately.
        silent: BTreeSet<String>,
        /// Ports that other programs have on one host or another.
        taken: BTreeSet<u16>,
    },
    /// The master of `to` copies these slots from that of `from`.
    BeginMove { from: ShardId, from_epoch: Epoch, to: ShardId, to_epoch: Epoch, slots: SlotSet },
    /// The giving master holds commands on the slots, or lets them go on.
    FenceMove { id: u64, fenced: bool },
    /// The slots belong to the other shard from now on, which has everything up to the fence.
    CommitMove {
        id: u64,
        /// Revision of that fence: after an earlier one commands have run.
        fence: u64,
        from_epoch: Epoch,
        to_epoch: Epoch,
        /// Version of the in-sync set whose members all have it.
        to_version: u64,
    },
    /// They stay where they are.
    GiveUpMove { id: u64, reason: String },
    /// The shard has removed what was left there of a move.
    EndLeftover { id: u64, epoch: Epoch },
    /// A shard without slots that is not wanted any more goes, with its nodes.
    ForgetShard { shard: ShardId, epoch: Epoch },
    /// Each shard has its part of the slots.
    EndScaling { name: String },
}
