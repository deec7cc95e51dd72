//! Gives up a scaling before it leaves a shard with more data than its part of the specification. Pure.
//!
//! The memory of a specification is divided by slots, and [`fit`](super::fit) takes the data to be spread evenly over them. Keys with
//! one hash tag are not. That shows only when slots have been copied, so each move is checked again before it is committed.
//!
//! Invariant: whenever the scaling is given up, every shard fits into the limit that it gets then.

use std::collections::BTreeMap;

use api::Usage;
use base::text::size;
use base::{ShardId, Slot};

use super::fit::{FULL_PART, Room, usage_of};
use crate::observed::Observed;
use crate::resharding::model::{Move, Scaling};
use crate::restore::model::ShardChange;
use crate::state::{Command, Instance, State};

/// By shard: its number of slots, and its data.
type Loads = BTreeMap<ShardId, (usize, Usage)>;

/// The commands that give scalings up. They must come before the commands that commit moves.
pub(crate) fn step(desired: &State, observed: &Observed) -> Vec<Command> {
    let checked = desired.scalings.iter().filter(|(_, it)| !it.is_forced && it.given_up.is_none());
    let give_up = |(name, scaling): (&String, &Scaling)| {
        let reason = misfit(desired, observed, desired.instances.get(name)?, scaling)?;
        let (name, shards) = (name.clone(), scaling.parts.len());
        Some(ShardChange::GiveUpScaling { name, shards, reason }.into())
    };
    checked.filter_map(give_up).collect()
}

/// Why the moves that have copied their slots must not be committed.
fn misfit(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    scaling: &Scaling,
) -> Option<String> {
    let memory = desired.limits.get(&instance.name)?.spec.memory;
    let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let now: Loads = shards
        .map(|it| (it.id, (it.slots.len(), usage_of(observed, it).unwrap_or_default())))
        .collect();
    let room = Room::of(desired, instance);
    // A full cache evicts all the time.
    if memory == 0 || now.values().any(|(_, usage)| room.is_full_cache(usage)) {
        return None;
    }
    let mut after = now.clone();
    for one in desired.moves.values().filter(|one| now.contains_key(&one.from)) {
        let Some(moved) = copied(desired, observed, one) else { continue };
        let (slots, usage) = after.get_mut(&one.from)?;
        *slots = slots.saturating_sub(one.slots.len());
        usage.data_bytes = usage.data_bytes.saturating_sub(moved.data_bytes);
        let (slots, usage) = after.get_mut(&one.to)?;
        (*slots, *usage) = (*slots + one.slots.len(), usage.plus(moved));
    }
    // As in `State::renew_limits`.
    let limit = |loads: &Loads| {
        let slots = loads.values().map(|(slots, _)| slots).chain(scaling.parts.values()).max();
        memory / Slot::COUNT as u64 * slots.copied().unwrap_or(0) as u64
    };
    let (limit_now, limit) = (limit(&now), limit(&after));
    // Giving up would lower the limit below the data, too.
    if now.values().any(|(_, usage)| usage.used_bytes() > limit_now) {
        return None;
    }
    let all = after.values().fold(Usage::default(), |all, (_, usage)| all.plus(*usage));
    let (shard, (_, usage)) = after.iter().find(|(_, (slots, usage))| {
        let even = all.part(*slots as u64, Slot::COUNT as u64).data_bytes;
        usage.used_bytes() > limit && usage.data_bytes > even.saturating_add(even / FULL_PART)
    })?;
    let (needed, limit) = (size(usage.used_bytes() as f64), size(limit as f64));
    Some(format!(
        "{shard} would need about {needed} and does not fit into maxmemory {limit}, because the data is spread unevenly over the slots; \
         choose a specification with more memory for each shard"
    ))
}

/// The data of a move, once the taking master has all of it.
fn copied(desired: &State, observed: &Observed, one: &Move) -> Option<Usage> {
    let master = desired.shards.get(&one.to)?.master()?;
    let state = observed.nodes.get(&master)?.state.as_ref()?;
    let taken = state.moves.iter().find(|it| it.id == one.id && it.stage == "following")?;
    let usage = state.usage?;
    Some(usage.part(taken.keys, usage.keys))
}
