//! Finds the indexes of a key. That costs one search for each length of a prefix, however many indexes there are.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Prefixes {
    watchers: BTreeMap<Box<[u8]>, Vec<Watcher>>,
    lengths: BTreeSet<usize>,
}

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) id: u64,
    /// Of the index.
    pub(super) name: Box<[u8]>,
}

impl Prefixes {
    pub(super) fn insert(&mut self, prefixes: &[Vec<u8>], id: u64, name: &[u8]) {
        let mut prefixes = Vec::from_iter(prefixes);
        prefixes.sort_unstable();
        // Without the longer of two overlapping prefixes, a key matches each watcher once.
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        for prefix in prefixes {
            self.lengths.insert(prefix.len());
            self.watchers
                .entry(prefix[..].into())
                .or_default()
                .push(Watcher { id, name: name.into() });
        }
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.watchers.retain(|_, watchers| {
            watchers.retain(|watcher| watcher.id != id);
            !watchers.is_empty()
        });
        self.lengths = self.watchers.keys().map(|prefix| prefix.len()).collect();
    }

    #[inline]
    pub(super) fn matching<'k>(&'k self, key: &'k [u8]) -> impl Iterator<Item = &'k Watcher> {
        let beginnings = self.lengths.iter().map_while(|length| key.get(..*length));
        beginnings.filter_map(|prefix| self.watchers.get(prefix)).flatten()
    }
}
