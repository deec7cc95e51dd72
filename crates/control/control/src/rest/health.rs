//! `GET /v1/health` and `GET /v1/health/{name}`: answered by every config server, for probes and load balancers.
//!
//! | HTTP status | means |
//! |---|---|
//! | 200 | clients are served; `state` says whether a person should look |
//! | 503 | clients of an instance are not served, or the config servers have no leader |
//!
//! Users who are limited to some instances get the health of those. Where reading takes a sign-in, others get only the state.
//!
//! Processes of the cluster name it in a header, and always get 200: they read the body, and older ones take any other status for the
//! answer of a program that is no config server.

use std::time::Duration;

use api::{CLUSTER_HEADER, Health, HealthWord, InstanceHealth, Live, Status, majority};
use auth::Actor;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use base::percent::encode_value;
use planner::status::health::{Report, keep_instances, report};

use super::app::App;
use super::failure::Failure;
use super::pages;
use crate::changes::facts::no_instance;

/// A leader that does not answer a follower within this is not there.
pub(super) const ASK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn live() -> Json<Live> {
    Json(Live { live: true })
}

pub(super) async fn all(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    look(&app, &actor, None, &headers).await
}

pub(super) async fn one(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    look(&app, &actor, Some(&name), &headers).await
}

async fn look(
    app: &App,
    actor: &Actor,
    name: Option<&str>,
    headers: &HeaderMap,
) -> Result<Response, Failure> {
    let leader = app.controller.consensus.servers().leader_address();
    let status = match (pages::with_status(app, name, |status| status).await, &leader) {
        (Ok(status), _) => Some(status),
        (Err(_), Some(leader)) => ask(app, leader, name).await,
        (Err(_), None) => None,
    };
    let leader = leader.filter(|_| status.is_some() || app.has_majority());
    let found = match status {
        Some(mut status) => {
            if !actor.instances.is_empty() {
                keep_instances(&mut status, |name| actor.sees(name));
            }
            report(&status, name)
        }
        None => leaderless(app, actor, name),
    };
    let mut found = found.ok_or_else(|| no_instance(name.unwrap_or_default()))?;
    if actor.role.is_none() && app.controller.consensus.state().people.is_reading_closed {
        found = Report { state: found.state, ..Report::default() };
    }
    let Report { state, problems, instances } = found;
    let is_good = state < HealthWord::Down || headers.contains_key(CLUSTER_HEADER);
    let health = Health {
        live: true,
        ready: leader.is_some(),
        leader,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        state,
        problems,
        instances,
    };
    let code = if is_good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Ok((code, Json(health)).into_response())
}

/// What agents report is known to the leader alone.
async fn ask(app: &App, leader: &str, instance: Option<&str>) -> Option<Status> {
    let pace = app.controller.pace();
    let (query, more_ms) = match instance {
        Some(name) => (format!("?instance={}", encode_value(name)), 0),
        None => (String::new(), 2 * pace.sweep_pause_ms()),
    };
    let request =
        app.peers.call(Method::GET, leader, &format!("{}{query}", api::routes::STATUS.route.path));
    let request = request.timeout(ASK_TIMEOUT + Duration::from_millis(more_ms));
    let body = request.send().await.ok()?.error_for_status().ok()?.bytes().await.ok()?;
    pace.aside(move || serde_json::from_slice(&body).ok()).await
}

/// Nobody can say whether clients are served. Masters go on as long as their replicas hear them.
fn leaderless(app: &App, actor: &Actor, name: Option<&str>) -> Option<Report> {
    let consensus = &app.controller.consensus;
    let state = consensus.state();
    let known = state
        .instances
        .values()
        .filter(|instance| !instance.deleting && name.is_none_or(|name| name == instance.name))
        .filter(|instance| actor.sees(&instance.name));
    let instances: Vec<InstanceHealth> = known
        .map(|instance| InstanceHealth {
            name: instance.name.clone(),
            state: HealthWord::Down,
            endpoints: state.endpoints(instance),
        })
        .collect();
    if name.is_some() && instances.is_empty() {
        return None;
    }
    let servers = consensus.roster().status(consensus, app.cluster);
    let mut problems =
        vec![format!("the config servers have no leader: {}", majority::outlook(&servers))];
    problems.extend(majority::losses_left(&servers).is_none().then(|| majority::way_out(&servers)));
    Some(Report { state: HealthWord::Down, problems, instances })
}
