//! Global instances: two clusters on loopback that share their instance `default` under the name `default`.

use std::net::UdpSocket;
use std::ops::Range;
use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use testkit::at_rest;
use testkit::client::{Client, Response};
use testkit::cluster::{self, list};
use testkit::differential::{Peer, Script};
use testkit::ports::{free_address, free_row};
use testkit::rest::request;
use testkit::site::{Site, files_in, master, pid};
use testkit::wait::{DEADLINE, eventually, within};

use super::{POLLUX, names, verify};

const SINGLE: &[&str] = &["--edition", "single"];
const DEBUGGING: &[&str] = &["--set", "enable-debug-command=yes"];

/// A cluster with a port for other regions that no other test has.
fn region(name: &str, options: &[&str]) -> Site {
    let port = free_address().port().to_string();
    let options = [&["--region", name, "--region-port", &port], options].concat();
    match options.contains(&"--shards") {
        true => cluster::running(POLLUX, &options),
        false => Site::running(POLLUX, &options),
    }
}

/// Makes the instance of `first` global, and lets that of `second` join.
fn link(first: &Site, create: &str, second: &Site, join: &str) {
    let made = told(first, &format!("global create default --instance default{create}"));
    let token = made["token"].as_str().expect("a token");
    second.run_line(&format!("global join {token} --instance default{join}"));
}

/// The command with which another region joins `member`.
fn join_line(member: &Site) -> String {
    format!("global join {} --instance default", member.run_line("global token default").trim())
}

#[track_caller]
fn refused(site: &Site, line: &str, says: &str) {
    let output = attempt(site, line);
    let is_said = String::from_utf8_lossy(&output.stderr).contains(says);
    assert!(!output.status.success() && is_said, "{output:?}");
}

#[track_caller]
fn assert_clean(site: &Site) {
    if let Err(error) = at_rest::check(site, "default") {
        panic!("{error}\n{}", site.everything_printed());
    }
}

fn told(site: &Site, line: &str) -> Value {
    serde_json::from_str(&site.run_line(&format!("{line} --json"))).expect("JSON")
}

fn attempt(site: &Site, line: &str) -> Output {
    site.pollux(&line.split(' ').collect::<Vec<&str>>())
}

/// A reply as text, with `-` before an error.
fn text(reply: Response) -> String {
    match reply {
        Response::Bulk(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Response::Integer(number) => number.to_string(),
        Response::Null => "nil".to_owned(),
        Response::Simple(text) => text,
        Response::Error(text) => format!("-{text}"),
        other => format!("{other:?}"),
    }
}

fn say(site: &Site, command: &str) -> String {
    text(site.client().say(command))
}

/// Waits until `look` gives `wanted`. A failure shows the global instance and the logs of `site`.
#[track_caller]
fn wait(site: &Site, what: &str, wanted: &str, look: impl Fn() -> Option<String>) {
    let mut last = None;
    let seen = within(DEADLINE, Duration::from_millis(50), what, || {
        last = look();
        (last.as_deref() == Some(wanted)).then_some(())
    });
    if let Err(error) = seen {
        let status = attempt(site, "global status default").stdout;
        let (status, logs) = (String::from_utf8_lossy(&status), site.everything_printed());
        panic!("{error} is {wanted}, but {last:?}\n{status}\n{logs}");
    }
}

fn reply_at(endpoint: &str, command: &str) -> Option<String> {
    let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    Client::connect(endpoint).and_then(|mut client| client.call(&words)).ok().map(text)
}

#[track_caller]
fn wait_reply(site: &Site, command: &str, wanted: &str) {
    wait(site, command, wanted, || reply_at(&site.endpoint(), command));
}

/// Waits for a field of the global instance's status, given as a JSON pointer.
#[track_caller]
fn wait_status(site: &Site, field: &str, wanted: &Value) {
    let look = || Some(site.get("/v1/global/default")?.pointer(field)?.to_string());
    wait(site, field, &wanted.to_string(), look);
}

#[test]
fn one_command_starts_two_regions_and_resumes_them() {
    let (mut site, port) = (Site::new(POLLUX), free_row(2, 100));
    let (first, gateway) = (port.to_string(), free_row(2, 100).to_string());
    let [a, b] = [port, port + 100].map(|port| format!("127.0.0.1:{port}"));
    site.up(&[
        "--regions",
        "2",
        "--edition",
        "single",
        "--port",
        &first,
        "--region-port",
        &gateway,
    ]);
    for start in 1..=2 {
        let starts = || Some(site.printed().matches("started in").count().to_string());
        wait(&site, "the number of starts", &start.to_string(), starts);
        for endpoint in [&a, &b] {
            let is_taken = || reply_at(endpoint, "INCRBY visits 5")?.parse::<u64>().ok();
            eventually("a write", is_taken);
        }
        for endpoint in [&a, &b] {
            wait(&site, endpoint, &(start * 10).to_string(), || reply_at(endpoint, "GET visits"));
        }
        assert!(site.stop().success(), "{}", site.printed());
        assert_eq!(site.pids(), [0; 0], "one Ctrl-C ends all regions");
        if start == 1 {
            site.up(&[]);
        }
    }
}

#[test]
fn instances_with_data_join_pause_resume_and_part() {
    let (a, b) = (region("a", SINGLE), region("b", SINGLE));
    say(&a, "MSET cart:a 1 cart:both of-a queue of-a");
    say(&b, "MSET cart:b 2 cart:both of-b queue of-b");
    let made = told(&a, "global create default --instance default --keys cart:*,typo:*");
    assert_eq!(made["warnings"], json!(["no key matches the pattern 'typo:*'"]));
    b.run_line(&join_line(&a));
    wait_reply(&a, "GET cart:b", "2");
    assert_eq!([say(&b, "GET cart:a"), say(&b, "GET cart:both")], ["1", "of-a"]);
    assert_eq!([say(&a, "GET queue"), say(&b, "GET queue")], ["of-a", "of-b"]);
    wait_status(&b, "/regions/1/metrics/set_aside", &json!(1));

    a.run_line("global pause default b");
    for site in [&a, &b] {
        wait_status(site, "/channels/0/phase", &json!("paused"));
        wait_status(site, "/channels/1/phase", &json!("paused"));
    }
    for (site, value) in [(&a, "older"), (&b, "newer")] {
        say(site, "INCRBY cart:a 10");
        say(site, &format!("SET cart:both {value}"));
    }
    say(&a, "DEL cart:b");
    wait_status(&a, "/channels/0/lag_ops", &json!(3));
    assert_eq!(say(&b, "GET cart:a"), "11");
    b.run_line("global resume default");
    for site in [&a, &b] {
        wait_reply(site, "GET cart:a", "21");
        wait_reply(site, "GET cart:both", "newer");
        wait_reply(site, "GET cart:b", "nil");
    }
    let conflicts = told(&a, "global conflicts default");
    let lost = list(&conflicts).iter().map(|one| &one["conflict"]).find(|it| it["lost"] == "older");
    assert_eq!(lost.map(|it| &it["kept"]), Some(&json!("newer")), "{conflicts:#}");

    say(&b, "SET cart:last 1");
    b.run_line("global leave default");
    assert_eq!([say(&a, "GET cart:last"), say(&b, "GET cart:a")], ["1", "21"]);
    assert_eq!(told(&b, "global list"), json!([]));
    wait_status(&a, "/channels", &json!([]));

    say(&a, "DEL cart:last");
    b.run_line(&format!("{} --old-keys replace", join_line(&a)));
    assert_eq!(
        [say(&b, "GET cart:last"), say(&b, "GET queue"), say(&b, "INCR cart:a")],
        ["nil", "of-b", "22"]
    );
    assert_clean(&a);
}

/// Increments 16 counters in turn until `is_over`. Returns the least and the most that their sum may be.
fn count(site: &Site, is_over: &AtomicBool) -> (u64, u64) {
    let (mut least, mut most, mut client) = (0, 0, site.client());
    while !is_over.load(Ordering::Relaxed) {
        let key = format!("counter:{}", most % 16);
        most += 1;
        match client.call(&[b"INCR", key.as_bytes()]) {
            Ok(Response::Integer(_)) => least += 1,
            Ok(Response::Error(text)) if !text.contains("may have been") => most -= 1,
            Ok(_) | Err(_) => client = site.client(),
        }
    }
    (least, most)
}

/// Ends the writers when it is dropped, also after a panic.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn counters_stay_exact_through_a_failover_and_a_scaling() {
    let a = region("a", &[]);
    let b = region("b", &["--shards", "2", "--proxies", "1", "--replicas", "0"]);
    a.run_line("instance set default --durability sync");
    let is_over = AtomicBool::new(false);
    let [(least_a, most_a), (least_b, most_b)] = thread::scope(|scope| {
        let ending = Ending(&is_over);
        link(&a, "", &b, "");
        let writers = [&a, &b].map(|site| scope.spawn(|| count(site, &is_over)));
        b.run_line("instance scale default --shards 3");
        let before = a.wait_ready();
        a.signal(pid(master(&before)), Signal::KILL);
        a.wait_shard("a new master", |shard| shard["epoch"] != before["epoch"]);
        b.run_line("instance scale default --shards 1");
        drop(ending);
        writers.map(|writer| writer.join().expect("a writer"))
    });
    assert!(least_a > 0 && least_b > 0);
    let sum = |site: &Site| -> Option<u64> {
        let value = |number| reply_at(&site.endpoint(), &format!("GET counter:{number}"));
        (0..16).map(|number| value(number)?.parse::<u64>().ok()).sum()
    };
    let wanted = least_a + least_b..=most_a + most_b;
    wait(&a, &format!("sums within {wanted:?}"), "equal", || match (sum(&a)?, sum(&b)?) {
        (one, other) if one == other && wanted.contains(&one) => Some("equal".to_owned()),
        sums => Some(format!("{sums:?}")),
    });
    a.run_line("global verify default");
    assert_clean(&b);
}

#[test]
fn journey_a_shard_that_was_away_gets_the_writes_of_slots_that_have_moved_since() {
    const WRITES: u64 = 2000;
    let a = region("a", &["--shards", "1", "--proxies", "1", "--replicas", "0"]);
    let b = region("b", &["--shards", "2", "--proxies", "1", "--replicas", "0"]);
    link(&a, "", &b, "");
    let receiver = cluster::Instance::ready(&b, "default");
    let [staying, moving] = [0, 1].map(|shard| receiver.key(shard, "counter"));
    let away = pid(master(&receiver.wait_ready()["shards"][1]));
    b.signal(away, Signal::STOP);
    let mut client = a.client();
    (0..WRITES).for_each(|_| _ = client.say(&format!("INCR {moving}")));
    a.run_line("instance scale default --shards 2");
    say(&a, &format!("INCR {staying}"));
    wait_reply(&b, &format!("GET {staying}"), "1");
    let kept = || a.get("/v1/global/default")?["regions"][0]["metrics"]["kept_log_bytes"].as_u64();
    let before = eventually("the size of the kept log", kept);

    b.signal(away, Signal::KILL);
    wait_reply(&b, &format!("GET {moving}"), &WRITES.to_string());
    wait(&a, "the log is released", "true", || Some((kept()? < before / 10).to_string()));
}

/// Increments each counter until that is acknowledged. Returns a counter for each attempt that may have counted as well.
fn increment(site: &Site, counters: Range<usize>) -> Vec<usize> {
    let (mut unanswered, mut client) = (Vec::new(), site.client());
    for counter in counters {
        let key = format!("n:{counter}");
        eventually("an acknowledged INCR", || {
            if let Ok(Response::Integer(_)) = client.call(&[b"INCR", key.as_bytes()]) {
                return Some(());
            }
            unanswered.push(counter);
            client = site.client();
            None
        });
    }
    unanswered
}

/// The gate has [`counters_stay_exact_through_a_failover_and_a_scaling`], with fewer writes.
#[test]
fn journey_each_acknowledged_increment_counts_once_through_a_pause_and_killed_masters() {
    const COUNTERS: usize = 10_000;
    let (a, b) = (region("a", &[]), region("b", &[]));
    for site in [&a, &b] {
        site.run_line("instance set default --durability sync");
    }
    link(&a, "", &b, "");
    let kill_master = |site: &Site| {
        let before = site.wait_ready();
        site.signal(pid(master(&before)), Signal::KILL);
        site.wait_shard("a new master", |shard| shard["epoch"] != before["epoch"]);
    };
    let resume = || [&a, &b].map(|site| site.run_line("global resume default"));
    let events: [&dyn Fn(); 4] =
        [&|| pause(&a, &b), &|| kill_master(&a), &|| _ = resume(), &|| kill_master(&b)];
    let (mut unanswered, part) = (Vec::new(), COUNTERS / events.len());
    for (event, first) in events.iter().zip((0..).step_by(part)) {
        thread::scope(|scope| {
            let writers =
                [&a, &b].map(|site| scope.spawn(move || increment(site, first..first + part)));
            event();
            unanswered.extend(writers.into_iter().flat_map(|it| it.join().expect("a writer")));
        });
    }
    settle(&a, &b);
    let keys: String = (0..COUNTERS).map(|counter| format!(" n:{counter}")).collect();
    let values = a.client().say(&format!("MGET{keys}"));
    assert!(values == b.client().say(&format!("MGET{keys}")), "the regions differ");
    let Response::Array(values) = values else { panic!("{values:?}") };
    for (counter, value) in values.into_iter().map(text).enumerate() {
        let most = 2 + unanswered.iter().filter(|it| **it == counter).count();
        let is_right = value.parse().is_ok_and(|value| (2..=most).contains(&value));
        assert!(is_right, "n:{counter} is {value}; without a reply: {unanswered:?}");
    }
    at_rest::check_with_operations(&a, "default").expect("clean");
    println!("{} INCRs were acknowledged, and {} more were not", 2 * COUNTERS, unanswered.len());
}

#[test]
fn a_read_only_region_takes_over_and_the_old_one_rejoins() {
    let dns = UdpSocket::bind("127.0.0.1:0").expect("a socket").local_addr().expect("bound");
    let zone = format!("db.test:{}", dns.port());
    let (mut a, b) = (region("a", SINGLE), region("b", &[SINGLE, &["--dns", &zone]].concat()));
    link(&a, "", &b, " --read-only");
    say(&a, "SET before 1");
    wait_reply(&b, "GET before", "1");
    assert!(say(&b, "SET refused 1").contains("read-only"));
    let server = told(&b, "config list")["members"][0]["address"].clone();
    let health = |query: &str| {
        let line = format!("GET /v1/global/default/health?{query}");
        Some(request(server.as_str()?, &line, "", "", DEADLINE).ok()?.status.to_string())
    };
    let name = |name: &str| Some(names::ask(&dns.to_string(), name)?.join(" "));
    wait(&b, "health", "200", || health("lag_ms_max=2000"));
    assert_eq!(health("writable=true").as_deref(), Some("503"));
    wait(&b, "a writable region", "127.0.0.1", || name("writable.default.global.db.test"));

    a.run_line("global pause default");
    say(&a, "SET unsent 1");
    assert!(a.stop().success());
    wait(&b, "health", "503", || health("lag_ms_max=2000"));
    wait(&b, "a writable region", "", || name("writable.default.global.db.test"));
    assert!(!attempt(&b, "global promote default").status.success(), "it asks first");
    let said = b.run_line("global promote default --yes");
    assert!(said.contains("region a does not answer"), "{said}");
    assert_eq!(say(&b, "SET after 1"), "OK");

    a.up(&[]);
    wait_status(&a, "/regions/0/is_read_only", &json!(true));
    a.run_line("global resume default");
    wait_reply(&a, "GET after", "1");
    wait_reply(&b, "GET unsent", "1");
    assert!(say(&a, "SET refused 1").contains("read-only"));

    a.kill_all();
    b.run_line("global remove default a --yes");
    wait_status(&b, "/channels", &json!([]));
    say(&b, "DEL before");
    assert_clean(&b);
    a.up(&[]);
    wait_status(&a, "/regions/0/is_removed", &json!(true));
    refused(&a, "global health default", "was removed");
    a.run_line(&join_line(&b));
    assert_eq!(
        [say(&a, "GET before"), say(&b, "GET before"), say(&a, "SET back 1")],
        ["nil", "nil", "OK"]
    );
}

#[test]
fn a_spoiled_key_is_found_and_repaired_and_a_restored_region_catches_up() {
    let a = region("a", SINGLE);
    let b = region("b", &[SINGLE, DEBUGGING].concat());
    link(&a, "", &b, "");
    say(&a, "MSET key value removed 1");
    wait_reply(&b, "GET key", "value");
    let backup = told(&b, "backup create default");

    let shard = b.wait_ready();
    assert_eq!(text(verify::link(&b, &shard, master(&shard)).say("POLLUX FLIP 0 key")), "OK");
    assert_eq!(differing_keys(&a), 1);
    let found = attempt(&a, "global verify default");
    let said = String::from_utf8_lossy(&found.stdout);
    assert!(!found.status.success() && said.contains("key: the values differ"), "{found:?}");
    a.run_line("global verify default --repair");
    wait_reply(&b, "GET key", "value");

    say(&b, "INCRBY later 7");
    say(&a, "DEL removed");
    wait_reply(&a, "GET later", "7");
    let id = backup["id"].as_str().expect("a backup");
    let in_place = format!("restore default --backup {id} --in-place");
    refused(&b, &in_place, &format!("restore default --backup {id} --keys '*'"));
    let said = b.run_line(&format!("{in_place} --force"));
    assert!(said.contains("do not last"), "{said}");
    wait_reply(&b, "GET later", "7");
    wait_reply(&b, "GET removed", "nil");
    wait_status(&b, "/regions/1/state", &json!("active"));
    assert_eq!(differing_keys(&a), 0, "at once, before a has heard that b is active");
    wait_reply(&b, "SET restored 1", "OK");
    wait_reply(&a, "GET restored", "1");

    say(&a, "FLUSHALL");
    wait_reply(&b, "DBSIZE", "0");
    say(&b, "SET newer 1");
    let undo = eventually("the event of the flush", || {
        let events = a.run_line("events");
        Some(events.split_once("To undo it: `pollux ")?.1.split_once('`')?.0.to_owned())
    });
    refused(&a, &undo.replace("--keys '*' --keep-new", "--in-place"), &undo);
    let said = a.run_line(&undo.replace("'*'", "ke*,lat* --dry-run"));
    assert!(said.contains("2 keys would be added"), "{said}");
    a.run_line(&undo.replace('\'', ""));
    wait_reply(&b, "EXISTS key later restored newer", "4");
    assert_eq!(differing_keys(&a), 0);
}

/// The result of the first comparison that can judge every key. The verifier leaves a key out until its last write is settled.
fn differing_keys(site: &Site) -> u64 {
    eventually("a comparison of all keys", || {
        let output = attempt(site, "global verify default --json");
        let report = serde_json::from_slice::<Value>(&output.stdout);
        let report = report.unwrap_or_else(|_| panic!("{output:?}"));
        let sum = |field: &str| -> u64 {
            list(&report).iter().map(|region| region[field].as_u64().expect("a count")).sum()
        };
        (sum("unsettled_keys") == 0).then(|| sum("differing_keys"))
    })
}

fn pause(a: &Site, b: &Site) {
    a.run_line("global pause default");
    wait_status(b, "/channels/1/phase", &json!("paused"));
    // This returns when the channels of b have stopped.
    b.run_line("global pause default");
}

/// Waits until both regions have the writes so far, and have forgotten their stamps.
fn settle(a: &Site, b: &Site) {
    for (from, to) in [(a, b), (b, a)] {
        let (key, unique) = (format!("settled:{}", from.port()), base::clock::tick().0.to_string());
        assert_eq!(say(from, &format!("SET {key} {unique}")), "OK");
        wait_reply(to, &format!("GET {key}"), &unique);
    }
    wait_status(a, "/regions/0/metrics/stamped_keys", &json!(0));
    wait_status(b, "/regions/1/metrics/stamped_keys", &json!(0));
}

#[test]
fn random_writes_of_all_commands_converge() {
    let (a, b) = (region("a", &[]), region("b", SINGLE));
    link(&a, "", &b, "");
    let masters = || [&a, &b].map(|site| pid(master(&site.wait_ready())));
    let before = masters();
    let rounds = std::env::var("SEEDS").map_or(2, |text| text.parse().expect("a number"));
    for round in 0..rounds {
        let is_cut = round % 2 == 1;
        if is_cut {
            pause(&a, &b);
        }
        thread::scope(|scope| {
            for (seed, site) in (2 * round..).zip([&a, &b]) {
                scope.spawn(move || {
                    let written = Script::generate(seed, 3000).write_to(&mut site.client());
                    assert!(written.is_ok(), "seed {seed}: {}", site.everything_printed());
                    let mut client = site.client();
                    for words in Peer::Redis.newer_commands(seed, 300) {
                        client.call(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()).unwrap();
                    }
                });
            }
        });
        if is_cut {
            a.run_line("global resume default");
        }
        settle(&a, &b);
        assert_eq!(differing_keys(&a), 0, "{:?}", attempt(&a, "global verify default"));
    }
    assert_clean(&a);
    a.run_line("instance verify default");
    assert_eq!(masters(), before, "{}{}", a.everything_printed(), b.everything_printed());
    for printed in [&a, &b].map(Site::everything_printed) {
        assert!(
            !printed.contains("stays in this region") && !printed.contains("stamps of the"),
            "{printed}"
        );
    }
}

#[test]
fn conflicts_follow_their_rules_after_a_restart_from_a_checkpoint() {
    let (mut a, b) = (region("a", SINGLE), region("b", SINGLE));
    link(&a, "", &b, "");
    for command in ["SADD set m", "ZADD scores 1 m", "SET session 1 EX 1000"] {
        say(&a, command);
    }
    settle(&a, &b);
    pause(&a, &b);
    // More stamps than one part of a checkpoint takes.
    let many: Vec<String> = (0..3000).map(|number| format!("key:{number} a")).collect();
    say(&b, "SET key:2999 older");
    for command in ["SREM set m", "ZREM scores m", "XADD log 1-1 f b", "XADD log 3-1 f b"] {
        say(&b, command);
    }
    say(&a, "PEXPIRE session 1");
    wait_reply(&a, "GET session", "nil");
    assert_eq!([say(&a, "SADD set m"), say(&a, "ZADD scores 1 m")], ["0", "0"]);
    say(&a, "XADD log 2-1 f a");
    say(&a, &format!("MSET {}", many.join(" ")));
    assert_eq!(say(&a, "SAVE"), "OK");
    assert!(a.stop().success());
    say(&b, "PERSIST session");
    a.up(&[]);
    a.wait_ready();
    a.run_line("global resume default");
    settle(&a, &b);
    for site in [&a, &b] {
        let reads =
            ["SISMEMBER set m", "ZSCORE scores m", "GET session", "XLEN log", "GET key:2999"];
        assert_eq!(reads.map(|read| say(site, read)), ["1", "1", "1", "3", "a"]);
    }
    assert_eq!(say(&a, "XRANGE log - +"), say(&b, "XRANGE log - +"));
    assert!(!a.everything_printed().contains("joins again"));
}

#[test]
fn a_new_master_sends_from_the_archive_what_its_log_lacks() {
    let (a, b) = (region("a", &[]), region("b", SINGLE));
    link(&a, "", &b, "");
    // A new replica gets a checkpoint only if the log is long.
    let filler = format!("SET filler {}", "x".repeat(1 << 20));
    (0..40).for_each(|_| assert_eq!(say(&a, &filler), "OK"));
    settle(&a, &b);
    pause(&a, &b);
    assert_eq!([say(&a, "INCRBY late 7"), say(&a, "SAVE")], ["7", "OK"]);
    a.run_line("instance scale default --replicas 2");
    let scaled = base::clock::unix_ms().0;
    a.wait_instance("default", "the archive", |it| it["recovery"]["to_ms"].as_u64() > Some(scaled));
    let files = files_in(&a.data().join("nodes/node-3"));
    assert!(!files.is_empty());
    assert!(!files.iter().any(|file| file.ends_with("00000000000000000001.binlog")));

    let member =
        || eventually("a status", || a.get("/v1/global/default"))["regions"][0]["member"].clone();
    let before = member();
    a.run_line("instance failover default --target node-3");
    a.run_line("global resume default");
    wait_reply(&b, "GET late", "7");
    assert_eq!(member(), before, "there was no full exchange");
}

#[test]
fn a_region_is_removed_before_a_shard_has_heard_of_its_admission() {
    let (a, b) = (region("a", SINGLE), region("b", SINGLE));
    let made = told(&a, "global create default --instance default");
    let agent = a.pid_of("agent").expect("an agent");
    a.signal(agent, Signal::STOP);
    let token = made["token"].as_str().expect("a token");
    let mut join = b.begin(&["global", "join", token, "--instance", "default"]);
    wait_status(&a, "/regions/1/state", &json!("joining"));
    let mut removal = a.begin(&["global", "remove", "default", "b", "--yes"]);
    wait_status(&a, "/regions/1/state", &json!("leaving"));
    a.signal(agent, Signal::CONT);
    assert!(eventually("the removal", || removal.try_wait().expect("a child")).success());
    assert!(!eventually("the end of the join", || join.try_wait().expect("a child")).success());
}

#[test]
fn a_clock_that_jumps_ahead_holds_up_no_write() {
    let (a, b) = (region("a", &[SINGLE, DEBUGGING].concat()), region("b", SINGLE));
    link(&a, "", &b, "");
    assert_eq!(say(&a, "DEBUG POLLUX-CLOCK 86400000"), "OK");
    say(&a, "SET written 1 EX 100");
    wait_reply(&b, "GET written", "1");
    assert!(say(&b, "TTL written").parse::<u64>().is_ok_and(|left| left <= 100));
}
