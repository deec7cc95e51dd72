//! Keeps the contents of all indexes of a store up to date, in slices.
//!
//! ```text
//!   new definition --> scan of the database --> noted keys, due keys --> current --> vectors into their graphs
//! ```
//!
//! Invariant: an index that another thread shares does not change. The store notes its keys meanwhile.

use std::collections::HashMap;
use std::sync::Arc;

use base::{SlotSet, UnixMs};
use store::{Db, Store};

use crate::index::Index;
use crate::record::Record;
use crate::schema::{Definition, Schema};
use crate::{IsOver, Result, shown};

/// The data from which indexes are made.
#[derive(Debug)]
pub struct Shard<'s> {
    pub store: &'s mut Store,
    pub now: UnixMs,
    /// `None`: all slots.
    pub served: Option<Arc<SlotSet>>,
    /// Keys with this prefix are not the clients' keys.
    pub hidden: &'static [u8],
}

/// The index that a name or an alias stands for.
#[derive(Clone, Copy, Debug)]
pub struct Resolved<'d> {
    pub name: &'d [u8],
    pub definition: &'d store::indexes::Definition,
}

/// Libraries look for these words in the error.
pub fn resolve<'d>(db: &'d Db, name: &[u8]) -> Result<Resolved<'d>> {
    let find = |name: &[u8]| {
        db.indexes().get_key_value(name).map(|(name, definition)| Resolved { name, definition })
    };
    let found = find(name).and_then(|found| found.alias_target().map_or(Some(found), find));
    let found = found.filter(|found| found.alias_target().is_none());
    found.ok_or_else(|| format!("ERR {}: no such index", shown(name)).into())
}

impl<'d> Resolved<'d> {
    fn alias_target(&self) -> Option<&'d [u8]> {
        Definition::alias_target(&self.definition.bytes)
    }

    pub fn checksum(&self) -> u64 {
        wire::rdb::crc64(&self.definition.bytes)
    }
}

/// How far an index is.
#[derive(Debug)]
pub struct Status {
    pub index: Arc<Index>,
    /// The index may answer queries.
    pub is_current: bool,
    /// Another thread shares the index, so the index cannot catch up.
    pub is_frozen: bool,
    /// During the first scan: the keys that were read, and all keys.
    pub scan: Option<(usize, usize)>,
}

#[derive(Debug, Default)]
pub struct Indexes {
    /// See [`Store::indexes_version`].
    version: u64,
    entries: Vec<Entry>,
    /// The entry that gets the next slice.
    next: usize,
}

#[derive(Debug)]
struct Entry {
    serial: u64,
    db: u16,
    name: Box<[u8]>,
    index: Arc<Index>,
    /// During the first scan: its cursor, and the keys so far.
    scan: Option<(u64, usize)>,
    /// The noted keys that the previous slice has left.
    left: usize,
}

impl Indexes {
    #[inline]
    pub fn is_unused(&self, store: &Store) -> bool {
        self.version | store.indexes_version() == 0
    }

    /// Whether [`Indexes::work`] would do something.
    pub fn has_work(&self, store: &Store) -> bool {
        self.version != store.indexes_version()
            || self.entries.iter().any(|entry| entry.has_work(store))
    }

    /// One slice for one index.
    pub fn work(&mut self, shard: &mut Shard<'_>, is_over: IsOver<'_>) {
        self.follow_definitions(shard.store);
        let mut order = (0..self.entries.len()).map(|step| (self.next + step) % self.entries.len());
        let Some(at) = order.find(|at| self.entries[*at].has_work(shard.store)) else { return };
        self.next = at + 1;
        let entry = &mut self.entries[at];
        if entry.catch_up(shard, false, is_over)
            && let Some(index) = Arc::get_mut(&mut entry.index)
        {
            while index.link_next() && !is_over() {}
        }
    }

    /// The number of indexes, their documents, and the documents that have failed.
    pub fn totals(&self) -> [u64; 3] {
        let sum = |of: fn(&Index) -> u64| self.entries.iter().map(|entry| of(&entry.index)).sum();
        [self.entries.len() as u64, sum(Index::len), sum(Index::failure_count)]
    }

    /// The number of indexes that have not finished their first scan.
    pub fn building(&self, store: &Store) -> usize {
        let scanning = self.entries.iter().filter(|entry| entry.scan.is_some()).count();
        // The newest definition may have no entry yet.
        scanning.max(usize::from(self.version != store.indexes_version()))
    }

    /// One slice for the index that a client waits for. Such slices outrun any writes.
    pub fn prepare(
        &mut self,
        shard: &mut Shard<'_>,
        (db, name): (u16, &[u8]),
        is_over: IsOver<'_>,
    ) -> Result<Status> {
        let entry = self.entry(shard.store, db, name)?;
        let is_current = entry.catch_up(shard, true, is_over);
        let (is_frozen, scan) =
            (entry.is_frozen(), entry.scan.map(|(_, read)| (read, shard.store.db(db).len())));
        Ok(Status { index: Arc::clone(&entry.index), is_current, is_frozen, scan })
    }

    /// The serial and the schema of an index.
    pub fn schema(
        &mut self,
        store: &mut Store,
        db: u16,
        name: &[u8],
    ) -> Result<(u64, Arc<Schema>)> {
        self.entry(store, db, name).map(|entry| (entry.serial, Arc::clone(&entry.index.schema)))
    }

    fn entry(&mut self, store: &mut Store, db: u16, name: &[u8]) -> Result<&mut Entry> {
        self.follow_definitions(store);
        let Resolved { definition, .. } = resolve(store.db(db), name)?;
        let entry = self.entries.iter_mut().find(|entry| entry.serial == definition.serial);
        entry.ok_or_else(|| {
            schema_of(&definition.bytes).expect_err("each valid definition has an entry")
        })
    }

    fn follow_definitions(&mut self, store: &mut Store) {
        if std::mem::replace(&mut self.version, store.indexes_version()) == store.indexes_version()
        {
            return;
        }
        let mut old: HashMap<u64, Entry> =
            self.entries.drain(..).map(|entry| (entry.serial, entry)).collect();
        for (db, name, definition) in store.indexes() {
            let new = || {
                let index = Arc::new(Index::new(Arc::new(schema_of(&definition.bytes).ok()?)));
                Some(Entry {
                    serial: definition.serial,
                    db,
                    name: name.into(),
                    index,
                    scan: Some((0, 0)),
                    left: 0,
                })
            };
            // SWAPDB takes an index along.
            self.entries.extend(
                old.remove(&definition.serial).map(|entry| Entry { db, ..entry }).or_else(new),
            );
        }
        for entry in &self.entries {
            store.watch(entry.db, &entry.name, entry.index.schema.prefixes.clone());
        }
        for entry in old.into_values() {
            let (others, vectors) = entry.index.memory_bytes();
            store.graveyard().bury(entry, 0, others + vectors);
        }
    }
}

/// Fails for an alias, and for a definition of a later version.
fn schema_of(definition: &[u8]) -> Result<Schema> {
    match Definition::decode(definition) {
        Definition::Index(words) => Schema::parse(&words),
        Definition::Alias(_) => Schema::parse(&[]),
    }
}

impl Entry {
    fn is_frozen(&self) -> bool {
        Arc::strong_count(&self.index) > 1
    }

    fn noted(&self, store: &Store) -> usize {
        store.db(self.db).indexes().get(&self.name).map_or(0, store::indexes::Definition::noted)
    }

    fn has_work(&self, store: &Store) -> bool {
        !self.is_frozen()
            && (self.scan.is_some() || self.index.unlinked() > 0 || self.noted(store) > 0)
    }

    /// Returns whether the index is current. `is_awaited`: the slice also reads as many keys as were noted since the previous slice.
    fn catch_up(&mut self, shard: &mut Shard<'_>, is_awaited: bool, is_over: IsOver<'_>) -> bool {
        let (mut noted, now) = (self.noted(shard.store), shard.now);
        let serves_same = self.index.served == shard.served;
        let Some(index) = Arc::get_mut(&mut self.index) else {
            return serves_same
                && self.scan.is_none()
                && noted == 0
                && self.index.due_key(now).is_none();
        };
        if !serves_same {
            index.serve(shard.served.clone());
        }
        let hidden = shard.hidden;
        let read = |index: &mut Index, store: &Store, key: &[u8], entry: Option<&store::Entry>| {
            let record = entry
                .filter(|_| !key.starts_with(hidden))
                .and_then(|it| Record::of(it, &index.schema, now));
            index.update(key, store.grouping().slot_of(key), record);
        };
        let is_current = loop {
            let is_behind = is_awaited && self.left > 0 && noted > self.left;
            if let Some(key) = shard.store.take_changed(self.db, &self.name) {
                read(index, shard.store, &key, shard.store.db(self.db).get(&key));
                noted -= 1;
            } else if let Some(key) = index.due_key(now) {
                read(index, shard.store, &key, shard.store.db(self.db).get(&key));
            } else if let Some((cursor, mut count)) = self.scan {
                let next = shard.store.db(self.db).scan(cursor, |entry| {
                    count += 1;
                    if index.schema.covers(entry.key()) {
                        read(index, shard.store, entry.key(), Some(entry));
                    }
                });
                self.scan = (next != 0).then_some((next, count));
            } else {
                break true;
            }
            if !is_behind && is_over() {
                break noted == 0 && self.scan.is_none() && index.due_key(now).is_none();
            }
        };
        self.left = noted;
        is_current
    }
}
