//! A repeated XADD is recognized wherever its stream goes.

use testkit::client::Client;
use testkit::differential::RedisServer;

use crate::interop::{ask, come_to_rest, connect, replicaof};
use crate::save::with_node;
use crate::server::Server;
use crate::shard::{call, free_endpoint, one_node, text, two_nodes};

/// An agent's order that switches idempotent XADD on.
pub(crate) const WITH_VERSION: &str =
    r#"SETTINGS {"instance":"shop","params":{"redis-version":"7.4"},"users":{}}"#;
/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;

/// Sends a message to the stream `sent`, and returns the ID of its entry.
pub(crate) fn send(client: &mut Client, message: &str) -> String {
    let reply = ask(client, &format!("XADD sent IDMP p {message} MAXLEN 9999 * f v"));
    assert!(reply.starts_with('$'), "{reply}");
    reply
}

/// Copies that stream by DUMP and RESTORE.
pub(crate) fn copy(from: &mut Client, to: &mut Client) {
    let payload = call(from, "DUMP sent");
    let restored = to.call(&[b"RESTORE", b"sent", b"0", payload.as_bytes().unwrap(), b"REPLACE"]);
    assert_eq!(text(&restored.unwrap()), "OK");
}

#[test]
fn messages_survive_in_the_log_and_in_a_file() {
    let (dir, mut ids) = (tempfile::tempdir().unwrap(), Vec::new());
    let send_all =
        |client: &mut Client| (0..100).map(|n| send(client, &n.to_string())).collect::<Vec<_>>();
    with_node(dir.path(), |_, client| {
        // An image shares the nodes of a long stream.
        ask(client, "CONFIG SET stream-node-max-entries 1");
        ids = send_all(client);
    });
    with_node(dir.path(), |_, client| {
        assert_eq!(send_all(client), ids);
        assert_eq!(ask(client, "SAVE"), "+OK\r\n");
    });
    std::fs::remove_dir_all(dir.path().join("binlog")).unwrap();
    with_node(dir.path(), |_, client| assert_eq!(send_all(client), ids));
}

#[test]
fn messages_survive_a_failover() {
    let (_dir, [one, _two], [mut first, mut second]) = two_nodes();
    first.order(WITH_VERSION);
    second.order(WITH_VERSION);
    let mut client = first.make_master(1, free_endpoint(), LONG_MS);
    second.make_replica(1, &one);
    let id = send(&mut client, "m");
    second.until_at(first.state().opid);
    one.stop();
    assert_eq!(send(&mut second.make_master(2, free_endpoint(), LONG_MS), "m"), id);
}

#[test]
fn an_instance_that_may_have_older_nodes_logs_no_message() {
    let (server, (_dir, _node, mut agent)) = (Server::start(), one_node());
    let (mut source, mut client) =
        (server.connect(), agent.make_master(1, free_endpoint(), LONG_MS));
    let id = send(&mut source, "m");
    copy(&mut source, &mut client);
    for write in
        ["XADD sent IDMPAUTO p * f v", "XCFGSET sent IDMP-MAXSIZE 1", "XIDMPRECORD sent p m 1"]
    {
        assert!(ask(&mut client, write).contains("--redis-version"), "{write}");
    }
    assert!(!ask(&mut client, "XINFO STREAM sent").contains("idmp"));
    agent.order(WITH_VERSION);
    copy(&mut source, &mut client);
    assert_eq!(ask(&mut client, "XINFO STREAM sent"), ask(&mut source, "XINFO STREAM sent"));
    assert_eq!(send(&mut client, "m"), id);
}

#[test]
fn the_next_xadd_frees_expired_messages() {
    let server = Server::start();
    let mut client = server.connect();
    ask(&mut client, "XADD sent 1 f v");
    ask(&mut client, "XIDMPRECORD sent p expired 1");
    assert!(ask(&mut client, "DUMP sent").contains("expired"));
    ask(&mut client, "XADD sent 2 f v");
    assert!(!ask(&mut client, "DUMP sent").contains("expired"));
}

#[test]
fn redis_7_gets_each_entry_once() {
    let (redis, dir) = (RedisServer::start().unwrap(), tempfile::tempdir().unwrap());
    let mut replica = connect(&redis.address());
    with_node(dir.path(), |address, master| {
        send(master, "loaded");
        replicaof(&mut replica, address);
        come_to_rest(master, &mut replica);
        ask(master, "XCFGSET sent IDMP-MAXSIZE 5");
        assert_eq!(send(master, "followed"), send(master, "followed"));
        come_to_rest(master, &mut replica);
        assert_eq!(ask(&mut replica, "XRANGE sent - +"), ask(master, "XRANGE sent - +"));
    });
}
