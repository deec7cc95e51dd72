//! Requests to take over the data of a running Redis server.

use base::UnixMs;
use protocol::message::{Source, SourceState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::instance::CreateInstance;

/// Body of `POST /v1/imports`: creates an instance that follows a running server. `source` in its status shows the progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportRequest {
    pub instance: CreateInstance,
    pub source: Source,
}

/// Body of `POST /v1/instances/{name}/restore-file`: the data of a file replaces the data of the instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreFile {
    /// A server that has loaded the file, and has no writers. The server must run until the operation ends.
    pub source: Source,
    /// The name of the file, for the description of the operation.
    pub file: String,
    /// When the file was written, for the result.
    pub at_ms: UnixMs,
    /// The size of the file, for the result.
    pub bytes: u64,
    /// Restore the data although it does not fit into `maxmemory`, or onto the hosts.
    #[serde(default)]
    pub force: bool,
    /// Only check.
    #[serde(default)]
    pub dry_run: bool,
}

/// Body of `POST /v1/instances/{name}/cutover`: the instance replaces the server that it follows. The response is sent when
/// the instance accepts writes. A response of 409, 422 or 504 gives the reason, and means that nothing has changed.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CutoverRequest {
    /// No client writes to the source any more, so the cutover does not tell the source to refuse writes.
    #[serde(default)]
    pub writers_stopped: bool,
    /// The source is gone for good: the instance accepts writes with its current data. Refused while the source answers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub source_lost: bool,
    /// Cut over although the data is above `maxmemory`, or values differ.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// How long the last writes may take to arrive. The earlier comparison of values does not count toward this time.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
}

/// The instance has the data and takes writes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CutoverOutcome {
    pub instance: String,
    pub endpoint: String,
    /// The state of the import when the last write had arrived.
    pub source: SourceState,
    /// The time from the first write that the source refused until the instance accepted writes.
    pub unavailable_ms: u64,
}
