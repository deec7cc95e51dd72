//! Facts about the keys that have changed lately. A forgotten note costs a read or a copy.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

const COUNT_MAX: usize = 400_000;
const BUSY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Note {
    /// The key is in step even if a running scan has yet to reach the key.
    pub(super) is_copied: bool,
    /// The copy has no deadline, so it cannot have expired.
    pub(super) is_lasting: bool,
    /// A field was incremented since the last copy by value.
    pub(super) has_counted: bool,
    pub(super) changed_at: Option<Instant>,
}

impl Note {
    pub(super) fn is_busy(&self) -> bool {
        self.changed_at.is_some_and(|at| at.elapsed() < BUSY)
    }
}

/// Keys are stored as hashes of 64 bits, so long names take no memory.
#[derive(Debug, Default)]
pub(super) struct Notes {
    hasher: RandomState,
    notes: HashMap<u64, Note>,
}

impl Notes {
    pub(super) fn get(&self, db: u16, key: &[u8]) -> Option<Note> {
        if self.notes.is_empty() {
            return None;
        }
        self.notes.get(&self.hasher.hash_one((db, key))).copied()
    }

    pub(super) fn entry(&mut self, db: u16, key: &[u8]) -> &mut Note {
        if self.notes.len() >= COUNT_MAX {
            self.forget_older_half();
        }
        self.notes.entry(self.hasher.hash_one((db, key))).or_default()
    }

    fn forget_older_half(&mut self) {
        let mut times = Vec::from_iter(self.notes.values().map(|note| note.changed_at));
        let median = *times.select_nth_unstable(self.notes.len() / 2).1;
        self.notes.retain(|_, note| note.changed_at > median);
    }
}
