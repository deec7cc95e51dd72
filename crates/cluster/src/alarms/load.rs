//! Signs of load: what clients do, and what is left of memory, connections and time. They rest on the figures that processes count.

use base::text::size;

use super::Facts;
use super::scene::{Scene, of_node, of_shard};
use super::sign::{Limit, Sign, number};
use crate::api::{InstanceStatus, NodeStatus, ProxyWord, ShardStatus, StateWord};

/// From so many commands a second on, one of a hundred tells how long they take. Among fewer the slowest one is chance.
const MANY_PER_SECOND: f64 = 20.0;

/// A node counts as mostly working if it is busy for at least this part of the time.
const MOSTLY_PERCENT: f64 = 50.0;

/// What is full of the whole, in percent; 0 where there is no limit.
pub(super) fn percent(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { 100.0 * part / whole } else { 0.0 }
}

/// Where clients of an instance are: its proxies, or else its masters.
fn endpoints(instance: &InstanceStatus) -> Vec<String> {
    let proxies = instance.proxies.iter();
    let proxies = proxies.filter(|proxy| proxy.state == ProxyWord::Serving);
    let proxies: Vec<String> = proxies.map(|proxy| proxy.id.to_string()).collect();
    if !proxies.is_empty() {
        return proxies;
    }
    let masters = instance.shards.iter().filter_map(master);
    masters.map(|node| node.id.to_string()).collect()
}

/// The master of a shard, if it works.
fn master(shard: &ShardStatus) -> Option<&NodeStatus> {
    let mut nodes = shard.nodes.iter();
    nodes.find(|node| Some(node.id) == shard.master && node.state != StateWord::Down)
}

/// The sum of these rates over all places where clients are.
fn sum(facts: &Facts<'_>, instance: &InstanceStatus, names: &[&str]) -> f64 {
    let places = endpoints(instance);
    let of_place = |place: &String| names.iter().map(|name| facts.rate(place, name)).sum::<f64>();
    places.iter().map(of_place).sum()
}

/// An unknown sign for the instance, if one of its endpoints is too busy to report.
fn unknown(facts: &Facts<'_>, instance: &InstanceStatus) -> Option<Sign> {
    let is_late = endpoints(instance).iter().any(|place| facts.is_too_busy_to_answer(place));
    is_late.then(|| Sign::of_instance(&instance.name, String::new()).unknown())
}

/// The same for the master of a shard.
fn unknown_of_shard(
    facts: &Facts<'_>,
    instance: &InstanceStatus,
    shard: &ShardStatus,
) -> Option<Sign> {
    let is_late = facts.is_too_busy_to_answer(&master(shard)?.id.to_string());
    is_late.then(|| of_shard(instance, shard, String::new()).unknown())
}

/// A sign for each instance whose clients do so much of something, each second.
fn of_clients(scene: &Scene<'_>, names: &[&str], what: &str) -> Vec<Sign> {
    let sign = |instance: &InstanceStatus| {
        let rate = sum(scene.facts, instance, names);
        let message = format!("{} {what} a second", number(rate.round()));
        let is_some = rate > 0.0 && scene.bound.is_near(rate);
        let seen = is_some.then(|| Sign::of_instance(&instance.name, message).with(rate));
        unknown(scene.facts, instance).or(seen)
    };
    scene.instances().filter_map(sign).collect()
}

/// What happens to keys when there is no more room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Policy {
    /// Writes are refused.
    Refuse,
    /// Keys with a deadline go.
    SomeGo,
    AllGo,
}

fn policy(facts: &Facts<'_>, instance: &InstanceStatus) -> Policy {
    let instance = facts.desired.instances.get(&instance.name);
    let policy = instance.and_then(|instance| instance.params.get("maxmemory-policy"));
    match policy.map(String::as_str) {
        Some(name) if name.starts_with("allkeys-") => Policy::AllGo,
        Some(name) if name.starts_with("volatile-") => Policy::SomeGo,
        Some(_) | None => Policy::Refuse,
    }
}

/// With less room than this, memory counts as full.
const ROOM_BYTES: f64 = (1 << 20) as f64;

/// How the master of a shard stands.
struct Memory {
    percent: f64,
    limit: Limit,
    /// There is no room for anything that is not small, or commands have just been refused.
    is_full: bool,
    evicted: f64,
    /// In words.
    text: String,
}

fn memory(facts: &Facts<'_>, shard: &ShardStatus) -> Option<Memory> {
    let master = master(shard)?.id.to_string();
    let used = facts.figure(&master, "memory_used_bytes");
    let limit = Limit::of(facts, &master, "memory_limit_bytes");
    let text =
        format!("its master {master} uses {} of {} (maxmemory)", size(used), size(limit.value));
    let evicted = facts.rate(&master, "keys_evicted");
    let room = ROOM_BYTES.min(limit.value / 20.0);
    let is_full = used + room > limit.value || facts.figure(&master, "memory_refusals") > 0.0;
    let percent = percent(used, limit.value);
    (limit.value > 0.0).then_some(Memory { percent, limit, is_full, evicted, text })
}

pub(super) fn memory_high(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let found = memory(scene.facts, shard)?;
        let is_high = scene.bound.is_near(found.percent);
        let is_high = is_high && policy(scene.facts, instance) == Policy::Refuse;
        let Memory { percent, limit, text, .. } = found;
        is_high.then(|| of_shard(instance, shard, text).with(percent).within(limit))
    };
    scene.shards().filter_map(sign).collect()
}

pub(super) fn memory_full(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let found = memory(scene.facts, shard)?;
        let policy = policy(scene.facts, instance);
        // While keys go, there is room.
        let is_stuck = found.evicted == 0.0 && policy != Policy::AllGo;
        let message = format!("writes are refused: {}", found.text);
        let sign = of_shard(instance, shard, message).within(found.limit);
        let seen = (found.is_full && is_stuck).then_some(sign);
        // Without new figures nobody knows whether keys go, or commands are refused.
        let is_sure = seen.is_some() && policy == Policy::Refuse;
        unknown_of_shard(scene.facts, instance, shard).filter(|_| !is_sure).or(seen)
    };
    scene.shards().filter_map(sign).collect()
}

pub(super) fn eviction(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let found = memory(scene.facts, shard)?;
        let Memory { limit, evicted, text, .. } = found;
        let message =
            format!("{} keys a second are removed to make room: {text}", number(evicted.ceil()));
        let seen = (evicted > 0.0).then(|| of_shard(instance, shard, message).within(limit));
        unknown_of_shard(scene.facts, instance, shard).or(seen)
    };
    scene.shards().filter_map(sign).collect()
}

pub(super) fn clients_high(scene: &Scene<'_>) -> Vec<Sign> {
    let facts = scene.facts;
    let sign = |instance: &InstanceStatus| {
        let places = endpoints(instance).into_iter().map(|place| {
            let clients = facts.figure(&place, "clients");
            let limit = Limit::of(facts, &place, "clients_limit");
            let message = format!("{clients} of {} clients at {place} (maxclients)", limit.value);
            (percent(clients, limit.value), message, limit)
        });
        let (value, message, limit) = places.max_by(|one, other| one.0.total_cmp(&other.0))?;
        let sign = Sign::of_instance(&instance.name, message).with(value).within(limit);
        scene.bound.is_near(value).then_some(sign)
    };
    scene.instances().filter_map(sign).collect()
}

pub(super) fn clients_rejected(scene: &Scene<'_>) -> Vec<Sign> {
    of_clients(scene, &["connections_rejected"], "refused connections (maxclients)")
}

pub(super) fn connection_flood(scene: &Scene<'_>) -> Vec<Sign> {
    of_clients(scene, &["connections", "connections_denied"], "new connections")
}

pub(super) fn wrong_passwords(scene: &Scene<'_>) -> Vec<Sign> {
    of_clients(scene, &["authentication_failures"], "wrong passwords")
}

pub(super) fn slow_commands(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let master = master(shard)?.id.to_string();
        let rate = scene.facts.rate(&master, "slow_commands");
        let count = number(rate.round());
        let message = format!("{count} commands a second are in the slow log of {master}");
        let sign = of_shard(instance, shard, message).with(rate);
        unknown_of_shard(scene.facts, instance, shard).or(scene.bound.is_near(rate).then_some(sign))
    };
    scene.shards().filter_map(sign).collect()
}

pub(super) fn script_busy(scene: &Scene<'_>) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let node = master(shard)?;
        let ms = observed.live_state(desired, node.id, now)?.script_ms;
        let (id, seconds) = (node.id, ms / 1000);
        let message = format!("{id} has run one script for {seconds} s, and answers nobody else");
        (ms > 0).then(|| of_node(instance, shard, node, message))
    };
    scene.shards().filter_map(sign).collect()
}

/// How long commands that read (or write) take somewhere, ms, and how many of them take as long.
fn latency(facts: &Facts<'_>, place: &str, kind: &str) -> (f64, &'static str) {
    let figure = |end: &str| facts.figure(place, &format!("latency_{kind}_us{end}"));
    let rate = facts.rate(place, &format!("latency_{kind}_us"));
    let (us, part) = if rate >= MANY_PER_SECOND {
        (figure("_p99"), "one of a hundred")
    } else if rate > 0.0 {
        (figure("_p50"), "one of two")
    } else {
        (0.0, "none")
    };
    (us / 1000.0, part)
}

/// Whether a node has mostly worked, and no command that reads or writes has ended: a long one may be running.
fn is_amid_command(facts: &Facts<'_>, place: &str) -> bool {
    let ended = facts.figure(place, "latency_read_us") + facts.figure(place, "latency_write_us");
    ended == 0.0 && busy_percent(facts, place) >= MOSTLY_PERCENT
}

pub(super) fn latency_high(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |instance: &InstanceStatus| {
        let places = endpoints(instance);
        let all = places.iter().flat_map(|place| {
            ["read", "write"].map(|kind| (latency(scene.facts, place, kind), kind, place))
        });
        let ((ms, part), kind, place) = all.max_by(|one, other| one.0.0.total_cmp(&other.0.0))?;
        let message =
            format!("{part} commands that {kind} takes {} ms at {place}", number(ms.round()));
        let sign = Sign::of_instance(&instance.name, message).with(ms);
        if places.iter().any(|place| is_amid_command(scene.facts, place)) {
            return Some(sign.unknown());
        }
        unknown(scene.facts, instance).or(scene.bound.is_near(ms).then_some(sign))
    };
    scene.instances().filter_map(sign).collect()
}

/// How much of its time the thread of a node works.
fn busy_percent(facts: &Facts<'_>, node: &str) -> f64 {
    if facts.is_too_busy_to_answer(node) {
        return 100.0;
    }
    percent(facts.figure(node, "executor_busy_us"), facts.covered_us(node))
}

pub(super) fn cpu_saturated(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard, node): (&InstanceStatus, &ShardStatus, &NodeStatus)| {
        let busy = busy_percent(scene.facts, &node.id.to_string());
        let (id, host) = (node.id, &node.host);
        let message = format!(
            "the thread of {id} on host {host} that owns the data works {} % of the time",
            number(busy.round())
        );
        let sign = of_node(instance, shard, node, message).with(busy);
        (node.state != StateWord::Down && scene.bound.is_near(busy)).then_some(sign)
    };
    scene.nodes().filter_map(sign).collect()
}
