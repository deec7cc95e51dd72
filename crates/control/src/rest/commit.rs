//! How a request changes the state: with a command that a majority of the config servers confirms.

use api::{ApiError, ErrorCode};
use cluster::state::{Applied, Command, Rejected};

use super::app::App;
use crate::consensus::ProposeError;
use crate::controller::Controller;

/// What to do where config servers of several versions take part.
pub(super) const UPGRADE_HINT: &str =
    "upgrade all of them, or take out one that is lost with `pollux config remove`";

/// Commits what a person asked for.
pub(super) async fn commit(app: &App, change: impl Into<Command>) -> Result<Applied, ApiError> {
    commit_with(&app.controller, change).await
}

/// The same, for callers without an [`App`].
pub(crate) async fn commit_with(
    controller: &Controller,
    change: impl Into<Command>,
) -> Result<Applied, ApiError> {
    controller.commit(&change.into()).await.map_err(|error| explained(controller, error))
}

/// Refuses a change that a config server of an older version could not follow. `hint`: what to do.
pub(super) async fn check_understood(
    app: &App,
    command: &Command,
    hint: &str,
) -> Result<(), ApiError> {
    if app.controller.consensus.is_understood(command).await {
        return Ok(());
    }
    let text = "a config server runs an older version, or most of them do not answer";
    Err(ApiError::new(ErrorCode::Conflict, text).hint(hint))
}

/// For errors after a commit. "Another server leads" would say that nothing was done, and the client would ask for it again.
pub(super) fn after_commit(error: ApiError) -> ApiError {
    match error.code {
        ErrorCode::NotLeader | ErrorCode::NoLeader => {
            let text = "it is ordered, and another config server leads since";
            ApiError::new(ErrorCode::Timeout, text).hint("`pollux events` tells what comes of it")
        }
        _ => error,
    }
}

/// A command that a person asked for did not go through.
pub(super) fn not_proposed(app: &App, error: ProposeError) -> ApiError {
    explained(&app.controller, error)
}

fn explained(controller: &Controller, error: ProposeError) -> ApiError {
    match error {
        ProposeError::Rejected(rejected) => {
            let code = match &rejected {
                Rejected::InstanceExists(_) | Rejected::EndpointTaken { .. } => ErrorCode::Exists,
                Rejected::NoHost => ErrorCode::NoHost,
                Rejected::NotFound(_) => ErrorCode::NotFound,
                Rejected::Conflict(_) | Rejected::FewHosts { .. } => ErrorCode::Conflict,
                Rejected::StaleEpoch { .. } => ErrorCode::Stale,
            };
            let error = ApiError::new(code, rejected.to_string());
            match rejected {
                Rejected::NoHost => error.hint("start `pollux agent` on a host"),
                Rejected::FewHosts { .. } => error.hint(
                    "let more hosts join, or say --share-hosts (`share_hosts`) if that will do",
                ),
                _ => error,
            }
        }
        ProposeError::NotLeader(_) => controller.not_leading(),
        ProposeError::Unknown(why) => {
            let text = format!("not confirmed by a majority of the config servers: {why}");
            ApiError::new(ErrorCode::Timeout, text)
                .hint("it may still be carried out; look at the status before asking again")
        }
    }
}
