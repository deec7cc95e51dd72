//! Waits for requested work, and shows its progress. The work continues even if this command is interrupted.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use api::client::{Client, ClientError};
use api::progress::Progress;
use api::{ApiError, InstanceStatus, JobResult, JobStatus, OperationStatus};
use serde::de::DeserializeOwned;

use crate::out::{Trouble, end_progress, say, say_error, show_progress};

/// How long the config servers may be without a leader before a command stops waiting.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The pause between the first looks. It grows with the time waited, up to [`LOOK_EVERY`].
const FIRST_LOOKS: Duration = Duration::from_millis(30);
/// The least time between two lines of progress, unless a terminal shows the progress in one line.
const PRINT_EVERY: Duration = Duration::from_secs(2);

/// Repeats a request while the config servers elect a leader or restart.
async fn patiently<T>(mut ask: impl AsyncFnMut() -> Result<T, ClientError>) -> Result<T> {
    let (begun, mut is_said) = (Instant::now(), false);
    loop {
        let error = match ask().await {
            Ok(answer) => return Ok(answer),
            Err(ClientError::Refused(refusal)) if !refusal.is_retryable() => bail!(refusal),
            Err(error) => error,
        };
        if begun.elapsed() >= OUTAGE_MAX {
            bail!(Trouble::new(
                format!("stopped waiting: {error}"),
                "the change is ordered, and goes on when the config servers have a leader: see `pollux config list`",
            ));
        }
        if !std::mem::replace(&mut is_said, true) {
            say_error("the change is ordered; waiting for the config servers");
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Prints the progress until the work is done.
async fn follow<T>(
    is_quiet: bool,
    mut look: impl AsyncFnMut() -> Result<Progress<T>, ClientError>,
) -> Result<T> {
    let begun = Instant::now();
    let (mut printed, mut printed_at) = (String::new(), begun);
    loop {
        let text = match patiently(&mut look).await? {
            Progress::Done(result) => {
                end_progress();
                return Ok(result);
            }
            Progress::Waiting(_, text) => text,
        };
        let is_due = printed.is_empty() || printed_at.elapsed() >= PRINT_EVERY;
        if !is_quiet && !show_progress(&text) && is_due && text != printed {
            say(&text);
            (printed, printed_at) = (text, Instant::now());
        }
        pause(begun).await;
    }
}

async fn pause(begun: Instant) {
    tokio::time::sleep((begun.elapsed() / 16).clamp(FIRST_LOOKS, LOOK_EVERY)).await;
}

/// Ends a wait at Ctrl-C, and says how to go on. `id`: the operation, if there is one.
async fn or_ctrl_c<T>(id: Option<u64>, wait: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        result = wait => result,
        _ = tokio::signal::ctrl_c() => bail!(Trouble::new(
            "stopped waiting; it goes on",
            id.map_or("the same command again shows how far it is".to_owned(), |id| {
                format!("`pollux operation wait {id}` waits again, and `pollux operation cancel {id}` stops it")
            }),
        )),
    }
}

/// Calls `look` until `is_done` accepts its answer, or the timeout `patience` expires. Returns the last answer.
pub(super) async fn poll<T>(
    patience: Duration,
    mut look: impl AsyncFnMut() -> Result<T>,
    is_done: impl Fn(&T) -> bool,
) -> Result<T> {
    let begun = Instant::now();
    loop {
        let answer = look().await?;
        if is_done(&answer) || begun.elapsed() >= patience {
            return Ok(answer);
        }
        pause(begun).await;
    }
}

/// The status of an instance after a change was ordered.
pub(super) async fn look(client: &Client, name: &str) -> Result<InstanceStatus> {
    patiently(async || client.instance(name).await).await
}

/// Waits for the end of an operation.
pub(super) async fn operation(client: &Client, id: u64, is_quiet: bool) -> Result<OperationStatus> {
    or_ctrl_c(Some(id), ended(client, id, is_quiet)).await
}

async fn ended(client: &Client, id: u64, is_quiet: bool) -> Result<OperationStatus> {
    let look = async || {
        let operation = client.operation(id).await?;
        Ok(match operation.ended_ms {
            Some(_) => Progress::Done(operation),
            None => Progress::Waiting(operation.percent, operation.doing),
        })
    };
    follow(is_quiet, look).await
}

/// Waits for the result of an operation. Without an operation, `judge` reads the progress from the status.
pub(super) async fn until<T: DeserializeOwned>(
    client: &Client,
    id: Option<u64>,
    is_quiet: bool,
    mut judge: impl AsyncFnMut() -> Result<Result<Progress<T>, ApiError>, ClientError>,
) -> Result<T> {
    match id {
        Some(id) => result_of(client, id, is_quiet).await,
        None => follow(is_quiet, async || Ok(judge().await??)).await,
    }
}

/// Waits for the result of an operation.
pub(crate) async fn result_of<T: DeserializeOwned>(
    client: &Client,
    id: u64,
    is_quiet: bool,
) -> Result<T> {
    match ended(client, id, is_quiet).await? {
        OperationStatus { error: Some(error), .. } => bail!(error),
        OperationStatus { result, .. } => Ok(serde_json::from_value(result.unwrap_or_default())?),
    }
}

/// As [`result_of`]. Ctrl-C ends the wait, and says how to go on.
pub(super) async fn until_ctrl_c<T: DeserializeOwned>(
    client: &Client,
    id: u64,
    is_quiet: bool,
) -> Result<T> {
    or_ctrl_c(Some(id), result_of(client, id, is_quiet)).await
}

/// Waits for a scaling or a drain like [`until`], and prints the result.
pub(super) async fn change(
    client: &Client,
    id: Option<u64>,
    judge: impl AsyncFnMut() -> Result<Result<Progress<String>, ApiError>, ClientError>,
) -> Result<()> {
    or_ctrl_c(id, until(client, id, false, judge)).await.map(say)
}

/// Waits for the result of a request that was answered with 202. Uses `/v1/jobs`, which config servers of 0.2.0 have too.
pub(super) async fn result<T: DeserializeOwned>(
    client: &Client,
    asked: Result<JobStatus, ClientError>,
    is_quiet: bool,
) -> Result<T> {
    let first = asked?;
    let (id, mut first) = (first.id, Some(first));
    let look = async || {
        let JobStatus { percent, doing, result, .. } = match first.take() {
            Some(first) => first,
            None => client.job(id).await?,
        };
        let text = if percent == 0 { doing } else { format!("{percent} %: {doing}") };
        Ok(result.map_or(Progress::Waiting(percent, text), Progress::Done))
    };
    match or_ctrl_c(Some(id), follow(is_quiet, look)).await? {
        JobResult::Done(value) => serde_json::from_value(value)
            .context("the answer is not understood: this program may be older than the cluster"),
        JobResult::Failed(why) => bail!("{why}"),
    }
}
