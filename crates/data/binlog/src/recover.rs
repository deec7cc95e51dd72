//! Recovery: finds the end of the log after any kind of death.
//!
//! ```text
//!   closed segments          newest segment
//!   [ header ... footer ]    [ header | group | group | mark | group | half a gro..
//!     only the ends are        every record is checked              ^ cut here
//!     looked at
//! ```
//!
//! The log is the longest valid prefix that ends at a group boundary. Damage in the newest segment is a
//! torn tail when it lies behind everything that is known to have been durable (by the manifest, or by a
//! mark that stands behind the damage); otherwise it is corruption and refused with its place, because
//! cutting there would drop ops that were promised.
//!
//! Closed segments were checked when they were the newest; damage that came later is found, with its
//! place, by whoever reads them.
//!
//! What the manifest does not vouch for is written once more before it counts as durable.
//!
//! A closed newest segment whose index is damaged is opened again, and gets a new one when it is closed: the crash came in
//! between, or the disk lost it.
//!
//! A cut or a start over that a crash interrupted is completed first, if the manifest tells of it.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use base::{Epoch, OpId};
use wire::record::{Flags, Record};

use crate::appender::RawBatch;
use crate::directory::{OpenError, Torn, list_segments};
use crate::disk::Folder;
use crate::history::History;
use crate::index::{Index, Indexer};
use crate::manifest::{Checkpoint, Manifest};
use crate::segment::{self, Footer, HEADER_BYTES, Header, Item, Scan, ScanError, SegmentInfo};

/// Bytes written again at once.
const REWRITE_BYTES: usize = 1 << 20;

/// What was found on disk.
#[derive(Debug)]
pub(crate) struct Recovered {
    /// Oldest first, dense; only the newest may be open.
    pub(crate) segments: Vec<SegmentInfo>,
    /// Newest OpID of log and checkpoints together.
    pub(crate) end: u64,
    pub(crate) torn: Option<Torn>,
}

impl Recovered {
    /// Adds the whole groups in `records`, which follow the end, durably; returns how many ops that were.
    pub(crate) fn append(
        &mut self,
        folder: Folder<'_>,
        manifest: &mut Manifest,
        records: &[u8],
    ) -> Result<u64, OpenError> {
        let whole = &records[..whole_groups(records)];
        if whole.is_empty() {
            return Ok(0);
        }
        let mut history = manifest.history.clone();
        history.truncate_after(self.end);
        let batch = match RawBatch::validate(whole.to_vec(), history.position(self.end)) {
            Ok(batch) => batch,
            Err(error) => {
                // Somebody has put another log in the place of the one that was there.
                tracing::error!(%error, end = self.end, "the log buffer does not continue the log");
                return Ok(0);
            }
        };
        let epoch = batch.first_epoch();
        history.observe(epoch, batch.first())?;
        batch.continue_history(&mut history)?;
        let mut newest = match self.segments.pop_if(|newest| newest.last.is_none()) {
            Some(newest) => newest,
            None => {
                let header = Header::of(manifest, epoch, batch.first());
                segment::create(folder, &header, |_| Ok(()))?.1
            }
        };
        let file = OpenOptions::new().write(true).open(&newest.path)?;
        folder.disk.write(&file, &[whole], newest.bytes)?;
        folder.disk.sync(&file)?;
        newest.index.add(batch.first(), newest.bytes, batch.newest_time());
        newest.bytes += whole.len() as u64;
        self.segments.push(newest);
        let count = batch.end().opid - self.end;
        self.end = batch.end().opid;
        manifest.epoch = manifest.epoch.max(batch.end().epoch);
        manifest.history = history;
        Ok(count)
    }
}

/// Bytes of the whole groups in front of `records`.
fn whole_groups(records: &[u8]) -> usize {
    let (mut at, mut whole) = (0, 0);
    while let Ok((record, length)) = Record::decode(&records[at..]) {
        at += length;
        if !record.head.flags.contains(Flags::MORE) {
            whole = at;
        }
    }
    whole
}

/// Brings the directory into order and completes the history in `manifest` from the records.
pub(crate) fn recover(folder: Folder<'_>, manifest: &mut Manifest) -> Result<Recovered, OpenError> {
    let path = folder.path;
    remove_unnamed_checkpoints(folder, manifest)?;
    drop_missing_checkpoints(path, manifest)?;
    let (mut segments, mut unborn) = current_segments(folder, manifest)?;
    finish_cut(folder, manifest, &mut segments)?;
    check_closed(&mut segments)?;
    let mut torn = None;
    let mut end = None;
    if let Some(mut newest) = segments.pop() {
        let mut scanned = scan_newest(&newest, manifest)?;
        let (first, file) = (newest.first.get(), newest.path.clone());
        torn = scanned.torn.take().map(|(offset, why)| Torn {
            file,
            offset,
            bytes: newest.bytes.saturating_sub(offset),
            why,
        });
        end = Some(scanned.last.unwrap_or(first - 1));
        if scanned.last.is_some() {
            cut(folder, &mut newest, scanned)?;
            segments.push(newest);
        } else {
            unborn.push(newest);
        }
    }
    let log_end = end;
    let end = join_checkpoints(folder, manifest, &mut segments, log_end)?;
    if end < manifest.durable {
        // A segment that holds nothing, and should have gone on from here, is the one that was damaged.
        let goes_on = |next: &&SegmentInfo| log_end.is_none_or(|end| next.first.get() == end + 1);
        let damaged = unborn.last().filter(goes_on).or(segments.last());
        let (file, offset) = damaged.map_or((path, 0), |newest| (&newest.path, newest.bytes));
        let why = format!("the log ends at OpID {end}, but it had reached {}", manifest.durable);
        return Err(corrupt(file, offset, why));
    }
    // It was just created, as a rule; but nobody can tell whether it held something that no mark vouched for elsewhere.
    let lost = unborn.last().map(|SegmentInfo { path, bytes, .. }| Torn {
        file: path.clone(),
        offset: 0,
        bytes: *bytes,
        why: "a segment without records".to_owned(),
    });
    // Only now: they may have been evidence.
    folder.remove_in_order(unborn.iter().map(|segment| segment.path.as_path()))?;
    // A mastership that begins right behind the end was noted and wrote nothing yet; later ones are void.
    manifest.history.truncate_after(end + 1);
    Ok(Recovered { segments, end, torn: torn.or(lost) })
}

fn corrupt(file: &Path, offset: u64, why: impl Into<String>) -> OpenError {
    OpenError::Corrupt { file: file.to_owned(), offset, why: why.into() }
}

/// A checkpoint whose file is gone, cut or another one does not count; whether the rest suffices is judged later.
fn drop_missing_checkpoints(path: &Path, manifest: &mut Manifest) -> Result<(), OpenError> {
    let mut missing = Vec::new();
    manifest.checkpoints.retain(|checkpoint| {
        let is_there = checkpoint.is_in(path);
        if !is_there {
            missing.push(path.join(&checkpoint.file));
        }
        is_there
    });
    for file in &missing {
        tracing::error!(file = %file.display(), "checkpoint is missing, cut, or was written over");
    }
    match missing.into_iter().next() {
        Some(file) if manifest.checkpoints.is_empty() && !log_is_complete(path)? => {
            let why = "the checkpoint is missing, cut, or was written over, and there is no other";
            Err(corrupt(&file, 0, why))
        }
        _ => Ok(()),
    }
}

fn log_is_complete(path: &Path) -> Result<bool, OpenError> {
    Ok(list_segments(path)?.first().is_some_and(|oldest| oldest.first == OpId::FIRST))
}

/// The segments of this generation; older ones are what `start_over` could not remove any more. Apart from them the
/// newest one, if a crash left it without a header.
fn current_segments(
    folder: Folder<'_>,
    manifest: &Manifest,
) -> Result<(Vec<SegmentInfo>, Vec<SegmentInfo>), OpenError> {
    let mut segments = list_segments(folder.path)?;
    let count = segments.len();
    let (mut kept, mut unborn) = (Vec::with_capacity(count), Vec::new());
    for (at, segment) in segments.drain(..).enumerate() {
        let file = File::open(&segment.path)?;
        match Scan::open(Arc::new(file)) {
            Ok((header, _)) => {
                check_header(&segment.path, &header, manifest, segment.first)?;
                if header.generation < manifest.generation {
                    folder.disk.remove(&segment.path)?;
                } else {
                    kept.push(segment);
                }
            }
            // A crash while it was created: its header never became durable, so nothing else did.
            Err(ScanError::Header(_))
                if at + 1 == count && segment.bytes <= HEADER_BYTES as u64 =>
            {
                unborn.push(segment);
            }
            Err(ScanError::Io(error)) => return Err(error.into()),
            Err(error) => return Err(corrupt(&segment.path, 0, error.to_string())),
        }
    }
    Ok((kept, unborn))
}

fn check_header(
    file: &Path,
    header: &Header,
    manifest: &Manifest,
    first: OpId,
) -> Result<(), OpenError> {
    let path = file.to_owned();
    let identity = |field, expected, found| OpenError::Identity { path, field, expected, found };
    let owner = &manifest.owner;
    if header.cluster != owner.cluster {
        return Err(identity("cluster", owner.cluster.to_string(), header.cluster.to_string()));
    }
    if header.shard != owner.shard {
        return Err(identity("shard", owner.shard.to_string(), header.shard.to_string()));
    }
    if header.first != first {
        return Err(corrupt(file, 0, format!("it begins with OpID {}", header.first)));
    }
    if header.generation > manifest.generation {
        return Err(corrupt(file, 0, "it is newer than the manifest"));
    }
    Ok(())
}

/// All but the newest segment must be closed and end where the next one begins.
fn check_closed(segments: &mut [SegmentInfo]) -> Result<(), OpenError> {
    for at in 1..segments.len() {
        let next = segments[at].first;
        let closed = &mut segments[at - 1];
        let Some(Footer { last, .. }) = Footer::read(&File::open(&closed.path)?)? else {
            return Err(corrupt(&closed.path, closed.bytes, "it has no footer, but a successor"));
        };
        if last.next() != next {
            let why = format!("it ends with OpID {last}, but the next segment begins with {next}");
            return Err(corrupt(&closed.path, closed.bytes, why));
        }
        closed.last = Some(last);
    }
    Ok(())
}

/// The newest segment after a full scan.
#[derive(Debug)]
struct Scanned {
    /// Offset behind the last whole group.
    bytes: u64,
    /// Offset behind the last record for which the manifest vouches.
    vouched_bytes: u64,
    /// Last OpID of the last whole group.
    last: Option<u64>,
    closed: bool,
    torn: Option<(u64, String)>,
    index: Index,
}

fn scan_newest(segment: &SegmentInfo, manifest: &mut Manifest) -> Result<Scanned, OpenError> {
    let file = Arc::new(File::open(&segment.path)?);
    let noted = manifest.history.masterships().last().copied();
    let mut history = manifest.history.clone();
    history.truncate_after(segment.first.get() - 1);
    let scanned = scan(segment, &file, manifest.durable, &mut history)?;
    if let Some(noted) = noted
        && scanned.last.unwrap_or(segment.first.get() - 1) + 1 == noted.first.get()
        && noted.epoch > history.newest()
    {
        history.begin(noted.epoch, noted.first)?;
    }
    manifest.history = history;
    Ok(scanned)
}

fn scan(
    segment: &SegmentInfo,
    file: &Arc<File>,
    durable: u64,
    history: &mut History,
) -> Result<Scanned, OpenError> {
    let path = &segment.path;
    let (_, mut scan) =
        Scan::open(Arc::clone(file)).map_err(|error| corrupt(path, 0, error.to_string()))?;
    let mut expected = segment.first;
    let mut epoch = Epoch(0);
    let bytes = HEADER_BYTES as u64;
    let mut out = Scanned {
        bytes,
        vouched_bytes: bytes,
        last: None,
        closed: false,
        torn: None,
        index: Index::default(),
    };
    let (mut indexer, mut is_index_sound) = (Indexer::default(), true);
    // Masterships of a group that is not whole yet do not count.
    let mut masterships = Vec::new();
    loop {
        let offset = scan.offset();
        match scan.next() {
            Ok(Item::Record(record, bytes)) => {
                let head = record.head;
                if out.closed || head.opid != expected || head.epoch < epoch {
                    let why =
                        format!("record {} does not follow {}", head.opid, expected.get() - 1);
                    return Err(corrupt(path, offset, why));
                }
                if head.epoch > epoch {
                    epoch = head.epoch;
                    masterships.push((epoch, head.opid));
                }
                expected = expected.next();
                if head.opid.get() <= durable {
                    out.vouched_bytes = offset + bytes.len() as u64;
                }
                let ends_group = !head.flags.contains(Flags::MORE);
                indexer.add(head.opid, offset, head.time, ends_group);
                if ends_group {
                    for (epoch, first) in masterships.drain(..) {
                        history.observe(epoch, first)?;
                    }
                    out.bytes = offset + bytes.len() as u64;
                    out.last = Some(head.opid.get());
                }
            }
            Ok(Item::Mark) => {}
            Ok(Item::Index) => is_index_sound = scan.index().is_some(),
            Ok(Item::Footer { last })
                if last.next() == expected && out.last == Some(last.get()) =>
            {
                out.closed = is_index_sound;
            }
            Ok(Item::Footer { .. }) => return Err(corrupt(path, offset, "its footer is wrong")),
            Ok(Item::End) => {
                let cut = expected.get() - 1 - out.last.unwrap_or(segment.first.get() - 1);
                if cut > 0 {
                    out.torn = Some((out.bytes, format!("{cut} records of an unfinished group")));
                }
                out.index = indexer.index;
                return Ok(out);
            }
            Err(ScanError::Io(error)) => return Err(error.into()),
            Err(error) => {
                let vouched = segment::find_marks(file, offset)?.unwrap_or(0).max(durable);
                if out.closed || vouched >= expected.get() {
                    return Err(corrupt(path, offset, error.to_string()));
                }
                out.torn = Some((out.bytes, error.to_string()));
                out.index = indexer.index;
                return Ok(out);
            }
        }
    }
}

/// Cuts what the scan did not accept, and makes the rest durable.
fn cut(folder: Folder<'_>, newest: &mut SegmentInfo, scanned: Scanned) -> Result<(), OpenError> {
    if scanned.closed {
        newest.last = scanned.last.and_then(OpId::new);
    } else {
        newest.bytes = scanned.bytes;
        newest.index = scanned.index;
    }
    write_again(folder, &newest.path, scanned.vouched_bytes..newest.bytes)?;
    Ok(folder.cut(&newest.path, newest.bytes)?)
}

/// Bytes that were read may be in memory only, although no fsync will write them: after one that failed the kernel takes
/// its pages for clean, and the process that heard of it is dead. Written again they are not.
fn write_again(folder: Folder<'_>, path: &Path, mut range: Range<u64>) -> io::Result<()> {
    if range.is_empty() {
        return Ok(());
    }
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut chunk = vec![0; REWRITE_BYTES];
    while !range.is_empty() {
        let left = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
        let chunk = &mut chunk[..left.min(REWRITE_BYTES)];
        file.read_exact_at(chunk, range.start)?;
        folder.disk.write(&file, &[chunk], range.start)?;
        range.start += chunk.len() as u64;
    }
    Ok(())
}

/// Where the log ends, seen together with the checkpoints; also refuses a gap between them.
fn join_checkpoints(
    folder: Folder<'_>,
    manifest: &Manifest,
    segments: &mut Vec<SegmentInfo>,
    log_end: Option<u64>,
) -> Result<u64, OpenError> {
    let newest = manifest.checkpoints.last().map_or(0, |checkpoint| checkpoint.position.opid);
    let log_end = log_end.unwrap_or(newest);
    if log_end < newest {
        if newest < manifest.durable {
            // The log will be refused, and these segments are evidence.
            return Ok(newest);
        }
        // A checkpoint is named only when the log behind it is durable, so the disk has lied. The image
        // holds all that these segments hold; the log goes on behind it.
        tracing::error!(log_end, checkpoint = newest, "the log is shorter than its checkpoint");
        folder.remove_in_order(segments.iter().map(|segment| segment.path.as_path()))?;
        segments.clear();
        return Ok(newest);
    }
    match segments.first() {
        Some(oldest) if oldest.first.get() - 1 > newest => {
            Err(OpenError::Gap { oldest: oldest.first })
        }
        _ => Ok(log_end),
    }
}

/// Carries out the cut that the manifest tells of, if it does, and takes it back there. Idempotent.
pub(crate) fn finish_cut(
    folder: Folder<'_>,
    manifest: &mut Manifest,
    segments: &mut Vec<SegmentInfo>,
) -> Result<(), OpenError> {
    let Some(opid) = manifest.cut else { return Ok(()) };
    while let Some(newest) = segments.pop_if(|segment| segment.first.get() > opid) {
        folder.disk.remove(&newest.path)?;
    }
    if let Some(newest) = segments.last_mut() {
        let (bytes, index) = end_of(&newest.path, opid)?;
        folder.cut(&newest.path, bytes)?;
        (newest.bytes, newest.index, newest.last) = (bytes, index, None);
    }
    folder.sync()?;
    // Before anything is appended: a cut that is carried out once more must find what it found before.
    manifest.cut = None;
    Ok(manifest.store(folder)?)
}

/// Removes images that the manifest does not name: it was replaced before they could go, or never came to name them.
pub(crate) fn remove_unnamed_checkpoints(
    folder: Folder<'_>,
    manifest: &Manifest,
) -> io::Result<()> {
    for entry in std::fs::read_dir(folder.path)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_named = manifest.checkpoints.iter().any(|checkpoint| checkpoint.file == name);
        if Checkpoint::is_one(&name) && !is_named {
            folder.disk.remove(&entry.path())?;
        }
    }
    Ok(())
}

/// File offset behind the record `opid` of the segment at `path`, and the index up to there.
fn end_of(path: &Path, opid: u64) -> Result<(u64, Index), OpenError> {
    let damaged = |at: u64, error: ScanError| corrupt(path, at, error.to_string());
    let opened = Scan::open(Arc::new(File::open(path)?));
    let (_, mut scan) = opened.map_err(|error| damaged(0, error))?;
    let mut indexer = Indexer::default();
    loop {
        let offset = scan.offset();
        match scan.next().map_err(|error| damaged(offset, error))? {
            Item::Record(record, bytes) => {
                let head = record.head;
                indexer.add(head.opid, offset, head.time, !head.flags.contains(Flags::MORE));
                if head.opid.get() == opid {
                    return Ok((offset + bytes.len() as u64, indexer.index));
                }
            }
            Item::Mark | Item::Index => {}
            Item::Footer { .. } | Item::End => {
                return Err(corrupt(path, offset, format!("OpID {opid} is not in it")));
            }
        }
    }
}
