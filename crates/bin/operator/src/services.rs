//! The Service of each instance, and its EndpointSlice, which follows the master or the serving proxies.
//!
//! An outdated slice cannot cause a wrong write: a pod without the master refuses a connection, or relays it to the master.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use api::InstanceStatus;
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::reflector::Store;
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::context::{self, Context, Error, MANAGED_BY, Object, RESTORED, SOON};
use crate::resources::PolluxInstance;
use crate::status::Feed;

/// The names and numbers of the ports of a Service.
const PORT: (&str, i32) = ("redis", 6379);
const TLS_PORT: (&str, i32) = ("tls", 6380);
/// A slice is written again after this time, in case a user has changed or deleted the slice.
pub(crate) const REWRITE_AFTER: Duration = Duration::from_secs(10);
/// The label that names the Service of a slice.
pub(crate) const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// The addresses of an instance, and its TLS port.
pub(crate) type Targets = (BTreeSet<SocketAddr>, Option<u16>);
/// Maps the UID of each resource to the targets in its slice, and to the time when the slice was written.
type Written = BTreeMap<Option<String>, (Targets, Instant)>;

/// Creates or adopts the Service. Users may change the Service afterwards, for example its type or the numbers of its ports.
pub(crate) async fn provide(
    context: &Context,
    resource: &PolluxInstance,
    name: &str,
    has_tls: bool,
) -> Result<(), Error> {
    let found = context.get::<Service>(name).await?;
    let former = found.as_ref().and_then(|it| it.spec.as_ref()?.ports.clone()).unwrap_or_default();
    let mut ports = former.clone();
    ports.retain(|port| has_tls || port.name.as_deref() != Some(TLS_PORT.0));
    let lacks_tls = has_tls && ports.iter().all(|port| port.name.as_deref() != Some(TLS_PORT.0));
    for (is_missing, (name, port)) in [(ports.is_empty(), PORT), (lacks_tls, TLS_PORT)] {
        ports.extend(is_missing.then(|| ServicePort {
            name: Some(name.to_owned()),
            port,
            ..ServicePort::default()
        }));
    }
    let metadata = json!({"ownerReferences": [resource.owner_ref(&())], "labels": {MANAGED_BY: context::NAME}});
    let fields = json!({"metadata": metadata, "spec": {"ports": ports}});
    let Some(service) = found else { return context.apply::<Service>(name, fields).await };
    let is_owned = is_owned(&service, resource);
    if !is_owned && !is_orphan(&service) {
        return Err(Error::Invalid(format!(
            "Service {name} exists, and belongs to another owner. Give the instance another name: the chart has the value instance.name"
        )));
    }
    if is_owned && has_label(&service) && ports == former {
        return Ok(());
    }
    context.edit(&service, fields).await
}

pub(crate) fn is_owned(service: &Service, resource: &PolluxInstance) -> bool {
    service.owner_references().iter().any(|it| Some(&it.uid) == resource.metadata.uid.as_ref())
}

fn has_label(service: &Service) -> bool {
    service.labels().get(MANAGED_BY).is_some_and(|it| it == context::NAME)
}

/// Whether this is the Service of an instance, and has lost its owner. A Service in a backup of 0.4.0 lacks the label.
fn is_orphan(service: &Service) -> bool {
    let spec = service.spec.clone().unwrap_or_default();
    let has_port = spec.ports.iter().flatten().any(|port| port.name.as_deref() == Some(PORT.0));
    service.owner_references().is_empty()
        && spec.selector.is_none()
        && (has_label(service) || has_port && service.labels().contains_key(RESTORED))
}

/// Keeps the slices of all resources up to date.
pub(crate) async fn follow(context: &Context, feed: &Feed, resources: &Store<PolluxInstance>) {
    let mut written = Written::new();
    loop {
        let status = feed.next().await;
        if let Err(error) = update(context, &status.instances, resources, &mut written).await {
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
            Some(instance) => {
                (Some(instance.serving_addresses()).filter(|it| !it.is_empty())?, instance.tls_port)
            }
            None => Targets::default(),
        };
        let is_new = written.get(&resource.uid()).is_none_or(|(known, _)| *known != wanted);
        is_new.then_some(async move {
            let outcome = match slice(&*resource, &wanted) {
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

/// `owner` has the name of the Service.
pub(crate) fn slice(owner: &impl Object, (addresses, tls_port): &Targets) -> Option<Value> {
    let endpoint = |at: &SocketAddr| json!({"addresses": [at.ip()], "conditions": {"ready": true}});
    let first = addresses.first()?;
    let mut ports = vec![json!({"name": PORT.0, "port": first.port()})];
    ports.extend(tls_port.map(|port| json!({"name": TLS_PORT.0, "port": port})));
    Some(json!({
        "metadata": {
            "ownerReferences": [owner.owner_ref(&())],
            "labels": {
                SERVICE_LABEL: owner.name_any(),
                "endpointslice.kubernetes.io/managed-by": context::NAME,
            },
        },
        "addressType": if first.is_ipv6() { "IPv6" } else { "IPv4" },
        "ports": ports,
        "endpoints": Vec::from_iter(addresses.iter().map(endpoint)),
    }))
}
