//! Adds a second NetworkPolicy to the policy of the chart, with the ports that instances use.
//!
//! Some network plugins ignore ranges of ports, so this policy names each port. It also admits all addresses to an instance whose
//! Service is exposed: a node that passes such a connection on usually hides the address of the client.
//! The ports of replicas for readers are open only to the clients that the chart's policy names: on another pod, the same port may
//! belong to another instance.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use api::InstanceStatus;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPort,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::runtime::reflector::Store;
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;

use crate::context::{Context, Error, MANAGED_BY, NAME, SOON, repeat};
use crate::readers;
use crate::resources::PolluxInstance;
use crate::status::Feed;

/// An annotation of the chart's policy.
const ADMIT_EXPOSED: &str = "pollux.dev/admit-exposed";

pub(crate) async fn follow(context: &Context, feed: &Feed, resources: &Store<PolluxInstance>) {
    let step = async || update(context, &feed.next().await.instances, resources).await;
    repeat(SOON, "the NetworkPolicy of the instances is not written", step).await;
}

async fn update(
    context: &Context,
    instances: &[InstanceStatus],
    resources: &Store<PolluxInstance>,
) -> Result<(), Error> {
    let Some(chart) = context.get::<NetworkPolicy>(&context.stateful_set).await? else {
        return Ok(());
    };
    let mut spec = chart.spec.clone().unwrap_or_default();
    let nodes = instances.iter().flat_map(|it| &it.shards).flat_map(|shard| &shard.nodes);
    let of_nodes = nodes.filter_map(|node| node.readable.as_ref()?.parse::<SocketAddr>().ok());
    let used =
        BTreeSet::from_iter(instances.iter().flat_map(ports).chain(of_nodes.map(|at| at.port())));
    let with_readers = resources.state().into_iter().filter(|it| it.has_readers());
    let with_readers = Vec::from_iter(with_readers.map(|it| it.name_any()));
    let mut rules = Vec::from_iter(spec.ingress.iter().flatten().filter_map(|ranges| {
        let is_covered = |port: &u16| ranges.ports.iter().flatten().any(|it| covers(it, *port));
        let admitted = instances.iter().filter(|it| it.port().as_ref().is_some_and(is_covered));
        let replicas =
            admitted.filter(|it| with_readers.contains(&it.name)).flat_map(readers::replicas);
        let ports =
            used.iter().copied().filter(is_covered).chain(replicas.map(|(_, at)| at.port()));
        let rule = admit(BTreeSet::from_iter(ports).into_iter())?;
        Some(NetworkPolicyIngressRule { from: ranges.from.clone(), ..rule })
    }));
    if chart.annotations().get(ADMIT_EXPOSED).is_some_and(|it| it == "true") {
        let services = context.list::<Service>(&format!("{MANAGED_BY}={NAME}")).await?;
        let exposed =
            Vec::from_iter(services.into_iter().filter(is_exposed).map(|it| it.name_any()));
        rules.extend(admit(
            instances.iter().filter(|it| exposed.contains(&it.name)).flat_map(ports),
        ));
    }
    spec.ingress = Some(rules).filter(|rules| !rules.is_empty());
    let (name, owners) =
        (format!("{}-instances", context.stateful_set), Vec::from_iter(chart.owner_ref(&())));
    let present: NetworkPolicy = context.get(&name).await?.unwrap_or_default();
    if present.spec.as_ref() == Some(&spec) && present.owner_references() == owners {
        return Ok(());
    }
    // An empty list replaces the rules of other writers too.
    spec.ingress.get_or_insert_default();
    context
        .apply::<NetworkPolicy>(
            &name,
            json!({"metadata": {"ownerReferences": owners}, "spec": spec}),
        )
        .await
}

fn ports(instance: &InstanceStatus) -> impl Iterator<Item = u16> {
    instance.port().into_iter().chain(instance.tls_port)
}

fn covers(range: &NetworkPolicyPort, port: u16) -> bool {
    let (Some(IntOrString::Int(first)), Some(last)) = (&range.port, range.end_port) else {
        return false;
    };
    (*first..=last).contains(&i32::from(port))
}

/// `None` without ports, because such a rule would open all ports.
fn admit(ports: impl Iterator<Item = u16>) -> Option<NetworkPolicyIngressRule> {
    let ports = Vec::from_iter(ports.map(|port| NetworkPolicyPort {
        port: Some(IntOrString::Int(port.into())),
        protocol: Some("TCP".to_owned()),
        end_port: None,
    }));
    (!ports.is_empty()).then_some(NetworkPolicyIngressRule { from: None, ports: Some(ports) })
}

fn is_exposed(service: &Service) -> bool {
    matches!(
        service.spec.as_ref().and_then(|it| it.type_.as_deref()),
        Some("LoadBalancer" | "NodePort")
    )
}
