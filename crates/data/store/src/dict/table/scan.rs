//! Ways through a whole table: scan by cursor, iteration, random items.

use super::buckets::tag_of;
use super::{Item, Order, POSITION_BITS, Table, start_of};
use crate::defrag::{Cursor, Mover};
use crate::dict::PackedBox;
use crate::rng::Rng;

/// A random pick looks for one of so many cells in a chain; at a load of 7.5 one chain in 25,000 is longer.
const CHAIN_CELLS: u64 = 20;
/// Failed picks, beyond one for each bucket, after which the items are counted off instead.
const PICKS_MAX: u64 = 256;

impl<T: Item> Table<T> {
    /// Visits the items of one bucket, from `cursor` (0 at first), and returns the cursor to go on
    /// with: 0 at the end, else below 2^52, and below 2^48 in a table with a [`Fixed`](super::Fixed) order.
    ///
    /// Whatever happens to the table between two calls, an item that is in it from the first call to
    /// the last is visited: exactly once, unless the table changes its order. Any number is a valid cursor.
    pub fn scan(&self, cursor: u64, mut visit: impl FnMut(&T)) -> u64 {
        let Some(position) = self.position_at(cursor) else { return 0 };
        let next = self.behind(position);
        self.prefetch_scan(position, next);
        let (buckets, index) = self.home(position);
        let inside = start_of(index, buckets.count()) < position;
        for item in buckets.chain(index) {
            if !inside || self.order.position_of(item.hash()) >= position {
                visit(item);
            }
        }
        if next == 0 { 0 } else { self.cursor_at(next) }
    }

    /// As [`scan`](Self::scan). The visitor must leave the keys of the items alone.
    pub fn scan_mut(&mut self, cursor: u64, mut visit: impl FnMut(&mut T)) -> u64 {
        let Some(position) = self.position_at(cursor) else { return 0 };
        let (next, order) = (self.behind(position), self.order);
        self.prefetch_scan(position, next);
        let (buckets, index) = self.home_mut(position);
        let inside = start_of(index, buckets.count()) < position;
        buckets.visit_mut(index, |item| {
            if !inside || order.position_of(item.hash()) >= position {
                visit(item);
            }
        });
        if next == 0 { 0 } else { self.cursor_at(next) }
    }

    /// As [`scan_mut`](Self::scan_mut), and defragments the buckets on its way. `visit` does so for the items.
    pub(crate) fn defrag<'m>(
        &mut self,
        cursor: u64,
        mover: &mut Mover<'m>,
        mut visit: impl FnMut(&mut T, &mut Mover<'m>),
    ) -> u64 {
        if let Some(position) = self.position_at(cursor) {
            let (buckets, index) = self.home_mut(position);
            buckets.defrag(index, mover);
        }
        self.scan_mut(cursor, |item| visit(item, mover))
    }

    /// The same for the table of a value, with its box.
    pub(crate) fn defrag_boxed<'m>(
        table: &mut PackedBox<Self>,
        cursor: Cursor,
        mover: &mut Mover<'m>,
        visit: impl FnMut(&mut T, &mut Mover<'m>),
    ) -> Cursor {
        if cursor == 0 {
            table.defrag_box(mover);
        }
        u64::try_from(cursor).map_or(0, |cursor| table.defrag(cursor, mover, visit).into())
    }

    /// Loads what the items of the next bucket point to while those of this one are visited, and the bucket after it.
    /// Whoever visits reads them, and one after the other the waits for memory would be most of a scan.
    #[inline]
    fn prefetch_scan(&self, cursor: u64, next: u64) {
        let first = (cursor == 0).then_some(cursor);
        for position in first.into_iter().chain((next != 0).then_some(next)) {
            let (buckets, index) = self.home(position);
            buckets.prefetch_after(index);
            buckets.prefetch_all(index);
        }
    }

    /// Where the bucket of `cursor` ends: the next cursor.
    fn behind(&self, cursor: u64) -> u64 {
        let (buckets, index) = self.home(cursor);
        let mut end = start_of(index + 1, buckets.count());
        if let Some(moving) = &self.moving
            && cursor < moving.frontier
        {
            // Of the new bucket at the frontier only the part below it is filled.
            end = end.min(moving.frontier);
        }
        if end >> POSITION_BITS == 0 { end } else { 0 }
    }

    /// The items at exactly the position of this cursor: one, as a rule.
    pub(crate) fn at_position(&self, cursor: u64) -> impl Iterator<Item = &T> {
        let home = self.position_at(cursor).map(|position| self.home(position));
        home.into_iter()
            .flat_map(|(buckets, index)| buckets.chain(index))
            .filter(move |item| self.cursor_of(item.hash()) == cursor)
    }

    /// The items that have the tag of this hash, and lie in its bucket.
    pub(crate) fn candidates(&self, hash: u64) -> impl Iterator<Item = &T> {
        let home = (!self.is_empty()).then(|| self.home(self.order.position_of(hash)));
        home.into_iter().flat_map(move |(buckets, index)| buckets.tagged(index, tag_of(hash)))
    }

    /// Whether two hashes select the same bucket.
    pub(crate) fn is_same_bucket(&self, one: u64, other: u64) -> bool {
        let [one, other] = [one, other].map(|hash| self.home(self.order.position_of(hash)));
        std::ptr::eq(one.0, other.0) && one.1 == other.1
    }

    /// Hands all items over.
    pub(crate) fn drain(mut self, mut take: impl FnMut(T)) {
        self.step(u32::MAX);
        for index in self.buckets.existing() {
            self.buckets.drain(index, &mut take);
        }
    }

    /// All items, in no order that means anything.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        let old = self.moving.as_ref().map(|moving| &moving.old);
        std::iter::once(&self.buckets)
            .chain(old)
            .flat_map(|buckets| buckets.existing().flat_map(|index| buckets.chain(index)))
    }

    /// A random item, each with the same chance. `None` when the table is empty.
    ///
    /// Removals in the order of a scan leave few, long chains. The items of such a chain share its chance.
    pub fn random(&self, rng: &mut Rng) -> Option<&T> {
        if self.is_empty() {
            return None;
        }
        // A position falls on a bucket with a chance of 1/count; the rejection makes up for different
        // lengths, and, while the table moves, for different counts.
        let old_count = self.moving.as_ref().map_or(0, |moving| moving.old.count());
        let count_max = u64::from(self.buckets.count().max(old_count));
        for _ in 0..PICKS_MAX + count_max {
            let (buckets, index) = self.home(rng.next_u64() >> (64 - POSITION_BITS));
            let mut cells = CHAIN_CELLS;
            if buckets.overflows(index) > 1 {
                cells = cells.max(buckets.chain(index).count() as u64);
            }
            let cell = rng.below(cells * count_max / u64::from(buckets.count()));
            if let Some(item) = buckets.chain(index).nth(cell as usize) {
                return Some(item);
            }
        }
        self.iter().nth(rng.index(self.length))
    }

    /// Visits up to `count` items that stand next to each other from a random place on: cheap, and
    /// random enough for eviction. Visits at least one item, unless the table is empty or `count` is 0.
    pub fn sample<'t>(&'t self, rng: &mut Rng, count: usize, mut visit: impl FnMut(&'t T)) {
        if self.is_empty() {
            return;
        }
        let start = rng.next_u64() >> (64 - POSITION_BITS);
        let (mut left, mut position, mut is_wrapped) = (count, start, false);
        for _ in 0..16 + count {
            let (buckets, index) = self.home(position);
            let chain = || buckets.chain(index);
            let length = chain().count();
            // A part of a chain begins anywhere, or its last items would never be visited.
            let first = if length > left { rng.index(length) } else { 0 };
            chain().skip(first).chain(chain().take(first)).take(left).for_each(&mut visit);
            left = left.saturating_sub(length);
            if left == 0 {
                return;
            }
            position = self.behind(position);
            is_wrapped |= position == 0;
            let end = self.behind(position);
            if is_wrapped && (end == 0 || end > start) {
                break;
            }
        }
        if left == count {
            self.random(rng).into_iter().for_each(visit);
        }
    }
}
