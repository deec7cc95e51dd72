//! Scans over the keys of a database, in the order of their cursors.
//!
//! A step is one bucket of a slot's table. A shared table is not in that order, so a step picks its keys from the whole table.

use std::ops::Range;

use base::{Slot, SlotSet};

use super::{GROUP_SLOTS, Group, Place, Slots};
use crate::defrag::Mover;
use crate::dict::{Entry, hash_of, position_of};

const POSITION_BITS: u32 = Slot::CURSOR_SHIFT;
const POSITION: u64 = (1 << POSITION_BITS) - 1;
/// The cursor after the last slot.
pub(crate) const CURSOR_END: u64 = (Slot::COUNT as u64) << POSITION_BITS;
/// The keys of a shared table that one step visits.
const STEP_KEYS: usize = 16;

/// The next keys of a scan.
pub(crate) struct Step {
    slot: Slot,
    position: u64,
    /// In a shared table: the cursors of these keys, and a bit for each wanted slot of the group.
    shared: Option<(Range<u64>, u64)>,
    /// The cursor of each key of a shared table, in the order of that table.
    cursors: Vec<u64>,
}

impl Step {
    /// The slot of the key of a shared table that has this cursor, if the step visits that key.
    fn picks(&self, cursor: u64) -> Option<Slot> {
        let (_, word) = self.shared.as_ref().filter(|it| it.0.contains(&cursor))?;
        Slot::of_cursor(cursor).filter(|slot| word >> (slot.index() % GROUP_SLOTS) & 1 == 1)
    }
}

fn cursor_of(place: Place) -> u64 {
    place.slot.cursor() | position_of(place.hash)
}

/// The cursor after the last slot of a slot's group.
fn group_end(slot: Slot) -> u64 {
    ((slot.index() / GROUP_SLOTS + 1) * GROUP_SLOTS) as u64 * (1 << POSITION_BITS)
}

impl Slots {
    /// The first cursor from `cursor` on whose table has keys.
    fn resume(&self, mut cursor: u64) -> Option<u64> {
        loop {
            let slot = Slot::of_cursor(cursor).filter(|_| self.keys > 0)?;
            cursor = match self.table(slot) {
                None => group_end(slot),
                Some(table) if table.is_empty() => slot.cursor() + (1 << POSITION_BITS),
                Some(_) => return Some(cursor),
            };
        }
    }

    /// The step at `cursor` of a scan over these slots (`None`: all), which ends at the first cursor of a slot.
    pub(crate) fn step_at(
        &self,
        slots: Option<&SlotSet>,
        mut cursor: u64,
        end: u64,
    ) -> Option<Step> {
        let slot = loop {
            cursor = self.resume(cursor).filter(|cursor| *cursor < end)?;
            let slot = Slot::of_cursor(cursor)?;
            match slots {
                Some(slots) if !slots.contains(slot) => cursor = slots.first_member(slot)?.cursor(),
                Some(_) | None => break slot,
            }
        };
        let group = self.group(slot).filter(|group| group.is_shared());
        let mut cursors = Vec::new();
        let shared = group.map(|group| {
            cursors.reserve_exact(group.keys);
            cursors.extend(group.tables[0].iter().map(|it| cursor_of(self.place(it.key()))));
            let word = slots.map_or(u64::MAX, |slots| slots.word(slot.index() / GROUP_SLOTS));
            let mut end = end.min(group_end(slot));
            if group.keys > STEP_KEYS {
                let mut left = cursors.clone();
                left.retain(|it| (cursor..end).contains(it));
                if left.len() > STEP_KEYS {
                    end = *left.select_nth_unstable(STEP_KEYS - 1).1 + 1;
                }
            }
            (cursor..end, word)
        });
        Some(Step { slot, position: cursor & POSITION, shared, cursors })
    }

    /// The cursor after a step; 0 at the end. `position`: the next cursor of a slot's own table.
    fn after(&self, step: &Step, position: u64) -> u64 {
        let next = match &step.shared {
            Some((cursors, _)) => cursors.end,
            None if position == 0 => step.slot.cursor() + (1 << POSITION_BITS),
            None => step.slot.cursor() | position,
        };
        self.resume(next).unwrap_or(0)
    }

    fn visit(&self, step: &Step, visit: impl FnMut(&Entry)) -> u64 {
        let table = self.table(step.slot).expect("a step has a table");
        if step.shared.is_none() {
            return self.after(step, table.scan(step.position, visit));
        }
        let picked = |(entry, cursor): (_, &u64)| step.picks(*cursor).map(|_| entry);
        table.iter().zip(&step.cursors).filter_map(picked).for_each(visit);
        self.after(step, 0)
    }

    /// Visits some keys of these slots (`None`: of all) from `cursor` on. Returns the next cursor, 0 at the end.
    pub(crate) fn scan(
        &self,
        slots: Option<&SlotSet>,
        cursor: u64,
        visit: impl FnMut(&Entry),
    ) -> u64 {
        self.step_at(slots, cursor, CURSOR_END).map_or(0, |step| self.visit(&step, visit))
    }

    /// As [`scan`](Self::scan), up to where slot `end` begins.
    pub(crate) fn scan_before(&self, end: Slot, cursor: u64, visit: impl FnMut(&Entry)) -> u64 {
        let next = self.step_at(None, cursor, end.cursor()).map(|step| self.visit(&step, visit));
        next.filter(|next| *next < end.cursor()).unwrap_or(0)
    }

    /// Takes a step for a visitor that changes flags of the entries. Returns the next cursor.
    pub(crate) fn scan_mut(&mut self, step: &Step, mut visit: impl FnMut(Slot, &mut Entry)) -> u64 {
        let Slots { groups, grouping, .. } = self;
        let group = groups[step.slot.index() / GROUP_SLOTS].as_mut();
        let table = group.and_then(|it| it.table_mut(step.slot)).expect("a step has a table");
        if step.shared.is_none() {
            let position = table.scan_mut(step.position, |entry| visit(step.slot, entry));
            return self.after(step, position);
        }
        let mut pick = |entry: &mut Entry| {
            let place = Place { slot: grouping.slot_of(entry.key()), hash: hash_of(entry.key()) };
            step.picks(cursor_of(place)).into_iter().for_each(|slot| visit(slot, entry));
        };
        let mut position = table.scan_mut(0, &mut pick);
        while position != 0 {
            position = table.scan_mut(position, &mut pick);
        }
        self.after(step, 0)
    }

    /// Defragments one bucket, and visits its entries. A shared table counts as the table of its group's last slot.
    pub(crate) fn defrag<'m>(
        &mut self,
        cursor: u64,
        mover: &mut Mover<'m>,
        visit: impl FnMut(&mut Entry, &mut Mover<'m>),
    ) -> u64 {
        let Some(cursor) = self.resume(cursor) else { return 0 };
        let Some(mut slot) = Slot::of_cursor(cursor) else { return 0 };
        if self.group(slot).is_some_and(Group::is_shared) {
            slot = Slot::of_cursor(group_end(slot) - 1).unwrap_or(slot);
        }
        let step = Step { slot, position: cursor & POSITION, shared: None, cursors: Vec::new() };
        let table = self.table_mut(slot).expect("the cursor was resumed");
        let position = table.defrag(step.position, mover, visit);
        self.after(&step, position)
    }
}
