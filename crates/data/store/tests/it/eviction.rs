//! Every policy lets those keys go first that it is meant to.

use std::sync::Arc;

use base::{Slot, SlotSet, UnixMs};
use store::evict::{Evictor, Policy};
use store::{Access, Place, Rng, Store, Use};
use wire::effect::{Effect, Expiry};

use crate::model::new_store;

const KEYS: u64 = 1_000;

/// Keys 0 to 999 of which the odd ones expire, key n at 10,000 - n s, used at n s, n / 100 times.
fn filled(is_lfu: bool) -> Store {
    let mut store = new_store();
    for n in 0..KEYS {
        let access = Access { now: UnixMs(n * 1_000), is_lfu, ..Access::default() };
        store.set_access(access);
        let at = UnixMs((10_000 - n) * 1_000);
        let expiry = if n % 2 == 0 { Expiry::Clear } else { Expiry::At(at) };
        let key = n.to_le_bytes();
        store.apply(0, &Effect::SetString { key: &key, value: b"v", expiry }).unwrap();
    }
    let access = store.access().to_owned();
    store.set_access(Access { lfu_log_factor: 0, lfu_decay_minutes: 0, ..access });
    if is_lfu {
        for n in 0..KEYS {
            (0..n / 100).for_each(|_| {
                store.touch(0, Place::of(&n.to_le_bytes()), &n.to_le_bytes(), Use::Read);
            });
        }
    }
    store
}

/// The numbers of the first 200 victims.
fn victims(policy: Policy) -> Vec<u64> {
    let mut store = filled(policy.is_lfu());
    let (mut evictor, mut rng) = (Evictor::default(), Rng::new(4));
    (0..200)
        .map(|_| {
            let victim = evictor.victim(&store, policy, 5, &mut rng).expect("there are keys");
            store.apply(victim.db, &Effect::Delete { key: &victim.key }).unwrap();
            u64::from_le_bytes((*victim.key).try_into().unwrap())
        })
        .collect()
}

fn mean(numbers: &[u64]) -> u64 {
    numbers.iter().sum::<u64>() / numbers.len() as u64
}

#[test]
fn the_least_recently_used_go_first() {
    // Of perfectly chosen victims the mean would be 100, of random ones 500.
    let all = victims(Policy::AllkeysLru);
    assert!(mean(&all) < 200, "{}", mean(&all));
    let volatile = victims(Policy::VolatileLru);
    assert!(volatile.iter().all(|n| n % 2 == 1));
    assert!(mean(&volatile) < 320, "{}", mean(&volatile));
}

#[test]
fn a_key_that_is_used_after_its_sample_stays() {
    let (mut store, mut evictor, mut rng) = (filled(false), Evictor::default(), Rng::new(4));
    let mut evict = |store: &mut Store| {
        let victim = evictor.victim(store, Policy::AllkeysLru, 64, &mut rng).unwrap();
        store.apply(victim.db, &Effect::Delete { key: &victim.key }).unwrap();
        u64::from_le_bytes((*victim.key).try_into().unwrap())
    };
    assert!(evict(&mut store) < KEYS / 2);
    for key in (0..KEYS / 2).map(u64::to_le_bytes) {
        store.touch(0, Place::of(&key), &key, Use::Read);
    }
    assert!((0..10).all(|_| evict(&mut store) >= KEYS / 2));
}

#[test]
fn the_least_recently_modified_go_first() {
    for (policy, expected) in [(Policy::AllkeysLrm, b"a"), (Policy::VolatileLrm, b"b")] {
        let mut store = Store::new(1, store::Graveyard::immediate(), Rng::new(1));
        let set = |key: &'static [u8], expiry| Effect::SetString { key, value: b"v", expiry };
        let at = UnixMs(1 << 40);
        let writes = [
            set(b"c", Expiry::Clear),
            set(b"a", Expiry::Clear),
            set(b"b", Expiry::At(at)),
            Effect::ExpireAt { key: b"c", at },
        ];
        let access = |second: u64| Access {
            now: UnixMs(1000 * second),
            is_lrm: policy.is_lrm(),
            ..Access::default()
        };
        for (second, write) in (1..).zip(&writes) {
            store.set_access(access(second));
            store.apply(0, write).unwrap();
        }
        store.set_access(access(9));
        store.touch(0, Place::of(expected), expected, Use::Read).unwrap();
        let victim = Evictor::default().victim(&store, policy, 64, &mut Rng::new(4)).unwrap();
        assert_eq!(*victim.key, *expected, "{policy:?}");
    }
}

#[test]
fn the_least_frequently_used_go_first() {
    let all = victims(Policy::AllkeysLfu);
    assert!(mean(&all) < 200, "{}", mean(&all));
    let volatile = victims(Policy::VolatileLfu);
    assert!(volatile.iter().all(|n| n % 2 == 1));
    assert!(mean(&volatile) < 320, "{}", mean(&volatile));
}

#[test]
fn the_soonest_to_expire_go_first() {
    let volatile = victims(Policy::VolatileTtl);
    assert!(volatile.iter().all(|n| n % 2 == 1));
    assert!(mean(&volatile) > 680, "{}", mean(&volatile));
}

#[test]
fn random_policies_take_any_key_that_qualifies() {
    let all = victims(Policy::AllkeysRandom);
    assert!((400..600).contains(&mean(&all)), "{}", mean(&all));
    let volatile = victims(Policy::VolatileRandom);
    assert!(volatile.iter().all(|n| n % 2 == 1));
}

#[test]
fn keys_of_other_slots_stay() {
    let mut evictor = Evictor::default();
    let (mut store, mut rng) = (filled(false), Rng::new(5));
    let slots: SlotSet = "0-2000".parse().unwrap();
    let (others, here) = (store.db(0).len(), store.db(0).len_in(&slots));
    assert!(here > 0 && here < others);
    evictor.keep_to(Some(Arc::new(slots.clone())));
    for policy in [Policy::AllkeysLru, Policy::AllkeysRandom].into_iter().cycle().take(here) {
        let victim = evictor.victim(&store, policy, 5, &mut rng).expect("there is one");
        assert!(slots.contains(Slot::of(&victim.key)));
        store.apply(victim.db, &Effect::Delete { key: &victim.key }).unwrap();
    }
    assert_eq!(evictor.victim(&store, Policy::AllkeysLru, 5, &mut rng), None);
    assert_eq!(store.db(0).len(), others - here);
}

#[test]
fn nobody_goes_when_nobody_qualifies() {
    let (mut evictor, mut rng) = (Evictor::default(), Rng::new(4));
    assert_eq!(evictor.victim(&filled(false), Policy::NoEviction, 5, &mut rng), None);
    let mut store = new_store();
    store.apply(1, &Effect::IncrBy { key: b"n", delta: 1 }).unwrap();
    for policy in Policy::ALL.into_iter().filter(|policy| policy.is_volatile()) {
        assert_eq!(evictor.victim(&store, policy, 5, &mut rng), None, "{policy:?}");
    }
    for policy in [Policy::AllkeysLru, Policy::AllkeysLfu, Policy::AllkeysRandom] {
        let victim = evictor.victim(&store, policy, 5, &mut rng).expect("one key");
        assert_eq!((victim.db, &*victim.key), (1, b"n".as_slice()));
    }
}

#[test]
fn policies_are_parsed_by_their_names() {
    for policy in Policy::ALL {
        assert_eq!(Policy::parse(&policy.name().to_uppercase()), Some(policy));
    }
    assert_eq!(Policy::parse("lru"), None);
}

/// A cache of [`KEYS`] keys that stores each key that it misses.
struct Cache {
    store: Store,
    policy: Policy,
    evictor: Evictor,
    rng: Rng,
}

impl Cache {
    fn new(policy: Policy) -> Cache {
        Cache { store: new_store(), policy, evictor: Evictor::default(), rng: Rng::new(4) }
    }

    /// Reads a key each second. Returns the number of misses.
    fn read(&mut self, keys: impl IntoIterator<Item = u64>) -> usize {
        let Cache { store, policy, evictor, rng } = self;
        let (is_lfu, is_lrfu) = (policy.is_lfu(), policy.is_lrfu());
        let is_missed = |key: &[u8; 8]| {
            let now = store.access().now.plus_ms(1000);
            store.set_access(Access {
                now,
                is_lfu,
                is_lrfu,
                lfu_decay_minutes: 0,
                ..Access::default()
            });
            store.begin_command(true);
            if store.touch(0, Place::of(key), key, Use::Read).is_some() {
                return false;
            }
            store.apply(0, &Effect::SetString { key, value: b"v", expiry: Expiry::Clear }).unwrap();
            if store.db(0).len() as u64 > KEYS {
                let victim = evictor.victim(store, *policy, 5, rng).unwrap();
                store.apply(0, &Effect::Delete { key: &victim.key }).unwrap();
            }
            true
        };
        keys.into_iter().map(u64::to_le_bytes).filter(is_missed).count()
    }

    /// Reads 600 keys from `first` on so many times, with a new key after each fourth. Returns the misses of the last time.
    fn work_on(&mut self, first: u64, times: u64) -> usize {
        let mut misses = 0;
        for time in 0..times {
            misses = 0;
            for key in (first..first + 600).step_by(4) {
                misses += self.read(key..key + 4);
                self.read([(time + 1) << 32 | key]);
            }
        }
        misses
    }
}

#[test]
fn lrfu_resists_a_scan_as_lfu_does_and_follows_a_change_as_lru_does() {
    let misses = |policy| {
        let mut cache = Cache::new(policy);
        cache.work_on(0, 10);
        cache.read(10_000..13_000);
        [cache.work_on(0, 1), cache.work_on(1_000, 10)]
    };
    let [lru, lfu, lrfu] =
        [Policy::AllkeysLru, Policy::AllkeysLfu, Policy::AllkeysLrfu].map(misses);
    assert!(lrfu[0] < lru[0] / 4, "after a scan: {lrfu:?}, LRU {lru:?}");
    assert!(lrfu[1] < lfu[1] / 2, "after a change: {lrfu:?}, LFU {lfu:?}");
}

#[test]
fn a_key_that_returns_soon_keeps_its_count() {
    let mut cache = Cache::new(Policy::AllkeysLrfu);
    cache.work_on(0, 5);
    let key = &599u64.to_le_bytes();
    let count = |store: &Store| store.access().frequency(store.db(0).get(key).unwrap().clock());
    let before = count(&cache.store);
    cache.store.apply(0, &Effect::Delete { key }).unwrap();
    assert_eq!(cache.read([599]), 1);
    assert!(before > 1 && count(&cache.store) == before + 1, "{before}");
}
