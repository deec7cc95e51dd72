//! Backups, the archive of the log, and recovery: what people ask for, what hosts are told, and what they report.
//!
//! ```text
//!   people --BackupPolicy, RestoreRequest--> config servers --ArchiveOrder, Seed, TransferJob--> agent --> worker
//!          <--Backup, RecoveryStatus--------                <--TransferReport------------------        <--
//! ```
//!
//! How it works: `docs/internals/design/backup.md`.

use std::collections::{BTreeMap, BTreeSet};

use base::{Durability, Epoch, Incarnation, NodeId, Position, ShardId, SlotSet, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    AccessRules, BackupCut, CutOffer, EarlierPart, Edition, Erasure, PlanNotes, ShardMemory,
};

/// Seconds of a day.
const DAY: u64 = 86_400;

/// `GET` and `PATCH /v1/instances/{name}/backup-policy`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupPolicy {
    /// A path, or `s3://BUCKET/PREFIX`, `gs://...`, `az://...`; `shared:PATH`: all hosts see the same directory there. Empty: `backups`
    /// in the directory of each host, which `pollux backup policy` calls `own`. An encrypted store ends with
    /// `?encrypt-key-file=PATH&key-id=ID`.
    pub store: String,
    /// Five fields as in crontab, UTC; `off`: only when asked for.
    pub schedule: String,
    /// How long backups are kept, seconds.
    pub keep_seconds: u64,
    /// How far back every second can be restored; 0: the log is not archived.
    pub window_seconds: u64,
    /// Bytes that the instance may take in the store; 0: what the store has room for.
    pub space_max: u64,
}

impl Default for BackupPolicy {
    fn default() -> BackupPolicy {
        BackupPolicy {
            store: String::new(),
            schedule: "0 3 * * *".to_owned(),
            keep_seconds: 7 * DAY,
            window_seconds: 7 * DAY,
            space_max: 0,
        }
    }
}

impl BackupPolicy {
    /// Whether anything of the instance goes to the store by itself.
    pub fn is_on(&self) -> bool {
        self.window_seconds > 0 || self.schedule != NEVER
    }
}

/// The schedule of an instance whose backups are made only when somebody asks for them.
pub const NEVER: &str = "off";

/// Before the path of a directory that is the same one on all hosts.
pub const SHARED: &str = "shared:";

/// Whether all hosts reach the same store by this name. Else each host has its own there.
pub fn is_shared(store: &str) -> bool {
    store.starts_with(SHARED) || store.contains("://")
}

/// Body of that `PATCH`: when backups are made, and where they are. What is not named stays.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeBackupPolicy {
    pub store: Option<String>,
    pub schedule: Option<String>,
    pub keep_seconds: Option<u64>,
    pub window_seconds: Option<u64>,
    pub space_max: Option<u64>,
    /// The path of a file on each host, with the key that encrypts everything in the store. Empty: no encryption.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypt_key_file: Option<String>,
    /// Choose the store without testing it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// An op, and when it was written.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema,
)]
pub struct Point {
    #[serde(default)]
    pub position: Position,
    #[serde(default)]
    pub at_ms: UnixMs,
}

/// Which state is wanted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// As at the end of this millisecond.
    At(UnixMs),
    /// With this op, and the others of its atomic group. Of a time when the instance had one shard.
    Op(Position),
    /// That of a backup.
    Backup(String),
    /// Everything that there is.
    Newest,
}

// ---- what hosts are told

/// Of a node: its host looks after the archive of the shard. The log goes there if the policy has a recovery window, or for a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveOrder {
    pub policy: BackupPolicy,
    /// What the instance is, for `instance.json`.
    pub instance: Description,
    /// A backup that is to be made, unless the store has it.
    #[serde(default)]
    pub backup: Option<BackupOrder>,
    /// A restore or a deletion waits until the archive has the newest writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_awaited: bool,
    /// The epoch of the shard, if its nodes may be older than the archive. No archived op is replaced then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protected_in: Option<Epoch>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackupOrder {
    pub id: String,
    /// It is good for an op whose digests were ordered since then.
    pub since_ms: UnixMs,
    /// The backup needs digests with this order number or a higher number. A wrong clock cannot affect this check.
    #[serde(default)]
    pub verify_order: u64,
    #[serde(default)]
    pub cut: BackupCut,
}

/// What is needed to create the instance again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Description {
    pub name: String,
    /// The folder of the instance in a store: its first shard.
    pub timeline: ShardId,
    /// When the instance got this name: of two with the same name the later one counts from there on.
    #[serde(default)]
    pub since_ms: UnixMs,
    /// Names that it had before, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerName>,
    pub edition: Edition,
    pub durability: Durability,
    pub replicas: u8,
    #[serde(default)]
    pub proxies: u16,
    #[serde(default)]
    pub spec: Option<String>,
    pub params: BTreeMap<String, String>,
    pub users: BTreeMap<String, String>,
    pub hash_seed: u64,
    pub shards: BTreeSet<ShardId>,
    /// The ID of the instance: its first timeline. `None`: written by 0.2.0.
    #[serde(default)]
    pub id: Option<ShardId>,
    /// Timelines that restores in place have replaced, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<ShardId>,
    /// `None`: written by 0.2.0.
    #[serde(default)]
    pub policy: Option<BackupPolicy>,
    /// Who may connect, with the networks of groups. `None`: written by 0.2.0, or by 0.5.0 or older for a long list.
    /// The orders of a host also lack a long list, which its agent adds.
    #[serde(default)]
    pub access: Option<AccessRules>,
}

/// A name that an instance had until it was deleted, or another one took its place. It has come back with another name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FormerName {
    pub name: String,
    pub from_ms: UnixMs,
    pub until_ms: UnixMs,
}

/// Of a node that has no data yet: what it begins with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Seed {
    pub store: String,
    /// Cluster, timeline and shard that it comes from.
    pub cluster: base::ClusterId,
    pub timeline: ShardId,
    pub shard: ShardId,
    /// Up to this op, which is the last of its atomic group.
    pub end: Position,
    /// Deadlines of keys are later by so much, ms.
    #[serde(default)]
    pub shift_ms: u64,
}

/// Something that a worker does once. It is named in the orders until its result was heard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TransferJob {
    /// Unique; never used again.
    pub id: u64,
    pub task: TransferTask,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum TransferTask {
    /// Finds the op of each shard where a recovery ends. Answer: [`RecoveryPlan`]. In a store that a host has for itself, of the shards
    /// that are there: the config servers put the plans of several hosts together.
    Plan { store: String, source: Origin, target: Target },
    /// Finds the newest data of one shard of this cluster. Answer: [`ArchivedShard`](super::ArchivedShard).
    FindShard { store: String, shard: ShardId },
    /// Writes and reads a file. Answer: `Option<String>`, the ID of the store's key. Agents of 0.2.0 cannot read this task.
    Probe { store: String },
    /// One step of the proof that hosts see the same store. `token` names the file. Answer: `bool`, whether the file is there.
    ProbeShared { store: String, token: u64, step: super::ProbeStep },
    /// Restores the shards of the plan in memory, one by one. Answer: the [`Usage`](super::Usage) of each shard.
    Measure { store: String, plan: Box<RecoveryPlan>, shift_ms: u64 },
    /// Lists the backups of a store, also those of other clusters. Answer: `Vec<Backup>`.
    List { store: String },
    /// Restores a backup in memory, and compares. Answer: [`Check`].
    Verify { store: String, id: String },
    /// Writes a dump.rdb to a new file on this host. Answer: [`Exported`].
    Export { store: String, id: String, shard: Option<ShardId>, file: String },
    /// Removes the archives of deleted instances. Answer: [`Erased`](super::Erased).
    Erase { store: String, erasure: Erasure },
    /// Removes a backup. Answer: `()`.
    Delete { store: String, id: String },
    /// Brings keys of a running instance to what they were. Answer: [`KeysOutcome`].
    Keys { store: String, plan: Box<RecoveryPlan>, keys: KeysRequest, nodes: Vec<TargetNode> },
    /// Lasts as long as the reader of the feed needs the archive. Answer: `bool`, whether this store has the records.
    SendLog(Box<super::SendLog>),
    /// Checks both sides of a migration. `nodes` is empty for a new instance. Answer: [`Survey`](super::Survey).
    Survey {
        server: Box<super::OldServer>,
        options: super::CopyOptions,
        nodes: Vec<TargetNode>,
        /// Only the [`ServerUse`](super::ServerUse) is wanted. A worker of 0.5.0 checks all else instead.
        #[serde(default)]
        only_use: bool,
    },
}

/// Whose data is restored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Origin {
    /// `None`: this cluster; if it has no such instance in the store, the only other one that has.
    #[serde(default)]
    pub cluster: Option<base::ClusterId>,
    pub instance: String,
    /// See [`RestoreRequest`].
    #[serde(default)]
    pub timeline: Option<ShardId>,
    #[serde(default)]
    pub shard_ops: BTreeMap<ShardId, Position>,
}

/// A master of the running instance, to which keys are written.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TargetNode {
    pub shard: ShardId,
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// Where other nodes reach it, `ip:port`.
    pub address: String,
    pub slots: SlotSet,
}

/// Where a recovery ends.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryPlan {
    /// Of which cluster the data is. `None`: of this one.
    #[serde(default)]
    pub cluster: Option<base::ClusterId>,
    pub instance: Description,
    pub shards: Vec<ShardPlan>,
    /// The state is that of this time, which may be a little before the one asked for.
    pub at_ms: UnixMs,
    /// About so much must be read.
    pub bytes: u64,
    #[serde(default)]
    pub notes: PlanNotes,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShardPlan {
    pub shard: ShardId,
    pub end: Position,
    /// What it has at that point.
    pub slots: SlotSet,
}

// ---- what hosts report

/// `POST /v1/hosts/{host}/transfer`: when something has changed, and every 10 s at least. A worker tells its agent the same.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TransferReport {
    pub archives: Vec<ArchiveState>,
    pub jobs: Vec<JobState>,
    /// Why the worker does not run.
    pub error: Option<String>,
    /// The worker is new: what was said before of archives that are not named here still holds.
    pub is_starting: bool,
    /// The archives in stores of this host that get no more log, because their nodes have moved away.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<LeftArchive>,
}

/// An archive that a host no longer writes. A restore still reads that archive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LeftArchive {
    pub shard: ShardId,
    pub timeline: ShardId,
    /// As a policy names the store.
    pub store: String,
    /// The newest parts of the history that can be restored, each from its first point to its second.
    pub spans: Vec<(Point, Point)>,
}

/// What an archive still needs of the logs of its shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LogNeed {
    /// Nobody has said it yet. Nodes keep what they were told to keep before.
    #[default]
    Unknown,
    Nothing,
    /// All that follows this op.
    After(u64),
}

/// The archive of one shard, as one host sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveState {
    pub node: NodeId,
    pub shard: ShardId,
    pub timeline: ShardId,
    /// The whole name of the store.
    pub store: String,
    /// Every op between the two can be restored, except in `gaps`. `None`: none yet.
    #[serde(default)]
    pub reach: Option<(Point, Point)>,
    /// The newest, 16 at most: what follows the first point up to the second is missing.
    #[serde(default)]
    pub gaps: Vec<(Point, Point)>,
    /// The store has everything that was written until so many ms before the report. `None`: this worker has not seen it so yet.
    #[serde(default)]
    pub lag_ms: Option<u64>,
    #[serde(default)]
    pub needs: LogNeed,
    /// `protected_in` of the order, if the store has another history than the node. Nothing is archived then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub differs_in: Option<Epoch>,
    /// While a backup waits for its cut.
    #[serde(default)]
    pub cut_offer: Option<CutOffer>,
    /// Parts of backups in shards that are gone: by a scaling, or with a timeline that a restore in place has replaced. Newest first.
    #[serde(default)]
    pub earlier: Vec<EarlierPart>,
    #[serde(default)]
    pub bytes: u64,
    /// Newest first, 64 at most.
    #[serde(default)]
    pub backups: Vec<Backup>,
    /// What is in the way, in words for a person.
    #[serde(default)]
    pub error: Option<String>,
    /// What a person should know, although the archive goes on.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A backup, or the part of it that one shard has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Backup {
    pub id: String,
    pub instance: String,
    pub timeline: ShardId,
    /// Shards whose parts are there.
    pub shards: Vec<ShardId>,
    /// All of them are there.
    pub is_complete: bool,
    /// Of a part: the newest shard that the instance had then. Shards that came later have no part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_shard: Option<ShardId>,
    /// The number of shards that the instance had then. Only the list of a store has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts_count: Option<usize>,
    /// The cut at which all shards end. `None`: there was one shard, or each has a moment of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<u64>,
    /// The cluster that made the backup. Only the list of a store has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<base::ClusterId>,
    pub at_ms: UnixMs,
    /// Of the first shard.
    pub position: Position,
    /// Of all files that it names.
    pub bytes: u64,
    /// 0 before it was tested.
    #[serde(default)]
    pub keys: u64,
    #[serde(default)]
    pub check: Option<Check>,
    pub store: String,
    /// Of a store that each host has for itself.
    #[serde(default)]
    pub host: Option<String>,
}

impl Backup {
    /// How many keys it has. They are counted when it is restored for a test.
    pub fn known_keys(&self) -> Option<u64> {
        let is_counted = |check: &Check| check.outcome == CheckOutcome::Verified;
        self.check.as_ref().is_some_and(is_counted).then_some(self.keys)
    }
}

/// What came of a test.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    pub at_ms: UnixMs,
    pub outcome: CheckOutcome,
    /// What is wrong, with the name of the file; or why it was only read.
    #[serde(default)]
    pub why: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CheckOutcome {
    /// Restored, and equal to the data of that moment.
    Verified,
    /// Every file was read and is sound; there was no memory to restore it, or nothing to compare it with.
    Read,
    Damaged,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JobState {
    pub id: u64,
    /// 0..=100.
    #[serde(default)]
    pub percent: u8,
    /// In words, while it works.
    #[serde(default)]
    pub doing: String,
    #[serde(default)]
    pub result: Option<JobResult>,
}

/// The answer as its task says, or why there is none.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JobResult {
    Done(serde_json::Value),
    Failed(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Exported {
    pub file: String,
    pub bytes: u64,
    pub keys: u64,
    /// Hashes with deadlines of fields. Only Pollux reads these deadlines from the file.
    #[serde(default)]
    pub expiring_hashes: u64,
}

// ---- what people ask for

/// `POST /v1/instances/{name}/restore`: a job. Its result is a [`Restored`], or for keys a [`KeysOutcome`]. `DELETE` brings back what was there
/// before the last restore in place.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    pub target: Target,
    /// Of another store than that of the instance, or of one that is no more.
    #[serde(default)]
    pub store: Option<String>,
    /// Of this other cluster. Only needed where several have an instance of that name in the store.
    #[serde(default)]
    pub cluster: Option<base::ClusterId>,
    /// The timeline that the target belongs to. Each restore in place begins a new one, which uses the same ops again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<ShardId>,
    /// With a time as target: these shards end exactly at these ops, and the others at that time. Events name them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shard_ops: BTreeMap<ShardId, Position>,
    /// Restore the data although it does not fit into `maxmemory`, or onto the hosts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    pub into: Destination,
    /// Deadlines of keys are later by the time that has passed since.
    #[serde(default)]
    pub shift_expiry: bool,
    /// Only tell what would happen.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Destination {
    /// A new instance. `endpoint`: `host:PORT` or `IP:PORT`; `port`: at the address of the one that the data comes from. Without both
    /// it gets the next port that is free.
    New {
        name: String,
        #[serde(default)]
        endpoint: Option<String>,
        #[serde(default)]
        port: Option<u16>,
    },
    /// The instance itself. What it has now goes to the recycle bin for a day.
    InPlace,
    /// These keys of the running instance.
    Keys(KeysRequest),
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeysRequest {
    /// As KEYS has it.
    pub pattern: String,
    /// `None`: all databases.
    pub db: Option<u16>,
    /// Keys that were not there then stay.
    pub keep_new: bool,
    pub shift_ms: u64,
    pub dry_run: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeysOutcome {
    pub added: u64,
    pub changed: u64,
    pub removed: u64,
    pub equal: u64,
    /// Names of some, 10 of each kind at most, as text.
    pub examples: Examples,
    /// Of the shards that have `maxmemory`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub memory: Vec<ShardMemory>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Examples {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub removed: Vec<String>,
}

/// `POST /v1/backups/find`: what is in a store, also of other clusters. Result: `Vec<Backup>`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FindBackups {
    pub store: String,
}

/// `POST /v1/backups/{id}/export`. Result: [`BackupFile`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExportBackup {
    /// The new file, with its whole path.
    pub file: String,
    #[serde(default)]
    pub shard: Option<ShardId>,
    /// Where it is to be written, if that host can do it.
    #[serde(default)]
    pub host: Option<String>,
}

/// A `dump.rdb` that was made of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackupFile {
    pub host: String,
    #[serde(flatten)]
    pub exported: Exported,
}

/// Result of a restore into a new instance, or in place.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Restored {
    /// That has the data, or would have it.
    pub instance: String,
    /// `None`: nothing was done, as only the plan was asked for.
    #[serde(default)]
    pub endpoint: Option<String>,
    /// The data is that of this time.
    pub at_ms: UnixMs,
    pub shards: usize,
    /// About so much was read from the store.
    pub bytes: u64,
    /// What people should know of the new instance.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A short form of an operation. Returned by `GET /v1/jobs/{id}`, and with 202 by a request that begins an operation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JobStatus {
    pub id: u64,
    /// 0..=100.
    pub percent: u8,
    pub doing: String,
    #[serde(default)]
    pub result: Option<JobResult>,
}

/// Of the status of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryStatus {
    /// Every second between the two can be restored, except in `gaps`.
    #[serde(default)]
    pub from_ms: Option<UnixMs>,
    #[serde(default)]
    pub to_ms: Option<UnixMs>,
    #[serde(default)]
    pub gaps: Vec<(UnixMs, UnixMs)>,
    /// How far the archive lags.
    #[serde(default)]
    pub lag_ms: u64,
    /// Time of the newest backup that was restored for a test, and was right.
    #[serde(default)]
    pub newest_verified: Option<UnixMs>,
    /// What a person should look at.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// Of the status of an instance whose data is being restored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Restoring {
    /// It takes the place of this one when it is complete.
    #[serde(default)]
    pub replaces: Option<String>,
}

/// The longest time that a deletion for good waits for the archive, ms.
pub const ARCHIVE_WAIT_MS_MAX: u64 = 60_000;

/// `GET /v1/deleted`: an instance in the recycle bin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DeletedInstance {
    /// Tells two of one name apart; the later one has the greater number.
    #[serde(default)]
    pub number: u64,
    pub name: String,
    pub edition: Edition,
    pub endpoint: String,
    pub deleted_ms: UnixMs,
    /// It is removed for good then.
    pub until_ms: UnixMs,
    /// Why it is there: a person, or a restore in place.
    pub why: String,
}

/// `POST /v1/deleted/{name}`: the newest instance of that name comes back. What is not named is as it was.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Undelete {
    pub name: Option<String>,
    pub port: Option<u16>,
}
