//! Writes the data of a backup to a dump.rdb, which Redis 7.0 loads.
//!
//! Slots that were on their way between shards are in the file of the one that had them.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use api::Exported;
use base::SlotSet;
use binlog::RealDisk;
use image::{FileWriter, Snapshot, SnapshotInfo, SnapshotStep};
use store::{Graveyard, Store as Data};
use wire::effect::Effect;

use crate::error::TransferError;
use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::plan::slots_of_backup;
use crate::progress::Progress;
use crate::store::Store;
use crate::{memory, restore};

/// Keys that are visited before the progress is told again.
const KEYS_PER_STEP: usize = 4096;
/// How long the writer is left to work before somebody looks again.
const PAUSE: Duration = Duration::from_millis(1);

/// Writes what a shard has in a backup to `file`, which must not be there yet.
pub(crate) fn export(
    store: &Store,
    listing: &Listing,
    backup: &Manifest,
    file: &Path,
    progress: &mut Progress<'_>,
) -> Result<Exported, TransferError> {
    let refused = |why: String| Err(TransferError::Refused(why));
    if file.exists() {
        return refused(format!("{} is there already", file.display()));
    }
    let Some(route) = listing.route_of(backup) else {
        return refused(format!("the image of backup {} is missing", backup.id));
    };
    let note = route.image.as_ref().map(|image| &image.note);
    if !memory::has_room(note.map_or(0, |note| note.memory_bytes)) {
        return refused("there is not enough memory on this host to restore the data".to_owned());
    }
    let lead_ms = listing.catalog.line().lead_ms();
    progress.expect(route.bytes());
    progress.begin("restoring the data");
    let mut data = restore::whole(store, listing.folder, &route, progress)?;
    remove_others(&mut data, &slots_of_backup(store, listing, backup)?);
    progress.begin("writing the file");
    let info = SnapshotInfo {
        position: route.end,
        now: backup.at_ms,
        lead_ms,
        memory_bytes: 0,
        stream_db: None,
        slots: None,
    };
    let (disk, graveyard) = (Arc::new(RealDisk), Graveyard::immediate());
    let failed = |error: &dyn std::fmt::Display| TransferError::Refused(error.to_string());
    let writer = FileWriter::create(file, disk, true, &graveyard, || {});
    let writer = Arc::new(writer.map_err(|error| failed(&error))?);
    let mut snapshot = Snapshot::begin(&mut data, &info, true, Box::new(Arc::clone(&writer)))
        .map_err(|error| failed(&error))?;
    let keys = loop {
        match snapshot.step(&mut data, KEYS_PER_STEP) {
            SnapshotStep::Walking { .. } => {}
            SnapshotStep::Draining { .. } => {
                // A writer that has failed may never take the rest.
                if let Some(Err(error)) = writer.outcome() {
                    return Err(failed(&error));
                }
                thread::sleep(PAUSE);
            }
            SnapshotStep::Delivered { keys } => break keys,
        }
    };
    let bytes = loop {
        match writer.outcome() {
            Some(outcome) => break outcome.map_err(|error| failed(&error))?,
            None => thread::sleep(PAUSE),
        }
    };
    Ok(Exported { file: file.display().to_string(), bytes, keys })
}

/// Removes the keys of all other slots.
fn remove_others(data: &mut Data, slots: &SlotSet) {
    let others: SlotSet = SlotSet::all().iter().filter(|slot| !slots.contains(*slot)).collect();
    for db in 0..data.databases() {
        let keys = data.db(db).iter_in(&others).map(|entry| entry.key().to_vec());
        for key in keys.collect::<Vec<Vec<u8>>>() {
            let removed = data.apply(db, &Effect::Delete { key: &key });
            removed.expect("any key can be removed");
        }
    }
}
