//! The authority of the cluster at one config server: it vouches for others, and for this server itself.
//!
//! ```text
//!   first `pollux up` --file--> FoundTrust --Raft--> State.trust --file in the own directory--> the next start
//!                                                       |
//!              agents <--certificates-- issue ----------+--> own credentials, renewed here
//! ```
//!
//! Every config server holds the keys, so that the loss of one costs nothing. The file beside Raft's database is what a start
//! goes by: with certificates that ran out while everything was off, the servers could not speak with each other.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use api::{Trust, TrustStage};
use base::{UnixMs, clock};
use planner::certificates::rotation::AUTHORITY_LATE_MS;
use planner::state::{Command, State};
use reqwest::RequestBuilder;
use trust::{
    Authority, CLOCK_LATE, CertificateStatus, Credentials, Identity, IdentityError, IssueError,
    Issued, NAME_LIFE, Name, NewKey,
};

use crate::controller::Controller;
use crate::peers::Peers;

/// How often the own certificate is looked at.
const LOOK: Duration = Duration::from_secs(10);
/// The same while the cluster has no authority yet: nobody gets a certificate before.
const FOUND: Duration = Duration::from_millis(50);
/// How often the leader looks what the others show, and the same in a rotation.
const LOOK_AROUND: Duration = Duration::from_secs(2);
const LOOK_ROTATING: Duration = Duration::from_millis(100);
/// Longest wait for one answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Pause after a step that failed.
const RETRY: Duration = Duration::from_millis(500);

/// The authorities with their keys, in the directory of a config server.
pub const AUTHORITIES_FILE: &str = "authorities.json";
/// Their certificates (PEM) beside it: for the command line, curl and the like.
pub const CERTIFICATES_FILE: &str = "authorities.pem";

/// Why there is no signer.
#[derive(Debug, thiserror::Error)]
pub enum SignerError {
    #[error("cannot use {path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{0} names no authority")]
    Empty(PathBuf),
    #[error(transparent)]
    Issue(#[from] IssueError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Signer {
    name: Name,
    /// Where people call this server: their programs compare it with the certificate.
    address: IpAddr,
    dir: PathBuf,
    credentials: Arc<Credentials>,
}

impl Signer {
    /// With what the own directory holds, or with the `first` authority of the cluster.
    pub(crate) fn open(
        dir: &Path,
        first: &Path,
        name: Name,
        address: IpAddr,
    ) -> Result<Arc<Signer>, SignerError> {
        let file = dir.join(AUTHORITIES_FILE);
        let trust = match read::<Trust>(&file) {
            Err(SignerError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Trust { authorities: vec![read(first)?], ..Trust::default() }
            }
            held => held?,
        };
        let identity =
            identity(&trust, &name, address)?.ok_or_else(|| SignerError::Empty(file.clone()))?;
        let credentials = Credentials::new(identity)?;
        write(dir, &trust)?;
        Ok(Arc::new(Signer { name, address, dir: dir.to_owned(), credentials }))
    }

    fn file(&self) -> PathBuf {
        self.dir.join(AUTHORITIES_FILE)
    }

    /// What this server shows to others.
    pub(crate) fn credentials(&self) -> &Arc<Credentials> {
        &self.credentials
    }

    /// Vouches for a process, by the authority that signs now. The certificate begins at `now`.
    pub(crate) fn issue(
        &self,
        state: &State,
        name: &Name,
        public_key: &str,
        now: UnixMs,
    ) -> Result<Issued, SignerError> {
        let signer = state.trust.signer().ok_or_else(|| SignerError::Empty(self.file()))?;
        Ok(signer.issue(name, public_key, &[], now)?)
    }

    /// Follows the state until it is aborted.
    pub(crate) async fn run(self: Arc<Signer>, controller: Arc<Controller>) {
        let mut states = controller.consensus.watch();
        let mut seen = None;
        loop {
            let state = Arc::clone(&states.borrow_and_update());
            let done = if state.trust.authorities.is_empty() {
                self.found(&controller).await
            } else {
                match self.follow(&state.trust, seen.as_ref()) {
                    Ok(()) => self.replace_old(&state.trust, &controller).await,
                    failed => failed,
                }
            };
            let pause = match done {
                Ok(()) if state.trust.authorities.is_empty() => FOUND,
                Ok(()) => {
                    seen = Some(state.trust.clone());
                    LOOK
                }
                Err(error) => {
                    tracing::error!(%error, "the authorities are not as they should be");
                    RETRY
                }
            };
            let is_news = |state: &Arc<State>| seen.as_ref() != Some(&state.trust);
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                news = states.wait_for(is_news) => {
                    if news.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Renews the own certificate by what the directory holds, for a server that has no state any more.
    pub(crate) async fn renew(self: Arc<Signer>) {
        loop {
            let held = read::<Trust>(&self.file());
            if let Err(error) = held.and_then(|trust| self.follow(&trust, Some(&trust))) {
                tracing::error!(%error, "the certificate is not renewed");
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// On the leader: looks what each config server shows, until it is aborted. A rotation waits for that.
    pub(crate) async fn look_around(self: Arc<Signer>, controller: Arc<Controller>, peers: Peers) {
        loop {
            let stage = controller.with(|state, _, _| state.trust.stage);
            if stage.is_ok() {
                let servers = controller.consensus.servers();
                let own = self.credentials.identity().status();
                let ask = servers.members.into_iter().map(|(id, address)| {
                    let request = peers.request(api::routes::SERVER_CERTIFICATE, &address);
                    let own = (id == servers.own_id).then(|| own.clone());
                    async move {
                        let answer = match own {
                            Some(own) => own,
                            None => ask(request).await,
                        };
                        (id, answer)
                    }
                });
                let answers = futures_util::future::join_all(ask).await;
                // Who does not lead any more remembers nothing.
                let _ = controller.with(|_, observed, _| {
                    // A server that does not answer for a moment still shows what it showed before.
                    let mut before = std::mem::take(&mut observed.servers);
                    for (id, answer) in answers {
                        let seen = answer.or_else(|| before.remove(&id).flatten());
                        observed.servers.insert(id, seen);
                    }
                });
            }
            let is_rotating = stage.is_ok_and(|stage| stage != TrustStage::Settled);
            tokio::time::sleep(if is_rotating { LOOK_ROTATING } else { LOOK_AROUND }).await;
        }
    }

    /// The state knows no authority yet: what this server holds becomes it, if this server leads.
    async fn found(&self, controller: &Controller) -> Result<(), SignerError> {
        let held: Trust = read(&self.file())?;
        if let Some(authority) = held.authorities.into_iter().next()
            && controller.with(|_, _, _| ()).is_ok()
            && let Err(error) = controller.commit(&Command::FoundTrust { authority }).await
        {
            tracing::debug!(%error, "another server was quicker, or leads");
        }
        Ok(())
    }

    /// An authority that ends within a year is replaced without being asked for.
    async fn replace_old(&self, trust: &Trust, controller: &Controller) -> Result<(), SignerError> {
        let now = clock::unix_ms();
        let is_old =
            |authority: &Authority| now.plus_ms(AUTHORITY_LATE_MS) >= authority.expires_at();
        let is_settled = trust.stage == TrustStage::Settled;
        if is_settled && trust.signer().is_some_and(is_old) && controller.with(|_, _, _| ()).is_ok()
        {
            let authority = Authority::create(self.name.cluster, now)?;
            if let Err(error) = controller.commit(&Command::RotateTrust { authority }).await {
                tracing::warn!(%error, "the old authority is not replaced yet");
            }
        }
        Ok(())
    }

    /// Keeps file and own certificate as the state wants them.
    fn follow(&self, trust: &Trust, seen: Option<&Trust>) -> Result<(), SignerError> {
        if seen != Some(trust) {
            write(&self.dir, trust)?;
        }
        let held = self.credentials.identity();
        let signer = trust.signer().ok_or_else(|| SignerError::Empty(self.file()))?;
        let signer = signer.fingerprint()?;
        let is_due = held.own.as_ref().is_none_or(|own| own.is_due(&signer, clock::unix_ms()));
        if is_due {
            if let Some(identity) = identity(trust, &self.name, self.address)? {
                self.credentials.replace(identity)?;
                tracing::info!("new certificate");
            }
        } else if held.authorities != trust.certificates() {
            self.credentials.replace(Identity { authorities: trust.certificates(), ..held })?;
        }
        Ok(())
    }
}

async fn ask(request: RequestBuilder) -> Option<CertificateStatus> {
    let answer = request.timeout(ANSWER).send().await.ok()?;
    answer.error_for_status().ok()?.json::<Option<CertificateStatus>>().await.ok()?
}

/// A new certificate for this server, which needs nobody else for it. So nobody tells it that its clock is behind, and the certificate
/// lasts for longer: it gives a thief nothing that the keys of the authorities beside it do not.
fn identity(trust: &Trust, name: &Name, address: IpAddr) -> Result<Option<Identity>, SignerError> {
    let Some(signer) = trust.signer() else { return Ok(None) };
    let key = NewKey::generate()?;
    let (now, life) = (clock::unix_ms(), NAME_LIFE + CLOCK_LATE);
    let issued = signer.issue_for(name, &key.public(), &[address], now, life)?;
    let authorities = trust.certificates();
    Ok(Some(Identity { cluster: name.cluster, authorities, own: Some(key.certified(issued)) }))
}

/// Gives the authorities to a config server that joins, before its first start: `dir` is its directory.
pub fn hold(dir: &Path, trust: &Trust) -> Result<(), SignerError> {
    write(dir, trust)
}

fn read<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, SignerError> {
    let failed = |source| SignerError::File { path: path.to_owned(), source };
    let text = fs::read(path).map_err(failed)?;
    serde_json::from_slice(&text).map_err(|error| failed(error.into()))
}

fn write(dir: &Path, trust: &Trust) -> Result<(), SignerError> {
    let save = |name: &str, bytes: &[u8]| {
        let path = dir.join(name);
        base::file::replace(&path, bytes).map_err(|source| SignerError::File { path, source })
    };
    let json = serde_json::to_vec_pretty(trust).expect("plain data always has a JSON form");
    save(AUTHORITIES_FILE, &json)?;
    save(CERTIFICATES_FILE, trust.certificates().concat().as_bytes())
}
