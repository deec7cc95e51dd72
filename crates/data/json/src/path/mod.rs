//! JSONPath (RFC 9535), and the older paths of Redis without `$`.
//!
//! Beyond the standard, as in Redis: the operator `=~`, a dot before a bracket, and nearly any character in a name after a dot.
//!
//! Invariant: an evaluation ends with an error when its work exceeds a bound that is linear in the size of the document.

mod filter;
mod parse;
mod walk;

use std::borrow::Cow;

use filter::Test;
use walk::Walk;

use crate::location::{Location, Step};
use crate::value::Json;
use crate::{Document, Error};

const MATCHES_MAX: usize = 4 << 20;
const SHORT_LOCATION_BYTES: usize = 64;

#[derive(Debug)]
pub struct Path<'p> {
    segments: Vec<Segment<'p>>,
    /// The path does not begin with `$`. Commands then reply with one value instead of a list.
    pub is_legacy: bool,
}

#[derive(Debug)]
struct Segment<'p> {
    /// The selectors apply to the value and to everything inside: `..`.
    descends: bool,
    first: Selector<'p>,
    others: Vec<Selector<'p>>,
}

#[derive(Debug)]
enum Selector<'p> {
    Name(Cow<'p, [u8]>),
    Index(i64),
    Wildcard,
    Slice { start: Option<i64>, end: Option<i64>, step: i64 },
    Filter(Box<Test<'p>>),
}

impl Segment<'_> {
    /// Whether the segment selects at most one value.
    fn is_singular(&self) -> bool {
        !self.descends
            && self.others.is_empty()
            && matches!(self.first, Selector::Name(_) | Selector::Index(_))
    }
}

/// A match of a path.
#[derive(Debug)]
pub struct Found<'d> {
    location: Vec<u8>,
    pub value: Json<'d>,
}

impl Found<'_> {
    pub fn location(&self) -> Location<'_> {
        Location(&self.location)
    }

    /// Leaves out repeated matches, and matches inside of other matches.
    pub fn outermost(mut all: Vec<Self>) -> Vec<Self> {
        all.sort_unstable_by(|one, other| one.location.cmp(&other.location));
        all.dedup_by(|inner, outer| outer.location().contains(inner.location()));
        all
    }
}

impl<'p> Path<'p> {
    pub fn parse(text: &'p [u8]) -> Result<Path<'p>, Error> {
        parse::path(text)
    }

    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Whether the path has at most one match in any document.
    #[inline]
    pub fn is_singular(&self) -> bool {
        self.segments.iter().all(Segment::is_singular)
    }

    /// The match of a singular path. `visit` gets the steps to that match.
    #[inline]
    pub fn only_value<'a>(
        &self,
        document: &'a Document,
        mut visit: impl FnMut(Step<'_>),
    ) -> Option<Json<'a>> {
        self.segments.iter().try_fold(document.root(), |value, segment| {
            match (&segment.first, value) {
                (Selector::Name(name), Json::Object(object)) => {
                    visit(Step::Name(name));
                    object.get(name)
                }
                (&Selector::Index(index), Json::Array(array)) => {
                    let index = walk::place_of(index, array)?;
                    visit(Step::Index(index));
                    array.get(index)
                }
                _ => None,
            }
        })
    }

    /// The matches, in the order of the standard.
    pub fn values<'a>(&'a self, document: &'a Document) -> Result<Vec<Json<'a>>, Error> {
        if self.is_singular() {
            return Ok(Vec::from_iter(self.only_value(document, |_| ())));
        }
        collect(&self.segments, Walk::new(document, false), |_, value| value)
    }

    /// As [`Path::values`], with locations.
    pub fn find<'a>(&'a self, document: &'a Document) -> Result<Vec<Found<'a>>, Error> {
        if self.is_singular() {
            return Ok(Vec::from_iter(self.find_only(document)));
        }
        find(&self.segments, document)
    }

    /// As [`Path::only_value`], with the location.
    #[inline]
    pub(crate) fn find_only<'a>(&self, document: &'a Document) -> Option<Found<'a>> {
        let mut location = Vec::with_capacity(SHORT_LOCATION_BYTES);
        let value = self.only_value(document, |step| step.put(&mut location))?;
        Some(Found { location, value })
    }

    /// For a path without a match: the value that would have the last name of the path as a member, and that name.
    pub(crate) fn find_parent<'a>(
        &'a self,
        document: &'a Document,
    ) -> Result<Option<(Found<'a>, &'a [u8])>, Error> {
        let Some((last, parent)) = self.segments.split_last() else { return Ok(None) };
        if !self.is_singular() {
            return Err(Error::NotStatic);
        }
        let Selector::Name(name) = &last.first else { return Err(Error::NoSuchIndex) };
        Ok(find(parent, document)?.pop().map(|parent| (parent, &name[..])))
    }
}

fn find<'a>(segments: &'a [Segment<'a>], document: &'a Document) -> Result<Vec<Found<'a>>, Error> {
    let found = |location: &[u8], value| Found { location: location.to_vec(), value };
    collect(segments, Walk::new(document, true), found)
}

fn collect<'a, T>(
    segments: &'a [Segment<'a>],
    mut walk: Walk<'a>,
    item: impl Fn(&[u8], Json<'a>) -> T,
) -> Result<Vec<T>, Error> {
    let mut items = Vec::new();
    walk.apply(segments, walk.root, &mut |location, value| {
        items.push(item(location, value));
        (items.len() <= MATCHES_MAX).then_some(()).ok_or(Error::TooMuchWork)
    })?;
    Ok(items)
}
