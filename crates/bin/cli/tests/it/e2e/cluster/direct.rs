//! Cluster-aware clients at the nodes, while others use the proxies.

use std::process::Command;

use base::Slot;
use serde_json::Value;
use testkit::client::Client;
use testkit::client::Response::{self, Array, Error, Integer, Null};
use testkit::cluster::{Instance, address, list};
use testkit::site::{master, replica};
use testkit::wait::eventually;

use super::{Check, clients, error, expect, ok, string, text, texts};

pub(super) const CHECKS: &[Check] = &[
    a_node_names_the_master_of_a_foreign_key,
    every_node_knows_all_slots,
    a_slot_can_be_looked_into,
    a_replica_answers_after_readonly,
    changes_by_hand_are_refused,
    redis_cli_follows_and_is_content,
    the_cluster_client_of_redis_py_works,
];

fn slot(key: &str) -> i64 {
    Slot::of(key.as_bytes()).get().into()
}

fn a_node_names_the_master_of_a_foreign_key(instance: &Instance<'_>) {
    let (keys, masters) = (instance.keys("direct"), instance.masters());
    for (own, node) in masters.iter().enumerate() {
        let mut client = Client::connect(node).unwrap();
        for (shard, key) in keys.iter().enumerate() {
            let moved = format!("MOVED {} {}", slot(key), masters[shard]);
            let expected = if shard == own { ok() } else { Error(moved) };
            assert_eq!(client.say(&format!("SET {key} {own}")), expected);
        }
        let beside = format!("MGET @ {}", instance.key(own, "beside"));
        expect(&mut client, &keys[own], &[(beside.as_str(), error("CROSSSLOT"))]);
    }
    let all = instance.client().say(&format!("MGET {}", keys.join(" ")));
    assert_eq!(all, texts(&["0", "1", "2"]));
}

fn every_node_knows_all_slots(instance: &Instance<'_>) {
    let status = instance.wait_ready();
    let shards = list(&status["shards"]);
    let told = |shard: &Value| {
        let slots = shard["slots"].as_str().expect("the slots of a shard");
        format!("{slots} {}", address(master(shard)))
    };
    let mut expected: Vec<String> = shards.iter().map(told).collect();
    expected.sort_unstable();
    for shard in shards {
        for node in list(&shard["nodes"]) {
            let mut client = Client::connect(address(node)).unwrap();
            let reply = client.say("CLUSTER SLOTS");
            let Array(ranges) = &reply else { panic!("{reply:?}") };
            let mut found: Vec<String> = ranges.iter().map(range).collect();
            found.sort_unstable();
            assert_eq!(found, expected, "as {} tells it", node["id"]);

            let reply = client.say("CLUSTER SHARDS");
            let Array(groups) = &reply else { panic!("{reply:?}") };
            assert_eq!(groups.len(), 3);
            for group in groups {
                let Some(Array(nodes)) = group.get("nodes") else { panic!("{group:?}") };
                let roles = nodes.iter().map(|node| string(node.get("role").expect("a role")));
                let mut roles: Vec<String> = roles.collect();
                roles.sort_unstable();
                assert_eq!(roles, ["master", "replica"]);
            }

            let (nodes, own) = (client.say("CLUSTER NODES"), client.say("CLUSTER MYID"));
            let (nodes, own) = (string(&nodes), string(&own));
            assert_eq!(nodes.lines().count(), 6, "{nodes}");
            let line = nodes.lines().find(|line| line.starts_with(&own)).expect("its own line");
            assert!(line.contains("myself") && line.contains(address(node)), "{line}");

            let info = string(&client.say("CLUSTER INFO"));
            for part in ["cluster_state:ok", "cluster_slots_assigned:16384", "cluster_size:3"] {
                assert!(info.contains(part), "{part} is missing in\n{info}");
            }
        }
    }
}

/// An item of CLUSTER SLOTS in the form `0-5460 127.0.0.1:16379`.
fn range(item: &Response) -> String {
    let Array(parts) = item else { panic!("{item:?}") };
    let [Integer(first), Integer(last), Array(master), Array(_)] = &parts[..] else {
        panic!("not a range, its master and its replica: {parts:?}")
    };
    let Integer(port) = master[1] else { panic!("{master:?}") };
    format!("{first}-{last} {}:{port}", string(&master[0]))
}

fn a_slot_can_be_looked_into(instance: &Instance<'_>) {
    for (key, master) in instance.keys("slot").iter().zip(instance.masters()) {
        let slot = slot(key);
        let count = format!("CLUSTER COUNTKEYSINSLOT {slot}");
        let names = format!("CLUSTER GETKEYSINSLOT {slot} 10");
        let dialogue = [
            ("SET @ x", ok()),
            ("CLUSTER KEYSLOT @", Integer(slot)),
            (count.as_str(), Integer(1)),
            (names.as_str(), texts(&[key])),
        ];
        expect(&mut Client::connect(&master).unwrap(), key, &dialogue);
    }
}

fn a_replica_answers_after_readonly(instance: &Instance<'_>) {
    let status = instance.wait_ready();
    for (key, shard) in instance.keys("read").iter().zip(list(&status["shards"])) {
        let mut client = Client::connect(address(replica(shard))).unwrap();
        let moved = format!("MOVED {} {}", slot(key), address(master(shard)));
        assert_eq!(instance.client().say(&format!("SET {key} x")), ok());
        let dialogue = [("GET @", error(&moved)), ("READONLY", ok()), ("SET @ y", error(&moved))];
        expect(&mut client, key, &dialogue);
        // The replica may lag.
        eventually("the value at the replica", || {
            let reply = client.say(&format!("GET {key}"));
            assert!(reply == Null || reply == text("x"), "{reply:?}");
            (reply != Null).then_some(())
        });
        expect(&mut client, key, &[("READWRITE", ok()), ("GET @", error(&moved))]);
    }
}

/// The error names the command of `pollux` that does it.
fn changes_by_hand_are_refused(instance: &Instance<'_>) {
    let node = Client::connect(&instance.masters()[0]).unwrap();
    for mut client in [node, instance.client()] {
        for command in ["CLUSTER FAILOVER", "CLUSTER DELSLOTS 0", "CLUSTER RESET"] {
            let reply = client.say(command);
            let is_told = matches!(&reply, Error(text) if text.contains("pollux"));
            assert!(is_told, "{command}: {reply:?}");
        }
    }
}

fn redis_cli_follows_and_is_content(instance: &Instance<'_>) {
    let masters = instance.masters();
    let key = instance.key(2, "followed");
    let (host, port) = masters[0].rsplit_once(':').unwrap();
    let mut set = Command::new("redis-cli");
    set.args(["-c", "-h", host, "-p", port, "-e", "SET", &key, "x"]);
    assert!(clients::run(&mut set, instance.site).ends_with("OK\n"));
    assert_eq!(instance.client().say(&format!("GET {key}")), text("x"));

    let mut check = Command::new("redis-cli");
    check.args(["--cluster", "check", &masters[0]]);
    let report = clients::run(&mut check, instance.site);
    for part in ["All nodes agree about slots configuration", "All 16384 slots covered"] {
        assert!(report.contains(part), "{part} is missing in\n{report}");
    }
    assert!(!report.contains("[ERR]") && !report.contains("[WARNING]"), "{report}");
}

/// Runs where `POLLUX_TEST_PYTHON` names a Python with redis-py, as `./test` arranges it.
fn the_cluster_client_of_redis_py_works(instance: &Instance<'_>) {
    let Some(python) = testkit::needs::python() else { return };
    let masters = instance.masters();
    let (host, port) = masters[1].rsplit_once(':').unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/clients/redis_py_cluster.py");
    let told = clients::run(Command::new(python).args([script, host, port]), instance.site);
    assert!(told.starts_with("ok "), "{told}");
}
