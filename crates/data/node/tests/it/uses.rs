//! Which commands count as a use of their keys for LRU and LFU: the same as in a real redis-server.

use std::collections::{BTreeMap, BTreeSet};

use catalog::Flag;
use testkit::client::{Client, Response};
use testkit::differential::{Peer, RedisServer, Script};

use crate::interop::{ask, connect};
use crate::server::Server;

/// Lists each key with its count.
const COUNTS: &[u8] = b"local all = {} \
    for _, key in ipairs(redis.call('keys', '*')) do table.insert(all, {key, redis.call('object', 'freq', key)}) end \
    return all";
/// Steps after which the servers are emptied, so that no count reaches its maximum.
const ROUND_STEPS: usize = 400;

fn counts(client: &mut Client) -> BTreeMap<Vec<u8>, i64> {
    let Response::Array(keys) = client.call(&[b"EVAL", COUNTS, b"0"]).unwrap() else { panic!() };
    let count = |pair: Response| match pair {
        Response::Array(pair) => match &pair[..] {
            [key, Response::Integer(count)] => (key.as_bytes().unwrap().to_vec(), *count),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    };
    keys.into_iter().map(count).collect()
}

/// Whether a command works on the keys of one database, and answers at once.
fn is_compared(args: &[Vec<u8>]) -> bool {
    let name = String::from_utf8_lossy(&args[0]).to_lowercase();
    catalog::COMMANDS.iter().any(|spec| {
        spec.name == name
            && (spec.has(Flag::Write) || spec.has(Flag::Readonly))
            && !spec.has(Flag::Blocking)
            && !name.starts_with("eval")
            && !["fcall_ro", "swapdb", "migrate", "restore", "restore-asking"]
                .contains(&name.as_str())
    })
}

/// Plays random commands on both servers. Returns the commands that count differently, each with an example.
pub(crate) fn differences(redis: &str, peer: Option<Peer>, seed: u64) -> BTreeMap<String, String> {
    let server = Server::start();
    let mut clients = [redis, server.address()].map(connect);
    for client in &mut clients {
        // With `maxmemory`, keys of Redis share no integers, and so no counts.
        ask(client, "CONFIG SET maxmemory 1gb");
        ask(client, "CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0 lfu-decay-time 0");
    }
    let script = Script::generate_for(peer, seed, 12 * ROUND_STEPS);
    let steps = Vec::from_iter(script.steps.iter().filter(|step| is_compared(step.args())));
    let (mut found, mut counted) = (BTreeMap::new(), BTreeSet::new());
    for round in steps.chunks(ROUND_STEPS) {
        clients.iter_mut().for_each(|client| _ = ask(client, "FLUSHALL"));
        let mut before = [BTreeMap::new(), BTreeMap::new()];
        for step in round {
            let words = Vec::from_iter(step.args().iter().map(Vec::as_slice));
            let replies = clients.each_mut().map(|client| client.call(&words).unwrap());
            let after = clients.each_mut().map(counts);
            let name = String::from_utf8_lossy(words[0]).to_lowercase();
            let is_error = replies.iter().any(|reply| matches!(reply, Response::Error(_)));
            // A replaced key has the count of its source, or a new count.
            let replaces = ["rename", "renamenx", "copy"].contains(&name.as_str());
            for key in after[0].keys().filter(|_| !is_error && !replaces) {
                let rise = |side: usize| Some(after[side].get(key)? - before[side].get(key)?);
                let (Some(theirs @ 0..), Some(ours)) = (rise(0), rise(1)) else { continue };
                counted.extend((ours > 0).then(|| name.clone()));
                // Redis counts twice where its code happens to look twice.
                if (theirs > 0) != (ours > 0) || ours > theirs {
                    let key = key.escape_ascii();
                    found.insert(
                        name.clone(),
                        format!("{step}: {key} rose by {ours}, not {theirs}"),
                    );
                }
            }
            before = after;
        }
    }
    assert!(counted.len() > 50, "only these commands were compared: {counted:?}");
    found
}

#[test]
fn commands_count_as_uses_as_in_redis() {
    let redis = RedisServer::start().expect("redis-server can be started");
    let found = differences(&redis.address(), None, 1);
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn only_touch_counts_for_a_client_that_touches_nothing() {
    let server = Server::start();
    let mut client = connect(server.address());
    ask(&mut client, "CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0 lfu-decay-time 0");
    ask(&mut client, "SET k 1");
    ask(&mut client, "CLIENT NO-TOUCH on");
    for command in ["GET k", "INCR k", "EXPIRE k 100", "TOUCH k"] {
        ask(&mut client, command);
    }
    assert_eq!(counts(&mut client)[b"k".as_slice()], 6);
}
