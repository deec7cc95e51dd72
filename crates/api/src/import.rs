//! Requests to take over the data of a running Redis server.

use protocol::message::{Source, SourceState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::instance::CreateInstance;

/// Body of `POST /v1/imports`: creates an instance that follows a running server. `source` of its status tells how far it is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportRequest {
    pub instance: CreateInstance,
    pub source: Source,
}

/// Body of `POST /v1/instances/{name}/cutover`: lets the instance take the place of the server that it follows. Answered when it takes writes; or
/// with 409, 422 or 504 and the reason, when all stays as it was.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CutoverRequest {
    /// Nobody writes to the source any more: it is not told to refuse writes.
    #[serde(default)]
    pub writers_stopped: bool,
    /// The source is gone for good: the instance takes writes with what it has. Refused while the source answers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub source_lost: bool,
    /// Cut over although the data is above `maxmemory`, or values differ.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// How long the last writes may take to arrive. The comparison of values before them does not count.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
}

/// The instance has the data and takes writes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CutoverOutcome {
    pub instance: String,
    pub endpoint: String,
    /// How it was when the last write had arrived.
    pub source: SourceState,
    /// From the first write that the source refused until the instance took writes.
    pub unavailable_ms: u64,
}
