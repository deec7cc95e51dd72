//! The audit log: who changed what, when, from where, and what came of it.

use base::UnixMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Events, or entries of the audit log, that one answer has at most.
pub const RECORDS_COUNT_MAX: usize = 1000;

/// Somebody has changed something, or was refused to: people, programs with a token, and the command line. Config servers keep entries for
/// 90 days. More than 64 MiB of them are kept no longer than there is room. If one person adds too many, the rest are only counted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    /// Grows by one with each entry. After a restore of the config servers many numbers are left out.
    pub number: u64,
    pub at_ms: UnixMs,
    /// `alice`, `token deploy`, or `cluster secret` with what the caller says of itself.
    pub who: String,
    /// IP address of the caller.
    #[serde(default)]
    pub from: String,
    /// In words or as a command: `PATCH /v1/instances/shop`, `DEL user:1`.
    pub what: String,
    #[serde(default)]
    pub instance: Option<String>,
    /// What was asked for, without secrets; at most 1 KiB.
    #[serde(default)]
    pub details: String,
    /// `ok`, or why it was refused or failed.
    pub result: String,
}
