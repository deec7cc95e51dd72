//! The keys of one database, slot by slot.
//!
//! ```text
//!   Slots ── 256 groups, made when first needed ── 64 tables each ── Table<Entry>
//!   scan cursor  ┌ slot: 14 bits ┬ position in the slot's table: 48 bits ┐  below 2^62, so it fits an i64
//! ```
//!
//! Invariants
//! - A group exists exactly if it has a key; `keys` counts are exact. So a database without keys costs nothing,
//!   and every walk over slots skips what is empty in steps of 64.

use base::{Grouping, Slot, SlotSet};

use crate::Rng;
use crate::defrag::Mover;
use crate::dict::{Entry, Table, hash_of, prefetch_line};
use crate::memory::heap;
use crate::pick::extrapolate;

const GROUP_SLOTS: usize = 64;
const GROUPS: usize = Slot::COUNT / GROUP_SLOTS;
const POSITION_BITS: u32 = Slot::CURSOR_SHIFT;
/// Entries, and elements of each, by which the memory of all is judged.
const ENTRIES_SAMPLED: usize = 64;
pub(crate) const ELEMENTS_SAMPLED: usize = 5;

/// Where a key belongs: computed once, used for the prefetch and the look-ups.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place {
    pub slot: Slot,
    pub hash: u64,
}

impl Place {
    /// The place in a store without key groups. Otherwise use [`Db::place`](crate::Db::place).
    #[inline]
    pub fn of(key: &[u8]) -> Place {
        Place { slot: Slot::of(key), hash: hash_of(key) }
    }

    /// Slot and position in one number, of which several keys may share one, though hardly ever.
    #[inline]
    pub(crate) fn id(self) -> u64 {
        (u64::from(self.slot.get()) << POSITION_BITS) | (self.hash >> (64 - POSITION_BITS))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Slots {
    /// Empty, or [`GROUPS`] long.
    groups: Vec<Option<Group>>,
    keys: usize,
    /// Running sum of the groups and their buckets.
    group_bytes: usize,
    /// Keys that a new table is made for, while many are expected.
    share: usize,
    /// Tables that a snapshot has detached keep the grouping by which they were filled.
    pub(crate) grouping: Grouping,
}

#[derive(Debug)]
struct Group {
    keys: usize,
    tables: Box<Tables>,
}

/// Exactly a size class of jemalloc, and no head lies in two cache lines.
type Tables = [Table<Entry>; GROUP_SLOTS];

impl Group {
    /// The tables whose bits are set in `word`.
    fn tables_in(&self, word: u64) -> impl Iterator<Item = &Table<Entry>> {
        let tables = self.tables.iter().enumerate();
        tables.filter(move |(at, _)| word >> *at & 1 == 1).map(|(_, table)| table)
    }

    fn len_in(&self, word: u64) -> usize {
        if word == u64::MAX { self.keys } else { self.tables_in(word).map(Table::len).sum() }
    }
}

impl Slots {
    #[inline]
    pub(crate) fn place(&self, key: &[u8]) -> Place {
        Place { slot: self.grouping.slot_of(key), hash: hash_of(key) }
    }

    /// Takes all keys out, and keeps the grouping.
    pub(crate) fn take(&mut self) -> Slots {
        let empty = Slots { grouping: self.grouping.clone(), ..Slots::default() };
        std::mem::replace(self, empty)
    }

    pub(crate) fn len(&self) -> usize {
        self.keys
    }

    #[inline]
    pub(crate) fn table(&self, slot: Slot) -> Option<&Table<Entry>> {
        let group = self.groups.get(slot.index() / GROUP_SLOTS)?.as_ref()?;
        Some(&group.tables[slot.index() % GROUP_SLOTS])
    }

    /// Loads the head of a slot's table, which says where its buckets are.
    #[inline]
    pub(crate) fn prefetch(&self, slot: Slot) {
        if let Some(table) = self.table(slot) {
            prefetch_line(std::ptr::from_ref(table).cast());
        }
    }

    #[inline]
    fn table_mut(&mut self, slot: Slot) -> Option<&mut Table<Entry>> {
        let group = self.groups.get_mut(slot.index() / GROUP_SLOTS)?.as_mut()?;
        Some(&mut group.tables[slot.index() % GROUP_SLOTS])
    }

    #[inline]
    pub(crate) fn find(&self, place: Place, key: &[u8]) -> Option<&Entry> {
        self.table(place.slot)?.find(place.hash, key)
    }

    #[inline]
    pub(crate) fn find_mut(&mut self, place: Place, key: &[u8]) -> Option<&mut Entry> {
        self.table_mut(place.slot)?.find_mut(place.hash, key)
    }

    /// The entry whose key has this place, for a caller that has not kept the key.
    pub(crate) fn at_place_mut(&mut self, place: Place) -> Option<&mut Entry> {
        let is_it = |entry: &Entry| hash_of(entry.key()) == place.hash;
        self.table_mut(place.slot)?.find_mut_by(place.hash, is_it)
    }

    /// The entry with the key of `entry`, at which nothing looks unless its tag is there.
    #[inline]
    pub(crate) fn find_same_mut(&mut self, place: Place, entry: &Entry) -> Option<&mut Entry> {
        self.table_mut(place.slot)?.find_mut_by(place.hash, |old| old.key() == entry.key())
    }

    /// Tables of so many keys, in whatever slots, are about to be filled: a table that gets its first key is made for
    /// its share. 0: no more. A claim that is wrong costs no more than the tables of so many keys.
    pub(crate) fn expect(&mut self, keys: usize) {
        let share = keys / Slot::COUNT;
        // Few of the slots have more than the mean and two standard deviations.
        self.share = if share == 0 { 0 } else { share + 2 * share.isqrt() };
    }

    /// Adds an entry whose key is not there.
    pub(crate) fn insert_new(&mut self, place: Place, entry: Entry) {
        if self.groups.is_empty() {
            self.groups.resize_with(GROUPS, || None);
        }
        let group = self.groups[place.slot.index() / GROUP_SLOTS].get_or_insert_with(|| {
            self.group_bytes += size_of::<Tables>();
            Group { keys: 0, tables: Box::new(std::array::from_fn(|_| Table::new())) }
        });
        let table = &mut group.tables[place.slot.index() % GROUP_SLOTS];
        self.group_bytes -= table.bytes();
        if self.share > 0 && table.is_empty() {
            *table = Table::fitting(self.share);
        }
        table.insert_new(place.hash, entry);
        self.group_bytes += table.bytes();
        group.keys += 1;
        self.keys += 1;
    }

    pub(crate) fn remove(&mut self, place: Place, key: &[u8]) -> Option<Entry> {
        let group = self.groups.get_mut(place.slot.index() / GROUP_SLOTS)?;
        let inside = group.as_mut()?;
        let table = &mut inside.tables[place.slot.index() % GROUP_SLOTS];
        let before = table.bytes();
        let entry = table.remove(place.hash, key)?;
        self.group_bytes = self.group_bytes - before + table.bytes();
        inside.keys -= 1;
        if inside.keys == 0 {
            *group = None;
            self.group_bytes -= size_of::<Tables>();
        }
        self.keys -= 1;
        Some(entry)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Entry> {
        let tables = self.groups.iter().flatten().flat_map(|group| &*group.tables);
        tables.filter(|table| !table.is_empty()).flat_map(Table::iter)
    }

    /// The first slot from `slot` on whose table is not empty.
    fn next_filled(&self, slot: usize) -> Option<Slot> {
        let mut slot = slot;
        while slot < Slot::COUNT {
            match self.groups.get(slot / GROUP_SLOTS)? {
                None => slot = (slot / GROUP_SLOTS + 1) * GROUP_SLOTS,
                Some(group) if group.tables[slot % GROUP_SLOTS].is_empty() => slot += 1,
                Some(_) => return slot_at(slot),
            }
        }
        None
    }

    /// Visits the keys of one bucket from `cursor` on and returns the next cursor, 0 at the end.
    pub(crate) fn scan(&self, cursor: u64, visit: impl FnMut(&Entry)) -> u64 {
        let Some((slot, position)) = self.resume(cursor) else { return 0 };
        let next = self.table(slot).map_or(0, |table| table.scan(position, visit));
        self.next_cursor(slot, next)
    }

    /// As [`scan`](Self::scan), from the result of [`resume_in`](Self::resume_in), for visitors that change flags of the entries.
    pub(crate) fn scan_mut(
        &mut self,
        slot: Slot,
        position: u64,
        visit: impl FnMut(&mut Entry),
    ) -> u64 {
        let next = self.table_mut(slot).map_or(0, |table| table.scan_mut(position, visit));
        self.next_cursor(slot, next)
    }

    /// As [`scan_mut`](Self::scan_mut), and defragments the tables on its way.
    pub(crate) fn defrag<'m>(
        &mut self,
        cursor: u64,
        mover: &mut Mover<'m>,
        visit: impl FnMut(&mut Entry, &mut Mover<'m>),
    ) -> u64 {
        let Some((slot, position)) = self.resume(cursor) else { return 0 };
        let next = self.table_mut(slot).map_or(0, |table| table.defrag(position, mover, visit));
        self.next_cursor(slot, next)
    }

    /// As [`scan`](Self::scan), in these slots only.
    pub(crate) fn scan_in(&self, slots: &SlotSet, cursor: u64, visit: impl FnMut(&Entry)) -> u64 {
        let Some((slot, position)) = self.resume_in(slots, cursor) else { return 0 };
        let next = self.table(slot).map_or(0, |table| table.scan(position, visit));
        self.next_cursor(slot, next)
    }

    /// As [`resume`](Self::resume), in these slots only.
    pub(crate) fn resume_in(&self, slots: &SlotSet, mut cursor: u64) -> Option<(Slot, u64)> {
        loop {
            let (slot, position) = self.resume(cursor)?;
            if slots.contains(slot) {
                return Some((slot, position));
            }
            cursor = slots.first_member(slot)?.cursor();
        }
    }

    /// As [`scan`](Self::scan), up to where slot `end` begins.
    pub(crate) fn scan_before(&self, end: Slot, cursor: u64, visit: impl FnMut(&Entry)) -> u64 {
        if self.resume(cursor).is_none_or(|(slot, _)| slot >= end) {
            return 0;
        }
        let next = self.scan(cursor, visit);
        if next < end.cursor() { next } else { 0 }
    }

    /// The slot and position to look at for a cursor: those of the cursor, or the next filled slot.
    fn resume(&self, cursor: u64) -> Option<(Slot, u64)> {
        let wanted = usize::try_from(cursor >> POSITION_BITS).ok()?;
        let slot = self.next_filled(wanted)?;
        let position = cursor & ((1 << POSITION_BITS) - 1);
        Some((slot, if slot.index() == wanted { position } else { 0 }))
    }

    fn next_cursor(&self, slot: Slot, position: u64) -> u64 {
        let next = match position {
            0 => self.next_filled(slot.index() + 1).map(|slot| (slot, 0)),
            position => Some((slot, position)),
        };
        next.map_or(0, |(slot, position)| (u64::from(slot.get()) << POSITION_BITS) | position)
    }

    /// The groups that have some of these slots (`None`: all), each with the bits of those slots.
    fn groups_in(&self, slots: Option<&SlotSet>) -> impl Iterator<Item = (u64, &Group)> {
        self.groups.iter().enumerate().filter_map(move |(index, group)| {
            let word = slots.map_or(u64::MAX, |slots| slots.word(index));
            group.as_ref().filter(|_| word != 0).map(|group| (word, group))
        })
    }

    /// Keys in these slots; `None`: all.
    pub(crate) fn len_in(&self, slots: Option<&SlotSet>) -> usize {
        match slots {
            None => self.keys,
            slots => self.groups_in(slots).map(|(word, group)| group.len_in(word)).sum(),
        }
    }

    pub(crate) fn iter_in(&self, slots: &SlotSet) -> impl Iterator<Item = &Entry> {
        let tables = self.groups_in(Some(slots)).flat_map(|(word, group)| group.tables_in(word));
        tables.filter(|table| !table.is_empty()).flat_map(Table::iter)
    }

    /// A table, each with a chance by its length.
    fn random_table(&self, slots: Option<&SlotSet>, rng: &mut Rng) -> Option<&Table<Entry>> {
        let keys = self.len_in(slots);
        if keys == 0 {
            return None;
        }
        let mut left = rng.index(keys);
        for (word, group) in self.groups_in(slots) {
            let keys = group.len_in(word);
            if left >= keys {
                left -= keys;
                continue;
            }
            for table in group.tables_in(word) {
                if left < table.len() {
                    return Some(table);
                }
                left -= table.len();
            }
        }
        unreachable!("the counts of keys are exact")
    }

    /// A random entry of these slots (`None`: of all), each with the same chance.
    pub(crate) fn random(&self, slots: Option<&SlotSet>, rng: &mut Rng) -> Option<&Entry> {
        self.random_table(slots, rng)?.random(rng)
    }

    /// Visits up to `count` entries from random places in these slots (`None`: in all); one may come twice.
    pub(crate) fn sample<'s>(
        &'s self,
        slots: Option<&SlotSet>,
        rng: &mut Rng,
        count: usize,
        mut visit: impl FnMut(&'s Entry),
    ) {
        let mut left = count;
        for _ in 0..count {
            let Some(table) = self.random_table(slots, rng) else { return };
            table.sample(rng, left, |entry| {
                visit(entry);
                left -= 1;
            });
            if left == 0 {
                return;
            }
        }
    }

    /// Moves buckets of the tables of one group that are being resized; `group` counts round.
    pub(crate) fn step_group(&mut self, group: usize, buckets: u32) {
        if let Some(Some(group)) = self.groups.get_mut(group % GROUPS) {
            for table in group.tables.iter_mut().filter(|table| table.is_moving()) {
                self.group_bytes -= table.bytes();
                table.step(buckets);
                self.group_bytes += table.bytes();
            }
        }
    }

    /// Memory of the entries with what they own, judged by a few of them (bytes). If one of these is large, it is too high by any
    /// factor: see [`plausible`](crate::memory::plausible).
    pub(crate) fn estimated_bytes(&self) -> usize {
        let sizes = self.iter().map(|entry| heap::rounded(entry.heap_bytes(ELEMENTS_SAMPLED)));
        extrapolate(sizes, self.keys, ENTRIES_SAMPLED)
    }

    /// Bytes of the tables; those of the entries are not in it.
    pub(crate) fn bytes(&self) -> usize {
        self.groups.capacity() * size_of::<Option<Group>>() + self.group_bytes
    }
}

fn slot_at(index: usize) -> Option<Slot> {
    u16::try_from(index).ok().and_then(Slot::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Body;

    #[test]
    fn the_running_sum_equals_the_bytes_of_the_tables() {
        let mut slots = Slots::default();
        for number in (0..6_000).chain(0..6_000) {
            let key = format!("{{{}}}{number}", number % 3).into_bytes();
            let place = Place::of(&key);
            if slots.remove(place, &key).is_none() {
                slots.insert_new(place, Entry::new(&key, None, Body::Int(0)));
            }
            slots.step_group(place.slot.index() / GROUP_SLOTS, 1);
            let groups = || slots.groups.iter().flatten();
            let tables: usize = groups().flat_map(|group| &*group.tables).map(Table::bytes).sum();
            assert_eq!(slots.group_bytes, tables + groups().count() * size_of::<Tables>());
        }
        assert_eq!(slots.group_bytes, 0);
    }
}
