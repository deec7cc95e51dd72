//! Scalings and slot moves as they are stored, and their commands.

use std::collections::{BTreeMap, BTreeSet};

use base::{Epoch, ShardId, SlotSet};
use serde::{Deserialize, Serialize};

/// A change of an instance's number of shards that is under way.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Scaling {
    /// How many slots each shard is to have. A shard without an entry gives all of its slots away, and is then removed.
    pub parts: BTreeMap<ShardId, usize>,
    /// How many slots had to move when the scaling began.
    pub slots: usize,
    /// The scaling goes on even if the data is not expected to fit.
    #[serde(default)]
    pub is_forced: bool,
    /// Why the scaling was given up. `parts` then names the slots that the shards have, and only the cleanup is left.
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
    /// The epochs of the giving and the taking master.
    pub from_epoch: Epoch,
    pub to_epoch: Epoch,
    pub phase: MovePhase,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MovePhase {
    /// The taking shard copies the slots, while the giving shard still serves them.
    Copy,
    /// The giving shard holds commands on the slots, by the orders of this revision.
    Fence { revision: u64 },
}

/// Keys that a shard may still have in slots that it does not own. Nodes remove such keys only by this order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leftover {
    pub shard: ShardId,
    pub slots: SlotSet,
}

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SlotChange {
    /// The instance is to have this many shards, with equal parts of the slots.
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
    /// The master of `to` copies these slots from the master of `from`.
    BeginMove { from: ShardId, from_epoch: Epoch, to: ShardId, to_epoch: Epoch, slots: SlotSet },
    /// The giving master holds commands on the slots, or lets them go on.
    FenceMove { id: u64, fenced: bool },
    /// The slots belong to the taking shard from now on. That shard has every op up to the fence.
    CommitMove {
        id: u64,
        /// The revision of the fence. After an earlier fence, commands have run again.
        fence: u64,
        from_epoch: Epoch,
        to_epoch: Epoch,
        /// The version of the in-sync set whose members all have these ops.
        to_version: u64,
    },
    /// The slots stay with the giving shard.
    GiveUpMove { id: u64, reason: String },
    /// The shard has removed the keys that a move left there.
    EndLeftover { id: u64, epoch: Epoch },
    /// Removes a shard that has no slots and is no longer wanted, with its nodes.
    ForgetShard { shard: ShardId, epoch: Epoch },
    /// Each shard has its part of the slots.
    EndScaling { name: String },
}
