//! How a request changes the state: with a command that a majority of the config servers confirms.

use api::{ApiError, ErrorCode};
use cluster::state::{Applied, Command};

use super::{App, not_proposed};

/// What to do where config servers of several versions take part.
pub(super) const UPGRADE_HINT: &str =
    "upgrade all of them, or take out one that is lost with `pollux config remove`";

/// Commits what a person asked for.
pub(super) async fn commit(app: &App, change: impl Into<Command>) -> Result<Applied, ApiError> {
    let committed = app.controller.commit(&change.into()).await;
    committed.map_err(|error| not_proposed(app, error))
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
