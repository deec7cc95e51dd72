//! The order of a table's items, and the change to another order when items crowd into few buckets.
//!
//! All tables begin in the same order, so a scan goes on when a command replaces the collection. But a part of a scan
//! is then a narrow range of positions, which fills few buckets of another table:
//!
//! ```text
//!   all    │▓▓▓▓░░░░░░░░░░░░░░░░░░░░░░░░│     the first items of a scan ...
//!   part   │████                        │     ... make long chains here,
//!   part   │▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓│     and short chains in the next order
//! ```
//!
//! A cursor has the number of its order above the position. A scan with a cursor of another order begins again.

use std::fmt::Debug;

use super::buckets::{Buckets, tag_of};
use super::{Item, POSITION_BITS, Table, index_of, position_of};

/// Overflow buckets that a chain may have. They hold over 40 items, which chance gives to one chain in 10^17.
const OVERFLOWS_MAX: usize = 4;
/// A chain may have one more overflow bucket for this many items of the table. A change of order stops the executor
/// for all items, so a large table accepts longer chains: 1,000 items among a million.
const ITEMS_PER_OVERFLOW: usize = 8192;
/// The highest number of an order. Cursors stay below 2^52.
const NUMBER_MAX: u8 = 15;
/// Odd, and with well mixed bits: 2^32 divided by the golden ratio.
const NEXT_FACTOR: u32 = 0x9e37_79b9;

/// How a table turns hashes into positions.
pub trait Order: Copy + Debug {
    /// The order of a new table.
    const FIRST: Self;

    fn position_of(self, hash: u64) -> u64;

    fn number(self) -> u8;

    /// The order to change to, if the table may change its order now.
    fn next(self) -> Option<Self>;
}

/// The order of a table whose owner stores positions, such as the keyspace.
#[derive(Clone, Copy, Debug)]
pub struct Fixed;

impl Order for Fixed {
    const FIRST: Fixed = Fixed;

    #[inline]
    fn position_of(self, hash: u64) -> u64 {
        position_of(hash)
    }

    #[inline]
    fn number(self) -> u8 {
        0
    }

    #[inline]
    fn next(self) -> Option<Fixed> {
        None
    }
}

/// The order of a collection's elements. The hash is multiplied by a salt, which changes when the elements crowd.
#[derive(Clone, Copy, Debug)]
pub struct Salted {
    salt: u32,
    number: u8,
    is_pinned: bool,
}

impl Order for Salted {
    const FIRST: Salted = Salted { salt: 1, number: 0, is_pinned: false };

    #[inline]
    fn position_of(self, hash: u64) -> u64 {
        position_of(hash.wrapping_mul(u64::from(self.salt)))
    }

    #[inline]
    fn number(self) -> u8 {
        self.number
    }

    fn next(self) -> Option<Salted> {
        let (salt, number) = (self.salt.wrapping_mul(NEXT_FACTOR), self.number + 1);
        (!self.is_pinned && number <= NUMBER_MAX).then_some(Salted { salt, number, ..self })
    }
}

impl<T: Item<Order = Salted>> Table<T> {
    /// A pinned table keeps its order: a snapshot relies on the positions while it walks the table.
    pub(crate) fn set_pinned(&mut self, is_pinned: bool) {
        self.order.is_pinned = is_pinned;
    }
}

impl<T: Item> Table<T> {
    /// The cursor of a scan that comes to the items with this hash next.
    #[inline]
    pub(crate) fn cursor_of(&self, hash: u64) -> u64 {
        self.cursor_at(self.order.position_of(hash))
    }

    #[inline]
    pub(super) fn cursor_at(&self, position: u64) -> u64 {
        u64::from(self.order.number()) << POSITION_BITS | position
    }

    /// Where a scan goes on. `None`: the table is empty, or no scan returns such a cursor.
    #[inline]
    pub(super) fn position_at(&self, cursor: u64) -> Option<u64> {
        let number = cursor >> POSITION_BITS;
        if self.is_empty() || number > u64::from(NUMBER_MAX) {
            return None;
        }
        let is_current = number == u64::from(self.order.number());
        Some(if is_current { cursor & ((1 << POSITION_BITS) - 1) } else { 0 })
    }

    /// Changes to the next order if the chain at `position` is too long.
    #[inline]
    pub(super) fn spread_if_crowded(&mut self, position: u64) {
        let Some(order) = self.order.next() else { return };
        let (buckets, index) = self.home(position);
        if buckets.overflows(index) > OVERFLOWS_MAX + self.length / ITEMS_PER_OVERFLOW {
            self.reorder(order);
        }
    }

    #[cold]
    fn reorder(&mut self, order: T::Order) {
        self.step(u32::MAX);
        let count = self.buckets.count();
        let mut old = std::mem::replace(&mut self.buckets, Buckets::new(count));
        self.order = order;
        for index in 0..count {
            old.drain(index, |item| {
                let hash = item.hash();
                self.buckets.insert(index_of(order.position_of(hash), count), tag_of(hash), item);
            });
        }
        old.free_drained();
    }
}
