//! How clients find the master of an instance: the Sentinel port and the DNS server of a config server.
//!
//! ```text
//!   client --RESP--> sentinel --+--> view: masters and replicas in the applied state
//!   client --DNS---> dns -------+--> freshness: is that state still current? <-- probe
//! ```
//!
//! Invariants
//! - Replies and events come from this server's own applied state, whichever server leads.
//! - A server that cannot confirm its state names only masters that answer its probes. Clients ask the next server for
//!   the other masters.
//! - The number of clients is bounded, and so is what each client may send, hold and leave unread.
//! - Only `SENTINEL FAILOVER` changes the state: it asks the leader for a switchover.

mod dns;
mod freshness;
mod options;
mod probe;
mod regions;
mod sentinel;
mod server;
mod view;

use std::sync::Arc;

use base::ClusterId;
use freshness::Freshness;
pub use options::{DnsOptions, SentinelOptions};
pub use probe::ping;
pub use server::ConfigServer;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Serves the Sentinel port and DNS until the future is dropped. Returns at once if `server` has no Sentinel port.
pub async fn serve(server: Arc<dyn ConfigServer>, cluster: ClusterId, options: SentinelOptions) {
    let Some(address) = options.addresses.get(&server.id()).copied() else { return };
    let (updates, freshness) = watch::channel(Freshness::new());
    // Dropping this future aborts these tasks.
    let mut tasks = JoinSet::new();
    tasks.spawn(probe::watch_masters(Arc::clone(&server), updates.clone()));
    tasks.spawn(freshness::confirm_regularly(Arc::clone(&server), updates));
    if let Some(dns) = options.dns.clone() {
        tasks.spawn(dns::serve(Arc::clone(&server), dns, freshness.clone()));
    }
    sentinel::serve(server, cluster, address, options, freshness).await;
}
