//! Keeps the contents of all indexes of a store up to date, in slices.
//!
//! ```text
//!   new definitions --> one scan of their database --> each index's backlog --+
//!   writes ------------------------------------------> noted keys ------------+--> index --> jobs for the graphs
//!   FT.ALTER ----------------------------------------> unfilled documents ----+
//! ```
//!
//! Invariants
//! - An index that another thread shares does not change. The store notes its keys meanwhile.
//! - Only the indexes in the queue have work, so idle indexes cost a turn nothing.

mod debt;
mod entry;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use base::{SlotSet, UnixMs};
use store::{Db, Store};

use crate::index::{GraphJob, Index};
use crate::schema::{Definition, Schema};
use crate::{IsOver, Result, shown};
pub use debt::{Debt, estimate_bytes};
use entry::Entry;

/// The most threads that build one graph.
pub const BUILDERS_MAX: usize = 4;
/// A scan makes this many steps at once.
const SCAN_STEPS: usize = 64;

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

/// An index by its definition.
#[derive(Debug)]
pub struct Opened {
    /// Stays the same when fields are added.
    pub id: u64,
    /// Of the definition.
    pub serial: u64,
    pub schema: Arc<Schema>,
}

/// How far an index is.
#[derive(Debug)]
pub struct Status {
    pub index: Arc<Index>,
    /// The index may answer queries of the fields that are [filled](Index::filled_fields).
    pub is_current: bool,
    /// Another thread shares the index, so the index cannot catch up.
    pub is_frozen: bool,
    /// During the first build, and after FT.ALTER: the keys that were read, and those that are left.
    pub build: Option<(usize, usize)>,
}

#[derive(Debug, Default)]
pub struct Indexes {
    /// See [`Store::indexes_version`].
    version: u64,
    /// By the id of the watch.
    entries: BTreeMap<u64, Entry>,
    /// The entries with work, in the order of their turns.
    queue: VecDeque<u64>,
    /// The indexes that a database got at one moment share a scan. The key is the id of the first such index.
    scans: BTreeMap<u64, Scan>,
    jobs: Vec<GraphJob>,
    reads: u64,
    is_query_behind: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Scan {
    cursor: u64,
    keys: usize,
}

impl Indexes {
    #[inline]
    pub fn is_unused(&self, store: &Store) -> bool {
        self.version | store.indexes_version() == 0
    }

    /// Follows the store's definitions and notes. Returns whether [`Indexes::work`] would do something.
    pub fn has_work(&mut self, store: &mut Store) -> bool {
        self.follow(store);
        self.queue.iter().any(|id| !self.entries[id].is_frozen())
    }

    /// One slice, in which the indexes with work take turns.
    pub fn work(&mut self, shard: &mut Shard<'_>, is_over: IsOver<'_>) {
        self.follow(shard.store);
        for _ in 0..self.queue.len() {
            let Some(id) = self.queue.pop_front() else { break };
            self.catch_up(id, shard, false, is_over);
            let entry = self.entries.get_mut(&id).expect("the queue has only entries");
            entry.is_queued = entry.has_work(shard.store);
            self.queue.extend(entry.is_queued.then_some(id));
            if is_over() {
                break;
            }
        }
    }

    /// The caller must run each job to its end.
    pub fn take_graph_jobs(&mut self) -> Vec<GraphJob> {
        std::mem::take(&mut self.jobs)
    }

    /// Whether a query has had to wait for noted keys since the last call.
    pub fn take_is_query_behind(&mut self) -> bool {
        std::mem::take(&mut self.is_query_behind)
    }

    /// Counts the keys that were read, so that the caller can measure the time of one read.
    pub fn reads(&self) -> u64 {
        self.reads
    }

    /// The number of indexes, their documents, and the documents that have failed.
    pub fn totals(&self) -> [u64; 3] {
        let sum = |of: fn(&Index) -> u64| self.entries.values().map(|entry| of(&entry.index)).sum();
        [self.entries.len() as u64, sum(Index::len), sum(Index::failure_count)]
    }

    /// The number of indexes that are being built.
    pub fn building(&self, store: &Store) -> usize {
        let building = self.entries.values().filter(|entry| entry.is_building()).count();
        // The newest definition may have no entry yet.
        building.max(usize::from(self.version != store.indexes_version()))
    }

    /// One slice for the index that a client waits for. Such slices outrun any writes.
    pub fn prepare(
        &mut self,
        shard: &mut Shard<'_>,
        (db, name): (u16, &[u8]),
        is_over: IsOver<'_>,
    ) -> Result<Status> {
        let id = self.open(shard.store, db, name)?.id;
        self.catch_up(id, shard, true, is_over);
        let entry = &self.entries[&id];
        self.is_query_behind |= entry.left > 0 && !entry.is_frozen() && !entry.is_new();
        let unread =
            entry.unread() + entry.scan.map_or(0, |scan| self.unscanned(scan, shard.store.db(db)));
        Ok(Status {
            index: Arc::clone(&entry.index),
            is_current: entry.is_current(shard),
            // The clone above counts too.
            is_frozen: Arc::strong_count(&entry.index) > 2,
            build: entry.is_building().then_some((entry.built, unread.max(1))),
        })
    }

    pub fn open(&mut self, store: &mut Store, db: u16, name: &[u8]) -> Result<Opened> {
        self.follow(store);
        let Resolved { definition, .. } = resolve(store.db(db), name)?;
        let (id, serial) = (definition.watch.id(), definition.serial);
        match self.entries.get(&id) {
            Some(entry) => Ok(Opened { id, serial, schema: Arc::clone(&entry.schema) }),
            None => {
                Err(schema_of(&definition.bytes).expect_err("each valid definition has an entry"))
            }
        }
    }

    fn unscanned(&self, scan: u64, db: &Db) -> usize {
        db.len().saturating_sub(self.scans[&scan].keys)
    }

    fn catch_up(&mut self, id: u64, shard: &mut Shard<'_>, is_awaited: bool, is_over: IsOver<'_>) {
        let (before, was_new) = (self.reads, self.entries[&id].is_new());
        loop {
            if let Entry { scan: Some(scan), db, .. } = self.entries[&id] {
                self.scan(scan, shard.store.db(db));
            }
            let entry = self.entries.get_mut(&id).expect("the caller has found the entry");
            self.reads += entry.catch_up(shard, is_awaited, is_over);
            if entry.scan.is_none() || is_over() {
                break;
            }
        }
        // Queries wait for the first build, but not for the graphs. So the build has the cores first.
        let entry = &self.entries[&id];
        if !entry.is_new() && (was_new || self.reads > before) {
            self.jobs.extend(entry.index.graph_jobs(BUILDERS_MAX));
        }
    }

    /// Puts some keys into the backlogs of all indexes that share the scan.
    fn scan(&mut self, number: u64, db: &Db) {
        let Indexes { entries, scans, .. } = self;
        let scan = scans.get_mut(&number).expect("a scan ends for all its entries");
        for _ in 0..SCAN_STEPS {
            scan.cursor = db.scan(scan.cursor, |found| {
                scan.keys += 1;
                for id in db.watches_of(found.key()) {
                    if let Some(entry) = entries.get_mut(&id).filter(|it| it.scan == Some(number)) {
                        entry.backlog.push(found.key().into());
                    }
                }
            });
            if scan.cursor == 0 {
                break;
            }
        }
        if scan.cursor == 0 {
            scans.remove(&number);
            entries.values_mut().for_each(|entry| _ = entry.scan.take_if(|own| *own == number));
        }
    }

    #[inline]
    fn follow(&mut self, store: &mut Store) {
        if std::mem::replace(&mut self.version, store.indexes_version()) != self.version {
            self.follow_definitions(store);
        }
        while let Some(id) = store.take_woken() {
            if let Some(entry) = self.entries.get_mut(&id).filter(|entry| !entry.is_queued) {
                entry.is_queued = true;
                self.queue.push_back(id);
            }
        }
    }

    fn follow_definitions(&mut self, store: &mut Store) {
        let (mut old, mut new) = (std::mem::take(&mut self.entries), Vec::new());
        for (db, name, definition) in store.indexes() {
            let (id, serial) = (definition.watch.id(), definition.serial);
            let is_same = old.get(&id).is_some_and(|entry| entry.serial == serial);
            let schema = (!is_same).then(|| schema_of(&definition.bytes).ok()).flatten();
            let extends =
                |entry: &Entry| schema.as_ref().is_some_and(|it| it.extends(&entry.schema));
            if is_same || old.get(&id).is_some_and(extends) {
                let entry = old.remove(&id).expect("the entry was found");
                let schema = schema.map_or_else(|| Arc::clone(&entry.schema), Arc::new);
                // SWAPDB takes an index along.
                self.entries.insert(id, Entry { db, serial, schema, ..entry });
            } else if schema.is_some() || id != 0 {
                new.push((db, Box::<[u8]>::from(name), serial, schema));
            }
        }
        let mut scans = BTreeMap::new();
        for (db, name, serial, schema) in new {
            // A definition that this version cannot read watches no key.
            let prefixes = schema.as_ref().map_or(&[][..], |schema| &schema.prefixes);
            if let Some((id, schema)) = store.watch(db, &name, prefixes).zip(schema) {
                let scan = *scans.entry(db).or_insert(id);
                self.scans.entry(scan).or_default();
                self.entries.insert(id, Entry::new((db, name), serial, schema, scan));
            }
        }
        self.scans.retain(|scan, _| self.entries.values().any(|entry| entry.scan == Some(*scan)));
        self.queue.clear();
        for (id, entry) in &mut self.entries {
            entry.is_queued = entry.has_work(store);
            self.queue.extend(entry.is_queued.then_some(*id));
        }
        for entry in old.into_values() {
            let bytes = entry.index.memory().total();
            store.graveyard().bury(entry, 0, bytes);
        }
    }
}

/// Fails for an alias, and for a definition of a later version.
fn schema_of(definition: &[u8]) -> Result<Schema> {
    match Definition::decode(definition) {
        Definition::Index(words, rules) => Schema::parse(&words, rules),
        Definition::Alias(_) => Err(crate::error("an alias has no schema")),
    }
}
