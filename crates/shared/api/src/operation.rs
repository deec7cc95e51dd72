//! Operations: all work that takes longer than a request.

use base::{ShardId, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{ApiError, JobResult, JobStatus, PersonRole};

/// One operation, running or ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OperationStatus {
    pub id: u64,
    pub kind: OperationKind,
    pub instance: Option<String>,
    /// Distinguishes instances that have had the same name.
    pub instance_id: Option<ShardId>,
    /// The request in words, such as `drain host b`.
    pub description: String,
    /// The user or token that asked for the operation.
    pub by: String,
    pub state: OperationState,
    /// The last committed phase. A new leader resumes the operation from this phase.
    pub phase: String,
    /// 0..=100.
    pub percent: u8,
    /// The current work, or the reason for waiting. Empty at the end.
    pub doing: String,
    pub begun_ms: UnixMs,
    pub ended_ms: Option<UnixMs>,
    pub can_cancel: bool,
    /// The operation is in the Raft state, so the next leader goes on with it.
    pub is_durable: bool,
    /// In the state `done`: the result. The route that begins this kind of operation describes its type.
    pub result: Option<Value>,
    /// In the states `failed` and `cancelled`.
    pub error: Option<ApiError>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OperationKind {
    Restore,
    Clone,
    UndoRestore,
    RestoreShard,
    Backup,
    Import,
    Cutover,
    Scale,
    Edition,
    Drain,
    Rebalance,
    ZoneFailover,
    ZoneFailback,
    GlobalCreate,
    GlobalJoin,
    GlobalChange,
    GlobalLeave,
    GlobalRemove,
    GlobalPromote,
    GlobalVerify,
    VerifyBackup,
    ExportBackup,
    DeleteBackup,
    Erase,
    RemoveKeys,
    Upgrade,
    UpgradeBack,
    MigrationStart,
    MigrationVerify,
    MigrationCutover,
    MigrationBack,
    /// Counts keys or finds their prefixes. Not shown in the list of operations.
    SearchKeys,
    /// Reads a store and changes nothing. Not shown in the list of operations.
    Query,
    /// A kind that only a newer version knows.
    #[serde(other)]
    Other,
}

impl OperationKind {
    pub fn is_listed(self) -> bool {
        !matches!(self, OperationKind::SearchKeys | OperationKind::Query)
    }

    /// Whether progress and result are only for users who may see data.
    pub fn names_keys(self) -> bool {
        matches!(
            self,
            OperationKind::RemoveKeys
                | OperationKind::SearchKeys
                | OperationKind::GlobalVerify
                | OperationKind::MigrationStart
                | OperationKind::MigrationVerify
                | OperationKind::MigrationCutover
                | OperationKind::MigrationBack
        )
    }

    /// The role that may cancel such an operation: the role that may begin it.
    pub fn role(self) -> PersonRole {
        match self {
            OperationKind::Import
            | OperationKind::MigrationStart
            | OperationKind::Drain
            | OperationKind::Rebalance
            | OperationKind::Erase
            | OperationKind::GlobalCreate
            | OperationKind::GlobalJoin
            | OperationKind::GlobalLeave
            | OperationKind::GlobalRemove
            | OperationKind::GlobalPromote
            | OperationKind::Upgrade
            | OperationKind::UpgradeBack
            | OperationKind::ZoneFailover
            | OperationKind::ZoneFailback => PersonRole::Administrator,
            _ => PersonRole::Operator,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OperationState {
    Running,
    /// A user has cancelled the operation, and its work is being rolled back.
    Cancelling,
    Done,
    Failed,
    Cancelled,
}

impl std::fmt::Display for OperationState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Converts an operation to the response of `/v1/jobs/{id}`.
impl From<OperationStatus> for JobStatus {
    fn from(status: OperationStatus) -> JobStatus {
        let OperationStatus { id, percent, doing, state, result, error, .. } = status;
        let result = match error {
            Some(error) => Some(JobResult::Failed(error.to_string())),
            None if state == OperationState::Done => {
                Some(JobResult::Done(result.unwrap_or_default()))
            }
            None => None,
        };
        JobStatus { id, percent, doing, result }
    }
}
