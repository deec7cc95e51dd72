//! Tests that hosts share a store: when a user chooses the store, and whenever [`sharing_tests`] says so.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{ProbeStep, TransferTask};
use futures_util::future::join_all;
use planner::backups::{SharingTest, sharing_tests};
use tokio::time::{sleep, timeout_at};

use super::workers::ask;
use crate::changes::facts::hash_seed;
use crate::controller::Controller;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A host that takes longer is slow, and is asked again later.
const ANSWER_WAIT: Duration = Duration::from_secs(30);

/// Runs until the future is dropped.
pub(crate) async fn watch(controller: Arc<Controller>) {
    loop {
        sleep(LOOK_EVERY).await;
        let tests = controller.with(sharing_tests).unwrap_or_default();
        let deadline = Instant::now() + ANSWER_WAIT;
        let results = join_all(tests.iter().map(|test| run(&controller, test, deadline))).await;
        // A server that no longer leads has no use for the results.
        _ = controller.with(|_, observed, _| {
            for (test, results) in tests.iter().zip(results) {
                for (host, result) in results {
                    observed.backups.sharing.note(&test.store, host, result);
                }
            }
        });
    }
}

/// Returns the readers that have answered in time, each with the reason if the reader does not see the writer's file.
pub(crate) async fn run(
    controller: &Arc<Controller>,
    SharingTest { store, writer, readers }: &SharingTest,
    deadline: Instant,
) -> Vec<(String, Result<(), String>)> {
    let token = hash_seed();
    let task = |step| TransferTask::ProbeShared { store: store.clone(), token, step };
    let mut answers = Vec::new();
    if probe(controller, writer, task(ProbeStep::Write), deadline).await == Some(true) {
        let reads =
            readers.iter().map(|host| probe(controller, host, task(ProbeStep::Read), deadline));
        answers = join_all(reads).await;
    }
    // The result does not wait for the removal: a bucket may refuse it, or be slow.
    let (cleaner, host, remove) = (Arc::clone(controller), writer.clone(), task(ProbeStep::Remove));
    tokio::spawn(async move { probe(&cleaner, &host, remove, Instant::now() + ANSWER_WAIT).await });
    let result = |(host, is_seen): (&String, Option<bool>)| {
        let why = format!(
            "the store is not shared: a file that host {writer} wrote is missing on host {host}. Check that it is mounted on each host"
        );
        Some((host.clone(), if is_seen? { Ok(()) } else { Err(why) }))
    };
    readers.iter().zip(answers).filter_map(result).collect()
}

/// Whether the file is there after the step. `None`: the host is late, or cannot use the store, which its archives report.
async fn probe(
    controller: &Controller,
    host: &str,
    task: TransferTask,
    deadline: Instant,
) -> Option<bool> {
    timeout_at(deadline.into(), ask(controller, host, task, |_, _| Ok(()))).await.ok()?.ok()
}
