//! Whether clients find a master at an address that goes with it (endpoint `vip`). What agents have not told counts as good.

use std::net::{Ipv4Addr, SocketAddr};

use base::{NodeId, Tick};

use crate::observed::{FRESH_MS, Observed};
use crate::state::{Node, State};

/// Why this address cannot be the endpoint of an instance: its master may be on any host, now or later.
pub fn refusal(
    desired: &State,
    observed: &Observed,
    address: Ipv4Addr,
    now: Tick,
) -> Option<String> {
    let is_there = |host: &&String| {
        !desired.is_draining(host)
            && observed.host_silent_ms(host, now) < desired.timing.host_silent_ms
    };
    desired.hosts.keys().filter(is_there).find_map(|host| {
        let why = observed.hosts.get(host)?.vips.as_ref()?.obstacle_to(address)?;
        Some(format!("host {host} cannot have {address}: {why}"))
    })
}

/// Why the node is no good as master: its host can never have the address.
pub(crate) fn obstacle(desired: &State, observed: &Observed, node: &Node) -> Option<String> {
    let (address, vips) = observed.vip_of(desired, node)?;
    let why = vips.obstacle_to(address)?;
    Some(format!("host {} cannot have {address}: {why}", node.host))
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
        let wanted = desired.endpoint_on(known, &proxy.host).parse::<SocketAddr>().ok();
        match &state.error {
            _ if state.listens == wanted => {}
            Some(why) => return Err(why.clone()),
            None => return Ok(false),
        }
    }
    Ok(true)
}
