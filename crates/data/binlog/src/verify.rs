//! Everything of a log directory held against everything else.
//!
//! ```text
//!   each record    checksum, OpID one more than the one before, epoch not older, and that of the manifest's history
//!   each file      of the manifest's cluster and shard; closed, if it has a successor; the successor goes on where it ends
//!   checkpoints    there, in their full size, the ones that the manifest names; checksum over all bytes
//!   the manifest   its durable OpID is reached, checkpoint and log meet
//! ```

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use base::OpId;
use wire::rdb::crc64_append;

use crate::cursor::ReadError;
use crate::manifest::{Checkpoint, MANIFEST, Manifest, SEAL_BYTES, measure};
use crate::survey::{FileKind, RecordFile, Survey, Visited};

/// Bytes of a checkpoint that are in memory at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// Something that is not as it must be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub file: PathBuf,
    /// Where in the file, if that can be told.
    pub offset: Option<u64>,
    pub what: String,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let file = self.file.display();
        match self.offset {
            Some(offset) => write!(f, "{file} is corrupt at byte {offset}: {}", self.what),
            None => write!(f, "{file} {}", self.what),
        }
    }
}

/// What [`verify`] has to say of a directory.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// Files that could be read to their end, in the survey's order.
    pub files: Vec<(RecordFile, Visited)>,
    /// Those that are sound.
    pub checkpoints: Vec<Checkpoint>,
    pub findings: Vec<Finding>,
}

/// Reads every record and every checkpoint in the directory. `Err` only when reading itself fails, for want of a right as a rule.
pub fn verify(survey: &Survey) -> Result<Verdict, std::io::Error> {
    let mut verdict = Verdict::default();
    for error in &survey.damaged {
        verdict.take(&survey.path, error)?;
    }
    let mut previous: Option<(PathBuf, OpId, u64)> = None;
    for file in &survey.files {
        check_owner(survey, file, &mut verdict);
        if file.kind == FileKind::Segment
            && let Some((closed, last, bytes)) = &previous
            && last.next() != file.first
        {
            let next = file.first;
            let what = format!("it ends with OpID {last}, but the next segment begins with {next}");
            verdict.find(closed, *bytes, what);
        }
        match visit(survey, file) {
            Ok(Some((visited, stray))) => {
                if let Some((offset, what)) = stray {
                    verdict.find(&file.path, offset, what);
                }
                if let Some(offset) = visited.damaged_index {
                    let what = "its index is damaged: the records are sound, places among them are found by reading";
                    verdict.find(&file.path, offset, what.to_owned());
                }
                if file.kind == FileKind::Segment {
                    previous = visited.last.map(|last| (file.path.clone(), last, file.bytes));
                }
                verdict.files.push((file.clone(), visited));
            }
            // Retention was faster.
            Ok(None) => {}
            Err(error) => {
                previous = None;
                verdict.take(&file.path, &error)?;
            }
        }
    }
    for checkpoint in &survey.manifest.checkpoints {
        check_checkpoint(survey, checkpoint, &mut verdict)?;
    }
    check_manifest(survey, &mut verdict);
    Ok(verdict)
}

impl Verdict {
    fn find(&mut self, file: &Path, offset: u64, what: String) {
        self.findings.push(Finding { file: file.to_owned(), offset: Some(offset), what });
    }

    /// Damage is a finding; that nothing can be read is not.
    fn take(&mut self, path: &Path, error: &ReadError) -> Result<(), std::io::Error> {
        match error {
            ReadError::Corrupt { file, offset, why } => self.find(file, *offset, why.clone()),
            ReadError::Gone { .. } => self.find(path, 0, error.to_string()),
            ReadError::Io(error) => {
                return Err(std::io::Error::new(
                    error.kind(),
                    format!("{}: {error}", path.display()),
                ));
            }
        }
        Ok(())
    }
}

/// A record whose epoch is not that of the manifest's history, by its offset.
type Stray = Option<(u64, String)>;

/// All records of a file; `None` when the file is gone.
fn visit(survey: &Survey, file: &RecordFile) -> Result<Option<(Visited, Stray)>, ReadError> {
    let history = &survey.manifest.history;
    let mut stray = None;
    let visited = file.visit(&mut |record, offset| {
        let head = record.head;
        // Behind the durable OpID a replica's manifest may lag; a discarded tail is of another history by its nature.
        let is_told = file.kind == FileKind::Segment && head.opid.get() <= survey.manifest.durable;
        let expected = history.epoch_of(head.opid.get());
        let is_told = is_told && !history.has_forgotten(head.opid.get());
        if is_told && head.epoch != expected && stray.is_none() {
            let what = format!(
                "record {} is of epoch {}, by the history of {expected}",
                head.opid, head.epoch
            );
            stray = Some((offset, what));
        }
        ControlFlow::Continue(())
    });
    match visited {
        Ok(visited) => Ok(Some((visited, stray))),
        Err(ReadError::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn check_owner(survey: &Survey, file: &RecordFile, verdict: &mut Verdict) {
    let owner = &survey.manifest.owner;
    if file.cluster != owner.cluster || file.shard != owner.shard {
        let what = format!(
            "it belongs to cluster {} and {}, the directory to {} and {}",
            file.cluster, file.shard, owner.cluster, owner.shard
        );
        verdict.find(&file.path, 0, what);
    }
    if file.generation > survey.manifest.generation {
        verdict.find(&file.path, 0, "it is newer than the manifest".to_owned());
    }
}

fn check_checkpoint(
    survey: &Survey,
    checkpoint: &Checkpoint,
    verdict: &mut Verdict,
) -> Result<(), io::Error> {
    let file = survey.path.join(&checkpoint.file);
    match judge_image(&file, checkpoint) {
        Ok(None) => verdict.checkpoints.push(checkpoint.clone()),
        Ok(Some((offset, what))) => verdict.findings.push(Finding { file, offset, what }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // A node that is at work here may have replaced it since the survey: then its manifest names it no more.
            let manifest = Manifest::load(&survey.path).ok().flatten();
            if manifest.is_none_or(|manifest| manifest.checkpoints.contains(checkpoint)) {
                let what = "is missing: the manifest names it as a checkpoint".to_owned();
                verdict.findings.push(Finding { file, offset: None, what });
            }
        }
        Err(error) => verdict.take(&file, &error.into())?,
    }
    Ok(())
}

/// What is wrong with an image, and where, if that can be told.
pub(crate) fn judge_image(
    file: &Path,
    checkpoint: &Checkpoint,
) -> Result<Option<(Option<u64>, String)>, io::Error> {
    let (bytes, seal) = measure(file)?;
    if bytes != checkpoint.bytes {
        let what = format!("it has {bytes} bytes, the manifest says {}", checkpoint.bytes);
        return Ok(Some((Some(bytes.min(checkpoint.bytes)), what)));
    }
    let summed = bytes.saturating_sub(SEAL_BYTES);
    if checkpoint.seal.is_some_and(|expected| seal != expected) {
        let what = "its checksum is not the one in the manifest: it was damaged, or written over";
        return Ok(Some((Some(summed), what.to_owned())));
    }
    let mut body = BufReader::with_capacity(CHUNK_BYTES, File::open(file)?).take(summed);
    let mut found = 0;
    loop {
        let chunk = body.fill_buf()?;
        let count = chunk.len();
        if count == 0 {
            break;
        }
        found = crc64_append(found, chunk);
        body.consume(count);
    }
    // A master of Redis that was told to save the time sends a zero.
    if seal == 0 || seal == found {
        return Ok(None);
    }
    Ok(Some((None, "is corrupt: its bytes do not have the checksum at its end".to_owned())))
}

fn check_manifest(survey: &Survey, verdict: &mut Verdict) {
    let manifest = &survey.manifest;
    let at = survey.path.join(MANIFEST);
    let newest = manifest.checkpoints.last().map_or(0, |checkpoint| checkpoint.position.opid);
    if let Some(oldest) = survey.segments().next()
        && oldest.first.get() - 1 > newest
    {
        let what =
            format!("the log begins at OpID {}, and no checkpoint reaches that far", oldest.first);
        verdict.find(&at, 0, what);
    }
    let is_whole = verdict.findings.is_empty();
    let ends = verdict.files.iter().filter(|(file, _)| file.kind == FileKind::Segment);
    let end = ends.filter_map(|(_, visited)| visited.last).max().map_or(newest, OpId::get);
    if is_whole && end.max(newest) < manifest.durable {
        let what = format!("the log ends at OpID {end}, but it had reached {}", manifest.durable);
        verdict.find(&at, 0, what);
    }
}
