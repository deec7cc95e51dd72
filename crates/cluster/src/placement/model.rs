//! A proxy as it is stored.

use base::ProxyId;
use serde::{Deserialize, Serialize};

/// A process that serves clients of an instance, and knows in which shard each key is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proxy {
    pub id: ProxyId,
    pub instance: String,
    pub host: String,
    /// Clients found it there when it was last looked at: others are named to them only where none does.
    #[serde(default)]
    pub serves: bool,
}
