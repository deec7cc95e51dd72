//! Clients in Sentinel mode, against the Sentinel ports of `pollux up`.

use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use testkit::client::{Client, Response};
use testkit::followers::{Programs, followers};
use testkit::site::{Site, master, pid, signal};
use testkit::wait::eventually;

use super::{POLLUX, use_short_leases};

/// An application that writes nothing for so long is stuck.
const STUCK: Duration = Duration::from_secs(10);

fn text(response: Option<&Response>) -> &str {
    std::str::from_utf8(response.and_then(Response::as_bytes).unwrap_or_default()).unwrap()
}

/// Each library, plain and in Sentinel mode, gets over the loss of its master by itself.
#[test]
fn client_libraries_follow_the_master() {
    use_short_leases();
    let site = Site::running(POLLUX, &[]);
    let followers = followers(&site, &Programs::from_environment());
    for what in ["kill", "stop", "switchover"] {
        let before = site.wait_ready();
        followers.iter().for_each(|follower| follower.begin());
        match what {
            "kill" => signal(pid(master(&before)), Signal::KILL),
            "stop" => signal(pid(master(&before)), Signal::STOP),
            _ => assert!(site.pollux(&["instance", "failover", "default"]).status.success()),
        }
        site.wait_shard("a new master", |shard| {
            shard["master"].is_string() && shard["master"] != before["master"]
        });
        site.wait_ready();
        for follower in &followers {
            follower.begin_steady();
            let outage = follower.recovered();
            assert!(outage.gap < STUCK, "{what}, {}: {outage:?}", follower.name);
        }
    }
}

/// Runs where `POLLUX_TEST_PYTHON` names a Python with redis-py, as `./test` arranges it.
#[test]
fn redis_py_finds_master_and_replicas() {
    let Some(python) = testkit::needs::python() else { return };
    let site = Site::running(POLLUX, &["--replicas", "2"]);
    let sentinel = site.sentinel();
    let (_, port) = sentinel.rsplit_once(':').unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/clients/sentinel.py");
    let output =
        Command::new(python).args([script, port, &site.port().to_string(), "2"]).output().unwrap();
    let (told, errors) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{told}{errors}{}", site.everything_printed());
}

/// A replica serves reads beside the endpoint, with the instance's password, and tells its clients when it becomes
/// something else by closing them.
#[test]
fn a_replica_is_read_from_and_closes_its_clients_when_it_is_promoted() {
    let site = Site::running(POLLUX, &["--requirepass", "sesame", "--sentinel-password", "simsim"]);
    let mut sentinel = Client::connect(&site.sentinel()).unwrap();
    let refused = sentinel.call(&[b"SENTINEL", b"MASTERS"]).unwrap();
    assert_eq!(refused, Response::Error("NOAUTH Authentication required.".into()));
    sentinel.call(&[b"HELLO", b"3", b"AUTH", b"default", b"simsim"]).unwrap();
    let address = eventually("a replica that can be read from", || {
        let Response::Array(replicas) =
            sentinel.call(&[b"SENTINEL", b"REPLICAS", b"default"]).unwrap()
        else {
            panic!("no list")
        };
        let replica = replicas.first()?;
        (text(replica.get("flags")) == "slave").then(|| text(replica.get("name")).to_owned())
    });
    let mut reader = Client::connect(&address).unwrap();
    let refused = reader.call(&[b"GET", b"k"]).unwrap();
    assert_eq!(refused, Response::Error("NOAUTH Authentication required.".into()));
    reader.call(&[b"AUTH", b"sesame"]).unwrap();
    assert_eq!(reader.call(&[b"GET", b"k"]).unwrap(), Response::Null);
    let moved = sentinel.call(&[b"SENTINEL", b"FAILOVER", b"default"]).unwrap();
    assert_eq!(moved, Response::Simple("OK".into()), "{}", site.everything_printed());
    eventually("the reader to be closed", || reader.call(&[b"GET", b"k"]).err());
}
