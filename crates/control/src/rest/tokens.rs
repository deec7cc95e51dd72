//! Tokens with which programs use the API. The cluster keeps only a hash of their secret part.

use api::{ApiError, ApiToken, CreateToken, ErrorCode, TokenCreated};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use base::clock;
use cluster::users::model::{PeopleChange, TokenState};

use super::actor::{Actor, TOKEN_ID_BYTES, hash_of};
use super::app::App;
use super::commit::commit;
use super::failure::{Failure, parse};
use super::people::check_instances;
use super::session::secret;

const SECONDS_MIN: u64 = 60;
/// Ten years.
const SECONDS_MAX: u64 = 10 * 366 * 86_400;
const NAME_BYTES_MAX: usize = 64;

pub(super) async fn list(State(app): State<App>) -> Result<Json<Vec<ApiToken>>, Failure> {
    let now = clock::unix_ms();
    let tokens = app.controller.with(|state, _, _| {
        let tokens = state.people.tokens.iter().filter(|(_, token)| now < token.until);
        tokens.map(|(id, token)| shown(id, token)).collect()
    })?;
    Ok(Json(tokens))
}

fn shown(id: &str, token: &TokenState) -> ApiToken {
    ApiToken {
        id: id.to_owned(),
        name: token.name.clone(),
        role: token.role,
        instances: token.instances.clone(),
        sees_data: token.sees_data,
        created_by: token.created_by.clone(),
        created_ms: token.created,
        until_ms: token.until,
    }
}

pub(super) async fn create(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<(StatusCode, Json<TokenCreated>), Failure> {
    let request: CreateToken = parse(&body)?;
    let invalid = |text: String| ApiError::new(ErrorCode::Invalid, text);
    let name = request.name.trim().to_owned();
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
        return Err(invalid(format!("name: what it is for, in 1 to {NAME_BYTES_MAX} bytes")).into());
    }
    if !(SECONDS_MIN..=SECONDS_MAX).contains(&request.seconds) {
        return Err(invalid(format!("seconds: {SECONDS_MIN} to {SECONDS_MAX}")).into());
    }
    check_instances(&app, &request.instances, &[])?;
    let (id, secret) = (secret::<TOKEN_ID_BYTES>()?, secret::<32>()?);
    let now = clock::unix_ms();
    let token = TokenState {
        name,
        hash: hash_of(&secret),
        role: request.role,
        instances: request.instances,
        sees_data: request.sees_data,
        created_by: actor.who,
        created: now,
        until: now.plus_ms(request.seconds * 1000),
    };
    let status = shown(&id, &token);
    commit(&app, PeopleChange::AddToken { id: id.clone(), token }).await?;
    Ok((StatusCode::CREATED, Json(TokenCreated { token: format!("{id}.{secret}"), status })))
}

/// Answers with those that are left.
pub(super) async fn remove(
    State(app): State<App>,
    Path(id): Path<String>,
) -> Result<Json<Vec<ApiToken>>, Failure> {
    commit(&app, PeopleChange::RemoveToken { id }).await?;
    list(State(app)).await
}
