//! The certificates of a host: that of its agent, and one for each of its nodes and proxies.
//!
//! ```text
//!   orders: authorities, names --> key made here --public part--> config server --certificate--> <agent>/certificates/<name>.json
//!                                                                                                   |  read again by its process
//!   report: what is in use  <-----------------------------------------------------------------------'
//! ```
//!
//! Invariants
//! - A private key is made on this host and stays here, in a file for this user only.
//! - What the authorities are is told by the config servers; a certificate is renewed when half of its life is over.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io};

use api::client::{Client, ClientError};
use api::{Backoff, CertificateRequest, NodeReport, ProcessState, ProxyReport, TrustOrder};
use base::Tick;
use base::clock::{tick, unix_ms};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use trust::{CertificateStatus, Credentials, Identity, IdentityError, Issued, Name, NewKey};

use crate::basics::directory::create_private;

/// How often certificates are looked at, when nothing else makes for it.
const LOOK: Duration = Duration::from_secs(10);
/// Pause after a certificate that was not given.
const RETRY: Backoff = Backoff { first_ms: 100, max_ms: 1_000 };

/// Longest wait for one certificate.
const ANSWER: Duration = Duration::from_secs(5);

/// A process reads its file again within a second. After this time, ms, it uses what is there, even if it does not say so.
const READ_MS: u64 = 2000;

const FOLDER: &str = "certificates";
const AGENT_FILE: &str = "agent.json";

/// What the host needs, as ordered.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Wishes {
    pub trust: Option<TrustOrder>,
    /// Its nodes and proxies.
    pub names: Vec<Name>,
}

/// Handle of the certificates of a host.
#[derive(Clone, Debug)]
pub(crate) struct Certificates {
    /// Of the agent.
    name: Name,
    folder: PathBuf,
    /// Whom this host believes, for other programs.
    authorities: PathBuf,
    own: Arc<Credentials>,
    files: Arc<Mutex<Files>>,
}

/// What lies in the files.
#[derive(Debug, Default)]
struct Files {
    agent: Option<CertificateStatus>,
    /// Those of nodes and proxies, by `node-1`.
    others: BTreeMap<String, Held>,
    /// What each of these was last known to use: it takes up to a second until it has read a new file.
    used: BTreeMap<String, CertificateStatus>,
    /// Why certificates are not renewed.
    trouble: Option<String>,
}

/// An identity with what is told of it ten times a second.
#[derive(Debug)]
struct Held {
    seal: String,
    status: Option<CertificateStatus>,
    identity: Identity,
    since: Tick,
}

impl From<Identity> for Held {
    fn from(identity: Identity) -> Held {
        Held { seal: identity.seal(), status: identity.status(), identity, since: tick() }
    }
}

/// Why a certificate was not renewed.
#[derive(Debug, thiserror::Error)]
enum RenewError {
    #[error("no certificate from the config servers: {0}")]
    Refused(#[from] ClientError),
    #[error("no answer from the config servers")]
    Silent,
    #[error("cannot write it: {0}")]
    Write(#[from] io::Error),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl Certificates {
    /// Goes on with what an earlier agent has left in `dir`; with nothing but whom to believe the first time.
    pub(crate) fn open(
        dir: &Path,
        name: Name,
        authorities: &Path,
    ) -> Result<Certificates, IdentityError> {
        let folder = dir.join(FOLDER);
        let failed = |source| IdentityError::Read { path: folder.clone(), source };
        create_private(&folder).map_err(failed)?;
        let own = Identity::load(&folder.join(AGENT_FILE)).and_then(Credentials::new);
        let own = match own {
            Ok(own) => own,
            Err(error) => {
                // The first time there is none.
                if folder.join(AGENT_FILE).exists() {
                    tracing::warn!(%error, "the agent asks for a new certificate");
                }
                Credentials::new(Identity::stranger(name.cluster, authorities)?)?
            }
        };
        let mut files = Files { agent: own.identity().status(), ..Files::default() };
        for entry in fs::read_dir(&folder).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if path.is_dir() {
                continue;
            }
            if path.extension() != Some("json".as_ref()) {
                // What an agent that was killed had not put in place: no process has read it.
                fs::remove_file(&path).map_err(failed)?;
                continue;
            }
            if path.file_name() != Some(AGENT_FILE.as_ref())
                && let Some(name) = path.file_stem().and_then(|name| name.to_str())
                && let Ok(identity) = Identity::load(&path)
            {
                files.others.insert(name.to_owned(), identity.into());
            }
        }
        let (authorities, files) = (authorities.to_owned(), Arc::new(Mutex::new(files)));
        Ok(Certificates { name, folder, authorities, own, files })
    }

    /// Those of the agent itself.
    pub(crate) fn own(&self) -> Arc<Credentials> {
        Arc::clone(&self.own)
    }

    /// Whether the agent still waits for its first certificate.
    pub(crate) fn is_stranger(&self) -> bool {
        self.own.identity().own.is_none()
    }

    /// Why there is no new certificate, if one is needed.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.files().trouble.clone()
    }

    /// Where `process`, say `node-1`, reads its own.
    pub(crate) fn file(&self, process: &str) -> PathBuf {
        self.folder.join(format!("{process}.json"))
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What the processes of the host use: of a node that runs only what it has said itself.
    pub(crate) fn in_use(
        &self,
        nodes: &[NodeReport],
        proxies: &[ProxyReport],
    ) -> Vec<CertificateStatus> {
        let now = tick();
        let mut files = self.files();
        let Files { agent, others, used, .. } = &mut *files;
        let mut told: Vec<CertificateStatus> = agent.iter().cloned().collect();
        let mut tell = |name: String, process: &ProcessState, is_read: &dyn Fn(&Held) -> bool| {
            if let Some(held) = others.get(&name)
                && let Some(status) = &held.status
                && (process.running().is_none() || is_read(held))
            {
                used.insert(name.clone(), status.clone());
            }
            told.extend(used.get(&name).cloned());
        };
        for NodeReport { node, process, state, .. } in nodes {
            let said = state.as_ref().and_then(|state| state.credentials.as_ref());
            tell(node.to_string(), process, &|held| said == Some(&held.seal));
        }
        for ProxyReport { proxy, process, .. } in proxies {
            tell(proxy.to_string(), process, &|held| now.ms_since(held.since) >= READ_MS);
        }
        told
    }

    /// Asks for certificates as they are needed, until it is dropped.
    pub(crate) async fn keep(self, client: Arc<Client>, mut wishes: watch::Receiver<Wishes>) {
        let (mut told, mut failures) = (None, 0_u32);
        loop {
            let wanted = wishes.borrow_and_update().clone();
            let trouble =
                self.renew_all(&client, &wanted).await.err().map(|error| error.to_string());
            if trouble != told {
                match &trouble {
                    // The config servers of a new cluster may be a moment late.
                    Some(why) if self.is_stranger() => {
                        tracing::info!(why, "waiting for the first certificate");
                    }
                    Some(why) => tracing::warn!(why, "certificates are not renewed"),
                    None => tracing::info!("certificates are renewed"),
                }
            }
            // The start of a host waits for its first certificate, so that pause does not grow.
            failures =
                if told.is_none() || self.is_stranger() { 1 } else { failures.saturating_add(1) };
            let pause = if trouble.is_some() { RETRY.pause(failures) } else { LOOK };
            self.files().trouble.clone_from(&trouble);
            told = trouble;
            tokio::select! {
                () = sleep(pause) => {}
                changed = wishes.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
        }
    }

    async fn renew_all(&self, client: &Client, wanted: &Wishes) -> Result<(), RenewError> {
        let own = self.own.identity();
        let order = match &wanted.trust {
            Some(order) => order.clone(),
            // Orders are for those that have a certificate: the first one is asked for without.
            None if own.own.is_none() => {
                TrustOrder { authorities: own.authorities.clone(), signer: String::new() }
            }
            None => return Ok(()),
        };
        if let Some(new) = self.renew(client, self.name.clone(), &own, &order).await? {
            new.save(&self.folder.join(AGENT_FILE))?;
            base::file::replace(&self.authorities, new.authorities.concat().as_bytes())?;
            let status = new.status();
            self.own.replace(new)?;
            self.files().agent = status;
        }
        if wanted.trust.is_none() {
            return Ok(());
        }
        let cluster = self.name.cluster;
        for name in &wanted.names {
            let label = name.label();
            let nothing = || Identity { cluster, authorities: Vec::new(), own: None };
            let held = self.files().others.get(&label).map(|held| held.identity.clone());
            let held = held.unwrap_or_else(nothing);
            if let Some(new) = self.renew(client, name.clone(), &held, &order).await? {
                new.save(&self.file(&label))?;
                self.files().others.insert(label, new.into());
            }
        }
        self.forget_others(&wanted.names)
    }

    /// What takes the place of `held`, if anything has to.
    async fn renew(
        &self,
        client: &Client,
        name: Name,
        held: &Identity,
        order: &TrustOrder,
    ) -> Result<Option<Identity>, RenewError> {
        let own = match &held.own {
            Some(own) if !own.is_due(&order.signer, unix_ms()) => {
                if held.authorities == order.authorities {
                    return Ok(None);
                }
                own.clone()
            }
            Some(_) | None => {
                let key = NewKey::generate()?;
                let now = unix_ms();
                let request =
                    CertificateRequest { name, public_key: key.public(), time: Some(now) };
                let asked = timeout(ANSWER, client.certify(&self.name.id, &request)).await;
                let issued = asked.map_err(|_| RenewError::Silent)??;
                tracing::info!(name = %issued.name, "new certificate");
                // The clock of this host says when it is due.
                key.certified(Issued { issued_at: now, ..issued })
            }
        };
        let authorities = order.authorities.clone();
        Ok(Some(Identity { cluster: self.name.cluster, authorities, own: Some(own) }))
    }

    /// Removes what belongs to processes that this host does not have any more.
    fn forget_others(&self, kept: &[Name]) -> Result<(), RenewError> {
        let kept: Vec<String> = kept.iter().map(Name::label).collect();
        let gone: Vec<String> =
            self.files().others.keys().filter(|name| !kept.contains(name)).cloned().collect();
        for name in gone {
            base::file::remove(&self.file(&name))?;
            let mut files = self.files();
            files.others.remove(&name);
            files.used.remove(&name);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, NodeId};
    use trust::Authority;

    use super::*;

    #[test]
    fn what_was_not_put_in_place_does_not_count() {
        let cluster = ClusterId(1);
        let authority = Authority::create(cluster, unix_ms()).unwrap();
        let identity = || {
            let (name, key) = (Name::node(cluster, NodeId(2)), NewKey::generate().unwrap());
            let issued = authority.issue(&name, &key.public(), &[], unix_ms()).unwrap();
            let authorities = vec![authority.certificate.clone()];
            Identity { cluster, authorities, own: Some(key.certified(issued)) }
        };
        let dir = tempfile::tempdir().unwrap();
        let (folder, believed) = (dir.path().join(FOLDER), dir.path().join("authorities.pem"));
        create_private(&folder).unwrap();
        base::file::replace(&believed, authority.certificate.as_bytes()).unwrap();
        let (in_place, newer) = (identity(), identity());
        in_place.save(&folder.join("node-2.json")).unwrap();
        let left = folder.join("node-2.json.tmp");
        fs::write(&left, serde_json::to_vec(&newer).unwrap()).unwrap();

        let agent = Name::agent(cluster, "a");
        let certificates = Certificates::open(dir.path(), agent, &believed).unwrap();
        assert_eq!(certificates.files().others["node-2"].seal, in_place.seal());
        assert!(!left.exists());
    }
}
