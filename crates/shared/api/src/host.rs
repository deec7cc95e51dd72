//! The conversation between an agent and the config server: `POST /v1/hosts/{host}/sync`, report in, orders
//! out. Both are whole pictures, not changes: any message may be lost.
//!
//! The answer waits for up to 100 ms (in a fleet, 500 ms) while the host has no newer orders than the report's `revision`. If the report changes
//! something, the answer comes when the change is committed.
//!
//! An idle host sends a short [`Renewal`] instead of an unchanged report, and that answer waits for up to 400 ms.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use base::routes::Routes;
use base::{ClusterId, Epoch, InSyncSet, Incarnation, NodeId, ShardId, UnixMs};
use protocol::Capabilities;
use protocol::global::{ChannelState, ShardOrder};
use protocol::message::{MoveOrder, NodeState, ProxyOrder, Source};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trust::{CertificateStatus, Name};

use super::access::AccessRules;
use super::backup::{ArchiveOrder, LogNeed, Seed, TransferJob};
use super::drill::{CutReport, DrillOrder};
use super::endpoint::EndpointOrders;
use super::join::Place;
use super::proxy::ProxyReport;
use super::upgrade::{ProgramOrder, ProgramReport};
use super::vip::Vips;
use super::worker::{ArchivePlace, SeedProgress};

/// Who reports. Of two agents on one host the one that started later speaks; the other is refused.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Agent {
    /// Grows with each start of the agent on this host (unix ms at start).
    pub start: u64,
    pub pid: u32,
    /// Grows with each report of this start; an older one that arrives late is refused.
    pub seq: u64,
    /// Version of its program; empty: 0.1.0 does not say it.
    #[serde(default)]
    pub version: String,
    /// The features that the program understands. Version 0.2.0 reports none.
    #[serde(default)]
    pub capabilities: Capabilities,
}

impl Agent {
    /// Orders the reports of one host.
    pub fn number(&self) -> ReportNumber {
        ReportNumber { start: self.start, seq: self.seq }
    }
}

/// Place of a report among those of its host: of two, the greater was made later.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema,
)]
pub struct ReportNumber {
    pub start: u64,
    pub seq: u64,
}

/// What an agent knows about its host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HostReport {
    pub cluster: ClusterId,
    /// Name of the host: 1..=64 of `[a-z0-9.-]`.
    pub host: String,
    pub agent: Agent,
    /// Where the host stands.
    #[serde(default)]
    pub place: Place,
    /// Revision of the newest orders that the agent holds; 0 = none. The config server parks the request
    /// while it has nothing newer to say.
    #[serde(default)]
    pub revision: u64,
    /// All nodes that the agent has orders for, or finds a data directory or process of.
    pub nodes: Vec<NodeReport>,
    /// The same of proxies.
    #[serde(default)]
    pub proxies: Vec<ProxyReport>,
    /// The certificates that the processes of this host use: that of the agent first.
    #[serde(default)]
    pub certificates: Vec<CertificateStatus>,
    /// Of addresses that go with masters. `None`: the agent knows no such thing.
    #[serde(default)]
    pub vips: Option<Vips>,
    /// Sockets of other programs that listen on the host: nodes cannot serve there.
    #[serde(default)]
    pub listeners: Vec<SocketAddr>,
    /// What the clock of the host shows. `None`: 0.1.0 does not say it.
    #[serde(default)]
    pub time: Option<UnixMs>,
    /// Whether control groups keep the instances of the host apart: `on`, or what is missing. `None`: 0.1.0 does not say it.
    #[serde(default)]
    pub isolation: Option<String>,
    /// For drills that cut the network.
    #[serde(default)]
    pub cut: CutReport,
    /// Slot maps that the host goes by and that are not of its newest orders: the config servers know an older state, and have none
    /// to give.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<String, Routes>,
    /// Versions of the slot maps that the agent holds, by instance: what they say is not sent again. An older agent names none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held_routes: BTreeMap<String, u64>,
    /// The same of access rules.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held_access: BTreeMap<String, u64>,
    /// The [`HostOrders::nodes_version`] of the orders for nodes that the agent holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_nodes: Option<u64>,
    /// `None`: the agent is older than 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<ProgramReport>,
    /// The last reports had no changes, and the agent asks to send renewals.
    #[serde(default)]
    pub is_idle: bool,
    /// The instances whose set-aside writes the host keeps. `None`: the agent is older than 0.6.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_instances: Option<BTreeSet<String>>,
}

/// `POST /v1/hosts/{host}/renewal`: the previous report still holds. Refused as stale if the leader lacks that report.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Renewal {
    /// Follows the number of the previous report or renewal without a gap.
    pub number: ReportNumber,
    pub time: Option<UnixMs>,
    /// The nonce of each node's newest answer.
    pub nonces: BTreeMap<NodeId, u64>,
}

/// The answer to a [`Renewal`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Renewed {
    /// The previous orders still hold.
    Leases(Vec<LeaseGrant>),
    Orders(Box<HostOrders>),
}

impl HostReport {
    /// The report of a host that runs nothing and has no orders.
    pub fn new(cluster: ClusterId, host: &str, agent: Agent) -> HostReport {
        HostReport {
            cluster,
            host: host.to_owned(),
            agent,
            place: Place::default(),
            revision: 0,
            nodes: Vec::new(),
            proxies: Vec::new(),
            certificates: Vec::new(),
            vips: None,
            listeners: Vec::new(),
            time: None,
            isolation: None,
            cut: CutReport::default(),
            routes: BTreeMap::new(),
            held_routes: BTreeMap::new(),
            held_access: BTreeMap::new(),
            held_nodes: None,
            program: None,
            is_idle: false,
            kept_instances: None,
        }
    }

    /// The short form of this report.
    pub fn renewal(&self) -> Renewal {
        let nonces = self.nodes.iter().filter_map(|it| Some((it.node, it.state.as_ref()?.nonce)));
        Renewal { number: self.agent.number(), time: self.time, nonces: nonces.collect() }
    }

    /// The report for which `renewal` stands. `None`: the renewal does not follow this report.
    pub fn renewed(mut self, renewal: &Renewal) -> Option<HostReport> {
        (self.agent.seq, self.time) = (self.agent.seq.checked_add(1)?, renewal.time);
        for node in &mut self.nodes {
            if let Some(state) = &mut node.state {
                state.nonce = *renewal.nonces.get(&node.node)?;
            }
        }
        (self.agent.number() == renewal.number).then_some(self)
    }
}

/// What an agent knows about one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeReport {
    pub node: NodeId,
    /// Revision of the orders that had been carried out on this node *before* `state` was asked for: a state
    /// with `revision >= r` shows the effect of orders `r`.
    #[serde(default)]
    pub revision: u64,
    pub process: ProcessState,
    /// Where other nodes reach this one (`ip:port`), once it is known.
    #[serde(default)]
    pub address: Option<String>,
    /// The newest answer of *this* process to `POLLUX STATE`.
    #[serde(default)]
    pub state: Option<NodeState>,
    /// How long the node has left its agent without an answer. Counted in polls that the agent made, so a
    /// pause of the agent itself adds nothing.
    #[serde(default)]
    pub silent_ms: u64,
    /// What keeps the agent from carrying out the order, in words for a person.
    #[serde(default)]
    pub error: Option<String>,
    /// How the newest process of the node that is gone came to its end; kept while the next one runs, which is often
    /// started before the report of the end is sent.
    #[serde(default)]
    pub last_exit: Option<LastExit>,
    /// The node does not run, because it had data and its directory holds no log, or a damaged one.
    #[serde(default)]
    pub lost_data: bool,
    /// What is damaged, with its place, if something is: of its data, or of the store that it was to have its first data from.
    #[serde(default)]
    pub damage: Option<String>,
    /// The instance that it belongs to, by the newest order for it that the agent holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// The node does not run yet, because its first data is being laid out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seeding: Option<SeedProgress>,
    /// The channels that run beside the master of a global instance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub channels: Vec<ChannelState>,
    /// The process of a migration that runs beside this master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<Box<crate::MigrationProgress>>,
}

impl NodeReport {
    /// The report of a node without a process.
    pub fn absent(node: NodeId) -> NodeReport {
        NodeReport {
            node,
            revision: 0,
            process: ProcessState::Absent,
            address: None,
            state: None,
            silent_ms: 0,
            error: None,
            last_exit: None,
            lost_data: false,
            damage: None,
            instance: None,
            seeding: None,
            channels: Vec::new(),
            migration: None,
        }
    }
}

/// The end of a process; waited for, so this is certain.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LastExit {
    pub process: ProcessId,
    /// In words that follow the name of the process, say `ended by signal 9`.
    pub how: String,
    /// Nobody has asked for it. An older agent does not say so.
    #[serde(default)]
    pub is_unexpected: bool,
}

impl LastExit {
    /// The `how` of a process that the OOM killer has ended. Config servers of all versions quote these words.
    pub const OUT_OF_MEMORY: &str = "was killed by Linux, because it ran out of memory (signal 9)";
}

impl std::fmt::Display for LastExit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.process, self.how)
    }
}

/// Tells two processes apart, also when the operating system reuses the pid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProcessId {
    pub pid: u32,
    /// Start time of the process as the kernel knows it (`starttime` in `/proc/<pid>/stat`).
    pub started: u64,
}

impl std::fmt::Display for ProcessId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "pid {}", self.pid)
    }
}

/// The process of a node. Only the agent starts nodes, so each variant but `Running` proves that no process of
/// this node is alive on this host, and `Running` proves it of every *other* process of the node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "is", rename_all = "lowercase")]
pub enum ProcessState {
    /// None runs, and how the last one ended is not known (never started, or the host was restarted).
    Absent,
    Running {
        process: ProcessId,
    },
    /// Ended by itself; waited for, so this is certain.
    Exited {
        process: ProcessId,
        /// Exit code, or `None` after a signal.
        #[serde(default)]
        code: Option<i32>,
        #[serde(default)]
        signal: Option<i32>,
    },
    /// Ended by the agent, as ordered; waited for.
    Killed {
        process: ProcessId,
    },
    /// No process runs and the data directory was removed, as ordered by [`Role::Removed`].
    Removed,
}

impl ProcessState {
    /// The process that runs, if one does.
    pub fn running(&self) -> Option<ProcessId> {
        match self {
            ProcessState::Running { process } => Some(*process),
            ProcessState::Absent
            | ProcessState::Exited { .. }
            | ProcessState::Killed { .. }
            | ProcessState::Removed => None,
        }
    }

    /// Whether this proves that `process` no longer runs.
    pub fn proves_death_of(&self, process: ProcessId) -> bool {
        self.running() != Some(process)
    }
}

/// Body of `PATCH /v1/hosts/{host}`: empties a host, or lets it have nodes again. The status of the host tells how far that is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeHost {
    /// Its nodes are to move elsewhere (`true`), or may stay.
    #[serde(default)]
    pub draining: Option<bool>,
}

/// `GET /v1/settings`, and body of `PATCH`: what is named is changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Replicas on a host that is silent for so long are made anew elsewhere: 1 s to 30 days.
    #[serde(default)]
    pub replace_after_seconds: Option<u64>,
    /// `GET` is open to everybody who reaches the address. Otherwise it takes a sign-in, a token or the cluster's secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_reading: Option<bool>,
}

/// What a host should look like. Whole: a node that is not named is none of this host's business any more.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HostOrders {
    /// Grows with every change of the desired state, also over a change of the leader. Orders with a smaller
    /// revision than those already held are stale and must be dropped.
    pub revision: u64,
    pub cluster: ClusterId,
    /// The cluster's secret, for `POLLUX HELLO`.
    pub secret: String,
    pub nodes: Vec<NodeOrder>,
    #[serde(default)]
    pub proxies: Vec<ProxyOrder>,
    #[serde(default)]
    pub endpoints: EndpointOrders,
    /// Names the content of `nodes` and `endpoints`. If the report has named this version in `held_nodes`, both are sent empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes_version: Option<u64>,
    /// The address of the host for which these orders were made. `None`: the config server is older than 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// Routed addresses that this host is to have while a master or a proxy serves at them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub routed: BTreeSet<Ipv4Addr>,
    /// Addresses in the network of the hosts that this host alone is to have while a proxy serves at them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub proxy_vips: BTreeSet<Ipv4Addr>,
    /// The slot maps of instances of the cluster edition that have nodes or proxies on this host, by name. An instance that is named
    /// neither here nor in `same_routes` goes on with the map that it has.
    #[serde(default)]
    pub routes: BTreeMap<String, Routes>,
    /// Versions of slot maps that the report has named, and that say what belongs to these orders.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub same_routes: BTreeMap<String, u64>,
    /// Who may connect to instances that have nodes or proxies on this host, by name. None were ever set for an instance that is named
    /// neither here nor in `same_access`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub access: BTreeMap<String, AccessRules>,
    /// Versions of rules that the report has named, and that still hold.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub same_access: BTreeMap<String, u64>,
    /// `ip:port` of all config servers, for the time when those that the agent knows are gone.
    #[serde(default)]
    pub config_servers: Vec<String>,
    /// By whom processes know each other. `None`: links inside of the cluster are plain.
    #[serde(default)]
    pub trust: Option<TrustOrder>,
    /// Leases to hand to nodes; they are not part of the revision.
    #[serde(default)]
    pub leases: Vec<LeaseGrant>,
    /// What a drill takes away from this host; not part of the revision either.
    #[serde(default)]
    pub drill: Option<DrillOrder>,
    /// Nodes that are to tell their top keys, each with the number of the question; not part of the revision either.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub top_keys: BTreeMap<NodeId, u64>,
    /// Logs that users want to read; not part of the revision either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<crate::LogQuestion>,
    /// The config servers know of no node with a number from this to that, though there may be some: such a node goes on as it was
    /// ordered last, and is reported.
    #[serde(default)]
    pub unknown_nodes: Option<(NodeId, NodeId)>,
    /// What the worker of the host is to do once; not part of the revision either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<TransferJob>,
    /// Shards with nodes on this host whose archive another host writes: what it still needs of their logs. Should that host be lost, one of
    /// these goes on. Not part of the revision either.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub archived: BTreeMap<ShardId, LogNeed>,
    /// Instances of which the config servers do not know whether they have proxies, and which slots are where: their proxies and slot maps
    /// stay as they were ordered last.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unsure: BTreeSet<String>,
    /// The committed capabilities that all processes have. A node or proxy may use a new effect or verb only if it is named here.
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub capabilities: Capabilities,
    /// The names among [`HostReport::kept_instances`] that no instance has, not even in the recycle bin. The host removes their writes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub gone_instances: BTreeSet<String>,
    /// The names of all instances, for an agent that reports no `kept_instances`. The host removes the writes of other names.
    /// `None` in a fleet: such an agent then removes writes only by their age.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instances: Option<BTreeSet<String>>,
    /// The time between two reports of metrics. 0 counts as 1.
    #[serde(default)]
    pub metrics_seconds: u64,
    /// `None`: no upgrade is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<ProgramOrder>,
    /// The next report may be a [`Renewal`]. Not part of the revision.
    #[serde(default)]
    pub may_renew: bool,
}

impl HostOrders {
    /// Orders to run nothing.
    pub fn new(cluster: ClusterId, revision: u64) -> HostOrders {
        HostOrders {
            revision,
            cluster,
            secret: String::new(),
            nodes: Vec::new(),
            endpoints: EndpointOrders::default(),
            nodes_version: None,
            proxies: Vec::new(),
            address: None,
            routed: BTreeSet::new(),
            proxy_vips: BTreeSet::new(),
            routes: BTreeMap::new(),
            same_routes: BTreeMap::new(),
            access: BTreeMap::new(),
            same_access: BTreeMap::new(),
            config_servers: Vec::new(),
            trust: None,
            leases: Vec::new(),
            drill: None,
            top_keys: BTreeMap::new(),
            logs: Vec::new(),
            unknown_nodes: None,
            jobs: Vec::new(),
            archived: BTreeMap::new(),
            unsure: BTreeSet::new(),
            gone_instances: BTreeSet::new(),
            instances: None,
            metrics_seconds: 0,
            program: None,
            may_renew: false,
            capabilities: Capabilities::NONE,
        }
    }
}

/// Whom the processes of a host are to believe, and whose certificates they are to have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TrustOrder {
    /// Certificates (PEM), oldest first.
    pub authorities: Vec<String>,
    /// Fingerprint of the one that signs.
    pub signer: String,
}

/// `POST /v1/hosts/{host}/certificates`: an agent has made a key for itself or a node of its host, and wants a certificate for
/// it. The answer is a [`trust::Issued`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CertificateRequest {
    pub name: Name,
    /// [`trust::NewKey::public`].
    pub public_key: String,
    /// What the clock of the host shows: the certificate is to be good by it. `None`: 0.1.0 does not say it.
    #[serde(default)]
    pub time: Option<UnixMs>,
}

/// What one node should be.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeOrder {
    pub node: NodeId,
    pub shard: ShardId,
    pub instance: String,
    pub incarnation: Incarnation,
    /// Current epoch of the shard.
    pub epoch: Epoch,
    pub role: Role,
    /// `redis.conf` parameters of the instance.
    #[serde(default)]
    pub params: BTreeMap<String, String>,
    /// Users of the instance: their rules by name.
    #[serde(default)]
    pub users: BTreeMap<String, String>,
    /// Version of parameters and users. `None`: the config servers do not keep them up to date, and a node is told them at its
    /// start only.
    #[serde(default)]
    pub settings: Option<u64>,
    /// Seed of the keyspace's hash function: one for all nodes of a shard.
    pub hash_seed: u64,
    /// How far the shard's history certainly reached when it was last seen: with a data directory found empty
    /// although this is not 0, the node must not be started as if it were new.
    #[serde(default)]
    pub had_data: bool,
    /// Of a master: `POLLUX SCRUB` with this number, until its state shows that it has answered it. 0: none.
    #[serde(default)]
    pub verify: u64,
    /// At this address clients may read from the node while it is a replica.
    #[serde(default)]
    pub readers: Option<IpAddr>,
    /// Where clients reach the node itself, whatever its role: in the cluster edition, where the endpoint is that of the proxies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<SocketAddr>,
    /// Where clients reach the instance's master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<SocketAddr>,
    /// The nodes of the shard that are in another zone than this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remote_nodes: Vec<NodeId>,
    /// Whose data the instance takes over: `POLLUX SOURCE`, before the role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
    /// Slots that its shard gives, takes or removes: `POLLUX MOVES`, always after the routes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveOrder>,
    /// Clients wait for a move of slots, or for a switchover to this node: the agent is to look at the node often.
    #[serde(default)]
    pub hurried: bool,
    /// The host looks after the archive of its shard, and it keeps what that lacks of its log: `POLLUX KEEP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveOrder>,
    /// What it begins with, if it has no data yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<Seed>,
    /// The part of its shard in a global instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global: Option<Box<ShardOrder>>,
    /// Only with `global`: where channels find what has left the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive_place: Option<ArchivePlace>,
    /// The keys that a migration copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservation: Option<Box<crate::Reservation>>,
    /// The process of the migration runs beside this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<Box<crate::MigrationOrder>>,
    /// The features without a parameter that the node may use.
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub capabilities: Capabilities,
}

impl NodeOrder {
    /// An order with a role only, which is enough for a node without a process.
    pub fn bare(node: NodeId, role: Role) -> NodeOrder {
        NodeOrder {
            node,
            role,
            shard: ShardId(0),
            instance: String::new(),
            incarnation: Incarnation(0),
            epoch: Epoch(0),
            params: BTreeMap::new(),
            users: BTreeMap::new(),
            settings: None,
            hash_seed: 0,
            had_data: false,
            verify: 0,
            readers: None,
            client: None,
            endpoint: None,
            remote_nodes: Vec::new(),
            source: None,
            moves: Vec::new(),
            hurried: false,
            archive: None,
            seed: None,
            global: None,
            archive_place: None,
            capabilities: Capabilities::NONE,
            reservation: None,
            migration: None,
        }
    }
}

/// The role of a node. The agent brings the node there step by step and says so in its next report.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "is", rename_all = "lowercase")]
pub enum Role {
    /// The process runs and is told nothing: the shard has no master at present.
    Wait,
    /// `POLLUX ROLE MASTER` (and `UNFENCE` where the node is fenced). Meant for exactly this process: a process
    /// that died ended its mastership, and its successor must wait for a new epoch.
    Master {
        /// A [`base::Endpoint`].
        endpoint: String,
        process: ProcessId,
        #[serde(default)]
        set: InSyncSet,
    },
    /// As `Master`, with writes held: `POLLUX FENCE <epoch> <timeout_ms>` unless the node is fenced already.
    Fenced {
        endpoint: String,
        process: ProcessId,
        timeout_ms: u64,
        #[serde(default)]
        set: InSyncSet,
    },
    /// `POLLUX ROLE REPLICA`, following this master.
    Replica { master: NodeId, address: String },
    /// No process: `POLLUX SHUTDOWN`, and SIGKILL after a grace period.
    Stopped,
    /// No process, at once: SIGKILL. Someone waits for the proof of death.
    Killed,
    /// As `Stopped`, then the data directory is removed.
    Removed,
}

/// Permission to act as master, `POLLUX LEASE <nonce> <epoch> <ttl_ms>`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LeaseGrant {
    pub node: NodeId,
    /// The nonce of the state that the grant answers; the lease counts from its instant.
    pub nonce: u64,
    pub epoch: Epoch,
    pub ttl_ms: u64,
}
