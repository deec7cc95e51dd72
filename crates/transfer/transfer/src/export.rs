//! Writes the data of a backup to a dump.rdb, which Redis 7.0 loads.
//!
//! One shard at a time is in memory. Slots that were on their way between shards come from the shard that owned them.

mod joined;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use api::Exported;
use base::{Slot, SlotSet};
use binlog::RealDisk;
use image::{FileWriter, Snapshot, SnapshotInfo, SnapshotStep};
use joined::JoinedFile;
use store::{Graveyard, Store as Data};
use wire::effect::Effect;
use wire::rdb::load::{Event, Reader};

use crate::catalog::Route;
use crate::error::TransferError;
use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::plan::slots_of_backup;
use crate::progress::Progress;
use crate::store::Store;
use crate::{memory, restore};

/// Keys that are visited before the progress is told again.
const KEYS_PER_STEP: usize = 4096;
const READ_BYTES: usize = 1 << 20;
/// How long the writer is left to work before somebody looks again.
const PAUSE: Duration = Duration::from_millis(1);

/// The share of one shard in a backup.
struct Part<'l> {
    listing: &'l Listing,
    backup: &'l Manifest,
    route: Route,
    slots: SlotSet,
}

/// Writes these shards of a backup to `file`, which must not exist. `is_whole`: they must be the whole instance.
pub(crate) fn export(
    store: &Store,
    shards: &[(&Listing, &Manifest)],
    is_whole: bool,
    file: &Path,
    progress: &mut Progress<'_>,
) -> Result<Exported, TransferError> {
    if file.exists() {
        return Err(TransferError::Refused(format!("{} is there already", file.display())));
    }
    let parts = shards.iter().map(|(listing, backup)| plan(store, listing, backup));
    let parts: Vec<Part<'_>> = parts.collect::<Result<_, _>>()?;
    if is_whole {
        check_slots(&parts)?;
    }
    progress.expect(parts.iter().map(|part| part.route.bytes()).sum());
    let exported = write_all(store, &parts, file, progress)?;
    progress.begin("reading the file back");
    let problem = match count_keys(file) {
        Ok(keys) if keys == exported.keys => return Ok(exported),
        Ok(keys) => format!("it has {keys} of {} keys", exported.keys),
        Err(error) => error.to_string(),
    };
    std::fs::remove_file(file).map_err(TransferError::local(file))?;
    Err(TransferError::Refused(format!(
        "{} was removed, because it does not read back: {problem}",
        exported.file
    )))
}

/// Decodes the file and checks its checksum, without keeping the data.
fn count_keys(file: &Path) -> io::Result<u64> {
    let (mut file, mut reader) = (File::open(file)?, Reader::new());
    let (mut chunk, mut keys) = (vec![0; READ_BYTES], 0);
    loop {
        match reader.next_event().map_err(io::Error::other)? {
            Event::NeedMore => match file.read(&mut chunk)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => reader.feed(&chunk[..count]),
            },
            Event::Entry(_) => keys += 1,
            Event::End => return Ok(keys),
            _ => {}
        }
    }
}

fn write_all(
    store: &Store,
    parts: &[Part<'_>],
    file: &Path,
    progress: &mut Progress<'_>,
) -> Result<Exported, TransferError> {
    if let [part] = parts {
        return write(part, restore(store, part, progress)?, file, progress);
    }
    let local = TransferError::local(file);
    let (mut joined, mut keys) = (JoinedFile::create(file).map_err(&local)?, 0);
    let (mut libraries, mut expiring_hashes) = (BTreeSet::new(), 0);
    for part in parts {
        let mut data = restore(store, part, progress)?;
        // Every shard has the libraries of functions, and Redis refuses a file that repeats a library.
        let names: Vec<Vec<u8>> = data.libraries().iter().map(|(name, _)| name.to_vec()).collect();
        for name in names.iter().filter(|name| !libraries.insert((*name).clone())) {
            data.apply(0, &Effect::FunctionDelete { name }).expect("the library exists");
        }
        let written = write(part, data, joined.part_path(), progress)?;
        keys += written.keys;
        expiring_hashes += written.expiring_hashes;
        joined.append_part().map_err(&local)?;
    }
    let bytes = joined.finish().map_err(local)?;
    Ok(Exported { file: file.display().to_string(), bytes, keys, expiring_hashes })
}

fn plan<'l>(
    store: &Store,
    listing: &'l Listing,
    backup: &'l Manifest,
) -> Result<Part<'l>, TransferError> {
    let refused = |why: String| Err(TransferError::Refused(why));
    let Some(route) = listing.route_of(backup) else {
        return refused(format!("the snapshot of backup {} is missing", backup.id));
    };
    if !memory::has_room(route.image.as_ref().map_or(0, |image| image.note.memory_bytes)) {
        return refused("there is not enough memory on this host to restore the data".to_owned());
    }
    Ok(Part { listing, backup, route, slots: slots_of_backup(store, listing, backup)? })
}

/// Refuses unless each slot is in exactly one part.
fn check_slots(parts: &[Part<'_>]) -> Result<(), TransferError> {
    let covered: SlotSet = parts.iter().flat_map(|part| part.slots.iter()).collect();
    let count: usize = parts.iter().map(|part| part.slots.len()).sum();
    let problem = match Slot::COUNT - covered.len() {
        0 if count == Slot::COUNT => return Ok(()),
        0 => "several shards of the backup have the same slots".to_owned(),
        missing => format!("the backup lacks {missing} of {} slots", Slot::COUNT),
    };
    let names: Vec<String> = parts.iter().map(|part| part.backup.shard.to_string()).collect();
    Err(TransferError::Refused(format!("{problem}; --shard exports one of {}", names.join(", "))))
}

fn restore(
    store: &Store,
    part: &Part<'_>,
    progress: &mut Progress<'_>,
) -> Result<Data, TransferError> {
    progress.begin(format!("restoring the data of {}", part.backup.shard));
    let mut data = restore::whole(store, part.listing.folder, &part.route, progress)?;
    remove_others(&mut data, &part.slots);
    Ok(data)
}

fn write(
    part: &Part<'_>,
    mut data: Data,
    file: &Path,
    progress: &mut Progress<'_>,
) -> Result<Exported, TransferError> {
    progress.begin("writing the file");
    let expiring_hashes =
        (0..data.databases()).map(|db| data.db(db).volatile_hashes_len() as u64).sum();
    let info = SnapshotInfo {
        position: part.route.end,
        now: part.backup.at_ms,
        lead_ms: part.listing.catalog.line().lead_ms(),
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
    Ok(Exported { file: file.display().to_string(), bytes, keys, expiring_hashes })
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
