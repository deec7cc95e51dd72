//! A shard whose data is on no node any more is replaced, while the other shards serve: see [`cluster::restore::lost`].

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::{
    ApiError, ArchivedShard, ErrorCode, Event, NodePhase, RestoreShard, Seed, ShardRestored,
    TransferTask, is_shared,
};
use axum::body::Bytes;
use axum::extract::{Path, State};
use base::ShardId;
use cluster::observed::Observed;
use cluster::restore::lost;
use cluster::restore::model::SeededShard;
use cluster::state::{Shard, State as Desired};
use futures_util::future::join_all;

use super::app::App;
use super::backups::{JobAnswer, workers};
use super::commit::commit;
use super::failure::parse;
use super::instances::{no_instance, taken_ports};
use super::jobs::{self, Job};

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The job ends when the new node has complained for this long. The node goes on trying.
const TROUBLE_MAX: Duration = Duration::from_secs(60);
/// By then the archive is found, in percent of the job.
const FOUND: u8 = 10;

/// Replaces the shard by an empty one if it is lost. Returns the event, which names the new shard.
pub(super) async fn begin_empty(app: &App, id: ShardId) -> Result<Option<Event>, ApiError> {
    let taken = taken_ports(app)?;
    let command = app.controller.with(|state, observed, now| {
        let shard = state.shards.get(&id).filter(|shard| lost::is_lost(state, observed, shard))?;
        let reason = format!("a person accepted the loss of the data of slots {}", shard.slots);
        Some(lost::replacement(state, observed, shard, (None, reason), taken, now))
    })?;
    let Some(command) = command else { return Ok(None) };
    let event = commit(app, command).await?.event;
    Ok(event.and_then(|event| app.controller.consensus.state().event(event).cloned()))
}

/// `POST /v1/instances/{name}/restore-shard`
pub(super) async fn restore(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let request: RestoreShard = parse(&body)?;
    let (store, archived) = app.controller.with(|state, observed, _| {
        let shard = lost_shard(state, observed, &name, request.shard)?;
        // A restore that has failed is tried again from the same archive.
        let archived = state.seeds.get(&shard.id).map_or(shard.id, |seed| seed.shard);
        Ok::<_, ApiError>((state.backups_of(&name).policy.store, archived))
    })??;
    jobs::begin(&app, "looks for the data", |job| async move {
        let found = find(&job, &store, archived).await;
        let (found, hosts) = found.map_err(|error| error.hint(empty_hint(&name)))?;
        carry_out(&job, (&name, request), store, found, hosts).await
    })
}

fn empty_hint(name: &str) -> String {
    format!("`pollux instance failover {name} --accept-data-loss` goes on without its keys")
}

fn lost_shard<'a>(
    state: &'a Desired,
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

/// The newest data of the shard in the store, and the hosts that have it; none: all hosts reach it.
async fn find(
    job: &Job,
    store: &str,
    shard: ShardId,
) -> Result<(ArchivedShard, BTreeSet<String>), ApiError> {
    let mut hosts = workers(&job.app, store)?;
    // An older agent could not read orders with this task.
    job.app.controller.with(|_, observed, _| {
        let version = |host: &String| observed.hosts.get(host).map(|it| it.agent.version.as_str());
        hosts.retain(|host| version(host) == Some(env!("CARGO_PKG_VERSION")));
    })?;
    if is_shared(store) {
        hosts.truncate(1);
    }
    let task = TransferTask::FindShard { store: store.to_owned(), shard };
    let asked = hosts.iter().map(|host| job.ask::<ArchivedShard>(host, task.clone(), (0, FOUND)));
    let answers = join_all(asked).await;
    let Some(newest) = answers.iter().flatten().max_by_key(|found| found.plan.end) else {
        let error = answers.into_iter().find_map(Result::err);
        let text = "no host runs the version of the leading config server: finish the upgrade";
        return Err(error.unwrap_or_else(|| ApiError::new(ErrorCode::Conflict, text)));
    };
    let homes = hosts.iter().zip(&answers).filter(|(_, answer)| answer.as_ref() == Ok(newest));
    let homes = homes.filter(|_| !is_shared(store)).map(|(host, _)| host.clone());
    Ok((newest.clone(), homes.collect()))
}

async fn carry_out(
    job: &Job,
    (name, request): (&str, RestoreShard),
    store: String,
    found: ArchivedShard,
    hosts: BTreeSet<String>,
) -> Result<ShardRestored, ApiError> {
    let (app, ArchivedShard { timeline, plan, at_ms, bytes, hole }) = (&job.app, found);
    let taken = taken_ports(app)?;
    let (command, missing) = app.controller.with(|state, observed, now| {
        let lost = lost_shard(state, observed, name, request.shard)?;
        let missing = lost.slots.iter().filter(|slot| !plan.slots.contains(*slot)).count();
        let (cluster, shard, end) = (app.cluster, plan.shard, plan.end);
        let seed = Seed { store, cluster, timeline, shard, end, shift_ms: 0 };
        let data = Some(SeededShard { seed, slots: plan.slots, hosts });
        let reason = format!("writes after op {end} are lost");
        Ok::<_, ApiError>((
            lost::replacement(state, observed, lost, (data, reason), taken, now),
            missing,
        ))
    })??;
    let warning = format!(
        "{missing} slots came to the shard after its archive ends: their keys may be missing"
    );
    let warnings = Vec::from_iter(hole.into_iter().chain((missing > 0).then_some(warning)));
    if request.dry_run {
        return Ok(ShardRestored { shard: None, at_ms, bytes, warnings });
    }
    let event = commit(app, command).await?.event;
    let shard = event.and_then(|event| app.controller.consensus.state().event(event)?.shard);
    let unknown = || ApiError::new(ErrorCode::Internal, "the new shard is not known");
    until_served(job, name, shard.ok_or_else(unknown)?).await?;
    Ok(ShardRestored { shard, at_ms, bytes, warnings })
}

/// Waits until the new shard has a master with the data.
async fn until_served(job: &Job, name: &str, id: ShardId) -> Result<(), ApiError> {
    let mut troubled_since: Option<Instant> = None;
    loop {
        let seen = job.app.controller.with(|state, observed, now| {
            let shard = state.shards.get(&id)?;
            let master = observed.live_master(state, shard, now);
            let nodes = || shard.nodes.iter().filter_map(|node| observed.nodes.get(node));
            let percent = nodes().find_map(|seen| seen.seeding.as_ref()).map(|it| it.percent);
            let damage = nodes().find_map(|seen| seen.damage.clone());
            let error = nodes().find_map(|seen| seen.error.clone());
            Some((master.is_some_and(|it| it.phase == NodePhase::Ready), percent, damage, error))
        })?;
        let gone =
            || ApiError::new(ErrorCode::Conflict, format!("{id} is gone: see `pollux events`"));
        let (serves, percent, damage, error) = seen.ok_or_else(gone)?;
        if serves {
            return Ok(());
        }
        troubled_since = error.as_ref().map(|_| troubled_since.unwrap_or_else(Instant::now));
        let is_lasting = troubled_since.is_some_and(|since| since.elapsed() >= TROUBLE_MAX);
        if let Some(why) = damage.or(error.filter(|_| is_lasting)) {
            let text = format!("{id} cannot get its data, and goes on trying: {why}");
            return Err(ApiError::new(ErrorCode::Conflict, text).hint(empty_hint(name)));
        }
        let percent = percent.unwrap_or(0).clamp(FOUND, 99);
        job.tell(percent, &format!("{id} gets its data from the store"))?;
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
