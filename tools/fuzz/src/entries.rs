//! Compares the store's slabs, tables and entries with plain maps. Each four bytes of the input are one step.
//!
//! Lengths lie around the bounds at which an entry changes its layout.

use std::collections::BTreeMap;

use base::UnixMs;
use base::buffer::{SHARED_BYTES_MIN, Shared};
use store::defrag::{Mover, Pass, Tally};
use store::{Entry, Graveyard, Kind, Rng, Store, Thresholds, Value};
use wire::effect::{Effect, Expiry};

const KEY_PADDINGS: [usize; 8] = [0, 1, 2, 3, 10, 250, 251, 2100];
const STRING_LENGTHS: [usize; 8] = [0, 16, 60, 240, 1000, 2020, 4080, SHARED_BYTES_MIN - 16];
const DEADLINE: UnixMs = UnixMs(1 << 40);

/// A string is one element without a name.
#[derive(Clone, PartialEq, Debug)]
struct Plain {
    kind: Kind,
    expiry: Option<UnixMs>,
    elements: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Plain {
    fn of(entry: &Entry) -> Plain {
        let elements = match entry.value() {
            Value::String(it) => [(Vec::new(), it.text(&mut Default::default()).to_vec())].into(),
            Value::Hash(it) => {
                it.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect()
            }
            Value::Set(it) => it.iter().map(|name| (name.to_vec(), Vec::new())).collect(),
            Value::Zset(it) => {
                it.iter().map(|(score, name)| (name.to_vec(), vec![score as u8])).collect()
            }
            Value::List(_) | Value::Stream(_) | Value::Typed(_) => {
                unreachable!("no step makes these types")
            }
        };
        Plain { kind: entry.kind(), expiry: entry.expiry(), elements }
    }
}

struct Both {
    store: Store,
    model: BTreeMap<Vec<u8>, Plain>,
    /// Buffers that the store may share, each with the byte that it must keep.
    offered: Vec<(Shared, u8)>,
}

/// All keys are in one table. Four of them get half of the steps.
fn key_of(number: u8) -> Vec<u8> {
    let number = if number < 128 { number % 4 } else { number };
    format!("{{t}}{number:02x}{}", "k".repeat(KEY_PADDINGS[usize::from(number % 8)])).into_bytes()
}

pub(super) fn run(data: &[u8]) {
    let mut store = Store::new(1, Graveyard::immediate(), Rng::new(1));
    let limits = Thresholds::default();
    store.set_thresholds(Thresholds {
        set_max_listpack_entries: 6,
        zset_max_listpack_entries: 6,
        ..limits
    });
    let mut both = Both { store, model: BTreeMap::new(), offered: Vec::new() };
    for &[step, key, a, b] in data.as_chunks().0 {
        let key = &key_of(key);
        both.step(step, key, a, b);
        assert_eq!(both.store.db(0).get(key).map(Plain::of).as_ref(), both.model.get(key));
    }
    let all = both.store.db(0).iter().map(|entry| (entry.key().to_vec(), Plain::of(entry)));
    assert_eq!(all.collect::<BTreeMap<_, _>>(), both.model);
    assert!(both.offered.iter().all(|(bytes, byte)| **bytes == vec![*byte; bytes.len()]));
}

impl Both {
    fn apply(&mut self, effect: &Effect<'_>) {
        self.store.apply(0, effect).expect("the effect fits the model");
    }

    fn step(&mut self, step: u8, key: &[u8], a: u8, b: u8) {
        let to = &key_of(a);
        let is_vacant = !self.model.contains_key(to);
        match (step % 32, self.model.get_mut(key)) {
            (0, _) | (1..8, None) => self.set_string(key, a, b),
            (1, Some(_)) => {
                self.model.remove(key);
                self.apply(&Effect::Delete { key });
            }
            (2, Some(plain)) => {
                plain.expiry = Some(DEADLINE);
                self.apply(&Effect::ExpireAt { key, at: DEADLINE });
            }
            (3, Some(plain)) => {
                plain.expiry = None;
                self.apply(&Effect::Persist { key });
            }
            (4, Some(plain)) if to != key => {
                let plain = plain.clone();
                self.model.remove(key);
                self.model.insert(to.clone(), plain);
                self.apply(&Effect::Rename { from: key, to });
            }
            (5, Some(plain)) if is_vacant => {
                let plain = plain.clone();
                self.model.insert(to.clone(), plain);
                self.apply(&Effect::Copy { from: key, to, to_db: 0 });
            }
            (6, _) => {
                let mut tally = Tally::default();
                Pass::default().advance(
                    &mut self.store,
                    &mut Mover::of_everything(&mut tally),
                    a.into(),
                );
            }
            _ => self.edit(step, key, a, b),
        }
    }

    fn set_string(&mut self, key: &[u8], length: u8, byte: u8) {
        let length = STRING_LENGTHS[usize::from(length % 8)] + usize::from(length / 8);
        let value = Shared::new(vec![byte; length]);
        self.store.offer(Some(value.clone()));
        self.apply(&Effect::SetString { key, value: &value, expiry: Expiry::Clear });
        self.store.offer(None);
        let stored = self.store.db(0).get(key).and_then(Entry::shared_string).map(|it| it.as_ptr());
        assert_eq!(stored, (length >= SHARED_BYTES_MIN).then_some(value.as_ptr()));
        let elements = [(Vec::new(), value.to_vec())].into();
        self.model.insert(key.to_vec(), Plain { kind: Kind::String, expiry: None, elements });
        if byte.is_multiple_of(2) {
            self.offered.push((value, byte));
        }
    }

    /// Adds, changes or removes an element.
    fn edit(&mut self, step: u8, key: &[u8], a: u8, b: u8) {
        let kind = [Kind::Hash, Kind::Set, Kind::Zset][usize::from(b % 3)];
        let empty = Plain { kind, expiry: None, elements: BTreeMap::new() };
        let Plain { kind, elements, .. } = self.model.entry(key.to_vec()).or_insert(empty);
        let name = &vec![b'1'; 1 + usize::from(a % 8).pow(2)][..];
        let value = &vec![a; usize::from(b % 24) * 3][..];
        let (effect, element) = match (*kind, step / 32) {
            (Kind::String, _) => {
                elements.values_mut().for_each(|text| text.extend(value));
                return self.apply(&Effect::Append { key, value });
            }
            (Kind::Hash, 0) => {
                (Effect::HashExpire { key, fields: vec![(DEADLINE, name)] }, elements.remove(name))
            }
            (Kind::Hash, 1 | 2) => (Effect::HashDelete { key, fields: vec![name] }, None),
            (Kind::Hash, _) => {
                (Effect::HashSet { key, pairs: vec![name, value] }, Some(value.to_vec()))
            }
            (Kind::Set, 0 | 1) => (Effect::SetRemove { key, members: vec![name] }, None),
            (Kind::Set, _) => (Effect::SetAdd { key, members: vec![name] }, Some(Vec::new())),
            (_, 0 | 1) => (Effect::ZsetRemove { key, members: vec![name] }, None),
            _ => (Effect::ZsetAdd { key, members: vec![(b.into(), name)] }, Some(vec![b])),
        };
        elements.remove(name);
        elements.extend(element.map(|value| (name.to_vec(), value)));
        if elements.is_empty() {
            self.model.remove(key);
        }
        self.apply(&effect);
    }
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let mut rng = Rng::new(1);
    (1..=16).map(|size| (0..size * 80).map(|_| rng.next_u64() as u8).collect()).collect()
}
