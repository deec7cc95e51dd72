//! Shards that give slots away: what they hold delays nobody else, and each client keeps its order.

use base::{Slot, SlotSet};

use super::bench::Bench;

/// Shard 2 has the slots of `a` and `foo`, and gives that of `a` away. It holds commands that begin like this.
fn bench(held: &'static str) -> Bench {
    let mut bench = Bench::new(&[]);
    bench.change_routes(|routes| routes.moving = [Slot::of(b"a")].into_iter().collect());
    bench.answers(2, move |words| (!words.starts_with(held)).then(|| "+OK\r\n".to_owned()));
    bench
}

#[test]
fn nobody_waits_behind_what_a_shard_holds() {
    for held in ["SET a 1", "EVAL x 1 foo", "MSET a 1 foo 1", "FLUSHALL"] {
        let mut bench = bench(held);
        let (mut waiting, mut other) = (bench.connect(), bench.connect());
        waiting.send(&[held]);
        bench.until("it is asked", |bench| bench.heard(2) == [held]);
        other.send(&["SET foo 2"]);
        bench.expect(&mut other, "+OK\r\n");
        // Nothing is given away any more, and the first command is still held.
        bench.change_routes(|routes| routes.moving = SlotSet::default());
        other.send(&["SET a 2", "SET foo 3"]);
        bench.expect(&mut other, "+OK\r\n+OK\r\n");
        bench.expect(&mut waiting, "");
    }
}

#[test]
fn a_client_does_not_overtake_its_own_scripts() {
    let mut bench = bench("EVAL x");
    let mut client = bench.connect();
    client.send(&["EVAL x 1 foo", "SET foo 2", "EVAL y 1 foo", "DBSIZE"]);
    bench.until("the script is asked", |bench| bench.heard(2).len() == 1);
    bench.turn();
    assert_eq!(bench.heard(2), ["EVAL x 1 foo"]);
    bench.shards[2].say("+1\r\n");
    for shard in [0, 1] {
        bench.answers(shard, |_| Some(":0\r\n".to_owned()));
    }
    bench.answers(2, |words| {
        let reply = if words == "DBSIZE" { ":1\r\n" } else { "+OK\r\n" };
        Some(reply.to_owned())
    });
    bench.expect(&mut client, "+1\r\n+OK\r\n+OK\r\n:1\r\n");
    assert_eq!(bench.heard(2)[1..], ["SET foo 2", "EVAL y 1 foo", "DBSIZE"]);
    // Scripts alone need not wait for each other.
    bench.answers(2, |_| None);
    client.send(&["EVAL x 1 foo", "EVAL x 1 a"]);
    bench.until("both are asked", |bench| bench.heard(2).len() == 6);
}

#[test]
fn what_is_asked_again_keeps_its_order() {
    let mut bench = bench("none");
    // Clients reach the master of shard 2 at this address.
    bench.answers(0, |_| Some("-MOVED 3300 127.0.0.1:7002\r\n".to_owned()));
    let mut client = bench.connect();
    client.send(&["SET b 1", "SET b 2"]);
    bench.expect(&mut client, "+OK\r\n+OK\r\n");
    assert_eq!(bench.heard(2), ["SET b 1", "SET b 2"]);
}
