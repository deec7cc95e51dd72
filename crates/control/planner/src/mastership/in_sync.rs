//! Decides which replicas join or leave the in-sync set. Pure.

use base::Tick;

use crate::observed::Observed;
use crate::state::{Command, Shard, State, SwitchoverPhase};

/// A replica whose directory is empty or damaged fetches everything from the master. The replica leaves the in-sync set
/// first: an empty node that counts as a member could become a master without data.
pub(super) fn tend_emptied(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    plan: &mut Vec<Command>,
) {
    let (id, epoch) = (shard.id, shard.epoch);
    for node in shard.nodes.iter().copied().filter(|node| shard.master() != Some(*node)) {
        let had_data = desired.nodes.get(&node).is_some_and(|node| node.had_data);
        let seen = observed.nodes.get(&node).filter(|seen| had_data && seen.lost_data);
        let Some(seen) = seen else { continue };
        let damage = seen.damage.clone();
        if shard.in_sync.contains(&node) {
            let reason = if damage.is_some() { "its data is damaged" } else { "its data is gone" };
            let reason = reason.to_owned();
            plan.push(Command::RemoveInSync { shard: id, epoch, node, reason });
        }
        plan.push(Command::NoteDataLost { shard: id, epoch, node, damage });
    }
}

/// Called only while the master answers. When the master is gone, all replication links are down, and the
/// replicas must still keep their right to take over.
pub(super) fn tend_in_sync(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    plan: &mut Vec<Command>,
) {
    let (id, epoch) = (shard.id, shard.epoch);
    // No replica can fall behind while writes are held.
    let is_fencing = |node| {
        shard.switchover.is_some_and(|switchover| {
            switchover.target == node && switchover.phase != SwitchoverPhase::CatchUp
        })
    };
    let held = observed.live_master(desired, shard, now).map_or(0, |master| master.set_held);
    // With `async` the master does not wait for a joining node, which may still lack confirmed ops.
    let has_confirmed = |node| {
        let state = observed.live_state(desired, node, now);
        state.is_some_and(|state| state.position() >= observed.confirmed.of(id).written)
    };
    let waits = desired.durability_of(shard).waits();
    for node in shard.nodes.iter().copied().filter(|node| shard.master() != Some(*node)) {
        let is_member = shard.in_sync.contains(&node);
        let joining = shard.joining.get(&node).copied();
        match observed.why_behind(desired, shard, node, now) {
            None if is_member => {}
            None => match joining {
                None => plan.push(Command::JoinInSync { shard: id, epoch, node }),
                Some(version) if held >= version && has_confirmed(node) => {
                    let reason = "its link is up and its lag is small".to_owned();
                    plan.push(Command::AddInSync { shard: id, epoch, node, version, reason });
                }
                // The master has not received the new set, or waits for the ops that this node still lacks.
                Some(_) => {}
            },
            Some(reason)
                if (is_member || joining.is_some())
                    && !is_fencing(node)
                    && observed.is_led(desired, shard, now) =>
            {
                let seen = observed.nodes.get(&node);
                let since = seen.and_then(|seen| seen.behind_since);
                // Count only the time in which the master answered: if its host is lost, its links break at that same moment.
                let since = since.unwrap_or(observed.leading_since);
                let master = shard.master().and_then(|node| observed.nodes.get(&node));
                let behind_ms = master
                    .map_or(0, |master| master.at.ms_since(since).saturating_sub(master.silent_ms));
                // Writers wait for this replica, and its process is certainly gone.
                let is_gone = waits && seen.is_some_and(|seen| seen.process.running().is_none());
                if is_gone || behind_ms >= desired.timing.drop_ms {
                    plan.push(Command::RemoveInSync { shard: id, epoch, node, reason });
                }
            }
            Some(_) => {}
        }
    }
}
