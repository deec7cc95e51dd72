//! Applies the segments of a path to a document, depth first.

use super::filter::Regex;
use super::{Segment, Selector};
use crate::location::Step;
use crate::value::{Array, Json};
use crate::{Document, Error};

/// The work that any path may do, and the further work for each packed byte of the document. A unit takes some nanoseconds.
const WORK_MIN: usize = 4 << 20;
const WORK_PER_BYTE: usize = 16;
/// The work of finding a name or an index, which walks a packed run.
const LOOKUP_WORK: usize = 4;

/// Takes a match with the bytes of its location.
pub(super) type Visit<'v, 'a> = dyn FnMut(&[u8], Json<'a>) -> Result<(), Error> + 'v;

pub(super) struct Walk<'a> {
    pub(super) root: Json<'a>,
    work_left: usize,
    /// The location of the present value. `None`: nobody needs locations.
    location: Option<Vec<u8>>,
    /// The patterns that filters have used.
    pub(super) regexes: Vec<Regex<'a>>,
}

impl<'a> Walk<'a> {
    pub(super) fn new(document: &'a Document, keeps_locations: bool) -> Walk<'a> {
        let (root, location) = (document.root(), keeps_locations.then(Vec::new));
        let work_left = WORK_MIN + WORK_PER_BYTE * root.packed_bytes();
        Walk { root, work_left, location, regexes: Vec::new() }
    }

    pub(super) fn charge(&mut self, work: usize) -> Result<(), Error> {
        self.work_left = self.work_left.checked_sub(work).ok_or(Error::TooMuchWork)?;
        Ok(())
    }

    pub(super) fn apply(
        &mut self,
        segments: &'a [Segment<'a>],
        value: Json<'a>,
        visit: &mut Visit<'_, 'a>,
    ) -> Result<(), Error> {
        let Some((segment, rest)) = segments.split_first() else {
            self.charge(1 + self.location.as_ref().map_or(0, |it| it.len() / 4))?;
            return visit(self.location.as_deref().unwrap_or_default(), value);
        };
        if !matches!(value, Json::Array(_) | Json::Object(_)) {
            return Ok(());
        }
        for selector in std::iter::once(&segment.first).chain(&segment.others) {
            self.charge(LOOKUP_WORK)?;
            self.select(selector, value, &mut |walk, child| walk.apply(rest, child, visit))?;
        }
        if segment.descends {
            self.children(value, &mut |walk, child| walk.apply(segments, child, visit))?;
        }
        Ok(())
    }

    fn select(
        &mut self,
        selector: &'a Selector<'a>,
        value: Json<'a>,
        then: &mut impl FnMut(&mut Self, Json<'a>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match (selector, value) {
            (Selector::Name(name), Json::Object(object)) => {
                self.charge(name.len() / 16)?;
                object.get(name).map_or(Ok(()), |child| self.enter(Step::Name(name), child, then))
            }
            (&Selector::Index(index), Json::Array(array)) => {
                place_of(index, array).map_or(Ok(()), |index| self.element(array, index, then))
            }
            (&Selector::Slice { start, end, step }, Json::Array(array)) => {
                slice(start, end, step, array.len() as i64).try_for_each(|index| {
                    self.charge(LOOKUP_WORK)?;
                    self.element(array, index, then)
                })
            }
            (Selector::Wildcard, _) => self.children(value, then),
            (Selector::Filter(test), _) => self.children(value, &mut |walk, child| {
                if test.holds(walk, child)? { then(walk, child) } else { Ok(()) }
            }),
            _ => Ok(()),
        }
    }

    fn element(
        &mut self,
        array: Array<'a>,
        index: usize,
        then: &mut impl FnMut(&mut Self, Json<'a>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        array.get(index).map_or(Ok(()), |child| self.enter(Step::Index(index), child, then))
    }

    fn children(
        &mut self,
        value: Json<'a>,
        then: &mut impl FnMut(&mut Self, Json<'a>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match value {
            Json::Array(array) => (array.iter().enumerate())
                .try_for_each(|(index, child)| self.enter(Step::Index(index), child, then)),
            Json::Object(object) => object
                .iter()
                .try_for_each(|(name, child)| self.enter(Step::Name(name), child, then)),
            _ => Ok(()),
        }
    }

    fn enter(
        &mut self,
        step: Step<'_>,
        child: Json<'a>,
        then: &mut impl FnMut(&mut Self, Json<'a>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Some(location) = &mut self.location else {
            self.charge(1)?;
            return then(self, child);
        };
        let length = location.len();
        step.put(location);
        let written = location.len() - length;
        self.charge(1 + written / 16)?;
        then(self, child)?;
        self.location.iter_mut().for_each(|location| location.truncate(length));
        Ok(())
    }
}

/// A negative index counts from the end.
pub(super) fn place_of(index: i64, array: Array<'_>) -> Option<usize> {
    usize::try_from(if index < 0 { index + array.len() as i64 } else { index }).ok()
}

/// The indexes of a slice, by section 2.3.4.2.2 of the standard.
fn slice(start: Option<i64>, end: Option<i64>, step: i64, len: i64) -> impl Iterator<Item = usize> {
    let (low, high) = if step < 0 { (-1, len - 1) } else { (0, len) };
    let bound = |index: i64| (if index < 0 { index + len } else { index }).clamp(low, high);
    let start = start.map_or(if step < 0 { high } else { low }, bound);
    let end = end.map_or(if step < 0 { low } else { high }, bound);
    let indexes = std::iter::successors(Some(start), move |index| Some(index + step));
    indexes
        .take_while(move |index| (end - index).signum() * step.signum() > 0)
        .map(|it| it as usize)
}
