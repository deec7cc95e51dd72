//! Defragmentation reaches every element, and changes nothing but addresses.

use std::collections::BTreeSet;

use proptest::prelude::*;
use store::defrag::{Mover, Pass, Tally};
use store::digest::{self, SlotDigests};
use store::{Body, Hash, List, Progress, Set, Store, Thresholds, Value, Zset};
use wire::effect::{Effect, End};
use wire::listpack::Element;
use wire::stream::StreamId;

use crate::model::{DATABASES, Model, new_store, op};

/// Whether the pass goes on.
fn advance(pass: &mut Pass, store: &mut Store, steps: usize) -> bool {
    pass.advance(store, &mut Mover::of_everything(&mut Tally::default()), steps)
}

/// Keys in the order of their tables, with their access clocks.
fn order(store: &Store) -> Vec<(Vec<u8>, u32)> {
    let entries = (0..DATABASES).flat_map(|db| store.db(db).iter());
    entries.map(|entry| (entry.key().to_vec(), entry.clock())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Two stores get the same effects. One of them is defragmented and walked for a snapshot in between.
    #[test]
    fn effects_and_snapshots_do_not_notice_it(
        before in prop::collection::vec(op(), 0..80),
        during in prop::collection::vec((op(), 0usize..12, 0usize..3), 0..80),
        is_compact: bool,
    ) {
        let (mut moved, mut still) = (new_store(), new_store());
        for store in [&mut moved, &mut still] {
            if !is_compact {
                store.set_thresholds(Thresholds {
                    list_max_listpack_size: 2,
                    hash_max_listpack_entries: 1,
                    set_max_listpack_entries: 1,
                    zset_max_listpack_entries: 1,
                    stream_node_max_entries: 2,
                    ..Thresholds::default()
                });
            }
            for op in &before {
                let _refused_or_not = store.apply(op.db, &op.effect());
            }
        }
        let (expect, adding) = (SlotDigests::of_store(&moved), moved.begin_digests().unwrap());
        let mut pass = Pass::default();
        for (op, steps, walked) in &during {
            let outcomes = [&mut moved, &mut still].map(|store| store.apply(op.db, &op.effect()).is_ok());
            prop_assert_eq!(outcomes[0], outcomes[1]);
            if !advance(&mut pass, &mut moved, *steps) {
                pass = Pass::default();
            }
            if *walked > 1 {
                moved.walk(1);
            }
        }
        prop_assert_eq!(Model::of(&moved), Model::of(&still));
        prop_assert_eq!(order(&moved), order(&still));
        while adding.work(1) || matches!(moved.walk(10), Progress::Walking) || adding.work(1) {}
        prop_assert_eq!(adding.into_digests(), expect);
    }
}

const ELEMENTS: u32 = 10_000;

/// One value of each type with [`ELEMENTS`] elements, and as many strings in one slot.
fn large_store() -> Store {
    let (mut store, limits) = (new_store(), Thresholds::default());
    let (mut hash, mut set, mut zset, mut list) =
        (Hash::new(), Set::new(), Zset::new(), List::new());
    for number in 0..ELEMENTS {
        let name = format!("{{tag}}:{number}").into_bytes();
        hash.set(&name, b"value", &limits);
        set.add(&name, &limits);
        zset.add(f64::from(number % 97), &name, &limits);
        list.push(End::Tail, &[&name], &limits);
        let id = StreamId { ms: u64::from(number / 500), seq: u64::from(number) + 1 };
        store
            .apply(1, &Effect::StreamAdd { key: b"stream", id, pairs: vec![b"f", &name] })
            .unwrap();
        store.load(2, &name, None, Body::Inline(b"value"), Some(number));
    }
    store.load(0, b"hash", None, Body::Hash(hash), None);
    store.load(0, b"set", None, Body::Set(set), None);
    store.load(0, b"zset", None, Body::Zset(zset), None);
    store.load(0, b"list", None, Body::List(list), None);
    store
}

/// Where each key and each element is.
fn addresses(store: &Store) -> Vec<usize> {
    let of = |element: Element<'_>| match element {
        Element::Bytes(bytes) => bytes.as_ptr().addr(),
        Element::Integer(_) => unreachable!("no element is a number"),
    };
    let mut all = Vec::new();
    for entry in (0..DATABASES).flat_map(|db| store.db(db).iter()) {
        all.push(entry.key().as_ptr().addr());
        match entry.value() {
            Value::String(_) | Value::Typed(_) => {}
            Value::List(list) => all.extend(list.iter().map(of)),
            Value::Hash(hash) => all.extend(hash.iter().map(|(field, _)| of(field))),
            Value::Set(set) => all.extend(set.iter().map(of)),
            Value::Zset(zset) => all.extend(zset.iter().map(|(_, member)| of(member))),
            Value::Stream(stream) => {
                let nodes = stream.share_nodes();
                all.extend(
                    nodes.iter().map(|(_, node)| node.as_listpack().as_bytes().as_ptr().addr()),
                );
            }
        }
    }
    all
}

#[test]
fn a_pass_moves_every_element_in_short_steps() {
    let mut store = large_store();
    let (data, before) = (digest::of_store(&store), addresses(&store));
    assert!(before.iter().collect::<BTreeSet<_>>().len() > 5 * ELEMENTS as usize);
    let (mut pass, mut tally) = (Pass::default(), Tally::default());
    loop {
        let hits = tally.hits;
        let goes_on = pass.advance(&mut store, &mut Mover::of_everything(&mut tally), 1);
        assert!(tally.hits - hits < 100, "one step has moved {} allocations", tally.hits - hits);
        if !goes_on {
            break;
        }
    }
    let stayed = before.iter().zip(addresses(&store)).filter(|(old, new)| *old == new).count();
    assert_eq!(stayed, 0);
    assert_eq!((tally.key_hits, tally.key_misses), (u64::from(ELEMENTS) + 5, 0));
    assert_eq!(digest::of_store(&store), data);
}

#[test]
fn a_pass_survives_that_its_value_is_replaced_by_another_type() {
    for steps in (1..6_000).step_by(1_499) {
        let (mut store, mut pass) = (large_store(), Pass::default());
        assert!(advance(&mut pass, &mut store, steps));
        for (from, to) in
            [("hash", "x"), ("set", "hash"), ("zset", "set"), ("list", "zset"), ("x", "list")]
        {
            store.apply(0, &Effect::Rename { from: from.as_bytes(), to: to.as_bytes() }).unwrap();
        }
        let data = digest::of_store(&store);
        assert!(!advance(&mut pass, &mut store, 1_000_000));
        assert_eq!(digest::of_store(&store), data);
    }
}

#[test]
fn a_pass_ends_although_a_list_grows_faster_than_it_is_walked() {
    let (mut store, mut pass) = (new_store(), Pass::default());
    store.set_thresholds(Thresholds { list_max_listpack_size: 1, ..Thresholds::default() });
    let push = Effect::ListPush { key: b"list", end: End::Tail, values: vec![b"a", b"b", b"c"] };
    let goes_on =
        (0..100).all(|_| store.apply(0, &push).is_ok() && advance(&mut pass, &mut store, 1));
    assert!(!goes_on);
}
