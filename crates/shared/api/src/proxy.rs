//! Proxies: what agents are told of them, what they tell, and what people see.

use base::ProxyId;
use protocol::message::ProxyState;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::host::{LastExit, ProcessState};

/// What an agent knows about one proxy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProxyReport {
    pub proxy: ProxyId,
    pub process: ProcessState,
    /// Its newest answer to `POLLUX STATE`.
    #[serde(default)]
    pub state: Option<ProxyState>,
    /// What keeps the agent from carrying out the order, or the proxy from serving, in words for a person.
    #[serde(default)]
    pub error: Option<String>,
    /// How the newest process of the proxy that is gone came to its end; kept while the next one runs.
    #[serde(default)]
    pub last_exit: Option<LastExit>,
}

/// A proxy in the status of its instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProxyStatus {
    pub id: ProxyId,
    pub host: String,
    pub pid: Option<u32>,
    /// `ip:port` where clients reach it.
    pub address: String,
    pub clients: u64,
    pub state: ProxyWord,
    #[serde(default)]
    pub error: Option<String>,
}

/// One word for a proxy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProxyWord {
    /// The process is being started or has not answered yet.
    Starting,
    /// It takes clients and knows every shard.
    Serving,
    /// It lets its clients finish and takes no new ones.
    Draining,
    /// No process, or no sign of it.
    Down,
}

impl std::fmt::Display for ProxyWord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            ProxyWord::Starting => "starting",
            ProxyWord::Serving => "serving",
            ProxyWord::Draining => "draining",
            ProxyWord::Down => "down",
        })
    }
}

/// Body of `POST /v1/instances/{name}/scale`: what is named is changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScaleRequest {
    #[serde(default)]
    pub shards: Option<u16>,
    #[serde(default)]
    pub proxies: Option<u16>,
    /// Replicas a shard.
    #[serde(default)]
    pub replicas: Option<u8>,
    /// Only tell what would be done.
    #[serde(default)]
    pub dry_run: bool,
    /// Go on although memory, disks or clocks speak against it. Keys may be evicted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// Answer of the same: what is done from now on, or would be. The status of the instance tells how far that is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScalePlan {
    pub instance: String,
    /// In words; none: the instance has that size, or is on the way to it.
    pub steps: Vec<String>,
    /// The slots that change their shard, in words.
    #[serde(default)]
    pub moves: Vec<String>,
    /// What `force` has overridden, what stops working or gets much dearer, and what could not be checked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The operation that tracks the scaling. No operation is recorded while a config server runs 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}
