//! The stamps of one element: its latest write, its deadline, its increments, its raised registers, and its patches.

use std::borrow::Cow;

use base::UnixMs;
use store::{Kind, Value};

use super::counter::Counter;
use super::raises::Raises;
use crate::change::{Bytes, Element};
use crate::codec::{Field, fields};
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
    /// `None`: the latest write was sent whole, and no later patch was missed.
    pub(crate) patches: Option<Box<Patches>>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Patches {
    /// The latest write that was sent whole. All later writes are patches.
    pub(crate) whole: Stamp,
    /// The latest patch that this region or another one could not apply.
    pub(crate) missed: Stamp,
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
            patches: None,
        }
    }

    /// Whether the write wins.
    pub(crate) fn write(&mut self, stamp: Stamp, value: Option<&[u8]>) -> bool {
        let is_winner = wins((stamp, value.is_some()), (self.written, self.has_value));
        if is_winner {
            self.raises.take_if(|raises| !raises.cut(stamp));
            (self.written, self.has_value) = (stamp, value.is_some() || self.raises.is_some());
            self.note_whole();
            if let Some(mut counter) = self.counter.take() {
                counter.base = self.with_raises(value).map(Box::from);
                self.counter = Some(counter);
            }
        }
        is_winner
    }

    /// All regions get the value of the latest write whole.
    pub(crate) fn note_whole(&mut self) {
        self.patches.take_if(|patches| patches.missed <= self.written);
        self.patches.iter_mut().for_each(|patches| patches.whole = self.written);
    }

    pub(crate) fn patches_mut(&mut self) -> &mut Patches {
        let whole = self.written;
        self.patches.get_or_insert_with(|| Box::new(Patches { whole, missed: Stamp::ZERO }))
    }

    /// Whether the value may still be replaced by the restatement of a missed patch.
    fn is_behind(&self, settled: Stamp) -> bool {
        self.patches.as_ref().is_some_and(|patches| patches.missed > self.written.max(settled))
    }

    /// Whether the store has the value of the latest write, and nothing else.
    pub(crate) fn is_patchable(&self, settled: Stamp) -> bool {
        self.has_value
            && self.counter.is_none()
            && self.raises.is_none()
            && !self.is_behind(settled)
    }

    /// Whether the value was made by patches since a write that was sent whole before `stamp`.
    pub(crate) fn is_patched_at(&self, stamp: Stamp) -> bool {
        self.patches.as_ref().is_some_and(|patches| patches.whole < stamp.min(self.written))
    }

    /// The value of the latest write, without increments.
    pub(crate) fn value(
        &self,
        stored: Option<Value<'_>>,
        element: &Element<'_>,
    ) -> Option<Vec<u8>> {
        match &self.counter {
            Some(counter) => counter.base.as_deref().map(Vec::from),
            None => plain::get(stored, element),
        }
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
            && self.patches.is_none()
    }

    /// The value with its increments. `None`: there is no counter. A counter without runs ends here.
    pub(crate) fn sum(&mut self, kind: Kind) -> Option<Option<Box<[u8]>>> {
        let sum = self.counter.as_ref()?.value(kind);
        self.counter.take_if(|counter| counter.is_empty());
        Some(sum)
    }

    /// Forgets what is settled. Returns whether anything is left.
    pub(crate) fn collect(&mut self, kind: Kind, settled: Stamp) -> bool {
        // A restatement would replace the base, and with it the folded runs.
        if !self.is_behind(settled)
            && let Some(counter) = &mut self.counter
        {
            counter.fold(kind, settled);
            self.has_value = counter.base.is_some();
            self.counter.take_if(|counter| counter.is_empty());
        }
        // Every write that can still arrive replaces the settled raises.
        self.raises.take_if(|raises| !raises.cut(settled));
        self.patches.take_if(|patches| patches.missed.max(self.written) <= settled);
        self.latest > settled
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.counter.as_ref().map_or(0, |counter| size_of::<Counter>() + counter.heap_bytes())
            + self.raises.as_ref().map_or(0, |raises| raises.heap_bytes())
            + self.patches.as_ref().map_or(0, |_| size_of::<Patches>())
    }
}

/// The bits of a cell's flags. A cell without patches has the form that all versions read.
const HAS_VALUE: u8 = 1;
const HAS_PATCHES: u8 = 2;

impl Field<'_> for Cell {
    fn put(&self, out: &mut Vec<u8>) {
        let bit = |is_set, bit: u8| if is_set { bit } else { 0 };
        (self.latest, self.written).put(out);
        (bit(self.has_value, HAS_VALUE) | bit(self.patches.is_some(), HAS_PATCHES)).put(out);
        self.deadline.put(out);
        self.counter.put(out);
        self.raises.put(out);
        self.patches.iter().for_each(|patches| patches.put(out));
    }

    fn take(input: &mut &[u8]) -> Option<Cell> {
        let (latest, written) = Field::take(input)?;
        let flags = u8::take(input).filter(|flags| *flags <= HAS_VALUE | HAS_PATCHES)?;
        let (deadline, (counter, raises)) = Field::take(input)?;
        let patches = if flags & HAS_PATCHES == 0 { None } else { Some(Field::take(input)?) };
        let has_value = flags & HAS_VALUE != 0;
        Some(Cell { latest, written, has_value, deadline, counter, raises, patches })
    }
}

fields!(Patches { whole, missed });
fields!(Deadline { as_of, at });
