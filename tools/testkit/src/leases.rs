//! The length of leases in the clusters that tests start.
//!
//! A master whose lease ends closes the connections of its clients. The product's lease of 2 s ends when a busy machine
//! stalls, so tests get longer leases by default. A killed master is replaced as quickly as ever: its death is proven.
//!
//! Only a debug build of `pollux` takes longer leases.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The lease of the product.
pub const SHORT: Duration = Duration::from_secs(2);
/// The default of tests. A stopped master is still replaced before a proxy gives up on its shard, which is after 10 s.
pub const LONG: Duration = Duration::from_secs(6);

/// Config servers add this many ms to the lease, and to the times after which a silent node or host is given up.
/// They also double the timeouts of Raft.
const VARIABLE: &str = "POLLUX_TEST_EXTRA_LEASE_MS";

static IS_SHORT: AtomicBool = AtomicBool::new(false);

/// Gives the product's own leases to all sites that this process makes from now on.
///
/// For measurements, and for tests that wait for the end of a lease.
pub fn use_short_leases() {
    IS_SHORT.store(true, Ordering::Relaxed);
}

/// The environment variable for the config servers of a new cluster, if they need one.
pub fn variable() -> Option<(String, String)> {
    let extra_ms = LONG.saturating_sub(SHORT).as_millis();
    (!IS_SHORT.load(Ordering::Relaxed)).then(|| (VARIABLE.to_owned(), extra_ms.to_string()))
}
