//! What becomes of deleted instances that can come back: how long they stay, and what happens when their hosts are emptied. Pure.

use std::collections::BTreeSet;

use api::{DeletedInstance, DiskRoom, ProcessId};
use base::{NodeId, ShardId, Tick};

use crate::backups::model::BackupChange;
use crate::hosts::clocks;
use crate::observed::Observed;
use crate::restore::model::Deleted;
use crate::state::{Command, Node, State};

/// A host that is silent for no longer than this may be only busy, ms.
const BUSY_MS_MAX: u64 = 5_000;

/// The next commands for the recycle bin.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    // A clock that is ahead must not cost anybody's data.
    let time = clocks::earliest(observed, now).map(|time| time.min(observed.backups.time));
    let mut plan = Vec::new();
    for (number, gone) in &desired.recycle_bin {
        if time.is_some_and(|time| gone.until <= time) {
            plan.push(BackupChange::Purge { number: *number });
        } else if let Some(node) = spare_copy(desired, observed, gone) {
            plan.push(BackupChange::DropCopy { number: *number, node });
        }
    }
    plan.into_iter().map(Command::ChangeBackups).collect()
}

/// A node on a host that is to be emptied, if another host keeps all that it has.
fn spare_copy(desired: &State, observed: &Observed, gone: &Deleted) -> Option<NodeId> {
    let stays = |id: &NodeId| {
        let node = gone.nodes.iter().find(|node| node.id == *id);
        node.is_some_and(|node| !desired.is_draining(&node.host))
    };
    let leaves = gone.nodes.iter().filter(|node| desired.is_draining(&node.host));
    let mut spare = leaves.filter(|node| {
        let Some(shard) = gone.shards.iter().find(|shard| shard.id == node.shard) else {
            return false;
        };
        let was_master = shard.mastership.holder().is_some_and(|(holder, _)| holder == node.id);
        // It may have writes that no other node has got.
        let is_unique = was_master && !gone.instance.durability.waits();
        !is_unique && shard.in_sync.iter().any(stays) && observed.is_at_rest(node.id)
    });
    spare.next().map(|node| node.id)
}

/// Shards whose masters have certainly ended.
pub fn ended(observed: &Observed, gone: &Deleted) -> BTreeSet<ShardId> {
    let has_ended = |holder: Option<(NodeId, ProcessId)>| {
        holder.is_none_or(|(node, process)| {
            let seen = observed.at_rest.get(&node);
            seen.is_some_and(|seen| seen.proves_death_of(process))
        })
    };
    let shards = gone.shards.iter().filter(|shard| has_ended(shard.mastership.holder()));
    shards.map(|shard| shard.id).collect()
}

/// Whether all hosts that are heard say that no process of the instance runs.
pub fn is_stopped(observed: &Observed, gone: &Deleted, now: Tick) -> bool {
    let mut heard =
        gone.nodes.iter().filter(|node| observed.host_silent_ms(&node.host, now) <= BUSY_MS_MAX);
    heard.all(|node| observed.is_at_rest(node.id))
}

/// Hosts that want the disk space of what may come back.
pub(crate) fn concerns(desired: &State, observed: &Observed) -> Vec<String> {
    let lacks_space = |node: &Node| {
        let state = observed.nodes.get(&node.id).and_then(|seen| seen.state.as_ref());
        state.is_some_and(|state| state.disk.room != DiskRoom::Ample)
    };
    let concern = |host: &String| {
        let names = desired.deleted_on(host).map(|(_, gone)| gone.instance.name.as_str());
        let names: BTreeSet<&str> = names.collect();
        let first = names.first().filter(|_| desired.nodes_of(host).any(lacks_space))?;
        let all = names.iter().copied().collect::<Vec<&str>>().join(", ");
        Some(format!(
            "host {host} has little disk space, and data of deleted instances that can come back: {all}. `pollux instance delete {first} \
             --deleted --yes` gives its space back"
        ))
    };
    desired.hosts.keys().filter_map(concern).collect()
}

/// What people can bring back, the newest first.
pub fn list(desired: &State) -> Vec<DeletedInstance> {
    let one = |(number, gone): (&u64, &Deleted)| DeletedInstance {
        number: *number,
        name: gone.instance.name.clone(),
        edition: gone.instance.edition,
        endpoint: gone.instance.endpoint.clone(),
        deleted_ms: gone.at,
        until_ms: gone.until,
        why: gone.why.clone(),
    };
    desired.recycle_bin.iter().rev().map(one).collect()
}
