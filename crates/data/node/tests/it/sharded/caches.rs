//! A master's part in the caches of proxies. The test is a proxy that confirms no recall, so only the end of its lease helps.

use base::clock::tick;
use cache::{LEASE, Notice, Request, Ticket};
use testkit::client::{Client, Response};
use testkit::wait::eventually;
use transactions::message::Then;

use super::transactions::{send, step};
use super::{LONG_MS, at, check, connect, shards, tell};
use crate::shard::{Node, free_endpoint, one_node};

/// Sends a request, and returns the end of the grant, if there is a grant.
fn ask(link: &mut Client, request: &Request) -> Option<u64> {
    link.send_command(&[b"POLLUX", b"CACHE", &request.encode()]).unwrap();
    let mut granted = None;
    // Notices leave at the end of a turn, so they may follow the first null.
    for _ in 0..2 {
        link.ask("POLLUX MAP 99");
        while let Response::Bulk(bytes) = link.hear() {
            if let Notice::Lease { until } | Notice::Registered { until, .. } =
                Notice::decode(&bytes).unwrap()
            {
                granted = Some(until);
            }
        }
    }
    granted
}

fn register(link: &mut Client, db: u16, key: &str) -> Option<u64> {
    let ticket = Ticket { hash: 0, serial: 0 };
    ask(link, &Request::Register { ticket, db, key: key.into(), sent: tick().0 })
}

/// Caches `bar`, loses the link, and checks that `act` does not return while the cache may be used.
fn outlasts_lease<T>(node: &Node, what: &str, act: impl FnOnce() -> T) {
    let mut link = node.proxy();
    let registered = eventually("a registration", || register(&mut link, 0, "bar"));
    let leased = ask(&mut link, &Request::Renew { sent: tick().0, hits: 1 }).unwrap();
    drop(link);
    act();
    assert!(tick().0 >= leased.min(registered), "{what} has not waited for the cache");
}

#[test]
fn no_change_is_shown_while_a_cache_has_the_old_value() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (mut client, mut reader) = (agent.make_master(1, here, LONG_MS), connect(here));
    for line in [
        "SET bar 1",
        "PEXPIRE bar 900000",
        "RENAME bar {bar}2",
        "EVAL return(redis.call('incr','bar')) 0",
        "SWAPDB 0 1",
        "FLUSHALL",
    ] {
        outlasts_lease(&node, line, || client.say(line));
    }
    outlasts_lease(&node, "another reader", || {
        client.ask("SET bar 2");
        while reader.say("GET bar") == Response::Null {}
    });
    client.hear();
    outlasts_lease(&node, "an eviction", || {
        client.say("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1");
        while reader.say("GET bar") != Response::Null {}
    });
    check(&mut client, &[("CONFIG SET maxmemory 0", "OK")]);
    let (mut link, commit) = (node.proxy(), Then::Commit { writers: Vec::new() });
    outlasts_lease(&node, "a transaction", || send(&mut link, &step(1, 0, &["SET bar 3"], commit)));
    outlasts_lease(&node, "MONITOR", move || reader.say("MONITOR"));
    outlasts_lease(&node, "the fence of a move", || {
        agent.order(r#"MOVES [{"id":1,"slots":"5061","do":"give","fenced":true}]"#);
        while agent.state().moves[0].op == 0 {}
    });
    assert_eq!(register(&mut link, 0, "bar"), None);
    assert_eq!(client.info_field::<u64>("stats", "proxy_cache_hits").unwrap(), 11);
}

#[test]
fn a_master_grants_a_cache_only_what_it_can_guarantee() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let mut link = node.proxy();
    assert_eq!(register(&mut link, 0, "bar"), None, "no role");
    let ordered = tick();
    let mut client = agent.make_master(1, here, LONG_MS);
    check(&mut client, &[("HSET hello f 1 g 2", "Integer(2)")]);
    assert!(tick() >= ordered.plus(LEASE), "the leases of an earlier master may still last");

    assert!(register(&mut link, 0, "bar").is_some());
    assert_eq!(register(&mut link, 0, "foo"), None, "another shard");
    assert_eq!(register(&mut link, 16, "bar"), None, "no such database");
    assert_eq!(register(&mut link, 0, &"{bar}".repeat(100)), None, "too long");
    check(&mut link, &[("POLLUX CACHE x", "ERR syntax")]);
    for (key, line) in [("bar", "SET bar 1 PX 500"), ("hello", "HPEXPIRE hello 500 FIELDS 1 f")] {
        let earliest = tick().plus_ms(490);
        client.say(line);
        let latest = tick().plus_ms(500);
        let until = register(&mut link, 0, key);
        assert!(until <= Some(latest.0) || tick() >= earliest, "{line}");
    }
    agent.order("FENCE 1 600000");
    assert_eq!(ask(&mut link, &Request::Renew { sent: 0, hits: 0 }), None, "a switchover");
}
