//! Which hosts may have the routed address of an instance, or the address that moves between its proxies.
//! Pure, and a function of the state alone, as all orders are.
//!
//! This is only a permission. An agent takes the address while a process on its host serves there, and no longer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use api::Edition;

use crate::placement::model::Proxy;
use crate::resharding::routes::instances_on;
use crate::state::{Instance, State};

/// The routed addresses that `host` may have.
pub fn addresses(desired: &State, host: &str) -> BTreeSet<Ipv4Addr> {
    let address =
        |instance: &Instance| instance.routed().filter(|_| hosts(desired, instance).contains(host));
    instances_near(desired, host).filter_map(address).collect()
}

/// The addresses that move between the hosts of proxies, and belong on `host`.
pub fn proxy_vips(desired: &State, host: &str) -> BTreeSet<Ipv4Addr> {
    let address = |it: &Instance| it.proxy_vip().filter(|_| hosts(desired, it).contains(host));
    instances_near(desired, host).filter_map(address).collect()
}

/// The only instances for which [`hosts`] can name this host.
fn instances_near<'a>(desired: &'a State, host: &'a str) -> impl Iterator<Item = &'a Instance> {
    let unsure = desired.unsure.iter().map(String::as_str);
    instances_on(desired, host).into_iter().chain(unsure).filter_map(|it| desired.instances.get(it))
}

/// The hosts that may have the address of the instance.
pub(crate) fn hosts<'a>(desired: &'a State, instance: &'a Instance) -> BTreeSet<&'a str> {
    if desired.unsure.contains(&instance.name) && instance.proxy_vip().is_none() {
        // After a restore of the config servers, only the agents know what serves.
        return desired.hosts.keys().map(String::as_str).collect();
    }
    if instance.edition != Edition::Cluster {
        return master_hosts(desired, instance).collect();
    }
    let proxies = || desired.proxies_of(&instance.name);
    let zone = active_zone(desired, instance);
    let is_near = |proxy: &Proxy| zone == Some(zone_of(desired, &proxy.host));
    let is_served_near = proxies().any(|proxy| proxy.serves && is_near(proxy));
    let eligible = proxies().filter(|proxy| !is_served_near || is_near(proxy));
    if instance.proxy_vip().is_none() {
        return eligible.map(|proxy| &*proxy.host).collect();
    }
    let first = eligible.map(|proxy| (!proxy.serves, proxy.rank, &*proxy.host)).min();
    first.into_iter().map(|(.., host)| host).collect()
}

/// The host of each master of the instance.
fn master_hosts<'a>(desired: &'a State, instance: &'a Instance) -> impl Iterator<Item = &'a str> {
    let masters = instance.shards.iter().filter_map(|id| desired.shards.get(id)?.master());
    masters.filter_map(|id| Some(desired.nodes.get(&id)?.host.as_str()))
}

/// The zone with the most masters, if the instance has a standby zone. The preferred zone wins a tie.
fn active_zone<'a>(desired: &'a State, instance: &'a Instance) -> Option<&'a str> {
    if instance.standby_zone.is_empty() {
        return None;
    }
    // The preferred zone counts even without a master, so that a failover inside that zone moves no route.
    let mut counts = BTreeMap::from([(instance.prefer_zone.as_str(), 0_usize)]);
    for host in master_hosts(desired, instance) {
        *counts.entry(zone_of(desired, host)).or_default() += 1;
    }
    let most =
        counts.into_iter().max_by_key(|(zone, count)| (*count, *zone == instance.prefer_zone));
    most.map(|(zone, _)| zone)
}

fn zone_of<'a>(desired: &'a State, host: &str) -> &'a str {
    desired.hosts.get(host).map_or("", |host| &host.place.zone)
}
