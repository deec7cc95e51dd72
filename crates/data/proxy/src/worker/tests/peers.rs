//! Calls to other proxies that get no answer, and clients that move between proxies.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use protocol::proxied::{CLIENT_ID_BITS, Census, Note};

use super::bench::Bench;
use crate::hub::{Message, PeerMessage};
use crate::peers::Peers;

fn until(bench: &mut Bench, peers: &mut Peers, what: &str, is_so: impl Fn(&Bench) -> bool) {
    bench.until(what, |bench| {
        peers.turn(Duration::ZERO).unwrap();
        is_so(bench)
    });
}

/// Waits until the first node has received a verb that ends with this text.
fn expect_verb(bench: &mut Bench, peers: &mut Peers, end: &str) {
    until(bench, peers, end, |bench| {
        bench.shards[0].greetings.iter().any(|words| words.ends_with(end))
    });
}

/// A proxy that has joined at the first node, which knows one other proxy and answers no call.
fn joined() -> (Bench, Peers) {
    let mut bench = Bench::new(&[]);
    let conf = Arc::clone(&bench.worker.relay.env.conf);
    let mut peers = Peers::new(conf, Arc::clone(&bench.hub)).unwrap();
    expect_verb(&mut bench, &mut peers, "JOIN 0 0 0 0 0");
    let others = Census { proxies: 1, clients: 5, ..Census::default() };
    bench.shards[0].say(&String::from_utf8(Note::Others(others).encode()).unwrap());
    until(&mut bench, &mut peers, "the census", |bench| bench.hub.others() == others);
    (bench, peers)
}

#[test]
fn a_kill_that_may_have_missed_a_proxy_fails() {
    let (mut bench, mut peers) = joined();
    let mut client = bench.connect();
    client.send(&["CLIENT KILL TYPE pubsub"]);
    expect_verb(&mut bench, &mut peers, "pubsub\r\n");
    bench.skip(5000);
    peers.turn(Duration::ZERO).unwrap();
    let reply = bench.read(&mut client, |text| text.ends_with('\n'));
    assert!(reply.starts_with("-TRYAGAIN not all proxies"), "{reply}");
}

#[test]
fn a_lost_invalidation_is_repeated_for_all_keys() {
    let (mut bench, mut peers) = joined();
    let mut client = bench.connect();
    client.send(&["PING"]);
    bench.expect(&mut client, "+PONG\r\n");
    let (from, to) = (bench.hub.find_client(1).unwrap(), 2 << CLIENT_ID_BITS);
    bench.hub.post_to_peers(PeerMessage::Changed {
        from,
        to,
        keys: b"keys".to_vec(),
        is_resp3: false,
    });
    expect_verb(&mut bench, &mut peers, &format!("proxy-2 INVALIDATE {to} keys"));
    bench.skip(5000);
    expect_verb(&mut bench, &mut peers, &format!("* INVALIDATE {to} $-1\r\n"));
}

#[test]
fn a_client_that_has_left_its_first_proxy_is_sought_at_all_proxies() {
    let (mut bench, mut peers) = joined();
    let (mut client, id) = (bench.connect(), 2_u64 << CLIENT_ID_BITS);
    client.send(&[&format!("CLIENT TRACKING ON REDIRECT {id}")]);
    for (tag, target, text) in [(1, "proxy-2", ""), (2, "*", "1\n")] {
        expect_verb(&mut bench, &mut peers, &format!("{target} FIND {id} "));
        let answers = Note::Answers { tag, is_complete: true, text: text.into() };
        bench.shards[0].say(&String::from_utf8(answers.encode()).unwrap());
    }
    until(&mut bench, &mut peers, "tracking is on", |bench| bench.hub.census().tracking == 1);
}

#[test]
fn only_clients_that_lose_nothing_are_shared() {
    let mut bench = Bench::new(&[]);
    let mut clients = ["WATCH a", "CLIENT TRACKING ON", "SET a 1"].map(|line| {
        let mut client = bench.connect();
        client.send(&[line]);
        bench.expect(&mut client, "+OK\r\n");
        client
    });
    bench.hub.ids.release().unwrap();
    let (outbox, connections) = mpsc::channel();
    bench.hub.post(0, Message::Share { count: 3, outbox });
    bench.until("a client leaves", |bench| bench.hub.census().clients == 2);
    bench.skip(1000);
    bench.turn();
    let [moved] = Vec::from_iter(connections).try_into().unwrap();
    assert_eq!(moved.client.id, 3);
    bench.hub.post(0, Message::Adopt(Box::new(moved)));
    clients[2].send(&["CLIENT ID"]);
    bench.expect(&mut clients[2], ":3\r\n");
}
