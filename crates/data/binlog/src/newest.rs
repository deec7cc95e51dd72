//! The newest segment, and what becomes of a file that is not trusted any more.
//!
//! ```text
//!   write, fsync --error--> distrusted --mend--> <first op>.tmp: every record checked --fsync, rename--> in its place
//!                                ^                     | error
//!                                '---- a pause --------'
//! ```
//!
//! After a failed fsync the kernel may have dropped the very pages, and the next fsync of that file says that all is well.
//! So there is no next one: what the file holds is copied into a fresh file, each record by its checksum, and what cannot be read
//! there any more comes from memory.
//!
//! Invariants
//! - Whoever asks for an fsync of a distrusted file hears an error, whatever the kernel would say.
//! - Only who holds the lock of [`Newest`] writes the segment, closes it, or replaces its file.
//! - Nothing becomes durable by a copy before that copy is in place, durably.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base::OpId;

use crate::cursor::from_batch;
use crate::disk::{Disk, create_anew};
use crate::log::Shared;
use crate::progress::Barrier;
use crate::segment::{Item, Scan};
use crate::tail::TailRead;

/// Bytes copied at once.
const COPY_BYTES: usize = 1 << 20;

/// A file of the log that is written to.
#[derive(Debug)]
pub(crate) struct LogFile {
    pub(crate) file: Arc<File>,
    is_distrusted: AtomicBool,
    /// Held during an fsync: the kernel tells of a lost page once, to whoever asks first.
    syncing: Mutex<()>,
}

impl LogFile {
    pub(crate) fn new(file: File) -> LogFile {
        let (is_distrusted, syncing) = (AtomicBool::new(false), Mutex::new(()));
        LogFile { file: Arc::new(file), is_distrusted, syncing }
    }

    pub(crate) fn distrust(&self) {
        self.is_distrusted.store(true, Ordering::Release);
    }

    pub(crate) fn is_distrusted(&self) -> bool {
        self.is_distrusted.load(Ordering::Acquire)
    }

    pub(crate) fn sync(&self, disk: &dyn Disk) -> io::Result<()> {
        let _turn = self.syncing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_distrusted() {
            return Err(io::Error::other("an fsync or write of the newest segment has failed"));
        }
        disk.sync(&self.file).inspect_err(|_| self.distrust())
    }
}

/// The segment that is written to.
#[derive(Debug)]
pub(crate) struct Active {
    pub(crate) file: Arc<LogFile>,
    /// Offset where the next write goes.
    pub(crate) bytes: u64,
    /// Durable OpID of the newest mark in it.
    pub(crate) marked: u64,
}

/// Where the log is written.
#[derive(Debug, Default)]
pub(crate) struct Newest {
    pub(crate) active: Option<Active>,
    /// A write has failed half way, and will be made again at the same place: readers may have seen its bytes.
    pub(crate) is_half_written: bool,
    /// A segment was closed, and the manifest does not vouch for it yet.
    pub(crate) owes_manifest: bool,
}

impl Newest {
    pub(crate) fn is_distrusted(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.file.is_distrusted())
    }
}

impl Shared {
    /// Fsyncs `file`; if that cannot be trusted, makes durable what was written by way of a copy.
    pub(crate) fn sync_or_mend(&self, file: &LogFile) -> io::Result<()> {
        if !file.is_distrusted() {
            return file.sync(&*self.disk);
        }
        let mut newest = self.newest();
        // If it is another file by now, somebody else has mended this one, or closed it, which takes an fsync as well.
        if newest.is_distrusted() { self.mend(&mut newest) } else { Ok(()) }
    }

    /// Replaces the file of the newest segment by a copy. Everything written is durable then.
    pub(crate) fn mend(&self, newest: &mut Newest) -> io::Result<()> {
        let Some(active) = &mut newest.active else { return Ok(()) };
        let (path, first) = {
            let segments = self.segments();
            let newest = segments.last().expect("the active segment is in the list");
            (newest.path.clone(), newest.first)
        };
        let copy = path.with_extension("tmp");
        let written = self.progress.reached(Barrier::Written);
        let made = self.copy_segment(&active.file.file, first, written, &copy);
        let placed = made.and_then(|made| {
            self.disk.rename(&copy, &path)?;
            Ok(made)
        });
        let (file, sound, bytes) = placed.inspect_err(|_| {
            // What is told is why there is no copy; one that stays is replaced by the next attempt.
            let _ = self.disk.remove(&copy);
        })?;
        self.folder().sync()?;
        let fresh = Active { file: Arc::new(LogFile::new(file)), bytes, marked: 0 };
        let old = std::mem::replace(active, fresh);
        {
            let mut segments = self.segments();
            let newest = segments.last_mut().expect("looked at above");
            newest.bytes = bytes;
            // Behind it the copy has no marks, and so other offsets.
            newest.index.truncate(sound);
        }
        self.progress.advance(Barrier::Durable, written);
        self.sync.forget(&old.file);
        tracing::warn!(
            file = %path.display(),
            durable = written,
            "the newest segment was copied into a fresh file, and is trusted again"
        );
        Ok(())
    }

    /// Copies the records `first` to `written` from `from`, durably; returns the copy, how much of it stands where
    /// it stood before, and its length (bytes).
    fn copy_segment(
        &self,
        from: &Arc<File>,
        first: OpId,
        written: u64,
        path: &Path,
    ) -> io::Result<(File, u64, u64)> {
        let (sound, mut next) = find_sound(from, first, written)?;
        let lost = |next: OpId| {
            io::Error::other(format!(
                "op {next} can be read neither from its segment nor from memory"
            ))
        };
        let is_in_memory =
            |next: OpId| matches!(self.tail.read(next, Duration::ZERO), TailRead::Batch(_));
        if next.get() <= written && !is_in_memory(next) {
            return Err(lost(next));
        }
        let disk = &*self.disk;
        let out = create_anew(disk, path)?;
        let mut chunk = vec![0; COPY_BYTES];
        let mut at = 0;
        while at < sound {
            let left = usize::try_from(sound - at).unwrap_or(usize::MAX);
            let chunk = &mut chunk[..left.min(COPY_BYTES)];
            from.read_exact_at(chunk, at)?;
            disk.write(&out, &[chunk], at)?;
            at += chunk.len() as u64;
        }
        while next.get() <= written {
            let TailRead::Batch(batch) = self.tail.read(next, Duration::ZERO) else {
                return Err(lost(next));
            };
            let records = from_batch(batch, next);
            disk.write(&out, &[records.bytes()], at)?;
            at += records.bytes().len() as u64;
            next = records.last().next();
        }
        disk.sync(&out)?;
        Ok((out, sound, at))
    }
}

/// How far (bytes) a segment can be read, but not beyond the record `written`, and the op that comes next.
fn find_sound(file: &Arc<File>, first: OpId, written: u64) -> io::Result<(u64, OpId)> {
    let (_, mut scan) = Scan::open(Arc::clone(file)).map_err(io::Error::other)?;
    let (mut sound, mut next) = (scan.offset(), first);
    while next.get() <= written {
        match scan.next() {
            Ok(Item::Record(record, _)) if record.head.opid == next => next = next.next(),
            Ok(Item::Mark) => continue,
            // Whatever it is: what follows must be found in memory.
            Ok(_) | Err(_) => break,
        }
        sound = scan.offset();
    }
    Ok((sound, next))
}
