//! The keys of an instance that are used most, and the largest: its nodes are asked when somebody wants to know.

use api::{ApiError, BigKeys, ErrorCode, HotKeys, TopKeysAnswer};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use serde::Deserialize;

use super::app::App;
use super::failure::{Failure, parse};
use super::hosts::{check_machine, machine_of};
use crate::changes::facts::{TOP_KEYS_MAX, ask_for_top_keys};

/// The default number of keys in each list.
const KEYS_DEFAULT: usize = 10;

#[derive(Debug, Deserialize)]
pub(super) struct Limit {
    #[serde(default = "keys_default")]
    limit: usize,
}

fn keys_default() -> usize {
    KEYS_DEFAULT
}

pub(super) async fn hot(
    State(app): State<App>,
    Path(name): Path<String>,
    Query(Limit { limit }): Query<Limit>,
) -> Result<Json<HotKeys>, Failure> {
    let number = ask(&app, &name, limit).await?;
    Ok(Json(
        app.controller
            .with(|state, observed, _| observed.top_keys.hot(state, &name, number, limit))?,
    ))
}

pub(super) async fn big(
    State(app): State<App>,
    Path(name): Path<String>,
    Query(Limit { limit }): Query<Limit>,
) -> Result<Json<BigKeys>, Failure> {
    let number = ask(&app, &name, limit).await?;
    Ok(Json(
        app.controller
            .with(|state, observed, _| observed.top_keys.big(state, &name, number, limit))?,
    ))
}

async fn ask(app: &App, name: &str, limit: usize) -> Result<u64, ApiError> {
    if !(1..=TOP_KEYS_MAX).contains(&limit) {
        return Err(ApiError::new(ErrorCode::Invalid, format!("limit: 1 to {TOP_KEYS_MAX}")));
    }
    ask_for_top_keys(&app.controller, name).await
}

/// What a node has answered, by the agent of its host.
pub(super) async fn hear(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let answer: TopKeysAnswer = parse(&body)?;
    check_machine(&app, &host, machine_of(&headers))?;
    app.controller.with(|state, observed, _| observed.top_keys.hear(state, &host, answer))?;
    app.controller.notify();
    Ok(Json(()))
}
