//! How the owner of the agent runs and stops it, and why it may fail.

use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use base::ClusterId;
use programs::Programs;
use trust::IdentityError;

use crate::basics::directory::LockError;
use crate::processes::decide::Patience;

/// How to run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The agent's own directory.
    pub dir: PathBuf,
    /// Holds a directory for each node.
    pub nodes_dir: PathBuf,
    /// Holds a directory for each proxy.
    pub proxies_dir: PathBuf,
    /// The directory of the host, in which all others are.
    pub host_dir: PathBuf,
    /// Name of this host: 1..=64 of `[a-z0-9.-]`.
    pub host: String,
    pub cluster: ClusterId,
    pub secret: String,
    /// `host:port` of the config servers.
    pub config_servers: Vec<String>,
    /// See [`Client::seeded`](api::client::Client::seeded).
    pub seeds: Vec<String>,
    /// The program whose commands `node` and `proxy` are a data node and a proxy.
    pub binary: PathBuf,
    /// Address on which nodes listen for each other.
    pub listen: IpAddr,
    /// The ports of the agent and its nodes. `None`: any free ports.
    pub ports: Option<RangeInclusive<u16>>,
    /// Where the host stands: its zone and its region, if they are known.
    pub zone: String,
    pub region: String,
    pub patience: Patience,
    /// File with the certificates of the authorities that this host believes (PEM), kept up to date for other programs.
    /// `None`: all links are plain.
    pub authorities: Option<PathBuf>,
    /// The control group of this process, with all that is in it, belongs to this cluster: instances are kept apart by groups
    /// below it.
    pub owns_cgroup: bool,
    /// `None`: the agent is not a process of its own, and cannot be upgraded.
    pub programs: Option<Arc<Programs>>,
}

/// What the owner of the agent wants of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Stop {
    #[default]
    No,
    /// End, and leave nodes and proxies running for the next agent.
    Leave,
    /// End all proxies and nodes cleanly, then end.
    Drain,
}

/// Why the agent cannot run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error("cannot use {path}")]
    Directory { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("{path} was written for cluster {found}, not for {expected}")]
    ForeignDirectory { path: PathBuf, found: ClusterId, expected: ClusterId },
    /// Its nodes have ended; their data was left where it is.
    #[error(
        "this host was removed from the cluster, and its nodes have ended; to join again, it needs a new token and a new --dir"
    )]
    Removed,
}
