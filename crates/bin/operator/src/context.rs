//! The connections to Kubernetes and to the config servers.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use api::JoinAnswer;
use api::client::greeting::JoinSecret;
use api::client::{Client, ClientError, LEADER_WAIT};
use futures_util::future::join_all;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Namespace, Pod, Secret};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::{Mutex, OnceCell, watch};
use tokio::time::{sleep, timeout};

/// The name of the operator in the audit log, and as a manager of fields.
pub(crate) const NAME: &str = "pollux-operator";
/// The pause before the next look at work that is under way.
pub(crate) const SOON: Duration = Duration::from_secs(1);
/// The pause before the next look at a resource that is settled or refused.
pub(crate) const LATER: Duration = Duration::from_secs(5);
/// The label of Services and Secrets that the operator has created. Its value is [`NAME`].
pub(crate) const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Velero gives this label to each object that it restores. Such an object has lost its owners and its status.
pub(crate) const RESTORED: &str = "velero.io/restore-name";
const JOIN_KEY: &str = "secret";
const API_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Kubernetes(#[from] kube::Error),
    #[error(transparent)]
    Pollux(#[from] ClientError),
    /// A user must change the resource, or an object that the resource names.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Unavailable(String),
}

impl Error {
    /// Whether the request was certainly not carried out, and waiting alone may not help.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Error::Invalid(_) => true,
            Error::Pollux(ClientError::Refused(refusal)) => refusal.status() < 500,
            Error::Kubernetes(_) | Error::Pollux(_) | Error::Unavailable(_) => false,
        }
    }
}

/// An object of Kubernetes in the namespace of the operator.
pub(crate) trait Object:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned
{
}

impl<
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
> Object for K
{
}

pub(crate) struct Context {
    pub(crate) peers: Vec<String>,
    pub(crate) stateful_set: String,
    /// Held while the module `owners` compares its record with the resources.
    pub(crate) owners: Mutex<()>,
    kube: kube::Client,
    /// Kubernetes updates this file when the Secret changes.
    secret_file: PathBuf,
    /// The name of the Secret for `secret_file`, if the operator must create that Secret.
    create_secret: Option<String>,
    /// Stands in for `secret_file`, which appears up to two minutes after its Secret.
    first_secret: OnceCell<String>,
    /// `None`: no peer has named a cluster yet.
    cluster: watch::Sender<Option<(JoinAnswer, Arc<Client>)>>,
}

impl Context {
    pub(crate) async fn new(
        peers: Vec<String>,
        secret_file: PathBuf,
        create_secret: Option<String>,
        stateful_set: String,
    ) -> anyhow::Result<Context> {
        if create_secret.is_none() {
            JoinSecret::read(&secret_file).context("--secret-file")?;
        }
        let kube = kube::Client::try_default().await.context("no access to Kubernetes")?;
        let (owners, first_secret, cluster) = Default::default();
        Ok(Context {
            peers,
            stateful_set,
            owners,
            kube,
            secret_file,
            create_secret,
            first_secret,
            cluster,
        })
    }

    pub(crate) fn api<K: Object>(&self) -> Api<K> {
        Api::default_namespaced(self.kube.clone())
    }

    pub(crate) async fn get<K: Object>(&self, name: &str) -> Result<Option<K>, Error> {
        in_time(self.api().get_opt(name)).await
    }

    pub(crate) async fn list<K: Object>(&self, labels: &str) -> Result<Vec<K>, Error> {
        Ok(in_time(self.api::<K>().list(&ListParams::default().labels(labels))).await?.items)
    }

    /// The StatefulSet of the hosts. Fails while the chart is being removed.
    pub(crate) async fn hosts(&self) -> Result<StatefulSet, Error> {
        let set = self.get::<StatefulSet>(&self.stateful_set).await?;
        let missing =
            || Error::Unavailable(format!("StatefulSet {} is missing", self.stateful_set));
        set.filter(|set| set.metadata.deletion_timestamp.is_none()).ok_or_else(missing)
    }

    pub(crate) async fn pods(&self, set: &StatefulSet) -> Result<Vec<Pod>, Error> {
        let labels = set.spec.iter().flat_map(|spec| &spec.selector.match_labels).flatten();
        let labels = Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}")));
        self.list(&labels.join(",")).await
    }

    pub(crate) async fn is_namespace_deleted(&self) -> Result<bool, Error> {
        let namespaces = Api::<Namespace>::all(self.kube.clone());
        let own = in_time(namespaces.get(self.kube.default_namespace())).await?;
        Ok(own.metadata.deletion_timestamp.is_some())
    }

    /// Creates a new object, or replaces an object that was read. Fails if another writer was faster.
    pub(crate) async fn save<K: Object + Serialize>(
        &self,
        name: &str,
        mut object: K,
    ) -> Result<K, Error> {
        object.meta_mut().name = Some(name.to_owned());
        let (api, params) = (self.api::<K>(), PostParams::default());
        match object.resource_version() {
            Some(_) => in_time(api.replace(name, &params, &object)).await,
            None => in_time(api.create(&params, &object)).await,
        }
    }

    /// Changes some fields of an object that users may edit too. Fails if the object has changed since it was read.
    pub(crate) async fn edit<K: Object>(&self, object: &K, mut fields: Value) -> Result<(), Error> {
        fields["metadata"]["resourceVersion"] = object.resource_version().into();
        let (name, params) = (object.name_any(), PatchParams::default());
        in_time(self.api::<K>().patch(&name, &params, &Patch::Merge(fields))).await.map(drop)
    }

    /// Creates a Secret with a random value, unless that Secret exists. It has no owner, and so stays as the volumes do.
    pub(crate) async fn provide_secret(&self, name: &str, key: &str) -> Result<Secret, Error> {
        if let Some(secret) = self.get(name).await? {
            return Ok(secret);
        }
        let value = base::random::token::<24>().map_err(|it| Error::Unavailable(it.to_string()))?;
        let mut secret =
            Secret { string_data: Some([(key.to_owned(), value)].into()), ..Secret::default() };
        secret.labels_mut().insert(MANAGED_BY.to_owned(), NAME.to_owned());
        self.save(name, secret).await
    }

    /// Creates the object, or sets the fields that the operator manages.
    pub(crate) async fn apply<K: Object>(&self, name: &str, fields: Value) -> Result<(), Error> {
        in_time(self.api::<K>().patch(
            name,
            &PatchParams::apply(NAME).force(),
            &patch::<K>(name, fields),
        ))
        .await
        .map(drop)
    }

    pub(crate) async fn delete<K: Object>(&self, name: &str) -> Result<(), Error> {
        match in_time(self.api::<K>().delete(name, &DeleteParams::default())).await {
            Err(Error::Kubernetes(kube::Error::Api(status))) if status.is_not_found() => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// Fails if the resource has changed since it was read, so that an outdated status never replaces a newer status.
    pub(crate) async fn set_status<K: Object>(
        &self,
        resource: &K,
        status: &impl Serialize,
    ) -> Result<K, Error> {
        let fields =
            json!({"metadata": {"resourceVersion": resource.resource_version()}, "status": status});
        let (name, params) = (resource.name_any(), PatchParams::apply(NAME).force());
        in_time(self.api::<K>().patch_status(&name, &params, &patch::<K>(&name, fields))).await
    }

    pub(crate) fn pollux(&self) -> Result<Arc<Client>, Error> {
        Ok(Arc::clone(&self.cluster.borrow().as_ref().ok_or_else(no_cluster)?.1))
    }

    /// A client whose operations carry the name of `caller`.
    pub(crate) fn pollux_as(&self, caller: &str) -> Result<Client, Error> {
        connect(&self.cluster.borrow().as_ref().ok_or_else(no_cluster)?.0, caller)
    }

    /// Keeps the credentials and the addresses of the cluster up to date: authorities rotate, and config servers move.
    pub(crate) async fn follow_cluster(&self) {
        loop {
            if let Err(error) = self.refresh().await {
                tracing::warn!(%error, "the cluster is not reached");
            }
            sleep(if self.pollux().is_ok() { LATER } else { SOON }).await;
        }
    }

    async fn join_secret(&self) -> Result<JoinSecret, Error> {
        let secret = match &self.create_secret {
            Some(name) if !self.secret_file.exists() => {
                let provide = || async {
                    secret_text(&self.provide_secret(name, JOIN_KEY).await?, name, JOIN_KEY)
                };
                JoinSecret::new(self.first_secret.get_or_try_init(provide).await?.trim())
            }
            _ => JoinSecret::read(&self.secret_file),
        };
        secret.map_err(|error| Error::Invalid(error.to_string()))
    }

    async fn refresh(&self) -> Result<(), Error> {
        let secret = self.join_secret().await?;
        let greetings = join_all(self.peers.iter().map(|peer| secret.greet(peer))).await;
        let Some(found) = greetings.iter().flatten().find_map(|it| it.cluster.clone()) else {
            let why = greetings[0]
                .as_ref()
                .err()
                .map_or("has no cluster yet".to_owned(), ToString::to_string);
            return Err(Error::Unavailable(format!("{} {why}", self.peers[0])));
        };
        if self.cluster.borrow().as_ref().is_none_or(|(known, _)| *known != found) {
            tracing::info!(cluster = %found.cluster, "new credentials");
            let client = Arc::new(connect(&found, NAME)?);
            self.cluster.send_replace(Some((found, client)));
        }
        let pollux = self.pollux()?;
        // This request finds the leader, which the next request then reaches first.
        pollux.hosts().await?;
        let servers = pollux.cluster().await?;
        if servers.leader == Some(servers.server) {
            pollux.learn(&Vec::from_iter(servers.members.into_iter().map(|member| member.address)));
        }
        Ok(())
    }
}

pub(crate) fn secret_text(secret: &Secret, name: &str, key: &str) -> Result<String, Error> {
    let invalid = |problem: &str| Error::Invalid(format!("key {key} of Secret {name} {problem}"));
    let bytes = secret.data.as_ref().and_then(|data| data.get(key)).filter(|it| !it.0.is_empty());
    let bytes = bytes.ok_or_else(|| invalid("is missing or empty"))?;
    String::from_utf8(bytes.0.clone()).map_err(|_| invalid("is not UTF-8"))
}

/// Runs `step` again and again, and logs `failure` with each new error.
pub(crate) async fn repeat(
    pause: Duration,
    failure: &str,
    mut step: impl AsyncFnMut() -> Result<(), Error>,
) {
    let mut last = None;
    loop {
        let error = step().await.err().map(|error| error.to_string());
        if error.is_some() && error != last {
            tracing::warn!(error, "{failure}");
        }
        last = error;
        sleep(pause).await;
    }
}

/// The error policy of the controllers.
pub(crate) fn retry<K, E>(_: Arc<K>, _: &E, _: Arc<Context>) -> Action {
    Action::requeue(LATER)
}

fn connect(cluster: &JoinAnswer, caller: &str) -> Result<Client, Error> {
    let client = Client::joined(cluster).map_err(|error| Error::Unavailable(error.to_string()))?;
    Ok(client.seeded(cluster.config_servers.clone()).patient(LEADER_WAIT).called_by(caller))
}

fn no_cluster() -> Error {
    Error::Unavailable("the hosts have not formed a cluster yet".to_owned())
}

fn patch<K: Object>(name: &str, mut fields: Value) -> Patch<Value> {
    fields["metadata"]["name"] = name.into();
    fields["apiVersion"] = K::api_version(&()).into();
    fields["kind"] = K::kind(&()).into();
    Patch::Apply(fields)
}

pub(crate) async fn in_time<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, Error> {
    let late = |_| Error::Unavailable("the API server does not answer".to_owned());
    Ok(timeout(API_TIMEOUT, request).await.map_err(late)??)
}
