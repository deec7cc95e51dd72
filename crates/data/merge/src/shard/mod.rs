//! The part of a global instance that one shard of one region keeps: its clock, its stamps, and its progress.
//!
//! | file | calls for |
//! |---|---|
//! | `local.rs` | the writes of this region |
//! | `remote.rs` | batches from other regions |
//! | `deadlines.rs` | expiry, and the writes by which a merge keeps deadlines and extended keys |
//! | `patches.rs` | the repair of a patch that a region cannot apply |
//! | `image.rs` | checkpoints, slot moves and joins |
//! | `rejoin.rs` | a member that was shut out |
//!
//! | when | the node calls |
//! |---|---|
//! | before each effect | `write`. A refusal has changed nothing. RENAME, COPY and MOVE are unfolded into plain effects first |
//! | increments; PFADD; XADD with `*`; XREADGROUP with `>` | `add`; `raise`; `own_stream_id`; `waiting` |
//! | every 5 ms while clients write, and else every second | `mark` |
//! | before it removes a due key | `is_deadline_final` |
//! | in housekeeping, also on replicas | `collect` |
//! | a batch arrives; a replica reads a note | `receive`, as one atomic group; `replay` |
//! | a checkpoint or a full sync | `save_in_parts`, and `restore` after the data |
//! | a slot move | on the giving shard `export`, `fence` and `release`; on the taking shard `load` and `fence` |
//!
//! Effects that only change the form of a value, and those of a slot move, must not reach `write`.
//! SADD and ZADD write their effect even if it changes nothing here, because it must win against an earlier removal.
//!
//! Invariants
//! - A master changes its `Shard` only in ways that it writes as notes, so [`Shard::replay`] leads to an equal one.
//!   The exception is [`Shard::collect`], which changes the result of no merge.
//! - Everything is kept by slot. Regions need not have the same shards.

mod deadlines;
mod image;
mod local;
mod patches;
mod rejoin;
mod remote;

use base::{Slot, UnixMs};
use store::{Entry, Place, Store};

use crate::change::{Change, Edit, TEXT};
use crate::host::Host;
use crate::key::Cause;
use crate::note::{Flush, Mark, Membership, Note, Report, Slots};
use crate::outcome::{Outcome, Step};
use crate::progress::Progress;
use crate::ranges::Ranges;
use crate::rules::Refusal;
use crate::stamp::{Member, Stamp};
use crate::table::{Row, Table};
pub use deadlines::{AWAY_GRACE_MS, Waiting};
pub use image::LoadError;
pub use local::Counted;
pub use rejoin::Receipt;
pub use remote::{Hold, Via};

/// Which keys the regions share: those that match one of the patterns, or all if there is none.
/// It is the same for all members, and does not change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyFilter(pub Vec<Box<[u8]>>);

impl KeyFilter {
    pub fn shares(&self, key: &[u8]) -> bool {
        self.0.is_empty() || self.0.iter().any(|pattern| base::glob::matches(pattern, key, false))
    }
}

/// Whether a region begins writes. It merges those of others in every mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    Writable,
    /// Clients do not write. Other writes are possible: the repairs of a merge, and the evictions of 0.4.0.
    ReadOnly,
    /// See [`base::skew::is_clock_off`].
    ClockOff,
}

#[derive(Clone, Debug)]
pub struct Shard {
    member: Member,
    filter: KeyFilter,
    /// An order of the config servers, so it is in no note and no image.
    pub mode: Mode,
    /// Memory is short, so a batch that adds data is held. The caller sets this before [`Shard::receive`].
    pub is_full: bool,
    /// A change inside a value of at least this length is sent as a patch (bytes). `usize::MAX` while a member cannot read patches.
    /// An order of the config servers, as `mode`.
    pub patched_min: usize,
    /// No change about patches is later.
    patched: Stamp,
    /// The highest stamp that this shard has made or seen.
    clock: Stamp,
    /// The slots that are global. Keys of other slots stay in this region.
    progress: Ranges<u16, Progress>,
    table: Table,
}

impl Shard {
    /// A shard without global slots. It gets them by [`Membership::Found`] or [`Shard::load`].
    pub fn new(member: Member, filter: KeyFilter) -> Shard {
        let (progress, table) = Default::default();
        let (mode, clock) = (Mode::Writable, Stamp::ZERO);
        let (patched_min, patched) = (usize::MAX, Stamp::ZERO);
        Shard { member, filter, mode, is_full: false, patched_min, patched, clock, progress, table }
    }

    /// A shard without stamps in which all slots are global. A write there has the result that it has here, and leaves no trace.
    #[must_use]
    pub fn for_rehearsal(&self) -> Shard {
        let mut shard = Shard::new(self.member, self.filter.clone());
        shard.patched_min = self.patched_min;
        shard.note_membership(&Membership::Found(crate::note::ALL_SLOTS));
        shard
    }

    /// The global slots, with the positions of their channels.
    pub fn progress(&self) -> impl Iterator<Item = (Slots, &Progress)> {
        self.progress.iter()
    }

    pub fn member(&self) -> Member {
        self.member
    }

    pub fn filter(&self) -> &KeyFilter {
        &self.filter
    }

    /// `None`: the slot is not global.
    pub fn progress_at(&self, slot: Slot) -> Option<&Progress> {
        self.progress.get(slot.get())
    }

    /// The parts of these slots that are not global.
    pub fn local_slots(&self, slots: Slots) -> Vec<Slots> {
        self.progress.gaps(slots)
    }

    /// The keys of these slots that have stamps, each with its database. Removed keys are among them.
    pub fn unsettled(&self, slots: &Slots) -> impl Iterator<Item = (u16, &[u8])> {
        self.table.rows(slots).map(|(db, row)| (db, row.key()))
    }

    pub fn stamped_keys(&self) -> usize {
        self.table.len()
    }

    /// About the memory of the stamps.
    pub fn stamp_bytes(&self) -> usize {
        self.table.bytes()
    }

    /// At most the memory that [`Shard::save_in_parts`] keeps in addition.
    pub fn bytes_kept_for_checkpoint(&self) -> usize {
        self.table.bytes_kept_for_clone()
    }

    /// Whether clients may write now.
    pub fn check_mode(&self) -> Result<(), Refusal> {
        match self.mode {
            Mode::Writable => Ok(()),
            Mode::ReadOnly => Err(Refusal::ReadOnly),
            Mode::ClockOff => Err(Refusal::ClockOff),
        }
    }

    /// Ends the batch of this shard's writes. Without writes the mark is a heartbeat.
    pub fn mark(&mut self, host: &mut dyn Host, now: UnixMs) {
        // A wrong time would push the clocks of all regions ahead.
        let now = (self.mode != Mode::ClockOff).then_some(now);
        let stamp = self.clock.next(self.member.region, now.unwrap_or(UnixMs(0)));
        let reports = self.note_own_mark(stamp);
        let wall = now.unwrap_or(stamp.time());
        host.note(&Note::Mark(Mark { member: self.member, stamp, wall, reports }));
    }

    pub fn change_membership(&mut self, host: &mut dyn Host, step: Membership) {
        self.note_membership(&step);
        host.note(&Note::Membership(step));
    }

    /// Forgets settled stamps of about `budget` keys. Masters and replicas call it, each in its own time.
    /// Returns whether it has ended a round through the table.
    pub fn collect(&mut self, budget: usize) -> bool {
        let settled_in =
            |slot| self.progress.get(slot).map_or(Stamp::ZERO, |progress| progress.settled);
        self.table.collect(budget, settled_in)
    }

    /// Follows a note of the log, on a replica or in recovery. `store` has the effects before the note, and no others.
    pub fn replay(&mut self, store: &Store, note: &Note<'_>) -> Result<(), LoadError> {
        match note {
            Note::Change(change) if change.db >= store.databases() => {
                return Err(LoadError::Mismatch);
            }
            Note::Change(change) => drop(self.note_change(store, Place::of(change.key), change)),
            Note::Flush(flush) => drop(self.note_flush(store, flush)),
            Note::Mark(mark) if mark.member == self.member => drop(self.note_own_mark(mark.stamp)),
            Note::Mark(mark) => self.note_peer_mark(mark),
            Note::Membership(step) => self.note_membership(step),
            Note::Load(image) => self.restore(store, image)?,
            Note::Fence { slots, is_fenced } => self.note_fence(slots, *is_fenced),
            Note::Release(slots) => self.note_release(slots),
            // The caller keeps timelines and receipts.
            Note::Begin { .. }
            | Note::End
            | Note::Former(_)
            | Note::Receipt(_)
            | Note::Offer { .. } => {}
        }
        Ok(())
    }

    fn check_writable(&self, progress: &Progress, cause: Cause) -> Result<(), Refusal> {
        match (self.mode, cause) {
            _ if progress.is_fenced => Err(Refusal::Fenced),
            (Mode::ReadOnly, Cause::Cleanup | Cause::Expiry) => Ok(()),
            _ => self.check_mode(),
        }
    }

    /// `None`: the key stays in this region.
    fn progress_of(&self, slot: Slot, key: &[u8]) -> Option<&Progress> {
        self.progress.get(slot.get()).filter(|_| self.filter.shares(key))
    }

    /// Merges a change into the stamps. `None`: its slot is not here.
    fn note_change<'c>(
        &mut self,
        store: &Store,
        place: Place,
        change: &'c Change<'_>,
    ) -> Option<Outcome<'c>> {
        self.clock = self.clock.max(change.stamp);
        if change.edits.first().is_some_and(Edit::is_about_patches) {
            self.patched = self.patched.max(change.stamp);
        }
        let progress = self.progress.get(place.slot.get())?;
        let flushed = progress.flushed(change.db);
        let outcome = self.table.change_row((change.db, place, change.key), |row| {
            // The latest SET of a key with a short row needs neither the long form nor a look at the store.
            if let Row::Short { brief, .. } = row
                && let [Edit::Set { value, deadline }] = &change.edits[..]
                && change.stamp > brief.latest().max(flushed)
            {
                brief.set = change.stamp;
                let put = Step::Put { element: TEXT.clone(), value: value[..].into() };
                return Outcome { steps: vec![put], deadline: *deadline, at: change.stamp.time() };
            }
            let stored = store.db(change.db).get_at(place, change.key);
            let stamps = row.lengthen(stored, flushed);
            let outcome = stamps.merge(change, stored.map(Entry::value), progress.settled);
            row.shorten(flushed);
            outcome
        });
        Some(outcome)
    }

    /// Merges a flush into the stamps. Returns the outcomes for keys with later writes; all other keys go.
    fn note_flush(
        &mut self,
        store: &Store,
        flush: &Flush,
    ) -> Vec<(u16, Box<[u8]>, Outcome<'static>)> {
        self.clock = self.clock.max(flush.stamp);
        let mut outcomes = Vec::new();
        for (slots, progress) in self.progress.within(flush.slots.clone()) {
            self.table.retain(&slots, |db, row| {
                if flush.db.is_some_and(|flushed| flushed != db) {
                    return true;
                }
                let is_later = row.latest() > flush.stamp;
                if is_later {
                    let stamps = row.lengthen(store.db(db).get(row.key()), progress.flushed(db));
                    let outcome = stamps.flush(flush.stamp);
                    row.shorten(progress.flushed(db).max(flush.stamp));
                    outcomes.push((db, row.key().into(), outcome));
                }
                is_later
            });
        }
        self.progress
            .within_mut(flush.slots.clone())
            .for_each(|progress| progress.flush(flush.db, flush.stamp));
        outcomes
    }

    fn note_own_mark(&mut self, stamp: Stamp) -> Vec<Report> {
        self.clock = self.clock.max(stamp);
        let open = self.progress.iter_mut().filter(|(_, progress)| !progress.is_fenced);
        let reports = open.map(|(slots, progress)| progress.mark(slots, stamp)).collect();
        self.progress.coalesce();
        reports
    }

    fn note_peer_mark(&mut self, mark: &Mark) {
        self.clock = self.clock.max(mark.stamp);
        for report in &mark.reports {
            for progress in self.progress.within_mut(report.slots.clone()) {
                progress.receive(self.member, mark, report);
            }
        }
    }

    fn note_membership(&mut self, step: &Membership) {
        if let Membership::Found(slots) = step {
            for gap in self.progress.gaps(slots.clone()) {
                self.progress.insert(gap, Progress::founded());
            }
        }
        for (_, progress) in self.progress.iter_mut() {
            match *step {
                Membership::Admit(member) if member.region != self.member.region => {
                    progress.admit(member)
                }
                Membership::Seal(member) => {
                    progress.peer_mut(member).into_iter().for_each(|peer| peer.is_sealed = true)
                }
                Membership::Retire(member) => progress.retire(member),
                Membership::Admit(_) | Membership::Found(_) => {}
            }
        }
    }

    fn note_fence(&mut self, slots: &Slots, is_fenced: bool) {
        self.progress.within_mut(slots.clone()).for_each(|progress| progress.is_fenced = is_fenced);
    }

    fn note_release(&mut self, slots: &Slots) {
        self.progress.remove(slots.clone());
        self.table.forget(slots);
    }
}
