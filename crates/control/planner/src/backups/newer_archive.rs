//! Protects a shared archive from nodes that have gone back in time, such as a whole cluster from snapshots of its volumes. Pure.
//!
//! ```text
//!   a master began from its disk --order--> the archiver compares, and stops if the histories differ --report--> LeaveTimeline
//! ```
//!
//! After an ordinary failover the histories may differ too, by the last ops of the old master. The newer epoch replaces those ops.

use api::{ArchiveOrder, ArchiveState, Capability, Cause, is_shared};
use base::ShardId;

use crate::mastership::failover::FOLLOWED;
use crate::observed::Observed;
use crate::state::{Command, Instance, State};

/// Whether the archiver of the shard must replace no archived op.
pub(super) fn is_protected(
    desired: &State,
    observed: &Observed,
    (shard, archive): (ShardId, &ArchiveOrder),
) -> bool {
    let mut servers = observed.server_capabilities.values().flatten();
    is_shared(&archive.policy.store)
        && servers.all(|known| known.has(Capability::NewerArchive))
        && began_from_disk(desired, shard)
}

/// Whether the last failover of the shard chose a node that had not followed the master to its end.
fn began_from_disk(desired: &State, shard: ShardId) -> bool {
    let events = desired.events.iter().rev().filter(|event| event.shard == Some(shard));
    let mut records = events.filter_map(|event| event.record.as_ref());
    let last = records.find(|record| record.to.is_some() && !record.cause.is_switchover());
    last.filter(|record| record.cause != Cause::First).is_some_and(|record| {
        record.candidates.iter().any(|it| Some(it.node) == record.to && it.reason != FOLLOWED)
    })
}

/// Begins a timeline if an archiver with current orders has found another history.
pub(super) fn leave(desired: &State, observed: &Observed, instance: &Instance) -> Option<Command> {
    let differs = |archive: &&ArchiveState| {
        desired.shards.get(&archive.shard).is_some_and(|it| archive.differs_in == Some(it.epoch))
            && desired.timeline_of(instance) == Some(archive.timeline)
    };
    let archive = observed.backups.archives(instance).map(|(_, archive)| archive).find(differs)?;
    Some(Command::LeaveTimeline { instance: instance.name.clone(), timeline: archive.timeline })
}
