//! Who is let in at the node address: links are encrypted, and both ends known.

use std::net::TcpStream;
use std::sync::Arc;

use api::NodeRole;
use base::{ClusterId, NodeId};
use protocol::handshake::Peer;
use testkit::client::Client;
use testkit::tunnel;
use trust::{Authority, Credentials, Identity, Name};
use wire::resp::response::Response;

use crate::shard::{
    CLUSTER, Node, call, credentials, free_endpoint, hello, now, one_node, text, vouched_for,
};

/// What the node says to a good greeting; `None`: it ends the connection.
fn greet(node: &Node, credentials: &Arc<Credentials>, from: Peer) -> Option<Response> {
    let door = tunnel::open(credentials, &format!("node-{}", node.number), node.address).ok()?;
    let words = hello(from).words();
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    Client::connect(&door.to_string()).unwrap().call(&words).ok()
}

#[test]
fn only_processes_of_the_cluster_are_heard() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let agent = Name::agent(CLUSTER, "host");
    let known = credentials(&agent);
    assert!(matches!(
        greet(&node, &known, Peer::Agent),
        Some(Response::Map(_) | Response::Array(_))
    ));

    // Each of them knows the secret, and believes the node.
    let believes = |of: &Arc<Credentials>, own: Option<&Arc<Credentials>>| {
        let own = own.and_then(|own| own.identity().own);
        Credentials::new(Identity { own, ..of.identity() }).unwrap()
    };
    let nameless = believes(&known, None);
    let foreign = Authority::create(ClusterId(9), now()).unwrap();
    let foreign = vouched_for(&foreign, &Name::agent(ClusterId(9), "host"));
    let foreign = believes(&known, Some(&foreign));
    let impostor = Authority::create(CLUSTER, now()).unwrap();
    let impostor = believes(&known, Some(&vouched_for(&impostor, &agent)));
    for (stranger, what) in [
        (nameless, "without a certificate"),
        (foreign, "of another cluster"),
        (impostor, "of an authority of its own"),
    ] {
        assert_eq!(greet(&node, &stranger, Peer::Agent), None, "{what}");
    }

    // Nobody says another name than the one in his certificate.
    let second = credentials(&Name::node(CLUSTER, NodeId(2)));
    let config = credentials(&Name::config(CLUSTER, 1));
    for (credentials, says) in [
        (&second, Peer::Node(NodeId(3))),
        (&second, Peer::Agent),
        (&config, Peer::Agent),
        (&config, Peer::Config(2)),
    ] {
        let answer = text(&greet(&node, credentials, says).unwrap());
        assert!(answer.starts_with("IDENTITY the certificate is that of"), "{answer}");
    }
    assert_eq!(node.agent().state().role, NodeRole::None);
}

/// Handshakes that are begun and never finished cost the node nothing that its agent needs.
#[test]
fn strangers_who_say_nothing_keep_nobody_out() {
    let (_dir, node, mut agent) = one_node();
    let silent: Vec<TcpStream> =
        (0..400).map(|_| TcpStream::connect(node.address).unwrap()).collect();
    assert_eq!(node.agent().state().role, NodeRole::None);
    assert_eq!(agent.state().role, NodeRole::None);
    drop(silent);
}

#[test]
fn an_agent_may_write_as_a_client_whatever_users_there_are() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(dir.path(), 1, &[("requirepass", "secret")]);
    let mut stranger = node.agent().make_master(1, free_endpoint(), 60_000);
    assert!(text(&call(&mut stranger, "SET k v")).starts_with("NOAUTH"));
    let mut client = node.agent().become_client();
    assert_eq!(text(&call(&mut client, "SET k v")), "OK");
    assert_eq!(text(&call(&mut client, "GET k")), "v");
    let refused = text(&call(&mut node.proxy(), "POLLUX CLIENT"));
    assert!(refused.starts_with("ERR a proxy says"), "{refused}");
}

#[test]
fn a_config_server_becomes_a_client_and_gives_no_orders() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(dir.path(), 1, &[("requirepass", "secret")]);
    node.agent().make_master(1, free_endpoint(), 60_000);
    let mut link = node.config_server();
    for order in
        ["POLLUX STATE", "POLLUX ROLE MASTER 9 -", "POLLUX SHUTDOWN", "POLLUX SERVE default 0 2"]
    {
        let refused = text(&call(&mut link, order));
        assert!(refused.starts_with("ERR a "), "{order}: {refused}");
    }
    assert_eq!(text(&call(&mut link, "POLLUX CLIENT")), "OK");
    assert_eq!(text(&call(&mut link, "SET k v")), "OK");
    let found = call(&mut link, "SCAN 0 ACROSS SHARDS COUNT 100");
    assert!(matches!(&found, Response::Array(parts) if text(&parts[0]) == "0"), "{found:?}");
}
