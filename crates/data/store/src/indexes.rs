//! The definitions of the search indexes of a database, and the keys that each index must read again.
//!
//! A definition is data, like a library of functions. The contents of an index are derived: the crate `search` keeps them.
//!
//! Invariants
//! - No two definitions of a process have the same serial, so a store that replaces another store never looks unchanged.
//! - After [`Store::watch`], each change of a key with one of the prefixes is noted until the key is taken.
//!   A watch outlives the replacement of its definition, and ends with a removal.
//! - A key is noted before the key changes, so each [`View`] can keep the old value.

mod prefixes;
mod query_memory;
mod view;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use wire::effect::{Aspect, Effect, Scope};

use crate::{Db, Graveyard, Store};
pub(crate) use prefixes::Prefixes;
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
    pub watch: Watch,
}

/// The changes that the contents of an index have yet to follow.
#[derive(Debug, Default)]
pub struct Watch {
    /// Unique in the process. 0: no key is watched.
    id: u64,
    /// Each noted key, with whether the key was absent before its first change.
    changed: BTreeMap<Box<[u8]>, bool>,
    added: usize,
    views: view::Views,
}

impl Watch {
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The number of noted keys.
    pub fn noted(&self) -> usize {
        self.changed.len()
    }

    /// The number of noted keys that are new.
    pub fn added(&self) -> usize {
        self.added
    }
}

impl Db {
    /// The ids of the watches that have a prefix of the key.
    pub fn watches_of<'k>(&'k self, key: &'k [u8]) -> impl Iterator<Item = u64> {
        self.prefixes.matching(key).map(|watcher| watcher.id)
    }

    fn end_watch(&mut self, watch: Watch, graveyard: &Graveyard) {
        if watch.id != 0 {
            self.prefixes.remove(watch.id);
            let effort = watch.noted();
            graveyard.discard(watch, effort);
        }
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

    /// Notes the changes of keys with these prefixes from now on, in place of an earlier watch. Returns the id of the watch.
    /// Like the access clocks, such notes are no part of the data.
    pub fn watch(&mut self, db: u16, name: &[u8], prefixes: &[Vec<u8>]) -> Option<u64> {
        let (db, id) = (&mut self.dbs[usize::from(db)], SERIALS.fetch_add(1, Ordering::Relaxed));
        let watch = &mut db.indexes.get_mut(name)?.watch;
        let old = std::mem::replace(watch, Watch { id, ..Watch::default() });
        db.prefixes.insert(prefixes, id, name);
        db.end_watch(old, &self.env.graveyard);
        Some(id)
    }

    /// Removes the id of a watch that had no noted key, and has one now.
    #[inline]
    pub fn take_woken(&mut self) -> Option<u64> {
        self.woken.pop()
    }

    /// The present hashes and documents with the prefixes of an index. A value above `value_bytes_max` is lost when it changes.
    pub fn view(
        &mut self,
        db: u16,
        name: &[u8],
        value_bytes_max: usize,
        memory: QueryMemory,
    ) -> Option<View> {
        Some(
            self.dbs[usize::from(db)]
                .indexes
                .get_mut(name)?
                .watch
                .views
                .open(value_bytes_max, memory),
        )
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
        let watch = &mut self.dbs[usize::from(db)].indexes.get_mut(name)?.watch;
        let (key, is_added) = watch.changed.pop_first()?;
        watch.added -= usize::from(is_added);
        Some(key)
    }

    /// Sets or removes a definition. Returns whether the name had a definition.
    pub(crate) fn define_index(&mut self, db: u16, name: &[u8], bytes: Option<&[u8]>) -> bool {
        let db = &mut self.dbs[usize::from(db)];
        let old = db.indexes.remove(name).map(|old| old.watch);
        let (had_any, watch) = (old.is_some(), old.unwrap_or_default());
        match bytes {
            None => db.end_watch(watch, &self.env.graveyard),
            Some(bytes) => {
                let (bytes, serial) = (bytes.into(), SERIALS.fetch_add(1, Ordering::Relaxed));
                db.indexes.insert(name.into(), Definition { bytes, serial, watch });
            }
        }
        self.renew_indexes_version();
        had_any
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
    let db = &mut store.dbs[usize::from(db)];
    if db.prefixes.matching(key).next().is_none() {
        return;
    }
    // The entry borrows the whole database.
    let mut indexes = std::mem::take(&mut db.indexes);
    let entry = db.get(key);
    for watcher in db.prefixes.matching(key) {
        let watch = &mut indexes.get_mut(&watcher.name).expect("a watch ends with its name").watch;
        store.woken.extend(watch.changed.is_empty().then_some(watch.id));
        watch.changed.entry(key.into()).or_insert_with(|| {
            watch.added += usize::from(entry.is_none());
            entry.is_none()
        });
        if let Some(entry) = entry.filter(|_| watch.views.any_is_open()) {
            watch.views.keep(entry);
        }
    }
    db.indexes = indexes;
}
