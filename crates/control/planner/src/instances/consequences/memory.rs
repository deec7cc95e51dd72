//! The memory that the `maxmemory` of all instances promises on each host, and the hosts that cannot give it.

use std::collections::BTreeMap;

use base::Tick;
use protocol::memory::{PROCESS_BYTES, promised_bytes, shortage};

use crate::instances::fit::{self, Room};
use crate::observed::Observed;
use crate::placement::resources;
use crate::state::State;

/// Bytes by host. A node without `maxmemory` counts with its present data.
/// A replica that is still to be placed counts at the open host that placement is likely to choose.
pub fn promises<'a>(state: &'a State, observed: &Observed, now: Tick) -> BTreeMap<&'a str, u64> {
    let mut hosts = BTreeMap::<&str, (usize, u64)>::new();
    let mut unplaced = Vec::new();
    let book = |hosts: &mut BTreeMap<&'a str, (usize, u64)>, host: &'a str, nodes, bytes| {
        let (count, sum) = hosts.entry(host).or_default();
        (*count, *sum) = (*count + nodes, sum.saturating_add(bytes));
    };
    for instance in state.instances.values().filter(|instance| !instance.deleting) {
        let (maxmemory, parts) =
            (Room::of(state, instance).final_maxmemory(), fit::parts(state, instance));
        for shard in instance.shards.iter().filter_map(|id| state.shards.get(id)) {
            // A shard that gives all of its slots away does not fill up.
            let stays = parts.get(&shard.id).is_some_and(|slots| *slots > 0);
            let bytes = if stays && maxmemory > 0 {
                promised_bytes(maxmemory)
            } else {
                // So the alarm comes before such a node reaches the bound that the promises of its neighbours leave.
                let data = fit::usage_of(observed, shard).map_or(0, |it| it.data_bytes);
                PROCESS_BYTES.saturating_add(data).saturating_add(data / 4)
            };
            let nodes = shard.nodes.iter().filter_map(|id| state.nodes.get(id));
            let used = Vec::from_iter(nodes.map(|node| node.host.as_str()));
            used.iter().for_each(|host| book(&mut hosts, host, 1, bytes));
            let missing = shard.nodes_wanted().saturating_sub(used.len());
            unplaced.extend((missing > 0).then_some((used, missing, bytes)));
        }
    }
    state.proxies.values().for_each(|proxy| book(&mut hosts, &proxy.host, 0, PROCESS_BYTES));
    let open = resources::open_hosts(state, observed, now);
    for (mut used, missing, bytes) in unplaced {
        for _ in 0..missing {
            let rank = |host: &&str| (used.contains(host), hosts.get(host).map_or(0, |it| it.0));
            let Some(host) = open.iter().copied().min_by_key(rank) else { break };
            book(&mut hosts, host, 1, bytes);
            used.push(host);
        }
    }
    hosts.into_iter().map(|(host, (_, bytes))| (host, bytes)).collect()
}

/// Returns a warning for each host where the change increases the promised memory and leaves the host overbooked.
pub fn of_change(before: &State, after: &State, observed: &Observed, now: Tick) -> Vec<String> {
    let former = promises(before, observed, now);
    let warning = |(host, bytes): (&str, u64)| {
        let found = shortage(bytes, observed.resources.of(host).memory_bytes?)?;
        (former.get(host) < Some(&bytes)).then(|| format!("host {host} {found}"))
    };
    let warnings = promises(after, observed, now).into_iter().filter_map(warning);
    fit::counted(warnings.collect(), "hosts")
}
