//! Finds backups in stores, and the hosts that can read them.

use std::collections::{BTreeMap, BTreeSet};

use api::{ApiError, Backup, ErrorCode, TransferTask, is_shared};
use base::ShardId;
use planner::backups::{self, Found, Place};

use super::runner::Runner;
use super::workers::{readers, worker, workers};
use crate::controller::Controller;

pub(crate) fn find(controller: &Controller, id: &str) -> Result<Found, ApiError> {
    let found = controller.with(|state, observed, _| backups::find(state, observed, id))?;
    found.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no backup {id:?}")).hint(
            "`pollux backup list` shows those of the instances that are there, `pollux backup list --store STORE` all of a store",
        )
    })
}

/// The backups in a store, by host. If each host has its own store, all hosts are asked. Fails if no host could read the store.
pub(crate) async fn list_store(
    runner: &Runner,
    store: &str,
) -> Result<Vec<(String, Vec<Backup>)>, ApiError> {
    let (mut all, mut failure) = (Vec::new(), None);
    for host in readers(&runner.controller, store).await? {
        let task = TransferTask::List { store: store.to_owned() };
        match runner.ask::<Vec<Backup>>(&host, task, (0, 99)).await {
            Ok(found) => all.push((host, found)),
            Err(error) => failure = Some(error),
        }
    }
    backups::complete_across_hosts(&mut all);
    match failure {
        Some(error) if all.iter().all(|(_, found)| found.is_empty()) => Err(error),
        _ => Ok(all),
    }
}

/// Finds a backup. No archive reports the backups of a deleted or replaced instance, so this also searches the stores that
/// instances have or had.
pub(crate) async fn locate(runner: &Runner, id: &str) -> Result<Found, ApiError> {
    let unknown = match find(&runner.controller, id) {
        Err(error) if error.code == ErrorCode::NotFound => error,
        found => return found,
    };
    let stores = runner.controller.with(|state, _, _| {
        let deleted = state.recycle_bin.values().map(|gone| &gone.backups);
        let stores = state.backups.values().chain(deleted).map(|it| it.policy.store.clone());
        stores.chain([String::new()]).collect::<BTreeSet<String>>()
    })?;
    for store in stores {
        // A store that cannot be read must not hide a copy in another store.
        let mut parts = list_store(runner, &store).await.unwrap_or_default();
        parts.iter_mut().for_each(|(_, found)| found.retain(|backup| backup.id == id));
        let Some(first) = parts.iter().find_map(|(_, found)| found.first()).cloned() else {
            continue;
        };
        let place = |(host, found): (String, Vec<Backup>)| {
            let backup = found.into_iter().next()?;
            Some((host, Place { store: backup.store, shards: backup.shards.into_iter().collect() }))
        };
        let places: BTreeMap<String, Place> = parts.into_iter().filter_map(place).collect();
        let shards: BTreeSet<ShardId> =
            places.values().flat_map(|place| place.shards.iter().copied()).collect();
        let backup = Backup { shards: shards.into_iter().collect(), ..first };
        return Ok(Found { backup, places });
    }
    Err(unknown)
}

/// The hosts that work on a backup, each with its name for the store. Only a host itself can read its own store.
pub(crate) async fn places(
    controller: &Controller,
    found: &Found,
) -> Result<Vec<(String, String)>, ApiError> {
    if is_shared(&found.backup.store) {
        let store = found.backup.store.clone();
        return Ok(vec![(worker(controller, &store).await?, store)]);
    }
    Ok(found.places.iter().map(|(host, place)| (host.clone(), place.store.clone())).collect())
}

/// Hosts that can read the shard, or all shards, each with its name for the store.
pub(crate) async fn able_to_export(
    controller: &Controller,
    found: &Found,
    shard: Option<ShardId>,
) -> Result<Vec<(String, String)>, ApiError> {
    let store = &found.backup.store;
    if is_shared(store) {
        return Ok(workers(controller, store)
            .await?
            .into_iter()
            .map(|host| (host, store.clone()))
            .collect());
    }
    let has_it = |shards: &BTreeSet<ShardId>| match shard {
        Some(shard) => shards.contains(&shard),
        None => found.backup.shards.iter().all(|shard| shards.contains(shard)),
    };
    let places = found.places.iter().filter(|(_, place)| has_it(&place.shards));
    Ok(places.map(|(host, place)| (host.clone(), place.store.clone())).collect())
}
