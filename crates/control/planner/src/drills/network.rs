//! Drills that cut the network: which packets each host drops, and what the hosts report afterwards. Pure.
//!
//! A packet filter cannot tell which program a packet belongs to, but each connection has one end that listens. So a host drops
//! the packets of its own listening sockets, and those of the sockets outside to which only Pollux connects.
//!
//! ```text
//!   inside                                       outside
//!   endpoints, nodes, config servers, agent  <-x--  anybody
//!   anybody                                  --x->  nodes, config servers, agents
//!   applications                             ---->  endpoints
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use api::{CutResult, NetworkCut};

use crate::drills::model::Drill;
use crate::observed::Observed;
use crate::placement::addresses::{is_same_place, place};
use crate::state::State;

/// The longest reason of an agent that is stored, in characters.
const REASON_CHARS_MAX: usize = 300;

/// The sockets of the config servers that the state does not name.
#[derive(Clone, Debug, Default)]
pub struct ServerSockets {
    /// For REST and Raft.
    pub api: Vec<SocketAddr>,
    /// For UDP and TCP.
    pub dns: Vec<SocketAddr>,
}

/// The packets that `host` drops.
pub(super) fn cut(
    desired: &State,
    observed: &Observed,
    drill: &Drill,
    host: &str,
    servers: &ServerSockets,
) -> NetworkCut {
    let address = |name: &str| desired.hosts.get(name)?.place.address;
    let inside: BTreeSet<IpAddr> = drill.hosts.iter().filter_map(|name| address(name)).collect();
    let is_here = |at: &SocketAddr| Some(at.ip()) == address(host);
    let agents = desired.hosts.values().filter_map(|it| it.place.address.zip(it.place.port));
    let nodes = desired.nodes.values().filter_map(|node| node.address.as_ref()?.parse().ok());
    let internal = agents.map(SocketAddr::from).chain(nodes).chain(servers.api.iter().copied());
    let internal: Vec<SocketAddr> = internal.collect();
    let own_udp: BTreeSet<SocketAddr> = servers.dns.iter().copied().filter(is_here).collect();
    let listening = internal.iter().chain(desired.sentinels.values()).chain(&own_udp);
    let own_tcp = listening.copied().filter(is_here).chain(for_clients(desired, observed, host));
    let own_tcp = own_tcp.collect();
    let is_outside = |at: &SocketAddr| !inside.contains(&at.ip()) && !at.ip().is_unspecified();
    let peers = internal.into_iter().filter(is_outside).collect();
    NetworkCut { ms: drill.ms, inside, own_tcp, own_udp, peers }
}

/// The sockets at which clients reach the nodes and proxies of `host`, or would reach a master there.
fn for_clients(desired: &State, observed: &Observed, host: &str) -> BTreeSet<SocketAddr> {
    let mut sockets = BTreeSet::new();
    for node in desired.nodes_of(host) {
        sockets.extend(node.readable.as_ref().and_then(|at| at.parse::<SocketAddr>().ok()));
        sockets.extend(desired.own_port(node));
        sockets.extend(observed.nodes.get(&node.id).and_then(|seen| seen.state.as_ref()?.endpoint));
    }
    let proxies = desired.proxies_on(host).filter_map(|proxy| observed.proxies.get(&proxy.id));
    sockets.extend(proxies.filter_map(|seen| seen.state.as_ref()?.listens));

    let open = sockets.clone();
    let foreign = observed.hosts.get(host).map_or(&[][..], |seen| &seen.listeners);
    let is_free = |at: &SocketAddr| !foreign.iter().any(|other| is_same_place(*other, *at));
    let of_nodes = desired.nodes_of(host).filter_map(|node| desired.instance_of(node.shard));
    let of_proxies = desired.proxies_on(host).filter_map(|it| desired.instances.get(&it.instance));
    for instance in of_nodes.chain(of_proxies) {
        let endpoint = desired.hosts.get(host).and_then(|host| place(&instance.endpoint, host));
        let Some(endpoint) = endpoint else { continue };
        let tls = instance.tls_port().map(|port| SocketAddr::new(endpoint.ip(), port));
        // An agent reports the TLS port of an open endpoint among the sockets of other programs.
        let is_open = open.contains(&endpoint);
        sockets.extend(tls.into_iter().chain([endpoint]).filter(|at| is_open || is_free(at)));
    }
    sockets
}

/// The result that `host` has reported for this drill.
pub(super) fn result<'a>(
    observed: &'a Observed,
    drill: &Drill,
    host: &str,
) -> Option<&'a CutResult> {
    let (id, result) = observed.hosts.get(host)?.cut.ended.as_ref()?;
    (*id == drill.id).then_some(result)
}

/// A result for each host of the drill.
pub(super) fn results(observed: &Observed, drill: &Drill) -> BTreeMap<String, CutResult> {
    let of_host = |host: &String| match result(observed, drill, host) {
        Some(CutResult::DroppedPackets(packets)) => CutResult::DroppedPackets(*packets),
        Some(CutResult::Failed(why)) => {
            CutResult::Failed(why.chars().take(REASON_CHARS_MAX).collect())
        }
        None => CutResult::Failed("its agent has not confirmed the cut".to_owned()),
    };
    drill.hosts.iter().map(|host| (host.clone(), of_host(host))).collect()
}
