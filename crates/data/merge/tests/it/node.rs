//! A master without clients and disks: a store, a log and a `Shard`.

use std::collections::BTreeMap;

use base::UnixMs;
use merge::{
    Batch, Batcher, Cause, Conflict, Flush, Hold, Host, KeyFilter, Member, Note, Refusal, Region,
    Shard, Stamp, Via,
};
use store::{Entry, Graveyard, Rng, Store, Typed, Value};
use wire::effect::{Claim, Effect, End, Expiry};
use wire::listpack::Element;
use wire::stream::StreamId;

pub(crate) const DATABASES: u16 = 2;
/// So short that the examples and simulations have both patches and whole values (bytes).
const PATCHED_MIN: usize = 2;

#[derive(Clone, Debug)]
pub(crate) enum Record {
    Effect(u16, Vec<u8>),
    Note(Vec<u8>),
}

#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) store: Store,
    pub(crate) log: Vec<Record>,
    /// The key and the lost value of each.
    pub(crate) conflicts: Vec<(String, String)>,
    /// That of the newest change or flush in the log.
    pub(crate) stamp: Option<Stamp>,
}

impl Host for Data {
    fn store(&self) -> &Store {
        &self.store
    }

    fn apply(&mut self, db: u16, effect: &Effect<'_>) {
        self.store.apply(db, effect).unwrap_or_else(|error| panic!("{effect:?}: {error}"));
        self.log.push(Record::Effect(db, encoded(effect)));
    }

    fn note(&mut self, note: &Note<'_>) {
        match note {
            Note::Change(change) => self.stamp = Some(change.stamp),
            Note::Flush(flush) => self.stamp = Some(flush.stamp),
            _ => {}
        }
        let mut bytes = Vec::new();
        note.encode(&mut bytes);
        self.log.push(Record::Note(bytes));
    }

    fn report(&mut self, conflict: &Conflict<'_>) {
        self.conflicts.push((text(conflict.key), text(conflict.lost)));
    }
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) member: Member,
    pub(crate) shard: Shard,
    pub(crate) data: Data,
    pub(crate) now: UnixMs,
}

impl Node {
    pub(crate) fn new(member: Member, filter: &KeyFilter) -> Node {
        let data =
            Data { store: empty_store(), log: Vec::new(), conflicts: Vec::new(), stamp: None };
        let mut shard = Shard::new(member, filter.clone());
        shard.patched_min = PATCHED_MIN;
        Node { member, shard, data, now: UnixMs(0) }
    }

    pub(crate) fn entry(&self, db: u16, key: &str) -> Option<&Entry> {
        self.data.store.db(db).get(key.as_bytes())
    }

    pub(crate) fn write(
        &mut self,
        db: u16,
        effect: &Effect<'_>,
        cause: Cause,
    ) -> Result<(), Refusal> {
        self.shard.write(&mut self.data, db, effect, cause, self.now)?;
        self.data.apply(db, effect);
        Ok(())
    }

    /// Writes encoded effects, as a client.
    pub(crate) fn write_all(&mut self, db: u16, effects: &[Vec<u8>]) -> Result<(), Refusal> {
        effects
            .iter()
            .try_for_each(|bytes| self.write(db, &Effect::decode(bytes).unwrap(), Cause::Client))
    }

    pub(crate) fn mark(&mut self) {
        self.shard.mark(&mut self.data, self.now);
    }

    pub(crate) fn receive(&mut self, batch: &[u8], via: Via) -> Result<usize, Hold> {
        self.shard.receive(&mut self.data, Batch::decode(batch).unwrap(), via, self.now)
    }

    /// The flushes in the log from this record on.
    pub(crate) fn flushes_from(&self, first: usize) -> Vec<Flush> {
        let flushes = self.data.log[first..].iter().filter_map(|record| {
            let Record::Note(bytes) = record else { return None };
            if let Note::Flush(flush) = Note::decode(bytes).unwrap() { Some(flush) } else { None }
        });
        flushes.collect()
    }

    /// All batches of a region in the log.
    pub(crate) fn batches(&self, origin: Region) -> Vec<Vec<u8>> {
        let mut batcher = Batcher::new(origin);
        let batches = self.data.log.iter().filter_map(|record| match record {
            Record::Note(bytes) => batcher.push(bytes).unwrap(),
            Record::Effect(..) => None,
        });
        batches.map(|(bytes, _)| bytes).collect()
    }
}

pub(crate) fn member(region: usize, timeline: u64) -> Member {
    Member { region: Region::new(region.try_into().unwrap()).unwrap(), timeline }
}

pub(crate) fn empty_store() -> Store {
    Store::new(DATABASES, Graveyard::immediate(), Rng::new(1))
}

/// The data that the effects of a log make.
pub(crate) fn data_of(log: &[Record]) -> Store {
    let mut store = empty_store();
    for record in log {
        if let Record::Effect(db, bytes) = record {
            store.apply(*db, &Effect::decode(bytes).unwrap()).unwrap();
        }
    }
    store
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn word(element: Element<'_>) -> String {
    text(&element.to_vec())
}

fn encoded(effect: &Effect<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    effect.encode(&mut bytes);
    bytes
}

/// What PFCOUNT answers. `None`: the value is no HyperLogLog.
pub(crate) fn count_of(entry: &Entry) -> Option<u64> {
    let Value::String(string) = entry.value() else { return None };
    wire::hyperloglog::count(string.text(&mut itoa::Buffer::new())).ok()
}

/// The elements of a list; none of any other value.
pub(crate) fn list_of(entry: Option<&Entry>) -> Vec<String> {
    let Some(Value::List(list)) = entry.map(Entry::value) else { return Vec::new() };
    list.iter().map(word).collect()
}

/// The elements of any value but a list, by name. Of an entry of a stream it has the first value.
pub(crate) fn elements_of(entry: Option<&Entry>) -> BTreeMap<String, String> {
    match entry.map(Entry::value) {
        None | Some(Value::List(_) | Value::Typed(Typed::Bloom(_))) => BTreeMap::new(),
        Some(Value::String(string)) => {
            [(String::new(), text(string.text(&mut itoa::Buffer::new())))].into()
        }
        Some(Value::Typed(Typed::Json(document))) => {
            [(String::new(), text(&document.text()))].into()
        }
        Some(Value::Hash(hash)) => {
            hash.iter().map(|(field, value)| (word(field), word(value))).collect()
        }
        Some(Value::Set(set)) => set.iter().map(|member| (word(member), String::new())).collect(),
        Some(Value::Zset(zset)) => {
            zset.iter().map(|(score, member)| (word(member), score.to_string())).collect()
        }
        Some(Value::Stream(stream)) => {
            let entries = stream.range(StreamId::MIN, StreamId::MAX);
            entries
                .map(|entry| (entry.id.to_string(), word(entry.pairs().next().unwrap().1)))
                .collect()
        }
    }
}

/// The encoded effects that build an entry under a missing key.
pub(crate) fn unfold(entry: &Entry, key: &[u8]) -> Vec<Vec<u8>> {
    let mut effects = Vec::new();
    let mut add = |effect: Effect<'_>| effects.push(encoded(&effect));
    match entry.value() {
        Value::String(string) => {
            add(Effect::SetString {
                key,
                value: string.text(&mut itoa::Buffer::new()),
                expiry: Expiry::Clear,
            });
        }
        Value::Typed(typed) => {
            add(Effect::Typed { key, kind: typed.data_type(), edit: &typed.to_edit() })
        }
        Value::List(list) => {
            let values: Vec<Vec<u8>> = list.iter().map(|element| element.to_vec()).collect();
            add(Effect::ListPush {
                key,
                end: End::Tail,
                values: values.iter().map(Vec::as_slice).collect(),
            });
        }
        Value::Hash(hash) => {
            hash.iter().for_each(|(field, value)| {
                add(Effect::HashSet { key, pairs: vec![&field.to_vec(), &value.to_vec()] })
            });
            add(Effect::HashExpire { key, fields: hash.iter_deadlines().collect() });
        }
        Value::Set(set) => set
            .iter()
            .for_each(|member| add(Effect::SetAdd { key, members: vec![&member.to_vec()] })),
        Value::Zset(zset) => {
            zset.iter().for_each(|(score, member)| {
                add(Effect::ZsetAdd { key, members: vec![(score, &member.to_vec())] })
            });
        }
        Value::Stream(stream) => {
            for (first, node) in stream.nodes() {
                add(Effect::StreamAddNode { key, first, listpack: node.as_listpack().as_bytes() });
            }
            let (last_id, max_deleted) = (stream.last_id(), stream.max_deleted());
            add(Effect::StreamSet {
                key,
                last_id,
                max_deleted,
                entries_added: stream.entries_added(),
            });
            for (group, about) in stream.groups() {
                let (last_id, entries_read) = (about.last_id, about.entries_read);
                add(Effect::StreamSetGroup { key, group, last_id, entries_read });
                for (id, pending) in about.pending() {
                    let (consumer, at) = (about.owner(pending).name(), pending.at);
                    let claims = vec![Claim { id, at, count: pending.count }];
                    add(Effect::StreamSetConsumer { key, group, consumer, seen: at, active: None });
                    add(Effect::StreamClaim { key, group, consumer, claims });
                }
            }
        }
    }
    entry.expiry().into_iter().for_each(|at| add(Effect::ExpireAt { key, at }));
    effects
}
