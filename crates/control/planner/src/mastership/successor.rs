//! Chooses the replica that takes over in a switchover. Pure.

use api::{DISK_WELL_AGAIN_MS, DiskRoom, NodeState};
use base::{NodeId, Tick};

use crate::mastership::vip;
use crate::observed::Observed;
use crate::placement::ports;
use crate::state::{Node, Shard, State};

/// The best replica for a planned change: one that answers queries at once, on a host that is not being drained.
pub(crate) fn successor(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    fits: impl Fn(&Node) -> bool,
) -> Option<NodeId> {
    let fits = |node: &Node| fits(node) && observed.index_debt(shard, node.id).is_none();
    urgent_successor(desired, observed, shard, now, fits)
}

/// Like [`successor`], for a master that cannot wait until a replica has built its indexes.
pub(super) fn urgent_successor(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    fits: impl Fn(&Node) -> bool,
) -> Option<NodeId> {
    let fits = |node: &Node| fits(node) && !desired.is_draining(&node.host);
    best_replica(desired, observed, shard, now, fits)
}

/// Like [`successor`], but on any host: good enough to replace a master that serves no clients.
pub(super) fn best_replica(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
    fits: impl Fn(&Node) -> bool,
) -> Option<NodeId> {
    let zone = desired.preferred_zone(shard);
    let rank = |id: NodeId| {
        let node = desired.nodes.get(&id).filter(|node| fits(node))?;
        let state = observed.live_state(desired, id, now)?;
        let may_lead = node.priority > 0
            && shard.master() != Some(id)
            && shard.in_sync.contains(&id)
            && !observed.was_closed(id, now)
            && observed.why_behind(desired, shard, id, now).is_none()
            && has_good_disk(state);
        let is_near = !zone.is_empty() && desired.zone_of(node) == zone;
        // The target catches up before it takes over, so its current lag does not matter.
        may_lead.then_some((
            !desired.is_draining(&node.host),
            vip::obstacle(desired, observed, node).is_none(),
            ports::obstacle(desired, observed, node).is_none(),
            observed.index_debt(shard, id).is_none(),
            is_near,
            std::cmp::Reverse(node.priority),
            state.position(),
            std::cmp::Reverse(id),
        ))
    };
    let ranked = shard.nodes.iter().filter_map(|id| Some((rank(*id)?, *id)));
    ranked.max().map(|(_, id)| id)
}

/// Whether the node's disk shows no trouble.
fn has_good_disk(node: &NodeState) -> bool {
    let disk = &node.disk;
    disk.refusal.is_none()
        && disk.room == DiskRoom::Ample
        && disk.failed_ms_ago.is_none_or(|ms| ms >= DISK_WELL_AGAIN_MS)
        && node.write_stalled_ms == 0
        && node.sync_stalled_ms == 0
}
