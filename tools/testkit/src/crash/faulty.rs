//! Disks that show what a mistake in the log would: the judge must find each of them.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use binlog::Disk;
use wire::record;

use crate::disk::RecordingDisk;

/// A mistake that a log could make.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mistake {
    /// It tells that records are durable, and has not synced their file.
    AckBeforeSync,
    /// It renames a file that was not synced.
    RenameBeforeSync,
    /// It never syncs a directory.
    NamesNotSynced,
    /// It does not tell where a group goes on, so recovery keeps half of one.
    GroupsForgotten,
    /// Recovery leaves the torn tail where it is.
    TailNotCut,
    /// It removes what is replaced before what replaces it is durable.
    RemovedTooEarly,
}

impl Mistake {
    pub const ALL: [Mistake; 6] = [
        Mistake::AckBeforeSync,
        Mistake::RenameBeforeSync,
        Mistake::NamesNotSynced,
        Mistake::GroupsForgotten,
        Mistake::TailNotCut,
        Mistake::RemovedTooEarly,
    ];
}

/// A disk in front of another one that makes a [`Mistake`].
#[derive(Debug)]
pub(super) struct FaultyDisk {
    pub(super) inner: Arc<RecordingDisk>,
    pub(super) mistake: Mistake,
}

/// The path of an open file.
fn path_of(file: &File) -> PathBuf {
    let link = format!("/proc/self/fd/{}", file.as_raw_fd());
    std::fs::read_link(link).expect("an open file has a link in /proc")
}

fn is(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

impl Disk for FaultyDisk {
    fn create(&self, path: &Path) -> io::Result<File> {
        self.inner.create(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.inner.create_directory(path)
    }

    fn write(&self, file: &File, parts: &[&[u8]], at: u64) -> io::Result<()> {
        if self.mistake != Mistake::GroupsForgotten || !is(&path_of(file), "binlog") {
            return self.inner.write(file, parts, at);
        }
        let mut bytes: Vec<Vec<u8>> = parts.iter().map(|part| part.to_vec()).collect();
        for part in &mut bytes {
            let mut from = 0;
            // Marks, headers and footers have no length of a record.
            while let Ok(length) = record::length(&part[from..])
                && let Some(record) = part.get_mut(from..from + length)
            {
                record::end_group(record, 0);
                record::seal(record);
                from += length;
            }
        }
        let parts: Vec<&[u8]> = bytes.iter().map(Vec::as_slice).collect();
        self.inner.write(file, &parts, at)
    }

    fn cut(&self, file: &File, bytes: u64) -> io::Result<()> {
        match self.mistake {
            Mistake::TailNotCut => Ok(()),
            _ => self.inner.cut(file, bytes),
        }
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        let path = path_of(file);
        match self.mistake {
            Mistake::AckBeforeSync if is(&path, "binlog") => Ok(()),
            Mistake::RenameBeforeSync if is(&path, "tmp") => Ok(()),
            _ => self.inner.sync(file),
        }
    }

    fn reserve(&self, file: &File, bytes: u64) -> io::Result<()> {
        self.inner.reserve(file, bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.mistake == Mistake::RemovedTooEarly && to.exists() {
            self.inner.remove(to)?;
        }
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        match self.mistake {
            Mistake::NamesNotSynced => Ok(()),
            _ => self.inner.sync_directory(path),
        }
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.inner.free_bytes(path)
    }
}
