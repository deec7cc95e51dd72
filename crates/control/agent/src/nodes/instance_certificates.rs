//! The certificates that the nodes and proxies of this host show to clients.
//!
//! ```text
//!   orders --provide--> <agent>/tls/<instance>.<0 or 1>.pem --adopt--> tls-cert-file and tls-key-file in the same orders
//! ```
//!
//! Invariants
//! - Orders take effect only after an attempt to get their certificates, so a TLS port opens with its certificate.
//! - A new certificate goes into the other file of its instance. So the parameters change, and the processes read the new file.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::client::Client;
use api::{CertificateOrder, HostOrders, InstanceCertificateRequest};
use base::UnixMs;
use base::clock::unix_ms;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use trust::{NewKey, SERVER_LIFE};

use crate::basics::directory::create_private;

const FOLDER: &str = "tls";
/// The orders wait meanwhile, and they carry leases. So no further certificate is begun after this time.
const BUDGET: Duration = Duration::from_millis(100);
const ANSWER: Duration = Duration::from_secs(1);
/// The pause after a failure.
const RETRY: Duration = Duration::from_secs(1);

/// The first line of a file, as JSON. Readers of PEM skip that line.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Held {
    instance: String,
    /// Counts the certificates of the instance.
    number: u64,
    version: String,
    made_at: UnixMs,
}

#[derive(Debug)]
pub(crate) struct InstanceCertificates {
    folder: PathBuf,
    host: String,
    held: Mutex<BTreeMap<String, Held>>,
    /// The time of the last failure. The lock admits one [`InstanceCertificates::provide`] at a time.
    failed: tokio::sync::Mutex<Option<Instant>>,
}

impl InstanceCertificates {
    /// Goes on with the files of an earlier agent in `dir`.
    pub(crate) fn open(dir: &Path, host: &str) -> InstanceCertificates {
        let folder = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).join(FOLDER);
        let read = |entry: fs::DirEntry| -> Option<Held> {
            let path = Some(entry.path()).filter(|it| it.extension() == Some("pem".as_ref()))?;
            serde_json::from_str(fs::read_to_string(path).ok()?.lines().next()?).ok()
        };
        let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
        let mut found = Vec::from_iter(entries.filter_map(read));
        found.sort_by_key(|held| held.number);
        let held = Mutex::new(found.into_iter().map(|it| (it.instance.clone(), it)).collect());
        InstanceCertificates { folder, host: host.to_owned(), held, failed: Default::default() }
    }

    fn held(&self) -> MutexGuard<'_, BTreeMap<String, Held>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, instance: &str, number: u64) -> PathBuf {
        self.folder.join(format!("{instance}.{}.pem", number % 2))
    }

    /// Gets the certificates that are missing, and then those that are outdated. The next orders continue with the rest.
    pub(crate) async fn provide(
        &self,
        client: &Client,
        orders: &BTreeMap<String, CertificateOrder>,
    ) {
        let mut failed = self.failed.lock().await;
        if failed.is_some_and(|at| at.elapsed() < RETRY) {
            return;
        }
        let (begun, now) = (Instant::now(), unix_ms());
        let is_good = |held: &Held, order: &CertificateOrder| {
            let age = Duration::from_millis(now.0.abs_diff(held.made_at.0));
            held.version == order.version && age < SERVER_LIFE / 2
        };
        let mut due = Vec::from_iter(orders.iter().filter_map(|(instance, order)| {
            match self.held().get(instance) {
                Some(held) if is_good(held, order) => None,
                held => Some((held.map_or(0, |held| held.number + 1), instance, order)),
            }
        }));
        due.sort_by_key(|(number, ..)| *number);
        for (number, instance, order) in due {
            if let Err(error) = self.renew(client, instance, number, order).await {
                if failed.replace(Instant::now()).is_none() {
                    tracing::warn!(instance, %error, "the instance gets no certificate for its clients yet");
                }
                return;
            }
            if begun.elapsed() > BUDGET {
                break;
            }
        }
        *failed = None;
    }

    async fn renew(
        &self,
        client: &Client,
        instance: &str,
        number: u64,
        order: &CertificateOrder,
    ) -> Result<(), Box<dyn Error>> {
        let (version, pem) = match &order.pem {
            Some(pem) => (order.version.clone(), pem.clone()),
            None => {
                let key = NewKey::generate()?;
                let request = InstanceCertificateRequest {
                    instance: instance.to_owned(),
                    public_key: key.public(),
                };
                let issued =
                    timeout(ANSWER, client.certify_instance(&self.host, &request)).await??;
                (issued.version, key.pem_with(&issued.certificate))
            }
        };
        let held = Held { instance: instance.to_owned(), number, version, made_at: unix_ms() };
        create_private(&self.folder)?;
        let text = format!("{}\n{pem}", serde_json::to_string(&held)?);
        base::file::replace(&self.file(instance, number), text.as_bytes())?;
        tracing::info!(instance, "new certificate for clients");
        self.held().insert(instance.to_owned(), held);
        Ok(())
    }

    /// Names the files in the parameters of nodes and proxies, and removes the files that no order needs.
    pub(crate) fn adopt(&self, orders: &mut HostOrders) {
        let (mut held, mut in_use) = (self.held(), BTreeSet::new());
        let nodes = orders.nodes.iter_mut().map(|it| (&it.instance, &mut it.params));
        let proxies = orders.proxies.iter_mut().map(|it| (&it.instance, &mut it.params));
        for (instance, params) in nodes.chain(proxies) {
            let is_ordered = orders.endpoints.certificates.contains_key(instance);
            if let Some(held) = held.get(instance).filter(|_| is_ordered) {
                name_file(params, &self.file(instance, held.number));
            }
            // After a loss of the config servers, a node may keep older orders.
            if params.get("tls-cert-file").is_some_and(|it| Path::new(it).starts_with(&self.folder))
            {
                in_use.insert(instance);
            }
        }
        let wanted = &orders.endpoints.certificates;
        let is_unused =
            |name: &String, _: &mut Held| !in_use.contains(name) && !wanted.contains_key(name);
        for (instance, _) in held.extract_if(.., is_unused) {
            if let Err(error) =
                (0..2).try_for_each(|it| base::file::remove(&self.file(&instance, it)))
            {
                tracing::warn!(instance, %error, "an unused certificate stays");
            }
        }
    }
}

fn name_file(params: &mut BTreeMap<String, String>, file: &Path) {
    for name in ["tls-cert-file", "tls-key-file"] {
        params.insert(name.to_owned(), file.display().to_string());
    }
    // By default, Redis requires certificates of clients. Without a CA for those certificates, no client could connect.
    if !params.keys().any(|name| name.starts_with("tls-ca-cert-")) {
        params.entry("tls-auth-clients".to_owned()).or_insert_with(|| "no".to_owned());
    }
}
