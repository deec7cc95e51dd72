//! Active expiry: finding keys and fields that are due although nobody asks for them.
//!
//! ```text
//!   ExpiryIndex:  [ due ][ due ]|now  [ ][   ][       ]
//!                  ──▶──▶──▶──▶ the cursor, round and round
//!   a slice looks at some entries and names what is due; the caller deletes that
//! ```
//!
//! The work follows from the entries that become due, however many other entries have a deadline.

mod index;

use base::UnixMs;
pub(crate) use index::ExpiryIndex;

use crate::dict::Entry;
use crate::slots::{Id, Slots};
use crate::store::Store;
use crate::value::Value;

/// The two indexes of a database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiring {
    Keys,
    /// Hashes, by the first deadline of their fields.
    Fields,
}

impl Expiring {
    fn deadline_of(self, entry: &Entry) -> Option<UnixMs> {
        match self {
            Expiring::Keys => entry.expiry(),
            Expiring::Fields => entry.first_field_deadline(),
        }
    }

    /// The entries that an id in this index stands for.
    pub(crate) fn with_id(self, slots: &Slots, id: Id) -> impl Iterator<Item = &Entry> {
        slots.with_id(id).filter(move |entry| self.deadline_of(entry).is_some())
    }
}

/// What a slice saw.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slice {
    /// Entries looked at.
    pub examined: usize,
    /// The keys or fields that were found due.
    pub due: usize,
    /// Entries that were sorted into narrower spans of time.
    pub sorted: usize,
}

impl Slice {
    /// Whether another slice is worth its time. A caller that must leave due keys alone lowers `due`.
    pub fn is_rewarding(&self) -> bool {
        self.sorted > 0 || self.due * 10 > self.examined
    }
}

/// Fields of a hash that are due.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DueFields {
    pub key: Box<[u8]>,
    pub fields: Vec<Box<[u8]>>,
}

/// Where the search goes on in each database, for each of [`Expiring`].
#[derive(Debug, Default)]
pub struct Expirer {
    cursors: Vec<[index::Cursor; 2]>,
}

impl Expirer {
    /// Appends up to about `budget` keys of a database to `due` whose time has come at `now`.
    pub fn keys(
        &mut self,
        store: &mut Store,
        db: u16,
        now: UnixMs,
        budget: usize,
        due: &mut Vec<Box<[u8]>>,
    ) -> Slice {
        self.slice(store, (db, Expiring::Keys), now, budget, |entry, _| {
            due.push(entry.key().into());
            1
        })
    }

    /// As [`keys`](Self::keys), for the fields of hashes.
    pub fn fields(
        &mut self,
        store: &mut Store,
        db: u16,
        now: UnixMs,
        budget: usize,
        due: &mut Vec<DueFields>,
    ) -> Slice {
        self.slice(store, (db, Expiring::Fields), now, budget, |entry, left| {
            let Value::Hash(hash) = entry.value() else { return 0 };
            let fields = Vec::from_iter(hash.due(now).take(left).map(Box::from));
            let count = fields.len();
            due.push(DueFields { key: entry.key().into(), fields });
            count
        })
    }

    /// `take` gets each due entry with the rest of the budget, and returns how much of the budget the entry has used.
    fn slice(
        &mut self,
        store: &mut Store,
        (db, which): (u16, Expiring),
        now: UnixMs,
        budget: usize,
        mut take: impl FnMut(&Entry, usize) -> usize,
    ) -> Slice {
        self.cursors.resize(self.cursors.len().max(store.dbs.len()), Default::default());
        let cursor = &mut self.cursors[usize::from(db)][which as usize];
        let (index, slots) = store.dbs[usize::from(db)].expiry_index(which);
        let mut slice = Slice { sorted: index.sort(slots, which, now, budget), ..Slice::default() };
        // A round that ends before anything was seen is followed by the next round.
        let mut rounds_left = 2;
        while slice.examined.max(slice.due) < budget && rounds_left > 0 {
            let has_more = index.scan_due(now, cursor, |id| {
                for entry in which.with_id(slots, id) {
                    slice.examined += 1;
                    if which.deadline_of(entry).is_some_and(|at| at <= now) {
                        slice.due += take(entry, budget.saturating_sub(slice.due).max(1));
                    }
                }
            });
            if !has_more {
                rounds_left = if slice.examined == 0 { rounds_left - 1 } else { 0 };
            }
        }
        slice
    }
}

/// The databases that have a key or a field with a deadline.
pub fn volatile_databases(store: &Store) -> impl Iterator<Item = u16> {
    (0..store.databases()).filter(|&number| {
        let db = store.db(number);
        db.volatile_len() > 0 || db.volatile_hashes_len() > 0
    })
}
