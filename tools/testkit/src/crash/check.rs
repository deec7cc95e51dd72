//! The judge: whether a log that was opened after a crash is one that the model allows.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use base::{ClusterId, Incarnation, NodeId, OpId, ShardId};
use binlog::{Directory, Discards, Disk, Owner, Survey};

use super::model::{Model, Version};
use super::records;

/// Bytes in front of the first record of a file of records.
const HEADER_BYTES: usize = 64;

pub(super) const OWNER: Owner = Owner {
    cluster: ClusterId(0xc1),
    shard: ShardId(0),
    node: NodeId(1),
    incarnation: Incarnation(1),
};

/// Opens the log in `path`, which must need nobody's help, and finds the version of the model that it is.
pub(super) fn open(
    path: &Path,
    disk: Arc<dyn Disk>,
    model: &Model,
    steps: usize,
    probed: u64,
) -> Result<(Directory, usize), String> {
    let directory = Directory::open_on(path, OWNER, disk)
        .map_err(|error| format!("the log does not start: {error}"))?;
    let mut whys = Vec::new();
    for &number in model.allowed(steps) {
        match check(&directory, model, number, steps, probed) {
            Ok(()) => return Ok((directory, number)),
            Err(why) => whys.push(format!("version {number}: {why}")),
        }
    }
    Err(whys.join("\n"))
}

fn check(
    directory: &Directory,
    model: &Model,
    number: usize,
    steps: usize,
    probed: u64,
) -> Result<(), String> {
    let version = model.version(number);
    let end = directory.position().opid;
    // What the log told its threads counts for the version that they wrote, which is the first that may be found.
    let is_probed = model.allowed(steps).first() == Some(&number);
    let floor = model.floor(number, steps).max(if is_probed { probed } else { 0 });
    if end < floor {
        return Err(format!("it ends with OpID {end}, but {floor} was fsynced"));
    }
    if end > version.end() {
        return Err(format!("it ends with OpID {end}, but only {} was appended", version.end()));
    }
    if !version.is_boundary(end) {
        return Err(format!("OpID {end} does not end a group"));
    }
    check_history(directory, version, end)?;
    if directory.epoch() < model.epoch(steps) {
        let told = model.epoch(steps);
        return Err(format!("it knows of epoch {}, but was told of {told}", directory.epoch()));
    }
    check_records(directory, version, end)?;
    check_images(directory, model, number, steps)?;
    if !directory.can_rebuild(end) {
        return Err("no checkpoint reaches the log that is left".to_owned());
    }
    let Discards { total, .. } = directory.discards();
    if total != version.discarded {
        return Err(format!("{total} ops count as discarded, not {}", version.discarded));
    }
    check_set_aside(directory.path(), version)?;
    check_files(directory.path())
}

fn check_history(directory: &Directory, version: &Version, end: u64) -> Result<(), String> {
    let mut history = directory.history().clone();
    let beyond =
        history.masterships().iter().filter(|mastership| mastership.first.get() > end).count();
    if beyond > 1 || history.masterships().iter().any(|mastership| mastership.first.get() > end + 1)
    {
        return Err(format!("its history {history} goes beyond its end {end}"));
    }
    history.truncate_after(end);
    let expected = version.history(end);
    if history == expected {
        return Ok(());
    }
    Err(format!("its history is {history}, not {expected}, up to OpID {end}"))
}

fn check_records(directory: &Directory, version: &Version, end: u64) -> Result<(), String> {
    let Some(oldest) = directory.oldest() else {
        let is_covered = directory.checkpoints().last().map_or(0, |c| c.position.opid) == end;
        return if is_covered { Ok(()) } else { Err("its records are gone".to_owned()) };
    };
    let mut reader = directory.reader(oldest);
    let mut next = oldest.get();
    while let Some(batch) = reader.next(1 << 20).map_err(|error| error.to_string())? {
        for (opid, found) in records::decode(batch.bytes())? {
            if opid != next {
                return Err(format!("record {opid} came where {next} was expected"));
            }
            if version.record(opid) != Some(&found) {
                return Err(format!("record {opid} is {found:?}, not {:?}", version.record(opid)));
            }
            next += 1;
        }
    }
    if next == end + 1 { Ok(()) } else { Err(format!("its records end before {next}, not {end}")) }
}

fn check_images(
    directory: &Directory,
    model: &Model,
    number: usize,
    steps: usize,
) -> Result<(), String> {
    let version = model.version(number);
    for checkpoint in directory.checkpoints() {
        let image = records::read_image(&directory.path().join(&checkpoint.file))?;
        if image.position != checkpoint.position || !version.images.contains(&image) {
            return Err(format!("{} holds {image:?}", checkpoint.file));
        }
    }
    let newest = directory.checkpoints().last().map(|checkpoint| checkpoint.position.opid);
    let promised = model.image(number, steps).map(|position| position.opid);
    if newest < promised {
        return Err(format!("its newest checkpoint is {newest:?}, not {promised:?}"));
    }
    Ok(())
}

/// Every record that was cut off stands in a file of its own.
fn check_set_aside(path: &Path, version: &Version) -> Result<(), String> {
    let mut found = BTreeSet::new();
    let entries = std::fs::read_dir(path).map_err(|error| error.to_string())?;
    for entry in entries.flatten() {
        if !entry.file_name().to_string_lossy().starts_with("discarded-") {
            continue;
        }
        let bytes = std::fs::read(entry.path()).map_err(|error| error.to_string())?;
        // One that a crash left unfinished is not counted on.
        let records = bytes.get(HEADER_BYTES..).map(records::decode);
        if let Some(Ok(records)) = records {
            found.extend(records.into_iter().map(|(opid, wrote)| (opid, wrote.uid)));
        }
    }
    match version.set_aside.difference(&found).next() {
        None => Ok(()),
        Some((opid, _)) => Err(format!("record {opid} was cut off, and is in no file")),
    }
}

/// Nothing is amiss with any file of the log, whatever recovery could live with: indexes tell what stands in their segments.
fn check_files(path: &Path) -> Result<(), String> {
    let survey = Survey::take(path).map_err(|error| error.to_string())?;
    let verdict = binlog::verify(&survey).map_err(|error| error.to_string())?;
    // A crash may leave half a file of discarded records; the next attempt wrote another.
    let is_discarded = |file: &Path| {
        file.file_name().is_some_and(|name| name.to_string_lossy().starts_with("discarded-"))
    };
    match verdict.findings.iter().find(|finding| !is_discarded(&finding.file)) {
        None => Ok(()),
        Some(finding) => Err(finding.to_string()),
    }
}

/// The OpID behind `opid`.
pub(super) fn after(opid: u64) -> OpId {
    OpId::new(opid + 1).expect("one more than something is not zero")
}
