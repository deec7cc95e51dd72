//! Failures that are provoked on purpose: what is broken, what is reported, and what is refused.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Output};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::Value;
use testkit::client::Client;
use testkit::cluster::list;
use testkit::hosts::Hosts;
use testkit::leases;
use testkit::machines::{CLIENTS, Machines, NAMES};
use testkit::needs::needs;
use testkit::site::{Site, kill, master};
use testkit::wait::{DEADLINE, eventually};
use wire::resp::response::Response;

use super::POLLUX;

/// The length of a failure: the failover waits for the end of a long lease.
const FOR: &str = "14s";
const LEASE_MS: u64 = leases::LONG.as_secs() * 1000;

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
    let drill = ["drill", "host", "default", "--for", FOR, "--yes", "--json"];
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
    assert!(report["detection_ms"].as_u64().unwrap() >= LEASE_MS - 200, "{report}");
    wait_master(&hosts, "a");
    let printed = hosts.everything_printed();
    assert!(printed.contains("this server is gone with its host"), "{printed}");
    assert!(printed.contains("this host is as good as gone"), "{printed}");
}

const PORT: u16 = 6401;
const CUT: [&str; 8] = ["drill", "zone", "shop", "--cut-network", "--for", FOR, "--yes", "--json"];

/// Three zones, each with a config server and a node of every shard of the instance `shop`. Its masters are on the host `inside`.
fn three_zones(inside: usize, options: &[&str]) -> Option<Machines> {
    needs("nftables", Command::new("nft").arg("--version").output())?;
    let mut machines = needs("three hosts", Machines::found(POLLUX))?;
    let port = PORT.to_string();
    let create = ["instance", "create", "shop", "--port", &port, "--replicas", "2"];
    machines.run(&[&create[..], &["--set", "protected-mode=no"], options].concat()).unwrap();
    machines.run(&["instance", "set", "shop", "--prefer-zone", NAMES[inside]]).unwrap();
    let is_ready = |shard: &Value| {
        let is_well = |node: &Value| node["state"] == "in-sync" && node["in_sync"] == true;
        list(&shard["nodes"]).iter().all(is_well) && master(shard)["host"] == NAMES[inside]
    };
    let ready = machines.wait("all masters in the zone", 2 * DEADLINE, |machines| {
        let status = machines.status()?;
        let (shop, shards) = (&status["instances"][0], list(&status["instances"][0]["shards"]));
        let is_served = list(&shop["proxies"]).iter().all(|proxy| proxy["state"] == "serving");
        (is_served && shards.iter().all(|it| !it["master"].is_null() && is_ready(it))).then_some(())
    });
    ready.unwrap();
    Some(machines)
}

/// Runs the drill on the host `outside`, and returns when the host `inside` has the table of the cut.
fn begin_cut(machines: &Machines, inside: usize, outside: usize) -> JoinHandle<Output> {
    let terminal = machines.terminal(outside);
    let drill = thread::spawn(move || terminal.pollux(&CUT, 3 * DEADLINE));
    eventually("the cut", || (has_table(machines, inside) || drill.is_finished()).then_some(()));
    drill
}

fn has_table(machines: &Machines, host: usize) -> bool {
    let tables =
        machines.network.on(host, || Command::new("nft").args(["list", "tables"]).output());
    String::from_utf8_lossy(&tables.unwrap().stdout).contains("pollux-drill")
}

/// Whether attempts of a client to connect to this port get no answer at all.
fn vanishes(machines: &Machines, host: usize, port: u16) -> bool {
    let address = machines.endpoints(port)[host].parse().unwrap();
    let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(300));
    let outcome = machines.network.on(CLIENTS, connect);
    outcome.is_err_and(|error| error.kind() == io::ErrorKind::TimedOut)
}

/// The report of a cut that took effect, and that the instance has survived.
fn proven_cut(machines: &Machines, drill: JoinHandle<Output>) -> Value {
    let events = || String::from_utf8_lossy(&machines.pollux(&["events"]).stdout).into_owned();
    let report = report(&drill.join().unwrap(), events);
    println!("{report}");
    assert_eq!((&report["network"]["is_cut"], &report["is_back"]), (&true.into(), &true.into()));
    assert!(report["network"]["silent_ms"].as_u64().unwrap() >= 9_000, "{report}");
    assert!(report["new_master"].is_string() && report["new_master"] != report["old_master"]);
    // No other master may write before the lease of the old one has ended.
    assert!(report["without_write_ms"].as_u64().unwrap() >= LEASE_MS - 1_000, "{report}");
    report
}

/// The config server of host a has founded the cluster, so as a rule the leader is inside the cut.
#[test]
fn a_cut_drops_only_the_packets_of_pollux_and_the_old_master_sets_its_writes_aside() {
    let (inside, outside) = (0, 1);
    let Some(machines) = three_zones(inside, &[]) else { return };
    refused(&machines.pollux_on(inside, &CUT), 1, "this machine would be inside the cut");
    let pids = |role| machines.pids_of(inside, role);
    let before = ["node", "config", "agent"].map(pids);
    let other = &machines.endpoints(22)[inside];
    let listener = machines.network.on(inside, || TcpListener::bind(other)).unwrap();
    let mut remote = machines.network.on(CLIENTS, || TcpStream::connect(other)).unwrap();
    let (mut local, _) = listener.accept().unwrap();
    // An application inside the zone writes until the old master steps down.
    let endpoint = &machines.endpoints(PORT)[inside];
    let mut application = machines.network.on(inside, || Client::connect(endpoint)).unwrap();
    let application = thread::spawn(move || {
        while let Ok(Response::Integer(_)) = application.call(&[b"INCR", b"inside"]) {
            thread::sleep(Duration::from_millis(2));
        }
    });

    let drill = begin_cut(&machines, inside, outside);
    remote.write_all(b"?").unwrap();
    local.write_all(b"!").unwrap();
    for stream in [&mut local, &mut remote] {
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.read_exact(&mut [0]).unwrap();
    }
    for port in [PORT, 7379, 26379] {
        assert!(vanishes(&machines, inside, port), "the bytes passed while {port} was cut");
    }

    let report = proven_cut(&machines, drill);
    application.join().unwrap();
    let discarded = report["discarded_ops"].as_u64().unwrap();
    assert!(report["writes"]["lost"].as_u64().unwrap() < discarded, "{report}");
    assert_eq!(["node", "config", "agent"].map(pids), before, "all processes stay alive");
    assert!(!has_table(&machines, inside));
}

#[test]
fn a_cut_of_a_sharded_instance_loses_no_sync_write_and_ends_without_its_agent() {
    let (inside, outside) = (1, 2);
    let options =
        ["--edition", "cluster", "--shards", "2", "--proxies", "3", "--durability", "sync"];
    let Some(mut machines) = three_zones(inside, &options) else { return };
    let drill = begin_cut(&machines, inside, outside);
    let [agent] = machines.pids_of(inside, "agent")[..] else { panic!("one agent runs there") };
    kill(agent);
    assert!(vanishes(&machines, inside, PORT), "the cut outlives the agent");
    eventually("the end of the cut", || (!vanishes(&machines, inside, PORT)).then_some(()));
    assert!(machines.pids_of(inside, "agent").is_empty() && has_table(&machines, inside));

    machines.start(inside);
    let report = proven_cut(&machines, drill);
    assert_eq!(report["writes"]["lost"], 0, "{report}");
    assert!(!has_table(&machines, inside), "the next agent removes the table");
}
