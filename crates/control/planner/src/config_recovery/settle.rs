//! Who leads a shard, when the config servers were founded anew from a backup that may not know it. Pure.
//!
//! ```text
//!   somebody acts as master -------------------------------------> he goes on, in his epoch; the others join him again
//!   nobody does, all nodes answer, none follows anybody ----------> the one with the newest history may be named
//!   else -----------------------------------------------> nothing happens; `concern` says what is waited for
//! ```
//!
//! Why nobody is contradicted: the first look comes when every lease of the old group is over. Who acts as master then does so by the
//! promises of all who could take his place (docs/internals/design/durability.md), so there is one at most, and a successor that the old
//! group named in its last moment cannot have begun: for that he would need a lease.
//!
//! Why nothing is lost that was acknowledged: with all nodes of the shard there, the last master is among them, or one that has what
//! he had. With one missing nobody knows, and a person has to say that it is lost (`pollux host remove --lost`).
//!
//! After a [takeover](super::takeover) only the surviving hosts count, if they have a copy. That copy is always named in a new epoch,
//! even if it acts as master: the lost side may have gone on to later epochs.

use api::{NodePhase, NodeState, ProcessId};
use base::{Epoch, NodeId, Tick};

use crate::config_recovery::takeover::{
    Survivors, acts_as_master, host_to_report, late_copy, newest_epoch, survivors,
};
use crate::observed::Observed;
use crate::state::{Command, Shard, State};

/// Nodes that are found on hosts, and that the state does not know, though they belong to one of its shards.
pub(crate) fn adopt(desired: &State, observed: &Observed) -> Vec<Command> {
    let known = observed.strays.iter().filter(|(id, stray)| {
        !desired.nodes.contains_key(id)
            && !desired.deleted_nodes.contains_key(id)
            && desired.shards.contains_key(&stray.shard)
            && desired.hosts.contains_key(&stray.host)
    });
    let adopt = known.map(|(id, stray)| Command::AdoptNode {
        node: *id,
        shard: stray.shard,
        host: stray.host.clone(),
        incarnation: stray.incarnation,
        had_data: stray.had_data,
    });
    adopt.collect()
}

/// Settles the shard if it is certain who leads it, or who may.
pub(crate) fn step(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<Command> {
    if !observed.leases.have_ended(shard.id, desired.timing.lease_ms, now) {
        return None;
    }
    let states: Vec<&NodeState> =
        shard.nodes.iter().filter_map(|id| observed.live_state(desired, *id, now)).collect();
    let newest = newest_epoch(shard, &states);
    let settle = |epoch: Epoch, node: NodeId, acts: Option<ProcessId>, reason: String| {
        let (shard, from_epoch) = (shard.id, shard.epoch);
        let report = observed.newest_report(desired, node);
        Command::Settle { shard, from_epoch, epoch, node, acts, report, reason }
    };
    match survivors(desired, observed, shard, now) {
        Survivors::Pending(_) => return None,
        Survivors::Copy(node, epoch) => {
            let reason = format!("{node} has the newest history on the surviving hosts");
            return Some(settle(epoch, node, None, reason));
        }
        Survivors::Undecided => {}
    }
    if let Some(master) = states.iter().find(|state| acts_as_master(state)) {
        // Somebody was named after him. He gets no more promises, and his mastership ends soon.
        if master.epoch < newest {
            return None;
        }
        let process = observed.nodes.get(&master.node)?.process.running()?;
        let reason = format!("{} acts as its master", master.node);
        return Some(settle(master.epoch, master.node, Some(process), reason));
    }
    if why_unsettled(desired, observed, shard, now).is_some() {
        return None;
    }
    let whole = states.iter().filter(|state| state.phase != NodePhase::Syncing);
    let best = whole.max_by_key(|state| (state.position(), std::cmp::Reverse(state.node)))?;
    let reason = format!("nobody leads it, and {} has the newest history of all", best.node);
    Some(settle(newest, best.node, None, reason))
}

/// What has to happen before somebody may be named master.
fn why_unsettled(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> Option<String> {
    // Nodes that the backup does not know may stand on any of them.
    for host in desired.hosts.keys() {
        if !observed.hosts.contains_key(host) {
            return Some(host_to_report(host));
        }
    }
    for id in &shard.nodes {
        let has_nothing = observed.nodes.get(id).is_some_and(|seen| seen.lost_data);
        match observed.live_state(desired, *id, now) {
            Some(state) if state.link.as_ref().is_some_and(|link| link.up) => {
                return Some(format!("the master that {id} follows to be found"));
            }
            None if !has_nothing => return Some(format!("{id} to answer")),
            Some(_) | None => {}
        }
    }
    None
}

/// For people: why the shard has no master that the config servers know.
pub(crate) fn concern(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Option<String> {
    if !shard.unsettled {
        return None;
    }
    let what = match survivors(desired, observed, shard, now) {
        Survivors::Pending(what) => Some(what),
        Survivors::Copy(..) => None,
        Survivors::Undecided => why_unsettled(desired, observed, shard, now).map(|what| {
            let copy = late_copy(desired, observed, shard, now);
            let node = copy.and_then(|copy| desired.nodes.get(&copy.node));
            let Some(node) = node.filter(|_| !desired.failed_zones.is_empty()) else { return what };
            let (id, zone) = (node.id, desired.zone_of(node));
            format!("{what}. Or `pollux zone failover {zone}` goes on with the copy of {id}")
        }),
    };
    let what = what.unwrap_or_else(|| "the leases of the old config servers to end".to_owned());
    Some(format!(
        "the config servers were founded anew and do not know its master; they wait for {what}"
    ))
}
