//! Removing keys that no client asked to remove: due ones, and victims of `maxmemory`.
//!
//! Invariant: callers ask `may_clean_up` first; a replica, and a master whose writes are held, remove nothing, but for what
//! the clients of a writable replica have given a deadline themselves.

use merge::Cause;
use store::evict::Policy;
use store::expire::{DueFields, Slice};
use store::{Hash, Value, in_parts, memory};
use wire::effect::{Effect, Expiry};
use wire::record::Flags;

use super::{Applied, Class, Keyspace};

/// Deadlines of its own that a replica remembers; keys beyond that stay until the next full synchronisation.
const OWN_DEADLINES_MAX: usize = 1 << 20;
/// Elements by which the size of a victim is judged.
const SIZE_SAMPLES: usize = 5;
/// How many victims are drawn in search of a victim that may be removed.
const VICTIMS_MAX: usize = 16;
/// The volatile keys that one search for due values visits in place of an eviction.
const SEARCHED_KEYS: usize = 256;

impl Keyspace {
    /// Removes a due key. After a refusal the key stays hidden, and the expiry cycle meets it again.
    pub(super) fn expire(&mut self, db: u16, key: &[u8]) {
        _ = self.delete_due(db, key, Cause::Expiry);
    }

    /// The same for due fields.
    fn expire_fields(&mut self, db: u16, key: &[u8], fields: Vec<&[u8]>) {
        _ = self.delete_fields(db, key, fields, Cause::Expiry);
    }

    pub(super) fn delete_due(&mut self, db: u16, key: &[u8], cause: Cause) -> Applied<()> {
        self.write(db, &Effect::Delete { key }, Flags::EXPIRED, cause)?;
        self.tally.expired += 1;
        self.notify_in(db, Class::Expired, "expired", key);
        Ok(())
    }

    /// Remembers the key of an effect that a client of a writable replica caused, if that gives it a deadline.
    #[cold]
    pub(super) fn note_own_deadline(&mut self, db: u16, effect: &Effect<'_>) {
        let key = match effect {
            Effect::ExpireAt { key, .. } => key,
            Effect::SetString { key, expiry: Expiry::At(_), .. } => key,
            _ => return,
        };
        if self.own_deadlines.len() < OWN_DEADLINES_MAX {
            self.own_deadlines.insert((db, Box::from(*key)));
        }
    }

    /// Keys of which [`Keyspace::expire_own`] knows.
    pub(crate) fn own_deadlines(&self) -> usize {
        self.own_deadlines.len()
    }

    /// Removes what is due of the keys that clients of this replica have given a deadline.
    pub(crate) fn expire_own(&mut self) {
        if self.own_deadlines.is_empty() || self.is_still || !self.is_log_sound {
            return;
        }
        let mut keys = std::mem::take(&mut self.own_deadlines);
        keys.retain(|(db, key)| {
            let deadline = self.store.db(*db).get(key).and_then(store::Entry::expiry);
            if deadline.is_some_and(|at| at <= self.now) {
                self.expire(*db, key);
                return false;
            }
            deadline.is_some()
        });
        self.own_deadlines = keys;
    }

    fn may_remove_in_shard(&self, key: &[u8]) -> bool {
        self.serves(key) && !self.is_key_locked(key) && !self.is_leaving_feed(key)
    }

    /// Removes up to about `budget` due keys of a database.
    pub(crate) fn expire_slice(&mut self, db: u16, budget: usize) -> Slice {
        let mut due = Vec::new();
        let mut slice = self.expirer.keys(&mut self.store, db, self.now, budget, &mut due);
        if self.is_sharded() {
            due.retain(|key| self.may_remove_in_shard(key));
            slice.due = due.len();
        }
        if self.is_global() {
            due.retain(|key| self.may_expire(db, key, None));
            self.note_waiting(due.len() < slice.due);
            slice.due = due.len();
        }
        for key in due {
            self.expire(db, &key);
        }
        slice
    }

    /// Removes those of the fields that are due, where that is this node's to do. Databases without volatile hashes
    /// are not even looked at.
    #[inline]
    pub(crate) fn settle_fields<'a>(&mut self, key: &[u8], fields: impl Iterator<Item = &'a [u8]>) {
        if self.store.db(self.db).volatile_hashes_len() > 0 {
            let now = self.expiry_now();
            let due = self.volatile_hash(key).map(|hash| {
                let is_due = |field: &&[u8]| hash.deadline(field).is_some_and(|at| at <= now);
                fields.filter(is_due).collect()
            });
            self.delete_due_fields(key, due.unwrap_or_default());
        }
    }

    /// Removes all fields of a hash that are due, where that is this node's to do.
    pub(crate) fn settle_all_fields(&mut self, key: &[u8]) {
        if self.store.db(self.db).volatile_hashes_len() > 0 {
            let now = self.expiry_now();
            let due = self.volatile_hash(key).map(|hash| hash.due(now).map(<[u8]>::to_vec));
            let due = self.temporary(due.into_iter().flatten().collect::<Vec<Vec<u8>>>());
            in_parts(
                due.iter().map(Vec::as_slice),
                |field| field.len(),
                |part| {
                    self.delete_due_fields(key, part.to_vec());
                },
            );
        }
    }

    /// A hash whose due fields this node may delete.
    fn volatile_hash(&self, key: &[u8]) -> Option<&Hash> {
        match self.visible(self.db, key)?.value() {
            Value::Hash(hash)
                if hash.has_deadlines() && self.may_clean_up() && self.may_remove(key) =>
            {
                Some(hash)
            }
            _ => None,
        }
    }

    fn delete_due_fields(&mut self, key: &[u8], mut fields: Vec<&[u8]>) {
        fields.retain(|field| self.may_expire(self.db, key, Some(field)));
        self.expire_fields(self.db, key, fields);
    }

    /// Removes fields to which a client gives a deadline in the past.
    pub(crate) fn expire_fields_now(&mut self, key: &[u8], fields: Vec<&[u8]>) -> Applied<()> {
        self.delete_fields(self.db, key, fields, Cause::Client)
    }

    /// Removes fields because of their deadlines.
    pub(super) fn delete_fields(
        &mut self,
        db: u16,
        key: &[u8],
        fields: Vec<&[u8]>,
        cause: Cause,
    ) -> Applied<()> {
        if fields.is_empty() {
            return Ok(());
        }
        let effect = Effect::HashDelete { key, fields };
        let deleted = self.write(db, &effect, Flags::EXPIRED, cause)?.0;
        self.tally.expired_fields += deleted.unsigned_abs();
        let event = if cause == Cause::Client { "hdel" } else { "hexpired" };
        self.notify_hash(db, event, key, &effect);
        Ok(())
    }

    /// Removes up to about `budget` due fields of a database.
    pub(crate) fn expire_fields_slice(&mut self, db: u16, budget: usize) -> Slice {
        let mut due = Vec::new();
        let mut slice = self.expirer.fields(&mut self.store, db, self.now, budget, &mut due);
        if self.is_sharded() {
            due.retain(|hash| self.may_remove_in_shard(&hash.key));
            slice.due = due.iter().map(|hash| hash.fields.len()).sum();
        }
        if self.is_global() {
            for DueFields { key, fields } in &mut due {
                fields.retain(|field| self.may_expire(db, key, Some(field)));
            }
            let left: usize = due.iter().map(|hash| hash.fields.len()).sum();
            self.note_waiting(left < slice.due);
            slice.due = left;
        }
        for DueFields { key, fields } in due {
            let fields = fields.iter().map(|field| &**field).collect();
            self.expire_fields(db, &key, fields);
        }
        slice
    }

    fn note_waiting(&mut self, is_waiting: bool) {
        self.global_mut().into_iter().for_each(|global| global.has_waiting_expiries |= is_waiting);
    }

    /// Frees some due values that wait for a region that is away. Returns about their memory (bytes); `None`: none was found.
    pub(crate) fn free_waiting(&mut self) -> Option<u64> {
        self.global_mut().filter(|it| it.has_waiting_expiries)?.is_memory_short = true;
        // The removals add stamps and log, which do not count against `maxmemory`.
        let counted = |keys: &Keyspace| {
            let stamps = keys.global().map_or(0, |global| global.shard.stamp_bytes());
            keys.kept_bytes().saturating_sub((stamps + keys.open_bytes()) as u64)
        };
        let before = counted(self);
        let databases: Vec<u16> = store::expire::volatile_databases(&self.store).collect();
        let has_found = databases.into_iter().any(|db| {
            let keys = self.expire_slice(db, SEARCHED_KEYS).due;
            keys + self.expire_fields_slice(db, SEARCHED_KEYS).due > 0
        });
        let global = self.global_mut()?;
        (global.is_memory_short, global.has_waiting_expiries) = (false, has_found);
        has_found.then(|| before.saturating_sub(counted(self)))
    }

    /// Removes the key that should go next, and tells how much memory it takes, about (bytes); `None` when the policy finds
    /// none that may.
    pub(crate) fn evict(&mut self, policy: Policy, samples: usize) -> Option<u64> {
        let mut draws = 0..VICTIMS_MAX;
        let victim = loop {
            draws.next()?;
            let victim = self.evictor.victim(&self.store, policy, samples, &mut self.rng)?;
            if self.transactions.table.holder(&victim.key).is_none()
                && self.may_remove(&victim.key)
                && self.feeds.all.of_key(&victim.key).is_none()
            {
                break victim;
            }
        };
        let size = self.store.db(victim.db).memory_usage(&victim.key, SIZE_SAMPLES);
        let unfreed = self.store.graveyard().unfreed_bytes();
        let size = memory::plausible(size.unwrap_or(0), unfreed) as u64;
        let kept = self.kept_bytes();
        // A due victim may be in use in a region that has extended its deadline.
        let is_due = self.is_global() && self.is_expired(victim.db, &victim.key);
        let cause = if is_due { Cause::Expiry } else { Cause::Cleanup };
        self.write(victim.db, &Effect::Delete { key: &victim.key }, Flags::EVICTED, cause).ok()?;
        self.tally.evicted += 1;
        self.notify_in(victim.db, Class::Evicted, "evicted", &victim.key);
        let freed = kept.saturating_sub(self.kept_bytes());
        // Either may be short: the one is sampled, and the other lacks what was written down of the eviction.
        Some(size.max(freed))
    }

    /// Memory in use that does not wait to be freed (bytes), about.
    fn kept_bytes(&self) -> u64 {
        let unfreed = self.store.graveyard().unfreed_bytes() as u64;
        memory::used_bytes().saturating_sub(unfreed)
    }
}
