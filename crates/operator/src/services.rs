//! The Service of each instance, and its EndpointSlice, which follows the master or the serving proxies.
//!
//! An outdated slice cannot cause a wrong write: a former master does not listen at the port of its instance.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use api::{Edition, InstanceStatus, ProxyWord};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::reflector::Store;
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::context::{self, Context, Error, SOON};
use crate::resources::PolluxInstance;
use crate::status::Feed;

const SERVICE_PORT: u16 = 6379;
const PORT_NAME: &str = "redis";
/// A slice is written again after this time, in case a user has changed or deleted the slice.
const REWRITE_AFTER: Duration = Duration::from_secs(10);

/// Maps the UID of each resource to the addresses in its slice, and to the time when the slice was written.
type Written = BTreeMap<Option<String>, (BTreeSet<SocketAddr>, Instant)>;

/// Creates the Service if it is missing. Users may change the Service afterwards, for example its type.
pub(crate) async fn provide(context: &Context, resource: &PolluxInstance) -> Result<(), Error> {
    let name = resource.name_any();
    let Some(service) = context.get::<Service>(&name).await? else {
        let spec = json!({"ports": [{"name": PORT_NAME, "port": SERVICE_PORT}]});
        let metadata = json!({"ownerReferences": [resource.owner_ref(&())]});
        return context.apply::<Service>(&name, json!({"metadata": metadata, "spec": spec})).await;
    };
    match service
        .owner_references()
        .iter()
        .any(|owner| Some(&owner.uid) == resource.metadata.uid.as_ref())
    {
        true => Ok(()),
        false => {
            Err(Error::Invalid(format!("Service {name} exists, and belongs to another owner")))
        }
    }
}

/// Keeps the slices of all resources up to date.
pub(crate) async fn follow(context: &Context, feed: &Feed, resources: Store<PolluxInstance>) {
    let mut written = Written::new();
    loop {
        let status = feed.next().await;
        if let Err(error) = update(context, &status.instances, &resources, &mut written).await {
            tracing::warn!(%error, "an EndpointSlice is not written");
            sleep(SOON).await;
        }
    }
}

async fn update(
    context: &Context,
    instances: &[InstanceStatus],
    resources: &Store<PolluxInstance>,
    written: &mut Written,
) -> Result<(), Error> {
    written.retain(|_, (_, at)| at.elapsed() < REWRITE_AFTER);
    let resources = resources.state().into_iter().filter(|resource| resource.has_instance());
    let writes = resources.filter_map(|resource| {
        let name = resource.name_any();
        let wanted = match instances.iter().find(|it| it.name == name && !it.deleting) {
            // A new leader reports no addresses until the agents have called. Keep the former addresses meanwhile.
            Some(instance) => Some(addresses(instance)).filter(|it| !it.is_empty())?,
            None => BTreeSet::new(),
        };
        let is_new = written.get(&resource.uid()).is_none_or(|(known, _)| *known != wanted);
        is_new.then_some(async move {
            let outcome = match slice(&resource, &wanted) {
                Some(slice) => context.apply::<EndpointSlice>(&name, slice).await,
                None => context.delete::<EndpointSlice>(&name).await,
            };
            (resource.uid(), outcome.map(|()| wanted))
        })
    });
    let mut result = Ok(());
    for (uid, outcome) in join_all(writes).await {
        written.remove(&uid);
        match outcome {
            Ok(addresses) => drop(written.insert(uid, (addresses, Instant::now()))),
            Err(error) => result = Err(error),
        }
    }
    result
}

fn addresses(instance: &InstanceStatus) -> BTreeSet<SocketAddr> {
    if instance.edition == Edition::Cluster {
        let serving = instance.proxies.iter().filter(|proxy| proxy.state == ProxyWord::Serving);
        return serving.filter_map(|proxy| proxy.address.parse().ok()).collect();
    }
    let has_master = instance.shards.iter().all(|shard| shard.master.is_some());
    instance.endpoint.parse().ok().filter(|_| has_master).into_iter().collect()
}

fn slice(resource: &PolluxInstance, addresses: &BTreeSet<SocketAddr>) -> Option<Value> {
    let endpoint = |at: &SocketAddr| json!({"addresses": [at.ip()], "conditions": {"ready": true}});
    let first = addresses.first()?;
    Some(json!({
        "metadata": {
            "ownerReferences": [resource.owner_ref(&())],
            "labels": {
                "kubernetes.io/service-name": resource.name_any(),
                "endpointslice.kubernetes.io/managed-by": context::NAME,
            },
        },
        "addressType": if first.is_ipv6() { "IPv6" } else { "IPv4" },
        "ports": [{"name": PORT_NAME, "port": first.port()}],
        "endpoints": Vec::from_iter(addresses.iter().map(endpoint)),
    }))
}
