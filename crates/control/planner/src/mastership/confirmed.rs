//! The positions that the in-sync sets have confirmed. A copy that ends earlier has gone back in time. Pure.
//!
//! ```text
//!   reports of all members --minimum--> Mark { written, durable } --merge--> every config server, and its disk
//! ```
//!
//! Marks change with every write, so they are not in the Raft state. They need no consensus: an older mark is still true.
//!
//! Invariants
//! - Every member of the in-sync set has reached the mark. So no failover cuts a log before the mark.
//! - A mark falls only after a master has begun without it. The mark then gets the next generation.

use std::collections::{BTreeMap, BTreeSet};

use api::{NodePhase, NodeState};
use base::{NodeId, Position, ShardId, Tick};
use serde::{Deserialize, Serialize};

use crate::observed::Observed;
use crate::state::{Shard, State};

/// How far all members of an in-sync set have come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Mark {
    pub generation: u64,
    /// A power cut may take a log back before this position.
    pub written: Position,
    /// Only an older copy of the disk ends before this position.
    pub durable: Position,
}

impl Mark {
    fn merge(&mut self, other: Mark) {
        if other.generation > self.generation {
            *self = other;
        } else if other.generation == self.generation {
            self.written = self.written.max(other.written);
            self.durable = self.durable.max(other.durable);
        }
    }
}

/// The mark of each shard.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Confirmed(pub BTreeMap<ShardId, Mark>);

impl Confirmed {
    pub fn of(&self, shard: ShardId) -> Mark {
        self.0.get(&shard).copied().unwrap_or_default()
    }

    /// Keeps the newer mark of each shard. The order of merges does not matter.
    pub fn merge(&mut self, other: &Confirmed) {
        for (shard, mark) in &other.0 {
            self.0.entry(*shard).or_default().merge(*mark);
        }
    }

    /// Drops the marks of shards without a disk. They have no disk that could go back in time, and must cause no writes.
    pub fn keep_those_on_disk(&mut self, desired: &State) {
        self.0.retain(|id, _| desired.shards.get(id).is_none_or(|shard| desired.has_disk(shard)));
    }

    /// Drops the marks of shards that cannot come back. `desired` may lag, and lack the newest shards.
    pub fn prune(&mut self, desired: &State) {
        let deleted = desired.recycle_bin.values().flat_map(|gone| &gone.shards);
        let deleted: BTreeSet<ShardId> = deleted.map(|shard| shard.id).collect();
        self.0.retain(|id, _| {
            desired.shards.contains_key(id) || deleted.contains(id) || id.0 >= desired.shards_made
        });
    }
}

impl Observed {
    /// Moves the mark of a shard with a live master to the positions that all members have reported.
    pub(crate) fn note_confirmed(&mut self, desired: &State, shard: &Shard, now: Tick) {
        let master = self.live_master(desired, shard, now);
        let Some(master) = master.filter(|it| it.phase == NodePhase::Ready) else { return };
        let newest = master.position();
        let mut counted = shard.in_sync.iter().chain(shard.joining.keys());
        let reached = counted.try_fold((newest.opid, newest.opid), |(written, durable), id| {
            let state = self.nodes.get(id)?.state.as_ref()?;
            // Otherwise the node's OpIDs may be those of another history.
            let follows = *id == master.node || state.followed == shard.epoch;
            follows.then(|| (written.min(state.written), durable.min(state.durable)))
        });
        let anchor = &mut self.shards.entry(shard.id).or_default().anchor;
        if anchor.epoch != newest.epoch || *anchor > newest {
            *anchor = newest;
        }
        let mark = self.confirmed.0.entry(shard.id).or_default();
        if newest < mark.written {
            let (generation, durable) = (mark.generation + 1, mark.durable.min(newest));
            *mark = Mark { generation, written: newest, durable };
        }
        let Some((written, durable)) = reached else { return };
        let position = |opid: u64| match opid >= anchor.opid {
            true => Position { epoch: anchor.epoch, opid },
            false => Position::default(),
        };
        mark.merge(Mark { written: position(written), durable: position(durable), ..*mark });
    }

    /// The confirmed position that this copy needs to count as in sync, if the copy ends earlier.
    pub(crate) fn missed_position(
        &self,
        desired: &State,
        shard: &Shard,
        copy: &NodeState,
        now: Tick,
    ) -> Option<Position> {
        let Mark { written, durable, .. } = self.confirmed.of(shard.id);
        if copy.position() >= written {
            return None;
        }
        // A power cut takes ops that were not synced. The shard goes on if no member has them, or if its durability allows the loss.
        let may_have = |id: &NodeId| match self.live_state(desired, *id, now) {
            Some(state) => state.position() >= written,
            None => self.nodes.get(id).is_none_or(|seen| !seen.lost_data),
        };
        let fsync =
            desired.instances.get(&shard.instance).and_then(|it| it.params.get("appendfsync"));
        let never_syncs = fsync.is_some_and(|policy| policy.eq_ignore_ascii_case("no"));
        let needs_all = desired.durability_of(shard).waits() || never_syncs;
        let is_older = copy.position() < durable || needs_all && shard.in_sync.iter().any(may_have);
        is_older.then_some(written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_falls_only_with_a_later_generation() {
        let table = |(generation, written, durable): (u64, &str, &str)| {
            let [written, durable] = [written, durable].map(|it| it.parse().expect("a position"));
            Confirmed([(ShardId(0), Mark { generation, written, durable })].into())
        };
        for (one, other, expect) in [
            ((0, "3-90", "3-80"), (0, "4-85", "3-70"), (0, "4-85", "3-80")),
            ((0, "3-90", "3-80"), (1, "3-20", "3-20"), (1, "3-20", "3-20")),
        ] {
            for (first, second) in [(one, other), (other, one)] {
                let mut merged = table(first);
                merged.merge(&table(second));
                assert_eq!(merged, table(expect));
            }
        }
    }
}
