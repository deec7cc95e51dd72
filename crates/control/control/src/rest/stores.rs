//! Questions about stores that hosts answer while a request waits: does a store work, and which backups does a host have?

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::{ApiError, Backup, Capability, ErrorCode, StoreName, TransferTask, is_shared};
use futures_util::future::join_all;
use planner::backups::{self, SharingTest};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::app::App;
use super::failure::Failure;
use crate::operations::{sharing, workers};

/// A store that takes longer to test is slow, not broken: it is chosen, and the status tells how its archive does.
const PROBE_WAIT: Duration = Duration::from_secs(8);
/// The part of that time in which hosts may report their workers to a new leader. A worker with archives reports every 5 s.
const REPORT_WAIT: Duration = Duration::from_secs(5);

const FORCE_HINT: &str = "nothing was changed. To choose the store without a test, add --force";

/// Gives a task to the worker of a host. `None`: there is no answer within `wait`.
async fn ask<T: DeserializeOwned>(
    app: &App,
    host: &str,
    task: TransferTask,
    wait: Duration,
) -> Option<Result<T, ApiError>> {
    timeout(wait, workers::ask(&app.controller, host, task, |_, _| Ok(()))).await.ok()
}

/// Has the hosts of an instance test a store, unless `is_forced`. Returns the name for the policy, with the ID of the key.
pub(super) async fn choose(
    app: &App,
    instance: &str,
    store: &str,
    is_forced: bool,
) -> Result<String, Failure> {
    let deadline = Instant::now() + PROBE_WAIT;
    if !is_forced {
        workers::until_reported(&app.controller, REPORT_WAIT).await?;
    }
    let (mut hosts, old_host) = app.controller.with(|state, observed, now| {
        let shards = state.instances.get(instance).map_or(&[][..], |it| &it.shards[..]);
        let has_node = |host: &String| state.nodes_of(host).any(|it| shards.contains(&it.shard));
        let mut hosts = observed.backups.workers(store, now);
        hosts.retain(|host| has_node(host) && !observed.agent_lacks(host, Capability::StoreTasks));
        // An older agent would treat the key file as a part of the path.
        let is_old = |host: &&String| observed.agent_lacks(host, Capability::StoreEncryption);
        (hosts, state.hosts.keys().find(is_old).cloned())
    })?;
    let name = StoreName::parse(store);
    if let Some(host) = old_host.filter(|_| name.key_file.is_some()) {
        let text = format!("host {host} runs an older version of Pollux, which cannot encrypt");
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint("finish the upgrade first")
            .into());
    }
    hosts.retain(|_| !is_forced);
    let left = deadline.saturating_duration_since(Instant::now());
    let task = TransferTask::Probe { store: store.to_owned() };
    let probes = hosts.iter().map(|host| ask::<Option<String>>(app, host, task.clone(), left));
    let mut key_ids = BTreeSet::new();
    for (host, answer) in hosts.iter().zip(join_all(probes).await) {
        match answer {
            Some(Ok(key_id)) => key_ids.extend(key_id),
            Some(Err(error)) => {
                let text = format!("host {host} cannot use the store: {}", error.message);
                return Err(ApiError::new(ErrorCode::Conflict, text).hint(FORCE_HINT).into());
            }
            None => {}
        }
    }
    if key_ids.len() > 1 {
        let text = format!("hosts {} have different keys in the key file", hosts.join(", "));
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint("copy one key to all hosts")
            .into());
    }
    if is_shared(store) {
        prove_shared(app, store, hosts, deadline).await?;
    }
    let key_id = key_ids.first().map(String::as_str).or(name.key_id);
    Ok(StoreName { key_id, ..name }.to_string())
}

/// One host writes a file, and the others must see it. An empty mount point passes the test of each host alone.
async fn prove_shared(
    app: &App,
    store: &str,
    mut hosts: Vec<String>,
    deadline: Instant,
) -> Result<(), ApiError> {
    app.controller.with(|_, observed, _| {
        hosts.retain(|host| !observed.agent_lacks(host, Capability::StoreChecks));
    })?;
    if hosts.len() < 2 || Instant::now() >= deadline {
        return Ok(());
    }
    let test = SharingTest { store: store.to_owned(), writer: hosts.remove(0), readers: hosts };
    let results = sharing::run(&app.controller, &test, deadline).await;
    let failures: Vec<String> =
        results.into_iter().filter_map(|(_, result)| result.err()).collect();
    if failures.is_empty() {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::Conflict, failures.join("; ")).hint(FORCE_HINT))
}

/// The warning about backups that leave the cluster with a host. The host gets `wait` to list those that no archive reports any more.
pub(super) async fn leaving_with(
    app: &App,
    host: &str,
    wait: Duration,
) -> Result<Option<String>, ApiError> {
    let (stores, has_worker) = app.controller.with(|state, observed, now| {
        let workers = observed.backups.workers("", now);
        (backups::stores_on_hosts(state), workers.iter().any(|worker| worker == host))
    })?;
    let mut listed = None;
    if has_worker && !wait.is_zero() {
        let list = |store| ask::<Vec<Backup>>(app, host, TransferTask::List { store }, wait);
        let answers = join_all(stores.into_iter().map(list)).await;
        let is_complete = answers.iter().all(|answer| matches!(answer, Some(Ok(_))));
        let found: Vec<Backup> = answers.into_iter().flatten().flatten().flatten().collect();
        listed = (is_complete || !found.is_empty()).then_some(found);
    }
    app.controller
        .with(|state, observed, _| backups::leaving_with(state, observed, host, listed.as_deref()))
}
