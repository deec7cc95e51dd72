//! The hosts that can take nodes, with the number of nodes that each host has or is about to get. Pure.
//!
//! One ledger serves a whole plan. Each new node is booked before the next host is chosen, so the nodes of a drained host spread evenly.

use std::collections::BTreeMap;

use base::Tick;

use crate::observed::Observed;
use crate::placement::choice::{Side, Spot};
use crate::placement::resources::{is_disk_short, open_hosts};
use crate::state::{Shard, State};

#[derive(Clone, Copy, Debug)]
struct Entry<'a> {
    spot: Spot<'a>,
    is_disk_short: bool,
}

/// The open hosts of each region and zone. The host with the fewest nodes comes first.
#[derive(Debug)]
pub(crate) struct Ledger<'a>(BTreeMap<(&'a str, &'a str), Vec<Entry<'a>>>);

impl<'a> Ledger<'a> {
    pub(crate) fn new(desired: &'a State, observed: &Observed, now: Tick) -> Ledger<'a> {
        let mut zones = BTreeMap::<_, Vec<Entry<'a>>>::new();
        for host in open_hosts(desired, observed, now) {
            let spot = Spot::of(desired, host, None);
            let entry = Entry { spot, is_disk_short: is_disk_short(desired, observed, host) };
            zones.entry((spot.region, spot.zone)).or_default().push(entry);
        }
        zones.values_mut().for_each(|hosts| sort(hosts));
        Ledger(zones)
    }

    /// The hosts that are worth a look for a new node of the shard.
    ///
    /// The list of a zone ends with its first host that has disk space and no node of the shard. All later hosts of that zone are
    /// as far from the shard's nodes, and have more nodes. So a choice costs the number of zones, not the number of hosts.
    pub(super) fn candidates(&self, desired: &State, shard: &Shard) -> Vec<Spot<'a>> {
        let instance = desired.instance_of(shard.id);
        let is_good = |it: &Entry<'_>| !it.is_disk_short && !has_node(desired, it.spot.host, shard);
        let mut spots = Vec::new();
        for ((_, zone), hosts) in &self.0 {
            let side = instance.map_or(Side::Any, |instance| Side::of(instance, zone));
            if side != Side::Outside {
                let end = hosts.iter().position(is_good).map_or(hosts.len(), |at| at + 1);
                spots.extend(hosts[..end].iter().map(|it| Spot { side, ..it.spot }));
            }
        }
        spots
    }

    /// Counts a node that the plan adds to the host.
    pub(super) fn book(&mut self, spot: &Spot<'a>) {
        let Some(hosts) = self.0.get_mut(&(spot.region, spot.zone)) else { return };
        hosts.iter_mut().filter(|it| it.spot.host == spot.host).for_each(|it| it.spot.nodes += 1);
        sort(hosts);
    }
}

fn sort(hosts: &mut [Entry<'_>]) {
    hosts.sort_by_key(|entry| (entry.spot.nodes, entry.spot.host));
}

/// Whether the host has a node of the shard. A retired node counts until its agent has removed that node.
pub(super) fn has_node(desired: &State, host: &str, shard: &Shard) -> bool {
    desired.nodes_of(host).any(|node| node.shard == shard.id)
}
