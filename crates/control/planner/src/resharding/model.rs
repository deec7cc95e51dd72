//! Scalings and slot moves as they are stored, and their commands.

use std::collections::{BTreeMap, BTreeSet};

use base::{Epoch, ShardId, SlotSet};
use protocol::feeds::LogEnd;
use serde::{Deserialize, Serialize};

/// A running change of an instance's number of shards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Scaling {
    /// How many slots each shard is to have. A shard without an entry gives all of its slots away, and is then removed.
    pub parts: BTreeMap<ShardId, usize>,
    /// How many slots had to move when the scaling began.
    pub slots: usize,
    /// The scaling goes on even if the data is not expected to fit.
    #[serde(default)]
    pub is_forced: bool,
    /// Why the scaling was given up. `parts` then holds the current slot counts, and only the cleanup remains.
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
    /// The giving shard holds commands on the slots. The orders of this revision started the fence.
    Fence { revision: u64 },
}

/// Keys that a shard may still have in slots that it does not own. Nodes remove such keys only while this entry exists.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leftover {
    pub shard: ShardId,
    pub slots: SlotSet,
}

/// A shard that has given all its slots away while its instance had a change feed. Readers may still need its log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FormerShard {
    /// The first revision in which the shard had no slots.
    pub since: u64,
    /// `None`: the shard's master has not reported the end yet.
    pub end: Option<LogEnd>,
    /// The hosts of its nodes, which may have its archive.
    pub hosts: BTreeSet<String>,
}

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SlotChange {
    /// Scales the instance to this number of shards, with equal shares of the slots.
    SetShards {
        name: String,
        shards: u16,
        /// Seeds for the new shards. There may be more seeds than new shards.
        hash_seeds: Vec<u64>,
        /// Hosts that have not reported to the proposing leader recently.
        silent: BTreeSet<String>,
        /// Ports that other programs use on any host.
        taken: BTreeSet<u16>,
    },
    /// The master of `to` copies these slots from the master of `from`.
    BeginMove { from: ShardId, from_epoch: Epoch, to: ShardId, to_epoch: Epoch, slots: SlotSet },
    /// The giving master starts or stops holding commands on the slots.
    FenceMove { id: u64, fenced: bool },
    /// The slots belong to the taking shard from now on. That shard has every op up to the fence.
    CommitMove {
        id: u64,
        /// The revision of the fence. An earlier fence does not count, because commands have run since.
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
    /// Each shard has its share of the slots.
    EndScaling { name: String },
}
