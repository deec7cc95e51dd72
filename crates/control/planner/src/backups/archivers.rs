//! Who archives the log of a shard.
//!
//! | store | who |
//! |---|---|
//! | one that all hosts reach | one node: a replica that is in sync, else the master |
//! | a directory on each host | the same among the nodes of each host; where none is in sync, any |

use std::collections::BTreeMap;
use std::mem::replace;

use api::{ArchiveOrder, BackupCut, BackupOrder, LogNeed, NodeOrder, is_shared};
use base::{NodeId, ShardId, Tick};

use super::cut::end_of_ordered;
use super::newer_archive::is_protected;
use super::secrets::without_secrets;
use crate::backups::model::Backups;
use crate::observed::Observed;
use crate::state::{Instance, Node, Shard, State};

/// What the host of the node is told of its archive. `None`: it has nothing to do with one.
///
/// Also where the policy archives nothing: what a store has from before is still to be shown, tested, and removed when it is too old.
pub(crate) fn order(
    desired: &State,
    instance: &Instance,
    shard: &Shard,
    node: &Node,
) -> Option<ArchiveOrder> {
    let Backups { policy, ordered, .. } = archived(desired, instance, shard)?;
    let host = (!is_shared(&policy.store)).then_some(node.host.as_str());
    if archiver(desired, shard, host) != Some(node.id) {
        return None;
    }
    let backup = ordered.map(|backup| BackupOrder {
        id: backup.id,
        since_ms: backup.since,
        verify_order: shard.verify_order,
        cut: BackupCut::Without,
    });
    let instance = without_secrets(desired.description_of(instance)?);
    Some(ArchiveOrder { policy, instance, backup, is_awaited: false, protected_in: None })
}

/// Sets the parts of a node's archive order that follow from the reports. Returns whether any part has changed.
pub(crate) fn follow_reports(
    desired: &State,
    observed: &Observed,
    order: &mut NodeOrder,
    now: Tick,
) -> bool {
    let Some(archive) = &mut order.archive else { return false };
    let cut = end_of_ordered(desired, observed, (order.shard, archive));
    let is_awaited = observed.backups.is_awaited(&archive.instance.name, now);
    let protected_in =
        is_protected(desired, observed, (order.shard, archive)).then_some(order.epoch);
    let cuts = archive.backup.as_mut().zip(cut);
    cuts.is_some_and(|(backup, cut)| replace(&mut backup.cut, cut) != cut)
        | (replace(&mut archive.is_awaited, is_awaited) != is_awaited)
        | (replace(&mut archive.protected_in, protected_in) != protected_in)
}

/// What is said of the backups of the instance, if the shard is archived.
fn archived(desired: &State, instance: &Instance, shard: &Shard) -> Option<Backups> {
    let is_kept = !desired.replacing.contains_key(&instance.name)
        && !desired.sources.contains_key(&instance.name)
        && !desired.is_new(shard);
    is_kept.then(|| desired.backups_of(&instance.name))
}

/// Shards with nodes on the host whose archive another host writes, with what that still needs of their logs: one of these nodes goes on if
/// the other host is lost.
pub fn needs(desired: &State, observed: &Observed, host: &str) -> BTreeMap<ShardId, LogNeed> {
    let need = |id: ShardId| {
        let shard = desired.shards.get(&id)?;
        let instance = desired.instances.get(&shard.instance)?;
        let store = &desired.backups.get(&instance.name)?.policy.store;
        if !is_shared(store) || archived(desired, instance, shard).is_none() {
            return None;
        }
        let archiver = archiver(desired, shard, None).and_then(|id| desired.nodes.get(&id));
        match archiver {
            Some(node) if node.host == host => None,
            Some(node) => Some((id, observed.backups.needs(id, node.id))),
            None => Some((id, LogNeed::Unknown)),
        }
    };
    desired.shards_on(host).into_iter().filter_map(need).collect()
}

/// The node whose log is archived. `host`: of those on this host; `None`: of all.
fn archiver(desired: &State, shard: &Shard, host: Option<&str>) -> Option<NodeId> {
    let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    let is_there = |node: &&Node| host.is_none_or(|host| node.host == host);
    let rank =
        |node: &Node| match (shard.master() == Some(node.id), shard.in_sync.contains(&node.id)) {
            (false, true) => Some(0),
            (true, _) => Some(1),
            // It lags, or was cut off: what it has is worth more than nothing, where there is no other on its host.
            (false, false) => host.is_some().then_some(2),
        };
    let ranked = nodes.filter(is_there).filter_map(|node| Some((rank(node)?, node.id)));
    ranked.min().map(|(_, id)| id)
}

#[cfg(test)]
mod tests {
    use api::{BackupPolicy, Place, ProcessId};
    use base::{Epoch, SlotSet, Tick};
    use serde_json::json;

    use super::*;
    use crate::hosts::model::Host;
    use crate::state::Mastership;

    /// Three nodes: the master on a, replicas on a and b.
    fn shard(in_sync: &[u32]) -> (State, Shard) {
        let mut desired = State::default();
        for host in ["a", "b"] {
            let host_state = Host { place: Place::default(), draining: false };
            desired.hosts.insert(host.to_owned(), host_state);
        }
        let process = ProcessId { pid: 1, started: 1 };
        let shard = Shard {
            epoch: Epoch(1),
            mastership: Mastership::Held { node: NodeId(1), process },
            in_sync: in_sync.iter().copied().map(NodeId).collect(),
            nodes: vec![NodeId(1), NodeId(2), NodeId(3)],
            wanted: 3,
            ..Shard::new(ShardId(0), "shop", SlotSet::all(), 0)
        };
        for (id, host) in [(1, "a"), (2, "a"), (3, "b")] {
            let node = json!({
                "id": NodeId(id), "shard": shard.id, "host": host, "incarnation": 1, "priority": 100,
                "address": null, "had_data": true, "discarded_ops": 0,
            });
            desired.nodes.insert(NodeId(id), serde_json::from_value(node).expect("a node"));
        }
        (desired, shard)
    }

    #[test]
    fn a_replica_in_sync_is_archived_and_else_the_master() {
        for (in_sync, all, on_a, on_b) in [
            (&[1, 2, 3][..], 2, 2, 3),
            (&[1, 3], 3, 1, 3),
            // Where each host has a store of its own, a replica that lags has something as well.
            (&[1], 1, 1, 3),
        ] {
            let (desired, shard) = shard(in_sync);
            let found = |host: Option<&str>| archiver(&desired, &shard, host).map(|node| node.0);
            assert_eq!(found(None), Some(all), "{in_sync:?}");
            assert_eq!(
                (found(Some("a")), found(Some("b"))),
                (Some(on_a), Some(on_b)),
                "{in_sync:?}"
            );
            assert_eq!(found(Some("c")), None);
        }
    }

    #[test]
    fn other_hosts_know_what_the_archive_still_needs() {
        let (mut desired, shard) = shard(&[1, 2, 3]);
        let instance = json!({
            "name": "shop", "edition": "standard", "endpoint": "host:1", "params": {}, "shards": [shard.id], "deleting": false,
        });
        desired
            .instances
            .insert("shop".into(), serde_json::from_value(instance).expect("an instance"));
        desired.shards.insert(shard.id, shard);
        let mut observed = Observed::new(Tick(0));
        assert!(needs(&desired, &observed, "b").is_empty(), "each host has an archive of its own");

        let policy = BackupPolicy { store: "shared:/backups".into(), ..BackupPolicy::default() };
        desired.backups.insert("shop".into(), Backups { policy, ..Backups::default() });
        let unknown = BTreeMap::from([(ShardId(0), LogNeed::Unknown)]);
        assert_eq!(needs(&desired, &observed, "b"), unknown);
        let archive = json!({
            "node": NodeId(2), "shard": ShardId(0), "timeline": ShardId(0), "store": "shared:/backups", "needs": {"after": 7},
        });
        let report = serde_json::from_value(json!({"archives": [archive]})).expect("a report");
        observed.backups.hear("a", report, Tick(0));
        let known = BTreeMap::from([(ShardId(0), LogNeed::After(7))]);
        assert_eq!(needs(&desired, &observed, "b"), known);
        assert!(needs(&desired, &observed, "a").is_empty(), "its own worker says it");
        // A worker that is started again has said nothing yet.
        let starts = serde_json::from_value(json!({"is_starting": true})).expect("a report");
        observed.backups.hear("a", starts, Tick(0));
        assert_eq!(needs(&desired, &observed, "b"), known);
    }
}
