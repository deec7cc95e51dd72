//! What a connection remembers: transactions, watched keys, waiting, its name and database.

use testkit::client::Client;
use testkit::client::Response::{Array, Error, Integer, Null, Simple};
use testkit::cluster::Instance;
use testkit::wait::eventually;

use super::{Check, error, expect, is_error, ok, queued, string, text, texts};

pub(super) const CHECKS: &[Check] = &[
    transactions_are_carried_out_on_every_shard,
    a_transaction_over_several_shards_is_never_done_in_part,
    a_watched_key_stops_a_transaction_when_it_changes,
    a_waiting_client_is_served_by_another_one,
    a_client_waits_for_several_shards,
    a_client_waits_for_streams_of_several_shards,
    a_waiting_client_can_be_unblocked,
    an_item_does_not_go_to_a_client_that_has_left,
    reset_forgets_everything,
    clients_are_listed_and_closed,
];

fn transactions_are_carried_out_on_every_shard(instance: &Instance<'_>) {
    let mut client = instance.client();
    for key in instance.keys("transaction") {
        let dialogue = [
            ("MULTI", ok()),
            ("SET @ 1", queued()),
            ("INCR @", queued()),
            ("EXEC", Array(vec![ok(), Integer(2)])),
            ("MULTI", ok()),
            ("INCR @", queued()),
            ("DISCARD", ok()),
            ("MULTI", ok()),
            ("INCR @", queued()),
            ("INCR", error("ERR wrong number of arguments")),
            ("EXEC", error("EXECABORT")),
            ("GET @", text("2")),
            ("EXEC", error("ERR EXEC without MULTI")),
        ];
        expect(&mut client, &key, &dialogue);
    }
}

fn a_transaction_over_several_shards_is_never_done_in_part(instance: &Instance<'_>) {
    let mut client = instance.client();
    let keys = instance.keys("whole");
    assert_eq!(client.say("MULTI"), ok());
    for key in &keys {
        // It may be refused here or at the end.
        client.say(&format!("SET {key} x"));
    }
    let reply = client.say("EXEC");
    let written = if reply == Array(vec![ok(); keys.len()]) { 3 } else { 0 };
    assert!(written == 3 || matches!(reply, Error(_)), "{reply:?}");
    assert_eq!(client.say(&format!("EXISTS {}", keys.join(" "))), Integer(written));
}

fn a_watched_key_stops_a_transaction_when_it_changes(instance: &Instance<'_>) {
    let (mut client, mut other) = (instance.client(), instance.client());
    let transaction = |reply| [("MULTI", ok()), ("INCR @", queued()), ("EXEC", reply)];
    for key in instance.keys("watched") {
        expect(&mut client, &key, &[("WATCH @", ok())]);
        expect(&mut client, &key, &transaction(Array(vec![Integer(1)])));

        expect(&mut client, &key, &[("WATCH @", ok())]);
        expect(&mut other, &key, &[("SET @ 5", ok())]);
        expect(&mut client, &key, &transaction(Null));
        expect(&mut other, &key, &[("GET @", text("5"))]);

        expect(&mut client, &key, &[("WATCH @", ok())]);
        expect(&mut other, &key, &[("SET @ 7", ok())]);
        expect(&mut client, &key, &[("UNWATCH", ok())]);
        expect(&mut client, &key, &transaction(Array(vec![Integer(8)])));
    }
}

/// Returns when so many clients wait in blocking commands at this node.
fn wait_blocked(node: &mut Client, count: u32) {
    let field = format!("blocked_clients:{count}\r\n");
    eventually(&field, || string(&node.say("INFO clients")).contains(&field).then_some(()));
}

fn a_waiting_client_is_served_by_another_one(instance: &Instance<'_>) {
    let (mut waiting, mut other) = (instance.client(), instance.client());
    for (key, master) in instance.keys("queue").iter().zip(instance.masters()) {
        let mut node = Client::connect(&master).unwrap();
        assert_eq!(waiting.say(&format!("BLPOP {key} 0.01")), Null);
        waiting.ask(&format!("BLPOP {key} 0"));
        wait_blocked(&mut node, 1);
        // Others go on meanwhile.
        expect(&mut other, key, &[("EXISTS @", Integer(0)), ("RPUSH @ item", Integer(1))]);
        assert_eq!(waiting.hear(), texts(&[key, "item"]));
        expect(&mut other, key, &[("EXISTS @", Integer(0))]);
    }
}

fn a_client_waits_for_several_shards(instance: &Instance<'_>) {
    let (mut waiting, mut other) = (instance.client(), instance.client());
    let keys = instance.keys("queues");
    let all = keys.join(" ");
    for key in &keys {
        waiting.ask(&format!("BLPOP {all} 0"));
        expect(&mut other, key, &[("RPUSH @ item", Integer(1))]);
        assert_eq!(waiting.hear(), texts(&[key, "item"]));
        assert_eq!(other.say(&format!("EXISTS {all}")), Integer(0));
    }
}

fn a_client_waits_for_streams_of_several_shards(instance: &Instance<'_>) {
    let (mut waiting, mut other) = (instance.client(), instance.client());
    let masters = instance.masters();
    let mut nodes: Vec<Client> =
        masters.iter().map(|master| Client::connect(master).unwrap()).collect();
    let keys = instance.keys("streams");
    for key in &keys {
        waiting.ask(&format!("XREAD BLOCK 0 STREAMS {} $ $ $", keys.join(" ")));
        nodes.iter_mut().for_each(|node| wait_blocked(node, 1));
        expect(&mut other, key, &[("XADD @ 1-1 f v", text("1-1"))]);
        let entry = Array(vec![text("1-1"), texts(&["f", "v"])]);
        assert_eq!(waiting.hear(), Array(vec![Array(vec![text(key), Array(vec![entry])])]));
        nodes.iter_mut().for_each(|node| wait_blocked(node, 0));
    }
}

fn a_waiting_client_can_be_unblocked(instance: &Instance<'_>) {
    let proxy = instance.proxies()[0];
    let (mut waiting, mut other) = (instance.client_at(proxy), instance.client_at(proxy));
    let Integer(id) = waiting.say("CLIENT ID") else { panic!("CLIENT ID is a number") };
    let mut node = Client::connect(&instance.masters()[1]).unwrap();
    waiting.ask(&format!("BLPOP {} 0", instance.key(1, "unblocked")));
    wait_blocked(&mut node, 1);
    assert_eq!(other.say(&format!("CLIENT UNBLOCK {id} ERROR")), Integer(1));
    assert!(is_error(&waiting.hear(), "UNBLOCKED "));
    assert_eq!(other.say(&format!("CLIENT UNBLOCK {id}")), Integer(0));
}

fn an_item_does_not_go_to_a_client_that_has_left(instance: &Instance<'_>) {
    let key = instance.key(2, "left");
    let mut node = Client::connect(&instance.masters()[2]).unwrap();
    let mut waiting = instance.client();
    waiting.ask(&format!("BLPOP {key} 0"));
    wait_blocked(&mut node, 1);
    drop(waiting);
    wait_blocked(&mut node, 0);
    let dialogue = [("RPUSH @ item", Integer(1)), ("LLEN @", Integer(1))];
    expect(&mut instance.client(), &key, &dialogue);
}

fn reset_forgets_everything(instance: &Instance<'_>) {
    let mut client = instance.client();
    let reset = || ("RESET", Simple("RESET".to_owned()));
    for key in instance.keys("reset") {
        let dialogue = [
            ("SET @ zero", ok()),
            ("CLIENT SETNAME me", ok()),
            ("SELECT 5", ok()),
            ("WATCH @", ok()),
            ("MULTI", ok()),
            ("GET @", queued()),
            reset(),
            ("EXEC", error("ERR EXEC without MULTI")),
            ("GET @", text("zero")),
            ("CLIENT GETNAME", Null),
            ("SUBSCRIBE @", Array(vec![text("subscribe"), text(&key), Integer(1)])),
            reset(),
            ("GET @", text("zero")),
        ];
        expect(&mut client, &key, &dialogue);
    }
}

fn clients_are_listed_and_closed(instance: &Instance<'_>) {
    let proxy = instance.proxies()[0];
    let (mut one, mut other) = (instance.client_at(proxy), instance.client_at(proxy));
    assert_eq!(one.say("CLIENT SETNAME victim"), ok());
    assert_eq!(one.say("CLIENT GETNAME"), text("victim"));
    let Integer(id) = one.say("CLIENT ID") else { panic!("CLIENT ID is a number") };
    let list = string(&other.say("CLIENT LIST"));
    let line = list.lines().find(|line| line.contains("name=victim"));
    assert!(line.is_some_and(|line| line.starts_with(&format!("id={id} "))), "{list}");
    // The number means the same client at every proxy.
    let mut elsewhere = instance.client_at(instance.proxies()[1]);
    let Integer(theirs) = elsewhere.say("CLIENT ID") else { panic!("CLIENT ID is a number") };
    assert!(id.abs_diff(theirs) > 1 << 32, "{id} and {theirs} are too close");
    assert_eq!(elsewhere.say(&format!("CLIENT KILL ID {id}")), Integer(1));
    assert_eq!(other.say(&format!("CLIENT KILL ID {id}")), Integer(0));
    eventually("the end of its connection", || one.call(&[b"PING"]).err());
    assert_eq!(other.say("PING"), Simple("PONG".to_owned()));
}
