//! Hosts remember which shard has which slots, and whether an instance has proxies at all. Where the state is an older copy, the newest map
//! of all hosts is the true one: nodes act upon a map only after their agent has written it down. After a takeover the hosts
//! with the newest map may be lost, so a map counts only if it is newer than the state. Pure.
//!
//! | the state says | the newest map | then |
//! |---|---|---|
//! | no proxies | there is none, or it has no shards | the instance is as it was |
//! | no proxies | has shards | it has got proxies since |
//! | proxies | has no shards | it has none any more, and one shard |
//! | proxies | there is none, or it has shards | its slots are where the map says, when all hosts have been heard |
//!
//! Who has the endpoint is clear as soon as the host of a master that acts has been heard. Before that no node of the instance hears what
//! it is to be, and its proxies go on.

use std::net::SocketAddr;

use api::Edition;
use base::routes::{NodeRoute, ShardRoute};
use base::{NodeId, ShardId, Tick};

use crate::config_recovery::model::EndpointOwner;
use crate::config_recovery::takeover::acts_as_master;
use crate::observed::Observed;
use crate::placement::ports;
use crate::state::{Command, Instance, Shard, State};

/// Takes over what the hosts remember, as soon as enough of them have been heard.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let recall = |name: &String| {
        let recall_slots = |shards: &[ShardRoute]| {
            let slots = shards.iter().map(|route| (route.shard, route.slots.clone())).collect();
            Command::RecallSlots { name: name.clone(), slots }
        };
        let Some(instance) = desired.instances.get(name) else { return Some(recall_slots(&[])) };
        let is_clear = is_clear(desired, observed, instance, now);
        let recall_owner =
            |owner: EndpointOwner| Command::RecallOwner { name: name.clone(), owner };
        match (instance.edition == Edition::Cluster, observed.recall.map(name)) {
            (false, None | Some([])) => is_clear.then(|| recall_slots(&[])),
            (false, Some(shards)) => {
                is_clear.then(|| recall_owner(proxies(desired, observed, instance, shards)))
            }
            (true, Some([])) => {
                let shard = only_shard(desired, observed, instance, now).filter(|_| is_clear)?;
                Some(recall_owner(EndpointOwner::Master(shard)))
            }
            (true, _) if unheard_host(desired, observed, name).is_some() => None,
            (true, Some(shards)) => Some(recall_slots(shards)),
            (true, None) => {
                let slots = shards(desired, instance).map(|it| (it.id, it.slots.clone())).collect();
                Some(Command::RecallSlots { name: name.clone(), slots })
            }
        }
    };
    desired.unsure.iter().filter_map(recall).collect()
}

/// A host that may have a newer map of the instance, and has not reported yet.
fn unheard_host<'a>(desired: &'a State, observed: &Observed, name: &str) -> Option<&'a String> {
    let mut awaited = desired.hosts.keys().filter(|host| !desired.goes_on_without(name, host));
    awaited.find(|host| !observed.recall.heard.contains(*host))
}

/// Whether it is clear who has the endpoint of the instance: a master acts, and goes by what its host remembers, or all hosts were heard.
fn is_clear(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> bool {
    let acts = |id: &NodeId| {
        let host = desired.nodes.get(id).map(|node| &node.host);
        let host = host.filter(|host| !desired.goes_on_without(&instance.name, host));
        host.is_some_and(|host| observed.recall.heard.contains(host))
            && observed.live_state(desired, *id, now).is_some_and(acts_as_master)
    };
    unheard_host(desired, observed, &instance.name).is_none()
        || shards(desired, instance).flat_map(|it| &it.nodes).any(acts)
}

fn shards<'a>(desired: &'a State, instance: &'a Instance) -> impl Iterator<Item = &'a Shard> {
    instance.shards.iter().filter_map(|id| desired.shards.get(id))
}

/// Whether nodes of the shard may hear what they are to be. If the state has another edition than they go by, a master would leave the
/// address at which it has its clients.
pub(crate) fn agrees(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let name = &shard.instance;
    if !desired.unsure.contains(name) {
        return true;
    }
    let has_no_proxies = observed.recall.map(name).is_some_and(<[ShardRoute]>::is_empty);
    // Any other instance is unsure for no longer than until this is clear.
    desired.instances.get(name).is_some_and(|instance| {
        instance.edition == Edition::Cluster
            && !has_no_proxies
            && is_clear(desired, observed, instance, now)
    })
}

/// The proxies that run, and the ports of the nodes, as the map of the instance has them.
fn proxies(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    shards: &[ShardRoute],
) -> EndpointOwner {
    let is_its = |host: &String, at: SocketAddr| desired.address_on(instance, host) == Some(at);
    let running = observed.recall.proxies.iter().filter(|(_, (host, at))| is_its(host, *at));
    let nodes = shards.iter().flat_map(|route| route.master.iter().chain(&route.replicas));
    EndpointOwner::Proxies {
        proxies: running.map(|(id, (host, _))| (*id, host.clone())).collect(),
        clients: nodes.map(|NodeRoute { node, client, .. }| (*node, client.port())).collect(),
        taken: ports::foreign(observed, &[], desired.hosts.keys().map(String::as_str)),
    }
}

/// The shard that has the data of an instance without proxies: the nodes of all others were removed. `None`: that is not clear.
fn only_shard(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<ShardId> {
    if let [only] = instance.shards.as_slice() {
        return Some(*only);
    }
    let is_left = |id: &NodeId| {
        let state = observed.live_state(desired, *id, now);
        state.is_some_and(|state| state.opid > 0 || acts_as_master(state))
    };
    let mut left = shards(desired, instance).filter(|shard| shard.nodes.iter().any(is_left));
    let first = left.next()?.id;
    left.next().is_none().then_some(first)
}

/// For people: why nobody hears of new masters of the instance.
pub(crate) fn concern(desired: &State, observed: &Observed, name: &str) -> Option<String> {
    let instance = desired.instances.get(name).filter(|_| desired.unsure.contains(name))?;
    if instance.edition != Edition::Cluster {
        // It waits for a master that acts, which has a warning of its own.
        return None;
    }
    let known = "the config servers know an older state, and not which shard has which slots now";
    match unheard_host(desired, observed, name) {
        Some(host) => Some(format!(
            "{known}; they wait for host {host} to report. If it is lost for good, say `pollux host remove {host} --lost`"
        )),
        None => observed.recall.map(name).is_some_and(<[ShardRoute]>::is_empty).then(|| {
            format!("{known}: only one is left, and several have data. Restore a newer backup: see `pollux config restore --help`")
        }),
    }
}
