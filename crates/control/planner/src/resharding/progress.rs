//! How far an instance is on its way to another number of shards, for people.

use api::{MoveStatus, ScalingStatus};
use base::Tick;

use crate::observed::Observed;
use crate::resharding::balance;
use crate::resharding::model::{Move, MovePhase};
use crate::resharding::seen::{FENCED, SeenMove, done, percent, taken};
use crate::resharding::stall::{self, waits};
use crate::state::{Instance, State};

/// How long it takes from `done` to `all`, if it goes on as since `begun`, when it was at `first`.
fn seconds_left(begun: Tick, first: u64, done: u64, all: u64, now: Tick) -> Option<u64> {
    let left_ms = now.ms_since(begun).saturating_mul(all.saturating_sub(done));
    left_ms.checked_div(done.saturating_sub(first)).map(|ms| ms.div_ceil(1000))
}

/// `None`: it has the shards that it is to have, with their slots.
pub(crate) fn status(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<ScalingStatus> {
    let scaling = desired.scalings.get(&instance.name)?;
    let done = done(desired, observed, instance, scaling);
    let all = scaling.slots * 100;
    let seconds_left = observed
        .resharding
        .begun(&instance.name)
        .and_then(|(begun, first)| seconds_left(begun, first as u64, done as u64, all as u64, now));
    let moves = desired.moves.values().filter(|one| instance.shards.contains(&one.from));
    let moves: Vec<MoveStatus> = moves.map(|one| of_move(desired, observed, one, now)).collect();
    let waits = waits(desired, observed, instance, scaling, now);
    let is_blocked = moves.iter().any(|one| one.error.is_some())
        || (moves.is_empty() && !waits.is_empty())
        || scaling.given_up.is_some()
        || observed.stalls.is_paused(&instance.name, now);
    Some(ScalingStatus {
        shards: scaling.parts.len(),
        slots: scaling.slots,
        slots_left: balance::to_move(&desired.slots_held(instance), &scaling.parts),
        percent: (done * 100)
            .checked_div(all)
            .map_or(100, |percent| u8::try_from(percent.min(100)).unwrap_or(100)),
        seconds_left: seconds_left.filter(|_| !is_blocked),
        moves,
        waits,
        given_up: scaling.given_up.clone(),
    })
}

fn of_move(desired: &State, observed: &Observed, one: &Move, now: Tick) -> MoveStatus {
    let taken = taken(desired, observed, one);
    let (keys, keys_total) = taken.map_or((0, 0), |taken| (taken.keys, taken.keys_total));
    let first = observed.resharding.of(one.id).and_then(SeenMove::first);
    let error = stall::trouble(desired, observed, one);
    let is_copying = keys < keys_total && error.is_none();
    MoveStatus {
        id: one.id,
        slots: one.slots.clone(),
        from: one.from,
        to: one.to,
        stage: match (one.phase, taken) {
            (MovePhase::Fence { .. }, _) => FENCED.to_owned(),
            (MovePhase::Copy, Some(taken)) => taken.stage.clone(),
            (MovePhase::Copy, None) => "waiting".to_owned(),
        },
        keys,
        keys_total,
        percent: taken.map_or(0, percent),
        seconds_left: first
            .filter(|_| is_copying)
            .and_then(|(begun, first)| seconds_left(begun, first, keys, keys_total, now)),
        error,
    }
}
