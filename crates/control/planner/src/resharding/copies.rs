//! Whether a taking shard protects slots as well as the giving shard does. Pure.
//!
//! After the commit of a move, every copy of the giving shard deletes the slots. So the commit waits until the in-sync set of the
//! taking shard has as many copies, on as many hosts and in as many zones.

use std::collections::BTreeSet;

use crate::resharding::model::Move;
use crate::state::{Node, Shard, State};

/// How many different nodes, hosts and zones some nodes of a shard have.
#[derive(Clone, Copy)]
struct Spread {
    nodes: usize,
    hosts: usize,
    zones: usize,
}

impl Spread {
    fn of(desired: &State, shard: &Shard, counts: impl Fn(&Node) -> bool) -> Spread {
        let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
        let nodes: Vec<&Node> = nodes.filter(|node| counts(node)).collect();
        let hosts: BTreeSet<&str> = nodes.iter().map(|node| node.host.as_str()).collect();
        let zones: BTreeSet<&str> = nodes.iter().map(|node| desired.zone_of(node)).collect();
        // A node that is being relocated exists twice for a while.
        let bound = |count: usize| count.min(shard.nodes_wanted());
        Spread { nodes: bound(nodes.len()), hosts: bound(hosts.len()), zones: bound(zones.len()) }
    }
}

/// Why the commit of the move would leave its slots with less protection, as a text for users.
pub(super) fn shortage(desired: &State, one: &Move) -> Option<String> {
    let (giver, taker) = (desired.shards.get(&one.from)?, desired.shards.get(&one.to)?);
    // A copy that lags still has the old keys. A forced scaling gives up such a copy in a zone that was failed over.
    let is_forced = desired.scalings.get(&giver.instance).is_some_and(|it| it.is_forced);
    let is_given_up =
        |node: &Node| is_forced && desired.failed_zones.contains(desired.zone_of(node));
    let given = Spread::of(desired, giver, |it| {
        it.had_data && !is_given_up(it) || giver.in_sync.contains(&it.id)
    });
    let taken = Spread::of(desired, taker, |it| taker.in_sync.contains(&it.id));
    // Placement may find no better hosts for the taking shard. Only an instance with two zones is promised a copy in each.
    let placed = Spread::of(desired, taker, |_| true);
    let is_paired = desired.instance_of(taker.id)?.has_two_zones();
    let zones = given.zones.min(if is_paired { 2 } else { placed.zones });
    let (has, needs, what) = [
        (taken.nodes, given.nodes.min(taker.nodes_wanted()), "copies"),
        (taken.hosts, given.hosts.min(placed.hosts), "hosts"),
        (taken.zones, zones, "zones"),
    ]
    .into_iter()
    .find(|(has, needs, _)| has < needs)?;
    Some(format!(
        "the handover waits for the replicas of {} to be in sync ({has} of {needs} {what})",
        taker.id
    ))
}
