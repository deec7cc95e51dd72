//! Long commands of search beside other clients, and documents and filters at a replica that speaks the protocol of Redis.

use testkit::client::Client;
use testkit::client::Response::{Array, Integer};

use crate::interop::{ask, come_to_rest, connect, field, replicaof};
use crate::save::with_node;

const DOCUMENTS: usize = 20_000;

fn fill(client: &mut Client) {
    let script = format!("for\ti=1,{DOCUMENTS}\tdo\tredis.call('HSET','doc:'..i,'n',1,'t',i)end");
    assert_eq!(ask(client, "FT.CREATE i PREFIX 1 doc: SCHEMA n NUMERIC t TAG"), "+OK\r\n");
    assert_eq!(ask(client, &format!("EVAL {script} 0")), "$-1\r\n");
    let count = client.say("FT.SEARCH i * LIMIT 0 0 TIMEOUT 0");
    assert_eq!(count, Array(vec![Integer(DOCUMENTS as i64)]));
}

/// Runs `command`, and `meanwhile` again and again until the reply has come.
fn beside(client: &mut Client, command: &str, mut meanwhile: impl FnMut()) -> String {
    std::thread::scope(|scope| {
        let reply = scope.spawn(|| ask(client, command));
        while !reply.is_finished() {
            meanwhile();
        }
        reply.join().unwrap()
    })
}

#[test]
fn others_write_during_a_long_query_that_sees_one_moment() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |address, client| {
        fill(client);
        let (mut other, mut writes, mut during) = (connect(address), 0, 0);
        let Integer(id) = client.say("CLIENT ID") else { panic!("an id is a number") };
        while during < 20 {
            let sum = "FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 @n AS sum TIMEOUT 0";
            let reply = beside(client, sum, || {
                writes += 1;
                let script =
                    "redis.call('HINCRBY',KEYS[1],'n',1)redis.call('HINCRBY',KEYS[2],'n',-1)";
                let (first, last) = (1 + writes % 100, DOCUMENTS - writes % 100);
                ask(&mut other, &format!("EVAL {script} 2 doc:{first} doc:{last}"));
                assert_eq!(ask(&mut other, &format!("CLIENT UNBLOCK {id}")), ":0\r\n");
                during += usize::from(field(&mut other, "clients", "blocked_clients") == "1");
            });
            assert!(reply.ends_with(&format!("\n{DOCUMENTS}\r\n")), "{reply}");
        }
        assert!(ask(client, "FT.TAGVALS i t").starts_with(&format!("*{DOCUMENTS}\r\n")));
    });
}

#[test]
fn documents_are_deleted_in_slices_that_reach_a_replica() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    with_node(dirs[0].path(), |address, master| {
        with_node(dirs[1].path(), |_, replica| {
            replicaof(replica, address);
            let (mut other, mut has_seen_part) = (connect(address), false);
            while !has_seen_part {
                fill(master);
                let reply = beside(master, "FT.DROPINDEX i DD", || {
                    has_seen_part |= matches!(other.say("DBSIZE"), Integer(1..20_000));
                });
                assert_eq!(reply, "+OK\r\n");
            }
            come_to_rest(master, replica);
            for client in [master, replica] {
                assert_eq!([ask(client, "DBSIZE"), ask(client, "FT._LIST")], [":1\r\n", "*0\r\n"]);
            }
        });
    });
}

#[test]
fn a_deletion_of_documents_rests_while_writes_are_held() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |address, client| {
        let (mut other, mut has_met_hold) = (connect(address), false);
        let turns = |other: &mut Client| field(other, "stats", "eventloop_cycles").parse::<u64>();
        while !has_met_hold {
            fill(client);
            let reply = beside(client, "FT.DROPINDEX i DD", || {
                if has_met_hold {
                    return;
                }
                ask(&mut other, "CLIENT PAUSE 60000 WRITE");
                if let Integer(left @ 1..20_000) = other.say("DBSIZE") {
                    // The index takes turns until it has caught up with the deletions. A query waits for the index.
                    let count = other.say("FT.SEARCH i * LIMIT 0 0 TIMEOUT 0");
                    assert_eq!(count, Array(vec![Integer(left)]));
                    let before = turns(&mut other).unwrap();
                    assert_eq!(ask(&mut other, "XREAD BLOCK 100 STREAMS none $"), "*-1\r\n");
                    assert!(turns(&mut other).unwrap() - before < 200, "the executor spins");
                    assert_eq!(other.say("DBSIZE"), Integer(left));
                    has_met_hold = true;
                }
                ask(&mut other, "CLIENT UNPAUSE");
            });
            assert_eq!(reply, "+OK\r\n");
        }
    });
}

#[test]
fn the_rows_of_a_running_query_evict_no_keys() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |address, client| {
        fill(client);
        // The rows take several times the room that is left.
        let limit = field(client, "memory", "used_memory").parse::<u64>().unwrap() + (2 << 20);
        let settings = format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {limit}");
        assert_eq!(ask(client, &settings), "+OK\r\n");
        let (mut other, mut has_passed_limit) = (connect(address), false);
        while !has_passed_limit {
            let query = "FT.AGGREGATE i * LOAD * FILTER 1 SORTBY 1 @t MAX 1 TIMEOUT 0";
            let reply = beside(client, query, || {
                assert_eq!(ask(&mut other, "SET other 1"), "+OK\r\n");
                let used = field(&mut other, "memory", "used_memory");
                has_passed_limit |= used.parse::<u64>().unwrap() > limit;
            });
            assert!(reply.starts_with('*'), "{reply}");
            assert_eq!(field(client, "stats", "evicted_keys"), "0");
        }
    });
}

#[test]
fn an_index_that_a_query_builds_counts_for_eviction() {
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |address, client| {
        fill(client);
        let mut other = connect(address);
        let mut bytes = |name: &str| field(&mut other, "memory", name).parse::<u64>().unwrap();
        let (used, exempt) = (bytes("used_memory"), bytes("mem_not_counted_for_evict"));
        assert_eq!(ask(client, "FT.CREATE new SCHEMA t TEXT t AS tag TAG"), "+OK\r\n");
        let mut most = exempt;
        let reply = beside(client, "FT.SEARCH new @tag:{7} NOCONTENT TIMEOUT 0", || {
            most = most.max(bytes("mem_not_counted_for_evict"));
        });
        assert!(reply.contains("doc:7"), "{reply}");
        let index = bytes("used_memory") - used;
        assert!(most - exempt < index / 8, "{} of {index} bytes", most - exempt);
    });
}

#[test]
fn long_queries_share_one_budget_of_memory() {
    const CLIENTS: usize = 12;
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |address, client| {
        fill(client);
        let bytes =
            |client: &mut Client, name| field(client, "memory", name).parse::<u64>().unwrap();
        let limit = bytes(client, "used_memory") + (2 << 20);
        assert_eq!(ask(client, &format!("CONFIG SET maxmemory {limit}")), "+OK\r\n");
        // Each query holds all rows: about 6 MB. The budget is 8 MiB.
        let query = "FT.AGGREGATE i * LOAD * FILTER 1 SORTBY 1 @t MAX 1 TIMEOUT 0";
        let (expect, before, mut most) = (ask(client, query), bytes(client, "used_memory"), 0);
        std::thread::scope(|scope| {
            let replies = [(); CLIENTS].map(|()| scope.spawn(|| ask(&mut connect(address), query)));
            while replies.iter().any(|reply| !reply.is_finished()) {
                most = most.max(bytes(client, "used_memory").saturating_sub(before));
            }
            replies.into_iter().for_each(|reply| assert_eq!(reply.join().unwrap(), expect));
        });
        assert!(most < 40 << 20, "{most}");
    });
}

#[test]
fn indexed_writes_and_new_indexes_stay_within_maxmemory() {
    const LIMIT: u64 = 24 << 20;
    // Each byte of a document takes four bytes in the index.
    const FIELD: &str = "VECTOR FLAT 6 TYPE UINT8 DIM 2000 DISTANCE_METRIC L2";
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        let used = |client: &mut Client| {
            let [all, exempt] = ["used_memory", "mem_not_counted_for_evict"]
                .map(|name| field(client, "memory", name).parse::<u64>().unwrap());
            all - exempt
        };
        let limit = used(client) + LIMIT;
        assert_eq!(ask(client, &format!("CONFIG SET maxmemory {limit}")), "+OK\r\n");
        assert_eq!(ask(client, &format!("FT.CREATE i SCHEMA v {FIELD}")), "+OK\r\n");
        let write = |client: &mut Client, keys: std::ops::Range<usize>| {
            client.ask_all(&Vec::from_iter(
                keys.clone().map(|key| format!("HSET {key} v {key:02000}")),
            ));
            keys.filter(|_| client.hear() == Integer(1)).count()
        };
        assert_eq!(write(client, 0..1500), 1500);
        client.say("FT.SEARCH i * LIMIT 0 0 TIMEOUT 0");
        for command in ["FT.CREATE j SCHEMA", "FT.ALTER i SCHEMA ADD"] {
            let refusal = ask(client, &format!("{command} v AS w {FIELD} v AS x {FIELD}"));
            assert!(refusal.starts_with("-OOM the index would take about"), "{refusal}");
        }
        let written = 1500 + write(client, 1500..9000);
        assert_eq!(
            client.say("FT.SEARCH i * LIMIT 0 0 TIMEOUT 0"),
            Array(vec![Integer(written as i64)])
        );
        assert!(used(client) < limit + LIMIT / 5, "{} of {limit}", used(client));
        assert_eq!(field(client, "search", "search_debt_keys"), "0");
    });
}

#[test]
fn info_counts_an_index_until_its_first_scan_has_ended() {
    const BUILDING: &str = "search_number_of_active_indexes_indexing";
    let dir = tempfile::tempdir().unwrap();
    with_node(dir.path(), |_, client| {
        fill(client);
        client.ask_all(&["MULTI", "FT.CREATE new SCHEMA n NUMERIC", "INFO search", "EXEC"]);
        let [.., replies] = [(); 4].map(|()| client.hear());
        let Array(replies) = replies else { panic!("{replies:?}") };
        let info = String::from_utf8_lossy(replies[1].as_bytes().unwrap());
        assert!(info.contains(&format!("{BUILDING}:1")), "{info}");
        client.say("FT.SEARCH new * LIMIT 0 0 TIMEOUT 0");
        assert_eq!(field(client, "search", BUILDING), "0");
    });
}

#[test]
fn a_replica_follows_documents_filters_and_indexes_by_the_commands_of_redis() {
    const CHANGES: &str = r#"JSON.SET K $ {"a":[1,2,3,4],"s":"x","o":{"b.c":1},"n":1}; JSON.ARRINSERT K $.a 1 "y" {};
        JSON.ARRPOP K $.a 0; JSON.ARRTRIM K $.a 1 3; JSON.STRAPPEND K $.s "\"é"; JSON.NUMINCRBY K $..n 1.5;
        JSON.MERGE K $ {"o":{"b.c":null,"d":[true]}}; JSON.TOGGLE K $.o.d[0]; JSON.DEL K $.a[0];
        BF.RESERVE fK 0.01 2; BF.MADD fK a b c d e f g; FT.CREATE iK ON JSON SCHEMA $.n AS n NUMERIC; FT.ALIASADD aK iK"#;
    let change = |master: &mut Client, key: &str| {
        for command in CHANGES.replace('K', key).split(';') {
            assert!(!ask(master, command.trim()).starts_with('-'), "{command}");
        }
    };
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    with_node(dirs[0].path(), |address, master| {
        with_node(dirs[1].path(), |_, replica| {
            change(master, "1");
            replicaof(replica, address);
            come_to_rest(master, replica);
            change(master, "2");
            come_to_rest(master, replica);
            for read in ["DUMP f1", "DUMP f2", "FT.SEARCH a1 @n:[2,3]", "FT.SEARCH a2 @n:[2,3]"] {
                let reply = ask(master, read);
                assert!(reply.len() > 100, "{read}: {reply}");
                assert_eq!(ask(replica, read), reply, "{read}");
            }
        });
    });
}
