//! The authorities of the cluster, for people: what they are, and how they are replaced.

use api::{ApiError, ErrorCode, TrustStatus};
use axum::Json;
use axum::extract::State;
use base::{UnixMs, clock};
use planner::certificates::rotation;
use planner::state::Command;
use trust::{Authority, CertificateStatus};

use super::app::App;
use super::failure::Failure;
use crate::changes::commit::{after_commit, commit};

pub(super) async fn status(State(app): State<App>) -> Result<Json<TrustStatus>, Failure> {
    Ok(Json(app.controller.with(|state, observed, now| rotation::status(state, observed, now))?))
}

/// Begins a rotation; the controller carries it through.
pub(super) async fn rotate(State(app): State<App>) -> Result<Json<TrustStatus>, Failure> {
    // Two of one moment would have one name.
    let newest = app.controller.with(|state, _, _| {
        state.trust.authorities.last().map(|authority| authority.made_at).unwrap_or_default()
    })?;
    let made_at = clock::unix_ms().max(UnixMs(newest.0 + 1));
    let authority = Authority::create(app.cluster, made_at)
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
    let command = Command::RotateTrust { authority };
    commit(&app.controller, command).await?;
    let begun = app.controller.with(|state, observed, now| rotation::status(state, observed, now));
    Ok(Json(begun.map_err(after_commit)?))
}

/// What this config server shows to others; for the one that leads.
pub(super) async fn own(State(app): State<App>) -> Json<Option<CertificateStatus>> {
    Json(app.signer.as_ref().and_then(|signer| signer.credentials().identity().status()))
}
