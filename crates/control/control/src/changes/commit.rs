//! How a request changes the state: with a command that a majority of the config servers confirms.

use api::{ApiError, ErrorCode};
use planner::state::{Applied, Command, Rejected};

use crate::consensus::ProposeError;
use crate::controller::Controller;

/// The advice for users when the config servers run different versions.
pub(crate) const UPGRADE_HINT: &str =
    "upgrade all of them, or take out one that is lost with `pollux config remove`";

/// Commits a change that a user has requested.
pub(crate) async fn commit(
    controller: &Controller,
    change: impl Into<Command>,
) -> Result<Applied, ApiError> {
    let committed = controller.commit(&change.into()).await;
    committed.map_err(|error| not_proposed(controller, error))
}

/// Refuses a change that a config server of an older version could not apply. `hint`: the advice for the user.
pub(crate) async fn check_understood(
    controller: &Controller,
    command: &Command,
    hint: &str,
) -> Result<(), ApiError> {
    if controller.consensus.is_understood(command).await {
        return Ok(());
    }
    let text = "a config server runs an older version, or most of them do not answer";
    Err(ApiError::new(ErrorCode::Conflict, text).hint(hint))
}

/// Converts an error that occurs after a commit. "Another server leads" would imply no change, and the client would retry.
pub(crate) fn after_commit(error: ApiError) -> ApiError {
    match error.code {
        ErrorCode::NotLeader | ErrorCode::NoLeader => {
            let text = "the change is ordered, but the leading config server has changed since";
            ApiError::new(ErrorCode::Timeout, text).hint("`pollux events` tells what comes of it")
        }
        _ => error,
    }
}

/// The error for a user's command that could not be committed.
pub(crate) fn not_proposed(controller: &Controller, error: ProposeError) -> ApiError {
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
