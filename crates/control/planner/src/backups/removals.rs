//! Mass removals of keys: each becomes one event, with the command that undoes it.
//!
//! One mistake may reach several shards, at once or one after another. Its event waits until all shards are quiet.

use std::collections::BTreeMap;

use api::{Removal, RemovalRun};
use base::{ShardId, Tick};

use crate::backups::model::BackupChange;
use crate::observed::Observed;
use crate::restore::model::RecoveryChange;
use crate::state::{Command, Instance, State};

/// How long shards may take to report the same command, ms.
const TOGETHER_MS: u64 = 2_000;
/// The longest pause between the runs of two shards that belong to one mistake, ms.
const GAP_MS_MAX: u64 = 3_000;
/// An event waits at most this long for the end of its runs, ms.
const WAIT_MS_MAX: u64 = 120_000;

/// The oldest removal that has no event, as alternative commands, the newest form first.
/// Only the first form that all config servers can read takes effect. The state refuses the later forms as duplicates.
pub(super) fn note(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<Vec<Command>> {
    let known = desired.backups_of(&instance.name).removals;
    let is_new = |shard: ShardId, removal: &Removal| {
        known.get(&shard).is_none_or(|known| *known < removal.before)
    };
    let states =
        desired.nodes_in(instance).filter_map(|it| observed.nodes.get(&it.id)?.state.as_ref());
    let (mut mass, mut runs) = (Vec::new(), Vec::new());
    for state in states {
        let new_runs = state.removal_runs.iter().filter(|it| is_new(state.shard, &it.removal));
        for removal in state.removals.iter().filter(|it| is_new(state.shard, it)) {
            // A node of 0.5.0 reports only single commands.
            let run = new_runs.clone().find(|it| it.removal.before == removal.before).cloned();
            mass.push((state.shard, run.unwrap_or_else(|| single(removal.clone()))));
        }
        let is_minor = |run: &&RemovalRun| !state.removals.contains(&run.removal);
        runs.extend(new_runs.filter(is_minor).map(|run| (state.shard, run.clone())));
    }
    mass.retain(|(_, run)| !is_of_queue(run, &runs));
    runs.retain(|(_, run)| !run.has_queue);
    mass.sort_by_key(|(_, run)| (run.removal.at_ms, run.removal.before));
    let (shard, first) = mass.first()?;
    let waited_ms = observed.backups.removal_ms(*shard, first.removal.before, now);
    runs.sort_by_key(|(_, run)| std::cmp::Reverse(run.removal.keys));
    let parts = together(&[mass, runs].concat());
    let is_active = parts.values().any(|run| run.is_active);
    if instance.shards.len() > 1 && waited_ms < TOGETHER_MS || is_active && waited_ms < WAIT_MS_MAX
    {
        return None;
    }
    let removals = BTreeMap::from_iter(parts.into_iter().map(|(shard, run)| (shard, run.removal)));
    let instance = instance.name.clone();
    let exact =
        RecoveryChange::NoteRemovals { instance: instance.clone(), removals: removals.clone() };
    let global = desired.globals.contains_key(&instance).then(|| Command::NoteGlobalRemovals {
        instance: instance.clone(),
        removals: removals.clone(),
    });
    let timed =
        Command::NoteTimedRemovals { instance: instance.clone(), removals: removals.clone() };
    let in_place = [exact.into(), BackupChange::NoteRemovals { instance, removals }.into()];
    Some([timed].into_iter().chain(global).chain(in_place).collect())
}

fn single(removal: Removal) -> RemovalRun {
    let (until_ms, (is_active, may_be_jobs, has_queue)) = (removal.at_ms, Default::default());
    RemovalRun { removal, until_ms, is_active, may_be_jobs, has_queue }
}

fn overlap(one: &RemovalRun, other: &RemovalRun) -> bool {
    one.removal.at_ms < other.until_ms.plus_ms(GAP_MS_MAX)
        && other.removal.at_ms < one.until_ms.plus_ms(GAP_MS_MAX)
}

/// Whether a run has removed the jobs of a queue in another shard. That shard then has a like part of the jobs.
fn is_of_queue(run: &RemovalRun, others: &[(ShardId, RemovalRun)]) -> bool {
    let has_its_queue = |other: &RemovalRun| {
        other.has_queue && overlap(run, other) && 4 * other.removal.keys >= run.removal.keys
    };
    run.may_be_jobs && others.iter().any(|(_, other)| has_its_queue(other))
}

/// The first of `all`, and for each other shard the first run that belongs to the same mistake.
fn together(all: &[(ShardId, RemovalRun)]) -> BTreeMap<ShardId, RemovalRun> {
    let mut parts = BTreeMap::from_iter(all.first().cloned());
    let meets = |one: &RemovalRun, other: &RemovalRun| {
        (&one.removal.command, &one.removal.user) == (&other.removal.command, &other.removal.user)
            && overlap(one, other)
    };
    while let Some((shard, run)) = all.iter().find(|(shard, run)| {
        !parts.contains_key(shard) && parts.values().any(|part| meets(part, run))
    }) {
        parts.insert(*shard, run.clone());
    }
    parts
}

#[cfg(test)]
mod tests {
    use base::{Epoch, Position, UnixMs};

    use super::*;

    /// Shard, op, command, start and end.
    type Row<'a> = (u32, u64, &'a str, u64, u64);

    fn run(&(shard, opid, command, at, until): &Row<'_>) -> (ShardId, RemovalRun) {
        let removal = Removal {
            before: Position { epoch: Epoch(1), opid },
            at_ms: UnixMs(at),
            command: command.into(),
            user: "default".into(),
            client: "10.0.0.9:4711".into(),
            keys: 10,
            keys_before: 10,
        };
        (ShardId(shard), RemovalRun { until_ms: UnixMs(until), ..single(removal) })
    }

    /// Returns the shards and ops of the mistake.
    fn parts(runs: &[Row<'_>]) -> Vec<(u32, u64)> {
        let found = together(&Vec::from_iter(runs.iter().map(run)));
        found.iter().map(|(shard, run)| (shard.0, run.removal.before.opid)).collect()
    }

    #[test]
    fn a_command_that_went_to_several_shards_is_one() {
        let all = [
            (0, 7, "FLUSHALL", 1_000, 1_000),
            (1, 3, "FLUSHALL", 1_010, 1_010),
            (2, 5, "EVAL", 1_020, 1_020),
            (0, 9, "FLUSHALL", 1_500, 1_500),
            (3, 8, "FLUSHALL", 9_000, 9_000),
        ];
        assert_eq!(parts(&all), [(0, 7), (1, 3)]);
    }

    #[test]
    fn runs_that_follow_each_other_through_the_shards_are_one() {
        let all = [
            (1, 4, "DEL", 20_000, 40_000),
            (3, 6, "DEL", 61_000, 80_000),
            (2, 5, "DEL", 41_000, 60_000),
            (0, 3, "DEL", 1_000, 19_000),
            (4, 7, "DEL", 90_000, 99_000),
        ];
        assert_eq!(parts(&all), [(0, 3), (1, 4), (2, 5), (3, 6)]);
    }

    #[test]
    fn the_queue_of_one_shard_explains_the_jobs_of_the_others() {
        let (shard, queue) = run(&(0, 1, "DEL", 1_000, 5_000));
        let queue = [(shard, RemovalRun { has_queue: true, ..queue })];
        for (at, may_be_jobs, expected) in
            [(1_000, true, true), (1_000, false, false), (9_000, true, false)]
        {
            let jobs = RemovalRun { may_be_jobs, ..run(&(1, 1, "DEL", at, at + 4_000)).1 };
            assert_eq!(is_of_queue(&jobs, &queue), expected, "{at} {may_be_jobs}");
        }
    }
}
