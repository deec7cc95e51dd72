//! Several hosts: they join, share the nodes, are emptied, lost and replaced.

use std::process::Command;

use serde_json::Value;
use testkit::client::Client;
use testkit::hosts::Hosts;
use testkit::oracle::{Account, Oracle, judge};
use testkit::wait::eventually;

use super::POLLUX;

#[test]
fn a_host_joins_with_a_token_once_and_needs_none_later() {
    let mut hosts = Hosts::found(POLLUX, &["--zone", "east"]);
    hosts.first.wait_ready();
    hosts.join("b", &["--zone", "west"]);
    let agent_pid = |hosts: &Hosts| hosts.host("b").and_then(|host| host["agent_pid"].as_u64());
    let first = eventually("host b in the status", || agent_pid(&hosts));
    let host = hosts.host("b").expect("it is there");
    assert_eq!(host["zone"], "west");
    assert_eq!(host["address"], hosts.address(2));
    assert_eq!(hosts.host("a").expect("the first")["zone"], "east");
    // The commands work on that host, too.
    let status = hosts.pollux_on(0, &["status"]);
    assert!(status.status.success(), "{}", String::from_utf8_lossy(&status.stderr));

    hosts.others[0].lose_power();
    hosts.start(0, &["--zone", "north"]);
    eventually("the next agent of host b", || agent_pid(&hosts).filter(|pid| *pid != first));
    eventually("its new zone", || (hosts.host("b")?["zone"] == "north").then_some(()));
}

#[test]
fn nobody_joins_without_a_good_token_or_under_a_name_that_is_taken() {
    let mut hosts = Hosts::found(POLLUX, &[]);
    hosts.first.wait_ready();
    hosts.join("b", &[]);
    eventually("host b in the status", || hosts.host("b")?["agent_pid"].as_u64());
    let (server, good) = (hosts.server(), hosts.token());
    let parts: Vec<&str> = good.split('.').collect();
    let [id, secret, authority] = parts[..] else { panic!("{good} has not three parts") };
    let turned = |text: &str| text.chars().rev().collect::<String>();
    let wrong = format!("{id}.{}.{authority}", turned(secret));
    let unknown = format!("00000000.{secret}.{authority}");
    let foreign = format!("{id}.{secret}.{}", turned(authority));
    for (token, name, says) in [
        (&wrong, "c", "the token is not known"),
        (&unknown, "c", "the token is not known"),
        (&foreign, "c", "the token is of another cluster"),
        (&good, "a", "there is a host a"),
        (&good, "b", "there is a host b"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let output = Command::new(POLLUX)
            .args(["agent", "--join", &server, "--token", token, "--name", name, "--dir"])
            .arg(dir.path().join("new"))
            .output()
            .expect("pollux runs");
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{token} {name}: {text}");
        assert!(text.contains(says), "{token} {name}: {text}");
        assert!(!text.contains(secret), "a secret in a message: {text}");
    }
    assert!(hosts.host("c").is_none());
}

/// Names of the hosts of the shard's nodes, the master's first.
pub(super) fn places(shard: &Value) -> Vec<String> {
    let mut nodes: Vec<&Value> = shard["nodes"].as_array().into_iter().flatten().collect();
    nodes.sort_by_key(|node| node["id"] != shard["master"]);
    nodes.iter().filter_map(|node| node["host"].as_str().map(str::to_owned)).collect()
}

/// Both nodes are in their places on hosts of their own, which are not `without`.
pub(super) fn wait_apart(hosts: &Hosts, without: &[&str]) -> Vec<String> {
    let shard = hosts.first.wait_shard("two nodes in sync on two hosts", |shard| {
        let nodes = shard["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
        let places = places(shard);
        let is_bound =
            |node: &&Value| node["id"] == shard["master"] && node["endpoint_bound"] == true;
        places.len() == 2
            && places[0] != places[1]
            && !places.iter().any(|place| without.contains(&place.as_str()))
            && nodes.iter().any(|node| is_bound(&node))
            && nodes.iter().all(|node| node["state"] == "in-sync" && node["in_sync"] == true)
    });
    places(&shard)
}

pub(super) fn run(hosts: &Hosts, args: &[&str]) -> String {
    let output = hosts.first.pollux(args);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{args:?}: {text}\n{}", hosts.everything_printed());
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Host `a` with the config server, `b` and `c`, each in a zone of its own; and where clients may find the master.
pub(super) fn three(options: &[&str]) -> (Hosts, Vec<String>) {
    let mut hosts = Hosts::found(POLLUX, &[&["--zone", "z1"], options].concat());
    hosts.first.wait_ready();
    hosts.join("b", &["--zone", "z2"]);
    hosts.join("c", &["--zone", "z3"]);
    let port = hosts.first.port();
    let endpoints = (1..=3).map(|number| format!("{}:{port}", hosts.address(number))).collect();
    (hosts, endpoints)
}

pub(super) fn judge_all(hosts: &Hosts, endpoints: &[String], accounts: &[Account]) {
    // A former master has closed its endpoint, so whoever answers is the present one.
    let mut client = eventually("the master", || {
        endpoints.iter().find_map(|endpoint| {
            let mut client = Client::connect(endpoint).ok()?;
            client.call(&[b"PING"]).ok()?;
            Some(client)
        })
    });
    let verdict = judge(&mut client, accounts);
    assert!(verdict.is_clean(), "{verdict:?}\n{}", hosts.everything_printed());
}

#[test]
fn nodes_stand_apart_and_a_lost_host_is_replaced() {
    let (mut hosts, _) = three(&[]);
    run(&hosts, &["host", "replace-after", "2s"]);
    // They began on one host, because there was no other.
    let before = wait_apart(&hosts, &[]);
    assert_eq!(before[0], "a", "the master has no reason to move");
    let lost = hosts.others.iter().position(|host| host.name == before[1]).expect("it joined");
    let lost_dir = hosts.others[lost].data().join("nodes");
    let count = |dir: &std::path::Path| std::fs::read_dir(dir).expect("nodes").count();
    hosts.others[lost].lose_power();
    let after = wait_apart(&hosts, &[&before[1]]);
    assert_eq!(after[0], "a");
    assert_eq!(count(&lost_dir), 1, "nobody could remove it");
    hosts.start(lost, &[]);
    eventually("the old node to be removed", || (count(&lost_dir) == 0).then_some(()));
    assert_eq!(wait_apart(&hosts, &[]), after, "nothing moves back");
}

#[test]
fn a_host_is_drained_without_losing_a_write() {
    let (hosts, endpoints) = three(&[]);
    let before = wait_apart(&hosts, &[]);
    let oracle = Oracle::start_anywhere(&endpoints, 4);
    oracle.wait_for(500);
    let text = run(&hosts, &["host", "drain", &before[0]]);
    assert!(text.contains(&format!("host {} is empty", before[0])), "{text}");
    let after = wait_apart(&hosts, &[&before[0]]);
    oracle.wait_for(500);
    judge_all(&hosts, &endpoints, &oracle.stop());
    let host = hosts.host(&before[0]).expect("it is there");
    assert_eq!(host["state"], "drained");
    run(&hosts, &["host", "undrain", &before[0]]);
    assert_eq!(wait_apart(&hosts, &[]), after, "nothing moves back");
}

#[test]
fn a_rebalance_gives_new_hosts_their_share_without_losing_a_write() {
    let mut hosts = Hosts::found(POLLUX, &[]);
    hosts.join("b", &[]);
    wait_apart(&hosts, &[]);
    let port = testkit::ports::free_address().port().to_string();
    run(&hosts, &["instance", "create", "second", "--port", &port]);
    for name in ["c", "d"] {
        hosts.join(name, &[]);
        eventually("the memory of a new host", || hosts.host(name)?["usable_bytes"].as_u64());
    }
    let nodes =
        || ["a", "b", "c", "d"].map(|name| Some(hosts.host(name)?["nodes"].as_array()?.len()));
    let plan = run(&hosts, &["host", "rebalance", "--dry-run"]);
    assert!(plan.contains("nodes that move: 2"), "{plan}");
    assert_eq!(nodes(), [2, 2, 0, 0].map(Some));
    let endpoints =
        Vec::from_iter((1..=4).map(|it| format!("{}:{}", hosts.address(it), hosts.first.port())));
    let oracle = Oracle::start_anywhere(&endpoints, 2);
    oracle.wait_for(100);
    run(&hosts, &["host", "rebalance"]);
    assert_eq!(nodes(), [Some(1); 4]);
    oracle.wait_for(100);
    judge_all(&hosts, &endpoints, &oracle.stop());
    let list = run(&hosts, &["host", "list"]);
    assert!(list.contains("PROMISED") && list.contains("the loss of the largest host"), "{list}");
}

#[test]
fn a_host_that_is_lost_for_good_is_removed_and_does_not_come_back_by_itself() {
    let (mut hosts, endpoints) = three(&[]);
    let before = wait_apart(&hosts, &[]);
    // The master goes to a host that can be lost without the config server.
    run(&hosts, &["instance", "failover", "default"]);
    let places = wait_apart(&hosts, &[]);
    assert_eq!(places[0], before[1]);
    let lost = hosts.others.iter().position(|host| host.name == places[0]).expect("it joined");
    let refused = |args: &[&str], says: &str| {
        let output = hosts.first.pollux(args);
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{args:?}: {text}");
        assert!(text.contains(says), "{args:?}: {text}");
    };
    refused(&["host", "remove", &places[0]], "drain");
    refused(&["host", "remove", &places[0], "--lost"], "is not lost");
    hosts.others[lost].lose_power();
    eventually("the host to be given up", || {
        hosts.first.pollux(&["host", "remove", &places[0], "--lost"]).status.success().then_some(())
    });
    let after = wait_apart(&hosts, &[&places[0]]);
    assert!(hosts.host(&places[0]).is_none());
    let mut client = eventually("the new master", || {
        endpoints.iter().find_map(|endpoint| Client::connect(endpoint).ok())
    });
    client.call(&[b"SET", b"key", b"value"]).expect("a reply");
    hosts.start(lost, &[]);
    hosts.wait_agent(lost);
    assert!(hosts.everything_printed().contains("was removed from the cluster"));
    assert!(hosts.host(&places[0]).is_none());
    assert_eq!(wait_apart(&hosts, &[]), after);
}

#[test]
fn config_servers_join_and_the_first_may_be_lost() {
    let mut hosts = Hosts::found(POLLUX, &[]);
    hosts.first.wait_ready();
    let state = |hosts: &Hosts| -> Option<Vec<(bool, bool)>> {
        let output = hosts.first.pollux(&["config", "list", "--json"]);
        let servers: Value = serde_json::from_slice(&output.stdout).ok()?;
        let members = servers["members"].as_array()?.iter();
        Some(members.map(|m| (m["voter"] == true, m["leader"] == true)).collect())
    };
    hosts.join_config_server("b");
    eventually("a second that follows", || {
        (state(&hosts)? == [(true, true), (false, false)]).then_some(())
    });
    hosts.join_config_server("c");
    eventually("three votes", || {
        let servers = state(&hosts)?;
        (servers.len() == 3 && servers.iter().all(|server| server.0)).then_some(())
    });
    hosts.join("d", &[]);
    eventually("host d in the status", || hosts.host("d")?["agent_pid"].as_u64());
    // Its agent has heard of the other config servers, so it and the commands on it find them without the first host.
    hosts.first.kill_all();
    let status = || hosts.pollux_on(2, &["status", "--json"]);
    eventually("a leader among the others", || status().status.success().then_some(()));
}
