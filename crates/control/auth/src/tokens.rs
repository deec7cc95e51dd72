//! Tokens with which programs use the API. The cluster keeps only a hash of their secret part.

use api::{ApiError, ApiToken, CreateToken, ErrorCode, TokenCreated};
use base::clock;
use planner::users::model::{PeopleChange, TokenState};

use crate::actor::Actor;
use crate::secrets::{TOKEN_ID_BYTES, hash_of, random_secret};
use crate::service::Auth;
use crate::users::check_instances;

const SECONDS_MIN: u64 = 60;
/// Ten years.
const SECONDS_MAX: u64 = 10 * 366 * 86_400;
const NAME_BYTES_MAX: usize = 64;

/// The tokens that have not expired, without their secrets.
pub fn list(auth: &Auth) -> Result<Vec<ApiToken>, ApiError> {
    let (now, state) = (clock::unix_ms(), auth.server.leader_state()?);
    let tokens = state.people.tokens.iter().filter(|(_, token)| now < token.until);
    Ok(tokens.map(|(id, token)| shown(id, token)).collect())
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

/// Makes a token. Its secret part appears only in the result.
pub async fn create(
    auth: &Auth,
    actor: &Actor,
    request: CreateToken,
) -> Result<TokenCreated, ApiError> {
    let invalid = |text: String| ApiError::new(ErrorCode::Invalid, text);
    let name = request.name.trim().to_owned();
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
        return Err(invalid(format!("name: what it is for, in 1 to {NAME_BYTES_MAX} bytes")));
    }
    if !(SECONDS_MIN..=SECONDS_MAX).contains(&request.seconds) {
        return Err(invalid(format!("seconds: {SECONDS_MIN} to {SECONDS_MAX}")));
    }
    check_instances(auth, &request.instances, &[])?;
    let (id, secret) = (random_secret::<TOKEN_ID_BYTES>()?, random_secret::<32>()?);
    let now = clock::unix_ms();
    let token = TokenState {
        name,
        hash: hash_of(&secret),
        role: request.role,
        instances: request.instances,
        sees_data: request.sees_data,
        created_by: actor.who.clone(),
        created: now,
        until: now.plus_ms(request.seconds * 1000),
    };
    let status = shown(&id, &token);
    auth.server.commit(PeopleChange::AddToken { id: id.clone(), token }).await?;
    Ok(TokenCreated { token: format!("{id}.{secret}"), status })
}

/// Withdraws a token, and returns the remaining tokens.
pub async fn remove(auth: &Auth, id: String) -> Result<Vec<ApiToken>, ApiError> {
    auth.server.commit(PeopleChange::RemoveToken { id }).await?;
    list(auth)
}
