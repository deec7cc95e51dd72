//! Hosts that lose sight of each other: real processes in network namespaces, judged by what clients saw.

use std::time::{Duration, Instant};

use serde_json::Value;
use testkit::history::clients::{Clients, Plan};
use testkit::history::judge::{Claim, judge};
use testkit::machines::{CLIENTS, Machines, NAMES};
use testkit::needs::needs;

use super::{POLLUX, use_short_leases};

const PATIENCE: Duration = Duration::from_secs(60);
const PORT: &str = "6401";

#[test]
fn a_master_that_is_cut_off_is_followed_and_never_answers_beside_its_successor() {
    use_short_leases();
    let Some(mut machines) = needs("three hosts", Machines::found(POLLUX)) else { return };
    let create = ["instance", "create", "sync", "--port", PORT, "--replicas", "2"];
    let settings = ["--durability", "sync", "--set", "protected-mode=no"];
    machines.run(&[&create[..], &settings].concat()).unwrap();
    let old = machines.wait_ready(PATIENCE).unwrap().remove(0);
    let plan = Plan {
        prefix: "key".to_owned(),
        instance: "sync".to_owned(),
        addresses: machines.endpoints(PORT.parse().unwrap()),
        sentinels: machines.sentinels(),
        door: machines.network.door(CLIENTS),
        seed: 1,
        begin: Instant::now(),
    };
    let clients = Clients::start(&plan, 4);
    let write = |machines: &mut Machines| {
        let wanted = clients.good_writes() + 50;
        let is_there = |_: &Machines| (clients.good_writes() >= wanted).then_some(());
        machines.wait("good writes", PATIENCE, is_there).unwrap();
    };
    write(&mut machines);
    // Clients reach it as before.
    for other in (0..NAMES.len()).filter(|other| *other != old.host) {
        machines.network.cut(old.host, other);
        machines.network.cut(other, old.host);
    }
    // Its config server may have been the leader, and still tells what it knew.
    let witness = (old.host + 1) % NAMES.len();
    let is_followed = |machines: &Machines| {
        let status = machines.pollux_on(witness, &["status", "--json"]);
        let status: Value = serde_json::from_slice(&status.stdout).ok()?;
        let shard = &status["instances"][0]["shards"][0];
        let nodes = shard["nodes"].as_array()?;
        let master = nodes.iter().find(|node| node["id"] == shard["master"])?;
        (master["host"] != NAMES[old.host] && master["endpoint_bound"] == true).then_some(())
    };
    machines.wait("a new master", PATIENCE, is_followed).unwrap();
    write(&mut machines);
    machines.network.mend_all();
    machines.wait_ready(PATIENCE).unwrap();
    write(&mut machines);
    let seen = clients.finish(PATIENCE);
    judge(&seen, Claim::OneCopy).unwrap();
}
