//! Requests that take a while: a job tells how far they are, and hosts do parts of them.
//!
//! ```text
//!   POST ...           202 with the job; the work goes on whether somebody waits for it or not
//!   GET /v1/jobs/{id}  how far it is, then its result
//! ```
//!
//! A job is known to the leader that began it. What it has ordered of instances is in the state, and goes on under the next one.

use std::time::{Duration, Instant};

use api::{ApiError, ErrorCode, JobResult, JobStatus, TransferReport, TransferTask};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use base::clock;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::app::App;
use super::failure::{Failure, parse};
use super::hosts::{check_machine, machine_of};

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// A worker says within this that it has begun. The agent may have to start it first.
const BEGIN: Duration = Duration::from_secs(30);
/// A host that is silent for this long, ms, has given up what it was doing.
const SILENT_MS: u64 = 30_000;

pub(super) async fn show(
    State(app): State<App>,
    Path(id): Path<u64>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<JobStatus>, Failure> {
    let (status, shown) = app.controller.with(|_, observed, _| {
        let jobs = &observed.jobs;
        (jobs.status(id).cloned(), jobs.status_without_keys(id))
    })?;
    let unknown = || {
        ApiError::new(ErrorCode::NotFound, format!("job {id} is not known here")).hint(
            "another config server leads since it began, or it ended an hour ago. An instance that is being restored goes on: see `pollux \
             status`. Ask for anything else again",
        )
    };
    let status = status.ok_or_else(unknown)?;
    match actor.sees_data {
        true => Ok(Json(status)),
        false => Ok(Json(shown.ok_or_else(|| actor.may_not_see())?)),
    }
}

/// What the worker of a host tells of archives, backups and jobs.
pub(super) async fn hear(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let report: TransferReport = parse(&body)?;
    check_machine(&app, &host, machine_of(&headers))?;
    app.controller.with(|_, observed, now| {
        observed.jobs.hear(&host, &report.jobs);
        observed.backups.hear(&host, report, now);
    })?;
    Ok(Json(()))
}

/// A request on its way, for the one who carries it out.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) app: App,
    id: u64,
}

/// Begins a job, and answers with it.
pub(super) fn begin<T, F>(
    app: &App,
    doing: &str,
    work: impl FnOnce(Job) -> F,
) -> Result<(StatusCode, Json<JobStatus>), Failure>
where
    T: Serialize + Send + 'static,
    F: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    let time = clock::unix_ms();
    let status = app.controller.with(|_, observed, _| observed.jobs.begin(doing, time))?;
    let job = Job { app: app.clone(), id: status.id };
    let work = work(job.clone());
    // It goes on when nobody waits for the answer any more.
    tokio::spawn(async move {
        let result = match work.await {
            Ok(done) => JobResult::Done(serde_json::to_value(done).unwrap_or_default()),
            Err(error) => JobResult::Failed(error.to_string()),
        };
        let ended =
            job.app.controller.with(|_, observed, now| observed.jobs.end(job.id, result, now));
        if ended.is_err() {
            tracing::debug!(job = job.id, "the leadership ended before the job");
        }
    });
    Ok((StatusCode::ACCEPTED, Json(status)))
}

impl Job {
    /// Its result names keys, so only those hear of it who may see them. Called before the work begins.
    pub(super) fn hide(&self) {
        // An error: another server leads, and nobody hears of the job any more.
        _ = self.app.controller.with(|_, observed, _| observed.jobs.hide(self.id));
    }

    /// It removes keys of the instance, so people can stop it. Called before the work begins.
    pub(super) fn note_removal(&self, instance: &str) {
        // An error: another server leads, and the job ends at its next step.
        _ = self
            .app
            .controller
            .with(|_, observed, _| observed.jobs.note_removal(self.id, instance));
    }

    /// Tells how far it is. The error: somebody has stopped it, or another server leads and nobody hears of the job any more.
    pub(super) fn tell(&self, percent: u8, doing: &str) -> Result<(), ApiError> {
        self.app.controller.with(|_, observed, _| {
            observed.jobs.tell(self.id, percent, doing);
            let Some(who) = observed.jobs.stopped_by(self.id) else { return Ok(()) };
            Err(ApiError::new(ErrorCode::Conflict, format!("{who} has stopped it")))
        })?
    }

    /// Has the worker of a host do something, and returns its answer. Its progress is that from one percentage to the other.
    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        host: &str,
        task: TransferTask,
        (from, to): (u8, u8),
    ) -> Result<T, ApiError> {
        let controller = &self.app.controller;
        let time = clock::unix_ms();
        let id = controller.with(|_, observed, _| observed.jobs.give(host, task, time))?;
        let answer = self.answer(host, id, (from, to)).await;
        // Also when it was given up: a worker that returns is not to begin with it.
        controller.with(|_, observed, _| observed.jobs.take_back(id))?;
        serde_json::from_value(answer?).map_err(|error| {
            let text = format!("host {host} has given an answer that is not understood: {error}");
            ApiError::new(ErrorCode::Internal, text)
        })
    }

    async fn answer(
        &self,
        host: &str,
        task: u64,
        (from, to): (u8, u8),
    ) -> Result<serde_json::Value, ApiError> {
        let begun = Instant::now();
        loop {
            let (told, silent_ms) = self.app.controller.with(|_, observed, now| {
                (observed.jobs.told(task).cloned(), observed.host_silent_ms(host, now))
            })?;
            let is_begun = told.is_some();
            if let Some(told) = told {
                match told.result {
                    Some(JobResult::Done(value)) => return Ok(value),
                    Some(JobResult::Failed(why)) => {
                        return Err(ApiError::new(ErrorCode::Conflict, why));
                    }
                    // It has just begun.
                    None if told.doing.is_empty() => {}
                    None => {
                        let way = u16::from(to.saturating_sub(from));
                        let part = way * u16::from(told.percent.min(100)) / 100;
                        let percent = from.saturating_add(u8::try_from(part).unwrap_or(0));
                        self.tell(percent, &format!("host {host}: {}", told.doing))?;
                    }
                }
            }
            if silent_ms >= SILENT_MS {
                let text = format!(
                    "host {host}, which was at it, has been silent for {} s",
                    silent_ms / 1000
                );
                return Err(ApiError::new(ErrorCode::Timeout, text)
                    .hint("ask again: another host does it, if one can"));
            }
            if !is_begun && begun.elapsed() >= BEGIN {
                let text = format!("host {host} does not begin with it");
                return Err(ApiError::new(ErrorCode::Timeout, text).hint(
                    "its agent may be of an older version, or says in its log why the worker (`pollux transfer`) does not run",
                ));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
