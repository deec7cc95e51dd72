//! The largest keys, by memory and by number of elements.
//!
//! ```text
//!   walk through all keys, a slice in each beat  --\
//!   values that commands have written to, some    ---> by memory    [ 128 largest ]
//!                                                `--> by elements   [ 128 largest ]
//!   whoever asks: all of them are measured once more, and what is gone leaves
//! ```
//!
//! Names are not kept: an entry remembers the place of its key, where it is found again as long as it is there.

use std::cmp::Reverse;
use std::time::Duration;

use base::UnixMs;
use protocol::message::BigKey;
use store::{Db, Entry, Place, Value};

use super::sizes::KeySizes;
use super::{KEYS_TOLD_MAX, name};
use crate::basics::clock::awake_clock;
use crate::data::keyspace::Keyspace;

/// Keys in each list: more than are told, so that there are enough when some go.
const KEYS_MAX: usize = 128;
/// Elements of a value by which its memory is judged, as for MEMORY USAGE.
const SAMPLES: usize = 5;
/// Buckets of a table, of some keys each, between two looks at the clock.
const BUCKETS_PER_LOOK: u32 = 4;
/// Least time between the beginnings of two walks, ms.
const WALK_EVERY_MS: u64 = 1_000;

/// A key that was measured.
#[derive(Clone, Copy, Debug)]
struct Measured {
    db: u16,
    place: Place,
    key_length: usize,
}

/// What a list is about.
type Measure = fn(&Entry) -> usize;

fn memory(entry: &Entry) -> usize {
    Db::usage_of(entry, SAMPLES)
}

fn elements(entry: &Entry) -> usize {
    match entry.value() {
        Value::String(_) | Value::Typed(_) => 0,
        Value::List(list) => list.len(),
        Value::Hash(hash) => hash.len(),
        Value::Set(set) => set.len(),
        Value::Zset(zset) => zset.len(),
        Value::Stream(stream) => stream.len(),
    }
}

impl Measured {
    /// The entry, if clients still see the key.
    fn find<'k>(&self, keys: &'k Keyspace) -> Option<&'k Entry> {
        let is_it = |entry: &&Entry| {
            entry.key().len() == self.key_length && keys.place(entry.key()) == self.place
        };
        let entry = keys.store().db(self.db).at_place(self.place).find(is_it)?;
        let is_seen = keys.serves(entry.key()) && !keys.is_expired(self.db, entry.key());
        is_seen.then_some(entry)
    }

    fn is(&self, other: &Measured) -> bool {
        (self.db, self.place, self.key_length) == (other.db, other.place, other.key_length)
    }

    fn tell(&self, keys: &Keyspace) -> Option<BigKey> {
        let entry = self.find(keys)?;
        let key = entry.key();
        Some(BigKey {
            key: name::text(name::kept(key), key.len()),
            db: self.db,
            shard: None,
            slot: self.place.slot.get(),
            kind: entry.kind().name().to_owned(),
            memory_bytes: memory(entry) as u64,
            elements: elements(entry) as u64,
        })
    }
}

/// The keys with the largest values of one kind.
#[derive(Debug)]
struct Largest {
    measure: Measure,
    keys: Vec<(usize, Measured)>,
    /// What is no larger has no place here.
    least: usize,
}

impl Largest {
    fn new(measure: Measure) -> Largest {
        Largest { measure, keys: Vec::with_capacity(KEYS_MAX), least: 0 }
    }

    fn offer(&mut self, value: usize, key: Measured) {
        if value <= self.least {
            return;
        }
        if let Some(known) = self.keys.iter_mut().find(|(_, known)| known.is(&key)) {
            known.0 = value;
        } else if self.keys.len() < KEYS_MAX {
            self.keys.push((value, key));
        } else if let Some(smallest) = self.keys.iter_mut().min_by_key(|(value, _)| *value) {
            *smallest = (value, key);
        }
        self.renew_least();
    }

    fn renew_least(&mut self) {
        let is_full = self.keys.len() == KEYS_MAX;
        let smallest = self.keys.iter().map(|(value, _)| *value).min();
        self.least = smallest.filter(|_| is_full).unwrap_or(0);
    }

    /// Measures all keys again, forgets those that are gone, and tells the largest.
    fn tell(&mut self, keys: &Keyspace) -> Vec<BigKey> {
        let measure = self.measure;
        self.keys.retain_mut(|(value, key)| {
            *value = key.find(keys).map_or(0, measure);
            *value > 0
        });
        self.keys.sort_unstable_by_key(|(value, _)| Reverse(*value));
        self.renew_least();
        self.keys.iter().take(KEYS_TOLD_MAX).filter_map(|(_, key)| key.tell(keys)).collect()
    }
}

/// Says whether data has changed: number of changes, and of keys.
type Version = (u64, usize);

#[derive(Debug)]
pub(super) struct BigKeys {
    by_memory: Largest,
    by_elements: Largest,
    /// Where the walk is: both 0 between two walks.
    db: u16,
    cursor: u64,
    /// When the newest walk began, and with which data; that of the last one that came to its end.
    begun_at: UnixMs,
    begun: Version,
    walked: Option<Version>,
    /// The sizes that the current walk has counted, and those of the last complete walk.
    counted: KeySizes,
    pub(super) sizes: KeySizes,
}

impl Default for BigKeys {
    fn default() -> BigKeys {
        BigKeys {
            by_memory: Largest::new(memory),
            by_elements: Largest::new(elements),
            db: 0,
            cursor: 0,
            begun_at: UnixMs(0),
            begun: (0, 0),
            walked: None,
            counted: KeySizes::default(),
            sizes: KeySizes::default(),
        }
    }
}

impl BigKeys {
    /// A command has written to this key.
    pub(super) fn meet(&mut self, keys: &Keyspace, db: u16, key: &[u8]) {
        if let Some(entry) = keys.visible(db, key) {
            self.offer(keys, db, entry);
        }
    }

    fn offer(&mut self, keys: &Keyspace, db: u16, entry: &Entry) {
        let (memory, elements) = (memory(entry), elements(entry));
        if memory > self.by_memory.least || elements > self.by_elements.least {
            let key = entry.key();
            let key = Measured { db, place: keys.place(key), key_length: key.len() };
            self.by_memory.offer(memory, key);
            self.by_elements.offer(elements, key);
        }
    }

    /// Walks on for so long. Nothing is done while the data is as it was when it was walked last.
    pub(super) fn walk(&mut self, keys: &Keyspace, now: UnixMs, time: Duration) {
        if (self.db, self.cursor) == (0, 0) && !self.begin(keys, now) {
            return;
        }
        let end = awake_clock().plus(time);
        loop {
            for _ in 0..BUCKETS_PER_LOOK {
                if self.step(keys) {
                    self.walked = Some(self.begun);
                    self.sizes = std::mem::take(&mut self.counted);
                    return;
                }
            }
            if awake_clock() >= end {
                return;
            }
        }
    }

    /// Begins a walk, if one is due.
    fn begin(&mut self, keys: &Keyspace, now: UnixMs) -> bool {
        let version = (keys.tally().changes, keys.store().len());
        let is_due = now.0.abs_diff(self.begun_at.0) >= WALK_EVERY_MS;
        if self.walked == Some(version) || !is_due {
            return false;
        }
        (self.begun, self.begun_at) = (version, now);
        true
    }

    /// Visits some keys; whether those were the last.
    fn step(&mut self, keys: &Keyspace) -> bool {
        let (db, cursor) = (self.db, self.cursor);
        self.cursor = keys.scan_seen(db, cursor, |entry| {
            self.offer(keys, db, entry);
            self.counted.add(db, entry.value());
        });
        if self.cursor == 0 {
            self.db = (db + 1) % keys.databases();
        }
        (self.db, self.cursor) == (0, 0)
    }

    /// By memory, and by elements.
    pub(super) fn tell(&mut self, keys: &Keyspace) -> (Vec<BigKey>, Vec<BigKey>) {
        (self.by_memory.tell(keys), self.by_elements.tell(keys))
    }
}
