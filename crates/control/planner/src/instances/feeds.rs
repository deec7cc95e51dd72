//! The change feeds of an instance as users see them. The parameter `feeds` has the feeds, and masters report the groups.
//!
//! Masters also report which archives their readers need.

use std::collections::BTreeSet;

use api::{ArchivePlace, FeedGroupStatus, FeedStatus, SendLog, TargetNode, is_shared};
use base::{ShardId, Tick, UnixMs};
use protocol::feeds::{ArchiveWant, Feed, FeedGroup};
use protocol::parameters::FEEDS;

use crate::observed::Observed;
use crate::state::{Instance, State};

/// The feeds with their groups. `at`: the time from which lags are measured.
pub fn shown(
    (desired, observed, now): (&State, &Observed, Tick),
    instance: &Instance,
    at: UnixMs,
) -> Vec<FeedStatus> {
    let feeds = instance.feeds();
    if feeds.is_empty() {
        return Vec::new();
    }
    let (mut groups, mut warnings, mut expiring) = (Vec::new(), Vec::new(), Vec::new());
    let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    for shard in shards.filter(|shard| !shard.slots.is_empty()) {
        match observed.live_master(desired, shard, now) {
            Some(master) => {
                groups.extend(&master.feed_groups);
                let until = master.feed_log.as_ref().and_then(|it| it.expiring_until);
                expiring.extend(until.map(|until| (shard.id, until)));
            }
            None if warnings.is_empty() => warnings
                .push(format!("groups may be missing: the master of {} does not report", shard.id)),
            None => {}
        }
    }
    // While the key of a feed moves to another shard, both masters may report its groups.
    groups.sort_by_key(|group| (&group.feed, &group.name));
    groups.dedup_by_key(|group| (&group.feed, &group.name));
    let risk = |group: &FeedGroup| {
        let since = group.waiting_since.filter(|_| group.error.is_none())?;
        let is_archived = |shard| is_archived((desired, observed), (instance, shard), since, at);
        let (shard, _) =
            expiring.iter().find(|(shard, until)| since <= *until && !is_archived(*shard))?;
        Some(format!(
            "the log of {shard} is about to drop changes that the group has not read, and no archive keeps them"
        ))
    };
    let status = |feed: &Feed| {
        let own = groups.iter().filter(|group| group.feed == feed.name);
        FeedStatus {
            name: feed.name.clone(),
            key: feed.key(),
            patterns: feed.patterns.clone(),
            since_ms: feed.since,
            snapshot: feed.has_snapshot,
            groups: own.map(|group| group_status(group, risk(group), at)).collect(),
            warnings: warnings.clone(),
        }
    };
    feeds.iter().map(status).collect()
}

/// Whether an archive has the shard's changes from `since` on, and keeps them for a further quarter of its window.
fn is_archived(
    (desired, observed): (&State, &Observed),
    (instance, shard): (&Instance, ShardId),
    since: UnixMs,
    at: UnixMs,
) -> bool {
    let Some(archive) = observed.backups.archive(instance, shard) else { return false };
    let Some((from, _)) = archive.reach.filter(|_| archive.error.is_none()) else { return false };
    let is_whole = from.position.opid == 0;
    let window_ms = match archive.warnings.is_empty() || is_whole {
        true => desired.backups_of(&instance.name).policy.window_seconds.saturating_mul(1000),
        // The archive may lack the room for its window.
        false => at.0.saturating_sub(from.at_ms.0),
    };
    (is_whole || from.at_ms <= since)
        && archive.gaps.iter().all(|(_, end)| end.at_ms <= since)
        && at.0.saturating_sub(since.0) < window_ms / 4 * 3
}

/// The tasks for the masters whose readers wait for an archive, each with the hosts that may have that archive, the best first.
pub fn log_tasks(desired: &State, observed: &Observed, now: Tick) -> Vec<(SendLog, Vec<String>)> {
    let with_feeds = desired.instances.values().filter(|it| it.params.contains_key(FEEDS));
    let mut tasks = Vec::new();
    for (instance, id) in with_feeds.flat_map(|it| it.shards.iter().map(move |id| (it, id))) {
        let Some(shard) = desired.shards.get(id) else { continue };
        let Some(master) = observed.live_master(desired, shard, now) else { continue };
        let task = |want: &ArchiveWant| {
            let (own, former) =
                (desired.nodes.get(&master.node)?, instance.former_shards.get(&want.shard));
            let store = desired.backups_of(&instance.name).policy.store;
            let hosts = match is_shared(&store) {
                true => Vec::from_iter(observed.backups.workers(&store, now).into_iter().take(1)),
                false => {
                    let of_former = former.into_iter().flat_map(|it| &it.hosts).map(String::as_str);
                    let others = BTreeSet::from_iter(
                        observed.backups.hosts_with(want.shard).chain(of_former),
                    );
                    let others = others
                        .into_iter()
                        .filter(|it| *it != own.host && desired.hosts.contains_key(*it));
                    [own.host.as_str()].into_iter().chain(others).map(str::to_owned).collect()
                }
            };
            let node = TargetNode {
                shard: shard.id,
                node: master.node,
                incarnation: master.incarnation,
                address: own.address.clone()?,
                slots: shard.slots.clone(),
            };
            let end =
                former.filter(|_| want.shard != shard.id).and_then(|it| Some(it.end?.position));
            let place = ArchivePlace { store, timeline: desired.timeline_of(instance)? };
            Some((SendLog { place, want: *want, end, node, is_missing: false }, hosts))
        };
        tasks.extend(master.feed_log.iter().flat_map(|it| &it.wants).filter_map(task));
    }
    tasks
}

fn group_status(group: &FeedGroup, risk: Option<String>, at: UnixMs) -> FeedGroupStatus {
    FeedGroupStatus {
        name: group.name.clone(),
        position: group.position.clone(),
        consumers: group.consumers,
        pending: group.pending,
        lag_ms: group.waiting_since.map_or(0, |since| at.0.saturating_sub(since.0)),
        error: group.error.clone(),
        risk,
    }
}

/// The consequence of a restore in place for the readers of feeds. `None`: the instance has no feed.
pub fn restore_warning(desired: &State, name: &str) -> Option<String> {
    let feeds = desired.instances.get(name)?.feeds();
    let names = Vec::from_iter(feeds.iter().map(|feed| feed.name.as_str())).join(", ");
    (!feeds.is_empty()).then(|| {
        format!(
            "the change feeds of {name} ({names}) begin again at the restore. \
             Their readers get an error for older positions, and must copy the data again"
        )
    })
}
