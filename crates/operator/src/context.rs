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
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The name of the operator in the audit log, and as a manager of fields.
pub(crate) const NAME: &str = "pollux-operator";
/// The pause before the next look at work that is under way.
pub(crate) const SOON: Duration = Duration::from_secs(1);
/// The pause before the next look at a resource that is settled or refused.
pub(crate) const LATER: Duration = Duration::from_secs(5);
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
    kube: kube::Client,
    /// Kubernetes updates this file when the Secret changes.
    secret_file: PathBuf,
    /// `None`: no peer has named a cluster yet.
    cluster: watch::Sender<Option<(JoinAnswer, Arc<Client>)>>,
}

impl Context {
    pub(crate) async fn new(
        peers: Vec<String>,
        secret_file: PathBuf,
        stateful_set: String,
    ) -> anyhow::Result<Context> {
        JoinSecret::read(&secret_file).context("--secret-file")?;
        let kube = kube::Client::try_default().await.context("no access to Kubernetes")?;
        Ok(Context { peers, stateful_set, kube, secret_file, cluster: watch::Sender::new(None) })
    }

    pub(crate) fn api<K: Object>(&self) -> Api<K> {
        Api::default_namespaced(self.kube.clone())
    }

    pub(crate) async fn get<K: Object>(&self, name: &str) -> Result<Option<K>, Error> {
        in_time(self.api().get_opt(name)).await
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

    async fn refresh(&self) -> Result<(), Error> {
        let secret = JoinSecret::read(&self.secret_file)
            .map_err(|error| Error::Invalid(error.to_string()))?;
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
