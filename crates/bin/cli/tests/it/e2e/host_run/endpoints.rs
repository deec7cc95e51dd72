//! The port of an instance at all hosts, with and without TLS, and the logs and metrics of these hosts.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::IpAddr;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use testkit::certificates::Authority;
use testkit::client::Client;
use testkit::site::signal;
use testkit::wait::{eventually, until};

use super::{ALL, POLLUX, Peers};

const CLIENT: [u8; 4] = [127, 0, 39, 100];

impl Peers {
    fn run(&self, line: &str) -> String {
        self.pollux(line).expect(line)
    }

    /// What redis-cli prints, with TLS and the CA in `ca.pem`.
    fn ask_with_tls(&self, address: &str, words: &str) -> String {
        let (host, port) = address.split_once(':').unwrap();
        let mut command = Command::new("redis-cli");
        command
            .args(["-h", host, "-p", port, "--tls", "--cacert", "ca.pem"])
            .args(words.split(' '));
        let output = command.env("REDISCLI_AUTH", "p").current_dir(&self.dir).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn wait_served_with_tls(&self, hosts: &[usize]) {
        for address in hosts.iter().map(|host| format!("{}:6401", self.ip(*host))) {
            until(&format!("TLS at {address}"), || {
                self.ask_with_tls(&address, "GET kept") == "1\n"
            });
        }
    }

    /// At each host, the instance sees the client's own address, and the address that the client has called.
    fn check_addresses(&self) {
        for address in ALL.map(|host| format!("{}:6400", self.ip(host))) {
            let info = eventually(&address, || {
                let mut client = Client::connect_from(IpAddr::from(CLIENT), &address).ok()?;
                client.call(&[b"AUTH", b"p"]).ok()?;
                Some(
                    client.call(&[b"CLIENT", b"INFO"]).ok()?.as_bytes()?.escape_ascii().to_string(),
                )
            });
            assert!(
                info.contains(" addr=127.0.39.100:") && info.contains(&format!("laddr={address} ")),
                "{info}"
            );
        }
    }

    fn check_allow_list(&self) {
        self.run("access allow a 127.0.39.0/28 127.0.0.1");
        for address in ALL.map(|host| format!("{}:6400", self.ip(host))) {
            until("the list refuses the client, although it admits the relay", || {
                let reply = Client::connect_from(IpAddr::from(CLIENT), &address)
                    .and_then(|mut it| it.receive());
                reply.is_ok_and(|(_, bytes)| bytes.starts_with(b"-ERR illegal address"))
            });
        }
        self.run("access open a");
    }

    fn require_tls(&self) {
        let told = self.run("instance set a --tls required --tls-names db.example.org --yes");
        assert!(told.contains("6401 (required)") && !told.contains("does not work"), "{told}");
        fs::write(self.dir.path().join("ca.pem"), self.run("trust ca")).unwrap();
        self.wait_served_with_tls(&ALL);
    }

    /// The ports of nodes and of Sentinel.
    fn check_other_ports(&self) {
        let instance = self.wait_in_sync();
        let replica = instance.shards[0].nodes.iter().find(|node| node.role == "replica").unwrap();
        let readable = replica.readable.as_ref().unwrap();
        assert!(self.ask_with_tls(readable, "ROLE").starts_with("slave"));
        let refusal = Client::connect(readable).unwrap().call_raw(&[b"PING"]).unwrap().1;
        assert!(refusal.starts_with(b"-DENIED"), "{}", refusal.escape_ascii());
        let named = self
            .ask_with_tls(&format!("{}:26379", self.ip(2)), "SENTINEL GET-MASTER-ADDR-BY-NAME a");
        assert!(named.ends_with("\n6401\n"), "{named}");
    }

    fn replace_certificates(&self) {
        let file = self.dir.path().join("ca.pem");
        let both = self.run("trust ca --rotate begin");
        assert_eq!(both.matches("BEGIN CERTIFICATE").count(), 2);
        fs::write(&file, self.run("trust ca --rotate finish")).unwrap();
        self.wait_served_with_tls(&ALL);
        let authority = Authority::new("shop");
        let identity = authority.issue(self.dir.path(), "server");
        let (certificate, key) = (identity.certificate_file.display(), identity.key_file.display());
        assert_eq!(
            self.pollux(&format!(
                "instance set a --tls-cert {certificate} --tls-key {certificate}"
            )),
            None
        );
        self.run(&format!("instance set a --tls-cert {certificate} --tls-key {key}"));
        fs::copy(authority.write(self.dir.path(), "own"), file).unwrap();
        self.wait_served_with_tls(&ALL);
        assert!(!(self.run("instance show a") + &self.run("audit --json")).contains("PRIVATE KEY"));
    }

    fn check_logs(&self) {
        let logs = self.run("logs a --lines 1000");
        assert!(logs.contains("endpoint open") && logs.contains("clients may read here"), "{logs}");
        let last = self.run("logs a --lines 2 --process node-2");
        assert_eq!(last.lines().filter(|line| line.starts_with("node-2 ")).count(), 2, "{last}");
    }

    /// `logs --follow` goes on when the host of the master and of a config server dies.
    fn kill_first_host_and_follow_logs(&mut self) {
        let mut command = Command::new("timeout");
        command.args(["60", POLLUX, "logs", "a", "--follow", "--lines", "1"]);
        let mut follower =
            command.env("POLLUX_DIR", self.data(1)).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
        assert!(lines.next().is_some(), "the last line before the failure");
        self.kill(&[0]);
        assert!(lines.any(|line| line.unwrap().contains("endpoint open")), "the new master");
        signal(follower.id(), Signal::TERM);
        follower.wait().unwrap();
    }
}

#[test]
fn every_host_leads_to_the_master_also_with_tls_and_after_a_failure() {
    let mut peers = Peers::running("standard");
    assert_eq!(peers.wait_in_sync().addresses.len(), 3);
    peers.check_addresses();
    peers.check_allow_list();
    peers.check_logs();
    peers.require_tls();
    peers.check_other_ports();
    peers.replace_certificates();
    peers.kill_first_host_and_follow_logs();
    peers.wait_served_with_tls(&[1, 2]);
}

#[test]
fn journey_in_which_every_host_leads_to_the_one_proxy() {
    let peers = Peers::running("cluster");
    peers.run("instance scale a --proxies 1 --yes");
    peers.check_addresses();
    peers.check_allow_list();
    peers.require_tls();
    peers.check_other_ports();
    peers.replace_certificates();
    peers.run("instance scale a --shards 1 --yes");
    peers.run("instance set a --edition standard --yes");
    peers.wait_served_with_tls(&ALL);
    peers.run("instance set a relay=no");
    until("only the master's host accepts clients", || {
        ALL.iter()
            .filter(|host| Client::connect(&format!("{}:6401", peers.ip(**host))).is_ok())
            .count()
            == 1
    });
}
