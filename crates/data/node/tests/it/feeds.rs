//! Change feeds at one shard: the entries, groups, rights, restarts, failovers and gaps.

use testkit::client::{Client, Response};
use testkit::feed::{self, Copy, Entry};
use testkit::random::Random;
use testkit::wait::{eventually, until, until_ok};

use crate::interop::{ask, connect};
use crate::save::with_node_of;
use crate::shard::{free_endpoint, now, two_nodes};

const FEED: &[(&str, &str)] = &[("feeds", "f=in:*")];
pub(crate) const WITH_FEED: &str =
    r#"SETTINGS {"instance":"shop","params":{"feeds":"f=in:*"},"users":{}}"#;
/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;

fn with_feed(act: impl FnOnce(&str, &mut Client)) {
    with_node_of(tempfile::tempdir().unwrap().path(), FEED, act);
}

fn read(client: &mut Client, position: &mut String) -> Vec<Entry> {
    feed::read_all(client, "f", position).unwrap()
}

fn lines(entries: &[Entry]) -> Vec<String> {
    entries.iter().map(Entry::line).collect()
}

fn entries(client: &mut Client, command: &str) -> Vec<Entry> {
    Entry::all_of(&client.say(command)).unwrap()
}

fn keys(entries: &[Entry]) -> String {
    Vec::from_iter(entries.iter().map(|it| String::from_utf8_lossy(it.get("key")))).join(" ")
}

/// Commands, each with its entries. Version 1 of the format is a promise, so an expected line never changes.
#[rustfmt::skip]
const FORMAT: &[(&str, &[&str])] = &[
    ("SET in:s a PXAT 99999999999999", &["db=0 key=in:s type=string op=set value=a expires=99999999999999"]),
    ("APPEND in:s b", &["db=0 key=in:s type=string op=append value=b"]),
    ("SETRANGE in:s 1 c", &["db=0 key=in:s type=string op=setrange offset=1 value=c"]),
    ("PERSIST in:s", &["db=0 key=in:s type=any op=expire expires=never"]),
    ("INCRBY in:n 5", &["db=0 key=in:n type=string op=set value=5 expires=keep"]),
    ("HSET in:h op 1", &["db=0 key=in:h type=hash op=hset field:op=1 fields-expire=never"]),
    ("HPEXPIREAT in:h 9999999999999 FIELDS 1 op", &["db=0 key=in:h type=hash op=hexpire field:op=9999999999999"]),
    ("HDEL in:h op", &["db=0 key=in:h type=hash op=hdel cause=client field:op="]),
    ("RPUSH in:l a b", &["db=0 key=in:l type=list op=rpush item:0=a item:1=b"]),
    ("LPOP in:l", &["db=0 key=in:l type=list op=lpop count=1"]),
    ("SADD in:e a", &["db=0 key=in:e type=set op=sadd member:a="]),
    ("ZINCRBY in:z 1.5 a", &["db=0 key=in:z type=zset op=zadd member:a=1.5"]),
    ("XADD in:x 5-1 a b", &["db=0 key=in:x type=stream op=xadd message=5-1 field:a=b"]),
    ("XGROUP CREATE in:x g 0", &[]),
    ("JSON.SET in:j $ {\"a\":[1]}", &["db=0 key=in:j type=json op=json.set value={\"a\":[1]}"]),
    ("JSON.ARRAPPEND in:j $.a 2", &[r#"db=0 key=in:j type=json op=json.edit item:0={"op":"insert","path":"$[\"a\"]","index":1,"values":[2]}"#]),
    ("BF.ADD in:b a", &["db=0 key=in:b type=bloom op=bf.create item:0=a"]),
    ("SET out 1", &[]),
    ("RENAME out in:o", &["db=0 key=in:o type=string op=set value=1 expires=never"]),
    ("RENAME in:o in:p", &["db=0 key=in:p type=any op=rename from=in:o from-db=0"]),
    ("RENAME in:p out", &["db=0 key=in:p type=any op=del cause=client"]),
    ("MOVE in:n 2", &["db=2 key=in:n type=any op=rename from=in:n from-db=0"]),
    ("SWAPDB 0 2", &["db=0 key= type=database op=swapdb with=2"]),
    ("FLUSHALL", &["db=0 key= type=database op=flushall"]),
];

#[test]
fn each_change_has_its_entry_and_a_deletion_names_its_cause() {
    with_feed(|_, client| {
        let mut position = "0".to_owned();
        for (command, expect) in FORMAT {
            assert!(!ask(client, command).starts_with('-'), "{command}");
            assert_eq!(lines(&read(client, &mut position)), *expect, "{command}");
        }
        ask(client, "SET in:due 1 PX 1");
        until("the key expires", || ask(client, "EXISTS in:due") == ":0\r\n");
        ask(client, "XGROUP CREATE pollux:feed:f g 0");
        ask(client, "SET in:victim 1");
        ask(client, "CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
        until("the key is evicted", || ask(client, "EXISTS in:victim") == ":0\r\n");
        ask(client, "CONFIG SET maxmemory 0");
        let all = read(client, &mut position);
        assert_eq!([all[1].get("cause"), all[3].get("cause")], [&b"expiry"[..], b"eviction"]);
        for command in ["PING", "FLUSHALL", "SWAPDB 0 1"] {
            ask(client, command);
            assert!(
                ask(client, "XGROUP CREATE pollux:feed:f g 0").starts_with("-BUSYGROUP"),
                "{command}"
            );
        }
    });
}

#[test]
fn the_entries_rebuild_random_data_across_restarts() {
    let (dir, mut random) = (tempfile::tempdir().unwrap(), Random::new(93));
    let (mut copy, mut position) = (Copy::default(), "0".to_owned());
    for round in 0..3 {
        with_node_of(dir.path(), FEED, |_, client| {
            let commands = Vec::from_iter((0..1500).flat_map(|_| feed::random_writes(&mut random)));
            commands.iter().for_each(|command| drop(client.say(command)));
            if round == 0 {
                // The reader has to find its position in the log of a former process.
                return drop(ask(client, "SAVE"));
            }
            // Keys expire meanwhile.
            until_ok("the copy equals the data", || {
                read(client, &mut position).iter().for_each(|entry| assert!(copy.apply(entry)));
                let differences = copy.differences(client).unwrap();
                if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
            });
        });
    }
    assert!(copy.ops.len() >= 25, "{:?}", copy.ops);
}

#[test]
fn a_snapshot_and_the_later_changes_rebuild_the_data_from_any_position() {
    let (dir, mut random) = (tempfile::tempdir().unwrap(), Random::new(7));
    let (mut copy, mut position) = (Copy::default(), "0".to_owned());
    let mut write = |client: &mut Client, count| {
        (0..count)
            .flat_map(|_| feed::random_writes(&mut random))
            .for_each(|it| drop(client.say(&it)));
    };
    // The first two processes end in the middle of their snapshots.
    for round in 0..3 {
        with_node_of(dir.path(), &[("feeds", "f+snapshot=in:*")], |_, client| {
            write(client, 700);
            let members = Vec::from_iter((0..30_000).map(|it| format!("member-{it}"))).join(" ");
            for command in [&format!("SADD in:large {members}"), "SETRANGE in:long 2500000 x"] {
                client.say(command);
            }
            for _ in 0..10 {
                // The first reply counts as lost. Its window has gone further, so the second command needs a new window.
                let [lost, batch] = [8, 7].map(|count| {
                    entries(
                        client,
                        &format!("XREAD COUNT {count} BLOCK 0 STREAMS pollux:feed:f {position}"),
                    )
                });
                assert!(lost[0].id == batch[0].id || batch[0].get("cause") == b"snapshot");
                batch.iter().for_each(|entry| assert!(copy.apply(entry)));
                position.clone_from(&batch[batch.len() - 1].id);
                write(client, 5);
            }
            if round < 2 {
                return;
            }
            until_ok("the copy equals the data", || {
                read(client, &mut position).iter().for_each(|entry| assert!(copy.apply(entry)));
                let differences = copy.differences(client).unwrap();
                if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
            });
        });
    }
    assert_eq!([copy.ops["flushall"], copy.ops["snapshot-end"]], [3, 1]);
}

#[test]
fn a_group_shares_a_snapshot_between_its_first_and_its_last_entry() {
    with_node_of(
        tempfile::tempdir().unwrap().path(),
        &[("feeds", "f+snapshot=in:*")],
        |_, client| {
            ask(client, "MSET in:1 a out a");
            ask(client, "XGROUP CREATE pollux:feed:f g 0");
            let mut next = |consumer: &str| {
                let line = format!(
                    "XREADGROUP GROUP g {consumer} COUNT 1 BLOCK 0 STREAMS pollux:feed:f >"
                );
                let entry = entries(client, &line).remove(0);
                assert_eq!(
                    client.say("XREADGROUP GROUP g other STREAMS pollux:feed:f >"),
                    Response::Null
                );
                ask(client, &format!("XACK pollux:feed:f g {}", entry.id));
                ask(client, "APPEND in:1 b");
                entry.line()
            };
            assert_eq!(
                ["a", "b", "a", "b"].map(&mut next),
                [
                    "db=0 key= type=database op=flushall cause=snapshot",
                    "db=0 key=in:1 type=string op=set value=a expires=never",
                    "db=0 key= type=database op=snapshot-end",
                    "db=0 key=in:1 type=string op=append value=b",
                ]
            );
        },
    );
}

#[test]
fn a_snapshot_waits_for_disk_space_and_says_so() {
    with_node_of(
        tempfile::tempdir().unwrap().path(),
        &[("feeds", "f+snapshot=in:*")],
        |_, client| {
            ask(client, "SET in:1 a");
            assert_eq!(ask(client, "CONFIG SET disk-low-bytes 1000000gb"), "+OK\r\n");
            until("the disk counts as short", || ask(client, "SET out a").starts_with('-'));
            let reply = ask(client, "XREAD BLOCK 0 STREAMS pollux:feed:f 0");
            assert!(reply.starts_with("-TRYAGAIN") && reply.contains("no room"), "{reply}");
            ask(client, "CONFIG SET disk-low-bytes 0");
            let all = eventually("the snapshot", || {
                feed::read_all(client, "f", &mut "0".to_owned()).ok()
            });
            assert_eq!(keys(&all), " in:1 ");
        },
    );
}

#[test]
fn a_blocked_reader_gets_only_later_changes() {
    with_feed(|address, client| {
        ask(client, "SET in:before 1");
        let mut reader = connect(address);
        reader.ask("XREAD BLOCK 0 STREAMS pollux:feed:f $");
        until("the reader waits", || {
            client.info_field("clients", "blocked_clients").ok() == Some(1)
        });
        ask(client, "SET out 1");
        ask(client, "SET in:after 1");
        assert_eq!(keys(&Entry::all_of(&reader.hear()).unwrap()), "in:after");
        assert_eq!(reader.say("XREAD BLOCK 1 STREAMS pollux:feed:f $"), Response::Null);
    });
}

#[test]
fn a_feed_that_a_fast_clock_has_created_has_the_writes_after_its_creation() {
    with_feed(|_, client| {
        ask(client, "SET in:before 1");
        ask(client, &format!("CONFIG SET feeds f@{}=in:*", now().plus_ms(3_600_000).0));
        ask(client, "SET in:after 1");
        assert_eq!(keys(&read(client, &mut "0".to_owned())), "in:after");
        // The IDs are an hour ahead now, and the lag must show anyway.
        ask(client, "XGROUP CREATE pollux:feed:f g 0");
        until("the group lags", || {
            let Response::Array(groups) = client.say("XINFO GROUPS pollux:feed:f") else {
                panic!("no list")
            };
            matches!(groups[0].get("lag-ms"), Some(Response::Integer(1..)))
        });
    });
}

#[test]
fn consumers_share_the_keys_and_a_restart_delivers_the_unacknowledged_entries_again() {
    let dir = tempfile::tempdir().unwrap();
    let next =
        |client: &mut Client, words: &str| entries(client, &format!("XREADGROUP GROUP g {words}"));
    with_node_of(dir.path(), FEED, |address, client| {
        assert!(
            ask(client, "XREADGROUP GROUP g a STREAMS pollux:feed:f >").starts_with("-NOGROUP")
        );
        assert_eq!(ask(client, "XGROUP CREATE pollux:feed:f g $ MKSTREAM"), "+OK\r\n");
        ask(client, "MSET in:1 a in:2 a in:1 b in:3 a");
        let first = next(client, "a COUNT 1 STREAMS pollux:feed:f >");
        assert_eq!(keys(&next(client, "b STREAMS pollux:feed:f >")), "in:2 in:3");
        assert_eq!(next(client, "a STREAMS pollux:feed:f 0"), first);
        let mut third = connect(address);
        third.ask("XREADGROUP GROUP g c BLOCK 0 STREAMS pollux:feed:f >");
        assert_eq!(ask(client, &format!("XACK pollux:feed:f g {0} {0}", first[0].id)), ":1\r\n");
        assert_eq!(keys(&Entry::all_of(&third.hear()).unwrap()), "in:1");
        let Response::Array(groups) = client.say("XINFO GROUPS pollux:feed:f") else {
            panic!("no list")
        };
        assert_eq!(groups[0].get("pending"), Some(&Response::Integer(3)));
        assert_eq!(
            groups[0].get("last-delivered-id").unwrap().as_bytes(),
            Some(first[0].id.as_bytes())
        );
    });
    with_node_of(dir.path(), FEED, |_, client| {
        assert_eq!(keys(&next(client, "a NOACK STREAMS pollux:feed:f >")), "in:2 in:1 in:3");
        assert_eq!(ask(client, "XGROUP SETID pollux:feed:f g 0"), "+OK\r\n");
        assert_eq!(next(client, "a STREAMS pollux:feed:f >").len(), 4);
        ask(client, "CONFIG SET feeds other=*");
        until("the feed's key goes", || ask(client, "EXISTS pollux:feed:f") == ":0\r\n");
    });
}

#[test]
fn a_user_gets_only_readable_keys_and_needs_all_keys_for_a_group() {
    with_feed(|address, client| {
        for command in [
            "MSET in:a 1 in:secret 2",
            "COPY in:secret in:b",
            "RENAME in:a in:hidden",
            "MOVE in:b 1",
            "FLUSHDB",
        ] {
            ask(client, command);
        }
        ask(client, "XGROUP CREATE pollux:feed:f g 0");
        for (rules, expect, may_join) in [
            ("~in:?", "set in:a, reload in:b, del in:a, rename in:b, flushdb ", false),
            ("~in:? db=0", "set in:a, reload in:b, del in:a, del in:b, flushdb ", false),
            ("%W~in:*", "flushdb ", false),
            (
                "%R~in*",
                "set in:a, set in:secret, copy in:b, rename in:hidden, rename in:b, flushdb ",
                true,
            ),
        ] {
            let rules = format!("ACL SETUSER u reset on nopass +@all ~pollux:feed:f {rules}");
            assert_eq!(ask(client, &rules), "+OK\r\n");
            let mut reader = connect(address);
            ask(&mut reader, "AUTH u x");
            let all = read(&mut reader, &mut "0".to_owned());
            let shown = all
                .iter()
                .map(|it| [it.get("op"), it.get("key")].map(String::from_utf8_lossy).join(" "));
            assert_eq!(Vec::from_iter(shown).join(", "), expect, "{rules}");
            assert_eq!(lines(&all).concat().contains("secret"), may_join, "{rules}");
            let reply = ask(&mut reader, "XREADGROUP GROUP g a STREAMS pollux:feed:f >");
            assert_eq!(reply.starts_with("-NOPERM"), !may_join, "{rules}");
        }
        // A window that has dropped an entry for one user is of no use to another.
        let (mut reader, mut position) = (connect(address), "0".to_owned());
        read(client, &mut position);
        ask(client, "SET in:secret 3");
        ask(client, "ACL SETUSER u resetkeys ~pollux:feed:f");
        ask(&mut reader, "AUTH u x");
        assert_eq!(read(&mut reader, &mut position.clone()), []);
        assert_eq!(keys(&read(client, &mut position)), "in:secret");
    });
}

#[test]
fn commands_that_would_see_an_empty_stream_are_refused() {
    with_feed(|_, client| {
        for command in [
            "XLEN pollux:feed:f",
            "XADD pollux:feed:f * a b",
            "XRANGE pollux:feed:f - +",
            "XAUTOCLAIM pollux:feed:f g a 0 0",
            "XREAD STREAMS pollux:feed:f other 0 0",
        ] {
            assert!(ask(client, command).starts_with("-ERR "), "{command}");
        }
        assert_eq!(ask(client, "XLEN pollux:feed:other"), ":0\r\n");
    });
}

#[test]
fn a_position_that_the_log_lacks_is_an_error() {
    let (dir, mut position) = (tempfile::tempdir().unwrap(), "0".to_owned());
    let is_gap = |client: &mut Client, id: &str| {
        ask(client, &format!("XREAD STREAMS pollux:feed:f {id}")).starts_with("-FEEDGAP")
    };
    with_node_of(dir.path(), FEED, |_, client| {
        ask(client, "SET in:1 a");
        read(client, &mut position);
        ask(client, "SET in:2 a");
        let (ms, seq) = position.split_once('-').unwrap();
        assert!(
            is_gap(client, &format!("{ms}-{}", seq.parse::<u64>().unwrap() + (1000 << 33))),
            "no such record"
        );
        assert!(!is_gap(client, &position));
        ask(client, "CONFIG SET feeds f@9999999999999=in:*");
        assert!(is_gap(client, &position), "the feed begins later");
        ask(client, "SAVE");
    });
    std::fs::remove_dir_all(dir.path().join("binlog")).unwrap();
    with_node_of(dir.path(), FEED, |_, client| {
        ask(client, "SET in:3 a");
        assert!(is_gap(client, &position), "the log begins later");
    });
}

#[test]
fn a_write_arrives_only_when_a_failover_keeps_it() {
    let (_dir, nodes, mut agents) = two_nodes();
    agents.iter_mut().for_each(|agent| agent.order(WITH_FEED));
    let endpoint = free_endpoint();
    let mut client = agents[0].make_master(1, endpoint, LONG_MS);
    agents[1].make_replica(1, &nodes[0]);
    agents[0].order(&format!("ROLE MASTER 1 {endpoint} 2 async node-1,node-2 -"));
    let mut position = "0".to_owned();
    ask(&mut client, "SET in:kept 1");
    assert_eq!(
        keys(&eventually("the entry", || feed::read_all(&mut client, "f", &mut position).ok())),
        "in:kept"
    );

    let mut successor = agents[1].make_master(2, free_endpoint(), LONG_MS);
    assert_eq!(ask(&mut client, "SET in:lost 1"), "+OK\r\n");
    assert_eq!(
        client.say(&format!("XREAD BLOCK 300 STREAMS pollux:feed:f {position}")),
        Response::Null
    );
    ask(&mut successor, "SET in:new 1");
    assert_eq!(
        keys(&eventually("the entry", || feed::read_all(&mut successor, "f", &mut position).ok())),
        "in:new"
    );
}
