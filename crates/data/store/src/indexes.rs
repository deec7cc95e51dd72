//! The definitions of the search indexes of a database, and the keys that each index must read again.
//!
//! A definition is data, like a library of functions. The contents of an index are derived: the crate `search` keeps them.
//!
//! Invariants
//! - No two definitions of a process have the same serial, so a store that replaces another store never looks unchanged.
//! - After [`Store::watch`], each change of a key with one of the prefixes is noted until the key is taken.
//! - A key is noted before the key changes, so each [`View`] can keep the old value.

mod query_memory;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use wire::effect::{Aspect, Effect, Scope};

use crate::Store;
pub(crate) use query_memory::Queries;
pub use query_memory::QueryMemory;
pub use view::{Lost, View};

static SERIALS: AtomicU64 = AtomicU64::new(1);

/// The definitions of one database, by name.
pub type Indexes = BTreeMap<Box<[u8]>, Definition>;

#[derive(Debug)]
pub struct Definition {
    /// As in [`Effect::IndexSet`].
    pub bytes: Box<[u8]>,
    pub serial: u64,
    prefixes: Vec<Vec<u8>>,
    changed: BTreeSet<Box<[u8]>>,
    views: view::Views,
}

impl Definition {
    /// The number of noted keys.
    pub fn noted(&self) -> usize {
        self.changed.len()
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }
}

impl Store {
    /// Changes whenever a definition is set, removed, or moved to another database. 0: there is no definition.
    #[inline]
    pub fn indexes_version(&self) -> u64 {
        self.indexes_version
    }

    #[inline]
    pub(crate) fn has_indexes(&self) -> bool {
        self.indexes_version != 0
    }

    /// All definitions, each with its database and name.
    pub fn indexes(&self) -> impl Iterator<Item = (u16, &[u8], &Definition)> {
        (0..).zip(&self.dbs).flat_map(|(number, db)| {
            db.indexes.iter().map(move |(name, definition)| (number, &**name, definition))
        })
    }

    /// Notes the changes of keys with these prefixes from now on. Like the access clocks, such notes are no part of the data.
    pub fn watch(&mut self, db: u16, name: &[u8], prefixes: Vec<Vec<u8>>) {
        if let Some(definition) = self.dbs[usize::from(db)].indexes.get_mut(name) {
            definition.prefixes = prefixes;
        }
    }

    /// The present hashes and documents with the prefixes of an index. A value above `value_bytes_max` is lost when it changes.
    pub fn view(
        &mut self,
        db: u16,
        name: &[u8],
        value_bytes_max: usize,
        memory: QueryMemory,
    ) -> Option<View> {
        Some(self.dbs[usize::from(db)].indexes.get_mut(name)?.views.open(value_bytes_max, memory))
    }

    /// Begins to measure the memory of a query.
    pub fn query_memory(&mut self) -> QueryMemory {
        self.queries.open(self.env.graveyard.clone())
    }

    /// The memory of all running queries.
    #[inline]
    pub fn bytes_of_queries(&self) -> usize {
        self.queries.bytes()
    }

    /// Removes one noted key.
    pub fn take_changed(&mut self, db: u16, name: &[u8]) -> Option<Box<[u8]>> {
        self.dbs[usize::from(db)].indexes.get_mut(name)?.changed.pop_first()
    }

    /// Sets or removes a definition. Returns whether the name had a definition.
    pub(crate) fn define_index(&mut self, db: u16, name: &[u8], bytes: Option<&[u8]>) -> bool {
        let indexes = &mut self.dbs[usize::from(db)].indexes;
        let old = match bytes {
            None => indexes.remove(name),
            Some(bytes) => {
                let (bytes, serial) = (bytes.into(), SERIALS.fetch_add(1, Ordering::Relaxed));
                let (prefixes, changed, views) = Default::default();
                indexes.insert(name.into(), Definition { bytes, serial, prefixes, changed, views })
            }
        };
        self.renew_indexes_version();
        let effort = old.as_ref().map(|old| old.changed.len());
        self.env.graveyard.discard(old, effort.unwrap_or(0));
        effort.is_some()
    }

    pub(crate) fn renew_indexes_version(&mut self) {
        let has_any = self.indexes().next().is_some();
        self.indexes_version = if has_any { SERIALS.fetch_add(1, Ordering::Relaxed) } else { 0 };
    }
}

/// Notes the keys of an effect.
#[inline(never)]
pub(crate) fn note(store: &mut Store, db: u16, effect: &Effect<'_>) {
    match effect.scope() {
        Scope::Key(key, Aspect::Value | Aspect::AwaitedValue) => note_key(store, db, key),
        Scope::Transfer { from, to, to_db, .. } => {
            note_key(store, db, from);
            note_key(store, to_db.unwrap_or(db), to);
        }
        _ => {}
    }
}

pub(crate) fn note_key(store: &mut Store, db: u16, key: &[u8]) {
    let (db, mut has_views) = (&mut store.dbs[usize::from(db)], false);
    for index in db.indexes.values_mut().filter(|index| index.covers(key)) {
        index.changed.insert(key.into());
        has_views |= index.views.any_is_open();
    }
    if has_views && let Some(entry) = db.get(key) {
        db.indexes.values().filter(|it| it.covers(key)).for_each(|it| it.views.keep(entry));
    }
}
