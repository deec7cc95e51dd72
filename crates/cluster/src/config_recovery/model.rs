//! Types and bounds in the commands that bring an old state up to date.

use std::collections::{BTreeMap, BTreeSet};

use base::{NodeId, ProxyId, ShardId};
use serde::{Deserialize, Serialize};

/// Changes of the state. Agents refuse orders that are older than those they hold.
pub const REVISIONS_MAX: u64 = 1 << 36;

/// Who has the endpoint of an instance, as its hosts remember it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EndpointOwner {
    /// The master of its only shard.
    Master(ShardId),
    Proxies {
        /// Those that run, with their hosts.
        proxies: BTreeMap<ProxyId, String>,
        /// Ports at which clients reach nodes.
        clients: BTreeMap<NodeId, u16>,
        /// Ports that others have: no further node gets them.
        taken: BTreeSet<u16>,
    },
}
