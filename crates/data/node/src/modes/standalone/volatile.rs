//! The log of a server that keeps nothing (`appendonly no`, and nothing to `save`), as a cache is set up.
//!
//! Its records are never written. It has a directory all the same, as images are made there for SAVE and for replicas. The directory
//! belongs to this process, goes with it, and what a killed one has left goes with the next start.

use std::env;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use binlog::{Directory, OpenError};

use super::OWNER;
use crate::basics::boot::random_seed;

const PREFIX: &str = "binlog.volatile-";

/// The directory of a log that nobody will read again; removed when dropped.
#[derive(Debug)]
pub(super) struct VolatileDirectory(PathBuf);

impl VolatileDirectory {
    /// In `dir`, or where that cannot be written in the directory of temporary files.
    pub(super) fn create(dir: &Path) -> Result<(VolatileDirectory, Directory), OpenError> {
        remove_left(dir);
        let name = format!("{PREFIX}{:016x}", random_seed()?);
        let is_read_only = |error: &OpenError| {
            let kind = match error {
                OpenError::Path { error, .. } | OpenError::Io(error) => error.kind(),
                _ => return false,
            };
            matches!(kind, io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied)
        };
        let mut path = dir.join(&name);
        let mut opened = Directory::open(&path, OWNER);
        if opened.as_ref().is_err_and(is_read_only) {
            path = env::temp_dir().join(&name);
            opened = Directory::open(&path, OWNER);
        }
        Ok((VolatileDirectory(path), opened?))
    }
}

impl Drop for VolatileDirectory {
    fn drop(&mut self) {
        // The next start finds what stays.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Removes directories of processes that were killed.
fn remove_left(dir: &Path) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        let is_one = entry.file_name().to_string_lossy().starts_with(PREFIX);
        // Whoever lives holds the lock.
        if is_one && Directory::open_as_found(&entry.path()).is_ok() {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_goes_with_its_process_or_with_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let count = || fs::read_dir(dir.path()).unwrap().count();
        let one = VolatileDirectory::create(dir.path()).unwrap();
        let two = VolatileDirectory::create(dir.path()).unwrap();
        assert_eq!(count(), 2);
        drop(one);
        assert_eq!(count(), 1);
        // As a kill does.
        let (left, lock) = two;
        std::mem::forget(left);
        drop(lock);
        drop(VolatileDirectory::create(dir.path()).unwrap());
        assert_eq!(count(), 0);
    }
}
