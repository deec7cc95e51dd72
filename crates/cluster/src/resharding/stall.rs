//! Scalings that do not advance: why, what users are told, and when the controller gives them up. Pure.
//!
//! | what is seen | given up |
//! |---|---|
//! | the rest of a move will not fit into the taking shard | at once, unless the scaling is forced |
//! | the taking shard has no memory or disk space left | after 3 s without a new key |
//! | the taking shard reports another error | after 10 min without a new key |
//! | commands were held in vain | after 20 attempts |
//! | a master or a replica is missing | never: the status says what is missing |

use std::collections::BTreeMap;

use api::DiskRoom;
use base::Tick;
use base::text::{lasted, size};

use super::progress::{done, taken, waits};
use super::{FENCE_MS_MAX, moves_of};
use crate::instances::fit::{Room, usage_of};
use crate::observed::Observed;
use crate::placement::relocation;
use crate::state::{Command, Instance, Move, MovePhase, Scaling, ShardChange, State};
use crate::status::service;

/// Clients of a full shard are refused, so a move waits for room no longer than this, ms.
const FULL_MS_MAX: u64 = 3_000;
const FAILING_MS_MAX: u64 = 600_000;
const VAIN_FENCES_MAX: u32 = 20;
/// Without progress for so long, ms, the time that is left is not estimated; after the second time the status warns.
const PAUSED_MS: u64 = 10_000;
const STALLED_MS: u64 = 60_000;

/// When things last advanced, as far as this leader knows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stalls {
    /// By instance: the number of shards that is wanted, the most that was done, and when.
    scalings: BTreeMap<String, (usize, usize, Tick)>,
    /// Moves with an obstacle: the most keys that were copied, and since when.
    moves: BTreeMap<u64, (u64, Tick)>,
}

impl Stalls {
    /// Takes in what is new in `observed`. Idempotent.
    pub(crate) fn refreshed(&self, desired: &State, observed: &Observed, now: Tick) -> Stalls {
        let scalings = desired.scalings.iter().filter_map(|(name, scaling)| {
            let done = done(desired, observed, desired.instances.get(name)?, scaling);
            let shards = scaling.parts.len();
            let known = self.scalings.get(name).filter(|it| it.0 == shards && it.1 >= done);
            Some((name.clone(), known.copied().unwrap_or((shards, done, now))))
        });
        let moves = desired.moves.values().filter_map(|one| {
            obstacle(desired, observed, one)?;
            let keys = taken(desired, observed, one).map_or(0, |taken| taken.keys);
            let known = self.moves.get(&one.id).filter(|(most, _)| *most >= keys);
            Some((one.id, known.copied().unwrap_or((keys, now))))
        });
        Stalls { scalings: scalings.collect(), moves: moves.collect() }
    }

    fn still_ms(&self, instance: &str, now: Tick) -> u64 {
        self.scalings.get(instance).map_or(0, |(.., since)| now.ms_since(*since))
    }

    /// Whether the pace so far says nothing about the end.
    pub(super) fn is_paused(&self, instance: &str, now: Tick) -> bool {
        self.still_ms(instance, now) >= PAUSED_MS
    }
}

/// What keeps the taking shard from copying, and for how long that is accepted, ms.
fn obstacle(desired: &State, observed: &Observed, one: &Move) -> Option<(String, u64)> {
    let master = desired.shards.get(&one.to)?.master()?;
    let disk = &observed.nodes.get(&master)?.state.as_ref()?.disk;
    if disk.room == DiskRoom::Scarce {
        let free = size(disk.free_bytes as f64);
        return Some((format!("the disk of {master} is nearly full ({free} free)"), FULL_MS_MAX));
    }
    let error = taken(desired, observed, one)?.error.clone()?;
    let patience_ms = if error.contains("maxmemory") { FULL_MS_MAX } else { FAILING_MS_MAX };
    Some((error, patience_ms))
}

/// Why a move does not advance, for the status.
pub(super) fn trouble(desired: &State, observed: &Observed, one: &Move) -> Option<String> {
    let vain = observed.resharding.of(one.id).map_or(0, |seen| seen.vain());
    let fences = (vain > 0).then(|| {
        format!(
            "the handover has failed (attempts: {vain}): {} and its replicas did not confirm the last writes within {FENCE_MS_MAX} ms; check their load, disks and network",
            one.to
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
    let reason = copying.filter(|one| desired.is_current(one)).find_map(why)?;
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
    let mut concerns = Vec::new();
    for shard in new.filter(|shard| shard.slots.is_empty()) {
        let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
        let mut hosts = nodes.map(|node| (&node.host, observed.host_silent_ms(&node.host, now)));
        let silent = hosts.find(|(_, ms)| *ms >= desired.timing.host_silent_ms);
        let why =
            silent.map(|(host, _)| service::silence(desired, observed, host, now)).or_else(|| {
                let is_short = shard.nodes.len() < shard.nodes_wanted();
                relocation::shortage(desired, observed, shard, now).filter(|_| is_short)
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
