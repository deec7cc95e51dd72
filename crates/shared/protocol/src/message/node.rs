//! What a data node says about itself: the answer to `POLLUX STATE`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base::text::size;
use base::{ClusterId, Epoch, Incarnation, NodeId, Position, ShardId, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ChangeRequest, MoveState, SourceState};
use crate::Capabilities;
use crate::feeds::{FeedGroup, FeedLog};
use crate::global::NodeProgress;

/// One look at a node, taken by its executor between two turns, so that all numbers belong together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeState {
    pub cluster: ClusterId,
    pub shard: ShardId,
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// The newest epoch in which this process was given a role; 0 before the first order.
    #[serde(default)]
    pub epoch: Epoch,
    #[serde(default)]
    pub role: NodeRole,
    #[serde(default)]
    pub phase: NodePhase,
    /// Progress of loading or syncing, 0..=100.
    #[serde(default)]
    pub phase_percent: u8,
    /// How long loading takes, if it goes on like this.
    #[serde(default)]
    pub phase_seconds_left: Option<u64>,
    /// Progress of the checkpoint that is being made, 0..=100; `None` when none is.
    #[serde(default)]
    pub checkpoint_percent: Option<u8>,
    /// Newest OpID applied (while waiting: the end of the log on disk); 0 = nothing yet.
    #[serde(default)]
    pub opid: u64,
    /// Epoch under which the op `opid` was written.
    #[serde(default)]
    pub opid_epoch: Epoch,
    /// The newest epoch in which this process, as a replica, had everything of which the master had told it; 0 before.
    #[serde(default)]
    pub followed: Epoch,
    /// Newest OpID handed to the operating system.
    #[serde(default)]
    pub written: u64,
    /// Newest OpID on stable storage.
    #[serde(default)]
    pub durable: u64,
    /// Writes are held; `opid` does not move while this is so.
    #[serde(default)]
    pub fenced: bool,
    /// What is left of the lease by the node's own clock; `None` without one.
    #[serde(default)]
    pub lease_ms_left: Option<i64>,
    /// The instance's endpoint is bound by this process.
    #[serde(default)]
    pub endpoint_bound: bool,
    /// Where.
    #[serde(default)]
    pub endpoint: Option<SocketAddr>,
    /// Of a replica: where clients may read from it, `ip:port`.
    #[serde(default)]
    pub readable: Option<String>,
    /// Names the instant of this answer; a lease that quotes it counts from that instant. 0 = none.
    #[serde(default)]
    pub nonce: u64,
    /// Of a master: the newest version of the in-sync set that it counts with, and the newest whose nodes all hold what it
    /// has acknowledged.
    #[serde(default)]
    pub set_version: u64,
    #[serde(default)]
    pub set_held: u64,
    /// Of a replica: for so long, ms, it may not become master, because it has promised that to the one it follows.
    #[serde(default)]
    pub promised_ms: u64,
    /// Turns since the process started: it stands still when the executor does.
    #[serde(default)]
    pub turns: u64,
    /// Ops that this directory had to set aside when it joined a newer history, since it was created.
    #[serde(default)]
    pub discarded_ops: u64,
    /// Ops set aside at the latest of these occasions.
    #[serde(default)]
    pub last_discarded_ops: u64,
    /// Of a replica: its link to the master.
    #[serde(default)]
    pub link: Option<LinkState>,
    /// Of a master: its replicas as it sees them.
    #[serde(default)]
    pub replicas: Vec<ReplicaState>,
    /// Of a replica: how far it is on its way to the master's data.
    #[serde(default)]
    pub sync: Option<SyncState>,
    /// Reasons of full synchronizations in the life of the process, as master or as replica, and how often.
    #[serde(default)]
    pub full_syncs: BTreeMap<String, u64>,
    /// The newest one that this node needed.
    #[serde(default)]
    pub full_sync: Option<FullSync>,
    /// What became of those that were cut off: `resumed`, `image-gone`, `image-differs`, `stalled-<stage>`.
    #[serde(default)]
    pub sync_restarts: BTreeMap<String, u64>,
    /// Whether this node's data is its master's, as far as it was compared.
    #[serde(default)]
    pub scrub: ScrubState,
    /// The clock of its host is off what the node goes by, that is the time of the shard, by so much; 0: by less than two
    /// seconds. The node does not follow such steps at once.
    #[serde(default)]
    pub clock_ahead_ms: i64,
    /// For so long a script has run, and others hear BUSY; 0: they do not.
    #[serde(default)]
    pub script_ms: u64,
    /// For so long nothing that was executed has been written, although something waits to be; 0: the disk moves.
    #[serde(default)]
    pub write_stalled_ms: u64,
    /// The same of what was written and is to be synced.
    #[serde(default)]
    pub sync_stalled_ms: u64,
    /// Whether the disk of its log takes what it should.
    #[serde(default)]
    pub disk: DiskState,
    /// The credentials that the node uses for links inside of the cluster (`trust::Credentials::seal`).
    #[serde(default)]
    pub credentials: Option<String>,
    /// Whose data the instance takes over, as the node was told last.
    #[serde(default)]
    pub source: Option<SourceState>,
    /// Version of the routes that it goes by; 0: none.
    #[serde(default)]
    pub routes: u64,
    /// Version of the access rules that it goes by; 0: none were ever set. `None`: it is of an older version, and knows none.
    #[serde(default)]
    pub access: Option<u64>,
    /// Of a master: how far it is with each move of slots that it was told of.
    #[serde(default)]
    pub moves: Vec<MoveState>,
    /// Its part in a global instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global: Option<Box<NodeProgress>>,
    /// The version of the order for a global instance that this process was given last; `Some(0)` for "not global".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_order: Option<u64>,
    /// Of a master: the consumer groups of the feeds whose keys are in its shard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub feed_groups: Vec<FeedGroup>,
    /// Of a master of an instance with feeds, or of a former shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feed_log: Option<Box<FeedLog>>,
    /// Commands that took many keys at once: the newest of the last hour.
    #[serde(default)]
    pub removals: Vec<Removal>,
    /// The recent runs of removals, also those that are too small for `removals`. Other shards may have the rest of a run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removal_runs: Vec<RemovalRun>,
    /// Memory that its process has, which only its agent can tell; 0: not known.
    #[serde(default)]
    pub memory_bytes: u64,
    /// `None`: its data is not loaded, or it is older than 0.3.0.
    #[serde(default)]
    pub usage: Option<Usage>,
    /// `None`: the search indexes have read all keys, or the node is older than 0.6.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index_debt: Option<IndexDebt>,
    /// `None`: no client has bypassed the proxies lately, or the node is older than 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direct_clients: Option<DirectClients>,
    /// Of the first shard's master: for how long the masters have failed to draw a cut.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_overdue_seconds: Option<u64>,
    /// It takes `POLLUX SETTINGS`.
    #[serde(default)]
    pub takes_settings: bool,
    /// The features that the program understands. Version 0.2.0 reports none.
    #[serde(default)]
    pub capabilities: Capabilities,
    /// A change of the instance's settings that one of its clients waits for.
    #[serde(default)]
    pub wish: Option<ChangeRequest>,
    /// What keeps the node from doing as ordered, in words for a person.
    #[serde(default)]
    pub error: Option<String>,
}

/// The work that the search indexes of a node have yet to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IndexDebt {
    /// The keys that the indexes have not read.
    pub keys: u64,
    /// About the memory that new documents will take in the indexes.
    pub bytes: u64,
    /// About the time for reading the keys. A query waits that long.
    pub ms: u64,
    /// The vectors that are in no graph yet. Each KNN query compares all these vectors.
    pub vectors: u64,
}

impl IndexDebt {
    /// Steady writes alone leave a smaller debt.
    const SMALL: IndexDebt = IndexDebt { keys: 0, bytes: 0, ms: 300, vectors: 2000 };

    /// Whether queries would notice if a node with this debt took over from a node with the debt `other`.
    pub fn exceeds(&self, other: &IndexDebt) -> bool {
        self.ms > Self::SMALL.ms.saturating_add(other.ms)
            || self.vectors > Self::SMALL.vectors.saturating_add(other.vectors.saturating_mul(2))
    }

    pub fn is_noticeable(&self) -> bool {
        self.exceeds(&IndexDebt::default())
    }
}

impl std::fmt::Display for IndexDebt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.ms > Self::SMALL.ms {
            true => write!(f, "{} keys, about {} s", self.keys, self.ms.div_ceil(1000)),
            false => write!(f, "{} vectors", self.vectors),
        }
    }
}

/// What cluster-aware clients have met at a node in the last ten minutes.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum DirectClients {
    /// A client has used keys, or has read the slot map.
    Served,
    /// A client was redirected only because of a key group.
    Redirected,
}

impl NodeState {
    /// A node that has just started: it knows who it is, holds nothing and waits for an order.
    pub fn waiting(
        cluster: ClusterId,
        shard: ShardId,
        node: NodeId,
        incarnation: Incarnation,
    ) -> NodeState {
        NodeState {
            cluster,
            shard,
            node,
            incarnation,
            epoch: Epoch(0),
            role: NodeRole::None,
            phase: NodePhase::Waiting,
            phase_percent: 0,
            phase_seconds_left: None,
            checkpoint_percent: None,
            opid: 0,
            opid_epoch: Epoch(0),
            followed: Epoch(0),
            written: 0,
            durable: 0,
            fenced: false,
            lease_ms_left: None,
            endpoint_bound: false,
            endpoint: None,
            readable: None,
            nonce: 0,
            set_version: 0,
            set_held: 0,
            promised_ms: 0,
            turns: 0,
            discarded_ops: 0,
            last_discarded_ops: 0,
            link: None,
            replicas: Vec::new(),
            sync: None,
            full_syncs: BTreeMap::new(),
            full_sync: None,
            sync_restarts: BTreeMap::new(),
            scrub: ScrubState::default(),
            clock_ahead_ms: 0,
            script_ms: 0,
            write_stalled_ms: 0,
            sync_stalled_ms: 0,
            disk: DiskState::default(),
            credentials: None,
            source: None,
            routes: 0,
            access: Some(0),
            moves: Vec::new(),
            global: None,
            global_order: None,
            feed_groups: Vec::new(),
            feed_log: None,
            removals: Vec::new(),
            removal_runs: Vec::new(),
            direct_clients: None,
            cut_overdue_seconds: None,
            memory_bytes: 0,
            usage: None,
            index_debt: None,
            takes_settings: false,
            capabilities: Capabilities::NONE,
            wish: None,
            error: None,
        }
    }

    /// What a person should look at although the node goes on, in words.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.write_stalled_ms > 0 {
            let (ms, ops) = (self.write_stalled_ms, self.opid.saturating_sub(self.written));
            warnings.push(format!("its disk hangs: {ops} ops have not been written for {ms} ms"));
        }
        if self.sync_stalled_ms > 0 {
            let (ms, ops) = (self.sync_stalled_ms, self.written.saturating_sub(self.durable));
            warnings.push(format!("its disk hangs: {ops} ops have not been synced for {ms} ms"));
        }
        warnings.extend(self.disk.warnings());
        if self.script_ms > 0 {
            let ms = self.script_ms;
            warnings.push(format!("a script has run for {ms} ms: all others hear BUSY"));
        }
        warnings
    }

    /// How far the history of this node reaches.
    pub fn position(&self) -> Position {
        Position { epoch: self.opid_epoch, opid: self.opid }
    }
}

/// The memory of a node as `maxmemory` counts it, and its keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Usage {
    /// The memory that the node uses without any data.
    pub base_bytes: u64,
    pub data_bytes: u64,
    pub keys: u64,
    pub keys_with_expiry: u64,
}

impl Usage {
    /// The memory that is compared with `maxmemory`.
    pub fn used_bytes(&self) -> u64 {
        self.base_bytes.saturating_add(self.data_bytes)
    }

    /// The usage of a node that holds the fraction `part / whole` of this data.
    pub fn part(self, part: u64, whole: u64) -> Usage {
        let share = |number: u64| {
            let share =
                (u128::from(number) * u128::from(part.min(whole))).checked_div(whole.into());
            share.and_then(|share| u64::try_from(share).ok()).unwrap_or(0)
        };
        Usage {
            base_bytes: self.base_bytes,
            data_bytes: share(self.data_bytes),
            keys: share(self.keys),
            keys_with_expiry: share(self.keys_with_expiry),
        }
    }

    /// The usage of one node that holds the data of both nodes.
    pub fn plus(self, other: Usage) -> Usage {
        Usage {
            base_bytes: self.base_bytes.max(other.base_bytes),
            data_bytes: self.data_bytes.saturating_add(other.data_bytes),
            keys: self.keys.saturating_add(other.keys),
            keys_with_expiry: self.keys_with_expiry.saturating_add(other.keys_with_expiry),
        }
    }
}

/// Commands that have removed keys one after another, while the shard has shrunk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemovalRun {
    /// The sum of the commands. Position and time are those before the first command.
    pub removal: Removal,
    /// When the shard last shrank.
    pub until_ms: UnixMs,
    /// More commands may follow at any moment.
    pub is_active: bool,
    /// Each command has removed only a few keys, and no client has listed keys. So workers may have emptied a queue.
    pub may_be_jobs: bool,
    /// The shard has served enough pops for these jobs, so it has their queue.
    pub has_queue: bool,
}

/// A command, or a run of commands, that removed many keys. Raft commands contain this type, so its fields never change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Removal {
    /// The last op before the command, as `pollux restore --op` takes it.
    pub before: Position,
    pub at_ms: UnixMs,
    /// `FLUSHALL`, `EVAL`, ...
    pub command: String,
    pub user: String,
    /// `ip:port` of the client.
    pub client: String,
    pub keys: u64,
    pub keys_before: u64,
}

/// A disk that has failed is taken for a good one after so long.
pub const DISK_WELL_AGAIN_MS: u64 = 600_000;

/// What the log of a node has to say of its disk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DiskState {
    #[serde(default)]
    pub room: DiskRoom,
    /// As the file system tells it: a quota is not in it.
    #[serde(default)]
    pub free_bytes: u64,
    /// For how long commands that add data have been refused for want of space, ms; 0: they are not.
    #[serde(default)]
    pub scarce_ms: u64,
    /// For how long nothing could be written, ms; 0: all is well.
    #[serde(default)]
    pub refused_ms: u64,
    /// Since the log was opened: times that a write found no space, and times that a write or fsync failed otherwise.
    #[serde(default)]
    pub full_errors: u64,
    #[serde(default)]
    pub failures: u64,
    /// Since the last of these failures, ms.
    #[serde(default)]
    pub failed_ms_ago: Option<u64>,
    /// What the log hears when it is written; `None`: it is taken.
    #[serde(default)]
    pub refusal: Option<String>,
    /// The refusal is for want of space.
    #[serde(default)]
    pub is_full: bool,
    /// The disk has no complete copy of the data, so the node would restart empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_volatile: bool,
}

impl DiskState {
    /// It refuses what it is given, though not for want of space.
    pub fn is_broken(&self) -> bool {
        self.refusal.is_some() && !self.is_full
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let free = size(self.free_bytes as f64);
        match (&self.refusal, self.room) {
            (Some(why), _) if self.is_full => warnings.push(format!(
                "its disk is full ({why}): nothing can be written until there is space on it"
            )),
            (Some(why), _) => warnings.push(format!(
                "its disk fails ({why}): nothing can be written until it works again"
            )),
            (None, DiskRoom::Scarce) => warnings.push(format!(
                "its disk is nearly full ({free} free): commands that add data are refused; free space, or delete keys"
            )),
            (None, DiskRoom::Low) => warnings.push(format!(
                "its disk gets full ({free} free): there are no checkpoints until there is space"
            )),
            (None, DiskRoom::Ample) => {}
        }
        if let Some(ms) = self.failed_ms_ago.filter(|ms| *ms < DISK_WELL_AGAIN_MS)
            && !self.is_broken()
        {
            let (failures, seconds) = (self.failures, ms / 1000);
            warnings.push(format!(
                "its disk has failed {failures} times, {seconds} s ago at last: what was written then was written anew"
            ));
        }
        warnings
    }
}

/// What a disk has room for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DiskRoom {
    #[default]
    Ample,
    /// Not for checkpoints.
    Low,
    /// Not for more data.
    Scarce,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    #[default]
    None,
    Master,
    Replica,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodePhase {
    /// The log's end is known; the node waits for an order before it loads anything.
    #[default]
    Waiting,
    /// Reads its own checkpoint and log.
    Loading,
    /// A replica that fetches what it lacks; its data is not of one instant.
    Syncing,
    /// Holds a consistent state: a master serves, a replica follows.
    Ready,
}

/// A replica's view of its link to the master.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LinkState {
    #[serde(default)]
    pub up: bool,
    /// Ops of the master that are not applied here.
    #[serde(default)]
    pub lag_ops: u64,
    /// Age of the oldest of these ops, ms.
    #[serde(default)]
    pub lag_ms: u64,
    /// Since anything was heard of the master, ms; it says something ten times a second.
    #[serde(default)]
    pub silent_ms: Option<u64>,
    #[serde(default)]
    pub why_down: Option<String>,
}

/// What a node knows of the rounds in which the nodes of its shard compare their data, slot by slot, as of one op.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ScrubState {
    /// The newest order that a round of this node has answered, well or not; 0: none.
    #[serde(default)]
    pub order: u64,
    /// Of the round that runs: percent of the keys.
    #[serde(default)]
    pub percent: Option<u8>,
    /// The newest round that was completed was about the data behind this op.
    #[serde(default)]
    pub op: u64,
    /// When it was complete (unix ms); 0: never since the process began.
    #[serde(default)]
    pub at_ms: u64,
    /// Slots that have keys.
    #[serde(default)]
    pub slots: usize,
    /// Slots in which a replica differs from its master: how many, and the first 64 by number.
    #[serde(default)]
    pub differing: usize,
    #[serde(default)]
    pub differing_slots: Vec<u16>,
    #[serde(default)]
    pub libraries_differ: bool,
    /// Rounds that were completed since the process began, and those of them that found a difference.
    #[serde(default)]
    pub rounds: u64,
    #[serde(default)]
    pub mismatches: u64,
    /// Why the newest round says nothing about this node.
    #[serde(default)]
    pub missed: Option<String>,
}

impl ScrubState {
    /// Whether the newest completed round found this node's data to be another than its master's.
    pub fn is_different(&self) -> bool {
        self.differing > 0 || self.libraries_differ
    }
}

/// A master's view of one replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaState {
    pub node: NodeId,
    /// Newest OpID that the replica acknowledged as applied.
    #[serde(default)]
    pub acked: u64,
    #[serde(default)]
    pub lag_ops: u64,
    #[serde(default)]
    pub lag_ms: u64,
    #[serde(default)]
    pub sync: SyncState,
}

/// A full synchronization that a replica needed: its master's log was not enough.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FullSync {
    /// Counts them in the life of the process, from 1.
    pub number: u64,
    /// One word, as in `full_syncs`.
    pub reason: String,
    /// The reason for a person.
    pub why: String,
}

/// How far a synchronization is, as the one or the other side sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SyncState {
    /// `connecting`, `waiting` (for others), `walking`, `sending`, `receiving`, `verifying`, `loading`, `catching-up`,
    /// `following`.
    #[serde(default)]
    pub stage: String,
    /// Keys while one walks, ops while one catches up or follows, bytes else.
    #[serde(default)]
    pub done: u64,
    /// 0: unknown.
    #[serde(default)]
    pub total: u64,
    /// While one waits: 1 is the next.
    #[serde(default)]
    pub place: u64,
    /// Until the wait is over, ms, about; 0: unknown.
    #[serde(default)]
    pub eta_ms: u64,
    /// For how long nothing has moved, ms.
    #[serde(default)]
    pub still_ms: u64,
    /// Why it is a full one, if it is.
    #[serde(default)]
    pub reason: Option<String>,
    /// Bytes of the data that is about to be replaced, while the new one is loaded beside it.
    #[serde(default)]
    pub old_bytes: Option<u64>,
}
