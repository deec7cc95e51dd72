//! Where the Sentinel port and the DNS server listen.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::server::ServerId;

/// The Sentinel ports of a cluster.
#[derive(Clone, Default)]
pub struct SentinelOptions {
    /// Where each config server listens, this one included.
    pub addresses: BTreeMap<ServerId, SocketAddr>,
    /// `requirepass` of Redis Sentinel. Without a password every client may query, and local clients may start a failover.
    pub password: Option<String>,
    /// `None`: this config server runs no DNS server.
    pub dns: Option<DnsOptions>,
}

impl std::fmt::Debug for SentinelOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SentinelOptions")
            .field("addresses", &self.addresses)
            .field("dns", &self.dns)
            .finish_non_exhaustive()
    }
}

/// The address and the zone of the DNS server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsOptions {
    pub listen: SocketAddr,
    /// `db.example.org`
    pub zone: String,
}
