//! Which key goes when memory is full: the values of `maxmemory-policy`.
//!
//! ```text
//!   sample a few keys of each database ─▶ pool of the 16 best so far, by merit ─▶ the best that is still there
//! ```
//!
//! The pool outlives a single eviction, so that good candidates that were met once are not forgotten: sampling
//! 5 keys with a pool comes close to true LRU. Nothing is removed here; the caller turns the victim
//! into a Delete.
//!
//! LRFU weighs recency against frequency: a key that was used in `n` rounds may stay idle `n²` times as long as a new key.
//! So a scan replaces few keys that are in use, and a key that was popular still goes in the end.
//!
//! A sample costs mostly waits for memory. So a large store is sampled for several victims at once, and those waits overlap.

use std::sync::Arc;

use base::SlotSet;

use crate::Rng;
use crate::access::Access;
use crate::dict::Entry;
use crate::store::Store;

/// Candidates remembered (Redis: EVPOOL_SIZE).
const POOL_KEYS_MAX: usize = 16;
/// Rounds of sampling for one victim; a round finds none only if no key qualifies or chance is unkind.
const ROUNDS_MAX: u32 = 16;
/// The victims that one round samples for, if at least [`BATCH_KEYS_MIN`] keys may go.
const BATCH_VICTIMS: usize = 4;
/// A smaller store is sampled for each victim, because a key that is written meanwhile may well be the best victim.
const BATCH_KEYS_MIN: usize = 512;
/// Volatile keys that a random policy draws to find one in the slots that it may look at.
const DRAWS_IN_SLOTS: usize = 32;

/// `maxmemory-policy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Policy {
    #[default]
    NoEviction,
    AllkeysLru,
    AllkeysLfu,
    AllkeysRandom,
    VolatileLru,
    VolatileLfu,
    VolatileRandom,
    VolatileTtl,
    AllkeysLrm,
    VolatileLrm,
    AllkeysLrfu,
    VolatileLrfu,
}

impl Policy {
    /// All, in the order of the documentation.
    pub const ALL: [Policy; 12] = [
        Policy::NoEviction,
        Policy::AllkeysLru,
        Policy::AllkeysLfu,
        Policy::AllkeysRandom,
        Policy::VolatileLru,
        Policy::VolatileLfu,
        Policy::VolatileRandom,
        Policy::VolatileTtl,
        Policy::AllkeysLrm,
        Policy::VolatileLrm,
        Policy::AllkeysLrfu,
        Policy::VolatileLrfu,
    ];

    /// As in redis.conf.
    pub fn name(self) -> &'static str {
        match self {
            Policy::NoEviction => "noeviction",
            Policy::AllkeysLru => "allkeys-lru",
            Policy::AllkeysLfu => "allkeys-lfu",
            Policy::AllkeysRandom => "allkeys-random",
            Policy::VolatileLru => "volatile-lru",
            Policy::VolatileLfu => "volatile-lfu",
            Policy::VolatileRandom => "volatile-random",
            Policy::VolatileTtl => "volatile-ttl",
            Policy::AllkeysLrm => "allkeys-lrm",
            Policy::VolatileLrm => "volatile-lrm",
            Policy::AllkeysLrfu => "allkeys-lrfu",
            Policy::VolatileLrfu => "volatile-lrfu",
        }
    }

    /// By the name in redis.conf, in any case.
    pub fn parse(name: &str) -> Option<Policy> {
        Policy::ALL.into_iter().find(|policy| policy.name().eq_ignore_ascii_case(name))
    }

    /// Whether clocks must count frequency.
    pub fn is_lfu(self) -> bool {
        matches!(self, Policy::AllkeysLfu | Policy::VolatileLfu) || self.is_lrfu()
    }

    /// Whether keys go by recency and frequency together.
    pub fn is_lrfu(self) -> bool {
        matches!(self, Policy::AllkeysLrfu | Policy::VolatileLrfu)
    }

    /// Whether keys go by when they were used last. Under LRM only a write is a use.
    pub fn is_lru(self) -> bool {
        matches!(self, Policy::AllkeysLru | Policy::VolatileLru) || self.is_lrm()
    }

    /// Whether the least recently modified keys go first.
    pub fn is_lrm(self) -> bool {
        matches!(self, Policy::AllkeysLrm | Policy::VolatileLrm)
    }

    /// Whether only keys with an expiry may go.
    pub fn is_volatile(self) -> bool {
        matches!(
            self,
            Policy::VolatileLru
                | Policy::VolatileLfu
                | Policy::VolatileRandom
                | Policy::VolatileTtl
                | Policy::VolatileLrm
                | Policy::VolatileLrfu
        )
    }

    fn is_random(self) -> bool {
        matches!(self, Policy::AllkeysRandom | Policy::VolatileRandom)
    }

    /// How well an entry suits for eviction: the largest goes first.
    fn merit(self, entry: &Entry, access: &Access) -> u64 {
        match self {
            Policy::AllkeysLru | Policy::AllkeysLrm | Policy::VolatileLrm | Policy::VolatileLru => {
                u64::from(access.idle_seconds(entry.clock()))
            }
            Policy::AllkeysLfu | Policy::VolatileLfu => {
                u64::from(u8::MAX - access.frequency(entry.clock()))
            }
            Policy::AllkeysLrfu | Policy::VolatileLrfu => {
                let idle = u64::from(access.idle_rounds(entry.clock())) + 1;
                let uses = u64::from(access.frequency(entry.clock())) + 1;
                (idle << 16) / (uses * uses)
            }
            Policy::VolatileTtl => entry.expiry().map_or(0, |expiry| u64::MAX - expiry.0),
            Policy::NoEviction | Policy::AllkeysRandom | Policy::VolatileRandom => 0,
        }
    }
}

/// A key that may go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Victim {
    pub db: u16,
    pub key: Box<[u8]>,
}

#[derive(Debug)]
struct Candidate {
    merit: u64,
    victim: Victim,
}

/// Chooses victims.
#[derive(Debug, Default)]
pub struct Evictor {
    /// By merit, the best last. At most [`POOL_KEYS_MAX`].
    pool: Vec<Candidate>,
    /// The victims that the last round has sampled for, and that are not chosen yet.
    sampled_ahead: usize,
    policy: Policy,
    /// Database that a random policy looks at next.
    next_db: u16,
    /// Only keys of these slots may go; `None`: all.
    slots: Option<Arc<SlotSet>>,
}

impl Evictor {
    /// From now on only keys of these slots may go; `None`: of all.
    pub fn keep_to(&mut self, slots: Option<Arc<SlotSet>>) {
        self.pool.clear();
        self.slots = slots;
    }

    fn may_go(&self, store: &Store, key: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.contains(store.grouping().slot_of(key)))
    }

    /// The key that should go next; `None` when the policy finds none that may. `samples` is
    /// `maxmemory-samples`, keys looked at for each database and round.
    pub fn victim(
        &mut self,
        store: &Store,
        policy: Policy,
        samples: usize,
        rng: &mut Rng,
    ) -> Option<Victim> {
        if policy != self.policy {
            // The merits in the pool mean something else now.
            self.pool.clear();
            self.policy = policy;
        }
        match policy {
            Policy::NoEviction => None,
            policy if policy.is_random() => self.random(store, rng),
            _ => self.best(store, samples.max(1), rng),
        }
    }

    /// Databases take turns.
    fn random(&mut self, store: &Store, rng: &mut Rng) -> Option<Victim> {
        for _ in 0..store.databases() {
            let number = self.next_db % store.databases();
            self.next_db = (number + 1) % store.databases();
            let (db, mut found) = (store.db(number), None);
            match &self.slots {
                None if self.policy.is_volatile() => {
                    db.sample_volatile(rng, 1, |entry| found = Some(entry));
                }
                None => found = db.random(rng),
                Some(_) if self.policy.is_volatile() => {
                    db.sample_volatile(rng, DRAWS_IN_SLOTS, |entry| {
                        found =
                            found.or(Some(entry).filter(|entry| self.may_go(store, entry.key())));
                    });
                }
                Some(slots) => found = db.random_in(slots, rng),
            }
            if let Some(entry) = found {
                return Some(Victim { db: number, key: entry.key().into() });
            }
        }
        None
    }

    fn best(&mut self, store: &Store, samples: usize, rng: &mut Rng) -> Option<Victim> {
        if self.sampled_ahead > 0
            && let Some(victim) = self.take_best(store)
        {
            self.sampled_ahead -= 1;
            return Some(victim);
        }
        // Most databases have no key that may go, and often none has: then nothing is worth a round.
        let is_volatile = self.policy.is_volatile();
        let keys = |number: &u16| {
            let db = store.db(*number);
            if is_volatile { db.volatile_len() } else { db.len() }
        };
        let eligible: Vec<u16> = (0..store.databases()).filter(|it| keys(it) > 0).collect();
        let is_large = eligible.iter().map(keys).sum::<usize>() >= BATCH_KEYS_MIN;
        let victims = if is_large { BATCH_VICTIMS } else { 1 };
        self.sampled_ahead = victims - 1;
        let rounds = if eligible.is_empty() { 0 } else { ROUNDS_MAX };
        (0..rounds).find_map(|_| {
            eligible.iter().for_each(|number| self.sample(store, *number, samples * victims, rng));
            self.take_best(store)
        })
    }

    /// The best candidate that is still there, and was not used since its sample.
    fn take_best(&mut self, store: &Store) -> Option<Victim> {
        while let Some(Candidate { merit, victim }) = self.pool.pop() {
            // `databases` cannot shrink while a store lives.
            let is_victim = store.db(victim.db).get(&victim.key).is_some_and(|entry| {
                (!self.policy.is_volatile() || entry.expiry().is_some())
                    && self.policy.merit(entry, store.access()) >= merit
            });
            if is_victim && self.may_go(store, &victim.key) {
                return Some(victim);
            }
        }
        None
    }

    fn sample(&mut self, store: &Store, number: u16, samples: usize, rng: &mut Rng) {
        let (db, mut entries) = (store.db(number), Vec::with_capacity(samples));
        let mut fetch = |entry| {
            Entry::prefetch(entry);
            entries.push(entry);
        };
        match &self.slots {
            // Where all of the earliest keys must stay, the sample below finds other keys.
            _ if self.policy == Policy::VolatileTtl => {
                db.sample_earliest(rng, samples, &mut fetch);
                db.sample_volatile(rng, samples, fetch);
            }
            _ if self.policy.is_volatile() => db.sample_volatile(rng, samples, fetch),
            Some(slots) => db.sample_in(slots, rng, samples, fetch),
            None => db.sample(rng, samples, fetch),
        }
        for entry in entries {
            if self.may_go(store, entry.key()) {
                self.offer(number, entry, self.policy.merit(entry, store.access()));
            }
        }
    }

    /// Puts a candidate in its place in the pool, if it is good enough and not there already.
    fn offer(&mut self, db: u16, entry: &Entry, merit: u64) {
        let place = self.pool.partition_point(|candidate| candidate.merit < merit);
        let is_full = self.pool.len() == POOL_KEYS_MAX;
        let is_same = |candidate: &Candidate| {
            candidate.victim.db == db && *candidate.victim.key == *entry.key()
        };
        if (is_full && place == 0) || self.pool.iter().any(is_same) {
            return;
        }
        let victim = Victim { db, key: entry.key().into() };
        self.pool.insert(place, Candidate { merit, victim });
        if is_full {
            self.pool.remove(0);
        }
    }
}
