//! Entries by their deadlines: sorted exactly where the time is near, and roughly where it is far.
//!
//! ```text
//!   now
//!    |[ ][ ]  [ ][   ][   ][       ]      [               ]      spans of time, each with a table of ids
//! ```
//!
//! A new span covers at most an eighth of its distance from now. So there are few spans, and a key that is renewed
//! often mostly stays in its span, which costs nothing. When the time of a wide span comes, its ids move into narrow spans.
//!
//! The tables hold numbers, not pointers. An entry may move in memory, nothing can dangle, and a key costs 12 to 16 bytes.
//!
//! Invariants
//! - The spans are in order, do not overlap, and are not empty.
//! - The id of each entry is in the span of its deadline, or in `unsorted`.

use std::collections::VecDeque;

use base::UnixMs;

use super::Expiring;
use crate::Rng;
use crate::defrag::Mover;
use crate::dict::{Item, Salted, Table, hash_of_number};
use crate::slots::{Id, Slots};

/// The width of the narrowest span.
const NARROW_MS: u64 = 128;
const DISTANCE_PER_WIDTH: u64 = 8;
/// Only due keys that cannot be removed for long make more spans. The oldest spans are merged then.
const SPANS_MAX: usize = 1024;
/// A cursor of a defragmentation has the number of the span above the cursor of its table.
const TABLE_CURSOR_BITS: u32 = 52;

impl Item for Id {
    type Key = Id;
    /// Ids move from table to table in the order of a scan.
    type Order = Salted;

    fn hash(&self) -> u64 {
        hash_of_number(self.0)
    }

    fn is(&self, key: &Id) -> bool {
        self == key
    }
}

#[derive(Debug)]
struct Span {
    first: UnixMs,
    last: UnixMs,
    ids: Table<Id>,
}

impl Span {
    #[inline]
    fn contains(&self, at: UnixMs) -> bool {
        self.first <= at && at <= self.last
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct ExpiryIndex {
    spans: VecDeque<Span>,
    /// The ids of a former span, on their way into other spans; and the cursor of that move.
    unsorted: Table<Id>,
    unsorted_cursor: u64,
    len: usize,
    /// The number of the span that was found last. Most keys get the same time to live.
    recent: usize,
}

/// Where a search for due entries goes on: the span, and the cursor of its table.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    at: UnixMs,
    table: u64,
}

impl ExpiryIndex {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    fn tables(&self) -> impl Iterator<Item = &Table<Id>> {
        [&self.unsorted].into_iter().chain(self.spans.iter().map(|span| &span.ids))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = Id> {
        self.tables().flat_map(Table::iter).copied()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.spans.capacity() * size_of::<Span>() + self.tables().map(Table::bytes).sum::<usize>()
    }

    /// The ids in spans that are over at `now`.
    pub(crate) fn due_len(&self, now: UnixMs) -> usize {
        self.spans.iter().take_while(|span| span.last <= now).map(|span| span.ids.len()).sum()
    }

    #[inline]
    pub(crate) fn prefetch(&self, id: Id) {
        if let Some(span) = self.spans.get(self.recent) {
            span.ids.prefetch(id.hash());
        }
    }

    /// The deadline of an entry has changed.
    pub(crate) fn change(
        &mut self,
        id: Id,
        before: Option<UnixMs>,
        after: Option<UnixMs>,
        now: UnixMs,
    ) {
        if let Some(before) = before {
            let is_staying =
                |span: &Span| span.contains(before) && after.is_some_and(|at| span.contains(at));
            if self.spans.get(self.recent).is_some_and(is_staying) {
                return;
            }
            let span = self.spans.partition_point(|span| span.last < before);
            if self.spans.get(span).is_some_and(is_staying) {
                return;
            }
            self.remove(id, span, before);
        }
        if let Some(after) = after {
            self.insert(id, after, now);
        }
    }

    /// `number`: the first span that does not end before `at`.
    fn remove(&mut self, id: Id, number: usize, at: UnixMs) {
        self.len -= 1;
        let span = self.spans.get_mut(number).filter(|span| span.contains(at));
        match span.and_then(|span| span.ids.remove(id.hash(), &id).map(|_| span.ids.len())) {
            Some(0) => _ = self.spans.remove(number),
            Some(_) => {}
            None => {
                let removed = self.unsorted.remove(id.hash(), &id);
                assert!(removed.is_some(), "every entry that the index is about is in the index");
            }
        }
    }

    fn insert(&mut self, id: Id, at: UnixMs, now: UnixMs) {
        if !self.spans.get(self.recent).is_some_and(|span| span.contains(at)) {
            self.recent = self.provide_span(at, now);
        }
        self.spans[self.recent].ids.insert_new(id.hash(), id);
        self.len += 1;
    }

    /// The number of the span for a deadline. The caller must not leave a new span empty.
    fn provide_span(&mut self, at: UnixMs, now: UnixMs) -> usize {
        let number = self.spans.partition_point(|span| span.last < at);
        let next = self.spans.get(number).map(|span| span.first);
        if next.is_some_and(|first| first <= at) {
            return number;
        }
        let previous = number.checked_sub(1).map(|number| &mut self.spans[number]);
        let free_from = match previous {
            // Due entries need no order among themselves.
            Some(previous) if at <= now => {
                previous.last = at;
                return number - 1;
            }
            previous => previous.map_or(0, |span| span.last.0 + 1),
        };
        let width = 1 << (at.0.abs_diff(now.0) / DISTANCE_PER_WIDTH).max(NARROW_MS).ilog2();
        let first = UnixMs((at.0 & !(width - 1)).max(free_from));
        let last = UnixMs((at.0 | (width - 1)).min(next.map_or(u64::MAX, |first| first.0 - 1)));
        self.spans.insert(number, Span { first, last, ids: Table::new() });
        number
    }

    /// Moves about `budget` ids of a wide span whose time has come. Returns how many ids have moved.
    pub(super) fn sort(
        &mut self,
        slots: &Slots,
        which: Expiring,
        now: UnixMs,
        budget: usize,
    ) -> usize {
        let (mut moved, mut ids) = (0, Vec::new());
        while moved < budget && (!self.unsorted.is_empty() || self.dissolve_span(now)) {
            self.unsorted_cursor = self.unsorted.scan(self.unsorted_cursor, |id| ids.push(*id));
            moved += ids.len().max(1);
            for id in ids.drain(..) {
                // Two entries may share an id, and then either one may be the unsorted one.
                let entries = Vec::from_iter(
                    which
                        .with_id(slots, id)
                        .map(|entry| (slots.place(entry.key()).id(), which.deadline_of(entry))),
                );
                entries.iter().for_each(|(id, at)| self.change(*id, *at, None, now));
                entries.iter().for_each(|(id, at)| self.change(*id, None, *at, now));
            }
        }
        moved
    }

    /// Makes a span the unsorted table, if a span needs that.
    fn dissolve_span(&mut self, now: UnixMs) -> bool {
        let present = self.spans.partition_point(|span| span.last <= now);
        let is_wide = |span: &Span| span.first <= now && span.last.0 - now.0 >= NARROW_MS;
        let number = match self.spans.get(present) {
            Some(span) if is_wide(span) => present,
            _ if self.spans.len() > SPANS_MAX && present > 1 => 1,
            _ => return false,
        };
        self.unsorted = self.spans.remove(number).expect("the span was looked at").ids;
        self.unsorted_cursor = 0;
        true
    }

    /// Visits the ids of one bucket in a span whose time has come. Returns `false` at the end of a round.
    pub(super) fn scan_due(
        &self,
        now: UnixMs,
        cursor: &mut Cursor,
        mut visit: impl FnMut(Id),
    ) -> bool {
        let number = self.spans.partition_point(|span| span.last < cursor.at);
        let Some(span) = self.spans.get(number).filter(|span| span.first <= now) else {
            *cursor = Cursor::default();
            return false;
        };
        let from = if span.contains(cursor.at) { cursor.table } else { 0 };
        let table = span.ids.scan(from, |id| visit(*id));
        let at = if table == 0 { span.last.0.saturating_add(1) } else { span.first.0 };
        *cursor = Cursor { at: UnixMs(at), table };
        true
    }

    /// Visits `count` random ids, unless there are none. An id may come twice.
    pub(crate) fn sample(&self, rng: &mut Rng, count: usize, mut visit: impl FnMut(Id)) {
        // The keys of one span have a similar age, so each id is drawn by itself.
        for _ in 0..if self.len == 0 { 0 } else { count } {
            let mut left = rng.index(self.len);
            let table = self
                .tables()
                .find(|table| left.checked_sub(table.len()).map(|rest| left = rest).is_none());
            table.expect("the count of ids is exact").sample(rng, 1, |id| visit(*id));
        }
    }

    /// Visits up to `count` ids of the earliest span.
    pub(crate) fn sample_earliest(&self, rng: &mut Rng, count: usize, mut visit: impl FnMut(Id)) {
        if let Some(table) = self.tables().find(|table| !table.is_empty()) {
            table.sample(rng, count, |id| visit(*id));
        }
    }

    /// Moves buckets of the tables that are being resized.
    pub(crate) fn step(&mut self, buckets: u32) {
        self.spans.iter_mut().for_each(|span| _ = span.ids.step(buckets));
        if self.spans.capacity() > 4 * self.spans.len() {
            self.spans.shrink_to(2 * self.spans.len());
        }
    }

    /// Defragments one bucket. Returns the next cursor, 0 at the end.
    pub(crate) fn defrag(&mut self, cursor: u64, mover: &mut Mover<'_>) -> u64 {
        let number = cursor >> TABLE_CURSOR_BITS;
        let Some(span) = self.spans.get_mut(number as usize) else { return 0 };
        match span.ids.defrag(cursor & ((1 << TABLE_CURSOR_BITS) - 1), mover, |_, _| {}) {
            // After 4,096 spans the cursor wraps around to 0, which ends the pass.
            0 => (number + 1) << TABLE_CURSOR_BITS,
            next => number << TABLE_CURSOR_BITS | next,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Body, Entry};

    /// As in a region that waits for another region: keys become due for an hour, and none may be removed.
    #[test]
    fn due_keys_that_stay_do_not_add_spans_without_end() {
        let (mut index, mut slots) = (ExpiryIndex::default(), Slots::default());
        for now in (0..3_600_000).step_by(500).map(UnixMs) {
            let (key, at) = (now.0.to_le_bytes(), Some(now.plus_ms(1_000)));
            slots.insert_new(slots.place(&key), Entry::new(&key, at, Body::Int(0)));
            index.change(slots.place(&key).id(), None, at, now);
            index.sort(&slots, Expiring::Keys, now, 64);
            assert!(index.spans.len() <= SPANS_MAX, "{} spans", index.spans.len());
        }
        assert_eq!((index.len(), index.ids().count()), (7_200, 7_200));
    }

    #[test]
    fn deadlines_of_any_distance_take_few_spans() {
        let (mut index, mut rng, now) = (ExpiryIndex::default(), Rng::new(1), UnixMs(1 << 40));
        for _ in 0..50_000 {
            let at = now.0.saturating_add(rng.next_u64() >> rng.below(64));
            index.change(Id(rng.next_u64()), None, Some(UnixMs(at)), now);
        }
        assert!(index.spans.len() < SPANS_MAX, "{} spans", index.spans.len());
        assert!(index.spans.iter().is_sorted_by(|one, next| one.last < next.first));
    }
}
