//! A directory for a copy of the data that is imported from a file.
//!
//! Invariants
//! - It is removed with its last owner. Where a process was killed before that, the next import removes it.
//! - It is locked (flock) while the import, or the server that reads the copy, runs.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use rustix::io::{FdFlags, fcntl_setfd};
use transfer::{Gates, unfit};
use wire::rdb::load::Sieve;

use crate::out::say;

const PREFIX: &str = "pollux-import-";
/// Copied between two looks whether the copy is still wanted.
const CHUNK_BYTES: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct Scratch {
    path: PathBuf,
    _lock: File,
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // What cannot be removed now is found by the next import.
        let _ = std::fs::remove_dir_all(&self.path);
    }
}

impl Scratch {
    /// Makes a directory in `parent`, and removes those that nobody uses any more. `name` is not used by any other import.
    pub(super) fn create(parent: &Path, name: &str) -> io::Result<Scratch> {
        remove_abandoned(parent);
        // It gets its name when it is locked, so that no other import takes it for an abandoned one.
        let fresh = parent.join(format!("pollux-fresh-{name}"));
        DirBuilder::new().mode(0o700).create(&fresh)?;
        let lock = File::open(&fresh)?;
        lock.try_lock().map_err(io::Error::other)?;
        // The server that is started later holds it as well, and may outlive this process.
        fcntl_setfd(&lock, FdFlags::empty())?;
        let path = parent.join(format!("{PREFIX}{name}"));
        std::fs::rename(&fresh, &path)?;
        Ok(Scratch { path, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

fn remove_abandoned(parent: &Path) {
    for entry in std::fs::read_dir(parent).into_iter().flatten().flatten() {
        // Anybody may put anything there: to open a named pipe would wait for ever.
        let is_ours = entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.file_type().is_ok_and(|kind| kind.is_dir());
        let is_free =
            || File::open(entry.path()).is_ok_and(|directory| directory.try_lock().is_ok());
        if is_ours && is_free() {
            // It may be another user's.
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// Ends the copies of a [`Copier`] when it is dropped.
#[derive(Debug, Default)]
pub(super) struct Wanted(Arc<AtomicBool>);

impl Drop for Wanted {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Wanted {
    pub(super) fn copier(&self) -> Copier {
        Copier { is_unwanted: Arc::clone(&self.0) }
    }
}

#[derive(Debug)]
pub(super) struct Copier {
    is_unwanted: Arc<AtomicBool>,
}

impl Copier {
    /// A second name of the file where that can be, else a copy.
    pub(super) fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = from.canonicalize()?;
        if std::fs::hard_link(&from, to).is_ok() {
            return Ok(());
        }
        let source = File::open(from)?;
        let mut target = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to)?;
        self.fill(&source, &mut target)
    }

    /// Copies an RDB file without the keys that the instance cannot hold, and prints those keys.
    pub(super) fn copy_known_types(&self, from: &Path, to: &Path, gates: Gates) -> Result<()> {
        let source = File::open(from)?;
        let mut target = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to)?;
        let (mut sieve, mut input, mut count) = (Sieve::default(), Vec::new(), 0_u64);
        while !sieve.is_complete() {
            ensure!(!self.is_unwanted.load(Ordering::Relaxed), "the import was stopped");
            ensure!(
                (&source).take(CHUNK_BYTES).read_to_end(&mut input)? > 0,
                "the file is cut off"
            );
            let mut kept = Vec::new();
            let passed = sieve.pass(
                &input,
                &mut kept,
                |value| unfit(value, gates),
                |db, key, kind| {
                    count += 1;
                    say(format_args!(
                        "left out: \"{}\" in database {db}: {kind}",
                        key.escape_ascii()
                    ));
                },
            )?;
            input.drain(..passed);
            target.write_all(&kept)?;
        }
        // The loader decides about bytes after the end, as for any other file.
        target.write_all(&input)?;
        self.fill(&source, &mut target)?;
        say(format_args!("keys of unknown types that are left out: {count}"));
        Ok(())
    }

    fn fill(&self, source: &File, target: &mut File) -> io::Result<()> {
        loop {
            if self.is_unwanted.load(Ordering::Relaxed) {
                return Err(io::Error::other("the import was stopped"));
            }
            if io::copy(&mut source.take(CHUNK_BYTES), target)? == 0 {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_uses_any_more_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let abandoned = parent.path().join("pollux-import-old");
        std::fs::create_dir(&abandoned).unwrap();
        std::fs::write(abandoned.join("dump.rdb"), "data").unwrap();
        let used = Scratch::create(parent.path(), "a").unwrap();
        let other = Scratch::create(parent.path(), "b").unwrap();
        assert!(!abandoned.exists() && used.path().exists() && other.path().exists());
        drop((used, other));
        assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_copy_ends_when_nobody_wants_it() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        std::fs::write(&from, "data").unwrap();
        let (source, mut target) = (File::open(&from).unwrap(), File::create(&to).unwrap());
        let wanted = Wanted::default();
        let copier = wanted.copier();
        copier.fill(&source, &mut target).unwrap();
        assert_eq!(std::fs::read(&to).unwrap(), b"data");
        drop(wanted);
        copier.fill(&source, &mut target).unwrap_err();
    }
}
