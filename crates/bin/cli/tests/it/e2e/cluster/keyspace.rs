//! Commands about the keyspace: that of all shards together.

use testkit::client::Client;
use testkit::client::Response::{Array, Integer, Null};
use testkit::cluster::Instance;

use super::{Check, error, expect, ok, string, strings, text};

pub(super) const CHECKS: &[Check] = &[all_keys_are_there_once, databases_are_apart];

fn all_keys_are_there_once(instance: &Instance<'_>) {
    const COUNT: usize = 3_000;
    let mut client = instance.client();
    assert_eq!(client.say("FLUSHALL"), ok());
    assert_eq!(client.say("DBSIZE"), Integer(0));
    assert_eq!(client.say("RANDOMKEY"), Null);

    let mut written: Vec<String> = (0..COUNT).map(|number| format!("here:{number}")).collect();
    let sets: Vec<String> = written.iter().map(|key| format!("SET {key} x")).collect();
    client.ask_all(&sets);
    assert!(written.iter().all(|_| client.hear() == ok()));
    written.sort_unstable();

    assert_eq!(client.say("DBSIZE"), Integer(3_000));
    assert!(string(&client.say("RANDOMKEY")).starts_with("here:"));
    let mut keys = strings(&client.say("KEYS here:*"));
    keys.sort_unstable();
    assert!(keys == written, "KEYS found {} of them", keys.len());
    let mut scanned = scan(&mut client, COUNT);
    scanned.sort_unstable();
    assert!(scanned == written, "SCAN found {} of them", scanned.len());

    assert_eq!(client.say("FLUSHALL"), ok());
    assert_eq!(client.say("DBSIZE"), Integer(0));
    assert_eq!(client.say("KEYS *"), Array(Vec::new()));
}

/// What SCAN says from the first to the last cursor; no more than `most` keys.
fn scan(client: &mut Client, most: usize) -> Vec<String> {
    let (mut found, mut cursor) = (Vec::new(), "0".to_owned());
    loop {
        let reply = client.say(&format!("SCAN {cursor} MATCH here:* COUNT 100"));
        let Array(parts) = &reply else { panic!("SCAN {cursor}: {reply:?}") };
        found.extend(strings(&parts[1]));
        assert!(found.len() <= most, "keys come again");
        cursor = string(&parts[0]);
        // Libraries take it for a number of 64 bits.
        assert!(cursor.parse::<u64>().is_ok(), "{cursor}");
        if cursor == "0" {
            return found;
        }
    }
}

fn databases_are_apart(instance: &Instance<'_>) {
    let (mut client, mut other) = (instance.client(), instance.client());
    for key in instance.keys("database") {
        let dialogue = [
            ("SELECT 5", ok()),
            ("FLUSHDB", ok()),
            ("SET @ five", ok()),
            ("DBSIZE", Integer(1)),
            ("SELECT 0", ok()),
            ("SET @ zero", ok()),
            ("SELECT 5", ok()),
            ("GET @", text("five")),
            ("FLUSHDB", ok()),
            ("GET @", Null),
            ("SELECT 0", ok()),
            ("GET @", text("zero")),
        ];
        expect(&mut client, &key, &dialogue);
        expect(&mut other, &key, &[("GET @", text("zero"))]);
    }
    expect(&mut client, "", &[("SELECT 15", ok()), ("SELECT 16", error("ERR"))]);
}
