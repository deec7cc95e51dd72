//! Removes archives that nobody keeps any more: of deleted instances, of shards that are gone, and of those that only other hosts have now.
//!
//! The worker that keeps an archive signs it each day. One goes when its signature is older than anything in there is worth, and is still the same
//! at the next look, more than a day later: a clock that is set wrong costs no data.
//! The backups of a shard in earlier timelines stay until the shard has a backup in the later timeline.

use std::collections::{BTreeMap, BTreeSet};

use base::{ClusterId, UnixMs};

use crate::error::TransferError;
use crate::instances;
use crate::manifest::Signature;
use crate::names::{FileName, InstanceFolder, ShardFolder};
use crate::store::{Found, Store};

/// How much longer than it must an archive stays, ms.
const SPARE_MS: u64 = 30 * 24 * 3_600_000;

/// Archives that the last look has found old, with their signatures.
pub(crate) type Old = BTreeMap<ShardFolder, Option<Signature>>;

/// Looks at all archives that a cluster has in a store. `now`: by the clock of this host.
pub(crate) fn sweep(
    store: &Store,
    cluster: ClusterId,
    old: &mut Old,
    now: UnixMs,
) -> Result<(), TransferError> {
    let before = std::mem::take(old);
    let mut needed = BTreeSet::new();
    // Later timelines have higher numbers, and say which earlier timelines they need.
    for instance in instances::folders(store, Some(cluster))?.into_iter().rev() {
        let about = instances::describe(store, instance)?;
        let (kept_seconds, earlier) =
            about.map(|about| (about.kept_seconds, about.instance.earlier)).unwrap_or_default();
        let worth_ms = kept_seconds.saturating_mul(1000).saturating_add(SPARE_MS);
        let mut shards = Vec::new();
        for folder in instances::shard_folders(store, instance)? {
            // What a killed worker has left of an archive that nobody keeps any more.
            store.clean(&folder.to_string())?;
            shards.push((folder, store.list(&folder.to_string())?));
        }
        // A directory may be left without files.
        shards.retain(|(_, files)| !files.is_empty());
        let mut left = shards.len();
        for (folder, files) in shards {
            let mut names = files.iter().filter_map(|file| folder.name_of(&file.name));
            if !names.any(|name| matches!(name, FileName::Backup(_))) {
                let of = |&timeline| InstanceFolder { cluster, timeline }.shard(folder.shard);
                needed.extend(earlier.iter().map(of));
            } else if needed.contains(&folder) {
                continue;
            }
            let signature = signature(store, folder)?;
            let seen = signature.unwrap_or_default().seen_ms;
            if seen.plus_ms(worth_ms) >= now {
                continue;
            }
            if before.get(&folder) != Some(&signature) {
                old.insert(folder, signature);
                continue;
            }
            left -= 1;
            tracing::info!(%folder, "nobody keeps this archive any more: it is removed");
            remove(store, folder, &files, left == 0)?;
        }
    }
    Ok(())
}

/// `None`: nobody has signed.
pub(crate) fn signature(
    store: &Store,
    folder: ShardFolder,
) -> Result<Option<Signature>, TransferError> {
    match store.get(&folder.file(&FileName::Shard)) {
        Ok(text) => Ok(serde_json::from_slice(&text).ok()),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Removes a shard, and with the last one what there is of the instance.
fn remove(
    store: &Store,
    folder: ShardFolder,
    files: &[Found],
    is_last: bool,
) -> Result<(), TransferError> {
    let signature = folder.file(&FileName::Shard);
    for file in files.iter().filter(|file| file.name != signature) {
        store.remove(&file.name)?;
    }
    if is_last {
        store.remove(&folder.instance.description())?;
    }
    // As long as it is there somebody will go on.
    Ok(store.remove(&signature)?)
}

#[cfg(test)]
mod tests {
    use base::ShardId;
    use serde_json::json;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(1);
    const DAY_MS: u64 = 24 * 3_600_000;

    fn sign(store: &Store, folder: ShardFolder, day: u64) {
        let signature = Signature { seen_ms: UnixMs(day * DAY_MS), ..Signature::default() };
        let text = serde_json::to_vec(&signature).unwrap();
        store.put(&folder.file(&FileName::Shard), &text).unwrap();
    }

    fn timeline(store: &Store, number: u32) -> InstanceFolder {
        let instance = InstanceFolder { cluster: CLUSTER, timeline: ShardId(number) };
        let earlier: Vec<ShardId> = (0..number).map(ShardId).collect();
        let about = json!({
            "name": "shop", "timeline": instance.timeline, "edition": "cluster", "durability": "async", "replicas": 1, "params": {}, "users": {},
            "hash_seed": 1, "shards": ["shard-0", "shard-1"], "kept_seconds": 7 * DAY_MS / 1000, "earlier": earlier,
        });
        store.put(&instance.description(), about.to_string().as_bytes()).unwrap();
        instance
    }

    #[test]
    fn the_only_backup_outlives_its_timeline() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open("", dir.path()).unwrap();
        let [ended, present] = [0, 1].map(|number| timeline(&store, number).shard(ShardId(0)));
        sign(&store, ended, 100);
        sign(&store, present, 200);
        let (backup, mut old) = (FileName::Backup("b".into()), Old::new());
        for (folder, stays) in [(ended, true), (present, false)] {
            store.put(&folder.file(&backup), b"{}").unwrap();
            for day in [200, 202] {
                sweep(&store, CLUSTER, &mut old, UnixMs(day * DAY_MS)).unwrap();
            }
            assert_eq!(store.get(&ended.file(&backup)).is_ok(), stays);
        }
    }

    #[test]
    fn what_nobody_signs_any_more_goes() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open("", dir.path()).unwrap();
        let instance = timeline(&store, 0);
        let [kept, left] = [0, 1].map(|shard| instance.shard(ShardId(shard)));
        for folder in [kept, left] {
            store.put(&folder.file(&FileName::Backup("b".into())), b"{}").unwrap();
            sign(&store, folder, 100);
        }
        let mut old = Old::new();
        let mut look = |day: u64| {
            sweep(&store, CLUSTER, &mut old, UnixMs(day * DAY_MS)).unwrap();
            let files = store.list("").unwrap();
            [kept, left].map(|folder| {
                files.iter().filter(|file| file.name.starts_with(&folder.to_string())).count()
            })
        };
        assert_eq!(look(137), [2, 2]);
        // They are old only by the clock, which was set wrong: the one that is kept is signed again.
        assert_eq!(look(138), [2, 2]);
        sign(&store, kept, 101);
        assert_eq!(look(138), [2, 0]);
        assert!(instances::describe(&store, instance).unwrap().is_some());
        // Nobody signs it from now on.
        assert_eq!([look(139), look(140)], [[2, 0], [0, 0]]);
        assert!(store.list("").unwrap().is_empty());
    }
}
