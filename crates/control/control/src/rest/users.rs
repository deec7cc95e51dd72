//! Handlers for users, sign-in links, tokens, and the settings of OpenID Connect.

use api::{ApiToken, Link, OpenId, Person, TokenCreated, routes};
use auth::{Actor, openid, tokens, users};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};

use super::app::App;
use super::failure::{Failure, parse};
use super::table::Table;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::USERS, list)
        .add(routes::USER, show)
        .add(routes::SET_USER, set)
        .add(routes::DELETE_USER, remove)
        .add(routes::CREATE_LINK, create_link)
        .add(routes::TOKENS, list_tokens)
        .add(routes::CREATE_TOKEN, create_token)
        .add(routes::DELETE_TOKEN, remove_token)
        .add(routes::OPENID, show_provider)
        .add(routes::SET_OPENID, set_provider)
        .add(routes::REMOVE_OPENID, remove_provider)
}

async fn list(State(app): State<App>) -> Result<Json<Vec<Person>>, Failure> {
    Ok(Json(users::list(&app.auth)?))
}

async fn show(State(app): State<App>, Path(name): Path<String>) -> Result<Json<Person>, Failure> {
    Ok(Json(users::find(&app.auth, &name)?))
}

async fn set(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Person>, Failure> {
    Ok(Json(users::set(&app.auth, &actor, &name, parse(&body)?).await?))
}

async fn remove(State(app): State<App>, Path(name): Path<String>) -> Result<Json<Person>, Failure> {
    Ok(Json(users::remove(&app.auth, &name).await?))
}

async fn create_link(
    State(app): State<App>,
    body: Bytes,
) -> Result<(StatusCode, Json<Link>), Failure> {
    Ok((StatusCode::CREATED, Json(users::create_link(&app.auth, &parse(&body)?).await?)))
}

async fn list_tokens(State(app): State<App>) -> Result<Json<Vec<ApiToken>>, Failure> {
    Ok(Json(tokens::list(&app.auth)?))
}

async fn create_token(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<(StatusCode, Json<TokenCreated>), Failure> {
    Ok((StatusCode::CREATED, Json(tokens::create(&app.auth, &actor, parse(&body)?).await?)))
}

async fn remove_token(
    State(app): State<App>,
    Path(id): Path<String>,
) -> Result<Json<Vec<ApiToken>>, Failure> {
    Ok(Json(tokens::remove(&app.auth, id).await?))
}

async fn show_provider(State(app): State<App>) -> Result<Json<OpenId>, Failure> {
    Ok(Json(openid::show(&app.auth)?))
}

async fn set_provider(State(app): State<App>, body: Bytes) -> Result<Json<OpenId>, Failure> {
    Ok(Json(openid::set(&app.auth, parse(&body)?).await?))
}

async fn remove_provider(State(app): State<App>) -> Result<Json<()>, Failure> {
    openid::remove(&app.auth).await?;
    Ok(Json(()))
}
