//! The keys of an instance that are used most, and the largest: its nodes are asked when somebody wants to know.

use std::time::Duration;

use api::{ApiError, BigKeys, ErrorCode, HotKeys, TopKeysAnswer};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use base::clock;
use serde::Deserialize;

use super::app::App;
use super::failure::{Failure, parse};
use super::hosts::{check_machine, machine_of};
use crate::changes::facts::no_instance;

/// How long nodes that live may take to answer. Their hosts hear of the question within 0.1 s.
const ANSWER: Duration = Duration::from_secs(2);
/// Keys in each list, unless the request says how many; and what it may say.
const KEYS_DEFAULT: usize = 10;
const KEYS_MAX: usize = 100;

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

/// Asks all nodes of the instance, and waits for those that live. Returns the number of the question.
async fn ask(app: &App, name: &str, limit: usize) -> Result<u64, ApiError> {
    if !(1..=KEYS_MAX).contains(&limit) {
        return Err(ApiError::new(ErrorCode::Invalid, format!("limit: 1 to {KEYS_MAX}")));
    }
    let number = app.controller.with(|state, observed, now| {
        state.instances.get(name).ok_or_else(|| no_instance(name))?;
        Ok::<u64, ApiError>(observed.top_keys.ask(name, now, clock::unix_ms()))
    })??;
    let answered = app.controller.wait(ANSWER, |state, observed, now| {
        let mut silent = observed.top_keys.silent(state, name, number).into_iter();
        !silent.any(|node| observed.live_state(state, node, now).is_some())
    });
    answered.await?;
    Ok(number)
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
