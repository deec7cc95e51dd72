//! Turns the reports of nodes into facts for the state, so that the next leader knows these facts too. Pure.

use api::{NodeRole, NodeState};

use crate::observed::{Observed, SeenNode};
use crate::state::{Command, Mismatch, Node, NotedSync, Shard, State};

/// Adds the commands that record new facts about the nodes of `shard`.
pub(crate) fn note_facts(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    plan: &mut Vec<Command>,
) {
    for id in &shard.nodes {
        let (Some(node), Some(seen)) = (desired.nodes.get(id), observed.nodes.get(id)) else {
            continue;
        };
        if let Some(address) = &seen.address
            && node.address.as_ref() != Some(address)
        {
            plan.push(Command::SetAddress { node: *id, address: address.clone() });
        }
        let Some(state) = &seen.state else { continue };
        // A replica that serves no clients at the moment keeps its port, and is not in sync.
        if let Some(address) = &state.readable
            && node.readable.as_ref() != Some(address)
        {
            plan.push(Command::SetReadable { node: *id, address: address.clone() });
        }
        if state.opid > 0 && !node.had_data {
            plan.push(Command::NoteData { node: *id });
        }
        if state.discarded_ops > node.discarded_ops {
            let (total, last) = (state.discarded_ops, state.last_discarded_ops);
            plan.push(Command::NoteDiscarded { node: *id, total, last });
        }
        note_full_sync(node, seen, state, plan);
        note_scrub(shard, node, state, plan);
    }
}

/// Records that a replica with data needed a full sync. The full sync of an empty replica is expected, and needs no event.
fn note_full_sync(node: &Node, seen: &SeenNode, state: &NodeState, plan: &mut Vec<Command>) {
    let (Some(process), Some(full)) = (seen.process.running(), &state.full_sync) else { return };
    let known = node.full_sync.filter(|known| known.process == process);
    if full.reason != "empty" && known.is_none_or(|known| known.number < full.number) {
        let noted = NotedSync { process, number: full.number };
        plan.push(Command::NoteFullSync { node: node.id, noted, why: full.why.clone() });
    }
}

/// Records the result of a node's comparison with its master. The node forgets the result at a restart.
fn note_scrub(shard: &Shard, node: &Node, state: &NodeState, plan: &mut Vec<Command>) {
    let (scrub, order) = (&state.scrub, state.scrub.order);
    // Only a master's report counts: before its promotion, the node has only read the order from the log.
    let is_master = shard.master() == Some(node.id) && state.role == NodeRole::Master;
    if shard.is_verifying && is_master && order >= shard.verify_order {
        plan.push(Command::NoteVerified { shard: shard.id, order });
    }
    if scrub.at_ms == 0 {
        return;
    }
    let found = scrub.is_different().then(|| Mismatch {
        op: scrub.op,
        differing: scrub.differing,
        slots: scrub.differing_slots.clone(),
        libraries: scrub.libraries_differ,
    });
    if found != node.mismatch {
        plan.push(Command::NoteMismatch { node: node.id, mismatch: found });
    }
}
