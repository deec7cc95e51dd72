//! The recycle bin: deleted instances with their data, which come back or go for good.

use std::time::Duration;

use api::{
    ARCHIVE_WAIT_MS_MAX, ApiError, DeletedInstance, EraseRequest, ErrorCode, InstanceSummary,
    OperationKind, Undelete,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use planner::backups::model::BackupChange;
use planner::backups::{self, Archiving, LastWrites};
use planner::observed::Observed;
use planner::restore::model::{Keep, Undeletion};
use planner::restore::{self, recycle_bin};
use planner::state::State as Desired;

use super::app::App;
use super::failure::{Failure, parse};
use super::instances::summary;
use super::operations::{self, JobAnswer};
use crate::changes::commit::{check_understood, commit};
use crate::changes::facts::{no_instance, taken_ports};
use crate::changes::free;
use crate::operations::erase;
use crate::operations::undo::until_stopped;

/// How long deleted instances can come back: 7 days.
const KEPT_MS: u64 = 7 * 86_400_000;
/// The default wait for the archive, ms: clients up to 0.3.0 give a request up after 10 s.
const ARCHIVE_WAIT_MS: u64 = 7_000;

pub(super) async fn list(State(app): State<App>) -> Result<Json<Vec<DeletedInstance>>, Failure> {
    Ok(Json(app.controller.with(|state, _, _| recycle_bin::list(state))?))
}

/// Why the instance cannot go to the recycle bin but only for good, if that is so: there is nothing that could come back.
pub(super) fn has_nothing(state: &Desired, observed: &Observed, name: &str) -> bool {
    let Some(instance) = state.instances.get(name) else { return true };
    // What is restored or copied is still where it comes from.
    let is_copy = state.sources.contains_key(name)
        || state.is_restoring(instance)
        || state.is_loading_file(name);
    // What was written a moment ago is not in the state yet.
    let seen = observed.nodes.values().filter_map(|seen| seen.state.as_ref());
    let mut seen = seen.filter(|node| instance.shards.contains(&node.shard));
    let has_data = state.has_data(instance) || seen.any(|node| node.opid > 0);
    instance.deleting || is_copy || !has_data || !instance.has_disk()
}

/// Waits until the archive has the last writes of an instance that is about to be removed. Returns a warning if writes may be missing.
pub(super) async fn until_archived(
    app: &App,
    name: &str,
    wait_ms: Option<u64>,
) -> Result<Option<String>, ApiError> {
    let limit = Duration::from_millis(wait_ms.unwrap_or(ARCHIVE_WAIT_MS).min(ARCHIVE_WAIT_MS_MAX));
    let mut writes = LastWrites::default();
    let settled = app.controller.wait(limit, |state, observed, now| {
        observed.backups.note_awaited(name, now);
        !matches!(writes.poll(state, observed, name, now), Archiving::Pending(_))
    });
    settled.await?;
    app.controller.with(|state, observed, now| match writes.poll(state, observed, name, now) {
        Archiving::Pending(why) | Archiving::Failed(why) if !has_nothing(state, observed, name) => {
            Some(format!("the archive of {name} may lack its last writes: {why}"))
        }
        _ => None,
    })
}

/// Moves an instance to the recycle bin. Its port is free when this returns, unless a node takes long to end.
pub(super) async fn discard(app: &App, name: &str) -> Result<(), ApiError> {
    let keep = Keep { ms: KEPT_MS, why: "somebody deleted it".to_owned() };
    let discard = BackupChange::Discard { name: name.to_owned(), keep };
    let hint = format!(
        "upgrade it first, or remove the data for good: `pollux instance delete {name} --now --yes`"
    );
    check_understood(&app.controller, &discard.clone().into(), &hint).await?;
    commit(&app.controller, discard).await?;
    let newest = app
        .controller
        .with(|state, _, _| state.newest_deleted(name, |_| true).map(|(number, _)| number))?;
    match newest {
        Some(number) => until_stopped(&app.controller, number).await.map(drop),
        None => Ok(()),
    }
}

/// Removes the data of all deleted instances of that name for good; `false`: there are none.
pub(super) async fn purge(app: &App, name: &str) -> Result<bool, ApiError> {
    let numbers = app.controller.with(|state, _, _| {
        let of_name = state.recycle_bin.iter().filter(|(_, gone)| gone.instance.name == name);
        of_name.map(|(number, _)| *number).collect::<Vec<u64>>()
    })?;
    for number in &numbers {
        commit(&app.controller, BackupChange::Purge { number: *number }).await?;
    }
    Ok(!numbers.is_empty())
}

/// Removes what is left of deleted instances of that name. One that runs is another one, and stays.
pub(super) async fn remove(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<()>, Failure> {
    match purge(&app, &name).await? {
        true => Ok(Json(())),
        false => {
            let text = format!("there is no deleted instance {name:?}");
            Err(ApiError::new(ErrorCode::NotFound, text)
                .hint("`pollux instance list --deleted` shows those that there are")
                .into())
        }
    }
}

/// Brings the newest deleted instance of that name back.
pub(super) async fn undelete(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<InstanceSummary>, Failure> {
    let request: Undelete = if body.is_empty() { Undelete::default() } else { parse(&body)? };
    let found = app.controller.with(|state, _, _| {
        state.newest_deleted(&name, |_| true).map(|(number, gone)| (number, gone.instance.clone()))
    })?;
    let (number, gone) = found.ok_or_else(|| {
        no_instance(&name).hint(format!(
            "`pollux instance list --deleted` shows those that can come back; from a backup: `pollux restore {name} --as {name}`"
        ))
    })?;
    let new = request.name.unwrap_or(name);
    if !api::is_instance_name(&new) {
        let text = format!(
            "name {new:?}: 1 to 48 lowercase letters, digits and hyphens, starting with a letter"
        );
        return Err(ApiError::new(ErrorCode::Invalid, text).hint("choose one with --as").into());
    }
    if app.controller.with(|state, _, _| state.instances.contains_key(&new))? {
        let text = format!("instance {new} exists");
        return Err(ApiError::new(ErrorCode::Exists, text)
            .hint("bring it back under another name with --as")
            .into());
    }
    free::check_name(&app.controller, &new)?;
    let endpoint = request.port.and_then(|port| gone.with_port(port)).unwrap_or(gone.endpoint);
    let ended = until_stopped(&app.controller, number).await?;
    let another = |error: ApiError| match error.code {
        ErrorCode::Conflict | ErrorCode::Exists => error.hint("choose another port with --port"),
        _ => error,
    };
    free::check_endpoint(&app.controller, &new, &endpoint, &gone.params).map_err(another)?;
    free::check_port(&app.controller, &endpoint).await.map_err(another)?;
    let undeletion = Undeletion {
        number,
        name: new.clone(),
        endpoint,
        taken: taken_ports(&app.controller)?,
        ended,
        replaces: None,
    };
    commit(&app.controller, BackupChange::Undelete(Box::new(undeletion))).await.map_err(another)?;
    app.controller.step().await;
    Ok(Json(summary(&app, &new)?))
}

/// Removes the deleted instances of that name for good, with their archives and backups.
pub(super) async fn erase(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let request: EraseRequest =
        if body.is_empty() { EraseRequest::default() } else { parse(&body)? };
    let found = app.controller.with(|state, _, _| restore::erasure(state, &name))?;
    let (erasure, mut stores) = found.map_err(|why| ApiError::new(ErrorCode::Conflict, why))?;
    if let Some(store) = request.store {
        backups::check_store(&store).map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
        stores.insert(store);
    }
    let about = (OperationKind::Erase, Some(name.as_str()), format!("erase {name}"));
    operations::spawn(&app, &actor, about, |runner| async move {
        erase::erase(&runner, &erasure, stores).await
    })
}
