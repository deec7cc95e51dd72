//! The snapshot writer: a thread that writes pieces to one durable file.
//!
//! ```text
//!   offer(piece) --bounded channel--> Weaver --> write --every 32 MiB--> fdatasync
//!   finish() -------------------------> end, fsync -> rename -> fsync directory -> outcome()
//!   drop before outcome() ------------> the thread stops at the next write, and removes its file
//! ```
//!
//! Without a disk, the thread writes to a [stream](FileWriter::stream) instead.
//!
//! The spill file of the [`Weaver`] has no name, so it disappears with the thread.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;

use base::disk::{Disk, create_anew};
use crossbeam_channel::{Receiver, Sender, TryRecvError, TrySendError, bounded};
use store::Graveyard;

use super::piece::Piece;
use super::snapshot::Drain;
use super::weave::{Spill, Weaver};

/// How many pieces may wait for the disk, and how many bytes. A single piece may be larger.
const PIECES_COUNT_MAX: usize = 256;
const PIECES_BYTES_MAX: usize = 4 << 20;
/// Bytes written between two syncs, so that the last one is short and the page cache stays small.
pub const UNSYNCED_BYTES_MAX: u64 = 32 << 20;

/// Distinguishes the temporary files of one process: an abandoned writer may still be removing its own.
static NEXT_FILE: AtomicU64 = AtomicU64::new(0);

/// Why a file was not written.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot write {path}, or what is spilled beside it: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot pass the snapshot on: {0}")]
    Stream(#[source] io::Error),
    #[error("cannot start the snapshot writer: {0}")]
    Thread(#[source] io::Error),
    #[error("the snapshot writer died")]
    Died,
}

/// Takes an image while it is being made. A stream that is dropped before its finish has no complete image.
pub trait Stream: Write + Send + 'static {
    /// Creates a file without a name for the parts of large values that come out of order.
    fn spill(&self) -> io::Result<File>;

    fn finish(self) -> io::Result<()>;
}

enum Message {
    Piece(Piece),
    Finish,
}

/// The handle of the thread that writes.
#[derive(Debug)]
pub struct FileWriter {
    sender: Sender<Message>,
    outcome: Receiver<Result<u64, FileError>>,
    queue: Arc<Queue>,
    graveyard: Graveyard,
}

/// State that the handle and the thread share.
#[derive(Debug, Default)]
struct Queue {
    /// Size of the pieces that wait.
    bytes: AtomicUsize,
    /// The handle was dropped: the file is not wanted any more.
    is_given_up: AtomicBool,
    /// The outcome was read, so the file stays.
    is_known: AtomicBool,
}

/// Stops the thread at its next write.
impl Drop for FileWriter {
    fn drop(&mut self) {
        self.queue.is_given_up.store(true, Ordering::Relaxed);
    }
}

impl FileWriter {
    /// Starts a thread that writes a temporary file and renames it to `path`. `is_compressing`: strings above 20 bytes are
    /// compressed with LZF (`rdbcompression`).
    /// Pieces that can no longer be written go to `graveyard`.
    /// The thread calls `on_start` first, which may lower its priority.
    pub fn create(
        path: &Path,
        disk: Arc<dyn Disk>,
        is_compressing: bool,
        graveyard: &Graveyard,
        on_start: fn(),
    ) -> Result<FileWriter, FileError> {
        let number = NEXT_FILE.fetch_add(1, Ordering::Relaxed);
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(format!(".{}-{number}.tmp", std::process::id()));
        let (path, temporary) = (path.to_owned(), temporary.into());
        FileWriter::start(graveyard, on_start, move |messages, queue, report| {
            let target = Target { path, temporary, disk, queue };
            let result = target.write(&messages, is_compressing);
            store::memory::settle();
            let Some(result) = result else { return };
            let is_there = result.is_ok();
            let _ = report.send(result);
            // Wait until the handle is dropped. If the outcome was not read by then, the file goes.
            while messages.recv().is_ok() {}
            if is_there && !target.queue.is_known.load(Ordering::Relaxed) {
                let _ = target.disk.remove(&target.path);
            }
        })
    }

    /// As [`FileWriter::create`], but the thread writes to `out`, which may block.
    pub fn stream(
        out: impl Stream,
        is_compressing: bool,
        graveyard: &Graveyard,
        on_start: fn(),
    ) -> Result<FileWriter, FileError> {
        FileWriter::start(graveyard, on_start, move |messages, queue, report| {
            let weaver = Weaver::new(out, is_compressing, Stream::spill);
            let written = weaver.and_then(|weaver| weave(weaver, &messages, &queue));
            let end = |(out, bytes)| Stream::finish(out).map(|()| bytes);
            store::memory::settle();
            if let Some(result) = written.transpose() {
                let _ = report.send(result.and_then(end).map_err(FileError::Stream));
            }
        })
    }

    fn start(
        graveyard: &Graveyard,
        on_start: fn(),
        write: impl FnOnce(Receiver<Message>, Arc<Queue>, Sender<Result<u64, FileError>>)
        + Send
        + 'static,
    ) -> Result<FileWriter, FileError> {
        let (sender, messages) = bounded(PIECES_COUNT_MAX);
        let (report, outcome) = bounded(1);
        let queue = Arc::new(Queue::default());
        let shared = Arc::clone(&queue);
        let run = move || {
            on_start();
            write(messages, shared, report);
        };
        thread::Builder::new().name("snapshot".to_owned()).spawn(run).map_err(FileError::Thread)?;
        Ok(FileWriter { sender, outcome, queue, graveyard: graveyard.clone() })
    }

    /// Waits until the thread has ended and removed its files.
    #[cfg(test)]
    pub(super) fn ended(&self) -> impl FnOnce() + use<> {
        let outcome = self.outcome.clone();
        move || while outcome.recv().is_ok() {}
    }

    /// The length of the durable file in bytes, or why it was not written; `None` while the thread works.
    pub fn outcome(&self) -> Option<Result<u64, FileError>> {
        match self.outcome.try_recv() {
            Ok(result) => {
                self.queue.is_known.store(true, Ordering::Relaxed);
                Some(result)
            }
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err(FileError::Died)),
        }
    }
}

/// After a failed write, pieces are dropped; [`FileWriter::outcome`] returns the error.
impl Drain for FileWriter {
    fn offer(&self, piece: Piece) -> Result<(), Piece> {
        let bytes = piece.bytes();
        let waiting = self.queue.bytes.load(Ordering::Relaxed);
        if waiting > 0 && waiting + bytes > PIECES_BYTES_MAX {
            return Err(piece);
        }
        self.queue.bytes.fetch_add(bytes, Ordering::Relaxed);
        match self.sender.try_send(Message::Piece(piece)) {
            Ok(()) => Ok(()),
            Err(TrySendError::Disconnected(message)) => {
                if let Message::Piece(piece) = message {
                    let effort = piece.free_effort();
                    self.graveyard.discard(piece, effort);
                }
                Ok(())
            }
            Err(TrySendError::Full(message)) => {
                self.queue.bytes.fetch_sub(bytes, Ordering::Relaxed);
                match message {
                    Message::Piece(piece) => Err(piece),
                    Message::Finish => unreachable!("the message comes back as it was sent"),
                }
            }
        }
    }

    fn finish(&self) -> bool {
        !matches!(self.sender.try_send(Message::Finish), Err(TrySendError::Full(_)))
    }
}

struct Target {
    path: PathBuf,
    temporary: PathBuf,
    disk: Arc<dyn Disk>,
    queue: Arc<Queue>,
}

impl Target {
    /// `None`: the handle was dropped.
    fn write(
        &self,
        messages: &Receiver<Message>,
        is_compressing: bool,
    ) -> Option<Result<u64, FileError>> {
        let result =
            self.write_temporary(messages, is_compressing).and_then(|written| match written {
                Some(bytes) => self.publish().map(|()| Some(bytes)),
                None => Ok(None),
            });
        if self.is_given_up() {
            if matches!(result, Ok(Some(_))) {
                // It was renamed while the handle was dropped.
                let _ = self.disk.remove(&self.path);
            }
            let _ = self.disk.remove(&self.temporary);
            return None;
        }
        if !matches!(result, Ok(Some(_))) {
            // It may not exist, or the disk is gone: leftovers are removed at the next boot.
            let _ = self.disk.remove(&self.temporary);
        }
        let path = &self.temporary;
        result.map_err(|source| FileError::Io { path: path.clone(), source }).transpose()
    }

    fn write_temporary(
        &self,
        messages: &Receiver<Message>,
        is_compressing: bool,
    ) -> io::Result<Option<u64>> {
        let mut spill = self.temporary.as_os_str().to_owned();
        spill.push(".spill.tmp");
        let out = OutFile::create(&self.temporary, &self.disk, &self.queue)?;
        let out = SyncedFile { out, spill: spill.into(), unsynced: 0 };
        let weaver = Weaver::new(out, is_compressing, SyncedFile::spill)?;
        let Some((out, written)) = weave(weaver, messages, &self.queue)? else { return Ok(None) };
        out.out.sync()?;
        Ok(Some(written))
    }

    fn is_given_up(&self) -> bool {
        self.queue.is_given_up.load(Ordering::Relaxed)
    }

    fn publish(&self) -> io::Result<()> {
        self.disk.rename(&self.temporary, &self.path)?;
        self.disk.sync_directory(directory_of(&self.path))
    }
}

/// Writes all pieces. Returns the output and its length; `None`: the handle was dropped.
fn weave<O: Write, S: Spill>(
    mut weaver: Weaver<O, S>,
    messages: &Receiver<Message>,
    queue: &Queue,
) -> io::Result<Option<(O, u64)>> {
    loop {
        match messages.recv() {
            Ok(Message::Piece(piece)) => {
                let bytes = piece.bytes();
                weaver.take(piece)?;
                queue.bytes.fetch_sub(bytes, Ordering::Relaxed);
            }
            Ok(Message::Finish) => return weaver.finish().map(Some),
            Err(_) => return Ok(None),
        }
    }
}

fn directory_of(path: &Path) -> &Path {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    directory.unwrap_or(Path::new("."))
}

/// A file that is written from front to end. Writes fail once the handle was dropped.
struct OutFile {
    file: File,
    disk: Arc<dyn Disk>,
    queue: Arc<Queue>,
    /// Where the next byte is read or written.
    at: u64,
}

impl OutFile {
    /// The name contains the process id. A file of this name was left by a dead process with the same id: in a container ids
    /// repeat with each start.
    fn create(path: &Path, disk: &Arc<dyn Disk>, queue: &Arc<Queue>) -> io::Result<OutFile> {
        let (file, at) = (create_anew(&**disk, path)?, 0);
        Ok(OutFile { file, disk: Arc::clone(disk), queue: Arc::clone(queue), at })
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.sync(&self.file)
    }
}

impl Write for OutFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.queue.is_given_up.load(Ordering::Relaxed) {
            return Err(io::Error::other("the snapshot was given up"));
        }
        self.disk.write(&self.file, &[bytes], self.at)?;
        self.at += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for OutFile {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(bytes, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

impl Seek for OutFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let (from, by) = match to {
            SeekFrom::Start(at) => (at, 0),
            SeekFrom::Current(by) => (self.at, by),
            SeekFrom::End(by) => (self.file.metadata()?.len(), by),
        };
        self.at = from.checked_add_signed(by).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

/// A file that is synced after every [`UNSYNCED_BYTES_MAX`] bytes.
struct SyncedFile {
    out: OutFile,
    /// The path at which the spill file is created.
    spill: PathBuf,
    /// Bytes since the latest sync.
    unsynced: u64,
}

impl SyncedFile {
    /// Creates the spill file and removes its name.
    fn spill(&self) -> io::Result<OutFile> {
        let OutFile { disk, queue, .. } = &self.out;
        let spill = OutFile::create(&self.spill, disk, queue)?;
        disk.remove(&self.spill)?;
        Ok(spill)
    }
}

impl Write for SyncedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.unsynced += written as u64;
        if self.unsynced >= UNSYNCED_BYTES_MAX {
            self.out.sync()?;
            self.unsynced = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use binlog::RealDisk;
    use store::SnapshotMemory;
    use testkit::wait::until;
    use wire::rdb::save::Writer;

    use super::*;
    use crate::piece::{Content, PiecePlace};

    fn piece(bytes: &[u8]) -> Piece {
        let mut records = Writer::for_records(false);
        records.raw(bytes);
        let content = Content::Records(records.take_records());
        Piece::new(PiecePlace::Trunk, content, 0, &SnapshotMemory::default())
    }

    /// The outcome; blocks on the channel itself, as the tests have nothing else to do.
    fn wait(writer: &FileWriter) -> Result<u64, FileError> {
        writer.outcome.recv().unwrap_or(Err(FileError::Died))
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn a_finished_file_has_its_name_and_nothing_else_is_left() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("dump.rdb");
        fs::write(&path, b"old").unwrap();
        let writer =
            FileWriter::create(&path, Arc::new(RealDisk), false, &Graveyard::immediate(), || {})
                .unwrap();
        writer.offer(piece(b"new ")).unwrap();
        writer.offer(piece(b"content")).unwrap();
        assert!(writer.finish());
        assert_eq!(wait(&writer).unwrap(), 29);
        let content = fs::read(&path).unwrap();
        assert!(content.starts_with(b"REDIS0010new content\xff"), "{}", content.escape_ascii());
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(names(directory.path()), ["dump.rdb"]);
    }

    #[test]
    fn what_a_dead_process_of_the_same_number_has_left_is_not_in_the_way() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("import.tmp");
        let next = NEXT_FILE.load(Ordering::Relaxed);
        // Other tests of this process may take a number meanwhile.
        for number in next..next + 100 {
            let left = format!("import.tmp.{}-{number}.tmp", std::process::id());
            fs::write(directory.path().join(&left), b"half").unwrap();
            fs::write(directory.path().join(left + ".spill.tmp"), b"more").unwrap();
        }
        let writer =
            FileWriter::create(&path, Arc::new(RealDisk), false, &Graveyard::immediate(), || {})
                .unwrap();
        writer.offer(piece(b"whole")).unwrap();
        assert!(writer.finish());
        wait(&writer).unwrap();
        assert!(fs::read(&path).unwrap().starts_with(b"REDIS0010whole\xff"));
    }

    #[test]
    fn an_abandoned_file_leaves_the_old_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("dump.rdb");
        fs::write(&path, b"old").unwrap();
        let writer =
            FileWriter::create(&path, Arc::new(RealDisk), false, &Graveyard::immediate(), || {})
                .unwrap();
        writer.offer(piece(b"new")).unwrap();
        let outcome = writer.outcome.clone();
        drop(writer);
        // The thread reports nothing and hangs up when it has cleaned up.
        assert!(outcome.recv().is_err());
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(names(directory.path()), ["dump.rdb"]);
    }

    #[test]
    fn a_failure_is_told_and_later_pieces_are_swallowed() {
        let writer = FileWriter::create(
            Path::new("/proc/no such directory/dump.rdb"),
            Arc::new(RealDisk),
            false,
            &Graveyard::immediate(),
            || {},
        )
        .unwrap();
        assert!(matches!(wait(&writer), Err(FileError::Io { .. })));
        for _ in 0..2 * PIECES_COUNT_MAX {
            // A piece is refused only while the queue is full, and the writer drains it.
            until("room in the queue", || writer.offer(piece(&[0; 10])).is_ok());
        }
        until("room in the queue", || writer.finish());
    }
}
