//! Scalings that do not advance: why, what users are told, and when the controller gives them up. Pure.
//!
//! | what is seen | given up |
//! |---|---|
//! | the rest of a move will not fit into the taking shard | at once, unless the scaling is forced |
//! | the taking shard has no memory or disk space left | after 3 s without a new key |
//! | the taking shard reports another error | after 10 min without a new key |
//! | commands were held in vain | after 20 attempts |
//! | a copy differed from its original | after 5 such copies |
//! | a master or a replica is missing | never: the status says what is missing |

use std::collections::BTreeSet;

use api::EventKind;
use base::text::{lasted, size};
use base::{ShardId, Tick};

use crate::hosts::silent;
use crate::instances::fit::{Room, usage_of};
use crate::instances::key_groups;
use crate::observed::Observed;
use crate::placement::ledger::Ledger;
use crate::placement::relocation;
use crate::resharding::balance::{self, Transfer};
use crate::resharding::model::{Move, MovePhase, Scaling};
use crate::resharding::routes;
use crate::resharding::seen::{obstacle, taken};
use crate::restore::model::ShardChange;
use crate::state::{Command, Instance, Shard, State};

/// How long commands on slots may be held, ms, at the first attempts and at the last ones.
/// The longest time is below the 10 s for which a proxy waits for a shard.
const FENCE_MS: [u64; 3] = [1_000, 2_000, 4_000];
/// Attempts with each of these times.
const FENCES_PER_TIME: u32 = 3;
/// The most reasons for waiting that the status shows.
const WAITS_TOLD_MAX: usize = 3;
const VAIN_FENCES_MAX: u32 = 20;
const WRONG_COPIES_MAX: usize = 5;
/// The words with which a node reports a wrong copy.
const DIFFERS: &str = "the copy differs";
/// After this long without progress, ms, the status warns.
const STALLED_MS: u64 = 60_000;

/// How long the next fence may stand after `vain` failed ones, ms. Then the commands continue, and the fence is retried.
///
/// The time grows, because a handover that always needs longer would never end: slow hosts and the stamps of a global
/// instance can cause that.
pub(super) fn fence_ms(vain: u32) -> u64 {
    FENCE_MS[((vain / FENCES_PER_TIME) as usize).min(FENCE_MS.len() - 1)]
}

/// Why a move does not advance, for the status.
pub(super) fn trouble(desired: &State, observed: &Observed, one: &Move) -> Option<String> {
    let fences = observed.resharding.of(one.id).filter(|seen| seen.vain() > 0).map(|seen| {
        let (vain, ms) = (seen.vain(), fence_ms(seen.vain() - 1));
        let late = match seen.has_giver_stopped() {
            true => format!("{} and its replicas did not confirm the last writes", one.to),
            false => format!("the master of {} did not confirm that it holds commands", one.from),
        };
        format!(
            "the handover has failed (attempts: {vain}): {late} within {ms} ms; check load, disks and network there"
        )
    });
    obstacle(desired, observed, one).map(|(why, _)| why).or(fences)
}

/// Why the rest of a move will not fit into the taking shard, by the keys that it has counted.
fn overflow(desired: &State, observed: &Observed, one: &Move, room: &Room) -> Option<String> {
    let giver = usage_of(observed, desired.shards.get(&one.from)?)?;
    let master = desired.shards.get(&one.to)?.master()?;
    let taker = observed.nodes.get(&master)?.state.as_ref()?.usage?;
    let taken = taken(desired, observed, one).filter(|taken| taken.keys < taken.keys_total)?;
    let needed = taker.plus(giver.part(taken.keys_total - taken.keys, giver.keys)).used_bytes();
    let is_copying = taken.stage == "copying" && !room.is_full_cache(&giver);
    (is_copying && needed > room.bytes).then(|| {
        let (needed, limit) = (size(needed as f64), size(room.bytes as f64));
        format!("it would need about {needed}, and its maxmemory is {limit}")
    })
}

/// Why copying again is of no use. Each wrong copy ends its move, so only the events count them.
fn wrong_copies(desired: &State, instance: &Instance) -> Option<String> {
    let events =
        desired.events.iter().rev().filter(|it| it.instance.as_ref() == Some(&instance.name));
    let events = events.take_while(|event| event.kind != EventKind::ScalingStarted);
    let mut wrong =
        events.filter(|it| it.kind == EventKind::MoveGivenUp && it.message.contains(DIFFERS));
    let first = wrong.nth(WRONG_COPIES_MAX - 1)?;
    Some(format!("{WRONG_COPIES_MAX} copies were wrong: {}", first.message))
}

/// The command that gives the scaling up, if one of its moves cannot end.
pub(super) fn give_up(
    desired: &State,
    observed: &Observed,
    (instance, scaling): (&Instance, &Scaling),
    now: Tick,
) -> Option<Command> {
    let moves = moves_of(desired, instance);
    let room = (!scaling.is_forced && !moves.is_empty()).then(|| Room::of(desired, instance));
    let why = |one: &Move| {
        let blocked = observed.stalls.moves.get(&one.id).map(|(_, since)| now.ms_since(*since));
        let lasting = obstacle(desired, observed, one).filter(|(_, ms)| blocked >= Some(*ms));
        let is_vain = observed.resharding.of(one.id).is_some_and(|it| it.vain() >= VAIN_FENCES_MAX);
        let why = lasting.map(|(why, _)| why);
        let why = why.or_else(|| trouble(desired, observed, one).filter(|_| is_vain));
        let why = why.or_else(|| overflow(desired, observed, one, room.as_ref()?))?;
        Some(format!("{} cannot take {} slots of {}: {why}", one.to, one.slots.len(), one.from))
    };
    let copying = moves.into_iter().filter(|one| one.phase == MovePhase::Copy);
    let reason = copying.filter(|one| desired.is_current(one)).find_map(why);
    let reason = reason
        .or_else(|| wrong_copies(desired, instance).filter(|_| scaling.given_up.is_none()))?;
    let (name, shards) = (instance.name.clone(), scaling.parts.len());
    Some(ShardChange::GiveUpScaling { name, shards, reason }.into())
}

/// Warnings about a scaling that needs an operator. Shards without slots serve no client, so their trouble is told here.
pub(crate) fn concerns(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Vec<String> {
    let name = &instance.name;
    let Some(scaling) = desired.scalings.get(name) else { return Vec::new() };
    let new = scaling.parts.keys().filter_map(|id| desired.shards.get(id));
    let (mut concerns, ledger) = (Vec::new(), Ledger::new(desired, observed, now));
    for shard in new.filter(|shard| shard.slots.is_empty()) {
        let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
        let mut hosts = nodes.map(|node| (&node.host, observed.host_silent_ms(&node.host, now)));
        let silent = hosts.find(|(_, ms)| *ms >= desired.timing.host_silent_ms);
        let why =
            silent.map(|(host, _)| silent::silence(desired, observed, host, now)).or_else(|| {
                let is_short = shard.nodes.len() < shard.nodes_wanted();
                relocation::shortage(desired, observed, (shard, &ledger), now).filter(|_| is_short)
            });
        concerns.extend(why.map(|why| format!("the scaling waits for {}: {why}", shard.id)));
    }
    let still_ms = observed.stalls.still_ms(name, now);
    if concerns.is_empty() && still_ms >= STALLED_MS && scaling.given_up.is_none() {
        let moves = moves_of(desired, instance).into_iter();
        let troubles = moves.filter_map(|one| trouble(desired, observed, one));
        let waits = waits(desired, observed, instance, scaling, now).into_iter();
        let why = troubles.chain(waits.map(|what| format!("it waits for {what}"))).next();
        let time = lasted(still_ms / 1000);
        concerns.extend(why.map(|why| format!("the scaling has not advanced for {time}: {why}")));
    }
    concerns
}

pub(super) fn moves_of<'a>(desired: &'a State, instance: &Instance) -> Vec<&'a Move> {
    desired.moves.values().filter(|one| instance.shards.contains(&one.from)).collect()
}

/// What has to happen before one shard can give slots to the other, as a text for users.
pub(super) fn why_not(
    desired: &State,
    observed: &Observed,
    giver: &Shard,
    taker: &Shard,
    now: Tick,
) -> Option<String> {
    if desired.instance_of(giver.id).is_none_or(|instance| !routes::is_known(desired, instance)) {
        // No routes are sent in this state, so no process would learn the new owner of the slots.
        return Some("all masters to be known again".to_owned());
    }
    if let Some(why) = crate::global::orders::holds_slots(desired, &giver.instance) {
        return Some(why);
    }
    let instance = desired.instance_of(giver.id)?;
    if key_groups::delays_spreading(desired, observed, instance, now) {
        return Some("its key groups to form".to_owned());
    }
    for shard in [giver, taker] {
        if observed.live_master(desired, shard, now).is_none() {
            return Some(format!("{} to have a master", shard.id));
        }
        if shard.switchover.is_some() {
            return Some(format!("the switchover of {}", shard.id));
        }
    }
    let complete = taker.nodes.iter().filter(|node| taker.in_sync.contains(node)).count();
    if complete < taker.nodes_wanted() {
        return Some(format!("the replicas of {} to be in sync", taker.id));
    }
    let has_left = desired.leftovers.values().any(|left| left.shard == taker.id);
    has_left.then(|| format!("{} to remove slots that it had before", taker.id))
}

/// Why slots that should move are not moving, and why empty shards stay.
pub(super) fn waits(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    scaling: &Scaling,
    now: Tick,
) -> Vec<String> {
    let transfers = balance::transfers(&desired.slots_ahead(instance), &scaling.parts);
    let reason = |Transfer { from, to, .. }: &Transfer| {
        let (giver, taker) = (desired.shards.get(from)?, desired.shards.get(to)?);
        why_not(desired, observed, giver, taker, now)
    };
    let kept = |id: &ShardId| super::former::why_kept(desired, observed, (instance, *id), now);
    let leaving = instance.shards.iter().filter(|id| !scaling.parts.contains_key(id));
    let reasons =
        BTreeSet::from_iter(transfers.iter().filter_map(reason).chain(leaving.filter_map(kept)));
    reasons.into_iter().take(WAITS_TOLD_MAX).collect()
}
