//! Tests a backup.
//!
//! ```text
//!   image, log --each file against its sum
//!              --for each part of the keys: restored in memory up to op n --> digests --sum--> equal to those in the log?
//!                                           on to the cut, if there is one --> its keys are counted
//! ```
//!
//! The store alone must also lead a restore to these files, with all slots that the shard should have.
//! A part is chosen by the hash of the whole key, so parts are equal even if all keys have one slot.
//! Without memory for a part, the files are only read. Each fault is reported with the name of its file.

use std::io;
use std::ops::ControlFlow;

use api::{Check, CheckOutcome};
use base::{Slot, SlotSet, UnixMs, clock};
use store::Store as Data;
use store::digest::{self, SlotDigests};
use wire::effect::Effect;
use wire::record::Record;

use crate::catalog::{Leg, Route};
use crate::error::TransferError;
use crate::head::{Seal, Sealed};
use crate::listing::Listing;
use crate::manifest::{CheckNote, FORMAT, Manifest, NamedFile};
use crate::names::{FileName, LogName, ShardFolder};
use crate::plan::slots_of_backup;
use crate::progress::Progress;
use crate::records::{LogReader, records, visit};
use crate::restore::{self, Source};
use crate::store::Store;
use crate::subset::{Subset, copied};
use crate::sum::{Sum, Summed};
use crate::{measure, memory};

const READ_BYTES: usize = 4 << 20;
/// Files that are named at most when many are wrong.
const NAMED_COUNT_MAX: usize = 10;
/// Large data is restored in this many parts. Each part reads all files again.
const PARTS_COUNT: u64 = 8;
/// A host that is short of memory takes more parts, up to this many.
const PARTS_COUNT_MAX: u64 = 64;
/// Data is not divided into smaller parts than this, unless the host is short of memory.
const PART_BYTES_MIN: u64 = 32 << 20;

/// Tests what a shard has of a backup, and writes down what came of it.
pub(crate) fn check(
    store: &Store,
    listing: &Listing,
    manifest: &Manifest,
    now: UnixMs,
    progress: &mut Progress<'_>,
) -> Result<CheckNote, TransferError> {
    if manifest.format > FORMAT {
        let id = &manifest.id;
        let why =
            format!("backup {id} was made by a newer version, and cannot be read by this one");
        return Err(TransferError::Refused(why));
    }
    let route = listing.route_of(manifest);
    let parts = route.as_ref().and_then(|it| parts(measure::estimate(it), memory::has_room));
    let mut checking = Checking {
        store,
        folder: manifest.folder(),
        manifest,
        legs: manifest.legs(u64::MAX),
        legs_with_copies: Vec::new(),
        digests: None,
        wrong: Vec::new(),
        damaged_files: Vec::new(),
    };
    progress.expect(manifest.bytes().saturating_mul(1 + parts.unwrap_or(0)));
    progress.begin("reading the backup");
    for file in &manifest.files {
        checking.read(file)?;
        progress.add(file.sum.bytes);
    }
    let slots = match slots_of_backup(store, listing, manifest) {
        Err(error) if error.is_damage() => {
            checking.wrong.push(error.to_string());
            SlotSet::all()
        }
        slots => slots?,
    };
    if checking.wrong.is_empty() {
        checking.wrong.extend(obstacle(listing, manifest, &slots));
    }
    let mut restored = None;
    if let Some((route, parts)) = route.zip(parts).filter(|_| checking.wrong.is_empty()) {
        progress.begin("restoring the backup");
        match checking.restore(&route, parts, &slots, progress) {
            Ok(all) => restored = Some(all),
            Err(error) => checking.note_damage(error)?,
        }
    }
    let note = checking.judge(restored, now);
    record(store, manifest, &note)?;
    Ok(note)
}

/// In how many parts data of this size is restored; `None` if the host has no room even for the smallest part.
fn parts(bytes: u64, has_room: impl Fn(u64) -> bool) -> Option<u64> {
    let fewest = bytes.div_ceil(PART_BYTES_MIN).clamp(1, PARTS_COUNT);
    (fewest..=PARTS_COUNT_MAX).find(|count| has_room(bytes / count))
}

fn record(store: &Store, manifest: &Manifest, note: &CheckNote) -> Result<(), TransferError> {
    let text = serde_json::to_vec(note).expect("a description is JSON");
    let file = manifest.folder().file(&FileName::Check(manifest.id.clone()));
    Ok(store.put(&file, &text)?)
}

/// A reader has met this error. If a file is at fault, the backups that need it no longer count as verified.
pub(crate) fn note_damage(store: &Store, error: &TransferError) {
    if let Some(file) = error.file()
        && let Err(failure) = mark_damaged(store, file, &error.to_string())
    {
        tracing::warn!(%failure, "the backups with {file} are not marked as damaged");
    }
}

fn mark_damaged(store: &Store, file: &str, why: &str) -> Result<(), TransferError> {
    let Some(folder) = ShardFolder::of(file) else { return Ok(()) };
    let Some(name) = folder.name_of(file).map(|name| name.to_string()) else { return Ok(()) };
    // The file is read again, because the damage may have happened on the way.
    let sum = store.read(file).map_err(TransferError::from).and_then(|from| {
        let mut from = Summed::new(from);
        io::copy(&mut from, &mut io::sink())
            .map_err(|error| TransferError::reading(file, &error))?;
        Ok(from.sum())
    });
    let sum = match sum {
        Err(error) if !error.is_damage() => return Err(error),
        sum => sum.ok(),
    };
    let catalog = Listing::read(store, folder)?.catalog;
    for (id, manifest) in &catalog.backups {
        let is_known =
            catalog.checks.get(id).is_some_and(|it| it.check.outcome == CheckOutcome::Damaged);
        if !is_known
            && manifest.files.iter().any(|it| it.name == name && Some(&it.sum) != sum.as_ref())
        {
            let check = Check {
                at_ms: clock::unix_ms(),
                outcome: CheckOutcome::Damaged,
                why: Some(why.to_owned()),
            };
            record(
                store,
                manifest,
                &CheckNote { check, keys: 0, damaged_files: vec![name.clone()] },
            )?;
        }
    }
    Ok(())
}

/// What keeps a restore from the data although all files of the manifest are sound.
fn obstacle(listing: &Listing, manifest: &Manifest, slots: &SlotSet) -> Option<String> {
    if let Some(file) = listing.missing(manifest) {
        return Some(format!("the description of {file} is missing or damaged"));
    }
    let (route, end) = (listing.route_of(manifest)?, manifest.end().opid);
    let mut next = route.image.map_or(0, |image| image.position.opid) + 1;
    for leg in &route.legs {
        if leg.first != next {
            break;
        }
        next = leg.last + 1;
    }
    if next <= end {
        return Some(format!("op {next} is in none of its files"));
    }
    let is_alone = manifest.instance.shards.len() <= 1 && manifest.cut.is_none();
    (is_alone && *slots != SlotSet::all())
        .then(|| format!("its only shard has {} of {} slots", slots.len(), Slot::COUNT))
}

struct Checking<'c> {
    store: &'c Store,
    folder: ShardFolder,
    manifest: &'c Manifest,
    /// Which ops of which file count.
    legs: Vec<Leg>,
    /// The legs that rename or copy keys.
    legs_with_copies: Vec<Leg>,
    /// The digests that the master has written into the log.
    digests: Option<SlotDigests>,
    wrong: Vec<String>,
    damaged_files: Vec<String>,
}

/// The sum of the parts that were restored.
struct Restored {
    /// At the op that the digests of the master describe.
    digests: SlotDigests,
    /// At the end of the backup.
    keys: u64,
}

impl Checking<'_> {
    /// Compares a file with its sum.
    fn read(&mut self, named: &NamedFile) -> Result<(), TransferError> {
        let file = format!("{}/{}", self.folder, named.name);
        let sum = match named.name.parse() {
            Ok(FileName::Image(_)) => self.read_image(&file),
            Ok(FileName::Log(name)) => self.read_log(&file, &name),
            _ => Err(TransferError::damaged(&file, "a backup has no such file")),
        };
        match sum {
            Ok(sum) if sum == named.sum => return Ok(()),
            Ok(_) => self.wrong.push(format!("{file} is not what was written")),
            Err(error) if error.is_damage() => self.wrong.push(error.to_string()),
            Err(error) => return Err(error),
        }
        self.damaged_files.push(named.name.clone());
        Ok(())
    }

    fn read_image(&self, file: &str) -> Result<Sum, TransferError> {
        let mut from = Summed::new(self.store.read(file)?);
        let mut sealed = Sealed { out: io::sink(), seal: Seal::default() };
        let copied = io::copy(&mut from, &mut sealed).and_then(|_| sealed.seal.check());
        copied.map_err(|error| TransferError::reading(file, &error))?;
        Ok(from.sum())
    }

    fn read_log(&mut self, file: &str, name: &LogName) -> Result<Sum, TransferError> {
        let from = Summed::new(self.store.read(file)?);
        let mut reader = LogReader::new(file.to_owned(), *name, from);
        let leg = self.legs.iter().find(|leg| leg.file == *name).copied();
        let counts = |opid: u64| leg.is_some_and(|leg| (leg.first..=leg.last).contains(&opid));
        let mut has_copies = false;
        while let Some(groups) = reader.next(READ_BYTES)? {
            for (record, _) in records(&groups).filter(|(it, _)| counts(it.head.opid.get())) {
                has_copies |= copied(&record).is_some();
                if record.head.opid.get() == self.manifest.digests_at
                    && let Ok(Effect::DigestEnd { at, digests }) = Effect::decode(record.payload)
                    && at == self.manifest.position.opid
                {
                    self.digests = SlotDigests::decode(digests);
                }
            }
        }
        self.legs_with_copies.extend(leg.filter(|_| has_copies));
        let mut rest = reader.into_inner();
        io::copy(&mut rest, &mut io::sink())
            .map_err(|error| TransferError::reading(file, &error))?;
        Ok(rest.sum())
    }

    /// Records the damage that a restore has met. Any other error ends the test.
    fn note_damage(&mut self, error: TransferError) -> Result<(), TransferError> {
        if !error.is_damage() {
            return Err(error);
        }
        let name = error.file().and_then(|file| self.folder.name_of(file));
        self.damaged_files.extend(name.map(|name| name.to_string()));
        self.wrong.push(error.to_string());
        Ok(())
    }

    /// `slots`: the slots that a restore keeps.
    fn restore(
        &self,
        route: &Route,
        parts: u64,
        slots: &SlotSet,
        progress: &mut Progress<'_>,
    ) -> Result<Restored, TransferError> {
        let mut all = Restored { digests: SlotDigests::empty(), keys: 0 };
        let copies = if parts > 1 { self.legs_with_copies.as_slice() } else { &[] };
        for part in 0..parts {
            let is_wanted = move |key: &[u8]| digest::of_string(key) % parts == part;
            let subset = Subset::find(self.store, self.folder, copies, is_wanted)?;
            let mut data = restore::empty();
            if let Some(image) = &route.image {
                subset.load(Source::open(self.store, self.folder, image)?, &mut data, progress)?;
            }
            self.replay(route, &subset, &mut data, &mut all.digests, progress)?;
            let entries = (0..data.databases()).flat_map(|db| data.db(db).iter_in(slots));
            all.keys += entries.filter(|entry| subset.wants(entry.key())).count() as u64;
        }
        Ok(all)
    }

    /// Applies the log of the route, and adds the wanted keys to `digests` at the op of the backup.
    fn replay(
        &self,
        route: &Route,
        subset: &Subset,
        data: &mut Data,
        digests: &mut SlotDigests,
        progress: &mut Progress<'_>,
    ) -> Result<(), TransferError> {
        let mut digests = Some(digests);
        let mut add = |data: &Data| {
            if let Some(digests) = digests.take() {
                digests.add_keys(data, |key| subset.wants(key));
            }
        };
        for leg in &route.legs {
            let mut applied = Ok(());
            visit(self.store, self.folder, leg, |record: &Record<'_>| {
                if record.head.opid.get() > self.manifest.position.opid {
                    add(data);
                }
                applied = subset.apply(data, record);
                if applied.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            let file = self.folder.file(&FileName::Log(leg.file));
            applied.map_err(|why| TransferError::damaged(&file, why))?;
            progress.add(leg.bytes);
        }
        add(data);
        Ok(())
    }

    fn judge(mut self, restored: Option<Restored>, now: UnixMs) -> CheckNote {
        let (outcome, why) = match (&restored, &self.digests) {
            _ if !self.wrong.is_empty() => {
                let more = self.wrong.len().saturating_sub(NAMED_COUNT_MAX);
                self.wrong.truncate(NAMED_COUNT_MAX);
                if more > 0 {
                    self.wrong.push(format!("{more} more"));
                }
                (CheckOutcome::Damaged, Some(self.wrong.join("; ")))
            }
            (None, _) => (CheckOutcome::Read, Some("there is no memory to restore it".to_owned())),
            (Some(_), None) => {
                (CheckOutcome::Read, Some("the log has no digests to compare it with".to_owned()))
            }
            (Some(restored), Some(digests)) => {
                let found = restored.digests.differences(digests);
                if found.is_empty() {
                    (CheckOutcome::Verified, None)
                } else {
                    let why = match found.slots.len() {
                        0 => "the restored functions are not those of the instance".to_owned(),
                        slots => format!(
                            "the restored data is not that of the instance: {slots} slots differ"
                        ),
                    };
                    (CheckOutcome::Damaged, Some(why))
                }
            }
        };
        CheckNote {
            check: Check { at_ms: now, outcome, why },
            keys: restored.map_or(0, |restored| restored.keys),
            damaged_files: self.damaged_files,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_data_is_restored_in_eighths_or_in_the_memory_that_is_free() {
        const MIB: u64 = 1 << 20;
        for (data, free, count) in [
            (0, 0, Some(1)),
            (32, 9999, Some(1)),
            (100, 9999, Some(4)),
            (50_000, 99_999, Some(8)),
            (50_000, 1000, Some(50)),
            (50_000, 500, None),
        ] {
            assert_eq!(parts(data * MIB, |bytes| bytes <= free * MIB), count, "{data} {free}");
        }
    }
}
