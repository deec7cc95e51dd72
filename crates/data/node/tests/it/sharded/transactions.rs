//! A node's part in a transaction over shards, step by step. The test is the coordinator.

use base::{ShardId, Slot};
use protocol::Verb;
use protocol::proxied::Note;
use testkit::client::{self, Client};
use testkit::feed::read_all;
use testkit::wait::{eventually, until};
use transactions::message::{
    self, Command, Failure, Header, Id, Numbered, Regroup, Request, Response, State, Step, Then,
    Work, decode,
};

use super::{LONG_MS, at, check, connect, shards, tell};
use crate::shard::{Node, free_endpoint, one_node, text};

/// The first step of transaction `number`, whose primary is this shard (0) or the silent shard (1).
pub(crate) fn step(number: u64, primary: u32, lines: &[&str], then: Then) -> Request {
    let mut work = Work::default();
    for line in lines {
        let words: Vec<Vec<u8>> = line.split(' ').map(Vec::from).collect();
        work.locks.keys.insert(words[1].clone());
        work.commands.push(Command { words, ..Command::default() });
    }
    let header = Header { id: id(number), primary: ShardId(primary), routes: 1 };
    Request::Step(Step {
        header,
        client: message::Client { user: b"default".to_vec(), ..message::Client::default() },
        is_first: true,
        may_wait: false,
        work,
        then,
    })
}

pub(crate) fn id(number: u64) -> Id {
    Id { issuer: 1, number }
}

pub(crate) fn send(link: &mut Client, request: &Request) -> Response {
    link.send_command(&[b"POLLUX", b"TRANSACTION", &request.encode(0)]).unwrap();
    receive(link).message
}

fn receive(link: &mut Client) -> Numbered<Response> {
    decode(link.hear().as_bytes().unwrap()).unwrap()
}

fn open(client: &mut Client) -> u64 {
    client.info_field("everything", "pollux_open_transactions").unwrap()
}

#[test]
fn the_writes_of_a_lost_or_silent_coordinator_are_undone_and_never_seen() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (mut client, mut waiter) = (agent.make_master(1, here, LONG_MS), connect(here));
    check(&mut client, &[("SET bar old", "OK")]);
    waiter.ask("BRPOPLPUSH hello hello 0");
    until("the wait", || client.info_field::<u32>("clients", "blocked_clients").unwrap() == 1);
    for (number, is_silent) in [(1, false), (2, true)] {
        let mut link = node.proxy();
        let written = send(
            &mut link,
            &step(number, 0, &["SET bar new", "RPUSH hello undone"], Then::Continue),
        );
        assert!(matches!(written, Response::Done { has_written: true, .. }), "{written:?}");
        let _link = is_silent.then_some(link);
        check(&mut client, &[("GET bar", "old")]);
    }
    client.say("RPUSH hello final");
    assert_eq!(text(&waiter.hear()), "final");
}

#[test]
fn the_snapshot_of_a_feed_waits_for_an_open_transaction() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    agent.order(r#"SETTINGS {"instance":"shop","params":{"feeds":"f+snapshot=*"},"users":{}}"#);
    let mut routes = shards("0-16383", &[at(1, here)], "");
    routes.truncate(1);
    tell(&mut agent, 1, routes);
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    check(&mut client, &[("SET bar old", "OK")]);
    send(&mut link, &step(1, 1, &["SET bar undone"], Then::Prepare));
    assert_eq!(client.say("XREAD BLOCK 300 STREAMS pollux:feed:f 0"), client::Response::Null);
    send(&mut link, &Request::End { id: id(1), is_committed: false });
    let entries =
        eventually("the snapshot", || read_all(&mut client, "f", &mut "0".to_owned()).ok());
    assert_eq!(entries[1].line(), "db=0 key=bar type=string op=set value=old expires=never");
}

#[test]
fn prepared_parts_and_decisions_survive_in_checkpoint_and_log() {
    let ((dir, node, mut agent), here) = (one_node(), free_endpoint());
    let routes = shards("0-8191", &[at(1, here)], "8192-16383");
    tell(&mut agent, 1, routes.clone());
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    check(&mut client, &[("SET bar old", "OK")]);
    send(&mut link, &step(1, 1, &["DEL bar"], Then::Prepare));
    send(
        &mut link,
        &step(2, 0, &["SET {bar}2 decided"], Then::Commit { writers: vec![ShardId(1)] }),
    );
    check(&mut client, &[("SAVE", "OK")]);
    send(&mut link, &step(3, 1, &["SET hello new"], Then::Prepare));

    let node: Node = node.restart(dir.path());
    let mut agent = node.agent();
    tell(&mut agent, 1, routes);
    let (mut client, mut link) = (agent.make_master(2, here, LONG_MS), node.proxy());
    let status = send(&mut link, &Request::Status((1..=4).map(id).collect()));
    let Response::Status(states) = status else { panic!("{status:?}") };
    assert_eq!(states, [State::Open, State::Committed, State::Open, State::Absent]);
    let locked = send(&mut link, &step(5, 0, &["GET bar"], Then::Continue));
    assert!(
        matches!(locked, Response::Failed(Failure::Conflict(_) | Failure::Unavailable)),
        "{locked:?}"
    );
    send(&mut link, &Request::End { id: id(1), is_committed: false });
    send(&mut link, &Request::End { id: id(3), is_committed: true });
    check(&mut client, &[("GET bar", "old"), ("GET {bar}2", "decided"), ("GET hello", "new")]);
    assert_eq!(open(&mut client), 0);
}

/// Puts the groups in force for all slots. The silent shard is the primary.
pub(crate) fn export(number: u64, groups: &str) -> Request {
    regroup(number, Regroup::Export(groups.parse().unwrap(), 0..Slot::COUNT), Then::Prepare)
}

pub(crate) fn regroup(number: u64, work: Regroup, then: Then) -> Request {
    let mut request = step(number, 1, &[], then);
    let Request::Step(step) = &mut request else { unreachable!() };
    (step.is_first, step.work.locks.all) =
        (!matches!(work, Regroup::Import(_) | Regroup::NextPart(_)), true);
    (step.work.regroup, step.header.routes) = (Some(Box::new(work)), u64::MAX);
    request
}

#[test]
fn a_watch_outlives_an_undone_attempt_of_its_own_transaction() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let mut client = agent.make_master(1, here, LONG_MS);
    let [mut watching, mut link] = [(); 2].map(|()| node.proxy());
    send(&mut watching, &Request::Watch(id(100)));
    check(&mut watching, &[("POLLUX SERVE default 0 2", "OK"), ("WATCH bar", "OK")]);
    let mut attempt = |number| {
        let mut request = step(number, 0, &["SET bar 1"], Then::Continue);
        let Request::Step(step) = &mut request else { unreachable!() };
        step.work.watch = Some((id(100), vec![b"bar".to_vec()]));
        let response = send(&mut link, &request);
        send(&mut link, &Request::End { id: id(number), is_committed: false });
        matches!(response, Response::Done { .. })
    };
    assert!(attempt(1) && attempt(2));
    check(&mut client, &[("SET bar 2", "OK")]);
    assert!(!attempt(3) && !attempt(4));
}

#[test]
fn a_shard_refuses_an_automatic_group_that_would_evict_keys() {
    for (found, is_taken) in [("", true), ("q:*", false)] {
        let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
        // The slot of the group is 11377, and the plain slot of `q:2` is 4983.
        tell(&mut agent, 1, shards("8192-16383", &[at(1, here)], "0-8191"));
        let (_client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
        // All nodes of the process count the same memory, so the limit is 1 byte.
        let params = format!(
            r#""maxmemory":"1","maxmemory-policy":"allkeys-lru","keep-together":"q:*","keep-together-found":"{found}""#
        );
        agent.order(&format!(
            r#"SETTINGS {{"instance":"shop","params":{{{params}}},"users":{{}}}}"#
        ));
        let export = Regroup::Export("q:*".parse().unwrap(), 0..Slot::COUNT);
        send(&mut link, &regroup(1, export, Then::Continue));
        let (mut dump, mut effect) = (Vec::new(), Vec::new());
        for number in [base::clock::unix_ms().0, 0, 0] {
            wire::varint::put_u64(&mut dump, number);
        }
        wire::effect::Effect::IncrBy { key: b"q:2", delta: 1 }.encode(&mut effect);
        wire::varint::put_bytes(&mut dump, &effect);
        match send(&mut link, &regroup(1, Regroup::Import(dump), Then::Prepare)) {
            Response::Done { .. } => assert!(is_taken),
            Response::Failed(Failure::Refused(why)) => {
                assert!(!is_taken && why.contains("short of memory"), "{why}")
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_round_touches_only_the_keys_that_move_and_gives_a_large_key_in_parts() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    // The group moves `q:2` to the other shard, and `r:2` to another slot of this shard.
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    let staying =
        (0..).map(|it| format!("r:{it}")).find(|it| Slot::of(it.as_bytes()).index() < 8192);
    let staying = staying.unwrap();
    for key in ["q:2", &staying] {
        client.say(&format!("SETRANGE {key} 2999999 x"));
    }
    let mut cacher = connect(here);
    for command in ["HELLO 3", "CLIENT TRACKING ON", "GET hello", "STRLEN q:2"] {
        cacher.say(command);
    }

    let export = Regroup::ExportInParts("q:* r:*,{bar}:*".parse().unwrap(), 0..Slot::COUNT);
    send(&mut link, &regroup(1, export, Then::Continue));
    let keys = client::Response::Array(vec![client::Response::Bulk(b"q:2".to_vec())]);
    assert!(matches!(cacher.hear(), client::Response::Push(words) if words[1] == keys));
    assert_eq!(text(&cacher.say("PING")), "PONG");
    check(&mut client, &[("SET bar 1", "OK")]);
    check(&mut link, &[("POLLUX MAP 9 a:*", "REGROUPED")]);
    let other = send(&mut link, &step(2, 0, &["SET bar 2"], Then::Commit { writers: Vec::new() }));
    assert!(matches!(other, Response::Done { .. }), "{other:?}");
    let locked = send(&mut link, &step(3, 0, &[&format!("GET {staying}")], Then::Continue));
    assert!(matches!(locked, Response::Failed(_)), "{locked:?}");

    let next_part =
        || match send(&mut link, &regroup(1, Regroup::NextPart(ShardId(1)), Then::Continue)) {
            Response::Done { replies, .. } => Some(replies[0].len()).filter(|bytes| *bytes > 0),
            other => panic!("{other:?}"),
        };
    let parts = Vec::from_iter(std::iter::from_fn(next_part));
    assert!(parts.len() == 3 && parts.iter().sum::<usize>() < 3_001_000, "{parts:?}");
    send(&mut link, &Request::End { id: id(1), is_committed: false });
    let (length, full) = (format!("STRLEN {staying}"), "Integer(3000000)");
    check(&mut client, &[("STRLEN q:2", full), (&length, full), ("DBSIZE", "Integer(3)")]);
    check(&mut client, &[("GET bar", "2")]);
}

#[test]
fn a_proxy_of_0_5_gets_a_large_key_in_one_dump_of_at_most_64_mib() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    for (number, bytes) in [(1, 3_000_000), (2, 68_000_000)] {
        client.say(&format!("SETRANGE q:2 {} x", bytes - 1));
        match send(&mut link, &export(number, "q:*")) {
            Response::Done { replies, .. } if number == 1 => assert!(replies[0].len() > bytes),
            Response::Failed(Failure::Refused(why)) if number == 2 => {
                assert!(why.contains("more than 64 MiB"), "{why}");
            }
            _ => panic!("wrong response for {bytes} bytes"),
        }
        send(&mut link, &Request::End { id: id(number), is_committed: false });
        check(&mut client, &[("STRLEN q:2", &format!("Integer({bytes})"))]);
    }
}

#[test]
fn a_round_stops_before_a_watched_key_for_a_while() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    agent.order(r#"SETTINGS {"instance":"shop","params":{"keep-together":"q:*"},"users":{}}"#);
    let mut number = 0;
    let mut run = |work: Regroup| {
        number += 1;
        let response = send(&mut link, &regroup(number, work, Then::Prepare));
        send(&mut link, &Request::End { id: id(number), is_committed: true });
        let Response::Done { replies, .. } = response else { return None };
        decode::<Option<std::ops::Range<usize>>>(&replies[0]).flatten()
    };
    let groups = || "q:*".parse().unwrap();
    run(Regroup::Export(groups(), 0..4983));
    // The client always has a recent WATCH of a key in the next plain slot, 4983.
    let mut ranges = Vec::new();
    until("the rounds go on", || {
        check(&mut client, &[("UNWATCH", "OK"), ("WATCH q:2", "OK")]);
        ranges.extend(run(Regroup::Measure(groups())));
        ranges.contains(&(4983..4983)) && ranges.last() == Some(&(4983..16384))
    });
}

#[test]
fn a_tentative_grouping_redirects_nobody_and_is_undone_even_after_a_restart() {
    let ((dir, node, mut agent), here) = (one_node(), free_endpoint());
    let routes = shards("0-8191", &[at(1, here)], "8192-16383");
    tell(&mut agent, 1, routes.clone());
    let mut client = agent.make_master(1, here, LONG_MS);
    check(&mut client, &[("SET q:2 old EX 1000", "OK")]);
    send(&mut node.proxy(), &export(1, "q:*"));
    check(&mut client, &[("SAVE", "OK")]);

    let node: Node = node.restart(dir.path());
    let mut agent = node.agent();
    tell(&mut agent, 1, routes);
    let (mut client, mut link) = (agent.make_master(2, here, LONG_MS), node.proxy());
    check(&mut link, &[("POLLUX GROUPING", "TRYAGAIN")]);
    client.ask_all(&["CLUSTER KEYSLOT q:2", "GET q:2"]);
    assert_eq!(text(&client.hear()), "Integer(11377)");
    send(&mut link, &Request::End { id: id(1), is_committed: false });
    assert_eq!(text(&client.hear()), "old");
    check(&mut client, &[("PERSIST q:2", "Integer(1)"), ("CLUSTER KEYSLOT q:2", "Integer(4983)")]);

    send(&mut link, &export(2, "q:*"));
    send(&mut link, &Request::End { id: id(2), is_committed: true });
    check(&mut link, &[("POLLUX GROUPING", "q:*"), ("POLLUX MAP 9 q:*", "Null")]);
    check(
        &mut client,
        &[("GET q:2", "MOVED 11377"), ("DBSIZE", "Integer(0)"), ("SPUBLISH q:2 x", "Integer(0)")],
    );
}

#[test]
fn a_coordinator_with_older_routes_may_lock_keys_but_not_the_shard() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 2, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (_client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    for (number, routes, all, runs) in
        [(1, 1, false, true), (2, 1, true, false), (3, 2, true, true)]
    {
        let mut request = step(number, 0, &["GET bar"], Then::Commit { writers: Vec::new() });
        let Request::Step(step) = &mut request else { unreachable!() };
        (step.header.routes, step.work.locks.all) = (routes, all);
        let response = send(&mut link, &request);
        assert_eq!(matches!(response, Response::Done { .. }), runs, "{request:?}: {response:?}");
    }
}

#[test]
fn a_waiting_step_stops_no_other_step_and_keeps_its_place_in_the_queue() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    send(&mut link, &step(1, 1, &["APPEND bar holder,"], Then::Continue));
    client.ask_all(&["PING", "APPEND bar command,"]);
    assert_eq!(text(&client.hear()), "PONG");
    let patient = |number, line| {
        let mut request = step(number, 0, &[line], Then::Commit { writers: Vec::new() });
        let Request::Step(step) = &mut request else { unreachable!() };
        step.may_wait = true;
        request
    };
    let requests = [
        // Shows that the holder has not stalled.
        step(1, 1, &[], Then::Continue),
        patient(2, "APPEND bar early,"),
        patient(3, "SET hello free"),
        Request::End { id: id(1), is_committed: true },
        patient(4, "APPEND bar late"),
    ];
    let mut bytes = Vec::new();
    for (number, request) in requests.iter().enumerate() {
        Verb::Transaction.encode(&mut bytes, &[&request.encode(number)]);
    }
    link.send(&bytes).unwrap();
    assert_eq!(requests.map(|_| receive(&mut link).number), [0, 2, 3, 1, 4]);
    client.hear();
    check(&mut client, &[("GET bar", "holder,command,early,late")]);
}

#[test]
fn an_abandoned_part_keeps_its_locks_only_if_it_has_written() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    for (number, line) in [(1, "SET hello new"), (2, "GET bar")] {
        send(&mut link, &step(number, 1, &[line], Then::Prepare));
        send(&mut link, &Request::Abandon(id(number)));
    }
    check(&mut client, &[("SET bar free", "OK")]);
    assert_eq!(open(&mut client), 1);
}

#[test]
fn a_planned_failover_refuses_a_commit_at_once() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (_client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    agent.order("FENCE 1 60000");
    let response =
        send(&mut link, &step(1, 0, &["SET bar new"], Then::Commit { writers: vec![ShardId(1)] }));
    assert!(matches!(response, Response::Failed(Failure::Unavailable)), "{response:?}");
}

#[test]
fn a_successor_restores_or_deletes_the_large_values_that_a_part_has_kept() {
    let ((dir, node, mut agent), here) = (one_node(), free_endpoint());
    let routes = shards("0-8191", &[at(1, here)], "8192-16383");
    tell(&mut agent, 1, routes.clone());
    let (mut client, mut link) = (agent.make_master(1, here, LONG_MS), node.proxy());
    for key in ["bar", "{bar}log", "hello"] {
        client.say(&format!("SETRANGE {key} 999999 x"));
        client.say(&format!("EXPIRE {key} 1000"));
    }
    let lines = ["DEL bar", "RPUSH bar 1 2", "LPOP bar", "APPEND {bar}log 1", "DEL {bar}log"];
    send(&mut link, &step(1, 1, &lines, Then::Prepare));
    check(&mut client, &[("SAVE", "OK")]);
    send(&mut link, &step(2, 1, &["SET hello new KEEPTTL"], Then::Prepare));

    let node: Node = node.restart(dir.path());
    let mut agent = node.agent();
    tell(&mut agent, 1, routes);
    let (mut client, mut link) = (agent.make_master(2, here, LONG_MS), node.proxy());
    check(&mut client, &[("DBSIZE", "Integer(2)"), ("KEYS pollux*", "Array([])")]);
    send(&mut link, &Request::End { id: id(1), is_committed: false });
    send(&mut link, &Request::End { id: id(2), is_committed: true });
    for (key, length) in [("bar", 1_000_000), ("{bar}log", 1_000_000), ("hello", 3)] {
        let (strlen, persist) = (format!("STRLEN {key}"), format!("PERSIST {key}"));
        check(&mut client, &[(&strlen, &format!("Integer({length})")), (&persist, "Integer(1)")]);
    }
    check(&mut client, &[("DBSIZE", "Integer(3)")]);
}

#[test]
fn a_shared_link_gets_its_requests_back_at_a_slow_lock() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let (_client, mut link, mut shared) =
        (agent.make_master(1, here, LONG_MS), node.proxy(), node.proxy());
    check(&mut shared, &[("POLLUX NOTES SHARED", "OK"), ("POLLUX SERVE default 0 2", "OK")]);
    check(&mut shared, &[("MULTI", "OK"), ("INCR bar", "QUEUED")]);
    send(&mut link, &step(1, 1, &["SET bar 1"], Then::Prepare));
    assert_eq!(shared.call_raw(&[b"EXEC"]).unwrap().1, Note::Locked.encode());
    shared.ask_all(&["INCR hello", "GET bar"]);
    let skipped = shared.call_raw(&[b"POLLUX", b"REWIND"]).unwrap().1;
    assert_eq!(skipped, Note::Skipped(vec![1, 0, 1]).encode());
    check(&mut shared, &[("INCR hello", "Integer(1)")]);
}
