//! A digest for each slot, over all databases together, by which two nodes of a shard are compared.
//!
//! ```text
//!   digest of a slot      = sum of mix(database, digest of the entry) over its keys     order does not count; 0: no key
//!   digest of libraries   = sum of mix(name, code), and of mix(database, name, definition) of each search index
//!
//!   encoded    libraries u64 | { slot u16 | digest u64 } of each slot whose digest is not 0, by slot    little-endian
//! ```
//!
//! The digests of one instant are taken by a snapshot walk ([`crate::snapshot`]) whose sink adds entries up instead of
//! writing them down: each entry comes once, as it was when the walk began, whatever changes meanwhile. Of large values
//! the elements come in parts, in any order, and are added up; long lists and streams, whose order counts, are shared
//! node by node, and digested in slices of their own ([`Adding::work`]).

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::{Grouping, Slot, SlotSet, UnixMs};
use wire::listpack::{Element, TextBuffer};

use super::later::Later;
use super::{PIECE_BYTES, Times, mix, of_deadline, of_entry_with, of_parts, of_piece, of_scored};
use crate::dict::Entry;
use crate::snapshot::{Bounds, Part, SnapshotRunning, SnapshotSink, StrandId};
use crate::store::Store;
use crate::value::Kind;

/// Bytes of one slot in the encoded form.
const SLOT_BYTES: usize = 10;

/// The digests of a whole store at one instant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotDigests {
    /// [`Slot::COUNT`] of them.
    slots: Box<[u64]>,
    libraries: u64,
}

/// What two stores do not have in common.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Differences {
    /// Ascending.
    pub slots: Vec<Slot>,
    pub libraries: bool,
}

impl Differences {
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty() && !self.libraries
    }
}

impl SlotDigests {
    /// Those of a store without keys.
    fn new(store: &Store) -> SlotDigests {
        SlotDigests { libraries: store.definitions_digest(), ..SlotDigests::empty() }
    }

    /// The digests before any key or definition is added.
    pub fn empty() -> SlotDigests {
        SlotDigests { slots: vec![0; Slot::COUNT].into_boxed_slice(), libraries: 0 }
    }

    /// The digests of a store as it is. Takes as long as there is data: for tools and tests.
    pub fn of_store(store: &Store) -> SlotDigests {
        let mut digests = SlotDigests::empty();
        digests.add_keys(store, |_| true);
        digests
    }

    /// Adds the wanted keys of a store, and takes its definitions. So data can be digested one part after the other.
    pub fn add_keys(&mut self, store: &Store, is_wanted: impl Fn(&[u8]) -> bool) {
        self.libraries = store.definitions_digest();
        for number in 0..store.databases() {
            for entry in store.db(number).iter().filter(|entry| is_wanted(entry.key())) {
                self.add(number, entry, Times::Exact, store.grouping());
            }
        }
    }

    fn add(&mut self, db: u16, entry: &Entry, times: Times, grouping: &Grouping) {
        self.add_digest(db, grouping.slot_of(entry.key()), of_entry_with(entry, times));
    }

    /// A value all of whose elements have come.
    fn add_head(&mut self, head: &Head, times: Times, grouping: &Grouping) {
        self.add_digest(
            head.db,
            grouping.slot_of(&head.key),
            of_parts(&head.key, head.kind, head.expiry, head.digest, times),
        );
    }

    fn add_digest(&mut self, db: u16, slot: Slot, digest: u64) {
        let sum = &mut self.slots[slot.index()];
        *sum = sum.wrapping_add(mix(&[&db.to_le_bytes(), &digest.to_le_bytes()]));
    }

    /// Slots that have keys.
    pub fn filled(&self) -> usize {
        self.slots.iter().filter(|digest| **digest != 0).count()
    }

    /// Whether digests from [`Store::begin_digests_of`] cover the definitions.
    pub fn covers_definitions(&self) -> bool {
        self.libraries != 0
    }

    pub fn differences(&self, other: &SlotDigests) -> Differences {
        let numbered = (0..).zip(self.slots.iter().zip(&other.slots));
        let slots = numbered.filter(|(_, (own, other))| own != other);
        Differences {
            slots: slots.filter_map(|(number, _)| Slot::new(number)).collect(),
            libraries: self.libraries != other.libraries,
        }
    }

    /// Up to 160 KiB.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(8 + self.filled() * SLOT_BYTES);
        out.extend_from_slice(&self.libraries.to_le_bytes());
        for (slot, digest) in (0u16..).zip(&self.slots).filter(|(_, digest)| **digest != 0) {
            out.extend_from_slice(&slot.to_le_bytes());
            out.extend_from_slice(&digest.to_le_bytes());
        }
        out
    }

    /// `None`: not what [`encode`](Self::encode) makes.
    pub fn decode(bytes: &[u8]) -> Option<SlotDigests> {
        let (libraries, rest) = bytes.split_first_chunk::<8>()?;
        let (items, []) = rest.as_chunks::<SLOT_BYTES>() else { return None };
        let mut digests =
            SlotDigests { libraries: u64::from_le_bytes(*libraries), ..SlotDigests::empty() };
        let mut next = 0;
        for [s0, s1, digest @ ..] in items {
            let slot = Slot::new(u16::from_le_bytes([*s0, *s1]))?;
            let digest = u64::from_le_bytes(*digest);
            if slot.index() < next || digest == 0 {
                return None;
            }
            next = slot.index() + 1;
            digests.slots[slot.index()] = digest;
        }
        Some(digests)
    }
}

/// Digests that a walk is adding up; complete when the walk is done and [`work`](Adding::work) has nothing left.
#[derive(Clone, Debug)]
pub struct Adding(Arc<Mutex<Sums>>);

#[derive(Debug)]
struct Sums {
    digests: SlotDigests,
    /// As of the beginning of the walk.
    grouping: Grouping,
    times: Times,
    keys: u64,
    /// Large values whose elements are on their way.
    open: HashMap<StrandId, Head>,
    /// Long lists and streams, as they were: their nodes are shared.
    later: Option<Later>,
    waiting: VecDeque<Later>,
}

/// What is known of a value before its elements.
#[derive(Debug)]
pub(super) struct Head {
    db: u16,
    key: Box<[u8]>,
    kind: Kind,
    expiry: Option<UnixMs>,
    /// Of the elements so far.
    pub(super) digest: u64,
}

impl Head {
    fn of(db: u16, entry: &Entry) -> Head {
        let (kind, expiry) = (entry.value().kind(), entry.expiry());
        Head { db, key: entry.key().into(), kind, expiry, digest: 0 }
    }
}

impl Adding {
    fn lock(&self) -> MutexGuard<'_, Sums> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keys that are in the sums, or under way.
    pub fn keys(&self) -> u64 {
        self.lock().keys
    }

    /// Digests about `nodes` nodes of the lists and streams that wait for it; whether more wait. The walk pauses meanwhile.
    pub fn work(&self, nodes: usize) -> bool {
        let sums = &mut *self.lock();
        for _ in 0..nodes {
            if sums.later.is_none() {
                sums.later = sums.waiting.pop_front();
            }
            let Some(later) = &mut sums.later else { break };
            if let Some(head) = later.step() {
                sums.later = None;
                sums.digests.add_head(&head, sums.times, &sums.grouping);
            }
        }
        sums.is_working()
    }

    /// The sums. Before the walk has ended they say nothing.
    pub fn into_digests(self) -> SlotDigests {
        self.lock().digests.clone()
    }
}

impl Sums {
    fn is_working(&self) -> bool {
        self.later.is_some() || !self.waiting.is_empty()
    }
}

impl SnapshotSink for Adding {
    fn entry(&mut self, db: u16, entry: &Entry) {
        let sums = &mut *self.lock();
        sums.keys += 1;
        match Later::of(entry.value(), sums.times, || Head::of(db, entry)) {
            Some(later) => sums.waiting.push_back(later),
            None => sums.digests.add(db, entry, sums.times, &sums.grouping),
        }
    }

    fn open(&mut self, strand: StrandId, db: u16, entry: &Entry) {
        let sums = &mut *self.lock();
        sums.keys += 1;
        sums.open.insert(strand, Head::of(db, entry));
    }

    fn part(&mut self, strand: StrandId, part: Part<'_>) {
        let sums = &mut *self.lock();
        let head = sums.open.get_mut(&strand).expect("the strand was opened");
        let mut room = TextBuffer::default();
        let mut text = |element: Element<'_>| mix(&[element.text(&mut room)]);
        let digest = match part {
            Part::Field { field, value, deadline } => {
                let field = text(field);
                let pair = mix(&[&field.to_le_bytes(), &text(value).to_le_bytes()]);
                pair.wrapping_add(deadline.map_or(0, |at| of_deadline(field, at, sums.times)))
            }
            Part::Member(member) => text(member),
            Part::Scored { member, score } => of_scored(score, text(member)),
            Part::Piece { number, bytes } => of_piece(number, bytes),
        };
        head.digest = head.digest.wrapping_add(digest);
    }

    fn close(&mut self, strand: StrandId) {
        let sums = &mut *self.lock();
        if let Some(head) = sums.open.remove(&strand) {
            sums.digests.add_head(&head, sums.times, &sums.grouping);
        }
    }

    fn bounds(&self) -> Bounds {
        Bounds { piece_bytes: PIECE_BYTES, ..Bounds::default() }
    }

    fn wants_pause(&self) -> bool {
        self.lock().is_working()
    }
}

impl Store {
    /// The digest of the *definitions*: all libraries of functions, search indexes and aliases. 0: there is none.
    ///
    /// The digest does not depend on the order of the changes, and logs contain it, so its formula never changes.
    pub fn definitions_digest(&self) -> u64 {
        let libraries = self.libraries().iter().map(|(name, code)| mix(&[name, code]));
        let indexes =
            self.indexes().map(|(db, name, it)| mix(&[&db.to_le_bytes(), name, &it.bytes]));
        libraries.chain(indexes).fold(0, u64::wrapping_add)
    }

    /// Begins to take the digests of this very moment, by a walk as that of a snapshot: [`Store::walk`] goes on with it,
    /// and [`Store::abort_snapshot`] gives it up.
    pub fn begin_digests(&mut self) -> Result<Adding, SnapshotRunning> {
        self.begin_sums(SlotDigests::new(self), SlotSet::all(), Times::Exact)
    }

    /// As [`begin_digests`](Self::begin_digests), to compare `slots` with their copy in another shard. That shard has its
    /// own clock, so of a deadline only its existence counts.
    pub fn begin_digests_of(&mut self, slots: &SlotSet) -> Result<Adding, SnapshotRunning> {
        // Never 0, which is what 0.5.0 and older versions send for any definitions.
        let libraries = self.definitions_digest().max(1);
        let digests = SlotDigests { libraries, ..SlotDigests::empty() };
        self.begin_sums(digests, slots.clone(), Times::Ignored)
    }

    fn begin_sums(
        &mut self,
        digests: SlotDigests,
        slots: SlotSet,
        times: Times,
    ) -> Result<Adding, SnapshotRunning> {
        let adding = Adding(Arc::new(Mutex::new(Sums {
            digests,
            grouping: self.grouping().clone(),
            times,
            keys: 0,
            open: HashMap::new(),
            later: None,
            waiting: VecDeque::new(),
        })));
        self.begin_snapshot_of(slots, Box::new(adding.clone()))?;
        Ok(adding)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> SlotDigests {
        let mut digests = SlotDigests::empty();
        (digests.slots[0], digests.slots[16_383], digests.libraries) = (1, u64::MAX, 7);
        digests
    }

    #[test]
    fn digests_round_trip_and_hostile_ones_are_refused() {
        let bytes = sample().encode();
        assert_eq!(SlotDigests::decode(&bytes), Some(sample()));
        for cut in (0..bytes.len()).filter(|cut| ![8, 18].contains(cut)) {
            assert_eq!(SlotDigests::decode(&bytes[..cut]), None, "cut at {cut}");
        }
        let swapped = [&bytes[..8], &bytes[18..28], &bytes[8..18]].concat();
        assert_eq!(SlotDigests::decode(&swapped), None, "not in order");
        let beyond = [&bytes[..8], &16_384u16.to_le_bytes(), &bytes[10..18]].concat();
        assert_eq!(SlotDigests::decode(&beyond), None, "no such slot");
        let empty = [&bytes[..10], &[0; 8]].concat();
        assert_eq!(SlotDigests::decode(&empty), None, "a slot without keys is left out");
    }

    #[test]
    fn differences_name_slots_and_libraries() {
        let mut other = sample();
        assert!(sample().differences(&other).is_empty());
        (other.slots[5], other.slots[0], other.libraries) = (9, 0, 8);
        let found = sample().differences(&other);
        let numbers: Vec<u16> = found.slots.iter().map(|slot| slot.get()).collect();
        assert_eq!((numbers, found.libraries), (vec![0, 5], true));
    }
}
