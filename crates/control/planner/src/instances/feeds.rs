//! The change feeds of an instance as users see them. The parameter `feeds` has the feeds, and masters report the groups.

use api::{FeedGroupStatus, FeedStatus};
use base::{Tick, UnixMs};
use protocol::feeds::{Feed, FeedGroup};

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
    let (mut groups, mut warnings) = (Vec::new(), Vec::new());
    let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    for shard in shards.filter(|shard| !shard.slots.is_empty()) {
        match observed.live_master(desired, shard, now) {
            Some(master) => groups.extend(&master.feed_groups),
            None if warnings.is_empty() => warnings
                .push(format!("groups may be missing: the master of {} does not report", shard.id)),
            None => {}
        }
    }
    // While the key of a feed moves to another shard, both masters may report its groups.
    groups.sort_by_key(|group| (&group.feed, &group.name));
    groups.dedup_by_key(|group| (&group.feed, &group.name));
    let status = |feed: &Feed| {
        let own = groups.iter().filter(|group| group.feed == feed.name);
        FeedStatus {
            name: feed.name.clone(),
            key: feed.key(),
            patterns: feed.patterns.clone(),
            since_ms: feed.since,
            groups: own.map(|group| group_status(group, at)).collect(),
            warnings: warnings.clone(),
        }
    };
    feeds.iter().map(status).collect()
}

fn group_status(group: &FeedGroup, at: UnixMs) -> FeedGroupStatus {
    FeedGroupStatus {
        name: group.name.clone(),
        position: group.position.clone(),
        consumers: group.consumers,
        pending: group.pending,
        lag_ms: group.waiting_since.map_or(0, |since| at.0.saturating_sub(since.0)),
        error: group.error.clone(),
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
