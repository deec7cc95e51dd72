//! The hashes and documents of an index as they were at one moment, for a query that reads its hits in slices.
//!
//! A view keeps the old value of a key when that key first changes. All other keys are read from the database.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::QueryMemory;
use crate::value::Kind;
use crate::{Db, Entry};

/// The most memory of the values that one view keeps.
const KEPT_BYTES_MAX: usize = 256 << 20;
/// About the memory of a place in the tree of keys.
const KEY_BYTES: usize = 64;
/// The fields by which the memory of a hash is judged.
const SAMPLES: usize = 8;

/// Dropping this value ends the keeping.
#[derive(Debug)]
pub struct View(Arc<Mutex<Kept>>);

/// A key has changed, and its old value was too large to keep.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lost;

#[derive(Debug)]
struct Kept {
    entries: BTreeMap<Box<[u8]>, Result<Entry, Lost>>,
    /// An estimate for `entries`.
    bytes: usize,
    value_bytes_max: usize,
    memory: QueryMemory,
}

#[derive(Debug, Default)]
pub(super) struct Views(Vec<Weak<Mutex<Kept>>>);

/// Only the executor takes this lock. Other threads merely carry a view, or drop a view.
fn lock(kept: &Mutex<Kept>) -> MutexGuard<'_, Kept> {
    kept.lock().unwrap_or_else(PoisonError::into_inner)
}

impl View {
    /// Reads a key that had a hash or a document when the view was opened.
    pub fn read(&self, db: &Db, key: &[u8], read: impl FnOnce(&Entry)) -> Result<(), Lost> {
        match lock(&self.0).entries.get(key) {
            Some(old) => read(old.as_ref().map_err(|lost| *lost)?),
            None => db.get(key).map_or((), read),
        }
        Ok(())
    }

    pub fn kept_bytes(&self) -> usize {
        lock(&self.0).bytes
    }
}

impl Views {
    pub(super) fn open(&mut self, value_bytes_max: usize, memory: QueryMemory) -> View {
        let kept = Kept { entries: BTreeMap::new(), bytes: 0, value_bytes_max, memory };
        let kept = Arc::new(Mutex::new(kept));
        self.0.retain(|view| view.strong_count() > 0);
        self.0.push(Arc::downgrade(&kept));
        View(kept)
    }

    pub(super) fn any_is_open(&mut self) -> bool {
        self.0.retain(|view| view.strong_count() > 0);
        !self.0.is_empty()
    }

    /// The entry is about to change.
    pub(super) fn keep(&self, entry: &Entry) {
        if !matches!(entry.kind(), Kind::Hash | Kind::Json) {
            return;
        }
        let (key, bytes) = (entry.key(), entry.heap_bytes(SAMPLES));
        for view in self.0.iter().filter_map(Weak::upgrade) {
            let Kept { entries, bytes: sum, value_bytes_max, memory } = &mut *lock(&view);
            if !entries.contains_key(key) {
                *sum += KEY_BYTES + key.len();
                let fits = bytes <= *value_bytes_max && *sum + bytes <= KEPT_BYTES_MAX;
                *sum += if fits { bytes } else { 0 };
                let copy = || fits.then(|| entry.copy_as(key)).ok_or(Lost);
                memory.measure(|| entries.insert(key.into(), copy()));
            }
        }
    }
}
