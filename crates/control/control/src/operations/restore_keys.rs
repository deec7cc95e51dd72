//! A restore of keys into the running instance: first whether they fit, then the writes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::progress::Progress;
use api::{ApiError, Destination, ErrorCode, KeysOutcome, KeysRequest, TargetNode, TransferTask};
use base::{ShardId, SlotSet, clock, patterns};
use planner::operations::model::{Phase, Restore};
use planner::restore::misfit;
use planner::restore::model::{KeysRestored, RecoveryChange};
use planner::restore::recovery::{self, Joined};
use planner::state::{Command, Shard};

use super::restore_plan::PLANNED;
use super::runner::Runner;
use crate::controller::Controller;

/// The percentage at which the memory is checked.
const CHECKED: u8 = 50;
/// How long the restore waits for a master whose report is late, or that is being replaced.
const MASTERS_TIMEOUT: Duration = Duration::from_secs(15);

/// The keys that the request selects.
fn keys(restore: &Restore) -> KeysRequest {
    let Destination::Keys(keys) = &restore.request.into else {
        unreachable!("only a restore of keys gets here")
    };
    let dry_run = keys.dry_run || restore.request.dry_run;
    KeysRequest { shift_ms: keys.shift_ms.max(restore.shift_ms), dry_run, ..keys.clone() }
}

/// Refuses keys that do not fit into memory, unless the restore is forced. Ends a dry run.
pub(super) async fn check(runner: &Runner, mut restore: Restore) -> Result<(), ApiError> {
    let (name, keys) = (runner.name(), keys(&restore));
    if keys.dry_run || has_maxmemory(&runner.controller, name)? {
        let trial = KeysRequest { dry_run: true, ..keys.clone() };
        let found = run(runner, &restore, &trial, (PLANNED, CHECKED)).await?;
        if let Some(why) = misfit(&found.memory) {
            let text = format!("the {} keys do not fit: {why}", found.added + found.changed);
            if !restore.request.force {
                return Err(ApiError::new(ErrorCode::Conflict, text).hint(
                    "nothing was changed. Raise maxmemory or choose fewer keys; --force restores them all the same",
                ));
            }
            restore.warnings.insert(0, text);
        }
        if keys.dry_run {
            restore.warnings.extend(without_key(&keys, &found));
            restore.warnings.extend_from_slice(&found.warnings);
            return runner.done(KeysOutcome { warnings: restore.warnings, ..found }).await;
        }
    }
    let restored = KeysRestored { at: clock::unix_ms(), pattern: keys.pattern, db: keys.db };
    let note = Command::from(RecoveryChange::NoteKeys { instance: name.to_owned(), restored });
    // The note only guards `--undo`, so a config server of an older version does not hold up the restore.
    let note = runner.controller.consensus.is_understood(&note).await.then_some(note);
    runner.advance(Phase::WriteKeys(Box::new(restore)), Vec::from_iter(note)).await
}

/// Resets the keys to their values at the restore point. A new leader compares all keys again.
pub(super) async fn write(runner: &Runner, restore: &Restore) -> Result<(), ApiError> {
    runner.check_recent("some keys may be restored already")?;
    runner.until_workers_report().await?;
    let done = run(runner, restore, &keys(restore), (CHECKED, 99)).await?;
    let mut warnings = restore.warnings.clone();
    warnings.extend(without_key(&keys(restore), &done));
    warnings.extend_from_slice(&done.warnings);
    if runner.is_resumed {
        let text = "another config server took over meanwhile: keys that were restored before that count as equal";
        warnings.push(text.to_owned());
    }
    runner.done(KeysOutcome { warnings, memory: Vec::new(), ..done }).await
}

/// The warning for a restore that has found no key.
fn without_key(keys: &KeysRequest, found: &KeysOutcome) -> Option<String> {
    let count = found.added + found.changed + found.removed + found.equal;
    let text = patterns::warning(&patterns::split(&keys.pattern)).filter(|_| count == 0)?;
    Some(format!("{text} in the restored state, or all such keys have expired"))
}

/// What remains of a cancelled restore. The worker is killed, so only its last report is known.
pub(super) fn left(runner: &Runner) -> String {
    let last =
        runner.controller.with(|_, seen, _| seen.work.progress.get(&runner.operation.id).cloned());
    let last =
        last.ok().flatten().map_or(String::new(), |(_, doing)| format!(" (last report: {doing})"));
    format!("keys that were written stay{last}; the same restore with --dry-run counts the rest")
}

fn has_maxmemory(controller: &Controller, name: &str) -> Result<bool, ApiError> {
    controller.with(|state, _, _| {
        let params = state.instances.get(name).map(|instance| state.params_of_nodes(instance));
        params.is_some_and(|params| params.get("maxmemory").is_some_and(|value| value != "0"))
    })
}

/// Has each host compare its part of the keys, and write them unless it is a dry run.
async fn run(
    runner: &Runner,
    restore: &Restore,
    keys: &KeysRequest,
    percentages: (u8, u8),
) -> Result<KeysOutcome, ApiError> {
    let (name, store) = (runner.name(), &restore.store);
    let joined = Joined { plan: restore.plan.clone(), hosts: restore.hosts.clone() };
    let nodes = masters(runner, percentages.0).await?;
    let mut outcomes = Vec::new();
    for (host, plan) in joined.by_host() {
        let (store, plan) = (store.to_owned(), Box::new(plan));
        let (keys, nodes) = (keys.clone(), nodes.clone());
        let task = TransferTask::Keys { store, plan, keys, nodes };
        outcomes.push(runner.ask::<KeysOutcome>(&host, task, percentages).await?);
    }
    // A master hides the keys of slots that it has given away, so these keys were not compared.
    if slots(&runner.controller, name)?
        != nodes.into_iter().map(|it| (it.shard, it.slots)).collect()
    {
        let text = format!("slots of {name} have moved meanwhile, and their keys may be left out");
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint("run the same command again when the scaling is over"));
    }
    Ok(recovery::sum(outcomes))
}

fn slots(controller: &Controller, name: &str) -> Result<BTreeMap<ShardId, SlotSet>, ApiError> {
    controller.with(|state, _, _| {
        let shards = state.shards.values().filter(|shard| shard.instance == name);
        shards.map(|shard| (shard.id, shard.slots.clone())).collect()
    })
}

async fn masters(runner: &Runner, percent: u8) -> Result<Vec<TargetNode>, ApiError> {
    let (name, begun) = (runner.name(), Instant::now());
    let found = runner.until(|state, observed, now| {
        let instance = runner.instance(state)?;
        let shards = instance.shards.iter().filter_map(|id| state.shards.get(id));
        let target = |shard: &Shard| {
            let master = observed.live_master(state, shard, now)?;
            let address = state.nodes.get(&master.node)?.address.clone()?;
            Some(TargetNode {
                shard: shard.id,
                node: master.node,
                incarnation: master.incarnation,
                address,
                slots: shard.slots.clone(),
            })
        };
        match shards.map(target).collect() {
            Some(nodes) => Ok(Progress::Done(nodes)),
            None if begun.elapsed() < MASTERS_TIMEOUT => {
                Ok(Progress::Waiting(percent, "waits until each shard has a master".to_owned()))
            }
            None => {
                let text = format!("a shard of {name} has no master at present");
                Err(ApiError::new(ErrorCode::NotEligible, text).hint("`pollux status` says why"))
            }
        }
    });
    found.await
}
