//! Lays what is desired and what was seen side by side, for people.

use api::{
    HostStatus, HostWord, InstanceStatus, NodePhase, NodeRole, NodeStatus, Restoring, ShardStatus,
    SourceState, StateWord, Status,
};
use base::{Durability, NodeId, ProxyId, Tick};

use crate::config_recovery::{recall, unknown};
use crate::hosts::clocks;
use crate::hosts::silent::{self, silence};
use crate::import::cutover;
use crate::instances::{autoscaling, key_groups};
use crate::mastership::vip;
use crate::observed::{FRESH_MS, Lag, Observed, SeenNode};
use crate::placement::ledger::{Ledger, load_of};
use crate::placement::{addresses, ports, proxies, relays, relocation};
use crate::restore::recycle_bin;
use crate::state::{Instance, Node, Shard, State, SwitchoverPhase, Timing};
use crate::status::{service, wording};
use crate::{backups, capabilities, certificates, migration, resharding};

pub fn status(desired: &State, observed: &Observed, now: Tick) -> Status {
    let instances = instances(desired, observed, desired.instances.values(), now);
    let hosts = hosts(desired, observed, now);
    let silent = hosts.iter().filter(|host| host.state == HostWord::Silent);
    let warnings = instances
        .iter()
        .flat_map(|one| one.warnings.iter().map(|text| wording::of_instance(&one.name, text)))
        .chain(silent.map(|host| silence(desired, observed, &host.name, now)))
        .chain(unknown::concerns(desired, observed))
        .chain(recycle_bin::concerns(desired, observed))
        .chain(clocks::warnings(observed, now))
        .collect();
    Status {
        instances,
        hosts,
        sentinels: desired.sentinels.values().map(ToString::to_string).collect(),
        warnings,
        alarms: Vec::new(),
        revision: desired.revision,
        capabilities: capabilities::status(desired, observed),
        upgrade: crate::upgrades::view::summary(desired, observed, now),
    }
}

/// The part of the status that is about one host, and about the instances with nodes on that host.
pub fn status_of_host(desired: &State, observed: &Observed, host: &str, now: Tick) -> Status {
    let names = resharding::routes::instances_on(desired, host).into_iter();
    Status {
        instances: instances(
            desired,
            observed,
            names.filter_map(|it| desired.instances.get(it)),
            now,
        ),
        hosts: Vec::from_iter(host_status(desired, observed, host, now)),
        ..Status::default()
    }
}

pub fn instance_status(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> InstanceStatus {
    let (ledger, peers) = (Ledger::new(desired, observed, now), relays::peers(desired));
    status_by_ledger(desired, observed, (instance, &ledger, &peers), now)
}

fn instances<'a>(
    desired: &State,
    observed: &Observed,
    instances: impl Iterator<Item = &'a Instance>,
    now: Tick,
) -> Vec<InstanceStatus> {
    let (ledger, peers) = (Ledger::new(desired, observed, now), relays::peers(desired));
    instances
        .map(|instance| status_by_ledger(desired, observed, (instance, &ledger, &peers), now))
        .collect()
}

fn status_by_ledger(
    desired: &State,
    observed: &Observed,
    (instance, ledger, peers): (&Instance, &Ledger<'_>, &[&str]),
    now: Tick,
) -> InstanceStatus {
    let autoscaling = autoscaling::status(observed, instance);
    let shards = || instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let endpoints = desired.endpoints(instance);
    let proxies = proxies::status(desired, observed, instance, now);
    let source = source(desired, observed, instance, now);
    let recovery = backups::status(desired, observed, instance, now);
    let global = crate::global::view::status(desired, observed, &instance.name, now);
    let migration = migration::view::status(desired, observed, &instance.name, now, false);
    let regrouping = key_groups::status(desired, observed, instance, now);
    let replaces = desired.replacing.get(&instance.name).cloned();
    let is_restoring = replaces.is_some() || desired.is_restoring(instance);
    InstanceStatus {
        name: instance.name.clone(),
        edition: instance.edition,
        endpoint: endpoints.first().cloned().unwrap_or_default(),
        endpoints,
        addresses: relays::addresses(desired, observed, instance, peers),
        tls_port: instance.tls_port(),
        tls_required: addresses::is_tls_only(instance),
        tls_by_cluster: certificates::instances::is_signed_by_cluster(instance),
        labels: instance.labels.clone(),
        durability: instance.durability,
        no_disk: !instance.has_disk(),
        prefer_zone: instance.prefer_zone.clone(),
        standby_zone: instance.standby_zone.clone(),
        shards: shards()
            .map(|shard| shard_status(desired, observed, (shard, ledger), now))
            .collect(),
        deleting: instance.deleting,
        warnings: shards()
            .filter(|shard| !shard.slots.is_empty())
            .flat_map(|shard| {
                let (count, id) = (instance.shards.len(), shard.id);
                let concerns = service::concerns(desired, observed, shard, now).into_iter();
                concerns.map(move |text| wording::of_shard(count, id, &text))
            })
            .chain(resharding::concerns(desired, observed, instance, now))
            .chain(regrouping.as_ref().and_then(key_groups::concern))
            .chain(proxies::concerns(observed, &proxies))
            .chain(crate::zones::view::concern(desired, instance))
            .chain(global.iter().flat_map(|global| global.problems.clone()))
            .chain(vip::routed_concerns(desired, observed, instance, now))
            .chain(crate::access::lockout(desired, instance))
            .chain(recall::concern(desired, observed, &instance.name))
            .chain(source.as_ref().and_then(|it| cutover::concern(desired, &instance.name, it)))
            .chain(migration.as_ref().and_then(|it| migration::view::concern(&instance.name, it)))
            .chain(recovery.iter().flat_map(|recovery| recovery.warnings.clone()))
            .chain(autoscaling.as_ref().and_then(|it| it.obstacle.clone()))
            .collect(),
        proxies,
        source,
        scaling: resharding::status(desired, observed, instance, now),
        regrouping: regrouping.map(Box::new),
        effects: Vec::new(),
        operation: None,
        becomes: desired.becomes(instance),
        recovery,
        restoring: is_restoring.then_some(Restoring { replaces }),
        vip: vip::status(observed, instance, now),
        global: global.map(Box::new),
        migration: migration.map(Box::new),
        autoscaling: autoscaling.map(Box::new),
    }
}

/// How far the instance is with the data that it takes over, as its master says.
fn source(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<SourceState> {
    let source = desired.sources.get(&instance.name)?;
    let shard = instance.shards.first().and_then(|id| desired.shards.get(id));
    let master = shard.and_then(|shard| observed.live_master(desired, shard, now));
    let told = master.and_then(|master| master.source.clone());
    Some(told.unwrap_or_else(|| SourceState::waiting(source)))
}

/// All hosts, by name.
pub fn hosts(desired: &State, observed: &Observed, now: Tick) -> Vec<HostStatus> {
    desired.hosts.keys().filter_map(|name| host_status(desired, observed, name, now)).collect()
}

pub fn host_status(
    desired: &State,
    observed: &Observed,
    name: &str,
    now: Tick,
) -> Option<HostStatus> {
    let (host, seen) = (desired.hosts.get(name)?, observed.hosts.get(name));
    let load = load_of(desired, observed, name);
    let is_master = |id: &NodeId| desired.shard_of(*id).is_some_and(|it| it.master() == Some(*id));
    let (retired, nodes): (Vec<&Node>, Vec<&Node>) =
        desired.nodes_of(name).partition(|node| node.retired);
    let ids = |nodes: &[&Node]| nodes.iter().map(|node| node.id).collect::<Vec<NodeId>>();
    let is_silent = observed.host_silent_ms(name, now) >= desired.timing.host_silent_ms;
    let proxies: Vec<ProxyId> = desired.proxies_on(name).map(|proxy| proxy.id).collect();
    let deleted = desired.deleted_on(name).map(|(_, gone)| gone.instance.name.clone());
    let state = match (host.draining, is_silent) {
        _ if desired.is_drained(name) => HostWord::Drained,
        (_, true) => HostWord::Silent,
        (true, false) => HostWord::Draining,
        (false, false) => HostWord::Alive,
    };
    Some(HostStatus {
        name: name.to_owned(),
        place: host.place.clone(),
        silent_ms: seen.map(|seen| now.ms_since(seen.at)),
        agent_pid: seen.map(|seen| seen.agent.pid),
        version: seen.map(|seen| seen.agent.version.clone()).unwrap_or_default(),
        state,
        masters: ids(&nodes).into_iter().filter(is_master).collect(),
        nodes: ids(&nodes),
        retired: ids(&retired),
        proxies,
        usable_bytes: load.usable_bytes,
        promised_bytes: load.promised_bytes,
        disk_free_bytes: observed.resources.of(name).disk_free_bytes,
        copies: load.copies,
        deleted: deleted.collect(),
        isolation: seen.and_then(|seen| seen.isolation.clone()),
        backups_warning: None,
        operation: None,
    })
}

/// What an unplanned failover may cost at most: the time by which a member may lag until it leaves the set, and the rest of
/// a lease, during which a master that nobody hears goes on.
pub fn loss_ms_max(durability: Durability, timing: &Timing) -> u64 {
    match durability {
        Durability::Async => timing.lag_ms_max + timing.drop_ms + timing.lease_ms,
        Durability::Sync | Durability::Strict => 0,
    }
}

/// What a failover would lose now: the lag of the best member of the in-sync set, or of the best other replica if there is no member.
fn at_risk(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> Option<Lag> {
    let replicas = || shard.nodes.iter().filter(|id| shard.master() != Some(**id));
    let has_member = replicas().any(|id| shard.in_sync.contains(id));
    let is_safe = match desired.durability_of(shard) {
        Durability::Async => false,
        Durability::Sync => has_member,
        Durability::Strict => true,
    };
    let opid = |id: NodeId| Some(observed.nodes.get(&id)?.state.as_ref()?.opid);
    let lag = |id: &NodeId| {
        let lag = observed.lag(desired, shard, *id, now);
        if observed.why_behind(desired, shard, *id, now).is_none() {
            return lag;
        }
        // Without a link, neither end knows the lag. Their last reports show it.
        let newest = shard.master().and_then(opid).unwrap_or(0);
        let silent_ms = observed.nodes.get(id).map_or(0, |seen| now.ms_since(seen.answered_at));
        let ops = lag.ops.max(newest.saturating_sub(opid(*id).unwrap_or(0)));
        Lag { ops, ms: lag.ms.saturating_add(silent_ms) }
    };
    let candidates = replicas().filter(|id| !is_safe && shard.in_sync.contains(id) == has_member);
    candidates.map(lag).min_by_key(|lag| lag.ops)
}

fn shard_status(
    desired: &State,
    observed: &Observed,
    (shard, ledger): (&Shard, &Ledger<'_>),
    now: Tick,
) -> ShardStatus {
    let switchover = shard.switchover.map(|switchover| match switchover.phase {
        SwitchoverPhase::CatchUp => format!("{} catches up", switchover.target),
        SwitchoverPhase::Fence { .. } => format!("writes are held for {}", switchover.target),
    });
    let durability = desired.durability_of(shard);
    let at_risk = at_risk(desired, observed, shard, now);
    ShardStatus {
        id: shard.id,
        epoch: shard.epoch,
        slots: shard.slots.clone(),
        master: shard.master(),
        nodes: shard
            .nodes
            .iter()
            .map(|id| node_status(desired, observed, shard, *id, now))
            .collect(),
        durable: observed
            .live_master(desired, shard, now)
            .is_some_and(|master| master.set_held >= shard.set_version),
        loss_ms_max: if shard.nodes.len() > 1 {
            loss_ms_max(durability, &desired.timing)
        } else {
            0
        },
        at_risk_ops: at_risk.map_or(0, |lag| lag.ops),
        at_risk_ms: at_risk.map_or(0, |lag| lag.ms),
        placement: relocation::concern(desired, observed, (shard, ledger), now),
        switchover,
        problem: service::problem(desired, observed, shard, now),
    }
}

fn node_status(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    id: NodeId,
    now: Tick,
) -> NodeStatus {
    let seen = observed.nodes.get(&id);
    let state = seen.and_then(|seen| seen.state.as_ref());
    let is_master = shard.master() == Some(id);
    let lag = if is_master { Lag::default() } else { observed.lag(desired, shard, id, now) };
    let node = desired.nodes.get(&id);
    let client = node.and_then(|node| desired.own_port(node));
    let is_older = |copy| observed.missed_position(desired, shard, copy, now).is_some();
    NodeStatus {
        id,
        role: if is_master { "master" } else { "replica" }.to_owned(),
        pid: seen.and_then(|seen| seen.process.running()).map(|process| process.pid),
        address: node.and_then(|node| node.address.clone()),
        readable: match client {
            Some(client) => Some(client.to_string()),
            None => state.and_then(|state| state.readable.clone()),
        },
        opid: state.map_or(0, |state| state.opid),
        lag_ops: lag.ops,
        lag_ms: lag.ms,
        in_sync: shard.in_sync.contains(&id) && !state.is_some_and(is_older),
        state: word(desired, observed, shard, id, now),
        host: node.map(|node| node.host.clone()).unwrap_or_default(),
        priority: node.map_or(0, |node| node.priority),
        epoch: state.map(|state| state.epoch).unwrap_or_default(),
        phase_percent: state.map_or(0, |state| state.phase_percent),
        phase_seconds_left: state.and_then(|state| state.phase_seconds_left),
        index_debt: state.and_then(|state| state.index_debt).filter(api::IndexDebt::is_noticeable),
        checkpoint_percent: state.and_then(|state| state.checkpoint_percent),
        sync: state.and_then(|state| state.sync.clone()),
        full_syncs: state.map(|state| state.full_syncs.clone()).unwrap_or_default(),
        discarded_ops: state.map_or(0, |state| state.discarded_ops),
        last_discarded_ops: state.map_or(0, |state| state.last_discarded_ops),
        endpoint_bound: state.is_some_and(|state| observed.is_open(desired, state)),
        error: seen.and_then(|seen| seen.trouble(now)).cloned(),
        warnings: vip::concern(desired, observed, id)
            .into_iter()
            .chain(ports::concern(desired, observed, id))
            .chain(state.and_then(|state| clocks::concern(observed, state, now)))
            .chain(state.into_iter().flat_map(|state| state.warnings()))
            .chain(state.filter(|it| it.disk.is_volatile && desired.has_disk(shard)).map(|_| {
                "its first checkpoint is not complete: a restart would lose its data".to_owned()
            }))
            .collect(),
        scrub: state.map(|state| state.scrub.clone()).unwrap_or_default(),
        mismatch: node.and_then(|node| node.mismatch.as_ref()).map(|found| found.to_string()),
    }
}

fn word(desired: &State, observed: &Observed, shard: &Shard, id: NodeId, now: Tick) -> StateWord {
    let Some(seen) = observed.nodes.get(&id) else { return StateWord::Starting };
    let node = desired.nodes.get(&id);
    let host = node.map(|node| node.host.as_str()).unwrap_or_default();
    let answers = || node.is_some_and(|node| silent::node_answers(desired, observed, node, now));
    if observed.host_silent_ms(host, now) > FRESH_MS && !answers() {
        return StateWord::Down;
    }
    if seen.process.running().is_none() {
        return if desired.is_new(shard) { StateWord::Starting } else { StateWord::Down };
    }
    let Some(state) = &seen.state else { return StateWord::Starting };
    if is_hung(desired, seen) {
        return StateWord::Down;
    }
    if state.fenced {
        return StateWord::Fenced;
    }
    match (state.role, state.phase) {
        (NodeRole::None, NodePhase::Waiting) => StateWord::Starting,
        (_, NodePhase::Waiting | NodePhase::Loading) => StateWord::Loading,
        (_, NodePhase::Syncing) => StateWord::Syncing,
        (NodeRole::Master, NodePhase::Ready) => StateWord::InSync,
        (NodeRole::None | NodeRole::Replica, NodePhase::Ready) => {
            match observed.why_behind(desired, shard, id, now) {
                None if shard.in_sync.contains(&id) => StateWord::InSync,
                None | Some(_) => StateWord::Lagging,
            }
        }
    }
}

/// Silent for longer than a node may be when it must act.
fn is_hung(desired: &State, seen: &SeenNode) -> bool {
    seen.silent_ms >= desired.timing.lease_ms
}
