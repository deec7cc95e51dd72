//! Decides whether the archive has the last writes of an instance: before a deletion for good, and before a restore.
//!
//! ```text
//!   request --> a new answer of each master names its last op --> an archive reports that op --> Done
//! ```
//!
//! The decision compares ops, not times: on a busy host a report can be seconds old when it arrives.

use std::collections::BTreeMap;

use base::{Position, ShardId, Tick};
use protocol::cuts;

use crate::observed::Observed;
use crate::state::{Instance, Shard, State};

/// Answers of a master that may be older than the request: on the way to the agent, at the agent, and on the way to the leader.
const ANSWERS_IN_FLIGHT: u32 = 3;

/// The time that the masters usually need to write a cut after a write, ms. A restore ends at a cut.
pub fn cut_ms(shards_count: usize) -> u64 {
    if shards_count > 1 { cuts::interval_ms_max(shards_count) * 5 / 2 } else { 0 }
}

/// The result of [`LastWrites::poll`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Archiving {
    /// The archive has the last writes, or the instance has no archive.
    Done,
    /// Not yet, for this reason.
    Pending(String),
    /// Waiting longer is of no use, for this reason.
    Failed(String),
}

/// One wait for the archive. Covers the writes that were acknowledged before the first poll.
#[derive(Debug, Default)]
pub struct LastWrites {
    targets: BTreeMap<ShardId, Target>,
    failing_since: Option<Tick>,
}

/// Finds the last op of one shard from the answers of its master. The shard's archive must reach that op.
#[derive(Debug)]
struct Target {
    /// The arrival of the master's newest answer, and the number of answers since the first poll.
    answered_at: Tick,
    answers_count: u32,
    /// The arrival of the first answer that is newer than the request.
    fresh_at: Option<Tick>,
    op: Option<Position>,
}

impl Target {
    fn new(now: Tick) -> Target {
        Target { answered_at: now, answers_count: 0, fresh_at: None, op: None }
    }

    /// Takes in the master's last op. `cut_ms`: the time that the master gets to write a cut.
    fn update(&mut self, last: Position, answered_at: Tick, cut_ms: u64) {
        if answered_at <= self.answered_at {
            return;
        }
        self.answered_at = answered_at;
        self.answers_count += 1;
        if self.answers_count > ANSWERS_IN_FLIGHT
            && answered_at.ms_since(*self.fresh_at.get_or_insert(answered_at)) >= cut_ms
        {
            // Later writes do not count, and a failover may have discarded ops.
            self.op = Some(self.op.map_or(last, |op| op.min(last)));
        }
    }
}

impl LastWrites {
    /// A failure that lasts this long ends the wait, ms. A failover and the restart of a worker take less.
    pub const FAILURE_MS_MAX: u64 = 10_000;

    /// Call this after each report.
    pub fn poll(
        &mut self,
        desired: &State,
        observed: &Observed,
        name: &str,
        now: Tick,
    ) -> Archiving {
        let Some(instance) = desired.instances.get(name).filter(|it| has_archive(desired, it))
        else {
            return Archiving::Done;
        };
        let cut_ms = cut_ms(instance.shards.len());
        let (mut behind, mut failure) = (None, None);
        let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
        for shard in shards.filter(|shard| !desired.is_new(shard)) {
            let target = self.targets.entry(shard.id).or_insert_with(|| Target::new(now));
            let master = observed.live_master(desired, shard, now);
            if let Some(master) = master
                && let Some(seen) = observed.nodes.get(&master.node)
            {
                target.update(master.position(), seen.answered_at, cut_ms);
            }
            let archives =
                observed.backups.archives(instance).filter(|(_, it)| it.shard == shard.id);
            let end = archives.filter_map(|(_, it)| Some(it.reach?.1.position)).max();
            let why = match target.op {
                Some(op) if op.opid == 0 || end >= Some(op) => continue,
                Some(_) => why_stopped(desired, observed, instance, shard, now),
                None => master.is_none().then(|| format!("no master of {} answers", shard.id)),
            };
            (behind, failure) = (behind.or(Some(shard.id)), failure.or(why));
        }
        let since = self.failing_since.unwrap_or(now);
        self.failing_since = failure.is_some().then_some(since);
        match (behind, failure) {
            (None, _) => Archiving::Done,
            (Some(shard), None) => Archiving::Pending(format!("the archive of {shard} lags")),
            (_, Some(why)) if now.ms_since(since) < Self::FAILURE_MS_MAX => Archiving::Pending(why),
            (_, Some(why)) => Archiving::Failed(why),
        }
    }
}

fn has_archive(desired: &State, instance: &Instance) -> bool {
    !instance.deleting
        && !desired.is_restoring(instance)
        && !desired.replacing.contains_key(&instance.name)
        && !desired.sources.contains_key(&instance.name)
        && desired.backups_of(&instance.name).policy.window_seconds > 0
}

/// Why no archive of the shard makes progress. A slow worker is no such reason.
fn why_stopped(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    shard: &Shard,
    now: Tick,
) -> Option<String> {
    let store = desired.backups_of(&instance.name).policy.store;
    if observed.backups.workers(&store, now).is_empty() {
        let why = observed.backups.why_idle().pop();
        return Some(why.unwrap_or_else(|| "no worker for backups reports".to_owned()));
    }
    let archives = observed.backups.archives(instance).filter(|(_, it)| it.shard == shard.id);
    archives.map(|(_, it)| it.error.clone()).collect::<Option<Vec<String>>>()?.pop()
}
