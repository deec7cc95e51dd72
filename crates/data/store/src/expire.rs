//! Active expiry: finding keys that are due although nobody asks for them.
//!
//! ```text
//!   index of the volatile keys of a database   ──▶──▶──▶──▶──▶ its cursor, round and round
//!   a slice looks at some of them and names those that are due; the caller deletes them
//! ```
//!
//! Every volatile key is looked at once in a round. The caller runs slices of a database as long as a slice finds that
//! more than a tenth of what it saw was due, within its time; so the due keys that still hold memory stay near a tenth.

use base::UnixMs;

use crate::store::Store;
use crate::value::Value;

/// A key that is due.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DueKey {
    pub key: Box<[u8]>,
    pub expiry: UnixMs,
}

/// What a slice saw.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slice {
    /// Volatile keys looked at.
    pub examined: usize,
    /// Of these, due ones.
    pub due: usize,
}

impl Slice {
    /// Whether so much was due that another slice is worth its time.
    pub fn is_rewarding(&self) -> bool {
        self.due * 10 > self.examined
    }
}

/// Fields of a hash that are due.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DueFields {
    pub key: Box<[u8]>,
    pub fields: Vec<Box<[u8]>>,
}

/// Where the search goes on in each database.
#[derive(Debug, Default)]
pub struct Expirer {
    cursors: Vec<Cursors>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Cursors {
    keys: u64,
    hashes: u64,
    /// The bucket in which the last slice of hashes ended.
    last_hashes: u64,
}

impl Expirer {
    /// Looks at about `budget` volatile keys of a database, and appends those to `due` whose time has come at `now`.
    /// Ends early at the end of a round.
    pub fn keys(
        &mut self,
        store: &Store,
        db: u16,
        now: UnixMs,
        budget: usize,
        due: &mut Vec<DueKey>,
    ) -> Slice {
        let (cursors, mut slice) = (self.cursors(db), Slice::default());
        loop {
            cursors.keys = store.db(db).scan_volatile(cursors.keys, |entry| {
                slice.examined += 1;
                if let Some(expiry) = entry.expiry()
                    && expiry <= now
                {
                    slice.due += 1;
                    due.push(DueKey { key: entry.key().into(), expiry });
                }
            });
            if cursors.keys == 0 || slice.examined >= budget {
                return slice;
            }
        }
    }

    /// As [`keys`](Self::keys), for hashes that have a field with a deadline. The slice also ends after about `budget`
    /// due fields. [`Slice::due`] counts fields here.
    pub fn fields(
        &mut self,
        store: &Store,
        db: u16,
        now: UnixMs,
        budget: usize,
        due: &mut Vec<DueFields>,
    ) -> Slice {
        let (cursors, mut slice) = (self.cursors(db), Slice::default());
        loop {
            cursors.last_hashes = cursors.hashes;
            cursors.hashes = store.db(db).scan_volatile_hashes(cursors.hashes, |entry| {
                slice.examined += 1;
                let Value::Hash(hash) = entry.value() else { return };
                let left = budget.saturating_sub(slice.due).max(1);
                let fields: Vec<Box<[u8]>> = hash.due(now).take(left).map(Box::from).collect();
                if !fields.is_empty() {
                    slice.due += fields.len();
                    due.push(DueFields { key: entry.key().into(), fields });
                }
            });
            if cursors.hashes == 0 || slice.examined.max(slice.due) >= budget {
                return slice;
            }
        }
    }

    /// Makes the next slice of fields begin with the hashes that ended the last slice: they may have more due fields.
    pub fn repeat_fields(&mut self, db: u16) {
        let cursors = self.cursors(db);
        cursors.hashes = cursors.last_hashes;
    }

    fn cursors(&mut self, db: u16) -> &mut Cursors {
        let index = usize::from(db);
        if self.cursors.len() <= index {
            self.cursors.resize(index + 1, Cursors::default());
        }
        &mut self.cursors[index]
    }
}

/// The databases that have a key or a field with a deadline.
pub fn volatile_databases(store: &Store) -> impl Iterator<Item = u16> {
    (0..store.databases()).filter(|&number| {
        let db = store.db(number);
        db.volatile_len() > 0 || db.volatile_hashes_len() > 0
    })
}
