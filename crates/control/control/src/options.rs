//! The options of a config server, and the errors that keep it from running.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use base::ClusterId;
use discovery::SentinelOptions;
use programs::Programs;
use trust::Name;

use crate::consensus::{Members, OpenError, ServerId};
use crate::directory::DirectoryError;
use crate::signer::{Signer, SignerError};

/// How to run a config server.
#[derive(Clone)]
pub struct Options {
    /// The directory of this config server.
    pub dir: PathBuf,
    /// Address of REST and Raft; port 0 takes a free one (with a single server only).
    pub listen: SocketAddr,
    pub server_id: ServerId,
    pub members: Members,
    /// `host:port` at which config servers are searched when they have moved.
    pub seeds: Vec<String>,
    pub cluster: ClusterId,
    /// Known to the processes of this cluster only.
    pub secret: String,
    /// The file with the authority that the first `pollux up` made (JSON of [`trust::Authority`]). It is used until the Raft
    /// state has an authority. `None`: links inside of the cluster are not encrypted.
    pub authority: Option<PathBuf>,
    /// Where clients that speak the protocol of Redis Sentinel are served.
    pub sentinel: SentinelOptions,
    /// The port of the gateway for other regions, on the IP of `listen`. It is open only while the cluster has a global
    /// instance. `None`: the default port; 0: any free port.
    pub region_port: Option<u16>,
    /// Whether to probe processes on silent hosts and shared stores in the background. Tests with made-up hosts turn this off.
    pub probes: bool,
    /// `None`: the server is not a process of its own, and cannot be upgraded.
    pub programs: Option<Arc<Programs>>,
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options")
            .field("dir", &self.dir)
            .field("listen", &self.listen)
            .field("server_id", &self.server_id)
            .field("members", &self.members)
            .field("cluster", &self.cluster)
            .field("sentinel", &self.sentinel)
            .finish_non_exhaustive()
    }
}

impl Options {
    /// Refuses options with which no server can start.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let members = self.members.addresses();
        if matches!(self.members, Members::Founders(_)) && !members.contains_key(&self.server_id) {
            let members = members.keys().copied().collect();
            return Err(StartError::NotAMember { server: self.server_id, members });
        }
        if self.secret.is_empty() { Err(StartError::NoSecret) } else { Ok(()) }
    }

    /// `None` if links are not encrypted.
    pub(crate) fn signer(&self) -> Result<Option<Arc<Signer>>, SignerError> {
        let name = Name::config(self.cluster, self.server_id);
        let open = |first: &PathBuf| Signer::open(&self.dir, first, name, self.listen.ip());
        self.authority.as_ref().map(open).transpose()
    }
}

/// Why a config server does not run.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("server {server} is not one of the members {members:?}")]
    NotAMember { server: ServerId, members: Vec<ServerId> },
    #[error("the secret is empty")]
    NoSecret,
    #[error(transparent)]
    Signer(#[from] SignerError),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error("cannot listen on {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error(transparent)]
    Consensus(#[from] OpenError),
    #[error("serving ended: {0}")]
    Serve(io::Error),
    /// Most likely a disk failure. No confirmed change is lost, and the server confirms no more changes.
    #[error("this server can take part no more: {0}")]
    Failed(String),
}
