//! Instances in two data centres, with a third site for the majority: real processes in network namespaces.

use std::time::{Duration, Instant};

use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::history::clients::{Clients, Plan};
use testkit::history::judge::{Claim, judge};
use testkit::machines::{CLIENTS, Machines};
use testkit::needs::needs;

use super::POLLUX;

const PATIENCE: Duration = Duration::from_secs(90);
/// The hosts, each of which is a zone of the same name.
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

/// Runs a command at the third site, and returns its output.
fn pollux(machines: &Machines, line: &str) -> Result<String, String> {
    let output = machines.terminal(C).pollux(&Vec::from_iter(line.split(' ')), PATIENCE);
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn instances(machines: &Machines) -> Option<Vec<Value>> {
    let status = machines.pollux_on(C, &["status", "--json"]);
    let status: Value = serde_json::from_slice(&status.stdout).ok()?;
    status["instances"].as_array().cloned()
}

/// For each shard: the host of the master, then the hosts of the in-sync replicas.
fn places(machines: &Machines) -> Option<Vec<String>> {
    let place = |shard: &Value| {
        let mut nodes = list(&shard["nodes"]).to_vec();
        nodes.retain(|node| node["in_sync"] == true && node["state"] == "in-sync");
        nodes.sort_by_key(|node| node["id"] != shard["master"]);
        nodes.iter().filter_map(|node| node["host"].as_str()).collect()
    };
    Some(instances(machines)?.iter().flat_map(|one| list(&one["shards"])).map(place).collect())
}

fn wait_for_places(machines: &mut Machines, expect: &[&str]) {
    let are_there = |machines: &Machines| (places(machines)? == expect).then_some(());
    machines.wait(&format!("nodes on {expect:?}"), PATIENCE, are_there).unwrap();
}

/// Cuts all links between zone a and the other zones.
fn cut_off_a(machines: &Machines) {
    for other in [B, C] {
        machines.network.cut(A, other);
        machines.network.cut(other, A);
    }
}

fn ok() -> Response {
    Response::Simple("OK".into())
}

fn connect(machines: &Machines, host: usize, port: u16) -> Client {
    machines.network.on(CLIENTS, || Client::connect(&machines.endpoints(port)[host])).unwrap()
}

#[test]
fn masters_change_their_zone_and_no_acknowledged_write_is_lost() {
    let Some(mut machines) = needs("three hosts", Machines::found(POLLUX)) else { return };
    let options = "--zones a,b --durability sync --set protected-mode=no";
    pollux(&machines, &format!("instance create one --port 6401 {options}")).unwrap();
    let sharded = "--port 6500 --edition cluster --shards 2";
    pollux(&machines, &format!("instance create two {sharded} {options}")).unwrap();
    wait_for_places(&mut machines, &["ab"; 3]);
    let proxies = instances(&machines).unwrap()[1]["proxies"].clone();
    assert_eq!(Vec::from_iter(list(&proxies).iter().map(|it| it["host"].clone())), ["a", "b"]);
    let clients = Clients::start(
        &Plan {
            prefix: "key".to_owned(),
            instance: "one".to_owned(),
            addresses: machines.endpoints(6401),
            sentinels: machines.sentinels(),
            door: machines.network.door(CLIENTS),
            seed: 1,
            begin: Instant::now(),
        },
        4,
    );
    let write = |machines: &mut Machines| {
        let wanted = clients.good_writes() + 50;
        let is_there = |_: &Machines| (clients.good_writes() >= wanted).then_some(());
        machines.wait("good writes", PATIENCE, is_there).unwrap();
    };
    write(&mut machines);

    let said = pollux(&machines, "zone failover b").unwrap();
    assert!(said.contains("all 3 masters serve in zone b"), "{said}");
    wait_for_places(&mut machines, &["ba"; 3]);
    assert!(pollux(&machines, "zone list").unwrap().contains("failed over"));
    write(&mut machines);
    let said = pollux(&machines, "zone failback").unwrap();
    assert!(said.contains("all 3 masters serve in zone a"), "{said}");
    wait_for_places(&mut machines, &["ab"; 3]);
    write(&mut machines);

    // The loss of zone a needs no operator.
    cut_off_a(&machines);
    wait_for_places(&mut machines, &["b"; 3]);
    write(&mut machines);
    let mut proxy = connect(&machines, B, 6500);
    let is_served =
        |_: &Machines| (!matches!(proxy.say("MSET a 1 b 2"), Response::Error(_))).then_some(());
    machines.wait("writes to both shards through the proxy in b", PATIENCE, is_served).unwrap();
    machines.network.mend_all();
    machines.wait_ready(PATIENCE).unwrap();
    pollux(&machines, "zone failback").unwrap();
    wait_for_places(&mut machines, &["ab"; 3]);
    write(&mut machines);
    judge(&clients.finish(PATIENCE), Claim::OneCopy).unwrap();
}

#[test]
fn journey_a_throttled_copy_takes_over_only_when_the_loss_is_accepted() {
    let Some(mut machines) = needs("three hosts", Machines::found(POLLUX)) else { return };
    pollux(&machines, "instance create one --port 6401 --zones a,b --set protected-mode=no")
        .unwrap();
    wait_for_places(&mut machines, &["ab"]);
    let mut old = connect(&machines, A, 6401);
    assert_eq!(old.say("SET early 1"), ok());
    assert_eq!(old.say("WAIT 1 0"), Response::Integer(1));
    // The first large value uses the limit up for 15 minutes.
    assert_eq!(old.say("CONFIG SET zone-bytes-per-second 1kb"), ok());
    old.call(&[b"SET", b"large", &vec![b'x'; 900 << 10]]).unwrap();
    assert_eq!(old.say("WAIT 1 0"), Response::Integer(1));
    assert_eq!(old.say("SET late 1"), ok());
    let is_out = |machines: &Machines| {
        pollux(machines, "zone list").ok()?.contains("no in-sync copy of one").then_some(())
    };
    machines.wait("a copy that is out of sync", PATIENCE, is_out).unwrap();

    cut_off_a(&machines);
    let is_forced = |machines: &Machines| {
        let plan = pollux(machines, "zone failover b --dry-run").ok()?;
        plan.contains("forced: no replica is in sync").then_some(())
    };
    machines.wait("a plan that loses writes", PATIENCE, is_forced).unwrap();
    let refused = pollux(&machines, "zone failover b").unwrap_err();
    assert!(refused.contains("Writes will be lost") && refused.contains("--yes"), "{refused}");
    pollux(&machines, "zone failover b --yes").unwrap();
    let mut new = connect(&machines, B, 6401);
    assert_eq!(new.say("EXISTS early"), Response::Integer(1));
    assert_eq!(new.say("EXISTS late"), Response::Integer(0));
    assert_eq!(new.say("SET after 1"), ok());

    pollux(&machines, "instance set one --unset zone-bytes-per-second").unwrap();
    machines.network.mend_all();
    wait_for_places(&mut machines, &["ba"]);
    let is_reported = |machines: &Machines| {
        pollux(machines, "events --json").ok()?.contains("ops-discarded").then_some(())
    };
    machines.wait("an event for the ops that were set aside", PATIENCE, is_reported).unwrap();
    pollux(&machines, "zone failback").unwrap();
    assert_eq!(connect(&machines, A, 6401).say("EXISTS early after late"), Response::Integer(2));
}
