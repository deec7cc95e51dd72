//! What an agent sends to a proxy (`POLLUX SETTINGS`), and what the proxy reports (`POLLUX STATE`).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base::ProxyId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Capabilities;

/// What one proxy should be. One that is not named in the orders of its host is stopped, and its directory removed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProxyOrder {
    pub proxy: ProxyId,
    pub instance: String,
    /// Where clients reach it. Proxies of one instance on one host share it.
    pub listen: SocketAddr,
    /// `redis.conf` parameters of the instance.
    #[serde(default)]
    pub params: BTreeMap<String, String>,
    /// Users of the instance: their rules by name.
    #[serde(default)]
    pub users: BTreeMap<String, String>,
    /// Version of parameters and users.
    #[serde(default)]
    pub settings: u64,
}

/// What a proxy says of itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProxyState {
    /// Where it listens; `None`: it cannot.
    #[serde(default)]
    pub listens: Option<SocketAddr>,
    #[serde(default)]
    pub clients: u64,
    /// Version of the routes that it goes by; 0: none.
    #[serde(default)]
    pub routes: u64,
    /// Version of parameters and users; 0: none.
    #[serde(default)]
    pub settings: u64,
    /// Version of the access rules; 0: none were ever set. `None`: it is of an older version, and knows none.
    #[serde(default)]
    pub access: Option<u64>,
    /// It takes no new clients and ends with the last one.
    #[serde(default)]
    pub draining: bool,
    #[serde(default)]
    pub error: Option<String>,
    /// The features that the program understands. Version 0.2.0 reports none.
    #[serde(default)]
    pub capabilities: Capabilities,
}
