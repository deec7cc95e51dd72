//! A log directory that is locked and recovered, and not written to by any thread.
//!
//! ```text
//!   open -> Directory --start--> Appender (+ writer, syncer)
//!              ^  |                  |
//!              |  +- truncate_after, start_over, reader
//!              +--------stop---------+
//! ```
//!
//! ```text
//!   LOCK                                  held (flock) by the process that owns the directory
//!   MANIFEST                              see `manifest`
//!   00000000000000000101.binlog           segments, see `segment`
//!   checkpoint-00000000000000000090-1.rdb the images that the manifest names
//!   discarded-4.binlog                    records that a new master's history does not have
//!   RESERVE                               space for when there is none, see `space`; removed at start, and made anew
//!   BUFFER -> /dev/shm/pollux-log-...     what was promised and may not be written yet, see `buffer`
//!   *.tmp                                 unfinished; removed at start
//! ```
//!
//! Invariants
//! - Identity is compared before anything is changed.
//! - Records leave the log only after they stand, fsynced, in a `discarded-` file; see [`cut`].

mod cut;

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use base::{Epoch, OpId, Position};
use rustix::fs::FlockOperation;
use rustix::io::Errno;

use crate::appender::Appender;
use crate::buffer::{self, Buffer};
use crate::cursor::{ReadError, Reader};
use crate::disk::{Disk, Folder, RealDisk, is_full};
use crate::history::{History, HistoryError};
use crate::index::Index;
use crate::log::{Options, Shared};
use crate::manifest::{Checkpoint, Discards, MANIFEST, Manifest, ManifestError, Owner};
use crate::newest::{Active, LogFile};
use crate::progress::Health;
use crate::recover::{self, Recovered};
use crate::segment::{self, SegmentInfo};
use crate::space::RESERVE;
use crate::writer::Writer;
use crate::{ring, sync};

pub(crate) const LOCK: &str = "LOCK";

/// Why a log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{path} is in use by process {pid}")]
    Locked { path: PathBuf, pid: String },
    #[error("{path} belongs to {field} {found}, not {expected}")]
    Identity { path: PathBuf, field: &'static str, expected: String, found: String },
    #[error("{path} is not empty and has no manifest: {file} does not belong to a new log")]
    Foreign { path: PathBuf, file: String },
    #[error("{}: {error}", path.join(MANIFEST).display())]
    Manifest { path: PathBuf, error: ManifestError },
    #[error("{file} is corrupt at byte {offset}: {why}")]
    Corrupt { file: PathBuf, offset: u64, why: String },
    #[error("the log begins at OpID {oldest}, but no checkpoint reaches that far")]
    Gap { oldest: OpId },
    #[error("{count} ops could not be written ({why:?})")]
    Unwritten { count: u64, why: Health },
    #[error("{path}: {error}")]
    Path { path: PathBuf, error: io::Error },
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl OpenError {
    /// Whether what is in the directory cannot be used, and will not be by itself: nothing else was wrong, as a right or the
    /// owner is.
    pub fn is_damage(&self) -> bool {
        match self {
            OpenError::Foreign { .. }
            | OpenError::Corrupt { .. }
            | OpenError::Gap { .. }
            | OpenError::History(_)
            | OpenError::Manifest {
                error: ManifestError::Corrupt { .. } | ManifestError::Foreign(_),
                ..
            }
            | OpenError::Read(ReadError::Corrupt { .. } | ReadError::Gone { .. }) => true,
            // Sectors that cannot be read any more are the same to us as wrong ones.
            OpenError::Manifest { error: ManifestError::Io(error), .. }
            | OpenError::Path { error, .. }
            | OpenError::Read(ReadError::Io(error))
            | OpenError::Io(error) => Errno::from_io_error(error) == Some(Errno::IO),
            OpenError::Locked { .. } | OpenError::Identity { .. } | OpenError::Unwritten { .. } => {
                false
            }
        }
    }
}

/// The flock of a directory; dropping it gives the directory free.
#[derive(Debug)]
pub(crate) struct LockFile {
    _file: File,
}

impl LockFile {
    fn take(directory: &Path) -> Result<LockFile, OpenError> {
        let path = directory.join(LOCK);
        let at_path = |error| OpenError::Path { path: path.clone(), error };
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut file = options.open(&path).map_err(at_path)?;
        match rustix::fs::flock(file.as_fd(), FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(Errno::WOULDBLOCK) => {
                let mut pid = String::new();
                file.take(32).read_to_string(&mut pid).map_err(at_path)?;
                let pid = pid.trim().to_owned();
                return Err(OpenError::Locked { path: directory.to_owned(), pid });
            }
            Err(error) => return Err(at_path(error.into())),
        }
        file.set_len(0).map_err(at_path)?;
        match writeln!(file, "{}", std::process::id()) {
            // Who holds the lock is worth knowing, but no reason not to start.
            Err(error) if !is_full(&error) => return Err(at_path(error)),
            Ok(()) | Err(_) => {}
        }
        Ok(LockFile { _file: file })
    }
}

/// A torn tail that recovery cut off.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Torn {
    pub file: PathBuf,
    /// Where the log ends now.
    pub offset: u64,
    pub bytes: u64,
    pub why: String,
}

/// What a cut took out of the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Discarded {
    pub count: u64,
    /// Where the records are now; none when the log held none of them.
    pub file: Option<PathBuf>,
}

/// A locked and recovered log directory. See the module.
#[derive(Debug)]
pub struct Directory {
    pub(crate) path: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    lock: LockFile,
    pub(crate) manifest: Manifest,
    recovered: Recovered,
    fresh: bool,
}

impl Directory {
    /// Locks the directory (created if it is not there), checks whose it is, and recovers the log's end:
    /// one segment is read, whatever the size of the log.
    pub fn open(path: &Path, owner: Owner) -> Result<Directory, OpenError> {
        Directory::open_on(path, owner, Arc::new(RealDisk))
    }

    /// [`Directory::open`] through another disk than the real one, for this log's whole life.
    pub fn open_on(path: &Path, owner: Owner, disk: Arc<dyn Disk>) -> Result<Directory, OpenError> {
        let at_path = |error| OpenError::Path { path: path.to_owned(), error };
        create_directories(path, &*disk).map_err(at_path)?;
        let folder = Folder { path, disk: &*disk };
        let lock = LockFile::take(path)?;
        let loaded = Manifest::load(path)
            .map_err(|error| OpenError::Manifest { path: path.to_owned(), error })?;
        let fresh = loaded.is_none();
        let manifest = match loaded {
            Some(manifest) => {
                // A process may have died between the renaming and its sync: what recovery does by this manifest must
                // not outlive it.
                folder.sync().map_err(at_path)?;
                manifest
            }
            None => {
                refuse_foreign(path)?;
                sync_above(path, &*disk).map_err(at_path)?;
                let manifest = Manifest::new(owner);
                manifest.store(folder).map_err(at_path)?;
                manifest
            }
        };
        check_owner(path, &manifest.owner, &owner)?;
        remove_unfinished(folder)?;
        let manifest = if manifest.is_volatile { emptied(folder, &manifest)? } else { manifest };
        let mut directory = Directory::recover(path.to_owned(), disk, lock, manifest, fresh)?;
        directory.take_buffer()?;
        Ok(directory)
    }

    /// Adds what the last process had promised, and not written yet, when it died.
    fn take_buffer(&mut self) -> Result<(), OpenError> {
        let Some(left) = buffer::take(&self.path, self.recovered.end)? else { return Ok(()) };
        let folder = Folder { path: &self.path, disk: &*self.disk };
        let records = left.behind(self.recovered.end);
        let taken = self.recovered.append(folder, &mut self.manifest, &records)?;
        if taken > 0 {
            tracing::info!(ops = taken, "the log buffer had ops that were not written yet");
            self.manifest.durable = self.recovered.end;
        }
        Ok(left.remove()?)
    }

    pub(crate) fn resume(
        path: PathBuf,
        disk: Arc<dyn Disk>,
        lock: LockFile,
        manifest: Manifest,
    ) -> Result<Directory, OpenError> {
        let reserve = path.join(RESERVE);
        if reserve.exists() {
            // The next log makes its own, and the manifest may need the space. If it stays, that shows in the next line.
            let _ = disk.remove(&reserve);
        }
        manifest
            .store(Folder { path: &path, disk: &*disk })
            .map_err(|error| OpenError::Path { path: path.clone(), error })?;
        Directory::recover(path, disk, lock, manifest, false)
    }

    /// After a volatile log, whose records are nowhere: a received image can take their place.
    pub(crate) fn resume_volatile(
        path: PathBuf,
        disk: Arc<dyn Disk>,
        lock: LockFile,
        manifest: Manifest,
        recovered: Recovered,
    ) -> Directory {
        Directory { path, disk, lock, manifest, recovered, fresh: false }
    }

    /// Empties the directory of a volatile log, because the memory with its data is gone. Other directories stay.
    pub fn forget_volatile(&mut self) -> io::Result<()> {
        if self.manifest.is_volatile {
            self.manifest =
                emptied(Folder { path: &self.path, disk: &*self.disk }, &self.manifest)?;
            self.recovered = Recovered { segments: Vec::new(), end: 0, torn: None };
        }
        Ok(())
    }

    fn recover(
        path: PathBuf,
        disk: Arc<dyn Disk>,
        lock: LockFile,
        mut manifest: Manifest,
        fresh: bool,
    ) -> Result<Directory, OpenError> {
        let recovered = recover::recover(Folder { path: &path, disk: &*disk }, &mut manifest)?;
        manifest.durable = recovered.end;
        Ok(Directory { path, disk, lock, manifest, recovered, fresh })
    }

    /// Whether this directory held no log before. The caller must refuse that where it knows there
    /// was data.
    pub fn is_fresh(&self) -> bool {
        self.fresh
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The disk that it is changed through; whoever writes there goes the same way.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// Where the log ends: everything up to here is durable.
    pub fn position(&self) -> Position {
        self.manifest.history.position(self.recovered.end)
    }

    /// The newest epoch this node was ever told of.
    pub fn epoch(&self) -> Epoch {
        self.manifest.epoch.max(self.manifest.history.newest())
    }

    pub fn history(&self) -> &History {
        &self.manifest.history
    }

    /// The checkpoints on disk, oldest first.
    pub fn checkpoints(&self) -> &[Checkpoint] {
        &self.manifest.checkpoints
    }

    /// The oldest OpID on disk; `None` when there is no record.
    pub fn oldest(&self) -> Option<OpId> {
        self.recovered.segments.first().map(|segment| segment.first)
    }

    /// What [`Directory::truncate_after`] has set aside in the life of this directory.
    pub fn discards(&self) -> Discards {
        self.manifest.discards
    }

    /// The torn tail that recovery cut off, if there was one.
    pub fn torn(&self) -> Option<&Torn> {
        self.recovered.torn.as_ref()
    }

    /// Whether the data as of `opid` can be built from what is here: a checkpoint at or before it
    /// (or none at all, when the log is complete) and the log from there.
    pub fn can_rebuild(&self, opid: u64) -> bool {
        let base = self.manifest.checkpoints.iter().map(|checkpoint| checkpoint.position.opid);
        let log_from = self.oldest().map_or(self.recovered.end, |oldest| oldest.get() - 1);
        std::iter::once(0).chain(base).any(|base| base <= opid && base >= log_from)
    }

    /// Bytes of the segments that hold `from` and what follows, for showing progress.
    pub fn log_bytes_from(&self, from: OpId) -> u64 {
        let segments = &self.recovered.segments;
        let after = segments.partition_point(|segment| segment.first <= from);
        segments[after.saturating_sub(1)..].iter().map(|segment| segment.bytes).sum()
    }

    /// Reads the log from `from` up to its end.
    pub fn reader(&self, from: OpId) -> Reader {
        Reader::fixed(self.recovered.segments.clone(), from, self.recovered.end)
    }

    /// Gives all files a second name in the new directory `to`, on the same file system: what is removed here stays there.
    pub fn link_to(&self, to: &Path) -> io::Result<()> {
        self.disk.create_directory(to)?;
        for entry in std::fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_passing = name == LOCK || name.to_string_lossy().ends_with(".tmp");
            if entry.file_type()?.is_file() && !is_passing {
                std::fs::hard_link(entry.path(), to.join(name))?;
            }
        }
        self.disk.sync_directory(to)?;
        self.disk.sync_directory(&self.path)
    }

    /// Removes the `count` oldest segments, which are closed, durably.
    pub(crate) fn remove_oldest(&mut self, count: usize) -> Result<(), OpenError> {
        let folder = Folder { path: &self.path, disk: &*self.disk };
        let gone: Vec<SegmentInfo> = self.recovered.segments.drain(..count).collect();
        Ok(folder.remove_in_order(gone.iter().map(|segment| segment.path.as_path()))?)
    }

    /// Starts the writer and the syncer.
    pub fn start(self, options: Options) -> Result<Appender, OpenError> {
        let position = self.position();
        let active = self.open_active()?;
        let Directory { path, disk, lock, manifest, recovered, .. } = self;
        let end = recovered.end;
        let segments = recovered.segments;
        let written = (segments, active);
        let shared = Arc::new(Shared::new(path, disk, options, manifest, written, end));
        let next = OpId::new(end + 1).expect("one more than something is not zero");
        shared.change_medium(next)?;
        // Before the first write: it may be one that there is no room for.
        shared.look_at_space();
        let buffer = create_buffer(&shared);
        if let Some(mark) = buffer.as_ref().and_then(|buffer| buffer.mark().ok()) {
            mark.set(end);
            shared.buffer_mark.set(mark).expect("the log has just begun");
        }
        let writer = Writer::new(Arc::clone(&shared), next);
        let (for_sync, for_space) = (Arc::clone(&shared), Arc::clone(&shared));
        let threads = vec![
            thread::Builder::new().name("log-writer".to_owned()).spawn(move || writer.run())?,
            thread::Builder::new().name("log-syncer".to_owned()).spawn(move || {
                sync::run(&for_sync);
            })?,
            thread::Builder::new().name("log-space".to_owned()).spawn(move || {
                for_space.watch_space();
            })?,
        ];
        Ok(Appender::new(shared, threads, lock, buffer, position))
    }

    /// The newest segment, when it is not closed, for writing on.
    fn open_active(&self) -> io::Result<Option<Active>> {
        let Some(newest) = self.recovered.segments.last().filter(|s| s.last.is_none()) else {
            return Ok(None);
        };
        let file = OpenOptions::new().read(true).write(true).open(&newest.path)?;
        // The next write tells with a mark how much recovery made durable.
        Ok(Some(Active { file: Arc::new(LogFile::new(file)), bytes: newest.bytes, marked: 0 }))
    }
}

/// Removes the data of a volatile log, and returns its new manifest. The epoch stays, so that old orders stay stale.
fn emptied(folder: Folder<'_>, manifest: &Manifest) -> io::Result<Manifest> {
    buffer::take(folder.path, u64::MAX)?.map_or(Ok(()), buffer::Left::remove)?;
    ring::remove_data(folder)?;
    let empty = Manifest {
        generation: manifest.generation + 1,
        epoch: manifest.epoch.max(manifest.history.newest()),
        discards: manifest.discards,
        ..Manifest::new(manifest.owner)
    };
    empty.store(folder).map(|()| empty)
}

/// A log does without one, if it must.
fn create_buffer(shared: &Shared) -> Option<Buffer> {
    let place = shared.options.buffer.as_ref()?;
    Buffer::create(place, &shared.path)
        .inspect_err(|error| {
            let place = place.display();
            tracing::warn!(%place, %error, "no log buffer: replies wait until the log is written");
        })
        .ok()
}

fn check_owner(path: &Path, found: &Owner, expected: &Owner) -> Result<(), OpenError> {
    let facts = [
        ("cluster", expected.cluster.to_string(), found.cluster.to_string()),
        ("shard", expected.shard.to_string(), found.shard.to_string()),
        ("node", expected.node.to_string(), found.node.to_string()),
        ("incarnation", expected.incarnation.to_string(), found.incarnation.to_string()),
    ];
    for (field, expected, found) in facts {
        if expected != found {
            return Err(OpenError::Identity { path: path.to_owned(), field, expected, found });
        }
    }
    Ok(())
}

/// A directory without a manifest may hold nothing but what an interrupted first start leaves.
fn refuse_foreign(path: &Path) -> Result<(), OpenError> {
    for entry in std::fs::read_dir(path)? {
        let file = entry?.file_name().to_string_lossy().into_owned();
        let is_expected = [LOCK, RESERVE].contains(&file.as_str())
            || base::file::is_of_file_system(file.as_ref());
        if !is_expected && !file.ends_with(".tmp") {
            return Err(OpenError::Foreign { path: path.to_owned(), file });
        }
    }
    Ok(())
}

/// Creates the directory and those above it, as far as they are not there.
fn create_directories(path: &Path, disk: &dyn Disk) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(above) = path.parent().filter(|above| !above.as_os_str().is_empty()) {
        create_directories(above, disk)?;
    }
    disk.create_directory(path)
}

/// Makes the name of a new log's directory durable, and the names of those above it: they may be as new, and a start
/// that died may have created them.
fn sync_above(path: &Path, disk: &dyn Disk) -> io::Result<()> {
    for above in path.canonicalize()?.ancestors().skip(1) {
        match disk.sync_directory(above) {
            // One that we may not look into was not created for us.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            synced => synced?,
        }
    }
    Ok(())
}

fn remove_unfinished(folder: Folder<'_>) -> io::Result<()> {
    for entry in std::fs::read_dir(folder.path)? {
        let entry = entry?;
        let name = entry.file_name();
        let is_unfinished = name == RESERVE || name.to_string_lossy().ends_with(".tmp");
        // No directory in here is ours.
        if is_unfinished && !entry.file_type()?.is_dir() {
            // The thread of an abandoned snapshot may still run, and may remove the file first.
            folder.remove(&entry.path())?;
        }
    }
    Ok(())
}

/// Whether a file in a log directory holds records that were set aside, by its name.
pub(crate) fn is_discarded(name: &str) -> bool {
    name.starts_with("discarded-") && name.ends_with(".binlog")
}

/// All segments in a directory by their names, oldest first.
pub(crate) fn list_segments(path: &Path) -> io::Result<Vec<SegmentInfo>> {
    let mut segments = Vec::new();
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        if let Some(first) = segment::parse_file_name(&entry.file_name().to_string_lossy()) {
            let bytes = entry.metadata()?.len();
            let (path, index) = (entry.path(), Index::default());
            segments.push(SegmentInfo { first, last: None, bytes, path, index });
        }
    }
    segments.sort_by_key(|segment| segment.first);
    Ok(segments)
}
