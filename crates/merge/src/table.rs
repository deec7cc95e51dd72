//! The table beside the data: the stamps of all keys of a shard that have unsettled writes.
//!
//! ```text
//!   Table ── (slot, database) ── Page ── Row: 32 bytes and the key       a key that was only set and deleted
//!                                        Row ── KeyStamps                any other
//! ```
//!
//! A page for each slot keeps the pauses for growth short, and lets slots move. An empty table takes no memory.

use std::collections::BTreeSet;
use std::ops::Range;

use base::allocation::size_class;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};
use store::dict::hash_of;
use store::{Entry, Place};

use crate::codec::variants;
use crate::key::{Brief, KeyStamps};
use crate::note::Slots;
use crate::stamp::Stamp;

/// Slot and database.
type PageId = (u16, u16);

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pages: HashMap<PageId, Page, FixedState>,
    /// The same pages by slot. Writes do not pay for the order.
    order: BTreeSet<PageId>,
    /// The page that `collect` visits next.
    cursor: PageId,
}

#[derive(Clone, Debug, Default)]
struct Page {
    rows: HashTable<Row>,
    /// What was settled at the last visit of `collect`. `None`: rows have changed since.
    collected: Option<Stamp>,
    /// What the rows took beside the page itself at that visit.
    heap_bytes: usize,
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
    fn collect(&mut self, settled: Stamp) -> bool {
        match self {
            Row::Short { brief, .. } => brief.latest() > settled,
            Row::Long(long) => long.1.collect(settled),
        }
    }

    fn heap_bytes(&self) -> usize {
        size_class(self.key().len())
            + match self {
                Row::Short { .. } => 0,
                Row::Long(long) => size_class(size_of_val(&**long)) + long.1.heap_bytes(),
            }
    }
}

impl Table {
    /// The number of keys with stamps.
    pub(crate) fn len(&self) -> usize {
        self.pages.values().map(|page| page.rows.len()).sum()
    }

    /// About the memory that it takes. What a row has grown by counts from the next visit of `collect`.
    pub(crate) fn bytes(&self) -> usize {
        let of_page = |page: &Page| page.rows.allocation_size() + page.heap_bytes;
        self.pages.allocation_size() + self.pages.values().map(of_page).sum::<usize>()
    }

    /// The row of a key. A new one has no stamps yet.
    pub(crate) fn row(&mut self, db: u16, place: Place, key: &[u8]) -> &mut Row {
        let page = self.pages.entry((place.slot.get(), db)).or_insert_with_key(|id| {
            self.order.insert(*id);
            Page::default()
        });
        page.collected = None;
        let row = page.rows.entry(place.hash, |row| row.key() == key, |row| hash_of(row.key()));
        row.or_insert_with(|| Row::Short { key: key.into(), brief: Brief::default() }).into_mut()
    }

    pub(crate) fn contains(&self, db: u16, key: &[u8]) -> bool {
        let place = Place::of(key);
        let page = self.pages.get(&(place.slot.get(), db));
        page.is_some_and(|page| page.rows.find(place.hash, |row| row.key() == key).is_some())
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

    /// Forgets settled stamps and measures the rest, in whole pages, until about `budget` rows were visited.
    /// Returns whether it has reached the last page.
    pub(crate) fn collect(&mut self, mut budget: usize, settled_in: impl Fn(u16) -> Stamp) -> bool {
        while let Some(&id) = self.order.range(self.cursor..).next() {
            if budget == 0 {
                return false;
            }
            let visited = self.change_page(id, |page| page.collect(settled_in(id.0)));
            budget = budget.saturating_sub(1 + visited);
            self.cursor = (id.0, id.1 + 1);
        }
        self.cursor = (0, 0);
        self.pages.shrink_to(2 * self.pages.len());
        true
    }

    /// Removes the page if it is empty afterwards.
    fn change_page<T>(&mut self, id: PageId, change: impl FnOnce(&mut Page) -> T) -> T {
        let page = self.pages.get_mut(&id).expect("each page in the order exists");
        let result = change(page);
        if page.rows.is_empty() {
            self.pages.remove(&id);
            self.order.remove(&id);
        }
        result
    }
}

fn ids_of(slots: &Slots) -> Range<PageId> {
    (slots.start, 0)..(slots.end, 0)
}

impl Page {
    /// Returns the number of rows that it has visited.
    fn collect(&mut self, settled: Stamp) -> usize {
        if self.collected.replace(settled) == Some(settled) {
            return 0;
        }
        let visited = self.rows.len();
        self.rows.retain(|row| row.collect(settled));
        self.rows.shrink_to(2 * self.rows.len(), |row| hash_of(row.key()));
        self.heap_bytes = self.rows.iter().map(Row::heap_bytes).sum();
        visited
    }
}

variants!(Row { 0 => Short { key, brief }, 1 => Long(long) });
