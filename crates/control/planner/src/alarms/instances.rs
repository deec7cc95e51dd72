//! Signs of instances: who serves them, and who has their data.

use api::{
    Edition, Event, EventKind, FeedGroupStatus, InstanceStatus, NodePhase, NodeRole, NodeStatus,
    ProxyStatus, ShardStatus, StateWord,
};
use base::text::lasted;
use base::{NodeId, ShardId};
use protocol::message::SyncState;

use super::facts::Facts;
use super::scene::{Scene, TOLD_MS, of_node, of_shard};
use super::sign::Sign;
use crate::backups::{self, Topic};
use crate::hosts::exits::Ends;
use crate::import::cutover;
use crate::instances::feeds;
use crate::mastership::failover;
use crate::placement::proxies;
use crate::status::service;

/// The alarm of a failover also tells of the end of the old master's process, if they are at most this far apart, ms.
const MOVED_MS: u64 = 60_000;
/// The end of a process is news for this long, ms. Without a bound it would be told when `node-restarts` is over, minutes later.
const NEWS_MS: u64 = 90_000;

pub(super) fn no_master(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        Some(of_shard(instance, shard, shard.problem.clone()?))
    };
    scene.shards().filter_map(sign).collect()
}

pub(super) fn no_proxy(scene: &Scene<'_>) -> Vec<Sign> {
    let clusters = scene.instances().filter(|instance| instance.edition == Edition::Cluster);
    let sign = |instance: &InstanceStatus| {
        Some(Sign::of_instance(&instance.name, proxies::problem(&instance.proxies)?))
    };
    clusters.filter_map(sign).collect()
}

pub(super) fn master_alone(scene: &Scene<'_>) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let sign = |(instance, status): (&InstanceStatus, &ShardStatus)| {
        let shard = desired.shards.get(&status.id)?;
        let complete = status.nodes.iter().filter(|node| node.in_sync).count();
        let is_alone = status.master.is_some() && status.problem.is_none() && complete <= 1;
        let message = service::few_copies(desired, observed, shard, now).filter(|_| is_alone)?;
        Some(of_shard(instance, status, message))
    };
    scene.shards().filter_map(sign).collect()
}

/// Masters that were lost, and whose place another node has taken.
fn takeovers<'a>(scene: &Scene<'a>, shard: ShardId) -> impl Iterator<Item = &'a Event> + use<'a> {
    let events = scene.events(EventKind::Failover, shard);
    events.filter(|event| event.record.as_ref().is_none_or(failover::is_takeover))
}

pub(super) fn failover(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let event = takeovers(scene, shard.id).last()?;
        let cause = event.record.as_ref().map(|record| format!("; {}", record.decision));
        let message = format!("{}{}", event.message, cause.unwrap_or_default());
        Some(Sign { occasion: event.id, ..of_shard(instance, shard, message) })
    };
    scene.shards().filter_map(sign).collect()
}

/// A sign of one proxy.
fn of_proxy(instance: &InstanceStatus, proxy: &ProxyStatus, message: String) -> Sign {
    Sign {
        subject: proxy.id.to_string(),
        host: Some(proxy.host.clone()),
        ..Sign::of_instance(&instance.name, message)
    }
}

pub(super) fn node_down(scene: &Scene<'_>) -> Vec<Sign> {
    let down = scene.nodes().filter(|(_, _, node)| node.state == StateWord::Down);
    let of_down = down.map(|(instance, shard, node)| {
        let seen = scene.facts.observed.nodes.get(&node.id).map(|seen| seen.describe());
        let why = node.error.clone().or(seen).unwrap_or_default();
        let (id, host) = (node.id, &node.host);
        of_node(instance, shard, node, format!("{id} on host {host} does not work: {why}"))
    });
    let down = scene.proxies().filter(|(_, proxy)| proxies::is_down(proxy));
    let of_proxies =
        down.map(|(instance, proxy)| of_proxy(instance, proxy, proxies::describe(proxy)));
    of_down.chain(of_proxies).collect()
}

pub(super) fn node_ended(scene: &Scene<'_>) -> Vec<Sign> {
    let Facts { desired, now, .. } = *scene.facts;
    // Also a failover whose alarm is over: the end may have been heard of later.
    let is_told = |node: NodeId, ends: &Ends| {
        desired.events.iter().filter(|event| event.kind == EventKind::Failover).any(|event| {
            let record = event.record.as_ref().filter(|record| failover::is_takeover(record));
            let distance = ends.newest_distance_ms(scene.facts.age_ms(event.at_ms), now);
            record.is_some_and(|record| record.from == Some(node))
                && distance.is_some_and(|ms| ms < MOVED_MS)
        })
    };
    ended(scene, |node, ends| !ends.is_out_of_memory() && !node.is_some_and(|it| is_told(it, ends)))
}

pub(super) fn out_of_memory(scene: &Scene<'_>) -> Vec<Sign> {
    ended(scene, |_, ends| ends.is_out_of_memory())
}

/// A sign for each node, and each proxy (`None`), whose newest end is meant.
fn ended(scene: &Scene<'_>, is_meant: impl Fn(Option<NodeId>, &Ends) -> bool) -> Vec<Sign> {
    let Facts { observed, now, .. } = *scene.facts;
    let of_ends = |ends: &Ends, sign: Sign| {
        let is_stale = ends.age_ms(now).is_some_and(|ms| ms > NEWS_MS);
        Sign { occasion: ends.occasion(), is_stale, ..sign }
    };
    let of_nodes = scene.nodes().filter_map(|(instance, shard, node)| {
        let ends = &observed.nodes.get(&node.id)?.ends;
        let how = ends.newest().filter(|_| is_meant(Some(node.id), ends))?;
        let NodeStatus { id, host, role, .. } = node;
        let message = format!("the process of {role} {id} on host {host} has ended: {how}");
        Some(of_ends(ends, of_node(instance, shard, node, message)))
    });
    let of_proxies = scene.proxies().filter_map(|(instance, proxy)| {
        let ends = &observed.proxies.get(&proxy.id)?.ends;
        let (id, host, how) =
            (proxy.id, &proxy.host, ends.newest().filter(|_| is_meant(None, ends))?);
        let message = format!("the process of {id} on host {host} has ended: {how}");
        Some(of_ends(ends, of_proxy(instance, proxy, message)))
    });
    of_nodes.chain(of_proxies).collect()
}

pub(super) fn node_restarts(scene: &Scene<'_>) -> Vec<Sign> {
    let observed = scene.facts.observed;
    let many = |ends: &Ends| {
        let count = ends.count() as f64;
        (count > 0.0 && scene.bound.is_near(count)).then_some(count)
    };
    let of_nodes = scene.nodes().filter_map(|(instance, shard, node)| {
        let ends = &observed.nodes.get(&node.id)?.ends;
        let count = many(ends)?;
        let message = format!("{} on host {} {}", node.id, node.host, ends.summary());
        Some(of_node(instance, shard, node, message).with(count))
    });
    let of_proxies = scene.proxies().filter_map(|(instance, proxy)| {
        let ends = &observed.proxies.get(&proxy.id)?.ends;
        let count = many(ends)?;
        let message = format!("{} on host {} {}", proxy.id, proxy.host, ends.summary());
        Some(of_proxy(instance, proxy, message).with(count))
    });
    of_nodes.chain(of_proxies).collect()
}

pub(super) fn replica_lags(scene: &Scene<'_>) -> Vec<Sign> {
    let follows = |node: &NodeStatus| {
        node.role == "replica" && matches!(node.state, StateWord::InSync | StateWord::Lagging)
    };
    let late = scene.nodes().filter(|(_, _, node)| {
        // One that is cut off has an alarm of its own.
        let is_cut = why_cut_off(scene, node).is_some();
        follows(node) && !is_cut && scene.bound.is_near(node.lag_ms as f64)
    });
    let sign = |(instance, shard, node): (&InstanceStatus, &ShardStatus, &NodeStatus)| {
        let NodeStatus { id, host, lag_ms, lag_ops, .. } = node;
        let message = format!("{id} on host {host} lags {lag_ms} ms, {lag_ops} ops");
        of_node(instance, shard, node, message).with(*lag_ms as f64)
    };
    late.map(sign).collect()
}

/// A master says something ten times a second. Where packets get lost, a connection ends only after a minute.
const SILENT_MS: u64 = 2_000;
/// A full sync without progress for this long counts as stalled.
const STALLED_MS: u64 = 5_000;

/// Why a full sync does not advance. `silent_ms`: the time since the master has sent anything.
fn why_stalled(sync: &SyncState, silent_ms: u64) -> Option<String> {
    let still_ms = match sync.stage.as_str() {
        // These stages do not need the master.
        "verifying" | "loading" => 0,
        // The master advances with the syncs of other replicas.
        "waiting" => silent_ms,
        _ => sync.still_ms,
    };
    (still_ms >= STALLED_MS).then(|| format!("its full sync has stalled ({})", sync.stage))
}

/// Why a replica that works does not reach its master, which works as well.
fn why_cut_off(scene: &Scene<'_>, node: &NodeStatus) -> Option<String> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    observed.live_master(desired, desired.shard_of(node.id)?, now)?;
    let state = observed.live_state(desired, node.id, now)?;
    let is_at_work = matches!(state.phase, NodePhase::Syncing | NodePhase::Ready);
    let link = state.link.as_ref()?;
    let why = if link.up {
        let is_silent = link.silent_ms? >= SILENT_MS;
        is_silent.then(|| "it is connected, and hears nothing".to_owned())?
    } else if let (None, Some(sync)) = (&link.why_down, &state.sync) {
        why_stalled(sync, link.silent_ms.unwrap_or(0))?
    } else {
        link.why_down.clone().unwrap_or_else(|| "its link is down".to_owned())
    };
    (is_at_work && state.role == NodeRole::Replica).then_some(why)
}

pub(super) fn replica_cut_off(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard, node): (&InstanceStatus, &ShardStatus, &NodeStatus)| {
        let why = why_cut_off(scene, node)?;
        let (id, host) = (node.id, &node.host);
        let message = format!("{id} on host {host} does not reach its master: {why}");
        Some(of_node(instance, shard, node, message))
    };
    scene.nodes().filter_map(sign).collect()
}

pub(super) fn full_syncs(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let newest = scene.newest(EventKind::FullSync, shard.id)?;
        let count = scene.events(EventKind::FullSync, shard.id).count() as f64;
        let minutes = TOLD_MS / 60_000;
        let message =
            format!("{count} full syncs in {minutes} min, the last one: {}", newest.message);
        let sign = of_shard(instance, shard, message).with(count);
        scene.bound.is_near(count).then_some(sign)
    };
    scene.shards().filter_map(sign).collect()
}

pub(super) fn data_differs(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard, node): (&InstanceStatus, &ShardStatus, &NodeStatus)| {
        let found = node.mismatch.as_ref()?;
        let message = format!("{} does not hold what its master holds: {found}", node.id);
        Some(of_node(instance, shard, node, message))
    };
    scene.nodes().filter_map(sign).collect()
}

pub(super) fn migration_stalled(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |instance: &InstanceStatus| {
        let message =
            crate::migration::view::concern(&instance.name, instance.migration.as_ref()?)?;
        Some(Sign::of_instance(&instance.name, message))
    };
    scene.instances().filter_map(sign).collect()
}

/// The consumer groups of an instance, each with the name of its feed.
fn feed_groups(scene: &Scene<'_>, name: &str) -> Vec<(String, FeedGroupStatus)> {
    let Facts { desired, observed, now, at, .. } = *scene.facts;
    let instance = desired.instances.get(name).into_iter();
    let feeds = instance.flat_map(|instance| feeds::shown((desired, observed, now), instance, at));
    feeds.flat_map(|feed| std::iter::repeat(feed.name).zip(feed.groups)).collect()
}

/// One sign for an instance, which names the group with the greatest lag.
pub(super) fn feed_lags(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |instance: &InstanceStatus| {
        let groups = feed_groups(scene, &instance.name).into_iter();
        let readable = groups.filter(|(_, group)| group.error.is_none());
        let (feed, group) = readable.max_by_key(|(_, group)| group.lag_ms)?;
        let seconds = group.lag_ms / 1000;
        let message = format!("group {} of feed {feed} lags {}", group.name, lasted(seconds));
        let sign = Sign::of_instance(&instance.name, message).with(seconds as f64);
        scene.bound.is_near(sign.value).then_some(sign)
    };
    scene.instances().filter_map(sign).collect()
}

pub(super) fn feed_at_risk(scene: &Scene<'_>) -> Vec<Sign> {
    feed_signs(scene, |group| Some(format!("loses its position soon: {}", group.risk.as_ref()?)))
}

pub(super) fn feed_broken(scene: &Scene<'_>) -> Vec<Sign> {
    feed_signs(scene, |group| Some(format!("cannot read on: {}", group.error.as_ref()?)))
}

/// One sign for an instance, which names the first group that has the trouble.
fn feed_signs(scene: &Scene<'_>, trouble: fn(&FeedGroupStatus) -> Option<String>) -> Vec<Sign> {
    let sign = |instance: &InstanceStatus| {
        let message = feed_groups(scene, &instance.name).into_iter().find_map(|(feed, group)| {
            Some(format!("group {} of feed {feed} {}", group.name, trouble(&group)?))
        });
        Some(Sign::of_instance(&instance.name, message?))
    };
    scene.instances().filter_map(sign).collect()
}

pub(super) fn source_lost(scene: &Scene<'_>) -> Vec<Sign> {
    let desired = scene.facts.desired;
    let sign = |instance: &InstanceStatus| {
        desired.copies.get(&instance.name)?.lost_at?;
        let message = cutover::concern(desired, &instance.name, instance.source.as_ref()?)?;
        Some(Sign::of_instance(&instance.name, message))
    };
    scene.instances().filter_map(sign).collect()
}

pub(super) fn backup_late(scene: &Scene<'_>) -> Vec<Sign> {
    of_backups(scene, Topic::Late)
}

pub(super) fn backup_damaged(scene: &Scene<'_>) -> Vec<Sign> {
    of_backups(scene, Topic::Damage)
}

pub(super) fn archive(scene: &Scene<'_>) -> Vec<Sign> {
    of_backups(scene, Topic::Archive)
}

pub(super) fn recovery_gap(scene: &Scene<'_>) -> Vec<Sign> {
    of_backups(scene, Topic::Gap)
}

fn of_backups(scene: &Scene<'_>, topic: Topic) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let sign = |instance: &InstanceStatus| {
        let has_warnings = instance.recovery.as_ref().is_some_and(|it| !it.warnings.is_empty());
        let known = desired.instances.get(&instance.name).filter(|_| has_warnings)?;
        let topics = backups::topics(desired, observed, known, now);
        let texts = topics.into_iter().filter(|(of, _)| *of == topic).map(|(_, text)| text);
        let texts: Vec<String> = texts.collect();
        (!texts.is_empty()).then(|| Sign::of_instance(&instance.name, texts.join("; ")))
    };
    scene.instances().filter_map(sign).collect()
}
