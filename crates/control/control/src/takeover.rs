//! How a config server changes to the group that a takeover founds, in its own directory (docs/internals/design/takeover.md).
//!
//! ```text
//!   stage    next-<group>/raft.redb   the founder's begins with its state; that of a server that rejoins is empty
//!   commit   takeover.json            names the group. Without this step the server stays in its old group
//!   finish   at the next start        raft.redb is copied to before-takeover.redb, and replaced; then `group` is written
//! ```
//!
//! The server keeps its number and its address. It may start with an empty log because it has never voted in the new group, and
//! messages of the old group are refused.
//!
//! A server whose log has [forked](crate::consensus::Consensus::forked) rejoins its own group by the same steps.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use api::HostReport;
use axum::body::Bytes;
use base::{Tick, clock};
use planner::state::Command;
use serde::{Deserialize, Serialize};

use crate::backup::{self, RestoreError};
use crate::consensus::{GroupId, Members, ServerId};
use crate::directory::{Directory, DirectoryError, LOG_FILE};
use crate::options::Options;

const FILE: &str = "takeover.json";
const STAGED: &str = "next-";
/// The Raft database of the old group. Nothing reads it: it is kept for operators.
const FORMER_LOG_FILE: &str = "before-takeover.redb";

/// The group that a takeover has founded.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct NewGroup {
    pub(crate) group: GroupId,
    /// A revision of its state. A server that has not received that state yet still knows which groups are older.
    pub(crate) revision: u64,
    /// Number and `ip:port`.
    pub(crate) members: BTreeMap<ServerId, String>,
}

/// Why a running server leaves its group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Departure {
    /// These config servers were founded from a backup.
    Superseded(Vec<String>),
    /// This server founds the group. The first entries of the new log are on its disk.
    Founds(NewGroup),
    /// The leader of the group will send the log.
    Rejoins(NewGroup),
}

impl NewGroup {
    /// The newest group that the server in `dir` has changed to. `None`: it has seen no takeover.
    pub(crate) fn read(dir: &Path) -> io::Result<Option<NewGroup>> {
        match fs::read(dir.join(FILE)) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn staged(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{STAGED}{}", self.group))
    }

    /// Stages a log that begins with `commands`, and in which this server is the only member.
    pub(crate) async fn stage_founder(
        &self,
        options: &Options,
        commands: Vec<Command>,
    ) -> Result<(), RestoreError> {
        let own = self.members.iter().filter(|(id, _)| **id == options.server_id);
        let members = Members::Founders(own.map(|(id, address)| (*id, address.clone())).collect());
        let staged = Options { dir: self.staged(&options.dir), members, ..options.clone() };
        let directory = Directory::open(&staged.dir, options.cluster, options.server_id)?;
        backup::found(&directory, &staged, self.group, commands).await
    }

    /// Stages an empty log: redb takes an empty file for a new database.
    pub(crate) fn stage_empty(&self, dir: &Path) -> io::Result<()> {
        let staged = self.staged(dir);
        fs::create_dir_all(&staged)?;
        base::file::replace(&staged.join(LOG_FILE), &[])
    }

    /// From now on every start is one in this group.
    pub(crate) fn commit(&self, dir: &Path) -> io::Result<()> {
        // The staged directory must be durable before the file that names it.
        fs::File::open(dir)?.sync_all()?;
        base::file::replace(&dir.join(FILE), &serde_json::to_vec_pretty(self)?)
    }
}

/// Completes a committed change of the group, before Raft starts. Returns the members to start with, if there ever was a takeover:
/// the founders of the cluster must not found it again.
pub(crate) fn finish(directory: &Directory, dir: &Path) -> Result<Option<Members>, DirectoryError> {
    let io = |source| DirectoryError::Io { path: dir.to_owned(), source };
    let new = NewGroup::read(dir).map_err(io)?;
    if let Some(new) = &new {
        replace_log(directory, dir, new).map_err(io)?;
    }
    if let Err(error) = remove_staged(dir) {
        tracing::warn!(%error, "files of a takeover are left; the next start removes them");
    }
    Ok(new.map(|new| Members::Known(new.members)))
}

/// A crash between any two steps is repaired by the next call.
fn replace_log(directory: &Directory, dir: &Path, new: &NewGroup) -> io::Result<()> {
    let staged = new.staged(dir).join(LOG_FILE);
    if directory.group_file().read()? == Some(new.group) && !staged.try_exists()? {
        return Ok(());
    }
    if staged.try_exists()? {
        base::file::replace(&dir.join(FORMER_LOG_FILE), &fs::read(directory.database())?)?;
        fs::rename(staged, directory.database())?;
    }
    fs::File::open(dir)?.sync_all()?;
    tracing::warn!(group = %new.group, "this config server begins with a new log");
    directory.group_file().write(new.group)
}

fn remove_staged(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(STAGED) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// The newest report that each known host has sent to this server. Without a leader, agents send their reports to all servers.
#[derive(Debug, Default)]
pub(crate) struct LastReports(Mutex<BTreeMap<String, (Tick, Bytes)>>);

impl LastReports {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (Tick, Bytes)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `is_known` bounds the memory: reports of other hosts are dropped.
    pub(crate) fn note(&self, host: &str, body: &Bytes, is_known: impl Fn(&str) -> bool) {
        let mut reports = self.lock();
        if reports.insert(host.to_owned(), (clock::tick(), body.clone())).is_none() {
            reports.retain(|host, _| is_known(host));
        }
    }

    /// The host has confirmed that its newest report still holds.
    pub(crate) fn renew(&self, host: &str) {
        if let Some((at, _)) = self.lock().get_mut(host) {
            *at = clock::tick();
        }
    }

    /// Each report with its age in ms.
    pub(crate) fn all(&self) -> Vec<(HostReport, u64)> {
        let (reports, now) = (self.lock().clone(), clock::tick());
        let read = |(at, body): (Tick, Bytes)| {
            Some((serde_json::from_slice(&body).ok()?, now.ms_since(at)))
        };
        reports.into_values().filter_map(read).collect()
    }
}

#[cfg(test)]
mod tests {
    use base::ClusterId;

    use super::*;

    #[test]
    fn a_crash_after_any_step_leaves_the_log_of_the_group_that_is_named() {
        let new = NewGroup { group: GroupId(7), revision: 9, members: [(1, "a:1".into())].into() };
        for steps in 0..=4 {
            let temporary = tempfile::tempdir().expect("a directory");
            let dir = temporary.path();
            let directory = Directory::open(dir, ClusterId(1), 1).expect("an empty directory");
            fs::write(directory.database(), "old").expect("write");
            directory.group_file().write(GroupId::FIRST).expect("write");
            let staged = new.staged(dir).join(LOG_FILE);
            let all: [&dyn Fn() -> io::Result<()>; 4] = [
                &|| new.stage_empty(dir).and_then(|()| fs::write(&staged, "new")),
                &|| new.commit(dir),
                &|| fs::write(dir.join(FORMER_LOG_FILE), "old"),
                &|| fs::rename(&staged, directory.database()),
            ];
            all[..steps].iter().for_each(|step| step().expect("a step"));
            // The second start must change nothing.
            for _ in 0..2 {
                let members = finish(&directory, dir).expect("a start");
                let found = (
                    fs::read_to_string(directory.database()).expect("a log"),
                    directory.group_file().read().expect("a group"),
                    fs::read_to_string(dir.join(FORMER_LOG_FILE)).ok(),
                    members,
                );
                let known = Members::Known(new.members.clone());
                let expect = match steps {
                    0 | 1 => ("old".to_owned(), Some(GroupId::FIRST), None, None),
                    _ => ("new".to_owned(), Some(new.group), Some("old".to_owned()), Some(known)),
                };
                assert_eq!(found, expect, "after {steps} steps");
                assert!(!new.staged(dir).exists());
            }
        }
    }
}
