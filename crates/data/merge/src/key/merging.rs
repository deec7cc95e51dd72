//! The merge of one change into the stamps of its key.
//!
//! It reads the value as it was before the change, and changes only stamps. What must happen to the value is the
//! [`Outcome`]. So a replica follows the stamps of its master with this same code, and the data with effects.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base::UnixMs;
use store::{Kind, Value};
use wire::stream::StreamId;

use super::KeyStamps;
use super::cell::Cell;
use super::cells::Cells;
use super::counter::{Counter, Run};
use super::groups::{Ack, Start};
use super::list::ListOrder;
use crate::change::{Change, Edit, Element, Stretch, TEXT, Tally};
use crate::outcome::{GroupStep, Outcome, Step};
use crate::patch::Patch;
use crate::plain;
use crate::sketch::Rank;
use crate::stamp::Stamp;

impl KeyStamps {
    pub(crate) fn merge<'c>(
        &mut self,
        change: &'c Change<'_>,
        stored: Option<Value<'_>>,
        settled: Stamp,
    ) -> Outcome<'c> {
        let mut merging = Merging::new(self, change.stamp, change.horizon, stored);
        change.edits.iter().for_each(|edit| merging.edit(edit, settled));
        merging.finish()
    }

    /// Merges a flush of the key's database.
    pub(crate) fn flush(&mut self, stamp: Stamp) -> Outcome<'static> {
        let mut merging = Merging::new(self, stamp, Stamp::ZERO, None);
        if stamp > merging.key.retyped {
            merging.retype_up_to(stamp);
        }
        merging.key.deadline.write(stamp, None);
        merging.finish()
    }
}

struct Merging<'k, 'c> {
    key: &'k mut KeyStamps,
    stamp: Stamp,
    horizon: Stamp,
    stored: Option<Value<'k>>,
    /// The part of `stored` without a cell, until this change removes it.
    at_rest: Option<Value<'k>>,
    /// The runs that the change names as seen, by element.
    seen: BTreeSet<(&'c [u8], Stamp)>,
    steps: Vec<Step<'c>>,
}

impl<'k, 'c> Merging<'k, 'c> {
    fn new(
        key: &'k mut KeyStamps,
        stamp: Stamp,
        horizon: Stamp,
        stored: Option<Value<'k>>,
    ) -> Self {
        key.latest = key.latest.max(stamp);
        let (seen, steps) = Default::default();
        Merging { key, stamp, horizon, stored, at_rest: stored, seen, steps }
    }

    fn finish(self) -> Outcome<'c> {
        Outcome { steps: self.steps, deadline: self.key.deadline.at, at: self.stamp.time() }
    }

    fn edit(&mut self, edit: &'c Edit<'_>, settled: Stamp) {
        let (stamp, horizon) = (self.stamp, self.horizon);
        match edit {
            Edit::Set { value, deadline } => {
                self.put(&TEXT, value);
                self.key.deadline.write(stamp, *deadline);
            }
            Edit::Put { element, value, keeps_deadline } => {
                self.put(element, value);
                if element.kind == Kind::Hash && !keeps_deadline {
                    self.expire_field(&element.name, stamp, None);
                }
            }
            Edit::Remove { element, as_of } => drop(self.write(element, *as_of, None)),
            Edit::Clear { as_of } => self.clear(*as_of),
            Edit::Deadline { field: None, at, as_of } => self.key.deadline.write(*as_of, *at),
            Edit::Deadline { field: Some(field), at, as_of } => {
                self.expire_field(field, *as_of, *at)
            }
            Edit::Add { element, run, total } => {
                let counted = Tally { last: stamp, total: *total };
                self.count(element, *run, Run { counted, replaced: Tally::default() });
            }
            Edit::Seen { element, run, tally } => {
                self.seen.insert((&element.name, *run));
                // Otherwise the run is folded into the value, which the write replaces.
                if tally.last > settled || self.key.runs(element).any(|(began, _)| began == *run) {
                    self.count(element, *run, Run { counted: *tally, replaced: *tally });
                }
            }
            Edit::Push { end, values } => {
                if self.claim(Kind::List, stamp) {
                    let steps = self.key.list.get_or_insert_default().push(stamp, *end, values);
                    self.steps.extend(steps.into_iter().map(Step::List));
                }
            }
            Edit::Raise(ranks) => self.raise(ranks),
            Edit::Group { element, position, seen } => {
                self.start_group(
                    element,
                    Start { stamp, position: *position, horizon, seen: seen.clone() },
                );
            }
            Edit::Ack { group, ids, is_done } => self.acknowledge(group, ids, *is_done),
            Edit::Patch { base, patch } => self.patch(*base, patch, settled),
            Edit::Miss { element, patch } => {
                if let Some(cell) = self.cell_for_write(element, *patch) {
                    note_miss(cell, *patch);
                }
            }
            Edit::Restate { element, value, as_of } => self.restate(element, value, *as_of),
            Edit::Pull(stretch) => {
                let steps = self.list_with(stretch).map(|list| list.pull(stretch, horizon, stamp));
                self.steps.extend(steps.into_iter().flatten().map(Step::List));
            }
            Edit::Replace { stretch, value } => {
                let list = self.list_with(stretch);
                let step = list.and_then(|list| list.replace(stretch, horizon, stamp, value));
                self.steps.extend(step.map(Step::List));
            }
        }
    }

    /// Decides the type of the key, given a write of `kind` at `stamp`. Returns whether the type allows that write.
    fn claim(&mut self, kind: Kind, stamp: Stamp) -> bool {
        if stamp <= self.key.retyped {
            return false;
        }
        if self.key.kind != Some(kind) {
            if stamp <= self.key.newest {
                self.retype_up_to(stamp);
                return false;
            }
            let key = &mut *self.key;
            key.retyped = key.retyped.max(key.newest);
            key.cleared = key.cleared.max(key.retyped);
            (key.kind, key.list) = (Some(kind), None);
            key.cells = Cells::default();
            self.at_rest = None;
            self.steps.push(Step::KeepOnly(BTreeSet::new()));
        }
        self.key.newest = self.key.newest.max(stamp);
        true
    }

    /// Removes everything that was written up to `floor`, also runs and pushes.
    fn retype_up_to(&mut self, floor: Stamp) {
        self.key.retyped = floor;
        self.steps.extend(self.key.list.as_mut().and_then(|list| list.cut(floor)).map(Step::List));
        let counters = self.key.cells.iter_mut().filter_map(|(_, cell)| cell.counter.as_mut());
        counters.for_each(|counter| counter.retain(|began| began > floor));
        self.clear_up_to(floor);
    }

    fn clear(&mut self, as_of: Stamp) {
        for (name, cell) in self.key.cells.iter_mut() {
            forget_folded(cell, name, self.horizon, &self.seen);
        }
        self.clear_up_to(as_of);
    }

    /// Removes the values of all elements that were written up to `floor`.
    fn clear_up_to(&mut self, floor: Stamp) {
        let key = &mut *self.key;
        key.cleared = key.cleared.max(floor);
        let Some(kind) = key.kind.filter(|kind| *kind != Kind::List) else { return };
        self.at_rest = None;
        let (mut kept, mut shown) = (BTreeSet::new(), Vec::new());
        key.cells.retain(|name, cell| {
            let removal = cell.cut(floor).then_some(None);
            if cell.has_value || cell.counter.is_some() {
                kept.insert(name.into());
                show(cell, Element::new(kind, name.to_vec()), removal, &mut shown);
            }
            !cell.is_below(floor)
        });
        self.steps.push(Step::KeepOnly(kept));
        self.steps.append(&mut shown);
    }

    fn put(&mut self, element: &'c Element<'_>, value: &'c [u8]) {
        if !self.write(element, self.stamp, Some(value)) {
            self.steps.push(Step::Lost { element, value });
        } else if let (Kind::Stream, Some(groups)) = (element.kind, &self.key.groups)
            && let Some(id) = plain::id_of(&element.name)
        {
            // The write of a third region may have overtaken the entry.
            let done = groups.by_name.iter().filter(|(_, group)| group.is_done(id, self.stamp));
            self.steps.extend(
                done.map(|(name, _)| {
                    Step::Group(name.to_vec().into(), GroupStep::Finish(vec![id]))
                }),
            );
        }
    }

    /// The cell of a string or a document. `None`: a removal or another type wins against a write at `stamp`.
    fn cell_for_write(&mut self, element: &Element<'_>, stamp: Stamp) -> Option<&mut Cell> {
        let may_win = self.claim(element.kind, stamp) && stamp > self.key.cleared;
        may_win.then(|| cell_of(self.key, self.at_rest, element, self.stamp))
    }

    fn patch(&mut self, base: Stamp, patch: &'c Patch<'_>, settled: Stamp) {
        let (stamp, horizon, element) = (self.stamp, self.horizon, patch.element());
        let is_above_floor = self.cell_for_write(&element, stamp).is_some();
        if stamp <= self.key.retyped || (!is_above_floor && self.key.cells.get(&[]).is_none()) {
            return self.steps.push(Step::LostPatch(patch));
        }
        let cell = cell_of(self.key, self.at_rest, &element, stamp);
        // A replica must decide as its master, which may have collected the stamps earlier.
        cell.collect(element.kind, settled);
        // As any write, a patch replaces the increments that it has seen, even if it loses.
        forget_folded(cell, &[], horizon, &self.seen);
        let had_counter = cell.counter.is_some();
        show(cell, element, None, &mut self.steps);
        // A region forgets the stamp of a stable write in its own time.
        let has_base = cell.written.max(horizon) == base.max(horizon);
        if !is_above_floor || stamp <= cell.written {
            self.steps.push(Step::LostPatch(patch));
        } else if has_base && !had_counter && cell.is_patchable(settled) && patch.fits(self.at_rest)
        {
            cell.patches_mut();
            cell.written = stamp;
            self.steps.push(Step::Patch(patch));
        } else {
            note_miss(cell, stamp);
            self.steps.push(Step::Missed(patch));
        }
    }

    fn restate(&mut self, element: &'c Element<'_>, value: &'c [u8], as_of: Stamp) {
        let Some(cell) = self.cell_for_write(element, as_of) else { return };
        let mut steps = Vec::new();
        if cell.written == as_of {
            cell.note_whole();
        } else if cell.write(as_of, Some(value)) {
            show(cell, borrowed(element), Some(Some(value)), &mut steps);
        }
        self.steps.append(&mut steps);
    }

    fn start_group(&mut self, element: &'c Element<'_>, start: Start) {
        if !self.write(element, self.stamp, Some(&[])) {
            return;
        }
        let name = plain::group_of(&element.name).expect("names are checked when they are decoded");
        let (cells, position) = (&self.key.cells, start.position);
        let group = self.key.groups.get_or_insert_default().get_or_insert(name);
        group.start = Some(Box::new(start));
        // The position alone decides for all entries without stamps.
        let acknowledged = group.acks.keys().map(|id| (*id, cells.entry_stamp(*id)));
        let exceptions: BTreeSet<StreamId> = cells
            .entries()
            .chain(acknowledged)
            .filter(|(id, written)| group.is_done(*id, *written) != (*id <= position))
            .map(|(id, _)| id)
            .collect();
        let (open, done) = exceptions.into_iter().partition(|id| *id <= position);
        let steps = [GroupStep::Start { position, open }, GroupStep::Finish(done)];
        self.steps.extend(steps.map(|step| Step::Group(name.into(), step)));
    }

    fn acknowledge(&mut self, name: &'c [u8], ids: &[StreamId], is_done: bool) {
        let (cells, ack) = (&self.key.cells, Ack { stamp: self.stamp, is_done });
        let group = self.key.groups.get_or_insert_default().get_or_insert(name);
        let mut ids = ids.to_vec();
        ids.retain(|id| group.acknowledge(*id, cells.entry_stamp(*id), ack));
        let step = if is_done { GroupStep::Finish(ids) } else { GroupStep::Open(ids) };
        self.steps.push(Step::Group(name.into(), step));
    }

    /// Sets or removes the value of an element. Returns whether this write wins.
    fn write(&mut self, element: &'c Element<'_>, as_of: Stamp, value: Option<&'c [u8]>) -> bool {
        if !self.claim(element.kind, as_of) {
            return false;
        }
        // A removal at the floor still removes increments that were folded there.
        let is_above_floor =
            as_of > self.key.cleared || (as_of == self.key.cleared && value.is_none());
        if !is_above_floor && self.key.cells.get(&element.name).is_none() {
            return false;
        }
        let cell = cell_of(self.key, self.at_rest, element, self.stamp);
        // A write that loses still replaces the increments that it has seen.
        forget_folded(cell, &element.name, self.horizon, &self.seen);
        let is_winner = is_above_floor && cell.write(as_of, value);
        show(cell, borrowed(element), is_winner.then_some(value), &mut self.steps);
        is_winner
    }

    fn expire_field(&mut self, field: &'c [u8], as_of: Stamp, at: Option<UnixMs>) {
        if self.claim(Kind::Hash, as_of) && as_of > self.key.cleared {
            let cell =
                cell_of(self.key, self.at_rest, &Element::new(Kind::Hash, field), self.stamp);
            cell.deadline.write(as_of, at);
            self.steps.push(Step::FieldDeadline { field: field.into(), at: cell.deadline.at });
        }
    }

    fn count(&mut self, element: &'c Element<'_>, began: Stamp, to: Run) {
        if !self.claim(element.kind, began) {
            return;
        }
        let cell = cell_of(self.key, self.at_rest, element, self.stamp);
        let stored = self.stored.filter(|_| cell.has_value);
        let new = || Box::new(Counter::new(plain::get(stored, element).map(Vec::into)));
        cell.counter.get_or_insert_with(new).advance(began, to);
        show(cell, borrowed(element), None, &mut self.steps);
    }

    fn raise(&mut self, ranks: &'c [Rank]) {
        if !self.claim(Kind::String, self.stamp) || self.stamp <= self.key.cleared {
            return;
        }
        let cell = cell_of(self.key, self.at_rest, &TEXT, self.stamp);
        if self.stamp > cell.written {
            cell.raise(self.stamp, ranks);
            match cell.counter {
                Some(_) => show(cell, TEXT.clone(), None, &mut self.steps),
                None => self.steps.push(Step::Raise(ranks)),
            }
        }
    }

    /// The list, unless a write of another type or a flush has removed these elements.
    fn list_with(&mut self, stretch: &Stretch) -> Option<&mut ListOrder> {
        let is_there = match stretch {
            // The push may not have arrived yet.
            Stretch::Pushed { stamp, .. } => self.claim(Kind::List, *stamp),
            Stretch::Stable(_) => {
                self.key.kind == Some(Kind::List) && self.key.retyped <= self.horizon
            }
        };
        is_there.then(|| &mut **self.key.list.get_or_insert_default())
    }
}

/// The cell of an element that the change with this stamp concerns.
fn cell_of<'k>(
    key: &'k mut KeyStamps,
    at_rest: Option<Value<'_>>,
    element: &Element<'_>,
    stamp: Stamp,
) -> &'k mut Cell {
    let cell = key.cells.get_or_insert_with(&element.name, || Cell::at_rest(at_rest, element));
    cell.latest = cell.latest.max(stamp);
    cell
}

fn note_miss(cell: &mut Cell, patch: Stamp) {
    if patch > cell.written {
        let patches = cell.patches_mut();
        patches.missed = patches.missed.max(patch);
    }
}

/// Removes the runs that a writer has seen but does not name: it had folded them into the value that it replaces.
fn forget_folded(cell: &mut Cell, name: &[u8], horizon: Stamp, seen: &BTreeSet<(&[u8], Stamp)>) {
    if let Some(counter) = &mut cell.counter {
        counter.retain(|began| began > horizon || seen.contains(&(name, began)));
    }
}

/// Adds the steps after which the store shows a cell. `written`: the value or the removal that has just won.
fn show<'c>(
    cell: &mut Cell,
    element: Element<'c>,
    written: Option<Option<&'c [u8]>>,
    steps: &mut Vec<Step<'c>>,
) {
    let deadline = (element.kind == Kind::Hash)
        .then(|| Step::FieldDeadline { field: element.name.clone(), at: cell.deadline.at });
    let sum = cell.sum(element.kind).map(|sum| sum.map(|sum| Cow::Owned(sum.into())));
    match sum.or_else(|| written.map(|value| cell.with_raises(value))) {
        Some(Some(value)) => steps.push(Step::Put { element, value }),
        Some(None) => steps.push(Step::Remove(element)),
        None => {}
    }
    steps.extend(deadline);
}

fn borrowed<'c>(element: &'c Element<'_>) -> Element<'c> {
    Element::new(element.kind, &*element.name)
}
