//! One index, and the keys that the index has yet to read.

use std::sync::Arc;

use store::Store;
use store::indexes::Watch;

use super::Shard;
use crate::IsOver;
use crate::index::{Index, Key};
use crate::record::Record;
use crate::schema::Schema;

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) db: u16,
    pub(super) name: Box<[u8]>,
    pub(super) serial: u64,
    /// Of the definition. A frozen index may still have an older schema with fewer fields.
    pub(super) schema: Arc<Schema>,
    pub(super) index: Arc<Index>,
    /// The scan that is filling the backlog.
    pub(super) scan: Option<u64>,
    /// The keys that were there before the index.
    pub(super) backlog: Vec<Key>,
    /// The keys that the present build has read.
    pub(super) built: usize,
    /// The noted keys that the previous slice has left.
    pub(super) left: usize,
    pub(super) is_queued: bool,
}

impl Entry {
    pub(super) fn new(
        (db, name): (u16, Box<[u8]>),
        serial: u64,
        schema: Schema,
        scan: u64,
    ) -> Entry {
        let schema = Arc::new(schema);
        let index = Arc::new(Index::new(Arc::clone(&schema)));
        let (scan, backlog) = (Some(scan), Vec::new());
        Entry {
            db,
            name,
            serial,
            schema,
            index,
            scan,
            backlog,
            built: 0,
            left: 0,
            is_queued: false,
        }
    }

    pub(super) fn is_frozen(&self) -> bool {
        Arc::strong_count(&self.index) > 1
    }

    pub(super) fn watch<'s>(&self, store: &'s Store) -> Option<&'s Watch> {
        store.db(self.db).indexes().get(&self.name).map(|definition| &definition.watch)
    }

    fn noted(&self, store: &Store) -> usize {
        self.watch(store).map_or(0, Watch::noted)
    }

    /// The known keys that the present build has yet to read.
    pub(super) fn unread(&self) -> usize {
        self.backlog.len() + self.index.unfilled()
    }

    /// The first build has not ended.
    pub(super) fn is_new(&self) -> bool {
        self.scan.is_some() || !self.backlog.is_empty()
    }

    pub(super) fn is_building(&self) -> bool {
        self.is_new() || self.index.filled_fields() < self.schema.fields.len()
    }

    pub(super) fn has_work(&self, store: &Store) -> bool {
        self.is_building() || self.noted(store) > 0
    }

    /// While new fields are filled, a frozen index takes no further query. Overlapping queries would keep the index frozen.
    pub(super) fn is_current(&self, shard: &Shard<'_>) -> bool {
        // The caller has made one clone.
        let starves = self.is_building() && Arc::strong_count(&self.index) > 2;
        !self.is_new()
            && !starves
            && self.index.served == shard.served
            && self.noted(shard.store) == 0
            && self.index.due_key(shard.now).is_none()
    }

    /// Returns the number of keys that were read. A build and the writes take turns key by key, so that neither starves.
    /// `is_awaited`: the slice also reads as many keys as were noted since the previous slice.
    pub(super) fn catch_up(
        &mut self,
        shard: &mut Shard<'_>,
        is_awaited: bool,
        is_over: IsOver<'_>,
    ) -> u64 {
        let (mut noted, mut reads) = (self.noted(shard.store), 0);
        let Some(index) = Arc::get_mut(&mut self.index) else { return 0 };
        if index.served != shard.served {
            index.serve(shard.served.clone());
        }
        if !Arc::ptr_eq(&index.schema, &self.schema) {
            index.extend(Arc::clone(&self.schema));
            self.built = 0;
        }
        let (db, schema) = (self.db, &*self.schema);
        let mut read = |index: &mut Index, shard: &Shard<'_>, key: Key, first_field: usize| {
            let entry = shard.store.db(db).get(&key).filter(|_| !key.starts_with(shard.hidden));
            let record = entry.and_then(|entry| Record::of(entry, schema, shard.now));
            let record = record.filter(|(record, _)| record.passes(schema, &key));
            let slot = shard.store.grouping().slot_of(&key);
            index.update(key, slot, record, first_field);
            reads += 1;
        };
        loop {
            let changed = shard.store.take_changed(db, &self.name).map(Key::from);
            noted -= usize::from(changed.is_some());
            let changed = changed.or_else(|| index.due_key(shard.now));
            let has_changed = changed.map(|key| read(index, shard, key, 0)).is_some();
            // A waiting query needs all noted keys, and perhaps none of the new fields.
            let is_build_due = !(is_awaited && has_changed && self.backlog.is_empty());
            let old = self.backlog.pop().map(|key| (key, 0));
            let old = old.or_else(|| is_build_due.then(|| index.next_unfilled()).flatten());
            let has_built =
                old.map(|(key, first_field)| read(index, shard, key, first_field)).is_some();
            self.built += usize::from(has_built);
            let is_behind = is_awaited && self.left > 0 && noted > self.left;
            if !has_changed && !has_built || !is_behind && is_over() {
                break;
            }
        }
        if self.backlog.is_empty() {
            self.backlog = Vec::new();
        }
        self.left = noted;
        reads
    }
}
