//! What config servers say to each other.

use api::{ApiError, Capabilities, ErrorCode};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::HeaderMap;
use trust::Name;

use super::app::App;
use super::failure::{Failure, parse};
use super::listener::Caller;
use crate::confirmed;
use crate::consensus::{Envelope, ServeError};
use crate::event_stamp::EventStamp;
use crate::roster::{CALLER_HEADER, LEVEL_OF_0_2, Member};

/// Which server this is, and what it understands.
pub(super) async fn member(State(app): State<App>, headers: HeaderMap) -> Json<Member> {
    let consensus = &app.controller.consensus;
    if let Some(Ok(caller)) = headers.get(CALLER_HEADER).map(|value| value.to_str()) {
        consensus.roster().note_caller(caller);
    }
    let server = consensus.servers().own_id;
    let last_index = Some(consensus.last_index());
    Json(Member {
        server,
        group: consensus.group(),
        level: LEVEL_OF_0_2,
        capabilities: Capabilities::ALL,
        last_index,
        applied: consensus.applied_as_voter(),
        dns: app.dns,
        revision: Some(consensus.state().revision),
    })
}

/// A message of Raft.
pub(super) async fn message(
    State(app): State<App>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    Path(message): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Vec<u8>, Failure> {
    let envelope = Envelope::read(&headers);
    if let (Some(name), Some(from)) = (&caller.name, envelope.from)
        && *name != Name::config(app.cluster, from)
    {
        let text = format!("the message names config server {from}, the certificate {name}");
        return Err(ApiError::new(ErrorCode::Unauthorized, text).into());
    }
    let refused = |code: ErrorCode, error: &ServeError| ApiError::new(code, error.to_string());
    match app.controller.consensus.serve(&message, &envelope, &body).await {
        Some(Ok(answer)) => Ok(answer),
        Some(Err(error)) => {
            let code = match error {
                ServeError::Malformed(_) => ErrorCode::Invalid,
                ServeError::Misdirected(_) => ErrorCode::Stale,
                ServeError::VotesLater => ErrorCode::NoLeader,
                ServeError::Raft(_) => ErrorCode::Internal,
            };
            Err(refused(code, &error).into())
        }
        None => other_message(&app, &message, &body).await,
    }
}

/// A message from a member of the group that is not part of Raft.
async fn other_message(app: &App, message: &str, body: &Bytes) -> Result<Vec<u8>, Failure> {
    let controller = &app.controller;
    let answer = match message {
        confirmed::MESSAGE => serde_json::to_vec(&controller.merge_confirmed(&parse(body)?)),
        EventStamp::MESSAGE => {
            let stamp: EventStamp = parse(body)?;
            if !controller.consensus.leads_with_newest_state().await {
                return Err(controller.not_leading().into());
            }
            serde_json::to_vec(&stamp.is_missing_in(&controller.consensus.state()))
        }
        _ => {
            let text = format!("there is no Raft message {message:?}");
            return Err(ApiError::new(ErrorCode::NotFound, text).into());
        }
    };
    Ok(answer.expect("plain data always has a JSON form"))
}
