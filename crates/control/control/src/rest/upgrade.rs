//! Upgrades: the requests of administrators, and the transfer of programs.

use std::io;
use std::time::Duration;

use api::{
    ApiError, ErrorCode, MaintenanceWindow, ProgramReport, Sha256, UpgradeRequest, UpgradeStatus,
    routes,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use planner::upgrades::model::UpgradeChange;
use planner::upgrades::{policy, view};
use programs::Programs;
use serde::Deserialize;
use serde_json::{Value, json};

use super::app::App;
use super::failure::{Failure, parse};
use super::operations::{JobAnswer, accepted};
use super::table::Table;
use crate::changes::commit::{after_commit, commit};
use crate::operations::{runner, upgrade};
use crate::server_programs::ServerOrder;

/// A new leader has all reports within this time, and a short lag has passed.
const HEALTH_WAIT: Duration = Duration::from_secs(4);

type StatusAnswer = Result<Json<UpgradeStatus>, Failure>;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::UPGRADE_STATUS, status)
        .add(routes::UPLOAD_PROGRAM, upload)
        .add(routes::UPGRADE, begin)
        .add(routes::FINISH_UPGRADE, finish)
        .add(routes::UPGRADE_BACK, back)
        .add(routes::SET_WINDOW, set_window)
        .add(routes::REMOVE_WINDOW, remove_window)
        .add(routes::HOST_PROGRAM, download)
        .add(routes::SERVER_PROGRAM, download)
        .add(routes::SERVER_UPGRADE, order)
}

fn status_of(app: &App) -> Result<UpgradeStatus, ApiError> {
    app.controller.with(|state, observed, now| view::status(state, observed, now))
}

async fn status(State(app): State<App>) -> StatusAnswer {
    Ok(Json(status_of(&app)?))
}

async fn change(app: &App, change: UpgradeChange) -> StatusAnswer {
    commit(&app.controller, change).await?;
    Ok(Json(status_of(app).map_err(after_commit)?))
}

async fn begin(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> JobAnswer {
    let (request, controller): (UpgradeRequest, _) = (parse(&body)?, &app.controller);
    let passed = controller.wait(HEALTH_WAIT, |state, observed, now| {
        state.upgrades.open.is_some() || policy::check(state, observed, &request, now).is_ok()
    });
    passed.await?;
    let terms = controller.with(|state, seen, now| policy::check(state, seen, &request, now))??;
    let id = upgrade::begin(controller, terms, &actor.who).await?;
    Ok(accepted(id, "the hosts fetch and check the program".to_owned()))
}

async fn finish(State(app): State<App>) -> StatusAnswer {
    let mut unconfirmed = None;
    let reported = app.controller.wait(HEALTH_WAIT, |state, observed, now| {
        unconfirmed = policy::unconfirmed(state, observed, now);
        unconfirmed.is_none()
    });
    reported.await?;
    if let Some(why) = app.controller.with(|state, seen, now| policy::fallback(state, seen, now))? {
        let text = format!("the upgrade has failed, and goes back: {why}");
        return Err(ApiError::new(ErrorCode::Conflict, text).into());
    }
    if let Some(service) = unconfirmed {
        let text = format!("{service} has not confirmed that the new program works");
        let hint = "bring it back, or remove it from the cluster if it is lost";
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(hint).into());
    }
    change(&app, UpgradeChange::Finish).await
}

/// A running upgrade is cancelled. A repeated request gets the operation that is going back.
async fn back(State(app): State<App>, Extension(actor): Extension<Actor>) -> JobAnswer {
    let newest = app.controller.with(|state, _, _| view::operation(state).cloned())?;
    let id = match newest.filter(|operation| operation.is_running()) {
        Some(running) if running.phase.can_cancel() => {
            runner::cancel(&app.controller, running.id, &actor.who).await.map(|()| running.id)?
        }
        Some(running) => running.id,
        None => upgrade::begin_back(&app.controller, None, &actor.who).await?,
    };
    Ok(accepted(id, "going back".to_owned()))
}

async fn set_window(State(app): State<App>, body: Bytes) -> StatusAnswer {
    let window: MaintenanceWindow = parse(&body)?;
    policy::check_window(&window)?;
    change(&app, UpgradeChange::SetWindow(Some(window))).await
}

async fn remove_window(State(app): State<App>) -> StatusAnswer {
    change(&app, UpgradeChange::SetWindow(None)).await
}

#[derive(Deserialize)]
struct ProgramPath {
    sha256: Sha256,
}

#[derive(Deserialize)]
struct Part {
    #[serde(default)]
    offset: u64,
}

fn programs(app: &App) -> Result<&Programs, ApiError> {
    let text = "this config server runs inside another program, and cannot be upgraded";
    app.options.programs.as_deref().ok_or_else(|| ApiError::new(ErrorCode::Conflict, text))
}

fn disk_error(error: &io::Error) -> ApiError {
    match error.kind() {
        io::ErrorKind::InvalidInput => ApiError::new(ErrorCode::Invalid, error.to_string())
            .hint("if the leader has changed, upload the program again"),
        io::ErrorKind::NotFound => {
            ApiError::new(ErrorCode::NotFound, "the leader does not have it yet")
        }
        _ => ApiError::new(ErrorCode::Internal, format!("the disk of the leader fails: {error}")),
    }
}

/// The program is checked when an upgrade asks for it.
async fn upload(
    State(app): State<App>,
    Path(ProgramPath { sha256 }): Path<ProgramPath>,
    Query(Part { offset }): Query<Part>,
    body: Bytes,
) -> Result<Json<Value>, Failure> {
    let conflict = |text: &str| Err(ApiError::new(ErrorCode::Conflict, text).into());
    if app.controller.with(|state, _, _| state.upgrades.open.is_some())? {
        return conflict("another upgrade is open");
    }
    let programs = programs(&app)?;
    if programs.report().installed_only {
        return conflict("the host of the leader accepts only installed programs");
    }
    let written = programs.with_store(move |store| store.write_part(&sha256, offset, &body));
    written.await.map_err(|error| disk_error(&error))?;
    Ok(Json(json!({})))
}

async fn download(
    State(app): State<App>,
    Path(ProgramPath { sha256 }): Path<ProgramPath>,
    Query(Part { offset }): Query<Part>,
) -> Result<Vec<u8>, Failure> {
    app.controller.with(|_, _, _| ())?;
    let part = programs(&app)?.with_store(move |store| store.read_part(&sha256, offset));
    Ok(part.await.map_err(|error| disk_error(&error))?)
}

async fn order(State(app): State<App>, body: Bytes) -> Result<Json<ProgramReport>, Failure> {
    Ok(Json(parse::<ServerOrder>(&body)?.deliver(&app.controller, programs(&app)?)))
}
