//! Tasks for the workers of hosts.

use std::time::{Duration, Instant};

use api::{ApiError, ErrorCode, JobResult, TransferTask, is_shared};
use base::clock;
use planner::backups::have_workers_reported;
use planner::observed::Observed;
use planner::state::State;
use serde::de::DeserializeOwned;

use crate::controller::Controller;

/// A live host reports its worker within this time: twice the pause between two reports.
pub(super) const REPORTED_MAX: Duration = Duration::from_secs(20);
/// The timeout for a worker to report that it has begun a task. The agent may have to start the worker first.
const BEGIN: Duration = Duration::from_secs(30);
/// A host that is silent for this long, ms, has given up its tasks.
const SILENT_MS: u64 = 30_000;
/// The longest wait for a worker to stop a cancelled task.
const STOP_MAX: Duration = Duration::from_secs(10);

/// The best host whose worker can use the store.
pub(crate) async fn worker(controller: &Controller, store: &str) -> Result<String, ApiError> {
    let is_known = |state: &State, observed: &mut Observed, now| {
        !observed.backups.workers(store, now).is_empty()
            || have_workers_reported(state, observed, now)
    };
    controller.wait(REPORTED_MAX, is_known).await?;
    Ok(reported(controller, store)?.swap_remove(0))
}

/// All hosts whose workers can use the store: at least one.
pub(crate) async fn workers(controller: &Controller, store: &str) -> Result<Vec<String>, ApiError> {
    until_reported(controller, REPORTED_MAX).await?;
    reported(controller, store)
}

/// The hosts to ask for all that is in the store: one if they share the store, and otherwise all.
pub(crate) async fn readers(controller: &Controller, store: &str) -> Result<Vec<String>, ApiError> {
    match is_shared(store) {
        true => Ok(vec![worker(controller, store).await?]),
        false => workers(controller, store).await,
    }
}

/// Waits for the first reports of workers. After a change of leader or the start of a host, a live worker seems to be missing.
pub(crate) async fn until_reported(
    controller: &Controller,
    limit: Duration,
) -> Result<(), ApiError> {
    controller.wait(limit, |state, observed, now| have_workers_reported(state, observed, now)).await
}

fn reported(controller: &Controller, store: &str) -> Result<Vec<String>, ApiError> {
    let (hosts, idle) = controller.with(|_, observed, now| {
        (observed.backups.workers(store, now), observed.backups.why_idle())
    })?;
    if !hosts.is_empty() {
        return Ok(hosts);
    }
    let text = "no host has a worker that could do it";
    Err(ApiError::new(ErrorCode::Conflict, text).hint(match idle.is_empty() {
        true => "`pollux status` shows whether the hosts are up, and the log of an agent why its worker does not report".to_owned(),
        false => idle.join("; "),
    }))
}

/// Keeps a task in the orders of its host for as long as the answer is awaited.
struct Ordered<'a>(&'a Controller, u64);

impl Drop for Ordered<'_> {
    fn drop(&mut self) {
        // A server that no longer leads has forgotten the task.
        _ = self.0.with(|_, observed, _| observed.work.take_back(self.1));
    }
}

/// Gives a task to the worker of a host, and returns the answer. `report` gets the progress; an error from it ends the wait.
pub(crate) async fn ask<T: DeserializeOwned>(
    controller: &Controller,
    host: &str,
    task: TransferTask,
    report: impl Fn(u8, &str) -> Result<(), ApiError>,
) -> Result<T, ApiError> {
    let id = controller.with(|_, observed, _| observed.work.give(host, task, clock::unix_ms()))?;
    let (_ordered, begun) = (Ordered(controller, id), Instant::now());
    let answer = loop {
        let changed = controller.changed();
        let (job, silent_ms) = controller.with(|_, observed, now| {
            (observed.work.reported(id).cloned(), observed.host_silent_ms(host, now))
        })?;
        let is_begun = job.is_some();
        match job.map_or((None, 0, String::new()), |job| (job.result, job.percent, job.doing)) {
            (Some(JobResult::Done(value)), ..) => break value,
            (Some(JobResult::Failed(why)), ..) => {
                return Err(ApiError::new(ErrorCode::Conflict, why));
            }
            (None, percent, doing) => {
                if let Err(error) = report(percent, &doing) {
                    // A cancelled operation must not end while its task still writes.
                    controller.with(|_, observed, _| observed.work.stop(id))?;
                    controller.wait(STOP_MAX, |_, observed, _| !observed.work.has_task(id)).await?;
                    return Err(error);
                }
            }
        }
        if silent_ms >= SILENT_MS {
            let seconds = silent_ms / 1000;
            let text = format!("host {host} had the task, and has been silent for {seconds} s");
            return Err(ApiError::new(ErrorCode::Timeout, text)
                .hint("ask again: another host takes the task if it can reach the store"));
        }
        if !is_begun && begun.elapsed() >= BEGIN {
            let text = format!("host {host} has not started the task");
            return Err(ApiError::new(ErrorCode::Timeout, text).hint(
                "its agent may be of an older version, or says in its log why the worker (`pollux transfer`) does not run",
            ));
        }
        changed.await;
    };
    serde_json::from_value(answer).map_err(|error| {
        let text = format!("host {host} has given an answer that is not understood: {error}");
        ApiError::new(ErrorCode::Internal, text)
    })
}
