//! Admits and runs the steps of a change of `keep-together`.

use std::ops::Range;

use base::{KeyGroups, Slot, Tick};
use store::evict::Policy;
use transactions::message::{Dumps, Failure, Locks, Measured, Moving, Regroup, Step, encode};

use super::ExecutionContext;
use crate::basics::clock::monotonic_clock;
use crate::policies::eviction::data_bytes;
use crate::policies::sharding::fence::{WATCH_PATIENCE_MS, recently_watched};

/// A flush or a swap reaches the shards at different times, and keys must not move in between. So rounds wait this long, ms.
const WHOLE_CHANGE_MS: u64 = 3_000;

/// An automatic group must leave this many times its own size free, but at most this part of `maxmemory`.
const RESERVE_FACTOR: u64 = 4;
const RESERVE_PART: u64 = 4;

const NO_RESERVE: &str = "the shard that must take the keys is short of memory";
const NO_ROOM: &str = "the shard that must take the keys is out of memory or disk space";

impl ExecutionContext<'_> {
    /// Whether a step may take its locks, as far as regrouping is concerned. Narrows those locks to the keys that move.
    pub(super) fn admits_regroup(&self, step: &mut Step, now: Tick) -> bool {
        let Some(regroup) = step.work.regroup.as_deref() else { return true };
        let (table, from) = (&self.keys.transactions.table, self.keys.grouping().clone());
        let (is_wanted, to) = match regroup {
            // All masters must have the proxy's parameter. Otherwise two proxies could move the keys back and forth.
            Regroup::Measure(groups) => {
                let is_calm =
                    self.keys.whole_changed_at.is_none_or(|at| now.ms_since(at) >= WHOLE_CHANGE_MS);
                let is_wanted = *groups == self.node.env.config.settings().keep_together
                    && !self.node.awaits_grouping()
                    && is_calm
                    && table.moving().is_none()
                    && self.node.participant.round.is_none_or(|round| round.has_rested(now));
                (is_wanted, Some(groups.clone().into()))
            }
            Regroup::Export(groups, range) | Regroup::ExportInParts(groups, range) => {
                (true, Some(from.with(range, groups)))
            }
            // The export has locked the keys.
            Regroup::Import(_) | Regroup::NextPart(_) => {
                (self.node.participant.round.is_some_and(|it| it.id == step.header.id), None)
            }
        };
        let moving = to.map(|to| Box::new(Moving { from, to }));
        step.work.locks = Locks { all: moving.is_some(), moving, ..Locks::default() };
        is_wanted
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

    /// Whether the keys of an automatic group have brought the shard too near to `maxmemory`. No policy may evict for them.
    fn lacks_reserve(&self) -> bool {
        let (env, maxmemory) = (&self.node.env, self.node.env.limits.maxmemory);
        let added = self.node.participant.unordered_bytes.and_then(|it| u64::try_from(it).ok());
        let Some(added) = added.filter(|added| *added > 0 && maxmemory > 0) else { return false };
        let reserve = (RESERVE_FACTOR * added).min(maxmemory / RESERVE_PART);
        env.facts.startup_bytes + data_bytes(env, &self.node.front, self.keys) + reserve > maxmemory
    }

    pub(super) fn regroup(&mut self, regroup: &Regroup) -> Result<Vec<u8>, Failure> {
        match regroup {
            Regroup::Measure(groups) => {
                let whole = self.keys.measure_round(groups);
                let range = whole.clone().map(|range| self.spare_watches(groups, range));
                let is_unused =
                    range == whole && self.node.participant.round.is_some_and(|it| it.is_unused);
                Ok(encode(&Measured { range, is_unused, has_parts: true }))
            }
            Regroup::Export(groups, range) | Regroup::ExportInParts(groups, range) => {
                let mut dumps = self.export(groups, range)?;
                if let Regroup::Export(..) = regroup {
                    let parts = &mut self.node.participant.round_parts;
                    dumps
                        .iter_mut()
                        .try_for_each(|(to, dump)| self.keys.add_parts(parts, *to, dump))?;
                }
                dumps.iter().for_each(|(_, dump)| self.count_added(-(dump.len() as i64)));
                Ok(encode(&dumps))
            }
            Regroup::NextPart(to) => {
                let part = self.keys.export_part(&mut self.node.participant.round_parts, *to);
                part.inspect(|dump| self.count_added(-(dump.len() as i64)))
            }
            Regroup::Import(dump) => self.import(dump).map(|()| Vec::new()),
        }
    }

    fn count_added(&mut self, bytes: i64) {
        let participant = &mut self.node.participant;
        participant.unordered_bytes.iter_mut().for_each(|added| *added += bytes);
        participant.round.iter_mut().for_each(|round| round.added_bytes += bytes);
    }

    fn export(&mut self, groups: &KeyGroups, range: &Range<usize>) -> Result<Dumps, Failure> {
        self.node.note_round(self.keys);
        let sharding = self.node.sharding.as_ref().ok_or(Failure::Unavailable)?;
        let is_forming = self.node.env.config.settings().keep_together_found.iter().any(|group| {
            groups.contains(group)
                && !self.keys.grouping().has_formed(group)
                && group.slot().is_none_or(|slot| sharding.slots().contains(slot))
        });
        let added = &mut self.node.participant.unordered_bytes;
        *added = is_forming.then_some(added.filter(|_| range.start > 0).unwrap_or(0));
        let shard_of = |slot| Some(sharding.routes().shard_of(slot)?.shard);
        let parts = &mut self.node.participant.round_parts;
        let mut dumps = self.keys.export_round(parts, (groups, range), shard_of)?;
        let others = sharding.routes().shards.iter().filter(|it| !it.slots.is_empty());
        let others = others.map(|it| it.shard).filter(|shard| *shard != sharding.owner().shard);
        self.keys.add_stamp(&mut dumps, others);
        Ok(dumps)
    }

    fn import(&mut self, dump: &[u8]) -> Result<(), Failure> {
        self.count_added(dump.len() as i64);
        // A shard that a group has filled must take back its own part of that group.
        let grows = self.node.participant.round.is_none_or(|round| round.added_bytes > 0);
        // With an eviction policy, a full shard evicts other keys to make room for a group that the user has set.
        let evicts = self.node.env.config.settings().maxmemory_policy != Policy::NoEviction;
        if self.node.is_full && grows && !evicts || self.keys.is_disk_scarce() {
            return Err(Failure::Refused(NO_ROOM.to_owned()));
        }
        let sharding = self.node.sharding.as_ref().ok_or(Failure::Unavailable)?;
        let ahead = self.node.grouping_ahead().cloned();
        let is_outdated = |key: &[u8]| {
            ahead.as_ref().is_some_and(|it| !sharding.slots().contains(it.slot_of(key)))
        };
        self.keys.import_dump(&mut self.node.participant.round_parts, dump, is_outdated)?;
        // The stored keys show their real size. A refusal undoes the round before anything can be evicted.
        if grows && self.lacks_reserve() {
            Err(Failure::Refused(NO_RESERVE.to_owned()))
        } else {
            Ok(())
        }
    }
}
