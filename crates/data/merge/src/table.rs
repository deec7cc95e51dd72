//! The table beside the data: the stamps of all keys of a shard that have unsettled writes.
//!
//! ```text
//!   Table ── (slot, database) ── Page ── Row: 32 bytes and the key       a key that was only set and deleted
//!                                        Row ── KeyStamps                any other
//! ```
//!
//! A page for each slot keeps the pauses for growth short, and lets slots move. An empty table takes no memory.
//! A clone of the table shares the pages, and a write copies its page first.

use std::collections::BTreeSet;
use std::ops::Range;

use base::allocation::size_class;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};
use store::dict::hash_of;
use store::{Entry, Place};
use triomphe::Arc;

use crate::codec::variants;
use crate::key::{Brief, KeyStamps};
use crate::note::Slots;
use crate::stamp::Stamp;

/// Slot and database.
type PageId = (u16, u16);

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pages: HashMap<PageId, Arc<Page>, FixedState>,
    /// The same pages by slot. Writes do not pay for the order.
    order: BTreeSet<PageId>,
    /// The page that `collect` visits next.
    cursor: PageId,
    /// The sums over the pages.
    len: usize,
    bytes: usize,
    /// Unique while the table has no clone.
    clones: Arc<()>,
    /// The memory of the old pages that only a clone still holds.
    left_bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct Page {
    rows: HashTable<Row>,
    /// The settled stamp at the last visit of `collect`. `None`: the page needs another visit.
    collected: Option<Stamp>,
    /// The memory of the page at that visit, and that figure plus an estimate for each change since.
    measured_bytes: usize,
    bytes: usize,
}

#[derive(Clone, Debug)]
pub(crate) enum Row {
    Short { key: Box<[u8]>, brief: Brief },
    Long(Box<(Box<[u8]>, KeyStamps)>),
}

impl Row {
    pub(crate) fn key(&self) -> &[u8] {
        match self {
            Row::Short { key, .. } => key,
            Row::Long(long) => &long.0,
        }
    }

    pub(crate) fn latest(&self) -> Stamp {
        match self {
            Row::Short { brief, .. } => brief.latest(),
            Row::Long(long) => long.1.latest(),
        }
    }

    /// The stamp of the write that has set the deadline of the key, or of a field. Zero if it is at rest.
    pub(crate) fn deadline_stamp(&self, field: Option<&[u8]>) -> Stamp {
        match (self, field) {
            (Row::Short { brief, .. }, None) => brief.latest(),
            (Row::Short { .. }, Some(_)) => Stamp::ZERO,
            (Row::Long(long), _) => long.1.deadline_stamp(field),
        }
    }

    pub(crate) fn long(&self) -> Option<&KeyStamps> {
        let Row::Long(long) = self else { return None };
        Some(&long.1)
    }

    /// The stamps, which stay in the long form until [`Row::shorten`].
    pub(crate) fn lengthen(&mut self, stored: Option<&Entry>, flushed: Stamp) -> &mut KeyStamps {
        if let Row::Short { key, brief } = self {
            let stamps = KeyStamps::new(*brief, stored, flushed);
            *self = Row::Long(Box::new((std::mem::take(key), stamps)));
        }
        let Row::Long(long) = self else { unreachable!("it has just become long") };
        &mut long.1
    }

    pub(crate) fn shorten(&mut self, flushed: Stamp) {
        if let Row::Long(long) = self
            && let Some(brief) = long.1.to_brief(flushed)
        {
            *self = Row::Short { key: std::mem::take(&mut long.0), brief };
        }
    }

    /// Whether this can be the row of that entry. Checked for all that is decoded.
    pub(crate) fn fits(&self, stored: Option<&Entry>) -> bool {
        match self {
            Row::Short { brief, .. } => brief.fits(stored),
            Row::Long(long) => long.1.fits(stored.map(Entry::value)),
        }
    }

    /// Forgets what is settled. Returns whether anything is left.
    pub(crate) fn collect(&mut self, settled: Stamp) -> bool {
        match self {
            Row::Short { brief, .. } => brief.latest() > settled,
            Row::Long(long) => long.1.collect(settled),
        }
    }

    /// The memory of the long form, estimated from its first `samples` cells.
    #[inline]
    fn long_bytes(&self, samples: usize) -> usize {
        let Row::Long(long) = self else { return 0 };
        size_class(size_of_val(&**long)) + long.1.heap_bytes(samples)
    }
}

impl Table {
    /// The number of keys with stamps.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// About the memory of the table. Eviction relies on this sum, so each write counts at once.
    pub(crate) fn bytes(&self) -> usize {
        self.pages.allocation_size() + self.bytes
    }

    /// At most the memory that a clone keeps in addition.
    pub(crate) fn bytes_kept_for_clone(&self) -> usize {
        if self.clones.is_unique() { 0 } else { self.left_bytes }
    }

    /// Changes the row of a key. A new row has no stamps yet.
    #[inline]
    pub(crate) fn change_row<T>(
        &mut self,
        (db, place, key): (u16, Place, &[u8]),
        change: impl FnOnce(&mut Row) -> T,
    ) -> T {
        let page = self.pages.entry((place.slot.get(), db)).or_insert_with_key(|id| {
            self.order.insert(*id);
            Arc::default()
        });
        let page = Page::unshare(page, &mut self.left_bytes);
        let row = page.rows.entry(place.hash, |row| row.key() == key, |row| hash_of(row.key()));
        let mut bytes = page.bytes;
        let new = || {
            self.len += 1;
            // Tables are two thirds full on average.
            bytes += size_of::<Row>() * 3 / 2 + size_class(key.len());
            Row::Short { key: key.into(), brief: Brief::default() }
        };
        let row = row.or_insert_with(new).into_mut();
        let before = row.long_bytes(1);
        let result = change(row);
        let bytes = (bytes + row.long_bytes(1)).saturating_sub(before);
        (page.bytes, self.bytes) = (bytes, self.bytes + bytes - page.bytes);
        // While a member is away nothing settles, so only growth is a reason to visit all rows again.
        if bytes > page.measured_bytes + page.measured_bytes / 4 {
            page.collected = None;
        }
        result
    }

    pub(crate) fn get(&self, db: u16, place: Place, key: &[u8]) -> Option<&Row> {
        self.pages.get(&(place.slot.get(), db))?.rows.find(place.hash, |row| row.key() == key)
    }

    pub(crate) fn contains(&self, db: u16, place: Place, key: &[u8]) -> bool {
        self.get(db, place, key).is_some()
    }

    /// The rows of these slots, each with its database.
    pub(crate) fn rows(&self, slots: &Slots) -> impl Iterator<Item = (u16, &Row)> {
        self.order
            .range(ids_of(slots))
            .flat_map(|id| self.pages[id].rows.iter().map(|row| (id.1, row)))
    }

    /// Visits the rows of these slots, each with its database, and keeps those for which `visit` says so.
    pub(crate) fn retain(&mut self, slots: &Slots, mut visit: impl FnMut(u16, &mut Row) -> bool) {
        for id in Vec::from_iter(self.order.range(ids_of(slots)).copied()) {
            self.change_page(id, |page| {
                page.rows.retain(|row| visit(id.1, row));
                page.collected = None;
            });
        }
    }

    pub(crate) fn forget(&mut self, slots: &Slots) {
        for id in self.order.extract_if(ids_of(slots), |_| true) {
            let page = self.pages.remove(&id).expect("each page in the order exists");
            (self.len, self.bytes) = (self.len - page.rows.len(), self.bytes - page.bytes);
            self.left_bytes += if page.is_unique() { 0 } else { page.bytes };
        }
    }

    /// The lowest slot by which there are at least so many rows. `None`: the table has fewer.
    pub(crate) fn slot_after(&self, rows: usize) -> Option<u16> {
        let mut count = 0;
        let last = self.order.iter().find(|id| {
            count += self.pages[*id].rows.len();
            count >= rows
        });
        last.map(|(slot, _)| *slot)
    }

    /// Forgets settled stamps and measures the rest, in whole pages, until about `budget` rows were visited.
    /// Returns whether it has reached the last page.
    pub(crate) fn collect(&mut self, mut budget: usize, settled_in: impl Fn(u16) -> Stamp) -> bool {
        self.left_bytes = self.bytes_kept_for_clone();
        while let Some(&id) = self.order.range(self.cursor..).next() {
            if budget == 0 {
                return false;
            }
            let settled = settled_in(id.0);
            let visited = match self.pages[&id].collected == Some(settled) {
                true => 0,
                false => self.change_page(id, |page| page.collect(settled)),
            };
            budget = budget.saturating_sub(1 + visited);
            self.cursor = (id.0, id.1 + 1);
        }
        assert_eq!(self.order.len(), self.pages.len(), "each page is in the order");
        assert!(
            !self.pages.is_empty() || (self.len, self.bytes) == (0, 0),
            "an empty table counts nothing"
        );
        self.cursor = (0, 0);
        self.pages.shrink_to(2 * self.pages.len());
        true
    }

    /// Removes the page if it is empty afterwards.
    fn change_page<T>(&mut self, id: PageId, change: impl FnOnce(&mut Page) -> T) -> T {
        let page = self.pages.get_mut(&id).expect("each page in the order exists");
        (self.len, self.bytes) = (self.len - page.rows.len(), self.bytes - page.bytes);
        let result = change(Page::unshare(page, &mut self.left_bytes));
        if page.rows.is_empty() {
            self.pages.remove(&id);
            self.order.remove(&id);
        } else {
            (self.len, self.bytes) = (self.len + page.rows.len(), self.bytes + page.bytes);
        }
        result
    }
}

fn ids_of(slots: &Slots) -> Range<PageId> {
    (slots.start, 0)..(slots.end, 0)
}

impl Page {
    /// Copies a page that a clone of the table shares, and adds its memory to `left_bytes`.
    #[inline]
    fn unshare<'p>(page: &'p mut Arc<Page>, left_bytes: &mut usize) -> &'p mut Page {
        if !page.is_unique() {
            *left_bytes += page.bytes;
        }
        Arc::make_mut(page)
    }

    /// Returns the number of rows that it has visited.
    fn collect(&mut self, settled: Stamp) -> usize {
        self.collected = Some(settled);
        let visited = self.rows.len();
        self.rows.retain(|row| row.collect(settled));
        self.rows.shrink_to(2 * self.rows.len(), |row| hash_of(row.key()));
        let of_row = |row: &Row| size_class(row.key().len()) + row.long_bytes(usize::MAX);
        let of_rows: usize = self.rows.iter().map(of_row).sum();
        self.bytes = size_of::<Page>() + self.rows.allocation_size() + of_rows;
        self.measured_bytes = self.bytes;
        visited
    }
}

variants!(Row { 0 => Short { key, brief }, 1 => Long(long) });
