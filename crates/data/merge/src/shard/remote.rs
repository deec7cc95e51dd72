//! The batches that arrive from other regions.

use std::collections::BTreeSet;
use std::hint::black_box;

use base::skew::SKEW_MS_MAX;
use base::{Slot, UnixMs};
use store::{Place, Store};
use wire::effect::Effect;

use super::Shard;
use super::deadlines::{REWRITTEN_BYTES_MAX, SIZE_SAMPLES};
use crate::change::Change;
use crate::host::Host;
use crate::note::{Batch, Flush, Mark, Note, Report, Slots};
use crate::ranges::Ranges;

/// So many writes of a batch are prefetched together.
const PREFETCH_WRITES: usize = 16;

/// The sender of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Via {
    /// The member that wrote it.
    Origin,
    /// Another member, which has sealed the origin.
    Relay,
}

/// Why a batch is not merged. No data has changed then.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Hold {
    #[error("the sender is not a member of the global instance, or is being removed")]
    NoMember,
    #[error("writes before this batch are missing")]
    Gap,
    #[error("the sender's clock is more than {} minutes ahead of this region's", SKEW_MS_MAX / 60_000)]
    Ahead,
    #[error("the sender has forgotten stamps that this region needs: it has shut this region out")]
    ShutOut,
    #[error("the sender writes to database {0}, which this region does not have")]
    NoSuchDatabase(u16),
    #[error("a change contradicts the mark of its batch")]
    Inconsistent,
    #[error(
        "it uses more memory than 'maxmemory' allows. Raise maxmemory in that region, or delete keys there"
    )]
    Full,
    #[error("it first sends long values again, which both regions have changed")]
    Restating,
}

impl Shard {
    /// Merges the part of a batch that is for this shard, not fenced, and new. Returns the number of writes merged.
    ///
    /// Batches may come twice and in any order. All that this call writes must be one atomic group.
    pub fn receive(
        &mut self,
        host: &mut dyn Host,
        batch: Batch<'_>,
        via: Via,
        now: UnixMs,
    ) -> Result<usize, Hold> {
        let Batch { writes, mark } = batch;
        let reports = self.new_reports(&mark, via)?;
        if reports.is_empty() {
            return Ok(0);
        }
        if mark.stamp.time() > now.plus_ms(SKEW_MS_MAX) {
            return Err(Hold::Ahead);
        }
        let due = self.due_writes(writes, &reports, host.store().databases())?;
        // Removals and heartbeats pass, so that a full region can be emptied from another one.
        if self.is_full && takes_memory(host.store(), &due) {
            return Err(Hold::Full);
        }
        self.answer_misses(host, due.iter().filter_map(Due::change).map(|(_, change)| change))?;
        let (count, mut due) = (due.len(), due.into_iter());
        let mut room = REWRITTEN_BYTES_MAX;
        while let Some(group) = due.as_slice().chunks(PREFETCH_WRITES).next() {
            self.prefetch(host.store(), group);
            for write in due.by_ref().take(PREFETCH_WRITES) {
                match write {
                    Due::Change(place, change) => {
                        self.merge_change(host, place, change, now, &mut room)
                    }
                    Due::Flush(flush) => self.merge_flush(host, &flush),
                }
            }
        }
        let mark = Mark { reports, ..mark };
        self.note_peer_mark(&mark);
        debug_assert_eq!(
            self.new_reports(&mark, via),
            Ok(Vec::new()),
            "a batch is merged only once"
        );
        host.note(&Note::Mark(mark));
        Ok(count)
    }

    /// Looks for the keys of some writes in stages, so that their cache misses overlap.
    fn prefetch(&self, store: &Store, writes: &[Due<'_>]) {
        let changes = || writes.iter().filter_map(Due::change);
        changes().for_each(|(place, it)| store.db(it.db).prefetch_table(place.slot));
        changes().for_each(|(place, it)| store.db(it.db).prefetch_bucket(place));
        changes().for_each(|(place, it)| _ = black_box(self.table.contains(it.db, place, it.key)));
        changes().for_each(|(place, it)| _ = store.db(it.db).prefetch_entry(place));
    }

    /// The reports of a mark, clipped to the slots of this shard that have not merged the mark yet.
    fn new_reports(&self, mark: &Mark, via: Via) -> Result<Vec<Report>, Hold> {
        let mut reports = Vec::new();
        for report in &mark.reports {
            for (slots, progress) in self.progress.within(report.slots.clone()) {
                let peer =
                    progress.peer(mark.member).filter(|peer| via == Via::Relay || !peer.is_sealed);
                let received = peer.ok_or(Hold::NoMember)?.received;
                if received >= mark.stamp || progress.is_fenced {
                    continue;
                }
                if received != report.since {
                    return Err(Hold::Gap);
                }
                // A mark from before this member's admission does not list it either, but is older than its copy.
                let is_listed = report.peers.contains(&self.member);
                if report.stable > if is_listed { progress.applied } else { progress.joined } {
                    return Err(Hold::ShutOut);
                }
                reports.push(Report { slots, ..report.clone() });
            }
        }
        Ok(reports)
    }

    /// The writes that these reports cover.
    fn due_writes<'a>(
        &self,
        writes: Vec<Note<'a>>,
        reports: &[Report],
        databases: u16,
    ) -> Result<Vec<Due<'a>>, Hold> {
        let covered: Ranges<u16, &Report> =
            reports.iter().map(|report| (report.slots.clone(), report)).collect();
        let mut due = Vec::with_capacity(writes.len());
        for write in writes {
            match write {
                Note::Change(change) => {
                    let place = Place::of(change.key);
                    let report =
                        covered.get(place.slot.get()).filter(|report| change.stamp > report.since);
                    let Some(report) = report else { continue };
                    let settled =
                        self.progress_of(place.slot, change.key).map(|progress| progress.settled);
                    if !settled
                        .is_some_and(|settled| (settled..=report.stable).contains(&change.horizon))
                    {
                        return Err(Hold::Inconsistent);
                    }
                    if change.db >= databases {
                        return Err(Hold::NoSuchDatabase(change.db));
                    }
                    due.push(Due::Change(place, change));
                }
                Note::Flush(flush) => {
                    let parts = covered
                        .within(flush.slots.clone())
                        .filter(|(_, report)| flush.stamp > report.since);
                    due.extend(parts.map(|(slots, _)| Due::Flush(Flush { slots, ..flush })));
                }
                _ => unreachable!("a batch has only changes and flushes before its mark"),
            }
        }
        Ok(due)
    }

    fn merge_flush(&mut self, host: &mut dyn Host, flush: &Flush) {
        let rows = self.table.rows(&flush.slots).filter(|(_, row)| row.latest() > flush.stamp);
        let survivors: Vec<_> = rows
            .filter_map(|(db, row)| Some((row.long()?.deadlines(), db, row.key().to_vec())))
            .collect();
        host.note(&Note::Flush(flush.clone()));
        let outcomes = self.note_flush(host.store(), flush);
        for db in
            (0..host.store().databases()).filter(|db| flush.db.is_none_or(|flushed| flushed == *db))
        {
            self.remove_unstamped(host, db, &flush.slots);
        }
        outcomes.into_iter().for_each(|(db, key, outcome)| outcome.carry_out(host, db, &key));
        for (deadlines, db, key) in survivors {
            self.restore_deadlines(host, db, &key, deadlines, flush.stamp);
        }
    }

    /// Removes the shared keys of these slots that have no stamps.
    fn remove_unstamped(&self, host: &mut dyn Host, db: u16, slots: &Slots) {
        let data = host.store().db(db);
        if data.is_empty() {
            return;
        }
        let slot_set = slots.clone().filter_map(Slot::new).collect();
        let is_all = self.filter.0.is_empty()
            && data.len_in(&slot_set) == data.len()
            && self.table.rows(slots).all(|(of, _)| of != db);
        if is_all {
            return host.apply(db, &Effect::FlushDb);
        }
        let keys = data.iter_in(&slot_set).map(store::Entry::key);
        let keys: Vec<Box<[u8]>> = keys
            .filter(|key| self.filter.shares(key) && !self.table.contains(db, Place::of(key), key))
            .map(Box::from)
            .collect();
        keys.iter().for_each(|key| host.apply(db, &Effect::Delete { key }));
    }
}

/// Whether the writes add more than they remove. A full cache sends its evictions among its new keys.
fn takes_memory(store: &Store, writes: &[Due<'_>]) -> bool {
    let (mut added, mut removed) = (0, BTreeSet::new());
    for (_, change) in writes.iter().filter_map(Due::change) {
        added += change.added_bytes();
        removed.extend(change.clears().then_some((change.db, change.key)));
    }
    let freed =
        removed.into_iter().filter_map(|(db, key)| store.db(db).memory_usage(key, SIZE_SAMPLES));
    added > freed.sum::<usize>()
}

/// A write that is to be merged.
enum Due<'a> {
    Change(Place, Change<'a>),
    Flush(Flush),
}

impl<'a> Due<'a> {
    fn change(&self) -> Option<(Place, &Change<'a>)> {
        if let Due::Change(place, change) = self { Some((*place, change)) } else { None }
    }
}
