//! Admits and runs the steps of a change of `keep-together`.

use std::ops::Range;

use base::{KeyGroups, Slot, Tick};
use store::evict::Policy;
use transactions::message::{Failure, Regroup, Step, encode};

use super::ExecutionContext;
use crate::basics::clock::monotonic_clock;
use crate::policies::eviction::data_bytes;
use crate::policies::sharding::fence::{WATCH_PATIENCE_MS, recently_watched};

/// A flush or a swap reaches the shards at different times, and keys must not move in between. So rounds wait this long, ms.
const WHOLE_CHANGE_MS: u64 = 3_000;

/// An automatic group must leave this many times its own size free, but at most this part of `maxmemory`.
const RESERVE_FACTOR: u64 = 4;
const RESERVE_PART: u64 = 4;

/// A shard that is half full moves this part of `maxmemory` in a round, up to this many bytes, so that a growing group
/// ends before it fills the shard.
const URGENT_PART: u64 = 25;
const URGENT_BYTES_MAX: u64 = 8 << 20;

const NO_RESERVE: &str = "the shard that must take the keys is short of memory";
const NO_ROOM: &str = "the shard that must take the keys is out of memory or disk space";

impl ExecutionContext<'_> {
    /// Whether a step may take its locks, as far as regrouping is concerned.
    pub(super) fn admits_regroup(&self, step: &Step, now: Tick) -> bool {
        let is_wanted = match step.work.regroup.as_deref() {
            None => return true,
            // All masters must have the proxy's parameter. Otherwise two proxies could move the keys back and forth.
            Some(Regroup::Measure(groups)) => {
                *groups == self.node.env.config.settings().keep_together
                    && !self.node.awaits_grouping()
                    && self
                        .keys
                        .whole_changed_at
                        .is_none_or(|at| now.ms_since(at) >= WHOLE_CHANGE_MS)
                    && self.node.participant.round.is_none_or(|round| round.has_rested(now))
            }
            Some(Regroup::Export(..) | Regroup::Import(_)) => true,
        };
        is_wanted
            && step.work.locks.all
            && !self.keys.is_global()
            && self.node.moves.is_idle()
            && self.node.refusal_of_role(now).is_none()
    }

    /// Ends a range before the first recently watched key that would move. No slot holds the rounds up for long.
    fn spare_watches(&mut self, groups: &KeyGroups, range: Range<usize>) -> Range<usize> {
        let (now, waits_since) =
            (monotonic_clock(), self.node.participant.round_waits_since.take());
        let is_overdue = waits_since.is_some_and(|it| now.ms_since(it) >= WATCH_PATIENCE_MS);
        let (present, next) = (self.keys.grouping(), self.keys.grouping().with(&range, groups));
        let end = recently_watched(&self.node.front, self.keys, now)
            .filter(|key| present.slot_of(key) != next.slot_of(key))
            .map(|key| Slot::of(key).index())
            .filter(|slot| !is_overdue || *slot > range.start)
            .fold(range.end, usize::min);
        if end == range.start {
            self.node.participant.round_waits_since = waits_since.or(Some(now));
        }
        range.start..end
    }

    fn urgent_bytes(&self) -> usize {
        let (env, maxmemory) = (&self.node.env, self.node.env.limits.maxmemory);
        let is_half_full = data_bytes(env, &self.node.front, self.keys) > maxmemory / 2;
        let bytes = if is_half_full { (maxmemory / URGENT_PART).min(URGENT_BYTES_MAX) } else { 0 };
        bytes as usize
    }

    /// Whether the keys of an automatic group have brought the shard too near to `maxmemory`. No policy may evict for them.
    fn lacks_reserve(&self) -> bool {
        let (env, maxmemory) = (&self.node.env, self.node.env.limits.maxmemory);
        let added = self.node.participant.unordered_bytes.and_then(|it| u64::try_from(it).ok());
        let Some(added) = added.filter(|added| *added > 0 && maxmemory > 0) else { return false };
        let reserve = (RESERVE_FACTOR * added).min(maxmemory / RESERVE_PART);
        env.facts.startup_bytes + data_bytes(env, &self.node.front, self.keys) + reserve > maxmemory
    }

    pub(super) fn regroup(&mut self, regroup: &Regroup) -> Result<Vec<u8>, Failure> {
        if let Regroup::Export(..) = regroup {
            self.node.note_round(self.keys);
        }
        let sharding = self.node.sharding.as_ref().ok_or(Failure::Unavailable)?;
        let routes = sharding.routes();
        match regroup {
            Regroup::Measure(groups) => {
                let whole =
                    self.keys.measure_regroup(groups, routes.shards.len(), self.urgent_bytes())?;
                let range = whole.clone().map(|range| self.spare_watches(groups, range));
                let is_unused = self.node.participant.round.is_some_and(|it| it.is_unused);
                // A proxy of 0.4.0 reads only the range.
                Ok(encode(&(&range, is_unused && range == whole)))
            }
            Regroup::Export(groups, range) => {
                let (present, settings) = (self.keys.grouping(), self.node.env.config.settings());
                let is_forming = settings.keep_together_found.iter().any(|group| {
                    // A remnant keeps keys where they are, so that their group can end.
                    !group.is_remnant()
                        && groups.contains(group)
                        && !present.has_formed(group)
                        && sharding.slots().contains(group.slot())
                });
                let next = present.with(range, groups);
                let dumps =
                    self.keys.export_regrouped(&next, |slot| Some(routes.shard_of(slot)?.shard))?;
                let freed_bytes: i64 = dumps.iter().map(|(_, dump)| dump.len() as i64).sum();
                let participant = &mut self.node.participant;
                let added = participant.unordered_bytes.filter(|_| range.start > 0).unwrap_or(0);
                participant.unordered_bytes = is_forming.then_some(added - freed_bytes);
                if let Some(round) = &mut participant.round {
                    round.freed_bytes = freed_bytes;
                }
                Ok(encode(&dumps))
            }
            Regroup::Import(dump) => {
                // For a user's group, a cache evicts when the keys are unlocked.
                let evicts = self.node.env.config.settings().maxmemory_policy != Policy::NoEviction;
                // A shard that a group has filled must take back its own part of that group.
                let grows = self.node.participant.round.as_mut().is_none_or(|round| {
                    round.freed_bytes -= dump.len() as i64;
                    round.freed_bytes < 0
                });
                if self.node.is_full && grows && !evicts || self.keys.is_disk_scarce() {
                    return Err(Failure::Refused(NO_ROOM.to_owned()));
                }
                let ahead = self.node.grouping_ahead();
                let is_outdated = |key: &[u8]| {
                    ahead.is_some_and(|it| !sharding.slots().contains(it.slot_of(key)))
                };
                self.keys.import_regrouped(dump, is_outdated)?;
                if let Some(added) = &mut self.node.participant.unordered_bytes {
                    *added += dump.len() as i64;
                }
                // The stored keys show their real size. A refusal undoes the round before anything can be evicted.
                match grows && self.lacks_reserve() {
                    true => Err(Failure::Refused(NO_RESERVE.to_owned())),
                    false => Ok(Vec::new()),
                }
            }
        }
    }
}
