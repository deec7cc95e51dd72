//! What replies wait for, and what keeps a master the master: a shard of nodes whose config server is this test.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use api::{NodePhase, NodeState};
use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::Response;

use crate::shard::{Agent, Node, call, free_endpoint, text};

/// A lease that is not renewed, ms. The first promise must be asked for, stored and heard in its last fifth.
const LEASE_MS: u64 = 4_000;

/// Makes `node` the master of epoch 1 with this in-sync set.
fn lead(agent: &mut Agent, endpoint: std::net::SocketAddr, set: &str) -> Client {
    agent.order(&format!("ROLE MASTER 1 {endpoint} {set}"));
    let nonce = agent.state().nonce;
    agent.order(&format!("LEASE {nonce} 1 600000"));
    agent.until(|state| state.endpoint_bound);
    Client::connect(&endpoint.to_string()).unwrap()
}

fn receive(client: &mut Client) -> Response {
    client.receive().unwrap().0
}

/// Nothing has come, though the node has had some turns to send it.
fn check_silent(client: &mut Client, agent: &mut Agent, is_done: impl Fn(&NodeState) -> bool) {
    agent.until(is_done);
    for _ in 0..20 {
        agent.state();
    }
    client.set_deadline(Duration::from_millis(1)).unwrap();
    let nothing = client.receive().unwrap_err();
    assert!(matches!(nothing.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{nothing}");
    client.set_deadline(Duration::from_secs(30)).unwrap();
}

#[test]
fn writes_and_reads_wait_for_all_members_of_the_set() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (Node::start(dir.path(), 1), Node::start(dir.path(), 2));
    let (mut master, mut replica) = (first.agent(), second.agent());
    let endpoint = free_endpoint();
    let mut writer = lead(&mut master, endpoint, "1 sync node-1,node-2 -");
    let mut reader = Client::connect(&endpoint.to_string()).unwrap();
    assert_eq!(call(&mut reader, "GET k"), Response::Null, "nothing was written");

    writer.ask("SET k v");
    check_silent(&mut writer, &mut master, |state| state.written == 1);
    reader.ask("GET k");
    check_silent(&mut reader, &mut master, |_| true);
    assert_eq!(master.state().set_held, 1, "nothing had been acknowledged when it was heard");

    replica.make_replica(1, &first);
    assert_eq!(text(&receive(&mut writer)), "OK");
    assert_eq!(text(&receive(&mut reader)), "v");
    assert_eq!(call(&mut writer, "WAIT 1 0"), Response::Integer(1));

    // The replica goes, and the master goes on when it is told so, not before.
    drop((replica, second));
    writer.ask("SET k w");
    check_silent(&mut writer, &mut master, |state| state.written == 2);
    master.order(&format!("ROLE MASTER 1 {endpoint} 2 sync node-1 -"));
    assert_eq!(text(&receive(&mut writer)), "OK");
    assert_eq!(text(&call(&mut reader, "GET k")), "w");
    // Another durability takes effect at once.
    master.order(&format!("ROLE MASTER 1 {endpoint} 3 async node-1,node-2 -"));
    master.until(|state| state.set_held == 3);
    assert_eq!(text(&call(&mut writer, "SET k x")), "OK");
}

#[test]
fn a_node_that_joins_has_what_was_acknowledged_before_it_is_reported_as_held() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (Node::start(dir.path(), 1), Node::start(dir.path(), 2));
    let (mut master, mut replica) = (first.agent(), second.agent());
    let endpoint = free_endpoint();
    let mut client = lead(&mut master, endpoint, "1 sync node-1 -");
    for _ in 0..100 {
        assert!(matches!(call(&mut client, "RPUSH list x"), Response::Integer(_)));
    }
    master.order(&format!("ROLE MASTER 1 {endpoint} 2 sync node-1 node-2"));
    let state = master.until(|state| state.set_version == 2);
    assert_eq!(state.set_held, 1);
    replica.make_replica(1, &first);
    master.until(|state| state.set_held == 2);
    let held = replica.state();
    assert!(held.written >= 100, "{held:?}");
}

#[test]
fn strict_refuses_to_write_alone_and_leaves_nobody_believing() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let mut master = node.agent();
    let endpoint = free_endpoint();
    let mut writer = lead(&mut master, endpoint, "1 strict node-1,node-2 -");
    let mut reader = Client::connect(&endpoint.to_string()).unwrap();
    writer.ask("SET k v");
    check_silent(&mut writer, &mut master, |state| state.written == 1);
    reader.ask("GET k");
    check_silent(&mut reader, &mut master, |_| true);
    master.order(&format!("ROLE MASTER 1 {endpoint} 2 strict node-1 -"));
    assert_eq!(writer.receive().unwrap_err().kind(), ErrorKind::UnexpectedEof);
    assert_eq!(text(&receive(&mut reader)), "v", "nobody else can become master without it");
    let refused = text(&call(&mut reader, "SET k w"));
    assert!(refused.starts_with("NOREPLICAS No second node"), "{refused}");
}

/// A master whose config server has fallen silent after one short lease, and its replica, if it has one.
fn silent(set: &str, dir: &std::path::Path) -> (Node, Agent, Client, Option<(Node, Agent)>) {
    let node = Node::start_with(dir, 1, &[("enable-debug-command", "yes")]);
    let mut master = node.agent();
    let endpoint = free_endpoint();
    master.order(&format!("ROLE MASTER 1 {endpoint} {set}"));
    // The lease comes last, so that starting and loading take none of its time.
    master.until(|state| state.phase == NodePhase::Ready);
    let replica = set.contains("node-2").then(|| {
        let second = Node::start(dir, 2);
        let mut replica = second.agent();
        replica.make_replica(1, &node);
        replica.until_at(0);
        (second, replica)
    });
    let nonce = master.state().nonce;
    master.order(&format!("LEASE {nonce} 1 {LEASE_MS}"));
    master.until(|state| state.endpoint_bound);
    let client = Client::connect(&endpoint.to_string()).unwrap();
    (node, master, client, replica)
}

#[test]
fn promises_prolong_a_mastership_and_its_successor_waits_for_their_end() {
    let dir = tempfile::tempdir().unwrap();
    let (_first, mut master, mut client, replica) = silent("1 async node-1,node-2 -", dir.path());
    let (second, mut replica) = replica.unwrap();
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_millis(3 * LEASE_MS) {
        assert_eq!(text(&call(&mut client, "SET k v")), "OK");
    }
    assert!(replica.state().promised_ms > 0);
    let order = "ROLE MASTER 2 - 2 async node-1,node-2 -";
    assert!(replica.refused(order).starts_with("PROMISED"));
    // A new process knows that there may be promises.
    drop(replica);
    let second = second.restart(dir.path());
    let mut replica = second.agent();
    until("the end of the promise", || match replica.say(order) {
        Response::Error(why) => {
            assert!(why.starts_with("PROMISED"), "{why}");
            false
        }
        _ => true,
    });
    // It is the master: whatever the old one does, its mastership is over.
    assert!(master.state().lease_ms_left.is_none_or(|ms| ms <= 0), "{:?}", master.state());
    assert!(client.call(&[b"SET", b"k", b"w"]).is_err(), "its clients are sent away");
    // Its next process has nothing to wait for.
    until("the file of the promise is gone", || !second.path("../promise").exists());
}

#[test]
fn a_command_that_outlasts_the_lease_costs_nobody_the_connection() {
    for set in ["1 async node-1 -", "1 async node-1,node-2 -"] {
        let dir = tempfile::tempdir().unwrap();
        let (_node, _master, mut client, _replica) = silent(set, dir.path());
        let seconds = format!("DEBUG SLEEP {}", 2 * LEASE_MS / 1000);
        assert_eq!(text(&call(&mut client, &seconds)), "OK", "{set}");
        assert_eq!(text(&call(&mut client, "SET k v")), "OK", "{set}");
    }
}

#[test]
fn a_master_whose_writes_are_held_goes_by_no_promise() {
    let dir = tempfile::tempdir().unwrap();
    let (_first, mut master, _client, _replica) = silent("1 async node-1,node-2 -", dir.path());
    master.order("FENCE 1 100");
    let state = master.until(|state| state.lease_ms_left.is_none_or(|ms| ms <= 0));
    assert!(!state.fenced, "the fence was over long before");
    master.until(|state| !state.endpoint_bound);
}
