//! Keys that go without being asked: expired ones and victims of `maxmemory`. The binary counts its allocations.

use std::time::{Duration, Instant};

use base::{Position, Slot, UnixMs};
use image::{Drain, Piece, Snapshot, SnapshotInfo};
use store::{DATABASES_DEFAULT, Graveyard, Rng, Store};
use testkit::client::Client;
use testkit::wait::until;
use wire::effect::{Effect, Expiry};

use crate::server::Server;

const OOM: &str = "OOM command not allowed when used memory > 'maxmemory'.";
/// Room for the test's own keys above what the process uses already.
const ROOM_BYTES: u64 = 4 << 20;

fn text(client: &mut Client, words: &[&str]) -> String {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    String::from_utf8_lossy(&client.call_raw(&words).unwrap().1).into_owned()
}

fn info(client: &mut Client, field: &str) -> u64 {
    client.info_field("default", field).unwrap()
}

/// Limits the memory to what is used now and [`ROOM_BYTES`].
fn limit(client: &mut Client, policy: &str) {
    let maxmemory = (info(client, "used_memory") + ROOM_BYTES).to_string();
    let set = ["CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", &maxmemory];
    assert_eq!(text(client, &set), "+OK\r\n");
}

/// Writes many keys of 4 KiB, each with the options; how many were stored.
fn fill(client: &mut Client, keys: usize, options: &[&str]) -> usize {
    let value = "v".repeat(4096);
    let set = |at: &usize| {
        let key = format!("key:{at}");
        let mut words = vec!["SET", &key, &value];
        words.extend(options);
        text(client, &words) == "+OK\r\n"
    };
    (0..keys).filter(set).count()
}

#[test]
fn due_keys_go_though_nobody_asks() {
    let server = Server::start();
    let mut client = server.connect();
    assert_eq!(fill(&mut client, 500, &["PX", "1"]), 500);
    text(&mut client, &["SELECT", "3"]);
    text(&mut client, &["SET", "other", "db", "PX", "1"]);
    text(&mut client, &["SET", "stays", "here", "EX", "1000"]);
    until("all due keys are removed", || info(&mut client, "expired_keys") == 501);
    assert_eq!(text(&mut client, &["DBSIZE"]), ":1\r\n");
}

#[test]
fn keys_that_live_long_do_not_delay_the_expiry_in_another_database() {
    let server = Server::start();
    let mut client = server.connect();
    // A search that walked these keys first would take two minutes.
    let sessions = "for n = 1, 80000 do redis.call('SET', n, 1, 'EX', 86400) end";
    text(&mut client, &["EVAL", sessions, "0"]);
    text(&mut client, &["SELECT", "1"]);
    text(&mut client, &["HSETEX", "hash", "PX", "1", "FIELDS", "1", "field", "value"]);
    assert_eq!(fill(&mut client, 500, &["PX", "1"]), 500);
    until("all due keys are removed", || text(&mut client, &["DBSIZE"]) == ":0\r\n");
}

#[test]
fn active_expiry_can_be_switched_off() {
    let server = Server::start_with(&[("enable-debug-command", "local"), ("hz", "500")]);
    let mut client = server.connect();
    assert_eq!(text(&mut client, &["DEBUG", "SET-ACTIVE-EXPIRE", "0"]), "+OK\r\n");
    text(&mut client, &["SET", "a", "1", "PX", "1"]);
    let began = Instant::now();
    until("a while passes", || began.elapsed() > Duration::from_millis(30));
    assert_eq!(text(&mut client, &["DBSIZE"]), ":1\r\n");
    assert_eq!(text(&mut client, &["GET", "a"]), "$-1\r\n");
    assert_eq!(text(&mut client, &["DBSIZE"]), ":0\r\n");
}

#[test]
fn without_eviction_growing_commands_are_refused() {
    let server = Server::start();
    let mut client = server.connect();
    text(&mut client, &["SET", "old", "1"]);
    limit(&mut client, "noeviction");
    assert!(fill(&mut client, 2000, &[]) < 2000);
    // What the log has written by now is free again, and may be just what was too much.
    text(&mut client, &["CONFIG", "SET", "maxmemory", "1"]);
    let oom = format!("-{OOM}\r\n");
    assert_eq!(text(&mut client, &["SET", "a", "b"]), oom);
    assert_eq!(text(&mut client, &["GET", "old"]), "$1\r\n1\r\n");
    assert_eq!(text(&mut client, &["DEL", "old"]), ":1\r\n");

    // A transaction may not even be queued, and EXEC is told so.
    assert_eq!(text(&mut client, &["MULTI"]), "+OK\r\n");
    assert_eq!(text(&mut client, &["GET", "a"]), oom);
    let aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    assert_eq!(text(&mut client, &["EXEC"]), aborted);

    // One that was queued before is refused for its growing commands only.
    text(&mut client, &["CONFIG", "SET", "maxmemory", "0"]);
    text(&mut client, &["MULTI"]);
    text(&mut client, &["SET", "a", "b"]);
    let mut other = server.connect();
    text(&mut other, &["CONFIG", "SET", "maxmemory", "1"]);
    let refused = format!("-EXECABORT Transaction discarded because of: {OOM}\r\n");
    assert_eq!(text(&mut client, &["EXEC"]), refused);

    text(&mut client, &["CONFIG", "SET", "maxmemory", "0"]);
    assert_eq!(text(&mut client, &["SET", "a", "b"]), "+OK\r\n");
    assert_eq!(info(&mut client, "evicted_keys"), 0);
}

#[test]
fn every_policy_that_may_evict_any_key_makes_room() {
    for policy in ["allkeys-lru", "allkeys-lfu", "allkeys-random"] {
        let server = Server::start();
        let mut client = server.connect();
        limit(&mut client, policy);
        assert_eq!(fill(&mut client, 2000, &[]), 2000, "{policy}");
        assert!(info(&mut client, "evicted_keys") > 500, "{policy}");
    }
}

#[test]
fn volatile_policies_evict_volatile_keys_only() {
    for policy in ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"] {
        let server = Server::start();
        let mut client = server.connect();
        text(&mut client, &["SET", "persistent", "1"]);
        limit(&mut client, policy);
        assert_eq!(fill(&mut client, 2000, &["EX", "1000"]), 2000, "{policy}");
        assert!(info(&mut client, "evicted_keys") > 500, "{policy}");
        assert_eq!(text(&mut client, &["EXISTS", "persistent"]), ":1\r\n", "{policy}");

        // When the last volatile key has gone, nothing is left that may go.
        assert!(fill(&mut client, 4000, &[]) < 4000, "{policy}");
        assert_eq!(text(&mut client, &["EXISTS", "persistent"]), ":1\r\n", "{policy}");
    }
}

/// A disk that takes nothing.
struct Stuck;

impl Drain for Stuck {
    fn offer(&self, piece: Piece) -> Result<(), Piece> {
        Err(piece)
    }

    fn finish(&self) -> bool {
        false
    }
}

/// A store with 2000 keys of 4 KiB, and a snapshot of it that has come to none of them.
fn store_in_a_snapshot(prefix: &str) -> (Store, Snapshot) {
    let mut store = Store::new(DATABASES_DEFAULT, Graveyard::immediate(), Rng::new(1));
    let value = [b'v'; 4096];
    for at in 0..2000 {
        let key = format!("{prefix}:{at}");
        let set = Effect::SetString { key: key.as_bytes(), value: &value, expiry: Expiry::Clear };
        store.apply(0, &set).unwrap();
    }
    let snapshot = begin_snapshot(&mut store);
    (store, snapshot)
}

/// A snapshot that never comes further than its beginning.
fn begin_snapshot(store: &mut Store) -> Snapshot {
    let info = SnapshotInfo {
        position: Position::default(),
        now: UnixMs(1),
        lead_ms: 0,
        memory_bytes: 0,
        stream_db: None,
        slots: None,
    };
    Snapshot::begin(store, &info, true, Box::new(Stuck)).unwrap()
}

/// Each key that goes before the snapshot has come to it leaves a copy, which is no reason to evict another one.
#[test]
fn a_snapshot_that_waits_for_the_disk_evicts_no_keys() {
    for policy in ["allkeys-lru", "allkeys-random"] {
        let (store, _snapshot) = store_in_a_snapshot("old");
        let server = Server::start_on(store, &[]);
        let mut client = server.connect();
        limit(&mut client, policy);
        assert_eq!(fill(&mut client, 4000, &[]), 4000, "{policy}");
        assert!(info(&mut client, "evicted_keys") > 500, "{policy}");
        let keys = text(&mut client, &["DBSIZE"]);
        let keys: u32 = keys.trim_start_matches(':').trim_end().parse().unwrap();
        assert!(
            keys > 2500,
            "{policy}: {keys} keys are left of 2000 and those that fit into the room"
        );
    }
}

#[test]
fn a_snapshot_that_waits_for_the_disk_refuses_no_writes() {
    let (store, _snapshot) = store_in_a_snapshot("key");
    let server = Server::start_on(store, &[]);
    let mut client = server.connect();
    limit(&mut client, "noeviction");
    assert_eq!(fill(&mut client, 2000, &[]), 2000, "all overwrite a key");
    assert!(info(&mut client, "mem_not_counted_for_evict") > 2000 * 4096);
    // A database that is flushed stays until the snapshot has come to it.
    assert_eq!(text(&mut client, &["FLUSHALL"]), "+OK\r\n");
    assert_eq!(fill(&mut client, 2000, &[]), 2000);
}

/// The estimate is made from some keys, and one of them takes more than all others.
#[test]
fn a_flushed_database_counts_as_no_more_than_there_is() {
    let mut store = Store::new(DATABASES_DEFAULT, Graveyard::immediate(), Rng::new(1));
    let is_first = |key: &String| Slot::of(key.as_bytes()).get() < 3;
    let large = (0..).map(|number: u32| format!("large:{number}")).find(is_first).unwrap();
    let small = (0..6_400).map(|number: u32| (format!("small:{number}"), 1));
    for (key, length) in small.chain([(large, 8 << 20)]) {
        let (key, value) = (key.as_bytes(), vec![b'v'; length]);
        let set = Effect::SetString { key, value: &value, expiry: Expiry::Clear };
        store.apply(0, &set).unwrap();
    }
    let _snapshot = begin_snapshot(&mut store);
    let server = Server::start_on(store, &[]);
    let mut client = server.connect();
    assert_eq!(text(&mut client, &["FLUSHALL"]), "+OK\r\n");
    let not_counted = info(&mut client, "mem_not_counted_for_evict");
    let used = info(&mut client, "used_memory");
    assert!((8 << 20..2 * used).contains(&not_counted), "{not_counted} of {used} bytes");
}

/// It may take seconds to free a value. Keys that are written meanwhile have its room, and no more.
#[test]
fn a_value_that_waits_to_be_freed_evicts_no_keys() {
    let (graveyard, garbage) = Graveyard::background();
    let server = Server::start_on(Store::new(DATABASES_DEFAULT, graveyard, Rng::new(1)), &[]);
    let mut client = server.connect();
    assert_eq!(text(&mut client, &["SETRANGE", "large", "8388607", "x"]), ":8388608\r\n");
    limit(&mut client, "allkeys-lru");
    assert_eq!(text(&mut client, &["DEL", "large"]), ":1\r\n");
    assert_eq!(fill(&mut client, 1500, &[]), 1500);
    assert_eq!(info(&mut client, "evicted_keys"), 0);
    garbage.try_iter().for_each(drop);
    assert_eq!(fill(&mut client, 4000, &[]), 4000);
    assert!(info(&mut client, "evicted_keys") > 500);
}

/// The allocator gives this request's buffer a quarter more than its capacity. That quarter is no data either.
#[test]
fn a_buffer_that_waits_to_be_freed_evicts_no_keys() {
    let (graveyard, garbage) = Graveyard::background();
    let server = Server::start_on(Store::new(DATABASES_DEFAULT, graveyard, Rng::new(1)), &[]);
    let mut client = server.connect();
    assert_eq!(fill(&mut client, 100, &[]), 100);
    let maxmemory = (info(&mut client, "used_memory") + (1 << 20)).to_string();
    assert_eq!(text(&mut client, &["EXISTS", &"k".repeat(16 << 20)]), ":0\r\n");
    let set = ["CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", &maxmemory];
    assert_eq!(text(&mut client, &set), "+OK\r\n");
    assert_eq!(text(&mut client, &["DBSIZE"]), ":100\r\n");
    assert!(!garbage.is_empty(), "the buffer waits");
}

#[test]
fn a_lower_maxmemory_acts_without_further_commands() {
    let server = Server::start();
    let mut client = server.connect();
    limit(&mut client, "allkeys-random");
    text(&mut client, &["CONFIG", "SET", "maxmemory", "0"]);
    let empty = info(&mut client, "used_memory");
    assert_eq!(fill(&mut client, 2000, &[]), 2000);
    let maxmemory = (empty + ROOM_BYTES).to_string();
    text(&mut client, &["CONFIG", "SET", "maxmemory", &maxmemory]);
    until("memory is below the new limit", || {
        info(&mut client, "used_memory") <= empty + ROOM_BYTES + (1 << 20)
    });
    assert!(info(&mut client, "evicted_keys") > 500);
}

/// What the log and the clients hear of a victim is as long as its key. If that took memory as data does, each victim would
/// make the next one necessary.
#[test]
fn victims_with_long_names_do_not_make_more_victims() {
    let server = Server::start();
    let mut client = server.connect();
    let mut trackers: Vec<Client> = (0..10).map(|_| server.connect()).collect();
    for tracker in &mut trackers {
        text(tracker, &["HELLO", "3"]);
        assert_eq!(text(tracker, &["CLIENT", "TRACKING", "ON"]), "+OK\r\n");
    }
    for at in 0..300 {
        let key = format!("{at:0>1000}");
        assert_eq!(text(&mut client, &["SET", &key, "x"]), "+OK\r\n");
        for tracker in &mut trackers {
            assert_eq!(text(tracker, &["GET", &key]), "$1\r\nx\r\n");
        }
    }
    text(&mut client, &["CONFIG", "SET", "maxmemory-eviction-tenacity", "100"]);
    let maxmemory = (info(&mut client, "used_memory") - 40_000).to_string();
    let set = ["CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", &maxmemory];
    assert_eq!(text(&mut client, &set), "+OK\r\n");
    // What the trackers are told of the victims makes no more of them, now or later.
    for _ in 0..200 {
        assert_eq!(text(&mut client, &["PING"]), "+PONG\r\n");
    }
    let evicted = info(&mut client, "evicted_keys");
    assert!((20..=100).contains(&evicted), "{evicted} keys of about 1 kB for 40 kB");
}

#[test]
fn the_automatic_bound_spares_a_large_value_and_closes_clients_that_do_not_read() {
    let server = Server::start();
    let (mut client, mut first, mut second) =
        (server.connect(), server.connect(), server.connect());
    let maxmemory = (info(&mut client, "used_memory") + (100 << 20)).to_string();
    let set = ["CONFIG", "SET", "maxmemory-clients", "auto", "maxmemory", &maxmemory];
    assert_eq!(text(&mut client, &set), "+OK\r\n");
    let value = "x".repeat(40 << 20);
    assert_eq!(text(&mut first, &["SET", "large", &value]), "+OK\r\n");
    assert!(text(&mut first, &["GET", "large"]).len() > value.len());
    assert_eq!(info(&mut client, "evicted_clients"), 0);
    for _ in 0..3 {
        first.send(b"GETRANGE large 1 -1\r\n").unwrap();
        second.send(b"GETRANGE large 1 -1\r\n").unwrap();
    }
    testkit::wait::until("a client is closed", || info(&mut client, "evicted_clients") > 0);
}

#[test]
fn keys_go_for_clients_that_may_not_be_closed() {
    let server = Server::start();
    let (mut client, mut kept) = (server.connect(), server.connect());
    for at in 0..100 {
        text(&mut client, &["SETRANGE", &at.to_string(), "100000", "x"]);
    }
    assert_eq!(text(&mut kept, &["CLIENT", "NO-EVICT", "ON"]), "+OK\r\n");
    text(&mut kept, &["MULTI"]);
    assert_eq!(text(&mut kept, &["SET", "queued", &"x".repeat(20 << 20)]), "+QUEUED\r\n");
    // The asker may not go either: there is nobody who could be closed for it.
    text(&mut client, &["CLIENT", "NO-EVICT", "ON"]);
    text(&mut client, &["CONFIG", "SET", "maxmemory-clients", "1mb"]);
    let maxmemory = (info(&mut client, "used_memory") - (1 << 20)).to_string();
    let set = ["CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", &maxmemory];
    assert_eq!(text(&mut client, &set), "+OK\r\n");
    assert_eq!(text(&mut client, &["PING"]), "+PONG\r\n");
    assert!(info(&mut client, "evicted_keys") >= 5);
    assert_eq!(text(&mut kept, &["DISCARD"]), "+OK\r\n");
}
