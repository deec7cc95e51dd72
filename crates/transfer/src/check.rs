//! Tests a backup.
//!
//! ```text
//!   image, log --each against its sum--> restored in memory, up to op n --digests--> equal to those in the log?
//!                                      on to the cut, if there is one ------> its keys are counted
//! ```
//!
//! Before that the store alone must lead a restore to these files, with all slots that the part should have.
//! Where there is no room for the data everything is read all the same. Whatever is wrong is told with the name of its file.

use std::io::{self, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api::{Check, CheckOutcome};
use base::{Position, Slot, SlotSet, UnixMs, clock};
use store::Store as Data;
use store::digest::SlotDigests;
use wire::effect::Effect;

use crate::catalog::Leg;
use crate::error::TransferError;
use crate::head::{Seal, Sealed};
use crate::listing::Listing;
use crate::manifest::{CheckNote, FORMAT, Manifest, NamedFile};
use crate::measure::MEMORY_PER_FILE;
use crate::memory;
use crate::names::{FileName, LogName, ShardFolder};
use crate::plan::slots_of_backup;
use crate::progress::Progress;
use crate::records::{LogReader, records};
use crate::restore::{self, Source};
use crate::store::Store;
use crate::sum::{Sum, Summed};

const READ_BYTES: usize = 4 << 20;
/// Files that are named at most when many are wrong.
const NAMED_COUNT_MAX: usize = 10;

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
    let image = listing.route_of(manifest).and_then(|route| route.image);
    let needed_bytes = match image.map_or(0, |image| image.note.memory_bytes) {
        0 => manifest.bytes().saturating_mul(MEMORY_PER_FILE),
        known => known,
    };
    let has_room = memory::has_room(needed_bytes);
    let mut checking = Checking {
        store,
        folder: manifest.folder(),
        manifest,
        legs: manifest.legs(u64::MAX),
        data: has_room.then(restore::empty),
        digests: None,
        restored: None,
        wrong: Vec::new(),
        damaged_files: Vec::new(),
    };
    progress.expect(manifest.bytes());
    progress.begin(if has_room { "restoring the backup" } else { "reading the backup" });
    for file in &manifest.files {
        checking.file(file, progress)?;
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
    let note = checking.judge(&slots, now);
    record(store, manifest, &note)?;
    Ok(note)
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
    /// `None`: there is no room for it, or something is wrong.
    data: Option<Data>,
    /// Those that the log has.
    digests: Option<SlotDigests>,
    /// Those of the restored data at the same op.
    restored: Option<SlotDigests>,
    wrong: Vec<String>,
    damaged_files: Vec<String>,
}

impl Checking<'_> {
    fn file(
        &mut self,
        named: &NamedFile,
        progress: &mut Progress<'_>,
    ) -> Result<(), TransferError> {
        let file = format!("{}/{}", self.folder, named.name);
        let sum = match named.name.parse() {
            Ok(FileName::Image(position)) => self.image(&file, position, named, progress),
            Ok(FileName::Log(name)) => self.log(&file, &name),
            _ => Err(TransferError::damaged(&file, "a backup has no such file")),
        };
        match sum {
            Ok(sum) if sum == named.sum => return Ok(()),
            Ok(_) => self.wrong.push(format!("{file} is not what was written")),
            Err(error) if error.is_damage() => self.wrong.push(error.to_string()),
            Err(error) => return Err(error),
        }
        self.damaged_files.push(named.name.clone());
        self.data = None;
        Ok(())
    }

    fn image(
        &mut self,
        file: &str,
        position: Position,
        named: &NamedFile,
        progress: &mut Progress<'_>,
    ) -> Result<Sum, TransferError> {
        let reading = |error: io::Error| TransferError::reading(file, &error);
        let mut from = Shared::new(self.store.read(file)?);
        match &mut self.data {
            Some(data) => {
                let (file, bytes) = (file.to_owned(), named.sum.bytes);
                let source = Source { file, position, bytes, from: Box::new(from.clone()) };
                source.load(data, |_| {}, progress)?;
            }
            None => {
                let mut sealed = Sealed { out: io::sink(), seal: Seal::default() };
                io::copy(&mut from, &mut sealed).map_err(reading)?;
                sealed.seal.check().map_err(reading)?;
                progress.add(named.sum.bytes);
            }
        }
        io::copy(&mut from, &mut io::sink()).map_err(reading)?;
        Ok(from.lock().sum())
    }

    fn log(&mut self, file: &str, name: &LogName) -> Result<Sum, TransferError> {
        let from = Summed::new(self.store.read(file)?);
        let mut reader = LogReader::new(file.to_owned(), *name, from);
        let leg = self.legs.iter().find(|leg| leg.file == *name).copied();
        while let Some(groups) = reader.next(READ_BYTES)? {
            if let Some(leg) = leg {
                self.apply(file, &leg, &groups)?;
            }
        }
        let mut rest = reader.into_inner();
        io::copy(&mut rest, &mut io::sink())
            .map_err(|error| TransferError::reading(file, &error))?;
        Ok(rest.sum())
    }

    /// Replays whole groups, and takes the digests of the data when it has come to their op.
    fn apply(&mut self, file: &str, leg: &Leg, groups: &[u8]) -> Result<(), TransferError> {
        let of = self.manifest.position.opid;
        let is_after = |opid: u64| opid > of && (leg.first..=leg.last).contains(&opid);
        let mut rest = groups;
        if self.restored.is_none() {
            let before = records(groups).take_while(|(it, _)| !is_after(it.head.opid.get()));
            let (before, after) = groups.split_at(before.map(|(_, own)| own.len()).sum());
            self.replay(file, leg, before)?;
            if !after.is_empty() {
                self.restored = self.data.as_ref().map(SlotDigests::of_store);
            }
            rest = after;
        }
        self.replay(file, leg, rest)
    }

    fn replay(&mut self, file: &str, leg: &Leg, groups: &[u8]) -> Result<(), TransferError> {
        let Some(data) = &mut self.data else { return Ok(()) };
        let (of, digests_at) = (self.manifest.position.opid, self.manifest.digests_at);
        let (end, digests) = (self.manifest.end().opid, &mut self.digests);
        let replayed = data.replay(groups, |head, effect| {
            let opid = head.opid.get();
            if let Effect::DigestEnd { at, digests: told } = &effect
                && (opid, *at) == (digests_at, of)
            {
                *digests = SlotDigests::decode(told);
            }
            ((leg.first..=leg.last).contains(&opid) && opid <= end).then_some(effect)
        });
        replayed.map(drop).map_err(|error| TransferError::damaged(file, error))
    }

    /// `slots`: those that a restore keeps.
    fn judge(mut self, slots: &SlotSet, now: UnixMs) -> CheckNote {
        let count =
            |data: &Data| (0..data.databases()).map(|db| data.db(db).len_in(slots) as u64).sum();
        let keys = self.data.as_ref().map_or(0, count);
        let (outcome, why) = match (&self.data, self.restored.as_ref().zip(self.digests.as_ref())) {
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
            (Some(_), Some((restored, digests))) => {
                let found = restored.differences(digests);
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
            keys,
            damaged_files: self.damaged_files,
        }
    }
}

/// A reader that two threads have, one after the other.
#[derive(Clone)]
struct Shared(Arc<Mutex<Summed<Box<dyn Read + Send>>>>);

impl Shared {
    fn new(from: Box<dyn Read + Send>) -> Shared {
        Shared(Arc::new(Mutex::new(Summed::new(from))))
    }

    fn lock(&self) -> MutexGuard<'_, Summed<Box<dyn Read + Send>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Read for Shared {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.lock().read(out)
    }
}
