//! A consumer group: shares the entries of a window among consumers, and keeps the changes of each key in order.
//!
//! ```text
//!   position   done | pending at A | free (its lane is A's) | pending at B | free | ... the window
//! ```
//!
//! Only the position lasts. After a failover, the group delivers everything after its position again.
//!
//! Invariants
//! - All pending entries of a lane belong to one consumer. An entry about several keys is in all lanes.
//! - Each connection counts as a consumer of its own. A reply on a broken connection may be lost, and the same
//!   consumer must not get the later entries of those keys on its next connection.

use std::collections::{BTreeSet, VecDeque};

use base::{Tick, UnixMs};
use protocol::feeds::Feed;
use wire::stream::StreamId;

use crate::entry::{Entry, LANES, held_bytes};
use crate::window::Window;

/// A consumer that leaves an entry pending for this long loses all its pending entries, ms.
const PENDING_MS_MAX: u64 = 30_000;
/// A silent consumer without pending entries is forgotten after this time, ms.
const SILENT_MS_MAX: u64 = 300_000;
/// No further entries are taken from the window while this much lies after the position (bytes).
const UNACKNOWLEDGED_BYTES_MAX: usize = 32 << 20;
/// While all readers of the node together hold more than the first size, the second size is the bound of each group.
const SCARCE_BYTES: (usize, usize) = (256 << 20, 1 << 20);
/// One read looks at no more than this many entries that the consumer cannot get.
const SKIPPED_MAX: usize = 20_000;
const CONSUMERS_MAX: usize = 1024;

/// The index of a consumer.
type Owner = u16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Free,
    /// Taken back from a slow consumer, whose acknowledgement still counts.
    Released,
    Pending(Owner, Tick),
    Done,
}

/// The pending entries of one lane.
#[derive(Clone, Copy, Debug, Default)]
struct Lane {
    owner: Owner,
    count: u32,
}

impl Lane {
    fn admits(self, consumer: Owner) -> bool {
        self.count == 0 || self.owner == consumer
    }
}

#[derive(Debug)]
struct Consumer {
    name: Box<[u8]>,
    seen_at: Tick,
    pending: usize,
    client: u64,
}

#[derive(Debug)]
pub struct Group {
    pub(crate) window: Window,
    position: StreamId,
    /// The position that the feed's key has.
    pub stored: StreamId,
    items: VecDeque<(Entry, State)>,
    bytes: usize,
    /// No earlier item can be delivered.
    first_free: usize,
    /// The last lane has the entries about several keys.
    lanes: Box<[Lane]>,
    consumers: Vec<Option<Consumer>>,
    pending: usize,
}

impl Group {
    pub(crate) fn new(position: StreamId, feed: &Feed) -> Group {
        Group {
            window: Window::new(position, feed),
            position,
            stored: position,
            items: VecDeque::new(),
            bytes: 0,
            first_free: 0,
            lanes: vec![Lane::default(); LANES + 1].into(),
            consumers: Vec::new(),
            pending: 0,
        }
    }

    /// All entries up to this ID are acknowledged.
    pub fn position(&self) -> StreamId {
        self.position
    }

    pub fn pending(&self) -> usize {
        self.pending
    }

    pub fn consumers(&self) -> usize {
        BTreeSet::from_iter(self.consumers.iter().flatten().map(|it| &it.name)).len()
    }

    /// The time of the oldest entry that is not acknowledged.
    pub fn waiting_since(&self) -> Option<UnixMs> {
        let first = self.items.front().map(|(entry, _)| entry).or(self.window.first_ready());
        let in_snapshot = (self.window.is_in_snapshot() && self.position != StreamId::MIN)
            .then_some(self.position);
        first.map(Entry::time).or(in_snapshot.map(|id| UnixMs(id.ms)))
    }

    pub fn window(&self) -> &Window {
        &self.window
    }

    /// Finds or adds the consumer of this name on this connection. `None`: the group has too many consumers.
    pub(crate) fn meet(&mut self, name: &[u8], client: u64, now: Tick) -> Option<Owner> {
        let named = self.named(name);
        let is_own = |owner: &&Owner| {
            self.consumers[usize::from(**owner)].as_ref().is_some_and(|it| it.client == client)
        };
        let is_idle = |owner: &&Owner| {
            self.consumers[usize::from(**owner)].as_ref().is_some_and(|it| it.pending == 0)
        };
        let known = named.iter().find(is_own).or_else(|| named.iter().find(is_idle));
        let index = known
            .map(|owner| usize::from(*owner))
            .or_else(|| self.consumers.iter().position(Option::is_none));
        let index = Some(index.unwrap_or(self.consumers.len())).filter(|it| *it < CONSUMERS_MAX)?;
        self.consumers.resize_with(self.consumers.len().max(index + 1), || None);
        let pending = self.consumers[index].as_ref().map_or(0, |it| it.pending);
        self.consumers[index] = Some(Consumer { name: name.into(), seen_at: now, pending, client });
        Some(index as Owner)
    }

    /// The consumers with this name: one for each connection.
    fn named(&self, name: &[u8]) -> Vec<Owner> {
        let is_named = |it: &Option<Consumer>| it.as_ref().is_some_and(|it| *it.name == *name);
        (0..).zip(&self.consumers).filter(|(_, it)| is_named(it)).map(|(owner, _)| owner).collect()
    }

    fn consumer(&mut self, owner: Owner) -> &mut Consumer {
        self.consumers[usize::from(owner)].as_mut().expect("a consumer stays while it has entries")
    }

    /// Whether an item with this index exists, or can be taken from the window.
    fn has_item(&mut self, index: usize) -> bool {
        let is_scarce = held_bytes() > SCARCE_BYTES.0;
        if index == self.items.len()
            && self.bytes < if is_scarce { SCARCE_BYTES.1 } else { UNACKNOWLEDGED_BYTES_MAX }
            && let Some(entry) = self.window.take()
        {
            self.bytes += entry.fields().len();
            self.items.push_back((entry, State::Free));
        }
        index < self.items.len()
    }

    /// Gives a consumer its next entries. `is_done`: they need no acknowledgement.
    pub(crate) fn deliver(
        &mut self,
        owner: Owner,
        (count_max, is_done): (usize, bool),
        now: Tick,
        mut put: impl FnMut(&Entry),
    ) -> usize {
        let (mut index, mut count, mut skipped) = (self.first_free, 0, 0);
        while count < count_max
            && skipped < SKIPPED_MAX
            && self.lanes[LANES].admits(owner)
            && self.has_item(index)
        {
            let (entry, state) = &self.items[index];
            let lane = entry.lane.map_or(LANES, usize::from);
            if !matches!(state, State::Free | State::Released) {
                // Another consumer has the entry, or the entry is done.
            } else if lane == LANES && (skipped > 0 || self.pending != self.consumer(owner).pending)
            {
                break;
            } else if self.lanes[lane].admits(owner) {
                put(&self.items[index].0);
                self.set_state(
                    index,
                    if is_done { State::Done } else { State::Pending(owner, now) },
                );
                count += 1;
            } else {
                skipped += 1;
            }
            index += 1;
            self.first_free = if skipped == 0 { index } else { self.first_free };
        }
        self.advance();
        count
    }

    /// Gives a consumer its pending entries after an ID again. The consumer takes over those of its other connections.
    pub(crate) fn redeliver(
        &mut self,
        owner: Owner,
        (after, count_max): (StreamId, usize),
        now: Tick,
        mut put: impl FnMut(&Entry),
    ) -> usize {
        let name = self.consumer(owner).name.clone();
        let named = self.named(&name);
        for index in 0..self.items.len() {
            if let State::Pending(other, at) = self.items[index].1
                && named.contains(&other)
            {
                self.set_state(index, State::Pending(owner, at));
            }
        }
        let start = self.items.partition_point(|(entry, _)| entry.id <= after);
        let is_own = |state: &State| matches!(state, State::Pending(it, _) if *it == owner);
        let own = self.items.range_mut(start..).filter(|(_, state)| is_own(state)).take(count_max);
        own.map(|(entry, state)| {
            *state = State::Pending(owner, now);
            put(entry);
        })
        .count()
    }

    /// Returns the number of entries that were waiting for their acknowledgement.
    pub fn acknowledge(&mut self, ids: &[StreamId]) -> usize {
        let (mut count, mut next) = (0, 0);
        for id in ids {
            // Consumers mostly acknowledge in the order of the delivery.
            let found = match self.items.get(next) {
                Some((entry, _)) if entry.id == *id => Ok(next),
                _ => self.items.binary_search_by_key(id, |(entry, _)| entry.id),
            };
            let Ok(index) = found else { continue };
            if matches!(self.items[index].1, State::Pending(..) | State::Released) {
                self.set_state(index, State::Done);
                count += 1;
            }
            next = index + 1;
        }
        self.advance();
        count
    }

    fn set_state(&mut self, index: usize, state: State) {
        let lane = self.items[index].0.lane.map_or(LANES, usize::from);
        if let State::Pending(owner, _) = std::mem::replace(&mut self.items[index].1, state) {
            self.lanes[lane].count -= 1;
            self.consumer(owner).pending -= 1;
            self.pending -= 1;
        }
        if let State::Pending(owner, _) = state {
            self.lanes[lane] = Lane { owner, count: self.lanes[lane].count + 1 };
            self.consumer(owner).pending += 1;
            self.pending += 1;
        }
    }

    fn advance(&mut self) {
        while let Some((entry, _)) = self.items.pop_front_if(|(_, state)| *state == State::Done) {
            self.position = entry.id;
            self.bytes -= entry.fields().len();
            self.first_free = self.first_free.saturating_sub(1);
        }
    }

    /// Frees the pending entries of a consumer, and returns their number.
    pub fn remove_consumer(&mut self, name: &[u8]) -> usize {
        let (named, before) = (self.named(name), self.pending);
        self.release(|owner| named.contains(&owner));
        named.iter().for_each(|owner| self.consumers[usize::from(*owner)] = None);
        before - self.pending
    }

    fn release(&mut self, is_released: impl Fn(Owner) -> bool) {
        for index in 0..self.items.len() {
            if matches!(self.items[index].1, State::Pending(owner, _) if is_released(owner)) {
                self.set_state(index, State::Released);
                self.first_free = self.first_free.min(index);
            }
        }
    }

    /// The work of each second. Returns whether entries have become free.
    pub(crate) fn tend(&mut self, now: Tick) -> bool {
        let mut slow = Vec::new();
        for (_, state) in &self.items {
            if let State::Pending(owner, at) = state
                && now.ms_since(*at) >= PENDING_MS_MAX
                && !slow.contains(owner)
            {
                slow.push(*owner);
            }
        }
        if !slow.is_empty() {
            self.release(|owner| slow.contains(&owner));
        }
        for consumer in &mut self.consumers {
            consumer.take_if(|it| it.pending == 0 && now.ms_since(it.seen_at) >= SILENT_MS_MAX);
        }
        // Other keys fill the log, too. An old position would be lost with that log.
        if self.items.is_empty() {
            self.position = self.window.progress_of(self.position).unwrap_or(self.position);
        }
        !slow.is_empty()
    }
}

#[cfg(test)]
mod tests;
