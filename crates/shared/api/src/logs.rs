//! The logs of nodes and proxies. The leader asks the agents when a user asks the leader.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most lines that a request may ask for.
pub const LOG_LINES_MAX: usize = 1000;

/// `GET /v1/instances/{name}/logs`
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Logs {
    /// In the order of their times, which come from the clocks of the hosts.
    pub lines: Vec<LogLine>,
    /// The value of `after` that asks for the lines after these.
    pub cursor: String,
    /// Hosts that have not answered. Their lines come with a later request.
    pub silent_hosts: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// `node-3` or `proxy-1`.
    pub process: String,
    pub host: String,
    pub text: String,
}

/// A question in the orders of a host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogQuestion {
    pub number: u64,
    /// By process: the offset in its log from which to read. `None`: the last `lines`.
    pub offsets: BTreeMap<String, Option<u64>>,
    pub lines: usize,
    /// The most bytes of each log.
    pub bytes_max: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogAnswer {
    pub number: u64,
    /// By process.
    pub parts: BTreeMap<String, LogPart>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogPart {
    pub text: String,
    /// The offset after the text.
    pub end: u64,
}
