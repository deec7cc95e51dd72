//! The state of the config servers as one file, and config servers founded anew from it.
//!
//! ```text
//!   pollux config backup 1 <SHA-256 of the rest, in hexadecimal>
//!   { "cluster": ..., "secret": ..., "state": { ... } }
//! ```
//!
//! A server gives the state behind one entry of Raft's log, so that everything in it belongs together. It holds what is needed to
//! take over the cluster: its secret, and the keys of its authority.
//!
//! A new group begins with one server whose log begins with that state. Others join it as ever.

use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, UnixMs};
use planner::state::{Command, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::consensus::{Consensus, GroupId, Identity, OpenError};
use crate::directory::{Directory, DirectoryError};
use crate::options::Options;
use crate::peers::Peers;
use crate::signer::{self, SignerError};

/// The first words of the file; the number is the version of its form.
const TITLE: &str = "pollux config backup 1 ";
const TITLE_ANY: &str = "pollux config backup ";
/// A server that is alone leads within a second.
const LEAD_TIMEOUT: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// All that the config servers know.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub cluster: ClusterId,
    pub secret: String,
    #[serde(default)]
    pub sentinel_password: Option<String>,
    pub taken_at: UnixMs,
    /// Version of the program that made it.
    pub version: String,
    /// By a server that certainly led: nothing newer was confirmed to anybody.
    pub is_newest: bool,
    /// `ip:port` of the config servers.
    pub config_servers: Vec<String>,
    /// The highest number that one of them had.
    pub highest_server: u64,
    pub state: State,
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup")
            .field("cluster", &self.cluster)
            .field("taken_at", &self.taken_at)
            .field("revision", &self.state.revision)
            .finish_non_exhaustive()
    }
}

/// Why a file is not taken for a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("it is no backup of config servers")]
    Foreign,
    #[error("it was written by a newer version")]
    Version,
    #[error("it is damaged: its checksum is wrong")]
    Damaged,
    #[error("it cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
}

impl Backup {
    /// The content of the file.
    pub fn encode(&self) -> String {
        let body = serde_json::to_string(self).expect("plain data always has a JSON form");
        format!("{TITLE}{}\n{body}\n", checksum(&body))
    }

    pub fn decode(text: &str) -> Result<Backup, BackupError> {
        let (title, body) = text.split_once('\n').ok_or(BackupError::Foreign)?;
        let Some(sum) = title.strip_prefix(TITLE) else {
            let is_ours = title.starts_with(TITLE_ANY);
            return Err(if is_ours { BackupError::Version } else { BackupError::Foreign });
        };
        let body = body.trim_end_matches('\n');
        if checksum(body) != sum {
            return Err(BackupError::Damaged);
        }
        Ok(serde_json::from_str(body)?)
    }
}

fn checksum(text: &str) -> String {
    base::hex::encode(&Sha256::digest(text.as_bytes()))
}

/// Why no config server was founded.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Consensus(#[from] OpenError),
    #[error(transparent)]
    Signer(#[from] SignerError),
    #[error("the new config server does not come to lead itself")]
    NoLeader,
    #[error("the state was not taken: {0}")]
    Refused(String),
}

/// Founds a group of one server, the one that `options` describe, with the state of `backup`. It does not run then.
pub async fn restore(options: &Options, backup: Backup, from: String) -> Result<(), RestoreError> {
    let directory = Directory::open(&options.dir, options.cluster, options.server_id)?;
    if !backup.state.trust.authorities.is_empty() {
        signer::hold(&options.dir, &backup.state.trust)?;
    }
    // Servers of the lost group that come back belong to another one.
    let io = |source| DirectoryError::Io { path: options.dir.clone(), source };
    let group = GroupId::random().map_err(io)?;
    let mut state = backup.state;
    state.servers_made = state.servers_made.max(backup.highest_server);
    state.former_servers.extend(backup.config_servers);
    let command = Command::Restore { state: Box::new(state.after_loss()), from };
    found(&directory, options, group, vec![command]).await
}

/// Writes the first log of `group` in an empty directory: one that begins with `commands`.
pub(crate) async fn found(
    directory: &Directory,
    options: &Options,
    group: GroupId,
    commands: Vec<Command>,
) -> Result<(), RestoreError> {
    let io = |source| DirectoryError::Io { path: options.dir.clone(), source };
    directory.group_file().write(group).map_err(io)?;
    let identity = Identity::open(options.server_id, Some(directory.group_file())).map_err(io)?;
    // There is nobody to call yet.
    let peers = Peers::new(options.cluster, &options.secret, None).map_err(OpenError::Http)?;
    let consensus = Consensus::open(
        &directory.database(),
        Arc::new(identity),
        &options.members,
        options.cluster,
        peers,
    )
    .await?;
    directory.note_log()?;
    let restored = commit_all(&consensus, commands).await;
    consensus.shutdown().await;
    restored
}

async fn commit_all(consensus: &Consensus, commands: Vec<Command>) -> Result<(), RestoreError> {
    let leads = async {
        while !consensus.leads_with_newest_state().await {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    tokio::time::timeout(LEAD_TIMEOUT, leads).await.map_err(|_| RestoreError::NoLeader)?;
    for command in commands {
        let taken = consensus.propose(command).await;
        taken.map_err(|error| RestoreError::Refused(error.to_string()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use planner::state::Proposal;

    use super::*;

    #[test]
    fn a_backup_is_read_as_it_was_written_or_not_at_all() {
        let backup = Backup {
            cluster: ClusterId(7),
            secret: "s".into(),
            sentinel_password: None,
            taken_at: UnixMs(5),
            version: "0.1.0".into(),
            is_newest: true,
            config_servers: vec!["10.0.0.1:7379".into()],
            highest_server: 3,
            state: State { revision: 9, ..State::default() },
        };
        let text = backup.encode();
        assert_eq!(Backup::decode(&text).unwrap(), backup);
        assert!(!format!("{backup:?}").contains("secret"), "it belongs into no log");
        for at in 0..text.len() - 1 {
            let mut damaged = text.clone().into_bytes();
            damaged[at] ^= 1;
            let damaged = String::from_utf8(damaged).unwrap();
            assert!(Backup::decode(&damaged).is_err(), "byte {at}");
        }
        assert!(Backup::decode(&text[..text.len() / 2]).is_err());
        let newer = text.replace("backup 1 ", "backup 2 ");
        assert!(matches!(Backup::decode(&newer), Err(BackupError::Version)));
        assert!(matches!(Backup::decode(""), Err(BackupError::Foreign)));
    }

    /// Config servers that join the new group get its log, the first entry included.
    #[test]
    fn the_first_entry_crosses_the_network() {
        let mut state = State::default();
        let apply = |state: &mut State, command: Command| {
            state.apply(&Proposal { at: UnixMs(1), command }).expect("a good command");
        };
        apply(&mut state, Command::JoinHost { host: "a".into(), place: Default::default() });
        assert!(!state.events.is_empty(), "they have fields that are left out");
        let command = Command::Restore { state: Box::new(state), from: "a file".into() };
        let bytes = postcard::to_vec(&command).unwrap();
        assert_eq!(postcard::from_bytes::<Command>(&bytes).unwrap(), command);
    }
}
