//! The work that is left, as of a position in each feed. An older backlog stays valid, so its file may lag.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::Key;
use super::scan::Scan;

/// The most memory of a set of keys. A scan finds the keys that did not fit.
const SET_BYTES_MAX: usize = 128 << 20;
/// The memory of a key in a set, besides its name.
const KEY_BYTES: usize = 64;
/// A larger backlog is not saved.
const SAVED_BYTES_MAX: usize = 2 << 20;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct KeySet {
    keys: BTreeSet<Key>,
    bytes: usize,
}

impl KeySet {
    /// Returns false if the set is full.
    #[must_use]
    pub(super) fn insert(&mut self, key: Key) -> bool {
        if self.bytes >= SET_BYTES_MAX {
            return self.keys.contains(&key);
        }
        let bytes = KEY_BYTES + key.1.len();
        self.bytes += if self.keys.insert(key) { bytes } else { 0 };
        true
    }

    pub(super) fn remove(&mut self, key: &Key) {
        if self.keys.remove(key) {
            self.bytes = self.bytes.saturating_sub(KEY_BYTES + key.1.len());
        }
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.keys.contains(key)
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// The keys after `last`, in order.
    pub(super) fn after(&self, last: Option<&Key>) -> impl Iterator<Item = &Key> {
        self.keys.range((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
    }

    pub(super) fn into_keys(self) -> impl Iterator<Item = Key> {
        self.keys.into_iter()
    }
}

/// A place in the replication stream of a master. A feed of events counts its answered pings instead.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) history: String,
    pub(super) offset: u64,
    /// The selected database, once the stream has named it.
    pub(super) db: Option<u16>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Backlog {
    /// The ticket, the masters of both sides, and the steps of their clocks. If any of these changes, a scan is needed.
    pub(super) context: String,
    pub(super) positions: Vec<Position>,
    pub(super) keys: KeySet,
    /// The scan that copies the keys that differ.
    pub(super) scan: Option<Scan>,
    /// Another scan must follow.
    pub(super) needs_scan: bool,
    /// The feeds miss some changes, so only a comparison without writers is a proof.
    pub(super) is_inexact: bool,
    /// The first keys of unknown types, each with its type.
    pub(super) skipped: BTreeSet<(Key, String)>,
}

impl Backlog {
    /// A missing or damaged file costs a scan.
    pub(super) fn load(file: &Path) -> Backlog {
        std::fs::read(file).ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
    }

    pub(super) fn save(&self, file: &Path) {
        if self.keys.bytes <= SAVED_BYTES_MAX {
            let json = serde_json::to_vec(self).expect("a backlog is plain data");
            if let Err(error) = base::file::replace(file, &json) {
                tracing::debug!(%error, "the position of the migration was not saved");
            }
        }
    }

    pub(super) fn add(&mut self, key: Key) {
        self.needs_scan |= !self.keys.insert(key);
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.needs_scan || self.scan.is_some()
    }
}
