//! The Service `NAME-readers`, which leads to the replicas that are in sync.
//!
//! Each replica has its own port, and an EndpointSlice has the same ports for all its addresses. So each port gets a slice.
//! Without such a replica, and in the cluster edition, the Service leads where the Service of the instance leads.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use api::{Edition, InstanceStatus, NodeStatus, StateWord};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use kube::runtime::reflector::Store;
use tokio::time::{Instant, sleep};

use crate::context::{Context, Error, SOON};
use crate::resources::{InstanceState, PolluxInstance};
use crate::services::{self, REWRITE_AFTER, SERVICE_LABEL, Targets};
use crate::status::Feed;

/// The targets of each slice, by its port.
type Slices = BTreeMap<u16, Targets>;

fn service_name(resource: &PolluxInstance) -> String {
    format!("{}-readers", resource.name_any())
}

/// Creates or deletes the Service. Kubernetes deletes the slices with the Service, which owns them.
pub(crate) async fn provide(
    context: &Context,
    resource: &PolluxInstance,
    has_tls: bool,
    state: &mut InstanceState,
) -> Result<(), Error> {
    let name = service_name(resource);
    if resource.spec.readers {
        services::provide(context, resource, &name, has_tls).await?;
    } else if state.has_readers && own_service(context, resource).await?.is_some() {
        context.delete::<Service>(&name).await?;
    }
    state.has_readers = resource.spec.readers;
    Ok(())
}

async fn own_service(
    context: &Context,
    resource: &PolluxInstance,
) -> Result<Option<Service>, Error> {
    let service = context.get::<Service>(&service_name(resource)).await?;
    Ok(service.filter(|it| services::is_owned(it, resource)))
}

/// The replicas that have a port for readers, each with its address.
pub(crate) fn replicas(
    instance: &InstanceStatus,
) -> impl Iterator<Item = (&NodeStatus, SocketAddr)> {
    // A node of the cluster edition has only some of the keys.
    let shards = instance.shards.iter().filter(|_| instance.edition != Edition::Cluster);
    let nodes = shards.flat_map(|it| it.nodes.iter().filter(|node| Some(node.id) != it.master));
    nodes.filter_map(|node| Some((node, node.readable.as_ref()?.parse().ok()?)))
}

fn slices(instance: &InstanceStatus) -> Slices {
    let in_sync = replicas(instance).filter(|(it, _)| it.in_sync && it.state == StateWord::InSync);
    let in_sync = BTreeSet::from_iter(in_sync.map(|(_, address)| address));
    let has_replicas = !in_sync.is_empty();
    let mut slices = Slices::new();
    for address in if has_replicas { in_sync } else { instance.serving_addresses() } {
        // The port of a replica takes clients with and without TLS.
        let tls_port = instance.tls_port.map(|it| if has_replicas { address.port() } else { it });
        slices.entry(address.port()).or_insert((BTreeSet::new(), tls_port)).0.insert(address);
    }
    slices
}

/// Keeps the slices of all Services for readers up to date.
pub(crate) async fn follow(context: &Context, feed: &Feed, resources: &Store<PolluxInstance>) {
    let mut written = BTreeMap::<Option<String>, (Slices, Instant)>::new();
    loop {
        let (status, mut resources) = (feed.next().await, resources.state());
        resources.retain(|it| it.has_readers());
        written.retain(|uid, (_, at)| {
            at.elapsed() < REWRITE_AFTER && resources.iter().any(|it| it.uid() == *uid)
        });
        let mut failure = None;
        for resource in resources {
            let name = resource.name_any();
            let instance = status.instances.iter().find(|it| it.name == name && !it.deleting);
            let wanted = instance.map(slices).unwrap_or_default();
            // A new leader reports no addresses until the agents have called. Keep the former addresses meanwhile.
            let is_unknown = instance.is_some() && wanted.is_empty();
            if is_unknown || written.get(&resource.uid()).is_some_and(|it| it.0 == wanted) {
                continue;
            }
            written.remove(&resource.uid());
            match write(context, &resource, &wanted).await {
                Ok(()) => _ = written.insert(resource.uid(), (wanted, Instant::now())),
                Err(error) => failure = Some(error),
            }
        }
        if let Some(error) = failure {
            tracing::warn!(%error, "an EndpointSlice for readers is not written");
            sleep(SOON).await;
        }
    }
}

/// Adds the new slices before it deletes the others, so that the Service always has an address.
async fn write(context: &Context, resource: &PolluxInstance, wanted: &Slices) -> Result<(), Error> {
    let service = service_name(resource);
    let missing = || Error::Unavailable(format!("Service {service} is missing"));
    let owner = own_service(context, resource).await?.ok_or_else(missing)?;
    // The dot keeps these names apart from the slices of instances, which are named as their Services.
    let name = |port: &u16| format!("{service}.{port}");
    for (port, targets) in wanted {
        if let Some(slice) = services::slice(&owner, targets) {
            context.apply::<EndpointSlice>(&name(port), slice).await?;
        }
    }
    for slice in context.list::<EndpointSlice>(&format!("{SERVICE_LABEL}={service}")).await? {
        if wanted.keys().all(|port| name(port) != slice.name_any()) {
            context.delete::<EndpointSlice>(&slice.name_any()).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each node has a state, and a port at its own pod. The first node is the master.
    fn instance(edition: &str, nodes: &[(&str, u16)]) -> InstanceStatus {
        let nodes = nodes.iter().zip(1..).map(|((state, port), id)| {
            json!({"id": id, "role": "", "readable": format!("10.0.0.{id}:{port}"), "state": state,
                "in_sync": true, "opid": 0, "lag_ops": 0, "lag_ms": 0})
        });
        let shard = json!({"id": 1, "slots": "0-16383", "epoch": 1, "master": 1, "nodes": Vec::from_iter(nodes)});
        let status = json!({"name": "shop", "edition": edition, "endpoint": "10.0.0.1:6400", "tls_port": 8400, "shards": [shard]});
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn readers_reach_the_replicas_in_sync_or_else_the_master() {
        let (well, other_port) = (("in-sync", 7402), ("in-sync", 7404));
        for (edition, nodes, expect) in [
            (
                "standard",
                &[well, well, other_port, well, ("lagging", 7402)][..],
                "({10.0.0.2:7402, 10.0.0.4:7402}, Some(7402))({10.0.0.3:7404}, Some(7404))",
            ),
            ("standard", &[well, ("down", 7402)], "({10.0.0.1:6400}, Some(8400))"),
            ("cluster", &[well, well], ""),
        ] {
            let found = slices(&instance(edition, nodes));
            assert_eq!(String::from_iter(found.values().map(|it| format!("{it:?}"))), expect);
        }
    }
}
