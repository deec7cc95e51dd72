//! The backup settings of an instance as they are stored, and their commands.

use std::collections::BTreeMap;

use api::{BackupPolicy, FormerName, Removal};
use base::{NodeId, Position, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

use crate::restore::model::{Keep, KeysRestored, Restoration, Undeletion};

/// What is kept of an instance in its store, and what was said of it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Backups {
    pub policy: BackupPolicy,
    /// When the instance got its name; 0: it is older than this note.
    pub since: UnixMs,
    /// Names that it had before: what it was then is looked for by these.
    pub former: Vec<FormerName>,
    /// The folder of the instance in a store, if the shard that it is named after is gone.
    pub timeline: Option<ShardId>,
    /// The ID of the instance, if it is not its timeline: a restore in place keeps the ID, and begins a new timeline.
    pub id: Option<ShardId>,
    /// Timelines that restores in place have replaced, the oldest first.
    pub earlier: Vec<ShardId>,
    /// The newest restore of keys into the running instance.
    pub keys_restored: Option<KeysRestored>,
    /// The backup that is being made.
    pub ordered: Option<OrderedBackup>,
    /// The newest time of the schedule for which one was ordered.
    pub last_due: UnixMs,
    /// People know that the newest verified backup is too old.
    pub is_late: bool,
    /// The newest removal of many keys that people know of, by shard: the last op before it.
    pub removals: BTreeMap<ShardId, Position>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OrderedBackup {
    pub id: String,
    /// When digests were ordered for it the last time.
    pub since: UnixMs,
    /// How often that was.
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
    /// A backup is to be made. `due`: for this time of the schedule; `None`: somebody asks for it.
    Order {
        instance: String,
        id: String,
        due: Option<UnixMs>,
    },
    /// It is tried again, with digests of now.
    Retry {
        instance: String,
        id: String,
        why: String,
    },
    /// The store has it, or it is given up; in words.
    End {
        instance: String,
        id: String,
        is_made: bool,
        what: String,
    },
    /// The newest verified backup is too old (`why`), or is not any more.
    NoteLate {
        instance: String,
        why: Option<String>,
    },
    /// One command removed many keys, of these shards.
    NoteRemovals {
        instance: String,
        removals: BTreeMap<ShardId, Removal>,
    },
    /// A new instance that begins with data of a store.
    Restore(Box<Restoration>),
    /// The instance takes name and endpoint of the one whose place it is to take, which goes to the recycle bin.
    Exchange {
        name: String,
    },
    /// The instance goes to the recycle bin.
    Discard {
        name: String,
        keep: Keep,
    },
    /// It comes back from there.
    Undelete(Box<Undeletion>),
    /// Its data is removed for good.
    Purge {
        number: u64,
    },
    /// Its host is drained, and others have the data of this node of an instance in the recycle bin.
    DropCopy {
        number: u64,
        node: NodeId,
    },
}
