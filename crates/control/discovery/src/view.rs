//! The desired state in Sentinel's terms: an instance is a *master* with the address at which clients reach it.
//!
//! These functions are pure and use only the replicated state, so every config server gives the same answers.

use std::net::{IpAddr, SocketAddr};

use api::{Edition, EventKind};
use base::NodeId;
use planner::placement::addresses::is_tls_only;
use planner::state::{Instance, Mastership, Shard, State};

/// An address for clients, in Sentinel's format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    pub(crate) ip: String,
    pub(crate) port: u16,
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.ip, self.port)
    }
}

/// The properties of a client that decide which addresses it gets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Viewer<'a> {
    /// The address at which the client reached this server.
    pub(crate) here: &'a str,
    pub(crate) has_tls: bool,
}

impl<'a> Viewer<'a> {
    pub(crate) fn plain(here: &'a str) -> Viewer<'a> {
        Viewer { here, has_tls: false }
    }

    /// The address of an endpoint, with the TLS port if the client uses TLS or must use TLS.
    fn reach(self, instance: &Instance, bound: &str, node: Option<&str>) -> Option<Address> {
        let address = reachable(bound, node, self.here)?;
        let tls_port = instance.tls_port().filter(|_| self.has_tls || is_tls_only(instance));
        Some(Address { port: tls_port.unwrap_or(address.port), ..address })
    }
}

/// One instance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Master {
    pub(crate) name: String,
    /// The instance's endpoint, which always leads to the current master.
    pub(crate) address: Address,
    /// In the cluster edition, the addresses of the proxies. Clients may use any of them; `address` is the first.
    pub(crate) proxies: Vec<Address>,
    /// The current master, if there is one.
    pub(crate) node: Option<NodeId>,
    pub(crate) epoch: u64,
    /// A planned or unplanned change of the master is under way.
    pub(crate) is_moving: bool,
    /// Since when there has been no master (unix ms), if there is none and that is known.
    pub(crate) down_since: Option<u64>,
    /// Replicas that clients can read from.
    pub(crate) replicas: Vec<Replica>,
}

impl Master {
    /// All addresses at which clients reach the instance.
    pub(crate) fn addresses(&self) -> &[Address] {
        match self.proxies.as_slice() {
            [] => std::slice::from_ref(&self.address),
            proxies => proxies,
        }
    }

    /// Sets `address` to the proxy for the client at this address.
    #[must_use]
    pub(crate) fn for_client(mut self, client: IpAddr) -> Master {
        if let Some(proxy) = choose_proxy(&self.proxies, client) {
            self.address = proxy.clone();
        }
        self
    }

    /// The name of the master in Sentinel's messages.
    pub(crate) fn title(&self) -> String {
        format!("master {} {}", self.name, self.address)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Replica {
    pub(crate) node: NodeId,
    pub(crate) address: Address,
    /// The replica is not in the in-sync set: dead, cut off, or too far behind to be read from.
    pub(crate) is_down: bool,
    pub(crate) priority: u32,
}

impl Replica {
    /// `ip:port`, the name of a replica.
    pub(crate) fn name(&self) -> String {
        match self.address.ip.contains(':') {
            true => format!("[{}]:{}", self.address.ip, self.address.port),
            false => format!("{}:{}", self.address.ip, self.address.port),
        }
    }

    pub(crate) fn title(&self, master: &Master) -> String {
        format!("slave {} {} @ {} {}", self.name(), self.address, master.name, master.address)
    }
}

/// Spreads clients over the proxies by rendezvous hashing. Sentinel clients drop their connections when the master's address
/// changes, so a client must get the same answer each time and from each config server.
pub(crate) fn choose_proxy(proxies: &[Address], client: IpAddr) -> Option<&Address> {
    // A fixed function, because config servers of different versions must agree.
    let mix = |hash: u64, byte: u8| {
        let product = (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ (product >> 32)
    };
    proxies.iter().max_by_key(|proxy| format!("{} {proxy}", plain(client)).bytes().fold(0, mix))
}

/// All instances, by name.
pub(crate) fn masters(state: &State, viewer: Viewer<'_>) -> Vec<Master> {
    state.instances.values().filter_map(|instance| master_of(state, instance, viewer)).collect()
}

pub(crate) fn master(state: &State, name: &str, viewer: Viewer<'_>) -> Option<Master> {
    master_of(state, state.instances.get(name)?, viewer)
}

fn master_of(state: &State, instance: &Instance, viewer: Viewer<'_>) -> Option<Master> {
    // An instance that will replace another instance has only a temporary name.
    if instance.deleting || state.replacing.contains_key(&instance.name) {
        return None;
    }
    if instance.edition == Edition::Cluster {
        return behind_proxies(state, instance, viewer);
    }
    let shard = state.shards.get(instance.shards.first()?)?;
    let node = shard.master();
    let holder = shard.mastership.holder().map(|(node, _)| node);
    let is_ending = matches!(shard.mastership, Mastership::Ending { .. });
    Some(Master {
        name: instance.name.clone(),
        address: endpoint(state, instance, holder, viewer)?,
        proxies: Vec::new(),
        node,
        epoch: shard.epoch.0,
        is_moving: is_ending || shard.switchover.is_some(),
        down_since: if node.is_none() { down_since(state, shard) } else { None },
        replicas: replicas(state, shard, holder, viewer.here),
    })
}

/// Sentinel clients see a proxy as the master, and see nothing of the shards.
fn behind_proxies(state: &State, instance: &Instance, viewer: Viewer<'_>) -> Option<Master> {
    let endpoints = state.proxy_endpoints(instance);
    let proxies: Vec<Address> =
        endpoints.iter().filter_map(|endpoint| viewer.reach(instance, endpoint, None)).collect();
    let is_served = state.proxies_of(&instance.name).any(|proxy| proxy.serves);
    let shards = || instance.shards.iter().filter_map(|id| state.shards.get(id));
    Some(Master {
        name: instance.name.clone(),
        address: proxies.first()?.clone(),
        proxies,
        node: shards().find_map(Shard::master).filter(|_| is_served),
        epoch: shards().map(|shard| shard.epoch.0).max().unwrap_or(0),
        is_moving: false,
        down_since: None,
        replicas: Vec::new(),
    })
}

/// Where clients find the instance while `node` is its master.
pub(crate) fn endpoint(
    state: &State,
    instance: &Instance,
    node: Option<NodeId>,
    viewer: Viewer<'_>,
) -> Option<Address> {
    let node = node.and_then(|node| state.nodes.get(&node));
    let bound = match node {
        Some(node) => state.endpoint_on(instance, &node.host),
        None => state.endpoints(instance).into_iter().next()?,
    };
    viewer.reach(instance, &bound, node.and_then(|node| node.address.as_deref()))
}

fn replicas(state: &State, shard: &Shard, holder: Option<NodeId>, here: &str) -> Vec<Replica> {
    let others = shard.nodes.iter().filter(|id| Some(**id) != holder);
    let replica = |id: &NodeId| {
        let node = state.nodes.get(id)?;
        Some(Replica {
            node: *id,
            address: reachable(node.readable.as_ref()?, node.address.as_deref(), here)?,
            is_down: !shard.in_sync.contains(id),
            priority: node.priority,
        })
    };
    others.filter_map(replica).collect()
}

/// The address that a client should use for a listener at `bound`. A listener on all addresses is reached at the IP of
/// `node_address`. If that IP is loopback, the node runs on this host, which the client has reached at `here`.
fn reachable(bound: &str, node_address: Option<&str>, here: &str) -> Option<Address> {
    let bound: SocketAddr = bound.parse().ok()?;
    let ip = |address: &str| address.parse::<SocketAddr>().ok().map(|address| address.ip());
    let host = node_address.and_then(ip).filter(|ip| !ip.is_loopback() && !ip.is_unspecified());
    let ip = match (bound.ip().is_unspecified(), host) {
        (false, _) => plain(bound.ip()),
        (true, Some(host)) => plain(host),
        (true, None) => here.to_owned(),
    };
    Some(Address { ip, port: bound.port() })
}

/// The address as text, with an IPv4-mapped IPv6 address written as IPv4.
pub(crate) fn plain(ip: IpAddr) -> String {
    ip.to_canonical().to_string()
}

/// The time of the newest event in which the shard lost its master.
fn down_since(state: &State, shard: &Shard) -> Option<u64> {
    let lost = |kind| matches!(kind, EventKind::MasterSuspected | EventKind::FailoverRefused);
    let mut events = state.events.iter().rev().filter(|event| event.shard == Some(shard.id));
    events.find(|event| lost(event.kind)).map(|event| event.at_ms.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_spread_and_keep_their_proxy_when_another_proxy_leaves() {
        let proxies = [1, 2, 3].map(|host| Address { ip: format!("10.0.0.{host}"), port: 6379 });
        let mut counts = [0; 3];
        for client in (0..240).map(|host| IpAddr::from([10, 0, 1, host])) {
            let chosen = choose_proxy(&proxies, client);
            let at = proxies.iter().position(|proxy| Some(proxy) == chosen).expect("a proxy");
            counts[at] += 1;
            assert!(at == 0 || choose_proxy(&proxies[1..], client) == chosen, "{client}");
        }
        assert!(counts.iter().all(|count| (55..=105).contains(count)), "{counts:?}");
    }

    #[test]
    fn an_address_is_one_that_the_client_can_reach() {
        let check = |bound: &str, node: Option<&str>, expect: &str| {
            let address = reachable(bound, node, "192.0.2.9").expect("an address");
            assert_eq!(address.to_string(), expect, "{bound} {node:?}");
        };
        check("127.0.0.1:6379", Some("10.0.0.1:40000"), "127.0.0.1 6379");
        check("0.0.0.0:6379", Some("127.0.0.1:40000"), "192.0.2.9 6379");
        check("0.0.0.0:6379", Some("10.0.0.1:40000"), "10.0.0.1 6379");
        check("[::]:6379", None, "192.0.2.9 6379");
        check("[2001:db8::1]:6379", None, "2001:db8::1 6379");
        assert_eq!(reachable("nonsense", None, ""), None);
    }
}
