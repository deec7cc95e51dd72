//! Finds data of an instance that a restore cannot read, because the instance has got, changed or dropped its key.
//!
//! Each key has its own folder in a store. The names of files are not encrypted, and say which ops the files have.
//! The times of files are not used, because a copy of the store changes them.

use std::collections::{BTreeMap, BTreeSet};

use base::{ShardId, UnixMs};

use crate::error::TransferError;
use crate::names::{FileName, InstanceFolder, ShardFolder};
use crate::store::{Store, StoreError};

/// How far the files of a timeline reach.
#[derive(Default)]
struct Reach {
    ops: BTreeMap<ShardId, u64>,
    /// The time of the newest record.
    time: UnixMs,
}

fn reach(store: &Store, folder: InstanceFolder) -> Result<Reach, StoreError> {
    let mut reach = Reach::default();
    for file in store.list(&folder.to_string())? {
        let Some(shard) = ShardFolder::of(&file.name) else { continue };
        let (op, time) = match shard.name_of(&file.name) {
            Some(FileName::Log(log)) => (log.last.get(), log.to),
            Some(FileName::Image(position)) => (position.opid, UnixMs(0)),
            _ => continue,
        };
        let newest = reach.ops.entry(shard.shard).or_default();
        (*newest, reach.time) = (op.max(*newest), time.max(reach.time));
    }
    Ok(reach)
}

fn newest_timeline(store: &Store, folder: InstanceFolder) -> Result<Option<ShardId>, StoreError> {
    Ok(store
        .folders(&folder.cluster.to_string())?
        .iter()
        .filter_map(|name| name.parse().ok())
        .max())
}

/// The other keys under which the timeline went on, if its readable log ends by `until`. `None`: in clear text.
pub(super) fn with_newer_data(
    store: &Store,
    folder: InstanceFolder,
    until: UnixMs,
) -> Result<BTreeSet<Option<String>>, StoreError> {
    let mut keys = BTreeSet::new();
    for (key_id, other) in store.under_other_keys()? {
        let theirs = reach(&other, folder)?;
        if theirs.ops.is_empty() {
            continue;
        }
        let own = reach(store, folder)?;
        let is_ahead = |(shard, op): (&ShardId, &u64)| match own.ops.get(shard) {
            Some(own) => op > own,
            // A scaling has added or removed the shard.
            None => own.ops.keys().all(|known| known < shard),
        };
        // A restore in place continues the instance in a later timeline.
        let is_newer = theirs.ops.iter().any(is_ahead)
            || theirs.ops == own.ops
                && newest_timeline(&other, folder)? > newest_timeline(store, folder)?;
        if is_newer && own.time <= until {
            keys.insert(key_id);
        }
    }
    Ok(keys)
}

/// Adds to "not found" that the store has files which the search could not read.
pub(super) fn explain(store: &Store, error: TransferError) -> TransferError {
    if !matches!(error, TransferError::Refused(_) | TransferError::OutOfReach(_)) {
        return error;
    }
    let others = store.under_other_keys().unwrap_or_default();
    let ids: Vec<String> = others.into_iter().filter_map(|(id, _)| id).collect();
    if ids.is_empty() {
        return error;
    }
    TransferError::Refused(format!(
        "{error}. The store also has files that are encrypted with the key {}: see --encrypt-key-file",
        ids.join(" or ")
    ))
}

#[cfg(test)]
mod tests {
    use base::ClusterId;

    use super::*;

    #[test]
    fn newer_files_under_another_key_are_noticed_in_each_direction() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("store");
        let open = |key: Option<&str>| {
            let file = key.map(|digit| {
                let file = dir.path().join(digit);
                std::fs::write(&file, digit.repeat(64)).unwrap();
                file.display().to_string()
            });
            let name = api::StoreName {
                place: place.to_str().unwrap(),
                key_file: file.as_deref(),
                key_id: None,
            };
            Store::open(&name.to_string(), dir.path()).unwrap()
        };
        let [clear, first, second] = [None, Some("1"), Some("2")].map(open);
        let folder = InstanceFolder { cluster: ClusterId(1), timeline: ShardId(3) };
        let archive = |store: &Store, folder: InstanceFolder, op: u64| {
            let name = format!(
                "{}/log/{op:020}-{op:020}-1-{op}000-{op}000.lz4",
                folder.shard(folder.timeline)
            );
            store.put(&name, b"log").unwrap();
        };
        let newer = |store: &Store, until| {
            Vec::from_iter(with_newer_data(store, folder, UnixMs(until)).unwrap())
        };
        archive(&clear, folder, 1);
        archive(&first, InstanceFolder { timeline: ShardId(4), ..folder }, 9);
        assert!(newer(&clear, u64::MAX).is_empty(), "the encrypted files are of another instance");
        archive(&first, folder, 2);
        assert_eq!(newer(&clear, u64::MAX), [first.key_id()]);
        assert!(newer(&clear, 999).is_empty() && newer(&first, u64::MAX).is_empty());
        archive(&second, folder, 3);
        assert_eq!(newer(&first, u64::MAX), [second.key_id()]);
        archive(&clear, folder, 4);
        assert_eq!(newer(&second, u64::MAX), [None]);
    }
}
