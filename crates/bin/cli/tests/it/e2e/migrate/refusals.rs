//! A migration says "equal" and "cut over" only when that is true, and destroys no key that it was not given.

use rustix::process::Signal;
use testkit::client::Client;
use testkit::cluster::list;
use testkit::differential::{Peer, RedisServer};
use testkit::site::{Site, kill, signal};
use testkit::wait::eventually;

use super::load::Load;
use super::{POLLUX, json, redis, refused, send, text, wait_for};

fn start(site: &Site, old: &str, options: &str) {
    site.run_line(format!("migrate start default --from redis://{old} {options}").trim());
}

#[test]
fn the_verifier_finds_each_planted_difference() {
    const FILL: &str = "EVAL for\ti=1,30000\tdo\tredis.call('ZADD',KEYS[1],i,i)end 1 large";
    const GROUP: &str =
        "XADD owner 1-1 f v; XGROUP CREATE owner g 0; XREADGROUP GROUP g a STREAMS owner >";
    let plants = [
        ("missing", "SET missing 1", "DEL missing"),
        ("extra", "PING", "SELECT 5; SET extra 1"),
        ("type", "RPUSH type a", "DEL type; SADD type a"),
        ("field", "HSET field a 1 b 2", "HSET field a 2 b 1"),
        ("order", "RPUSH order a b", "RPOPLPUSH order order"),
        ("score", "ZADD score 1 a", "ZADD score 1.0000000000000002 a"),
        ("later", "SET later 1 EXAT 4000000000", "EXPIREAT later 4000000001"),
        ("lasting", "SET lasting 1 EXAT 4000000000", "PERSIST lasting"),
        ("owner", GROUP, "XCLAIM owner g b 0 1-1"),
        ("large", FILL, "ZREM large 17000"),
        (r#"\'\"\x00\n."#, "SET '\"\0\n. 1", "SET '\"\0\n. 2"),
    ];
    let Some(server) = redis("") else { return };
    let (site, old) = (Site::running(POLLUX, &[]), server.address());
    plants.iter().for_each(|(_, first, _)| _ = send(&old, &format!("{first}; PING")));
    start(&site, &old, "");
    // Only a side that follows can be changed without the knowledge of the migration.
    site.run_line("migrate cutover default --writers-stopped");
    assert_eq!(json(&site, "migrate verify default")["equal"], plants.len() - 1);
    plants.iter().for_each(|(.., change)| _ = send(&old, &format!("{change}; PING")));

    let found: serde_json::Value = Load::new(redis("").unwrap()).during(&site.endpoint(), || {
        serde_json::from_str(&refused(&site, "migrate verify default --json", "differ")).unwrap()
    });
    let mut found = Vec::from_iter(
        list(&found["differing"]["examples"]).iter().map(|it| it["key"].as_str().unwrap()),
    );
    let mut planted = plants.map(|(key, ..)| key);
    found.sort_unstable();
    planted.sort_unstable();
    assert_eq!(found, planted);
    site.run_line("migrate verify default --repair");
    site.run_line("migrate verify default");
    assert_eq!(text(&old, "ZCARD large"), "30000");
}

#[test]
fn keys_that_were_copied_under_a_wrong_clock_get_their_deadlines_back() {
    let Some(server) = redis("") else { return };
    let (site, old) =
        (Site::running(POLLUX, &["--set", "enable-debug-command=yes"]), server.address());
    let new = site.endpoint();
    start(&site, &old, "");
    // Two hours ahead, so the copy of `short` expires at once.
    assert_eq!(text(&new, "DEBUG POLLUX-CLOCK 7200000"), "OK");
    send(&old, "SET short 1 EX 3600; SET long 1 EXAT 4000000000");
    refused(&site, "migrate verify default", "differ");
    send(&new, "DEBUG POLLUX-CLOCK 0");
    assert_eq!(json(&site, "migrate verify default")["equal"], 2);

    site.run_line("migrate cutover default");
    send(&new, "DEBUG POLLUX-CLOCK 7200000");
    wait_for(&old, "EXPIRETIME long", "4000007200");
    send(&new, "DEBUG POLLUX-CLOCK 0");
    wait_for(&old, "EXPIRETIME long", "4000000000");
}

#[test]
fn keys_outside_of_the_filter_are_left_alone_on_both_sides() {
    let Some(server) = redis("") else { return };
    let (site, old) = (Site::running(POLLUX, &[]), server.address());
    let new = site.endpoint();
    send(&old, "MSET cart:1 a cart:tmp b other c; SELECT 1; SET cart:2 d");
    send(&new, "MSET own 1 cart:stale 1");
    let filter = "--db 0 --keys cart:* --exclude *:tmp";
    refused(&site, &format!("migrate start default --from redis://{old} {filter}"), "--replace");
    refused(
        &site,
        &format!("migrate start default --from redis://{new} --replace"),
        "the instance itself",
    );
    start(&site, &old, &format!("{filter} --replace"));
    assert_eq!(text(&new, "MGET cart:1 cart:tmp other cart:stale own"), "a 1");
    for (write, expect) in [
        ("INCR own", "2"),
        ("SELECT 1; SETNX cart:2 mine", "1"),
        ("RENAME own cart:9", "READONLY"),
        ("SELECT 1; MOVE cart:2 0", "READONLY"),
        ("EVAL redis.call('DEL','cart:1') 0", "READONLY"),
        ("SELECT 1; MULTI; SELECT 0; DEL cart:1; EXEC", "EXECABORT"),
        ("FLUSHALL", "READONLY"),
    ] {
        assert_eq!(text(&new, write), expect, "{write}");
    }
    send(&old, "FLUSHDB; MSET other e draft f; RENAME draft cart:3");
    refused(&site, "instance delete default --yes", "migrate finish");
    refused(&site, "migrate finish default", "--without-cutover");
    refused(&site, "migrate back default", "takes the writes already");
    refused(&site, "migrate cutover default", "--stop-all-writers");

    let mut worker = Client::connect(&old).unwrap();
    worker.ask("BLPOP cart:jobs 0");
    wait_for(&old, "INFO clients", "blocked_clients:1");
    site.run_line("migrate cutover default --stop-all-writers");
    assert_eq!(text(&new, "RPUSH cart:jobs job; MGET cart:1 cart:3 own"), "f 2");
    assert!(worker.receive().is_err(), "a worker of the source must not get the job");
    site.run_line("migrate back default");
    assert_eq!(text(&old, "LPOP cart:jobs"), "job");
    assert_eq!(text(&old, "MGET other own"), "e");
    assert_eq!(text(&old, "SELECT 1; GET cart:2"), "d");
}

#[test]
fn a_switch_that_would_lose_writes_fails_and_the_same_side_goes_on() {
    let Some(server) = redis("") else { return };
    let (site, old) = (Site::running(POLLUX, &[]), server.address());
    start(&site, &old, "");
    refused(&site, "migrate cutover nothing", "no instance nothing");
    send(&old, "ACL SETUSER default -config");
    refused(&site, "migrate cutover default", "--writers-stopped");
    send(&old, "ACL SETUSER default +config");

    send(&old, "SET k v");
    let timeout = serde_json::json!({"timeout_ms": 0});
    let job = site.rest().post("/v1/instances/default/migration/cutover", &timeout).good();
    refused(&site, &format!("operation wait {}", job["id"]), "within --timeout");
    assert_eq!([text(&old, "SET k w"), text(&site.endpoint(), "SET k x")], ["OK", "READONLY"]);

    site.run_line("migrate cutover default");
    send(&old, "ACL SETUSER default -hset");
    send(&site.endpoint(), "HSET h f 1");
    refused(&site, "migrate back default", "\"h\" in database 0: cannot be written");
    assert!(
        !json(&site, "status").to_string().contains("cannot be written"),
        "viewers see no keys"
    );
    assert_eq!([text(&old, "SET k y"), text(&site.endpoint(), "GETSET k z")], ["NOREPLICAS", "w"]);
    send(&old, "ACL SETUSER default +hset");
    site.run_line("migrate back default");
    assert_eq!([text(&old, "HINCRBY h f 1"), text(&old, "GET k")], ["2", "z"]);

    // After a forced switch, the instance has the only copy of the key.
    site.run_line("migrate cutover default");
    send(&old, "ACL SETUSER default -hset");
    send(&site.endpoint(), "HSET h f 7");
    site.run_line("migrate back default --force");
    refused(&site, "migrate verify default", "has left keys behind");
    assert_eq!([text(&old, "SET k v"), text(&site.endpoint(), "HGET h f")], ["OK", "7"]);
}

#[test]
fn a_cutover_notices_a_writer_that_no_feed_shows() {
    let Some(server) = redis("--rename-command PSYNC a --rename-command CONFIG b") else { return };
    let (site, old) = (Site::running(POLLUX, &["--edition", "single"]), server.address());
    start(&site, &old, "");
    let cutover = "migrate cutover default --writers-stopped";
    let during = |command: &str, line: &str| {
        let (mut client, mut cutover) =
            (Client::connect(&old).unwrap(), site.begin(&Vec::from_iter(line.split(' '))));
        while cutover.try_wait().unwrap().is_none() {
            client.say(command);
        }
        cutover.wait_with_output().unwrap()
    };
    let output = during("INCR orders", &format!("{cutover} --timeout 3"));
    assert!(String::from_utf8_lossy(&output.stderr).contains("within --timeout"), "{output:?}");
    let output = during("LPOP empty", cutover);
    assert!(output.status.success(), "a worker without jobs writes nothing: {output:?}");
    assert_eq!(text(&site.endpoint(), "GET orders"), text(&old, "GET orders"));
}

#[test]
fn a_document_that_the_instance_does_not_take_is_named_and_stays_on_the_old_server() {
    let dir = tempfile::tempdir().unwrap();
    let server = crate::server::Server::start(dir.path(), &["--repl-diskless-sync-delay", "0"]);
    let (site, old) = (
        Site::running(POLLUX, &["--edition", "single", "--set", "enable-json=no"]),
        server.address(),
    );
    send(old, "JSON.SET doc $ 1; SET k v");
    let why = "\"doc\" in database 0: cannot be loaded: it is a JSON document";
    let plan = refused(&site, &format!("migrate start default --from redis://{old}"), why);
    assert!(plan.contains("1 keys block the cutover") && plan.contains("enable-json"), "{plan}");
    site.run_line("migrate set default --skip-unknown-types");
    assert!(site.run_line("migrate cutover default").contains("1 keys of unknown types stay"));
    site.run_line("instance set default enable-json=yes");
    // As on another host, the next process has no backlog.
    let process = eventually("the process", || super::sources::copier(&site));
    signal(process, Signal::STOP);
    let files = std::fs::read_dir(site.data().join("agent")).unwrap().flatten();
    let backlogs = files.filter(|it| it.file_name().to_string_lossy().starts_with("migration-"));
    assert_ne!(backlogs.map(|it| std::fs::remove_file(it.path()).unwrap()).count(), 0);
    kill(process);
    site.run_line("migrate back default");
    assert_eq!(text(old, "JSON.GET doc"), "1");
    wait_for(&site.endpoint(), "JSON.GET doc", "1");
}

#[test]
fn a_server_that_restarts_empty_does_not_empty_the_instance() {
    let Some(server) = redis("") else { return };
    let (site, old) = (Site::running(POLLUX, &[]), server.address());
    send(&old, "MSET a 1 b 2 c 3");
    start(&site, &old, "");
    // The guard begins with the first order after the copy is complete.
    site.run_line("migrate verify default");
    let _server: RedisServer = server.restart_empty().unwrap();
    refused(&site, "migrate cutover default", "seems to have lost its data");
    send(&old, "MSET d 4 e 5 f 6");
    refused(&site, "migrate verify default", "seems to have lost its data");
    eventually("the alarm", || {
        site.run_line("alarm list").contains("migration-stalled").then_some(())
    });
    assert_eq!(text(&site.endpoint(), "MGET a b c d"), "1 2 3");
    site.run_line("migrate verify default --repair");
    site.run_line("migrate finish default --without-cutover");
    assert_eq!(text(&site.endpoint(), "INCR d; MGET a b c d"), "5");
}

#[test]
fn peers_a_key_of_an_unknown_type_is_named_and_stays_on_the_old_server() {
    let (site, server) = (Site::running(POLLUX, &[]), Peer::Redis.start().unwrap());
    let old = server.address();
    assert_eq!(text(&old, "ARSET numbers 0 a; SET k v"), "OK");
    let why = "\"numbers\" in database 0: Pollux lacks the type array";
    refused(&site, &format!("migrate start default --from redis://{old}"), why);
    refused(&site, "migrate cutover default", why);
    site.run_line("migrate set default --skip-unknown-types");
    site.run_line("migrate verify default");
    assert!(site.run_line("migrate status default").contains("\"numbers\" in database 0: array"));
    site.run_line("migrate cutover default");
    site.run_line("migrate back default");
    assert_eq!(text(&old, "ARGET numbers 0"), "a");
}
