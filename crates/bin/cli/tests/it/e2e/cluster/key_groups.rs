//! `keep-together`: keys move into one slot and back while clients use them.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use testkit::client::Response::{Integer, Null};
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};
use testkit::site::Site;
use testkit::wait::until;

use super::failures::replace_master;
use super::{POLLUX, expect, ok, queued, string, strings, text, texts};
use crate::e2e::load::{self, Sequel};

/// Enough keys for several rounds.
const JOBS: usize = 3000;
/// Writes, each with a read of the result.
const VALUES: &[(&str, &str)] = &[
    ("SET email:meta x PXAT 99999999999999", "PEXPIRETIME email:meta"),
    ("SADD log:{email:meta} 1 2", "SMEMBERS log:{email:meta}"),
    ("ZADD email:delayed 1.5 a", "ZSCORE email:delayed a"),
    ("HSET email:job a 1", "HGETALL email:job"),
    ("HPEXPIREAT email:job 9999999999999 FIELDS 1 a", "HPEXPIRETIME email:job FIELDS 1 a"),
    ("XADD email:events 7-1 a 1", "XRANGE email:events - +"),
    ("XGROUP CREATE email:events workers 0", "XINFO GROUPS email:events"),
    ("XREADGROUP GROUP workers ada STREAMS email:events >", "XPENDING email:events workers"),
    ("SET other 1", "GET other"),
];

fn in_database_3(instance: &Instance<'_>) -> Client {
    let mut client = instance.client();
    assert_eq!(client.say("SELECT 3"), ok());
    client
}

fn fill(instance: &Instance<'_>) -> Vec<Response> {
    let mut client = in_database_3(instance);
    let pairs = Vec::from_iter((0..JOBS).map(|number| format!("email:{number} {number}")));
    for write in VALUES.iter().map(|it| it.0).chain([format!("MSET {}", pairs.join(" ")).as_str()])
    {
        let reply = client.say(write);
        assert!(!matches!(reply, Response::Error(_)), "{reply:?}");
    }
    contents(instance)
}

fn contents(instance: &Instance<'_>) -> Vec<Response> {
    let mut client = in_database_3(instance);
    let all =
        format!("MGET {}", Vec::from_iter((0..JOBS).map(|it| format!("email:{it}"))).join(" "));
    VALUES.iter().map(|it| it.1).chain(["DBSIZE", &all]).map(|read| client.say(read)).collect()
}

/// The shard that has the slot of the group, also before a user's group has formed.
fn home(instance: &Instance<'_>) -> usize {
    shard_of(instance, "email:")
}

pub(super) fn shard_of(instance: &Instance<'_>, key: &str) -> usize {
    let place = string(&instance.client().say(&format!("INFO KEY {key}")));
    place.split_once("node_index:").unwrap().1.trim().parse().unwrap()
}

/// The number of masters that have keys which match the pattern.
fn shards_with(instance: &Instance<'_>, pattern: &str) -> usize {
    let has_keys = |address: &&String| {
        let mut client = Client::connect(address).unwrap();
        client.say("SELECT 3");
        !strings(&client.say(&format!("KEYS {pattern}"))).is_empty()
    };
    instance.masters().iter().filter(has_keys).count()
}

/// Runs a command just before the end of a scan, which must still return each job, and none more than twice.
fn scan_beside(instance: &Instance<'_>, command: &str, site: &Site) {
    let (mut client, mut command) = (in_database_3(instance), Some(command));
    let (mut cursor, mut found) = ("0".to_owned(), BTreeMap::<String, u32>::new());
    while cursor != "0" || found.is_empty() {
        let reply = client.say(&format!("SCAN {cursor} MATCH email:[0-9]* COUNT 30"));
        let Response::Array(parts) = reply else { panic!("{reply:?}") };
        cursor = string(&parts[0]);
        strings(&parts[1]).into_iter().for_each(|key| *found.entry(key).or_default() += 1);
        if let Some(command) = command.take_if(|_| found.len() > JOBS - 100) {
            site.run_line(command);
        }
    }
    assert_eq!((found.len(), found.values().max()), (JOBS, Some(&2)));
}

/// DBSIZE and KEYS must always find the same keys.
fn count_keys(mut client: Client) -> Sequel {
    let all = client.say("DBSIZE");
    load::repeat(move |_| {
        assert_eq!(client.say("DBSIZE"), all);
        assert_eq!(strings(&client.say("KEYS email:[0-9]*00")).len(), JOBS / 100 - 1);
    })
}

/// Increments each counter many times in a pipeline, so a command that overtakes another shows in the replies.
fn count_in_order(mut client: Client, keys: Vec<String>) -> Sequel {
    const DEPTH: i64 = 20;
    let commands = Vec::from_iter((0..DEPTH).flat_map(|_| &keys).map(|key| format!("INCR {key}")));
    load::repeat(move |number| {
        // Limits the load.
        thread::sleep(Duration::from_millis(5));
        commands.iter().for_each(|command| client.ask(command));
        for value in (number - 1) * DEPTH + 1..=number * DEPTH {
            keys.iter().for_each(|key| assert_eq!(client.hear(), Integer(value), "{key}"));
        }
    })
}

#[test]
fn a_queue_moves_into_one_shard_and_back_while_clients_use_it() {
    let site = running(
        POLLUX,
        &["--shards", "3", "--proxies", "2", "--replicas", "0", "--set", "keep-together-auto=no"],
    );
    let instance = Instance::ready(&site, "default");
    let (before, mut client) = (fill(&instance), instance.client());
    let home = home(&instance);
    let [list, stream, watched] =
        ["email:l", "email:s", "email:w"].map(|it| instance.key((home + 1) % 3, it));

    let pair = instance.keys("email");
    client.say(&format!("RPUSH {} job", pair[0]));
    for at in 0..1000 {
        assert_eq!(
            client.say(&format!("RPOPLPUSH {} {}", pair[at % 2], pair[1 - at % 2])),
            text("job")
        );
    }
    until("the advice", || {
        site.run_line("instance advise default").contains("keep-together='{email}:*'")
    });

    let [mut popper, mut reader, mut watcher] = [(); 3].map(|()| instance.client());
    expect(&mut client, &stream, &[("XGROUP CREATE @ workers $ MKSTREAM", ok())]);
    popper.ask(&format!("BLPOP {list} 0"));
    reader.ask(&format!("XREADGROUP GROUP workers ada BLOCK 0 STREAMS {stream} >"));
    expect(&mut watcher, &watched, &[("WATCH @", ok()), ("MULTI", ok()), ("GET other", queued())]);
    until("the waits", || client.info_field::<u32>("clients", "blocked_clients").unwrap() == 2);
    let mut counters = Vec::from_iter(instance.proxies().into_iter().map(|pid| {
        count_in_order(instance.client_at(pid), instance.keys(&format!("email:counter{pid}")))
    }));
    counters.push(count_keys(in_database_3(&instance)));

    let tried = site.run_line("instance set default keep-together=email:*,typo:* --dry-run");
    assert!(tried.contains("warning: no key matches the pattern 'typo:*'"), "{tried}");
    scan_beside(&instance, "instance set default keep-together=email:*", &site);
    assert_eq!(shards_with(&instance, "*email:*"), 1);
    assert!(contents(&instance) == before);
    expect(&mut client, &list, &[("RPUSH @ job", Integer(1))]);
    assert_eq!(popper.hear(), texts(&[&list, "job"]));
    expect(&mut client, &stream, &[("XADD @ 1-1 a 1", text("1-1"))]);
    assert!(matches!(reader.hear(), Response::Array(_)));
    expect(&mut client, &watched, &[("SET @ 1", ok())]);
    assert_eq!(watcher.say("EXEC"), Null);
    site.rest().get(&format!("/v1/instances/default/value?key={watched}")).good();
    assert!(!site.run_line("instance advise default").contains("keep-together"));

    // The source stays in the shard, and the destination leaves.
    let source = instance.key(home, "email:source");
    popper.ask(&format!("BRPOPLPUSH {source} {list} 0"));
    until("the wait", || client.info_field::<u32>("clients", "blocked_clients").unwrap() == 1);
    the_group_ends_with_a_large_key(&site, &instance);
    expect(&mut client, &source, &[("RPUSH @ job", Integer(1))]);
    assert_eq!(popper.hear(), text("job"));
    expect(&mut client, &list, &[("LPOP @", text("job"))]);
    assert_eq!(shards_with(&instance, "email:*"), 3);
    assert!(contents(&instance) == before);
    counters.into_iter().for_each(|check| check());
}

fn the_group_ends_with_a_large_key(site: &Site, instance: &Instance<'_>) {
    let key = instance.key((home(instance) + 1) % 3, "email:large");
    let mut client = instance.client();
    expect(&mut client, &key, &[("SETRANGE @ 69999999 x", Integer(70_000_000))]);
    site.run_line("instance set default --unset keep-together");
    expect(
        &mut client,
        &key,
        &[("STRLEN @", Integer(70_000_000)), ("GETRANGE @ -1 -1", text("x"))],
    );
}

#[test]
fn a_scaling_from_one_shard_first_groups_many_queues_and_then_spreads_them() {
    let site = running(POLLUX, &["--shards", "1", "--proxies", "1", "--replicas", "0"]);
    let mut worker = Instance::ready(&site, "default").client();
    let add_job = "redis.call('set',ARGV[1],1)return(redis.call('lpush',KEYS[1],1))";
    let jobs = load::repeat(move |number| {
        let queue = format!("bull:tenant{}", number % 20);
        let length = worker.say(&format!("EVAL {add_job} 1 {queue}:wait {queue}:{number}"));
        assert_eq!(length, Integer((number + 19) / 20));
    });
    site.run_line("instance scale default --shards 2");
    jobs();

    let events = site.run_line("events");
    let [grouped, scaled] =
        ["bull:{*}:* are kept together", "shards: 1 -> 2"].map(|it| events.find(it));
    assert!(grouped.is_some() && grouped < scaled, "{events}");
    let queues = Instance::ready(&site, "default").masters().into_iter().map(|address| {
        let keys = strings(&Client::connect(&address).unwrap().say("KEYS bull:*"));
        BTreeSet::from_iter(keys.iter().map(|key| key.split(':').nth(1).unwrap().to_owned())).len()
    });
    let queues = Vec::from_iter(queues);
    assert!(!queues.contains(&0) && queues.iter().sum::<usize>() == 20, "{queues:?}");
}

#[test]
fn key_groups_survive_a_failover_scaling_a_restart_and_restores() {
    let mut site = running(POLLUX, &["--shards", "2", "--proxies", "1"]);
    site.run_line("instance set default --durability sync");
    let instance = Instance::ready(&site, "default");
    let before = fill(&instance);
    let backup: serde_json::Value =
        serde_json::from_str(&site.run_line("backup create default --json")).unwrap();
    let check = |site: &Site, name: &str, after: &str| {
        let instance = Instance::ready(site, name);
        assert!(contents(&instance) == before, "after {after}");
        assert_eq!(shards_with(&instance, "*email:*"), 1, "after {after}");
    };

    replace_master(&instance, 1, |pid| {
        assert_eq!(instance.client().say("CONFIG SET keep-together email:*"), ok());
        site.signal(pid, Signal::KILL);
    });
    site.run_line("instance set default keep-together=email:*");
    check(&site, "default", "a killed master");

    // The backup has the keys in their plain slots.
    let mut client = in_database_3(&instance);
    assert_eq!(client.say("MSET email:1 x email:2 x email:3 x email:new x email:newer x"), ok());
    site.run(&[
        "restore",
        "default",
        "--backup",
        backup["id"].as_str().unwrap(),
        "--keys",
        "email:*",
    ]);
    check(&site, "default", "a restore of keys");

    site.run_line("instance scale default --shards 3");
    assert_eq!(home(&Instance::ready(&site, "default")), 2, "the new shard has the group");
    check(&site, "default", "a scaling");
    site.run_line("instance verify default");
    site.kill_all();
    site.up(&[]);
    check(&site, "default", "a restart");
    site.run_line("instance clone default copy");
    check(&site, "copy", "a clone");
}

/// Moves a job between two shards until the queue is in one shard.
fn work_until_grouped(instance: &Instance<'_>) {
    let (pair, mut client) = (instance.keys("email"), instance.client());
    client.say(&format!("RPUSH {} job", pair[0]));
    until("the group", || {
        for at in 0..20 {
            let line = format!("RPOPLPUSH {} {}", pair[at % 2], pair[1 - at % 2]);
            assert_eq!(client.say(&line), text("job"));
        }
        strings(&client.say("CONFIG GET keep-together-found"))[1] == "{email}:*"
    });
    instance.wait("the end of the change", |status| status["regrouping"].is_null());
    // An automatic group leaves the key with its own hash tag alone.
    assert_eq!(shards_with(instance, "email:*"), 1);
    for mut master in instance.masters().iter().map(|it| Client::connect(it).unwrap()) {
        until("the end of the measurement", || {
            !string(&master.say("CLIENT LIST")).contains("pollux-console")
        });
    }
}

#[test]
fn journey_of_a_group_that_forms_by_itself_and_gives_way() {
    let site = running(POLLUX, &["--shards", "3", "--proxies", "2", "--replicas", "0"]);
    let instance = Instance::ready(&site, "default");
    let before = fill(&instance);
    let check_dissolved = |why: &str| {
        until(why, || site.run_line("events").contains(why));
        instance.wait("the end of the change", |status| status["regrouping"].is_null());
        assert_eq!(shards_with(&instance, "email:*"), 3, "{why}");
        assert!(contents(&instance) == before, "{why}");
    };

    work_until_grouped(&instance);
    let undo = "instance set default keep-together-auto=no";
    assert!(site.run_line("events").contains(undo));
    site.run_line(undo);
    check_dissolved("keep-together-auto is off");
    site.run_line("instance set default keep-together-auto=yes");

    work_until_grouped(&instance);
    site.run_line("global create jobs --instance default");
    check_dissolved("plain slots");
    site.run_line("global leave jobs");

    work_until_grouped(&instance);
    let other = (home(&instance) + 1) % 3;
    let mut direct = Client::connect(&instance.masters()[other]).unwrap();
    // As a library does, unlike a person with `redis-cli -c`.
    direct.say("CLUSTER SLOTS");
    let reply = direct.say(&format!("GET {}", instance.key(other, "email:x")));
    assert!(matches!(reply, Response::Error(_)), "{reply:?}");
    check_dissolved("a cluster-aware client");
}

#[test]
fn journey_of_a_group_that_dissolves_after_it_has_filled_its_shard() {
    let site = running(POLLUX, &["--shards", "3", "--proxies", "1", "--replicas", "0"]);
    let instance = Instance::ready(&site, "default");
    // The first rounds are about the slots of the first shard, and so free nothing there.
    let (prefix, mut client) = (instance.key(0, "queue"), instance.client());
    site.run_line(&format!("instance set default keep-together={prefix}*"));
    for number in 0..200 {
        assert_eq!(client.say(&format!("SETRANGE {prefix}:{number} 99999 x")), Integer(100_000));
    }
    site.run_line("instance set default maxmemory=18mb");
    site.run_line("instance set default --unset keep-together");
    assert_eq!(client.say(&format!("SET {prefix} 1")), ok());
}
