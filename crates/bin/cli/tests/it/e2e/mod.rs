//! End to end: `pollux up` with real clients. Each test has a directory and ports of its own.
//!
//! Tests run side by side with long leases, except those that `.config/nextest.toml` puts into the group `alone`.
//! A test whose name begins with `journey_` takes long, and runs only in `./test --only journeys` and `./test --all`.

mod backup;
mod clients;
mod cluster;
mod config_servers;
mod consequences;
mod damage;
mod disk;
mod drills;
mod durability;
mod failover;
mod full_sync;
mod host_run;
mod hosts;
mod import;
mod import_operation;
mod load;
mod migrate;
mod names;
mod network;
mod no_disk;
mod operate;
mod refusals;
mod regions;
mod restart;
mod restore;
mod routed;
mod sentinel;
mod serve;
mod settings;
mod specs;
mod switchover;
mod takeover;
mod trust;
mod upgrade;
mod verify;
mod versions;
mod vip;
mod zones;

use super::POLLUX;

/// For a test that waits for the end of a lease, or measures a failover. Call it before the test makes a site.
fn use_short_leases() {
    if let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") {
        assert_eq!(group, "alone", "add this test to that group in .config/nextest.toml");
    }
    testkit::leases::use_short_leases();
}
