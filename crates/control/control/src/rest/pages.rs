//! What can be looked at.

use api::{ApiError, ClusterStatus, Status, majority};
use axum::Json;
use axum::extract::State;
use base::clock;
use planner::alarms;
use planner::certificates::rotation;
use planner::status::status as status_of;

use super::app::App;
use super::failure::Failure;

pub(super) async fn cluster(State(app): State<App>) -> Json<ClusterStatus> {
    let consensus = &app.controller.consensus;
    Json(consensus.roster().status(consensus, app.cluster))
}

/// How new the state of this server is: for others that want to know whether theirs is the newest.
pub(super) async fn newest(State(app): State<App>) -> Json<Option<u64>> {
    Json(app.controller.newest_revision().await)
}

pub(super) async fn status(State(app): State<App>) -> Result<Json<Status>, Failure> {
    Ok(Json(whole_status(&app)?))
}

/// Instances and hosts, and what concerns the cluster itself; known to the leader alone.
pub(super) fn whole_status(app: &App) -> Result<Status, ApiError> {
    let consensus = &app.controller.consensus;
    let mut warnings: Vec<String> = app.controller.given_up().into_iter().cloned().collect();
    warnings.extend(majority::warnings(&consensus.roster().status(consensus, app.cluster)));
    app.controller.with(|state, observed, now| {
        let status = status_of(state, observed, now);
        warnings.extend(rotation::warnings(state, observed, clock::unix_ms()));
        warnings.extend(status.warnings);
        Status { warnings, alarms: alarms::raised(&state.alarms, clock::unix_ms()), ..status }
    })
}
