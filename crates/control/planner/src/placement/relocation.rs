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
//! The [ledger](super::ledger) decides among equal hosts, and bounds the copies that go to one host at a time.

use api::{Cause, Edition, NodePhase, ProcessState};
use base::{NodeId, Tick};

use crate::mastership::successor::successor;
use crate::mastership::switchover::TIMEOUT_DEFAULT_MS;
use crate::observed::Observed;
use crate::placement::choice::{self, Crowding, Side, Spot, best, crowding};
use crate::placement::ledger::{Ledger, has_node, need};
use crate::placement::load::{Lack, Need};
use crate::placement::ports;
use crate::placement::resources::why_leave;
use crate::state::{Command, Instance, Node, Shard, State};

/// Between two attempts to hand a mastership over to the node that replaces the master, ms.
const HANDOVER_PAUSE_MS: u64 = 10_000;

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
            return hand_over(desired, observed, shard, now);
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
        let replacement =
            || replacement_of(desired, shard, node.id).map(|new| format!("{} replaces it", new.id));
        let reason = why(node)
            .or_else(replacement)
            .unwrap_or_else(|| "the other nodes are placed better".into());
        return Some(Command::RetireNode { shard: id, epoch, node: node.id, reason });
    }
    let others = spots_of(&keep);
    if keep.len() >= wanted && crowding(&others) == Crowding::default() {
        return None;
    }
    let need = need(desired, observed, shard);
    let (spot, reason) = if keep.len() < wanted {
        // A copy on an overbooked host or a nearly full disk is better than none.
        let mut free = hosts_for_missing(desired, ledger, (shard, need), &keep);
        free.retain(|spot| spot.load.lack(need) < Lack::Memory);
        (
            best(&free, &others, need)?,
            nodes.find_map(why).unwrap_or_else(|| "a node is missing".into()),
        )
    } else {
        let mut free = free_hosts(desired, shard, &ledger.candidates(shard, need));
        // Nodes on one host fail together, which is worse than an overbooked host.
        let lack_max =
            if crowding(&others).is_only_in_zone() { Lack::Nothing } else { Lack::Promise };
        free.retain(|spot| spot.load.lack(need) <= lack_max);
        (better_host(&keep, &free, need)?, "its nodes stand apart then".to_owned())
    };
    if spot.load.is_busy() {
        return None;
    }
    ledger.book(spot.host, need);
    Some(place(desired, observed, shard, spot.host, reason))
}

/// The node that is to take the place of `old`.
fn replacement_of<'a>(desired: &'a State, shard: &Shard, old: NodeId) -> Option<&'a Node> {
    let mut nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    nodes.find(|node| node.replaces == Some(old))
}

/// The switchover from a master to the node that replaces it.
fn hand_over(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> Option<Command> {
    let switched_at = observed.shards.get(&shard.id).and_then(|seen| seen.switched_at);
    if switched_at.is_some_and(|at| now.ms_since(at) < HANDOVER_PAUSE_MS) {
        return None;
    }
    let new = replacement_of(desired, shard, shard.master()?)?;
    Some(Command::StartSwitchover {
        shard: shard.id,
        epoch: shard.epoch,
        target: successor(desired, observed, shard, now, |node| node.id == new.id)?,
        timeout_ms: TIMEOUT_DEFAULT_MS,
        cause: Cause::Requested,
        reason: format!("the master moves to host {}", new.host),
    })
}

/// The command that gives the shard a node on `host`.
fn place(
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
    (shard, ledger): (&Shard, &Ledger<'_>),
    now: Tick,
) -> Option<String> {
    shortage(desired, observed, (shard, ledger), now).or_else(|| {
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
    (shard, ledger): (&Shard, &Ledger<'_>),
    now: Tick,
) -> Option<String> {
    let (wanted, keep) = (shard.nodes_wanted(), kept(desired, observed, shard, now));
    if keep.len() >= wanted || shard.nodes.len() > wanted {
        return None;
    }
    let (missing, need) = (wanted - keep.len(), need(desired, observed, shard));
    let free = hosts_for_missing(desired, ledger, (shard, need), &keep);
    if free.iter().any(|spot| spot.load.lack(need) < Lack::Memory) {
        return None;
    }
    let roomiest = free.iter().max_by_key(|spot| spot.load.memory_free_bytes);
    let short =
        roomiest.and_then(|it| Some(format!(" (host {} {})", it.host, it.load.shortage(need)?)));
    let short = short.unwrap_or_default();
    let paired = desired.instance_of(shard.id).filter(|instance| instance.has_two_zones());
    let zone = paired.map_or(String::new(), |instance| {
        let at_home = keep.iter().filter(|seat| seat.spot.side == Side::Home).count();
        let lacks_home = at_home < Side::Home.share_of(wanted);
        let zone = if lacks_home { &instance.prefer_zone } else { &instance.standby_zone };
        format!(" in zone {zone}")
    });
    Some(format!(
        "{missing} of {wanted} nodes should be on another host, and no host{zone} can take it{short}: let one join"
    ))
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
        && let Some(at) = relieved(desired, &seats)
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

/// The seat of a node that another node [replaces](Node::replaces). The old node stays if the shard would be worse off without it.
fn relieved(desired: &State, seats: &[Seat<'_>]) -> Option<usize> {
    let (new, old) =
        seats.iter().find_map(|it| Some((it.id, desired.nodes.get(&it.id)?.replaces?)))?;
    let without = |id: NodeId| {
        let rest: Vec<Seat<'_>> = seats.iter().copied().filter(|seat| seat.id != id).collect();
        crowding(&spots_of(&rest))
    };
    let is_sound =
        |seat: &Seat<'_>| seat.id == new || seat.id == old || seat.holds >= Holds::Nearly;
    let may_go = seats.iter().all(is_sound) && without(old) <= without(new);
    seats.iter().position(|seat| seat.id == old).filter(|_| may_go)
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
    (shard, need): (&Shard, Need),
    keep: &[Seat<'_>],
) -> Vec<Spot<'a>> {
    let open = ledger.candidates(shard, need);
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
fn better_host<'a>(keep: &[Seat<'_>], free: &[Spot<'a>], need: Need) -> Option<Spot<'a>> {
    let with = |at: usize, spot: &Spot<'a>| {
        let mut rest = keep.to_vec();
        rest.remove(at);
        let mut spots = spots_of(&rest);
        spots.push(*spot);
        (crowding(&spots), *spot)
    };
    let replicas = (0..keep.len()).filter(|at| !keep[*at].is_master);
    let exchanges = replicas.flat_map(|at| free.iter().map(move |spot| with(at, spot)));
    let (after, spot) = exchanges.min_by_key(|(after, spot)| {
        (*after, spot.load.lack(need), spot.load.is_busy(), spot.order())
    })?;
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
