//! Types and bounds in the commands that bring an old state up to date.

use std::collections::{BTreeMap, BTreeSet};

use base::{NodeId, ProxyId, ShardId};
use serde::{Deserialize, Serialize};

/// The revisions that a restored state skips. Agents refuse orders that are older than their current orders.
pub const REVISIONS_MAX: u64 = 1 << 36;

/// How many nodes, shards and proxies may have been made after an older state: this many of each.
pub(crate) const MADE_MAX: u32 = 1000;

/// Whether `revision` is so far ahead of `own` that a restore or a takeover lies between them.
pub fn is_of_later_group(revision: u64, own: u64) -> bool {
    revision.saturating_sub(own) >= REVISIONS_MAX / 2
}

/// The processes that serve the endpoint of an instance, according to the reports of its hosts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EndpointOwner {
    /// The master of the instance's only shard.
    Master(ShardId),
    Proxies {
        /// The running proxies, with their hosts.
        proxies: BTreeMap<ProxyId, String>,
        /// Ports at which clients reach nodes.
        clients: BTreeMap<NodeId, u16>,
        /// Ports of other programs. No node gets these ports.
        taken: BTreeSet<u16>,
    },
}

/// The takeover by which the present group of config servers was founded.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Takeover {
    /// The hosts that were silent.
    pub lost_hosts: BTreeSet<String>,
    /// The instances that had a copy on the other hosts.
    pub instances: BTreeSet<String>,
    /// The config servers that had the votes before. Empty: the takeover was made by 0.3.0.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub voters: BTreeSet<u64>,
    /// The state knows the slot maps up to this version, so a host with such a map has nothing to add.
    #[serde(default)]
    pub known_routes: u64,
    /// No zone has failed, so there is no failback. Each host leaves `lost_hosts` when it has rejoined.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_without_zones: bool,
}
