//! One bit flipped in a replica's memory: `pollux instance verify` finds it, and everybody hears of it.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::Client;
use testkit::site::{Site, master, replica, signal};
use testkit::wait::eventually;
use wire::resp::response::Response;

use super::POLLUX;

/// The only shard of the instance with that name.
fn shard(site: &Site, name: &str) -> Option<Value> {
    let status = site.status()?;
    let instance = status["instances"].as_array()?.iter().find(|i| i["name"] == name)?.clone();
    let shard = instance["shards"].get(0)?.clone();
    let nodes = shard["nodes"].as_array()?;
    let is_ready = nodes.len() == 2 && nodes.iter().all(|node| node["state"] == "in-sync");
    (is_ready && !shard["master"].is_null()).then_some(shard)
}

/// A connection to a node's own address, as an agent has it.
pub(super) fn link(site: &Site, shard: &Value, node: &Value) -> Client {
    let layout = fs::read(site.data().join("pollux.json")).unwrap();
    let layout: Value = serde_json::from_slice(&layout).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let mut client = Client::connect(node["address"].as_str().unwrap()).unwrap();
    let (cluster, secret) = (text(&layout["cluster"]), text(&layout["secret"]));
    let id = text(&shard["id"]);
    let hello = ["POLLUX", "HELLO", "1", &cluster, &id, "agent", "1", "0", &secret];
    let answer = client.call(&hello.map(str::as_bytes)).unwrap();
    assert!(!matches!(answer, Response::Error(_)), "{answer:?}");
    client
}

#[test]
fn a_flipped_bit_in_a_replicas_memory_is_found() {
    let site = Site::running(POLLUX, &[]);
    site.wait_ready();
    let said = site.run_line("instance verify default");
    assert!(said.contains(" equal"), "{said}");

    let endpoint = testkit::ports::free_address();
    let (port, allowed) = (endpoint.port().to_string(), "enable-debug-command=yes");
    let made = ["instance", "create", "spoiled", "--port", &port, "--set", allowed];
    assert!(site.pollux(&made).status.success());
    let before = eventually("the second instance", || shard(&site, "spoiled"));
    let mut client = eventually("its endpoint", || Client::connect(&endpoint.to_string()).ok());
    for number in 0..1_000 {
        client.call(&[b"SET", format!("key:{number}").as_bytes(), b"value"]).unwrap();
    }
    eventually("equal OpIDs", || {
        let shard = shard(&site, "spoiled")?;
        // A status from before the writes has equal OpIDs too.
        let opid = &master(&shard)["opid"];
        (opid.as_u64() >= Some(1_000) && *opid == replica(&shard)["opid"]).then_some(())
    });
    let flip: [&[u8]; 4] = [b"POLLUX", b"FLIP", b"0", b"key:77"];
    let flipped = link(&site, &before, replica(&before)).call(&flip).unwrap();
    assert_eq!(flipped, Response::Simple("OK".into()));

    let found = site.pollux(&["instance", "verify", "spoiled", "--json"]);
    assert_eq!(found.status.code(), Some(1), "{}", String::from_utf8_lossy(&found.stderr));
    let rows: Value = serde_json::from_slice(&found.stdout).unwrap();
    let slot = base::Slot::of(b"key:77").get();
    let row = &rows[0];
    assert_eq!((&row["verdict"], &row["node"]), (&"different".into(), &replica(&before)["id"]));
    assert_eq!((&row["different"], &row["slots_equal"]), (&vec![slot].into(), &16_383.into()));

    // Status, events, and the log of the node tell of it; the other instance is as it was.
    let node = replica(&before)["id"].as_str().unwrap();
    let what = format!("1 of 16384 slots differ ({slot}) as of op");
    let told = |args: &[&str]| String::from_utf8_lossy(&site.pollux(args).stdout).into_owned();
    let line = format!("{node}: DOES NOT HOLD WHAT ITS MASTER HOLDS: {what}");
    eventually(&line, || told(&["status"]).contains(&line).then_some(()));
    let event = format!("{node} does not hold what its master holds: {what}");
    eventually(&event, || told(&["events"]).contains(&event).then_some(()));
    let text = told(&["instance", "verify", "default"]);
    assert!(text.contains(" equal"), "{text}");

    // The master's value is written once more, and the next comparison takes the word back.
    client.call(&[b"SET", b"key:77", b"value"]).unwrap();
    site.run(&["instance", "verify", "spoiled"]);
    let again = format!("{node} holds what its master holds again");
    eventually(&again, || told(&["events"]).contains(&again).then_some(()));
}

#[test]
fn journey_of_a_comparison_whose_result_a_switchover_takes_away() {
    let site = Site::running(POLLUX, &["--set", "enable-debug-command=yes"]);
    site.wait_ready();
    assert_eq!(site.client().say("DEBUG POPULATE 500000"), Response::Simple("OK".into()));
    let verify = site.begin(&["instance", "verify", "default", "--timeout", "40"]);
    let has_answered = |node: &Value| node["scrub"]["order"] == 1;
    site.wait_shard("the comparison", |shard| {
        master(shard)["scrub"]["percent"].is_u64() || has_answered(master(shard))
    });
    signal(verify.id(), Signal::STOP);
    site.wait_shard("the result", |it| has_answered(master(it)) && has_answered(replica(it)));
    site.run_line("instance failover default");
    signal(verify.id(), Signal::CONT);
    let output = verify.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
