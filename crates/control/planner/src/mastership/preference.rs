//! A master moves where people want it, by a switchover: nothing is lost, and where nobody can take over nothing happens.
//!
//! | why | to whom |
//! |---|---|
//! | it cannot open its endpoint, so nobody is served | the best replica that was not in the same trouble lately |
//! | its host is being drained | the best replica on another host |
//! | its host cannot have the address that goes with the master | the best replica on a host that can |
//! | its priority is 0 | the best replica with another priority |
//! | the instance prefers a zone, and the master is elsewhere | the best replica in that zone |
//! | failovers have brought masters of a sharded instance together on its host | a replica on a host with fewer of them |
//!
//! Between two switchovers there is a pause, however the first one ended. A master that serves does not go where another program has
//! the port of its endpoint.

use std::collections::BTreeMap;

use api::{Cause, Edition};
use base::Tick;

use crate::mastership::successor::{best_replica, successor};
use crate::mastership::switchover::TIMEOUT_DEFAULT_MS;
use crate::mastership::vip;
use crate::observed::Observed;
use crate::placement::choice::{Side, Spot};
use crate::placement::ports;
use crate::state::{Command, Instance, Node, Shard, State};

/// Before another attempt to leave a host that is drained or that clients do not reach, or a zone that a user fails over.
const DRAIN_PAUSE_MS: u64 = 2_000;
/// How long a master may try to open its endpoint before another node takes over, ms: the previous master may still hold it.
const CLOSED_MS: u64 = 1_000;
/// Before a move that only makes things nicer: clients notice each of them.
const PAUSE_MS: u64 = 60_000;
/// Between two masters that move apart.
const NEXT_MS: u64 = 10_000;

/// The switchover that brings the mastership where it should be, if it is elsewhere and somebody can take over.
pub(crate) fn hand_over(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<Command> {
    let master = desired.nodes.get(&shard.master()?)?;
    let switched_at = observed.shards.get(&shard.id).and_then(|seen| seen.switched_at);
    let rested_ms = switched_at.map_or(u64::MAX, |at| now.ms_since(at));
    let zone = desired.preferred_zone(shard);
    let can_serve = |node: &Node| ports::obstacle(desired, observed, node).is_none();
    let is_reached =
        |node: &Node| can_serve(node) && vip::obstacle(desired, observed, node).is_none();
    let is_there = |node: &Node| desired.zone_of(node) == zone;
    let best = |fits: &dyn Fn(&Node) -> bool| successor(desired, observed, shard, now, fits);
    let closed_since = observed.shards.get(&shard.id).and_then(|seen| seen.closed_since);
    let is_closed = closed_since.is_some_and(|since| now.ms_since(since) >= CLOSED_MS);
    let pause_ms = if desired.is_switching_zones(shard) { DRAIN_PAUSE_MS } else { PAUSE_MS };
    let (target, reason) = if let Some(why) = why_closed(observed, master).filter(|_| is_closed) {
        let target = best_replica(desired, observed, shard, now, |_| true)?;
        (target, format!("{} does not serve: {why}", master.id))
    } else if desired.is_draining(&master.host) {
        let target = best(&can_serve).filter(|_| rested_ms >= DRAIN_PAUSE_MS)?;
        (target, format!("host {} is being drained", master.host))
    } else if let Some(reason) = vip::obstacle(desired, observed, master)
        && rested_ms >= DRAIN_PAUSE_MS
        && let Some(target) = best(&is_reached)
    {
        (target, reason)
    } else if rested_ms < pause_ms {
        return None;
    } else if master.priority == 0 {
        (best(&can_serve)?, format!("the priority of {} is 0", master.id))
    } else if !zone.is_empty() && !is_there(master) {
        // A master outside of the two zones of its instance goes to either, so that its node can be replaced.
        let is_outside = |node: &Node| Spot::under(desired, node).side == Side::Outside;
        let is_inside = |node: &Node| is_outside(master) && !is_outside(node);
        match best(&|node| is_there(node) && is_reached(node)) {
            Some(target) => (target, format!("the master should be in zone {zone}")),
            None => (
                best(&|node| is_inside(node) && is_reached(node))?,
                format!("host {} is in another zone", master.host),
            ),
        }
    } else {
        return None;
    };
    Some(Command::StartSwitchover {
        shard: shard.id,
        epoch: shard.epoch,
        target,
        timeout_ms: TIMEOUT_DEFAULT_MS,
        cause: Cause::Requested,
        reason,
    })
}

/// The next switchover that brings masters of an instance apart. There is one at a time in the cluster, and none while anything else goes
/// on.
///
/// A master leaves a host only for one that has at least two fewer of them. So after each move fewer pairs of masters share a host, and
/// the moves end.
pub(crate) fn spread(desired: &State, observed: &Observed, now: Tick) -> Option<Command> {
    let is_switching = |shard: &Shard| {
        let switched_at = observed.shards.get(&shard.id).and_then(|seen| seen.switched_at);
        shard.switchover.is_some() || switched_at.is_some_and(|at| now.ms_since(at) < NEXT_MS)
    };
    let is_busy = desired.drill.is_some()
        || !desired.scalings.is_empty()
        || !desired.moves.is_empty()
        || !desired.leftovers.is_empty()
        || desired.shards.values().any(is_switching);
    let is_settled = |instance: &&Instance| {
        instance.edition == Edition::Cluster
            && !instance.deleting
            && desired.becomes(instance).is_none()
            && !desired.unsure.contains(&instance.name)
    };
    let mut sharded = desired.instances.values().filter(|_| !is_busy).filter(is_settled);
    sharded.find_map(|instance| move_apart(desired, observed, instance, now))
}

fn move_apart(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<Command> {
    let shards = || instance.shards.iter().filter_map(|id| desired.shards.get(id));
    if !shards().all(|shard| is_calm(desired, observed, shard, now)) {
        return None;
    }
    let master_of = |shard: &Shard| desired.nodes.get(&shard.master()?);
    let mut masters: BTreeMap<&str, usize> = BTreeMap::new();
    for master in shards().filter_map(master_of) {
        *masters.entry(&master.host).or_default() += 1;
    }
    let count = |node: &Node| masters.get(node.host.as_str()).copied().unwrap_or(0);
    let mut best: Option<(usize, &Shard, &Node, &Node)> = None;
    for shard in shards() {
        let master = master_of(shard)?;
        for node in shard.nodes.iter().filter_map(|id| desired.nodes.get(id)) {
            let fewer = count(master).saturating_sub(count(node));
            let is_better = fewer >= 2 && best.is_none_or(|(most, ..)| fewer > most);
            if is_better && may_follow(desired, observed, shard, (master, node), now) {
                best = Some((fewer, shard, master, node));
            }
        }
    }
    let (_, shard, master, node) = best?;
    let (here, there) = (count(master), count(node));
    Some(Command::StartSwitchover {
        shard: shard.id,
        epoch: shard.epoch,
        target: node.id,
        timeout_ms: TIMEOUT_DEFAULT_MS,
        cause: Cause::Requested,
        reason: format!(
            "host {} has {here} masters of {}, and host {} has {there}",
            master.host, instance.name, node.host
        ),
    })
}

/// Whether all copies of the shard are complete, and its master is there for a while. One that was lost may be lost again.
fn is_calm(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let seen = observed.shards.get(&shard.id);
    let replaced_at = seen.and_then(|seen| seen.replaced_at);
    shard.nodes.len() == shard.nodes_wanted()
        && shard.nodes.iter().all(|id| shard.in_sync.contains(id))
        && observed.live_master(desired, shard, now).is_some()
        && replaced_at.is_none_or(|at| now.ms_since(at) >= PAUSE_MS)
}

/// Whether `node` is as good a place for the master as the one that it has, and can take over now.
pub(crate) fn may_follow(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    (master, node): (&Node, &Node),
    now: Tick,
) -> bool {
    let zone = desired.preferred_zone(shard);
    let region = |node: &Node| desired.hosts.get(&node.host).map(|host| &host.place.region);
    // The attempt before may have been given up.
    let switched_at = observed.shards.get(&shard.id).and_then(|seen| seen.switched_at);
    let is_as_good = (zone.is_empty() || desired.zone_of(node) == zone)
        && region(node) == region(master)
        && node.priority <= master.priority
        && switched_at.is_none_or(|at| now.ms_since(at) >= PAUSE_MS)
        && ports::obstacle(desired, observed, node).is_none();
    is_as_good
        && successor(desired, observed, shard, now, |other| other.id == node.id) == Some(node.id)
}

/// What the master says of its endpoint.
fn why_closed<'a>(observed: &'a Observed, master: &Node) -> Option<&'a str> {
    observed.nodes.get(&master.id)?.state.as_ref()?.error.as_deref()
}
