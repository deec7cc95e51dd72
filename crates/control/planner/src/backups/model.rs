//! The backup settings of an instance as they are stored, and their commands.

use std::collections::BTreeMap;

use api::{BackupPolicy, FormerName, Removal};
use base::{Epoch, NodeId, Position, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

use crate::restore::model::{Keep, KeysRestored, Restoration, Undeletion};

/// The backup policy of an instance, its timelines, and the warnings that were given.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Backups {
    pub policy: BackupPolicy,
    /// When the instance got its name; 0: the instance is older than this field.
    pub since: UnixMs,
    /// Former names of the instance. A restore to an earlier time looks under these names.
    pub former: Vec<FormerName>,
    /// The instance's folder in a store. Set only if the folder is not named after the first shard.
    pub timeline: Option<ShardId>,
    /// The ID of the instance, if it differs from the timeline. A restore in place keeps the ID, and begins a new timeline.
    pub id: Option<ShardId>,
    /// Timelines that restores in place, takeovers and forced failovers have ended, the oldest first.
    pub earlier: Vec<ShardId>,
    /// The shards that had no master when a forced failover began the timeline, each with its epoch then and its last timeline.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub masterless: BTreeMap<ShardId, (Epoch, ShardId)>,
    /// The newest restore of keys into the running instance.
    pub keys_restored: Option<KeysRestored>,
    /// The backup that is being made.
    pub ordered: Option<OrderedBackup>,
    /// The latest scheduled time for which a backup was ordered.
    pub last_due: UnixMs,
    /// An event has reported that the newest verified backup is too old.
    pub is_late: bool,
    /// By shard: the last op before the newest reported mass removal of keys.
    pub removals: BTreeMap<ShardId, Position>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OrderedBackup {
    pub id: String,
    /// When digests were last ordered for this backup.
    pub since: UnixMs,
    /// How often digests were ordered.
    pub attempts: u32,
}

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BackupChange {
    SetPolicy {
        instance: String,
        policy: BackupPolicy,
        by: String,
    },
    /// Orders a backup. `due`: its time in the schedule; `None`: a user has asked for the backup.
    Order {
        instance: String,
        id: String,
        due: Option<UnixMs>,
    },
    /// Tries the backup again, with new digests.
    Retry {
        instance: String,
        id: String,
        why: String,
    },
    /// The backup is in the store, or is given up. `what` is the text of the event.
    End {
        instance: String,
        id: String,
        is_made: bool,
        what: String,
    },
    /// Records that the newest verified backup is too old (`why`), or is no longer too old.
    NoteLate {
        instance: String,
        why: Option<String>,
    },
    /// One command removed many keys from these shards.
    NoteRemovals {
        instance: String,
        removals: BTreeMap<ShardId, Removal>,
    },
    /// Creates an instance with data from a store.
    Restore(Box<Restoration>),
    /// The instance takes over the name and endpoint of another instance. The replaced instance goes to the recycle bin.
    Exchange {
        name: String,
    },
    /// The instance goes to the recycle bin.
    Discard {
        name: String,
        keep: Keep,
    },
    /// An instance comes back from the recycle bin.
    Undelete(Box<Undeletion>),
    /// The data of an instance in the recycle bin is removed for good.
    Purge {
        number: u64,
    },
    /// Drops one node of an instance in the recycle bin: the node's host is drained, and other nodes have the data.
    DropCopy {
        number: u64,
        node: NodeId,
    },
}

/// The options of `pollux restore` that bring removed keys back in all regions.
pub(crate) const UNDO_IN_ALL_REGIONS: &str = "--keys '*' --keep-new";

/// The restore that the event of a removal names. A Raft log must give the same events when it is applied again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Undo {
    /// In place, in the words of 0.2.0.
    ByTime,
    /// In place, with the timeline and the op of each shard.
    Exact,
    /// The same state, as a restore of keys.
    AllRegions,
}
