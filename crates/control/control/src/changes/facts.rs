//! Inputs of commands that the leader collects in advance, because they are not available when a command is applied.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::time::Duration;

use api::{ApiError, ErrorCode};
use base::{ShardId, Tick, clock};
use planner::observed::Observed;
use planner::placement::ports;
use planner::state::State;

use crate::controller::Controller;

/// How long a request waits for the reports of masters. A client turns to another config server after 4 s.
const MASTERS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long live nodes may take to send their top keys. Their hosts get the question within 0.1 s.
const TOP_KEYS_TIMEOUT: Duration = Duration::from_secs(2);
/// The most keys in a list of top keys.
pub(crate) const TOP_KEYS_MAX: usize = 100;

pub(crate) fn no_instance(name: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("there is no instance {name:?}"))
}

/// Asks all nodes of the instance for their top keys, and waits for the live nodes. Returns the number of the question.
pub(crate) async fn ask_for_top_keys(controller: &Controller, name: &str) -> Result<u64, ApiError> {
    let number = controller.with(|state, observed, now| {
        state.instances.get(name).ok_or_else(|| no_instance(name))?;
        Ok::<u64, ApiError>(observed.top_keys.ask(name, now, clock::unix_ms()))
    })??;
    let answered = controller.wait(TOP_KEYS_TIMEOUT, |state, observed, now| {
        let mut silent = observed.top_keys.silent(state, name, number).into_iter();
        !silent.any(|node| observed.live_state(state, node, now).is_some())
    });
    answered.await?;
    Ok(number)
}

/// Waits briefly until each master of the instance has a fresh report. Returns a shard that still has no such master.
///
/// A late report does not prove that a master is gone: its host may be busy, or this leader may be new.
pub(crate) async fn wait_for_masters(
    controller: &Controller,
    name: &str,
) -> Result<Option<ShardId>, ApiError> {
    let masterless = |state: &State, observed: &Observed, now: Tick| {
        let mut shards =
            state.instances.get(name)?.shards.iter().filter_map(|id| state.shards.get(id));
        shards.find(|shard| observed.live_master(state, shard, now).is_none()).map(|shard| shard.id)
    };
    let mut shard = None;
    let reported = controller.wait(MASTERS_TIMEOUT, |state, observed, now| {
        shard = masterless(state, observed, now);
        shard.is_none()
    });
    reported.await?;
    Ok(shard)
}

/// The shards of the instance. Fails unless each shard has a master after [`wait_for_masters`].
pub(crate) async fn require_masters(
    controller: &Controller,
    name: &str,
) -> Result<Vec<ShardId>, ApiError> {
    if let Some(shard) = wait_for_masters(controller, name).await? {
        let error = ApiError::new(ErrorCode::NotEligible, format!("{shard} has no master"));
        return Err(error.hint("`pollux status` says why"));
    }
    let shards = controller.with(|state, _, _| Some(state.instances.get(name)?.shards.clone()))?;
    shards.ok_or_else(|| no_instance(name))
}

/// Hosts that have not reported recently. They get no new nodes or proxies.
pub(crate) fn silent_hosts(controller: &Controller) -> Result<BTreeSet<String>, ApiError> {
    controller.with(|state, observed, now| {
        let is_silent =
            |host: &&String| observed.host_silent_ms(host, now) >= state.timing.host_silent_ms;
        state.hosts.keys().filter(is_silent).cloned().collect()
    })
}

/// Ports that other programs use on any host. No node gets these ports.
pub(crate) fn taken_ports(controller: &Controller) -> Result<BTreeSet<u16>, ApiError> {
    let servers = controller.config_servers();
    controller.with(|state, observed, _| {
        ports::foreign(observed, &servers, state.hosts.keys().map(String::as_str))
    })
}

/// A random seed, so that clients cannot predict the hash bucket of a key.
pub(crate) fn hash_seed() -> u64 {
    RandomState::new().build_hasher().finish()
}
