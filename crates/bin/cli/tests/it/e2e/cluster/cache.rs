//! The proxies' cache for hot keys: it answers reads, and no client can tell.

use rustix::process::Signal;
use testkit::client::Response::{Array, Integer, Null};
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};
use testkit::wait::until;

use super::failures::replace_master;
use super::{POLLUX, error, expect, ok, text, texts};

const PIPELINE: usize = 50;

#[test]
fn hot_keys_are_cached_and_never_stale() {
    let settings = ["--set", "proxy-cache-bytes=1mb", "--set", "proxy-threads=1"];
    let site =
        running(POLLUX, &[["--shards", "2", "--proxies", "2"].as_slice(), &settings].concat());
    site.run_line("instance set default --durability sync");
    let instance = Instance::ready(&site, "default");
    every_write_is_seen_at_once(&instance);
    each_session_gets_its_own_reply(&instance);
    failures_leave_no_old_value(&instance);
}

/// Repeats a read until a whole pipeline of it reaches no shard.
#[track_caller]
fn warm(client: &mut Client, line: &str, expected: &Response) {
    let mut before = None;
    until("a cached reply", || {
        client.ask_all(&[line; PIPELINE]);
        (0..PIPELINE).for_each(|_| assert_eq!(client.hear(), *expected, "{line}"));
        let info = client.info("stats").unwrap();
        let reads: String = info.lines().filter(|line| line.starts_with("keyspace_")).collect();
        before.replace(reads.clone()) == Some(reads)
    });
}

fn every_write_is_seen_at_once(instance: &Instance<'_>) {
    let (keys, proxies) = (instance.keys("hot"), instance.proxies());
    let (mut reader, mut writer) = (instance.client_at(proxies[0]), instance.client_at(proxies[1]));
    let (get, mut value) = (format!("GET {}", keys[0]), Null);
    for (line, next) in [
        ("MSET @a 1 @b 5", text("1")),
        ("RENAME @b @a", text("5")),
        ("EVAL redis.call('incr',ARGV[1]) 1 @b @a", text("6")),
        ("SWAPDB 0 1", Null),
        ("SET @a 7", text("7")),
        ("FLUSHALL", Null),
    ] {
        warm(&mut reader, &get, &value);
        writer.say(&line.replace("@a", &keys[0]).replace("@b", &keys[1]));
        assert_eq!(reader.say(&get), next, "{line}");
        value = next;
    }
    warm(&mut reader, &get, &Null);
    reader.ask_all(&[&get, &format!("INCR {}", keys[0]), &get]);
    assert_eq!([(); 3].map(|()| reader.hear()), [Null, Integer(1), text("1")]);
    until("hits in INFO at the other proxy", || {
        writer.info_field::<usize>("stats", "proxy_cache_hits").unwrap() >= PIPELINE
    });
}

fn each_session_gets_its_own_reply(instance: &Instance<'_>) {
    const READ: &str = "HGETALL hash";
    let (proxy, pair) = (instance.proxies()[0], texts(&["f", "1"]));
    let [mut plain, mut other] = [(); 2].map(|()| instance.client_at(proxy));
    expect(
        &mut plain,
        "",
        &[("HSET hash f 1", Integer(1)), ("ACL SETUSER guest on >secret allcommands", ok())],
    );
    until("the user", || other.say("AUTH guest secret") == ok());
    let map = Response::Map(vec![(text("f"), text("1"))]);
    for (line, reply) in [
        ("AUTH guest secret", error("NOPERM")),
        ("SELECT 1", Array(Vec::new())),
        ("HELLO 3", map.clone()),
    ] {
        other.say("RESET");
        other.say(line);
        warm(&mut plain, READ, &pair);
        expect(&mut other, "", &[(READ, reply)]);
    }
    warm(&mut other, READ, &map);
    expect(&mut other, "", &[("CLIENT TRACKING ON", ok()), (READ, map)]);
    plain.say("DEL hash");
    assert!(matches!(other.hear(), Response::Push(_)));
}

fn failures_leave_no_old_value(instance: &Instance<'_>) {
    let (site, key, proxies) = (instance.site, instance.key(0, "failing"), instance.proxies());
    let (mut reader, mut writer) = (instance.client_at(proxies[0]), instance.client_at(proxies[1]));
    let get = format!("GET {key}");
    warm(&mut reader, &get, &Null);
    site.signal(proxies[0], Signal::STOP);
    expect(&mut writer, &key, &[("SET @ 1", ok())]);
    reader.ask(&get);
    site.signal(proxies[0], Signal::CONT);
    assert_eq!(reader.hear(), text("1"));

    warm(&mut reader, &get, &text("1"));
    replace_master(instance, 0, |pid| site.signal(pid, Signal::KILL));
    expect(&mut writer, &key, &[("GET @", text("1")), ("SET @ 2", ok())]);
    warm(&mut reader, &get, &text("2"));
}
