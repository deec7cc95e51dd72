//! Transactions over shards in one of two regions. The test is the coordinator.

use base::NodeId;
use protocol::global::{Call, Digests, Merged, SlotRange, WriteMode};
use testkit::client::Client;
use transactions::message::{Failure, Request, Response, Then};

use super::{A, B, LONG_MS, Region, exchange, pair};
use crate::shard::{free_endpoint, text};
use crate::sharded::transactions::{export, id, send, step};
use crate::sharded::{at, shards, tell};

const BEFORE: &str = "SET text old; SET count 10; RPUSH list a b c; HSET hash n 1; ZADD zset 1 m; SADD set x; SET gone v; \
                      XADD stream 1-1 f v; XGROUP CREATE stream group 0";
const WRITES: &[&str] = &[
    "APPEND text er",
    "INCRBY count 5",
    "INCRBYFLOAT float 0.5",
    "LPOP list",
    "RPUSH list d e",
    "HINCRBY hash n 2",
    "ZINCRBY zset 2 m",
    "SADD set x y",
    "DEL gone",
    "PFADD sketch p q",
    "XADD stream 2-1 f v",
];
const READS: &str = "GET text; GET count; EXISTS float; LRANGE list 0 -1; HGET hash n; ZSCORE zset m; SCARD set; \
                     EXISTS gone; PFCOUNT sketch; XLEN stream";

/// Makes the region a shard with atomic transactions, and returns the link of a proxy.
fn coordinator(region: &mut Region) -> Client {
    tell(&mut region.agent, 1, shards("0-16383", &[at(1, free_endpoint())], ""));
    let params = r#"{"cross-slot-transactions":"atomic"}"#;
    region
        .agent
        .order(&format!(r#"SETTINGS {{"instance":"shop","params":{params},"users":{{}}}}"#));
    region.node.proxy()
}

fn assert_equal(a: &mut Region, b: &mut Region) {
    // A write waits until the disk has caught up, whereas a call would be refused.
    assert_eq!((a.say("DEL none"), a.send(b)), ("0".to_owned(), None));
    assert_eq!((b.say("DEL none"), b.send(a)), ("0".to_owned(), None));
    let [a, b] = [a, b].map(|region| {
        let reply = region.call(&Call::Digests(SlotRange { start: 0, end: 16384 }), &[]).unwrap();
        serde_json::from_slice::<Digests>(&reply).unwrap().digests
    });
    assert!(a == b, "the regions differ");
}

#[test]
fn other_regions_get_only_committed_writes_and_lose_none_of_their_own() {
    for (is_committed, expect) in [
        (true, "older 115 1 b c d e 103 103 2 0 2 2"),
        (false, "theirs 110 0 a b c 101 101 1 1 0 1"),
    ] {
        let (mut a, mut b) = pair();
        let mut link = coordinator(&mut a);
        a.say(BEFORE);
        exchange(&mut a, &mut b);
        b.say("SET text theirs; INCRBY count 100; HINCRBY hash n 100; ZINCRBY zset 100 m");
        let (before, batches) = (b.say(READS), b.batches(A));
        let prepared = send(&mut link, &step(1, 1, WRITES, Then::Prepare));
        assert!(matches!(prepared, Response::Done { has_written: true, .. }), "{prepared:?}");
        a.send(&mut b);
        assert_eq!(b.say(READS), before);
        let merge = Call::Merge { is_relayed: false };
        assert!(a.call(&merge, &batches).unwrap_err().starts_with("TRYAGAIN a long transaction"));

        send(&mut link, &Request::End { id: id(1), is_committed });
        assert_eq!(
            serde_json::from_slice::<Merged>(&a.call(&merge, &batches).unwrap()).unwrap().writes,
            4
        );
        assert_equal(&mut a, &mut b);
        assert_eq!(b.say(READS), expect);
    }
}

#[test]
fn a_merge_waits_for_the_end_of_a_cut() {
    let (mut a, mut b) = pair();
    coordinator(&mut a);
    b.say("SET k theirs");
    let (batches, mut first) = (b.batches(A), a.node.other_node(NodeId(9)));
    // This write waits until the log has the slots of the shard.
    a.say("DEL none");
    for request in ["POLLUX LISTENS 0", "POLLUX HOLD 1 0-16383"] {
        assert_eq!(text(&first.say(request)), "OK", "{request}");
    }
    a.call(&Call::Merge { is_relayed: false }, &batches).unwrap();
    assert_eq!(a.say("GET k"), "theirs");
}

#[test]
fn a_successor_stamps_the_parts_in_checkpoint_and_log() {
    let (mut a, mut b) = pair();
    let mut link = coordinator(&mut a);
    a.say(BEFORE);
    let (first, second) = WRITES.split_at(9);
    send(&mut link, &step(1, 1, first, Then::Prepare));
    assert_eq!(a.say("SAVE"), "OK");
    send(&mut link, &step(2, 1, second, Then::Prepare));

    let node = a.node.restart(a._dir.path());
    let (mut agent, here) = (node.agent(), free_endpoint());
    tell(&mut agent, 1, shards("0-16383", &[at(1, here)], ""));
    let client = agent.make_master(2, here, LONG_MS);
    let mut a = Region { client, agent, link: node.agent().into_link(), node, ..a };
    let mut link = coordinator(&mut a);
    a.reorder(|_| {});
    (1..=2).for_each(|number| {
        _ = send(&mut link, &Request::End { id: id(number), is_committed: true })
    });
    assert_equal(&mut a, &mut b);
    assert_eq!(b.say(READS), "older 15 1 b c d e 3 3 2 0 2 2");
}

#[test]
fn a_script_that_is_undone_or_outgrows_its_undo_data_leaves_the_regions_equal() {
    let (mut a, mut b) = pair();
    let (mut link, mut client) = (coordinator(&mut a), a.node.proxy());
    client.say("POLLUX SERVE default 0 2");
    let mut run = |middle: &str| {
        let add = "redis.call('HINCRBY', 'hash', 'n', 1)";
        let script = format!("{add} {middle} return {add}");
        text(&client.call(&[b"EVAL", script.as_bytes(), b"0"]).unwrap())
    };
    send(&mut link, &step(1, 1, &["SET locked 1"], Then::Prepare));
    assert_eq!(run("redis.call('GET', 'locked')"), transactions::message::NEEDS_TRANSACTION);
    send(&mut link, &Request::End { id: id(1), is_committed: false });
    assert_eq!(
        run("redis.call('RENAME', 'hash', 'other') redis.call('COPY', 'other', 'hash')"),
        "Integer(2)"
    );
    assert_eq!(
        run("local v = string.rep('v', 2^20) for i = 1, 33 do redis.call('SET', 'large', v) end"),
        "Integer(4)"
    );
    assert_equal(&mut a, &mut b);
}

#[test]
fn each_kind_of_caller_meets_the_same_refusals() {
    let (mut a, _b) = pair();
    let mut link = coordinator(&mut a);
    let mut check = |a: &mut Region, code: &str| {
        let script = "EVAL return(redis.call('SET','k','v')) 0";
        for command in ["SET k v", script, "MULTI; SET k v; EXEC"] {
            let reply = a.say(command);
            assert!(reply.contains(code), "{command}: {reply}");
        }
        let response = send(&mut link, &step(1, 0, &["SET k v"], Then::Continue));
        assert!(
            matches!(&response, Response::Failed(Failure::Refused(why)) if why.starts_with(code)),
            "{response:?}"
        );
    };
    for (code, parameter) in [("OOM", "maxmemory"), ("NOREPLICAS", "min-replicas-to-write")] {
        let params = format!(r#"{{"cross-slot-transactions":"atomic","{parameter}":"1"}}"#);
        a.agent.order(&format!(r#"SETTINGS {{"instance":"shop","params":{params},"users":{{}}}}"#));
        testkit::wait::until("the refusal", || a.say("SET k v").starts_with(code));
        check(&mut a, code);
    }
    a.reorder(|order| order.mode = WriteMode::ReadOnly);
    check(&mut a, "READONLY");
}

#[test]
fn a_master_without_proxies_dissolves_its_former_key_groups_to_become_a_region() {
    let (mut a, _b) = pair();
    a.call(&Call::Order(None), &[]).unwrap();
    a.agent.until(|state| state.global.is_none());
    let mut link = coordinator(&mut a);
    send(&mut link, &export(1, "q:*"));
    send(&mut link, &Request::End { id: id(1), is_committed: true });
    assert_eq!(a.say("RPUSH q:1 a b; SET q:2 v EX 1000; CLUSTER KEYSLOT q:2"), "2 OK 11377");
    tell(&mut a.agent, 2, Vec::new());
    a.reorder(|_| {});
    assert_eq!(a.say("LRANGE q:1 0 -1; PERSIST q:2; DBSIZE"), "a b 1 2");
}

#[test]
fn a_step_edits_a_large_bitmap_and_keeps_its_other_bits() {
    let (mut a, mut b) = pair();
    let mut link = coordinator(&mut a);
    a.client.call_raw(&[b"SET", b"bits", &vec![1; 5 << 20]]).unwrap();
    send(&mut link, &step(1, 1, &["BITFIELD bits SET u8 0 3 SET u8 #5000000 3"], Then::Prepare));
    send(&mut link, &Request::End { id: id(1), is_committed: true });
    assert_equal(&mut a, &mut b);
    assert_eq!(b.say("BITCOUNT bits; DBSIZE"), format!("{} 1", (5 << 20) + 2));
}

#[test]
fn committed_changes_inside_a_long_string_are_patches_that_win_as_a_whole() {
    let (mut a, mut b) = pair();
    let mut link = coordinator(&mut a);
    a.say("SETRANGE bits 100000 x; SETRANGE lost 100000 x");
    exchange(&mut a, &mut b);
    b.say("DEL lost");
    let before = a.batches(B).len();
    let writes = ["SETBIT bits 1 1", "APPEND bits y", "BITFIELD lost SET u8 0 65 SET u8 8 66"];
    send(&mut link, &step(1, 1, &writes, Then::Prepare));
    send(&mut link, &Request::End { id: id(1), is_committed: true });
    assert!(a.batches(B).len() - before < 10_000);
    exchange(&mut a, &mut b);
    assert_equal(&mut a, &mut b);
    assert_eq!(b.say("GETBIT bits 1; GETRANGE bits -2 -1; GETRANGE lost 0 1"), "1 xy AB");
}
