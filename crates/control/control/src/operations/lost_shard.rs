//! Restores a shard from its archive after all its nodes have lost their data. The other shards keep serving.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::progress::Progress;
use api::{
    ApiError, ArchivedShard, Capabilities, Capability, Description, ErrorCode, NodePhase,
    PlanNotes, RecoveryPlan, RestoreShard, Seed, ShardRestored, TransferTask, is_shared,
};
use base::ShardId;
use futures_util::future::join_all;
use planner::observed::Observed;
use planner::operations::model::Phase;
use planner::restore::lost;
use planner::restore::model::SeededShard;
use planner::restore::recovery::Joined;
use planner::state::{Shard, State};

use super::restore_room::{self, Stored};
use super::runner::{Runner, conflict};
use super::workers::{worker, workers};
use crate::changes::facts::{no_instance, taken_ports};

/// The operation fails when the new node has reported an error for this long. The node goes on trying.
const TROUBLE_MAX: Duration = Duration::from_secs(60);
/// The progress (percent) that is reported when the archive has been found.
const FOUND: u8 = 10;

fn empty_hint(name: &str) -> String {
    format!(
        "{}; `pollux instance failover {name} --accept-data-loss` goes on without its keys",
        lost::earlier_state(name)
    )
}

pub(crate) fn lost_shard<'a>(
    state: &'a State,
    observed: &Observed,
    name: &str,
    id: ShardId,
) -> Result<&'a Shard, ApiError> {
    state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let Some(shard) = state.shards.get(&id).filter(|shard| shard.instance == name) else {
        return Err(ApiError::new(ErrorCode::NotFound, format!("{name} has no {id}")));
    };
    if !lost::is_lost(state, observed, shard) {
        let text = format!("{id} still has a node with data, which may be newer than its archive");
        return Err(ApiError::new(ErrorCode::Conflict, text).hint("see `pollux status`"));
    }
    Ok(shard)
}

/// Finds the shard's newest data in the store, and the hosts that have the data. No hosts means that all hosts reach it.
async fn find(
    runner: &Runner,
    store: &str,
    shard: ShardId,
) -> Result<(ArchivedShard, BTreeSet<String>), ApiError> {
    let mut hosts = workers(&runner.controller, store).await?;
    // An older agent could not read orders with this task.
    runner.controller.with(|_, observed, _| {
        let is_able = |reported: Capabilities| reported.has(Capability::StoreTasks);
        hosts.retain(|host| observed.agent_capabilities(host).is_some_and(is_able));
    })?;
    if is_shared(store) {
        hosts.truncate(1);
    }
    let task = TransferTask::FindShard { store: store.to_owned(), shard };
    let asked =
        hosts.iter().map(|host| runner.ask::<ArchivedShard>(host, task.clone(), (0, FOUND)));
    let answers = join_all(asked).await;
    let Some(newest) = answers.iter().flatten().max_by_key(|found| found.plan.end) else {
        let error = answers.into_iter().find_map(Result::err);
        let text = "no host can search the archive of a shard: finish the upgrade";
        return Err(error.unwrap_or_else(|| ApiError::new(ErrorCode::Conflict, text)));
    };
    let is_same = |it: &ArchivedShard| it.timeline == newest.timeline && it.plan == newest.plan;
    let homes = hosts.iter().zip(&answers).filter(|(_, answer)| answer.as_ref().is_ok_and(is_same));
    let homes = homes.filter(|_| !is_shared(store)).map(|(host, _)| host.clone());
    Ok((newest.clone(), homes.collect()))
}

/// The archive of the shard, for the check of room.
async fn stored<'a>(
    runner: &Runner,
    store: &'a str,
    (found, homes): (&ArchivedShard, &BTreeSet<String>),
) -> Result<Stored<'a>, ApiError> {
    let state = runner.controller.consensus.state();
    let then = found.instance.clone().or(state.description_of(runner.instance(&state)?));
    let then = then.ok_or_else(|| no_instance(runner.name()))?;
    let ArchivedShard { timeline, at_ms, bytes, estimated_bytes, .. } = *found;
    let estimated_bytes = [(found.plan.shard, estimated_bytes.max(bytes))].into();
    let plan = RecoveryPlan {
        cluster: None,
        instance: Description { timeline, ..then },
        shards: vec![found.plan.clone()],
        at_ms,
        bytes,
        notes: PlanNotes { estimated_bytes, ..PlanNotes::default() },
    };
    let hosts = match homes.is_empty() {
        true => [worker(&runner.controller, store).await?].into(),
        false => homes.clone(),
    };
    Ok(Stored {
        store,
        joined: Joined { plan, hosts: [(found.plan.shard, hosts)].into() },
        shift_ms: 0,
    })
}

pub(super) async fn plan(
    runner: &Runner,
    (store, archived): (&str, ShardId),
    request: RestoreShard,
    force: bool,
) -> Result<(), ApiError> {
    let (controller, name) = (&runner.controller, runner.name());
    let found = find(runner, store, archived).await.map_err(|error| error.hint(empty_hint(name)));
    let (found, hosts) = found?;
    let stored = stored(runner, store, (&found, &hosts)).await?;
    let ArchivedShard { timeline, plan, at_ms, bytes, hole, .. } = found;
    let taken = taken_ports(controller)?;
    let (command, missing) = controller.with(|state, observed, now| {
        let lost = lost_shard(state, observed, name, request.shard)?;
        let missing = lost.slots.iter().filter(|slot| !plan.slots.contains(*slot)).count();
        let (cluster, shard, end) = (controller.cluster, plan.shard, plan.end);
        let seed = Seed { store: store.to_owned(), cluster, timeline, shard, end, shift_ms: 0 };
        let data = Some(SeededShard { seed, slots: plan.slots, hosts });
        let reason = format!("writes after op {end} are lost");
        Ok::<_, ApiError>((
            lost::replacement(state, observed, lost, (data, reason), taken, now),
            missing,
        ))
    })??;
    let warning = format!(
        "{missing} slots came to the shard after its archive ends: their keys may be missing; {}",
        lost::earlier_state(name)
    );
    let mut warnings = Vec::from_iter(hole.into_iter().chain((missing > 0).then_some(warning)));
    warnings.extend(
        restore_room::check(runner, &stored, (name, std::slice::from_ref(&command)), force).await?,
    );
    let result = ShardRestored { shard: None, at_ms, bytes, warnings };
    match request.dry_run {
        true => runner.done(result).await,
        false => runner.advance(Phase::LoadShard(result), vec![command]).await,
    }
}

/// Waits until the new shard has a master with the data.
pub(super) async fn load(runner: &Runner, result: &ShardRestored) -> Result<(), ApiError> {
    let mut troubled_since: Option<Instant> = None;
    let loaded = runner.until(|state, observed, now| {
        let shard = runner.operation.shard.and_then(|id| state.shards.get(&id));
        let gone = || conflict("the new shard is gone: see `pollux events`".to_owned());
        let shard = shard.ok_or_else(gone)?;
        let (id, master) = (shard.id, observed.live_master(state, shard, now));
        if master.is_some_and(|master| master.phase == NodePhase::Ready) {
            return Ok(Progress::Done(id));
        }
        let nodes = || shard.nodes.iter().filter_map(|node| observed.nodes.get(node));
        let error = nodes().find_map(|seen| seen.error.as_ref());
        troubled_since = error.map(|_| troubled_since.unwrap_or_else(Instant::now));
        let is_lasting = troubled_since.is_some_and(|since| since.elapsed() >= TROUBLE_MAX);
        let damage = nodes().find_map(|seen| seen.damage.as_ref());
        if let Some(why) = damage.or(error.filter(|_| is_lasting)) {
            let text = format!("{id} cannot get its data, and goes on trying: {why}");
            return Err(conflict(text).hint(empty_hint(runner.name())));
        }
        let percent = nodes().find_map(|seen| seen.seeding.as_ref()).map_or(0, |it| it.percent);
        Ok(Progress::Waiting(
            percent.clamp(FOUND, 99),
            format!("{id} gets its data from the store"),
        ))
    });
    let shard = Some(loaded.await?);
    runner.done(ShardRestored { shard, ..result.clone() }).await
}
