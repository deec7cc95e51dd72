//! The documents that have one term, or one vector.

use roaring::RoaringBitmap;

use super::Id;

/// With this many, a term fills one cache line.
const NEWEST_MAX: usize = 5;

/// Each access to the set takes two further cache misses, so new documents join the set in groups.
/// Most terms and vectors have so few documents that their set stays empty. A document may be in both parts.
#[derive(Debug)]
pub(super) struct Postings {
    older: RoaringBitmap,
    newest: [Id; NEWEST_MAX],
    newest_count: u8,
}

impl Postings {
    pub(super) fn of(id: Id) -> Postings {
        Postings { older: RoaringBitmap::new(), newest: [id; NEWEST_MAX], newest_count: 1 }
    }

    pub(super) fn older(&self) -> &RoaringBitmap {
        &self.older
    }

    #[inline]
    fn newest(&self) -> &[Id] {
        &self.newest[..usize::from(self.newest_count)]
    }

    pub(super) fn newest_among(&self, within: &RoaringBitmap) -> impl Iterator<Item = Id> {
        self.newest().iter().copied().filter(|id| within.contains(*id))
    }

    #[inline]
    pub(super) fn insert(&mut self, id: Id) {
        if self.newest().contains(&id) {
            return;
        }
        if self.newest().len() == NEWEST_MAX {
            for id in self.newest {
                // During a build the ids ascend, and appending needs no search.
                _ = self.older.try_push(id).is_ok() || self.older.insert(id);
            }
            self.newest_count = 0;
        }
        self.newest[usize::from(self.newest_count)] = id;
        self.newest_count += 1;
    }

    /// Returns whether other documents are left.
    pub(super) fn remove(&mut self, id: Id) -> bool {
        self.older.remove(id);
        if let Some(at) = self.newest().iter().position(|other| *other == id) {
            self.newest_count -= 1;
            self.newest[at] = self.newest[usize::from(self.newest_count)];
        }
        self.newest_count > 0 || !self.older.is_empty()
    }

    #[inline]
    pub(super) fn intersects(&self, documents: &RoaringBitmap) -> bool {
        self.newest_among(documents).next().is_some()
            || !self.older.is_empty() && !self.older.is_disjoint(documents)
    }

    /// Adds the documents that are among `within` to `found`.
    pub(super) fn add_to(&self, found: &mut RoaringBitmap, within: &RoaringBitmap) {
        found.extend(self.newest_among(within));
        if !self.older.is_empty() {
            *found |= &self.older & within;
        }
    }
}
