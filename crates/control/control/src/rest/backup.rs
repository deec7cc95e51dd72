//! `POST /v1/backup`: all that the config servers know, as the text of a file. A `POST` although it changes nothing, because it takes the
//! secret: it holds others.

use api::{ApiError, ErrorCode};
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use base::clock;

use super::app::App;
use super::failure::{Failure, parse};
use super::takeover;
use crate::backup::Backup;
use crate::rediscovery::Successors;
use crate::takeover::Departure;

/// By the leader; without one any server gives what it has.
pub(super) async fn backup(State(app): State<App>) -> Result<Json<String>, Failure> {
    let consensus = &app.controller.consensus;
    let is_newest = app.controller.newest_revision().await.is_some();
    let servers = consensus.servers();
    if !is_newest
        && app.has_majority()
        && servers.leader.is_some_and(|leader| leader != servers.own_id)
    {
        return Err(app.controller.not_leading().into());
    }
    let state = (*consensus.state()).clone();
    let backup = Backup {
        cluster: app.cluster,
        secret: app.secret.to_string(),
        sentinel_password: app.sentinel_password.as_deref().map(str::to_owned),
        taken_at: clock::unix_ms(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        is_newest,
        highest_server: servers.members.keys().copied().max().unwrap_or(0),
        config_servers: servers.members.into_values().collect(),
        state,
    };
    Ok(Json(backup.encode()))
}

/// Others were founded from a backup or by a takeover, because this server was taken for lost.
pub(super) async fn superseded(State(app): State<App>, body: Bytes) -> Result<Json<()>, Failure> {
    let told: Successors = parse(&body)?;
    // A member may have moved to the address of a lost server.
    if told.group.is_some() && told.group == app.controller.consensus.group() {
        return Err(ApiError::new(ErrorCode::Conflict, "this server belongs to that group").into());
    }
    if let Some(new) = told.rejoin {
        return Ok(Json(takeover::rejoin(&app, new)?));
    }
    // Of two groups the one that was founded later counts, whichever of them speaks first.
    if told.revision <= takeover::known_revision(&app)? {
        return Err(ApiError::new(ErrorCode::Stale, "this server has a newer state").into());
    }
    Ok(Json(app.depart(Departure::Superseded(told.config_servers))?))
}
