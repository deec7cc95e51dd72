//! The keys that are used most: a table of fixed size that forgets within seconds.
//!
//! ```text
//!   key --hash--> one of 128 buckets: [ key, heat, ops, bytes ] x 8
//!                                       a new key takes the place of the coldest one, and goes on from its heat
//! ```
//!
//! Each bucket is a small space-saving sketch: newcomers begin with the heat of the key before them, so they push each other
//! out, and not a key that comes again and again.

use std::f64::consts::LN_2;

use protocol::message::HotKey;
use store::Place;

use super::{KEYS_TOLD_MAX, name};

const BUCKET_BITS: u32 = 7;
const BUCKET_KEYS: usize = 8;
const KEYS_MAX: usize = BUCKET_KEYS << BUCKET_BITS;

/// What was seen counts half after this time.
const HALF_LIFE_MS: f64 = 3_000.0;
/// A sum that fades like this has the worth of some seconds; this makes a rate of it.
const PER_SECOND: f64 = LN_2 * 1000.0 / HALF_LIFE_MS;

/// Makes the same key of two databases two keys: the golden ratio as an odd number.
const DATABASES_APART: u64 = 0x9e37_79b9_7f4a_7c15;

/// What a sample says of a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Used {
    pub(super) ops: f64,
    pub(super) bytes: f64,
    /// Both in one number: who has little of it makes way.
    pub(super) heat: f64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    /// By the hash of the key; an entry without heat is empty.
    id: u64,
    heat: f64,
    ops: f64,
    bytes: f64,
    key_length: usize,
    /// Of the part that is kept.
    name_length: usize,
    db: u16,
    slot: u16,
}

#[derive(Debug)]
pub(super) struct HotKeys {
    entries: Vec<Entry>,
    names: Vec<[u8; name::BYTES_MAX]>,
}

impl Default for HotKeys {
    fn default() -> HotKeys {
        let entries = vec![Entry::default(); KEYS_MAX];
        HotKeys { entries, names: vec![[0; name::BYTES_MAX]; KEYS_MAX] }
    }
}

impl HotKeys {
    pub(super) fn note(&mut self, db: u16, key: &[u8], place: Place, used: Used) {
        let id = place.hash ^ u64::from(db).wrapping_mul(DATABASES_APART);
        let first = (id >> (u64::BITS - BUCKET_BITS)) as usize * BUCKET_KEYS;
        let bucket = &self.entries[first..first + BUCKET_KEYS];
        let found = bucket.iter().position(|entry| entry.id == id && entry.heat > 0.0);
        let at = first + found.unwrap_or_else(|| coldest(bucket));
        let entry = &mut self.entries[at];
        if found.is_none() {
            let name = name::kept(key);
            self.names[at][..name.len()].copy_from_slice(name);
            *entry = Entry {
                id,
                heat: entry.heat,
                key_length: key.len(),
                name_length: name.len(),
                db,
                slot: place.slot.get(),
                ..Entry::default()
            };
        }
        entry.heat += used.heat;
        entry.ops += used.ops;
        entry.bytes += used.bytes;
    }

    pub(super) fn fade(&mut self, passed_ms: u64) {
        let rest = 0.5_f64.powf(passed_ms as f64 / HALF_LIFE_MS);
        for entry in &mut self.entries {
            entry.heat *= rest;
            entry.ops *= rest;
            entry.bytes *= rest;
        }
    }

    pub(super) fn by_ops(&self) -> Vec<HotKey> {
        self.top(|entry| entry.ops)
    }

    pub(super) fn by_bytes(&self) -> Vec<HotKey> {
        self.top(|entry| entry.bytes)
    }

    /// The names with the highest sums of `ops`, for a table that does not fade.
    pub(super) fn ranking(&self, count: usize) -> Vec<(&[u8], f64)> {
        let used = self.entries.iter().zip(&self.names).filter(|(entry, _)| entry.heat > 0.0);
        let mut found: Vec<_> =
            used.map(|(entry, name)| (&name[..entry.name_length], entry.ops)).collect();
        found.sort_unstable_by(|a, b| b.1.total_cmp(&a.1));
        found.truncate(count);
        found
    }

    /// Those with most of something, the first one has most.
    fn top(&self, measure: fn(&Entry) -> f64) -> Vec<HotKey> {
        let measure = |at: &usize| measure(&self.entries[*at]);
        let mut found: Vec<usize> = (0..KEYS_MAX).filter(|at| rate(measure(at)) > 0.0).collect();
        found.sort_unstable_by(|a, b| measure(b).total_cmp(&measure(a)));
        found.into_iter().take(KEYS_TOLD_MAX).map(|at| self.tell(at)).collect()
    }

    fn tell(&self, at: usize) -> HotKey {
        let Entry { ops, bytes, key_length, name_length, db, slot, .. } = self.entries[at];
        HotKey {
            key: name::text(&self.names[at][..name_length], key_length),
            db,
            shard: None,
            slot,
            ops_per_second: rate(ops),
            bytes_per_second: rate(bytes),
        }
    }
}

/// The place of the entry that makes way.
fn coldest(bucket: &[Entry]) -> usize {
    let places = (0..bucket.len()).min_by(|a, b| bucket[*a].heat.total_cmp(&bucket[*b].heat));
    places.expect("a bucket has room for some keys")
}

/// A sum that fades as a rate, with two digits behind the point.
fn rate(sum: f64) -> f64 {
    (sum * PER_SECOND * 100.0).round() / 100.0
}
