//! Subscriptions that end, and those whose slots get another shard: each message is heard once.

use base::{Slot, SlotSet};

use super::bench::{Bench, Client};

const REFUSED: &str = "-CLUSTERDOWN this node has no routes yet\r\n";

/// As a shard confirms that something was done with `name`.
fn confirmed(kind: &str, name: &str) -> String {
    format!(">3\r\n${}\r\n{kind}\r\n${}\r\n{name}\r\n:1\r\n", kind.len(), name.len())
}

/// A message in channel `a`, as a shard tells it.
fn message(text: &str) -> String {
    format!(">3\r\n$7\r\nmessage\r\n$1\r\na\r\n${}\r\n{text}\r\n", text.len())
}

/// The same as a client hears it in RESP2.
fn heard(push: &str) -> String {
    push.replacen('>', "*", 1)
}

/// How often a shard was asked for what was published before a subscription came.
fn asked_for_missed(bench: &Bench, shard: usize) -> usize {
    bench.shards[shard].greetings.iter().filter(|words| *words == "POLLUX MISSED").count()
}

/// The slot of `a` goes from shard 2 to shard 1.
fn give_away(bench: &mut Bench) {
    bench.change_routes(|routes| {
        routes.shards[2].slots.remove(Slot::of(b"a"));
        routes.shards[1].slots.insert(Slot::of(b"a"));
    });
}

/// Shards 0 and 1 share all slots, and shard 2 is gone.
fn leave_last(bench: &mut Bench) {
    bench.change_routes(|routes| {
        routes.shards.pop();
        for (place, shard) in routes.shards.iter_mut().enumerate() {
            shard.slots = SlotSet::part(place, 2);
        }
    });
}

#[test]
fn a_subscriber_hears_both_homes_of_a_channel() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |words| match words {
        // It was published before the slot has moved.
        "UNSUBSCRIBE a" => Some(message("first") + &confirmed("unsubscribe", "a")),
        _ => Some(confirmed("subscribe", "a")),
    });
    bench.answers(1, |_| Some(confirmed("subscribe", "a") + &message("second")));
    let mut client = bench.connect();
    client.send(&["SUBSCRIBE a"]);
    bench.expect(&mut client, &heard(&confirmed("subscribe", "a")));
    assert_eq!(asked_for_missed(&bench, 2), 0, "it has missed nothing");

    give_away(&mut bench);
    let both = [message("first"), message("second")].map(|push| heard(&push));
    let text = bench.read(&mut client, |text| text.len() == both.concat().len());
    assert!(both.iter().all(|message| text.contains(message)), "{text:?}");
    assert_eq!(bench.heard(2), ["SUBSCRIBE a", "UNSUBSCRIBE a"]);
    assert_eq!((bench.heard(1), asked_for_missed(&bench, 1)), (vec!["SUBSCRIBE a".to_owned()], 1));
}

#[test]
fn what_was_missed_is_asked_for_until_the_new_home_answers() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| Some(confirmed("subscribe", "a")));
    bench.answers(1, |_| Some(REFUSED.to_owned()));
    let mut client = bench.connect();
    client.send(&["SUBSCRIBE a"]);
    bench.expect(&mut client, &heard(&confirmed("subscribe", "a")));
    give_away(&mut bench);
    bench.until("it is asked again", |bench| asked_for_missed(bench, 1) > 1);
    // Who has subscribed already is not told a second time what it has missed.
    let mut missed = message("missed");
    bench.answers(1, move |_| Some(confirmed("subscribe", "a") + &std::mem::take(&mut missed)));
    bench.expect(&mut client, &heard(&message("missed")));
}

#[test]
fn the_last_messages_of_a_shard_that_goes_are_heard() {
    let mut bench = Bench::new(&[]);
    for shard in 0..3 {
        bench.answers(shard, |words| match words {
            "PING" => Some(message("last") + "+PONG\r\n"),
            _ => Some(confirmed("psubscribe", "*")),
        });
    }
    let mut client = bench.connect();
    client.send(&["PSUBSCRIBE *"]);
    bench.expect(&mut client, &heard(&confirmed("psubscribe", "*")));
    leave_last(&mut bench);
    bench.expect(&mut client, &heard(&message("last")));
    bench.until("the link is closed", |bench| bench.shards[2].left == 1);
    assert_eq!([0, 1].map(|shard| bench.heard(shard).len()), [1, 1], "they were asked before");
}

#[test]
fn a_new_shard_is_asked_for_what_patterns_have_missed() {
    let mut bench = Bench::new(&[]);
    for shard in 0..3 {
        bench.answers(shard, |_| Some(confirmed("psubscribe", "*")));
    }
    let all = bench.routes.shards.clone();
    leave_last(&mut bench);
    let mut client = bench.connect();
    client.send(&["PSUBSCRIBE *"]);
    bench.expect(&mut client, &heard(&confirmed("psubscribe", "*")));
    bench.change_routes(|routes| routes.shards = all);
    bench.until("it is asked", |bench| bench.heard(2) == ["PSUBSCRIBE *"]);
    assert_eq!([0, 1, 2].map(|shard| asked_for_missed(&bench, shard)), [0, 0, 1]);
}

#[test]
fn a_subscriber_hears_the_former_master_to_the_end_and_then_rejoins() {
    for is_hung in [false, true] {
        let mut bench = Bench::new(&[]);
        let mut client = subscriber(&mut bench);
        bench.change_routes(|routes| routes.shards[2].master = routes.shards[2].replicas.pop());
        bench.turn();
        bench.shards[2].say(&message("last"));
        bench.expect(&mut client, &heard(&message("last")));
        if is_hung {
            bench.skip(crate::link::RETIRE_MS)
        } else {
            bench.shards[2].hang_up()
        }
        let rejoin = "POLLUX REJOIN 1 SUBSCRIBE a".to_owned();
        bench.until("the new master is asked", |bench| bench.shards[5].greetings.contains(&rejoin));
    }
}

/// What ends the last subscription, and the reply to it.
const ENDS: [(&str, &str); 2] =
    [("UNSUBSCRIBE", "*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:0\r\n"), ("RESET", "+RESET\r\n")];

/// A client that listens to `a`, whose shard does not answer when that ends.
fn subscriber(bench: &mut Bench) -> Client {
    bench.answers(2, |words| (words == "SUBSCRIBE a").then(|| confirmed("subscribe", "a")));
    let mut client = bench.connect();
    client.send(&["SUBSCRIBE a"]);
    bench.expect(&mut client, &heard(&confirmed("subscribe", "a")));
    client
}

/// Otherwise a PUBLISH that follows the confirmation could still count the client.
#[test]
fn the_last_subscription_ends_at_its_shard_before_that_is_confirmed() {
    for (command, reply) in ENDS {
        let mut bench = Bench::new(&[]);
        let mut client = subscriber(&mut bench);
        client.send(&[command, "GET b"]);
        bench.until("the shard is asked", |bench| bench.heard(2).len() == 2);
        assert_eq!(bench.heard(2), ["SUBSCRIBE a", "UNSUBSCRIBE a"]);
        bench.shards[2].say(&(message("last") + &confirmed("unsubscribe", "a")));
        bench.expect(&mut client, &format!("{}{reply}+OK\r\n", heard(&message("last"))));
        bench.until("the link is closed", |bench| bench.shards[2].left == 1);
    }
}

#[test]
fn a_subscription_ends_with_a_shard_that_is_lost_meanwhile() {
    for (command, reply) in ENDS {
        let mut bench = Bench::new(&[]);
        let mut client = subscriber(&mut bench);
        client.send(&[command]);
        bench.until("the shard is asked", |bench| bench.heard(2).len() == 2);
        bench.shards[2].hang_up();
        bench.expect(&mut client, reply);
    }
}

#[test]
fn a_subscription_ends_while_its_shard_has_no_master() {
    for (command, reply) in ENDS {
        let mut bench = Bench::new(&[]);
        let mut client = subscriber(&mut bench);
        bench.change_routes(|routes| routes.shards[2].master = None);
        bench.shards[2].hang_up();
        bench.until("the link is lost", |bench| {
            bench.worker.relay.links.iter().all(|(_, link)| link.connection.is_none())
        });
        client.send(&[command, "GET b"]);
        bench.expect(&mut client, &format!("{reply}+OK\r\n"));
    }
}
