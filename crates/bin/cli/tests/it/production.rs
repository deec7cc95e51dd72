//! The commands of the manual's first pages work as they are written.

use std::path::Path;
use std::process::Command;

use crate::POLLUX;

fn follow(script: &str, options: &[&str]) {
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/production").join(script);
    let output = Command::new(script).arg(POLLUX).args(options).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{report}\n{errors}");
}

/// `docs/guides/install.md`: three hosts are founded, lose a master, and are upgraded.
#[test]
fn processes_of_three_hosts_follow_the_page() {
    follow("run", &[]);
}

/// `docs/start/first-hour.md`: a failover, a point-in-time recovery and a scaling.
#[test]
fn the_first_hour_works_as_written() {
    follow("first-hour", &[]);
}

#[test]
fn journey_of_the_first_hour_from_another_network_as_an_operator() {
    follow("first-hour", &["--laptop"]);
}
