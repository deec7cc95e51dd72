//! The stamps of one element: its latest write, its deadline, and its increments.

use base::UnixMs;
use store::{Kind, Value};

use super::counter::Counter;
use crate::change::Element;
use crate::codec::fields;
use crate::plain;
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
    /// That write left a value: in the counter if there is one, else in the store.
    pub(crate) has_value: bool,
    pub(crate) deadline: Deadline,
    pub(crate) counter: Option<Box<Counter>>,
}

impl Cell {
    pub(crate) fn at_rest(stored: Option<Value<'_>>, element: &Element<'_>) -> Cell {
        Cell {
            latest: Stamp::ZERO,
            written: Stamp::ZERO,
            has_value: plain::contains(stored, element),
            deadline: Deadline::at_rest(plain::field_deadline(stored, &element.name)),
            counter: None,
        }
    }

    /// Whether the write wins.
    pub(crate) fn write(&mut self, stamp: Stamp, value: Option<&[u8]>) -> bool {
        let is_winner = wins((stamp, value.is_some()), (self.written, self.has_value));
        if is_winner {
            (self.written, self.has_value) = (stamp, value.is_some());
            if let Some(counter) = &mut self.counter {
                counter.base = value.map(Box::from);
            }
        }
        is_winner
    }

    /// Removes the value and the deadline if they were written up to `floor`.
    pub(crate) fn cut(&mut self, floor: Stamp) {
        self.write(floor, None);
        self.deadline.write(floor, None);
    }

    /// Whether the cell says nothing that `floor` does not.
    pub(crate) fn is_below(&self, floor: Stamp) -> bool {
        self.written.max(self.deadline.as_of) <= floor && self.counter.is_none()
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
        self.latest > settled
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.counter.as_ref().map_or(0, |counter| size_of::<Counter>() + counter.heap_bytes())
    }
}

fields!(Cell { latest, written, has_value, deadline, counter });
fields!(Deadline { as_of, at });
