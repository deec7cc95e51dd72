//! Consumer groups: how far a group has read, and which entries are pending for which of its consumers.
//!
//! ```text
//!   pending      1000-0 -> at 17:03, twice, consumer 1      1000-1 -> ...      of the whole group
//!   consumers    0: "alice" { 1002-0 ... }   1: "bob" { 1000-0 1000-1 ... }    of each of them, by number
//!   by_name      "alice" -> 0   "bob" -> 1
//! ```
//!
//! Invariants
//! - An ID that is pending in the group is pending for exactly the consumer whose number it has there.
//! - A number in `by_name` or in a pending entry is that of a consumer.
//! - An entry that XNACK has released has the time 0, and belongs to a placeholder: the consumer with the empty name, seen
//!   at time 0. So every format and every version can store such entries.
//! - `by_time`, once it is built, has exactly the pending entries.
//! - `seen` of a consumer is no part of the data, as little as the access clock of a key: it is not written down
//!   each time that it changes, and replicas may have an older one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use base::UnixMs;
use wire::stream::StreamId;

use super::CELL_BYTES;

/// One group of consumers.
#[derive(Clone, Debug)]
pub struct Group {
    /// Entries up to this one were delivered.
    pub last_id: StreamId,
    /// How many entries that were; `None` when it is not known.
    pub entries_read: Option<u64>,
    pending: BTreeMap<StreamId, Pending>,
    /// Built on first use, so that only groups that are read with CLAIM pay for the index.
    by_time: OnceLock<BTreeSet<(UnixMs, StreamId)>>,
    consumers: Vec<Option<Consumer>>,
    /// Numbers of consumers that were removed; they are given again before new ones.
    gaps: Vec<usize>,
    by_name: BTreeMap<Arc<[u8]>, usize>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pending {
    /// When it was delivered last.
    pub at: UnixMs,
    /// How often it was delivered.
    pub count: u64,
    owner: usize,
}

#[derive(Clone, Debug)]
pub struct Consumer {
    name: Arc<[u8]>,
    /// When it asked for entries last.
    pub seen: UnixMs,
    /// When it got some last.
    pub active: Option<UnixMs>,
    pending: BTreeSet<StreamId>,
}

impl Consumer {
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether the consumer only stands in for the missing owner of released entries. Clients do not see it.
    pub fn is_placeholder(&self) -> bool {
        self.name.is_empty() && self.seen.0 == 0
    }

    /// IDs that are pending for it, in order.
    pub fn pending(&self) -> impl ExactSizeIterator<Item = StreamId> {
        self.pending.iter().copied()
    }

    /// Those from `start` on.
    pub fn pending_from(&self, start: StreamId) -> impl Iterator<Item = StreamId> {
        self.pending.range(start..).copied()
    }
}

impl Group {
    pub(super) fn new(last_id: StreamId, entries_read: Option<u64>) -> Group {
        Group {
            last_id,
            entries_read,
            pending: BTreeMap::new(),
            by_time: OnceLock::new(),
            consumers: Vec::new(),
            gaps: Vec::new(),
            by_name: BTreeMap::new(),
        }
    }

    /// Pending entries in the order of their IDs.
    pub fn pending(
        &self,
    ) -> impl ExactSizeIterator<Item = (StreamId, &Pending)> + DoubleEndedIterator {
        self.pending.iter().map(|(id, pending)| (*id, pending))
    }

    /// Those from `start` on.
    pub fn pending_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, &Pending)> {
        self.pending.range(start..).map(|(id, pending)| (*id, pending))
    }

    /// The pending entries with the time of their last delivery, oldest first.
    pub fn pending_by_time(&self) -> impl Iterator<Item = (UnixMs, StreamId)> {
        let build = || self.pending().map(|(id, pending)| (pending.at, id)).collect();
        self.by_time.get_or_init(build).iter().copied()
    }

    /// Whether XNACK has released the entry, and no consumer has claimed it since.
    pub fn is_released(&self, pending: &Pending) -> bool {
        pending.at.0 == 0 && self.owner(pending).name.is_empty()
    }

    pub fn find_pending(&self, id: StreamId) -> Option<&Pending> {
        self.pending.get(&id)
    }

    /// For whom an entry of this group is pending.
    pub fn owner(&self, pending: &Pending) -> &Consumer {
        self.at(pending.owner)
    }

    /// Consumers in the order of their names.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = &Consumer> {
        self.by_name.values().map(|number| self.at(*number))
    }

    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.by_name.get(name).map(|number| self.at(*number))
    }

    fn at(&self, number: usize) -> &Consumer {
        self.consumers[number].as_ref().expect("a number in use is that of a consumer")
    }

    fn at_mut(&mut self, number: usize) -> &mut Consumer {
        self.consumers[number].as_mut().expect("a number in use is that of a consumer")
    }

    /// Creates the consumer or sets its times; whether it is new.
    pub(crate) fn set_consumer(
        &mut self,
        name: &[u8],
        seen: UnixMs,
        active: Option<UnixMs>,
    ) -> bool {
        if let Some(&number) = self.by_name.get(name) {
            let consumer = self.at_mut(number);
            (consumer.seen, consumer.active) = (seen, active);
            return false;
        }
        let name: Arc<[u8]> = name.into();
        let consumer = Consumer { name: Arc::clone(&name), seen, active, pending: BTreeSet::new() };
        let number = self.gaps.pop().unwrap_or_else(|| {
            self.consumers.push(None);
            self.consumers.len() - 1
        });
        self.consumers[number] = Some(consumer);
        self.by_name.insert(name, number);
        true
    }

    /// The consumer has asked for entries.
    pub(crate) fn see_consumer(&mut self, name: &[u8], seen: UnixMs) {
        if let Some(&number) = self.by_name.get(name) {
            self.at_mut(number).seen = seen;
        }
    }

    /// Removes a consumer with what is pending for it; returns it, and what else is to be freed. `None` when it is not
    /// there.
    pub(crate) fn remove_consumer(&mut self, name: &[u8]) -> Option<(Consumer, impl Send + use<>)> {
        let number = self.by_name.remove(name)?;
        let consumer =
            self.consumers[number].take().expect("a number in use is that of a consumer");
        self.gaps.push(number);
        let mut before = None;
        if consumer.pending.len() > self.pending.len() / 2 {
            // Most goes: to build what stays costs less, and frees nothing here.
            let stays = self.pending.iter().filter(|(_, pending)| pending.owner != number);
            let stays = stays.map(|(id, pending)| (*id, *pending)).collect();
            before = Some((std::mem::replace(&mut self.pending, stays), self.by_time.take()));
        } else {
            for id in &consumer.pending {
                self.remove_pending(*id);
            }
        }
        Some((consumer, before))
    }

    /// Makes an entry pending for a consumer, whoever had it before; `false` when there is no such consumer.
    pub(crate) fn give(&mut self, name: &[u8], id: StreamId, at: UnixMs, count: u64) -> bool {
        let Some(&owner) = self.by_name.get(name) else { return false };
        let before = self.pending.insert(id, Pending { at, count, owner });
        if let Some(by_time) = self.by_time.get_mut() {
            if let Some(before) = before {
                by_time.remove(&(before.at, id));
            }
            by_time.insert((at, id));
        }
        if let Some(before) = before {
            if before.owner == owner {
                return true;
            }
            self.at_mut(before.owner).pending.remove(&id);
        }
        self.at_mut(owner).pending.insert(id);
        true
    }

    /// The entry is pending no more; whether it was.
    pub(crate) fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.remove_pending(id) else { return false };
        self.at_mut(pending.owner).pending.remove(&id);
        true
    }

    fn remove_pending(&mut self, id: StreamId) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        if let Some(by_time) = self.by_time.get_mut() {
            by_time.remove(&(pending.at, id));
        }
        Some(pending)
    }

    /// Bytes allocated, about.
    pub(super) fn memory_bytes(&self) -> usize {
        let trees = 2 + usize::from(self.by_time.get().is_some());
        let pending = trees * self.pending.len() * CELL_BYTES;
        let names: usize = self.by_name.keys().map(|name| name.len() + 2 * CELL_BYTES).sum();
        size_of::<Group>() + pending + names + self.consumers.capacity() * size_of::<Consumer>()
    }

    /// Allocations, about: a node of a tree holds several pending entries.
    pub(crate) fn free_effort(&self) -> usize {
        self.pending.len() / 4 + 2 * self.consumers.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rng;

    #[test]
    fn the_index_by_time_follows_every_change() {
        let (mut group, mut rng) = (Group::new(StreamId::MIN, None), Rng::new(1));
        for _ in 0..5000 {
            let (name, id) = ([rng.below(3) as u8], StreamId::new(rng.below(20), 0));
            group.set_consumer(&name, UnixMs(1), None);
            match rng.below(12) {
                0 => drop(group.remove_consumer(&name)),
                1..4 => _ = group.acknowledge(id),
                _ => _ = group.give(&name, id, UnixMs(rng.below(5)), 1),
            }
            let mut expected: Vec<_> = group.pending().map(|(id, it)| (it.at, id)).collect();
            expected.sort_unstable();
            assert_eq!(group.pending_by_time().collect::<Vec<_>>(), expected);
        }
    }
}
