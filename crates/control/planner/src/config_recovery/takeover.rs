//! The surviving hosts go on alone, after the loss of most config servers (docs/internals/design/takeover.md). Pure.
//!
//! [`plan`] decides whether a takeover may begin, and what it loses. The other functions adapt the decisions of the new group.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    Cause, ClusterStatus, HostReport, NodePhase, NodeRole, NodeState, SurvivingCopy, TakeoverPlan,
    TakeoverShard,
};
use base::{Durability, Epoch, NodeId, Tick};

use crate::hosts::silent;
use crate::mastership::confirmed::Confirmed;
use crate::observed::{FRESH_MS, Observed};
use crate::state::{Command, Instance, Shard, State};

/// The moment of a [`Survey`] on the clock of its [`Observed`]. Hosts without a report have been silent since 0.
const NOW: Tick = Tick(3_600_000_000_000);
/// The last answer of a config server may be this much older than the last report of its host, ms.
const ROSTER_LAG_MS: u64 = 2_000;

/// What one config server can find out without a leader.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The group as this server sees it.
    pub own: ClusterStatus,
    /// The same from each other server that answers, with the revision of its state.
    pub others: Vec<(ClusterStatus, u64)>,
    pub confirmed: Confirmed,
    observed: Observed,
    /// The age of each host's report, ms.
    ages: BTreeMap<String, u64>,
}

impl Survey {
    /// `reports`: the newest report of each host, with its age in ms.
    pub fn new(desired: &State, own: ClusterStatus, reports: &[(HostReport, u64)]) -> Survey {
        let (mut observed, mut ages) = (Observed::new(Tick(0)), BTreeMap::new());
        // An agent that searches for a leader reports to each server only every few seconds.
        for (report, age_ms) in reports.iter().filter(|it| it.1 < desired.timing.host_silent_ms) {
            if observed.accept(own.cluster, desired, report, NOW).is_ok() {
                ages.insert(report.host.clone(), *age_ms);
            }
        }
        Survey { own, others: Vec::new(), confirmed: Confirmed::default(), observed, ages }
    }

    /// The addresses at which processes of the silent hosts would answer.
    pub fn addresses(&self, desired: &State) -> BTreeSet<String> {
        silent::addresses(desired, &self.observed, NOW)
    }

    /// Notes that clients are served at one of the [`Survey::addresses`].
    pub fn note_answer(&mut self, address: String) {
        self.observed.answers.insert(address, NOW);
    }

    fn reports(&self, host: &str) -> bool {
        self.ages.contains_key(host)
    }
}

/// Why no takeover may begin.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "config server {0} has heard from a majority of the config servers in the last seconds"
    )]
    Majority(u64),
    #[error("config server {server} ({address}) has a newer state")]
    Newer { server: u64, address: String },
    #[error("this config server knows no host in zone {0}")]
    UnknownZone(String),
    #[error("no host of zone {0} reports to this config server")]
    SilentZone(String),
    #[error("no host reports to this config server")]
    NoHost,
    #[error("no other zone is lost: most hosts of each zone still report")]
    NothingLost,
    #[error("the master of {instance} on host {host} is still reachable, and not lost")]
    MasterAlive { instance: String, host: String },
    #[error("{0} runs and has not answered its agent, so its data is not known")]
    SlowNode(NodeId),
}

impl Refusal {
    /// What the operator can do.
    pub fn advice(&self) -> &'static str {
        match self {
            Refusal::Majority(_) => {
                "with a majority no takeover is needed; if it was lost just now, ask again in 7 s"
            }
            Refusal::Newer { .. } => "take over with that config server",
            Refusal::UnknownZone(_) => {
                "name a zone that was given to hosts with --zone, or run `pollux config takeover`"
            }
            Refusal::NoHost => "start the agents of the surviving hosts, and ask again",
            Refusal::SilentZone(_) => {
                "run the command in that zone, and check that the agents there are running"
            }
            Refusal::NothingLost => {
                "start the config servers again, or go on without them: `pollux config takeover`"
            }
            Refusal::SlowNode(_) => "ask again in some seconds",
            Refusal::MasterAlive { .. } => {
                "start the silent config servers again, or switch that host off first"
            }
        }
    }
}

/// What a takeover by `zone` loses, or why it must not begin. With an empty `zone`, all hosts that report take over.
pub fn plan(desired: &State, survey: &Survey, zone: &str) -> Result<TakeoverPlan, Refusal> {
    check_servers(desired, survey)?;
    let lost_zones = lost_zones(desired, survey, zone)?;
    let is_living = |instance: &&Instance| !instance.deleting;
    let (mut shards, mut warnings) = (Vec::new(), Vec::new());
    for instance in desired.instances.values().filter(is_living) {
        let mut is_single = false;
        for shard in instance.shards.iter().filter_map(|id| desired.shards.get(id)) {
            if let Some(host) = living_master(desired, survey, shard, &lost_zones) {
                let (instance, host) = (instance.name.clone(), host.to_owned());
                return Err(Refusal::MasterAlive { instance, host });
            }
            let live = |id: &NodeId| survey.observed.live_state(desired, *id, NOW);
            let states: Vec<&NodeState> = shard.nodes.iter().filter_map(live).collect();
            let copy = best_copy(desired, shard, &states);
            if copy.is_none() && shard.slots.is_empty() {
                // A scaling has added the shard or emptied it, so no client misses it.
                continue;
            }
            let is_slow = |id: &&NodeId| {
                let seen = survey.observed.nodes.get(id).filter(|_| live(id).is_none());
                seen.is_some_and(|seen| seen.process.running().is_some() && !seen.lost_data)
            };
            if let Some(node) = shard.nodes.iter().find(is_slow).filter(|_| copy.is_none()) {
                return Err(Refusal::SlowNode(*node));
            }
            let confirmed = survey.confirmed.of(shard.id).written;
            warnings.extend(copy.filter(|copy| copy.position() < confirmed).map(|copy| {
                let (node, name, end) = (copy.node, &instance.name, copy.position());
                format!("{node} of {name} is an older copy: the ops after {end} are lost, at least up to {confirmed}")
            }));
            is_single |= copy.is_some() && states.len() == 1;
            shards.push(TakeoverShard {
                instance: instance.name.clone(),
                shard: shard.id,
                copy: copy.and_then(|copy| describe(desired, survey, shard, copy)),
            });
        }
        if is_single && instance.durability == Durability::Strict {
            warnings.push(format!(
                "{0} refuses writes while it has only one copy: its durability is strict. To accept them: `pollux instance set {0} --durability sync`",
                instance.name
            ));
        }
    }
    let silent_hosts = desired.hosts.keys().filter(|host| !survey.reports(host));
    let silent_servers = survey.own.members.iter().filter(|member| !member.answers());
    Ok(TakeoverPlan {
        zone: zone.to_owned(),
        server: survey.own.server,
        revision: desired.revision,
        lost_zones,
        silent_hosts: silent_hosts.cloned().collect(),
        silent_servers: silent_servers.map(|member| member.address.clone()).collect(),
        shards,
        warnings,
    })
}

fn check_servers(desired: &State, survey: &Survey) -> Result<(), Refusal> {
    // Wait until the reports of the lost hosts have expired. By then every surviving agent has reported here.
    let has_majority = |view: &&ClusterStatus| {
        let voters = || view.members.iter().filter(|member| member.voter);
        let is_recent = |ms: u64| ms < desired.timing.host_silent_ms + ROSTER_LAG_MS;
        let heard = voters().filter(|member| member.silent_ms.is_none_or(is_recent));
        heard.count() > voters().count() / 2
    };
    let mut views = [&survey.own].into_iter().chain(survey.others.iter().map(|(view, _)| view));
    if let Some(view) = views.find(has_majority) {
        return Err(Refusal::Majority(view.server));
    }
    let newest = survey.others.iter().max_by_key(|(_, revision)| *revision);
    let Some((view, _)) = newest.filter(|(_, revision)| *revision > desired.revision) else {
        return Ok(());
    };
    let member = survey.own.members.iter().find(|member| member.id == view.server);
    let address = member.map(|member| member.address.clone()).unwrap_or_default();
    Err(Refusal::Newer { server: view.server, address })
}

/// The zones other than `zone` in which at least half of the hosts are silent.
fn lost_zones(desired: &State, survey: &Survey, zone: &str) -> Result<Vec<String>, Refusal> {
    if zone.is_empty() {
        return if survey.ages.is_empty() { Err(Refusal::NoHost) } else { Ok(Vec::new()) };
    }
    // By zone: its hosts, and how many of them report.
    let mut zones: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (name, host) in desired.hosts.iter().filter(|(_, host)| !host.place.zone.is_empty()) {
        let (hosts, reporting) = zones.entry(&host.place.zone).or_default();
        *hosts += 1;
        *reporting += usize::from(survey.reports(name));
    }
    match zones.remove(zone) {
        None => return Err(Refusal::UnknownZone(zone.to_owned())),
        Some((_, 0)) => return Err(Refusal::SilentZone(zone.to_owned())),
        Some(_) => {}
    }
    zones.retain(|_, (hosts, reporting)| 2 * *reporting <= *hosts);
    match zones.is_empty() {
        true => Err(Refusal::NothingLost),
        false => Ok(zones.into_keys().map(str::to_owned).collect()),
    }
}

/// The host of a master that would be given up although it serves clients or replicas on this side.
fn living_master<'a>(
    desired: &'a State,
    survey: &Survey,
    shard: &Shard,
    lost_zones: &[String],
) -> Option<&'a str> {
    let observed = &survey.observed;
    let nodes = || shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    let live = |id: NodeId| observed.live_state(desired, id, NOW);
    let mut lost = nodes().filter(|node| lost_zones.iter().any(|it| it == desired.zone_of(node)));
    if let Some(node) = lost.find(|node| live(node.id).is_some_and(acts_as_master)) {
        return Some(&node.host);
    }
    let master = desired.nodes.get(&shard.master()?)?;
    let states: Vec<&NodeState> = nodes().filter_map(|node| live(node.id)).collect();
    let is_alive =
        follows_absent_master(&states) || silent::master_answers(desired, observed, shard, NOW);
    (is_alive && !survey.reports(&master.host)).then_some(&master.host)
}

fn describe(
    desired: &State,
    survey: &Survey,
    shard: &Shard,
    copy: &NodeState,
) -> Option<SurvivingCopy> {
    let host = desired.nodes.get(&copy.node)?.host.clone();
    // The report may repeat an older answer of the node.
    let age_ms = survey.ages.get(&host)? + survey.observed.nodes.get(&copy.node)?.silent_ms;
    // A replica knows its lag only if its present process has caught up with the newest master once.
    let knows_lag = copy.followed >= copy.epoch.max(shard.epoch);
    let link = copy.link.as_ref().filter(|_| knows_lag);
    Some(SurvivingCopy {
        node: copy.node,
        opid: copy.opid,
        is_master: copy.role == NodeRole::Master && copy.epoch >= shard.epoch,
        lag_ops: link.map(|link| link.lag_ops),
        complete_ms_ago: link.map(|link| link.lag_ms.saturating_add(age_ms)),
        host,
    })
}

/// Takes writes at this moment.
pub(crate) fn acts_as_master(state: &NodeState) -> bool {
    state.role == NodeRole::Master
        && state.endpoint_bound
        && state.lease_ms_left.is_some_and(|ms| ms > 0)
}

/// Whether one of the nodes is connected to a master that is not among them.
fn follows_absent_master(states: &[&NodeState]) -> bool {
    states.iter().any(|state| state.link.as_ref().is_some_and(|link| link.up))
        && states.iter().all(|state| state.role != NodeRole::Master)
}

/// The newest epoch that the state or one of the nodes knows.
pub(super) fn newest_epoch(shard: &Shard, states: &[&NodeState]) -> Epoch {
    states.iter().map(|state| state.epoch.max(state.opid_epoch)).fold(shard.epoch, Epoch::max)
}

/// The node with the newest data among those that may become master.
fn best_copy<'a>(
    desired: &State,
    shard: &Shard,
    states: &[&'a NodeState],
) -> Option<&'a NodeState> {
    let is_usable = |state: &&NodeState| {
        let Some(node) = desired.nodes.get(&state.node) else { return false };
        // An empty node counts only if the shard was empty, too.
        let is_copy = state.opid > 0 || (shard.in_sync.contains(&node.id) && !node.had_data);
        is_copy && node.priority > 0 && state.phase != NodePhase::Syncing && !state.disk.is_broken()
    };
    let newest = newest_epoch(shard, states);
    let rank = |state: &&NodeState| {
        // The newest master has every op, even if the report of a replica is more recent.
        let leads = state.role == NodeRole::Master && state.epoch == newest;
        (leads, state.position(), std::cmp::Reverse(state.node))
    };
    states.iter().copied().filter(is_usable).max_by_key(rank)
}

/// What the surviving hosts have of an unsettled shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Survivors {
    /// Not known yet. The text says what is waited for.
    Pending(String),
    /// This node becomes master. Its epoch will exceed the given epoch, and every epoch of the lost zone.
    Copy(NodeId, Epoch),
    /// The shard was not taken over, has no surviving copy, or its master is back already. It is settled like a restored shard.
    Undecided,
}

pub(super) fn survivors(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    now: Tick,
) -> Survivors {
    if !desired.is_taken_over(&shard.instance) {
        return Survivors::Undecided;
    }
    let accepted = late_copy(desired, observed, shard, now);
    if let Some(copy) = accepted.filter(|_| desired.is_loss_accepted(shard)) {
        let live = |id: &NodeId| observed.live_state(desired, *id, now);
        let states: Vec<&NodeState> = shard.nodes.iter().filter_map(live).collect();
        return Survivors::Copy(copy.node, newest_epoch(shard, &states));
    }
    let survives = |host: &str| !desired.goes_on_without(&shard.instance, host);
    let is_missing = |host: &&String| survives(host) && !observed.hosts.contains_key(*host);
    if let Some(host) = desired.hosts.keys().find(is_missing) {
        return Survivors::Pending(host_to_report(host));
    }
    let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    let mut states = Vec::new();
    for node in nodes.filter(|node| survives(&node.host)) {
        match observed.live_state(desired, node.id, now) {
            Some(state) => states.push(state),
            None if observed.nodes.get(&node.id).is_some_and(|seen| seen.lost_data) => {}
            None => return Survivors::Pending(format!("{} to answer", node.id)),
        }
    }
    match best_copy(desired, shard, &states).filter(|_| !follows_absent_master(&states)) {
        Some(copy) => Survivors::Copy(copy.node, newest_epoch(shard, &states)),
        None => Survivors::Undecided,
    }
}

/// The best copy of a shard that is still unsettled after a takeover, outside of the lost zones. If its host was silent at the takeover,
/// the preview has not shown it, so it becomes master only when a user accepts the loss.
pub(crate) fn late_copy<'a>(
    desired: &State,
    observed: &'a Observed,
    shard: &Shard,
    now: Tick,
) -> Option<&'a NodeState> {
    if !shard.unsettled || !desired.has_lost_hosts() {
        return None;
    }
    let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    let nodes = nodes.filter(|node| !desired.is_given_up(&node.host));
    let states: Vec<&NodeState> =
        nodes.filter_map(|node| observed.live_state(desired, node.id, now)).collect();
    best_copy(desired, shard, &states).filter(|_| !follows_absent_master(&states))
}

/// What a shard waits for while a host has not reported, with the way out.
pub(super) fn host_to_report(host: &str) -> String {
    format!("host {host} to report; if it is lost for good, say `pollux host remove {host} --lost`")
}

/// Ends a takeover without zones for one host: the host is back and has set its writes aside, or was removed.
pub(crate) fn forget_host(desired: &State, observed: &Observed, now: Tick) -> Option<Command> {
    let takeover = desired.takeover.as_ref().filter(|it| it.is_without_zones)?;
    let is_back = |host: &str| {
        observed.hosts.contains_key(host)
            && desired.unsure.is_empty()
            && desired.shards.values().all(|shard| !shard.unsettled)
            && desired.nodes_of(host).all(|node| !may_hold_writes(desired, observed, node.id, now))
    };
    let mut lost = takeover.lost_hosts.iter();
    let host = lost.find(|host| !desired.hosts.contains_key(*host) || is_back(host))?;
    Some(Command::ForgetLostHost { host: host.clone() })
}

/// A proxy that makes way for one on a surviving host, if all proxies of the instance were in the lost zone.
pub(crate) fn lost_proxy(
    desired: &State,
    observed: &Observed,
    name: &str,
    now: Tick,
) -> Option<Command> {
    let is_away =
        |host: &str| desired.is_given_up(host) && observed.host_silent_ms(host, now) > FRESH_MS;
    let proxy = desired.proxies_of(name).last()?.id;
    let reason = || "all proxies of its instance were in the lost zone".to_owned();
    let are_away = desired.proxies_of(name).all(|proxy| is_away(&proxy.host));
    are_away.then(|| Command::RemoveProxy { proxy, reason: reason() })
}

/// Whether the command would remove a node of the lost zone that may have writes which no other node has. Such a node stays until it
/// has set them aside and follows the new master, or until its host is drained or removed.
pub(crate) fn drops_writes(
    desired: &State,
    observed: &Observed,
    command: &Command,
    now: Tick,
) -> bool {
    matches!(command, Command::RetireNode { node, .. } if may_hold_writes(desired, observed, *node, now))
}

/// Whether this is a node of the lost zone that has not yet set aside the writes which only it may have.
/// The zone was lost by a takeover, or by a forced failover of this master.
pub(crate) fn may_hold_writes(desired: &State, observed: &Observed, id: NodeId, now: Tick) -> bool {
    let (Some(node), Some(shard)) = (desired.nodes.get(&id), desired.shard_of(id)) else {
        return false;
    };
    let state = observed.live_state(desired, node.id, now);
    let follows = state.is_some_and(|state| state.followed >= shard.epoch);
    let was_forced_out = || {
        let mut records = desired.events.iter().rev().filter_map(|event| event.record.as_ref());
        let last = records.find(|record| record.from == Some(id) && record.to.is_some());
        last.is_some_and(|record| record.cause == Cause::Forced && record.discarded_ops.is_none())
    };
    let is_failed_over = desired.failed_zones.contains(desired.zone_of(node));
    (desired.is_given_up(&node.host) || is_failed_over && was_forced_out())
        && !node.retired
        && !desired.is_draining(&node.host)
        && !shard.in_sync.contains(&node.id)
        && !follows
}
