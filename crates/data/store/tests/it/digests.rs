//! Digests of slots are those of the instant at which they were begun, whatever happens meanwhile.

use base::{Slot, SlotSet};
use proptest::prelude::*;
use store::digest::{Adding, SlotDigests};
use store::{Progress, Store};
use wire::effect::{Effect, End, Expiry};

use crate::model::{Op, new_store, op};

/// What happens between two effects.
#[derive(Clone, Debug)]
enum Step {
    Apply(Op),
    Walk(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![4 => op().prop_map(Step::Apply), 1 => (1usize..6).prop_map(Step::Walk)]
}

/// Random effects may be refused; then they changed nothing, which is as good.
fn apply(store: &mut Store, op: &Op) {
    let _refused_or_not = store.apply(op.db, &op.effect());
}

fn finish(store: &mut Store, adding: Adding) -> SlotDigests {
    while adding.work(1) || matches!(store.walk(10), Progress::Walking) || adding.work(1) {}
    adding.into_digests()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn a_walk_of_some_slots_visits_only_those_and_hides_nothing_from_the_next_walk(
        before in prop::collection::vec(op(), 0..80),
        steps in prop::collection::vec(step(), 0..60),
        every in 2usize..5,
    ) {
        let (mut store, slots) = (new_store(), SlotSet::from_iter(Slot::range(0..Slot::COUNT).step_by(every)));
        before.iter().for_each(|op| apply(&mut store, op));
        let keys: usize = (0..store.databases()).map(|db| store.db(db).len_in(&slots)).sum();
        let undisturbed = store.begin_digests_of(&slots).unwrap();
        let expect = finish(&mut store, undisturbed);
        // After this walk, the parities of the slots differ during the disturbed walk and after it.
        let other = store.begin_digests_of(&SlotSet::part(0, 2)).unwrap();
        finish(&mut store, other);
        let adding = store.begin_digests_of(&slots).unwrap();
        for step in &steps {
            match step {
                Step::Apply(op) => apply(&mut store, op),
                Step::Walk(budget) => _ = store.walk(*budget),
            }
        }
        prop_assert_eq!(finish(&mut store, adding.clone()), expect);
        prop_assert_eq!(adding.keys(), keys as u64);
        let whole = store.begin_digests().unwrap();
        prop_assert_eq!(finish(&mut store, whole), SlotDigests::of_store(&store));
    }

    /// Of two stores with the same history, the one walks early, the other late and in other slices.
    #[test]
    fn walks_that_begin_at_the_same_op_agree(
        before in prop::collection::vec(op(), 0..80),
        steps in prop::collection::vec(step(), 0..60),
    ) {
        let (mut one, mut other) = (new_store(), new_store());
        for op in &before {
            apply(&mut one, op);
            apply(&mut other, op);
        }
        let expect = SlotDigests::of_store(&one);
        let (early, late) = (one.begin_digests().unwrap(), other.begin_digests().unwrap());
        for step in &steps {
            match step {
                Step::Apply(op) => {
                    apply(&mut one, op);
                    apply(&mut other, op);
                }
                Step::Walk(budget) => {
                    one.walk(*budget);
                }
            }
        }
        let (early, late) = (finish(&mut one, early), finish(&mut other, late));
        prop_assert_eq!(&early, &expect);
        prop_assert_eq!(&late, &expect);
        prop_assert_eq!(SlotDigests::of_store(&one), SlotDigests::of_store(&other));
        prop_assert_eq!(SlotDigests::decode(&expect.encode()), Some(expect));
    }
}

#[test]
fn a_difference_is_found_in_its_slot() {
    let (mut one, mut other) = (new_store(), new_store());
    for number in 0..1_000u32 {
        let key = number.to_le_bytes();
        for store in [&mut one, &mut other] {
            let set = Effect::SetString { key: &key, value: b"value", expiry: Expiry::Clear };
            store.apply(1, &set).unwrap();
        }
    }
    let key = 7u32.to_le_bytes();
    let wrong = Effect::SetString { key: &key, value: b"valud", expiry: Expiry::Clear };
    other.apply(1, &wrong).unwrap();
    let found = SlotDigests::of_store(&one).differences(&SlotDigests::of_store(&other));
    assert_eq!((found.slots, found.libraries), (vec![base::Slot::of(&key)], false));

    // The same key and value in another database is another thing.
    let (mut one, mut other) = (new_store(), new_store());
    let set = Effect::SetString { key: b"k", value: b"v", expiry: Expiry::Clear };
    one.apply(0, &set).unwrap();
    other.apply(1, &set).unwrap();
    other.apply(0, &Effect::FunctionLoad { name: b"lib", code: b"code" }).unwrap();
    let found = SlotDigests::of_store(&one).differences(&SlotDigests::of_store(&other));
    assert_eq!((found.slots, found.libraries), (vec![base::Slot::of(b"k")], true));
}

/// Large values of all types: they come in parts, or node by node, and must come to what they come to at once.
#[test]
fn large_values_are_digested_in_parts() {
    let mut store = new_store();
    let texts: Vec<Vec<u8>> = (0..5_000u32).map(|n| format!("text-{n:032}").into_bytes()).collect();
    let texts: Vec<&[u8]> = texts.iter().map(Vec::as_slice).collect();
    let string = vec![b'x'; 3 << 20];
    let pairs: Vec<&[u8]> = texts.iter().flat_map(|text| [*text, *text]).collect();
    let apply = |store: &mut Store, effect: Effect<'_>| {
        store.apply(0, &effect).unwrap();
    };
    apply(&mut store, Effect::SetString { key: b"s", value: &string, expiry: Expiry::Clear });
    apply(&mut store, Effect::ListPush { key: b"l", end: End::Tail, values: texts.clone() });
    apply(&mut store, Effect::HashSet { key: b"h", pairs });
    let fields = vec![(base::UnixMs(4_000_000_000_000), texts[7])];
    apply(&mut store, Effect::HashExpire { key: b"h", fields });
    apply(&mut store, Effect::SetAdd { key: b"e", members: texts.clone() });
    let members = (0..).map(f64::from).zip(texts.iter().copied()).collect();
    apply(&mut store, Effect::ZsetAdd { key: b"z", members });
    for ms in 1..3_000 {
        let id = wire::stream::StreamId { ms, seq: 0 };
        let pairs = vec![texts[1], texts[ms as usize]];
        apply(&mut store, Effect::StreamAdd { key: b"x", id, pairs });
    }
    let expect = SlotDigests::of_store(&store);
    let adding = store.begin_digests().unwrap();
    for (round, text) in texts.iter().enumerate().take(1_000) {
        store.walk(3);
        adding.work(1);
        apply(
            &mut store,
            Effect::SetRange { key: b"s", offset: round as u64 * 2_999, value: b"y" },
        );
        apply(&mut store, Effect::ListPop { key: b"l", end: End::Head, count: 1 });
        apply(&mut store, Effect::ListSet { key: b"l", index: 1_000, value: b"set" });
        apply(&mut store, Effect::HashDelete { key: b"h", fields: vec![text] });
        apply(&mut store, Effect::SetRemove { key: b"e", members: vec![text] });
        apply(&mut store, Effect::ZsetAdd { key: b"z", members: vec![(-1.0, text)] });
    }
    apply(&mut store, Effect::Delete { key: b"l" });
    apply(&mut store, Effect::Delete { key: b"x" });
    assert_eq!(finish(&mut store, adding), expect);
    assert_ne!(SlotDigests::of_store(&store), expect);
}

#[test]
fn a_walk_keeps_its_grouping_and_no_stored_key_gets_another_slot() {
    let large = vec![7; 2 << 20];
    let set = Effect::SetString { key: b"q:1", value: &large, expiry: Expiry::At(base::UnixMs(5)) };
    let [group, spread] = [b"q:*".as_slice(), b""].map(|text| Effect::SetGrouping { text });
    for removal in [Effect::FlushAll, Effect::Delete { key: b"q:1" }] {
        let mut store = new_store();
        store.apply(0, &group).unwrap();
        store.apply(0, &set).unwrap();
        assert_eq!(store.db(0).slot_len(base::Slot::of(b"q:")), 1);
        assert_eq!(store.apply(0, &spread), Err(store::ApplyError::BadGrouping));
        let (expect, adding) = (SlotDigests::of_store(&store), store.begin_digests().unwrap());
        for effect in [&removal, &spread, &set] {
            store.apply(0, effect).unwrap();
        }
        assert_eq!(finish(&mut store, adding), expect);
        assert_eq!(store.db(0).slot_len(base::Slot::of(b"q:1")), 1);
    }
}
