//! `pollux host run`: equal hosts found one cluster, change their addresses, and come back with empty directories.

mod endpoints;

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::Client;
use testkit::site::{freeze_in, kill_in, master, pids_in, signal};
use testkit::wait::{eventually, until};
use wire::resp::response::Response;

use super::POLLUX;

const ALL: [usize; 3] = [0, 1, 2];

/// Hosts `h0`, `h1` and `h2`.
struct Peers {
    dir: tempfile::TempDir,
    /// The last numbers of their addresses.
    addresses: [u8; 3],
    processes: [Option<Child>; 3],
}

impl Peers {
    /// With an instance `a` of this edition, which has the key `kept`.
    fn running(edition: &str) -> Peers {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join("secret"), "0123456789".repeat(4)).expect("room");
        let mut peers = Peers { dir, addresses: [1, 2, 3], processes: [None, None, None] };
        peers.start(&ALL);
        peers.wait_ready();
        let create = format!(
            "instance create a --port 6400 --edition {edition} --durability sync --set requirepass=p"
        );
        peers.pollux(&create).expect("a new instance");
        peers.wait_in_sync();
        peers.client().say("SET kept 1");
        peers
    }

    fn ip(&self, host: usize) -> String {
        format!("127.0.39.{}", self.addresses[host])
    }

    fn data(&self, host: usize) -> PathBuf {
        self.dir.path().join(format!("h{host}"))
    }

    fn start(&mut self, hosts: &[usize]) {
        for &host in hosts {
            self.processes[host] =
                Some(self.spawn(&format!("h{host}"), &self.ip(host), &self.data(host)));
        }
    }

    fn spawn(&self, name: &str, ip: &str, dir: &Path) -> Child {
        Command::new(POLLUX)
            .args(["host", "run", "--secret-file", "secret", "--name", name, "--listen", ip])
            .args(["--peers", &ALL.map(|host| self.ip(host)).join(","), "--dir"])
            .arg(dir)
            .current_dir(&self.dir)
            .envs(testkit::leases::variable())
            .stdout(File::create(dir.with_extension("log")).expect("room"))
            .spawn()
            .expect("the program starts")
    }

    fn kill(&mut self, hosts: &[usize]) {
        for &host in hosts {
            if let Some(mut process) = self.processes[host].take() {
                process.kill().and_then(|()| process.wait()).expect("our child");
            }
            kill_in(&self.data(host));
        }
    }

    /// Copies the directory of a running host, as a snapshot of its volume does.
    fn snapshot(&self, host: usize) {
        let dir = self.data(host);
        freeze_in(&dir);
        let copied = Command::new("cp").arg("-a").arg(&dir).arg(dir.with_extension("old")).status();
        pids_in(&dir).into_iter().for_each(|pid| signal(pid, Signal::CONT));
        assert!(copied.expect("cp").success());
    }

    fn put_back(&self, host: usize) {
        fs::remove_dir_all(self.data(host)).unwrap();
        fs::rename(self.data(host).with_extension("old"), self.data(host)).unwrap();
    }

    fn wait_ready(&self) {
        ALL.into_iter().for_each(|host| wait_probe(&self.ip(host), "200 OK"));
    }

    fn pollux(&self, line: &str) -> Option<String> {
        let output =
            Command::new(POLLUX).args(line.split(' ')).env("POLLUX_DIR", self.data(1)).output();
        String::from_utf8(output.ok().filter(|it| it.status.success())?.stdout).ok()
    }

    fn json(&self, line: &str) -> Value {
        eventually(line, || serde_json::from_str(&self.pollux(&format!("{line} --json"))?).ok())
    }

    fn wait_in_sync(&self) -> api::InstanceStatus {
        eventually("all copies are in sync", || {
            let instance: api::InstanceStatus =
                serde_json::from_value(self.json("status")["instances"][0].take()).ok()?;
            let is_good =
                |node: &api::NodeStatus| node.in_sync && node.state == api::StateWord::InSync;
            let is_whole =
                instance.shards.iter().all(|it| it.durable && it.nodes.iter().all(is_good));
            (is_whole && instance.is_served()).then_some(instance)
        })
    }

    fn client(&self) -> Client {
        let mut client =
            eventually("a connection", || Client::connect(&self.wait_in_sync().endpoint).ok());
        client.say("AUTH p");
        client
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.kill(&ALL);
        kill_in(self.dir.path());
        for host in ALL.into_iter().filter(|_| std::thread::panicking()) {
            eprintln!(
                "{}",
                fs::read_to_string(self.data(host).with_extension("log")).unwrap_or_default()
            );
        }
    }
}

fn wait_probe(ip: &str, text: &str) {
    eventually(&format!("the probe at {ip} says {text}"), || {
        let (mut stream, mut answer) = (TcpStream::connect((ip, 7378)).ok()?, String::new());
        stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").ok()?;
        stream.read_to_string(&mut answer).ok().filter(|_| answer.contains(text))
    });
}

#[test]
fn all_hosts_change_their_addresses_at_once() {
    let mut peers = Peers::running("cluster");
    peers.kill(&ALL);
    // Two hosts get the former addresses of other hosts.
    peers.addresses = [2, 3, 4];
    peers.start(&ALL);
    peers.wait_ready();
    assert_eq!(peers.client().say("INCR kept"), Response::Integer(2));
    for node in peers.wait_in_sync().shards.iter().flat_map(|shard| &shard.nodes) {
        let ip = peers.ip(node.host[1..].parse().unwrap());
        assert!(node.address.as_ref().unwrap().starts_with(&format!("{ip}:74")), "{node:?}");
        Client::connect(node.readable.as_ref().unwrap()).expect("the node's port for clients");
    }
    until("the new addresses are recorded", || {
        let sentinels = peers.json("status")["sentinels"].to_string();
        ALL.iter().all(|host| sentinels.contains(&peers.ip(*host)))
    });
}

#[test]
fn the_first_host_with_an_empty_directory_takes_its_former_place() {
    let mut peers = Peers::running("standard");
    let master_host =
        |peers: &Peers| master(&peers.json("status")["instances"][0]["shards"][0])["host"].clone();
    assert_eq!(master_host(&peers), "h0");
    peers.kill(&ALL);
    fs::remove_dir_all(peers.data(0)).unwrap();
    peers.addresses[0] = 9;
    peers.start(&[0]);
    wait_probe(&peers.ip(0), "a new cluster needs all peers");
    peers.start(&[1, 2]);
    peers.wait_ready();
    assert_eq!(peers.client().say("INCR kept"), Response::Integer(2));
    assert_eq!(peers.json("config list")["members"].as_array().unwrap().len(), 3);

    // The next host can stop, because the first host has a copy and a vote again.
    assert_eq!(master_host(&peers), "h1");
    let mut second = peers.processes[1].take().unwrap();
    signal(second.id(), Signal::TERM);
    assert!(second.wait().unwrap().success());
    assert_eq!(master_host(&peers), "h0");
    peers.start(&[1]);
    assert_eq!(peers.client().say("INCR kept"), Response::Integer(3));
}

#[test]
fn a_second_machine_gets_the_name_only_when_the_first_is_silent() {
    let mut peers = Peers::running("standard");
    let start = |name: &str, ip: &str| peers.spawn("twin", ip, &peers.data(0).join(name));
    let mut first = start("first", "127.0.39.11");
    wait_probe("127.0.39.11", "200 OK");
    let mut second = start("second", "127.0.39.12");
    wait_probe("127.0.39.12", "may be alive");

    let frozen = peers.data(0).join("first");
    freeze_in(&frozen);
    wait_probe("127.0.39.12", "200 OK");
    pids_in(&frozen).into_iter().for_each(|pid| signal(pid, Signal::CONT));
    wait_probe("127.0.39.11", "another machine has replaced this host");
    assert!(frozen.join("former").exists());
    peers.kill(&ALL);
    first.wait().and(second.wait()).unwrap();
}

#[test]
fn a_config_server_announces_its_new_address() {
    let mut peers = Peers::running("standard");
    // The agent and the config server stay behind at the former address.
    let mut parent = peers.processes[2].take().unwrap();
    parent.kill().and_then(|()| parent.wait()).unwrap();
    // The other hosts keep their lists of peers.
    peers.addresses[2] = 9;
    peers.start(&[2]);
    peers.wait_ready();
    until("the list has the address", || {
        peers.json("config list").to_string().contains("127.0.39.9:7379")
    });
    assert_eq!(peers.json("config list")["members"][2]["id"], 3, "no server was replaced");
}

#[test]
fn a_volume_that_is_mounted_late_keeps_the_only_copy() {
    let mut peers = Peers::running("single");
    let host = peers.wait_in_sync().shards[0].nodes[0].host[1..].parse().unwrap();
    let volume = peers.dir.path().join("volume");
    assert_ne!(host, 1, "commands need the directory of that host");
    assert_eq!(peers.client().say("SAVE"), Response::Simple("OK".into()));
    peers.kill(&[host]);
    fs::rename(peers.data(host), &volume).unwrap();
    peers.start(&[host]);
    wait_probe(&peers.ip(host), "Mount its volume");
    peers.kill(&[host]);
    fs::remove_dir_all(peers.data(host)).unwrap();
    fs::rename(&volume, peers.data(host)).unwrap();
    peers.start(&[host]);
    peers.wait_ready();
    assert_eq!(peers.client().say("INCR kept"), Response::Integer(2));

    // The host starts without its volume again, and now the volume never returns.
    peers.kill(&[host]);
    fs::remove_dir_all(peers.data(host)).unwrap();
    peers.start(&[host]);
    wait_probe(&peers.ip(host), "Mount its volume");
    eventually("the removal", || peers.pollux(&format!("host remove h{host} --lost")));
    eventually("an empty shard", || peers.pollux("instance failover a --accept-data-loss"));
    peers.wait_ready();
}

#[test]
fn empty_peers_found_no_cluster_beside_a_living_host() {
    let mut peers = Peers::running("standard");
    let dir = peers.dir.path().join("fourth");
    let mut fourth = peers.spawn("fourth", "127.0.39.11", &dir);
    wait_probe("127.0.39.11", "200 OK");
    peers.kill(&ALL);
    ALL.into_iter().for_each(|host| fs::remove_dir_all(peers.data(host)).unwrap());
    peers.start(&ALL);
    wait_probe(&peers.ip(0), "still calls an earlier cluster");
    kill_in(&dir);
    fourth.wait().unwrap();
}

#[test]
fn journey_an_older_volume_waits_for_the_current_volume() {
    let mut peers = Peers::running("standard");
    peers.snapshot(1);
    let stored = |peers: &Peers| {
        let text = fs::read(peers.data(2).join("config/confirmed.json")).ok()?;
        let file: Value = serde_json::from_slice(&text).ok()?;
        let mark = file["shards"].as_object()?.values().next()?;
        mark["written"].as_str()?.parse::<base::Position>().ok()
    };
    let mut client = peers.client();
    (0..100).for_each(|_| drop(client.say("INCR kept")));
    until("the third host has stored the position", || {
        stored(&peers).is_some_and(|it| it.opid > 100)
    });
    peers.kill(&[2, 1, 0]);
    peers.put_back(1);
    peers.start(&[1, 2]);
    until("the status names the older copy", || {
        peers.pollux("status").is_some_and(|text| text.contains("its data is an older copy"))
    });
    peers.start(&[0]);
    assert_eq!(peers.client().say("INCR kept"), Response::Integer(102));
}

#[test]
fn journey_a_config_server_rejoins_a_majority_of_older_copies() {
    let mut peers = Peers::running("standard");
    [0, 1].into_iter().for_each(|host| peers.snapshot(host));
    for name in ["b --port 6500", "c --port 6600"] {
        peers.pollux(&format!("instance create {name} --edition single")).expect("an instance");
    }
    peers.wait_ready();
    peers.kill(&ALL);
    [0, 1].into_iter().for_each(|host| peers.put_back(host));
    peers.start(&[0, 1]);
    peers.wait_in_sync();
    peers.start(&[2]);
    until("the forked log is set aside", || {
        peers.data(2).join("config/before-takeover.redb").exists()
    });
    peers.wait_ready();
    assert_eq!(peers.client().say("INCR kept"), Response::Integer(2));
}

#[test]
fn journey_the_last_host_takes_over_and_the_others_rejoin() {
    let mut peers = Peers::running("standard");
    peers.kill(&[2, 0]);
    fs::remove_dir_all(peers.data(2)).unwrap();
    peers.start(&[2]);
    [1, 2].into_iter().for_each(|host| wait_probe(&peers.ip(host), "`pollux config takeover`"));
    let preview = eventually("a preview", || peers.pollux("config takeover --dry-run"));
    assert!(preview.contains("WOULD BE LOST"), "{preview}");
    assert_eq!(peers.pollux("config takeover"), None, "the loss was not accepted");
    peers.pollux("config takeover --yes").expect("a takeover");
    // The old master returns with its data, at another address.
    peers.kill(&[2]);
    peers.addresses[0] = 9;
    peers.start(&[0, 2]);
    peers.wait_ready();
    assert_eq!(peers.client().say("INCR kept"), Response::Integer(2));
}
