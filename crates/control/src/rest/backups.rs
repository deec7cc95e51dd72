//! Backups: what people want of them, what there is, and what is done with one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use api::{
    ApiError, Backup, BackupFile, BackupPolicy, ChangeBackupPolicy, Check, CheckOutcome, ErrorCode,
    ExportBackup, Exported, FindBackups, JobStatus, TransferTask, is_shared,
};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use base::ShardId;
use cluster::backups::model::BackupChange;
use cluster::backups::{self, Found, Place};

use super::app::App;
use super::commit::{check_understood, commit};
use super::failure::{Failure, parse};
use super::instances::no_instance;
use super::jobs::{self, Job};
use super::stores;

pub(super) type JobAnswer = Result<(StatusCode, Json<JobStatus>), Failure>;

/// Between two looks at a backup that is being made.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A backup that was made can be missing from the reports for this long, while a worker starts again.
const REPORT_MAX: Duration = Duration::from_secs(15);

pub(super) async fn policy(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<BackupPolicy>, Failure> {
    Ok(Json(policy_of(&app, &name)?))
}

fn policy_of(app: &App, name: &str) -> Result<BackupPolicy, ApiError> {
    let policy = app.controller.with(|state, _, _| {
        state.instances.contains_key(name).then(|| state.backups_of(name).policy)
    })?;
    policy.ok_or_else(|| no_instance(name))
}

pub(super) async fn change_policy(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<BackupPolicy>, Failure> {
    let request: ChangeBackupPolicy = parse(&body)?;
    let change = |before: &BackupPolicy| {
        backups::changed(before, &request).map_err(|why| ApiError::new(ErrorCode::Invalid, why))
    };
    let before = policy_of(&app, &name)?;
    let store = change(&before)?.store;
    let chosen = match store == before.store {
        true => None,
        false => Some(stores::choose(&app, &name, &store, request.force).await?),
    };
    // The test of a store takes seconds, in which others may change the policy.
    let before = policy_of(&app, &name)?;
    let mut policy = change(&before)?;
    policy.store = chosen.unwrap_or(policy.store);
    if policy != before {
        let (instance, by) = (name.clone(), "REST".to_owned());
        commit(&app, BackupChange::SetPolicy { instance, policy, by }).await?;
    }
    Ok(Json(policy_of(&app, &name)?))
}

pub(super) async fn list(State(app): State<App>) -> Result<Json<Vec<Backup>>, Failure> {
    let found = app.controller.with(|state, observed, _| {
        let all = state.instances.values().flat_map(|it| backups::find_listed(observed, it));
        all.map(|found| found.backup).collect::<Vec<Backup>>()
    })?;
    Ok(Json(newest_first(found)))
}

pub(super) async fn list_of(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<Vec<Backup>>, Failure> {
    let found = app.controller.with(|state, observed, _| {
        let found = backups::find_listed(observed, state.instances.get(&name)?);
        Some(found.into_iter().map(|found| found.backup).collect())
    })?;
    Ok(Json(found.ok_or_else(|| no_instance(&name))?))
}

fn newest_first(mut backups: Vec<Backup>) -> Vec<Backup> {
    backups.sort_by_key(|backup| std::cmp::Reverse(backup.at_ms));
    backups
}

pub(super) async fn show(
    State(app): State<App>,
    Path(id): Path<String>,
) -> Result<Json<Backup>, Failure> {
    Ok(Json(find(&app, &id)?.backup))
}

fn find(app: &App, id: &str) -> Result<Found, ApiError> {
    let found = app.controller.with(|state, observed, _| backups::find(state, observed, id))?;
    found.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no backup {id:?}")).hint(
            "`pollux backup list` shows those of the instances that are there, `pollux backup list --store STORE` all of a store",
        )
    })
}

/// Has a backup made of the data as it is now.
pub(super) async fn create(State(app): State<App>, Path(name): Path<String>) -> JobAnswer {
    app.controller.with(|state, observed, now| {
        let instance = state.instances.get(&name).ok_or_else(|| no_instance(&name))?;
        let mut shards = instance.shards.iter().filter_map(|id| state.shards.get(id));
        match shards.find(|shard| observed.live_master(state, shard, now).is_none()) {
            None => Ok(()),
            Some(shard) => {
                let text = format!("{} has no master", shard.id);
                Err(ApiError::new(ErrorCode::NotEligible, text))
            }
        }
    })??;
    let order = BackupChange::Order { instance: name.clone(), id: String::new(), due: None };
    check_understood(&app, &order.into(), "upgrade it first").await?;
    jobs::begin(&app, "waits for its turn", |job| make(job, name))
}

async fn make(job: Job, name: String) -> Result<Backup, ApiError> {
    let id = order(&job, &name).await?;
    let mut ended_at: Option<Instant> = None;
    loop {
        let (found, is_ordered, is_gone, trouble) =
            job.app.controller.with(|state, observed, _| {
                let instance = state.instances.get(&name);
                let is_gone = instance.is_none_or(|instance| instance.deleting);
                let found = instance.map(|instance| backups::find_all(observed, instance));
                let found = found.unwrap_or_default().into_iter();
                let found = found.map(|found| found.backup).find(|backup| backup.id == id);
                let ordered = state.backups_of(&name).ordered;
                let trouble = instance.and_then(|instance| backups::trouble(observed, instance));
                (found, ordered.is_some_and(|ordered| ordered.id == id), is_gone, trouble)
            })?;
        match found {
            // As long as it is ordered, a host would make it again if it were deleted.
            Some(backup) if backup.is_complete && !is_ordered => return Ok(backup),
            _ if is_gone => {
                let text = format!("instance {name} was deleted before backup {id} was made");
                return Err(ApiError::new(ErrorCode::Conflict, text));
            }
            _ if !is_ordered
                && ended_at.get_or_insert_with(Instant::now).elapsed() > REPORT_MAX =>
            {
                let text = format!("backup {id} was given up");
                return Err(
                    ApiError::new(ErrorCode::Conflict, text).hint("`pollux events` says why")
                );
            }
            Some(backup) => {
                job.tell(70, &format!("{id}: shards in the store: {}", backup.shards.len()))?;
            }
            None => {
                let why = trouble.map_or(String::new(), |why| format!("; {why}"));
                job.tell(30, &format!("{id}: its data goes to the store{why}"))?;
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Orders a backup of now as soon as no other one is being made; its ID.
async fn order(job: &Job, name: &str) -> Result<String, ApiError> {
    loop {
        let (other, id) = job.app.controller.with(|state, observed, _| {
            let other = state.backups_of(name).ordered.map(|other| other.id);
            (other, backups::id_now(name, observed.backups.time))
        })?;
        if let Some(other) = other {
            job.tell(0, &format!("waits for backup {other}, which is being made"))?;
            tokio::time::sleep(LOOK_EVERY).await;
            continue;
        }
        let order = BackupChange::Order { instance: name.to_owned(), id: id.clone(), due: None };
        match commit(&job.app, order).await {
            // One that was due has come first.
            Err(error) if error.code == ErrorCode::Conflict => {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            ordered => return ordered.map(|_| id),
        }
    }
}

/// A host whose worker can use the store.
pub(super) fn worker(app: &App, store: &str) -> Result<String, ApiError> {
    workers(app, store).map(|mut hosts| hosts.swap_remove(0))
}

/// All of them, at least one.
pub(super) fn workers(app: &App, store: &str) -> Result<Vec<String>, ApiError> {
    let (hosts, idle) = app.controller.with(|_, observed, now| {
        (observed.backups.workers(store, now), observed.backups.why_idle())
    })?;
    if !hosts.is_empty() {
        return Ok(hosts);
    }
    let text = "no host has a worker that could do it";
    Err(ApiError::new(ErrorCode::Conflict, text).hint(match idle.is_empty() {
        true => "their agents start one each, some seconds after their own start".to_owned(),
        false => idle.join("; "),
    }))
}

/// What a store has, by host. Where each has a store of its own, all of them are asked. The error: nobody could read anything.
async fn list_store(job: &Job, store: &str) -> Result<Vec<(String, Vec<Backup>)>, ApiError> {
    let mut hosts = workers(&job.app, store)?;
    if is_shared(store) {
        hosts.truncate(1);
    }
    let (mut all, mut failure) = (Vec::new(), None);
    for host in hosts {
        let task = TransferTask::List { store: store.to_owned() };
        match job.ask::<Vec<Backup>>(&host, task, (0, 99)).await {
            Ok(found) => all.push((host, found)),
            Err(error) => failure = Some(error),
        }
    }
    backups::complete_across_hosts(&mut all);
    match failure {
        Some(error) if all.iter().all(|(_, found)| found.is_empty()) => Err(error),
        _ => Ok(all),
    }
}

/// Everything that is in a store, also of other clusters.
pub(super) async fn find_in_store(State(app): State<App>, body: Bytes) -> JobAnswer {
    let FindBackups { store } = parse(&body)?;
    backups::check_store(&store).map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    workers(&app, &store)?;
    jobs::begin(&app, "looks into the store", |job| async move {
        let all = list_store(&job, &store).await?.into_iter().flat_map(|(host, found)| {
            let own = (!is_shared(&store)).then_some(host);
            found.into_iter().map(move |it| Backup { host: own.clone(), ..it })
        });
        Ok::<_, ApiError>(newest_first(all.collect()))
    })
}

/// A backup, also one that no archive tells of: its instance was deleted, or another one has taken its place. Then it is looked for in the
/// stores that instances have or had.
async fn locate(job: &Job, id: &str) -> Result<Found, ApiError> {
    let unknown = match find(&job.app, id) {
        Err(error) if error.code == ErrorCode::NotFound => error,
        found => return found,
    };
    let stores = job.app.controller.with(|state, _, _| {
        let deleted = state.recycle_bin.values().map(|gone| &gone.backups);
        let stores = state.backups.values().chain(deleted).map(|it| it.policy.store.clone());
        stores.chain([String::new()]).collect::<BTreeSet<String>>()
    })?;
    for store in stores {
        // One that cannot be read may have it as well; the others go before.
        let mut parts = list_store(job, &store).await.unwrap_or_default();
        parts.iter_mut().for_each(|(_, found)| found.retain(|backup| backup.id == id));
        let Some(first) = parts.iter().find_map(|(_, found)| found.first()).cloned() else {
            continue;
        };
        let place = |(host, found): (String, Vec<Backup>)| {
            let backup = found.into_iter().next()?;
            Some((host, Place { store: backup.store, shards: backup.shards.into_iter().collect() }))
        };
        let places: BTreeMap<String, Place> = parts.into_iter().filter_map(place).collect();
        let shards: BTreeSet<ShardId> =
            places.values().flat_map(|place| place.shards.iter().copied()).collect();
        let backup = Backup { shards: shards.into_iter().collect(), ..first };
        return Ok(Found { backup, places });
    }
    Err(unknown)
}

/// Where work on a backup is done, each host with the name that the store has there: a host that has its own store is the only one that
/// can read it.
fn places(app: &App, found: &Found) -> Result<Vec<(String, String)>, ApiError> {
    if is_shared(&found.backup.store) {
        let store = found.backup.store.clone();
        return Ok(vec![(worker(app, &store)?, store)]);
    }
    Ok(found.places.iter().map(|(host, place)| (host.clone(), place.store.clone())).collect())
}

/// Restores the backup for a test, wherever it is.
pub(super) async fn verify(State(app): State<App>, Path(id): Path<String>) -> JobAnswer {
    jobs::begin(&app, "waits for a worker", |job| async move {
        let places = places(&job.app, &locate(&job, &id).await?)?;
        let mut checks: Vec<Check> = Vec::new();
        for (host, store) in places {
            let task = TransferTask::Verify { store, id: id.clone() };
            checks.push(job.ask(&host, task, (0, 99)).await?);
        }
        let rank = |check: &Check| match check.outcome {
            CheckOutcome::Damaged => 0,
            CheckOutcome::Read => 1,
            CheckOutcome::Verified => 2,
        };
        let worst = checks.into_iter().min_by_key(rank);
        worst.ok_or_else(|| ApiError::new(ErrorCode::NotFound, "no host has it any more"))
    })
}

/// Removes the backup from each store that has it.
pub(super) async fn delete(State(app): State<App>, Path(id): Path<String>) -> JobAnswer {
    jobs::begin(&app, "waits for a worker", |job| async move {
        for (host, store) in places(&job.app, &locate(&job, &id).await?)? {
            let task = TransferTask::Delete { store, id: id.clone() };
            job.ask::<()>(&host, task, (0, 99)).await?;
        }
        Ok::<_, ApiError>(())
    })
}

/// Makes a `dump.rdb` of a backup, on a host that can read it.
pub(super) async fn export(
    State(app): State<App>,
    Path(id): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let ExportBackup { file, shard, host: wanted } = parse(&body)?;
    if !file.starts_with('/') {
        let text = format!("{file:?} is no whole path");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    jobs::begin(&app, "waits for a worker", |job| async move {
        let found = locate(&job, &id).await?;
        let able = able_to_export(&job.app, &found, shard)?;
        let own = able.iter().find(|(host, _)| Some(host) == wanted.as_ref());
        let Some((host, store)) = own.or(able.first()).cloned() else {
            let text = format!("no host has all shards of backup {id}");
            return Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("export them one by one with --shard; `pollux backup show` names them"));
        };
        let task = TransferTask::Export { store, id, shard, file };
        let exported: Exported = job.ask(&host, task, (0, 99)).await?;
        Ok(BackupFile { host, exported })
    })
}

/// Hosts that can read the shard, or all of them, each with the name that the store has there.
fn able_to_export(
    app: &App,
    found: &Found,
    shard: Option<ShardId>,
) -> Result<Vec<(String, String)>, ApiError> {
    let store = &found.backup.store;
    if is_shared(store) {
        return Ok(workers(app, store)?.into_iter().map(|host| (host, store.clone())).collect());
    }
    let has_it = |shards: &BTreeSet<ShardId>| match shard {
        Some(shard) => shards.contains(&shard),
        None => found.backup.shards.iter().all(|shard| shards.contains(shard)),
    };
    let places = found.places.iter().filter(|(_, place)| has_it(&place.shards));
    Ok(places.map(|(host, place)| (host.clone(), place.store.clone())).collect())
}
