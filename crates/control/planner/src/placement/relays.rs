//! Which hosts pass the clients of an instance on, and to whom. The orders depend on the desired state only.
//!
//! ```text
//!   the host of the master, or of a proxy      serves the port itself
//!   another host with a node of the instance   relays
//!   the host of a config server (a peer)       relays the ports of all instances
//! ```

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use api::{Capability, Edition, HOST_BIND, RelayOrder, RelayTarget};

use crate::observed::Observed;
use crate::placement::addresses::is_tls_only;
use crate::resharding::routes::instances_on;
use crate::state::{Instance, State};

/// A relay spreads its clients over this many hosts with proxies.
const TARGETS_MAX: usize = 8;

/// The hosts that have the address of a config server.
pub(crate) fn peers(desired: &State) -> Vec<&str> {
    let joined = desired.servers.values().filter_map(|address| address.parse().ok());
    let servers = desired.sentinels.values().copied().chain(joined);
    let servers = BTreeSet::from_iter(servers.map(|address: SocketAddr| address.ip()));
    let is_peer = |address: Option<IpAddr>| address.is_some_and(|it| servers.contains(&it));
    let hosts = desired.hosts.iter().filter(|(_, host)| is_peer(host.place.address));
    hosts.map(|(name, _)| name.as_str()).collect()
}

/// The relays of a host.
pub fn orders(desired: &State, host: &str) -> Vec<RelayOrder> {
    let instances = match peers(desired).contains(&host) {
        true => Vec::from_iter(desired.instances.values()),
        false => {
            let names = instances_on(desired, host).into_iter();
            names.filter_map(|name| desired.instances.get(name)).collect()
        }
    };
    instances.into_iter().flat_map(|instance| orders_of(desired, instance, host)).collect()
}

fn orders_of(desired: &State, instance: &Instance, host: &str) -> Vec<RelayOrder> {
    let hosts = hosts_of(desired, instance);
    let listen = desired.address_on(instance, host).filter(|_| {
        is_relayed(desired, instance)
            && !serves(desired, instance, host)
            && !shares_ports(desired, instance, host, &hosts)
    });
    let Some(listen) = listen else { return Vec::new() };
    // A master refuses plain clients with the reason, but proxies close their plain port.
    let has_plain_port = instance.edition != Edition::Cluster || !is_tls_only(instance);
    let ports = has_plain_port.then_some(listen.port()).into_iter().chain(instance.tls_port());
    let servers = servers(desired, instance, host);
    let order = |port: u16| {
        let target = |server: &&str| {
            let place = &desired.hosts.get(*server)?.place;
            let endpoint = SocketAddr::new(desired.address_on(instance, server)?.ip(), port);
            Some(RelayTarget { agent: place.address.zip(place.port)?.into(), endpoint })
        };
        let to = Vec::from_iter(servers.iter().filter_map(target));
        (!to.is_empty()).then(|| RelayOrder { listen: SocketAddr::new(listen.ip(), port), to })
    };
    BTreeSet::from_iter(ports).into_iter().filter_map(order).collect()
}

/// The addresses that lead to the instance, wherever its master is. `peers`: the result of [`peers`].
pub(crate) fn addresses(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    peers: &[&str],
) -> Vec<SocketAddr> {
    let mut hosts = hosts_of(desired, instance);
    hosts.extend(peers);
    if !is_relayed(desired, instance)
        || hosts.iter().any(|host| observed.agent_lacks(host, Capability::Relays))
    {
        return Vec::new();
    }
    let addresses = hosts.into_iter().filter_map(|host| desired.reached_on(instance, host));
    BTreeSet::from_iter(addresses).into_iter().collect()
}

/// Whether each host has its own address for the instance, and may pass clients on.
fn is_relayed(desired: &State, instance: &Instance) -> bool {
    let is_on_each_host = instance.endpoint.starts_with(HOST_BIND)
        || instance.fixed().is_some_and(|it| it.address.ip().is_unspecified());
    is_on_each_host
        && !instance.deleting
        && desired.capabilities.does_not_lack(Capability::Relays)
        && instance.params.get("relay").is_none_or(|value| !value.eq_ignore_ascii_case("no"))
}

/// The hosts with a node or a proxy of the instance.
pub(crate) fn hosts_of<'a>(desired: &'a State, instance: &'a Instance) -> BTreeSet<&'a str> {
    let proxies = desired.proxies_of(&instance.name).map(|proxy| proxy.host.as_str());
    desired.nodes_in(instance).map(|node| node.host.as_str()).chain(proxies).collect()
}

/// The host of the master that has the endpoint. `None`: proxies have the endpoint, or there is no master.
fn master_host<'a>(desired: &'a State, instance: &Instance) -> Option<&'a str> {
    let (master, _) = desired.shards.get(instance.shards.first()?)?.mastership.holder()?;
    let master = desired.nodes.get(&master)?;
    (instance.edition != Edition::Cluster || master.client.is_none()).then_some(&master.host)
}

/// Whether a master or a proxy on this host needs the port.
fn serves(desired: &State, instance: &Instance, host: &str) -> bool {
    master_host(desired, instance) == Some(host)
        || desired.proxies_of(&instance.name).any(|proxy| proxy.host == host)
}

/// Whether a relay on this host could take the port from another host on the same machine, as in a trial.
fn shares_ports(desired: &State, instance: &Instance, host: &str, hosts: &BTreeSet<&str>) -> bool {
    let address = |host: &str| desired.hosts.get(host)?.place.address;
    let Some(own) = address(host) else { return true };
    own.is_loopback() && instance.fixed().is_some()
        || hosts.iter().any(|other| *other != host && address(other) == Some(own))
}

/// The hosts to which the relay on `host` passes clients. Proxies in the relay's zone are preferred.
fn servers<'a>(desired: &'a State, instance: &'a Instance, host: &str) -> Vec<&'a str> {
    if instance.edition != Edition::Cluster {
        return Vec::from_iter(master_host(desired, instance));
    }
    let serving = desired.proxies_of(&instance.name).filter(|proxy| proxy.serves);
    let mut hosts = Vec::from_iter(BTreeSet::from_iter(serving.map(|it| it.host.as_str())));
    let zone = |host: &str| desired.hosts.get(host).map(|host| &host.place.zone);
    if hosts.iter().any(|other| zone(other) == zone(host)) {
        hosts.retain(|other| zone(other) == zone(host));
    }
    // Each relay takes the hosts that follow its own name, so that all proxies get clients.
    let after_own = hosts.partition_point(|other| *other < host);
    hosts.rotate_left(after_own);
    hosts.truncate(TARGETS_MAX);
    hosts
}

#[cfg(test)]
mod tests {
    use api::{Capabilities, Place};
    use base::{NodeId, ShardId};
    use serde_json::{from_value, json};

    use super::*;
    use crate::hosts::model::Host;

    /// The master is on host 1, and the replica on host 2. Host 3 has a config server, and host 4 has nothing.
    fn state(endpoint: &str, ips: [&str; 4]) -> State {
        let mut state = State::default();
        for (number, ip) in (1..).zip(ips) {
            let place = Place { address: ip.parse().ok(), port: Some(7400), ..Place::default() };
            state.hosts.insert(number.to_string(), Host { place, draining: false });
        }
        state.sentinels.insert(1, SocketAddr::new(ips[2].parse().unwrap(), 26379));
        let instance = json!({"name": "shop", "edition": "standard", "endpoint": endpoint, "params": {}, "shards": ["shard-1"], "deleting": false});
        state.instances.insert("shop".to_owned(), from_value(instance).unwrap());
        let shard = json!({"id": "shard-1", "instance": "shop", "epoch": 1, "in_sync": [], "hash_seed": 0,
            "mastership": {"Held": {"node": "node-1", "process": {"pid": 1, "started": 1}}}, "nodes": ["node-1", "node-2"]});
        state.shards.insert(ShardId(1), from_value(shard).unwrap());
        for id in [1, 2] {
            let node = json!({"id": NodeId(id), "shard": "shard-1", "host": id.to_string(), "incarnation": 1, "priority": 1,
                "address": null, "had_data": false, "discarded_ops": 0});
            state.nodes.insert(NodeId(id), from_value(node).unwrap());
        }
        state
    }

    fn relaying(state: &State) -> String {
        state
            .hosts
            .keys()
            .filter(|host| !orders(state, host).is_empty())
            .map(String::as_str)
            .collect()
    }

    #[test]
    fn hosts_with_a_replica_and_peers_relay_unless_they_could_take_the_port_of_the_master() {
        let apart = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"];
        let loopback = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"];
        for (endpoint, ips, expected) in [
            ("host:6379", apart, "23"),
            ("0.0.0.0:6379", apart, "23"),
            ("host:6379", loopback, "23"),
            ("0.0.0.0:6379", loopback, ""),
            ("host:6379", ["10.0.0.1"; 4], ""),
            ("vip:10.0.0.100:6379", apart, ""),
        ] {
            assert_eq!(relaying(&state(endpoint, ips)), expected, "{endpoint} {ips:?}");
        }
        let mut in_trial = state("host:6379", apart);
        in_trial.capabilities.common = Capabilities::ALL - Capability::Relays;
        assert_eq!(relaying(&in_trial), "");
    }
}
