//! Clients that wait, and how that ends; what the proxy denies.

use base::SlotSet;

use super::bench::Bench;

const NOTHING: &str = "*-1\r\n";

/// Shards have nothing for a client that waits.
fn waiting(bench: &mut Bench) {
    for shard in 0..3 {
        bench.answers(shard, |words| (!words.starts_with('B')).then(|| "+OK\r\n".to_owned()));
    }
}

#[test]
fn clients_of_all_threads_can_be_unblocked() {
    let mut bench = Bench::with_threads(&[], 2);
    waiting(&mut bench);
    let mut other = bench.connect_to_other();
    other.send(&["CLIENT ID"]);
    bench.expect(&mut other, ":1\r\n");
    let mut one = bench.connect();
    one.send(&["CLIENT ID", "CLIENT UNBLOCK 1", "CLIENT UNBLOCK 9"]);
    bench.expect(&mut one, ":2\r\n:0\r\n:0\r\n");
    other.send(&["BLPOP a 0"]);
    bench.until("it waits", |bench| bench.heard(2).len() == 1);
    one.send(&["CLIENT UNBLOCK 1"]);
    bench.expect(&mut one, ":1\r\n");
    bench.expect(&mut other, NOTHING);
    // In several shards, which are asked in turn.
    other.send(&["BLPOP a b 0"]);
    bench.until("it waits", |bench| bench.heard(2).len() == 2);
    one.send(&["CLIENT UNBLOCK 1 ERROR"]);
    bench.expect(&mut one, ":1\r\n");
    bench.expect(&mut other, "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");
    other.send(&["GET a"]);
    bench.expect(&mut other, "+OK\r\n");
}

#[test]
fn nobody_waits_for_a_shard_without_a_master() {
    let mut bench = Bench::new(&[]);
    bench.change_routes(|routes| routes.shards[2].master = None);
    let (mut one, mut other) = (bench.connect(), bench.connect());
    one.send(&["BLPOP a 0"]);
    bench.until("it waits", |bench| !bench.worker.relay.links.to_send.is_empty());
    other.send(&["CLIENT UNBLOCK 1"]);
    bench.expect(&mut other, ":1\r\n");
    bench.expect(&mut one, NOTHING);
    assert!(bench.heard(2).is_empty());
}

#[test]
fn a_client_can_be_unblocked_while_no_shard_has_its_slot() {
    let mut bench = Bench::new(&[]);
    bench.change_routes(|routes| routes.shards[2].slots = SlotSet::default());
    let (mut one, mut other) = (bench.connect(), bench.connect());
    one.send(&["BLPOP a 0"]);
    bench.until("it waits", |bench| bench.worker.relay.retries.next_ms().is_some());
    other.send(&["CLIENT UNBLOCK 1 ERROR"]);
    bench.expect(&mut other, ":1\r\n");
    bench.expect(&mut one, "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");
}

#[test]
fn a_command_that_is_asked_again_waits_for_the_rest_of_its_time() {
    let mut bench = Bench::new(&[]);
    waiting(&mut bench);
    let mut client = bench.connect();
    client.send(&["BLPOP a 10"]);
    bench.until("it waits", |bench| bench.heard(2).len() == 1);
    bench.skip(7000);
    // The slot has moved. Clients reach the master of shard 1 at this address.
    bench.shards[2].say("-MOVED 15495 127.0.0.1:7001\r\n");
    bench.until("it waits elsewhere", |bench| bench.heard(1).len() == 1);
    bench.skip(2000);
    bench.turn();
    bench.expect(&mut client, "");
    bench.skip(1000);
    bench.expect(&mut client, NOTHING);
    assert_eq!(bench.heard(1), ["BLPOP a 10"], "the proxy has ended the wait");
}

#[test]
fn waits_end_in_time_although_nobody_can_be_asked() {
    let mut bench = Bench::new(&[]);
    for shard in 0..3 {
        bench.answers(shard, |_| Some(":2\r\n".to_owned()));
    }
    bench.change_routes(|routes| routes.shards[2].master = None);
    let mut client = bench.connect();
    client.send(&["BLPOP a 5"]);
    bench.until("it waits", |bench| !bench.worker.relay.links.to_send.is_empty());
    bench.skip(5000);
    bench.expect(&mut client, NOTHING);
    client.send(&["WAIT 1 5000"]);
    bench.until("others have answered", |bench| bench.heard(0).len() + bench.heard(1).len() == 2);
    bench.skip(5000);
    bench.expect(&mut client, ":0\r\n");
    // Nor does anybody have its slot.
    bench.change_routes(|routes| routes.shards[2].slots = SlotSet::default());
    client.send(&["BLPOP a 5"]);
    bench.until("it waits", |bench| bench.worker.relay.retries.next_ms().is_some());
    bench.skip(5000);
    bench.expect(&mut client, NOTHING);
}

#[test]
fn a_group_may_have_the_name_of_an_option() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |words| (!words.starts_with('X')).then(|| "+OK\r\n".to_owned()));
    let (mut blocked, mut other) = (bench.connect(), bench.connect());
    blocked.send(&["XREADGROUP GROUP streams me BLOCK 0 STREAMS a >"]);
    bench.until("it waits", |bench| bench.heard(2).len() == 1);
    other.send(&["GET a"]);
    bench.expect(&mut other, "+OK\r\n");
    bench.expect(&mut blocked, "");
}

#[test]
fn the_first_stream_with_entries_ends_the_wait_for_the_others() {
    const FOUND: &str = "*1\r\n*2\r\n$1\r\nb\r\n*0\r\n";
    let mut bench = Bench::new(&[]);
    for shard in 0..3 {
        bench.answers(shard, |words| words.ends_with('+').then(|| NOTHING.to_owned()));
    }
    let mut client = bench.connect();
    client.send(&["XREAD BLOCK 0 STREAMS a b c $ $ $"]);
    bench.until("all shards are asked", |bench| (0..3).all(|shard| bench.heard(shard).len() == 2));
    assert_eq!(bench.heard(2)[1], "XREAD BLOCK 0 STREAMS a 0-0");
    bench.shards[0].say(FOUND);
    bench.expect(&mut client, FOUND);
    // Without BLOCK the links are those of everybody.
    for shard in 0..3 {
        bench.answers(shard, |_| Some(NOTHING.to_owned()));
    }
    client.send(&["XREADGROUP GROUP g me STREAMS a b > >", "GET a"]);
    bench.expect(&mut client, &NOTHING.repeat(2));
}

#[test]
fn a_reader_that_is_asked_again_elsewhere_misses_no_entry() {
    const LAST: &str =
        "*1\r\n*2\r\n$1\r\na\r\n*1\r\n*2\r\n$3\r\n7-1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n";
    const ASKED: &str = "XREAD BLOCK 0 STREAMS a 7-1";
    let mut bench = Bench::new(&[]);
    bench.answers(2, |words| words.ends_with('+').then(|| LAST.to_owned()));
    bench.answers(1, |_| Some(LAST.to_owned()));
    let mut client = bench.connect();
    client.send(&["XREAD BLOCK 0 STREAMS a $"]);
    bench.until("it waits", |bench| bench.heard(2).len() == 2);
    assert_eq!(bench.heard(2), ["XREAD COUNT 1 STREAMS a +", ASKED]);
    // The master fails, and its shard has another one.
    bench.shards[2].hang_up();
    bench.until("it waits again", |bench| bench.heard(2).len() == 3);
    // The slot has moved. Clients reach the master of shard 1 at this address.
    bench.shards[2].say("-MOVED 15495 127.0.0.1:7001\r\n");
    bench.expect(&mut client, LAST);
    assert_eq!((bench.heard(2)[2].as_str(), bench.heard(1)), (ASKED, vec![ASKED.to_owned()]));
}

#[test]
fn a_shard_without_a_master_does_not_hold_up_a_reader_of_others() {
    const FOUND: &str = "*1\r\n*2\r\n$1\r\nb\r\n*0\r\n";
    let mut bench = Bench::new(&[]);
    bench.answers(0, |words| {
        let reply = if words.ends_with('+') { NOTHING } else { FOUND };
        Some(reply.to_owned())
    });
    bench.change_routes(|routes| routes.shards[2].master = None);
    let mut client = bench.connect();
    client.send(&["XREAD BLOCK 0 STREAMS a b $ $"]);
    bench.expect(&mut client, FOUND);
}

#[test]
fn shards_note_what_the_proxy_denies() {
    let mut bench = Bench::new(&[("requirepass", "x")]);
    let mut client = bench.connect();
    client.send(&["AUTH alice y"]);
    bench.expect(&mut client, "-WRONGPASS invalid username-password pair or user is disabled.\r\n");
    let note = "POLLUX DENIED auth toplevel AUTH alice id=1 ";
    let is_noted = |bench: &mut Bench| {
        bench.shards[0].greetings.iter().any(|greeting| greeting.starts_with(note))
    };
    bench.until("it is noted", is_noted);
}

#[test]
fn the_last_entry_is_asked_for_once() {
    const LAST: &str =
        "*1\r\n*2\r\n$1\r\na\r\n*1\r\n*2\r\n$3\r\n7-1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n";
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| Some(LAST.to_owned()));
    let mut client = bench.connect();
    client.send(&["XREAD BLOCK 0 STREAMS a +"]);
    bench.expect(&mut client, LAST);
    assert_eq!(bench.heard(2), ["XREAD COUNT 1 STREAMS a +", "XREAD BLOCK 0 STREAMS a +"]);
}

#[test]
fn streams_of_several_shards_without_their_ids_are_refused_at_once() {
    let mut bench = Bench::new(&[]);
    let mut client = bench.connect();
    for read in ["XREAD", "XREAD BLOCK 0", "XREADGROUP GROUP g c"] {
        client.send(&[&format!("{read} STREAMS a b c 0 0")]);
        let reply = bench.read(&mut client, |text| text.ends_with('\n'));
        assert!(reply.starts_with("-ERR Unbalanced 'xread"), "{read}: {reply}");
    }
}

#[test]
fn an_idle_worker_waits_for_the_next_master_however_long_that_takes() {
    const POPPED: &str = "*2\r\n$1\r\na\r\n$1\r\nx\r\n";
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| None);
    let mut client = bench.connect();
    client.send(&["BRPOP a 0"]);
    bench.until("it waits", |bench| bench.heard(2).len() == 1);
    bench.skip(1000);
    let master = bench.routes.shards[2].master.take();
    bench.change_routes(|_| {});
    bench.shards[2].hang_up();
    bench.until("it has no master", |bench| !bench.worker.relay.links.to_send.is_empty());
    bench.skip(60_000);
    bench.turn();
    bench.answers(2, |_| Some(POPPED.to_owned()));
    bench.change_routes(|routes| routes.shards[2].master = master);
    bench.expect(&mut client, POPPED);
}

#[test]
fn a_worker_whose_pop_may_have_happened_loses_its_connection() {
    let mut bench = Bench::new(&[]);
    bench.answers(2, |_| None);
    let mut client = bench.connect();
    client.send(&["BRPOP a 0"]);
    bench.until("it is asked", |bench| bench.heard(2).len() == 1);
    // However slow this test runs, the command was sent just now.
    bench.worker.relay.clients.iter_mut().for_each(|client| client.flow.waits_since_ms = u64::MAX);
    bench.shards[2].hang_up();
    bench.expect_end(&mut client);
    assert_eq!(bench.heard(2).len(), 1);
}

#[test]
fn a_worker_goes_on_waiting_when_its_queues_are_given_to_two_shards() {
    const POPPED: &str = "*2\r\n$1\r\na\r\n$1\r\nx\r\n";
    let mut bench = Bench::new(&[]);
    bench.answers(1, |_| Some(POPPED.to_owned()));
    // Both keys are in the last shard, until it says that `a` is in the second.
    bench.answers(2, |words| {
        let moved = "-MOVED 15495 127.0.0.1:7001\r\n";
        Some(if words.contains(" a ") { moved } else { NOTHING }.to_owned())
    });
    let mut client = bench.connect();
    client.send(&["BLPOP foo a 0"]);
    bench.expect(&mut client, POPPED);
}
