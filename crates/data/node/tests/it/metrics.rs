//! `POLLUX METRICS`: what a node counts, and that it goes on counting.

use std::collections::BTreeMap;

use base::NodeId;
use base::metric::{BUCKETS, Kind, METRICS, bucket, find};
use testkit::wait::eventually;
use wire::resp::response::Response;

use crate::shard::{Agent, Node, call, free_endpoint, one_node, text, two_nodes};

/// A lease that outlasts the test.
const LONG_MS: u64 = 600_000;

/// Of a node, but known to its agent alone.
const FROM_OUTSIDE: [&str; 4] =
    ["memory_resident_bytes", "cpu_us", "open_files", "open_files_limit"];

type Figures = BTreeMap<String, u64>;

pub(crate) fn figures(agent: &mut Agent) -> Figures {
    match agent.say("METRICS") {
        Response::Bulk(json) => serde_json::from_slice(&json).unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Durations that a histogram has counted.
fn durations(figures: &Figures, name: &str) -> u64 {
    let is_of = |key: &str| key.strip_prefix(name).is_some_and(|rest| rest.starts_with('/'));
    figures.iter().filter(|(key, _)| is_of(key)).map(|(_, count)| count).sum()
}

#[test]
fn a_node_tells_all_that_it_knows_of_itself() {
    let (_dir, _node, mut agent) = one_node();
    let before = figures(&mut agent);
    for metric in METRICS.iter().filter(|metric| metric.of.contains('n')) {
        let is_told = before.contains_key(metric.name);
        let is_own = metric.kind != Kind::Histogram && !FROM_OUTSIDE.contains(&metric.name);
        assert_eq!(is_told, is_own, "{}", metric.name);
    }
    assert_eq!(before["is_master"], 0);

    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    for command in ["SET a 1", "SET b 1 EX 1000", "LPUSH a x", "GET a", "GET missing", "PING"] {
        call(&mut client, command);
    }
    let now = figures(&mut agent);
    let grown = |name: &str| now[name] - before[name];
    let commands = ["commands_write", "commands_read", "commands_other"].map(grown);
    assert_eq!(commands, [3, 2, 1]);
    let times = ["latency_write_us", "latency_read_us", "latency_other_us"];
    assert_eq!(times.map(|name| durations(&now, name)), [3, 2, 1]);
    assert_eq!(["errors", "hits", "misses", "connections"].map(grown), [1, 1, 1, 1]);
    assert_eq!((now["keys"], now["keys_with_expiry"], now["clients"]), (2, 1, 1));
    assert!(now["is_master"] == 1 && grown("ops") >= 2 && grown("executor_busy_us") > 0, "{now:?}");
    eventually("the memory of the client", || {
        (figures(&mut agent)["clients_memory_bytes"] > 0).then_some(())
    });
}

#[test]
fn latency_includes_the_time_that_a_request_was_held() {
    let (_dir, _node, mut agent) = one_node();
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    // The whole pause: the write is there when the pause begins.
    client.ask_all(&["CLIENT PAUSE 500 WRITE", "SET a 1"]);
    assert_eq!([client.hear(), client.hear()].each_ref().map(text), ["OK", "OK"]);
    let now = figures(&mut agent);
    let long =
        (bucket(100_000)..BUCKETS).filter_map(|it| now.get(&format!("latency_write_us/{it}")));
    assert_eq!((long.sum::<u64>(), durations(&now, "latency_write_us")), (1, 1), "{now:?}");
}

#[test]
fn the_log_in_memory_is_small_beside_maxmemory() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(dir.path(), 1, &[("maxmemory", "40mb")]);
    let mut agent = node.agent();
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    let write = format!("SET key {}", "v".repeat(100_000));
    (0..100).for_each(|_| assert_eq!(text(&call(&mut client, &write)), "OK"));
    eventually("a tail that is shorter than the 10 MB that were written", || {
        call(&mut client, "SET small 1");
        let info = text(&call(&mut client, "INFO memory"));
        let line = info.lines().find_map(|line| line.strip_prefix("mem_replication_backlog:"));
        (line.unwrap().parse::<u64>().unwrap() < 6 << 20).then_some(())
    });
}

#[test]
fn counters_never_fall_while_the_process_lives() {
    let (_dir, _node, mut agent) = one_node();
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    for command in ["SET a 1", "GET a", "GET missing", "LPUSH a x"] {
        call(&mut client, command);
    }
    let before = figures(&mut agent);
    call(&mut client, "CONFIG RESETSTAT");
    let after = figures(&mut agent);
    assert_eq!((before["command/calls/get"], before["command/errors/lpush"]), (2, 1));
    for (name, value) in &before {
        let is_gauge = || find(name.split('/').next().unwrap()).unwrap().kind == Kind::Gauge;
        if protocol::command_metrics::is_of_command(name) || !is_gauge() {
            assert!(after.get(name).is_some_and(|after| after >= value), "{name}: {after:?}");
        }
    }
    assert_eq!(after["commands_write"], 2);
    call(&mut client, "GET a");
    let later = figures(&mut agent);
    assert_eq!((later["commands_read"], later["hits"], later["misses"]), (3, 2, 1));
}

#[test]
fn both_ends_of_replication_count_what_passes() {
    let (dir, [one, two], [mut first, mut second]) = two_nodes();
    let mut client = first.make_master(1, free_endpoint(), LONG_MS);
    second.make_replica(1, &one);
    let large = "v".repeat(10_000);
    for number in 0..10 {
        call(&mut client, &format!("SET key{number} {large}"));
    }
    second.until_at(first.state().opid);
    // The thread that sends counts what has arrived already.
    eventually("what the master has sent", || {
        (figures(&mut first)["replication_bytes_out"] >= 100_000).then_some(())
    });
    let replica = figures(&mut second);
    assert!(replica["replication_bytes_in"] >= 100_000, "{replica:?}");
    let lag = (replica["replica_lag_ops"], replica["replica_lag_ms"]);
    assert_eq!((replica["is_master"], replica["keys"], lag), (0, 10, (0, 0)));

    drop(second);
    let two = two.restart(dir.path());
    let mut second = two.agent();
    second.make_replica(1, &one);
    second.until_at(10);
    assert_eq!(figures(&mut second)["ops"], 0, "what it had is not written again");
}

/// A replica with a client applies each batch at once, at a higher cost.
#[test]
fn the_link_of_another_node_is_no_client() {
    let (_dir, node, mut agent) = one_node();
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    call(&mut client, "PING");
    let mut other = node.other_node(NodeId(9));
    assert_eq!(text(&other.say("POLLUX LISTENS 0")), "OK");
    assert_eq!(figures(&mut agent)["clients"], 1);
}
