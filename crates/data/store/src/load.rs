//! Loading many keys: entries are made by any thread, the executor only puts them into their tables.
//!
//! ```text
//!   some thread   Batch::push: hash, slot, allocation, copy    ~ nine tenths of the work
//!   executor      Store::load_batch: a pointer into a bucket, whose cache line was asked for some keys before
//! ```
//!
//! Invariants
//! - Without key groups, inserting an entry does not read the entry: its memory is in the cache of the core that has made it.

use base::UnixMs;

use crate::db::Marks;
use crate::dict::Entry;
use crate::slots::Place;
use crate::value::Body;

/// Keys of one database that are in no store yet.
#[derive(Debug, Default)]
pub struct Batch {
    seats: Vec<Seat>,
    entries: Vec<Entry>,
}

/// What has to be known of an entry to put it into its table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seat {
    pub(crate) place: Place,
    pub(crate) marks: Marks,
}

impl Batch {
    pub fn new() -> Batch {
        Batch::default()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds a key; a later one with the same name will replace it. `clock` is from [`Access`](crate::Access).
    pub fn push(&mut self, key: &[u8], expiry: Option<UnixMs>, body: Body<'_>, clock: u32) {
        let mut entry = Entry::new(key, expiry, body);
        entry.set_clock(clock);
        self.seats.push(Seat { place: Place::of(key), marks: Marks::of(&entry) });
        self.entries.push(entry);
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.entries.iter().map(Entry::key)
    }

    pub(crate) fn into_parts(self) -> (Vec<Seat>, Vec<Entry>) {
        (self.seats, self.entries)
    }
}
