//! The fields of a hash with their deadlines.
//!
//! ```text
//!   listed    ┌ time u64 ┬ length u32 ┬ field ┐ ...     one allocation, the earliest first
//!   indexed   each deadline in its field's Pair, and a B-tree of (time, hash of the field)
//! ```
//!
//! A listpack always has listed deadlines. A table changes to the index when its list grows long, and keeps the index.
//!
//! Invariant: the index has a (time, hash) exactly if a pair has that deadline and that hash.

use std::collections::BTreeSet;

use base::UnixMs;
use base::allocation::size_class;

use super::fields::Fields;
use crate::dict::{Item as _, Pair, Table, hash_of};

/// The longest list of a table. Each look-up walks the list, and each change copies the list.
const LISTED_BYTES_MAX: usize = 512;
/// The time and the length before a field in the list.
const HEAD_BYTES: usize = size_of::<u64>() + size_of::<u32>();

/// Fields of which some may expire.
#[derive(Clone, Debug)]
pub(super) struct Volatile {
    pub(super) fields: Fields,
    deadlines: Deadlines,
}

#[derive(Clone, Debug)]
enum Deadlines {
    Listed(Box<[u8]>),
    Indexed(BTreeSet<(UnixMs, u64)>),
}

impl Volatile {
    pub(super) fn new(fields: Fields) -> Volatile {
        Volatile { fields, deadlines: Deadlines::Listed(Box::default()) }
    }

    pub(super) fn get(&self, field: &[u8]) -> Option<UnixMs> {
        match &self.deadlines {
            Deadlines::Listed(list) => records(list).find(|it| it.1 == field).map(|it| it.0),
            Deadlines::Indexed(_) => self.table().find(hash_of(field), field)?.deadline(),
        }
    }

    pub(super) fn first(&self) -> Option<UnixMs> {
        match &self.deadlines {
            Deadlines::Listed(list) => records(list).next().map(|(at, _)| at),
            Deadlines::Indexed(index) => index.first().map(|(at, _)| *at),
        }
    }

    /// All deadlines with their fields, the earliest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (UnixMs, &[u8])> {
        let (list, index) = match &self.deadlines {
            Deadlines::Listed(list) => (&**list, None),
            Deadlines::Indexed(index) => (&[][..], Some(index)),
        };
        let indexed = index.into_iter().flatten().flat_map(|&(at, hash)| {
            pairs_at(self.table(), at, hash).map(move |pair| (at, pair.key()))
        });
        records(list).chain(indexed)
    }

    /// Gives a deadline to a field that is there.
    pub(super) fn set(&mut self, field: &[u8], at: UnixMs) {
        if let Deadlines::Listed(list) = &self.deadlines
            && self.fields.table().is_some()
            && list.len() + HEAD_BYTES + field.len() > LISTED_BYTES_MAX
        {
            let list = std::mem::replace(&mut self.deadlines, Deadlines::Indexed(BTreeSet::new()));
            let Deadlines::Listed(list) = list else { unreachable!("matched above") };
            records(&list).for_each(|(at, field)| _ = self.replace(field, Some(at)));
        }
        self.replace(field, Some(at));
    }

    /// Removes the deadline of a field. Returns whether the field had a deadline.
    pub(super) fn clear(&mut self, field: &[u8]) -> bool {
        self.replace(field, None).is_some()
    }

    /// Removes a field with its deadline, as [`Fields::take`] does.
    pub(super) fn take(&mut self, field: &[u8]) -> Option<Option<Pair>> {
        let pair = self.fields.take(field)?;
        match self.deadlines {
            Deadlines::Listed(_) => _ = self.clear(field),
            Deadlines::Indexed(_) => self.unindex(pair.as_ref().and_then(Pair::deadline), field),
        }
        Some(pair)
    }

    /// Returns the former deadline.
    fn replace(&mut self, field: &[u8], at: Option<UnixMs>) -> Option<UnixMs> {
        match &mut self.deadlines {
            Deadlines::Listed(list) => relist(list, field, at),
            Deadlines::Indexed(index) => {
                let former = self.fields.pair_mut(field)?.set_deadline(at);
                index.extend(at.map(|at| (at, hash_of(field))));
                self.unindex(former, field);
                former
            }
        }
    }

    /// Removes a former deadline of a field from the index, unless a pair still has that deadline and that hash.
    fn unindex(&mut self, former: Option<UnixMs>, field: &[u8]) {
        let (Some(at), hash) = (former, hash_of(field)) else { return };
        if pairs_at(self.table(), at, hash).next().is_none()
            && let Deadlines::Indexed(index) = &mut self.deadlines
        {
            index.remove(&(at, hash));
        }
    }

    fn table(&self) -> &Table<Pair> {
        self.fields.table().expect("only a table has an index")
    }

    /// Bytes allocated beside the fields, about. The nodes of the tree count as two thirds full.
    pub(super) fn deadline_bytes(&self) -> usize {
        size_class(size_of::<Volatile>())
            + match &self.deadlines {
                Deadlines::Listed(list) => size_class(list.len()),
                Deadlines::Indexed(index) => index.len() * size_of::<(UnixMs, u64)>() * 3 / 2,
            }
    }
}

/// The pairs that an element of the index stands for: one, as a rule.
fn pairs_at(table: &Table<Pair>, at: UnixMs, hash: u64) -> impl Iterator<Item = &Pair> {
    table.candidates(hash).filter(move |pair| pair.deadline() == Some(at) && pair.hash() == hash)
}

fn records(mut list: &[u8]) -> impl Iterator<Item = (UnixMs, &[u8])> {
    std::iter::from_fn(move || {
        let (at, rest) = list.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let field;
        (field, list) = rest.split_at(u32::from_le_bytes(*length) as usize);
        Some((UnixMs(u64::from_le_bytes(*at)), field))
    })
}

/// Sets or removes the deadline of a field in a list, and returns the former deadline.
fn relist(list: &mut Box<[u8]>, field: &[u8], at: Option<UnixMs>) -> Option<UnixMs> {
    let bytes_of = |(_, field): (UnixMs, &[u8])| HEAD_BYTES + field.len();
    let start: usize = records(list).take_while(|it| it.1 != field).map(bytes_of).sum();
    let former = records(&list[start..]).next();
    let (end, former) = (start + former.map_or(0, bytes_of), former.map(|(at, _)| at));
    if former == at {
        return former;
    }
    let added = at.map_or(0, |at| bytes_of((at, field)));
    let mut next = Vec::with_capacity(list.len() - (end - start) + added);
    next.extend_from_slice(&list[..start]);
    next.extend_from_slice(&list[end..]);
    if let Some(at) = at {
        let place: usize = records(&next).take_while(|it| *it < (at, field)).map(bytes_of).sum();
        let length = u32::try_from(field.len()).expect("a field is shorter than 4 GiB");
        for part in [&at.0.to_le_bytes(), &length.to_le_bytes()[..], field] {
            next.extend_from_slice(part);
        }
        next[place..].rotate_right(added);
    }
    *list = next.into_boxed_slice();
    former
}
