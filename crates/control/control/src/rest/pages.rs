//! What can be looked at.

use api::{ApiError, ClusterStatus, Status, majority};
use axum::Json;
use axum::extract::{Query, State};
use axum::response::{IntoResponse as _, Response};
use base::clock;
use planner::alarms;
use planner::certificates::rotation;
use planner::status::{instance_status, status as status_of};
use serde::Deserialize;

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

#[derive(Debug, Deserialize)]
pub(super) struct Only {
    instance: Option<String>,
}

pub(super) async fn status(
    State(app): State<App>,
    Query(only): Query<Only>,
) -> Result<Response, Failure> {
    Ok(with_status(&app, only.instance.as_deref(), |status| Json(status).into_response()).await?)
}

/// Passes the status of everything, or of only one instance, to `finish`. Only the leader knows the status.
pub(super) async fn with_status<T: Send + 'static>(
    app: &App,
    instance: Option<&str>,
    finish: impl FnOnce(Status) -> T + Send + 'static,
) -> Result<T, ApiError> {
    if let Some(name) = instance {
        return app.controller.with(|state, observed, now| {
            let instances =
                state.instances.get(name).map(|it| instance_status(state, observed, it, now));
            let mut alarms = alarms::raised(&state.alarms, clock::unix_ms());
            alarms.retain(|alarm| alarm.instance.as_deref() == Some(name));
            finish(Status {
                instances: Vec::from_iter(instances),
                alarms,
                revision: state.revision,
                ..Status::default()
            })
        });
    }
    let consensus = &app.controller.consensus;
    let mut warnings: Vec<String> = app.controller.given_up().into_iter().cloned().collect();
    warnings.extend(majority::warnings(&consensus.roster().status(consensus, app.cluster)));
    let whole = app.controller.survey(move |state, observed, now| {
        let status = status_of(state, observed, now);
        warnings.extend(rotation::warnings(state, observed, clock::unix_ms()));
        warnings.extend(status.warnings);
        finish(Status {
            warnings,
            alarms: alarms::raised(&state.alarms, clock::unix_ms()),
            ..status
        })
    });
    whole.await
}
