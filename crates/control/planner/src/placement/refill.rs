//! A host that takes nodes again after a drain gets its share back, one node at a time. Pure.
//!
//! A node moves only from a host with at least two nodes more, so the moves end. Replicas move; a master moves only if it is the only node
//! of a shard behind proxies. This module adds the new node, and [`relocation`](crate::placement::relocation) retires the old one.

use api::{Cause, Edition};
use base::Tick;

use crate::mastership::successor::successor;
use crate::mastership::switchover::TIMEOUT_DEFAULT_MS;
use crate::observed::Observed;
use crate::placement::choice::{Spot, crowding};
use crate::placement::{ports, relocation, resources};
use crate::state::{Command, Node, Shard, State};

/// Between two attempts to hand a mastership over, ms.
const PAUSE_MS: u64 = 10_000;

/// The next node for such a host. There is none while other data moves.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Option<Command> {
    let is_moving = |shard: &Shard| shard.nodes.len() > shard.nodes_wanted();
    let is_busy = desired.drill.is_some()
        || !desired.scalings.is_empty()
        || desired.shards.values().any(is_moving);
    if desired.undrained.is_empty() || is_busy {
        return None;
    }
    let open = resources::open_hosts(desired, observed, now).into_iter();
    let mut spots: Vec<Spot<'_>> = open.map(|host| Spot::of(desired, host, None)).collect();
    spots.sort_by_key(|spot| std::cmp::Reverse(spot.nodes));
    let takes = |spot: &&Spot<'_>| {
        desired.undrained.contains(spot.host)
            && !resources::is_disk_short(desired, observed, spot.host)
    };
    let pairs = spots.iter().rev().filter(takes).flat_map(|to| {
        spots.iter().filter(move |from| from.nodes >= to.nodes + 2).map(move |from| (from, to))
    });
    let mut nodes =
        pairs.flat_map(|(from, to)| desired.nodes_of(from.host).map(move |node| (node, to)));
    nodes.find_map(|(node, to)| {
        let shard = desired.shards.get(&node.shard).filter(|_| !node.retired)?;
        may_move(desired, observed, (shard, node), to, now).then(|| {
            let reason = format!("host {} takes nodes again, and has fewer than others", to.host);
            relocation::place(desired, observed, shard, to.host, reason)
        })
    })
}

/// Whether the node may be replaced by one on `to` without making the shard less safe.
fn may_move(
    desired: &State,
    observed: &Observed,
    (shard, node): (&Shard, &Node),
    to: &Spot<'_>,
    now: Tick,
) -> bool {
    let to = &Spot::of(desired, to.host, desired.instance_of(shard.id));
    let mut nodes: Vec<&Node> = shard.nodes.iter().filter_map(|id| desired.nodes.get(id)).collect();
    let is_calm = shard.switchover.is_none()
        && nodes.len() == shard.nodes_wanted()
        && nodes.iter().all(|it| shard.in_sync.contains(&it.id) && it.host != to.host)
        && observed.live_master(desired, shard, now).is_some();
    let moved = Node { host: to.host.to_owned(), ..node.clone() };
    if !is_calm || !is_movable(desired, shard, node, to) {
        return false;
    }
    nodes.sort_by_key(|it| shard.master() != Some(it.id));
    let spot = |it: &&Node| if it.id == node.id { *to } else { spot_of(desired, it) };
    let before: Vec<Spot<'_>> = nodes.iter().map(|it| spot_of(desired, it)).collect();
    let after: Vec<Spot<'_>> = nodes.iter().map(spot).collect();
    let is_cluster = desired.own_port(node).is_some();
    crowding(&after) <= crowding(&before)
        && (is_cluster || ports::obstacle(desired, observed, &moved).is_none())
}

fn spot_of<'a>(desired: &'a State, node: &Node) -> Spot<'a> {
    let name = desired.hosts.get_key_value(&node.host).map_or("", |(name, _)| name);
    Spot::of(desired, name, desired.instance_of(node.shard))
}

/// Whether this node may make way for one on `to`. A node with a priority of its own stays where an operator knows it.
pub(crate) fn is_movable(desired: &State, shard: &Shard, node: &Node, to: &Spot<'_>) -> bool {
    let (zone, from) = (desired.preferred_zone(shard), spot_of(desired, node));
    let is_behind_proxies =
        desired.instance_of(shard.id).is_some_and(|it| it.edition == Edition::Cluster);
    let is_alone = shard.nodes_wanted() == 1 && is_behind_proxies;
    (shard.master() != Some(node.id) || is_alone)
        && node.has_default_priority()
        && from.region == to.region
        && (zone.is_empty() || from.zone != zone || to.zone == zone)
}

/// The switchover that lets the master of a shard without replicas make way for its new node.
pub(crate) fn hand_over(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<Command> {
    let switched_at = observed.shards.get(&shard.id).and_then(|seen| seen.switched_at);
    if switched_at.is_some_and(|at| now.ms_since(at) < PAUSE_MS) {
        return None;
    }
    let is_undrained = |node: &Node| desired.undrained.contains(&node.host);
    Some(Command::StartSwitchover {
        shard: shard.id,
        epoch: shard.epoch,
        target: successor(desired, observed, shard, now, is_undrained)?,
        timeout_ms: TIMEOUT_DEFAULT_MS,
        cause: Cause::Requested,
        reason: "its host takes nodes again".to_owned(),
    })
}
