//! A node whose log is damaged in the middle: nothing is served from it, and what can heal does so without a hand.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::Client;
use testkit::site::{Site, master, node_of, pid, replica, signal};
use testkit::wait::eventually;
use wire::resp::response::Response;

use super::POLLUX;

/// Where the first record of a segment begins.
const FIRST_RECORD: usize = 64;

fn directory(site: &Site, node: &Value) -> PathBuf {
    site.data().join("nodes").join(node["id"].as_str().unwrap())
}

/// A write that `replicas` have fsynced, as the master has.
fn write(client: &mut Client, key: &str, replicas: i64) {
    let reply = client.call(&[b"SET", key.as_bytes(), b"kept"]).unwrap();
    assert_eq!(reply, Response::Simple("OK".into()));
    let durable = client.call(&[b"WAITAOF", b"1", replicas.to_string().as_bytes(), b"0"]).unwrap();
    let expected = Response::Array(vec![Response::Integer(1), Response::Integer(replicas)]);
    assert_eq!(durable, expected);
}

/// Flips a bit in the first record of a log. What was written later tells that it had been fsynced.
fn flip(log: &Path) {
    let segment = log.join("00000000000000000001.binlog");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[FIRST_RECORD + 50] ^= 1;
    fs::write(&segment, bytes).unwrap();
}

fn check(site: &Site) {
    for key in ["one", "two", "three"] {
        let held = site.client().call(&[b"GET", key.as_bytes()]).unwrap();
        assert_eq!(held, Response::Bulk(b"kept".to_vec()), "{key}");
    }
}

#[test]
fn a_damaged_replica_fetches_everything_by_itself() {
    let site = Site::running(POLLUX, &[]);
    let before = site.wait_ready();
    // `up` prints only the events that follow its summary.
    eventually("the summary of up", || site.printed().contains("Ctrl-C").then_some(()));
    let damaged = replica(&before).clone();
    let mut client = site.client();
    for key in ["one", "two", "three"] {
        write(&mut client, key, 1);
    }
    let dir = directory(&site, &damaged);
    flip(&dir.join("binlog"));
    signal(pid(&damaged), Signal::KILL);

    let id = damaged["id"].as_str().unwrap();
    // It has left the in-sync set when this is told.
    let events = [
        format!("the data of {id} is damaged ("),
        format!("is corrupt at byte {FIRST_RECORD}: "),
        "; it fetches everything from ".to_owned(),
    ];
    for text in events {
        eventually(&text, || site.printed().contains(&text).then_some(()));
    }
    let after = site.wait_shard("the damaged replica in sync again", |shard| {
        let node = node_of(shard, &damaged["id"]);
        node["in_sync"] == true && node["state"] == "in-sync"
    });
    assert_eq!(after["master"], before["master"], "{}", site.everything_printed());
    assert!(dir.join("binlog.damaged/MANIFEST").exists(), "it was set aside, not removed");

    // What it fetched is all there is left.
    site.wait_shard("equal OpIDs", |shard| replica(shard)["opid"] == master(shard)["opid"]);
    signal(pid(master(&after)), Signal::KILL);
    site.wait_shard("the fetched copy as master", |shard| shard["master"] == damaged["id"]);
    check(&site);
}

#[test]
fn a_damaged_master_makes_room_for_its_replica() {
    let mut site = Site::running(POLLUX, &[]);
    let before = site.wait_ready();
    let damaged = master(&before).clone();
    let mut client = site.client();
    for key in ["one", "two", "three"] {
        write(&mut client, key, 1);
    }
    site.kill_all();
    flip(&directory(&site, &damaged).join("binlog"));

    site.up(&[]);
    let after = site.wait_ready();
    assert_ne!(after["master"], before["master"], "{}", site.everything_printed());
    check(&site);
}

#[test]
fn the_only_copy_is_left_as_it_is_and_starts_when_it_is_mended() {
    let mut site = Site::running(POLLUX, &["--edition", "single"]);
    let before = site.wait_ready();
    let mut client = site.client();
    for key in ["one", "two", "three"] {
        write(&mut client, key, 0);
    }
    site.kill_all();
    let log = directory(&site, master(&before)).join("binlog");
    flip(&log);

    site.up(&[]);
    let place = format!("is corrupt at byte {FIRST_RECORD}: ");
    site.wait_shard("the place of the damage", |shard| {
        shard["nodes"][0]["error"].as_str().is_some_and(|error| error.contains(&place))
    });
    let told = site.everything_printed();
    assert!(told.contains("bring the directory back from a backup"), "{told}");
    flip(&log);
    site.wait_ready();
    check(&site);
}
