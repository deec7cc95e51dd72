//! A change in the making. It adds to each write what the writer has seen.

use std::ops::Range;

use base::UnixMs;
use store::{Kind, Value};
use wire::effect::End;
use wire::stream::StreamId;

use super::{Cell, Deadline, KeyStamps};
use crate::amount::Amount;
use crate::change::{Bytes, Change, Edit, Element, Remark, TEXT};
use crate::patch::Patch;
use crate::plain;
use crate::sketch::{self, Rank};
use crate::stamp::{Region, Stamp};

/// The cause of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    Client,
    /// An eviction, or the removal of a due value that a client replaces.
    /// The removal loses against every write that is later than the newest write this region has.
    Cleanup,
    /// As `Cleanup`, but a region that has extended the deadline in time writes the value again.
    Expiry,
}

pub(crate) struct Draft<'k, 'a> {
    key: &'k mut KeyStamps,
    /// The value before the change.
    pub(crate) stored: Option<Value<'k>>,
    stamp: Stamp,
    horizon: Stamp,
    /// Edits that must come first.
    seen: Vec<Edit<'a>>,
    edits: Vec<Edit<'a>>,
}

impl<'k, 'a> Draft<'k, 'a> {
    pub(crate) fn new(
        key: &'k mut KeyStamps,
        stored: Option<Value<'k>>,
        stamp: Stamp,
        horizon: Stamp,
    ) -> Self {
        Draft { key, stored, stamp, horizon, seen: Vec::new(), edits: Vec::new() }
    }

    /// The edits. None if nothing was written.
    pub(crate) fn finish(mut self) -> Vec<Edit<'a>> {
        let creates = |edit: &Edit<'_>| {
            matches!(edit, Edit::Put { .. } | Edit::Add { .. } | Edit::Push { .. } | Edit::Raise(_))
        };
        if self.stored.is_none() && self.edits.iter().any(creates) {
            // A new key does not inherit the deadline of a removed key. An EXPIRE after the removal still applies.
            let as_of = self.key.deadline.as_of.max(self.horizon).max(self.key.cleared);
            self.seen.push(Edit::Deadline { field: None, at: None, as_of });
        }
        self.seen.append(&mut self.edits);
        self.seen
    }

    pub(crate) fn set(&mut self, value: &'a [u8], deadline: Option<UnixMs>) {
        self.see_runs(&TEXT);
        self.edits.push(Edit::Set { value: value.into(), deadline });
    }

    pub(crate) fn put(
        &mut self,
        element: Element<'a>,
        value: impl Into<Bytes<'a>>,
        keeps_deadline: bool,
    ) {
        self.see_runs(&element);
        if keeps_deadline {
            self.begin_field(&element);
        }
        self.edits.push(Edit::Put { element, value: value.into(), keeps_deadline });
    }

    /// Returns false, and writes nothing, if the value must be sent whole.
    pub(crate) fn patch(&mut self, patch: Patch<'a>) -> bool {
        let cell = self.key.cells.get(&[]);
        // A missed patch that is not settled may still be restated, so no miss counts as settled here.
        let is_possible = cell.is_none_or(|cell| cell.is_patchable(Stamp::ZERO));
        if is_possible {
            let base = cell.map_or(Stamp::ZERO, |cell| cell.written);
            self.edits.push(Edit::Patch { base, patch });
        }
        is_possible
    }

    pub(crate) fn miss(&mut self, element: Element<'a>, patch: Stamp) {
        self.edits.push(Edit::Miss { element, patch });
    }

    /// Writes the whole value, unless the region that has missed a patch gets as much anyway. Returns its length.
    pub(crate) fn restate(&mut self, missed: Stamp) -> usize {
        // The misses of a stable write have arrived before, and are answered.
        let is_owed = |cell: &&Cell| cell.is_patched_at(missed) && cell.written > self.horizon;
        let (Some(kind), Some(cell)) = (self.key.kind, self.key.cells.get(&[]).filter(is_owed))
        else {
            return 0;
        };
        let element = Element::new(kind, &[]);
        let Some(value) = cell.value(self.stored, &element) else { return 0 };
        let bytes = value.len();
        self.edits.push(Edit::Restate { element, value: value.into(), as_of: cell.written });
        bytes
    }

    pub(crate) fn remove(&mut self, element: Element<'a>, cause: Cause) {
        if plain::contains(self.stored, &element) {
            self.see_runs(&element);
            let written = self.key.cells.get(&element.name).map(|cell| cell.written);
            let as_of = self.as_of(cause, written.unwrap_or_default());
            self.edits.push(Edit::Remove { element, as_of });
        }
    }

    pub(crate) fn add(&mut self, element: Element<'a>, amount: Amount) {
        self.begin_field(&element);
        let is_open =
            |began: Stamp, last| began.region() == self.stamp.region() && last > self.horizon;
        // A full run ends, so that the sum of a score never wraps around.
        let open = self.key.runs(&element).find(|(began, run)| {
            is_open(*began, run.counted.last)
                && run.amount().unwrap_or_default().has_room_for(amount)
        });
        let (run, total) = match open {
            Some((began, run)) => (began, run.counted.total.plus(amount)),
            None => (self.stamp, amount),
        };
        self.edits.push(Edit::Add { element, run, total });
    }

    /// Raises those registers of a HyperLogLog that are lower, and creates the key if it is missing.
    pub(crate) fn raise(&mut self, ranks: &[Rank]) {
        let mut ranks = sketch::above(&plain::get(self.stored, &TEXT).unwrap_or_default(), ranks);
        if ranks.is_empty() && self.stored.is_none() {
            ranks.push((0, 0));
        }
        if !ranks.is_empty() {
            self.edits.push(Edit::Raise(ranks));
        }
    }

    pub(crate) fn delete(&mut self, cause: Cause) {
        let Some(stored) = self.stored else { return };
        let counted = self.key.cells.iter().filter(|(_, cell)| cell.counter.is_some());
        let names: Vec<Vec<u8>> = counted.map(|(name, _)| name.to_vec()).collect();
        names.into_iter().for_each(|name| self.see_runs(&Element::new(stored.kind(), name)));
        self.pull(0..u64::MAX);
        self.edits.push(Edit::Clear { as_of: self.as_of(cause, self.key.newest) });
        // A deadline stays, so that a concurrent write does not live for ever.
        // Without a deadline, this edit keeps the stamps in their short form.
        if cause == Cause::Client && self.key.deadline.at.is_none() {
            self.expire(None);
        }
    }

    /// Sets or removes the deadline of the key.
    pub(crate) fn expire(&mut self, at: Option<UnixMs>) {
        self.edits.push(Edit::Deadline { field: None, at, as_of: self.stamp });
    }

    pub(crate) fn expire_field(&mut self, field: &'a [u8], at: Option<UnixMs>) {
        if plain::contains(self.stored, &Element::new(Kind::Hash, field)) {
            self.edits.push(Edit::Deadline { field: Some(field.into()), at, as_of: self.stamp });
        }
    }

    /// Sets the deadline of the key or a field again. Every write after `removal` wins against this deadline.
    pub(crate) fn restore_deadline(&mut self, field: Option<Vec<u8>>, at: UnixMs, removal: Stamp) {
        let as_of = removal.just_above(self.stamp.region());
        self.edits.push(Edit::Deadline { field: field.map(Bytes::from), at: Some(at), as_of });
    }

    /// Ends the change with a remark, unless the change is empty.
    pub(crate) fn remark(&mut self, remark: Remark<'_>) {
        if !self.edits.is_empty() {
            self.edits.push(remark.to_edit());
        }
    }

    /// Rewrites the values that `expiry` would remove although this region has extended their deadline beyond `now`.
    pub(crate) fn outlast_expiry(&mut self, expiry: &Change<'_>, now: UnixMs) {
        let own = self.stamp.region();
        let is_extended = |Deadline { as_of, at }| {
            as_of.region() == own && as_of > expiry.horizon && at.is_none_or(|at| at > now)
        };
        for edit in &expiry.edits {
            match edit {
                // After a recent removal, the expired value and the value here only share their name.
                Edit::Clear { as_of }
                    if is_extended(self.key.deadline) && self.key.cleared < expiry.horizon =>
                {
                    self.rewrite_up_to(*as_of);
                }
                Edit::Remove { element, as_of } if element.kind == Kind::Hash => {
                    let cell = self.key.cells.get(&element.name);
                    if cell.is_some_and(|it| is_extended(it.deadline) && it.written <= *as_of) {
                        self.rewrite(Element::new(Kind::Hash, element.name.to_vec()));
                    }
                }
                _ => {}
            }
        }
        self.remark(Remark::Rewrite);
    }

    /// Rewrites the values that this region has written recently, and that `rewrite` would replace by old values.
    pub(crate) fn outlast_rewrite(&mut self, rewrite: &Change<'_>) {
        for edit in &rewrite.edits {
            if let Edit::Put { element, value, .. } = edit
                && element.kind != Kind::Stream
                && let Some(cell) = self.key.cells.get(&element.name)
                && cell.has_value
                && cell.written.region() == self.stamp.region()
                && cell.written > rewrite.horizon
                && plain::get(self.stored, element).is_some_and(|own| own[..] != value[..])
            {
                self.rewrite(Element::new(element.kind, element.name.to_vec()));
            }
        }
    }

    /// Rewrites a list, or the elements that were written up to `floor`. Leaves consumer groups out.
    fn rewrite_up_to(&mut self, floor: Stamp) {
        let Some(stored) = self.stored else { return };
        let mut names = plain::names(stored);
        match stored {
            Value::List(list) => {
                self.pull(0..u64::MAX);
                self.push(End::Tail, list.iter().map(|it| it.to_vec().into()).collect());
            }
            Value::String(_) | Value::Typed(_) => names.push(Vec::new()),
            Value::Stream(_) => {
                names.retain(|name| plain::group_of(name).is_none());
                self.keep_stream();
            }
            Value::Hash(_) | Value::Set(_) | Value::Zset(_) => {}
        }
        names.retain(|name| self.key.cells.get(name).is_none_or(|cell| cell.written <= floor));
        names.into_iter().for_each(|name| self.rewrite(Element::new(stored.kind(), name)));
    }

    /// Gives an element a new stamp. Its value and its deadline stay.
    fn rewrite(&mut self, element: Element<'a>) {
        let Some(value) = plain::get(self.stored, &element) else { return };
        let at = plain::field_deadline(self.stored, &element.name);
        let field = at.map(|_| element.name.clone());
        self.put(element, value, at.is_some());
        if at.is_some() {
            self.edits.push(Edit::Deadline { field, at, as_of: self.stamp });
        }
    }

    /// Says that the key is a stream, which unlike other values may be empty.
    pub(crate) fn keep_stream(&mut self) {
        self.put(Element::new(Kind::Stream, &[]), &[], false);
    }

    /// Creates a consumer group or sets its position. Its pending entries stay open.
    pub(crate) fn start_group(&mut self, group: &'a [u8], position: StreamId) {
        if let Some((_, found)) = plain::find_group(self.stored, group) {
            let pending = found.pending().map(|(id, _)| id);
            self.acknowledge(group, pending.take_while(|id| *id <= position), false);
        }
        let mut seen = vec![Stamp::ZERO; Region::COUNT.into()];
        for (_, written) in self.key.cells.entries() {
            let newest = &mut seen[usize::from(written.region().get())];
            *newest = written.max(*newest);
        }
        seen.retain(|newest| *newest > self.horizon);
        self.keep_stream();
        self.edits.push(Edit::Group { element: plain::group_element(group), position, seen });
    }

    /// Says that these entries are done for a consumer group, or are open again.
    pub(crate) fn acknowledge(
        &mut self,
        group: impl Into<Bytes<'a>>,
        ids: impl IntoIterator<Item = StreamId>,
        is_done: bool,
    ) {
        let mut ids = Vec::from_iter(ids);
        ids.sort_unstable();
        if !ids.is_empty() {
            self.edits.push(Edit::Ack { group: group.into(), ids, is_done });
        }
    }

    pub(crate) fn push(&mut self, end: End, values: Vec<Bytes<'a>>) {
        if !values.is_empty() {
            self.edits.push(Edit::Push { end, values });
        }
    }

    /// Removes the elements of a list that are at these indexes before the change.
    pub(crate) fn pull(&mut self, indexes: Range<u64>) {
        if let Some(list) = &mut self.key.list {
            self.edits.extend(list.name(indexes, self.horizon).into_iter().map(Edit::Pull));
        }
    }

    pub(crate) fn replace(&mut self, index: u64, value: &'a [u8]) {
        let Some(list) = &mut self.key.list else { return };
        let stretch = list.name(index..index.saturating_add(1), self.horizon).pop();
        self.edits.extend(stretch.map(|stretch| Edit::Replace { stretch, value: value.into() }));
    }

    /// The stamp of a removal, given the newest write that it removes.
    fn as_of(&self, cause: Cause, written: Stamp) -> Stamp {
        match cause {
            Cause::Client => self.stamp,
            // Another region may still know the stamp of what is at rest here. It is not above the horizon.
            // It may also have folded an increment that outlived a DEL into a value with the stamp of that DEL.
            Cause::Cleanup | Cause::Expiry => written.max(self.horizon).max(self.key.cleared),
        }
    }

    fn see_runs(&mut self, element: &Element<'a>) {
        for (began, run) in self.key.runs(element) {
            self.seen.push(Edit::Seen { element: element.clone(), run: began, tally: run.counted });
        }
    }

    /// A new field does not inherit the deadline of an earlier one.
    fn begin_field(&mut self, element: &Element<'a>) {
        if element.kind == Kind::Hash && !plain::contains(self.stored, element) {
            let known = self.key.cells.get(&element.name).map(|cell| cell.deadline.as_of);
            let as_of = known.unwrap_or_default().max(self.horizon);
            self.edits.push(Edit::Deadline { field: Some(element.name.clone()), at: None, as_of });
        }
    }
}
