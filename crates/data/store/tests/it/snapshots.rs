//! An image shows the data as it was when it began, whatever happens meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use base::UnixMs;
use proptest::prelude::*;
use store::{
    Bounds, Entry, Part, Progress, Rng, SnapshotRunning, SnapshotSink, Store, StrandId, Thresholds,
    Value,
};
use wire::effect::{Effect, End, Expiry};
use wire::stream::StreamId;

use crate::model::{Model, Op, Plain, new_store, op};

/// Collects the image; the model refuses a key that comes twice.
struct Collector {
    image: Arc<Mutex<Model>>,
    bounds: Bounds,
    open: BTreeMap<StrandId, Opened>,
}

/// A value that comes in parts.
struct Opened {
    db: u16,
    key: Vec<u8>,
    expiry: Option<UnixMs>,
    plain: Plain,
    /// Elements, or bytes, that it had when it was opened.
    length: usize,
}

impl SnapshotSink for Collector {
    fn entry(&mut self, db: u16, entry: &Entry) {
        self.image.lock().unwrap().put(db, entry.key(), entry.expiry(), entry.value());
    }

    fn open(&mut self, strand: StrandId, db: u16, entry: &Entry) {
        let (plain, length) = match entry.value() {
            Value::Hash(hash) => (Plain::Hash(BTreeMap::new()), hash.len()),
            Value::Set(set) => (Plain::Set(BTreeSet::new()), set.len()),
            Value::Zset(zset) => (Plain::Zset(BTreeMap::new()), zset.len()),
            Value::String(string) => (Plain::String(vec![0; string.len()]), string.len()),
            other => panic!("{other:?} has no parts"),
        };
        let (key, expiry) = (entry.key().to_vec(), entry.expiry());
        self.open.insert(strand, Opened { db, key, expiry, plain, length });
    }

    fn part(&mut self, strand: StrandId, part: Part<'_>) {
        let opened = self.open.get_mut(&strand).expect("it is open");
        let is_new = match (&mut opened.plain, part) {
            (Plain::Hash(fields), Part::Field { field, value, deadline }) => {
                let content = (value.to_vec(), deadline.map(|at| at.0));
                fields.insert(field.to_vec(), content).is_none()
            }
            (Plain::Set(members), Part::Member(member)) => members.insert(member.to_vec()),
            (Plain::Zset(members), Part::Scored { member, score }) => {
                members.insert(member.to_vec(), score).is_none()
            }
            (Plain::String(text), Part::Piece { number, bytes }) => {
                let start = usize::try_from(number).unwrap() * self.bounds.piece_bytes;
                text[start..start + bytes.len()].copy_from_slice(bytes);
                opened.length -= bytes.len();
                true
            }
            (plain, part) => panic!("{part:?} is no part of {plain:?}"),
        };
        assert!(is_new, "each part comes once");
    }

    fn close(&mut self, strand: StrandId) {
        let Opened { db, key, expiry, plain, length } = self.open.remove(&strand).unwrap();
        match &plain {
            Plain::Hash(fields) => assert_eq!(fields.len(), length),
            Plain::Set(members) => assert_eq!(members.len(), length),
            Plain::Zset(members) => assert_eq!(members.len(), length),
            _ => assert_eq!(length, 0, "bytes that did not come"),
        }
        let mut image = self.image.lock().unwrap();
        let old = image.0[usize::from(db)].insert(key, (plain, expiry.map(|at| at.0)));
        assert!(old.is_none(), "a key comes once");
    }

    fn bounds(&self) -> Bounds {
        self.bounds
    }
}

/// Everything that can come in parts does.
const TINY: Bounds = Bounds { elements: 0, bytes: 0, piece_bytes: 3 };

fn collector(bounds: Bounds) -> (Box<Collector>, Arc<Mutex<Model>>) {
    let image = Arc::new(Mutex::new(Model::new()));
    let open = BTreeMap::new();
    (Box::new(Collector { image: Arc::clone(&image), bounds, open }), image)
}

fn begin_in(store: &mut Store, bounds: Bounds) -> Arc<Mutex<Model>> {
    let (sink, image) = collector(bounds);
    store.begin_snapshot(sink).expect("none is running");
    image
}

fn begin(store: &mut Store) -> Arc<Mutex<Model>> {
    begin_in(store, Bounds::default())
}

/// A store whose collections are tables from the first element on.
fn store_of_tables() -> Store {
    let mut store = new_store();
    store.set_thresholds(Thresholds {
        hash_max_listpack_entries: 0,
        set_max_intset_entries: 0,
        set_max_listpack_entries: 0,
        zset_max_listpack_entries: 0,
        ..store.thresholds()
    });
    store
}

fn finish(store: &mut Store) -> bool {
    loop {
        match store.walk(10) {
            Progress::Walking => {}
            Progress::Done(sink) => return sink.is_some(),
            Progress::Idle => panic!("no walk is running"),
        }
    }
}

/// Random effects may be refused; then they changed nothing, which is as good.
fn apply(store: &mut Store, op: &Op) {
    let _refused_or_not = store.apply(op.db, &op.effect());
}

/// What happens between two effects.
#[derive(Clone, Debug)]
enum Step {
    Apply(Op),
    Walk(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![4 => op().prop_map(Step::Apply), 1 => (1usize..6).prop_map(Step::Walk)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn an_image_is_the_state_at_its_beginning(
        before in prop::collection::vec(op(), 0..80),
        rounds in prop::collection::vec(prop::collection::vec(step(), 0..60), 1..4),
        aborted in any::<bool>(),
        in_parts in any::<bool>(),
    ) {
        let (mut store, bounds) =
            if in_parts { (store_of_tables(), TINY) } else { (new_store(), Bounds::default()) };
        for op in &before {
            apply(&mut store, op);
        }
        if aborted {
            // An image that was given up halfway must not disturb the next.
            begin_in(&mut store, bounds);
            store.walk(3);
            store.abort_snapshot();
            prop_assert!(!store.is_snapshot_running() || !finish(&mut store));
        }
        for steps in &rounds {
            let expect = Model::of(&store);
            let image = begin_in(&mut store, bounds);
            let mut is_walking = true;
            for step in steps {
                match step {
                    Step::Apply(op) => apply(&mut store, op),
                    Step::Walk(budget) => is_walking &= matches!(store.walk(*budget), Progress::Walking),
                }
            }
            prop_assert!(!is_walking || finish(&mut store));
            prop_assert!(!store.is_snapshot_running());
            prop_assert_eq!(&*image.lock().unwrap(), &expect);
        }
    }
}

fn set(store: &mut Store, db: u16, number: u32, value: &[u8]) {
    let key = number.to_le_bytes();
    store.apply(db, &Effect::SetString { key: &key, value, expiry: Expiry::Clear }).unwrap();
}

/// Many keys, so that tables grow and shrink under the walk, and a flush in the middle of a database.
#[test]
fn an_image_survives_resizes_and_a_flush_halfway() {
    let mut store = new_store();
    (0..20_000).for_each(|number| set(&mut store, 0, number, b"old"));
    (0..500).for_each(|number| set(&mut store, 1, number, b"other"));
    let expect = Model::of(&store);
    let image = begin(&mut store);
    for round in 0..20u32 {
        assert!(matches!(store.walk(300), Progress::Walking));
        (0..500).for_each(|n| set(&mut store, 0, n * 37 + round, b"new"));
        (0..1_000).for_each(|n| set(&mut store, 0, 20_000 + round * 1_000 + n, b"added"));
    }
    store.apply(0, &Effect::SwapDb { a: 0, b: 1 }).unwrap();
    store.apply(1, &Effect::FlushDb).unwrap();
    (0..3_000).for_each(|number| set(&mut store, 1, number, b"again"));
    store.apply(1, &Effect::FlushAll).unwrap();
    assert!(store.is_empty());
    assert!(finish(&mut store));
    assert!(*image.lock().unwrap() == expect, "the image differs from the state at its beginning");
}

#[test]
fn there_is_one_image_at_a_time() {
    let mut store = new_store();
    assert!(matches!(store.walk(1), Progress::Idle));
    begin(&mut store);
    let second = store.begin_snapshot(collector(TINY).0);
    assert_eq!(second, Err(SnapshotRunning));
    assert!(finish(&mut store));
}

#[test]
fn a_slice_ends_when_the_sink_is_full() {
    struct Full(usize);
    impl SnapshotSink for Full {
        fn entry(&mut self, _: u16, _: &Entry) {
            self.0 += 1;
        }
        fn open(&mut self, _: StrandId, _: u16, _: &Entry) {
            unreachable!("nothing is large");
        }
        fn part(&mut self, _: StrandId, _: Part<'_>) {
            unreachable!("nothing is large");
        }
        fn close(&mut self, _: StrandId) {
            unreachable!("nothing is large");
        }
        fn wants_pause(&self) -> bool {
            self.0 > 0
        }
    }
    let mut store = new_store();
    (0..100).for_each(|number| set(&mut store, 0, number, b""));
    store.begin_snapshot(Box::new(Full(0))).unwrap();
    assert!(matches!(store.walk(1_000), Progress::Walking));
    assert!(matches!(store.walk(1_000), Progress::Walking));
}

/// Elements of the large values below: tables that grow and shrink under the walk.
const ELEMENTS: u32 = 3_000;

fn element(number: u32) -> [u8; 4] {
    number.to_le_bytes()
}

/// One large value of each kind that comes in parts, in database 0.
fn store_of_large_values() -> Store {
    let mut store = new_store();
    for number in 0..ELEMENTS {
        let element = element(number);
        let score = f64::from(number % 17);
        let members = vec![element.as_slice()];
        store.apply(0, &Effect::HashSet { key: b"hash", pairs: vec![&element, b"old"] }).unwrap();
        store.apply(0, &Effect::SetAdd { key: b"set", members }).unwrap();
        let members = vec![(score, element.as_slice())];
        store.apply(0, &Effect::ZsetAdd { key: b"zset", members }).unwrap();
        if number % 5 == 0 {
            let fields = vec![(UnixMs(1_000 + u64::from(number)), element.as_slice())];
            store.apply(0, &Effect::HashExpire { key: b"hash", fields }).unwrap();
        }
    }
    let value: Vec<u8> = (0..50_000u32).map(|at| at.to_le_bytes()[0]).collect();
    let expiry = Expiry::At(UnixMs(77));
    store.apply(0, &Effect::SetString { key: b"string", value: &value, expiry }).unwrap();
    store
}

const LARGE: Bounds = Bounds { elements: 100, bytes: 10_000, piece_bytes: 1_000 };

/// Changes parts of all of them: of those there, of new ones, and back again.
fn change(store: &mut Store, rng: &mut Rng) {
    for _ in 0..40 {
        let element = element(u32::try_from(rng.below(2 * u64::from(ELEMENTS))).unwrap());
        let (member, members) = (element.as_slice(), vec![element.as_slice()]);
        let score = f64::from(u32::try_from(rng.below(9)).unwrap());
        let (hash, zset) = (b"hash".as_slice(), b"zset".as_slice());
        let effect = match rng.below(9) {
            0 => Effect::HashSet { key: hash, pairs: vec![member, b"new"] },
            1 => Effect::HashSetAndKeep { key: hash, pairs: vec![member, b"kept"] },
            2 => Effect::HashDelete { key: hash, fields: members },
            3 => Effect::HashExpire { key: hash, fields: vec![(UnixMs(9), member)] },
            4 => Effect::HashPersist { key: hash, fields: members },
            5 => Effect::SetAdd { key: b"set", members },
            6 => Effect::SetRemove { key: b"set", members },
            7 => Effect::ZsetAdd { key: zset, members: vec![(score, member)] },
            _ => Effect::ZsetRemove { key: zset, members },
        };
        store.apply(0, &effect).unwrap();
    }
    let offset = rng.below(60_000);
    store.apply(0, &Effect::SetRange { key: b"string", offset, value: &[b'x'; 1500] }).unwrap();
    store.apply(0, &Effect::Append { key: b"string", value: b"more" }).unwrap();
}

/// Whatever happens to large values as a whole, between changes of their parts and slices of the walk.
#[test]
fn large_values_are_exact_wherever_they_go() {
    let keys: [&[u8]; 4] = [b"hash", b"set", b"zset", b"string"];
    for (case, slices_before) in (0..8).flat_map(|case| [0, 1, 40].map(|slices| (case, slices))) {
        let (mut store, mut rng) = (store_of_large_values(), Rng::new(case));
        let expect = Model::of(&store);
        let image = begin_in(&mut store, LARGE);
        for _ in 0..slices_before {
            assert!(matches!(store.walk(20), Progress::Walking));
            change(&mut store, &mut rng);
        }
        let mut apply = |db, effect: Effect<'_>| {
            store.apply(db, &effect).unwrap();
        };
        for key in keys {
            match case {
                0 => apply(0, Effect::Delete { key }),
                1 => {
                    apply(0, Effect::Rename { from: key, to: b"elsewhere" });
                    apply(0, Effect::Rename { from: b"elsewhere", to: key });
                }
                2 => {
                    apply(0, Effect::Move { key, to_db: 1 });
                    apply(1, Effect::FlushDb);
                }
                3 => {
                    apply(0, Effect::Copy { from: key, to_db: 2, to: key });
                    apply(0, Effect::SetString { key, value: b"over", expiry: Expiry::Clear });
                    apply(0, Effect::Delete { key });
                    apply(2, Effect::Move { key, to_db: 0 });
                }
                4 => apply(0, Effect::ExpireAt { key, at: UnixMs(5) }),
                _ => {}
            }
        }
        match case {
            5 => apply(0, Effect::FlushDb),
            6 => apply(0, Effect::SwapDb { a: 0, b: 2 }),
            _ => {}
        }
        for _ in 0..5 {
            if case != 3 {
                change(&mut store, &mut rng);
            }
            assert!(matches!(store.walk(20), Progress::Walking), "{case} {slices_before}");
        }
        assert!(finish(&mut store));
        let image = image.lock().unwrap();
        assert!(*image == expect, "case {case}, {slices_before} slices");
    }
}

/// No step takes more than a bucket, or a piece, beyond its budget.
#[test]
fn a_slice_of_a_large_value_is_short() {
    #[derive(Clone, Default)]
    struct Counter(Arc<Mutex<usize>>);
    impl SnapshotSink for Counter {
        fn entry(&mut self, _: u16, _: &Entry) {}
        fn open(&mut self, _: StrandId, _: u16, _: &Entry) {}
        fn part(&mut self, _: StrandId, _: Part<'_>) {
            *self.0.lock().unwrap() += 1;
        }
        fn close(&mut self, _: StrandId) {}
        fn bounds(&self) -> Bounds {
            LARGE
        }
    }
    let mut store = store_of_large_values();
    let counter = Counter::default();
    store.begin_snapshot(Box::new(counter.clone())).unwrap();
    let (mut before, mut slices) = (0, 0);
    while matches!(store.walk(64), Progress::Walking) {
        let now = *counter.0.lock().unwrap();
        assert!(now - before < 64 + 32, "{} parts in one slice", now - before);
        (before, slices) = (now, slices + 1);
    }
    assert!(slices > 100, "{slices}");
}

/// Copies of lists and streams share their nodes, until one of them changes.
#[test]
fn a_copy_and_its_original_change_apart() {
    let mut store = new_store();
    let long = [b'l'; 300];
    for number in 0..2_000u64 {
        let values = vec![long.as_slice()];
        store.apply(0, &Effect::ListPush { key: b"list", end: End::Tail, values }).unwrap();
        let (id, pairs) = (StreamId::new(number + 1, 0), vec![b"f".as_slice(), &long]);
        store.apply(0, &Effect::StreamAdd { key: b"stream", id, pairs }).unwrap();
    }
    for (key, to) in [(b"list".as_slice(), b"list:copy".as_slice()), (b"stream", b"stream:copy")] {
        store.apply(0, &Effect::Copy { from: key, to_db: 0, to }).unwrap();
    }
    let digest =
        |store: &Store, key: &[u8]| store::digest::of_value(store.db(0).get(key).unwrap().value());
    let before = [b"list".as_slice(), b"stream"].map(|key| digest(&store, key));
    for index in (0..1_900u64).step_by(100) {
        let key = b"list:copy".as_slice();
        store.apply(0, &Effect::ListSet { key, index, value: b"new" }).unwrap();
        store.apply(0, &Effect::ListRemove { key, count: 1, value: b"new" }).unwrap();
        store.apply(0, &Effect::ListPop { key, end: End::Head, count: 1 }).unwrap();
        store.apply(0, &Effect::ListInsert { key, index, value: b"more" }).unwrap();
        let (key, ids) = (b"stream:copy".as_slice(), vec![StreamId::new(index + 7, 0)]);
        store.apply(0, &Effect::StreamDelete { key, ids }).unwrap();
        store.apply(0, &Effect::StreamTrim { key, count: 1 }).unwrap();
    }
    let id = StreamId::new(5_000, 0);
    store
        .apply(0, &Effect::StreamAdd { key: b"stream:copy", id, pairs: vec![b"f", b"v"] })
        .unwrap();
    assert_eq!([b"list".as_slice(), b"stream"].map(|key| digest(&store, key)), before);
    let copies = [b"list:copy".as_slice(), b"stream:copy"].map(|key| digest(&store, key));
    assert!(copies[0] != before[0] && copies[1] != before[1]);
}

#[test]
fn an_image_that_is_given_up_lets_large_values_go() {
    let mut store = store_of_large_values();
    let before = Model::of(&store);
    begin_in(&mut store, LARGE);
    (0..10).for_each(|_| assert!(matches!(store.walk(20), Progress::Walking)));
    for key in [b"set".as_slice(), b"hash", b"zset", b"string"] {
        // Whichever the walk has come to, or comes to by this.
        store.apply(0, &Effect::Delete { key }).unwrap();
    }
    assert!(store.bytes_kept_for_snapshot() > 100_000, "{}", store.bytes_kept_for_snapshot());
    store.abort_snapshot();
    assert_eq!(store.bytes_kept_for_snapshot(), 0);
    let fresh = store_of_large_values();
    assert_eq!(Model::of(&fresh), before);
    while store.is_snapshot_running() {
        store.walk(100);
    }
    let mut store = fresh;
    begin_in(&mut store, LARGE);
    (0..10).for_each(|_| assert!(matches!(store.walk(20), Progress::Walking)));
    store.abort_snapshot();
    assert!(!finish(&mut store), "there is no sink to give back");
    change(&mut store, &mut Rng::new(1));
    let expect = Model::of(&store);
    assert!(expect != before);
    let image = begin_in(&mut store, LARGE);
    change(&mut store, &mut Rng::new(2));
    assert!(finish(&mut store));
    assert!(*image.lock().unwrap() == expect);
}

/// A part of another set's scan makes a table change its order, but not while an image walks that table.
#[test]
fn a_large_value_is_exact_while_its_elements_crowd() {
    let mut store = store_of_large_values();
    let others: Vec<[u8; 4]> = (ELEMENTS..60_000).map(element).collect();
    let mut all = store::Set::new();
    others.iter().for_each(|member| _ = all.add(member, &store.thresholds()));
    let (mut part, mut cursor) = (Vec::new(), 0);
    while part.len() < 500 {
        cursor = all.scan(cursor, |member| part.push(member.to_vec()));
    }
    let expect = Model::of(&store);
    let image = begin_in(&mut store, LARGE);
    for member in &part {
        store.apply(0, &Effect::SetAdd { key: b"set", members: vec![member] }).unwrap();
        store.apply(0, &Effect::HashSet { key: b"hash", pairs: vec![member, b"new"] }).unwrap();
        store.apply(0, &Effect::ZsetAdd { key: b"zset", members: vec![(1.0, member)] }).unwrap();
        assert!(matches!(store.walk(5), Progress::Walking));
    }
    assert!(finish(&mut store));
    assert!(*image.lock().unwrap() == expect);
}
