//! The log buffer: the newest records once more, in a file that lives in memory.
//!
//! ```text
//!   executor -- each turn --> buffer (tmpfs)            survives the process; waits for no disk and for no thread
//!        `----- batch ------> writer --> segment        survives the process, and with an fsync the machine
//!
//!   file   | header 4 KiB | half: record record record .... | half: record record .... |
//!                                    newest run goes on here      ^ used again when all in it is written
//! ```
//!
//! `everysec` promises with a reply that the death of the process loses nothing. A write to a disk's file keeps that promise,
//! but it may take long: the file system is busy with an image, or a segment is being closed. A write to a file of tmpfs
//! keeps it as well, and is a copy in memory. So replies leave as soon as their records are here. The writer follows in its own time,
//! and whoever opens the log after a kill takes from here what it had not written yet ([`take`]).
//!
//! Invariants
//! - An op counts as kept when every op in front of it is here or in a segment: there is no hole, whatever dies when.
//! - A half is used from its beginning on, and only when nothing in it is needed any more. What an earlier use has left behind the
//!   newest record never continues it: OpIDs tell.
//! - It is a help, never a condition: without room, on a system without tmpfs, replies wait for the writer.
//! - It belongs to one directory, by device and inode: a copy of that directory takes nothing from it. The lock of that directory
//!   guards it as well; its own lock only tells that a process lives whose directory cannot be seen from here.
//! - It continues the log that it was written for, and no older state of it: it knows how far the segments were written, and a log that
//!   ends before that was put there later, from a backup.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Read as _};
use std::ops::Range;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use base::OpId;
use rustix::fs::{AtFlags, CWD, FlockOperation, Mode, OFlags};
use wire::record::Record;

/// In a log directory, the way to its buffer.
pub(crate) const BUFFER: &str = "BUFFER";

const PREFIX: &str = "pollux-log-";
/// First line of a buffer.
const MAGIC: &str = "pollux log buffer 1";
const HEADER_BYTES: u64 = 4096;
/// In the header, the newest op in a segment: u64, little-endian; 0 in buffers of version 0.1.0.
const MARK_AT: u64 = HEADER_BYTES - 8;
/// Of each half. Two of them hold what is written in a second or so under full load; a disk that is slower than that is one
/// that replies have to wait for.
const HALF_BYTES: u64 = 16 << 20;
/// More in one turn is not copied once more: the copy would cost its clients as much as the wait.
const KEEP_BYTES_MAX: usize = 1 << 20;
/// Bytes read at once when a buffer is taken.
const WINDOW_BYTES: usize = 256 << 10;
/// A buffer that nobody has written to for so long, and whose directory is not there, is nobody's.
const ORPHAN_AGE: Duration = Duration::from_secs(24 * 3600);
/// What `statfs` says of tmpfs and of ramfs.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];

#[derive(Clone, Copy, Debug, Default)]
struct Half {
    /// Bytes in use.
    end: u64,
    /// Its newest op; 0: none.
    last: u64,
}

/// The buffer of a running log; the executor's alone.
#[derive(Debug)]
pub(crate) struct Buffer {
    file: File,
    path: PathBuf,
    /// In the log directory.
    link: PathBuf,
    halves: [Half; 2],
    /// The half that is written to.
    current: usize,
    /// The ops that follow one another in here, up to the newest.
    run: Range<u64>,
    /// Up to here all was kept when this run began.
    safe: u64,
    misses: u64,
    is_gone: bool,
}

impl Buffer {
    /// A new buffer in `place`, a directory of tmpfs, for the log in `log`, which is locked and has none.
    pub(crate) fn create(place: &Path, log: &Path) -> io::Result<Buffer> {
        let system = rustix::fs::statfs(place)?;
        if !IN_MEMORY.contains(&(system.f_type as u64)) {
            return Err(io::Error::other(format!("{} is not a tmpfs", place.display())));
        }
        remove_orphans(place);
        let (place, log) = (place.canonicalize()?, log.canonicalize()?);
        let owner = log.metadata()?;
        // Nobody sees it before it is locked and says whose it is.
        let file = rustix::fs::openat(
            CWD,
            &place,
            OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC,
            Mode::RUSR | Mode::WUSR,
        )?;
        let file = File::from(file);
        rustix::fs::flock(file.as_fd(), FlockOperation::NonBlockingLockExclusive)?;
        let header = format!("{MAGIC}\n{}\n{}\n", identity(&owner), log.display());
        let header = header.as_bytes();
        file.write_all_at(&header[..header.len().min(MARK_AT as usize)], 0)?;
        // Nobody can know the name before, and be in the way.
        let path = place.join(format!("{PREFIX}{}", base::random::token::<8>()?));
        let link = log.join(BUFFER);
        base::file::remove(&link)?;
        let itself = format!("/proc/self/fd/{}", file.as_raw_fd());
        rustix::fs::linkat(CWD, itself, CWD, &path, AtFlags::SYMLINK_FOLLOW)?;
        std::os::unix::fs::symlink(&path, &link)?;
        let halves = [Half::default(); 2];
        Ok(Buffer {
            file,
            path,
            link,
            halves,
            current: 0,
            run: 1..1,
            safe: 0,
            misses: 0,
            is_gone: false,
        })
    }

    /// Keeps `records`, the ops `first` to `last`, which are whole groups, if there is room. `written` is the newest op in a
    /// segment.
    pub(crate) fn keep(&mut self, records: &[u8], first: OpId, last: OpId, written: u64) {
        let bytes = records.len() as u64;
        let begins = first.get() != self.run.end;
        if begins || written + 1 >= self.run.end {
            // Nothing in front of it is needed, or something is missing there.
            self.safe = self.kept(written);
            self.run = first.get()..first.get();
        }
        let is_begun = !self.run.is_empty();
        let fits = is_begun && self.halves[self.current].end + bytes <= HALF_BYTES;
        if records.len() > KEEP_BYTES_MAX || !(fits || self.begin_half(written)) {
            self.misses += 1;
            return;
        }
        let half = &mut self.halves[self.current];
        let at = HEADER_BYTES + self.current as u64 * HALF_BYTES + half.end;
        // Without room in memory what is half written is not the continuation of anything.
        if self.file.write_all_at(records, at).is_err() {
            self.misses += 1;
            return;
        }
        half.end += bytes;
        half.last = last.get();
        self.run.end = last.get() + 1;
    }

    /// Goes on in a half of which nothing is needed: in the first one whenever that is so, since a node with little to do shall touch
    /// little memory.
    fn begin_half(&mut self, written: u64) -> bool {
        if self.is_gone || self.is_removed() {
            return false;
        }
        let Some(free) = self.halves.iter().position(|half| half.last <= written) else {
            return false;
        };
        self.halves[free] = Half::default();
        self.current = free;
        true
    }

    /// Somebody else cleans up there: systemd does when a user logs out (`RemoveIPC`).
    fn is_removed(&mut self) -> bool {
        self.is_gone = rustix::fs::fstat(self.file.as_fd()).is_ok_and(|stat| stat.st_nlink == 0);
        if self.is_gone {
            let path = self.path.display();
            tracing::warn!(%path, "the log buffer was removed: replies wait until the log is written");
        }
        self.is_gone
    }

    /// The newest op that survives this process, if `written` is the newest one in a segment.
    pub(crate) fn kept(&self, written: u64) -> u64 {
        // What stands behind a hole counts as soon as the writer has passed that.
        let is_whole = written + 1 >= self.run.start;
        let run = if is_whole { self.run.end - 1 } else { 0 };
        run.max(written).max(self.safe)
    }

    /// Times that something had to be waited for, because there was no room for it, or too much of it.
    pub(crate) fn misses(&self) -> u64 {
        self.misses
    }

    /// For the thread that writes segments.
    pub(crate) fn mark(&self) -> io::Result<BufferMark> {
        self.file.try_clone().map(BufferMark)
    }

    /// Everything in it is in segments.
    pub(crate) fn remove(self) {
        // One that stays holds nothing that a log lacks, and goes with the next start.
        let _ = base::file::remove(&self.link);
        let _ = base::file::remove(&self.path);
    }
}

/// Tells the buffer how far the segments were written.
#[derive(Debug)]
pub(crate) struct BufferMark(File);

impl BufferMark {
    pub(crate) fn set(&self, written: u64) {
        // Without room in memory an older mark stays, which is no harm to this log.
        let _ = self.0.write_all_at(&written.to_le_bytes(), MARK_AT);
    }
}

/// What a process that died has left in the buffer of a log: records that may continue it, and the file.
#[derive(Debug)]
pub(crate) struct Left {
    /// Dense runs of records, by their first OpIDs.
    runs: Vec<Run>,
    path: PathBuf,
    link: PathBuf,
}

#[derive(Debug)]
struct Run {
    first: u64,
    last: u64,
    bytes: Vec<u8>,
}

impl Left {
    /// The records behind `end`, one behind the other. They may end inside a group.
    pub(crate) fn behind(&self, end: u64) -> Vec<u8> {
        let mut out = Vec::new();
        let mut next = end + 1;
        for run in self.runs.iter().filter(|run| run.last > end) {
            if run.first > next {
                // Nobody was promised what stands behind a hole.
                tracing::debug!(lacking = next, found = run.first, "a hole in the log buffer");
                break;
            }
            let mut rest = run.bytes.as_slice();
            while let Ok((record, bytes)) = Record::decode(rest) {
                if record.head.opid.get() == next {
                    out.extend_from_slice(&rest[..bytes]);
                    next += 1;
                }
                rest = &rest[bytes..];
            }
        }
        out
    }

    /// The log has, durably, what it needs of it.
    pub(crate) fn remove(self) -> io::Result<()> {
        // Without the way to it a file that stays is nobody's.
        let _ = base::file::remove(&self.path);
        base::file::remove(&self.link)
    }
}

/// The buffer that the last process of the log in `log`, which is locked and ends with `end`, has left behind, if there is one.
pub(crate) fn take(log: &Path, end: u64) -> io::Result<Option<Left>> {
    let link = log.join(BUFFER);
    let path = match std::fs::read_link(&link) {
        Ok(path) => path,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        // A copy of the directory that has followed the link.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            return base::file::remove(&link).map(|()| None);
        }
        Err(error) => return Err(error),
    };
    let owner = log.metadata()?;
    let found = open(&path, owner.uid()).and_then(|file| {
        let is_of_log = header(&file)?.is_some_and(|(of, _)| of == identity(&owner));
        if is_of_log { Ok(file) } else { Err(io::Error::other("it belongs to another directory")) }
    });
    let file = match found {
        Ok(file) => file,
        Err(error) => {
            // The machine was restarted, as a rule.
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "the log buffer is not used");
            }
            return base::file::remove(&link).map(|()| None);
        }
    };
    let mut mark = [0; 8];
    // One of version 0.1.0 may be shorter.
    let _ = file.read_at(&mut mark, MARK_AT)?;
    let written = u64::from_le_bytes(mark);
    if end < written {
        tracing::warn!(
            end,
            written,
            "the log is older than its buffer, as after a restore from a backup: the buffer is not used"
        );
        let _ = base::file::remove(&path);
        return base::file::remove(&link).map(|()| None);
    }
    let bytes = file.metadata()?.len();
    let mut runs = Vec::new();
    for at in [HEADER_BYTES, HEADER_BYTES + HALF_BYTES] {
        if at < bytes {
            runs.extend(read_run(&file, at, HALF_BYTES)?);
        }
    }
    runs.sort_by_key(|run| run.first);
    Ok(Some(Left { runs, path, link }))
}

/// Opens a buffer of `uid` or of this user. Everybody may put things into `/dev/shm`: what is none is an error, and nothing to wait for.
fn open(path: &Path, uid: u32) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let flags = i32::try_from(flags.bits()).map_err(io::Error::other)?;
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    let metadata = file.metadata()?;
    // A pod that gets another user writes to its volume by the rights of the group.
    if metadata.is_file() && [uid, rustix::process::geteuid().as_raw()].contains(&metadata.uid()) {
        Ok(file)
    } else {
        Err(io::Error::other("it is not a file of the log's owner"))
    }
}

/// Whose a buffer is, and where that was.
fn header(file: &File) -> io::Result<Option<(String, PathBuf)>> {
    let mut text = Vec::new();
    file.take(MARK_AT).read_to_end(&mut text)?;
    let text = String::from_utf8_lossy(&text);
    let mut lines = text.lines();
    let (magic, owner, path) = (lines.next(), lines.next(), lines.next());
    Ok(match (magic, owner, path) {
        (Some(MAGIC), Some(owner), Some(path)) => Some((owner.to_owned(), PathBuf::from(path))),
        _ => None,
    })
}

fn identity(directory: &Metadata) -> String {
    format!("{:x} {:x}", directory.dev(), directory.ino())
}

/// The records that follow one another from `at` on.
fn read_run(file: &File, at: u64, bytes_max: u64) -> io::Result<Option<Run>> {
    let (mut bytes, mut good) = (Vec::new(), 0);
    let mut span: Option<(u64, u64)> = None;
    loop {
        match Record::decode(&bytes[good..]) {
            Ok((record, length)) => {
                let opid = record.head.opid.get();
                span = match span {
                    None => Some((opid, opid)),
                    Some((first, last)) if last + 1 == opid => Some((first, opid)),
                    Some(_) => break,
                };
                good += length;
            }
            Err(wire::record::RecordError::Torn { .. }) => {
                let have = bytes.len();
                let left = usize::try_from(bytes_max).unwrap_or(usize::MAX).saturating_sub(have);
                bytes.resize(have + left.min(WINDOW_BYTES), 0);
                let read = file.read_at(&mut bytes[have..], at + have as u64)?;
                bytes.truncate(have + read);
                if read == 0 {
                    break;
                }
            }
            Err(_) => break,
        }
    }
    bytes.truncate(good);
    Ok(span.map(|(first, last)| Run { first, last, bytes }))
}

/// Removes our buffers whose directories are gone, as nobody will ever take them. Directories may be out of sight for a while, or from
/// here: only what is old goes. Nothing depends on it.
fn remove_orphans(place: &Path) {
    let Ok(entries) = std::fs::read_dir(place) else { return };
    let uid = rustix::process::geteuid().as_raw();
    for entry in entries.flatten() {
        let path = entry.path();
        if !entry.file_name().to_string_lossy().starts_with(PREFIX) {
            continue;
        }
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        let age = modified.ok().and_then(|at| SystemTime::now().duration_since(at).ok());
        if age.is_none_or(|age| age <= ORPHAN_AGE) {
            continue;
        }
        let Ok(file) = open(&path, uid) else { continue };
        let Ok(Some((owner, log))) = header(&file) else { continue };
        let is_elsewhere = log.metadata().map_or(true, |metadata| identity(&metadata) != owner);
        if is_elsewhere
            && rustix::fs::flock(file.as_fd(), FlockOperation::NonBlockingLockExclusive).is_ok()
        {
            let _ = std::fs::remove_file(&path);
        }
    }
}
