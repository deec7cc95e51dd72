//! The stamps of one key that has unsettled writes.
//!
//! | rule | kept in |
//! |---|---|
//! | the latest write decides the type; a write of another type removes all before it | `kind`, `newest`, `retyped` |
//! | DEL removes what was written before it, but not increments and pushes that it has not seen | `cleared` |
//! | the latest write of an element wins, and increments add to it | `cells` |
//! | the registers of a HyperLogLog rise above its latest write | `cells` |
//! | a patch is a write of the whole value, which a region may get later | `cells` |
//! | a list keeps every push | `list` |
//! | the latest write decides whether an entry is done for a consumer group | `groups` |
//! | the latest deadline wins | `deadline` |
//!
//! Invariants
//! - The value of the key is a function of the *set* of changes, whatever their order and whenever stamps go.
//!   With patches this holds once the set has the restatements.
//! - What has lost can never win again. So the store holds all values that still matter, except the base of a counter.
//! - An element without a cell is at rest, and loses against every change that can still arrive.

mod cell;
mod cells;
mod counter;
mod draft;
mod groups;
mod list;
mod merging;
mod raises;
mod unsent;

use base::UnixMs;
use store::{Entry, Kind, Value};

use crate::change::{Element, TEXT};
use crate::codec::fields;
use crate::stamp::Stamp;
use crate::{plain, sketch};
use cell::{Cell, Deadline};
use cells::Cells;
use counter::{Counter, Run};
pub use draft::Cause;
pub(crate) use draft::Draft;
use groups::Groups;
use list::ListOrder;
pub(crate) use unsent::Receipted;
pub use unsent::{Redo, Unsent};

#[derive(Clone, Debug)]
pub(crate) struct KeyStamps {
    /// The newest change of the key.
    latest: Stamp,
    /// The type of the latest write, also if nothing is left of the value.
    kind: Option<Kind>,
    /// The stamp of that write. A run of increments counts as written when it began.
    newest: Stamp,
    /// Nothing is left that was written up to here: the latest write of another type, or flush.
    retyped: Stamp,
    /// No value of a cell is left that was written up to here. At least `retyped`.
    cleared: Stamp,
    deadline: Deadline,
    cells: Cells,
    list: Option<Box<ListOrder>>,
    groups: Option<Box<Groups>>,
}

/// The short form for a key that was only set and deleted. It is what a cache needs for most of its keys.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Brief {
    /// The latest SET, or zero.
    pub(crate) set: Stamp,
    /// The latest DEL, or zero.
    pub(crate) deleted: Stamp,
}

impl Brief {
    pub(crate) fn latest(self) -> Stamp {
        self.set.max(self.deleted)
    }

    pub(crate) fn fits(self, stored: Option<&Entry>) -> bool {
        self.set == Stamp::ZERO || stored.is_none_or(|entry| entry.kind() == Kind::String)
    }
}

impl KeyStamps {
    /// The long form. With the default `Brief` it is that of a key at rest.
    pub(crate) fn new(brief: Brief, stored: Option<&Entry>, flushed: Stamp) -> KeyStamps {
        let value = stored.map(Entry::value);
        let mut stamps = KeyStamps {
            latest: brief.latest(),
            kind: if brief.set > Stamp::ZERO {
                Some(Kind::String)
            } else {
                stored.map(Entry::kind)
            },
            newest: brief.set,
            retyped: flushed,
            cleared: brief.deleted.max(flushed),
            deadline: Deadline {
                as_of: brief.latest().max(flushed),
                at: stored.and_then(Entry::expiry),
            },
            cells: Cells::default(),
            list: list_len(value).map(|len| Box::new(ListOrder::at_rest(len))),
            groups: None,
        };
        if brief.set > stamps.cleared {
            let text = Cell::at_rest(value, &TEXT);
            stamps.cells.get_or_insert_with(&[], || Cell {
                latest: brief.set,
                written: brief.set,
                ..text
            });
        }
        stamps
    }

    /// The short form, if it says the same.
    pub(crate) fn to_brief(&self, flushed: Stamp) -> Option<Brief> {
        let brief = Brief { set: self.newest, deleted: self.cleared };
        let is_text = |cell: &Cell| {
            cell.written == brief.set
                && cell.has_value
                && cell.counter.is_none()
                && cell.patches.is_none()
        };
        let has_same_value = match self.cells.iter().next() {
            Some((_, text)) => is_text(text),
            None => brief.set <= brief.deleted && self.deadline.at.is_none(),
        };
        let is_same = has_same_value
            && (self.kind == Some(Kind::String) || self.newest == Stamp::ZERO)
            && self.list.is_none()
            && self.groups.is_none()
            && self.retyped <= flushed
            && [self.latest, self.deadline.as_of] == [brief.latest(); 2];
        is_same.then_some(brief)
    }

    pub(crate) fn latest(&self) -> Stamp {
        self.latest
    }

    pub(crate) fn deadline_stamp(&self, field: Option<&[u8]>) -> Stamp {
        let of_field = |field| self.cells.get(field).map_or(Stamp::ZERO, |it| it.deadline.as_of);
        field.map_or(self.deadline.as_of, of_field)
    }

    /// The deadlines of the key (`None`) and of the fields that have stamps.
    pub(crate) fn deadlines(&self) -> Vec<(Option<Vec<u8>>, UnixMs)> {
        let of_field =
            |(name, cell): (&[u8], &Cell)| cell.deadline.at.map(|at| (Some(name.to_vec()), at));
        self.cells
            .iter()
            .filter_map(of_field)
            .chain(self.deadline.at.map(|at| (None, at)))
            .collect()
    }

    /// The runs of increments of an element, by the stamps at which they began.
    fn runs(&self, element: &Element<'_>) -> impl Iterator<Item = (Stamp, Run)> + use<'_> {
        let cell = self.cells.get(&element.name).filter(|_| self.kind == Some(element.kind));
        cell.and_then(|cell| cell.counter.as_deref()).into_iter().flat_map(Counter::runs)
    }

    /// Forgets what is settled. Returns whether anything is left.
    pub(crate) fn collect(&mut self, settled: Stamp) -> bool {
        if let Some(kind) = self.kind.filter(|_| self.latest > settled) {
            self.cells.retain(|_, cell| cell.collect(kind, settled));
            self.list.iter_mut().for_each(|list| list.collect(settled));
        }
        self.groups.take_if(|groups| !groups.collect(settled));
        self.latest > settled
    }

    /// Whether these can be the stamps of this value. Checked for all that is decoded.
    pub(crate) fn fits(&self, stored: Option<Value<'_>>) -> bool {
        let is_cell = |(name, cell): (&[u8], &Cell)| {
            self.kind.is_some_and(|kind| {
                let element = Element::new(kind, name);
                let is_counter = |counter: &Counter| {
                    matches!(kind, Kind::String | Kind::Hash | Kind::Zset)
                        && counter.base.iter().all(|base| plain::is_value(&element, base))
                };
                let mut raises = cell.raises.iter().flat_map(|raises| raises.iter());
                plain::is_name(&element)
                    && cell.counter.as_deref().is_none_or(is_counter)
                    && (kind == Kind::String || cell.raises.is_none())
                    && raises.all(|(rank, _)| sketch::is_rank(rank))
            })
        };
        let has_order = match &self.list {
            Some(list) => self.kind == Some(Kind::List) && list.fits(list_len(stored).unwrap_or(0)),
            None => list_len(stored).is_none(),
        };
        has_order
            && stored.is_none_or(|stored| Some(stored.kind()) == self.kind)
            && self.cells.iter().all(is_cell)
    }

    /// The memory of these stamps, estimated from the first `samples` cells.
    pub(crate) fn heap_bytes(&self, samples: usize) -> usize {
        self.cells.heap_bytes(samples)
            + self.list.as_ref().map_or(0, |list| size_of::<ListOrder>() + list.heap_bytes())
            + self.groups.as_ref().map_or(0, |groups| groups.heap_bytes())
    }
}

fn list_len(stored: Option<Value<'_>>) -> Option<u64> {
    let Value::List(list) = stored? else { return None };
    Some(list.len() as u64)
}

/// About what a `BTreeMap` takes: its nodes have room for 11 items, and hold at least 6 when keys come in order.
fn tree_bytes<Item>(len: usize) -> usize {
    len.div_ceil(6) * 11 * size_of::<Item>()
}

fields!(KeyStamps { latest, kind, newest, retyped, cleared, deadline, cells, list, groups });
fields!(Brief { set, deleted });
