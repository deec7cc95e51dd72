//! Operations for users: list, show and cancel. `/v1/jobs/{id}` shows the same operations in a short form.

use api::{ApiError, ErrorCode, JobStatus, OperationKind, OperationStatus, TransferReport};
use auth::{Actor, forbidden};
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use planner::operations::model::{Operation, Phase};
use planner::operations::{self, find};
use serde::{Deserialize, Serialize};

use super::app::App;
use super::failure::{Failure, parse};
use super::forward::check_leads;
use super::hosts::{check_machine, machine_of};
use crate::operations::runner::{self, Runner};

pub(super) type JobAnswer = Result<(StatusCode, Json<JobStatus>), Failure>;

/// Begins an operation that survives a change of leader, and answers with 202.
pub(super) async fn begin(app: &App, operation: Operation) -> JobAnswer {
    let doing = operation.phase.name().to_owned();
    Ok(accepted(runner::begin(&app.controller, operation).await?, doing))
}

/// Begins an operation that ends with this leader, and answers with 202.
pub(super) fn spawn<T, F>(
    app: &App,
    actor: &Actor,
    (kind, instance, description): (OperationKind, Option<&str>, String),
    work: impl FnOnce(Runner) -> F,
) -> JobAnswer
where
    T: Serialize + Send + 'static,
    F: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    let operation = Operation::new(kind, instance, description, &actor.who, Phase::Work);
    let id = runner::spawn(&app.controller, &operation, work)?;
    Ok(accepted(id, operation.description))
}

pub(super) fn accepted(id: u64, doing: String) -> (StatusCode, Json<JobStatus>) {
    (StatusCode::ACCEPTED, Json(JobStatus { id, percent: 0, doing, result: None }))
}

/// A user who is limited to some instances sees only their own operations: those of others may reach beyond these instances.
fn is_visible(actor: &Actor, operation: &Operation) -> bool {
    let is_allowed = operation.instance.as_ref().is_some_and(|name| actor.sees(name));
    actor.instances.is_empty() || (is_allowed && operation.by == actor.who)
}

async fn status(app: &App, actor: &Actor, id: u64) -> Result<OperationStatus, ApiError> {
    if app
        .controller
        .with(|state, observed, _| find(&state.operations, &observed.work, id).is_err())?
    {
        check_leads(app, &format!("operation {id} exists")).await?;
    }
    app.controller.with(|state, observed, _| {
        let operation = find(&state.operations, &observed.work, id);
        if !operation.as_ref().map_or(actor.instances.is_empty(), |it| is_visible(actor, it)) {
            let text = format!("{} may see no operation {id}", actor.who);
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        let status = operations::status(operation?, &observed.work, actor.sees_data);
        status.ok_or_else(|| actor.may_not_see())
    })?
}

#[derive(Deserialize)]
pub(super) struct Filter {
    instance: Option<String>,
}

/// A clone or a restore is also about the instance that it creates. An ended operation has that name only in its description.
fn is_about(operation: &Operation, name: &str) -> bool {
    let creates = matches!(operation.kind, OperationKind::Clone | OperationKind::Restore);
    operation.instance.as_deref() == Some(name)
        || creates && operation.description.ends_with(&format!(" as {name}"))
}

pub(super) async fn list(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Query(Filter { instance }): Query<Filter>,
) -> Result<Json<Vec<OperationStatus>>, Failure> {
    Ok(Json(app.controller.with(|state, observed, _| {
        let all = operations::list(&state.operations, &observed.work).into_iter();
        all.filter(|it| {
            is_visible(&actor, it) && instance.as_ref().is_none_or(|name| is_about(it, name))
        })
        .filter_map(|operation| operations::status(operation, &observed.work, actor.sees_data))
        .collect()
    })?))
}

pub(super) async fn show(
    State(app): State<App>,
    Path(id): Path<u64>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<OperationStatus>, Failure> {
    Ok(Json(status(&app, &actor, id).await?))
}

pub(super) async fn show_short(
    State(app): State<App>,
    Path(id): Path<u64>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<JobStatus>, Failure> {
    Ok(Json(status(&app, &actor, id).await?.into()))
}

pub(super) async fn cancel(
    State(app): State<App>,
    Path(id): Path<u64>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<OperationStatus>, Failure> {
    let OperationStatus { kind, state, ended_ms, .. } = status(&app, &actor, id).await?;
    let needed = kind.role();
    if actor.role < Some(needed) {
        return Err(forbidden(format!("only the role {needed} may cancel operation {id}")).into());
    }
    if ended_ms.is_some() {
        let text = format!("operation {id} has ended already, in the state {state}");
        return Err(ApiError::new(ErrorCode::Conflict, text).into());
    }
    runner::cancel(&app.controller, id, &actor.who).await?;
    Ok(Json(status(&app, &actor, id).await?))
}

/// The report of a host's worker: archives, backups and tasks.
pub(super) async fn hear(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let report: TransferReport = parse(&body)?;
    check_machine(&app, &host, machine_of(&headers))?;
    app.controller.with(|_, observed, now| {
        observed.work.receive(&host, &report.jobs);
        observed.backups.hear(&host, report, now);
    })?;
    app.controller.notify();
    Ok(Json(()))
}
