//! Publishes the addresses of hosts that Kubernetes fails to publish.
//!
//! DNS takes the names of the hosts from the EndpointSlices of their headless Service. The controller that writes these slices
//! can stall after an outage of the API server. Pods that all restart then would never find each other, so the operator adds
//! a slice with the missing addresses. It removes that slice when the controller has caught up.
//!
//! A name has the addresses of all slices, and a request may spend its whole timeout on a dead address. So the operator also
//! removes the former addresses of these hosts from the controller's slices. A working controller would do the same.

use std::collections::BTreeSet;
use std::net::IpAddr;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;

use crate::context::{self, Context, Error, LATER, repeat};
use crate::services::SERVICE_LABEL;

/// Names of pods, each with an address.
type Records = BTreeSet<(String, IpAddr)>;

pub(crate) async fn follow(context: &Context) {
    let mut missing = Records::new();
    let step = async || update(context, &missing).await.map(|found| missing = found);
    repeat(LATER, "the names of the hosts are not checked", step).await;
}

/// Returns the records that Kubernetes lacks. Publishes a record only if the previous call missed it, too.
async fn update(context: &Context, missed_before: &Records) -> Result<Records, Error> {
    let set = context.hosts().await?;
    let service = set.spec.as_ref().and_then(|spec| spec.service_name.clone()).unwrap_or_default();
    let pods = context.pods(&set).await?;
    let slices = context.list::<EndpointSlice>(&format!("{SERVICE_LABEL}={service}")).await?;
    // The dot keeps this name apart from the slices of instances, which are named as their Services.
    let name = format!("{service}.missing");
    let (own, others): (Vec<_>, Vec<_>) = slices.into_iter().partition(|it| it.name_any() == name);
    let own = records(&own);
    let missing = &Records::from_iter(pods.into_iter().filter_map(record)) - &records(&others);
    let wanted = &missing & &(missed_before | &own);
    match wanted.first() {
        _ if wanted == own => {}
        None => context.delete::<EndpointSlice>(&name).await?,
        Some((_, first)) => {
            tracing::warn!(
                ?wanted,
                "Kubernetes has not published these hosts, so the operator does"
            );
            let endpoints = wanted.iter().map(|(host, ip)| {
                json!({"hostname": host, "addresses": [ip], "conditions": {"ready": true}})
            });
            let slice = json!({
                "metadata": {
                    "ownerReferences": [set.owner_ref(&())],
                    "labels": {SERVICE_LABEL: service, "endpointslice.kubernetes.io/managed-by": context::NAME},
                },
                "addressType": if first.is_ipv6() { "IPv6" } else { "IPv4" },
                "ports": [{"name": "console", "port": api::client::greeting::CONFIG_PORT}],
                "endpoints": Vec::from_iter(endpoints),
            });
            context.apply::<EndpointSlice>(&name, slice).await?;
        }
    }
    for slice in &others {
        let kept = Vec::from_iter(slice.endpoints.iter().filter(|it| !is_replaced(it, &wanted)));
        if kept.len() < slice.endpoints.len() {
            context.edit(slice, json!({"endpoints": kept})).await?;
        }
    }
    Ok(missing)
}

/// Whether `wanted` has an address of the same family for the host of this endpoint.
fn is_replaced(endpoint: &Endpoint, wanted: &Records) -> bool {
    published(endpoint).is_some_and(|(host, former)| {
        wanted.iter().any(|(name, ip)| *name == host && ip.is_ipv6() == former.is_ipv6())
    })
}

fn record(pod: Pod) -> Option<(String, IpAddr)> {
    let status = pod.status.filter(|it| it.phase.as_deref() == Some("Running"))?;
    Some((pod.metadata.name?, status.pod_ip?.parse().ok()?))
}

fn published(endpoint: &Endpoint) -> Option<(String, IpAddr)> {
    Some((endpoint.hostname.clone()?, endpoint.addresses.first()?.parse().ok()?))
}

fn records(slices: &[EndpointSlice]) -> Records {
    slices.iter().flat_map(|slice| &slice.endpoints).filter_map(published).collect()
}
