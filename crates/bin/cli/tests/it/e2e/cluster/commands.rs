//! Commands through the proxies: each to the shard of its key, some to several.

use testkit::client::Response::{Array, Double, Integer, Map, Null, Simple};
use testkit::cluster::Instance;

use super::{Check, clients, error, expect, is_error, ok, string, strings, text, texts};

pub(super) const CHECKS: &[Check] = &[
    every_shard_has_every_type,
    replies_come_in_the_order_of_the_requests,
    keys_of_several_shards_in_one_command,
    sets_of_several_shards_are_combined_or_refused,
    scripts_run_where_their_keys_are,
    a_script_for_the_debugger_does_not_run,
    resp3_is_spoken,
    large_values_pass,
    programs_that_know_nothing_of_shards,
];

fn every_shard_has_every_type(instance: &Instance<'_>) {
    let mut client = instance.client();
    for key in instance.keys("typed") {
        let dialogue = [
            ("SET @ v EX 1000", ok()),
            ("APPEND @ w", Integer(2)),
            ("GET @", text("vw")),
            ("PERSIST @", Integer(1)),
            ("LPUSH @ x", error("WRONGTYPE")),
            ("DEL @", Integer(1)),
            ("INCRBY @ 5", Integer(5)),
            ("UNLINK @", Integer(1)),
            ("HSET @ f 1 g 2", Integer(2)),
            ("HGET @ g", text("2")),
            ("DEL @", Integer(1)),
            ("RPUSH @ a b c", Integer(3)),
            ("LRANGE @ 0 -1", texts(&["a", "b", "c"])),
            ("DEL @", Integer(1)),
            ("SADD @ a b", Integer(2)),
            ("SISMEMBER @ b", Integer(1)),
            ("DEL @", Integer(1)),
            ("ZADD @ 2 b 1 a", Integer(2)),
            ("ZRANGE @ 0 -1 WITHSCORES", texts(&["a", "1", "b", "2"])),
            ("DEL @", Integer(1)),
            ("XADD @ 1-1 f v", text("1-1")),
            ("XLEN @", Integer(1)),
            ("TYPE @", Simple("stream".to_owned())),
            ("DEL @", Integer(1)),
            ("GET @", Null),
        ];
        expect(&mut client, &key, &dialogue);
    }
}

/// Some are answered by the proxy itself, some are errors.
fn replies_come_in_the_order_of_the_requests(instance: &Instance<'_>) {
    let mut client = instance.client();
    let commands = (0..2_500).flat_map(|number| {
        [
            format!("SET order:{number} {number}"),
            format!("GET order:{number}"),
            format!("ECHO {number}"),
            format!("LPUSH order:{number} x"),
        ]
    });
    let commands: Vec<String> = commands.collect();
    assert_eq!(commands.len(), 10_000);
    client.ask_all(&commands);
    for number in 0..2_500 {
        let number = number.to_string();
        assert_eq!(client.hear(), ok(), "SET {number}");
        assert_eq!(client.hear(), text(&number), "GET {number}");
        assert_eq!(client.hear(), text(&number), "ECHO {number}");
        let refused = client.hear();
        assert!(is_error(&refused, "WRONGTYPE"), "LPUSH {number}: {refused:?}");
    }
}

fn keys_of_several_shards_in_one_command(instance: &Instance<'_>) {
    let keys = instance.keys("several");
    let [a, b, c] = &keys[..] else { panic!("three shards") };
    let mut client = instance.client();
    for (command, reply) in [
        (format!("MSETEX 4 {a} 0 {b} x {c} y {a} z EX 1000"), Integer(1)),
        (format!("MGET {a} {b} {c}"), Array(vec![text("z"), text("x"), text("y")])),
        (format!("PERSIST {c}"), Integer(1)),
        (format!("MSET {a} 1 {b} 2 {c} 3"), ok()),
        (
            format!("MGET {c} several {a} {b} {a}"),
            Array(vec![text("3"), Null, text("1"), text("2"), text("1")]),
        ),
        (format!("EXISTS {a} {b} {b} several"), Integer(3)),
        (format!("TOUCH {a} {b} {c}"), Integer(3)),
        (format!("UNLINK {a} several"), Integer(1)),
        (format!("DEL {a} {b} {c}"), Integer(2)),
        (format!("MGET {a} {b} {c}"), Array(vec![Null, Null, Null])),
    ] {
        assert_eq!(client.say(&command), reply, "{command}");
    }
}

pub(super) fn what_cannot_be_split_is_refused(instance: &Instance<'_>) {
    let keys = instance.keys("apart");
    let (here, there) = (&keys[0], &keys[2]);
    let mut client = instance.client();
    assert_eq!(client.say(&format!("RPUSH {here} a b")), Integer(2));
    for command in [
        format!("RENAME {here} {there}"),
        format!("LMOVE {here} {there} LEFT LEFT"),
        format!("MSETNX {here} 1 {there} 2"),
        format!("MSETEX 2 {here} 1 {there} 2 NX"),
        format!("EVAL return(1) 2 {here} {there}"),
    ] {
        let reply = client.say(&command);
        assert!(is_error(&reply, "CROSSSLOT"), "{command}: {reply:?}");
    }
    assert_eq!(client.say(&format!("LRANGE {here} 0 -1")), texts(&["a", "b"]));
    assert_eq!(client.say(&format!("EXISTS {there}")), Integer(0));
}

/// An answer from one shard alone would look like a good one.
fn sets_of_several_shards_are_combined_or_refused(instance: &Instance<'_>) {
    let keys = instance.keys("set");
    let [a, b, c] = &keys[..] else { panic!("three shards") };
    let mut client = instance.client();
    for (key, members) in [(a, "1 2 3"), (b, "2 3 4"), (c, "3 4 5")] {
        assert_eq!(client.say(&format!("SADD {key} {members}")), Integer(3));
    }
    for (command, right) in [
        (format!("SINTER {a} {b} {c}"), "3"),
        (format!("SUNION {a} {b} {c}"), "1 2 3 4 5"),
        (format!("SDIFF {a} {b}"), "1"),
        (format!("SINTERCARD 2 {a} {b}"), "2"),
        (format!("ZUNION 2 {a} {c}"), "1 2 3 4 5"),
        (format!("SUNIONSTORE {a} {b} {c}"), "4"),
    ] {
        let found = match client.say(&command) {
            refused if is_error(&refused, "CROSSSLOT") => continue,
            Integer(number) => number.to_string(),
            list => {
                let mut members = strings(&list);
                members.sort_unstable();
                members.join(" ")
            }
        };
        assert_eq!(found, right, "{command}");
    }
    // What was refused has changed nothing.
    let kept = strings(&client.say(&format!("SMEMBERS {a}"))).len();
    assert!(kept == 3 || kept == 4, "{kept}");
}

fn scripts_run_where_their_keys_are(instance: &Instance<'_>) {
    let mut client = instance.client();
    let hash = string(&client.say("SCRIPT LOAD return(redis.call('GET',KEYS[1]))"));
    let library = b"#!lua name=lib\n\
        redis.register_function('add', function(keys) return redis.call('INCR', keys[1]) end)";
    let loaded = client.call(&[b"FUNCTION", b"LOAD", b"REPLACE", library]).unwrap();
    assert_eq!(loaded, text("lib"));
    let keys = instance.keys("script");
    let is_atomic = strings(&client.say("CONFIG GET cross-slot-transactions"))[1] == "atomic";
    for (shard, key) in keys.iter().enumerate() {
        let other = instance.key((shard + 1) % keys.len(), "undeclared");
        assert_eq!(client.say(&format!("SET {other} far")), ok());
        let read = format!("EVALSHA {hash} 1 @");
        let foreign = format!("EVAL return(redis.call('GET',ARGV[1])) 1 @ {other}");
        let dialogue = [
            ("EVAL return(redis.call('INCR',KEYS[1])) 1 @", Integer(1)),
            ("FCALL add 1 @", Integer(2)),
            (read.as_str(), text("2")),
            // Another shard has the key, so nil would be wrong.
            (foreign.as_str(), if is_atomic { text("far") } else { error("") }),
        ];
        expect(&mut client, key, &dialogue);
    }
    assert_eq!(client.say("EVAL return(7) 0"), Integer(7));
    // Only one shard has that script. No shard has the second script.
    let exists = format!("SCRIPT EXISTS bc70ae583496ef68242126e5f723b4224435af02 {:040}", 0);
    assert_eq!(client.say(&exists), Array(vec![Integer(1), Integer(0)]));
}

/// `redis-cli --ldb` sends it although it was told that there is no debugger.
fn a_script_for_the_debugger_does_not_run(instance: &Instance<'_>) {
    let dialogue = [
        ("SCRIPT DEBUG YES", error("ERR the Lua debugger is not available")),
        ("EVAL return(redis.call('INCR',KEYS[1])) 1 @", error("ERR the Lua debugger")),
        ("GET @", Null),
        ("SCRIPT DEBUG NO", ok()),
        ("EVAL return(redis.call('INCR',KEYS[1])) 1 @", Integer(1)),
    ];
    expect(&mut instance.client(), "debugged", &dialogue);
}

fn resp3_is_spoken(instance: &Instance<'_>) {
    let mut client = instance.client();
    assert_eq!(client.say("HELLO 3").get("proto"), Some(&Integer(3)));
    let keys = instance.keys("resp3");
    for key in &keys {
        let dialogue = [
            ("HSET @ f 1", Integer(1)),
            ("HGETALL @", Map(vec![(text("f"), text("1"))])),
            ("DEL @", Integer(1)),
            ("ZADD @ 1.5 m", Integer(1)),
            ("ZSCORE @ m", Double(1.5)),
            ("DEL @", Integer(1)),
        ];
        expect(&mut client, key, &dialogue);
    }
    assert_eq!(client.say(&format!("MGET {}", keys.join(" "))), Array(vec![Null; keys.len()]));
    assert_eq!(client.say("HELLO 2").get("proto"), Some(&Integer(2)));
    assert_eq!(client.say(&format!("HGETALL {}", keys[0])), Array(Vec::new()));
}

fn large_values_pass(instance: &Instance<'_>) {
    let mut client = instance.client();
    let large = vec![b'v'; 32 << 20];
    let key = instance.key(1, "large");
    assert_eq!(client.call(&[b"SET", key.as_bytes(), &large]).unwrap(), ok());
    let reply = client.call(&[b"GET", key.as_bytes()]).unwrap();
    assert!(reply.as_bytes() == Some(large.as_slice()), "it has changed on its way");
    assert_eq!(client.say(&format!("DEL {key}")), Integer(1));
}

fn programs_that_know_nothing_of_shards(instance: &Instance<'_>) {
    clients::redis_benchmark(instance.site, "16");
    clients::redis_py(instance.site);
}
