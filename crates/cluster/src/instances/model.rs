//! The settings and limits of an instance as they are stored, and the commands for specifications.

use std::collections::{BTreeMap, VecDeque};

use api::{SettingsChange, Spec};
use base::UnixMs;
use serde::{Deserialize, Serialize};

use crate::state::Command;

/// Changes that are kept of an instance; older ones are dropped.
pub const CHANGES_COUNT_MAX: usize = 100;

/// What an instance has besides its parameters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    pub version: u64,
    /// Rules by name, in the form of a `user` line without its first two words; passwords are hashes.
    pub users: BTreeMap<String, String>,
    /// Newest last.
    pub changes: VecDeque<SettingsChange>,
}

impl Settings {
    /// They are others from now on.
    pub(crate) fn note(&mut self, at: UnixMs, what: &str, by: &str) {
        self.version += 1;
        let change = SettingsChange { at_ms: at, what: what.to_owned(), by: by.to_owned() };
        self.changes.push_back(change);
        while self.changes.len() > CHANGES_COUNT_MAX {
            self.changes.pop_front();
        }
    }
}

/// What an instance may take.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Limits {
    pub spec: Spec,
    /// Data of each shard, bytes.
    pub shard_memory: u64,
}

/// Raft identifies a variant by its position. Add new commands to [`Command`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SpecChange {
    /// The table has this entry.
    Set { spec: Spec },
    /// It has none of this name any more. `is_builtin`: it would have one again if that was forgotten.
    Remove { name: String, is_builtin: bool },
    /// The limits hold for the instance from now on; `None`: none do.
    Limit { instance: String, spec: Option<Spec>, by: String },
    /// A new instance (`CreateInstance`, `CreateCluster` or `CreateFrom`) that has them from the beginning.
    Create { instance: Box<Command>, spec: Spec },
}
