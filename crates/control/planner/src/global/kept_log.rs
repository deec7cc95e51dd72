//! Decides when other regions no longer need the log of slots that have moved. Pure.
//!
//! The writes from before a move are only in the giver's log, but other regions confirm those writes to the taker.

use api::{NodeOrder, NodeState};
use base::Tick;

use crate::observed::Observed;
use crate::state::{Shard, State};

/// Notes in the order of a node that all regions have the writes of the slots that its shard has given away.
/// Returns whether the order has changed.
pub(crate) fn confirm(
    desired: &State,
    observed: &Observed,
    order: &mut NodeOrder,
    now: Tick,
) -> bool {
    let Some(global) = &mut order.global else { return false };
    let Some(shard) = desired.shards.get(&order.shard) else { return false };
    let state = observed.live_state(desired, order.node, now);
    let asked = state.and_then(|it| it.global.as_ref()?.unconfirmed);
    let confirmed = asked.filter(|it| is_stable(desired, observed, shard, *it, now));
    std::mem::replace(&mut global.node.confirmed, confirmed) != confirmed
}

/// Whether other regions may still need the log of a shard that has no slots.
pub(crate) fn is_needed(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let is_drained = |master: &NodeState| {
        let progress = master.global.as_ref();
        progress
            .is_none_or(|it| it.is_drained || is_stable(desired, observed, shard, it.marked, now))
    };
    desired.globals.get(&shard.instance).is_some_and(|global| global.roster.members.len() > 1)
        && !observed.live_master(desired, shard, now).is_some_and(is_drained)
}

/// Whether every region has all writes up to the stamp, in all slots of the shard's instance.
fn is_stable(desired: &State, observed: &Observed, shard: &Shard, stamp: u64, now: Tick) -> bool {
    let is_owner = |it: &&Shard| it.instance == shard.instance && !it.slots.is_empty();
    desired.shards.values().filter(is_owner).all(|owner| {
        let master = observed.live_master(desired, owner, now);
        master.and_then(|it| it.global.as_ref()).is_some_and(|it| it.stable >= stamp)
    })
}
