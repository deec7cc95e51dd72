//! Replicas answer reads while clients write, and while a master is killed: each client sees what it has written.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::process::Signal;
use testkit::client::Client;
use testkit::cluster::{Instance, running};
use testkit::wait::until;

use super::failures::replace_master;
use super::{POLLUX, ok, string, text};

/// Reads after each write: enough for a client to come to the replica and back.
const READS: usize = 40;

/// Ends the clients, also when the test fails before.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes numbers and reads each of them back. Returns how many were acknowledged.
fn write_and_read(endpoint: &str, key: &str, is_over: &AtomicBool) -> u64 {
    let mut client = Client::connect(endpoint).unwrap();
    let mut count = 0;
    for number in 1u64.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let value = number.to_string();
        let reply = client.call(&[b"SET", key.as_bytes(), value.as_bytes()]).unwrap();
        // Nobody knows what has become of it if its master has died.
        if reply == ok() {
            count += 1;
            for _ in 0..READS {
                assert_eq!(client.call(&[b"GET", key.as_bytes()]).unwrap(), text(&value), "{key}");
            }
        }
    }
    count
}

/// How many reads each replica has answered.
fn reads(client: &mut Client) -> BTreeMap<String, u64> {
    let page = string(&client.call(&[b"INFO", b"reads"]).unwrap());
    let of_replica = |line: &str| {
        let (node, reads) = line.split_once(":role=replica,reads=")?;
        Some((node.to_owned(), reads.parse().ok()?))
    };
    page.lines().filter_map(of_replica).collect()
}

/// Returns when replicas have answered more reads.
fn wait_for_reads(client: &mut Client) {
    let before = reads(client);
    until("reads at replicas", || {
        let is_more =
            |(node, count): (&String, &u64)| before.get(node).is_none_or(|old| count > old);
        reads(client).iter().any(is_more)
    });
}

#[test]
fn clients_read_their_own_writes_whoever_answers() {
    let site = running(POLLUX, &["--shards", "2", "--proxies", "1"]);
    let set = site.pollux(&[
        "instance",
        "set",
        "default",
        "--read-replicas",
        "on",
        "--durability",
        "sync",
    ]);
    assert!(set.status.success(), "{}", String::from_utf8_lossy(&set.stderr));
    let instance = Instance::ready(&site, "default");
    let (endpoint, is_over) = (instance.endpoint.as_str(), &AtomicBool::new(false));
    let keys = [instance.keys("one"), instance.keys("other")].concat();
    thread::scope(|scope| {
        let end = End(is_over);
        let start = |key: &String| {
            let key = key.clone();
            scope.spawn(move || write_and_read(endpoint, &key, is_over))
        };
        let clients: Vec<_> = keys.iter().map(start).collect();
        let mut observer = instance.client();
        wait_for_reads(&mut observer);
        replace_master(&instance, 0, |pid| site.signal(pid, Signal::KILL));
        instance.wait_ready();
        wait_for_reads(&mut observer);
        drop(end);
        for client in clients {
            assert!(client.join().expect("a client has read something else") > 0);
        }
    });
}
