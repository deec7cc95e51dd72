//! What a member that was shut out had written and the others never got, worked out from its stamps alone.

use base::UnixMs;
use store::{Kind, Value};
use wire::effect::End;

use super::{Cause, Draft, KeyStamps, Run};
use crate::amount::Amount;
use crate::change::{Bytes, Element, Tally};
use crate::plain;
use crate::stamp::{Region, Stamp};

/// What the other members have of a region's writes to one key.
pub(crate) struct Receipted<'r> {
    pub(crate) region: Region,
    /// They have all writes up to here.
    pub(crate) position: Stamp,
    /// How far they have counted the run that began at a stamp.
    pub(crate) tally: &'r dyn Fn(Stamp) -> Option<Tally>,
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
    Remove(Element<'static>),
    Add(Element<'static>, Amount),
    Expire(Option<Bytes<'static>>, Option<UnixMs>),
    Push(End, Vec<Vec<u8>>),
}

impl Unsent {
    /// The field, member or ID of the element that it sets, removes or adds to. That of a string is empty.
    pub fn element(&self) -> Option<&[u8]> {
        match &self.write {
            Write::Put(element, _) | Write::Remove(element) | Write::Add(element, _) => {
                Some(&element.name)
            }
            Write::Delete | Write::Expire(..) | Write::Push(..) => None,
        }
    }

    /// Whether making it again would remove or replace something of this value.
    pub fn displaces(&self, stored: Value<'_>) -> bool {
        match &self.write {
            Write::Delete => true,
            Write::Expire(..) => false,
            Write::Push(..) => stored.kind() != Kind::List,
            Write::Add(element, _) => stored.kind() != element.kind,
            Write::Remove(element) => plain::contains(Some(stored), element),
            Write::Put(element, value) => {
                stored.kind() != element.kind
                    || plain::get(Some(stored), element).is_some_and(|old| old != *value)
            }
        }
    }

    pub(crate) fn draft<'a>(&'a self, draft: &mut Draft<'_, 'a>) {
        match &self.write {
            Write::Delete => draft.delete(Cause::Client),
            Write::Put(element, value) => {
                if element.kind == Kind::Stream {
                    draft.keep_stream();
                }
                draft.put(element.clone(), value, true);
            }
            Write::Remove(element) => draft.remove(element.clone(), Cause::Client),
            Write::Add(element, amount) => draft.add(element.clone(), *amount),
            Write::Expire(Some(field), at) => draft.expire_field(field, *at),
            Write::Expire(None, at) if draft.stored.is_some() => draft.expire(*at),
            Write::Expire(..) => {}
            Write::Push(end, values) => draft.push(*end, values.iter().map(Bytes::from).collect()),
        }
    }
}

impl KeyStamps {
    /// How far the runs of a region are counted here, by the stamps at which they began.
    pub(crate) fn tallies(&self, region: Region) -> impl Iterator<Item = (Stamp, Tally)> {
        let runs =
            self.cells.values().flat_map(|cell| &cell.counter).flat_map(|counter| counter.runs());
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
        let is_unsent = |stamp: Stamp| stamp.region() == others.region && stamp > others.position;
        // A flush is never made again, and a write of another type removes the value by itself.
        let is_removal = |stamp: Stamp, floor: Stamp| is_unsent(stamp) && stamp > floor;
        let mut writes = Vec::new();
        writes.extend(is_removal(self.cleared, self.retyped).then_some(Write::Delete));
        for (name, cell) in &self.cells {
            let Some(kind) = self.kind else { break };
            let element = Element::new(kind, name.to_vec());
            if is_removal(cell.written, self.cleared) {
                let value = match &cell.counter {
                    Some(counter) => counter.base.as_deref().map(Vec::from),
                    None => plain::get(stored, &element),
                };
                writes.push(match value {
                    Some(value) => Write::Put(element.clone(), value),
                    None => Write::Remove(element.clone()),
                });
            }
            for (began, mut run) in
                self.runs(&element).filter(|(_, run)| is_unsent(run.counted.last))
            {
                // Without a tally the others have removed the run, as they do with a key of another type.
                let has =
                    if is_unsent(began) { Some(Tally::default()) } else { (others.tally)(began) };
                let Some(has) = has else { continue };
                run.advance(Run { counted: has, replaced: has });
                writes.extend(run.amount().map(|amount| Write::Add(element.clone(), amount)));
            }
            if kind == Kind::Hash && is_removal(cell.deadline.as_of, self.cleared) {
                writes.push(Write::Expire(Some(element.name), cell.deadline.at));
            }
        }
        if let (Some(order), Some(Value::List(list))) = (&self.list, stored) {
            let (mut heads, mut tails) = (Vec::new(), Vec::new());
            for (end, indexes) in order.pushes(is_unsent) {
                let elements = list.iter_from(indexes.start as usize).take(indexes.count());
                let values = if end == End::Head { &mut heads } else { &mut tails };
                values.extend(elements.map(|element| element.to_vec()));
            }
            heads.reverse();
            let pushes = [(End::Head, heads), (End::Tail, tails)].into_iter();
            writes.extend(
                pushes
                    .filter(|(_, values)| !values.is_empty())
                    .map(|(end, values)| Write::Push(end, values)),
            );
        }
        if is_removal(self.deadline.as_of, self.retyped) && stored.is_some() {
            writes.push(Write::Expire(None, self.deadline.at));
        }
        writes.into_iter().map(|write| Unsent { db, key: key.into(), write }).collect()
    }
}
