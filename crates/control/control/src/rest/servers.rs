//! Config servers that join and leave while the others serve.

use std::collections::BTreeSet;

use api::{AddServer, ApiError, ClusterStatus, ErrorCode, ServerAdded};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use planner::state::Command;

use super::app::App;
use super::failure::{Failure, parse};
use super::pages;
use crate::changes::commit::commit;
use crate::consensus::{ChangeError, SERVERS_COUNT_MAX, ServerId};

/// Gives the server its number and sends it the log from then on; the vote follows.
pub(super) async fn add(
    State(app): State<App>,
    body: Bytes,
) -> Result<(StatusCode, Json<ServerAdded>), Failure> {
    let request: AddServer = parse(&body)?;
    if request.address.parse::<std::net::SocketAddr>().is_err() {
        let text = format!("{:?} is not the address of a config server", request.address);
        return Err(ApiError::new(ErrorCode::Invalid, text).hint("it is written ip:port").into());
    }
    let consensus = &app.controller.consensus;
    app.controller.with(|_, _, _| ())?;
    make_way(&app, &request.address).await?;
    let members = consensus.servers().members;
    if members.len() >= SERVERS_COUNT_MAX {
        let text = format!("there are {} config servers already", members.len());
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint("remove one with `pollux config remove` first")
            .into());
    }
    let command = Command::NumberServer {
        highest: members.keys().copied().max().unwrap_or(0),
        address: request.address.clone(),
        sentinel: request.sentinel,
    };
    commit(&app.controller, command).await?;
    let state = consensus.state();
    let number = state.servers.iter().rfind(|(_, known)| **known == request.address);
    let Some((&server, _)) = number else {
        let text = "the number of the server was not found";
        return Err(ApiError::new(ErrorCode::Internal, text).into());
    };
    consensus.add_learner(server, &request.address).await.map_err(|error| not_changed(&error))?;
    let trust = consensus.state().trust.clone();
    let group = consensus.group().map(|group| group.0);
    Ok((StatusCode::CREATED, Json(ServerAdded { server, trust, group })))
}

/// Takes those out of the group that had the address before. What joins has an empty disk, so it is none of them: with their number it
/// would count as a voter that knows what it has promised.
async fn make_way(app: &App, address: &str) -> Result<(), Failure> {
    let consensus = &app.controller.consensus;
    let members = consensus.servers().members;
    let here = members.iter().filter(|(_, known)| *known == address).map(|(id, _)| *id);
    let known = consensus.state();
    let noted = known.servers.iter().filter(|(_, known)| *known == address).map(|(id, _)| *id);
    for id in here.chain(noted).collect::<BTreeSet<ServerId>>() {
        if members.contains_key(&id) && consensus.roster().is_alive(id, address).await {
            let text = format!("there is a config server at {address} already, and it is alive");
            return Err(ApiError::new(ErrorCode::Exists, text).into());
        }
        if members.get(&id).is_some_and(|current| current != address) {
            let text = format!("config server {id} has just left {address}");
            return Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("ask again in a moment")
                .into());
        }
        tracing::warn!(id, address, "a config server lost its disk; another one takes its place");
        take_out(app, id).await?;
    }
    Ok(())
}

/// Takes a server out of the group, whether it lives or not.
pub(super) async fn remove(
    State(app): State<App>,
    Path(id): Path<ServerId>,
) -> Result<Json<ClusterStatus>, Failure> {
    let consensus = &app.controller.consensus;
    app.controller.with(|_, _, _| ())?;
    if !consensus.servers().members.contains_key(&id) {
        let text = format!("there is no config server {id}");
        return Err(ApiError::new(ErrorCode::NotFound, text)
            .hint("`pollux config list` shows them")
            .into());
    }
    let voters = consensus.voters();
    if voters.contains(&id) && voters.len() == 1 {
        let text = format!("{id} is the only config server with a vote");
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint("let two others join first with `pollux config --join`")
            .into());
    }
    take_out(&app, id).await?;
    Ok(pages::cluster(State(app)).await)
}

async fn take_out(app: &App, id: ServerId) -> Result<(), ApiError> {
    let consensus = &app.controller.consensus;
    consensus.check_removal(id).await.map_err(|error| not_changed(&error))?;
    // First what everybody hears of, while this server certainly leads: it may be the one that goes.
    commit(&app.controller, Command::ForgetServer { id }).await?;
    match consensus.servers().members.contains_key(&id) {
        true => consensus.remove_server(id).await.map_err(|error| not_changed(&error)),
        false => Ok(()),
    }
}

fn not_changed(error: &ChangeError) -> ApiError {
    match error {
        ChangeError::NoMajority { .. } => ApiError::new(ErrorCode::Conflict, error.to_string()).hint(
            "`pollux config list` shows the servers that are silent: start or remove these first",
        ),
        ChangeError::Unconfirmed(_) => ApiError::new(ErrorCode::Timeout, error.to_string()).hint(
            "a majority of the config servers must be alive; look with `pollux config list` before you ask again",
        ),
    }
}
