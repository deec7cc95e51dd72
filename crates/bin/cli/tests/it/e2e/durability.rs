//! Classes of durability, and the loss of all config servers.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use testkit::leases;
use testkit::oracle::{Oracle, judge};
use testkit::site::{Site, master, pid, signal};
use testkit::wait::eventually;

use super::POLLUX;

fn set(site: &Site, durability: &str) {
    site.run(&["instance", "set", "default", "--durability", durability]);
}

#[test]
fn a_killed_master_takes_no_acknowledged_write_with_it() {
    let site = Site::running(POLLUX, &[]);
    let oracle = Oracle::start(&site.endpoint(), 4);
    oracle.wait_for(200);
    // Changed under load; what is acknowledged from here on is safe.
    set(&site, "sync");
    oracle.wait_for(200);
    for _ in 0..3 {
        let before = site.wait_ready();
        oracle.wait_for(500);
        let old = master(&before).clone();
        signal(pid(&old), Signal::KILL);
        site.wait_shard("a new master", |shard| {
            shard["master"].is_string() && shard["master"] != old["id"]
        });
        oracle.wait_for(200);
    }
    site.wait_ready();
    let accounts = oracle.stop();
    let verdict = judge(&mut site.client(), &accounts);
    assert!(verdict.is_clean(), "{verdict:?}\n{}", site.everything_printed());
}

#[test]
fn a_shard_goes_on_without_config_servers() {
    let site = Site::running(POLLUX, &["--config-servers", "3"]);
    set(&site, "sync");
    let before = site.wait_ready();
    let oracle = Oracle::start(&site.endpoint(), 2);
    oracle.wait_for(100);
    oracle.take_longest_gap();
    let stopped = site.pids_of("config");
    assert_eq!(stopped.len(), 3, "{}", site.everything_printed());
    // Stopped, not killed: `pollux up` would start them again at once.
    stopped.iter().for_each(|pid| signal(*pid, Signal::STOP));
    // Longer than the lease and the first promise of the replica together.
    let end = Instant::now() + 2 * leases::LONG + Duration::from_secs(2);
    while Instant::now() < end {
        oracle.wait_for(20);
    }
    stopped.iter().for_each(|pid| signal(*pid, Signal::CONT));
    let after =
        eventually("the config servers", || site.status().is_some().then(|| site.wait_ready()));
    assert_eq!((&after["epoch"], &after["master"]), (&before["epoch"], &before["master"]));
    oracle.wait_for(100);
    let accounts = oracle.stop();
    assert!(accounts.iter().all(|account| account.unknown.is_empty()), "a connection was lost");
    assert!(judge(&mut site.client(), &accounts).is_clean());
}
