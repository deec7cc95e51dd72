//! Which commands wait for the earlier commands of their connection at other shards.

use std::sync::Arc;

use base::{Grouping, Slot};
use protocol::proxied::Note;

use super::bench::Bench;
use crate::client::Client;
use crate::commands::pause;
use crate::hub::Pause;

/// Whether the last command waits while the first command, at the shard of `a`, has no reply.
fn waits(order: &str, lines: &[&str]) -> bool {
    waits_at(Bench::new(&[("proxy-order", order)]), lines)
}

fn waits_at(mut bench: Bench, lines: &[&str]) -> bool {
    bench.answers(2, |_| None);
    let mut client = bench.connect();
    client.send(lines);
    bench.until("the first command arrives", |bench| !bench.heard(2).is_empty());
    let waits = bench.worker.relay.clients.iter().any(Client::is_held);
    if waits {
        bench.shards[2].say("+OK\r\n");
    }
    let last = lines[lines.len() - 1].to_owned();
    bench.until("the last command arrives", |bench| {
        (0..3).any(|at| bench.heard(at).contains(&last))
    });
    waits
}

#[test]
fn wakeups_wait_for_earlier_writes_at_other_shards() {
    for wakeup in ["RPUSH b 1", "XADD b * f v", "ZADD b 1 m", "PUBLISH b m", "EVAL s 1 b"] {
        assert!(waits("wakeups", &["SET a 1", wakeup]), "{wakeup}");
    }
    assert!(waits("wakeups", &["MSET a 1 b 1", "GET c", "RPUSH b 1"]));
    assert!(waits("wakeups", &["SET a 1", "MULTI", "RPUSH b 1", "EXEC"]));
    assert!(waits("wakeups", &["PUBLISH a 1", "PUBLISH b 2"]));
}

#[test]
fn with_data_first_only_pushes_do_not_wait_for_each_other() {
    for push in ["RPUSH b 1", "XADD b * f v", "ZADD b 1 m"] {
        assert!(waits("wakeups", &["RPUSH a 1", push]), "{push}");
        assert!(!waits("data-first", &["RPUSH a 1", push]), "{push}");
        for first in ["SET a 1", "PUBLISH a m", "EVAL s 1 a"] {
            assert!(waits("data-first", &[first, push]), "{first}, {push}");
        }
    }
    assert!(waits("data-first", &["RPUSH a 1", "PUBLISH b m"]));
    assert!(waits("data-first", &["RPUSH a 1", "MULTI", "RPUSH b 1", "EXEC"]));
}

#[test]
fn a_mixed_pipeline_takes_two_rounds() {
    let mut bench = Bench::new(&[("proxy-order", "data-first")]);
    bench.answers(2, |_| None);
    for shard in [0, 1] {
        bench.answers(shard, |words| Some(format!("+{words}\r\n")));
    }
    let lines = ["SET a 1", "RPUSH b 1", "EXPIRE b 9", "SET g 1", "ZADD c 1 m", "GET f", "LLEN b"];
    let mut client = bench.connect();
    client.send(&lines);
    bench.until("the first round arrives", |bench| (0..3).all(|at| !bench.heard(at).is_empty()));
    assert_eq!([0, 1].map(|at| bench.heard(at)), [["GET f"], ["SET g 1"]]);
    bench.shards[2].say("+SET a 1\r\n");
    bench.expect(&mut client, &lines.map(|line| format!("+{line}\r\n")).concat());
    assert_eq!(bench.heard(0), ["GET f", "RPUSH b 1", "EXPIRE b 9", "LLEN b"]);
}

#[test]
fn commands_that_could_notice_a_batch_do_not_overtake_it() {
    for later in ["DEL f b", "SET {b}done 1", "EVAL s 1 f", "PUBLISH f m", "FLUSHALL"] {
        let mut bench = Bench::new(&[("proxy-order", "data-first")]);
        let mut client = bench.connect();
        client.send(&["SET a 1", "RPUSH b 1", later]);
        bench.until("the commands arrive", |bench| bench.heard(0).len() == 2);
        assert_eq!(bench.heard(0), ["RPUSH b 1", later]);
    }
}

#[test]
fn a_batch_follows_new_routes_also_after_its_client_has_left() {
    let mut bench = Bench::new(&[("proxy-order", "data-first")]);
    bench.answers(2, |_| None);
    bench.connect().send(&["SET a 1", "RPUSH b 1"]);
    bench.until("the write arrives", |bench| !bench.heard(2).is_empty());
    bench.change_routes(|routes| {
        routes.shards[0].slots.remove(Slot::of(b"b"));
        routes.shards[1].slots.insert(Slot::of(b"b"));
    });
    bench.shards[2].say("+OK\r\n");
    bench.until("the push arrives", |bench| bench.heard(1) == ["RPUSH b 1"]);
}

#[test]
fn a_pause_holds_a_write_that_has_waited_for_earlier_replies() {
    for lines in [&["SET a 1", "RPUSH b 1"][..], &["MULTI", "WAIT 0 0", "RPUSH b 1", "EXEC"]] {
        let mut bench = Bench::new(&[("proxy-order", "data-first")]);
        let (mut writer, mut reader) = (bench.connect(), bench.connect());
        let has_pushed = |bench: &mut Bench| bench.heard(0).iter().any(|it| it == "RPUSH b 1");
        writer.send(lines);
        bench.until("the push waits", |it| it.worker.relay.clients.iter().any(Client::is_held));
        pause::apply(&bench.hub, Some(Pause { until_ms: u64::MAX, is_all: false }));
        bench.until("the earlier replies arrive", |bench| {
            bench
                .worker
                .relay
                .clients
                .iter()
                .all(|client| client.replies.unanswered() == u64::from(client.flow.batch.is_some()))
        });
        reader.send(&["GET b"]);
        bench.expect(&mut reader, "+OK\r\n");
        assert!(!has_pushed(&mut bench), "{lines:?}");
        pause::apply(&bench.hub, None);
        bench.until("the push arrives", has_pushed);
    }
}

#[test]
fn a_moving_slot_counts_as_another_shard() {
    for (lines, expected) in [
        (["SET a 1", "RPUSH foo 1"], true),
        (["SET foo 1", "RPUSH a 1"], true),
        (["SET a 1", "RPUSH {a}q 1"], false),
    ] {
        let mut bench = Bench::new(&[]);
        bench.change_routes(|routes| routes.moving = [Slot::of(b"a")].into_iter().collect());
        assert_eq!(waits_at(bench, &lines), expected, "{lines:?}");
    }
}

#[test]
fn the_keys_of_a_dissolving_group_count_as_keys_of_several_shards() {
    for (wanted, expected) in [("a*", false), ("", true)] {
        let bench = Bench::new(&[("keep-together", wanted)]);
        bench.hub.change(|view| Arc::make_mut(&mut view.health).grouping = Grouping::parse(b"a*"));
        assert_eq!(waits_at(bench, &["SET a1 1", "RPUSH a2 1"]), expected, "{wanted}");
    }
}

#[test]
fn a_retry_goes_by_the_grouping_of_its_own_redirect() {
    let mut bench = Bench::new(&[]);
    let [first, last] = [0, 2].map(|at| bench.routes.shards[at].master.as_ref().unwrap().client);
    bench.answers(1, |_| None);
    let mut client = bench.connect();
    client.send(&["SET c 1", "SET g 2"]);
    bench.until("the commands arrive", |bench| bench.heard(1).len() == 2);
    bench.shards[1].say(&format!("-MOVED 15495 {last} a*,c*\r\n-MOVED 3300 {first} b*,g*\r\n"));
    bench.until("the retries arrive", |bench| {
        bench.heard(2) == ["SET c 1"] && bench.heard(0) == ["SET g 2"]
    });
}

#[test]
fn other_commands_wait_only_with_full_order() {
    for lines in [["SET a 1", "SET b 1"], ["GET a", "RPUSH b 1"], ["RPUSH a 1", "GET b"]] {
        assert!(!waits("wakeups", &lines) && waits("full", &lines), "{lines:?}");
    }
    assert!(!waits("full", &["SET a 1", "RPUSH foo 1"]), "both keys are in one shard");
    assert!(!waits("shard", &["SET a 1", "RPUSH b 1"]));
}

#[test]
fn a_publisher_waits_for_receipts_only_when_it_leaves_a_shard_that_asks_for_them() {
    let mut bench = Bench::new(&[]);
    let note = String::from_utf8(Note::Unconfirmed.encode()).unwrap();
    bench.answers(2, move |_| Some(format!("{note}+OK\r\n")));
    let mut client = bench.connect();
    client.send(&["PUBLISH b 1", "PUBLISH a 2", "PUBLISH a 3", "PUBLISH b 4"]);
    bench.until("the last message arrives", |bench| bench.heard(0).len() == 2);
    let asked = [0, 2].map(|shard| {
        bench.shards[shard].greetings.iter().filter(|words| *words == "POLLUX DELIVERED").count()
    });
    assert_eq!(asked, [0, 1]);
    bench.expect(&mut client, &"+OK\r\n".repeat(4));
}

#[test]
fn a_shard_without_a_master_does_not_hold_up_a_pop_from_another_shard() {
    const POPPED: &str = "*2\r\n$1\r\nc\r\n$1\r\nx\r\n";
    let mut bench = Bench::new(&[]);
    bench.change_routes(|routes| routes.shards[2].master = None);
    bench.answers(0, |words| (!words.contains("PEEK")).then(|| "*-1\r\n".to_owned()));
    bench.answers(1, |words| {
        Some(if words.contains("PEEK") { "$1\r\nc\r\n" } else { POPPED }.to_owned())
    });
    let mut client = bench.connect();
    client.send(&["BLPOP b a c 0"]);
    bench.expect(&mut client, POPPED);
}
