//! Copies of the members of a collection, for commands that read the data and then change it.

use std::cmp::Ordering;
use std::hash::BuildHasher as _;
use std::mem::take;
use std::ops::Range;

use foldhash::quality::RandomState;
use hashbrown::hash_table::{Entry, HashTable};
use store::{FREE_BYTES_MAX, Graveyard};
use wire::listpack::{Element, TextBuffer};

use crate::data::keyspace::Keyspace;

/// Members, each with a value such as a score. All members share one buffer, which saves an allocation for each member.
pub(super) struct Copies<T: Send + 'static> {
    text: Vec<u8>,
    /// Each value, and the position of its member in `text`.
    items: Vec<(T, Range<usize>)>,
    /// The positions in `items` of the members that [`merge`](Self::merge) has added.
    index: HashTable<usize>,
    hasher: RandomState,
    graveyard: Graveyard,
}

impl<T: Copy + Send> Copies<T> {
    pub(super) fn new(keys: &Keyspace) -> Copies<T> {
        Copies {
            text: Vec::new(),
            items: Vec::new(),
            index: HashTable::new(),
            hasher: RandomState::default(),
            graveyard: keys.store().graveyard().clone(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn push(&mut self, value: T, member: &[u8]) {
        let start = self.text.len();
        self.text.extend_from_slice(member);
        self.items.push((value, start..self.text.len()));
    }

    /// Prepares empty copies for `count` calls of [`merge`](Self::merge).
    pub(super) fn reserve_merges(&mut self, count: usize) {
        assert!(self.is_empty(), "the index has all members");
        self.index = HashTable::with_capacity(count);
        self.items.reserve(count);
    }

    /// Adds a member, unless an earlier call has added it: then its value becomes `combine(old, value)`.
    pub(super) fn merge(&mut self, value: T, member: &[u8], combine: impl FnOnce(T, T) -> T) {
        let member_at = |at: &usize| &self.text[self.items[*at].1.clone()];
        let hash = |member: &[u8]| self.hasher.hash_one(member);
        match self.index.entry(hash(member), |at| member_at(at) == member, |at| hash(member_at(at)))
        {
            Entry::Occupied(at) => {
                let (old, _) = &mut self.items[*at.get()];
                *old = combine(*old, value);
            }
            Entry::Vacant(free) => {
                free.insert(self.items.len());
                self.push(value, member);
            }
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (T, &[u8])> {
        self.items.iter().map(|(value, range)| (*value, &self.text[range.clone()]))
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &[u8]> {
        self.iter().map(|(_, member)| member)
    }

    /// A stable sort, in linear time if the members consist of a few sorted runs. No `merge` may follow.
    pub(super) fn sort_by(&mut self, compare: impl Fn((T, &[u8]), (T, &[u8])) -> Ordering) {
        let text = &self.text;
        self.items.sort_by(|a, b| compare((a.0, &text[a.1.clone()]), (b.0, &text[b.1.clone()])));
    }
}

impl<'a, T: Copy + Send> Extend<(T, Element<'a>)> for Copies<T> {
    fn extend<I: IntoIterator<Item = (T, Element<'a>)>>(&mut self, items: I) {
        let (items, mut buffer) = (items.into_iter(), TextBuffer::default());
        self.items.reserve(items.size_hint().0);
        items.for_each(|(value, member)| self.push(value, member.text(&mut buffer)));
    }
}

impl<T: Send> Drop for Copies<T> {
    fn drop(&mut self) {
        self.graveyard.discard_vec(take(&mut self.text));
        self.graveyard.discard_vec(take(&mut self.items));
        if self.index.allocation_size() > FREE_BYTES_MAX {
            self.graveyard.discard(take(&mut self.index), usize::MAX);
        }
    }
}
