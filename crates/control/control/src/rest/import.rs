//! Instances that take over the data of a running server: the import, and the cutover that ends it.

use api::{
    ApiError, CreateInstance, CutoverRequest, Edition, ErrorCode, ImportRequest, InstanceSummary,
    OperationKind, Source,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use base::text::shortened;
use planner::operations::model::{Operation, Outcome, Phase};
use serde::Deserialize;

use super::app::App;
use super::failure::{Failure, parse, parse_or_default};
use super::instances::{check_agents, create_from};
use crate::changes::facts::no_instance;
use crate::changes::free::with_free_port;
use crate::operations::runner;

const TIMEOUT_MAX_MS: u64 = 3_600_000;
/// A description shows this much of the name of a file.
pub(super) const FILE_BYTES_MAX: usize = 256;

/// These options are not in the body, because a config server of 0.2.0 refuses unknown fields there.
#[derive(Deserialize)]
pub(super) struct Options {
    file: Option<String>,
    #[serde(default)]
    force: bool,
    #[serde(default)]
    any_port: bool,
    #[serde(default)]
    data_bytes: u64,
}

pub(super) async fn create(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Query(Options { file, force, any_port, data_bytes }): Query<Options>,
    body: Bytes,
) -> Result<(StatusCode, Json<InstanceSummary>), Failure> {
    let ImportRequest { instance, source } = parse(&body)?;
    source.check().map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    if instance.edition == Edition::Cluster {
        return Err(only_one_shard().into());
    }
    // A master that such an agent starts would take writes, and the source's image would remove them later.
    check_agents(&app, "which cannot follow a server")?;
    let (name, Source { host, port, .. }) = (&instance.name, &source);
    let (from, phase) = match file {
        Some(file) => (shortened(&file, FILE_BYTES_MAX), Phase::CopyFile { force }),
        None => (format!("redis://{host}:{port}"), Phase::CopySource),
    };
    let text = format!("import {name} from {from}");
    let operation = Operation::new(OperationKind::Import, Some(name), text, &actor.who, phase);
    let create = |port| {
        let import = (source.clone(), operation.clone());
        create_from(
            &app,
            CreateInstance { port, ..instance.clone() },
            Some(import),
            if force { 0 } else { data_bytes },
        )
    };
    Ok(match any_port {
        true => with_free_port(&app.controller, (&instance.bind, instance.port), create).await?,
        false => create(instance.port).await?,
    })
}

pub(super) fn only_one_shard() -> ApiError {
    let text = "an import cannot fill an instance of the cluster edition";
    ApiError::new(ErrorCode::Invalid, text)
        .hint("use `pollux migrate start`, or the standard edition")
}

pub(super) async fn cutover(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<serde_json::Value>, Failure> {
    let request: CutoverRequest = parse_or_default(&body)?;
    if request.timeout_ms.is_some_and(|ms| ms > TIMEOUT_MAX_MS) {
        let text = format!("timeout_ms: at most {TIMEOUT_MAX_MS}");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    if request.writers_stopped && request.source_lost {
        let text = "writers_stopped and source_lost exclude each other";
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    if !app.controller.with(|state, _, _| state.instances.contains_key(&name))? {
        return Err(no_instance(&name).into());
    }
    let (text, phase) = (format!("cut {name} over"), Phase::CheckCutover(request));
    let operation = Operation::new(OperationKind::Cutover, Some(&name), text, &actor.who, phase);
    let id = runner::begin(&app.controller, operation).await?;
    // The error "another server leads" would wrongly imply that nothing was done.
    let outcome = runner::outcome(&app.controller, id).await.map_err(|_| {
        ApiError::new(
            ErrorCode::Timeout,
            "the change is ordered, but the leading config server has changed since",
        )
        .hint(format!("`pollux operation wait {id}` tells what comes of it"))
    })?;
    match outcome {
        Outcome::Done(result) => Ok(Json(result)),
        Outcome::Failed(error) | Outcome::Cancelled(error) => Err(error.into()),
    }
}
