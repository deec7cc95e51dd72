//! Evens out the hosts: on request, and for a host that takes nodes again after a drain. Pure.
//!
//! ```text
//!   ledger --plan--> moves, handovers --in the operation's phase--> steps --> Move: a new node that replaces an old node
//!                                                                        \--> StartSwitchover
//! ```
//!
//! [`relocation`](super::relocation) retires the old node when the new node is in sync. So a shard never has fewer copies.
//! Proxies stay where they are, because clients know their addresses.

mod plan;
mod steps;

use api::Edition;
use base::Tick;
pub use plan::plan;
pub use steps::progress;
pub(crate) use steps::{refill, step};

use crate::exclusions::Feature;
use crate::observed::Observed;
use crate::placement::choice::{Spot, crowding};
use crate::placement::ports;
use crate::state::{Node, Shard, State};

/// Whether all nodes of the shard are in sync under a live master, and its instance is not being changed.
fn is_calm(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let busy = [Feature::Scaling, Feature::EditionChange, Feature::Loading, Feature::Import];
    let instance = desired.instances.get(&shard.instance).filter(|it| !it.deleting);
    shard.switchover.is_none()
        && shard.nodes.len() == shard.nodes_wanted()
        && shard.nodes.iter().all(|id| shard.in_sync.contains(id))
        && observed.live_master(desired, shard, now).is_some()
        && instance.is_some_and(|it| !busy.into_iter().any(|feature| desired.uses(it, feature)))
}

/// The nodes of a shard with their hosts. The master comes first.
fn seats<'a>(desired: &'a State, shard: &Shard) -> Vec<(&'a Node, Spot<'a>)> {
    let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    let mut seats = Vec::from_iter(nodes.map(|node| (node, Spot::under(desired, node))));
    seats.sort_by_key(|(node, _)| shard.master() != Some(node.id));
    seats
}

/// Whether the node at `seats[at]` may go to another host without making the shard less safe.
fn may_move(
    (desired, observed): (&State, &Observed),
    shard: &Shard,
    (seats, at): (&[(&Node, Spot<'_>)], usize),
    to: Spot<'_>,
) -> bool {
    let ((node, from), zone) = (seats[at], desired.preferred_zone(shard));
    let Some(instance) = desired.instances.get(&shard.instance) else { return false };
    let before = Vec::from_iter(seats.iter().map(|(_, spot)| *spot));
    let mut after = before.clone();
    after[at] = to.for_shard(desired, shard);
    // A node with a priority of its own stays where an operator knows it. The only node of an instance keeps its address.
    node.has_default_priority()
        && instance.edition != Edition::Single
        && from.region == to.region
        && (zone.is_empty() || from.zone != zone || to.zone == zone)
        && before.iter().all(|spot| spot.host != to.host)
        && crowding(&after) <= crowding(&before)
        && (node.client.is_some()
            || ports::taken_on(desired, observed, &instance.endpoint, to.host).is_none())
        && (at > 0 || can_lead_on((desired, observed), node, to.host))
}

/// Whether the host can have the address that goes with the master of the node's shard.
fn can_lead_on((desired, observed): (&State, &Observed), node: &Node, host: &str) -> bool {
    let there = Node { host: host.to_owned(), ..node.clone() };
    crate::mastership::vip::obstacle(desired, observed, &there).is_none()
}
