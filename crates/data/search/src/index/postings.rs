//! The documents that have one term, or one vector.

use roaring::RoaringBitmap;

use super::Id;

/// Never empty. Most terms and vectors are in a single document.
#[derive(Debug)]
pub(super) enum Postings {
    One(Id),
    Many(RoaringBitmap),
}

impl Postings {
    #[inline]
    pub(super) fn insert(&mut self, id: Id) {
        match self {
            Postings::One(only) if *only == id => {}
            Postings::One(only) => *self = Postings::Many([*only, id].into()),
            // During a build the ids ascend, and appending needs no search.
            Postings::Many(ids) => _ = ids.try_push(id).is_ok() || ids.insert(id),
        }
    }

    /// Removes a document that is present. Returns whether other documents are left. If not, the caller drops this value.
    pub(super) fn remove(&mut self, id: Id) -> bool {
        let Postings::Many(ids) = self else { return false };
        ids.remove(id);
        if let Some(only) = ids.min().filter(|first| ids.max() == Some(*first)) {
            *self = Postings::One(only);
        }
        true
    }

    #[inline]
    pub(super) fn intersects(&self, documents: &RoaringBitmap) -> bool {
        match self {
            Postings::One(id) => documents.contains(*id),
            Postings::Many(ids) => !ids.is_disjoint(documents),
        }
    }

    /// Adds the documents that are among `within` to `found`.
    pub(super) fn add_to(&self, found: &mut RoaringBitmap, within: &RoaringBitmap) {
        match self {
            Postings::One(id) => found.extend(within.contains(*id).then_some(*id)),
            Postings::Many(ids) => *found |= ids & within,
        }
    }
}
