//! Whether clients find a master at an address that goes with it (endpoint `vip`). What agents have not told counts as good.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use api::{Capability, Edition, VipStatus};
use base::{NodeId, Tick};

use crate::mastership::routed;
use crate::observed::{FRESH_MS, Observed};
use crate::state::{Instance, Node, State};

/// Why this address cannot be the endpoint of an instance: its master may be on any host, now or later.
pub fn refusal(
    desired: &State,
    observed: &Observed,
    (address, is_routed): (Ipv4Addr, bool),
    now: Tick,
) -> Option<String> {
    let is_there = |host: &&String| {
        !desired.is_draining(host)
            && observed.host_silent_ms(host, now) < desired.timing.host_silent_ms
    };
    let mut hosts = desired.hosts.keys().filter(is_there);
    hosts.find_map(|host| obstacle_on(observed, host, (address, is_routed)))
}

/// Why the host can never have the address.
fn obstacle_on(
    observed: &Observed,
    host: &str,
    (address, is_routed): (Ipv4Addr, bool),
) -> Option<String> {
    let vips = || observed.hosts.get(host)?.vips.as_ref();
    let why = match is_routed {
        true if observed.agent_lacks(host, Capability::RoutedAddress) => {
            "its agent is of an older version, which knows no routed addresses".to_owned()
        }
        true => vips()?.obstacle_to_routed(address)?,
        false => vips()?.obstacle_to(address)?,
    };
    Some(format!("host {host} cannot have {address}: {why}"))
}

/// Why the node is no good as master: its host can never have the address.
pub(crate) fn obstacle(desired: &State, observed: &Observed, node: &Node) -> Option<String> {
    let (address, _) = observed.vip_of(desired, node)?;
    let is_routed = desired.instance_of(node.shard)?.routed().is_some();
    obstacle_on(observed, &node.host, (address, is_routed))
}

/// The address of the instance and the hosts that have it. An address ends with its agent, so a silent host does not count.
pub(crate) fn status(observed: &Observed, instance: &Instance, now: Tick) -> Option<VipStatus> {
    let address = instance.vip()?;
    let holders = observed.hosts.iter().filter(|(host, seen)| {
        observed.host_silent_ms(host, now) <= FRESH_MS
            && seen.vips.as_ref().is_some_and(|vips| vips.held.contains(&address))
    });
    let hosts = holders.map(|(host, _)| host.clone()).collect();
    Some(VipStatus { address, routed: instance.routed().is_some(), hosts })
}

/// Why hosts lack the routed address of the instance, or the address of its proxies. [`concern`] has the other reasons of a master.
pub(crate) fn routed_concerns(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Vec<String> {
    let is_sure = |_: &Ipv4Addr| !desired.unsure.contains(&instance.name);
    let Some(address) = instance.routed().or(instance.proxy_vip()).filter(is_sure) else {
        return Vec::new();
    };
    if instance.edition != Edition::Cluster {
        let is_silent =
            |host: &&str| observed.host_silent_ms(host, now) >= desired.timing.host_silent_ms;
        let text = |host| {
            format!(
                "no host has {address} while the agent of host {host} is silent: start that agent"
            )
        };
        return routed::hosts(desired, instance).into_iter().filter(is_silent).map(text).collect();
    }
    let concern = |host: &str| {
        let why =
            obstacle_on(observed, host, (address, instance.routed().is_some())).or_else(|| {
                let why = observed.hosts.get(host)?.vips.as_ref()?.troubles.get(&address)?;
                Some(format!("host {host} does not get {address}: {why}"))
            })?;
        Some(format!("clients do not reach the proxies on one host: {why}"))
    };
    let hosts: BTreeSet<&str> = desired.proxies_of(&instance.name).map(|it| &*it.host).collect();
    hosts.into_iter().filter_map(concern).collect()
}

/// What a person should know of it.
pub(crate) fn concern(desired: &State, observed: &Observed, id: NodeId) -> Option<String> {
    let node = desired.nodes.get(&id)?;
    let is_master = desired.shard_of(id)?.master() == Some(id);
    let (address, vips) = observed.vip_of(desired, node)?;
    match (vips.troubles.get(&address), obstacle(desired, observed, node)) {
        (Some(why), _) => Some(format!("clients do not reach it at {address}: {why}")),
        (None, Some(why)) if is_master => Some(format!("clients do not reach it: {why}")),
        (None, Some(why)) => Some(format!("clients would not reach it as master: {why}")),
        (None, None) => None,
    }
}

/// Whether the masters of the instance serve at the endpoint that they were told in `revision`, and its proxies as well; the error says
/// why one cannot.
pub fn opened(
    desired: &State,
    observed: &Observed,
    instance: &str,
    revision: u64,
    now: Tick,
) -> Result<bool, String> {
    let shards = desired.shards.values().filter(|shard| shard.instance == instance);
    for master in shards.filter_map(|shard| observed.live_master(desired, shard, now)) {
        let seen = observed.nodes.get(&master.node);
        let is_told = seen.is_some_and(|seen| seen.revision >= revision);
        let trouble = || {
            let (address, vips) = observed.vip_of(desired, desired.nodes.get(&master.node)?)?;
            vips.troubles.get(&address).cloned()
        };
        match master.error.clone().or_else(trouble) {
            Some(why) if is_told => return Err(why),
            _ if !is_told || !observed.is_open(desired, master) => return Ok(false),
            _ => {}
        }
    }
    for proxy in desired.proxies_of(instance) {
        let Some(known) = desired.instances.get(instance) else { continue };
        let is_heard = observed.host_silent_ms(&proxy.host, now) <= FRESH_MS;
        let seen = observed.proxies.get(&proxy.id).filter(|_| is_heard);
        let Some(state) = seen.and_then(|seen| seen.state.as_ref()) else { continue };
        let wanted = desired.address_on(known, &proxy.host);
        match &state.error {
            _ if state.listens == wanted => {}
            Some(why) => return Err(why.clone()),
            None => return Ok(false),
        }
        let vips = observed.hosts.get(&proxy.host).and_then(|seen| seen.vips.as_ref());
        if let Some((address, vips)) = known.vip().zip(vips)
            && routed::hosts(desired, known).contains(proxy.host.as_str())
            && !vips.held.contains(&address)
        {
            return vips.troubles.get(&address).cloned().map_or(Ok(false), Err);
        }
    }
    Ok(true)
}
