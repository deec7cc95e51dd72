//! Finds instances in a store, and the shards that they have there.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::{Backup, Check, CheckOutcome, Description};
use base::{ClusterId, ShardId, UnixMs};

use crate::error::TransferError;
use crate::listing::Listing;
use crate::manifest::About;
use crate::names::{FileName, InstanceFolder, ShardFolder, is_backup_id};
use crate::settings;
use crate::store::Store;

/// Those of one cluster, or of all.
pub(crate) fn folders(
    store: &Store,
    cluster: Option<ClusterId>,
) -> Result<Vec<InstanceFolder>, TransferError> {
    let clusters: Vec<ClusterId> = match cluster {
        Some(cluster) => vec![cluster],
        None => store.folders("")?.iter().filter_map(|name| name.parse().ok()).collect(),
    };
    let mut folders = Vec::new();
    for cluster in clusters {
        let timelines = store.folders(&cluster.to_string())?;
        let timelines = timelines.iter().filter_map(|name| name.parse().ok());
        folders.extend(timelines.map(|timeline| InstanceFolder { cluster, timeline }));
    }
    folders.sort();
    Ok(folders)
}

/// What an instance is. `None`: nothing says it.
pub(crate) fn describe(
    store: &Store,
    folder: InstanceFolder,
) -> Result<Option<About>, TransferError> {
    let file = folder.description();
    match store.get(&file) {
        Ok(text) => {
            let about = serde_json::from_slice(&text);
            about.map(Some).map_err(|error| TransferError::damaged(&file, error))
        }
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The newest description of an instance: `instance.json`, or where that is missing or damaged, the newest record of settings or manifest.
pub(crate) fn identify(
    store: &Store,
    folder: InstanceFolder,
) -> Result<Option<Description>, TransferError> {
    match describe(store, folder) {
        Ok(Some(about)) => return Ok(Some(about.instance)),
        Err(error) if !error.is_damage() => return Err(error),
        Ok(None) | Err(_) => {}
    }
    let shards = shards(store, folder)?;
    let recorded = settings::at(store, &shards.iter().collect::<Vec<_>>(), UnixMs(u64::MAX))?;
    let manifests = shards.iter().flat_map(|shard| shard.catalog.backups.values());
    let newest = manifests.max_by_key(|manifest| manifest.at_ms);
    Ok(recorded.or_else(|| newest.map(|manifest| manifest.instance.clone())))
}

/// Where its shards are.
pub(crate) fn shard_folders(
    store: &Store,
    instance: InstanceFolder,
) -> Result<Vec<ShardFolder>, TransferError> {
    let names = store.folders(&instance.to_string())?;
    let mut shards: Vec<ShardId> = names.iter().filter_map(|name| name.parse().ok()).collect();
    shards.sort();
    Ok(shards.into_iter().map(|shard| instance.shard(shard)).collect())
}

/// What the store has of its shards.
pub(crate) fn shards(store: &Store, folder: InstanceFolder) -> Result<Vec<Listing>, TransferError> {
    let folders = shard_folders(store, folder)?.into_iter();
    folders.map(|folder| Listing::read(store, folder)).collect()
}

/// An instance, and a time for which it had a name.
#[derive(Clone, Debug)]
pub(crate) struct Named {
    pub instance: Description,
    pub folder: InstanceFolder,
    pub from: UnixMs,
    /// `None`: it has the name now, or had it until the end.
    pub until: Option<UnixMs>,
}

impl Named {
    /// The times for which this instance had the name.
    fn find(instance: &Description, folder: InstanceFolder, name: &str) -> Vec<Named> {
        let former = instance.former.iter().filter(|former| former.name == name);
        let former = former.map(|former| (former.from_ms, Some(former.until_ms)));
        let now = (instance.name == name).then_some((instance.since_ms, None));
        let named = |(from, until)| Named { instance: instance.clone(), folder, from, until };
        former.chain(now).map(named).collect()
    }
}

/// The instances that have had a name, by cluster and in the order in which they got it; at least one. `cluster`: only those of this one.
pub(crate) fn named(
    store: &Store,
    cluster: Option<ClusterId>,
    name: &str,
) -> Result<BTreeMap<ClusterId, Vec<Named>>, TransferError> {
    let mut found: BTreeMap<ClusterId, Vec<Named>> = BTreeMap::new();
    for folder in folders(store, cluster)? {
        let Some(instance) = identify(store, folder)? else { continue };
        for named in Named::find(&instance, folder, name) {
            found.entry(folder.cluster).or_default().push(named);
        }
    }
    if found.is_empty() {
        return Err(TransferError::Refused(format!("{} has no instance '{name}'", store.name())));
    }
    found.values_mut().for_each(|named| named.sort_by_key(|named| named.from));
    Ok(found)
}

/// The shards that have parts of a backup.
pub(crate) fn parts(store: &Store, id: &str) -> Result<Vec<ShardFolder>, TransferError> {
    let mut parts = Vec::new();
    let folders = if is_backup_id(id) { folders(store, None)? } else { Vec::new() };
    for instance in folders {
        for folder in shard_folders(store, instance)? {
            match store.get(&folder.file(&FileName::Backup(id.to_owned()))) {
                Ok(_) => parts.push(folder),
                Err(error) if error.is_missing() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    if parts.is_empty() {
        return Err(TransferError::Refused(format!("{} has no backup '{id}'", store.name())));
    }
    Ok(parts)
}

/// All backups that a store has, newest first, each with the shards that it has parts of.
pub(crate) fn backups(store: &Store) -> Result<Vec<Backup>, TransferError> {
    let mut backups = Vec::new();
    for folder in folders(store, None)? {
        backups.extend(whole(&shards(store, folder)?, store.name()));
    }
    backups.sort_by_key(|backup| Reverse(backup.at_ms));
    Ok(backups)
}

/// Puts the parts together that the shards of an instance have.
fn whole(shards: &[Listing], store: &str) -> Vec<Backup> {
    let mut backups: Vec<Backup> = Vec::new();
    for shard in shards {
        for part in shard.backups(store) {
            let manifest = shard.catalog.backups.get(&part.id);
            let count = manifest.map_or(0, |manifest| manifest.instance.shards.len());
            let Some(backup) = backups.iter_mut().find(|backup| backup.id == part.id) else {
                let (cluster, parts_count) = (Some(shard.folder.instance.cluster), Some(count));
                backups.push(Backup { newest_shard: None, parts_count, cluster, ..part });
                continue;
            };
            backup.shards.extend(part.shards);
            // A later part may name a shard that came after the cut.
            backup.parts_count = backup.parts_count.min(Some(count));
            backup.is_complete = Some(backup.shards.len()) >= backup.parts_count;
            backup.at_ms = backup.at_ms.min(part.at_ms);
            backup.bytes += part.bytes;
            backup.keys += part.keys;
            backup.check = worse(backup.check.take(), part.check);
        }
    }
    backups
}

/// What is to be said of two parts together. One that was not tested says less than one that was read.
pub(crate) fn worse(one: Option<Check>, other: Option<Check>) -> Option<Check> {
    let rank = |check: &Option<Check>| match check.as_ref().map(|check| check.outcome) {
        Some(CheckOutcome::Verified) => 0,
        Some(CheckOutcome::Read) => 1,
        None => 2,
        Some(CheckOutcome::Damaged) => 3,
    };
    if rank(&other) > rank(&one) { other } else { one }
}
