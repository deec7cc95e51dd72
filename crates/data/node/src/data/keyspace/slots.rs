//! Keys that nobody sees: those of slots that this shard does not serve.
//!
//! ```text
//!   slots by the routes --> SCAN, KEYS, RANDOMKEY, DBSIZE, INFO, expiry, eviction
//!   all others              copied from another shard, or on their way out: `crate::transfers::moves` changes them, and nobody else
//! ```
//!
//! A client that empties or exchanges whole databases means the keys that it sees. FLUSHALL and FLUSHDB therefore leave alone what
//! is being copied, where that takes no long time; SWAPDB cannot. [`Taking`] tells those who copy what has happened.

use std::ops::Range;
use std::sync::Arc;

use base::{Slot, SlotSet};
use store::expire::Expiring;
use store::{ApplyError, Entry};
use wire::effect::Effect;

use super::Keyspace;
use crate::basics::clock::monotonic_clock;
use crate::basics::outcome::CmdResult;

/// A flush deletes so many keys one by one, at most, to leave others alone: some ten milliseconds.
const SINGLE_DELETES_MAX: usize = 50_000;
/// While slots move, INFO counts deadlines exactly up to this number. Above it, the count is an estimate.
const COUNTED_MAX: usize = 1_000;

/// Slots that are being copied to here, as commands on whole databases have to know them.
#[derive(Debug, Default)]
pub(crate) struct Taking {
    /// All slots but those.
    pub(crate) others: SlotSet,
    /// The giving shard holds commands on them, so they may belong to this one at any moment: what empties a database
    /// empties them as well.
    pub(crate) is_fenced: bool,
    /// What clients have done to whole databases since the copiers looked.
    pub(crate) changes: Vec<WholeChange>,
}

/// What a client has done to a whole database, or to all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WholeChange {
    /// Emptied, but for the keys that are being copied.
    Spared,
    /// Emptied.
    Flushed,
    Swapped(u16, u16),
}

/// Seeing.
impl Keyspace {
    /// From now on only keys of these slots are seen; `None`: all.
    pub(crate) fn serve_slots(&mut self, slots: Option<SlotSet>) {
        if let (Some(taking), Some(slots)) = (&mut self.taking, &slots) {
            // What has arrived is no copy any more.
            slots.iter().for_each(|slot| taking.others.insert(slot));
        }
        self.served = slots.map(Arc::new);
        self.evictor.keep_to(self.served.clone());
    }

    /// Whether there are other shards, so that keys of two slots may part.
    pub(crate) fn is_sharded(&self) -> bool {
        self.served.is_some()
    }

    /// Whether clients see the key, if it is there.
    pub(crate) fn serves(&self, key: &[u8]) -> bool {
        self.served.as_ref().is_none_or(|served| served.contains(self.grouping().slot_of(key)))
    }

    /// Whether the slot of the key is being copied to this shard.
    pub(crate) fn is_taking(&self, key: &[u8]) -> bool {
        self.taking.as_ref().is_some_and(|it| !it.others.contains(self.grouping().slot_of(key)))
    }

    /// Whether clients see keys of one of these slots.
    pub(crate) fn serves_any(&self, slots: &SlotSet) -> bool {
        self.served.as_ref().is_none_or(|served| served.meets(slots))
    }

    /// Keys of a database that clients see, also those that are due.
    pub(crate) fn count_seen(&self, db: u16) -> usize {
        let db = self.store.db(db);
        self.served.as_ref().map_or_else(|| db.len(), |served| db.len_in(served))
            - self.count_kept(db)
    }

    /// Seen keys with a deadline.
    pub(crate) fn count_volatile_seen(&self, db: u16) -> usize {
        self.count_seen_in(db, Expiring::Keys, self.store.db(db).volatile_len())
    }

    /// Seen hashes that have a field with a deadline.
    pub(crate) fn count_volatile_hashes_seen(&self, db: u16) -> usize {
        self.count_seen_in(db, Expiring::Fields, self.store.db(db).volatile_hashes_len())
    }

    /// Seen keys in an index of `total` keys. A long index is not walked: the share of seen keys gives an estimate.
    fn count_seen_in(&self, db: u16, which: Expiring, total: usize) -> usize {
        let (seen, all) = (self.count_seen(db), self.store.db(db).len());
        if seen == all {
            return total;
        }
        if total > COUNTED_MAX {
            return total * seen / all;
        }
        self.store.db(db).iter_expiring(which).filter(|entry| self.serves(entry.key())).count()
    }

    /// As [`store::Db::scan`], of the keys that clients see.
    pub(crate) fn scan_seen(&self, db: u16, cursor: u64, visit: impl FnMut(&Entry)) -> u64 {
        let db = self.store.db(db);
        match &self.served {
            None => db.scan(cursor, visit),
            Some(served) => db.scan_in(served, cursor, visit),
        }
    }

    /// The first slot from that of the cursor on whose keys clients do not see.
    pub(crate) fn first_unseen(&self, cursor: u64) -> Option<Slot> {
        self.served.as_ref()?.first_missing(Slot::of_cursor(cursor)?)
    }

    pub(crate) fn iter_seen(&self, db: u16) -> impl Iterator<Item = &Entry> {
        let (db, served) = (self.store.db(db), self.served.as_deref());
        let all = served.is_none().then(|| db.iter());
        let some = served.map(|served| db.iter_in(served));
        all.into_iter().flatten().chain(some.into_iter().flatten())
    }

    /// A random key that clients see, all with the same chance.
    pub(crate) fn draw_seen(&mut self, db: u16) -> Option<&Entry> {
        let db = self.store.db(db);
        match &self.served {
            None => db.random(&mut self.rng),
            Some(served) => db.random_in(served, &mut self.rng),
        }
    }

    /// Keys of these slots in all databases, whether clients see them or not.
    pub(crate) fn count_in(&self, slots: &SlotSet) -> usize {
        (0..self.databases()).map(|db| self.store.db(db).len_in(slots)).sum()
    }
}

/// Changing.
impl Keyspace {
    /// Changes a key that nobody sees: written down like everything, but neither clients nor replicas of Redis are told. An error
    /// leaves the data as it was.
    pub(crate) fn apply_unseen(&mut self, db: u16, effect: &Effect<'_>) -> Result<(), ApplyError> {
        self.release_unseen(effect);
        self.store.apply(db, effect)?;
        self.tally.changes += 1;
        self.log_internal(db, self.now, effect);
        Ok(())
    }

    /// FLUSHDB and FLUSHALL.
    pub(crate) fn flush(&mut self, effect: Effect<'_>) -> CmdResult {
        self.check_flush()?;
        let is_all = matches!(effect, Effect::FlushAll);
        let dbs = if is_all { 0..self.databases() } else { self.db..self.db + 1 };
        let Some(taking) = self.taking.as_deref() else {
            self.change_databases(effect)?;
            self.note_whole_change(WholeChange::Flushed);
            return Ok(());
        };
        let others: usize = dbs.clone().map(|db| self.store.db(db).len_in(&taking.others)).sum();
        let is_sparing = !taking.is_fenced && others <= SINGLE_DELETES_MAX;
        if is_sparing {
            self.flush_others(dbs, &effect)?;
        } else {
            self.change_databases(effect)?;
        }
        let change = if is_sparing { WholeChange::Spared } else { WholeChange::Flushed };
        self.note_whole_change(change);
        Ok(())
    }

    /// Deletes all keys but those that are being copied, and tells clients what a flush tells them.
    fn flush_others(&mut self, dbs: Range<u16>, effect: &Effect<'_>) -> CmdResult {
        if self.interest.has_watched() {
            self.note_before(self.db, effect);
        }
        let feeds = self.feeds.all.clone();
        for db in dbs {
            let others = self.taking.iter().flat_map(|it| self.store.db(db).iter_in(&it.others));
            let keys: Vec<Box<[u8]>> = others.map(|entry| entry.key().into()).collect();
            for key in keys.iter().filter(|key| feeds.of_key(key).is_none()) {
                self.apply_unheard(db, &Effect::Delete { key })?;
            }
            for name in &Vec::from_iter(self.store.db(db).indexes().keys().cloned()) {
                self.apply_unheard(db, &Effect::IndexDelete { name })?;
            }
        }
        self.removed.note_emptied();
        self.interest.set_by_client(true);
        self.note_after(self.db, effect);
        Ok(())
    }

    /// SWAPDB.
    pub(crate) fn swap_databases(&mut self, a: u16, b: u16) -> CmdResult {
        self.change_databases(Effect::SwapDb { a, b })?;
        self.note_whole_change(WholeChange::Swapped(a, b));
        Ok(())
    }

    fn note_whole_change(&mut self, change: WholeChange) {
        self.whole_changed_at = Some(monotonic_clock());
        if let Some(taking) = &mut self.taking {
            taking.changes.push(change);
        }
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};
    use wire::effect::Expiry;

    use super::*;

    /// Keys with their slots: `bar` 5061, `hello` 866, `foo` 12182.
    fn keyspace() -> Keyspace {
        let store = Store::new(2, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(2));
        for key in [b"bar".as_slice(), b"hello", b"foo"] {
            keys.apply(Effect::SetString { key, value: b"v", expiry: Expiry::Clear }).unwrap();
        }
        keys.serve_slots(Some("0-8191".parse().unwrap()));
        keys
    }

    fn taking(keys: &mut Keyspace, is_fenced: bool) {
        let others = "0-8191".parse().unwrap();
        keys.taking = Some(Box::new(Taking { others, is_fenced, changes: Vec::new() }));
    }

    #[test]
    fn keys_of_other_slots_are_there_and_not_seen() {
        let mut keys = keyspace();
        assert_eq!((keys.count_seen(0), keys.store().db(0).len()), (2, 3));
        assert_eq!(keys.iter_seen(0).filter(|entry| entry.key() == b"foo").count(), 0);
        assert!((0..50).all(|_| keys.draw_seen(0).is_some_and(|entry| entry.key() != b"foo")));
        assert!(keys.serves(b"bar") && !keys.serves(b"foo"));
        assert!(!keys.serves_any(&"8192-9000".parse().unwrap()));
        assert_eq!(keys.first_unseen(7), Slot::new(8192));
        keys.serve_slots(None);
        assert_eq!((keys.count_seen(0), keys.iter_seen(0).count()), (3, 3));
        assert_eq!(keys.first_unseen(7), None);
    }

    #[test]
    fn deadlines_of_unseen_keys_are_not_counted() {
        let mut keys = keyspace();
        let expiry = Expiry::At(base::UnixMs(u64::MAX / 4));
        keys.apply(Effect::SetString { key: b"bar", value: b"v", expiry }).unwrap();
        assert_eq!(keys.count_volatile_seen(0), 1);
        keys.apply(Effect::SetString { key: b"foo", value: b"v", expiry }).unwrap();
        keys.serve_slots(Some("0-1000".parse().unwrap()));
        assert_eq!(keys.count_volatile_seen(0), 0);
        keys.serve_slots(Some("5000-16383".parse().unwrap()));
        assert_eq!(keys.count_volatile_seen(0), 2);
    }

    #[test]
    fn a_flush_leaves_alone_what_is_being_copied() {
        let mut keys = keyspace();
        taking(&mut keys, false);
        keys.flush(Effect::FlushAll).unwrap();
        assert_eq!((keys.count_seen(0), keys.store().db(0).len()), (0, 1));
        let changes = &keys.taking.as_ref().expect("set above").changes;
        assert_eq!(changes, &[WholeChange::Spared]);
    }

    #[test]
    fn behind_the_fence_a_flush_is_for_all_slots() {
        let mut keys = keyspace();
        taking(&mut keys, true);
        keys.flush(Effect::FlushDb).unwrap();
        assert!(keys.store().is_empty());
        keys.swap_databases(0, 1).unwrap();
        let changes = &keys.taking.as_ref().expect("set above").changes;
        assert_eq!(changes, &[WholeChange::Flushed, WholeChange::Swapped(0, 1)]);
    }
}
