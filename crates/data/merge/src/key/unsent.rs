//! What a member that was shut out had written and the others never got, worked out from its stamps alone.

use base::UnixMs;
use store::{Entry, Kind, Stream, Value};
use wire::effect::End;
use wire::stream::{StreamId, node};

use super::cell::Deadline;
use super::{Cell, Draft, KeyStamps, Run};
use crate::amount::Amount;
use crate::change::{Bytes, Element, TEXT, Tally};
use crate::plain;
use crate::sketch::{self, Rank};
use crate::stamp::{Region, Stamp};

/// Entries that one change acknowledges again at most.
const ACKS_PER_WRITE: usize = 1024;

/// The ID of an entry with a digest of its fields: the others may have another entry with that ID.
type Fingerprint = (StreamId, u64);

fn fingerprint(entry: &node::Entry<'_>) -> Fingerprint {
    (entry.id, store::digest::of_string(&plain::value_of_entry(entry)))
}

/// What the other members have of a region's writes to one key.
pub(crate) struct Receipted<'r> {
    pub(crate) region: Region,
    /// They have all writes up to here.
    pub(crate) position: Stamp,
    /// They have missed no patch up to here.
    pub(crate) stable: Stamp,
    /// How far they have counted the run that began at a stamp.
    pub(crate) tally: &'r dyn Fn(Stamp) -> Option<Tally>,
    pub(crate) now: UnixMs,
}

impl Receipted<'_> {
    fn lack(&self, stamp: Stamp) -> bool {
        stamp.region() == self.region && stamp > self.position
    }

    /// Whether the value was made by a patch, or its restatement was not sent.
    fn may_have_missed(&self, element: &Element<'_>, cell: &Cell) -> bool {
        let is_restated = matches!(element.kind, Kind::String | Kind::Json)
            && self.lack(cell.latest)
            && cell.is_patchable(Stamp::ZERO);
        cell.written > self.stable && (cell.is_patched_at(cell.written) || is_restated)
    }

    fn has_passed(&self, deadline: Deadline) -> bool {
        deadline.at.is_some_and(|at| at <= self.now)
    }
}

/// A write that no other member has received.
#[derive(Clone, PartialEq, Debug)]
pub struct Unsent {
    pub db: u16,
    pub key: Box<[u8]>,
    write: Write,
}

#[derive(Clone, PartialEq, Debug)]
enum Write {
    Delete,
    Put(Element<'static>, Vec<u8>),
    /// A value whose patch the others have received, but may have missed. They may also have replaced the value since.
    Patched(Element<'static>, Vec<u8>),
    Remove(Element<'static>),
    Add(Element<'static>, Amount),
    Expire(Option<Bytes<'static>>, Option<UnixMs>),
    /// A deadline that the others had received. A key or a field that returns needs that deadline again.
    KeepDeadline(Option<Bytes<'static>>, Option<UnixMs>),
    Push(End, Vec<Vec<u8>>),
    Raise(Vec<Rank>),
    /// A CREATE or a SETID of a consumer group, with the entries that are done and in no `Acks`.
    Group(Element<'static>, Vec<Fingerprint>),
    Acks(Box<[u8]>, Vec<Fingerprint>),
    /// Pops and LSETs. The others no longer know which elements they name.
    ListEdits,
}

/// What a returning member does with its unsent writes of one key.
///
/// The others have forgotten when they wrote, so any value that they have may be newer than these writes.
/// A write is therefore made again only if it adds to their value, and replaces nothing.
#[derive(Debug)]
pub struct Redo<'u> {
    /// The writes to make again, in this order.
    pub writes: Vec<&'u Unsent>,
    /// Some write is left out. The caller sets this region's value aside before it takes the copy.
    pub is_partial: bool,
}

impl<'u> Redo<'u> {
    /// `theirs` is the key in the copy.
    pub fn new(unsent: &'u [Unsent], theirs: Option<&Entry>) -> Redo<'u> {
        let mut redo = Redo { writes: Vec::new(), is_partial: false };
        for next in unsent {
            if next.only_adds(theirs.map(Entry::value), redo.writes.last().copied()) {
                redo.writes.push(next);
            } else {
                redo.is_partial |= !next.is_needless(theirs);
            }
        }
        redo
    }
}

impl Unsent {
    /// The field, member or ID of the element that it sets, removes or adds to. That of a string is empty.
    pub fn element(&self) -> Option<&[u8]> {
        match &self.write {
            Write::Put(element, _)
            | Write::Remove(element)
            | Write::Add(element, _)
            | Write::Group(element, _) => Some(&element.name),
            Write::Raise(_) => Some(&[]),
            Write::Delete
            | Write::Expire(..)
            | Write::KeepDeadline(..)
            | Write::Push(..)
            | Write::Acks(..)
            | Write::Patched(..)
            | Write::ListEdits => None,
        }
    }

    /// Whether it replaces nothing of the others' value. `previous`: the last write of the key that is made again.
    fn only_adds(&self, theirs: Option<Value<'_>>, previous: Option<&Unsent>) -> bool {
        let allows = |kind| theirs.is_none_or(|theirs| theirs.kind() == kind);
        match &self.write {
            Write::Delete | Write::Remove(_) | Write::Patched(..) | Write::ListEdits => false,
            Write::Push(..) => allows(Kind::List),
            Write::Acks(..) => allows(Kind::Stream),
            Write::Put(element, _) | Write::Group(element, _) => {
                allows(element.kind) && !plain::contains(theirs, element)
            }
            Write::Add(element, amount) => {
                let text = plain::get(theirs, element).filter(|_| element.kind != Kind::Zset);
                allows(element.kind)
                    && text.is_none_or(|text| {
                        Amount::parse(&text).is_some_and(|old| old.has_room_for(*amount))
                    })
            }
            Write::Raise(_) => {
                allows(Kind::String)
                    && plain::get(theirs, &TEXT).is_none_or(|text| sketch::is_sketch(&text))
            }
            // A deadline returns only with the key or the field that it belongs to.
            Write::Expire(None, _) | Write::KeepDeadline(None, _) => {
                theirs.is_none() && previous.is_some()
            }
            Write::Expire(Some(field), _) | Write::KeepDeadline(Some(field), _) => {
                !plain::contains(theirs, &Element::new(Kind::Hash, &**field))
                    && previous.and_then(Unsent::element) == Some(&**field)
            }
        }
    }

    /// Whether the others' value is already as this write would leave it.
    fn is_needless(&self, theirs: Option<&Entry>) -> bool {
        let value = theirs.map(Entry::value);
        match &self.write {
            Write::Delete => theirs.is_none(),
            Write::Remove(element) => !plain::contains(value, element),
            Write::Put(element, own) | Write::Patched(element, own) => {
                plain::get(value, element).as_ref() == Some(own)
            }
            Write::Expire(None, at) => theirs.and_then(Entry::expiry) == *at,
            Write::Expire(Some(field), at) => plain::field_deadline(value, field) == *at,
            Write::Acks(..) | Write::KeepDeadline(..) => true,
            Write::Add(..)
            | Write::Group(..)
            | Write::Push(..)
            | Write::Raise(_)
            | Write::ListEdits => false,
        }
    }

    pub(crate) fn draft<'a>(&'a self, draft: &mut Draft<'_, 'a>) {
        match &self.write {
            Write::Put(element, value) => {
                if element.kind == Kind::Stream {
                    draft.keep_stream();
                }
                draft.put(element.clone(), value, true);
            }
            Write::Add(element, amount) => draft.add(element.clone(), *amount),
            Write::Raise(ranks) => draft.raise(ranks),
            Write::Group(element, done) => {
                let group = plain::group_of(&element.name).expect("it is the element of a group");
                // The position must not pass an entry that only the others had.
                let common = match draft.stored {
                    Some(Value::Stream(stream)) => {
                        let entries = stream.range(StreamId::MIN, StreamId::MAX);
                        entries
                            .take_while(|entry| done.binary_search(&fingerprint(entry)).is_ok())
                            .last()
                    }
                    _ => None,
                };
                let position = common.map_or(StreamId::MIN, |entry| entry.id);
                draft.start_group(group, position);
                acknowledge_again(
                    draft,
                    group,
                    &done[done.partition_point(|(id, _)| *id <= position)..],
                );
            }
            Write::Acks(group, done) => {
                if plain::find_group(draft.stored, group).is_some() {
                    acknowledge_again(draft, group, done);
                }
            }
            Write::Expire(Some(field), at) | Write::KeepDeadline(Some(field), at) => {
                draft.expire_field(field, *at)
            }
            Write::Expire(None, at) | Write::KeepDeadline(None, at) if draft.stored.is_some() => {
                draft.expire(*at)
            }
            Write::Delete
            | Write::Remove(_)
            | Write::Patched(..)
            | Write::Expire(..)
            | Write::KeepDeadline(..)
            | Write::ListEdits => {}
            Write::Push(end, values) => draft.push(*end, values.iter().map(Bytes::from).collect()),
        }
    }
}

fn acknowledge_again<'a>(draft: &mut Draft<'_, 'a>, group: &'a [u8], done: &[Fingerprint]) {
    let Some(Value::Stream(stream)) = draft.stored else { return };
    let same =
        done.iter().filter(|own| stream.entry(own.0).is_some_and(|it| fingerprint(&it) == **own));
    let is_open =
        |id: &StreamId| stream.group(group).is_none_or(|found| !plain::is_done(found, *id));
    draft.acknowledge(group, same.map(|(id, _)| *id).filter(is_open), true);
}

impl KeyStamps {
    /// How far the runs of a region are counted here, by the stamps at which they began.
    pub(crate) fn tallies(&self, region: Region) -> impl Iterator<Item = (Stamp, Tally)> {
        let runs = self
            .cells
            .iter()
            .flat_map(|(_, cell)| &cell.counter)
            .flat_map(|counter| counter.runs());
        runs.filter(move |(began, _)| began.region() == region)
            .map(|(began, run)| (began, run.counted))
    }

    /// The region's writes that the others lack and that still count, in the order in which to make them again.
    pub(crate) fn unsent(
        &self,
        db: u16,
        key: &[u8],
        stored: Option<Value<'_>>,
        others: &Receipted<'_>,
    ) -> Vec<Unsent> {
        let unsent = |write| Unsent { db, key: key.into(), write };
        // No write brings an expired key back. A deadline that only this region has amounts to a DEL.
        if others.has_passed(self.deadline) {
            return Vec::from_iter(others.lack(self.deadline.as_of).then(|| unsent(Write::Delete)));
        }
        // A stamp at `retyped` is that of a flush, which is never made again, or of a write that has lost.
        let is_owed = |stamp: Stamp| others.lack(stamp) && stamp > self.retyped;
        let mut writes = Vec::from_iter(is_owed(self.cleared).then_some(Write::Delete));
        if let Some(kind) = self.kind {
            for (name, cell) in self.cells.iter() {
                if kind == Kind::Stream && cell.has_value && plain::group_of(name).is_some() {
                    continue;
                }
                let element = Element::new(kind, name.to_vec());
                self.unsent_of_cell(cell, element, stored, others, &mut writes);
            }
        }
        if let Some(Value::Stream(stream)) = stored {
            self.unsent_of_groups(stream, others, &mut writes);
        }
        if let Some(order) = &self.list {
            writes.extend(order.edits().any(is_owed).then_some(Write::ListEdits));
            writes.extend([End::Head, End::Tail].into_iter().filter_map(|end| {
                let Value::List(list) = stored? else { return None };
                let pushes = order.pushes(end, is_owed).into_iter();
                let elements =
                    pushes.flat_map(|at| list.iter_from(at.start as usize).take(at.count()));
                let mut values: Vec<Vec<u8>> = elements.map(|element| element.to_vec()).collect();
                if end == End::Head {
                    values.reverse();
                }
                (!values.is_empty()).then_some(Write::Push(end, values))
            }));
        }
        if is_owed(self.deadline.as_of) && stored.is_some() {
            writes.push(Write::Expire(None, self.deadline.at));
        } else if self.deadline.at.is_some() && stored.is_some() && !writes.is_empty() {
            writes.push(Write::KeepDeadline(None, self.deadline.at));
        }
        writes.into_iter().map(unsent).collect()
    }

    /// These writes come after the entries that they name.
    fn unsent_of_groups(&self, stream: &Stream, others: &Receipted<'_>, writes: &mut Vec<Write>) {
        for (name, stamps) in self.groups.iter().flat_map(|groups| &groups.by_name) {
            let Some(group) = stream.group(name) else { continue };
            let is_owed = |id| stamps.acks.get(&id).is_some_and(|ack| others.lack(ack.stamp));
            if stamps.start.as_ref().is_some_and(|start| others.lack(start.stamp)) {
                let passed = stream.range(StreamId::MIN, group.last_id);
                let done = passed.filter(|it| plain::is_done(group, it.id) && !is_owed(it.id));
                writes.push(Write::Group(
                    plain::group_element(name),
                    done.map(|it| fingerprint(&it)).collect(),
                ));
            }
            let ids = stamps.acks.keys().filter(|id| is_owed(**id) && plain::is_done(group, **id));
            let done: Vec<Fingerprint> =
                ids.filter_map(|id| stream.entry(*id).map(|it| fingerprint(&it))).collect();
            writes.extend(
                done.chunks(ACKS_PER_WRITE).map(|it| Write::Acks(name.clone(), it.to_vec())),
            );
        }
    }

    fn unsent_of_cell(
        &self,
        cell: &Cell,
        element: Element<'static>,
        stored: Option<Value<'_>>,
        others: &Receipted<'_>,
        writes: &mut Vec<Write>,
    ) {
        if others.has_passed(cell.deadline) {
            return writes
                .extend(others.lack(cell.deadline.as_of).then_some(Write::Remove(element)));
        }
        let is_owed = |stamp: Stamp| others.lack(stamp) && stamp > self.cleared;
        let writes_before = writes.len();
        if is_owed(cell.written) {
            writes.push(match cell.value(stored, &element) {
                Some(value) => Write::Put(element.clone(), value),
                None => Write::Remove(element.clone()),
            });
        } else if cell.written.region() == others.region && others.may_have_missed(&element, cell) {
            let value = cell.value(stored, &element);
            writes.extend(value.map(|value| Write::Patched(element.clone(), value)));
        }
        for (began, mut run) in self.runs(&element).filter(|(_, run)| others.lack(run.counted.last))
        {
            let has =
                if others.lack(began) { Some(Tally::default()) } else { (others.tally)(began) };
            // Without a tally, a flush or a write of another type has removed the run.
            let Some(has) = has else { continue };
            run.advance(Run { counted: has, replaced: has });
            writes.extend(run.amount().map(|amount| Write::Add(element.clone(), amount)));
        }
        let raises = cell.raises.iter().flat_map(|raises| raises.iter());
        let ranks: Vec<Rank> = raises.filter(|(_, stamp)| is_owed(*stamp)).map(|it| it.0).collect();
        writes.extend((!ranks.is_empty()).then_some(Write::Raise(ranks)));
        if element.kind == Kind::Hash && is_owed(cell.deadline.as_of) {
            writes.push(Write::Expire(Some(element.name), cell.deadline.at));
        } else if cell.deadline.at.is_some() && writes.len() > writes_before {
            writes.push(Write::KeepDeadline(Some(element.name), cell.deadline.at));
        }
    }
}
