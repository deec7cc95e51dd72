//! Signs of load: what clients do, and what is left of memory, connections and time. They rest on the figures that processes count.

use api::{InstanceStatus, NodePhase, NodeStatus, ProxyWord, ShardStatus, StateWord};
use base::text::size;

use super::facts::{Facts, REFUSALS_TOTAL};
use super::scene::{Scene, of_node, of_shard};
use super::sign::{Limit, Sign, number};
use crate::access;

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

/// With less room than this, memory counts as full once a command was refused.
const ROOM_BYTES: f64 = (1 << 20) as f64;

/// If the policy may remove a smaller part of the keys, that only delays the refusal of writes.
const EVICTABLE_PERCENT_MIN: f64 = 10.0;

fn policy(facts: &Facts<'_>, instance: &InstanceStatus) -> String {
    let instance = facts.desired.instances.get(&instance.name);
    let policy = instance.and_then(|instance| instance.params.get("maxmemory-policy"));
    policy.map_or_else(|| "noeviction".to_owned(), |name| name.to_ascii_lowercase())
}

/// The part of the keys of a master that its policy may remove, in percent.
fn evictable_percent(facts: &Facts<'_>, instance: &InstanceStatus, master: &str) -> f64 {
    match policy(facts, instance).split('-').next() {
        Some("allkeys") => 100.0,
        Some("volatile") => {
            percent(facts.figure(master, "keys_with_expiry"), facts.figure(master, "keys"))
        }
        Some(_) | None => 0.0,
    }
}

/// How the master of a shard stands.
struct Memory {
    master: String,
    used: f64,
    limit: Limit,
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
    (limit.value > 0.0).then_some(Memory { master, used, limit, evicted, text })
}

pub(super) fn memory_high(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let Memory { master, used, limit, text, .. } = memory(scene.facts, shard)?;
        let percent = percent(used, limit.value);
        let evictable = evictable_percent(scene.facts, instance, &master);
        let is_high = scene.bound.is_near(percent) && evictable < EVICTABLE_PERCENT_MIN;
        is_high.then(|| of_shard(instance, shard, text).with(percent).within(limit))
    };
    scene.shards().filter_map(sign).collect()
}

pub(super) fn memory_full(scene: &Scene<'_>) -> Vec<Sign> {
    let facts = scene.facts;
    let sign = |(instance, shard): (&InstanceStatus, &ShardStatus)| {
        let Memory { master, used, limit, evicted, text } = memory(facts, shard)?;
        let is_stuck = evicted == 0.0 && evictable_percent(facts, instance, &master) == 0.0;
        // After a refusal the memory is a little below the limit again: the request itself has counted.
        let is_near = used + ROOM_BYTES.min(limit.value / 20.0) > limit.value
            && facts.figure(&master, REFUSALS_TOTAL) > 0.0;
        let refused = if facts.figure(&master, "memory_refusals") > 0.0
            || (is_stuck && used >= limit.value)
        {
            Some("writes")
        } else {
            (is_stuck && is_near).then_some("larger writes")
        };
        let seen = refused.map(|what| {
            of_shard(instance, shard, format!("{what} are refused: {text}")).within(limit)
        });
        // Without new figures nobody knows whether keys go, or commands are refused.
        let is_sure = seen.is_some() && policy(facts, instance) == "noeviction";
        unknown_of_shard(facts, instance, shard).filter(|_| !is_sure).or(seen)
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

/// The program, the tail of the log and the allocator's spare pages stay below this.
const WASTED_BYTES_MIN: f64 = (96 << 20) as f64;

pub(super) fn memory_wasted(scene: &Scene<'_>) -> Vec<Sign> {
    let Facts { desired, observed, now, .. } = *scene.facts;
    let sign = |(instance, shard, node): (&InstanceStatus, &ShardStatus, &NodeStatus)| {
        let state = observed.live_state(desired, node.id, now)?;
        let (id, host) = (node.id.to_string(), &node.host);
        let [resident, used] = ["memory_resident_bytes", "memory_used_bytes"]
            .map(|name| scene.facts.figure(&id, name));
        let share = percent(resident - used, used);
        let (held, data) = (size(resident), size(used));
        let message = format!(
            "{id} on host {host} holds {held} of memory for {data} of data: fragmentation wastes the rest"
        );
        let sign = of_node(instance, shard, node, message).with(share);
        // A checkpoint keeps old values, and a full sync a second copy.
        let has_copies = state.checkpoint_percent.is_some() || state.phase != NodePhase::Ready;
        let is_wasteful = resident - used >= WASTED_BYTES_MIN && scene.bound.is_near(share);
        is_wasteful.then(|| if has_copies { sign.unknown() } else { sign })
    };
    scene.nodes().filter_map(sign).collect()
}

pub(super) fn documents_failed(scene: &Scene<'_>) -> Vec<Sign> {
    let sign = |instance: &InstanceStatus| {
        let masters = instance.shards.iter().filter_map(master);
        let of_master =
            |node: &NodeStatus| scene.facts.figure(&node.id.to_string(), "documents_failed");
        let count: f64 = masters.map(of_master).sum();
        let message = format!("documents that its indexes leave out: {}", number(count));
        (count > 0.0).then(|| Sign::of_instance(&instance.name, message))
    };
    scene.instances().filter_map(sign).collect()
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

/// The list lets nobody in, or all clients that try are refused.
pub(super) fn locked_out(scene: &Scene<'_>) -> Vec<Sign> {
    let facts = scene.facts;
    let sign = |instance: &InstanceStatus| {
        let by_list = access::lockout(facts.desired, facts.desired.instances.get(&instance.name)?);
        let denied = sum(facts, instance, &["connections_denied"]);
        let is_nobody_in = sum(facts, instance, &["clients", "connections"]) == 0.0;
        let by_figures = (denied > 0.0 && is_nobody_in).then(|| {
            let count = number(denied.ceil());
            format!("no client is connected, and {count} connections a second are denied")
        });
        Some(Sign::of_instance(&instance.name, by_list.or(by_figures)?))
    };
    scene.instances().filter_map(sign).collect()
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
            // Scripts and EXEC are among the others. So are rare commands that may take long, and at a proxy those that block.
            let is_node = instance.proxies.is_empty();
            let many = scene.facts.rate(place, "latency_other_us") >= MANY_PER_SECOND;
            let kinds = ["read", "write"].into_iter().chain((is_node && many).then_some("other"));
            kinds.map(move |kind| (latency(scene.facts, place, kind), kind, place))
        });
        let ((ms, part), kind, place) = all.max_by(|one, other| one.0.0.total_cmp(&other.0.0))?;
        let kind = if kind == "other" { "are scripts, EXEC or others" } else { kind };
        let message =
            format!("{part} commands that {kind} takes {} ms at {place}", number(ms.round()));
        let sign = Sign::of_instance(&instance.name, message).with(ms);
        let is_unknown =
            |place: &String| scene.facts.is_late(place) || is_amid_command(scene.facts, place);
        if places.iter().any(is_unknown) {
            return Some(sign.unknown());
        }
        if scene.bound.is_near(ms) {
            return Some(sign);
        }
        // A long command leaves few requests in its second, however many wait for it.
        let is_stalled = |place: &String| {
            let p99 = |kind| scene.facts.figure(place, &format!("latency_{kind}_us_p99"));
            busy_percent(scene.facts, place) >= MOSTLY_PERCENT
                && scene.bound.is_near(p99("read").max(p99("write")) / 1000.0)
        };
        places.iter().any(is_stalled).then(|| sign.unknown())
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
