//! What was seen: the leader's memory of the agents' reports. It is never replicated; a new leader starts with
//! nothing seen, and nothing seen is never taken for bad news.
//!
//! Invariants
//! - A state is kept only when it carries the cluster, shard, node and incarnation that the report's node should
//!   have: an answer from a foreign process cannot influence a decision.
//! - Of two agents of one host the one that started later is believed; of two reports the one with the
//!   greater sequence number; none that is older than the promotion of a node of the host.
//! - All instants are those of this leader's monotonic clock.

mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use api::{
    Agent, Capabilities, HostReport, IndexDebt, LastExit, NodePhase, NodeReport, NodeRole,
    NodeState, Place, ProcessId, ProcessState, ProxyReport, ProxyState, ReportNumber, SeedProgress,
    Vips,
};
use base::{ClusterId, Epoch, Incarnation, NodeId, Position, ProxyId, ShardId, Tick, UnixMs};
use trust::CertificateStatus;

use crate::backups::seen::SeenBackups;
use crate::config_recovery::seen::Recall;
use crate::global::seen::SeenRegions;
use crate::hosts::exits::Ends;
use crate::instances::top_keys::Questions;
use crate::mastership::confirmed::Confirmed;
use crate::mastership::seen::Leases;
use crate::operations::leader::LeaderWork;
use crate::placement::seen::Resources;
use crate::resharding::routes::SlotMaps;
use crate::resharding::seen::{SeenMoves, Stalls};
use crate::state::{Mastership, Node, Shard, State};
use crate::upgrades::model::Service;
use crate::upgrades::seen::SeenPrograms;

/// A host counts as heard of while its last report is not older; even an idle agent reports twice a second.
pub const FRESH_MS: u64 = 1500;
/// A node counts as answering while it kept its agent waiting for less.
pub const ANSWERING_MS: u64 = 1000;
/// A replica hears its master if the last word is not older than this.
const HEARD_MS: u64 = 1000;

/// A replica joins the in-sync set only when it lags no more than this; a member may fall behind further for a while
/// (`lag_ms_max`), so that the set does not change with every burst.
pub const JOIN_LAG_MS_MAX: u64 = 500;

/// The same for a member where replies wait for it: writers stand still for so long, and then until it leaves.
pub const WAITING_LAG_MS_MAX: u64 = 500;

/// How long a node that could not open its endpoint as master is passed over while another one can be master, ms.
const CLOSED_AGAIN_MS: u64 = 60_000;

/// What a process complains of for less than this, ms, passes by itself, say an order that comes early after a start. Nobody has to
/// look at it.
const PASSING_MS: u64 = 3_000;

/// How far a replica is behind its master.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lag {
    pub ops: u64,
    /// Age of the oldest op that it lacks.
    pub ms: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// When this config server became leader.
    pub leading_since: Tick,
    pub hosts: BTreeMap<String, SeenHost>,
    pub nodes: BTreeMap<NodeId, SeenNode>,
    pub proxies: BTreeMap<ProxyId, SeenProxy>,
    pub shards: BTreeMap<ShardId, SeenShard>,
    pub leases: Leases,
    /// The only part that a new leader inherits.
    pub confirmed: Confirmed,
    /// Nodes that were made after the backup that the state comes from.
    pub strays: BTreeMap<NodeId, Stray>,
    /// The drill that is under way, by its number, and since when this leader knows of it.
    pub drill: Option<(u64, Tick)>,
    /// What each config server shows to others; `None`: it has not answered.
    pub servers: BTreeMap<u64, Option<CertificateStatus>>,
    /// The capabilities of each config server; `None`: the server has not answered.
    pub server_capabilities: BTreeMap<u64, Option<Capabilities>>,
    /// What people want to know of the keys of instances.
    pub top_keys: Questions,
    /// What workers tell of archives and backups.
    pub backups: SeenBackups,
    pub work: LeaderWork,
    pub programs: SeenPrograms,
    /// Other regions of global instances, and the channels to them.
    pub regions: SeenRegions,
    /// Processes of nodes in the recycle bin.
    pub at_rest: BTreeMap<NodeId, ProcessState>,
    /// The slot maps, and since when they say what they do.
    pub slot_maps: SlotMaps,
    /// Of slots that change their shard.
    pub(crate) resharding: SeenMoves,
    /// Since when scalings have not advanced.
    pub(crate) stalls: Stalls,
    /// Free disk space and memory of hosts.
    pub resources: Resources,
    /// What hosts remember where the state is an older copy.
    pub(crate) recall: Recall,
    /// When processes on silent hosts last answered, by address: see [`silent`](crate::hosts::silent).
    pub answers: BTreeMap<String, Tick>,
    /// By instance: why its autoscaling cannot make the step that is due.
    pub autoscaling_obstacles: BTreeMap<String, String>,
    /// The end of the last pause of this process.
    pub(crate) resumed_at: Option<Tick>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenHost {
    pub agent: Agent,
    pub place: Place,
    /// Arrival of the newest report.
    pub at: Tick,
    /// The revision of the orders that the agent held when it sent that report.
    pub revision: u64,
    /// What its processes show to others.
    pub certificates: Vec<CertificateStatus>,
    pub vips: Option<Vips>,
    /// Nodes that have a process or data there, with their instances as far as the agent knows them.
    pub nodes: BTreeMap<NodeId, Option<String>>,
    /// The proxies that run on the host, including proxies that the state has dropped.
    pub proxies: BTreeSet<ProxyId>,
    /// Sockets of other programs.
    pub listeners: Vec<SocketAddr>,
    /// What the clock of the host showed then.
    pub time: Option<UnixMs>,
    /// See [`HostReport::isolation`].
    pub isolation: Option<String>,
    pub cut: api::CutReport,
}

/// A node that the state does not know, as it says of itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stray {
    pub host: String,
    pub shard: ShardId,
    pub incarnation: Incarnation,
    pub had_data: bool,
}

/// What the newest report said of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenNode {
    /// Arrival of that report.
    pub at: Tick,
    /// Arrival of the newest *answer* of the node (its nonce or its process changed).
    pub answered_at: Tick,
    pub revision: u64,
    pub process: ProcessState,
    pub address: Option<String>,
    pub state: Option<NodeState>,
    pub silent_ms: u64,
    pub error: Option<String>,
    /// Since when it or its agent complains of something.
    pub error_since: Option<Tick>,
    /// How the process before the present one ended.
    pub last_exit: Option<LastExit>,
    pub ends: Ends,
    /// It had data, and its directory holds no log, or a damaged one.
    pub lost_data: bool,
    pub damage: Option<String>,
    /// Its first data is being laid out; the process starts then.
    pub seeding: Option<SeedProgress>,
    /// The process of a migration that runs beside the node.
    pub migration: Option<Box<api::MigrationProgress>>,
    /// Since when the replica does not qualify as in sync.
    pub behind_since: Option<Tick>,
    /// When it was last seen as a master that could not open its endpoint; `None`: it could, or was never asked to.
    pub closed_at: Option<Tick>,
}

/// What the newest report said of a proxy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenProxy {
    pub process: ProcessState,
    pub state: Option<ProxyState>,
    pub error: Option<String>,
    /// Since when it or its agent complains of something.
    pub error_since: Option<Tick>,
    /// How the process before the present one ended.
    pub last_exit: Option<LastExit>,
    pub ends: Ends,
    /// Since when it does not serve; `None`: it does.
    pub idle_since: Option<Tick>,
}

/// Clocks of a shard: since when something has been so.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SeenShard {
    /// No process that is master is alive.
    pub masterless_since: Option<Tick>,
    /// The switchover of this number is in its present phase (`true` = fencing).
    pub switchover: Option<(u64, bool, Tick)>,
    /// When a switchover was last under way.
    pub switched_at: Option<Tick>,
    /// The newest epoch, and when it began otherwise than by a switchover, or was first seen by this leader.
    pub epoch: Epoch,
    pub replaced_at: Option<Tick>,
    /// Since when the process that was made master answers, but not as the master that it should be.
    pub unwilling_since: Option<Tick>,
    /// Since when no master is known to serve clients.
    pub unserved_since: Option<Tick>,
    /// Since when the master could serve, if only its endpoint were open.
    pub closed_since: Option<Tick>,
    /// The newest promotion, until its master serves.
    pub moving: Option<Moving>,
    /// All ops from this position to the end of the master's log have the same epoch.
    pub anchor: Position,
}

/// A promotion that this leader committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Moving {
    /// The event with its record.
    pub event: u64,
    pub decided: Tick,
    pub committed: Tick,
}

/// Why a report is not believed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReportRefused {
    #[error("this is cluster {ours}, the report is from cluster {theirs}")]
    ForeignCluster { ours: ClusterId, theirs: ClusterId },
    #[error("a newer agent (pid {0}) speaks for this host")]
    Superseded(u32),
    #[error("a later report was received already")]
    OutOfOrder,
    #[error("host {0} was removed from the cluster")]
    Removed(String),
}

impl Observed {
    pub fn new(now: Tick) -> Observed {
        Observed { leading_since: now, leases: Leases::new(now), ..Observed::default() }
    }

    /// Takes in a report. The host need not have joined yet; nodes that are not this host's are ignored.
    pub fn accept(
        &mut self,
        cluster: ClusterId,
        desired: &State,
        report: &HostReport,
        now: Tick,
    ) -> Result<(), ReportRefused> {
        if report.cluster != cluster {
            return Err(ReportRefused::ForeignCluster { ours: cluster, theirs: report.cluster });
        }
        if desired.removed_hosts.contains(&report.host) {
            return Err(ReportRefused::Removed(report.host.clone()));
        }
        if let Some(known) = self.hosts.get(&report.host) {
            if known.agent.start > report.agent.start {
                return Err(ReportRefused::Superseded(known.agent.pid));
            }
            if known.agent.start == report.agent.start && known.agent.seq >= report.agent.seq {
                return Err(ReportRefused::OutOfOrder);
            }
        }
        let deleted = desired.deleted_on(&report.host).flat_map(|(_, gone)| &gone.nodes);
        let deleted = deleted.filter(|node| node.host == report.host);
        let deleted: BTreeMap<NodeId, ReportNumber> =
            deleted.map(|node| (node.id, node.promoted_on)).collect();
        let promoted_on = desired.nodes_of(&report.host).map(|node| node.promoted_on);
        let promoted_on = promoted_on.chain(deleted.values().copied()).max();
        if promoted_on.is_some_and(|number| report.agent.number() < number) {
            return Err(ReportRefused::OutOfOrder);
        }
        let running = report.proxies.iter().filter(|told| told.process.running().is_some());
        let seen = SeenHost {
            agent: report.agent.clone(),
            place: report.place.clone(),
            at: now,
            revision: report.revision,
            certificates: report.certificates.clone(),
            vips: report.vips.clone(),
            nodes: report
                .nodes
                .iter()
                .filter(|told| told.process != ProcessState::Removed)
                .map(|told| (told.node, told.instance.clone()))
                .collect(),
            proxies: running.map(|told| told.proxy).collect(),
            listeners: report.listeners.clone(),
            time: report.time,
            isolation: report.isolation.clone(),
            cut: report.cut.clone(),
        };
        self.hosts.insert(report.host.clone(), seen);
        self.programs.note(Service::Agent(report.host.clone()), report.program.clone(), now);
        self.recall.hear(desired, report);
        for told in &report.nodes {
            let Some(node) = desired.nodes.get(&told.node) else {
                if deleted.contains_key(&told.node) {
                    self.at_rest.insert(told.node, told.process.clone());
                } else {
                    self.note_stray(cluster, desired, &report.host, told);
                }
                continue;
            };
            if node.host == report.host {
                self.accept_node(cluster, node, told, now);
            }
        }
        for proxy in desired.proxies_on(&report.host) {
            let told = report.proxies.iter().find(|told| told.proxy == proxy.id);
            self.accept_proxy(proxy.id, told, now);
        }
        self.refresh_shards(desired, &desired.shards_on(&report.host), now);
        Ok(())
    }

    /// Only numbers that a backup may lack: any other is that of a node which has no business any more.
    fn note_stray(&mut self, cluster: ClusterId, desired: &State, host: &str, told: &NodeReport) {
        let is_unknown =
            desired.unknown_nodes.is_some_and(|(first, last)| (first..=last).contains(&told.node));
        let Some(state) = told
            .state
            .as_ref()
            .filter(|state| is_unknown && (state.cluster, state.node) == (cluster, told.node))
        else {
            return;
        };
        let stray = Stray {
            host: host.to_owned(),
            shard: state.shard,
            incarnation: state.incarnation,
            had_data: state.opid > 0,
        };
        self.strays.insert(told.node, stray);
    }

    fn accept_node(&mut self, cluster: ClusterId, node: &Node, told: &NodeReport, now: Tick) {
        let mut error = told.error.clone();
        let mut state = told.state.clone();
        if let Some(answer) = &state
            && !is_of(answer, cluster, node)
        {
            error = Some(format!(
                "something that is not {} answers at its address: {} of {} in cluster {}, incarnation {}",
                node.id, answer.node, answer.shard, answer.cluster, answer.incarnation
            ));
            state = None;
        }
        // Without a process there is nobody whose answer this could be.
        if told.process.running().is_none() {
            state = None;
        }
        let before = self.nodes.get(&told.node);
        let nonce = |state: &Option<NodeState>| state.as_ref().map(|state| state.nonce);
        let same_answer =
            |seen: &&SeenNode| seen.process == told.process && nonce(&seen.state) == nonce(&state);
        let mut seen = SeenNode {
            at: now,
            answered_at: before.filter(same_answer).map_or(now, |seen| seen.answered_at),
            revision: told.revision,
            process: told.process.clone(),
            address: told.address.clone(),
            state,
            silent_ms: told.silent_ms,
            error,
            error_since: None,
            last_exit: told.last_exit.clone(),
            ends: Ends::resumed(before.map(|seen| &seen.ends), told.last_exit.as_ref()),
            lost_data: told.lost_data,
            damage: told.damage.clone(),
            seeding: told.seeding.clone(),
            migration: told.migration.clone(),
            behind_since: before.and_then(|seen| seen.behind_since),
            closed_at: before.and_then(|seen| seen.closed_at),
        };
        let former = before.and_then(|seen| seen.error_since);
        seen.error_since = since(seen.complaint().is_some(), former, now);
        seen.ends.note(seen.last_exit.as_ref(), now);
        self.nodes.insert(told.node, seen);
        self.regions.channels.insert(told.node, told.channels.clone());
    }

    /// `told`: what its agent says; `None`: the agent has not heard of it yet.
    fn accept_proxy(&mut self, id: ProxyId, told: Option<&ProxyReport>, now: Tick) {
        let before = self.proxies.get(&id);
        let last_exit = told.and_then(|told| told.last_exit.clone());
        let mut seen = SeenProxy {
            process: told.map_or(ProcessState::Absent, |told| told.process.clone()),
            state: told.and_then(|told| told.state.clone()),
            error: told.and_then(|told| told.error.clone()),
            error_since: None,
            ends: Ends::resumed(before.map(|seen| &seen.ends), last_exit.as_ref()),
            last_exit,
            idle_since: None,
        };
        let former = before.map(|seen| (seen.error_since, seen.idle_since)).unwrap_or_default();
        seen.error_since = since(seen.complaint().is_some(), former.0, now);
        seen.idle_since = since(!seen.serves(), former.1, now);
        seen.ends.note(seen.last_exit.as_ref(), now);
        self.proxies.insert(id, seen);
    }

    /// The virtual IP that the node has while it is master, and the virtual IPs that the node's host reports.
    pub(crate) fn vip_of(&self, desired: &State, node: &Node) -> Option<(Ipv4Addr, &Vips)> {
        let instance = desired.instances.get(&desired.shards.get(&node.shard)?.instance)?;
        // A node with a port of its own leaves the endpoint to the proxies.
        let address = instance.vip().filter(|_| node.client.is_none())?;
        Some((address, self.hosts.get(&node.host)?.vips.as_ref()?))
    }

    /// Whether clients find this master: the master listens at its endpoint, and its host holds the virtual IP.
    pub(crate) fn is_open(&self, desired: &State, state: &NodeState) -> bool {
        let Some(node) = desired.nodes.get(&state.node) else { return false };
        let wanted = desired.listens_at(node);
        let is_there = || {
            self.vip_of(desired, node).is_none_or(|(address, vips)| vips.held.contains(&address))
        };
        // A node of an older version does not report its endpoint.
        state.endpoint_bound && (state.endpoint.is_none() || state.endpoint == wanted) && is_there()
    }

    /// Whether the node was a master lately that could not open its endpoint: it would be no better one now.
    pub fn was_closed(&self, id: NodeId, now: Tick) -> bool {
        let closed_at = self.nodes.get(&id).and_then(|seen| seen.closed_at);
        closed_at.is_some_and(|at| now.ms_since(at) < CLOSED_AGAIN_MS)
    }

    /// Whether it is certain that no process of a node in the recycle bin runs.
    pub(crate) fn is_at_rest(&self, id: NodeId) -> bool {
        self.at_rest.get(&id).is_some_and(|process| process.running().is_none())
    }

    /// ms since the host was heard of; counted from the start of the leadership if it never was.
    pub fn host_silent_ms(&self, host: &str, now: Tick) -> u64 {
        now.ms_since(self.hosts.get(host).map_or(self.leading_since, |seen| seen.at))
    }

    /// Whether the other members of the in-sync set hear the shard's master; `None`: some do not, or cannot be asked. It keeps
    /// its mastership without the config servers only as long as all do.
    pub fn is_master_heard(&self, desired: &State, shard: &Shard, now: Tick) -> Option<bool> {
        let hears = |id: &NodeId| {
            let state = self.live_state(desired, *id, now)?;
            let link = state.link.as_ref().filter(|_| state.epoch == shard.epoch)?;
            let silent_ms = link.silent_ms?;
            Some(link.up && silent_ms <= HEARD_MS)
        };
        let others = shard.in_sync.iter().filter(|id| shard.master() != Some(**id));
        let words: Vec<Option<bool>> = others.map(hears).collect();
        let first = words.iter().copied().flatten().next()?;
        let is_said = |word: &Option<bool>| match word {
            Some(word) => *word == first,
            // Who is dead or cut off itself promises nothing, and hears nothing.
            None => !first,
        };
        words.iter().all(is_said).then_some(first)
    }

    /// Number of the newest report of the node's host.
    pub fn newest_report(&self, desired: &State, id: NodeId) -> ReportNumber {
        let host = desired.nodes.get(&id).and_then(|node| self.hosts.get(&node.host));
        host.map(|seen| seen.agent.number()).unwrap_or_default()
    }

    /// The node's newest state, if its host reports and the node itself answers.
    pub fn live_state(&self, desired: &State, id: NodeId, now: Tick) -> Option<&NodeState> {
        let host = &desired.nodes.get(&id)?.host;
        let seen = self.nodes.get(&id)?;
        let fresh = self.host_silent_ms(host, now) <= FRESH_MS && seen.silent_ms <= ANSWERING_MS;
        seen.state.as_ref().filter(|_| fresh)
    }

    /// Whether the master of the shard was seen alive and acting in the current epoch.
    pub fn live_master<'a>(
        &'a self,
        desired: &State,
        shard: &Shard,
        now: Tick,
    ) -> Option<&'a NodeState> {
        let Mastership::Held { node, process } = shard.mastership else { return None };
        let state = self.live_state(desired, node, now)?;
        let same = self.nodes.get(&node)?.process.running() == Some(process);
        Some(state).filter(|s| same && s.role == NodeRole::Master && s.epoch == shard.epoch)
    }

    /// How far a replica is behind. What is on its way to it only the master knows, so the greater word counts.
    pub fn lag(&self, desired: &State, shard: &Shard, id: NodeId, now: Tick) -> Lag {
        let own = self.nodes.get(&id).and_then(|seen| seen.state.as_ref()?.link.as_ref());
        let own = own.map_or(Lag::default(), |link| Lag { ops: link.lag_ops, ms: link.lag_ms });
        let master = self.live_master(desired, shard, now);
        let told = master.and_then(|master| master.replicas.iter().find(|told| told.node == id));
        let told = told.map_or(Lag::default(), |told| Lag { ops: told.lag_ops, ms: told.lag_ms });
        Lag { ops: own.ops.max(told.ops), ms: own.ms.max(told.ms) }
    }

    /// Whether the shard's master speaks. Without it a broken link or a standing still says nothing about a replica, which
    /// may be the one to take over: nobody leaves the in-sync set then.
    pub fn is_led(&self, desired: &State, shard: &Shard, now: Tick) -> bool {
        shard.master().is_some_and(|node| self.live_state(desired, node, now).is_some())
    }

    /// The debt of a node's search indexes, if queries would notice that this node takes over from the master of `shard`.
    /// No planned change gives a role or a slot to such a node.
    pub fn index_debt(&self, shard: &Shard, id: NodeId) -> Option<IndexDebt> {
        let debt = |id: NodeId| self.nodes.get(&id)?.state.as_ref()?.index_debt;
        debt(id).filter(|own| own.exceeds(&shard.master().and_then(debt).unwrap_or_default()))
    }

    /// Why a replica does not qualify as in sync; `None` when it does.
    pub fn why_behind(
        &self,
        desired: &State,
        shard: &Shard,
        id: NodeId,
        now: Tick,
    ) -> Option<String> {
        let Some(state) = self.live_state(desired, id, now) else {
            return Some("it does not answer".into());
        };
        if state.role != NodeRole::Replica || state.epoch != shard.epoch {
            return Some(format!("it does not follow the master of epoch {}", shard.epoch));
        }
        if state.phase != NodePhase::Ready {
            return Some("it has not completed its sync".into());
        }
        match &state.link {
            Some(link) if link.up => {
                let lag_ms = self.lag(desired, shard, id, now).ms;
                let is_counted = shard.in_sync.contains(&id) || shard.joining.contains_key(&id);
                // A master knows the age of its own ops only: older ones, as after a restore, would count as just written.
                let master = self.live_master(desired, shard, now);
                let missing = master.map_or(0, |master| master.opid.saturating_sub(state.opid));
                if !is_counted && state.opid_epoch < shard.epoch && missing > 0 {
                    return Some(format!("it lacks {missing} ops, and has none of this epoch"));
                }
                // What joins must be close, or a death of the master right then would cost as much as is allowed
                // to a member that has fallen behind.
                let lag_ms_max = match is_counted {
                    true if desired.durability_of(shard).waits() => WAITING_LAG_MS_MAX,
                    true => desired.timing.lag_ms_max,
                    false => JOIN_LAG_MS_MAX,
                };
                (lag_ms > lag_ms_max).then(|| format!("it lags {lag_ms} ms"))
            }
            Some(link) => Some(match &link.why_down {
                Some(why) => format!("its link is down: {why}"),
                None => "its link is down".into(),
            }),
            None => Some("its link is down".into()),
        }
    }
}

/// Since when something is so. `before`: the same at the last look.
fn since(is_so: bool, before: Option<Tick>, now: Tick) -> Option<Tick> {
    is_so.then(|| before.unwrap_or(now))
}

fn is_lasting(since: Option<Tick>, now: Tick) -> bool {
    since.is_some_and(|since| now.ms_since(since) >= PASSING_MS)
}

fn is_of(state: &NodeState, cluster: ClusterId, node: &Node) -> bool {
    (state.cluster, state.shard, state.node, state.incarnation)
        == (cluster, node.shard, node.id, node.incarnation)
}

impl SeenProxy {
    /// Whether it takes clients, and knows where the shards are.
    pub fn serves(&self) -> bool {
        let is_open =
            |state: &ProxyState| state.listens.is_some() && state.routes > 0 && !state.draining;
        self.process.running().is_some() && self.state.as_ref().is_some_and(is_open)
    }

    fn complaint(&self) -> Option<&String> {
        self.error.as_ref().or_else(|| self.state.as_ref()?.error.as_ref())
    }

    /// What a person should know of that. Where it does not serve, clients may notice already.
    pub(crate) fn trouble(&self, now: Tick) -> Option<&String> {
        self.complaint().filter(|_| !self.serves() || is_lasting(self.error_since, now))
    }
}

impl SeenNode {
    fn complaint(&self) -> Option<&String> {
        self.error.as_ref().or_else(|| self.state.as_ref()?.error.as_ref())
    }

    /// What a person should know of that.
    pub(crate) fn trouble(&self, now: Tick) -> Option<&String> {
        self.complaint().filter(|_| is_lasting(self.error_since, now))
    }

    /// Whether its silence is no failure: it was told to end, has not been started yet, or only just.
    pub(crate) fn is_paused(&self) -> bool {
        let has_failed = self.complaint().is_some()
            || self.lost_data
            || self.last_exit.as_ref().is_some_and(|exit| exit.is_unexpected);
        let is_silent = match self.process {
            ProcessState::Absent => true,
            ProcessState::Running { .. } => self.state.is_none(),
            // An end that nothing explains may be a failure.
            ProcessState::Exited { .. } => self.last_exit.is_some(),
            ProcessState::Killed { .. } | ProcessState::Removed => false,
        };
        is_silent && !has_failed
    }

    /// How it is known that `old`, a process of this node, is dead.
    pub fn end_of(&self, old: ProcessId) -> String {
        match (&self.last_exit, self.process.running()) {
            (Some(exit), _) if exit.process == old => exit.to_string(),
            (_, Some(new)) => format!("{old} is dead, its node was started again as {new}"),
            (_, None) => self.describe(),
        }
    }

    /// In words, for a record.
    pub fn describe(&self) -> String {
        let process = match &self.process {
            ProcessState::Absent => "no process".to_owned(),
            ProcessState::Removed => "removed".to_owned(),
            ProcessState::Running { process } => format!("runs, {process}"),
            ProcessState::Killed { process } => format!("{process} killed by its agent"),
            ProcessState::Exited { process, code, signal } => match (code, signal) {
                (_, Some(signal)) => format!("{process} exited by signal {signal}"),
                (Some(code), None) => format!("{process} exited with code {code}"),
                (None, None) => format!("{process} exited"),
            },
        };
        let mut text = process;
        if let Some(state) = &self.state {
            let role = match state.role {
                NodeRole::None => "no role",
                NodeRole::Master => "master",
                NodeRole::Replica => "replica",
            };
            let phase = match state.phase {
                NodePhase::Waiting => "waiting",
                NodePhase::Loading => "loading",
                NodePhase::Syncing => "syncing",
                NodePhase::Ready => "ready",
            };
            text += &format!(", {role} of epoch {}, {phase}, at {}", state.epoch, state.position());
        }
        if self.silent_ms > 0 {
            text += &format!(", silent for {} ms", self.silent_ms);
        }
        if let Some(exit) = self.last_exit.as_ref().filter(|_| self.process.running().is_some()) {
            text += &format!("; before it {exit}");
        }
        text
    }
}
