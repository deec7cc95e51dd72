//! Whether an endpoint is free on every host where the master may be: no process of the cluster listens there, and no other program
//! that agents see. Pure.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use api::endpoint;
use base::{NodeId, Tick};

use crate::observed::Observed;
use crate::placement::addresses::{is_same_place, place};
use crate::state::{Node, State};

/// Why no instance can have this endpoint, with this `tls-port`: a process of the cluster listens there. `config_servers` are written
/// `ip:port`.
pub fn refusal(
    desired: &State,
    config_servers: &[String],
    endpoint: &str,
    tls_port: Option<u16>,
) -> Option<String> {
    let mut endpoints = places(desired, endpoint);
    if let Some(port) = tls_port {
        let encrypted: Vec<SocketAddr> =
            endpoints.iter().map(|at| SocketAddr::new(at.ip(), port)).collect();
        endpoints.extend(encrypted);
    }
    let parse = |address: &String| address.parse::<SocketAddr>().ok();
    let servers = config_servers.iter().filter_map(parse).map(|at| (at, "a config server".into()));
    let sentinels = desired.sentinels.values().map(|at| (*at, "the Sentinel port".into()));
    let ports = BTreeSet::from_iter(endpoints.iter().map(SocketAddr::port));
    let nodes = desired.nodes.values().flat_map(|node| {
        let addresses = node.address.iter().chain(&node.readable).filter_map(parse);
        let addresses = addresses.chain(desired.own_port(node));
        addresses.filter(|at| ports.contains(&at.port())).map(|at| (at, node.id.to_string()))
    });
    let taken: Vec<(SocketAddr, String)> = servers.chain(sentinels).chain(nodes).collect();
    endpoints.iter().find_map(|endpoint| {
        let (at, owner) = taken.iter().find(|(at, _)| is_same_place(*at, *endpoint))?;
        Some(format!("port {} of {} belongs to {owner}: choose another port", at.port(), at.ip()))
    })
}

/// Why a master, or a proxy, could not serve there on one of the hosts: another program listens at that port.
pub fn taken(desired: &State, observed: &Observed, endpoint: &str, now: Tick) -> Option<String> {
    let is_there = |host: &&String| {
        !desired.is_draining(host)
            && observed.host_silent_ms(host, now) < desired.timing.host_silent_ms
    };
    let mut hosts = desired.hosts.keys().filter(is_there);
    hosts.find_map(|host| taken_on(desired, observed, endpoint, host))
}

/// The first port at this address, from this port on, that nobody has on any host.
pub fn next_free(
    desired: &State,
    observed: &Observed,
    config_servers: &[String],
    (bind, from): (&str, u16),
    now: Tick,
) -> Option<u16> {
    let is_used = |port: u16| {
        let mut used = desired.instances.values().flat_map(|it| [it.port(), it.tls_port()]);
        used.any(|other| other == Some(port))
    };
    (from..=u16::MAX).filter(|port| !is_used(*port)).find(|port| {
        let endpoint = endpoint(bind, *port);
        refusal(desired, config_servers, &endpoint, None).is_none()
            && taken(desired, observed, &endpoint, now).is_none()
    })
}

/// Ports that processes other than nodes have on one of these hosts or another: no node gets one of them.
pub fn foreign<'a>(
    observed: &Observed,
    config_servers: &[String],
    hosts: impl Iterator<Item = &'a str>,
) -> BTreeSet<u16> {
    let parse = |address: &String| address.parse::<SocketAddr>().ok();
    let servers = config_servers.iter().filter_map(parse);
    let listeners =
        hosts.filter_map(|host| observed.hosts.get(host)).flat_map(|seen| &seen.listeners);
    servers.chain(listeners.copied()).map(|at| at.port()).collect()
}

/// Why the node could not serve if it were master.
pub(crate) fn obstacle(desired: &State, observed: &Observed, node: &Node) -> Option<String> {
    let Some(own) = desired.own_port(node) else {
        let instance = desired.instance_of(node.shard)?;
        return taken_on(desired, observed, &instance.endpoint, &node.host);
    };
    // It has that port whatever its role, so who listens there is itself, unless it says that it cannot.
    observed.nodes.get(&node.id)?.state.as_ref()?.error.as_ref()?;
    taken_on(desired, observed, &own.to_string(), &node.host)
}

/// What a person should know of a replica: a failover to it would not help. A master says itself what keeps it from serving.
pub(crate) fn concern(desired: &State, observed: &Observed, id: NodeId) -> Option<String> {
    let node = desired.nodes.get(&id)?;
    let shard = desired.shard_of(id).filter(|shard| shard.master() != Some(id))?;
    let why = obstacle(desired, observed, node)?;
    let other = match node.client {
        Some(_) => String::new(),
        None => {
            format!(", or choose another one: `pollux instance set {} --port PORT`", shard.instance)
        }
    };
    Some(format!("it could not serve as master: {why}; free the port{other}"))
}

/// The same on this host.
pub(crate) fn taken_on(
    desired: &State,
    observed: &Observed,
    endpoint: &str,
    name: &str,
) -> Option<String> {
    let host = desired.hosts.get(name)?;
    let wanted = place(endpoint, host)?;
    // Hosts on one machine, as for a trial, see the endpoints of each other.
    let address = host.place.address;
    let is_shared = || {
        let mut others = desired.hosts.iter().filter(|(other, _)| *other != name);
        address.is_none_or(|address| address.is_loopback())
            || others.any(|(_, other)| other.place.address == address)
    };
    let is_served = |at: SocketAddr| {
        let nodes = observed.nodes.values().filter_map(|seen| seen.state.as_ref()?.endpoint);
        let proxies = observed.proxies.values().filter_map(|seen| seen.state.as_ref()?.listens);
        nodes.chain(proxies).any(|other| other == at)
    };
    let mut listeners = observed.hosts.get(name)?.listeners.iter();
    let at =
        listeners.find(|at| is_same_place(**at, wanted) && !(is_shared() && is_served(**at)))?;
    Some(format!("another program listens at {at} on host {name}"))
}

/// Where the master listens on each host that it may be on.
fn places(desired: &State, endpoint: &str) -> Vec<SocketAddr> {
    let hosts = desired.hosts.values().filter(|host| !host.draining);
    hosts.filter_map(|host| place(endpoint, host)).collect()
}

#[cfg(test)]
mod tests {
    use api::{HostReport, Place};
    use base::ClusterId;

    use super::*;
    use crate::hosts::model::Host;

    #[test]
    fn a_port_of_the_cluster_is_no_endpoint() {
        let mut desired = State::default();
        for (name, last) in [("a", 1), ("b", 2)] {
            let place = Place { address: Some([10, 0, 0, last].into()), ..Place::default() };
            desired.hosts.insert(name.into(), Host { place, draining: false });
        }
        desired.sentinels.insert(1, "10.0.0.1:26379".parse().expect("an address"));
        assert!(!desired.nodes.contains_key(&NodeId(1)));
        let servers = ["10.0.0.2:7379".to_owned()];
        for (endpoint, owner) in [
            ("host:6379", None),
            ("host:7379", Some("a config server")),
            ("host:26379", Some("Sentinel")),
            ("10.0.0.1:7379", None),
            ("10.0.0.2:7379", Some("a config server")),
            ("0.0.0.0:7379", Some("a config server")),
            ("vip:10.0.0.100:7379", None),
        ] {
            let found = refusal(&desired, &servers, endpoint, None);
            assert_eq!(found.is_some(), owner.is_some(), "{endpoint}: {found:?}");
            assert!(found.unwrap_or_default().contains(owner.unwrap_or_default()), "{endpoint}");
        }
        let with_tls = |port| refusal(&desired, &servers, "host:6379", Some(port));
        assert!(with_tls(7379).is_some() && with_tls(6380).is_none());
    }

    #[test]
    fn a_port_of_another_program_is_no_endpoint_on_its_host() {
        let (mut desired, mut observed) = (State::default(), Observed::new(Tick(0)));
        for (name, last, listener) in [("a", 1, "10.0.0.1:22"), ("b", 2, "0.0.0.0:6380")] {
            let place = Place { address: Some([10, 0, 0, last].into()), ..Place::default() };
            desired.hosts.insert(name.into(), Host { place, draining: false });
            let report = serde_json::json!({
                "cluster": ClusterId(1), "host": name, "agent": {"start": 1, "pid": 1, "seq": 1},
                "nodes": [], "listeners": [listener],
            });
            let report: HostReport = serde_json::from_value(report).expect("a report");
            observed.accept(ClusterId(1), &desired, &report, Tick(0)).expect("a good report");
        }
        let check = |desired: &State, endpoint: &str, host: Option<&str>| {
            let found = taken(desired, &observed, endpoint, Tick(0));
            assert_eq!(found.is_some(), host.is_some(), "{endpoint}: {found:?}");
            assert!(found.unwrap_or_default().ends_with(host.unwrap_or_default()), "{endpoint}");
        };
        check(&desired, "host:6379", None);
        check(&desired, "host:22", Some("host a"));
        check(&desired, "vip:10.0.0.100:22", None);
        check(&desired, "host:6380", Some("host b"));
        check(&desired, "vip:10.0.0.100:6380", Some("host b"));
        desired.hosts.get_mut("b").expect("inserted above").draining = true;
        check(&desired, "host:6380", None);
    }
}
