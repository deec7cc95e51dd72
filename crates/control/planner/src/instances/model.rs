//! The settings and limits of an instance as they are stored, and the commands for specifications.

use std::collections::{BTreeMap, VecDeque};

use api::{SettingsChange, Spec};
use base::UnixMs;
use serde::{Deserialize, Serialize};

use crate::state::Command;

/// The length of an instance's history of changes; older changes are dropped.
pub const CHANGES_COUNT_MAX: usize = 100;

/// The users of an instance, and the history of its settings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    pub version: u64,
    /// Rules by name, in the form of a `user` line without its first two words; passwords are hashes.
    pub users: BTreeMap<String, String>,
    /// Newest last.
    pub changes: VecDeque<SettingsChange>,
}

impl Settings {
    /// Records a change, and raises the version.
    pub(crate) fn note(&mut self, at: UnixMs, what: &str, by: &str) {
        self.version += 1;
        let change = SettingsChange { at_ms: at, what: what.to_owned(), by: by.to_owned() };
        self.changes.push_back(change);
        while self.changes.len() > CHANGES_COUNT_MAX {
            self.changes.pop_front();
        }
    }
}

/// The resources that an instance may use.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Limits {
    pub spec: Spec,
    /// The memory for the data of each shard, bytes.
    pub shard_memory: u64,
}

/// Raft identifies a variant by its position. Add new commands to [`Command`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SpecChange {
    /// Adds or replaces a specification.
    Set { spec: Spec },
    /// Removes a specification. With `is_builtin` the removal is recorded; otherwise a built-in specification would reappear.
    Remove { name: String, is_builtin: bool },
    /// Applies the limits of a specification to the instance; `None`: no limits.
    Limit { instance: String, spec: Option<Spec>, by: String },
    /// Creates an instance (`CreateInstance`, `CreateCluster` or `CreateFrom`) that has the limits from the beginning.
    Create { instance: Box<Command>, spec: Spec },
}

/// The data of an instance and its room, as regions tell each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Size {
    pub usage: api::Usage,
    /// How much more evenly spread data fits into `maxmemory`. `None`: there is no limit, or it is not known.
    pub free_bytes: Option<u64>,
    /// A shard evicts keys already.
    pub is_full_cache: bool,
}
