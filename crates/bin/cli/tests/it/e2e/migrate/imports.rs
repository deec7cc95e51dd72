//! `pollux instance create --from redis://...` and `pollux instance cutover`. The checks of a test share one cluster.

use std::thread;

use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::differential::{Duel, RedisServer, Script};
use testkit::ports::free_address;
use testkit::site::{Site, is_in_sync, kill, master, pid};
use testkit::wait::eventually;

use super::sources::copier;
use super::{POLLUX, json, redis, refused, send, text, wait_for};

const SINGLE: &str = "--edition single";

/// A server with two keys, and an instance that is to import them.
struct Import<'s> {
    site: &'s Site,
    name: String,
    _server: RedisServer,
    old: String,
    new: String,
}

impl<'s> Import<'s> {
    fn prepare(site: &'s Site) -> Option<Import<'s>> {
        let (server, new) = (redis("--repl-diskless-sync-delay 0")?, free_address());
        let (name, old) = (format!("at-{}", new.port()), server.address());
        send(&old, "MSET a 1 b 2");
        Some(Import { site, name, _server: server, old, new: new.to_string() })
    }

    fn begin(site: &'s Site) -> Option<Import<'s>> {
        Import::prepare(site).inspect(|it| _ = site.run_line(&it.create("", SINGLE)))
    }

    fn create(&self, login: &str, options: &str) -> String {
        let (Import { name, old, .. }, port) = (self, &self.name["at-".len()..]);
        format!("instance create {name} --port {port} {options} --from redis://{login}{old}")
    }

    fn cutover(&self, options: &str) -> String {
        format!("instance cutover {}{options}", self.name)
    }

    fn until_stopped(&self, reason: &str) -> Value {
        let stopped = |it: &Value| it["source"]["stopped"] == reason;
        eventually(reason, || self.site.instance(&self.name).filter(stopped))["source"].take()
    }

    fn snapshots(&self) -> u64 {
        Client::connect(&self.old).unwrap().info_field("stats", "sync_full").unwrap()
    }

    /// Writes all kinds of values. Then removes the deadlines, so that time changes nothing.
    fn write(&self, seed: u64) {
        Script::generate(seed, 1500).write_to(&mut Client::connect(&self.old).unwrap()).unwrap();
        let script = "for db = 0, 2 do redis.call('SELECT', db) \
            for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('PERSIST', key) end end";
        Client::connect(&self.old).unwrap().call(&[b"EVAL", script.as_bytes(), b"0"]).unwrap();
    }
}

/// A check returns `None` if redis-server is missing.
fn run(checks: &[fn(&Site) -> Option<()>]) {
    let site = Site::running(POLLUX, &["--edition", "single"]);
    _ = checks.iter().try_for_each(|check| check(&site));
}

#[test]
fn an_instance_takes_over_the_data_and_the_place_of_a_server() {
    run(&[all_values_arrive, few_rights_suffice, the_source_becomes_a_replica, indexes_arrive]);
}

#[test]
fn an_import_never_hides_a_loss() {
    run(&[a_write_fails, a_value_differs, the_source_is_emptied, the_source_cannot_be_followed]);
}

#[test]
fn an_import_outlives_its_process_and_its_master() {
    run(&[processes_die]);
}

fn all_values_arrive(site: &Site) -> Option<()> {
    let it = Import::prepare(site)?;
    it.write(1);
    site.run_line(&it.create("", "--durability sync"));
    assert_eq!(text(&it.new, "SET k v"), "READONLY");
    assert!(text(&it.old, "INFO replication").contains(",port=0,"), "Sentinel ignores port 0");
    it.write(2);
    let mut acknowledged = 0;
    let source = thread::scope(|scope| {
        let cutover = scope.spawn(|| json(site, &it.cutover(""))["source"].take());
        let mut writer = Client::connect(&it.old).unwrap();
        while !cutover.is_finished() && matches!(writer.say("INCR count"), Response::Integer(_)) {
            acknowledged += 1;
        }
        cutover.join().unwrap()
    });
    assert_eq!(text(&it.new, "INCRBY count 0"), acknowledged.to_string());
    assert!(source["values"]["compared"].as_u64() >= source["keys"].as_u64(), "{source}");
    assert_eq!(source["values"]["incomplete"], Value::Null, "{source}");
    assert_eq!(text(&it.old, "SET k v"), "NOREPLICAS");
    let found = Duel { redis: it.old, pollux: it.new }.compare_keyspace().unwrap();
    assert!(found.is_none(), "{}", found.unwrap());
    Some(())
}

fn few_rights_suffice(site: &Site) -> Option<()> {
    for (reads, compared) in [("", 0), (" +select +scan +dump +pttl %R~*", 4)] {
        let it = Import::prepare(site)?;
        send(&it.old, &format!("ACL SETUSER me on >word +psync +replconf +ping +info{reads}"));
        site.run_line(&it.create("me:word@", SINGLE));
        send(&it.old, "SELECT 1; SADD s m; EXPIRE s 9999; SUNIONSTORE t s");
        let source = json(site, &it.cutover(" --writers-stopped"))["source"].take();
        assert_eq!(source["values"]["compared"], compared, "{source}");
        assert_eq!(source["values"]["incomplete"].is_null(), compared > 0, "{source}");
        assert_eq!(text(&it.new, "SELECT 1; SPOP t"), "m");
    }
    Some(())
}

/// No free server has the modules of Redis, so `pollux server` is the source.
fn indexes_arrive(site: &Site) -> Option<()> {
    let dir = tempfile::tempdir().unwrap();
    let server = crate::server::Server::start(dir.path(), &["--repl-diskless-sync-delay", "0"]);
    let it = Import { old: server.address().to_owned(), ..Import::prepare(site)? };
    send(
        &it.old,
        "FT.CREATE i SCHEMA t TAG; FT.ALIASADD name i; SELECT 1; FT.CREATE j SCHEMA t TAG",
    );
    site.run_line(&it.create("", SINGLE));
    send(&it.old, "FT.ALTER i SCHEMA ADD u TAG; HSET h u x");
    assert!(!site.run_line(&it.cutover("")).contains("warning"));
    assert_eq!(text(&it.new, "FT.SEARCH name @u:{x} NOCONTENT"), "1 h");
    assert_eq!(text(&it.new, "SELECT 1; FT._LIST"), "j");
    Some(())
}

/// As in a failover by Sentinel.
fn the_source_becomes_a_replica(site: &Site) -> Option<()> {
    let (it, server) = (Import::begin(site)?, redis("--repl-diskless-sync-delay 0")?);
    let promoted = server.address();
    send(&promoted, &format!("REPLICAOF {}", it.old.replace(':', " ")));
    wait_for(&promoted, "GET b", "2");
    send(&promoted, "REPLICAOF NO ONE");
    send(&it.old, &format!("REPLICAOF {}", promoted.replace(':', " ")));
    send(&promoted, "SET late 1");
    wait_for(&it.new, "GET late", "1");
    eventually("the link", || {
        (site.instance(&it.name)?["source"]["source_keys"] == 3).then_some(())?;
        (site.instance(&it.name)?["source"]["link"] == "connected").then_some(())
    });
    assert_eq!(json(site, &it.cutover(""))["source"]["master"], promoted);
    assert_eq!(text(&promoted, "SET lost 1"), "NOREPLICAS");
    Some(())
}

fn a_write_fails(site: &Site) -> Option<()> {
    for (writes, named) in [
        (&["NOSUCHSET a 5"][..], "NOSUCHSET a"),
        (&["LPUSH a 5"], "LPUSH a"),
        (&["MULTI", "LPUSH b 5", "EXEC"], "LPUSH b"),
    ] {
        let it = Import::begin(site)?;
        send(
            &it.old,
            &format!("DEBUG REPLICATE {}; SET later 1", writes.join("; DEBUG REPLICATE ")),
        );
        assert!(it.until_stopped("write-failed")["problem"].to_string().contains(named), "{named}");
        assert_eq!(text(&it.new, "EXISTS later"), "0");
        wait_for(&it.old, "INFO replication", "connected_slaves:0");
        refused(site, &it.cutover(""), named);
    }
    Some(())
}

fn a_value_differs(site: &Site) -> Option<()> {
    let it = Import::begin(site)?;
    send(&it.old, "DEBUG REPLICATE SET b other; CONFIG SET min-replicas-to-write 1");
    let why = "1 of 2 compared values differ from those of the source, first \"b\" in database 0";
    refused(site, &it.cutover(""), why);
    eventually("the former setting", || {
        text(&it.old, "CONFIG GET min-replicas-to-write").ends_with(" 1").then_some(())
    });
    Some(())
}

fn the_source_is_emptied(site: &Site) -> Option<()> {
    let it = Import::begin(site)?;
    // As after a restart: no keys, and another history.
    send(&it.old, "MULTI; CLIENT KILL TYPE replica; FLUSHALL; DEBUG CHANGE-REPL-ID; EXEC");
    it.until_stopped("source-emptied");
    site.run_line(&it.cutover(" --source-lost"));
    assert_eq!(text(&it.new, "INCR b"), "3");
    Some(())
}

fn the_source_cannot_be_followed(site: &Site) -> Option<()> {
    let it = Import::prepare(site)?;
    send(&it.old, "CONFIG SET requirepass secret");
    refused(site, &it.create("", SINGLE), "NOAUTH");

    let (bus, file) = (free_address().port(), site.data().join("nodes.conf"));
    let options = format!("--cluster-port {bus} --cluster-config-file {}", file.display());
    let node = redis(&format!("--cluster-enabled yes {options}"))?;
    let it = Import { old: node.address(), ..Import::prepare(site)? };
    refused(site, &it.create("", SINGLE), "Redis Cluster");
    Some(())
}

fn processes_die(site: &Site) -> Option<()> {
    let it = Import::prepare(site)?;
    send(&it.old, "CONFIG SET repl-ping-replica-period 3600");
    site.run_line(&it.create("", "--durability sync"));
    assert_eq!(text(&it.old, "SELECT 2; INCR count; WAIT 1 0"), "1");
    kill(copier(site).unwrap());
    send(&it.old, "SELECT 2; INCR count");
    wait_for(&it.new, "SELECT 2; GET count", "2");
    assert_eq!(it.snapshots(), 1, "the next process continues");

    let shard = eventually("a replica in sync", || {
        Some(site.instance(&it.name)?["shards"][0].take()).filter(is_in_sync)
    });
    // The fence of a cutover, on a server that had no largest lag.
    send(&it.old, "CONFIG SET min-replicas-to-write 2000000");
    kill(pid(master(&shard)));
    wait_for(&it.old, "DEL a", "1");
    assert!(text(&it.old, "CONFIG GET min-replicas-max-lag").ends_with(" 0"));
    eventually("the copy of the next master", || {
        let keys = Client::connect(&it.new).ok()?.call(&[b"EXISTS", b"a", b"b"]).ok()?;
        (keys == Response::Integer(1)).then_some(())
    });
    assert_eq!(text(&it.new, "SELECT 2; GET count"), "2");
    Some(())
}
