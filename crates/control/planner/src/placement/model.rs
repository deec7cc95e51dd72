//! A proxy as it is stored.

use base::ProxyId;
use serde::{Deserialize, Serialize};

/// A process that serves clients of an instance, and knows in which shard each key is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proxy {
    pub id: ProxyId,
    pub instance: String,
    pub host: String,
    /// The proxy served clients at the last check. Clients learn of proxies without this flag only if no proxy serves.
    #[serde(default)]
    pub serves: bool,
    /// The place of the proxy's host in the line for an address that moves. `None` comes first: the proxy has served since before
    /// the instance had such an address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rank: Option<u64>,
}
