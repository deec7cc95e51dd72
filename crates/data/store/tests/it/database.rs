//! Ways through a database: scan, random, samples, slots.

use std::collections::{BTreeMap, BTreeSet};

use base::{Slot, SlotSet, UnixMs};
use store::expire::Expirer;
use store::{Access, Db, Place, Rng, Store};
use wire::effect::{Effect, End, Expiry};

use crate::model::new_store;

fn set(store: &mut Store, key: &str, expiry: Expiry) {
    store.apply(0, &Effect::SetString { key: key.as_bytes(), value: b"v", expiry }).unwrap();
}

fn scan(db: &Db, mut each: impl FnMut(&str, u64)) {
    let mut cursor = 0;
    loop {
        let mut keys = Vec::new();
        cursor = db.scan(cursor, |entry| keys.push(entry.key().to_vec()));
        keys.iter().for_each(|key| each(std::str::from_utf8(key).unwrap(), cursor));
        if cursor == 0 {
            return;
        }
    }
}

#[test]
fn a_scan_names_every_key_once_with_cursors_that_fit_an_i64() {
    for keys in [0, 1, 2, 100, 30_000] {
        let mut store = new_store();
        (0..keys).for_each(|n| set(&mut store, &format!("key:{n}"), Expiry::Clear));
        let mut seen = BTreeSet::new();
        let mut last = 0;
        scan(store.db(0), |key, cursor| {
            assert!(seen.insert(key.to_owned()), "{key} came twice");
            assert!(cursor == 0 || (cursor >= last && cursor < 1 << 62));
            last = cursor;
        });
        assert_eq!(seen.len(), keys);
    }
}

#[test]
fn a_scan_sees_what_stays_while_other_keys_come_and_go() {
    let mut store = new_store();
    (0..2_000).for_each(|n| set(&mut store, &format!("stay:{n}"), Expiry::Clear));
    let (mut cursor, mut seen, mut round) = (0, Vec::new(), 0);
    loop {
        cursor = store.db(0).scan(cursor, |entry| seen.push(entry.key().to_vec()));
        if cursor == 0 {
            break;
        }
        round += 1;
        for n in 0..20 {
            // In one slot, so that its table grows, and is emptied again.
            set(&mut store, &format!("{{tag}}{}", round * 20 + n), Expiry::Clear);
            let gone = format!("{{tag}}{}", (round / 2) * 20 + n);
            store.apply(0, &Effect::Delete { key: gone.as_bytes() }).unwrap();
        }
    }
    seen.retain(|key| key.starts_with(b"stay"));
    assert_eq!(seen.len(), 2_000, "none twice");
    assert_eq!(seen.into_iter().collect::<BTreeSet<_>>().len(), 2_000, "each once");
}

#[test]
fn any_number_is_a_valid_cursor() {
    let mut store = new_store();
    (0..300).for_each(|n| set(&mut store, &format!("key:{n}"), Expiry::Clear));
    let mut rng = Rng::new(2);
    for _ in 0..2_000 {
        let cursor = rng.next_u64() >> rng.below(64);
        let next = store.db(0).scan(cursor, |_| {});
        assert!(next == 0 || next > cursor);
    }
}

#[test]
fn random_keys_are_even_over_crowded_and_lonely_slots() {
    let mut store = new_store();
    (0..50).for_each(|n| set(&mut store, &format!("{{tag}}{n}"), Expiry::Clear));
    (0..50).for_each(|n| set(&mut store, &format!("key:{n}"), Expiry::Clear));
    let mut rng = Rng::new(9);
    let crowded = (0..4_000)
        .filter(|_| store.db(0).random(&mut rng).unwrap().key().starts_with(b"{tag}"))
        .count();
    // Half of 4,000; the standard deviation is 32.
    assert!((1_840..=2_160).contains(&crowded), "{crowded}");
    assert!(store.db(1).random(&mut rng).is_none());
}

#[test]
fn slots_know_their_keys() {
    let mut store = new_store();
    (0..5).for_each(|n| set(&mut store, &format!("{{tag}}{n}"), Expiry::Clear));
    let slot = Slot::of(b"tag");
    assert_eq!(store.db(0).slot_len(slot), 5);
    assert_eq!(store.db(0).slot_iter(slot).count(), 5);
    assert_eq!(store.db(0).slot_len(Slot::of(b"other")), 0);
    let place = Place::of(b"{tag}1");
    store.db(0).prefetch_bucket(place);
    store.db(0).prefetch_entry(place);
    assert_eq!(store.db(0).get_at(place, b"{tag}1").unwrap().key(), b"{tag}1");
}

#[test]
fn some_slots_are_read_without_the_others() {
    let mut store = new_store();
    (0..3_000).for_each(|n| set(&mut store, &format!("key:{n}"), Expiry::Clear));
    let mut rng = Rng::new(3);
    for slots in ["", "0-16383", "100-5460", "0-63,65,8191-12000"] {
        let (slots, db): (SlotSet, &Db) = (slots.parse().unwrap(), store.db(0));
        let is_in = |entry: &store::Entry| slots.contains(Slot::of(entry.key()));
        let expect: BTreeSet<&[u8]> = db.iter().filter(|e| is_in(e)).map(|e| e.key()).collect();
        assert_eq!(db.len_in(&slots), expect.len());
        assert_eq!(db.iter_in(&slots).map(|entry| entry.key()).collect::<BTreeSet<_>>(), expect);
        let (mut cursor, mut seen) = (0, Vec::new());
        loop {
            cursor = db.scan_in(&slots, cursor, |entry| seen.push(entry.key().to_vec()));
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(seen.len(), expect.len(), "none twice");
        assert!(seen.iter().all(|key| expect.contains(key.as_slice())));
        for _ in 0..50 {
            assert_eq!(
                db.random_in(&slots, &mut rng).map(is_in),
                (!expect.is_empty()).then_some(true)
            );
            db.sample_in(&slots, &mut rng, 5, |entry| assert!(is_in(entry)));
        }
    }
}

#[test]
fn a_scan_can_end_before_a_slot() {
    let mut store = new_store();
    (0..3_000).for_each(|n| set(&mut store, &format!("key:{n}"), Expiry::Clear));
    let db = store.db(0);
    let slot = |number: u16| Slot::new(number).unwrap();
    for (from, end) in [(0, 5461), (100, 101), (100, 100), (5461, 16383)] {
        let (mut cursor, mut seen) = (slot(from).cursor(), BTreeSet::new());
        loop {
            cursor = db.scan_before(slot(end), cursor, |entry| {
                assert!(seen.insert(entry.key().to_vec()), "none twice");
            });
            if cursor == 0 {
                break;
            }
        }
        let expect = db.iter().map(|entry| entry.key().to_vec()).filter(|key| {
            let slot = Slot::of(key).get();
            (from..end).contains(&slot)
        });
        assert_eq!(seen, expect.collect::<BTreeSet<_>>(), "{from} to {end}");
    }
}

/// Times to live from a millisecond to days, which clients renew and remove meanwhile.
#[test]
fn due_keys_are_found_by_their_time_with_little_work() {
    let (mut store, mut expirer, mut rng) = (new_store(), Expirer::default(), Rng::new(7));
    let (mut deadlines, mut now, mut work) = (BTreeMap::new(), UnixMs(1 << 40), 0);
    for round in 0.. {
        store.set_access(Access { now, ..Access::default() });
        for _ in 0..if round < 200 { 50 } else { 0 } {
            let (key, bits) = (rng.below(5_000).to_string(), rng.below(28));
            let at = now.plus_ms(1 + rng.below(1 << bits));
            set(&mut store, &key, if bits == 0 { Expiry::Clear } else { Expiry::At(at) });
            _ = if bits == 0 { deadlines.remove(&key) } else { deadlines.insert(key, at) };
        }
        now = now.plus_ms(if round < 400 { 100 } else { 1 << rng.below(22) });
        loop {
            let mut due = Vec::new();
            let slice = expirer.keys(&mut store, 0, now, 64, &mut due);
            assert!(slice.examined + slice.sorted <= 2 * 64, "a slice is bounded: {slice:?}");
            work += slice.examined + slice.sorted;
            for key in due {
                assert!(deadlines.remove(str::from_utf8(&key).unwrap()).unwrap() <= now);
                store.apply(0, &Effect::Delete { key: &key }).unwrap();
            }
            if slice.due + slice.sorted == 0 {
                break;
            }
        }
        assert_eq!(store.db(0).volatile_len(), deadlines.len());
        match deadlines.values().min() {
            Some(first) => assert!(*first > now, "a due key was left in round {round}"),
            None if round >= 200 => break,
            None => {}
        }
    }
    assert!(work < 4 * 10_000, "{work} looks for 10,000 deadlines");
}

/// A scan goes on while its slots get their own tables, and while they share a table again.
#[test]
fn a_small_database_is_small_before_and_after_it_was_large() {
    let mut store = new_store();
    (0..1_000).for_each(|n| set(&mut store, &format!("stay:{n}"), Expiry::Clear));
    let (mut cursor, mut seen) = (0, BTreeSet::new());
    let mut scan = |store: &Store, end: u16| loop {
        cursor = store.db(0).scan(cursor, |entry| assert!(seen.insert(entry.key().to_vec())));
        if Slot::of_cursor(cursor).is_some_and(|slot| slot.get() >= end) || cursor == 0 {
            break;
        }
    };
    assert!(store.db(0).table_bytes() < 40_000, "{} bytes", store.db(0).table_bytes());
    scan(&store, 5_000);
    (0..50_000).for_each(|n| set(&mut store, &format!("{n}"), Expiry::Clear));
    scan(&store, 10_010);
    for n in 0..50_000 {
        store.apply(0, &Effect::Delete { key: format!("{n}").as_bytes() }).unwrap();
    }
    scan(&store, u16::MAX);
    assert_eq!(seen.iter().filter(|key| key.starts_with(b"stay")).count(), 1_000);
    assert!(store.db(0).table_bytes() < 60_000, "{} bytes", store.db(0).table_bytes());
}

#[test]
fn a_string_that_grows_keeps_little_spare_room() {
    let mut store = new_store();
    for (length, spare) in [(100_000, 15_000), (20 << 20, 1 << 20)] {
        for offset in [length, length + 1] {
            store.apply(0, &Effect::SetRange { key: b"k", offset, value: b"x" }).unwrap();
            store.apply(0, &Effect::Append { key: b"k", value: b"x" }).unwrap();
        }
        let bytes = store.db(0).memory_usage(b"k", 0).unwrap() as u64;
        assert!(bytes < length + spare + 200, "{bytes} bytes for {length}");
    }
}

#[test]
fn memory_usage_counts_the_value_and_the_index() {
    let mut store = new_store();
    set(&mut store, "k", Expiry::Clear);
    let plain = store.db(0).memory_usage(b"k", 5).unwrap();
    store.apply(0, &Effect::ExpireAt { key: b"k", at: UnixMs(1) }).unwrap();
    assert!(store.db(0).memory_usage(b"k", 5).unwrap() > plain);
    store.apply(0, &Effect::SetRange { key: b"k", offset: 10_000, value: b"x" }).unwrap();
    assert!(store.db(0).memory_usage(b"k", 5).unwrap() > 10_000);
    assert_eq!(store.db(0).memory_usage(b"none", 5), None);
    assert!(store.db(0).table_bytes() > 64);
}

/// MEMORY USAGE must not look at each of a million nodes.
#[test]
fn a_long_list_is_judged_by_some_of_its_nodes() {
    let mut store = new_store();
    let value = [b'v'; 100];
    for _ in 0..100 {
        let values = vec![value.as_slice(); 1_000];
        store.apply(0, &Effect::ListPush { key: b"long", end: End::Tail, values }).unwrap();
    }
    let [exact, about] = [0, 5].map(|samples| store.db(0).memory_usage(b"long", samples).unwrap());
    assert!(exact > 10_000_000 && about.abs_diff(exact) < exact / 20, "{about} for {exact}");
}

#[test]
fn an_entry_is_found_by_the_place_of_its_key() {
    let mut store = new_store();
    (0..1_000).for_each(|n| set(&mut store, &format!("key:{n}"), Expiry::Clear));
    let keys = |place| store.db(0).at_place(place).map(|entry| entry.key().to_vec());
    for key in [b"key:0".as_slice(), b"key:999"] {
        assert!(keys(Place::of(key)).any(|found| found == key));
    }
    assert_eq!(keys(Place::of(b"none")).count(), 0);
}

/// A hash with many due fields does not wait for a round through all other hashes.
#[test]
fn the_expirer_of_fields_takes_its_budget_in_each_slice() {
    let mut store = new_store();
    let fields: Vec<String> = (0..300).map(|n| format!("f{n}")).collect();
    let pairs = fields.iter().flat_map(|field| [field.as_bytes(), b"v"]).collect();
    store.apply(0, &Effect::HashSet { key: b"large", pairs }).unwrap();
    let timed = |at: u64| fields.iter().map(|field| (UnixMs(at), field.as_bytes())).collect();
    store.apply(0, &Effect::HashExpire { key: b"large", fields: timed(10) }).unwrap();
    for n in 0..500 {
        let (key, pairs) = (format!("h{n}"), vec![b"f".as_slice(), b"v"]);
        store.apply(0, &Effect::HashSet { key: key.as_bytes(), pairs }).unwrap();
        let fields = vec![(UnixMs(900), b"f".as_slice())];
        store.apply(0, &Effect::HashExpire { key: key.as_bytes(), fields }).unwrap();
    }
    let (mut expirer, mut taken) = (Expirer::default(), Vec::new());
    while store.db(0).get(b"large").is_some() {
        let mut due = Vec::new();
        let slice = expirer.fields(&mut store, 0, UnixMs(50), 64, &mut due);
        for hash in due {
            let fields = hash.fields.iter().map(|field| &**field).collect();
            store.apply(0, &Effect::HashDelete { key: &hash.key, fields }).unwrap();
        }
        taken.push(slice.due);
    }
    assert_eq!(taken, [64, 64, 64, 64, 44]);
    assert_eq!(store.db(0).volatile_hashes_len(), 500);
}
