//! The directory of a config server: one process at a time, one identity for ever.
//!
//! ```text
//!   lock            held (flock) while a process uses the directory; holds its pid for the error message
//!   identity.json   cluster id, server id, and whether there is a log
//!   group           the group of config servers that it belongs to; only a takeover changes it (takeover.rs)
//!   raft.redb       Raft's log, vote and snapshot
//!   records.redb    events and audit entries; may be lost
//! ```

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use base::ClusterId;
use serde::{Deserialize, Serialize};

use crate::consensus::GroupId;

const FORMAT: u32 = 1;
const IDENTITY_FILE: &str = "identity.json";
pub(crate) const LOG_FILE: &str = "raft.redb";
const GROUP_FILE: &str = "group";

/// Whose directory this is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Identity {
    format: u32,
    cluster: ClusterId,
    server_id: u64,
    /// Raft's database was made. From then on the server may have voted, so it never starts without it.
    #[serde(default)]
    has_log: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error("{path} is in use by another process (pid {pid})")]
    InUse { path: PathBuf, pid: String },
    #[error(
        "{path} belongs to server {found_server} of cluster {found}, not to server {server} of {cluster}"
    )]
    Foreign { path: PathBuf, found: ClusterId, found_server: u64, cluster: ClusterId, server: u64 },
    #[error("{path} was written by a newer version (format {found})")]
    Format { path: PathBuf, found: u32 },
    #[error("{path} is not readable as the identity of a config server: {source}")]
    Damaged { path: PathBuf, source: serde_json::Error },
    #[error("{path} holds a Raft log but no identity: it is not taken over")]
    NoIdentity { path: PathBuf },
    #[error(
        "{path} has lost the log of config server {server}, which may have voted and cannot start as if it were new: take it out with \
         `pollux config remove {server}`, and let a new one join in an empty directory"
    )]
    Lost { path: PathBuf, server: u64 },
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
}

/// A directory that this process holds. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Makes the directory, for this user only, if there is none, locks it, and checks that it is this server's.
    pub(crate) fn open(
        path: &Path,
        cluster: ClusterId,
        server: u64,
    ) -> Result<Directory, DirectoryError> {
        let io = |source| DirectoryError::Io { path: path.to_owned(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io)?;
        let lock = take_lock(path)?;
        let file = path.join(IDENTITY_FILE);
        match fs::read(&file) {
            Ok(bytes) => {
                let found = check(path, &bytes, cluster, server)?;
                if found.has_log && !path.join(LOG_FILE).exists() {
                    return Err(DirectoryError::Lost { path: path.to_owned(), server });
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if path.join(LOG_FILE).exists() {
                    return Err(DirectoryError::NoIdentity { path: path.to_owned() });
                }
                let identity =
                    Identity { format: FORMAT, cluster, server_id: server, has_log: false };
                base::file::replace(&file, &json(&identity)).map_err(io)?;
            }
            Err(error) => return Err(io(error)),
        }
        Ok(Directory { path: path.to_owned(), _lock: lock })
    }

    /// The same for a server that has joined: its directory got an identity then, so one without is another one, or was emptied.
    pub(crate) fn open_again(
        path: &Path,
        cluster: ClusterId,
        server: u64,
    ) -> Result<Directory, DirectoryError> {
        if !path.join(IDENTITY_FILE).exists() && !path.join(LOG_FILE).exists() {
            return Err(DirectoryError::Lost { path: path.to_owned(), server });
        }
        Directory::open(path, cluster, server)
    }

    /// Where Raft's database is.
    pub(crate) fn database(&self) -> PathBuf {
        self.path.join(LOG_FILE)
    }

    /// To be called when Raft's database was made.
    pub(crate) fn note_log(&self) -> Result<(), DirectoryError> {
        let file = self.path.join(IDENTITY_FILE);
        let io = |source| DirectoryError::Io { path: file.clone(), source };
        let damaged = |source| DirectoryError::Damaged { path: file.clone(), source };
        let bytes = fs::read(&file).map_err(io)?;
        let identity: Identity = serde_json::from_slice(&bytes).map_err(damaged)?;
        if identity.has_log {
            return Ok(());
        }
        base::file::replace(&file, &json(&Identity { has_log: true, ..identity })).map_err(io)
    }

    pub(crate) fn group_file(&self) -> GroupFile {
        GroupFile { dir: self.path.clone() }
    }
}

/// Where a server keeps the identity of its group.
#[derive(Clone, Debug)]
pub(crate) struct GroupFile {
    dir: PathBuf,
}

impl GroupFile {
    /// `None`: it is not known yet.
    pub(crate) fn read(&self) -> io::Result<Option<GroupId>> {
        let text = match fs::read_to_string(self.dir.join(GROUP_FILE)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let group = u64::from_str_radix(text.trim(), 16);
        let wrong = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        group.map(|group| Some(GroupId(group))).map_err(wrong)
    }

    /// Durable when it returns.
    pub(crate) fn write(&self, group: GroupId) -> io::Result<()> {
        base::file::replace(&self.dir.join(GROUP_FILE), format!("{group}\n").as_bytes())
    }
}

/// Gives a server that joins its identity, before its first start in `dir`. `group`: as its leader says, unless that is of an older version.
pub fn join(
    dir: &Path,
    cluster: ClusterId,
    server: u64,
    group: Option<GroupId>,
) -> Result<(), DirectoryError> {
    if !dir.join(LOG_FILE).exists() {
        // Left by an attempt that did not come to its end: it had another number.
        for name in [IDENTITY_FILE, GROUP_FILE] {
            let path = dir.join(name);
            base::file::remove(&path).map_err(|source| DirectoryError::Io { path, source })?;
        }
    }
    let directory = Directory::open(dir, cluster, server)?;
    let written = group.map_or(Ok(()), |group| directory.group_file().write(group));
    written.map_err(|source| DirectoryError::Io { path: dir.to_owned(), source })
}

fn take_lock(path: &Path) -> Result<File, DirectoryError> {
    let io = |source| DirectoryError::Io { path: path.to_owned(), source };
    let name = path.join("lock");
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(name)
        .map_err(io)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            file.read_to_string(&mut pid).map_err(io)?;
            let pid = if pid.is_empty() { "unknown".to_owned() } else { pid };
            return Err(DirectoryError::InUse { path: path.to_owned(), pid });
        }
        Err(TryLockError::Error(error)) => return Err(io(error)),
    }
    file.set_len(0).map_err(io)?;
    file.rewind().map_err(io)?;
    write!(file, "{}", std::process::id()).map_err(io)?;
    Ok(file)
}

fn check(
    path: &Path,
    bytes: &[u8],
    cluster: ClusterId,
    server: u64,
) -> Result<Identity, DirectoryError> {
    let path = path.to_owned();
    let found: Identity = match serde_json::from_slice(bytes) {
        Ok(found) => found,
        Err(source) => return Err(DirectoryError::Damaged { path, source }),
    };
    if found.format != FORMAT {
        return Err(DirectoryError::Format { path, found: found.format });
    }
    if (found.cluster, found.server_id) != (cluster, server) {
        let (found, found_server) = (found.cluster, found.server_id);
        return Err(DirectoryError::Foreign { path, found, found_server, cluster, server });
    }
    Ok(found)
}

fn json(identity: &Identity) -> Vec<u8> {
    serde_json::to_vec_pretty(identity).expect("plain data always has a JSON form")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_directory_has_one_owner_and_one_identity() {
        let dir = tempfile::tempdir().expect("tempdir");
        let path = dir.path().join("config-1");
        let held = Directory::open(&path, ClusterId(1), 1).expect("fresh");
        let mode = path.metadata().expect("it was made").permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
        let again = Directory::open(&path, ClusterId(1), 1).expect_err("locked");
        assert!(matches!(again, DirectoryError::InUse { .. }), "{again}");
        drop(held);
        let foreign = Directory::open(&path, ClusterId(2), 1).expect_err("foreign");
        assert!(matches!(foreign, DirectoryError::Foreign { .. }), "{foreign}");
        drop(Directory::open(&path, ClusterId(1), 1).expect("its own"));
        fs::write(path.join("identity.json"), b"{").expect("write");
        let damaged = Directory::open(&path, ClusterId(1), 1).expect_err("damaged");
        assert!(matches!(damaged, DirectoryError::Damaged { .. }), "{damaged}");
    }

    #[test]
    fn a_server_does_not_start_without_the_log_that_it_had() {
        let dir = tempfile::tempdir().expect("tempdir");
        let (founder, joined) = (dir.path().join("config-1"), dir.path().join("config"));
        let held = Directory::open(&founder, ClusterId(1), 1).expect("fresh");
        fs::write(held.database(), b"a log").expect("write");
        held.note_log().expect("a good directory");
        drop(held);
        drop(Directory::open(&founder, ClusterId(1), 1).expect("all is there"));
        fs::remove_file(founder.join(LOG_FILE)).expect("remove");
        let lost = Directory::open(&founder, ClusterId(1), 1).expect_err("no log");
        assert!(matches!(lost, DirectoryError::Lost { server: 1, .. }), "{lost}");

        join(&joined, ClusterId(1), 3, Some(GroupId(7))).expect("an empty directory");
        let held = Directory::open_again(&joined, ClusterId(1), 3).expect("the first start");
        assert_eq!(held.group_file().read().expect("a good file"), Some(GroupId(7)));
        drop(held);
        fs::remove_dir_all(&joined).expect("remove");
        fs::create_dir(&joined).expect("an empty directory again");
        let lost = Directory::open_again(&joined, ClusterId(1), 3).expect_err("emptied");
        assert!(matches!(lost, DirectoryError::Lost { server: 3, .. }), "{lost}");
    }
}
