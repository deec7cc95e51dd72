//! Requests that take a while: the config servers go on with them, and this shows how far they are.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use api::client::{Client, ClientError};
use api::{JobResult, JobStatus};
use serde::de::DeserializeOwned;

use super::connection::unreachable;
use crate::out::{Trouble, say};

/// Between two looks at a job.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Between two lines of progress.
const TELL_EVERY: Duration = Duration::from_secs(2);

/// Waits for the result of a job that was just asked for. `is_quiet`: without telling how far it is.
pub(super) async fn result<T: DeserializeOwned>(
    client: &Client,
    dir: &Path,
    asked: Result<JobStatus, ClientError>,
    is_quiet: bool,
) -> Result<T> {
    let job = asked.map_err(|error| unreachable(dir, error))?;
    let result = tokio::select! {
        result = follow(client, dir, job, is_quiet) => result?,
        _ = tokio::signal::ctrl_c() => bail!(Trouble::new(
            "stopped waiting; it goes on",
            "`pollux status` and `pollux events` tell what comes of it",
        )),
    };
    match result {
        JobResult::Done(value) => serde_json::from_value(value)
            .context("the answer is not understood: this program may be older than the cluster"),
        JobResult::Failed(why) => bail!("{why}"),
    }
}

async fn follow(
    client: &Client,
    dir: &Path,
    mut job: JobStatus,
    is_quiet: bool,
) -> Result<JobResult> {
    let (mut told, mut told_at) = (String::new(), Instant::now());
    loop {
        if let Some(result) = job.result {
            return Ok(result);
        }
        let text = text(&job);
        if !is_quiet && text != told && (told.is_empty() || told_at.elapsed() >= TELL_EVERY) {
            say(&text);
            (told, told_at) = (text, Instant::now());
        }
        tokio::time::sleep(LOOK_EVERY).await;
        job = client.job(job.id).await.map_err(|error| unreachable(dir, error))?;
    }
}

fn text(job: &JobStatus) -> String {
    match job.percent {
        0 => job.doing.clone(),
        percent => format!("{percent} %: {}", job.doing),
    }
}
