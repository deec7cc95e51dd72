//! Makes room before a command, and in every turn: evicts keys while the data takes more than `maxmemory`.

use std::time::Duration;

use store::evict::Policy;
use store::memory;

use super::{Eviction, Room, not_counted};
use crate::basics::clock::monotonic_clock;
use crate::basics::latency;
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

/// Evictions between two looks at the clock.
const KEYS_PER_LOOK: u32 = 16;
/// The writes of other regions may exceed `maxmemory` by this part of it. Equal data takes slightly different memory
/// in each region. Without a margin, a region could not follow an equal one up to its limit, and so would never get
/// the removals that come next.
const MARGIN_PART: u64 = 10;
/// The same for a read-only cache, which depends on the evictions of the writable regions. After a large write those
/// evictions take many batches, and a held batch would keep all later evictions out.
const FOLLOWER_MARGIN_PART: u64 = 2;

impl Eviction {
    /// Evicts keys while the data takes more than `maxmemory`, within the time that one command may take.
    #[inline]
    pub(crate) fn make_room(
        &mut self,
        env: &mut Environment,
        front: &mut Frontend,
        keys: &mut Keyspace,
    ) -> Room {
        let maxmemory = env.limits.maxmemory;
        if maxmemory == 0 || memory::used_bytes() + keys.index_debt_bytes <= maxmemory {
            self.is_unfinished = false;
            return Room::Enough;
        }
        let room = self.evict(env, front, keys);
        self.is_unfinished = room == Room::Unfinished;
        room
    }

    #[cold]
    fn evict(&mut self, env: &mut Environment, front: &mut Frontend, keys: &mut Keyspace) -> Room {
        if !keys.may_clean_up() || env.is_loading || keys.only_follows() {
            return Room::Enough;
        }
        // In this order: what is freed between the two looks must not evict keys.
        let unfreed_before = unfreed(keys);
        let counted_before = counted(env, front, keys);
        let spared = unfreed_before + self.spared(env, front);
        let excess = counted_before.saturating_sub(spared).saturating_sub(env.limits.maxmemory);
        if excess == 0 {
            return Room::Enough;
        }
        let settings = env.config.settings();
        let (policy, samples) = (settings.maxmemory_policy, settings.maxmemory_samples as usize);
        let patience = patience(settings.maxmemory_eviction_tenacity);
        let began = monotonic_clock();
        let (mut evicted, mut freed) = (0, 0);
        let room = loop {
            if freed >= excess {
                break Room::Enough;
            }
            let is_look_due = evicted > 0 && evicted % KEYS_PER_LOOK == 0;
            if is_look_due && monotonic_clock().since(began) > patience {
                break Room::Unfinished;
            }
            let Some(bytes) = keys.free_waiting().or_else(|| keys.evict(policy, samples)) else {
                break Room::None;
            };
            freed += bytes;
            evicted += 1;
        };
        if evicted > 0 {
            // The evictions themselves caused any memory above `expected`: log records, replica output and notifications.
            let expected = (counted_before + unfreed(keys)).saturating_sub(unfreed_before + freed);
            self.caused += counted(env, front, keys).saturating_sub(expected);
            self.is_recent = true;
            front.net.set_memory_scarce(true);
            // The command that follows is not to blame for this time.
            env.tick = monotonic_clock();
            let took = env.tick.since(began);
            env.note_latency(latency::EVICTION_CYCLE, took);
        }
        room
    }

    /// Whether writes of other regions must wait for memory. `request_bytes`: the request that brings them.
    pub(crate) fn is_overfull(
        &self,
        env: &Environment,
        front: &Frontend,
        keys: &Keyspace,
        request_bytes: usize,
    ) -> bool {
        let maxmemory = env.limits.maxmemory;
        let spared = unfreed(keys) + self.spared(env, front) + request_bytes as u64;
        let evicts = env.config.settings().maxmemory_policy != Policy::NoEviction;
        let part =
            if evicts && keys.is_read_only_region() { FOLLOWER_MARGIN_PART } else { MARGIN_PART };
        maxmemory > 0
            && counted(env, front, keys).saturating_sub(spared)
                > maxmemory.saturating_add(maxmemory / part)
    }

    /// The memory that a command may add, if the policy evicts all that it may. `None`: there is no limit.
    /// The result has a margin, because callers only estimate their need.
    pub(crate) fn room_bytes(
        &self,
        env: &Environment,
        front: &Frontend,
        keys: &Keyspace,
    ) -> Option<u64> {
        let (maxmemory, policy) = (env.limits.maxmemory, env.config.settings().maxmemory_policy);
        let store = keys.store();
        let evictable = match policy {
            Policy::NoEviction => 0,
            _ if policy.is_volatile() => {
                (0..store.databases()).map(|db| store.db(db).volatile_len()).sum()
            }
            _ => return None,
        };
        let used =
            counted(env, front, keys).saturating_sub(unfreed(keys) + self.spared(env, front));
        let staying = used as f64 * (1.0 - evictable as f64 / store.len().max(1) as f64);
        (maxmemory > 0).then(|| {
            maxmemory.saturating_add(maxmemory / MARGIN_PART).saturating_sub(staying as u64)
        })
    }

    /// Counted memory that is about to be freed (bytes).
    #[inline]
    fn spared(&self, env: &Environment, front: &Frontend) -> u64 {
        self.caused
            + self.leaving.0
            + front.net.spent_bytes() as u64
            + self.clients_to_go(env, front)
    }

    /// What clients take beyond `maxmemory-clients`, but for those that may not be closed: others are, before anything else is
    /// done for a client.
    fn clients_to_go(&self, env: &Environment, front: &Frontend) -> u64 {
        match env.config.settings().maxmemory_clients {
            0 => 0,
            bound => {
                let beyond = front.clients.noted_bytes().saturating_sub(bound);
                beyond.saturating_sub(self.clients_that_stay)
            }
        }
    }
}

/// Used and owed memory, minus the memory that causes no eviction. The order of the reads keeps memory freed in between from counting.
fn counted(env: &Environment, front: &Frontend, keys: &Keyspace) -> u64 {
    let queries = keys.store().bytes_of_queries();
    let not_counted = not_counted(env, front, keys);
    let used = memory::used_bytes();
    // The thread of a query may have allocated in between.
    let growth = keys.store().bytes_of_queries().saturating_sub(queries);
    (used + keys.index_debt_bytes).saturating_sub(not_counted + growth as u64)
}

/// Bytes of removed values that are not freed yet. They must not cause more evictions.
fn unfreed(keys: &Keyspace) -> u64 {
    keys.store().graveyard().unfreed_bytes() as u64
}

/// How long one command may evict, by `maxmemory-eviction-tenacity` (0..=100). Source: redis.conf; up to 10 it
/// grows evenly to half a millisecond, then by 15 % a step, and 100 is without end.
fn patience(tenacity: u32) -> Duration {
    match tenacity {
        0..=10 => Duration::from_micros(50) * tenacity,
        11..=99 => {
            let steps = i32::try_from(tenacity - 10).expect("at most 89");
            Duration::from_micros(500).mul_f64(1.15_f64.powi(steps))
        }
        _ => Duration::MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_grows_with_tenacity() {
        assert_eq!(patience(0), Duration::ZERO);
        assert_eq!(patience(10), Duration::from_micros(500));
        assert_eq!(patience(11), Duration::from_micros(575));
        assert!(patience(99) > Duration::from_secs(60));
        assert_eq!(patience(100), Duration::MAX);
    }
}
