//! One address for clients across routed networks. BIRD runs on the hosts and on the router, as the manual configures it.
//!
//! The hosts a and b are the two sites of the instance; c only has the third config server. The clients are in a fourth network.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;
use testkit::client::Client;
use testkit::machines::{CLIENTS, Machines, NAMES};
use testkit::needs::needs;
use testkit::wait::within;
use wire::resp::response::Response;

use super::POLLUX;
use super::vip::{holders, refusal};

const MANUAL: &str = include_str!("../../../../../../docs/guides/addresses.md");
const PATIENCE: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(10);
/// For a connection and for each reply.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(500);
const ADDRESS: &str = "10.99.0.100";
const ENDPOINT: &str = "10.99.0.100:6402";

struct Sites {
    birds: Vec<Child>,
    machines: Machines,
    /// Increments that were acknowledged.
    written: i64,
}

/// The block of the manual that begins with this comment.
fn configuration(comment: &str) -> &'static str {
    let begin = MANUAL.find(comment).expect("the manual has this configuration");
    MANUAL[begin..].split("```").next().unwrap()
}

fn bird() -> Result<PathBuf, &'static str> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    dirs.map(|dir| dir.join("bird")).find(|file| file.exists()).ok_or("apt-get install bird2")
}

impl Sites {
    /// With the instance `shop` at the routed address.
    fn found(shape: &str) -> Option<Sites> {
        let bird = needs("BIRD", bird())?;
        let machines = needs("hosts and a router", Machines::found_routed(POLLUX))?;
        let mut sites = Sites { birds: Vec::new(), machines, written: 0 };
        let network = &sites.machines.network;
        let of_host = |host: usize| {
            configuration("# BIRD on each host").replace("10.0.1.", &format!("10.0.{}.", host + 1))
        };
        let of_router = configuration("# BIRD on the router").to_owned();
        for (at, text) in [(network.router(), of_router), (0, of_host(0)), (1, of_host(1))] {
            let file = network.dir().join(format!("bird-{at}.conf"));
            std::fs::write(&file, text).unwrap();
            let mut command = Command::new(&bird);
            // `-d`: in the foreground, with the log on stderr.
            command.arg("-d").arg("-c").arg(&file).arg("-s").arg(file.with_extension("ctl"));
            sites.birds.push(network.on(at, || command.stdin(Stdio::null()).spawn()).unwrap());
        }
        sites.run("host drain c");
        let rest = "--durability sync --set protected-mode=no";
        sites.run(&format!(
            "instance create shop --port 6402 --vip {ADDRESS} --routed {rest} {shape}"
        ));
        Some(sites)
    }

    fn run(&self, line: &str) {
        self.machines.run(&line.split_whitespace().collect::<Vec<_>>()).unwrap();
    }

    /// The hosts to which the kernel of the router sends packets for the address.
    fn next_hops(&self) -> Vec<usize> {
        let network = &self.machines.network;
        let show = || Command::new("ip").args(["route", "show", ADDRESS]).output();
        let route = String::from_utf8(network.on(network.router(), show).unwrap().stdout).unwrap();
        let is_hop = |host: &usize| route.contains(&format!("via {} ", network.address(*host)));
        (0..NAMES.len()).filter(is_hop).collect()
    }

    /// Waits until exactly these hosts have the address, and the router knows it.
    fn expect_on(&mut self, hosts: &[usize]) {
        let is_there = || {
            (holders(&self.machines, ADDRESS) == hosts && self.next_hops() == hosts).then_some(())
        };
        let found = within(PATIENCE, 10 * POLL, "the address and its route", is_there);
        let (has, hops) = (holders(&self.machines, ADDRESS), self.next_hops());
        assert!(found.is_ok(), "wanted on {hosts:?}, is on {has:?}, routed to {hops:?}");
    }

    /// Writes from beyond the router until that succeeds, and says how long it took. No acknowledged write may be missing.
    fn write(&mut self, after: &str) {
        let increment = || {
            let mut client = Client::connect_within(ENDPOINT, CLIENT_TIMEOUT).ok()?;
            match client.call(&[b"INCR", b"counter"]) {
                Ok(Response::Integer(count)) => Some(count),
                _ => None,
            }
        };
        let begun = Instant::now();
        let count = self.machines.network.on(CLIENTS, || within(PATIENCE, POLL, after, increment));
        let count = count.unwrap();
        println!("{after}: a write succeeded after {} ms", begun.elapsed().as_millis());
        assert!(count > self.written, "{after}: {count} follows {}", self.written);
        self.written = count;
    }

    /// The host of the first master, when every node is in sync.
    fn master(&mut self) -> usize {
        let find = |machines: &Machines| {
            let status = machines.status()?;
            let shard = &status["instances"][0]["shards"][0];
            let nodes = shard["nodes"].as_array()?;
            let master = nodes.iter().find(|node| node["id"] == shard["master"])?;
            let is_ready =
                nodes.iter().all(|node| node["state"] == "in-sync" && node["in_sync"] == true);
            NAMES.iter().position(|name| is_ready && master["host"] == *name)
        };
        self.machines.wait("all nodes in sync", PATIENCE, find).unwrap()
    }

    /// Parts the host from the other hosts. Clients and the router still reach it.
    fn set_apart(&self, host: usize, is_apart: bool) {
        for other in (0..NAMES.len()).filter(|other| *other != host) {
            self.machines.network.set_sites_apart(host, other, is_apart);
        }
    }
}

impl Drop for Sites {
    fn drop(&mut self) {
        for bird in &mut self.birds {
            // It may have ended by itself.
            let _ = bird.kill();
            let _ = bird.wait();
        }
    }
}

#[test]
fn a_routed_address_follows_the_master_to_the_other_site() {
    let Some(mut sites) = Sites::found("") else { return };
    let first = sites.master();
    let second = 1 - first;
    sites.expect_on(&[first]);
    sites.write("creation");
    let vip = json!({"address": ADDRESS, "routed": true, "hosts": [NAMES[first]]});
    let is_shown =
        |machines: &Machines| (machines.status()?["instances"][0]["vip"] == vip).then_some(());
    sites.machines.wait("the address in the status", PATIENCE, is_shown).unwrap();
    for (options, why) in [
        ("--vip 10.99.0.100", "add --routed"),
        ("--vip 10.0.2.100 --routed", "host b cannot have 10.0.2.100: it is in a network"),
        ("--vip none --routed", "--routed needs an address"),
    ] {
        let line = format!("instance set shop {options}");
        let said = refusal(&sites.machines, &line.split(' ').collect::<Vec<_>>());
        assert!(said.contains(why), "{options}: {said}");
    }

    sites.run("instance failover shop");
    sites.write("switchover");
    sites.expect_on(&[second]);

    // BIRD there still speaks with the router, so only the agent can withdraw the route.
    assert_eq!(sites.master(), second);
    sites.set_apart(second, true);
    sites.write("site cut off from the other sites");
    sites.expect_on(&[first]);
    sites.set_apart(second, false);

    // Nothing there reaches the router, so only BFD can withdraw the route.
    assert_eq!(sites.master(), first);
    sites.machines.network.set_site_cut(first, true);
    sites.write("site cut off from everything");
    sites.expect_on(&[second]);
}

#[test]
fn journey_a_routed_address_is_on_every_host_whose_proxy_serves() {
    let Some(mut sites) = Sites::found("--edition cluster --shards 1 --proxies 2") else { return };
    let first = sites.master();
    sites.expect_on(&[0, 1]);
    sites.write("creation");

    sites.run("instance set shop --vip none");
    sites.expect_on(&[]);
    sites.run("instance set shop --edition standard");
    sites.run(&format!("instance set shop --vip {ADDRESS} --routed"));
    sites.expect_on(&[first]);
    sites.run("instance set shop --edition cluster");
    sites.expect_on(&[0, 1]);
    sites.write("changes of address and edition");

    // The proxy there still reaches the old master, which has lost its lease.
    let master = sites.master();
    let begun = Instant::now();
    sites.set_apart(master, true);
    sites.expect_on(&[1 - master]);
    println!("the route to the site that is cut off went after {} ms", begun.elapsed().as_millis());
    sites.write("that");
}
