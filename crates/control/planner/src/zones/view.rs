//! The status of each zone. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::ZoneStatus;
use base::Tick;

use crate::drills::servers_on;
use crate::observed::Observed;
use crate::state::{Instance, Shard, State};

/// All zones that hosts have named. `servers`: the addresses of all config servers; `voters`: of those with a vote.
pub fn list(
    desired: &State,
    observed: &Observed,
    (servers, voters): (&[String], &[String]),
    now: Tick,
) -> Vec<ZoneStatus> {
    let mut zones: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, host) in desired.hosts.iter().filter(|(_, host)| !host.place.zone.is_empty()) {
        zones.entry(&host.place.zone).or_default().push(name.clone());
    }
    let masters: BTreeSet<_> = desired.shards.values().filter_map(Shard::master).collect();
    let status = |(zone, hosts): (&str, Vec<String>)| {
        let nodes = hosts.iter().flat_map(|host| desired.nodes_of(host));
        let (masters, replicas): (Vec<_>, Vec<_>) =
            nodes.filter(|node| !node.retired).partition(|node| masters.contains(&node.id));
        let is_silent =
            |host: &&String| observed.host_silent_ms(host, now) >= desired.timing.host_silent_ms;
        let is_only_here = |shard: &&Shard| {
            let mut copies = shard.in_sync.iter().filter_map(|id| desired.nodes.get(id)).peekable();
            copies.peek().is_some() && copies.all(|node| desired.zone_of(node) == zone)
        };
        let only_here = desired.shards.values().filter(is_only_here);
        let only_here: BTreeSet<&String> = only_here.map(|shard| &shard.instance).collect();
        let voters_here = servers_on(desired, &hosts, voters).len();
        ZoneStatus {
            name: zone.to_owned(),
            silent_hosts: hosts.iter().filter(is_silent).cloned().collect(),
            voters: voters_here,
            masters: masters.len(),
            replicas: replicas.len(),
            proxies: hosts.iter().map(|host| desired.proxies_on(host).count()).sum(),
            is_majority_elsewhere: 2 * voters_here < voters.len(),
            is_server_elsewhere: servers_on(desired, &hosts, servers).len() < servers.len(),
            is_failed_over: desired.failed_zones.contains(zone),
            only_copy_of: only_here.into_iter().cloned().collect(),
            hosts,
        }
    };
    zones.into_iter().map(status).collect()
}

/// A reminder that the masters of the instance do not return to their home zone by themselves.
pub(crate) fn concern(desired: &State, instance: &Instance) -> Option<String> {
    let home = &instance.prefer_zone;
    desired.failed_zones.contains(home).then(|| {
        format!("zone {home} is failed over, and gets no master until `pollux zone failback`")
    })
}
