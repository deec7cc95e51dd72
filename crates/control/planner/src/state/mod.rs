//! What is desired: the state that the config servers replicate by Raft.
//!
//! ```text
//!   State -> instances -> shards { slots, epoch, mastership, in_sync, switchover } -> nodes { host, address }
//!                     \-> proxies { host }                                                cluster edition
//!
//!   mastership of one shard:
//!
//!                 Promote                     Suspect
//!     Vacant ----------------> Held(e) ------------------> Ending(e)
//!       ^                       |  |                          |  |
//!       |   Vacate (proof)      |  | Promote (e+1, proof)     |  | Promote (e+1, proof)
//!       +-----------------------+  +--> Held(e+1)             |  +--> Held(e+1)
//!       +-----------------------------------------------------+ Vacate (proof)
//! ```
//!
//! Invariants
//! - `epoch` grows with every `Promote` and never otherwise; a command that was made for another epoch is refused.
//! - A mastership belongs to one *process*: the node's next process never continues it, even in vain hope of the same
//!   data, because the tail of the log that died with the process may live on in a replica under the same epoch.
//! - Leases are granted only in `Held`, and not while a switchover is fencing.
//! - Only a member of `in_sync` is promoted, unless a person accepts the loss; a command that would do otherwise is refused.
//! - The master of a shard is a member of `in_sync`; `in_sync` is never empty.
//! - Nobody becomes a member before the master counts with it: `joining` comes first (docs/internals/design/durability.md).
//! - A node that is retired belongs to no shard, and is forgotten when its agent has removed it.
//! - Numbers of shards, nodes, proxies and events are never reused.
//! - Each slot of an instance belongs to one of its shards. `resharding/state.rs` describes how slots move.
//! - An `unsettled` shard has no master that is known here, and is left alone until it is settled.
//! - `revision` grows with each change, so that orders made from a newer state are known to be newer. Entries of the audit log are none.

mod apply;
mod command;
mod conversions;
mod difference;
mod edit;
mod table;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use api::{Autoscaling, Cause, Edition, Event, ProcessId, ReportNumber, Seed, Source, Spec, Trust};
use base::{
    Durability, Epoch, InSyncSet, Incarnation, KeyGroups, NodeId, ProxyId, ShardId, Slot, SlotSet,
};
pub use command::{AdministrationChange, Applied, Command, Proposal, Rejected};
use protocol::feeds::Feeds;
use protocol::parameters::{FEEDS, KEEP_TOGETHER, KEEP_TOGETHER_AUTO, KEEP_TOGETHER_FOUND};
use serde::{Deserialize, Serialize};
pub use table::Table;
#[cfg(debug_assertions)]
pub use table::rows_read;

use crate::access::model::AccessState;
use crate::alarms::model::AlarmState;
use crate::backups::model::Backups;
use crate::capabilities::model::CapabilityState;
use crate::config_recovery::model::Takeover;
use crate::drills::model::Drill;
use crate::edition::model::Conversion;
use crate::global::model::Global;
use crate::hosts::model::{Host, Invite, InviteUse, Machine};
use crate::import::model::SourceCopy;
use crate::instances::model::{Limits, Settings};
use crate::migration::model::Migration;
use crate::operations::model::Operations;
use crate::placement::model::Proxy;
use crate::resharding::model::{FormerShard, Leftover, Move, Scaling};
use crate::restore::model::Deleted;
use crate::upgrades::model::Upgrades;
use crate::users::model::{AuditState, PeopleState};

/// Events that are kept; older ones are dropped.
pub const EVENTS_COUNT_MAX: usize = 512;
/// Hosts that may join.
pub const HOSTS_COUNT_MAX: usize = 1024;
/// Deleted nodes that are remembered. Data of older nodes stays where it is.
pub(crate) const DELETED_NODES_COUNT_MAX: usize = 4096;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct State {
    pub revision: u64,
    #[serde(default)]
    pub timing: Timing,
    /// By name. A state of an earlier form has names only, under another key; its hosts join again with their reports.
    #[serde(default, rename = "joined")]
    pub hosts: BTreeMap<String, Host>,
    /// Names of hosts that were removed, the newest last: they come back only with a token.
    #[serde(default)]
    pub removed_hosts: VecDeque<String>,
    /// Hosts that take nodes again after a drain. They get nodes from fuller hosts until they have their share.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub undrained: BTreeSet<String>,
    /// Sentinel ports of the config servers.
    #[serde(default)]
    pub sentinels: BTreeMap<u64, SocketAddr>,
    /// Config servers that joined after the founding, by number, with the addresses that they named.
    #[serde(default)]
    pub servers: BTreeMap<u64, String>,
    /// The highest number that was given to one of them.
    #[serde(default)]
    pub servers_made: u64,
    /// Open invitations, by the public part of their tokens.
    #[serde(default)]
    pub invites: BTreeMap<String, Invite>,
    /// Who came with them, and how many may.
    #[serde(default)]
    pub invite_uses: BTreeMap<String, InviteUse>,
    /// The machines that speak for hosts, by the names of these. An agent of an older version names none.
    #[serde(default)]
    pub machines: BTreeMap<String, Machine>,
    #[serde(default)]
    pub trust: Trust,
    /// The CAs that clients of instances trust. The first CA signs, and a second CA is about to replace it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub client_authorities: Vec<trust::ClientAuthority>,
    pub instances: Table<String, Instance>,
    /// By instance: whose data it takes over.
    #[serde(default)]
    pub sources: BTreeMap<String, Source>,
    /// By instance: what it has of that data.
    #[serde(default)]
    pub copies: BTreeMap<String, SourceCopy>,
    /// Specifications that people have added or changed, by name; `None`: there is none although this version has made one.
    #[serde(default)]
    pub specs: BTreeMap<String, Option<Spec>>,
    /// By instance: what it may take.
    #[serde(default)]
    pub limits: Table<String, Limits>,
    pub shards: Table<ShardId, Shard>,
    pub nodes: Table<NodeId, Node>,
    #[serde(default)]
    pub proxies: Table<ProxyId, Proxy>,
    /// Instances that get another number of shards.
    #[serde(default)]
    pub scalings: BTreeMap<String, Scaling>,
    /// Slots that change their shard, by the number of the move.
    #[serde(default)]
    pub moves: BTreeMap<u64, Move>,
    /// What is left of moves, by the same number.
    #[serde(default)]
    pub leftovers: BTreeMap<u64, Leftover>,
    /// Instances of which it is not known whether they have proxies, and which shard has which slots: the state is an older copy, and they
    /// may have changed since.
    #[serde(default)]
    pub unsure: BTreeSet<String>,
    /// Revision at which that became so. Hosts with newer orders have heard of it.
    #[serde(default)]
    pub unsure_since: u64,
    /// Instances that get another edition, or had proxies once.
    #[serde(default)]
    pub conversions: BTreeMap<String, Conversion>,
    /// Zones whose masters were moved to their standby zones, until a failback.
    #[serde(default)]
    pub failed_zones: BTreeSet<String>,
    /// By instance: the global instance of which it is a region.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub globals: BTreeMap<String, Global>,
    /// By instance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub migrations: BTreeMap<String, Migration>,
    /// By instance: what is kept of it in a store.
    #[serde(default)]
    pub backups: Table<String, Backups>,
    /// What the first nodes of shards begin with, until one of them is master.
    #[serde(default)]
    pub seeds: BTreeMap<ShardId, Seed>,
    /// Shards whose seed replaces a lost shard, while the rest of their instance serves.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub seeded_alone: BTreeSet<ShardId>,
    /// Instances that are to take the place of others, with the names of these.
    #[serde(default)]
    pub replacing: BTreeMap<String, String>,
    /// Deleted instances that can come back, by the number of the event that tells of it.
    #[serde(default)]
    pub recycle_bin: BTreeMap<u64, Deleted>,
    /// The names of deleted instances, each with the store that it used last. The newest is last.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub last_stores: VecDeque<(String, String)>,
    /// By undeleted instance: the hosts that had its proxies, and have not got them back yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub former_proxy_hosts: BTreeMap<String, Vec<String>>,
    /// Nodes whose data is given up, with their hosts. A host that was silent then, or whose disk goes back, may still have that data.
    #[serde(default)]
    pub deleted_nodes: BTreeMap<NodeId, String>,
    /// The deleted nodes that a shard has retired, each with that shard.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retired_from: BTreeMap<NodeId, ShardId>,
    /// The failure that a person provokes at present.
    #[serde(default)]
    pub drill: Option<Drill>,
    /// The number of the newest drill that cuts the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_drill: Option<u64>,
    /// Config servers of groups that were lost, should one of them come back: `ip:port`.
    #[serde(default)]
    pub former_servers: BTreeSet<String>,
    /// The first and the last number of nodes that were perhaps made after a backup, which is now the state. Where they are found
    /// they are left alone.
    #[serde(default)]
    pub unknown_nodes: Option<(NodeId, NodeId)>,
    /// Set if these config servers were founded by a takeover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover: Option<Takeover>,
    /// Who may operate the cluster.
    #[serde(default)]
    pub people: PeopleState,
    #[serde(default)]
    pub alarms: AlarmState,
    /// Who may connect to instances.
    #[serde(default)]
    pub access: AccessState,
    #[serde(default)]
    pub audit: AuditState,
    #[serde(default, skip_serializing_if = "Operations::is_empty")]
    pub operations: Operations,
    #[serde(default)]
    pub capabilities: CapabilityState,
    #[serde(default, skip_serializing_if = "Upgrades::is_empty")]
    pub upgrades: Upgrades,
    /// Newest last.
    pub events: VecDeque<Event>,
    /// Numbers handed out so far.
    pub shards_made: u32,
    pub nodes_made: u32,
    #[serde(default)]
    pub proxies_made: u32,
    #[serde(default)]
    pub moves_made: u64,
    pub events_made: u64,
}

/// The times that decisions rest on, ms. One set for the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Timing {
    /// Length of a lease.
    pub lease_ms: u64,
    /// Lag up to which a replica counts as in sync.
    pub lag_ms_max: u64,
    /// How long a replica may miss that before it leaves the in-sync set.
    pub drop_ms: u64,
    /// A node that leaves its agent without an answer for so long is to be replaced. Longer than a lease: by then a
    /// master that cannot be asked has no right to write any more, so waiting longer would spare nobody.
    pub hung_ms: u64,
    /// A host without a report for so long is to be replaced as a place for masters, where nobody can say more about it.
    pub host_silent_ms: u64,
    /// The same where the replicas hear nothing of the master either.
    #[serde(default = "two_seconds")]
    pub host_lost_ms: u64,
    /// The same while its replicas still hear their master: only the way to the config servers is cut, and clients are served.
    #[serde(default = "half_a_minute")]
    pub host_vouched_ms: u64,
    /// After a restart of all nodes: how long to wait for in-sync nodes that have not answered yet, since one of
    /// them may hold a longer history.
    pub gather_ms: u64,
    /// How long writes may be held by a switchover; shorter than a lease.
    pub fence_ms: u64,
    /// Replicas on a host that is silent for so long are made anew elsewhere.
    #[serde(default = "five_minutes")]
    pub replace_ms: u64,
}

fn two_seconds() -> u64 {
    2_000
}

fn half_a_minute() -> u64 {
    30_000
}

fn five_minutes() -> u64 {
    300_000
}

/// A config server replays its log on top of these: once there has been a release, they change by commands only.
impl Default for Timing {
    fn default() -> Timing {
        Timing {
            lease_ms: 2000,
            lag_ms_max: 5000,
            drop_ms: 1000,
            hung_ms: 3500,
            host_silent_ms: 5000,
            host_lost_ms: two_seconds(),
            host_vouched_ms: half_a_minute(),
            gather_ms: 5000,
            fence_ms: 2000,
            replace_ms: five_minutes(),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Instance {
    pub name: String,
    pub edition: Edition,
    /// `ip:port`, `host:port`, `vip:ip:port` or `routed:ip:port`: see [`State::endpoint_on`].
    pub endpoint: String,
    pub params: BTreeMap<String, String>,
    #[serde(default)]
    pub settings: Settings,
    /// What an acknowledged write has survived.
    #[serde(default)]
    pub durability: Durability,
    /// Masters should be in this zone; empty: wherever.
    #[serde(default)]
    pub prefer_zone: String,
    /// The zone that has a full copy, for the loss of `prefer_zone`. Empty: the nodes may be in any zone.
    #[serde(default)]
    pub standby_zone: String,
    pub shards: Vec<ShardId>,
    /// Of the cluster edition: how many proxies it should have.
    #[serde(default)]
    pub proxies: u16,
    /// Nodes of a shard may share a host where there are fewer hosts than nodes. Remembered since there is the cluster edition.
    #[serde(default)]
    pub share_hosts: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<Autoscaling>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub former_shards: BTreeMap<ShardId, FormerShard>,
    /// Its nodes are being removed; it is forgotten when the last of them is gone.
    pub deleting: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shard {
    pub id: ShardId,
    pub instance: String,
    /// The slots that it has. One that is the only shard of its instance has all of them.
    #[serde(default = "SlotSet::all")]
    pub slots: SlotSet,
    pub epoch: Epoch,
    pub mastership: Mastership,
    /// Nodes that hold (but for the lag that is allowed) what was acknowledged: only they may become master.
    pub in_sync: BTreeSet<NodeId>,
    /// Nodes that the master is to count with before they become members, each with the version that named it.
    #[serde(default)]
    pub joining: BTreeMap<NodeId, u64>,
    /// Grows with each change of `in_sync`, `joining`, the mastership or the durability.
    #[serde(default)]
    pub set_version: u64,
    pub switchover: Option<Switchover>,
    pub nodes: Vec<NodeId>,
    /// How many nodes it should have; 0: as many as there are. See [`Shard::nodes_wanted`].
    #[serde(default)]
    pub wanted: u8,
    pub hash_seed: u64,
    /// Why the shard has no master, in words.
    pub problem: Option<String>,
    /// The state comes from a backup, and who leads the shard is still to be found out.
    #[serde(default)]
    pub unsettled: bool,
    /// Epochs that may have been used after that backup: the next master leaves them out.
    #[serde(default)]
    pub epochs_skipped: u64,
    /// Orders to compare the replicas with their master, so far: the number of the newest.
    #[serde(default)]
    pub verify_order: u64,
    /// The newest of them is not carried out yet.
    #[serde(default)]
    pub is_verifying: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Mastership {
    /// Nobody is master, and nobody who was can write.
    Vacant,
    /// This process is master and may be granted leases.
    Held { node: NodeId, process: ProcessId },
    /// This process was master of the current epoch and gets no lease any more, but may not know it yet.
    Ending { node: NodeId, process: ProcessId, cause: Cause },
}

impl Mastership {
    /// The process that may still take writes.
    pub fn holder(&self) -> Option<(NodeId, ProcessId)> {
        match *self {
            Mastership::Vacant => None,
            Mastership::Held { node, process } | Mastership::Ending { node, process, .. } => {
                Some((node, process))
            }
        }
    }
}

impl Shard {
    /// The target of a switchover that holds the writes of clients.
    pub fn awaited_successor(&self) -> Option<NodeId> {
        self.switchover.filter(|it| it.phase != SwitchoverPhase::CatchUp).map(|it| it.target)
    }

    /// A shard without nodes.
    pub fn new(id: ShardId, instance: &str, slots: SlotSet, hash_seed: u64) -> Shard {
        Shard {
            id,
            instance: instance.to_owned(),
            slots,
            epoch: Epoch(0),
            mastership: Mastership::Vacant,
            in_sync: BTreeSet::new(),
            joining: BTreeMap::new(),
            set_version: 1,
            switchover: None,
            nodes: Vec::new(),
            wanted: 0,
            hash_seed,
            problem: None,
            unsettled: false,
            epochs_skipped: 0,
            verify_order: 0,
            is_verifying: false,
        }
    }

    /// Whom the master counts with.
    pub fn set(&self, durability: Durability) -> InSyncSet {
        InSyncSet {
            version: self.set_version,
            durability,
            members: self.in_sync.iter().copied().collect(),
            joining: self.joining.keys().copied().collect(),
        }
    }

    /// How many nodes it should have. There may be one more while another takes its place.
    pub fn nodes_wanted(&self) -> usize {
        match self.wanted {
            0 => self.nodes.len(),
            wanted => wanted.into(),
        }
    }

    /// The node that is master in good standing.
    pub fn master(&self) -> Option<NodeId> {
        match self.mastership {
            Mastership::Held { node, .. } => Some(node),
            Mastership::Vacant | Mastership::Ending { .. } => None,
        }
    }
}

/// A planned change of the master that is under way. The phase only ever goes forward.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Switchover {
    /// Unique; the id of the event of its start.
    pub id: u64,
    pub target: NodeId,
    pub phase: SwitchoverPhase,
    /// How long the target may take to catch up.
    pub timeout_ms: u64,
    #[serde(default = "Cause::requested")]
    pub cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SwitchoverPhase {
    /// The target's lag is not small enough yet; the master serves as ever.
    CatchUp,
    /// The master holds writes by the orders of this revision and gets no lease; the target drains.
    Fence { revision: u64 },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Node {
    pub id: NodeId,
    pub shard: ShardId,
    pub host: String,
    pub incarnation: Incarnation,
    /// Among equals the smaller is preferred; 0 = never master.
    pub priority: u32,
    /// Where other nodes reach it, as its agent said last.
    pub address: Option<String>,
    /// Port at which clients reach the node itself, whatever its role. `None`: as master it has the endpoint of its instance.
    #[serde(default)]
    pub client: Option<u16>,
    /// Where clients may read from it while it is a replica, as it said last.
    #[serde(default)]
    pub readable: Option<String>,
    /// It was seen with data: an empty directory would be a loss, not a start.
    pub had_data: bool,
    /// Ops that it reported as discarded, in total.
    pub discarded_ops: u64,
    /// The newest report of its host when it was last promoted. An older one that turns up late, at whichever
    /// config server, is about processes of the past and proves no death.
    #[serde(default)]
    pub promoted_on: ReportNumber,
    /// The newest comparison found its data to be another than its master's.
    #[serde(default)]
    pub mismatch: Option<Mismatch>,
    /// The newest full synchronization of which there is an event.
    #[serde(default)]
    pub full_sync: Option<NotedSync>,
    /// Belongs to its shard no more: its agent is to remove it.
    #[serde(default)]
    pub retired: bool,
    /// The node of the same shard that is retired when this node is in sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<NodeId>,
}

/// A process counts its full synchronizations from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NotedSync {
    pub process: ProcessId,
    pub number: u64,
}

/// How a replica's data differs from its master's.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mismatch {
    /// The data behind this op was compared.
    pub op: u64,
    /// Slots that differ, and the first of them.
    pub differing: usize,
    pub slots: Vec<u16>,
    /// Libraries of functions differ.
    pub libraries: bool,
}

impl std::fmt::Display for Mismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let named: Vec<String> = self.slots.iter().map(u16::to_string).collect();
        let more = if self.differing > named.len() { ", ..." } else { "" };
        match (self.differing, self.libraries) {
            (0, _) => f.write_str("the libraries of functions differ")?,
            (count, libraries) => {
                write!(f, "{count} of {} slots differ ({}{more})", Slot::COUNT, named.join(", "))?;
                f.write_str(if libraries { ", and libraries of functions" } else { "" })?;
            }
        }
        write!(f, " as of op {}", self.op)
    }
}

impl table::OnHost for Node {
    fn host(&self) -> &String {
        &self.host
    }
}

impl table::OnHost for Proxy {
    fn host(&self) -> &String {
        &self.host
    }
}

impl table::OfInstance for Proxy {
    fn instance(&self) -> &String {
        &self.instance
    }
}

impl State {
    /// The nodes of a host, in order.
    pub fn nodes_of<'a>(&'a self, host: &'a str) -> impl Iterator<Item = &'a Node> {
        self.nodes.on(host)
    }

    /// The shards that have a node on the host.
    pub fn shards_on(&self, host: &str) -> BTreeSet<ShardId> {
        self.nodes.on(host).map(|node| node.shard).collect()
    }

    /// The nodes of an instance, without retired nodes.
    pub fn nodes_in<'a>(&'a self, instance: &'a Instance) -> impl Iterator<Item = &'a Node> {
        let shards = instance.shards.iter().filter_map(|id| self.shards.get(id));
        shards.flat_map(|shard| &shard.nodes).filter_map(|id| self.nodes.get(id))
    }

    /// Whether one of the shards belongs to an instance whose slots move.
    pub(crate) fn is_any_scaled(&self, shards: &BTreeSet<ShardId>) -> bool {
        let mut shards = shards.iter().filter_map(|id| self.shards.get(id));
        shards.any(|shard| self.scalings.contains_key(&shard.instance))
    }

    /// The proxies of an instance, in order.
    pub fn proxies_of<'a>(&'a self, instance: &'a str) -> impl Iterator<Item = &'a Proxy> {
        self.proxies.of(instance)
    }

    /// The proxies on a host, in order.
    pub fn proxies_on<'a>(&'a self, host: &'a str) -> impl Iterator<Item = &'a Proxy> {
        self.proxies.on(host)
    }

    /// Whether the host is to be emptied.
    pub fn is_draining(&self, host: &str) -> bool {
        self.hosts.get(host).is_some_and(|host| host.draining)
    }

    /// Where the node stands; empty: not known.
    pub fn zone_of(&self, node: &Node) -> &str {
        self.hosts.get(&node.host).map_or("", |host| &host.place.zone)
    }

    /// Where the master of the shard should be; empty: wherever.
    pub fn preferred_zone(&self, shard: &Shard) -> &str {
        self.instances.get(&shard.instance).map_or("", |it| it.master_zone(&self.failed_zones))
    }

    pub fn shard_of(&self, node: NodeId) -> Option<&Shard> {
        self.nodes.get(&node).and_then(|node| self.shards.get(&node.shard))
    }

    /// The instance that the shard belongs to.
    pub fn instance_of(&self, shard: ShardId) -> Option<&Instance> {
        self.shards.get(&shard).and_then(|shard| self.instances.get(&shard.instance))
    }

    pub fn durability_of(&self, shard: &Shard) -> Durability {
        self.instances.get(&shard.instance).map(|instance| instance.durability).unwrap_or_default()
    }

    /// An event that is still kept.
    pub fn event(&self, id: u64) -> Option<&Event> {
        self.events.iter().find(|event| event.id == id)
    }
}

impl Instance {
    /// The groups that should be in force: those of `keep-together`, and the automatic groups that fit beside them.
    pub fn key_groups(&self) -> KeyGroups {
        let mut groups = self.groups_in(KEEP_TOGETHER);
        for group in self.groups_in(KEEP_TOGETHER_FOUND).iter().filter(|_| self.has_auto_groups()) {
            groups.add(group);
        }
        groups
    }

    pub fn feeds(&self) -> Feeds {
        self.params.get(FEEDS).and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    pub(crate) fn groups_in(&self, parameter: &str) -> KeyGroups {
        self.params.get(parameter).and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    pub(crate) fn has_auto_groups(&self) -> bool {
        self.params.get(KEEP_TOGETHER_AUTO).is_some_and(|it| it.eq_ignore_ascii_case("yes"))
    }
}
