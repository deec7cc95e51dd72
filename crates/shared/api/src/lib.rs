//! The REST contract: every JSON body that config servers, agents, nodes and the command line exchange.
//!
//! ```text
//!   node --NodeState--> agent --HostReport--> config server --HostOrders--> agent --POLLUX ...--> node
//!                                             config server --Status, Event, ApiError--> people
//! ```
//!
//! Rules of the contract
//! - Ids are text (`"node-1"`, `"shard-0"`), epochs, OpIDs, counts and milliseconds are numbers.
//! - A reader ignores fields that it does not know, and a missing field has its documented default, so that
//!   two neighbouring versions understand each other.
//! - What crosses a host carries cluster id and epoch, and a mismatch is refused.

mod access;
mod advice;
mod alarm;
mod audit;
mod autoscaling;
mod backoff;
mod backup;
mod browse;
mod capacity;
#[cfg(feature = "client")]
pub mod client;
mod drill;
mod endpoint;
mod error;
mod event;
mod feed;
mod global;
mod health;
mod host;
mod import;
mod instance;
mod join;
mod logs;
mod lost;
pub mod majority;
mod metrics;
mod migration;
mod operation;
mod people;
pub mod progress;
pub mod proof;
mod proxy;
mod recovery;
pub mod routes;
mod scaling;
mod settings;
mod spec;
mod status;
mod store_name;
mod summons;
mod takeover;
mod trust;
mod upgrade;
mod vip;
mod worker;
mod zone;

pub use access::{
    Access, AccessGroup, AccessGroups, AccessLimits, AccessRules, CHANGED_NETWORKS_COUNT_MAX,
    ChangeAccess, ChangeGroup, NETWORKS_COUNT_MAX,
};
pub use advice::{Advice, Suggestion};
pub use alarm::{
    AddContact, Alarm, AlarmRule, Alarms, ChangeAlarm, Contact, MailServer, NewSilence, Severity,
    Silence, WebhookFormat,
};
pub use audit::{AuditEntry, RECORDS_COUNT_MAX};
pub use autoscaling::{Autoscaling, AutoscalingStatus, Bounds};
pub use backoff::Backoff;
pub use backup::{
    ARCHIVE_WAIT_MS_MAX, ArchiveOrder, ArchiveState, Backup, BackupFile, BackupOrder, BackupPolicy,
    ChangeBackupPolicy, Check, CheckOutcome, DeletedInstance, Description, Destination, Examples,
    ExportBackup, Exported, FindBackups, FormerName, JobResult, JobState, JobStatus, KeysOutcome,
    KeysRequest, LeftArchive, LogNeed, NEVER, Origin, Point, RecoveryPlan, RecoveryStatus,
    RestoreRequest, Restored, Restoring, SHARED, Seed, ShardPlan, Target, TargetNode, TransferJob,
    TransferReport, TransferTask, Undelete, is_shared,
};
pub use browse::*;
pub use capacity::{Capacity, Evenness, Handover, Loss, NodeMove, RebalancePlan, RebalanceRequest};
pub use drill::{
    CutObstacle, CutReport, CutResult, DrillKind, DrillOrder, DrillPlan, DrillRequest, NetworkCut,
    Victim,
};
pub use endpoint::{
    ANY_TLS_PORT, CertificateOrder, ClientCa, EndpointOrders, InstanceCertificate,
    InstanceCertificateRequest, RelayOrder, RelayTarget, RotateClientCa,
};
pub use error::{ApiError, ErrorCode};
pub use event::{Candidate, Cause, Event, EventKind, MoveRecord, PhaseTiming, Sample};
pub use feed::{CreateFeed, FeedGroupStatus, FeedStatus, SendLog};
pub use global::{
    ChangeGlobal, ChannelStatus, CreateGlobal, GlobalConflict, GlobalHealth, GlobalInvite,
    GlobalStatus, GlobalToken, HealthConditions, JoinGlobal, KeyDifference, LeaveGlobal,
    MissingWrites, NoGlobalToken, OldKeys, PromotePlan, PromoteRegion, REGION_SILENT_MS,
    RegionComparison, RegionMetrics, RegionState, RegionStatus, VerifyGlobal,
};
pub use health::{Health, HealthWord, InstanceHealth, Live};
pub use host::{
    Agent, CertificateRequest, ChangeHost, HostOrders, HostReport, LastExit, LeaseGrant, NodeOrder,
    NodeReport, ProcessId, ProcessState, Renewal, Renewed, ReportNumber, Role, Settings,
    TrustOrder,
};
pub use import::{CutoverOutcome, CutoverRequest, ImportRequest, RestoreFile};
pub use instance::{
    ChangeInstance, CreateInstance, Edition, FailoverOutcome, FailoverRequest, HOST_BIND,
    InstanceSummary, PROXIES, PROXIES_DEFAULT, SHARDS, ValidationError, VerifyOrdered, check_bind,
    endpoint, is_instance_name, shards_text, size_text,
};
pub use join::{
    AddServer, CreateInvite, INVITE_HOSTS, INVITE_SECONDS_MAX, InviteStatus, Invited, JoinAnswer,
    JoinRequest, JoiningHost, MACHINE_HEADER, NAME_BYTES_MAX, NoToken, Place, ServerAdded, Token,
    is_name,
};
pub use logs::{LOG_LINES_MAX, LogAnswer, LogLine, LogPart, LogQuestion, Logs};
pub use lost::{ArchivedShard, RestoreShard, ShardRestored};
pub use metrics::{
    LatestMetrics, MetricName, MetricsAnswer, MetricsReport, MetricsSample, Series, TopKeysAnswer,
};
pub use migration::*;
pub use operation::{OperationKind, OperationState, OperationStatus};
pub use people::{
    ApiToken, Approval, BY_HEADER, CSRF_HEADER, ChangePerson, CreateLink, CreateToken, Link,
    OpenId, OpenSession, Person, PersonRole, SESSION_COOKIE, SessionStatus, SignIn, SignInWays,
    TokenCreated, approval_code, is_person_name,
};
// The REST API passes on what nodes and proxies report.
pub use protocol::message::*;
pub use protocol::{Capabilities, Capability, ProcessKind};
pub use proxy::{ProxyReport, ProxyStatus, ProxyWord, ScalePlan, ScaleRequest};
pub use recovery::{
    BackupCut, CutOffer, EarlierPart, EraseRequest, Erased, Erasure, PlanNotes, ProbeStep,
    ShardMemory,
};
pub use scaling::{MoveStatus, ScalingStatus};
pub use settings::{InstanceSettings, ParameterInfo, SettingsChange};
pub use spec::{ChangeSpec, Spec};
pub use status::{
    CapabilityStatus, ClusterStatus, HostStatus, HostWord, InstanceStatus, MemberStatus,
    MissingCapabilities, NodeStatus, Regrouping, ShardStatus, StateWord, Status,
};
pub use store_name::StoreName;
pub use summons::Summons;
pub use takeover::{SurvivingCopy, TakeoverPlan, TakeoverRequest, TakeoverShard};
pub use upgrade::{
    MaintenanceWindow, PROGRAM_BYTES_MAX, PROGRAM_PART_BYTES, Program, ProgramOrder, ProgramReport,
    ProgramState, ProgramTask, ProgramVersion, ServiceStatus, Sha256, UpgradeRequest, UpgradeStage,
    UpgradeStatus,
};
pub use vip::{Network, ROUTED, VipStatus, Vips};
pub use worker::{
    ArchivePlace, ChannelSource, ChannelWork, JobOrder, JobWork, NodeAccess, NodeArchive,
    SeedProgress, WorkerOrders,
};
pub use zone::{SwitchZones, ZoneMove, ZonePair, ZonePlan, ZoneStatus, ZoneWay};

pub use self::trust::{AuthorityStatus, Trust, TrustStage, TrustStatus};

/// Header that carries the cluster secret on every internal request.
pub const SECRET_HEADER: &str = "x-pollux-secret";
/// Header that carries the cluster id on every internal request; a foreign one is refused first.
pub const CLUSTER_HEADER: &str = "x-pollux-cluster";
/// Header of a 421 answer: `host:port` of the config server that leads, when known.
pub const LEADER_HEADER: &str = "x-pollux-leader";
