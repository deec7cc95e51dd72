//! Edits: the changes that one command makes in one document, and their bytes in the log.
//!
//! ```text
//!   edit     change*
//!   change   location | tag u8 | fields          bytes have a varint length, numbers are varints
//! ```
//!
//! Invariant: the locations of an edit descend. A change then shifts or replaces no location of a later change, so each location
//! means the same in the document before the edit.

use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use crate::location::{Location, Step};
use crate::packed::{self, check_run, check_value};
use crate::value::{Array, Json, Object};
use crate::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Document, Error};

/// Most changes fit into this room.
const SHORT_CHANGE_BYTES: usize = 48;

/// What happens at a location. The bytes are packed values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change<'a> {
    /// Replaces the value. At the root, this change also creates a document.
    Set(&'a [u8]),
    /// Removes a member or an element.
    Remove,
    /// Inserts elements into an array, at its end at the latest.
    Insert { at: usize, elements: &'a [u8] },
    /// Keeps only this range of an array.
    Keep { start: usize, count: usize },
    /// Appends plain text to a string.
    Append(&'a [u8]),
    /// Adds members with new names to an object: before the named member, or else at the end.
    Add { before: Option<&'a [u8]>, members: &'a [u8] },
}

impl<'a> Change<'a> {
    fn put(self, out: &mut Vec<u8>) {
        let (tag, numbers, texts): (u8, &[usize], &[&[u8]]) = match self {
            Change::Set(value) => (0, &[], &[value]),
            Change::Remove => (1, &[], &[]),
            Change::Insert { at, elements } => (2, &[at], &[elements]),
            Change::Keep { start, count } => (3, &[start, count], &[]),
            Change::Append(text) => (4, &[], &[text]),
            Change::Add { before: None, members } => (5, &[], &[members]),
            Change::Add { before: Some(name), members } => (6, &[], &[name, members]),
        };
        out.push(tag);
        numbers.iter().for_each(|number| put_u64(out, *number as u64));
        texts.iter().for_each(|text| put_bytes(out, text));
    }

    fn take(input: &mut &'a [u8]) -> Option<Change<'a>> {
        let number = |input: &mut &[u8]| Some(u32::try_from(take_u64(input)?).ok()? as usize);
        Some(match input.split_off_first()? {
            0 => Change::Set(take_bytes(input)?),
            1 => Change::Remove,
            2 => Change::Insert { at: number(input)?, elements: take_bytes(input)? },
            3 => Change::Keep { start: number(input)?, count: number(input)? },
            4 => Change::Append(take_bytes(input)?),
            5 => Change::Add { before: None, members: take_bytes(input)? },
            6 => Change::Add { before: Some(take_bytes(input)?), members: take_bytes(input)? },
            _ => return None,
        })
    }

    /// Checks the bytes of the change, and the depth that they reach.
    fn check(self, location: Location<'_>) -> Result<(), Error> {
        let depth = location.depth().ok_or(Error::Misfit)?;
        let levels = |used: usize| DEPTH_MAX.checked_sub(depth + used).ok_or(Error::TooDeep);
        match self {
            Change::Set(value) => check_value(value, levels(0)?),
            Change::Insert { elements, .. } => check_run(elements, false, levels(1)?),
            Change::Add { members, .. } => check_run(members, true, levels(1)?),
            Change::Remove if location.is_root() => Err(Error::Misfit),
            Change::Remove | Change::Keep { .. } | Change::Append(_) => Ok(()),
        }
    }

    fn fits(self, target: Json<'_>) -> bool {
        match (self, target) {
            (Change::Set(_) | Change::Remove, _)
            | (Change::Insert { .. } | Change::Keep { .. }, Json::Array(_))
            | (Change::Append(_), Json::String(_)) => true,
            (Change::Add { members, .. }, Json::Object(object)) => {
                Object::packed(members).iter().all(|(name, _)| object.get(name).is_none())
            }
            _ => false,
        }
    }

    /// The values that a checked change writes, each with its name if the value is a new member.
    pub fn values(self) -> impl Iterator<Item = (Option<&'a [u8]>, Json<'a>)> {
        let (run, has_names) = match self {
            Change::Set(run) | Change::Insert { elements: run, .. } => (run, false),
            Change::Add { members, .. } => (members, true),
            Change::Remove | Change::Keep { .. } | Change::Append(_) => (&[][..], false),
        };
        let elements = Array::packed(if has_names { &[] } else { run }).iter();
        let members = Object::packed(if has_names { run } else { &[] }).iter();
        elements.map(|value| (None, value)).chain(members.map(|(name, value)| (Some(name), value)))
    }
}

/// The changes of an encoded edit. The iterator ends early at malformed bytes.
#[derive(Clone, Debug)]
pub struct Changes<'a>(&'a [u8]);

impl<'a> Changes<'a> {
    /// Checks everything that does not depend on a document.
    pub fn of(edit: &'a [u8]) -> Result<Changes<'a>, Error> {
        let (mut changes, mut previous) = (Changes(edit), None);
        for (location, change) in changes.by_ref() {
            change.check(location)?;
            if previous.replace(location).is_some_and(|previous| previous <= location) {
                return Err(Error::Misfit);
            }
        }
        changes.0.is_empty().then_some(Changes(edit)).ok_or(Error::Misfit)
    }

    /// The packed document, if the edit only replaces the root.
    pub fn whole(&self) -> Option<&'a [u8]> {
        match self.clone().next()? {
            (location, Change::Set(value)) if location.is_root() => Some(value),
            _ => None,
        }
    }

    /// Whether a document with this root takes the changes.
    pub fn fit(&self, root: Json<'_>) -> bool {
        self.clone()
            .all(|(location, change)| location.resolve(root).is_some_and(|it| change.fits(it)))
    }
}

impl<'a> Iterator for Changes<'a> {
    type Item = (Location<'a>, Change<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = self.0;
        let item = (Location(take_bytes(&mut rest)?), Change::take(&mut rest)?);
        self.0 = rest;
        Some(item)
    }
}

/// Collects changes in any order. Their locations are those before the edit.
#[derive(Debug, Default)]
pub struct Edit {
    bytes: Vec<u8>,
    has_several: bool,
    /// At least the bytes that the changes add to a packed document.
    added_bytes: usize,
    replaces_root: bool,
}

impl Edit {
    /// The bytes of the edit that makes a document of a packed value.
    pub fn of_whole(packed: &[u8]) -> Vec<u8> {
        Edit::of_one(Location::ROOT, Change::Set(packed))
    }

    pub(crate) fn of_one(location: Location<'_>, change: Change<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_change(&mut bytes, location, change);
        bytes
    }

    /// Of several changes at one location, only the first counts.
    pub fn push(&mut self, location: Location<'_>, change: Change<'_>) -> Result<(), Error> {
        let is_whole = location.is_root() && matches!(change, Change::Set(_));
        if !is_whole {
            change.check(location)?;
        }
        let start = self.bytes.len();
        put_change(&mut self.bytes, location, change);
        self.has_several = start > 0;
        if !matches!(change, Change::Remove | Change::Keep { .. }) {
            // The length of each array or object on the way may get more bytes.
            let heads = location.count() * packed::LONG_HEAD_BYTES;
            self.added_bytes += self.bytes.len() - start + heads;
        }
        self.replaces_root |= is_whole;
        (self.bytes.len() <= DOCUMENT_BYTES_MAX).then_some(()).ok_or(Error::TooLarge)
    }

    pub fn remove_element(&mut self, array: Location<'_>, index: usize) -> Result<(), Error> {
        self.push(Location(&array.with(Step::Index(index))), Change::Remove)
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The bytes for the log, unless the edit could make the document too large.
    pub fn finish(self, document: Option<&Document>) -> Result<Vec<u8>, Error> {
        let kept =
            document.filter(|_| !self.replaces_root).map_or(0, |it| it.root().packed_bytes());
        if self.added_bytes > 0 && kept + self.added_bytes > DOCUMENT_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        if !self.has_several {
            return Ok(self.bytes);
        }
        let mut changes = Vec::from_iter(Changes(&self.bytes));
        changes.sort_by_key(|(location, _)| std::cmp::Reverse(*location));
        changes.dedup_by_key(|(location, _)| *location);
        let mut bytes = Vec::with_capacity(self.bytes.len());
        changes.into_iter().for_each(|(location, change)| put_change(&mut bytes, location, change));
        Ok(bytes)
    }
}

fn put_change(out: &mut Vec<u8>, location: Location<'_>, change: Change<'_>) {
    out.reserve(location.0.len() + SHORT_CHANGE_BYTES);
    put_bytes(out, location.0);
    change.put(out);
}
