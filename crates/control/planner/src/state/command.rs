//! The entries of the Raft log: every change of the desired state, each with the condition under which it is
//! still wanted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use api::{
    AuditEntry, Autoscaling, Capabilities, Cause, Edition, Ending, MoveRecord, PhaseTiming, Place,
    ProcessId, Removal, ReportNumber, Source, TrustStage,
};
use base::{Durability, Epoch, Incarnation, NodeId, ProxyId, ShardId, SlotSet, UnixMs};
use serde::{Deserialize, Serialize};
use trust::Authority;

use crate::access::model::AccessChange;
use crate::alarms::model::{AlarmChange, ContactChange, InstanceAlarmChange};
use crate::backups::model::BackupChange;
use crate::config_recovery::model::EndpointOwner;
use crate::drills::model::{Drill, NetworkDrillChange};
use crate::global::model::GlobalChange;
use crate::hosts::model::Invite;
use crate::instances::model::SpecChange;
use crate::migration::model::MigrationChange;
use crate::operations::model::OperationCommand;
use crate::placement::model::PlacementChange;
use crate::resharding::model::SlotChange;
use crate::restore::model::{RecoveryChange, ShardChange};
use crate::state::{Mismatch, NotedSync, State};
use crate::upgrades::model::UpgradeChange;
use crate::users::model::PeopleChange;
use crate::zones::model::ZoneChange;

/// A command with the wall-clock time at which the leader proposed it, which becomes the time of its events:
/// applying must not read a clock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proposal {
    pub at: UnixMs,
    pub command: Command,
}

impl std::fmt::Display for Proposal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.command)
    }
}

/// Raft sends a variant by its position and stores it by its name. Add new variants at the end, and never change a released one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// A host whose agent reported for the first time.
    JoinHost {
        host: String,
        #[serde(default)]
        place: Place,
    },
    /// A host that came with the token of this invitation.
    AdmitHost {
        invite: String,
        host: String,
        place: Place,
    },
    /// Its agent says that the host stands elsewhere.
    PlaceHost {
        host: String,
        place: Place,
    },
    /// Its nodes are to move elsewhere, or may stay.
    DrainHost {
        host: String,
        draining: bool,
    },
    /// It does not belong to the cluster any more.
    RemoveHost {
        host: String,
        /// A person says that it is lost for good, and what ran there with it.
        lost: bool,
    },
    /// Replicas on a host that is silent for so long (ms) are made anew elsewhere.
    SetReplaceAfter {
        ms: u64,
    },
    /// A shard gets a node on this host.
    AddNode {
        shard: ShardId,
        epoch: Epoch,
        host: String,
        reason: String,
    },
    /// The others hold everything, and this one is not needed any more.
    RetireNode {
        shard: ShardId,
        epoch: Epoch,
        node: NodeId,
        reason: String,
    },
    /// Its agent has removed a retired node.
    ForgetNode {
        node: NodeId,
    },
    /// Among equals the smaller priority becomes master; 0: never.
    SetPriority {
        node: NodeId,
        priority: u32,
    },
    /// Masters of the instance should be in this zone; empty: wherever.
    PreferZone {
        name: String,
        zone: String,
    },
    /// A number for another config server. Raft's own list says who takes part.
    NumberServer {
        /// The highest number in Raft's list.
        highest: u64,
        address: String,
        sentinel: Option<SocketAddr>,
    },
    ForgetServer {
        id: u64,
    },
    /// The Sentinel ports of those that founded the cluster.
    NoteSentinels {
        sentinels: BTreeMap<u64, SocketAddr>,
    },
    /// Whoever has the token may join.
    Invite {
        id: String,
        invite: Invite,
    },
    /// Nodes are placed when the command is applied; see [`placement`](crate::placement).
    CreateInstance {
        name: String,
        edition: Edition,
        replicas: u8,
        endpoint: String,
        params: BTreeMap<String, String>,
        #[serde(default)]
        durability: Durability,
        /// Drawn by the proposer: applying must not draw random numbers.
        hash_seed: u64,
        /// Nodes may share a host where there are fewer hosts than nodes.
        #[serde(default)]
        share_hosts: bool,
        /// Hosts that the proposer has not heard of lately.
        #[serde(default)]
        silent: BTreeSet<String>,
    },
    DeleteInstance {
        name: String,
    },
    SetDurability {
        name: String,
        durability: Durability,
    },
    /// Clients of the instance are served elsewhere from now on.
    SetEndpoint {
        name: String,
        endpoint: String,
    },
    /// All nodes of a deleted instance were reported as removed.
    PurgeInstance {
        name: String,
    },
    /// The address at which an agent's node listens.
    SetAddress {
        node: NodeId,
        address: String,
    },
    /// The node was seen with data.
    NoteData {
        node: NodeId,
    },
    /// The data of a replica that is not in sync is gone for good, or damaged: it may start anew from its master.
    NoteDataLost {
        shard: ShardId,
        epoch: Epoch,
        node: NodeId,
        /// What is damaged, if something is left.
        #[serde(default)]
        damage: Option<String>,
    },
    /// This process is master from now on, in the epoch that follows `from_epoch`.
    Promote {
        shard: ShardId,
        from_epoch: Epoch,
        node: NodeId,
        process: ProcessId,
        /// The newest report of the node's host that the decision knows of.
        #[serde(default)]
        report: ReportNumber,
        record: MoveRecord,
    },
    /// The master is to be replaced but may be alive.
    Suspect {
        shard: ShardId,
        epoch: Epoch,
        cause: Cause,
        record: MoveRecord,
    },
    /// The mastership of this epoch has certainly ended, and nobody can follow at present.
    Vacate {
        shard: ShardId,
        epoch: Epoch,
        record: MoveRecord,
    },
    /// The master is to count with this node, which has caught up.
    JoinInSync {
        shard: ShardId,
        epoch: Epoch,
        node: NodeId,
    },
    /// The master has said so: the node may take over from now on.
    AddInSync {
        shard: ShardId,
        epoch: Epoch,
        node: NodeId,
        /// The one that named it as joining: if it has left since, this comes too late.
        version: u64,
        reason: String,
    },
    /// The node may not take over any more, and the master goes on without it when it hears of that.
    RemoveInSync {
        shard: ShardId,
        epoch: Epoch,
        node: NodeId,
        reason: String,
    },
    StartSwitchover {
        shard: ShardId,
        epoch: Epoch,
        target: NodeId,
        timeout_ms: u64,
        #[serde(default = "Cause::requested")]
        cause: Cause,
        /// In words, when nobody asked for it.
        #[serde(default)]
        reason: String,
    },
    FenceSwitchover {
        shard: ShardId,
        epoch: Epoch,
        id: u64,
    },
    AbortSwitchover {
        shard: ShardId,
        epoch: Epoch,
        id: u64,
        record: MoveRecord,
    },
    /// A node reported ops that it set aside.
    NoteDiscarded {
        node: NodeId,
        total: u64,
        last: u64,
    },
    /// A replica fetches everything from its master although it had data.
    NoteFullSync {
        node: NodeId,
        noted: NotedSync,
        why: String,
    },
    /// A person wants the replicas compared with their master.
    Verify {
        shard: ShardId,
    },
    /// The master has carried out this order to compare.
    NoteVerified {
        shard: ShardId,
        order: u64,
    },
    /// A comparison found a replica's data to be another than its master's; `None`: a later one found it to be the same.
    NoteMismatch {
        node: NodeId,
        mismatch: Option<Mismatch>,
    },
    /// The new master of event `event` serves: adds what was not known when the event was made.
    CompleteMove {
        event: u64,
        timings: Vec<PhaseTiming>,
    },
    /// The first authority of the cluster.
    FoundTrust {
        authority: Authority,
    },
    /// This authority is to take the place of the present one.
    RotateTrust {
        authority: Authority,
    },
    /// Everybody has done what this stage of the rotation to the `newest` authority (its fingerprint) asks for.
    AdvanceTrust {
        stage: TrustStage,
        newest: String,
    },
    /// Where clients may read from a replica.
    SetReadable {
        node: NodeId,
        address: String,
    },
    /// The first entry of config servers that are founded anew: a backup, made ready by [`State::after_loss`](super::State::after_loss).
    Restore {
        #[serde(with = "crate::as_json")]
        state: Box<State>,
        /// What it is, in words.
        from: String,
    },
    /// A node that was made after the backup.
    AdoptNode {
        node: NodeId,
        shard: ShardId,
        host: String,
        incarnation: Incarnation,
        had_data: bool,
    },
    /// It is known who leads the shard, or who may.
    Settle {
        shard: ShardId,
        from_epoch: Epoch,
        epoch: Epoch,
        /// The only one that is in sync for certain. The others join it again.
        node: NodeId,
        /// This process of it acts as master, and goes on.
        acts: Option<ProcessId>,
        /// The newest report of its host that the decision knows of.
        report: ReportNumber,
        reason: String,
    },
    /// A person provokes a failure; its number and its time are those of the event.
    StartDrill {
        drill: Drill,
    },
    EndDrill {
        id: u64,
        /// Everything is in its place again.
        is_back: bool,
    },
    /// A machine that came with the token of this invitation, as [`Command::AdmitHost`] where all name their identity.
    AdmitMachine {
        invite: String,
        host: String,
        place: Place,
        machine: String,
    },
    /// The identity of the machine that reports as this host.
    NoteMachine {
        host: String,
        machine: String,
    },
    /// So many hosts may join with the token.
    InviteHosts {
        id: String,
        invite: Invite,
        hosts: u32,
    },
    /// A config server came with the token.
    UseInvite {
        id: String,
        by: String,
    },
    WithdrawInvite {
        id: String,
    },
    /// The state is an older copy of one that hosts have orders of, up to the revision `newest`. It is taken for a backup: numbers that were given since
    /// are left out, and masters are those who act.
    ResumeOlder {
        newest: u64,
        what: String,
    },
    /// A new instance (`CreateInstance`) that takes over the data of a running server.
    CreateFrom {
        instance: Box<Command>,
        source: Source,
    },
    /// Whether the last write of the source is waited for.
    SetEnding {
        name: String,
        ending: Ending,
    },
    /// The instance has everything: it follows no more, and takes writes.
    EndSource {
        name: String,
    },
    /// Changes the parameters and users of an instance: see [`settings::change`](crate::instances::settings::change).
    ChangeSettings {
        name: String,
        /// That of the settings which the change was made for.
        version: u64,
        /// `None`: back to the default.
        params: BTreeMap<String, Option<String>>,
        /// `None`: removed.
        users: BTreeMap<String, Option<String>>,
        /// In words, without secrets.
        what: String,
        by: String,
    },
    /// Records how much of its source's data the instance has: see [`SourceCopy`](crate::import::model::SourceCopy).
    NoteCopy {
        name: String,
        is_whole: bool,
        /// For how long the source has not answered; `None`: it does.
        lost_ms: Option<u64>,
        /// Its keys when it was last asked.
        keys: Option<u64>,
    },
    /// The source is gone for good, a person says: the instance takes writes with what it has.
    LoseSource {
        name: String,
    },
    /// A user discards nodes that the state does not know, with their data: see [`unknown`](crate::config_recovery::unknown).
    GiveUpNodes {
        /// What they are called, for the event.
        name: String,
        /// With their hosts.
        nodes: BTreeMap<NodeId, String>,
    },
    /// A new instance (`CreateInstance`) of the cluster edition. Its shards have equal parts of the slots.
    CreateCluster {
        instance: Box<Command>,
        /// One for each shard; that of the instance does not count.
        hash_seeds: Vec<u64>,
        proxies: u16,
        /// Ports that other programs have on one host or another: no node gets them.
        taken: BTreeSet<u16>,
    },
    /// As `AddNode`, for nodes that have a port of their own, or may share a host.
    PlaceNode {
        shard: ShardId,
        epoch: Epoch,
        host: String,
        reason: String,
        /// Ports that other programs have there.
        taken: BTreeSet<u16>,
    },
    /// Each shard of the instance is to have so many.
    SetReplicas {
        name: String,
        replicas: u8,
    },
    /// The instance is to have so many.
    SetProxies {
        name: String,
        proxies: u16,
    },
    AddProxy {
        /// The next number: the command is for the state that was looked at, and no later one.
        proxy: ProxyId,
        instance: String,
        host: String,
        reason: String,
    },
    RemoveProxy {
        proxy: ProxyId,
        reason: String,
    },
    /// Clients find the proxy where it should be, or do not any more.
    NoteProxy {
        proxy: ProxyId,
        serves: bool,
    },
    /// How many shards an instance has, and which slots they have.
    ChangeSlots(SlotChange),
    /// Begins a change of the instance to this edition: see [`Conversion`](crate::edition::model::Conversion).
    StartConversion {
        name: String,
        edition: Edition,
        proxies: u16,
        /// Hosts that the proposer has not heard of lately.
        silent: BTreeSet<String>,
    },
    /// It is from now on.
    EndConversion {
        name: String,
        /// Ports that other programs have: no node gets them.
        taken: BTreeSet<u16>,
    },
    /// What hosts remember of an instance whose state is an older copy: which shard has which slots. Empty: nobody knows other ones.
    RecallSlots {
        name: String,
        slots: BTreeMap<ShardId, SlotSet>,
    },
    /// Specifications, and which instance has one.
    ChangeSpecs(SpecChange),
    /// What hosts remember of an instance whose state is an older copy: it has got proxies since, or lost them.
    RecallOwner {
        name: String,
        owner: EndpointOwner,
    },
    /// This command, unless clients of the instance would then speak TLS where others are served, or be served where others speak TLS. The
    /// first release applied it without that.
    KeepApart {
        command: Box<Command>,
    },
    /// Backups, recovery, and deleted instances that can come back.
    ChangeBackups(BackupChange),
    /// Users, alarms, access rules, and the audit log.
    #[serde(rename = "ChangeOperation")]
    ChangeAdministration(AdministrationChange),
    /// Restores, as far as 0.2.0 does not know them.
    ChangeRecovery(RecoveryChange),
    /// Contacts and mail servers with options.
    ChangeContacts(ContactChange),
    /// A lost shard is replaced, or a scaling is forced or given up.
    ChangeShards(ShardChange),
    /// A step of an operation, with the commands that carry it out. If any part is refused, nothing is changed.
    Operate {
        change: OperationCommand,
        with: Vec<Command>,
    },
    /// Alarm rules and contacts of single instances.
    ChangeInstanceAlarms(InstanceAlarmChange),
    /// All processes have these capabilities.
    SetCapabilities {
        common: Capabilities,
    },
    /// Instances in two zones, and which zones have failed.
    ChangeZones(ZoneChange),
    /// A drill that cuts the network starts or ends.
    ChangeNetworkDrill(NetworkDrillChange),
    /// An instance becomes a region of a global instance, learns of other regions, or leaves.
    ChangeGlobal(#[serde(with = "crate::as_json")] Box<GlobalChange>),
    /// A forced `Promote` that also begins a timeline, so that the archive keeps the ops that it gives up.
    PromoteOnNewTimeline {
        promotion: Box<Command>,
    },
    /// A step of an upgrade, or the maintenance window.
    ChangeUpgrade(#[serde(with = "crate::as_json")] Box<UpgradeChange>),
    /// The migration into this instance begins, advances or ends.
    ChangeMigration {
        name: String,
        #[serde(with = "crate::as_json")]
        change: MigrationChange,
    },
    /// A config server has another address.
    MoveServer {
        id: u64,
        from: SocketAddr,
        to: SocketAddr,
    },
    /// A machine with an empty directory becomes this host. The nodes of a former machine stay, and fetch their data again.
    ClaimHost {
        host: String,
        place: Place,
        machine: String,
    },
    /// One command removed many keys from these shards of a global instance.
    NoteGlobalRemovals {
        instance: String,
        removals: BTreeMap<ShardId, Removal>,
    },
    /// A host that a takeover without zones gave up has no writes of its own any more, or was removed.
    ForgetLostHost {
        host: String,
    },
    /// The store has ops in this timeline that the instance has lost. The instance goes on in a new timeline.
    LeaveTimeline {
        instance: String,
        timeline: ShardId,
    },
    /// As [`SlotChange::BeginMove`], although other moves into `to` are under way. Each shard comes with its epoch.
    BeginParallelMove {
        from: (ShardId, Epoch),
        to: (ShardId, Epoch),
        slots: SlotSet,
    },
    /// One mistake removed many keys from these shards. The event has the time before the first removal.
    NoteTimedRemovals {
        instance: String,
        removals: BTreeMap<ShardId, Removal>,
    },
    /// Hosts that the leader has chosen by the [ledger](crate::placement::ledger).
    ChangePlacement(PlacementChange),
    /// Switches the autoscaling of an instance on, changes it, or switches it off.
    SetAutoscaling {
        name: String,
        #[serde(with = "crate::as_json")]
        policy: Option<Autoscaling>,
        by: String,
    },
    /// Records the reason for a step of the autoscaling, or for a missing step. Rejected if autoscaling is off by now.
    NoteAutoscaling {
        name: String,
        message: String,
    },
    /// Adds the first CA for clients, or its successor. Rejected unless there are `present` CAs.
    AddClientAuthority {
        authority: trust::ClientAuthority,
        present: usize,
    },
    /// The successor of the CA for clients takes its place.
    DropClientAuthority,
    /// `None` removes a label.
    SetLabels {
        name: String,
        labels: BTreeMap<String, Option<String>>,
    },
    /// Where the changes of a [former shard](crate::resharding::model::FormerShard) end.
    NoteLogEnd {
        shard: ShardId,
        epoch: Epoch,
        #[serde(with = "crate::as_json")]
        end: protocol::feeds::LogEnd,
    },
}

/// What applying a command did.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Applied {
    /// Revision of the state after it.
    pub revision: u64,
    /// The event that it left.
    pub event: Option<u64>,
}

/// Why a command was not applied. The state is as before.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Rejected {
    #[error("the shard is in epoch {current}, the command was made for epoch {found}")]
    StaleEpoch { current: Epoch, found: Epoch },
    #[error("instance {0} exists already")]
    InstanceExists(String),
    #[error("endpoint {endpoint} belongs to instance {owner}")]
    EndpointTaken { endpoint: String, owner: String },
    #[error("no host has joined the cluster yet")]
    NoHost,
    #[error(
        "{nodes} nodes on hosts of their own need {nodes} hosts that are alive and not drained; there are {hosts}"
    )]
    FewHosts { nodes: usize, hosts: usize },
    #[error("there is no {0}")]
    NotFound(String),
    #[error("{0}")]
    Conflict(String),
}

/// Raft identifies a variant by its position, so later versions add their commands to [`Command`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AdministrationChange {
    People(PeopleChange),
    Alarms(AlarmChange),
    Access(AccessChange),
    /// The entry gets its number and its time when this command is applied.
    Audit(Box<AuditEntry>),
}
