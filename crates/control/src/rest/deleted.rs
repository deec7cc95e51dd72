//! The recycle bin: deleted instances with their data, which come back or go for good.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::{ApiError, DeletedInstance, ErrorCode, InstanceSummary, Undelete};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use base::ShardId;
use cluster::backups::model::BackupChange;
use cluster::observed::Observed;
use cluster::restore::model::{Keep, Undeletion};
use cluster::restore::recycle_bin::{self, is_stopped};
use cluster::state::State as Desired;

use super::app::App;
use super::commit::{check_understood, commit};
use super::failure::{Failure, parse};
use super::free;
use super::instances::{no_instance, summary, taken_ports};

/// How long deleted instances can come back: 7 days.
const KEPT_MS: u64 = 7 * 86_400_000;
/// How long nodes may take to end when nothing is wrong with them. A request is answered before its client gives up.
const STOP_MAX: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(20);

pub(super) async fn list(State(app): State<App>) -> Result<Json<Vec<DeletedInstance>>, Failure> {
    Ok(Json(app.controller.with(|state, _, _| recycle_bin::list(state))?))
}

/// Why the instance cannot go to the recycle bin but only for good, if that is so: there is nothing that could come back.
pub(super) fn has_nothing(state: &Desired, observed: &Observed, name: &str) -> bool {
    let Some(instance) = state.instances.get(name) else { return true };
    // What is restored or copied is still where it comes from.
    let is_copy = state.sources.contains_key(name) || state.is_restoring(instance);
    // What was written a moment ago is not in the state yet.
    let seen = observed.nodes.values().filter_map(|seen| seen.state.as_ref());
    let mut seen = seen.filter(|node| instance.shards.contains(&node.shard));
    let has_data = state.has_data(instance) || seen.any(|node| node.opid > 0);
    instance.deleting || is_copy || !has_data
}

/// Moves an instance to the recycle bin. Its port is free when this returns, unless a node takes long to end.
pub(super) async fn discard(app: &App, name: &str) -> Result<(), ApiError> {
    let keep = Keep { ms: KEPT_MS, why: "somebody deleted it".to_owned() };
    let discard = BackupChange::Discard { name: name.to_owned(), keep };
    let hint = format!(
        "upgrade it first, or remove the data for good: `pollux instance delete {name} --now --yes`"
    );
    check_understood(app, &discard.clone().into(), &hint).await?;
    commit(app, discard).await?;
    let newest = app
        .controller
        .with(|state, _, _| state.newest_deleted(name, |_| true).map(|(number, _)| number))?;
    match newest {
        Some(number) => until_stopped(app, number).await.map(drop),
        None => Ok(()),
    }
}

/// Returns when no process of the deleted instance is seen any more, or after a while. The shards whose masters have certainly ended.
pub(super) async fn until_stopped(app: &App, number: u64) -> Result<BTreeSet<ShardId>, ApiError> {
    let deadline = Instant::now() + STOP_MAX;
    loop {
        let (is_over, ended) = app.controller.with(|state, observed, now| {
            let gone = state.recycle_bin.get(&number);
            let look = |gone| (is_stopped(observed, gone, now), recycle_bin::ended(observed, gone));
            gone.map_or((true, BTreeSet::new()), look)
        })?;
        if is_over || Instant::now() >= deadline {
            return Ok(ended);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Removes the data of all deleted instances of that name for good; `false`: there are none.
pub(super) async fn purge(app: &App, name: &str) -> Result<bool, ApiError> {
    let numbers = app.controller.with(|state, _, _| {
        let of_name = state.recycle_bin.iter().filter(|(_, gone)| gone.instance.name == name);
        of_name.map(|(number, _)| *number).collect::<Vec<u64>>()
    })?;
    for number in &numbers {
        commit(app, BackupChange::Purge { number: *number }).await?;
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
    free::check_name(&app, &new)?;
    let endpoint = request.port.and_then(|port| gone.with_port(port)).unwrap_or(gone.endpoint);
    let ended = until_stopped(&app, number).await?;
    let another = |error: ApiError| match error.code {
        ErrorCode::Conflict | ErrorCode::Exists => error.hint("choose another port with --port"),
        _ => error,
    };
    free::check_endpoint(&app, &new, &endpoint, &gone.params).map_err(another)?;
    free::check_port(&app, &endpoint).await.map_err(another)?;
    let undeletion = Undeletion {
        number,
        name: new.clone(),
        endpoint,
        taken: taken_ports(&app)?,
        ended,
        replaces: None,
    };
    commit(&app, BackupChange::Undelete(Box::new(undeletion))).await.map_err(another)?;
    app.controller.step().await;
    Ok(Json(summary(&app, &new)?))
}
