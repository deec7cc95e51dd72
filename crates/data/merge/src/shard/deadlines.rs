//! Deadlines between regions: when a due value is freed, and the repairs that a merge writes.
//!
//! | a change arrives | repair |
//! |---|---|
//! | an expiry that has not waited for this region, which had extended the deadline | the value is written again |
//! | such a value, and a client of this region has set a newer value | the newer value is written again |
//! | a DEL or a flush that leaves a value without its deadline | the deadline is set again |
//!
//! A repair is an ordinary change of this region. So regions converge whether or not their version makes repairs.

use base::UnixMs;
use store::{Entry, Place, Store, Value};
use wire::effect::Effect;

use super::Shard;
use super::local::Applier;
use crate::change::{Change, Remark};
use crate::host::Host;
use crate::key::Draft;
use crate::plain;
use crate::stamp::{Member, Stamp};

/// A region counts as away for expiry when it has sent no mark for this long (ms).
pub const AWAY_GRACE_MS: u64 = 10_000;
/// The same while memory is short (ms). A region sends a mark every second.
const SHORT_GRACE_MS: u64 = 2_000;
/// The most memory of the values that one batch rewrites (bytes). A batch and its repairs are one atomic group.
pub(super) const REWRITTEN_BYTES_MAX: usize = 128 << 20;
/// The number of elements from which the memory of a value is estimated.
pub(super) const SIZE_SAMPLES: usize = 16;

/// The facts that decide for which members an expiry waits.
#[derive(Clone, Copy, Debug)]
pub struct Waiting<'a> {
    pub now: UnixMs,
    pub read_only: &'a [Member],
    /// The alternative is an eviction, or a refused write.
    pub is_memory_short: bool,
}

impl Shard {
    /// Whether a due key, or a due field, may be freed. A writable member may have extended the deadline, so the expiry
    /// waits until the deadline has passed by that member's clock, too.
    ///
    /// A member that is away is not waited for if this region has set the deadline since, or if memory is short.
    pub fn is_deadline_final(
        &self,
        db: u16,
        key: &[u8],
        field: Option<&[u8]>,
        at: UnixMs,
        waiting: Waiting<'_>,
    ) -> bool {
        let place = Place::of(key);
        let Some(progress) = self.progress_of(place.slot, key) else { return true };
        let awaited = progress
            .peers
            .iter()
            .filter(|peer| peer.wall <= at && !waiting.read_only.contains(&peer.member));
        // A member that is still joining has sent no mark, and holds `applied` back since its admission.
        let Some(heard) = awaited.map(|peer| peer.received.max(progress.applied)).max() else {
            return true;
        };
        if waiting.is_memory_short {
            return waiting.now > heard.time().plus_ms(SHORT_GRACE_MS);
        }
        let set = self.table.get(db, place, key).map(|row| row.deadline_stamp(field));
        waiting.now > heard.time().plus_ms(AWAY_GRACE_MS)
            && set.is_some_and(|set| set.region() == self.member.region && set > heard)
    }

    /// The deadline of an expiry, and the numbers of the regions that have not confirmed it. `None`: all have.
    pub(super) fn unconfirmed(
        &self,
        store: &Store,
        db: u16,
        key: &[u8],
        expiry: &Effect<'_>,
    ) -> Option<(UnixMs, Vec<u8>)> {
        let place = Place::of(key);
        let stored = store.db(db).get_at(place, key);
        let at = match expiry {
            Effect::HashDelete { fields, .. } => fields
                .iter()
                .filter_map(|it| plain::field_deadline(stored.map(Entry::value), it))
                .max(),
            _ => stored.and_then(Entry::expiry),
        }?;
        let peers = self.progress_of(place.slot, key)?.peers.iter().filter(|peer| peer.wall <= at);
        let regions: Vec<u8> = peers.map(|peer| peer.member.region.get()).collect();
        (!regions.is_empty()).then_some((at, regions))
    }

    /// Merges the change of another region, with its repairs. `room`: the rest of [`REWRITTEN_BYTES_MAX`].
    pub(super) fn merge_change(
        &mut self,
        host: &mut dyn Host,
        place: Place,
        change: Change<'_>,
        now: UnixMs,
        room: &mut usize,
    ) {
        let Change { stamp, db, key, .. } = change;
        // A repair is later than the change that causes it.
        self.clock = self.clock.max(stamp);
        match change.remark() {
            Some(_) if !self.table.contains(db, place, key) => {}
            Some(Remark::Unconfirmed(at, regions))
                if regions.contains(&self.member.region.get()) =>
            {
                self.outlast_expiry(host, &change, now.max(at), room);
            }
            Some(Remark::Rewrite) => {
                self.repair(host, db, key, Applier::Caller, |draft| draft.outlast_rewrite(&change));
            }
            Some(Remark::Unconfirmed(..)) | None => {}
        }
        // Only a key with long stamps has writes that outlast a removal and bring no deadline.
        let row = if change.clears() { self.table.get(db, place, key) } else { None };
        let deadlines = row.and_then(|row| Some(row.long()?.deadlines()));
        if let Some(element) = self.log_and_merge(host, place, change, Applier::Merge) {
            self.repair(host, db, key, Applier::Caller, |draft| draft.miss(element, stamp));
        }
        if let Some(deadlines) = deadlines {
            self.restore_deadlines(host, db, key, deadlines, stamp);
        }
    }

    /// Runs before the merge of `expiry`, which then removes nothing here.
    fn outlast_expiry(
        &mut self,
        host: &mut dyn Host,
        expiry: &Change<'_>,
        now: UnixMs,
        room: &mut usize,
    ) {
        let Change { db, key, .. } = *expiry;
        let usage = host.store().db(db).memory_usage(key, SIZE_SAMPLES);
        let Some(bytes) = usage.filter(|bytes| *bytes <= *room) else { return };
        if !self.repair(host, db, key, Applier::Caller, |draft| draft.outlast_expiry(expiry, now)) {
            return;
        }
        *room -= bytes;
        // A group decides only for entries that are older than the group, so the groups need a second change.
        let Some(Value::Stream(stream)) = host.store().db(db).get(key).map(Entry::value) else {
            return;
        };
        let groups = Vec::from_iter(stream.groups().map(|(name, it)| (name.to_vec(), it.last_id)));
        for (name, position) in &groups {
            self.repair(host, db, key, Applier::Caller, |draft| draft.start_group(name, *position));
        }
    }

    /// Sets the `deadlines` from before a removal again, where the key or the field has outlasted the removal.
    pub(super) fn restore_deadlines(
        &mut self,
        host: &mut dyn Host,
        db: u16,
        key: &[u8],
        mut deadlines: Vec<(Option<Vec<u8>>, UnixMs)>,
        removal: Stamp,
    ) {
        let Some(entry) = host.store().db(db).get(key) else { return };
        deadlines.retain(|(field, _)| match (field, entry.value()) {
            (None, _) => entry.expiry().is_none(),
            (Some(field), Value::Hash(hash)) => {
                hash.contains(field) && hash.deadline(field).is_none()
            }
            (Some(_), _) => false,
        });
        if !deadlines.is_empty() {
            self.repair(host, db, key, Applier::Merge, |draft| {
                for (field, at) in deadlines {
                    draft.restore_deadline(field, at, removal);
                }
            });
        }
    }

    /// Returns whether a change was written. Its stamp does not use this region's time, which may be wrong.
    pub(super) fn repair<'a>(
        &mut self,
        host: &mut dyn Host,
        db: u16,
        key: &'a [u8],
        applier: Applier,
        edit: impl FnOnce(&mut Draft<'_, 'a>),
    ) -> bool {
        let written = self.begin(host, db, key, UnixMs(0), (applier, None), |draft| {
            edit(draft);
            Ok(())
        });
        matches!(written, Ok(Some(_)))
    }
}
