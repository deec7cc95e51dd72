//! Expiry and eviction between two regions.

use protocol::global::{WriteMode, time_of};
use testkit::wait::until;

use super::{B, Region, exchange, flat, pair};
use crate::shard::now;

/// A key of each type, and the field `f` of `fields`.
const VALUES: &str = "SET text 5; RPUSH list x; SADD set m; ZADD zset 1 m; HSET hash f 5; XADD stream 1-0 f v; \
                      PFADD sketch x; HSET fields f 5";
const KEYS: [&str; 7] = ["text", "list", "set", "zset", "hash", "stream", "sketch"];

impl Region {
    fn expire_all(&mut self, ms: u64) {
        KEYS.iter().for_each(|key| assert_eq!(self.say(&format!("PEXPIRE {key} {ms}")), "1"));
        assert_eq!(self.say(&format!("HPEXPIRE fields {ms} FIELDS 1 f")), "1");
    }

    /// Makes all values due, with stamps that are older than the next write of any region.
    fn make_due(&mut self) {
        self.expire_all(1);
        until("the last deadline", || self.say("HEXISTS fields f") == "0");
    }

    fn values(&mut self) -> String {
        self.say("GET text; LLEN list; SCARD set; ZSCORE zset m; HGET hash f; XLEN stream; PFCOUNT sketch; HGET fields f")
    }
}

fn filled_pair() -> (Region, Region) {
    let (mut a, mut b) = pair();
    a.say(VALUES);
    exchange(&mut a, &mut b);
    (a, b)
}

#[test]
fn commands_that_find_a_key_due_and_write_nothing_leave_it_alive() {
    let (mut a, mut b) = filled_pair();
    a.make_due();
    a.say("EXPIRE text 9; GETEX text EX 9; SET text v XX; DEL text; RENAME text to; LPOP list; RPUSHX list y; SREM set m");
    a.say(
        "ZADD zset XX 2 m; HDEL hash f; XADD stream NOMKSTREAM * f v; HEXPIRE fields 9 FIELDS 1 f",
    );
    a.say("MULTI; PFCOUNT sketch; HGET fields f; EXEC");
    b.expire_all(1_000_000);
    exchange(&mut a, &mut b);
    assert_eq!([a.values(), b.values()], ["5 1 1 1 5 1 1 5"; 2]);
}

#[test]
fn a_write_to_a_due_key_begins_a_new_value() {
    let (mut a, mut b) = filled_pair();
    a.make_due();
    a.say("INCR text; RPUSH list y; SADD set n; ZINCRBY zset 2 m; HINCRBY hash f 1; XADD stream 1-0 g w; PFADD sketch y");
    a.say("HINCRBY fields f 1");
    exchange(&mut a, &mut b);
    for region in [&mut a, &mut b] {
        assert_eq!(region.values(), "1 1 1 2 1 1 1 1");
        assert_eq!(region.say("TTL text; TTL list; HTTL fields FIELDS 1 f"), "-1 -1 -1");
    }
}

#[test]
fn expiry_does_not_wait_for_a_read_only_region_and_its_promotion_saves_extended_keys() {
    let (mut a, mut b) = filled_pair();
    // B was promoted, and A has not heard of that.
    a.reorder(|order| order.read_only = vec![B]);
    a.make_due();
    until("all keys are freed", || a.say("DBSIZE") == "0");
    b.expire_all(1_000_000);
    exchange(&mut a, &mut b);
    assert_eq!([a.values(), b.values()], ["5 1 1 1 5 1 1 5"; 2]);
    assert!(!a.say("TTL text; TTL list; HTTL fields FIELDS 1 f").contains('-'));
}

#[test]
fn a_full_region_frees_the_due_keys_that_wait_for_an_absent_region() {
    let (mut a, mut b) = pair();
    a.say("DEBUG SET-ACTIVE-EXPIRE 0; SET living v");
    // Only the region that has set a deadline frees the key without need.
    b.say("DEBUG SET-ACTIVE-EXPIRE 0; SET due v PX 500");
    exchange(&mut a, &mut b);
    let later_ms = now().0 + 30_000;
    a.say("DEBUG POLLUX-CLOCK 60000; DEBUG SET-ACTIVE-EXPIRE 1");
    a.agent.until(|it| it.global.as_ref().is_some_and(|it| time_of(it.marked).0 > later_ms));
    a.limit(1, "noeviction");
    until("the due key is freed", || a.say("DBSIZE") == "1");
    assert_eq!(a.say("GET living"), "v");
}

#[test]
fn a_region_announces_an_expiry_that_another_region_has_carried_out() {
    let (mut a, mut b) = pair();
    a.say("HSET k f v g v");
    exchange(&mut a, &mut b);
    a.reorder(|order| order.read_only = vec![B]);
    b.agent.order(
        r#"SETTINGS {"instance":"shop","params":{"notify-keyspace-events":"KA"},"users":{}}"#,
    );
    b.say("DEBUG SET-ACTIVE-EXPIRE 0; SUBSCRIBE __keyspace@0__:k");
    a.say("HPEXPIRE k 1 FIELDS 1 f");
    until("the field is freed", || {
        a.client.info_field::<u32>("stats", "expired_subkeys").unwrap() == 1
    });
    a.say("PEXPIRE k 1");
    until("the key is freed", || a.say("DBSIZE") == "0");
    a.say("RPUSH k x; PEXPIRE k 1");
    until("the list is freed", || a.say("DBSIZE") == "0");
    exchange(&mut a, &mut b);
    for event in ["hexpire", "hexpired", "expire", "expired", "rpush", "expire", "expired"] {
        assert_eq!(flat(&b.client.hear()), format!("message __keyspace@0__:k {event}"));
    }
}

#[test]
fn a_read_only_region_evicts_only_after_its_promotion() {
    let (mut a, mut b) = filled_pair();
    b.reorder(|order| order.mode = WriteMode::ReadOnly);
    b.limit(1, "allkeys-lru");
    assert_eq!(b.say("MULTI; DBSIZE; EXEC"), "OK QUEUED 8");
    b.reorder(|order| order.mode = WriteMode::Writable);
    until("the evictions", || b.say("DBSIZE") == "0");
    exchange(&mut a, &mut b);
    assert_eq!(a.say("DBSIZE"), "0");
}
