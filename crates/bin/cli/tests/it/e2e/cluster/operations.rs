//! `pollux operation`, and a scaling whose leading config server is killed.

use rustix::process::Signal;
use serde_json::Value;
use testkit::cluster::{list, running};
use testkit::dataset::Dataset;
use testkit::site::Site;
use testkit::wait::eventually;
use testkit::workload::look;

use super::POLLUX;

/// The ID of the running operation, as soon as keys are being copied.
fn copying(site: &Site) -> String {
    eventually("keys to be copied", || {
        let output = site.pollux(&["operation", "list", "--running", "--json"]);
        let running: Value = serde_json::from_slice(&output.stdout).ok()?;
        let operation = list(&running).first()?;
        operation["doing"].as_str()?.contains("copied").then(|| operation["id"].to_string())
    })
}

#[test]
fn a_scaling_can_be_cancelled_and_outlasts_its_leader() {
    let site = running(POLLUX, &["--shards", "1", "--proxies", "1", "--config-servers", "3"]);
    let dataset = Dataset { keys: 20_000, fields: 100 };
    dataset.fill(&mut site.client());
    // The move cannot end before the limit is lifted.
    site.run_line("instance set default full-sync-bytes-per-second=1kb");
    let scale = || site.begin(&["instance", "scale", "default", "--shards", "2"]);

    let cancelled = scale();
    let id = copying(&site);
    site.run_line(&format!("operation cancel {id}"));
    let output = cancelled.wait_with_output().expect("pollux ends");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("has cancelled"), "{said}");
    assert_eq!(site.pollux(&["operation", "wait", &id]).status.code(), Some(1));
    site.wait_instance("default", "its former size", |it| list(&it["shards"]).len() == 1);

    let resumed = scale();
    let id = copying(&site);
    let killed = eventually("a leader", || site.leading_config_server());
    site.signal(killed, Signal::KILL);
    eventually("another leader", || site.leading_config_server().filter(|pid| *pid != killed));
    site.run_line("instance set default --unset full-sync-bytes-per-second");
    let output = resumed.wait_with_output().expect("pollux ends");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("default has 2 shards"), "{output:?}");
    site.run_line(&format!("operation wait {id}"));
    let held = look(&mut site.client(), dataset, &[]);
    assert!(held.is_clean(), "{held:?}\n{}", site.everything_printed());
}
