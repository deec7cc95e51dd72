//! Backups: what people want of them, what there is, and what is done with one of them.

use api::{
    ApiError, Backup, BackupFile, BackupPolicy, ChangeBackupPolicy, Check, CheckOutcome, ErrorCode,
    ExportBackup, Exported, FindBackups, OperationKind, TransferTask, is_shared,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use futures_util::FutureExt as _;
use planner::backups;
use planner::backups::model::BackupChange;
use planner::operations::model::{Operation, Phase};

use super::app::App;
use super::failure::{Failure, parse};
use super::operations::{self, JobAnswer};
use super::stores;
use crate::changes::commit::{check_understood, commit};
use crate::changes::facts::{no_instance, require_masters};
use crate::operations::stores::{able_to_export, find, list_store, locate, places};
use crate::operations::workers::worker;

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
    // A policy may lack the ID of its key. Naming the key again notes it.
    let chosen = match store == before.store && request.encrypt_key_file.is_none() {
        true => None,
        false => Some(stores::choose(&app, &name, &store, request.force).await?),
    };
    // The test of a store takes seconds, in which others may change the policy.
    let before = policy_of(&app, &name)?;
    let mut policy = change(&before)?;
    policy.store = chosen.unwrap_or(policy.store);
    if policy != before {
        let (instance, by) = (name.clone(), "REST".to_owned());
        commit(&app.controller, BackupChange::SetPolicy { instance, policy, by }).await?;
    }
    Ok(Json(policy_of(&app, &name)?))
}

/// A new leader must not say that there are no backups only because no worker has reported yet.
async fn until_listed(app: &App) -> Result<(), ApiError> {
    let listed = app.controller.until(|state, observed, now| {
        (!backups::is_list_incomplete(state, observed, now)).then_some(())
    });
    listed.await
}

pub(super) async fn list(State(app): State<App>) -> Result<Json<Vec<Backup>>, Failure> {
    until_listed(&app).await?;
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
    until_listed(&app).await?;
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
    until_listed(&app).await?;
    Ok(Json(find(&app.controller, &id)?.backup))
}

/// Has a backup made of the data as it is now.
pub(super) async fn create(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
) -> JobAnswer {
    require_masters(&app.controller, &name).await?;
    let order = BackupChange::Order { instance: name.clone(), id: String::new(), due: None };
    check_understood(&app.controller, &order.into(), "upgrade it first").await?;
    let (kind, text) = (OperationKind::Backup, format!("back up {name}"));
    operations::begin(&app, Operation::new(kind, Some(&name), text, &actor.who, Phase::QueueBackup))
        .await
}

/// Everything that is in a store, also of other clusters.
pub(super) async fn find_in_store(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> JobAnswer {
    let FindBackups { store } = parse(&body)?;
    backups::check_store(&store).map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    // A refusal that is certain comes at once. The job waits for workers that have not reported yet.
    worker(&app.controller, &store).now_or_never().transpose()?;
    let about = (OperationKind::Query, None, "list the backups of a store".to_owned());
    operations::spawn(&app, &actor, about, |runner| async move {
        let all = list_store(&runner, &store).await?.into_iter().flat_map(|(host, found)| {
            let own = (!is_shared(&store)).then_some(host);
            found.into_iter().map(move |it| Backup { host: own.clone(), ..it })
        });
        Ok::<_, ApiError>(newest_first(all.collect()))
    })
}

/// Restores the backup for a test, wherever it is.
pub(super) async fn verify(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
) -> JobAnswer {
    let instance = instance_of_backup(&id).map(str::to_owned);
    let about = (OperationKind::VerifyBackup, instance.as_deref(), format!("verify backup {id}"));
    operations::spawn(&app, &actor, about, |runner| async move {
        let places = places(&runner.controller, &locate(&runner, &id).await?).await?;
        let mut checks: Vec<Check> = Vec::new();
        for (host, store) in places {
            let task = TransferTask::Verify { store, id: id.clone() };
            checks.push(runner.ask(&host, task, (0, 99)).await?);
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
pub(super) async fn delete(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
) -> JobAnswer {
    let instance = instance_of_backup(&id).map(str::to_owned);
    let about = (OperationKind::DeleteBackup, instance.as_deref(), format!("delete backup {id}"));
    operations::spawn(&app, &actor, about, |runner| async move {
        for (host, store) in places(&runner.controller, &locate(&runner, &id).await?).await? {
            let task = TransferTask::Delete { store, id: id.clone() };
            runner.ask::<()>(&host, task, (0, 99)).await?;
        }
        Ok::<_, ApiError>(())
    })
}

/// Makes a `dump.rdb` of a backup, on a host that can read it.
pub(super) async fn export(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let ExportBackup { file, shard, host: wanted } = parse(&body)?;
    if !file.starts_with('/') {
        let text = format!("{file:?} is no whole path");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    let instance = instance_of_backup(&id).map(str::to_owned);
    let about = (OperationKind::ExportBackup, instance.as_deref(), format!("export backup {id}"));
    operations::spawn(&app, &actor, about, |runner| async move {
        let found = locate(&runner, &id).await?;
        let able = able_to_export(&runner.controller, &found, shard).await?;
        let own = able.iter().find(|(host, _)| Some(host) == wanted.as_ref());
        let Some((host, store)) = own.or(able.first()).cloned() else {
            let text = format!("no host has all shards of backup {id}");
            return Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("export them one by one with --shard; `pollux backup show` names them"));
        };
        let task = TransferTask::Export { store, id, shard, file };
        let exported: Exported = runner.ask(&host, task, (0, 99)).await?;
        Ok(BackupFile { host, exported })
    })
}

/// The instance that the ID of a backup names: `shop` in `shop-20261221-0300`.
fn instance_of_backup(id: &str) -> Option<&str> {
    id.rsplitn(3, '-').nth(2)
}
