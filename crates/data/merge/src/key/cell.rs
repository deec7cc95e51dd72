//! The stamps of one element: its latest write, its deadline, its increments, and its raised registers.

use std::borrow::Cow;

use base::UnixMs;
use store::{Kind, Value};

use super::counter::Counter;
use super::raises::Raises;
use crate::change::{Bytes, Element};
use crate::codec::fields;
use crate::plain;
use crate::sketch::{self, Rank};
use crate::stamp::Stamp;

/// A deadline or its absence, of which the latest wins.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Deadline {
    pub(crate) as_of: Stamp,
    /// Outlasts its element, in case a concurrent write brings that back. A write that creates the element removes it.
    pub(crate) at: Option<UnixMs>,
}

impl Deadline {
    pub(crate) fn at_rest(at: Option<UnixMs>) -> Deadline {
        Deadline { as_of: Stamp::ZERO, at }
    }

    pub(crate) fn write(&mut self, as_of: Stamp, at: Option<UnixMs>) {
        if wins((as_of, at.is_some()), (self.as_of, self.at.is_some())) {
            *self = Deadline { as_of, at };
        }
    }
}

/// Whether a write replaces another one. Each is its stamp, and whether it has a value.
///
/// Stamps are equal when a removal names the write that it has seen, or when one change writes an element twice.
fn wins(new: (Stamp, bool), old: (Stamp, bool)) -> bool {
    (new.0, !new.1) >= (old.0, !old.1)
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Cell {
    /// The newest change that concerned the element.
    pub(crate) latest: Stamp,
    pub(crate) written: Stamp,
    /// That write, or a later raise, left a value: in the counter if there is one, else in the store.
    pub(crate) has_value: bool,
    pub(crate) deadline: Deadline,
    pub(crate) counter: Option<Box<Counter>>,
    /// All are later than `written`, and the value has them already.
    pub(crate) raises: Option<Box<Raises>>,
}

impl Cell {
    pub(crate) fn at_rest(stored: Option<Value<'_>>, element: &Element<'_>) -> Cell {
        Cell {
            latest: Stamp::ZERO,
            written: Stamp::ZERO,
            has_value: plain::contains(stored, element),
            deadline: Deadline::at_rest(plain::field_deadline(stored, &element.name)),
            counter: None,
            raises: None,
        }
    }

    /// Whether the write wins.
    pub(crate) fn write(&mut self, stamp: Stamp, value: Option<&[u8]>) -> bool {
        let is_winner = wins((stamp, value.is_some()), (self.written, self.has_value));
        if is_winner {
            self.raises.take_if(|raises| !raises.cut(stamp));
            (self.written, self.has_value) = (stamp, value.is_some() || self.raises.is_some());
            if let Some(mut counter) = self.counter.take() {
                counter.base = self.with_raises(value).map(Box::from);
                self.counter = Some(counter);
            }
        }
        is_winner
    }

    /// What becomes of a written value or a removal by the later raises.
    pub(crate) fn with_raises<'v>(&self, value: Option<&'v [u8]>) -> Option<Bytes<'v>> {
        match &self.raises {
            Some(raises) => Some(sketch::raised(value, raises.iter().map(|(rank, _)| rank)).into()),
            None => value.map(Cow::Borrowed),
        }
    }

    /// Notes raises that are later than the latest write.
    /// They replace a number, and increments leave a sketch alone. So the order of the two does not matter.
    pub(crate) fn raise(&mut self, stamp: Stamp, ranks: &[Rank]) {
        let raises = self.raises.get_or_insert_default();
        ranks.iter().for_each(|rank| raises.insert(*rank, stamp));
        self.has_value = true;
        if let Some(counter) = &mut self.counter {
            let base = sketch::raised(counter.base.as_deref(), ranks.iter().copied());
            counter.base = Some(base.into());
        }
    }

    /// Removes the value and the deadline if they were written up to `floor`. Returns whether the value was.
    pub(crate) fn cut(&mut self, floor: Stamp) -> bool {
        self.deadline.write(floor, None);
        self.write(floor, None)
    }

    /// Whether the cell says nothing that `floor` does not.
    pub(crate) fn is_below(&self, floor: Stamp) -> bool {
        self.written.max(self.deadline.as_of) <= floor
            && self.counter.is_none()
            && self.raises.is_none()
    }

    /// The value with its increments. `None`: there is no counter. A counter without runs ends here.
    pub(crate) fn sum(&mut self, kind: Kind) -> Option<Option<Box<[u8]>>> {
        let sum = self.counter.as_ref()?.value(kind);
        self.counter.take_if(|counter| counter.is_empty());
        Some(sum)
    }

    /// Forgets what is settled. Returns whether anything is left.
    pub(crate) fn collect(&mut self, kind: Kind, settled: Stamp) -> bool {
        if let Some(counter) = &mut self.counter {
            counter.fold(kind, settled);
            self.has_value = counter.base.is_some();
            self.counter.take_if(|counter| counter.is_empty());
        }
        // Every write that can still arrive replaces the settled raises.
        self.raises.take_if(|raises| !raises.cut(settled));
        self.latest > settled
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.counter.as_ref().map_or(0, |counter| size_of::<Counter>() + counter.heap_bytes())
            + self.raises.as_ref().map_or(0, |raises| raises.heap_bytes())
    }
}

fields!(Cell { latest, written, has_value, deadline, counter, raises });
fields!(Deadline { as_of, at });
