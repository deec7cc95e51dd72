//! A replica that does not hold what its master holds is found, and only such a one.

use api::NodeState;
use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::Response;

use crate::shard::{Agent, Node, call, free_endpoint, text};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
const MAY_DEBUG: &[(&str, &str)] = &[("enable-debug-command", "yes")];

/// All types, a field with a deadline, keys with one, and keys of two databases.
fn fill(client: &mut Client) {
    for number in 0..2_000 {
        call(client, &format!("SET string:{number} value"));
    }
    for words in [
        "RPUSH list a b c",
        "HSET hash f v g w",
        "SADD set a b c",
        "ZADD zset 1 a 2.5 b",
        "XADD stream * f v",
        "XGROUP CREATE stream group 0",
        "PEXPIREAT string:7 4000000000000",
        "SELECT 3",
        "SET string:1 other",
        "SELECT 0",
    ] {
        let answer = call(client, words);
        assert!(!matches!(answer, Response::Error(_)), "{words}: {answer:?}");
    }
}

/// Writes until the replica has answered the order, so that both walk while the data changes.
fn scrub(master: &mut Agent, replica: &mut Agent, client: &mut Client, order: u64) -> NodeState {
    master.order(&format!("SCRUB 1 {order}"));
    for number in 0..1_000_000 {
        call(client, &format!("SET string:{} value-{number}", number % 3_000));
        call(client, &format!("RPUSH list {number}"));
        call(client, "LPOP list");
        call(client, &format!("EXPIRE string:{} 1000", number % 7));
        let state = replica.state();
        if state.scrub.order >= order {
            assert_eq!(master.state().scrub.order, order);
            return state;
        }
    }
    panic!("the scrub never ends: {:#?}", replica.state().scrub);
}

#[test]
fn one_flipped_bit_in_a_replicas_memory_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start_with(dir.path(), 1, MAY_DEBUG);
    let two = Node::start_with(dir.path(), 2, MAY_DEBUG);
    let (mut first, mut second) = (one.agent(), two.agent());
    let mut client = first.make_master(1, free_endpoint(), LONG_MS);
    second.make_replica(1, &one);
    fill(&mut client);
    second.until_at(first.state().opid);

    let state = scrub(&mut first, &mut second, &mut client, 1);
    assert_eq!(state.scrub.missed, None);
    assert_eq!((state.scrub.differing, state.scrub.rounds, state.scrub.mismatches), (0, 1, 0));
    assert_eq!(state.scrub.slots, first.state().scrub.slots);
    assert_eq!(state.scrub.op, first.state().scrub.op);
    assert!(state.scrub.slots > 1_500, "{:?}", state.scrub);

    call(&mut client, "SET string:2500 value");
    second.until_at(first.state().opid);
    let mut flipped = Vec::new();
    for (order, key) in (2..).zip(["string:2500", "hash", "set", "zset"]) {
        second.order(&format!("FLIP 0 {key}"));
        flipped.push(base::Slot::of(key.as_bytes()).get());
        flipped.sort_unstable();
        // Nothing is repaired: what was found before is found again.
        first.order(&format!("SCRUB 1 {order}"));
        let state = second.until(|state| state.scrub.order >= order);
        assert_eq!(state.scrub.missed, None);
        assert_eq!(state.scrub.differing_slots, flipped, "{key}");
        assert_eq!((state.scrub.differing, state.scrub.mismatches), (flipped.len(), order - 1));
        assert_eq!(
            first.state().opid,
            second.state().opid,
            "but for the marks nothing was written"
        );
    }
    let info = text(&call(&mut client, "INFO pollux"));
    assert!(info.contains("pollux_scrub_rounds:5\r\n"), "{info}");
    assert_eq!(second.refused("SCRUB 1 9"), "STALE this node is no master in epoch 1, not 1");
}

/// A walk is one at a time: what someone waits for comes first, and the scrub follows by itself.
#[test]
fn a_checkpoint_goes_before_and_the_scrub_comes_after() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start_with(dir.path(), 1, MAY_DEBUG);
    let mut first = one.agent();
    let mut client = first.make_master(1, free_endpoint(), LONG_MS);
    call(&mut client, "DEBUG POPULATE 200000 key 10");
    first.order("SCRUB 1 1");
    assert_eq!(text(&call(&mut client, "SAVE")), "OK");
    let state = first.until(|state| state.scrub.order == 1);
    assert_eq!((state.scrub.slots, state.scrub.missed), (16_384, None));
    // And the data may be replaced under it.
    first.order("SCRUB 1 2");
    assert_eq!(text(&call(&mut client, "DEBUG RELOAD")), "OK");
    assert_eq!(text(&call(&mut client, "DBSIZE")), "Integer(200000)");
    assert_eq!(first.until(|state| state.scrub.order == 2).scrub.slots, 16_384);
}

#[test]
fn a_scrub_comes_to_its_end_however_many_checkpoints_are_wanted() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start_with(dir.path(), 1, MAY_DEBUG);
    let mut first = one.agent();
    let mut client = first.make_master(1, free_endpoint(), LONG_MS);
    call(&mut client, "DEBUG POPULATE 200000 key 10");
    first.order("SCRUB 1 1");
    until("digests", || {
        call(&mut client, "BGSAVE");
        first.state().scrub.order == 1
    });
    assert_eq!(first.state().scrub.slots, 16_384);
}

#[test]
fn marks_of_the_past_are_not_walked_again() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start(dir.path(), 1);
    let mut first = one.agent();
    let mut client = first.make_master(1, free_endpoint(), LONG_MS);
    call(&mut client, "SET k v");
    first.order("SCRUB 1 1");
    first.until(|state| state.scrub.order == 1);
    assert_eq!(first.state().opid, 3, "the write, and the two marks");
    drop(first);
    let one = one.restart(dir.path());
    let mut first = one.agent();
    let mut client = first.make_master(2, free_endpoint(), LONG_MS);
    assert_eq!(text(&call(&mut client, "GET k")), "v");
    let state = first.state();
    assert_eq!((state.opid, state.scrub.rounds, state.scrub.percent), (3, 0, None));
}

/// The log of a restored shard has the orders of its origin, and its own orders begin with 1 again.
#[test]
fn a_new_master_answers_an_order_below_those_in_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let (one, two) = (Node::start_with(dir.path(), 1, &[]), Node::start_with(dir.path(), 2, &[]));
    let (mut first, mut second) = (one.agent(), two.agent());
    let mut client = first.make_master(1, free_endpoint(), LONG_MS);
    call(&mut client, "SET key value");
    for order in [3, 4] {
        first.order(&format!("SCRUB 1 {order}"));
        first.until(|state| state.scrub.order == order);
    }
    // The replica reads both rounds at once, so it cannot finish the first.
    second.make_replica(1, &one);
    second.until_at(first.state().opid);
    second.make_master(2, free_endpoint(), LONG_MS);
    assert_eq!(second.state().scrub.order, 0);
    second.order("SCRUB 2 1");
    second.until(|state| state.scrub.order == 1);
}
