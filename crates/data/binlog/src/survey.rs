//! A log directory seen from outside: what `pollux log` reads, with a node at work in it or without.
//!
//! ```text
//!   MANIFEST ----> owner, history, durable, checkpoints
//!   *.binlog ----> segments, oldest first; those of an older generation, which recovery will remove; discarded tails
//!   /proc/locks -> the process that holds LOCK
//! ```
//!
//! Invariants
//! - Nothing is written, created or locked: a node that runs, or starts meanwhile, notices nothing.
//! - A file that retention removes meanwhile is left out.
//! - An index is used where it saves reading; one that is damaged is no damage to the records.
//! - The end of the newest segment is judged as recovery would: what was never vouched for may be torn, or is just being
//!   written; anything else that cannot be read is damage, told with file and offset.

use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::{ClusterId, Epoch, OpId, Position, ShardId, UnixMs};
use wire::record::{Flags, Record};

use crate::cursor::ReadError;
use crate::directory::{LOCK, OpenError, is_discarded};
use crate::index::{Audit, Point};
use crate::manifest::{MANIFEST, Manifest};
use crate::segment::{self, HEADER_BYTES, Header, Item, Scan, ScanError};

/// What a file of records is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    /// A part of the log.
    Segment,
    /// What a received snapshot took the place of; recovery removes it.
    Replaced,
    /// Records that the shard's history went on without.
    Discarded,
}

/// A file of records, by its name and its first bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordFile {
    pub path: PathBuf,
    pub kind: FileKind,
    /// Its size when it was looked at.
    pub bytes: u64,
    /// OpID of its first record.
    pub first: OpId,
    pub cluster: ClusterId,
    pub shard: ShardId,
    pub generation: u32,
    /// Nothing follows it, so that its end may be unfinished.
    pub may_be_open: bool,
    /// This much is known to have been fsynced.
    durable: u64,
}

/// How a file of records ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileEnd {
    /// With a footer: it never changes again.
    Closed,
    /// Behind a whole group, without a footer: it is, or was, written to.
    Open,
    /// In the middle of a group or record that nobody was promised: torn by a crash, or just being written.
    Unfinished { offset: u64, why: String },
    /// The visitor did not want to see more.
    Unread,
}

/// What a visit to all records of a file has seen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Visited {
    pub end: FileEnd,
    pub records: u64,
    /// OpID of the last record.
    pub last: Option<OpId>,
    /// Smallest and largest time of a record.
    pub times: Option<(UnixMs, UnixMs)>,
    /// Epochs with the OpID that each begins with in this file.
    pub masterships: Vec<(Epoch, OpId)>,
    /// Where its index begins, if that is damaged: places in the file are found by reading, then.
    pub damaged_index: Option<u64>,
}

/// Somebody who needs the records behind a position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    /// That of a consumer; none for the oldest checkpoint, or the beginning where there is no checkpoint.
    pub name: Option<String>,
    pub position: Position,
    /// Of the segments with what follows.
    pub bytes: u64,
    /// What it needs next has left the log, so that it holds nothing.
    pub has_lost_place: bool,
}

impl std::fmt::Display for Holder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.name {
            Some(name) => write!(f, "consumer {name}"),
            None => f.write_str("the oldest checkpoint"),
        }
    }
}

/// A directory and the files in it.
#[derive(Debug)]
pub struct Survey {
    pub path: PathBuf,
    pub manifest: Manifest,
    /// The process that has the directory open.
    pub held_by: Option<u32>,
    /// Segments, oldest first, then the others by name.
    pub files: Vec<RecordFile>,
    /// Files that should be records and have no header that can be read, with the reason.
    pub damaged: Vec<ReadError>,
}

impl Survey {
    /// Looks at the directory `path`.
    pub fn take(path: &Path) -> Result<Survey, OpenError> {
        let at_path = |error| OpenError::Path { path: path.to_owned(), error };
        let at_manifest = |error| OpenError::Manifest { path: path.to_owned(), error };
        let manifest = Manifest::load(path).map_err(at_manifest)?.ok_or_else(|| {
            at_path(io::Error::new(
                io::ErrorKind::NotFound,
                format!("there is no {MANIFEST} in it"),
            ))
        })?;
        let mut names: Vec<PathBuf> = std::fs::read_dir(path)
            .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
            .map_err(at_path)?;
        names.sort();
        let (mut files, mut damaged) = (Vec::new(), Vec::new());
        let unborn = unborn(&names, &manifest);
        for name in &names {
            match RecordFile::look(name) {
                Ok(Some(file)) => files.push(file),
                Ok(None) => {}
                Err(ReadError::Corrupt { .. }) if unborn == Some(name) => {}
                Err(error) => damaged.push(error),
            }
        }
        for file in &mut files {
            if file.kind == FileKind::Segment && file.generation < manifest.generation {
                file.kind = FileKind::Replaced;
            }
        }
        files.sort_by_key(|file| file.kind != FileKind::Segment);
        let newest = files.iter_mut().rfind(|file| file.kind == FileKind::Segment);
        if let Some(newest) = newest {
            newest.may_be_open = true;
            newest.durable = manifest.durable;
        }
        let held_by = holder(path);
        Ok(Survey { path: path.to_owned(), manifest, held_by, files, damaged })
    }

    /// The segments of the log, oldest first.
    pub fn segments(&self) -> impl Iterator<Item = &RecordFile> {
        self.files.iter().filter(|file| file.kind == FileKind::Segment)
    }

    /// Who needs records of this log, the one that needs most of them first. What reads only while a node runs, as a replica does,
    /// is not known here.
    pub fn holders(&self) -> Vec<Holder> {
        let segments: Vec<&RecordFile> = self.segments().collect();
        let oldest = segments.first().map(|segment| segment.first.get());
        let holder = |name: Option<String>, position: Position| {
            let next = position.opid + 1;
            let from = segments.partition_point(|segment| segment.first.get() <= next);
            let held = &segments[from.saturating_sub(1)..];
            Holder {
                name,
                position,
                bytes: held.iter().map(|segment| segment.bytes).sum(),
                has_lost_place: oldest.is_some_and(|oldest| next < oldest),
            }
        };
        // Without a checkpoint the log is all there is.
        let checkpoint = self.manifest.checkpoints.first().map(|checkpoint| checkpoint.position);
        let consumers = self.manifest.consumers.iter();
        let mut holders: Vec<Holder> =
            consumers.map(|one| holder(Some(one.name.clone()), one.position)).collect();
        holders.push(holder(None, checkpoint.unwrap_or_default()));
        holders.sort_by_key(|holder| holder.position.opid);
        holders
    }

    /// The one that forbids to remove any record behind its position.
    pub fn slowest(&self) -> Holder {
        let mut holders = self.holders().into_iter();
        let slowest = holders.find(|holder| !holder.has_lost_place || holder.name.is_none());
        slowest.expect("the oldest checkpoint is one of them")
    }
}

/// The newest segment, if its header may be incomplete: a node is creating the file, or crashed while it did.
fn unborn<'a>(names: &'a [PathBuf], manifest: &Manifest) -> Option<&'a PathBuf> {
    let first_of = |path: &Path| segment::parse_file_name(path.file_name()?.to_str()?);
    let (path, first) = names.iter().rev().find_map(|path| Some((path, first_of(path)?)))?;
    let has_no_record = path.metadata().ok()?.len() <= HEADER_BYTES as u64;
    (has_no_record && first.get() > manifest.durable).then_some(path)
}

/// The process that holds the lock of a directory, if this system tells.
fn holder(path: &Path) -> Option<u32> {
    let inode = std::fs::metadata(path.join(LOCK)).ok()?.ino().to_string();
    let locks = std::fs::read_to_string("/proc/locks").ok()?;
    locks.lines().find_map(|line| {
        // 3: FLOCK  ADVISORY  WRITE 4242 00:2d:1337 0 EOF
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let [_, "FLOCK", _, "WRITE", pid, place, ..] = words.as_slice() else { return None };
        (place.rsplit(':').next() == Some(inode.as_str())).then(|| pid.parse().ok())?
    })
}

impl RecordFile {
    /// One file, wherever it lies: a segment, or a tail that was set aside.
    pub fn open(path: &Path) -> Result<RecordFile, ReadError> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let kind = match segment::parse_file_name(&name) {
            Some(_) => FileKind::Segment,
            None => FileKind::Discarded,
        };
        let mut file = RecordFile::read(path, kind)?;
        file.may_be_open = true;
        Ok(file)
    }

    /// What a file of a directory is; `None` when it holds no records, or is gone.
    fn look(path: &Path) -> Result<Option<RecordFile>, ReadError> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_discarded = is_discarded(&name);
        let kind = match segment::parse_file_name(&name) {
            Some(_) => FileKind::Segment,
            None if is_discarded => FileKind::Discarded,
            None => return Ok(None),
        };
        match RecordFile::read(path, kind) {
            Ok(file) => Ok(Some(file)),
            Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read(path: &Path, kind: FileKind) -> Result<RecordFile, ReadError> {
        let file = File::open(path)?;
        let bytes = file.metadata()?.len();
        let damaged = |why: String| ReadError::Corrupt { file: path.to_owned(), offset: 0, why };
        let (header, _) = Scan::open(Arc::new(file)).map_err(|error| damaged(error.to_string()))?;
        let Header { generation, cluster, shard, first, .. } = header;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if segment::parse_file_name(&name).is_some_and(|named| named != first) {
            return Err(damaged(format!("it begins with OpID {first}")));
        }
        let path = path.to_owned();
        let (may_be_open, durable) = (kind == FileKind::Discarded, 0);
        Ok(RecordFile {
            path,
            kind,
            bytes,
            first,
            cluster,
            shard,
            generation,
            may_be_open,
            durable,
        })
    }

    /// Shows every record with its offset to `each`, until that has enough; checks all that is passed over.
    pub fn visit(
        &self,
        each: &mut dyn FnMut(&Record<'_>, u64) -> ControlFlow<()>,
    ) -> Result<Visited, ReadError> {
        self.walk()?.run(each)
    }

    /// A walk over the records that begins with the first one, unless it is told to pass over some.
    pub fn walk(&self) -> Result<Walk<'_>, ReadError> {
        let file = Arc::new(File::open(&self.path)?);
        let (_, scan) =
            Scan::open(Arc::clone(&file)).map_err(|error| self.corrupt(0, error.to_string()))?;
        let seen = Visited {
            end: FileEnd::Unread,
            records: 0,
            last: None,
            times: None,
            masterships: Vec::new(),
            damaged_index: None,
        };
        Ok(Walk { of: self, file, scan, seen, more: false, boundary: 0, audit: None })
    }

    fn corrupt(&self, offset: u64, why: String) -> ReadError {
        ReadError::Corrupt { file: self.path.clone(), offset, why }
    }
}

/// A walk over the records of one file.
#[derive(Debug)]
pub struct Walk<'a> {
    of: &'a RecordFile,
    file: Arc<File>,
    scan: Scan,
    seen: Visited,
    /// The newest record is not the last of its group.
    more: bool,
    /// Offset behind the newest whole group.
    boundary: u64,
    /// When all records are looked at.
    audit: Option<Audit>,
}

impl Walk<'_> {
    /// Passes over what the file's index tells to lie in front of `opid`, unread.
    pub fn skip_to(&mut self, opid: OpId) {
        if let Some(point) = self.scan.index().and_then(|index| index.find(opid)) {
            self.skip(point);
        }
    }

    /// Goes on where `opid` was seen before, at this offset. `false`: it is not there any more, and the walk stays where it was.
    pub fn resume(&mut self, opid: OpId, offset: u64) -> bool {
        self.skip(Point { opid, offset, newest: UnixMs(0) })
    }

    /// Passes over records that are older than `time`, as far as the file's index tells, unread. Returns the newest time of
    /// these, which is older, too.
    pub fn skip_older(&mut self, time: UnixMs) -> Option<UnixMs> {
        let index = self.scan.index()?;
        if index.newest() < time {
            self.seen.last = self.scan.seek_end();
            return Some(index.newest());
        }
        let point = index.find_time(time)?;
        self.skip(point).then_some(point.newest)
    }

    fn skip(&mut self, point: Point) -> bool {
        let is_there = self.scan.seek(point);
        if is_there {
            self.seen.last = OpId::new(point.opid.get() - 1).filter(|last| *last >= self.of.first);
        }
        is_there
    }

    /// Shows every record with its offset to `each`, until that has enough; checks all that is passed over from here on.
    pub fn run(
        mut self,
        each: &mut dyn FnMut(&Record<'_>, u64) -> ControlFlow<()>,
    ) -> Result<Visited, ReadError> {
        self.boundary = self.scan.offset();
        if self.seen.last.is_none() {
            self.audit = self.scan.index().map(Audit::new);
        }
        loop {
            let offset = self.scan.offset();
            let end = match self.scan.next() {
                Ok(Item::Record(record, bytes)) => {
                    let behind = offset + bytes.len() as u64;
                    if let Err(why) = note(&mut self.seen, self.of.first, &record) {
                        return Err(self.of.corrupt(offset, why));
                    }
                    if let Some(audit) = &mut self.audit {
                        audit.add(record.head.opid, offset, record.head.time, !self.more);
                    }
                    self.more = record.head.flags.contains(Flags::MORE);
                    if !self.more {
                        self.boundary = behind;
                    }
                    match each(&record, offset) {
                        ControlFlow::Continue(()) => continue,
                        ControlFlow::Break(()) => FileEnd::Unread,
                    }
                }
                Ok(Item::Mark) => continue,
                Ok(Item::Index) => {
                    self.judge_index(offset);
                    continue;
                }
                Ok(Item::Footer { last }) => self.footer(last, offset)?,
                Ok(Item::End) => self.open_end()?,
                Err(ScanError::Io(error)) => return Err(error.into()),
                Err(error) => self.torn(offset, &error)?,
            };
            self.seen.end = end;
            return Ok(self.seen);
        }
    }

    fn judge_index(&mut self, offset: u64) {
        // One that was closed during the walk was not there to be looked at.
        let is_right = match &self.audit {
            Some(audit) => audit.is_right(),
            None => self.scan.index().is_some(),
        };
        self.seen.damaged_index = (!is_right).then_some(offset);
    }

    fn next(&self) -> u64 {
        self.seen.last.map_or(self.of.first.get(), |last| last.get() + 1)
    }

    fn footer(&mut self, last: OpId, offset: u64) -> Result<FileEnd, ReadError> {
        if self.seen.last != Some(last) || self.more {
            return Err(self.of.corrupt(offset, "its footer is wrong".to_owned()));
        }
        let behind = self.scan.offset();
        match self.scan.next() {
            Ok(Item::End) => Ok(FileEnd::Closed),
            Err(ScanError::Io(error)) => Err(error.into()),
            _ => Err(self.of.corrupt(behind, "something follows its footer".to_owned())),
        }
    }

    fn open_end(&self) -> Result<FileEnd, ReadError> {
        let offset = self.scan.offset();
        if !self.of.may_be_open {
            return Err(self.of.corrupt(offset, "it has no footer, but a successor".to_owned()));
        }
        if self.seen.records > 0 && self.next() <= self.of.durable {
            let why = format!(
                "it ends with OpID {}, but had reached {}",
                self.next() - 1,
                self.of.durable
            );
            return Err(self.of.corrupt(offset, why));
        }
        if self.more {
            let why = "it ends inside a group".to_owned();
            return Ok(FileEnd::Unfinished { offset: self.boundary, why });
        }
        Ok(FileEnd::Open)
    }

    /// Bytes that are no record: an unfinished end, if nothing vouches for them.
    fn torn(&self, offset: u64, error: &ScanError) -> Result<FileEnd, ReadError> {
        let vouched = segment::find_marks(&self.file, offset)?.unwrap_or(0).max(self.of.durable);
        if !self.of.may_be_open || vouched >= self.next() {
            return Err(self.of.corrupt(offset, error.to_string()));
        }
        Ok(FileEnd::Unfinished { offset: self.boundary, why: error.to_string() })
    }
}

/// Counts a record in, if it follows what was seen.
fn note(seen: &mut Visited, first: OpId, record: &Record<'_>) -> Result<(), String> {
    let head = record.head;
    let expected = seen.last.map_or(first, OpId::next);
    let newest = seen.masterships.last().map(|(epoch, _)| *epoch);
    if head.opid != expected {
        return Err(format!("record {} came where {expected} was expected", head.opid));
    }
    if newest.is_some_and(|newest| head.epoch < newest) {
        return Err(format!("record {} is of an older epoch, {}", head.opid, head.epoch));
    }
    if newest != Some(head.epoch) {
        seen.masterships.push((head.epoch, head.opid));
    }
    let (oldest, latest) = seen.times.unwrap_or((head.time, head.time));
    seen.times = Some((oldest.min(head.time), latest.max(head.time)));
    seen.records += 1;
    seen.last = Some(head.opid);
    Ok(())
}
