//! Channels of an instance with several shards: a message is heard once by each subscriber, wherever it was published.

use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::Response;

use crate::moves::Shards;
use crate::shard::{Node, call, text};

/// A client of a proxy.
fn proxied(node: &Node) -> Client {
    let mut link = node.proxy();
    assert_eq!(text(&call(&mut link, "POLLUX SERVE default 0 2")), "OK");
    link
}

fn subscribe(mut client: Client, command: &str) -> Client {
    let confirmed = call(&mut client, command);
    assert!(matches!(confirmed, Response::Array(_)), "{command}: {confirmed:?}");
    client
}

/// The next messages of each client are these, and no other comes between them.
fn check(clients: &mut [Client], texts: &[&str]) {
    for (at, client) in clients.iter_mut().enumerate() {
        for expect in texts {
            let heard = client.receive().unwrap().0;
            let Response::Array(parts) = &heard else { panic!("no message: {heard:?}") };
            let last = parts.last().and_then(Response::as_bytes);
            assert_eq!(last, Some(expect.as_bytes()), "client {at}");
        }
    }
}

#[test]
fn everybody_hears_a_message_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    // The slot of `bar` is 5061, that of `foo` 12182.
    shards.commit(["0-8191", "8192-16383"]);
    let mut clients = [
        subscribe(proxied(&shards.nodes[0]), "SUBSCRIBE bar"),
        subscribe(proxied(&shards.nodes[0]), "PSUBSCRIBE *"),
        subscribe(shards.connect(0), "PSUBSCRIBE b*"),
        subscribe(shards.connect(1), "SUBSCRIBE bar"),
    ];
    // A proxy subscribes to patterns at all shards.
    let mut other = subscribe(proxied(&shards.nodes[1]), "PSUBSCRIBE *");

    let (mut first, mut second) = (shards.connect(0), shards.connect(1));
    assert_eq!(call(&mut second, "PUBLISH bar 1"), Response::Integer(1), "at that node");
    let script = b"return redis.call('PUBLISH', 'bar', '2')";
    assert_eq!(second.call(&[b"EVAL", script, b"0"]).unwrap(), Response::Integer(1));
    check(&mut clients, &["1", "2"]);
    assert_eq!(call(&mut first, "PUBLISH bar 3"), Response::Integer(3));
    check(&mut clients, &["3"]);
    let mut proxy = proxied(&shards.nodes[0]);
    assert_eq!(call(&mut proxy, "PUBLISH bar 4"), Response::Integer(3));
    check(&mut clients, &["4"]);
    assert_eq!(call(&mut second, "PUBLISH foo 5"), Response::Integer(1));
    check(std::slice::from_mut(&mut other), &["5"]);

    let info = text(&call(&mut second, "INFO pollux"));
    assert!(info.contains("pollux_bus_messages_dropped:0\r\n"), "{info}");
}

/// A client of a proxy that follows a channel, or a pattern, from another shard.
fn follow(node: &Node, command: &str) -> Client {
    let mut client = proxied(node);
    assert_eq!(text(&call(&mut client, "POLLUX MISSED")), "OK");
    subscribe(client, command)
}

#[test]
fn messages_follow_their_channel_to_another_shard() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    let mut former = subscribe(proxied(&shards.nodes[0]), "SUBSCRIBE bar");
    let mut proxy = proxied(&shards.nodes[0]);
    assert_eq!(call(&mut proxy, "PUBLISH bar 1"), Response::Integer(1));

    shards.copy();
    shards.hand_over();
    proxy.send(b"PUBLISH bar 2\r\n").unwrap();
    // This node sends it to the home.
    assert_eq!(call(&mut shards.connect(1), "PUBLISH bar 3"), Response::Integer(0));
    let mut observer = shards.connect(0);
    until("both wait until it is decided whose the slot is", || {
        text(&call(&mut observer, "INFO clients")).contains("blocked_clients:2\r\n")
    });
    shards.commit(["8192-16383", "0-8191"]);
    let moved = text(&proxy.receive().unwrap().0);
    assert!(moved.starts_with("MOVED 5061 "), "{moved}");
    let mut observer = shards.connect(1);
    // The first message has come as well: a shard whose slots are new sends to all nodes.
    until("the other message comes back", || {
        text(&call(&mut observer, "INFO pollux")).contains("pollux_bus_messages_received:2\r\n")
    });
    let mut proxy = proxied(&shards.nodes[1]);
    assert_eq!(call(&mut proxy, "PUBLISH bar 2"), Response::Integer(0));

    let followers = ["SUBSCRIBE bar", "PSUBSCRIBE b*"];
    let mut followers = followers.map(|command| follow(&shards.nodes[1], command));
    let mut other = subscribe(proxied(&shards.nodes[1]), "SUBSCRIBE bar");
    assert_eq!(call(&mut proxy, "PUBLISH bar 4"), Response::Integer(3));
    check(&mut followers, &["3", "2", "4"]);
    check(std::slice::from_mut(&mut other), &["4"]);
    check(std::slice::from_mut(&mut former), &["1"]);
    let Response::Array(ended) = call(&mut former, "UNSUBSCRIBE bar") else { panic!("a message") };
    assert_eq!(ended[0], Response::Bulk(b"unsubscribe".into()), "it has heard no more");
}

#[test]
fn channels_of_a_shard_are_followed_by_proxies_themselves() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    // Shard 1 has not heard yet that the slot is its own.
    let mut early = subscribe(proxied(&shards.nodes[1]), "SSUBSCRIBE bar");
    let mut former = subscribe(proxied(&shards.nodes[0]), "SSUBSCRIBE bar");
    shards.commit(["8192-16383", "0-8191"]);
    let mut proxy = proxied(&shards.nodes[1]);
    assert_eq!(call(&mut proxy, "SPUBLISH bar 1"), Response::Integer(1));
    check(std::slice::from_mut(&mut early), &["1"]);
    check(&mut [follow(&shards.nodes[1], "SSUBSCRIBE bar")], &["1"]);
    let Response::Array(ended) = call(&mut former, "SUNSUBSCRIBE bar") else { panic!("a message") };
    assert_eq!(ended[2], Response::Integer(0));
}
