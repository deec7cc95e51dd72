//! Removes the archives of deleted instances from a store, with their backups.

use api::{Description, Erased, Erasure};
use base::ClusterId;

use crate::error::TransferError;
use crate::instances;
use crate::names::InstanceFolder;
use crate::store::Store;

/// An archiver that has just lost its order may finish one more look, so the folder is listed again, at most this many times.
const ROUNDS_MAX: usize = 4;

/// Only archives of `cluster` are touched.
pub(crate) fn erase(
    store: &Store,
    cluster: ClusterId,
    erasure: &Erasure,
) -> Result<Erased, TransferError> {
    let mut erased = Erased::default();
    for folder in instances::folders(store, Some(cluster))? {
        let timeline = folder.timeline;
        let named = instances::identify(store, folder)?.filter(|it| it.name == erasure.name);
        let is_other = |found: &Description| match (erasure.living, found.id) {
            (None, _) => true,
            (Some(living), id) => id.is_some_and(|id| id != living),
        };
        let goes = erasure.deleted.contains(&timeline) || named.as_ref().is_some_and(is_other);
        if goes && !erasure.kept.contains(&timeline) {
            remove(store, folder, &mut erased)?;
        } else if named.is_some_and(|found| erasure.living.is_none() || found.id != erasure.living)
        {
            erased.left.insert(timeline);
        }
    }
    Ok(erased)
}

fn remove(store: &Store, folder: InstanceFolder, erased: &mut Erased) -> Result<(), TransferError> {
    store.clean(&folder.to_string())?;
    for _ in 0..ROUNDS_MAX {
        let mut files = store.list(&folder.to_string())?;
        if files.is_empty() {
            return Ok(());
        }
        erased.timelines.insert(folder.timeline);
        // Descriptions go last, so that a second attempt finds the rest by its name.
        files.sort_by_key(|it| (it.name.ends_with(".json"), it.name == folder.description()));
        for file in files {
            store.remove(&file.name)?;
            erased.files += 1;
            erased.bytes += file.bytes;
        }
    }
    Err(TransferError::Refused(format!(
        "{} still has files in {folder}: the store locks them, or a host still writes there",
        store.name()
    )))
}
