//! The recycle bin as it is stored, and the commands that restore an instance or replace a shard.

use std::collections::{BTreeMap, BTreeSet};

use api::{BackupPolicy, Removal, Seed, Spec};
use base::{Epoch, ShardId, SlotSet, UnixMs};
use serde::{Deserialize, Serialize};

use crate::access::model::InstanceAccess;
use crate::alarms::model::RuleChange;
use crate::backups::model::Backups;
use crate::instances::model::Limits;
use crate::resharding::model::Leftover;
use crate::state::{Command, Instance, Node, Shard};

/// Raft identifies a variant by its position. Add new commands to [`Command`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecoveryChange {
    /// Creates an instance with data from a store. The allow-list applies from the start.
    Restore { restoration: Box<Restoration>, access: InstanceAccess },
    /// Keys of the running instance are about to be restored.
    NoteKeys { instance: String, restored: KeysRestored },
    /// One command removed many keys from these shards. The event names the timeline, and the op of each shard.
    NoteRemovals { instance: String, removals: BTreeMap<ShardId, Removal> },
}

/// A restore of keys into a running instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeysRestored {
    /// When the restore began to write keys.
    pub at: UnixMs,
    pub pattern: String,
    pub db: Option<u16>,
}

/// A new instance that starts with data from a store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Restoration {
    /// `CreateInstance`
    pub instance: Command,
    /// At least one shard.
    pub shards: Vec<SeededShard>,
    pub proxies: u16,
    pub users: BTreeMap<String, String>,
    pub spec: Option<Spec>,
    pub policy: BackupPolicy,
    /// Ports that other programs have on any host. No node gets these ports.
    pub taken: BTreeSet<u16>,
    /// The instance that the new instance replaces as soon as its data is complete.
    pub replaces: Option<String>,
    /// The source and time of the data, for the event.
    pub what: String,
    /// The instance whose access rules the new instance gets.
    #[serde(default)]
    pub access_of: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SeededShard {
    pub seed: Seed,
    pub slots: SlotSet,
    /// Hosts that have the data; empty: all hosts reach the store.
    pub hosts: BTreeSet<String>,
}

/// An instance in the recycle bin, with all its parts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Deleted {
    pub instance: Instance,
    pub shards: Vec<Shard>,
    pub nodes: Vec<Node>,
    #[serde(default)]
    pub limits: Option<Limits>,
    /// Who may connect.
    #[serde(default)]
    pub access: Option<InstanceAccess>,
    #[serde(default)]
    pub backups: Backups,
    #[serde(default)]
    pub leftovers: Vec<Leftover>,
    /// The instance had proxies once.
    #[serde(default)]
    pub had_proxies: bool,
    /// The host of each proxy that the instance had last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxy_hosts: Vec<String>,
    pub at: UnixMs,
    /// The data is removed at this time.
    pub until: UnixMs,
    pub why: String,
    /// Another instance has taken over the name and endpoint of this instance.
    #[serde(default)]
    pub is_replaced: bool,
    /// The instance's own changes of alarm rules, by rule.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub alarm_rules: BTreeMap<String, RuleChange>,
}

/// For how long, and why, an instance is kept in the recycle bin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Keep {
    pub ms: u64,
    /// The reason that the recycle bin shows.
    pub why: String,
}

/// A deleted instance comes back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Undeletion {
    /// The number of the entry in the recycle bin.
    pub number: u64,
    pub name: String,
    pub endpoint: String,
    /// Ports that other programs have. No node gets these ports.
    pub taken: BTreeSet<u16>,
    /// The processes that were masters of these shards are certainly gone.
    pub ended: BTreeSet<ShardId>,
    /// The instance to replace as soon as the nodes of the undeleted instance have all data.
    pub replaces: Option<String>,
}

/// Raft identifies a variant by its position. Add new commands to [`Command`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ShardChange {
    Replace(Box<Replacement>),
    /// The scaling goes on even if the data is not expected to fit.
    ForceScaling {
        name: String,
    },
    /// Stops the scaling to this number of shards, and leaves the slots where they are.
    GiveUpScaling {
        name: String,
        shards: usize,
        reason: String,
    },
}

/// A new shard that replaces a lost shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Replacement {
    pub shard: ShardId,
    pub epoch: Epoch,
    /// The data that the new shard begins with; `None`: it begins empty.
    pub data: Option<SeededShard>,
    /// Hosts that get no node.
    pub avoided: BTreeSet<String>,
    /// Ports of other programs.
    pub taken: BTreeSet<u16>,
    /// The reason that the event gives.
    pub reason: String,
}
