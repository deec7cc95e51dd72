//! Failures that are provoked on purpose: what is broken, what is reported, and what is refused.

use std::process::Output;

use serde_json::Value;
use testkit::hosts::Hosts;
use testkit::site::{Site, master};
use testkit::wait::eventually;
use wire::resp::response::Response;

use super::POLLUX;

fn report(output: &Output, printed: impl Fn() -> String) -> Value {
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{}", printed());
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn refused(output: &Output, code: i32, says: &str) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(text.contains(says), "{says}: {text}");
}

#[test]
fn a_drill_kills_the_master_and_tells_what_that_cost() {
    let site = Site::running(POLLUX, &["--requirepass", "open"]);
    let before = site.wait_ready();
    let old = master(&before)["id"].clone();
    // Nothing is broken without a word of the person, for want of a second host, or where nobody could write.
    refused(&site.pollux(&["drill", "process", "default"]), 2, "--yes");
    refused(&site.pollux(&["drill", "host", "default", "--yes"]), 1, "the only one");
    refused(&site.pollux(&["drill", "process", "nothing", "--yes"]), 1, "no instance");
    assert_eq!(site.wait_ready()["epoch"], before["epoch"]);

    let command = ["drill", "process", "default", "--yes", "--json", "--password", "open"];
    let report = report(&site.pollux(&command), || site.everything_printed());
    assert_eq!((&report["old_master"], &report["is_back"]), (&old, &Value::Bool(true)), "{report}");
    assert_ne!(report["new_master"], old);
    assert!(report["decision"].as_str().unwrap().contains("was killed by a drill"), "{report}");
    assert!(report["writes"]["acknowledged"].as_u64().unwrap() > 20, "{report}");
    // What it lost of its own it must have heard of.
    let lost = report["writes"]["lost"].as_u64().expect("it was read back");
    assert!(lost <= report["discarded_ops"].as_u64().unwrap(), "{report}");
    assert!(report["without_write_ms"].is_u64() && report["detection_ms"].is_u64(), "{report}");

    let events = site.pollux(&["events", "--json"]);
    let events: Vec<Value> = serde_json::from_slice(&events.stdout).unwrap();
    let failover = events.iter().find(|event| event["kind"] == "failover").expect("an event");
    assert_eq!(failover["drill"], report["drill"], "it is told from an accident");
    let mut client = site.client();
    client.call(&[b"AUTH", b"open"]).unwrap();
    assert_eq!(client.call(&[b"DBSIZE"]).unwrap(), Response::Integer(0), "nothing is left behind");
}

/// The config server on that host falls silent as well, so the others have to do without it.
#[test]
fn a_drill_takes_a_host_away_and_it_comes_back_by_itself() {
    let mut hosts = Hosts::found(POLLUX, &["--zone", "z1"]);
    hosts.first.wait_ready();
    hosts.join("b", &["--zone", "z2"]);
    let wait_master = |hosts: &Hosts, on: &str| {
        hosts.first.wait_shard("two nodes on two hosts, in sync", |shard| {
            let nodes = shard["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            let is_well = |node: &Value| node["state"] == "in-sync" && node["in_sync"] == true;
            nodes.len() == 2
                && nodes[0]["host"] != nodes[1]["host"]
                && nodes.iter().all(is_well)
                && nodes.iter().any(|node| node["id"] == shard["master"] && node["host"] == on)
        })
    };
    wait_master(&hosts, "a");
    let drill = ["drill", "host", "default", "--for", "10s", "--yes", "--json"];
    refused(&hosts.first.pollux(&drill), 1, "1 of 1 config servers");
    hosts.join_config_server_at("b-config", 2);
    hosts.join_config_server("c");
    eventually("three votes", || {
        let output = hosts.first.pollux(&["config", "list", "--json"]);
        let servers: Value = serde_json::from_slice(&output.stdout).ok()?;
        let members = servers["members"].as_array()?;
        (members.len() == 3 && members.iter().all(|one| one["voter"] == true)).then_some(())
    });
    hosts.first.run(&["instance", "failover", "default"]);
    wait_master(&hosts, "b");

    let report = report(&hosts.first.pollux(&drill), || hosts.everything_printed());
    assert_eq!(report["hosts"], serde_json::json!(["b"]), "{report}");
    assert_eq!(report["is_back"], true, "{report}");
    assert!(report["decision"].as_str().unwrap().contains("its lease has ended"), "{report}");
    // Nobody could know of it earlier than by the silence of the host, and of the master at its replica.
    assert!(report["detection_ms"].as_u64().unwrap() >= 1_800, "{report}");
    wait_master(&hosts, "a");
    let printed = hosts.everything_printed();
    assert!(printed.contains("this server is gone with its host"), "{printed}");
    assert!(printed.contains("this host is as good as gone"), "{printed}");
}
