//! The addresses that an endpoint takes on a host, with and without TLS. Depends on the desired state only.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use api::{Edition, HOST_BIND, ROUTED};
use base::Endpoint;

use crate::hosts::model::Host;
use crate::state::{Instance, Rejected, State};

/// The parameter that names an instance's TLS port, at the address of its endpoint.
pub(crate) const TLS_PORT: &str = "tls-port";
/// The parameter that refuses clients without TLS, in each edition.
pub(crate) const TLS_REQUIRED: &str = "tls-required";
/// The parameter with the certificates and the key of an instance. Only agents get its value.
pub(crate) const TLS_PEM: &str = "tls-pem";
pub(crate) const TLS_NAMES: &str = "tls-names";

/// The TLS port in the parameters of an instance.
pub fn tls_port(params: &BTreeMap<String, String>) -> Option<u16> {
    port(params.get(TLS_PORT)?)
}

pub(crate) fn port_of(endpoint: &str) -> Option<u16> {
    endpoint.rsplit_once(':').and_then(|(_, port)| port.parse().ok())
}

/// 0 stands for no port.
pub(crate) fn port(value: &str) -> Option<u16> {
    value.parse().ok().filter(|port| *port != 0)
}

pub fn is_tls_required(params: &BTreeMap<String, String>) -> bool {
    params.get(TLS_REQUIRED).is_some_and(|value| value.eq_ignore_ascii_case("yes"))
}

/// Whether the instance refuses clients without TLS, for either reason.
pub fn is_tls_only(instance: &Instance) -> bool {
    let params = &instance.params;
    is_tls_required(params) || instance.edition == Edition::Cluster && needs_proxies_for_tls(params)
}

/// Whether only `port 0` asks for TLS. Proxies enforce that. A master without proxies does not, as in 0.1.0.
pub fn needs_proxies_for_tls(params: &BTreeMap<String, String>) -> bool {
    params.get("port").is_some_and(|port| port == "0")
        && tls_port(params).is_some()
        && !is_tls_required(params)
}

/// Why the instance `name` cannot have this endpoint and TLS port: two instances would share a port on a host, and one would use
/// TLS there. Checked before a command is proposed, and when it is applied as [`Command::KeepApart`](crate::state::Command).
pub fn tls_clash(
    desired: &State,
    name: &str,
    endpoint: &str,
    tls_port: Option<u16>,
) -> Option<Rejected> {
    let mut others = desired.instances.values().filter(|other| other.name != name);
    others.find_map(|other| {
        let theirs = (other.endpoint.as_str(), other.tls_port());
        let is_tls_port =
            |tls: Option<u16>, ports: [Option<u16>; 2]| tls.is_some() && ports.contains(&tls);
        if !is_tls_port(tls_port, [port_of(theirs.0), theirs.1])
            && !is_tls_port(theirs.1, [port_of(endpoint), None])
        {
            return None;
        }
        let mut hosts = desired.hosts.values();
        let at = hosts.find_map(|host| shared_on(host, (endpoint, tls_port), theirs))?;
        Some(Rejected::EndpointTaken { endpoint: at.to_string(), owner: other.name.clone() })
    })
}

/// The address that two instances would share on this host, if either uses TLS there. A pair is an endpoint and its `tls-port`.
fn shared_on(
    host: &Host,
    (own, own_tls): (&str, Option<u16>),
    (other, other_tls): (&str, Option<u16>),
) -> Option<SocketAddr> {
    let (own, other) = (place(own, host)?, place(other, host)?);
    let own_tls = own_tls.map(|port| SocketAddr::new(own.ip(), port));
    let other_tls = other_tls.map(|port| SocketAddr::new(other.ip(), port));
    let pairs = [(Some(own), other_tls), (own_tls, Some(other)), (own_tls, other_tls)];
    let mut pairs = pairs.into_iter().filter_map(|(own, other)| own.zip(other));
    pairs.find(|(own, other)| is_same_place(*own, *other)).map(|(own, _)| own)
}

/// Where the master listens while it is on this host.
pub(crate) fn place(endpoint: &str, host: &Host) -> Option<SocketAddr> {
    place_at(endpoint, || host.place.address)
}

/// Where the master listens while it is on the host with this address.
pub(crate) fn place_at(
    endpoint: &str,
    host: impl FnOnce() -> Option<IpAddr>,
) -> Option<SocketAddr> {
    let port = endpoint.strip_prefix(HOST_BIND).and_then(|rest| rest.strip_prefix(':'));
    match port.and_then(|port| port.parse().ok()) {
        Some(port) => Some(SocketAddr::new(host().unwrap_or(Ipv4Addr::LOCALHOST.into()), port)),
        None => fixed(endpoint).map(|endpoint| endpoint.address),
    }
}

/// The endpoint as a node is told it, if it is the same on all hosts. To a node a routed address is a `vip` like any other.
pub(crate) fn fixed(endpoint: &str) -> Option<Endpoint> {
    match endpoint.strip_prefix(ROUTED) {
        Some(address) => Some(Endpoint { address: address.parse().ok()?, is_vip: true }),
        None => endpoint.parse().ok(),
    }
}

/// Whether two listening sockets at these addresses would conflict.
pub(crate) fn is_same_place(a: SocketAddr, b: SocketAddr) -> bool {
    let is_any = a.ip().is_unspecified() || b.ip().is_unspecified();
    a.port() == b.port() && (is_any || a.ip() == b.ip())
}
