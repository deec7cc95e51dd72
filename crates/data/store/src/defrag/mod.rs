//! Defragmentation: allocations move out of slabs that are mostly empty, so that those can go back to the system.
//!
//! ```text
//!   before   |a...b...|..c.....|d....e..|      a pass visits every allocation of the data, in slices
//!   after    |abcde...|                        and copies those that the allocator calls sparse
//! ```
//!
//! Invariants
//! - Nothing changes but addresses: not the data, not its order, not access clocks, not the marks of a snapshot.
//! - A step is a bucket of a table, a leaf of a tree, or a node of a list or stream. It copies no allocation above 14 KiB.
//! - Commands may run between two slices. A pass holds cursors only, and any number is a valid cursor.
//!
//! What does not move: nodes that a snapshot shares, lists and indexes of fields' deadlines, groups of streams, the trees over the nodes of long
//! streams, and large JSON documents.

mod mover;

pub(crate) use mover::Cursor;
pub use mover::{Mover, Tally};

use crate::db::Db;
use crate::dict::Entry;
use crate::slots::Place;
use crate::store::Store;
use crate::value::Value;

/// The tables of a database, in the order of a pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Tables {
    #[default]
    Keys,
    Volatile,
    VolatileHashes,
}

/// A value that needs more steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unfinished {
    place: Place,
    cursor: Cursor,
    /// Enough for the value as it was at its first step. A list or stream may grow faster than it is walked.
    steps_left: usize,
}

impl Unfinished {
    pub(crate) fn of(entry: &Entry, slot: base::Slot, cursor: Cursor) -> Unfinished {
        let parts = match entry.value() {
            Value::String(_) | Value::Typed(_) => 0,
            Value::List(list) => list.node_count(),
            Value::Hash(hash) => hash.len(),
            Value::Set(set) => set.len(),
            Value::Zset(zset) => zset.len(),
            Value::Stream(stream) => stream.free_effort(),
        };
        // A table that shrinks can have more buckets than elements.
        Unfinished {
            place: Place { slot, ..Place::of(entry.key()) },
            cursor,
            steps_left: 2 * parts,
        }
    }
}

/// One walk over all data.
#[derive(Debug, Default)]
pub struct Pass {
    db: usize,
    tables: Tables,
    cursor: u64,
    /// Values of the newest bucket that need more steps. They come before the next bucket.
    unfinished: Vec<Unfinished>,
}

impl Pass {
    /// Takes up to `steps` steps. Returns `false` when the pass is over.
    pub fn advance(&mut self, store: &mut Store, mover: &mut Mover<'_>, steps: usize) -> bool {
        for _ in 0..steps {
            let Some(db) = store.dbs.get_mut(self.db) else { return false };
            self.step(db, mover);
        }
        self.db < store.dbs.len()
    }

    fn step(&mut self, db: &mut Db, mover: &mut Mover<'_>) {
        if let Some(Unfinished { place, cursor, steps_left }) = self.unfinished.pop() {
            let cursor = db.defrag_value(place, cursor, mover);
            if cursor != 0 && steps_left > 0 {
                self.unfinished.push(Unfinished { place, cursor, steps_left: steps_left - 1 });
            }
            return;
        }
        self.cursor = db.defrag(self.tables, self.cursor, mover, &mut self.unfinished);
        if self.cursor == 0 {
            (self.db, self.tables) = match self.tables {
                Tables::Keys => (self.db, Tables::Volatile),
                Tables::Volatile => (self.db, Tables::VolatileHashes),
                Tables::VolatileHashes => (self.db + 1, Tables::Keys),
            };
        }
    }
}
