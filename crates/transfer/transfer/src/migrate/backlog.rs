//! The work that is left, as of a position in each feed. An older backlog stays valid, so its file may lag.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use base::UnixMs;
use remote::Info;
use serde::{Deserialize, Serialize};

use super::Key;
use super::ownership::Acquaintance;
use super::scan::Scan;

/// The most memory of a set of keys. A scan finds the keys that did not fit.
const SET_BYTES_MAX: usize = 128 << 20;
/// The memory of a key in a set, besides its name.
const KEY_BYTES: usize = 64;
/// A larger set is not saved, and a scan takes its place.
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

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Key> {
        self.keys.iter()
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

impl Position {
    pub(super) fn end_of(info: &Info) -> Result<Position, String> {
        // Before Redis 4, the history has the ID of the process.
        let history = info.field("master_replid").or(info.field("run_id"));
        let offset = info.number("master_repl_offset").filter(|it| i64::try_from(*it).is_ok());
        let offset = offset.ok_or("INFO tells no replication offset")?;
        Ok(Position { history: history.unwrap_or_default().to_owned(), offset, db: None })
    }

    /// Whether the server can continue its stream here.
    pub(super) fn is_kept_by(&self, info: &Info) -> bool {
        let first = info.number("repl_backlog_first_byte_offset").unwrap_or(u64::MAX);
        Position::end_of(info).is_ok_and(|end| {
            end.history == self.history
                && info.number("repl_backlog_active") != Some(0)
                && (first.saturating_sub(1)..=end.offset).contains(&self.offset)
        })
    }
}

/// Both sides were equal at these positions of the receiving side. After the switch, the copy continues there without a scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Turn {
    pub(super) was_cut_over: bool,
    /// The part of [`Backlog::context`] after the ticket.
    pub(super) masters: String,
    pub(super) positions: Vec<Position>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Backlog {
    /// The ticket, the masters of both sides, and the steps of their clocks. If any of these changes, a scan is needed.
    pub(super) context: String,
    /// Empty until the snapshots are loaded.
    pub(super) positions: Vec<Position>,
    /// No command after the positions was replayed. A saved backlog cannot know that.
    #[serde(skip)]
    pub(super) is_current: bool,
    #[serde(skip)]
    pub(super) turn: Option<Turn>,
    pub(super) keys: KeySet,
    /// The scan that copies the keys that differ.
    pub(super) scan: Option<Scan>,
    /// Another scan must follow.
    pub(super) needs_scan: bool,
    /// The feeds miss some changes, so a comparison counts only without writers, or while `coverage` finds no gap.
    pub(super) is_inexact: bool,
    /// The first keys of unknown types, each with its type.
    pub(super) skipped: BTreeSet<(Key, String)>,
    /// The parameters for module types (JSON, Bloom) that were disabled when the instance last received keys from the source.
    pub(super) closed_gates: Option<BTreeSet<String>>,
    /// Every older change is copied.
    pub(super) copied_until: Option<UnixMs>,
    pub(super) acquaintance: Acquaintance,
    pub(super) is_paused: bool,
    /// Until the scan or the repair ends, each value that differs is saved in this file before it is overwritten.
    pub(super) aside: Option<PathBuf>,
    pub(super) last_aside: Option<PathBuf>,
    /// Why an import keeps its data for good. The source may fill up again with other keys.
    pub(super) emptied: Option<String>,
}

impl Backlog {
    /// A missing or damaged file costs a scan.
    pub(super) fn load(file: &Path) -> Backlog {
        std::fs::read(file).ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
    }

    pub(super) fn save(&mut self, file: &Path) {
        let unsaved = (self.keys.bytes > SAVED_BYTES_MAX).then(|| {
            (std::mem::take(&mut self.keys), std::mem::replace(&mut self.needs_scan, true))
        });
        let json = serde_json::to_vec(self).map_err(std::io::Error::other);
        if let Some(unsaved) = unsaved {
            (self.keys, self.needs_scan) = unsaved;
        }
        if let Err(error) = json.and_then(|json| base::file::replace(file, &json)) {
            tracing::debug!(%error, "the position of the migration was not saved");
        }
    }

    /// Replaces the work that is left by a scan of all keys.
    pub(super) fn begin_anew(&mut self, is_inexact: bool) {
        (self.positions, self.keys, self.scan, self.skipped) = Default::default();
        (self.needs_scan, self.is_inexact, self.is_current) = (true, is_inexact, true);
    }

    pub(super) fn has(&self, db: u16, key: &[u8]) -> bool {
        self.keys.len() > 0 && self.keys.contains(&(db, key.to_vec()))
    }

    pub(super) fn add(&mut self, key: Key) {
        self.needs_scan |= !self.keys.insert(key);
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.needs_scan || self.scan.is_some()
    }
}
