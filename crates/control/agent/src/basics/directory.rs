//! A directory with one owner at a time.
//!
//! The lock is an `flock` on `<dir>/<name>.lock`: it ends with the process, however that ends, and is
//! not inherited by children (close-on-exec), so a survivor of ours never keeps us out.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use base::clock::unix_ms;
use rustix::fs::FlockOperation;

const START_FILE: &str = "start";

/// Why a directory cannot be had.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error("{path} is held by process {holder}")]
    Held { path: PathBuf, holder: String },
    #[error("cannot use {path}")]
    Io { path: PathBuf, source: io::Error },
}

/// Makes a directory, and those above it, unless it is there: what lies in it is for this user only.
pub fn create_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Replaces a file that is worthless after a crash of the machine. Unlike `base::file::replace` it does not wait for the disk: that
/// would hold up the reports and leases of all other nodes of the host.
pub(crate) fn replace_unsynced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    base::file::remove(&temporary)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    file.write_all(bytes)?;
    std::fs::rename(&temporary, path)
}

/// Number of this start: wall-clock milliseconds, but always above the last one, so that a clock that
/// was set back does not make us look like the older of two agents.
pub(crate) fn next_start(dir: &Path) -> io::Result<u64> {
    let path = dir.join(START_FILE);
    let last = std::fs::read_to_string(&path).ok().and_then(|text| text.trim().parse::<u64>().ok());
    let start = unix_ms().0.max(last.unwrap_or(0).saturating_add(1));
    base::file::replace(&path, start.to_string().as_bytes())?;
    Ok(start)
}

/// Held as long as it lives.
#[derive(Debug)]
pub struct DirectoryLock {
    _file: File,
}

impl DirectoryLock {
    /// Whether the process that last took `<dir>/<name>.lock` still runs. Trying the lock could make the start of that process fail.
    pub fn has_live_holder(dir: &Path, name: &str) -> bool {
        let holder = std::fs::read_to_string(dir.join(format!("{name}.lock"))).unwrap_or_default();
        holder.trim().parse::<u32>().is_ok_and(|pid| Path::new(&format!("/proc/{pid}")).exists())
    }

    /// Takes `<dir>/<name>.lock`, creating `dir` if need be.
    pub fn take(dir: &Path, name: &str) -> Result<DirectoryLock, LockError> {
        let path = dir.join(format!("{name}.lock"));
        let failed = |source| LockError::Io { path: path.clone(), source };
        create_private(dir).map_err(failed)?;
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(failed)?;
        match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut holder = String::new();
                // Only for the message: an unreadable holder is an unknown holder.
                let _ = file.take(32).read_to_string(&mut holder);
                let holder = holder.trim();
                let holder = if holder.is_empty() { "?" } else { holder }.to_owned();
                return Err(LockError::Held { path, holder });
            }
            Err(errno) => return Err(failed(errno.into())),
        }
        file.set_len(0).map_err(failed)?;
        file.rewind().map_err(failed)?;
        writeln!(file, "{}", std::process::id()).map_err(failed)?;
        Ok(DirectoryLock { _file: file })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn what_it_makes_is_for_its_user_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("site");
        let _held = DirectoryLock::take(&path, "up").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn one_owner_at_a_time_and_the_other_is_told_who() {
        let dir = tempfile::tempdir().unwrap();
        let held = DirectoryLock::take(dir.path(), "up").unwrap();
        let error = DirectoryLock::take(dir.path(), "up").unwrap_err();
        let LockError::Held { holder, .. } = error else { panic!("{error}") };
        assert_eq!(holder, std::process::id().to_string());
        drop(held);
        DirectoryLock::take(dir.path(), "up").unwrap();
    }
}
