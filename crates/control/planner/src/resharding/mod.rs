//! An instance gets another number of shards: its slots move until each shard has its part. Pure, one step of each move at a time.
//!
//! ```text
//!   a shard has too many, another too few, both have masters, the copies of the other are complete?   --> BeginMove
//!   the taking shard follows closely, and has as many copies in sync (`copies.rs`)?                   --> FenceMove
//!   it has the last op on the slots?                     --> CommitMove     too late? --> FenceMove(false), again later
//!   one of the two has another master?                   --> GiveUpMove --> what was copied is removed --> BeginMove
//!   a shard that is to go has no slots any more?         --> ForgetShard, when feeds can do without it (`former.rs`)
//!   a move cannot end?                                   --> GiveUpScaling, see `stall.rs` and `lost_zone.rs`
//! ```
//!
//! Why no write is lost. The giving master says at which op it has run the last command on the slots, after it was told to hold them, and it
//! runs none before it is told otherwise: neither a silent agent nor a new leader changes that. The taking master says up to which op all
//! members of its in-sync set have everything. The commit is refused when one of the two shards has another master by then, or the
//! taking one another set.
//!
//! Several givers copy into one shard at once, and hand over one after the other, the oldest move first. Only that move brings the
//! libraries of functions to a new shard. If that move fails, the other moves into the new shard begin again, too.
//!
//! What nodes say and do: docs/internals/design/slot-moves.md.

pub(crate) mod balance;
mod copies;
mod former;
mod lost_zone;
pub mod model;
mod orders;
mod progress;
pub mod routes;
pub mod scaling;
pub(crate) mod seen;
mod stall;
pub(crate) mod state;

use std::collections::BTreeMap;

use api::{Capability, MoveState};
use base::{NodeId, ShardId, Tick};
pub(crate) use orders::orders;
pub(crate) use progress::status;
pub(crate) use stall::concerns;

use crate::instances::fit::{Room, usage_of};
use crate::observed::Observed;
use crate::resharding::balance::Transfer;
use crate::resharding::model::{Leftover, Move, MovePhase, Scaling, SlotChange};
use crate::resharding::seen::{FOLLOWING, LOST, told};
use crate::resharding::stall::{fence_ms, moves_of, why_not};
use crate::state::{Command, Instance, Shard, State};

/// Before it is tried again, ms; longer each time.
const RETRY_MS: u64 = 2_000;
const RETRY_MS_MAX: u64 = 30_000;
/// For how long a shard without slots tells clients with older routes where these are, ms.
const FAREWELL_MS: u64 = 3_000;
/// The most moves into one shard at a time. Each move has a thread and some MiB of buffers there.
const TAKES_MAX: usize = 16;

/// The next commands for all moves.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let (mut plan, mut given_up) = (Vec::new(), Vec::new());
    for (name, scaling) in &desired.scalings {
        let Some(instance) = desired.instances.get(name) else { continue };
        given_up.extend(stall::give_up(desired, observed, (instance, scaling), now));
        given_up.extend(lost_zone::give_up(desired, observed, (instance, scaling), now));
        let ahead = desired.slots_ahead(instance);
        let moves = moves_of(desired, instance);
        for one in &moves {
            plan.extend(
                advance(desired, observed, one, (&ahead, scaling), now).map(Command::ChangeSlots),
            );
        }
        if plan.is_empty() {
            begin(desired, observed, &moves, (&ahead, scaling), now, &mut plan);
        }
        plan.extend(former::log_ends(desired, observed, instance, now));
        plan.extend(
            finish(desired, observed, instance, scaling, now).into_iter().map(Command::ChangeSlots),
        );
    }
    let leftovers = desired.leftovers.iter();
    let ended = leftovers.filter_map(|(id, left)| end_leftover(desired, observed, *id, left));
    plan.into_iter().chain(ended.map(Command::ChangeSlots)).chain(given_up).collect()
}

/// The next step of a move. `ahead`: how many slots the shards have when all moves are done.
fn advance(
    desired: &State,
    observed: &Observed,
    one: &Move,
    (ahead, scaling): (&BTreeMap<ShardId, usize>, &Scaling),
    now: Tick,
) -> Option<SlotChange> {
    let (from, to) = (desired.shards.get(&one.from)?, desired.shards.get(&one.to)?);
    let id = one.id;
    let give_up = |reason: String| Some(SlotChange::GiveUpMove { id, reason });
    if let Some(changed) =
        [(from, one.from_epoch), (to, one.to_epoch)].iter().find(|(it, epoch)| it.epoch != *epoch)
    {
        return give_up(format!("{} has another master", changed.0.id));
    }
    let is_oldest = desired.moves.range(..id).all(|(_, older)| older.to != one.to);
    let older_has_failed = desired.leftovers.range(..id).any(|(_, left)| left.shard == one.to);
    if older_has_failed && to.slots.is_empty() {
        return give_up(format!("an earlier move to {} was given up", to.id));
    }
    let seen = observed.resharding.of(id)?;
    let taken = taken(desired, observed, to, id, now);
    // The copy itself may have pushed a replica out of the in-sync set. The commit is refused if the set changes after this check.
    let is_protected = copies::shortage(desired, one).is_none();
    match one.phase {
        MovePhase::Copy => {
            let part = |id: &ShardId| scaling.parts.get(id).copied().unwrap_or(0);
            let has = |id: &ShardId| ahead.get(id).copied().unwrap_or(0);
            if has(&one.to) > part(&one.to) || has(&one.from) < part(&one.from) {
                return give_up("another number of shards is wanted since".to_owned());
            }
            let taken = taken?;
            if taken.stage == LOST {
                let why = taken.error.clone();
                return give_up(why.unwrap_or_else(|| "the link between them was lost".to_owned()));
            }
            let is_led = observed.live_master(desired, from, now).is_some();
            let is_calm = from.switchover.is_none() && to.switchover.is_none();
            let is_indexed =
                to.master().is_none_or(|taker| observed.index_debt(from, taker).is_none());
            let is_ready =
                is_led && is_calm && taken.stage == FOLLOWING && seen.is_close() && is_indexed;
            let pause_ms = (RETRY_MS * u64::from(seen.vain())).min(RETRY_MS_MAX);
            // Deleting the copy of an older move could release the stamps of this move as well.
            let is_next = is_oldest && !older_has_failed;
            (is_ready && is_next && is_protected && seen.phase_ms(now) >= pause_ms)
                .then_some(SlotChange::FenceMove { id, fenced: true })
        }
        MovePhase::Fence { .. } if !is_protected => {
            Some(SlotChange::FenceMove { id, fenced: false })
        }
        MovePhase::Fence { revision: fence } => {
            let has_all = seen.fenced_at().zip(taken).is_some_and(|(last, it)| it.op >= last);
            if has_all {
                let (from_epoch, to_epoch) = (one.from_epoch, one.to_epoch);
                let to_version = to.set_version;
                return Some(SlotChange::CommitMove {
                    id,
                    fence,
                    from_epoch,
                    to_epoch,
                    to_version,
                });
            }
            let is_late = seen.phase_ms(now) >= fence_ms(seen.vain());
            is_late.then_some(SlotChange::FenceMove { id, fenced: false })
        }
    }
}

/// What the master of the taking shard says of the move, if all nodes count that could take over from it, and it has followed.
fn taken<'a>(
    desired: &State,
    observed: &'a Observed,
    to: &Shard,
    id: u64,
    now: Tick,
) -> Option<&'a MoveState> {
    let master = observed.live_master(desired, to, now)?;
    let told = told(master, id, "take")?;
    let has_followed = told.stage == FOLLOWING || told.stage == LOST;
    (has_followed && master.set_held >= to.set_version).then_some(told)
}

/// Begins as many moves as can run beside each other.
fn begin(
    desired: &State,
    observed: &Observed,
    moves: &[&Move],
    (ahead, scaling): (&BTreeMap<ShardId, usize>, &Scaling),
    now: Tick,
    plan: &mut Vec<Command>,
) {
    // By giver: the taker and the slots.
    let mut running: BTreeMap<_, _> =
        moves.iter().map(|one| (one.from, (one.to, one.slots.clone()))).collect();
    for Transfer { from, to, slots: count } in balance::transfers(ahead, &scaling.parts) {
        let (Some(giver), Some(taker)) = (desired.shards.get(&from), desired.shards.get(&to))
        else {
            continue;
        };
        if running.contains_key(&from) || why_not(desired, observed, giver, taker, now).is_some() {
            continue;
        }
        let others = running.iter().filter(|(_, (taker, _))| *taker == to);
        let parts = others.clone().map(|(giver, (_, slots))| (*giver, slots.len()));
        let parts = Vec::from_iter(parts.chain([(from, count)]));
        let is_parallel = parts.len() > 1;
        if is_parallel && !can_take_at_once(desired, observed, taker, &parts) {
            continue;
        }
        let taken = others.flat_map(|(_, (_, slots))| slots.iter()).chain(taker.slots.iter());
        let slots = balance::cut(&giver.slots, &taken.collect(), count);
        running.insert(from, (to, slots.clone()));
        let (from_epoch, to_epoch) = (giver.epoch, taker.epoch);
        plan.push(match is_parallel {
            true => {
                Command::BeginParallelMove { from: (from, from_epoch), to: (to, to_epoch), slots }
            }
            false => Command::ChangeSlots(SlotChange::BeginMove {
                from,
                from_epoch,
                to,
                to_epoch,
                slots,
            }),
        });
    }
}

/// Whether `taker` can copy from several givers at once. `parts`: each giver with the number of its moving slots.
///
/// All parts must fit together with room to grow, because a cache cannot evict keys of slots that it does not serve yet.
fn can_take_at_once(
    desired: &State,
    observed: &Observed,
    taker: &Shard,
    parts: &[(ShardId, usize)],
) -> bool {
    let usage = |shard: &Shard| usage_of(observed, shard).unwrap_or_default();
    let incoming = parts.iter().filter_map(|(id, count)| {
        let giver = desired.shards.get(id)?;
        Some(usage(giver).part(*count as u64, giver.slots.len() as u64))
    });
    let needed = incoming.fold(usage(taker), |sum, part| sum.plus(part)).used_bytes();
    desired.capabilities.common.has(Capability::ParallelMoves)
        && parts.len() <= TAKES_MAX
        && desired
            .instance_of(taker.id)
            .is_some_and(|it| needed <= Room::of(desired, it).bytes / 4 * 3)
}

/// Shards that are not needed any more go, and then all is done.
fn finish(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    scaling: &Scaling,
    now: Tick,
) -> Vec<SlotChange> {
    let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let may_go = !crate::backups::holds_shards(desired, observed, instance);
    let gone =
        shards.filter(|shard| may_go && observed.resharding.empty_ms(shard.id, now) >= FAREWELL_MS);
    let gone =
        gone.filter(|shard| !crate::global::kept_log::is_needed(desired, observed, shard, now));
    let gone = gone
        .filter(|shard| former::why_kept(desired, observed, (instance, shard.id), now).is_none());
    let mut plan: Vec<SlotChange> =
        gone.map(|shard| SlotChange::ForgetShard { shard: shard.id, epoch: shard.epoch }).collect();
    let is_left = |left: &Leftover| instance.shards.contains(&left.shard);
    let is_done = desired.slots_held(instance) == scaling.parts
        && moves_of(desired, instance).is_empty()
        && !desired.leftovers.values().any(is_left);
    plan.extend(is_done.then(|| SlotChange::EndScaling { name: instance.name.clone() }));
    plan
}

/// All who could lead the shard have removed what was left there.
fn end_leftover(
    desired: &State,
    observed: &Observed,
    id: u64,
    left: &Leftover,
) -> Option<SlotChange> {
    let shard = desired.shards.get(&left.shard)?;
    let removed_at = observed.resharding.removed_at(id, shard.epoch)?;
    let has_followed = |node: &NodeId| {
        let state = observed.nodes.get(node).and_then(|seen| seen.state.as_ref());
        state.is_some_and(|state| state.epoch == shard.epoch && state.opid >= removed_at)
    };
    let is_over = shard.in_sync.iter().all(has_followed);
    is_over.then_some(SlotChange::EndLeftover { id, epoch: shard.epoch })
}
