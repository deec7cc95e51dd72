//! The questions of JSON, search and Bloom filters to the keyspace.

use base::Slot;
use catalog::{Args, CommandSpec};

use super::{Keyspace, tentative};

impl Keyspace {
    /// The data as search indexes read it.
    pub(crate) fn for_indexes(&mut self) -> search::Shard<'_> {
        let (now, served, hidden) =
            (self.now, self.served.clone(), tentative::HIDDEN_MARK.as_bytes());
        search::Shard { store: &mut self.store, now, served, hidden }
    }

    #[inline]
    pub(crate) fn has_index_debt(&self) -> bool {
        self.is_index_behind || self.index_debt_bytes > 0
    }

    /// Whether the command names a key that an index watches.
    pub(crate) fn names_document(&self, db: u16, spec: &CommandSpec, args: &Args<'_>) -> bool {
        let (db, mut is_found) = (self.store.db(db), false);
        // Arguments that do not show their keys are refused later.
        _ = catalog::keys(spec, args, |at, _| {
            is_found |= db.watches_of(args.key(at)).next().is_some()
        });
        is_found
    }

    /// The modules of Redis whose commands take new data here.
    pub(crate) fn modules(&self) -> Vec<&'static str> {
        let modules = [
            ("bf", self.takes_filters),
            ("ReJSON", self.takes_json),
            ("search", self.takes_indexes),
        ];
        modules.into_iter().filter_map(|(name, is_on)| is_on.then_some(name)).collect()
    }

    pub(crate) fn serves_all_slots(&self) -> bool {
        self.served.as_ref().is_none_or(|served| served.len() == Slot::COUNT)
    }

    /// Whether an edit of this stored value would be refused for its size: other regions get the whole result.
    pub(crate) fn is_too_large_to_edit(&self, key: &[u8], bytes: usize) -> bool {
        bytes > merge::RESENT_BYTES_MAX && self.is_shared(key)
    }
}
