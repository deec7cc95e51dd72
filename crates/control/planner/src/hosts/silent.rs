//! Whether processes still run on a host whose agent is silent. Pure.
//!
//! The leader sends PING to their addresses. The answers only change what users are told: no decision rests on them.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use api::Edition;
use base::Tick;

use crate::observed::{FRESH_MS, Observed};
use crate::placement::model::Proxy;
use crate::state::{Node, Shard, State};

/// An answer counts for this long, ms.
const ANSWER_MS: u64 = 4_000;

fn is_silent(observed: &Observed, host: &str, now: Tick) -> bool {
    observed.host_silent_ms(host, now) > FRESH_MS
}

/// The addresses that the leader asks.
pub fn addresses(desired: &State, observed: &Observed, now: Tick) -> BTreeSet<String> {
    let silent = desired.hosts.keys().filter(|host| is_silent(observed, host, now));
    silent.flat_map(|host| of_host(desired, observed, host, now)).collect()
}

fn of_host(desired: &State, observed: &Observed, host: &str, now: Tick) -> Vec<String> {
    let nodes = desired.nodes_of(host).filter_map(|node| of_node(desired, observed, node, now));
    let proxies = desired.proxies_on(host).filter_map(|it| of_proxy(desired, observed, it, now));
    nodes.chain(proxies).collect()
}

/// Where clients reach the node; if they cannot, the address that other nodes use.
fn of_node(desired: &State, observed: &Observed, node: &Node, now: Tick) -> Option<String> {
    let shard = desired.shards.get(&node.shard)?;
    let instance = desired.instances.get(&shard.instance)?;
    if shard.master() != Some(node.id) || instance.edition == Edition::Cluster {
        let address = desired.own_port(node).map(|at| at.to_string()).or(node.address.clone());
        return address.filter(|address| is_reachable(desired, &node.host, address));
    }
    let hosts = shard.nodes.iter().filter_map(|id| Some(desired.nodes.get(id)?.host.as_str()));
    let address = |host: &str| desired.endpoint_on(instance, host);
    own_address(desired, observed, (&node.host, hosts), address, now)
}

fn of_proxy(desired: &State, observed: &Observed, proxy: &Proxy, now: Tick) -> Option<String> {
    let instance = desired.instances.get(&proxy.instance)?;
    let hosts = desired.proxies_of(&instance.name).map(|other| other.host.as_str());
    let address = |host: &str| desired.proxies_at(instance, host);
    own_address(desired, observed, (&proxy.host, hosts), address, now)
}

/// The address on `host`, unless an answer there may come from one of the `others` that is not silent.
fn own_address<'a>(
    desired: &State,
    observed: &Observed,
    (host, mut others): (&str, impl Iterator<Item = &'a str>),
    address_on: impl Fn(&str) -> String,
    now: Tick,
) -> Option<String> {
    let address = address_on(host);
    let is_shared =
        others.any(|other| !is_silent(observed, other, now) && address_on(other) == address);
    (!is_shared && is_reachable(desired, host, &address)).then_some(address)
}

/// A loopback address of another machine would reach the machine of the config server instead.
fn is_reachable(desired: &State, host: &str, address: &str) -> bool {
    let is_local = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
    let host = desired.hosts.get(host).and_then(|host| host.place.address);
    address.parse::<SocketAddr>().is_ok_and(|at| !is_local(at.ip()) || host.is_none_or(is_local))
}

fn has_answered(observed: &Observed, address: &str, now: Tick) -> bool {
    observed.answers.get(address).is_some_and(|at| now.ms_since(*at) < ANSWER_MS)
}

/// Whether a node answers although its agent is silent.
pub(crate) fn node_answers(desired: &State, observed: &Observed, node: &Node, now: Tick) -> bool {
    is_silent(observed, &node.host, now)
        && of_node(desired, observed, node, now).is_some_and(|at| has_answered(observed, &at, now))
}

/// The same for the master of a shard.
pub(crate) fn master_answers(desired: &State, observed: &Observed, of: &Shard, now: Tick) -> bool {
    let master = of.master().and_then(|id| desired.nodes.get(&id));
    master.is_some_and(|node| node_answers(desired, observed, node, now))
}

/// The same for a proxy.
pub(crate) fn proxy_answers(desired: &State, observed: &Observed, it: &Proxy, now: Tick) -> bool {
    is_silent(observed, &it.host, now)
        && of_proxy(desired, observed, it, now).is_some_and(|at| has_answered(observed, &at, now))
}

/// Whether any process of the host answers, or a master there is heard by its replicas.
pub(crate) fn is_host_alive(desired: &State, observed: &Observed, host: &str, now: Tick) -> bool {
    let is_heard = |node: &Node| {
        let shard = desired.shards.get(&node.shard).filter(|it| it.master() == Some(node.id));
        shard.is_some_and(|shard| observed.is_master_heard(desired, shard, now) == Some(true))
    };
    desired.nodes_of(host).any(is_heard)
        || of_host(desired, observed, host, now).iter().any(|at| has_answered(observed, at, now))
}

/// The message for users about a silent host. Giving the host up while its processes run would lose data.
pub(crate) fn silence(desired: &State, observed: &Observed, name: &str, now: Tick) -> String {
    let seconds = observed.host_silent_ms(name, now) / 1000;
    let remedy = match is_host_alive(desired, observed, name, now) {
        true => {
            ", but processes there still answer: start its agent, or check its network".to_owned()
        }
        false => format!(
            ": start its agent, or, if it is lost for good, `pollux host remove {name} --lost`"
        ),
    };
    format!("host {name} has been silent for {seconds} s{remedy}")
}
