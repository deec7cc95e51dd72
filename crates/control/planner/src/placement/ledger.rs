//! The ledger: for each host its promised memory, its disk, its masters and its copies under way. Pure.
//!
//! A ledger follows from the state and the reports, and is never stored. One ledger serves a whole plan:
//! each new node is booked before the next host is chosen.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use api::NodePhase;
use base::Tick;
use protocol::memory::{PROCESS_BYTES, promised_bytes, usable_bytes};

use crate::instances::fit::{Room, usage_of};
use crate::observed::Observed;
use crate::placement::choice::{Order, Side, Spot, best};
use crate::placement::load::{Lack, Load, Need};
use crate::placement::resources::{is_disk_short, is_open};
use crate::state::{Node, Shard, State};

/// Reads the hosts at its first use, because most plans place nothing.
#[derive(Debug)]
pub(crate) struct Ledger<'a> {
    desired: &'a State,
    observed: &'a Observed,
    now: Tick,
    entries: OnceCell<Entries<'a>>,
}

#[derive(Debug, Default)]
struct Entries<'a> {
    hosts: BTreeMap<&'a str, Spot<'a>>,
    /// The open hosts of each region and zone, in the order of [`Spot::order`].
    zones: BTreeMap<(&'a str, &'a str), BTreeSet<Order<'a>>>,
}

/// What each node of the shard takes from its host.
pub(crate) fn need(desired: &State, observed: &Observed, shard: &Shard) -> Need {
    let instance = desired.instances.get(&shard.instance).filter(|instance| !instance.deleting);
    let Some(instance) = instance else { return Need::default() };
    let data_bytes = usage_of(observed, shard).map_or(0, |usage| usage.data_bytes);
    // A shard that gives all of its slots away does not fill up.
    let stays = match desired.scalings.get(&instance.name) {
        Some(scaling) => scaling.parts.get(&shard.id).is_some_and(|slots| *slots > 0),
        None => !shard.slots.is_empty(),
    };
    let promised_bytes = match Room::of(desired, instance).final_maxmemory() {
        maxmemory if stays && maxmemory > 0 => promised_bytes(maxmemory),
        // So the alarm comes before such a node reaches the bound that the promises of its neighbours leave.
        _ => PROCESS_BYTES.saturating_add(data_bytes).saturating_add(data_bytes / 4),
    };
    Need { promised_bytes, data_bytes, has_no_disk: !instance.has_disk() }
}

/// The entry of one host. Costs the nodes of that host.
pub(crate) fn load_of(desired: &State, observed: &Observed, host: &str) -> Load {
    let measured = observed.resources.of(host);
    let mut load = Load {
        usable_bytes: measured.memory_bytes.filter(|bytes| *bytes > 0).map(usable_bytes),
        promised_bytes: PROCESS_BYTES * desired.proxies_on(host).count() as u64,
        memory_free_bytes: measured.memory_free_bytes,
        disk_free_bytes: measured.disk_free_bytes,
        is_disk_short: is_disk_short(desired, observed, host),
        ..Load::default()
    };
    for node in desired.nodes_of(host).filter(|node| !node.retired) {
        let Some(shard) = desired.shards.get(&node.shard) else { continue };
        let (need, is_copying) =
            (need(desired, observed, shard), is_copying(observed, shard, node));
        load.add(if is_copying { need } else { Need { data_bytes: 0, ..need } });
        load.copies += usize::from(is_copying);
        // The only member of the in-sync set of a new shard is about to be its master.
        let is_first = shard.master().is_none() && shard.in_sync.first() == Some(&node.id);
        load.masters += usize::from(shard.master() == Some(node.id) || is_first);
    }
    load
}

/// Whether the node fetches all its data, or is about to. A node in trouble does not count: it must not hold up other copies.
fn is_copying(observed: &Observed, shard: &Shard, node: &Node) -> bool {
    let seen = observed.nodes.get(&node.id);
    let is_syncing =
        seen.and_then(|it| it.state.as_ref()).is_some_and(|it| it.phase == NodePhase::Syncing);
    shard.master().is_some()
        && !shard.in_sync.contains(&node.id)
        && (is_syncing || !node.had_data)
        && seen.is_none_or(|seen| seen.error_since.is_none())
}

impl<'a> Ledger<'a> {
    pub(crate) fn new(desired: &'a State, observed: &'a Observed, now: Tick) -> Ledger<'a> {
        Ledger { desired, observed, now, entries: OnceCell::new() }
    }

    fn entries(&self) -> &Entries<'a> {
        self.entries.get_or_init(|| {
            let (desired, observed, mut entries) =
                (self.desired, self.observed, Entries::default());
            for host in desired.hosts.keys() {
                let load = load_of(desired, observed, host);
                let spot = Spot { load, ..Spot::with_nodes(desired, host, None) };
                if is_open(desired, observed, host, self.now) {
                    entries.zones.entry((spot.region, spot.zone)).or_default().insert(spot.order());
                }
                entries.hosts.insert(host, spot);
            }
            entries
        })
    }

    /// All hosts, by name.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = Spot<'a>> {
        self.entries().hosts.values().copied()
    }

    /// The hosts that are alive and not drained.
    pub(crate) fn open_hosts(&self) -> impl Iterator<Item = Spot<'a>> {
        let Entries { hosts, zones } = self.entries();
        zones.values().flatten().map(|(.., host)| hosts[host])
    }

    /// `None`: the host is silent, drained or unknown.
    pub(crate) fn open_host(&self, host: &str) -> Option<Spot<'a>> {
        let spot = self.entries().hosts.get(host).copied();
        spot.filter(|_| is_open(self.desired, self.observed, host, self.now))
    }

    /// The hosts that are worth a look for a new node of the shard.
    ///
    /// Within a zone, a fuller host is a worse choice. So the list of a zone ends with the first host that could take the node
    /// at once, and a choice costs the number of zones, not the number of hosts.
    pub(super) fn candidates(&self, shard: &Shard, need: Need) -> Vec<Spot<'a>> {
        let (instance, Entries { hosts, zones }) =
            (self.desired.instance_of(shard.id), self.entries());
        let mut spots = Vec::new();
        for ((_, zone), order) in zones {
            let side = instance.map_or(Side::Any, |instance| Side::of(instance, zone));
            for (.., host) in order.iter().take_while(|_| side != Side::Outside) {
                let spot = Spot { side, ..hosts[host] };
                spots.push(spot);
                let has_room = spot.load.lack(need) == Lack::Nothing && !spot.load.is_busy();
                if has_room && !has_node(self.desired, host, shard) {
                    break;
                }
            }
        }
        spots
    }

    /// Books a new node on an open host, and its copy.
    pub(super) fn book(&mut self, host: &str, need: Need) {
        self.entries();
        let Some(Entries { hosts, zones }) = self.entries.get_mut() else { return };
        let Some(spot) = hosts.get_mut(host) else { return };
        let order = zones.entry((spot.region, spot.zone)).or_default();
        order.remove(&spot.order());
        spot.book(need);
        spot.load.copies += 1;
        order.insert(spot.order());
    }

    /// Books the replicas that are wanted and not placed yet, on the hosts that they are likely to get.
    pub(crate) fn with_missing_nodes(mut self) -> Ledger<'a> {
        let (desired, observed) = (self.desired, self.observed);
        for shard in desired.shards.values().filter(|it| it.nodes.len() < it.nodes_wanted()) {
            let need = need(desired, observed, shard);
            let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
            let mut spots = Vec::from_iter(nodes.map(|node| Spot::under(desired, node)));
            while spots.len() < shard.nodes_wanted() {
                // These nodes can wait for their turn, so a busy host is as good as any.
                let idle = |it: Spot<'a>| Spot { load: Load { copies: 0, ..it.load }, ..it };
                let open = Vec::from_iter(
                    self.open_hosts().map(idle).map(|it| it.for_shard(desired, shard)),
                );
                let Some(spot) = best(&open, &spots, need) else { break };
                self.book(spot.host, need);
                spots.push(spot);
            }
        }
        self
    }
}

/// Whether the host has a node of the shard. A retired node counts until its agent has removed that node.
pub(super) fn has_node(desired: &State, host: &str, shard: &Shard) -> bool {
    desired.nodes_of(host).any(|node| node.shard == shard.id)
}
