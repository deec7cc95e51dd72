//! What a member that was shut out had written and the others never got, worked out from its stamps alone.

use base::UnixMs;
use store::{Kind, Value};
use wire::effect::End;

use super::cell::Deadline;
use super::{Cause, Cell, Draft, KeyStamps, Run};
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
    pub(crate) now: UnixMs,
}

impl Receipted<'_> {
    fn lack(&self, stamp: Stamp) -> bool {
        stamp.region() == self.region && stamp > self.position
    }

    /// Whether a deadline has passed that the others have, too. Writes that it covers must not bring the key or field back.
    fn have_expired(&self, deadline: Deadline) -> bool {
        !self.lack(deadline.as_of) && deadline.at.is_some_and(|at| at <= self.now)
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
    Remove(Element<'static>),
    Add(Element<'static>, Amount),
    Expire(Option<Bytes<'static>>, Option<UnixMs>),
    Push(End, Vec<Vec<u8>>),
    /// Pops and LSETs. The others no longer know which elements they name.
    ListEdits,
}

impl Unsent {
    /// The field, member or ID of the element that it sets, removes or adds to. That of a string is empty.
    pub fn element(&self) -> Option<&[u8]> {
        match &self.write {
            Write::Put(element, _) | Write::Remove(element) | Write::Add(element, _) => {
                Some(&element.name)
            }
            Write::Delete | Write::Expire(..) | Write::Push(..) | Write::ListEdits => None,
        }
    }

    /// Whether it can be made again. If not, the caller sets this region's value aside before it takes the copy.
    pub fn is_repeatable(&self) -> bool {
        self.write != Write::ListEdits
    }

    /// Whether making it again would remove or replace something of this value.
    pub fn displaces(&self, stored: Value<'_>) -> bool {
        match &self.write {
            Write::Delete => true,
            Write::Expire(_, at) => at.is_some(),
            Write::ListEdits => false,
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
            Write::Expire(..) | Write::ListEdits => {}
            Write::Push(end, values) => draft.push(*end, values.iter().map(Bytes::from).collect()),
        }
    }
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
        if others.have_expired(self.deadline) {
            return Vec::new();
        }
        // A stamp at `retyped` is that of a flush, which is never made again, or of a write that has lost.
        let is_owed = |stamp: Stamp| others.lack(stamp) && stamp > self.retyped;
        let mut writes = Vec::from_iter(is_owed(self.cleared).then_some(Write::Delete));
        if let Some(kind) = self.kind {
            for (name, cell) in self.cells.iter() {
                let element = Element::new(kind, name.to_vec());
                self.unsent_of_cell(cell, element, stored, others, &mut writes);
            }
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
        }
        writes.into_iter().map(|write| Unsent { db, key: key.into(), write }).collect()
    }

    fn unsent_of_cell(
        &self,
        cell: &Cell,
        element: Element<'static>,
        stored: Option<Value<'_>>,
        others: &Receipted<'_>,
        writes: &mut Vec<Write>,
    ) {
        if others.have_expired(cell.deadline) {
            return;
        }
        let is_owed = |stamp: Stamp| others.lack(stamp) && stamp > self.cleared;
        if is_owed(cell.written) {
            let value = match &cell.counter {
                Some(counter) => counter.base.as_deref().map(Vec::from),
                None => plain::get(stored, &element),
            };
            writes.push(match value {
                Some(value) => Write::Put(element.clone(), value),
                None => Write::Remove(element.clone()),
            });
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
        if element.kind == Kind::Hash && is_owed(cell.deadline.as_of) {
            writes.push(Write::Expire(Some(element.name), cell.deadline.at));
        }
    }
}
