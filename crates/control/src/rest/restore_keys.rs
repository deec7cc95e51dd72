//! A restore of keys into the running instance: first whether they fit, then the writes.

use std::collections::BTreeMap;

use api::{ApiError, ErrorCode, KeysOutcome, KeysRequest, TargetNode, TransferTask};
use base::{ShardId, SlotSet, clock};
use cluster::restore::misfit;
use cluster::restore::model::{KeysRestored, RecoveryChange};
use cluster::restore::recovery::{self, Joined};
use cluster::state::{Command, Shard};

use super::app::App;
use super::commit::commit;
use super::instances::no_instance;
use super::jobs::Job;
use super::restore_plan::PLANNED;

/// The percentage at which the memory is checked.
const CHECKED: u8 = 50;

/// Brings keys of the running instance to what they were. `force`: also if they do not fit.
pub(super) async fn restore_keys(
    job: &Job,
    (name, store): (&str, &str),
    joined: &Joined,
    (keys, force): (&KeysRequest, bool),
) -> Result<KeysOutcome, ApiError> {
    let mut warnings = Vec::new();
    let mut from = PLANNED;
    if keys.dry_run || has_maxmemory(&job.app, name)? {
        let trial = KeysRequest { dry_run: true, ..keys.clone() };
        let found = run(job, (name, store), joined, &trial, (PLANNED, CHECKED)).await?;
        if let Some(why) = misfit(&found.memory) {
            let text = format!("the {} keys do not fit: {why}", found.added + found.changed);
            if !force {
                return Err(ApiError::new(ErrorCode::Conflict, text).hint(
                    "nothing was changed. Raise maxmemory or choose fewer keys; --force restores them all the same",
                ));
            }
            warnings.push(text);
        }
        if keys.dry_run {
            return Ok(KeysOutcome { warnings, ..found });
        }
        from = CHECKED;
    }
    let restored =
        KeysRestored { at: clock::unix_ms(), pattern: keys.pattern.clone(), db: keys.db };
    let note = Command::from(RecoveryChange::NoteKeys { instance: name.to_owned(), restored });
    // The note only guards `--undo`, so a config server of an older version does not hold up the restore.
    if job.app.controller.consensus.is_understood(&note).await {
        commit(&job.app, note).await?;
    }
    let done = run(job, (name, store), joined, keys, (from, 99)).await?;
    Ok(KeysOutcome { warnings, memory: Vec::new(), ..done })
}

fn has_maxmemory(app: &App, name: &str) -> Result<bool, ApiError> {
    app.controller.with(|state, _, _| {
        let params = state.instances.get(name).map(|instance| state.params_of_nodes(instance));
        params.is_some_and(|params| params.get("maxmemory").is_some_and(|value| value != "0"))
    })
}

/// Has each host compare its part of the keys, and write them unless it is a dry run.
async fn run(
    job: &Job,
    (name, store): (&str, &str),
    joined: &Joined,
    keys: &KeysRequest,
    percentages: (u8, u8),
) -> Result<KeysOutcome, ApiError> {
    let nodes = masters(&job.app, name)?;
    let mut outcomes = Vec::new();
    for (host, plan) in joined.by_host() {
        let (store, plan) = (store.to_owned(), Box::new(plan));
        let (keys, nodes) = (keys.clone(), nodes.clone());
        let task = TransferTask::Keys { store, plan, keys, nodes };
        outcomes.push(job.ask::<KeysOutcome>(&host, task, percentages).await?);
    }
    // A master hides the keys of slots that it has given away, so these keys were not compared.
    if slots(&job.app, name)? != nodes.into_iter().map(|it| (it.shard, it.slots)).collect() {
        let text = format!("slots of {name} have moved meanwhile, and their keys may be left out");
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint("run the same command again when the scaling is over"));
    }
    Ok(recovery::sum(outcomes))
}

fn slots(app: &App, name: &str) -> Result<BTreeMap<ShardId, SlotSet>, ApiError> {
    app.controller.with(|state, _, _| {
        let shards = state.shards.values().filter(|shard| shard.instance == name);
        shards.map(|shard| (shard.id, shard.slots.clone())).collect()
    })
}

fn masters(app: &App, name: &str) -> Result<Vec<TargetNode>, ApiError> {
    app.controller.with(|state, observed, now| {
        let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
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
        let nodes: Option<Vec<TargetNode>> = shards.map(target).collect();
        let no_master = || {
            let text = format!("a shard of {name} has no master at present");
            ApiError::new(ErrorCode::NotEligible, text).hint("`pollux status` says why")
        };
        nodes.ok_or_else(no_master)
    })?
}
