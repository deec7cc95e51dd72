//! Metrics over time. Each config server receives all reports, and so answers by itself.

use api::{ApiError, ErrorCode, MetricName, MetricsAnswer, MetricsReport, routes};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use base::clock;
use serde::Deserialize;

use super::app::App;
use super::failure::{Failure, parse};
use super::table::Table;
use crate::metrics::{CONTENT_TYPE, Chart, ChartRequest, Metrics, own_name};

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::METRICS, chart)
        .add(routes::LATEST_METRICS, latest)
        .add(routes::METRIC_NAMES, names)
        .add(routes::PROMETHEUS, exposition)
        .add(routes::SERVER_METRICS, hear_server)
}

#[derive(Debug, Deserialize)]
pub(super) struct Asked {
    #[serde(default)]
    subjects: String,
    #[serde(default)]
    names: String,
    from_ms: Option<u64>,
    to_ms: Option<u64>,
    points: Option<u64>,
}

async fn chart(
    State(app): State<App>,
    Query(asked): Query<Asked>,
) -> Result<Json<MetricsAnswer>, Failure> {
    let Asked { subjects, names, from_ms, to_ms, points } = &asked;
    let (from_ms, to_ms, points) = (*from_ms, *to_ms, *points);
    let chart =
        Chart::new(&ChartRequest { subjects, names, from_ms, to_ms, points }, clock::unix_ms())?;
    Ok(Json(app.metrics.chart(chart).await?))
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Selection {
    of: String,
    names: String,
}

async fn latest(
    State(app): State<App>,
    Query(Selection { of, names }): Query<Selection>,
) -> Response {
    let state = app.controller.consensus.state();
    app.controller
        .pace()
        .aside(move || Json(app.metrics.latest(&state, &of, &names)).into_response())
        .await
}

async fn names() -> Json<Vec<MetricName>> {
    Json(Metrics::names())
}

#[derive(Debug, Deserialize)]
pub(super) struct Whole {
    all: Option<String>,
}

/// Prometheus scrapes all config servers. Were each to tell of everything, it would get everything several times.
async fn exposition(State(app): State<App>, Query(whole): Query<Whole>) -> Response {
    let servers = app.controller.consensus.servers();
    let is_whole = whole.all.is_some() || servers.leader == Some(servers.own_id);
    let state = app.controller.consensus.state();
    let (own, pace) = (own_name(&app.controller.consensus), app.controller.pace());
    let text = pace.aside(move || app.metrics.exposition(&state, &own, is_whole)).await;
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response()
}

/// Receives the measurements of an agent. Each config server keeps all metrics.
pub(super) async fn hear(
    State(app): State<App>,
    Path(host): Path<String>,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let hear = app.controller.pace().aside(move || {
        if app.metrics.is_early(&host) {
            return Ok(());
        }
        let report = checked(&app, &body)?;
        if report.host != host {
            let text = format!("the figures of host {} came as those of {host}", report.host);
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        app.metrics.hear(&app.controller.consensus.state(), &report);
        app.controller.hear_resources(&report);
        Ok(())
    });
    Ok(Json(hear.await?))
}

async fn hear_server(State(app): State<App>, body: Bytes) -> Result<Json<()>, Failure> {
    let report = checked(&app, &body)?;
    app.controller.pace().aside(move || app.metrics.hear_server(&report)).await;
    Ok(Json(()))
}

fn checked(app: &App, body: &Bytes) -> Result<MetricsReport, ApiError> {
    let report: MetricsReport = parse(body)?;
    if report.cluster == app.cluster {
        return Ok(report);
    }
    let text = format!("this is a config server of cluster {}", app.cluster);
    Err(ApiError::new(ErrorCode::ForeignCluster, text))
}
