//! A wall clock that is set, either way, neither expires keys nor revives them, and EXPIREAT goes by the new time at once.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::Response;

use crate::save::with_node;
use crate::shard::{Agent, Node, call, free_endpoint};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
const MAY_DEBUG: &[(&str, &str)] = &[("enable-debug-command", "yes")];
const HOUR_MS: i64 = 3_600_000;

fn pttl(client: &mut Client, key: &str) -> i64 {
    match call(client, &format!("PTTL {key}")) {
        Response::Integer(ms) => ms,
        other => panic!("{other:?}"),
    }
}

fn info(client: &mut Client, field: &str) -> i64 {
    client.info_field("pollux", field).unwrap()
}

/// Asks until the step was noticed: each command is a turn, and each turn reads the clock.
fn until_stepped(client: &mut Client, steps: i64) {
    until("the step of the clock", || info(client, "pollux_clock_steps") == steps);
}

#[test]
fn an_hour_ahead_expires_nothing_and_an_hour_back_resurrects_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start_with(dir.path(), 1, MAY_DEBUG);
    let mut client = one.agent().make_master(1, free_endpoint(), LONG_MS);
    for (steps, skew_ms) in [(1, HOUR_MS), (3, -HOUR_MS)] {
        call(&mut client, "SET lives 1 PX 1800000");
        call(&mut client, "SET dies 1 PX 20");
        call(&mut client, &format!("DEBUG POLLUX-CLOCK {skew_ms}"));
        until_stepped(&mut client, steps);
        let left = pttl(&mut client, "lives");
        assert!((1_700_000..=1_800_000).contains(&left), "{skew_ms}: {left}");
        // What a client names by the clock as it is now means just that.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let at = i64::try_from(now).unwrap() + skew_ms + 60_000;
        for command in [format!("SET s 1 PXAT {at}"), format!("PEXPIREAT s {at}")] {
            call(&mut client, &command);
            let left = pttl(&mut client, "s");
            assert!((30_000..=60_001).contains(&left), "{command}: {left}");
            assert_eq!(call(&mut client, "PEXPIRETIME s"), Response::Integer(at));
        }
        call(&mut client, "HSET h f 1");
        call(&mut client, &format!("HPEXPIREAT h {at} FIELDS 1 f"));
        let shown = Response::Array(vec![Response::Integer(at)]);
        assert_eq!(call(&mut client, "HPEXPIRETIME h FIELDS 1 f"), shown);
        // Time goes on by the time that passes.
        until("the key is gone", || call(&mut client, "EXISTS dies") == Response::Integer(0));
        assert_eq!(one.agent().state().clock_ahead_ms / 1_000_000, skew_ms / 1_000_000);
        call(&mut client, "DEBUG POLLUX-CLOCK 0");
        until("the clock is right", || info(&mut client, "pollux_clock_ahead_ms").abs() < 1_000);
        assert_eq!(call(&mut client, "EXISTS dies"), Response::Integer(0));
    }
    // A clock that stands still does not keep anything alive.
    call(&mut client, "DEBUG POLLUX-CLOCK FREEZE");
    call(&mut client, "SET dies 1 PX 20");
    until("the key is gone", || call(&mut client, "EXISTS dies") == Response::Integer(0));
}

/// Whether the lead in the log directory makes up for a system's clock that is off by `skew_ms`.
fn is_kept(log: &Path, skew_ms: i64) -> bool {
    binlog::read_lead(log).abs_diff(-skew_ms) < 60_000
}

/// Without the lead, the next process would expire keys an hour early or late.
#[test]
fn a_step_is_kept_while_the_node_runs_and_just_before_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start_with(dir.path(), 1, MAY_DEBUG);
    let mut client = one.agent().make_master(1, free_endpoint(), LONG_MS);
    call(&mut client, &format!("DEBUG POLLUX-CLOCK {}", -HOUR_MS));
    until("the lead on disk", || is_kept(&one.path(""), -HOUR_MS));
    call(&mut client, &format!("DEBUG POLLUX-CLOCK {HOUR_MS}"));
    until_stepped(&mut client, 2);
    assert!(is_kept(&one.stop(), HOUR_MS));
}

#[test]
fn a_lone_node_keeps_a_step_just_before_its_end() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        call(client, &format!("DEBUG POLLUX-CLOCK {HOUR_MS}"));
        until_stepped(client, 1);
    });
    assert!(is_kept(&dir.path().join("binlog"), HOUR_MS));
}

/// TIME stands still in a script, with microseconds, until the script is slow: then it moves on, so loops that wait end.
#[test]
fn a_script_that_waits_for_time_ends() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start_with(dir.path(), 1, &[("busy-reply-threshold", "20")]);
    let mut client = one.agent().make_master(1, free_endpoint(), LONG_MS);
    let script =
        b"local function now() local t = redis.call('TIME') return t[1] * 1000000 + t[2] end
        local first, second = now(), now()
        while now() - first < 1000 do end
        return {second - first, first % 1000}";
    let mut has_microseconds = false;
    for _ in 0..5 {
        let Response::Array(shown) = client.call(&[b"EVAL", script, b"0"]).unwrap() else {
            panic!("no array")
        };
        assert_eq!(shown[0], Response::Integer(0));
        has_microseconds |= shown[1] != Response::Integer(0);
    }
    assert!(has_microseconds);
}

fn follow_until_level(replica: &mut Agent, master: &mut Agent) {
    replica.until_at(master.state().opid);
}

/// The hosts' clocks are hours apart; the time of the shard is one.
#[test]
fn a_failover_to_a_host_with_another_clock_keeps_the_time() {
    for skew_ms in [HOUR_MS, -HOUR_MS] {
        let dir = tempfile::tempdir().unwrap();
        let one = Node::start_with(dir.path(), 1, MAY_DEBUG);
        let two = Node::start_with(dir.path(), 2, MAY_DEBUG);
        let (mut first, mut second) = (one.agent(), two.agent());
        second.order(&format!("CLOCK {skew_ms}"));
        let mut client = first.make_master(1, free_endpoint(), LONG_MS);
        second.make_replica(1, &one);
        call(&mut client, "SET lives 1 PX 1800000");
        call(&mut client, "SET gone 1 PX 1");
        until("the key is gone", || call(&mut client, "EXISTS gone") == Response::Integer(0));
        follow_until_level(&mut second, &mut first);
        // It goes by its master's time, and says that its host's is another.
        second.until(|state| {
            state.clock_ahead_ms.signum() == skew_ms.signum()
                && state.clock_ahead_ms.abs_diff(skew_ms) < 60_000
        });
        first.order("ROLE REPLICA 2 node-2 127.0.0.1:1");
        let mut client = second.make_master(2, free_endpoint(), LONG_MS);
        let left = pttl(&mut client, "lives");
        assert!((1_700_000..=1_800_000).contains(&left), "{skew_ms}: {left}");
        assert_eq!(call(&mut client, "EXISTS gone"), Response::Integer(0));
    }
}
