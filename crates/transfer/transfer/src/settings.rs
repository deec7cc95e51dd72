//! The history of an instance's settings in a store, so that a restore to a moment gets the users and parameters of that moment.
//!
//! ```text
//!   <shard>/settings/<unix ms>.json      the description from that time on; written once
//! ```

use std::collections::BTreeSet;

use api::Description;
use base::UnixMs;

use crate::error::TransferError;
use crate::listing::Listing;
use crate::names::ShardFolder;
use crate::store::Store;

fn file(folder: ShardFolder, from: UnixMs) -> String {
    format!("{folder}/settings/{:020}.json", from.0)
}

/// The times of the records of a shard.
fn times(store: &Store, folder: ShardFolder) -> Result<BTreeSet<UnixMs>, TransferError> {
    let time = |name: &str| name.rsplit_once('/')?.1.strip_suffix(".json")?.parse().ok();
    let files = store.list(&format!("{folder}/settings"))?;
    Ok(files.iter().filter_map(|found| time(&found.name)).map(UnixMs).collect())
}

/// `None`: the record is gone or damaged.
fn read(
    store: &Store,
    folder: ShardFolder,
    from: UnixMs,
) -> Result<Option<Description>, TransferError> {
    match store.get(&file(folder, from)) {
        Ok(text) => Ok(serde_json::from_slice(&text).ok()),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Adds a record for `now` unless the newest one says the same, and removes the records that were replaced before `oldest`.
pub(crate) fn record(
    store: &Store,
    folder: ShardFolder,
    instance: &Description,
    (oldest, now): (UnixMs, UnixMs),
) -> Result<(), TransferError> {
    let times = times(store, folder)?;
    let newest = times.last().copied();
    let known = newest.map(|from| read(store, folder, from)).transpose()?.flatten();
    if known.as_ref() != Some(instance) {
        // The clock may have been set back.
        let from = newest.map_or(now, |newest| now.max(newest.plus_ms(1)));
        let text = serde_json::to_vec_pretty(instance).expect("a description is JSON");
        store.put(&file(folder, from), &text)?;
    }
    for from in times.range(..=oldest).rev().skip(1) {
        if let Err(error) = store.remove(&file(folder, *from)) {
            tracing::debug!(%error, "an old record of settings stays");
            break;
        }
    }
    Ok(())
}

/// The description of the instance at a time. Where no record is that old, as in an archive of 0.2.0, it is the first record or manifest
/// after that time. `None`: there is neither.
pub(crate) fn at(
    store: &Store,
    shards: &[&Listing],
    at: UnixMs,
) -> Result<Option<Description>, TransferError> {
    let mut records = BTreeSet::new();
    for Listing { folder, .. } in shards {
        records.extend(times(store, *folder)?.into_iter().map(|from| (from, *folder)));
    }
    for (from, folder) in records.iter().rev().filter(|(from, _)| *from <= at) {
        if let Some(found) = read(store, *folder, *from)? {
            return Ok(Some(found));
        }
    }
    let manifests = shards.iter().flat_map(|shard| shard.catalog.backups.values());
    let manifest = manifests.filter(|it| it.at_ms >= at).min_by_key(|it| it.at_ms);
    let is_first = |from: UnixMs| from > at && manifest.is_none_or(|it| from < it.at_ms);
    for (from, folder) in records.iter().filter(|(from, _)| is_first(*from)) {
        if let Some(found) = read(store, *folder, *from)? {
            return Ok(Some(found));
        }
    }
    Ok(manifest.map(|manifest| manifest.instance.clone()))
}
