//! What the log asks of a disk: every call that changes something on it goes through [`Disk`].
//!
//! ```text
//!   writer, syncer, recovery, manifest, cuts --> Disk --> RealDisk      the file system
//!                                                 '-----> in tests      one that fails, or keeps a trace and replays
//!                                                                       what a crash may leave of it
//! ```
//!
//! Reading is not part of it: what is read is judged by checksums, wherever it came from.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

pub use base::disk::{Disk, create_anew};
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

/// Buffers handed to the kernel in one call.
const SLICES_COUNT_MAX: usize = 512;

/// The file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<File> {
        OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        std::fs::DirBuilder::new().mode(0o700).create(path)
    }

    fn write(&self, file: &File, parts: &[&[u8]], at: u64) -> io::Result<()> {
        write_all(file, parts, at)
    }

    fn cut(&self, file: &File, bytes: u64) -> io::Result<()> {
        file.set_len(bytes)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }

    fn reserve(&self, file: &File, bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(file.as_fd(), FallocateFlags::KEEP_SIZE, 0, bytes) {
            // A file system without reservation works as well, only less predictably.
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let system = rustix::fs::statvfs(path)?;
        Ok(system.f_bavail.saturating_mul(system.f_frsize))
    }
}

fn write_all(file: &File, parts: &[&[u8]], mut at: u64) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut left = slices.as_mut_slice();
    IoSlice::advance_slices(&mut left, 0);
    while !left.is_empty() {
        let batch = &left[..left.len().min(SLICES_COUNT_MAX)];
        match rustix::io::pwritev(file.as_fd(), batch, at) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                at += written as u64;
                IoSlice::advance_slices(&mut left, written);
            }
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// A log directory and the disk that it is changed through.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Folder<'a> {
    pub(crate) path: &'a Path,
    pub(crate) disk: &'a dyn Disk,
}

impl Folder<'_> {
    /// Makes creations, renames and removals in here durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.disk.sync_directory(self.path)
    }

    /// Removes a file that may be gone already.
    pub(crate) fn remove(&self, path: &Path) -> io::Result<()> {
        match self.disk.remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Removes segments from one end of the log on, durably and one after the other: of removals that are not synced a
    /// crash may keep any, and a log with a hole is refused.
    pub(crate) fn remove_in_order<'p>(
        &self,
        paths: impl IntoIterator<Item = &'p Path>,
    ) -> io::Result<()> {
        paths.into_iter().try_for_each(|path| {
            self.disk.remove(path)?;
            self.sync()
        })
    }

    /// Makes a file of this directory end at `bytes`, durably.
    pub(crate) fn cut(&self, path: &Path, bytes: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(path)?;
        if file.metadata()?.len() != bytes {
            self.disk.cut(&file, bytes)?;
        }
        self.disk.sync(&file)
    }
}

/// Whether space (or quota) is what was missing. After such a write the file is as good as before.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
