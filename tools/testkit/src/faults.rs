//! A disk that falls ill at the nth call of a kind, and is well again some calls later.
//!
//! ```text
//!   code under test --> FaultyDisk --> the real disk
//!                         | the call that the plan names: ill from here on
//!                         | calls that the illness touches fail, so many of them
//!                         ' healed, for good
//! ```
//!
//! It does what disks do at their worst: half of a write that fails has arrived, and what was not synced when an fsync
//! fails is gone from the file, though the next fsync succeeds.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use binlog::{Disk, RealDisk};
use rustix::io::Errno;

/// A kind of call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Call {
    Create,
    Write,
    Cut,
    Sync,
    Reserve,
    Rename,
    Remove,
    SyncDirectory,
}

impl Call {
    pub const ALL: [Call; 8] = [
        Call::Create,
        Call::Write,
        Call::Cut,
        Call::Sync,
        Call::Reserve,
        Call::Rename,
        Call::Remove,
        Call::SyncDirectory,
    ];
}

/// What is wrong.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Illness {
    /// ENOSPC.
    Full,
    /// EDQUOT: the free space that the file system tells of is not for us.
    Quota,
    /// EIO.
    Broken,
    /// EROFS.
    ReadOnly,
}

impl Illness {
    pub const ALL: [Illness; 4] =
        [Illness::Full, Illness::Quota, Illness::Broken, Illness::ReadOnly];

    fn error(self) -> io::Error {
        let errno = match self {
            Illness::Full => Errno::NOSPC,
            Illness::Quota => Errno::DQUOT,
            Illness::Broken => Errno::IO,
            Illness::ReadOnly => Errno::ROFS,
        };
        errno.into()
    }

    /// Whether it makes calls of this kind fail, besides the one that it begins with.
    fn touches(self, call: Call) -> bool {
        match self {
            Illness::Full | Illness::Quota => {
                matches!(call, Call::Create | Call::Write | Call::Reserve)
            }
            Illness::Broken => matches!(call, Call::Write | Call::Sync | Call::SyncDirectory),
            Illness::ReadOnly => true,
        }
    }
}

/// When the disk falls ill, and for how long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Plan {
    pub call: Call,
    /// Which call of that kind, from 1.
    pub nth: usize,
    pub illness: Illness,
    /// Calls that fail.
    pub failures: usize,
}

#[derive(Debug, Default)]
struct State {
    calls: HashMap<Call, usize>,
    plan: Option<Plan>,
    /// The illness, and the calls that are still to fail.
    ill: Option<(Illness, usize)>,
    failed: usize,
    written: u64,
    /// What the directory's files share, if that is less than the real disk.
    size: Option<u64>,
    /// Written since the last sync: offset and length, by inode.
    unsynced: HashMap<u64, Vec<(u64, usize)>>,
}

/// See the module.
#[derive(Debug, Default)]
pub struct FaultyDisk(Mutex<State>);

impl FaultyDisk {
    pub fn new(plan: Plan) -> FaultyDisk {
        FaultyDisk(Mutex::new(State { plan: Some(plan), ..State::default() }))
    }

    /// A disk that says it has so many bytes for the files of a directory. Nothing fails when there are more.
    pub fn of_size(bytes: u64) -> FaultyDisk {
        FaultyDisk(Mutex::new(State { size: Some(bytes), ..State::default() }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Falls ill now, until [`FaultyDisk::heal`].
    pub fn fall_ill(&self, illness: Illness) {
        self.fall_ill_for(illness, usize::MAX);
    }

    /// So many of the next calls fail.
    pub fn fall_ill_for(&self, illness: Illness, failures: usize) {
        self.lock().ill = Some((illness, failures));
    }

    pub fn heal(&self) {
        self.lock().ill = None;
    }

    /// Calls of a kind so far.
    pub fn calls(&self, call: Call) -> usize {
        self.lock().calls.get(&call).copied().unwrap_or(0)
    }

    /// Calls that have failed.
    pub fn failed(&self) -> usize {
        self.lock().failed
    }

    pub fn bytes_written(&self) -> u64 {
        self.lock().written
    }

    /// Counts a call; the error that it ends with, if it does.
    fn count(&self, call: Call) -> io::Result<()> {
        let mut state = self.lock();
        let calls = state.calls.entry(call).or_default();
        *calls += 1;
        let nth = *calls;
        let is_begin = |plan: &Plan| plan.call == call && plan.nth == nth;
        let begins = state.plan.filter(is_begin);
        if let Some(plan) = begins {
            state.ill = Some((plan.illness, plan.failures));
        }
        match &mut state.ill {
            Some((illness, left)) if *left > 0 && (begins.is_some() || illness.touches(call)) => {
                let error = illness.error();
                *left -= 1;
                state.failed += 1;
                Err(error)
            }
            _ => Ok(()),
        }
    }
}

fn inode(file: &File) -> u64 {
    file.metadata().expect("an open file has metadata").ino()
}

impl Disk for FaultyDisk {
    fn create(&self, path: &Path) -> io::Result<File> {
        self.count(Call::Create)?;
        let file = RealDisk.create(path)?;
        self.lock().unsynced.remove(&inode(&file));
        Ok(file)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn write(&self, file: &File, parts: &[&[u8]], at: u64) -> io::Result<()> {
        let bytes = parts.concat();
        let counted = self.count(Call::Write);
        let length = if counted.is_ok() { bytes.len() } else { bytes.len() / 2 };
        RealDisk.write(file, &[&bytes[..length]], at)?;
        let mut state = self.lock();
        state.written += length as u64;
        state.unsynced.entry(inode(file)).or_default().push((at, length));
        counted
    }

    fn cut(&self, file: &File, bytes: u64) -> io::Result<()> {
        self.count(Call::Cut)?;
        RealDisk.cut(file, bytes)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        let counted = self.count(Call::Sync);
        // Whatever became of them, the kernel sees these pages as clean from now on.
        let unsynced = self.lock().unsynced.remove(&inode(file)).unwrap_or_default();
        if counted.is_err() {
            let end = file.metadata()?.len();
            for (at, length) in unsynced.into_iter().filter(|(at, _)| *at < end) {
                let length = length.min(usize::try_from(end - at).unwrap_or(usize::MAX));
                RealDisk.write(file, &[&vec![0; length]], at)?;
            }
        }
        counted
    }

    fn reserve(&self, file: &File, bytes: u64) -> io::Result<()> {
        self.count(Call::Reserve)?;
        RealDisk.reserve(file, bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.count(Call::Rename)?;
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.count(Call::Remove)?;
        RealDisk.remove(path)
    }

    /// As after a rename, the change itself has happened.
    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        self.count(Call::SyncDirectory)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let state = self.lock();
        match (state.ill, state.size) {
            (Some((Illness::Full, 1..)), _) => Ok(0),
            (_, Some(size)) => {
                let lengths = std::fs::read_dir(path)?.map(|entry| Ok(entry?.metadata()?.len()));
                Ok(size.saturating_sub(lengths.sum::<io::Result<u64>>()?))
            }
            _ => RealDisk.free_bytes(path),
        }
    }
}
