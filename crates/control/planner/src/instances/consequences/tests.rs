//! Each rule speaks when the instance uses what the change harms, and is silent otherwise.

use std::collections::BTreeMap;

use api::BigKey;

use super::*;

/// `proxies shards=3 global=a* read-only timeout=1`: a new instance, with these differences.
fn shape(words: &str) -> Shape {
    let defaults = protocol::parameters::PARAMETERS.iter().filter(|row| row.former.is_some());
    let mut params = BTreeMap::from_iter(
        defaults.map(|row| (row.name.to_owned(), row.instance_default().to_owned())),
    );
    let mut shape =
        Shape { has_proxies: false, shards: 1, values: Values::default(), sharing: None };
    for word in words.split_whitespace() {
        match word.split_once('=').unwrap_or((word, "")) {
            ("proxies", _) => shape.has_proxies = true,
            ("shards", count) => (shape.has_proxies, shape.shards) = (true, count.parse().unwrap()),
            (mode @ ("global" | "read-only"), pattern) => {
                let patterns = pattern.split_terminator(',').map(str::to_owned).collect();
                shape.sharing = Some(Sharing { patterns, is_read_only: mode == "read-only" });
            }
            (name, value) => drop(params.insert(name.to_owned(), value.to_owned())),
        }
    }
    Shape { values: Values::with(&params).0, ..shape }
}

/// `exec clients filter:seen string:users`: 1,200 calls of a command, 40 clients, a Bloom filter, a key of 8 MiB.
fn workload(words: &str) -> Workload {
    let mut workload = Workload::default();
    for word in words.split_whitespace() {
        match word.split_once(':') {
            None if word == "clients" => workload.clients = 40,
            None => {
                workload.add_calls(&format!("cmdstat_{word}:calls=1203,usec=9,failed_calls=3\r\n"))
            }
            Some(("filter", key)) => workload.filters.add(|| key.to_owned()),
            Some((kind, key)) => workload.large.push(BigKey {
                key: key.to_owned(),
                db: 0,
                shard: None,
                slot: 0,
                kind: kind.to_owned(),
                memory_bytes: 8 << 20,
                elements: 0,
            }),
        }
    }
    workload
}

#[test]
fn the_table() {
    #[rustfmt::skip]
    let rows = [
        ("", "global", "get set exec clients", ""),
        ("", "global", "filter:a filter:b bf.add", "2 Bloom filters (a, b) will take no more items, because regions cannot merge them: 1,200 calls of BF.ADD"),
        ("", "global", "bf.madd", "shared Bloom filters will take no items"),
        ("", "global=cart:*", "bf.madd string:users", ""),
        ("", "global=u*", "string:users", "1 string (users) above 4 MiB will refuse SETBIT"),
        ("", "global", "ReJSON-RL:doc", "1 JSON document (doc) above 4 MiB"),
        ("", "global", "list:jobs hash:all", ""),
        ("", "global", "list:jobs linsert", "may refuse LINSERT"),
        ("", "global", "swapdb", "SWAPDB will be refused: 1,200 calls of SWAPDB"),
        ("", "read-only", "get", ""),
        ("", "read-only", "get set hset clients", "2,400 calls of HSET, SET so far, 40 clients now"),
        ("keep-together-found=q:*", "global", "", "1 automatic key group will end (q:*)"),
        ("read-only", "global maxmemory=1gb maxmemory-policy=allkeys-lru", "swapdb", "removed in all regions"),
        ("", "proxies", "get exec", ""),
        ("", "proxies", "clients", "40 clients will be disconnected once"),
        ("", "proxies", "psync", "refuses commands that are in use: 1,200 calls of PSYNC"),
        ("", "proxies cross-slot-transactions=no", "rename", "CROSSSLOT"),
        ("proxies", "", "cluster|slots", "cluster-aware clients"),
        ("proxies", "shards=3", "get set", ""),
        ("proxies", "shards=3", "exec evalsha", "several times the CPU time: 2,400 calls of EVALSHA, EXEC"),
        ("proxies", "shards=3", "mset", "a part of an MSET"),
        ("shards=2", "shards=3", "exec mset", ""),
        ("shards=2", "shards=2 cross-slot-transactions=no", "exec", "CROSSSLOT"),
        ("shards=2 keep-together=q:*", "shards=2", "evalsha", "on q:* will span several shards"),
        ("", "enable-json=no", "json.set", "new JSON documents will be refused"),
        ("", "enable-json=no", "bf.add", ""),
        ("notify-keyspace-events=KEA", "", "psubscribe", "no keyspace events"),
        ("", "redis-version=6.0", "getdel", "clients use GETDEL, which Redis 6.0 lacks"),
        ("tls-port=7000", "", "clients", "TLS"),
        ("tls-port=7000", "tls-port=7000 tls-required=yes", "clients", "without TLS"),
        ("", "maxclients=40", "clients", "new clients will be refused"),
        ("", "maxclients=41", "clients", ""),
    ];
    for (before, after, used, expected) in rows {
        let (row, before, after) =
            (format!("{before} -> {after}, {used}"), shape(before), shape(after));
        let found = check(&before, &after, &workload(used));
        assert_eq!(found.len(), usize::from(!expected.is_empty()), "{row}: {found:?}");
        assert!(found.iter().all(|text| text.contains(expected)), "{row}: {found:?}");
        assert!(found.is_empty() || needs(&before, &after) > Needs::Nothing, "{row}");
    }
}

#[test]
fn a_harmless_change_asks_no_node() {
    assert_eq!(needs(&shape("shards=2"), &shape("shards=5 timeout=9")), Needs::Nothing);
    assert_eq!(needs(&shape("shards=2"), &shape("proxies")), Needs::Nothing);
    assert_eq!(needs(&shape("read-only"), &shape("global")), Needs::CommandsAndClients);
    assert_eq!(needs(&shape(""), &shape("global")), Needs::KeysToo);
}

#[test]
fn a_command_that_has_only_failed_is_not_in_use() {
    let mut workload = Workload::default();
    workload.add_calls("cmdstat_swapdb:calls=2,usec=1,rejected_calls=7,failed_calls=2\r\n");
    assert!(workload.calls.is_empty());
}
