//! `GET /v1/status`, `/v1/cluster`: the state of everything on one page.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use base::{ClusterId, Durability, Epoch, NodeId, ProxyId, ShardId, SlotSet};
use protocol::Capabilities;
use protocol::message::{ScrubState, SourceState, SyncState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::alarm::Alarm;
use super::backup::{RecoveryStatus, Restoring};
use super::instance::Edition;
use super::join::Place;
use super::proxy::{ProxyStatus, ProxyWord};
use super::scaling::ScalingStatus;
use super::vip::VipStatus;

/// `GET /v1/status`, and what `pollux status --json` prints.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    pub instances: Vec<InstanceStatus>,
    #[serde(default)]
    pub hosts: Vec<HostStatus>,
    /// Where clients that speak the protocol of Redis Sentinel ask for masters: the port of each config server.
    #[serde(default)]
    pub sentinels: Vec<String>,
    /// What a person should look at although clients are served, in words: silent hosts, wrong clocks, certificates, config servers.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The alarms that are raised, the worst first, as in `GET /v1/alarms`.
    #[serde(default)]
    pub alarms: Vec<Alarm>,
    /// Revision of the desired state that this page shows.
    #[serde(default)]
    pub revision: u64,
    #[serde(default)]
    pub capabilities: CapabilityStatus,
    /// An open upgrade, or an installed program that waits for an upgrade, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<String>,
}

/// The features that the cluster can use, and the processes that block the other features.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CapabilityStatus {
    /// The capabilities that all processes have.
    pub common: Capabilities,
    /// The capabilities newer than 0.2.0 that committed changes use. A config server without them cannot read the Raft log.
    pub used: Capabilities,
    pub missing: Vec<MissingCapabilities>,
}

/// A process that lacks capabilities, so that the cluster cannot use them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MissingCapabilities {
    /// For example `config server 2`, `agent of host b` or `node-3 on host b`.
    pub process: String,
    pub lacks: Capabilities,
    /// `false`: the process has not reported to this leader, so its version is not known.
    pub has_reported: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InstanceStatus {
    pub name: String,
    pub edition: Edition,
    /// Where clients find the master; in the cluster edition: a proxy.
    pub endpoint: String,
    /// Where they would find it if another node were master, or the other proxies; `endpoint` is one of them.
    #[serde(default)]
    pub endpoints: Vec<String>,
    /// All addresses that lead to the instance, wherever its master is. Each address lasts as long as its host.
    /// Empty: the endpoint is the same on all hosts, or hosts pass no connections on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<SocketAddr>,
    /// The port for clients with TLS, at the address of the endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_port: Option<u16>,
    /// Clients without TLS are refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_required: bool,
    /// The certificate is signed by the CA of `GET /v1/trust/clients`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_by_cluster: bool,
    /// Names and values that users have given to the instance. They have no effect.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// What an acknowledged write has survived. It is so when all shards are `durable`.
    #[serde(default)]
    pub durability: Durability,
    /// The instance keeps its data in memory alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_disk: bool,
    /// Its masters should be in this zone; empty: wherever.
    #[serde(default)]
    pub prefer_zone: String,
    /// The zone that has a full copy, for the loss of `prefer_zone`. Empty: the nodes may be in any zone.
    #[serde(default)]
    pub standby_zone: String,
    pub shards: Vec<ShardStatus>,
    /// Of the cluster edition.
    #[serde(default)]
    pub proxies: Vec<ProxyStatus>,
    #[serde(default)]
    pub deleting: bool,
    /// What a person should look at although clients are served, in words: missing copies, silent hosts, wrong clocks, disk trouble.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Whose data it takes over; it refuses writes meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<SourceState>,
    /// It gets another number of shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaling: Option<ScalingStatus>,
    /// Keys are being moved after a change of `keep-together`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regrouping: Option<Box<Regrouping>>,
    /// Only in the answer to a change: what it does to the data, such as evicting keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<String>,
    /// Only in the answer to a change that begins another edition: the ID of its operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
    /// It gets another edition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub becomes: Option<Edition>,
    /// How far back it can be restored. `None`: nothing of it is kept, or no host has said so yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// It gets its data from a store, and serves nobody yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring: Option<Restoring>,
    /// The address of the endpoint, if it moves between hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip: Option<VipStatus>,
    /// The global instance of which this instance is a region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global: Option<Box<crate::GlobalStatus>>,
    /// Without the names of keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<Box<crate::MigrationStatus>>,
    /// `None`: autoscaling is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<Box<crate::AutoscalingStatus>>,
}

/// How far a change of `keep-together` is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Regrouping {
    pub done_percent: usize,
    /// Why the change does not go on at the moment. Clients are served all the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl InstanceStatus {
    /// The address of the master, or the addresses of the proxies that serve.
    pub fn serving_addresses(&self) -> BTreeSet<SocketAddr> {
        if self.edition == Edition::Cluster {
            let serving = self.proxies.iter().filter(|proxy| proxy.state == ProxyWord::Serving);
            return serving.filter_map(|proxy| proxy.address.parse().ok()).collect();
        }
        let has_master = self.shards.iter().all(|shard| shard.master.is_some());
        self.endpoint.parse().ok().filter(|_| has_master).into_iter().collect()
    }

    /// The port of the endpoint.
    pub fn port(&self) -> Option<u16> {
        self.endpoint.rsplit(':').next()?.parse().ok()
    }

    /// Whether clients are served at the endpoint.
    pub fn is_served(&self) -> bool {
        let is_cluster = self.edition == Edition::Cluster;
        let has_master = |shard: &ShardStatus| {
            if shard.slots.is_empty() {
                // No client needs this shard: it is being added or removed.
                return true;
            }
            let mut nodes = shard.nodes.iter().filter(|node| Some(node.id) == shard.master);
            // The process of the master holds the endpoint, unless proxies do.
            nodes.any(|node| node.endpoint_bound || (is_cluster && node.state == StateWord::InSync))
        };
        let mut proxies = self.proxies.iter();
        self.shards.iter().all(has_master)
            && (!is_cluster || self.vip.as_ref().is_none_or(|vip| !vip.hosts.is_empty()))
            && (!is_cluster || proxies.any(|proxy| proxy.state == ProxyWord::Serving))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShardStatus {
    pub id: ShardId,
    pub epoch: Epoch,
    /// The slots that it has, all of them where it is the only shard.
    #[serde(default = "SlotSet::all")]
    pub slots: SlotSet,
    /// `None`: the shard has no master.
    pub master: Option<NodeId>,
    pub nodes: Vec<NodeStatus>,
    /// The master already follows the durability that is wanted, with the present set of nodes.
    #[serde(default)]
    pub durable: bool,
    /// A failover may lose what was acknowledged in the last so many ms; 0: nothing.
    #[serde(default)]
    pub loss_ms_max: u64,
    /// What it would lose now: ops that no other member of the set has. If the master is alone in the set: ops that no replica has.
    #[serde(default)]
    pub at_risk_ops: u64,
    /// Age of the oldest of them.
    #[serde(default)]
    pub at_risk_ms: u64,
    /// How the nodes stand on their hosts, if that is not as it should be.
    #[serde(default)]
    pub placement: Option<String>,
    /// The master is being moved: how far that is.
    #[serde(default)]
    pub switchover: Option<String>,
    /// Why no client is served, and what to do. `None`: clients are served, or will be in a moment.
    #[serde(default)]
    pub problem: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    pub id: NodeId,
    /// `master` or `replica`: what it should be.
    pub role: String,
    pub pid: Option<u32>,
    pub address: Option<String>,
    /// Of a replica: where clients may read from it. In the cluster edition: where clients reach the node without a proxy.
    #[serde(default)]
    pub readable: Option<String>,
    /// Number of the newest op that it has.
    pub opid: u64,
    /// Ops of the master that it lacks.
    pub lag_ops: u64,
    /// Age of the oldest of them.
    pub lag_ms: u64,
    /// It may become master.
    pub in_sync: bool,
    pub state: StateWord,
    #[serde(default)]
    pub host: String,
    /// Among equals the smaller becomes master; 0: never.
    #[serde(default)]
    pub priority: u32,
    /// Newest epoch that the node knows of.
    #[serde(default)]
    pub epoch: Epoch,
    /// Progress of loading or syncing.
    #[serde(default)]
    pub phase_percent: u8,
    /// How long loading takes, if it goes on like this.
    #[serde(default)]
    pub phase_seconds_left: Option<u64>,
    /// The work that its search indexes have yet to do, if queries would notice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index_debt: Option<crate::IndexDebt>,
    /// Progress of the checkpoint that it makes, if it makes one.
    #[serde(default)]
    pub checkpoint_percent: Option<u8>,
    /// Of a replica: how far it is on its way to the master's data, and why it takes all of it.
    #[serde(default)]
    pub sync: Option<SyncState>,
    /// Reasons of the full synchronizations that the process took part in, and how often. The reasons: `docs/internals/design/synchronization.md`.
    #[serde(default)]
    pub full_syncs: BTreeMap<String, u64>,
    /// Ops that it has set aside, because the next master did not have them. The count stays when their files are removed.
    #[serde(default)]
    pub discarded_ops: u64,
    /// Those of the last time.
    #[serde(default)]
    pub last_discarded_ops: u64,
    /// Clients reach the node at the endpoint of the instance.
    #[serde(default)]
    pub endpoint_bound: bool,
    /// What has kept it from doing as it should for some seconds, in words.
    #[serde(default)]
    pub error: Option<String>,
    /// What a person should look at although the node goes on, in words.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What the node said of comparisons with its master.
    #[serde(default)]
    pub scrub: ScrubState,
    /// The last comparison found that the replica does not hold what its master holds: how they differ, in words. Kept when the node is started
    /// anew.
    #[serde(default)]
    pub mismatch: Option<String>,
}

/// One word for a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum StateWord {
    /// The process is being started or has not answered yet.
    Starting,
    /// Reads its data from disk.
    Loading,
    /// Fetches all data from the master.
    Syncing,
    /// Serves, and holds everything that it should.
    InSync,
    /// Follows, but too far behind to become master.
    Lagging,
    /// No process, or no sign of it.
    Down,
    /// Holds writes during a switchover.
    Fenced,
}

impl std::fmt::Display for StateWord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            StateWord::Starting => "starting",
            StateWord::Loading => "loading",
            StateWord::Syncing => "full sync",
            StateWord::InSync => "in-sync",
            StateWord::Lagging => "lagging",
            StateWord::Down => "down",
            StateWord::Fenced => "fenced",
        })
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HostStatus {
    pub name: String,
    #[serde(flatten)]
    pub place: Place,
    /// Since the last report; `None` = not heard of by this leader.
    pub silent_ms: Option<u64>,
    pub agent_pid: Option<u32>,
    /// Version of its agent; empty: not known.
    #[serde(default)]
    pub version: String,
    #[serde(default)]
    pub state: HostWord,
    /// Its nodes, and those of them that are masters.
    #[serde(default)]
    pub nodes: Vec<NodeId>,
    #[serde(default)]
    pub masters: Vec<NodeId>,
    /// Nodes that it is still to remove.
    #[serde(default)]
    pub retired: Vec<NodeId>,
    #[serde(default)]
    pub proxies: Vec<ProxyId>,
    /// The memory that is for nodes and proxies. `None`: the agent has not reported the memory yet.
    #[serde(default)]
    pub usable_bytes: Option<u64>,
    /// The memory that the nodes and proxies need when they are full. A node without `maxmemory` counts with its present data.
    #[serde(default)]
    pub promised_bytes: u64,
    #[serde(default)]
    pub disk_free_bytes: Option<u64>,
    /// The nodes that are fetching all their data.
    #[serde(default)]
    pub copies: usize,
    /// Deleted instances that can come back, and have data there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<String>,
    /// Whether control groups keep its instances apart: `on`, or what is missing. `None`: not known.
    #[serde(default)]
    pub isolation: Option<String>,
    /// Only in the answer to draining or removing the host: which backups leave the cluster with it, and how to keep them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups_warning: Option<String>,
    /// The operation that tracks the drain. Set in the response to a drain request, unless a config server runs 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}

/// One word for a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HostWord {
    #[default]
    Alive,
    /// Its agent does not report.
    Silent,
    /// Its nodes are moving elsewhere.
    Draining,
    /// It has no nodes or proxies, and gets none.
    Drained,
}

impl std::fmt::Display for HostWord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            HostWord::Alive => "alive",
            HostWord::Silent => "silent",
            HostWord::Draining => "draining",
            HostWord::Drained => "drained",
        })
    }
}

/// `GET /v1/cluster`: the config servers, and who of them leads. Each of them answers with 200, whatever the instances do: a probe that only asks
/// whether the process lives should look here.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    pub cluster: ClusterId,
    /// The server that answers.
    pub server: u64,
    pub leader: Option<u64>,
    pub term: u64,
    pub members: Vec<MemberStatus>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    pub id: u64,
    pub address: String,
    pub leader: bool,
    /// It counts for majorities. Without a vote it only follows, until another joins and makes their number odd.
    #[serde(default = "yes")]
    pub voter: bool,
    /// Since it last answered the server that tells this; `None`: that one does not know.
    #[serde(default)]
    pub silent_ms: Option<u64>,
    /// Changes that it lacks and that another config server has had for a second; `None`: not known.
    #[serde(default)]
    pub lag_entries: Option<u64>,
}

fn yes() -> bool {
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_served_when_a_proxy_and_every_master_are() {
        let check = |master: &str, proxy: &str, expect: bool| {
            let instance: Result<InstanceStatus, _> = serde_json::from_value(serde_json::json!({
                "name": "default", "edition": "cluster", "endpoint": "127.0.0.1:6379",
                "shards": [{
                    "id": "shard-1", "epoch": 3, "master": "node-1",
                    "nodes": [{
                        "id": "node-1", "role": "master", "pid": 9, "address": null, "opid": 12,
                        "lag_ops": 0, "lag_ms": 0, "in_sync": true, "state": master
                    }]
                }],
                "proxies": [{
                    "id": "proxy-1", "host": "a", "pid": 10, "address": "127.0.0.1:6379",
                    "clients": 0, "state": proxy
                }]
            }));
            assert_eq!(instance.unwrap().is_served(), expect, "{master} {proxy}");
        };
        check("in-sync", "serving", true);
        check("loading", "serving", false);
        check("in-sync", "starting", false);
    }
}
