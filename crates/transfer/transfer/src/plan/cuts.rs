//! One line through the histories of several shards.
//!
//! ```text
//!   shard-0   ... | Cut 17 | ........ | Cut 18 | ... | Cut 19 |
//!   shard-1   ......... | Cut 17 | ... | Cut 18 | ........          the end of the archive: 18 is the newest that both have
//! ```

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use base::{Slot, SlotSet, UnixMs};
use wire::effect::{Effect, only_key};

use super::shard::Shard;
use crate::error::TransferError;
use crate::names::LogName;
use crate::store::Store;

/// How far back a cut is looked for, in steps, ms.
const STEPS_MS: [u64; 4] = [60_000, 600_000, 3_600_000, 24 * 3_600_000];
/// The clocks of masters may differ by this much, ms.
const SKEW_MS: u64 = 10_000;
/// A write is followed by a cut within this, ms, as a rule.
pub(super) const LATE_MS: u64 = 10_000;

/// A cut that can be restored.
pub(super) struct Cut {
    pub(super) number: u64,
    /// By the clocks of people.
    pub(super) at_ms: UnixMs,
    /// Of each shard that had slots: which one it is, its last op, its slots.
    pub(super) ends: Vec<(usize, u64, SlotSet)>,
}

impl Cut {
    fn slots_count(&self) -> usize {
        self.ends.iter().map(|(_, _, slots)| slots.len()).sum()
    }
}

/// The cuts that a shard has, by their numbers: the op, and the time by the clocks of people.
#[derive(Default)]
struct Found {
    cuts: BTreeMap<u64, (u64, UnixMs)>,
    read: BTreeSet<LogName>,
}

/// The newest cut that is not newer than `at` and has every slot once. `is_partial`: slots may be missing, which others have; then it is one
/// with as many as can be.
pub(super) fn newest(
    store: &Store,
    shards: &mut [Shard],
    at: UnixMs,
    is_partial: bool,
) -> Result<Option<Cut>, TransferError> {
    let mut found: Vec<Found> = shards.iter().map(|_| Found::default()).collect();
    let (mut tried, mut best): (BTreeSet<u64>, Option<Cut>) = (BTreeSet::new(), None);
    for step_ms in STEPS_MS {
        let since = UnixMs(at.0.saturating_sub(step_ms));
        for (shard, found) in shards.iter().zip(&mut found) {
            read(store, shard, found, since, at)?;
        }
        for (number, at_ms) in times(shards, &found).into_iter().rev() {
            if !(since..=at).contains(&at_ms) || !tried.insert(number) {
                continue;
            }
            let Some(cut) = try_cut(store, shards, &found, (number, at_ms))? else { continue };
            if cut.slots_count() == Slot::COUNT {
                return Ok(Some(cut));
            }
            if best.as_ref().is_none_or(|best| best.slots_count() < cut.slots_count()) {
                best = Some(cut);
            }
        }
        if is_partial && best.is_some() {
            return Ok(best);
        }
    }
    Ok(None)
}

/// The time of each cut. If shards disagree, the time comes from the shard that is closest to its host's clock.
fn times(shards: &[Shard], found: &[Found]) -> BTreeMap<u64, UnixMs> {
    let mut all: Vec<(&Shard, &Found)> = shards.iter().zip(found).collect();
    all.sort_by_key(|(shard, _)| Reverse(shard.line.lead_ms().unsigned_abs()));
    let marks = all.into_iter().flat_map(|(_, found)| &found.cuts);
    let mut times = BTreeMap::new();
    times.extend(marks.map(|(number, (_, at_ms))| (*number, *at_ms)));
    times
}

/// Finds the cuts of a time.
fn read(
    store: &Store,
    shard: &Shard,
    found: &mut Found,
    since: UnixMs,
    until: UnixMs,
) -> Result<(), TransferError> {
    let since = UnixMs(shard.line.to_shard(since).0.saturating_sub(SKEW_MS));
    let until = shard.line.to_shard(until).plus_ms(SKEW_MS);
    for leg in shard.line.legs() {
        if leg.newest < since || leg.file.from > until || !found.read.insert(leg.file) {
            continue;
        }
        shard.visit(store, leg, |record| {
            // Marks are about no key, as few other effects are.
            if only_key(record.payload).is_none()
                && let Ok(Effect::Cut { number }) = Effect::decode(record.payload)
            {
                // The number is a time of the first shard. A shard that began after a clock was set has another time.
                let is_alike = number.abs_diff(record.head.time.0) <= SKEW_MS;
                let time = if is_alike { UnixMs(number) } else { record.head.time };
                found.cuts.insert(number, (record.head.opid.get(), shard.line.to_system(time)));
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(())
}

/// `None`: two shards had the same slot, or something before it is missing.
fn try_cut(
    store: &Store,
    shards: &mut [Shard],
    found: &[Found],
    (number, at_ms): (u64, UnixMs),
) -> Result<Option<Cut>, TransferError> {
    let (mut ends, mut all) = (Vec::new(), SlotSet::default());
    for (at, (shard, found)) in shards.iter_mut().zip(found).enumerate() {
        let Some((opid, _)) = found.cuts.get(&number).copied() else { continue };
        let slots = match shard.slots_at(store, opid) {
            Err(TransferError::OutOfReach(_)) => return Ok(None),
            slots => slots?,
        };
        if slots.meets(&all) {
            return Ok(None);
        }
        if !slots.is_empty() {
            slots.iter().for_each(|slot| all.insert(slot));
            ends.push((at, opid, slots));
        }
    }
    Ok(Some(Cut { number, at_ms, ends }).filter(|cut| !cut.ends.is_empty()))
}
