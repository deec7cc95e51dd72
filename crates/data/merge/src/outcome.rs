//! The outcome of a merge: what must happen to a value, and the ordinary effects that do it.

mod group;

use std::collections::BTreeSet;

use base::UnixMs;
use store::{Entry, Kind, Value};
use wire::data_type::DataType;
use wire::effect::{Effect, End, Expiry};
use wire::listpack::TextBuffer;
use wire::stream::StreamId;

use crate::change::{Bytes, Element, TEXT};
use crate::host::{Conflict, Host};
use crate::patch::Patch;
use crate::plain;
use crate::sketch::{self, Rank};
pub(crate) use group::GroupStep;

#[derive(Debug)]
pub(crate) struct Outcome<'c> {
    pub(crate) steps: Vec<Step<'c>>,
    /// The deadline of the key afterwards, if the key exists then.
    pub(crate) deadline: Option<UnixMs>,
    /// The time of the write.
    pub(crate) at: UnixMs,
}

#[derive(Debug)]
pub(crate) enum Step<'c> {
    /// Removes all elements but those with these names.
    KeepOnly(BTreeSet<Box<[u8]>>),
    Put {
        element: Element<'c>,
        value: Bytes<'c>,
    },
    Remove(Element<'c>),
    FieldDeadline {
        field: Bytes<'c>,
        at: Option<UnixMs>,
    },
    List(ListStep<'c>),
    /// Changes the consumer group with this name.
    Group(Bytes<'c>, GroupStep),
    /// Raises registers of a HyperLogLog.
    Raise(&'c [Rank]),
    /// This write has lost against a later one.
    Lost {
        element: &'c Element<'c>,
        value: &'c [u8],
    },
    Patch(&'c Patch<'c>),
    /// This patch has lost against a later write.
    LostPatch(&'c Patch<'c>),
    /// This patch wins, but the store lacks its base.
    Missed(&'c Patch<'c>),
}

#[derive(Debug)]
pub(crate) enum ListStep<'c> {
    Insert { index: u64, values: Vec<&'c [u8]> },
    Remove { index: u64, count: u64 },
    Set { index: u64, value: &'c [u8] },
}

impl Outcome<'_> {
    /// The element whose patch could not be applied.
    pub(crate) fn missed(&self) -> Option<Element<'static>> {
        if let Step::Missed(patch) = self.steps.last()? { Some(patch.element()) } else { None }
    }

    pub(crate) fn carry_out(self, host: &mut dyn Host, db: u16, key: &[u8]) {
        let mut target = Target { host, db, key, at: self.at };
        // The effect that sets a string also sets its deadline.
        let ends_with_text =
            matches!(self.steps.last(), Some(Step::Put { element, .. }) if *element == TEXT);
        for step in self.steps {
            match step {
                Step::KeepOnly(names) => target.keep_only(&names),
                Step::Put { element, value } => target.put(&element, &value, self.deadline),
                Step::Remove(element) if plain::contains(target.value(), &element) => {
                    target.remove(element.kind, vec![&element.name]);
                }
                Step::Remove(_) => {}
                Step::FieldDeadline { field, at } => target.expire_field(&field, at),
                Step::List(ListStep::Insert { index, values }) => target.insert(index, values),
                Step::List(ListStep::Remove { index, count }) => target.pull(index, count),
                Step::List(ListStep::Set { index, value }) => {
                    target.apply(&Effect::ListSet { key, index, value });
                }
                Step::Group(group, step) => target.change_group(&group, step),
                Step::Raise(ranks) => target.raise(ranks),
                Step::Lost { element, value } => target.report(element, value),
                Step::Patch(patch) => target.patch(patch),
                Step::LostPatch(patch) => target.report_patch(patch),
                Step::Missed(_) => {}
            }
        }
        if !ends_with_text && target.entry().is_some_and(|entry| entry.expiry() != self.deadline) {
            target.apply(
                &self.deadline.map_or(Effect::Persist { key }, |at| Effect::ExpireAt { key, at }),
            );
        }
    }
}

/// Elements that one effect names at most.
const NAMES_PER_EFFECT: usize = 1024;
/// A HyperLogLog is compared and written in pieces of this size (bytes).
const PIECE_BYTES: usize = 32;

/// A key and the means to change it.
struct Target<'t> {
    host: &'t mut dyn Host,
    db: u16,
    key: &'t [u8],
    at: UnixMs,
}

impl Target<'_> {
    fn entry(&self) -> Option<&Entry> {
        self.host.store().db(self.db).get(self.key)
    }

    fn value(&self) -> Option<Value<'_>> {
        self.entry().map(Entry::value)
    }

    fn apply(&mut self, effect: &Effect<'_>) {
        self.host.apply(self.db, effect);
    }

    fn report(&mut self, element: &Element<'_>, lost: &[u8]) {
        if plain::get(self.value(), element).is_none_or(|winner| winner != lost) {
            let (db, key, Element { kind, name }) = (self.db, self.key, element);
            self.host.report(&Conflict { db, key, kind: *kind, element: name, lost });
        }
    }

    fn report_patch(&mut self, patch: &Patch<'_>) {
        let (db, key, kind) = (self.db, self.key, patch.element().kind);
        let lost = if let Patch::Range { bytes, .. } = patch { &bytes[..] } else { &[] };
        self.host.report(&Conflict { db, key, kind, element: &[], lost });
    }

    fn patch(&mut self, patch: &Patch<'_>) {
        let key = self.key;
        self.apply(&match patch {
            Patch::Range { offset, bytes } => {
                Effect::SetRange { key, offset: *offset, value: bytes }
            }
            Patch::Document(edit) => Effect::Typed { key, kind: DataType::Json, edit },
        });
    }

    fn keep_only(&mut self, kept: &BTreeSet<Box<[u8]>>) {
        let Some(value) = self.value() else { return };
        if kept.is_empty() {
            return self.apply(&Effect::Delete { key: self.key });
        }
        let (kind, mut names) = (value.kind(), plain::names(value));
        names.retain(|name| !kept.contains(&name[..]));
        for names in names.chunks(NAMES_PER_EFFECT) {
            self.remove(kind, names.iter().map(Vec::as_slice).collect());
        }
    }

    fn put(&mut self, element: &Element<'_>, value: &[u8], deadline: Option<UnixMs>) {
        let (key, name) = (self.key, &*element.name);
        match element.kind {
            Kind::String => {
                let expiry = deadline.map_or(Expiry::Clear, Expiry::At);
                self.apply(&Effect::SetString { key, value, expiry });
            }
            Kind::Hash if plain::field_deadline(self.value(), name).is_some() => {
                self.apply(&Effect::HashSetAndKeep { key, pairs: vec![name, value] });
            }
            Kind::Hash => self.apply(&Effect::HashSet { key, pairs: vec![name, value] }),
            Kind::Set => self.apply(&Effect::SetAdd { key, members: vec![name] }),
            Kind::Zset => {
                let score =
                    plain::score_of(value).expect("values are checked when they are decoded");
                self.apply(&Effect::ZsetAdd { key, members: vec![(score, name)] });
            }
            Kind::Stream => match plain::id_of(name) {
                Some(id) => self.put_entry(id, value),
                None if self.entry().is_none() => {
                    let (last_id, max_deleted) = (StreamId::MIN, StreamId::MIN);
                    self.apply(&Effect::StreamSet { key, last_id, max_deleted, entries_added: 0 });
                }
                None => {}
            },
            Kind::Json => {
                let edit = &json::Edit::of_whole(value);
                self.apply(&Effect::Typed { key, kind: DataType::Json, edit });
            }
            Kind::Bloom => self.apply(&Effect::Typed { key, kind: DataType::Bloom, edit: value }),
            Kind::List => unreachable!("the elements of a list have no names"),
        }
    }

    fn remove(&mut self, kind: Kind, mut names: Vec<&[u8]>) {
        let key = self.key;
        if kind == Kind::Stream {
            let groups = names.extract_if(.., |name| plain::group_of(name).is_some());
            for group in groups.filter_map(plain::group_of) {
                self.apply(&Effect::StreamRemoveGroup { key, group });
            }
            if names.is_empty() {
                return;
            }
        }
        self.apply(&match kind {
            Kind::String | Kind::List | Kind::Json | Kind::Bloom => Effect::Delete { key },
            Kind::Hash => Effect::HashDelete { key, fields: names },
            Kind::Set => Effect::SetRemove { key, members: names },
            Kind::Zset => Effect::ZsetRemove { key, members: names },
            Kind::Stream => match names.into_iter().map(plain::id_of).collect() {
                Some(ids) => Effect::StreamDelete { key, ids },
                None => Effect::Delete { key },
            },
        });
    }

    /// Writes only the pieces that change: a dense sketch has 12 KiB.
    fn raise(&mut self, ranks: &[Rank]) {
        let (key, old) = (self.key, plain::get(self.value(), &TEXT));
        let new = sketch::raised(old.as_deref(), ranks.iter().copied());
        let Some(old) = old.filter(|old| old.len() <= new.len()) else {
            return self.apply(&Effect::SetString { key, value: &new, expiry: Expiry::Keep });
        };
        let end_of = |start: usize| new.len().min(start + PIECE_BYTES);
        let is_changed =
            |&start: &usize| old.get(start..end_of(start)) != new.get(start..end_of(start));
        let starts: Vec<usize> = (0..new.len()).step_by(PIECE_BYTES).filter(is_changed).collect();
        for run in starts.chunk_by(|one, next| one + PIECE_BYTES == *next) {
            let value = &new[run[0]..end_of(run[run.len() - 1])];
            self.apply(&Effect::SetRange { key, offset: run[0] as u64, value });
        }
    }

    fn expire_field(&mut self, field: &[u8], at: Option<UnixMs>) {
        let (key, Some(Value::Hash(hash))) = (self.key, self.value()) else { return };
        if hash.deadline(field) != at && hash.contains(field) {
            self.apply(&match at {
                Some(at) => Effect::HashExpire { key, fields: vec![(at, field)] },
                None => Effect::HashPersist { key, fields: vec![field] },
            });
        }
    }

    fn list_len(&self) -> u64 {
        if let Some(Value::List(list)) = self.value() { list.len() as u64 } else { 0 }
    }

    fn insert(&mut self, index: u64, mut values: Vec<&[u8]>) {
        let key = self.key;
        if index == self.list_len() {
            self.apply(&Effect::ListPush { key, end: End::Tail, values });
        } else if index == 0 {
            values.reverse();
            self.apply(&Effect::ListPush { key, end: End::Head, values });
        } else {
            for (index, value) in (index..).zip(values) {
                self.apply(&Effect::ListInsert { key, index, value });
            }
        }
    }

    /// No effect removes by index. So elements in the middle get a value that no other has, which is then removed.
    fn pull(&mut self, index: u64, count: u64) {
        let key = self.key;
        if index == 0 || index + count == self.list_len() {
            let end = if index == 0 { End::Head } else { End::Tail };
            return self.apply(&Effect::ListPop { key, end, count });
        }
        let Some(Value::List(list)) = self.value() else { return };
        let mut room = TextBuffer::default();
        let zeros = list.iter().take(index as usize).filter_map(|element| {
            let text = element.text(&mut room);
            text.iter().all(|byte| *byte == 0).then_some(text.len())
        });
        let value = &vec![0; zeros.max().unwrap_or(0) + 1];
        (index..index + count).for_each(|index| self.apply(&Effect::ListSet { key, index, value }));
        self.apply(&Effect::ListRemove { key, count: count.cast_signed(), value });
    }

    fn put_entry(&mut self, id: StreamId, value: &[u8]) {
        let (key, pairs) =
            (self.key, plain::pairs_of(value).expect("values are checked when they are decoded"));
        let is_late = matches!(self.value(), Some(Value::Stream(stream)) if id <= stream.last_id());
        let passed = self.groups_past(id);
        self.apply(&match is_late {
            true => Effect::StreamInsert { key, id, pairs },
            false => Effect::StreamAdd { key, id, pairs },
        });
        passed.iter().for_each(|group| self.open_late(group, id));
    }
}
