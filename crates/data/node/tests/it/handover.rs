//! What clients see when their master is replaced as planned, or its endpoint moves: each command that waits is answered, and no
//! connection refused.

use std::net::TcpListener;

use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::Response;

use crate::shard::{Node, call, free_endpoint, one_node, text, two_nodes};

const LONG_MS: u64 = 600_000;

#[test]
fn whoever_waits_hears_that_the_master_is_another() {
    let (_dir, [one, two], [mut first, mut second]) = two_nodes();
    let endpoint = free_endpoint();
    let mut writer = first.make_master(1, endpoint, LONG_MS);
    second.make_replica(1, &one);
    call(&mut writer, "SET k 1");
    second.until_at(1);
    let connect = || Client::connect(&endpoint.to_string()).unwrap();
    let (mut blocked, mut patient, mut idle) = (connect(), connect(), connect());
    call(&mut idle, "PING");
    blocked.send(b"BLPOP q 0\r\nGET k\r\n").unwrap();
    patient.send(b"SET k 2\r\nWAIT 7 0\r\n").unwrap();
    assert_eq!(text(&patient.receive().unwrap().0), "OK");
    second.until_at(2);
    let blocked_clients = |count: usize| {
        let info = format!("blocked_clients:{count}\r\n");
        until(&info, || text(&call(&mut connect(), "INFO clients")).contains(&info));
    };
    blocked_clients(2);

    first.order("FENCE 1 60000");
    writer.send(b"INCR k\r\nSELECT 0\r\nMULTI\r\nINCR k\r\nEXEC\r\nPING\r\n").unwrap();
    first.make_replica(2, &two);
    let heard = |client: &mut Client| text(&client.receive().unwrap().0);
    let replies: Vec<String> = (0..6).map(|_| heard(&mut writer)).collect();
    for (reply, wanted) in
        replies.iter().zip(["READONLY", "OK", "OK", "READONLY", "EXECABORT", "PONG"])
    {
        assert!(reply.starts_with(wanted), "{replies:?}");
    }
    assert!(heard(&mut blocked).starts_with("UNBLOCKED "));
    assert!(heard(&mut patient).starts_with("UNBLOCKED "));
    // Sooner or later each connection ends, so that its client comes to the new master. GET is not answered: the data may be old.
    for client in [&mut writer, &mut blocked, &mut patient, &mut idle] {
        assert!(client.receive().is_err());
    }
    assert_eq!(second.state().opid, 2, "what was held happened nowhere");
}

#[test]
fn the_endpoint_never_refuses_a_connection() {
    let (_dir, [one, two], [mut first, mut second]) = two_nodes();
    let endpoint = free_endpoint();
    let mut client = first.make_master(1, endpoint, LONG_MS);
    second.make_replica(1, &one);
    call(&mut client, "SET k 1");
    second.until_at(1);
    first.make_replica(2, &two);
    first.until(|state| !state.endpoint_bound);
    // Nobody serves at this moment.
    let mut early = Client::connect(&endpoint.to_string()).unwrap();
    early.send(b"INCR k\r\n").unwrap();
    second.make_master(2, endpoint, LONG_MS);
    assert_eq!(early.receive().unwrap().0, Response::Integer(2));
}

#[test]
fn a_pause_ends_with_the_mastership() {
    let (_dir, _node, mut agent) = one_node();
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    assert_eq!(text(&call(&mut client, "CLIENT PAUSE 600000 WRITE")), "OK");
    let mut client = agent.make_master(2, free_endpoint(), LONG_MS);
    assert_eq!(text(&call(&mut client, "SET k 1")), "OK");
}

#[test]
fn the_former_endpoint_stays_until_the_next_one_is_open() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start(dir.path(), 1);
    let mut agent = one.agent();
    let former = free_endpoint();
    let mut client = agent.make_master(1, former, LONG_MS);
    let stranger = TcpListener::bind("127.0.0.1:0").unwrap();
    let next = stranger.local_addr().unwrap();
    agent.order(&format!("ROLE MASTER 1 {next}"));
    let state = agent.until(|state| state.error.is_some());
    assert_eq!((state.endpoint_bound, state.endpoint), (true, Some(former)));
    assert!(state.error.unwrap().contains(&next.to_string()));
    assert_eq!(text(&call(&mut client, "PING")), "PONG");
    drop(stranger);
    agent.order(&format!("ROLE MASTER 1 {next}"));
    let state = agent.until(|state| state.endpoint == Some(next));
    assert_eq!(state.error, None);
    assert!(client.receive().is_err(), "clients come to the next one");
    assert!(Client::connect(&former.to_string()).is_err());
    assert_eq!(text(&call(&mut Client::connect(&next.to_string()).unwrap(), "PING")), "PONG");
}

/// A reply that waits for another node must not leave when the master's rules end.
#[test]
fn a_write_that_is_not_safe_yet_is_not_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let (one, two) = (Node::start(dir.path(), 1), Node::start(dir.path(), 2));
    let mut first = one.agent();
    let endpoint = free_endpoint();
    // Node 2 counts, and has heard nothing of it.
    first.order(&format!("ROLE MASTER 1 {endpoint} 1 sync node-1,node-2 -"));
    let state = first.state();
    first.order(&format!("LEASE {} 1 {LONG_MS}", state.nonce));
    first.until(|state| state.endpoint_bound);
    let mut client = Client::connect(&endpoint.to_string()).unwrap();
    client.send(b"SET k 1\r\n").unwrap();
    first.until(|state| state.opid == 1 && state.written == 1);
    first.make_replica(2, &two);
    assert!(client.receive().is_err(), "closed without a word");
}
