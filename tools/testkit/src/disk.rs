//! A disk that keeps a trace of what was asked of it, and says what a crash may leave.
//!
//! ```text
//!   code under test --> RecordingDisk --> real files in a scratch directory
//!                           '--> Trace: create, write, sync, rename, ... each with what was promised before it
//!
//!   Trace, up to a step --crash--> State     what was synced, and any part of what was not
//!                       --kill---> Trace     everything that was called: the process died, the machine did not
//! ```
//!
//! What a crash may leave is as little as POSIX promises (after ALICE; Pillai and others, OSDI 2014):
//! - the bytes of a file as of its last sync; of each write behind it any subset of its sectors of 512 bytes;
//! - the size of a file apart from its bytes: what it grew by may read as zeros;
//! - the names of a directory as of its last sync; of each creation, renaming and removal behind it any subset.
//!
//! Invariants
//! - A step stands in the trace when its call has returned, and calls do not overlap: a trace is one order of events.
//! - What was promised ([`Step::promised`]) was read before the step, so it is no more than what stands before it kept.

mod state;

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use binlog::{Disk, RealDisk};

pub use state::State;

/// A file of a trace, whatever its names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FileId(usize);

/// One call. Paths are relative to the root of the disk.
#[derive(Clone, Debug)]
pub enum Op {
    Create { path: PathBuf, file: FileId },
    CreateDirectory { path: PathBuf },
    Write { file: FileId, at: u64, bytes: Vec<u8> },
    Cut { file: FileId, bytes: u64 },
    Sync { file: FileId },
    Rename { from: PathBuf, to: PathBuf, file: FileId },
    Remove { path: PathBuf },
    SyncDirectory { path: PathBuf },
}

impl std::fmt::Display for Op {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Op::Create { path, file } => write!(f, "create {} as file {}", path.display(), file.0),
            Op::CreateDirectory { path } => write!(f, "create directory {}", path.display()),
            Op::Write { file, at, bytes } => {
                write!(f, "write {} bytes at {at} of file {}", bytes.len(), file.0)
            }
            Op::Cut { file, bytes } => write!(f, "cut file {} after {bytes} bytes", file.0),
            Op::Sync { file } => write!(f, "sync file {}", file.0),
            Op::Rename { from, to, file } => {
                write!(f, "rename {} to {} (file {})", from.display(), to.display(), file.0)
            }
            Op::Remove { path } => write!(f, "remove {}", path.display()),
            Op::SyncDirectory { path } => write!(f, "sync directory {:?}", path.display()),
        }
    }
}

/// A call, and what the code under test had promised to its callers before.
#[derive(Clone, Debug)]
pub struct Step {
    pub op: Op,
    /// By the probe of [`RecordingDisk::watch`]; zero when there was none.
    pub promised: u64,
}

/// All calls since the disk was empty, in order.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    steps: Vec<Step>,
    files: usize,
}

impl Trace {
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    fn push(&mut self, op: Op) {
        self.steps.push(Step { op, promised: 0 });
    }

    fn new_file(&mut self) -> FileId {
        self.files += 1;
        FileId(self.files - 1)
    }
}

type Probe = Box<dyn Fn() -> u64 + Send>;

struct Recording {
    trace: Trace,
    /// Files by inode. They stay open, so that no inode comes twice.
    files: HashMap<u64, (FileId, File)>,
    names: BTreeMap<PathBuf, FileId>,
    probe: Option<Probe>,
}

/// See the module.
pub struct RecordingDisk {
    root: PathBuf,
    recording: Mutex<Recording>,
}

impl std::fmt::Debug for RecordingDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordingDisk").field("root", &self.root).finish_non_exhaustive()
    }
}

impl RecordingDisk {
    /// A disk in the empty directory `root` on which everything in `trace` has happened; the trace goes on.
    pub fn resume(root: &Path, trace: Trace) -> io::Result<RecordingDisk> {
        let (state, names) = state::everything(&trace);
        state.write_to(root)?;
        let mut files = HashMap::new();
        for (path, id) in &names {
            let file = File::open(root.join(path))?;
            files.insert(file.metadata()?.ino(), (*id, file));
        }
        let recording = Recording { trace, files, names, probe: None };
        Ok(RecordingDisk { root: root.to_owned(), recording: Mutex::new(recording) })
    }

    /// What the code under test promises, asked before each step; `None` takes the probe away.
    pub fn watch(&self, probe: Option<Probe>) {
        // Dropped behind the lock: it may own what owns this disk.
        let _old = std::mem::replace(&mut self.lock().probe, probe);
    }

    /// Steps so far.
    pub fn steps(&self) -> usize {
        self.lock().trace.steps.len()
    }

    pub fn trace(&self) -> Trace {
        self.lock().trace.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Recording> {
        self.recording.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn relative(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.root).expect("only what lies on this disk is changed").to_owned()
    }

    /// Does the call and notes it, with no other call in between.
    fn step<T>(
        &self,
        call: impl FnOnce() -> io::Result<T>,
        op: impl FnOnce(&mut Recording, &T) -> Op,
    ) -> io::Result<T> {
        let mut recording = self.lock();
        let promised = recording.probe.as_ref().map_or(0, |probe| probe());
        let done = call()?;
        let op = op(&mut recording, &done);
        recording.trace.steps.push(Step { op, promised });
        Ok(done)
    }
}

impl Recording {
    fn id(&self, file: &File) -> FileId {
        let inode = file.metadata().expect("an open file has metadata").ino();
        self.files.get(&inode).expect("only files of this disk are written").0
    }
}

impl Disk for RecordingDisk {
    fn create(&self, path: &Path) -> io::Result<File> {
        self.step(
            || RealDisk.create(path),
            |recording, created| {
                let file = recording.trace.new_file();
                let inode = created.metadata().expect("an open file has metadata").ino();
                let held = created.try_clone().expect("there are descriptors left");
                recording.files.insert(inode, (file, held));
                let path = self.relative(path);
                recording.names.insert(path.clone(), file);
                Op::Create { path, file }
            },
        )
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.step(
            || RealDisk.create_directory(path),
            |_, ()| Op::CreateDirectory { path: self.relative(path) },
        )
    }

    fn write(&self, file: &File, parts: &[&[u8]], at: u64) -> io::Result<()> {
        self.step(
            || RealDisk.write(file, parts, at),
            |recording, ()| Op::Write { file: recording.id(file), at, bytes: parts.concat() },
        )
    }

    fn cut(&self, file: &File, bytes: u64) -> io::Result<()> {
        self.step(
            || RealDisk.cut(file, bytes),
            |recording, ()| Op::Cut { file: recording.id(file), bytes },
        )
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        self.step(|| Ok(()), |recording, ()| Op::Sync { file: recording.id(file) })
    }

    /// Space is not what this disk is short of.
    fn reserve(&self, _: &File, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.step(
            || RealDisk.rename(from, to),
            |recording, ()| {
                let (from, to) = (self.relative(from), self.relative(to));
                let file = recording.names.remove(&from).expect("the file was created on here");
                recording.names.insert(to.clone(), file);
                Op::Rename { from, to, file }
            },
        )
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.step(
            || RealDisk.remove(path),
            |recording, ()| {
                let path = self.relative(path);
                recording.names.remove(&path);
                Op::Remove { path }
            },
        )
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        if !path.starts_with(&self.root) {
            return Ok(());
        }
        self.step(|| Ok(()), |_, ()| Op::SyncDirectory { path: self.relative(path) })
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        RealDisk.free_bytes(path)
    }
}
