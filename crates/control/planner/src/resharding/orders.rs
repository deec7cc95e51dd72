//! What the nodes of a shard are told of its moves.

use api::{MoveOrder, MoveTask};

use crate::resharding::model::{Move, MovePhase};
use crate::resharding::routes::route;
use crate::state::{Shard, State};

/// The orders, and whether clients wait until one of them is done. A move whose shards have other masters by now is over.
pub(crate) fn orders(desired: &State, shard: &Shard) -> (Vec<MoveOrder>, bool) {
    let is_its = |one: &&Move| one.from == shard.id || one.to == shard.id;
    let moves = desired.moves.values().filter(is_its).filter(|one| desired.is_current(one));
    let moves: Vec<&Move> = moves.collect();
    let hurried = moves.iter().any(|one| one.phase != MovePhase::Copy);
    let order = |one: &&Move| {
        let task = match one.from == shard.id {
            true => MoveTask::Give { fenced: one.phase != MovePhase::Copy },
            false => take(desired, one)?,
        };
        Some(MoveOrder { id: one.id, slots: one.slots.clone(), task })
    };
    let leftovers = desired.leftovers.iter().filter(|(_, left)| left.shard == shard.id);
    let drops = leftovers.map(|(id, left)| MoveOrder {
        id: *id,
        slots: left.slots.clone(),
        task: MoveTask::Drop,
    });
    (moves.iter().filter_map(order).chain(drops).collect(), hurried)
}

fn take(desired: &State, one: &Move) -> Option<MoveTask> {
    let giver = desired.shards.get(&one.from)?;
    // It is named although it may have died: what it gave up to its fence is complete.
    let (master, _) = giver.mastership.holder()?;
    let from = route(desired, desired.nodes.get(&master)?)?;
    Some(MoveTask::Take { from, shard: giver.id })
}
