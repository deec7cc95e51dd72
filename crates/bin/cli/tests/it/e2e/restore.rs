//! All config servers are lost, and founded anew from a backup that is out of date.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Output;

use rustix::process::Signal;
use serde_json::Value;
use testkit::hosts::Hosts;
use testkit::oracle::Oracle;
use testkit::site::{master, pid, signal};
use testkit::wait::eventually;

use super::hosts::{judge_all, run, three, wait_apart};

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The shard, as the new config servers tell it to host `b`.
fn shard(hosts: &Hosts) -> Option<Value> {
    let output = hosts.pollux_on(0, &["status", "--json"]);
    let status: Value = serde_json::from_slice(&output.stdout).ok()?;
    Some(status["instances"][0]["shards"][0].clone())
}

/// Its master serves clients, and all nodes are in sync.
fn wait_well(hosts: &Hosts, what: &str, is_it: impl Fn(&Value) -> bool) -> Value {
    eventually(what, || {
        let shard = shard(hosts)?;
        let nodes = shard["nodes"].as_array()?;
        let serves = |node: &Value| node["id"] == shard["master"] && node["endpoint_bound"] == true;
        let is_well = nodes.iter().any(serves) && nodes.iter().all(|node| node["in_sync"] == true);
        (is_well && is_it(&shard)).then_some(shard.clone())
    })
}

#[test]
fn lost_config_servers_are_founded_anew_and_contradict_nobody() {
    lose_and_restore(false);
}

/// Its hosts believe config servers only that the authority vouches for, whose key is in the backup.
#[test]
fn lost_config_servers_of_an_encrypted_cluster_are_founded_anew() {
    lose_and_restore(true);
}

fn lose_and_restore(is_encrypted: bool) {
    let options: &[&str] = if is_encrypted { &[] } else { &["--plain"] };
    let (mut hosts, endpoints) = three(options);
    // The nodes go to other hosts than the only config server.
    run(&hosts, &["host", "drain", "a"]);
    wait_apart(&hosts, &["a"]);
    let dir = tempfile::tempdir().expect("a directory");
    let backup = dir.path().join("backup");
    let file = backup.to_str().expect("UTF-8");
    run(&hosts, &["config", "backup", file]);
    let mode = backup.metadata().expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "it holds secrets");
    let key = std::fs::read_to_string(&backup).expect("text").contains("PRIVATE KEY");
    assert_eq!(key, is_encrypted);
    let copy = hosts.others[0].data().join("agent").join("config.backup");
    if !is_encrypted {
        eventually("the copy of an agent", || copy.exists().then_some(()));
    }
    // What happens from now on is not in it: another master, in another epoch.
    run(&hosts, &["instance", "failover", "default"]);
    wait_apart(&hosts, &["a"]);
    let before = hosts.first.shard().expect("a shard");

    let early = hosts.first.pollux(&["config", "restore", file]);
    assert!(
        !early.status.success() && text(&early).contains("nothing is lost"),
        "{}",
        text(&early)
    );
    let oracle = Oracle::start_anywhere(&endpoints, 2);
    oracle.wait_for(200);
    assert_eq!(copy.exists(), !is_encrypted, "the key stays with the config servers");
    hosts.first.kill_all();
    hosts.restore_config_server("d", &backup);
    let after = wait_well(&hosts, "the master that was there", |_| true);
    assert_eq!((&after["master"], &after["epoch"]), (&before["master"], &before["epoch"]));
    assert_eq!(pid(master(&after)), pid(master(&before)), "nobody was started anew");
    oracle.wait_for(200);
    judge_all(&hosts, &endpoints, &oracle.stop());

    signal(pid(master(&after)), Signal::KILL);
    let next = wait_well(&hosts, "a new master", |shard| shard["master"] != after["master"]);
    assert!(next["epoch"].as_u64() > after["epoch"].as_u64());

    // The old config server was only away. It has nothing to say any more, and its host finds the new one through it.
    hosts.first.up(&[]);
    eventually("host a to report to the new one", || {
        let output = hosts.pollux_on(0, &["host", "list", "--json"]);
        let list: Value = serde_json::from_slice(&output.stdout).ok()?;
        let host = list.as_array()?.iter().find(|host| host["name"] == "a")?.clone();
        (host["silent_ms"].as_u64()? < 1_000).then_some(())
    });
    assert_eq!(shard(&hosts).expect("a shard")["master"], next["master"]);
}
