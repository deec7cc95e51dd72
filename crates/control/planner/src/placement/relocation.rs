//! Nodes move: away from hosts that are drained or lost, and apart when there is room. Pure, one step at a time.
//!
//! ```text
//!   too few good places taken?  --> AddNode on the best free host --> it syncs, joins the in-sync set
//!   one node too many, and enough others hold as much?  --> RetireNode --> its agent removes the data --> ForgetNode
//! ```
//!
//! Nothing is remembered between two steps: each looks at which nodes are worth keeping, and another one leaves only when as many
//! others as the shard needs hold at least as much as it does. So a complete copy stays until enough others are complete, whatever
//! is drained, lost or replaced meanwhile: the half-made copy is the one that goes. Each of two zones keeps its best copy.
//!
//! Only under a living master: without one there is nobody to copy from.
//!
//! A node goes to a host that has none of its shard. Where there is none, and the instance may share hosts, it goes to any.

use api::{Edition, NodePhase, ProcessState};
use base::{NodeId, Tick};

use crate::observed::Observed;
use crate::placement::choice::{self, Crowding, Side, Spot, best, crowding};
use crate::placement::ledger::{Ledger, has_node};
use crate::placement::resources::{self, why_leave};
use crate::placement::{ports, refill};
use crate::state::{Command, Instance, Node, Shard, State};

/// A node of the shard on its host.
#[derive(Clone, Copy)]
struct Seat<'a> {
    id: NodeId,
    spot: Spot<'a>,
    is_master: bool,
    holds: Holds,
}

/// How much of the shard's data a node has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Holds {
    /// Nothing, or a part that is of no use alone.
    Part,
    /// All data of an earlier moment, on a host of which nothing is heard.
    Lost,
    /// All data of an earlier moment.
    Earlier,
    /// It is in the in-sync set, and lags or is silent at this moment.
    Nearly,
    /// Everything: it may become master.
    Everything,
}

/// The next step towards nodes that stand as they should.
pub(crate) fn step<'a>(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    ledger: &mut Ledger<'a>,
    now: Tick,
) -> Option<Command> {
    if shard.switchover.is_some() {
        return None;
    }
    let wanted = shard.nodes_wanted();
    let keep = kept(desired, observed, shard, now);
    let mut nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    let why = |node: &Node| why_leave(desired, observed, &node.host, now);
    let (id, epoch) = (shard.id, shard.epoch);
    if shard.nodes.len() > wanted {
        let held = |node: &Node| holds(desired, observed, shard, node, now);
        let others_with = |node: &Node, least: Holds| {
            let others = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
            others.filter(|other| other.id != node.id && held(other) >= least).count()
        };
        let is_kept = |node: &Node| keep.iter().any(|seat| seat.id == node.id);
        let is_settled = keep.iter().all(|seat| seat.holds == Holds::Everything);
        let is_relieved = |node: &Node| !is_kept(node) && why(node).is_none();
        if is_settled
            && shard.master().and_then(|id| desired.nodes.get(&id)).is_some_and(is_relieved)
        {
            return refill::hand_over(desired, observed, shard, now);
        }
        // A master that has to leave hands over first; see `preference`.
        let leaves = |node: &&Node| {
            !is_kept(node)
                && shard.master() != Some(node.id)
                && (is_settled || why(node).is_some())
                && others_with(node, held(node)) >= wanted
                && !is_best_of_zone(desired, observed, shard, node, now)
        };
        let node = nodes.filter(leaves).min_by_key(|node| held(node))?;
        let reason = why(node).unwrap_or_else(|| "the other nodes are placed better".into());
        return Some(Command::RetireNode { shard: id, epoch, node: node.id, reason });
    }
    let ample = |free: &[Spot<'a>]| {
        let is_ample = |spot: &Spot<'_>| !resources::is_disk_short(desired, observed, spot.host);
        Vec::from_iter(free.iter().copied().filter(is_ample))
    };
    let others = spots_of(&keep);
    let (spot, reason) = if keep.len() < wanted {
        let free = hosts_for_missing(desired, ledger, shard, &keep);
        // A copy on a nearly full disk is better than none.
        let spot = best(&ample(&free), &others).or_else(|| best(&free, &others))?;
        (spot, nodes.find_map(why).unwrap_or_else(|| "a node is missing".into()))
    } else if crowding(&others) == Crowding::default() {
        return None;
    } else {
        let free = free_hosts(desired, shard, &ledger.candidates(desired, shard));
        (better_host(&keep, &ample(&free))?, "its nodes stand apart then".to_owned())
    };
    ledger.book(&spot);
    Some(place(desired, observed, shard, spot.host, reason))
}

/// The command that gives the shard a node on `host`.
pub(crate) fn place(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    host: &str,
    reason: String,
) -> Command {
    let (id, epoch, host) = (shard.id, shard.epoch, host.to_owned());
    let is_new = |instance: &Instance| instance.edition == Edition::Cluster || instance.share_hosts;
    // Config servers of an older version know the other command only.
    if desired.instance_of(id).is_some_and(is_new) {
        let taken = ports::foreign(observed, &[], [host.as_str()].into_iter());
        return Command::PlaceNode { shard: id, epoch, host, reason, taken };
    }
    Command::AddNode { shard: id, epoch, host, reason }
}

/// What a person should know of how the nodes of the shard stand, if it is not well.
pub(crate) fn concern(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<String> {
    shortage(desired, observed, shard, now).or_else(|| {
        let spots = spots_of(&kept(desired, observed, shard, now));
        let instance = desired.instance_of(shard.id)?;
        let imbalance = crowding(&spots).imbalance;
        let zones = [
            (imbalance.lacks_home, &instance.prefer_zone),
            (imbalance.lacks_standby, &instance.standby_zone),
        ];
        match zones.into_iter().find(|(lacks, _)| *lacks) {
            Some((_, zone)) => Some(format!("there is no node in zone {zone} yet")),
            None => choice::concern(&spots),
        }
    })
}

/// Says so if the shard needs a node for which there is no host.
pub(crate) fn shortage(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<String> {
    let (wanted, keep) = (shard.nodes_wanted(), kept(desired, observed, shard, now));
    let is_stuck = keep.len() < wanted
        && shard.nodes.len() <= wanted
        && hosts_for_missing(desired, &Ledger::new(desired, observed, now), shard, &keep)
            .is_empty();
    is_stuck.then(|| {
        let missing = wanted - keep.len();
        let paired = desired.instance_of(shard.id).filter(|instance| instance.has_two_zones());
        let zone = paired.map_or(String::new(), |instance| {
            let at_home = keep.iter().filter(|seat| seat.spot.side == Side::Home).count();
            let lacks_home = at_home < Side::Home.share_of(wanted);
            let zone = if lacks_home { &instance.prefer_zone } else { &instance.standby_zone };
            format!(" in zone {zone}")
        });
        format!(
            "{missing} of {wanted} nodes should be on another host, and no host{zone} can take it: let one join"
        )
    })
}

/// The nodes that are worth keeping.
fn kept<'a>(desired: &'a State, observed: &Observed, shard: &Shard, now: Tick) -> Vec<Seat<'a>> {
    let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    let stays = nodes.filter(|node| why_leave(desired, observed, &node.host, now).is_none());
    let seat = |node: &'a Node| Seat {
        id: node.id,
        spot: Spot::under(desired, node),
        is_master: shard.master() == Some(node.id),
        holds: holds(desired, observed, shard, node, now),
    };
    let mut seats: Vec<Seat<'a>> = stays.map(seat).collect();
    if seats.len() == shard.nodes_wanted() + 1
        && let Some(at) = relieved(desired, shard, &seats)
    {
        seats.remove(at);
    }
    // A zone whose only node is drained needs a seat for the replacement.
    let needs_seat = |node: &Node| {
        seats.iter().all(|seat| seat.spot.zone != desired.zone_of(node))
            && is_best_of_zone(desired, observed, shard, node, now)
    };
    let is_reserved = shard.nodes.iter().filter_map(|id| desired.nodes.get(id)).any(needs_seat);
    worth_keeping(seats, shard.nodes_wanted() - usize::from(is_reserved))
}

/// Whether the node has a usable copy in one of the two zones of its instance, and no other node there holds as much.
fn is_best_of_zone(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    node: &Node,
    now: Tick,
) -> bool {
    let held = |node: &Node| holds(desired, observed, shard, node, now);
    let zone = desired.zone_of(node);
    let side = desired.instance_of(shard.id).map(|instance| Side::of(instance, zone));
    let mut others = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    matches!(side, Some(Side::Home | Side::Standby))
        && held(node) >= Holds::Earlier
        && !others
            .any(|it| it.id != node.id && desired.zone_of(it) == zone && held(it) >= held(node))
}

/// The seat that makes way for the newest node, if that node is on an undrained host with fewer nodes: see [`refill`].
fn relieved(desired: &State, shard: &Shard, seats: &[Seat<'_>]) -> Option<usize> {
    let new = seats.iter().max_by_key(|seat| seat.id)?;
    let is_sound = |seat: &Seat<'_>| seat.id == new.id || seat.holds >= Holds::Nearly;
    if !desired.undrained.contains(new.spot.host) || !seats.iter().all(is_sound) {
        return None;
    }
    let without = |id: NodeId| {
        let rest: Vec<Seat<'_>> = seats.iter().copied().filter(|seat| seat.id != id).collect();
        crowding(&spots_of(&rest))
    };
    let may_go = |(_, seat): &(usize, &Seat<'_>)| {
        let node = desired.nodes.get(&seat.id);
        seat.spot.nodes > new.spot.nodes
            && node.is_some_and(|node| refill::is_movable(desired, shard, node, &new.spot))
            && without(seat.id) <= without(new.id)
    };
    let rank =
        |(_, seat): &(usize, &Seat<'_>)| (without(seat.id), std::cmp::Reverse(seat.spot.nodes));
    seats.iter().enumerate().filter(may_go).min_by_key(rank).map(|(at, _)| at)
}

/// What the node has. A node that does not answer counts by what was seen of it last.
fn holds(desired: &State, observed: &Observed, shard: &Shard, node: &Node, now: Tick) -> Holds {
    if shard.master() == Some(node.id) {
        return Holds::Everything;
    }
    if shard.in_sync.contains(&node.id) {
        return match observed.why_behind(desired, shard, node.id, now) {
            None => Holds::Everything,
            Some(_) => Holds::Nearly,
        };
    }
    let seen = observed.nodes.get(&node.id);
    let is_syncing = seen
        .and_then(|seen| seen.state.as_ref())
        .is_some_and(|state| state.phase == NodePhase::Syncing);
    let is_lost = seen.is_some_and(|seen| seen.lost_data);
    let is_silent = observed.host_silent_ms(&node.host, now) >= desired.timing.host_silent_ms;
    match node.had_data && !is_syncing && !is_lost {
        false => Holds::Part,
        true if is_silent => Holds::Lost,
        true => Holds::Earlier,
    }
}

fn spots_of<'a>(seats: &[Seat<'a>]) -> Vec<Spot<'a>> {
    // The master comes first: the others should be near to it.
    let (mut masters, mut others): (Vec<&Seat<'a>>, Vec<&Seat<'a>>) =
        seats.iter().partition(|seat| seat.is_master);
    masters.append(&mut others);
    masters.into_iter().map(|seat| seat.spot).collect()
}

/// The `wanted` nodes that stand best together; among equals those that hold most, then the older ones.
fn worth_keeping(mut seats: Vec<Seat<'_>>, wanted: usize) -> Vec<Seat<'_>> {
    while seats.len() > wanted {
        let without = |at: usize| {
            let mut rest = seats.clone();
            rest.remove(at);
            crowding(&spots_of(&rest))
        };
        let leaves = (0..seats.len()).filter(|at| !seats[*at].is_master);
        let rank = |at: &usize| (without(*at), seats[*at].holds, std::cmp::Reverse(seats[*at].id));
        let Some(at) = leaves.min_by_key(rank) else { break };
        seats.remove(at);
    }
    seats
}

/// The open hosts that have no node of the shard. Where there is no such host and the instance may share hosts, all open hosts.
fn free_hosts<'a>(desired: &State, shard: &Shard, open: &[Spot<'a>]) -> Vec<Spot<'a>> {
    let is_free = |spot: &Spot<'_>| !has_node(desired, spot.host, shard);
    let may_share = desired.instance_of(shard.id).is_some_and(|instance| instance.share_hosts);
    let has_free = |side: Side| open.iter().any(|spot| spot.side == side && is_free(spot));
    let takes = |spot: &Spot<'_>| is_free(spot) || (may_share && !has_free(spot.side));
    open.iter().copied().filter(takes).collect()
}

/// The free hosts for a node that is missing beside `keep`. One of two zones gets more than its share only if the other zone is alive
/// and has no free host.
fn hosts_for_missing<'a>(
    desired: &State,
    ledger: &Ledger<'a>,
    shard: &Shard,
    keep: &[Seat<'_>],
) -> Vec<Spot<'a>> {
    let open = ledger.candidates(desired, shard);
    let is_alive = |side: Side| open.iter().any(|spot| spot.side == side);
    let are_both_alive = is_alive(Side::Home) && is_alive(Side::Standby);
    let has_room = |side: Side| {
        let there = keep.iter().filter(|seat| seat.spot.side == side).count();
        there < side.share_of(shard.nodes_wanted())
    };
    let mut free = free_hosts(desired, shard, &open);
    if !are_both_alive || free.iter().any(|spot| has_room(spot.side)) {
        free.retain(|spot| has_room(spot.side));
    }
    free
}

/// A free host that would make the nodes stand better than they do, if one took the place of another.
fn better_host<'a>(keep: &[Seat<'_>], free: &[Spot<'a>]) -> Option<Spot<'a>> {
    let with = |at: usize, spot: &Spot<'a>| {
        let mut rest = keep.to_vec();
        rest.remove(at);
        let mut spots = spots_of(&rest);
        spots.push(*spot);
        (crowding(&spots), *spot)
    };
    let replicas = (0..keep.len()).filter(|at| !keep[*at].is_master);
    let exchanges = replicas.flat_map(|at| free.iter().map(move |spot| with(at, spot)));
    let (after, spot) = exchanges.min_by_key(|(after, spot)| (*after, spot.nodes, spot.host))?;
    (after < crowding(&spots_of(keep))).then_some(spot)
}

/// Nodes of a deleted instance that are still to be removed. Those on a host that has been silent for `replace_ms` do not count:
/// its agent ends them when the host returns.
pub fn left<'a>(
    desired: &'a State,
    observed: &'a Observed,
    instance: &'a Instance,
    now: Tick,
) -> impl Iterator<Item = &'a Node> {
    let nodes = desired.nodes.values().filter(|node| instance.shards.contains(&node.shard));
    nodes.filter(move |node| {
        let seen = observed.nodes.get(&node.id);
        let is_removed = seen.is_some_and(|seen| seen.process == ProcessState::Removed);
        let silent_ms = observed.host_silent_ms(&node.host, now);
        !is_removed && silent_ms < desired.timing.replace_ms
    })
}

/// Retired nodes whose agents have removed them.
pub(crate) fn forget(desired: &State, observed: &Observed) -> Vec<Command> {
    let is_removed = |node: &&Node| {
        let seen = observed.nodes.get(&node.id);
        node.retired && seen.is_some_and(|seen| seen.process == ProcessState::Removed)
    };
    let retired = desired.nodes.values().filter(is_removed);
    retired.map(|node| Command::ForgetNode { node: node.id }).collect()
}
