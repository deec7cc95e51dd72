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
