//! Two sites. Zone a has hosts a and c, and so two of the three config servers; zone b takes over without them.

use std::process::Output;
use std::time::{Duration, Instant};

use serde_json::Value;
use testkit::client::Client;
use testkit::machines::{CLIENTS, Machines, NAMES};
use testkit::needs::needs;
use testkit::wait::within;
use wire::resp::response::Response;

use super::POLLUX;

const PATIENCE: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(50);
const ZONE_A: [usize; 2] = [0, 2];
const B: usize = 1;
const STANDARD: u16 = 6401;
const SHARDED: u16 = 6402;
const KEYS: usize = 20;

/// A cluster with an instance of each edition. Each shard has a node on every host, and each node has all acknowledged writes.
fn two_sites() -> Option<Machines> {
    let mut machines = needs("three hosts", Machines::found_in(POLLUX, ["a", "b", "a"]))?;
    let common = ["--replicas", "2", "--durability", "sync", "--set", "protected-mode=no"];
    let sharded = ["--edition", "cluster", "--shards", "2", "--proxies", "3"];
    for (name, port, shape) in [("standard", STANDARD, &[][..]), ("sharded", SHARDED, &sharded)] {
        let create = ["instance", "create", name, "--port", &port.to_string()];
        machines.run(&[&create[..], &common, shape].concat()).unwrap();
    }
    machines.run(&["instance", "set", "standard", "--prefer-zone", "a"]).unwrap();
    wait_whole(&mut machines);
    write(&machines, &ZONE_A, "before");
    Some(machines)
}

fn json(machines: &Machines, host: usize, args: &[&str]) -> Option<Value> {
    let output = machines.pollux_on(host, &[args, &["--json"]].concat());
    serde_json::from_slice(&output.stdout).ok()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn shards(status: &Value) -> impl Iterator<Item = &Value> {
    list(&status["instances"]).flat_map(|instance| list(&instance["shards"]))
}

/// Waits until all config servers vote, and all nodes have the same ops as their masters.
fn wait_whole(machines: &mut Machines) {
    let is_whole = |machines: &Machines| {
        let status = json(machines, B, &["status"])?;
        // Only the leader knows who votes.
        let servers =
            json(machines, B, &["config", "list"]).filter(|it| it["server"] == it["leader"])?;
        let votes = |it: &&Value| it["voter"] == true && it["silent_ms"].as_u64() < Some(3000);
        let is_level = |shard: &Value| {
            let opid = &shard["nodes"][0]["opid"];
            let is_good = |node: &Value| node["state"] == "in-sync" && node["in_sync"] == true;
            list(&shard["nodes"]).all(|node| is_good(node) && node["opid"] == *opid)
        };
        let level = shards(&status).filter(|shard| is_level(shard)).count();
        (list(&servers["members"]).filter(votes).count() == 3 && level == 3).then_some(())
    };
    machines.wait("a whole cluster", PATIENCE, is_whole).unwrap();
}

/// The first reply that is no error, from the instance at `port` on one of `hosts`.
fn call(machines: &Machines, hosts: &[usize], port: u16, command: &str) -> Response {
    let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    let ask = |host: &usize| {
        let address = format!("{}:{port}", machines.network.address(*host));
        let reply = Client::connect_within(&address, Duration::from_secs(2)).ok()?.call(&words);
        reply.ok().filter(|reply| !matches!(reply, Response::Error(_)))
    };
    let asked = || within(PATIENCE, POLL, command, || hosts.iter().find_map(ask));
    machines.network.on(CLIENTS, asked).unwrap()
}

fn write(machines: &Machines, hosts: &[usize], prefix: &str) {
    for (port, key) in [STANDARD, SHARDED].into_iter().flat_map(keys) {
        call(machines, hosts, port, &format!("SET {prefix}:{key} v"));
    }
}

fn keys(port: u16) -> impl Iterator<Item = (u16, usize)> {
    (0..KEYS).map(move |key| (port, key))
}

/// How many keys with this prefix the standard and the sharded instance have.
fn count(machines: &Machines, hosts: &[usize], prefix: &str) -> [usize; 2] {
    let exists = |(port, key): &(u16, usize)| {
        call(machines, hosts, *port, &format!("EXISTS {prefix}:{key}")) == Response::Integer(1)
    };
    [STANDARD, SHARDED].map(|port| keys(port).filter(exists).count())
}

/// Takes over as soon as that is allowed, and writes in zone b.
fn take_over(machines: &Machines) {
    let preview = || json(machines, B, &["zone", "failover", "b", "--dry-run"]);
    let plan = within(PATIENCE, POLL, "a preview", preview).unwrap();
    assert_eq!(plan["silent_hosts"], serde_json::json!(["a", "c"]), "{plan}");
    let status = machines.pollux_on(B, &["status"]);
    let advice = String::from_utf8_lossy(&status.stderr);
    assert!(!status.status.success() && advice.contains("pollux zone failover"), "{status:?}");
    assert_eq!(list(&plan["shards"]).filter(|it| it["copy"]["host"] == "b").count(), 3, "{plan}");
    let begin = Instant::now();
    let output = until_decided(machines, &["b", "--yes"]);
    let [said, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    let is_done = output.status.success() && said.contains("3 of 3 shards");
    assert!(
        is_done,
        "{said}{error}{:?}",
        [["status"], ["events"]].map(|it| machines.pollux_on(B, &it))
    );
    println!("{said}");
    for port in [STANDARD, SHARDED] {
        call(machines, &[B], port, "SET first v");
        println!("port {port}: a write {:?} after the command began", begin.elapsed());
    }
    write(machines, &[B], "in-b");
    assert_eq!(count(machines, &[B], "before"), [KEYS; 2]);
    // Commands in zone b ask in this order, and zone a may still have a leader.
    let dir = machines.disk(B).inside().join("data/agent");
    let told = || Some(agent::told_config_servers(&dir)).filter(|servers| servers.len() == 3);
    let servers = within(PATIENCE, POLL, "the list of all config servers", told).unwrap();
    assert!(servers[0].starts_with(&format!("{}:", machines.network.address(B))), "{servers:?}");
}

/// Runs `zone failover` in zone b. A node that is slow at this moment makes the command say "ask again".
fn until_decided(machines: &Machines, args: &[&str]) -> Output {
    let ask = || {
        let output = machines.pollux_on(B, &[&["zone", "failover"], args].concat());
        (!String::from_utf8_lossy(&output.stderr).contains("ask again in")).then_some(output)
    };
    within(PATIENCE, POLL, "a decision", ask).unwrap()
}

fn refusal(machines: &Machines, args: &[&str]) -> String {
    let output = until_decided(machines, args);
    assert!(!output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn zone_b_takes_over_from_a_dead_zone_which_rejoins_when_it_starts_again() {
    let Some(mut machines) = two_sites() else { return };
    ZONE_A.into_iter().for_each(|host| machines.lose_power(host));
    let asks = || refusal(&machines, &["b"]).contains("say --yes").then_some(());
    within(PATIENCE, POLL, "the question", asks).unwrap();
    assert!(refusal(&machines, &["a", "--yes"]).contains("no host of zone a reports"));
    take_over(&machines);
    // Starts the hosts of zone a.
    wait_whole(&mut machines);
    for prefix in ["before", "in-b"] {
        assert_eq!(count(&machines, &[0, 1, 2], prefix), [KEYS; 2], "{prefix}");
    }
    // Zone a holds the new state: it leads without b, and knows who took over.
    machines.lose_power(B);
    let invite = || json(&machines, 0, &["host", "invite"]);
    within(PATIENCE, POLL, "a change without zone b", invite).unwrap_or_else(|error| {
        panic!("{error}: {:?}", machines.pollux_on(0, &["config", "list"]));
    });
    let audit = machines.pollux_on(0, &["audit", "--json"]).stdout;
    let audit = String::from_utf8_lossy(&audit);
    assert!(audit.contains("POST /v1/takeover"), "{audit}");
}

#[test]
fn journey_a_zone_that_was_only_cut_off_sets_its_writes_aside_and_follows_zone_b() {
    let Some(mut machines) = two_sites() else { return };
    for host in ZONE_A {
        machines.network.cut(host, B);
        machines.network.cut(B, host);
    }
    write(&machines, &ZONE_A, "in-a");
    // With `sync` these writes were acknowledged after b had left the in-sync set. Zone a now goes on to a later epoch.
    let switched = machines.pollux_on(0, &["instance", "failover", "standard"]);
    assert!(switched.status.success(), "{}", String::from_utf8_lossy(&switched.stderr));
    take_over(&machines);
    write(&machines, &ZONE_A, "late-in-a");
    machines.network.mend_all();
    wait_whole(&mut machines);
    for (prefix, kept) in [("before", KEYS), ("in-b", KEYS), ("in-a", 0), ("late-in-a", 0)] {
        assert_eq!(count(&machines, &[0, 1, 2], prefix), [kept; 2], "{prefix}");
    }
    let status = json(&machines, B, &["status"]).unwrap();
    let events = machines.pollux_on(B, &["events", "--limit", "200", "--json"]).stdout;
    let events = String::from_utf8_lossy(&events);
    let mut set_aside = 0;
    for node in shards(&status).flat_map(|shard| list(&shard["nodes"])) {
        let (id, ops) = (node["id"].as_str().unwrap(), node["discarded_ops"].as_u64().unwrap());
        let Some(host) = ZONE_A.into_iter().find(|host| node["host"] == NAMES[*host]) else {
            assert_eq!(ops, 0, "{id} is in zone b");
            continue;
        };
        assert!(events.contains(&format!("{id} set {ops} ops aside")), "{id}: {events}");
        let log = machines.disk(host).inside().join("data/nodes").join(id).join("binlog");
        let files = std::fs::read_dir(log).unwrap().map(|file| file.unwrap());
        let files = files.filter(|it| it.file_name().to_string_lossy().starts_with("discarded-"));
        let bytes: Vec<u8> = files.flat_map(|it| std::fs::read(it.path()).unwrap()).collect();
        set_aside += String::from_utf8_lossy(&bytes).matches("in-a:").count();
    }
    // Two prefixes in two instances, on both hosts. A write whose reply was late is there twice.
    assert!(set_aside >= 8 * KEYS, "{set_aside} writes were set aside");
}
