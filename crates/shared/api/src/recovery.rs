//! Parts of the contract for restores: the cut of a backup, notes of a plan, memory for restored keys, and erasure.

use std::collections::{BTreeMap, BTreeSet};

use base::{ClusterId, ShardId, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Backup;

/// Where the part of a backup ends that one shard has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BackupCut {
    /// At the op of its digests.
    #[default]
    Without,
    /// At a cut that is not chosen yet. The archiver offers the cuts that it has.
    Wanted,
    /// At the cut with this number.
    At(u64),
}

/// The cuts at which a shard can end its part of a backup: those in the archive after its digests.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CutOffer {
    /// The ID of the backup.
    pub id: String,
    /// The number of each cut, and how many slots the shard had then. Oldest first.
    pub cuts: Vec<(u64, usize)>,
    /// How many slots the shard had at its digests. Workers before 0.5.0 do not report it.
    pub slots_at_digests: Option<usize>,
    /// The shard has waited for a cut for too long.
    pub is_overdue: bool,
    /// The digests are of a time before a scaling or before the archive, and new ones are needed.
    pub needs_digests: bool,
}

/// The part of a backup in a shard that the instance no longer has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct EarlierPart {
    pub part: Backup,
    /// How many parts the backup has.
    pub parts_count: usize,
}

/// What a worker has noticed while it made a plan.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PlanNotes {
    /// Of several shards: the cuts at which they end. `None`: a part of a backup has no cut.
    pub cuts: BTreeSet<Option<u64>>,
    /// Other clusters that have an instance of that name in the store.
    pub other_clusters: BTreeSet<ClusterId>,
    /// Holes in the log for which shards were left out, as messages.
    pub holes: Vec<String>,
    /// The time of the last write up to the target, if that write came after the cut and so is not in the plan.
    pub written_after_cut: Option<UnixMs>,
    /// By shard: a generous estimate of the memory that its data takes, from the sizes of its files.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub estimated_bytes: BTreeMap<ShardId, u64>,
    /// The ID of the key with which the store was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The IDs of other keys under which the store has newer data of the instance. `None`: without encryption.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub newer_under_keys: BTreeSet<Option<String>>,
}

/// What a host does with the file that proves a store to be shared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeStep {
    Write,
    Read,
    Remove,
}

/// What a restore of keys does to the memory of a shard that has `maxmemory`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShardMemory {
    pub shard: ShardId,
    /// Before the restore.
    pub used_bytes: u64,
    pub max_bytes: u64,
    /// Memory that added and changed keys take in addition.
    pub added_bytes: u64,
    /// Memory of the keys that are removed.
    pub freed_bytes: u64,
    /// A full shard evicts keys; otherwise it refuses writes.
    pub evicts: bool,
}

/// `POST /v1/deleted/{name}/erase`: a job. Its result is an [`Erased`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EraseRequest {
    /// A store to look into, besides those that the cluster knows.
    pub store: Option<String>,
}

/// Which archives of this cluster a worker removes from a store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Erasure {
    /// Archives of instances with this name go,
    pub name: String,
    /// and these timelines, whatever name the store has for them.
    pub deleted: BTreeSet<ShardId>,
    /// Timelines that stay in any case.
    pub kept: BTreeSet<ShardId>,
    /// The ID of the instance that has the name now. Its archives stay, and so do archives without an ID, which may be its past.
    pub living: Option<ShardId>,
}

/// What was removed of deleted instances.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Erased {
    /// Timelines whose archives were removed.
    pub timelines: BTreeSet<ShardId>,
    pub files: u64,
    pub bytes: u64,
    /// Timelines of that name that stay, because they are or may be the past of another instance.
    pub left: BTreeSet<ShardId>,
    /// The stores that were searched. Empty text: the directory of each host.
    pub stores: BTreeSet<String>,
}
