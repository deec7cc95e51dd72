//! What a receiver takes and refuses, and what stays in its region.

use base::UnixMs;
use base::skew::SKEW_MS_MAX;
use merge::{
    ALL_SLOTS, AWAY_GRACE_MS, Batch, DecodeError, Hold, KeyFilter, LoadError, Membership, Mode,
    Note, Refusal, Shard, Via, Waiting,
};
use store::{Db, Rng, Value};
use wire::stream::StreamId;

use crate::node::{Node, Record, data_of, member};
use crate::trio::{A, B, C, START, Trio};

fn trio() -> Trio {
    Trio::new(&KeyFilter::default())
}

fn order(node: &mut Node, step: Membership) {
    node.shard.change_membership(&mut node.data, step);
}

#[test]
fn a_batch_counts_once_and_only_in_its_turn() {
    let mut trio = trio();
    trio.settle();
    for _ in 0..2 {
        trio.run(A, "RPUSH k a");
        trio.nodes[A].mark();
    }
    let batches = trio.nodes[A].batches(member(A, 1).region);
    let [first, second] = batches.last_chunk().unwrap();
    trio.send(B, A).unwrap();
    let receiver = &mut trio.nodes[B];
    batches[..batches.len() - 2]
        .iter()
        .for_each(|old| assert_eq!(receiver.receive(old, Via::Origin), Ok(0)));
    let results = [second, first, first, second].map(|batch| receiver.receive(batch, Via::Origin));
    assert_eq!(results, [Err(Hold::Gap), Ok(1), Ok(0), Ok(1)]);
    assert_eq!(trio.send(B, A), Ok(0), "nothing is echoed");
    assert_eq!(trio.show(B), "k = [a, a]");
}

#[test]
fn a_clock_that_is_far_ahead_does_not_drag_the_others() {
    let mut trio = trio();
    trio.settle();
    trio.nodes[A].now = START.plus_ms(4 * SKEW_MS_MAX);
    trio.nodes[A].shard.mode = Mode::ClockOff;
    assert_eq!(trio.send(A, B), Ok(0), "its heartbeats leave the wrong time out");
    trio.nodes[A].shard.mode = Mode::Writable;
    trio.run(A, "SET k a");
    assert_eq!(trio.send(A, B), Err(Hold::Ahead));
    trio.nodes[B].now = START.plus_ms(3 * SKEW_MS_MAX);
    assert_eq!(trio.send(A, B), Ok(1));
}

#[test]
fn a_full_region_holds_only_new_batches_that_add_data() {
    let mut trio = trio();
    trio.run(A, "SET k v; RPUSH l x y; HSET h f v g v; INCRBY n 1");
    trio.exchange();
    trio.nodes[B].shard.is_full = true;
    trio.run(A, "DEL k; LPOP l; HDEL h f; EXPIRE h 5; evict n");
    assert_eq!(trio.send(A, B), Ok(5));
    trio.run(A, "SET k v");
    assert_eq!(trio.send(A, B), Err(Hold::Full));
    assert_eq!(trio.show(B), "h = {g: v} (TTL 5); l = [y]");
    trio.nodes[B].shard.is_full = false;
    assert_eq!(trio.send(A, B), Ok(1));
}

#[test]
fn the_eviction_of_an_older_read_only_region_reaches_all() {
    let mut trio = trio();
    trio.run(A, "SET k v");
    trio.settle();
    trio.nodes[B].shard.mode = Mode::ReadOnly;
    assert_eq!(trio.nodes[B].run(0, "DEL k"), Err(Refusal::ReadOnly));
    trio.run(B, "evict k");
    trio.settle();
    assert_eq!([A, B, C].map(|region| trio.show(region)), ["no key"; 3]);
}

#[test]
fn keys_outside_of_the_filter_and_functions_stay_in_their_region() {
    let mut trio = Trio::new(&KeyFilter(vec![Box::from(&b"cart:*"[..])]));
    trio.run(B, "SET cart:1 b; SET own b; INCRBYFLOAT n 1; FUNCTION LOAD library");
    trio.settle();
    assert_eq!(trio.show(A), "cart:1 = b");
    assert!(trio.nodes[A].data.store.libraries().is_empty());
    trio.run(A, "FLUSHALL");
    trio.settle();
    assert_eq!(trio.show(B), "n = 1; own = b");
}

#[test]
fn the_region_of_the_winner_reports_a_conflict() {
    let mut trio = trio();
    trio.run(A, "SET k a; SADD s m");
    trio.set_time(START.plus_ms(1));
    trio.run(B, "SET k b; SADD s m");
    trio.settle();
    assert_eq!(trio.nodes[B].data.conflicts, [("k".into(), "a".into())]);
    assert_eq!(trio.nodes[A].data.conflicts, []);
}

fn is_final(trio: &Trio, region: usize, key: &str, at: base::UnixMs) -> bool {
    let node = &trio.nodes[region];
    let waiting = Waiting { now: node.now, read_only: &[], is_memory_short: false };
    node.shard.is_deadline_final(0, key.as_bytes(), None, at, waiting)
}

#[test]
fn an_expiry_waits_neither_for_a_read_only_region_nor_in_want_of_memory() {
    let mut trio = trio();
    trio.run(A, "SET k v EX 1");
    trio.settle();
    let members = [B, C].map(|region| trio.nodes[region].member);
    for (ms, read_only, is_memory_short, expected) in [
        (1_001, &members[..], false, true),
        (60_000, &members[..1], false, false),
        (1_001, &members[..1], true, false),
        (3_000, &members[..1], true, true),
    ] {
        let waiting = Waiting { now: START.plus_ms(ms), read_only, is_memory_short };
        let found =
            trio.nodes[A].shard.is_deadline_final(0, b"k", None, START.plus_ms(1000), waiting);
        assert_eq!(found, expected, "{waiting:?}");
    }
}

#[test]
fn a_full_region_takes_a_batch_that_evicts_as_much_as_it_adds() {
    let mut trio = trio();
    trio.run(A, "SET old v");
    trio.exchange();
    trio.nodes[B].shard.is_full = true;
    trio.run(A, "evict old; SET new v");
    assert_eq!(trio.send(A, B), Ok(2));
    trio.run(A, &format!("evict new; SET large {}", "v".repeat(1000)));
    assert_eq!(trio.send(A, B), Err(Hold::Full));
}

#[test]
fn a_deadline_is_final_when_all_regions_were_heard_after_it() {
    let mut trio = trio();
    trio.set_time(START.plus_ms(2000));
    trio.nodes[A].mark();
    trio.send(B, A).unwrap();
    assert!(!is_final(&trio, A, "k", START.plus_ms(1000)));
    trio.send(C, A).unwrap();
    assert!(is_final(&trio, A, "k", START.plus_ms(1000)));
}

#[test]
fn a_fast_clock_in_another_region_makes_no_deadline_final() {
    let mut trio = trio();
    trio.nodes[C].now = START.plus_ms(60_000);
    trio.run(A, "SET lock x EX 30");
    (0..3).for_each(|_| trio.exchange());
    assert!(!is_final(&trio, C, "lock", START.plus_ms(30_000)));
}

#[test]
fn while_a_region_is_away_the_deadlines_that_it_cannot_know_are_final() {
    let mut trio = trio();
    trio.run(A, "SET known v EX 1000; HSET h known v; HEXPIRE h 1000 FIELDS 1 known");
    trio.settle();
    trio.set_time(START.plus_ms(1));
    trio.run(A, "SET early v EX 1");
    trio.set_time(START.plus_ms(AWAY_GRACE_MS));
    assert!(!is_final(&trio, A, "early", START.plus_ms(1001)), "no region is away yet");
    trio.set_time(START.plus_ms(AWAY_GRACE_MS + 1));
    trio.run(
        A,
        "SET late v EX 10; INCRBY n 1; EXPIRE n 10; HSET h late v; HEXPIRE h 10 FIELDS 1 late",
    );
    trio.run(B, "SET other v EX 10");
    trio.run(C, "PERSIST known; HPERSIST h FIELDS 1 known");
    trio.send(B, A).unwrap();
    let due = START.plus_ms(1_000_000);
    let finals = |trio: &Trio| {
        let keys = ["known", "early", "late", "n", "other"].map(|key| (key, None));
        let all = keys.into_iter().chain([("h", Some("known")), ("h", Some("late"))]);
        let waiting = Waiting { now: trio.nodes[A].now, read_only: &[], is_memory_short: false };
        let finals = all.filter(|(key, field)| {
            trio.nodes[A].shard.is_deadline_final(
                0,
                key.as_bytes(),
                field.map(str::as_bytes),
                due,
                waiting,
            )
        });
        Vec::from_iter(finals.map(|(key, field)| format!("expire {key} {}", field.unwrap_or(""))))
    };
    assert!(finals(&trio).is_empty(), "B is not away, and has not reached the deadlines");
    trio.set_time(due.plus_ms(1));
    trio.send(B, A).unwrap();
    assert_eq!(finals(&trio), ["expire early ", "expire late ", "expire n ", "expire h late"]);
    finals(&trio).iter().for_each(|command| trio.run(A, command.trim_end()));
    trio.settle();
    for region in [A, B, C] {
        let expected = "h = {known: v}; known = v; other = v (TTL 20)";
        assert_eq!(trio.show(region), expected);
    }
}

/// Region A has folded the increment that outlived the DEL, and the others have not.
#[test]
fn an_eviction_after_a_del_removes_a_counter_everywhere() {
    let mut trio = trio();
    trio.settle();
    trio.run(A, "INCRBY k 1");
    trio.exchange();
    trio.set_time(START.plus_ms(1));
    trio.run(A, "INCRBY k 1");
    trio.nodes[B].now = START.plus_ms(10);
    trio.run(B, "DEL k");
    let first = [(A, B), (C, B), (A, C), (C, A), (B, A), (B, C)];
    for (from, to) in first.into_iter().chain([(A, C), (C, A), (A, B), (C, B), (B, A)]) {
        trio.send(from, to).unwrap();
    }
    trio.nodes[A].shard.collect(usize::MAX);
    trio.run(C, "evict k");
    trio.settle();
    assert_eq!([A, B, C].map(|region| trio.show(region)), ["no key"; 3]);
}

#[test]
fn a_late_entry_waits_in_a_group_and_leaves_the_rest_alone() {
    let mut trio = trio();
    trio.run(A, "XADD k 5-0 f a; XADD k 6-0 f a; XDEL k 6-0; XGROUP CREATE k g 0");
    trio.run(A, "XREADGROUP GROUP g c STREAMS k >");
    trio.run(B, "XADD k 1-0 f b");
    trio.settle();
    assert_eq!(trio.show(A), "k = {1-0: b, 5-0: a} (g: 1-0 5-0)");
    let Value::Stream(stream) = trio.nodes[A].entry(0, "k").unwrap().value() else { panic!() };
    let sixth = StreamId::new(6, 0);
    assert_eq!((stream.last_id(), stream.max_deleted(), stream.entries_added()), (sixth, sixth, 3));
    let group = stream.group(b"g").unwrap();
    assert!(group.consumer(b"c").unwrap().pending().eq([StreamId::new(5, 0)]));
    assert!(merge::waiting(group).eq([StreamId::new(1, 0)]));
    let [a, b] = [A, B].map(|region| merge::digest(trio.nodes[region].entry(0, "k").unwrap()));
    assert_eq!(a, b);
}

#[test]
fn a_member_that_was_shut_out_is_refused_and_learns_of_its_unsent_flush() {
    let mut trio = trio();
    trio.settle();
    trio.nodes[C].run(1, "FLUSHDB").unwrap();
    trio.run(A, "SET k a");
    let receipt = trio.nodes[A].shard.receipt(member(C, 1));
    for region in [A, B] {
        order(&mut trio.nodes[region], Membership::Seal(member(C, 1)));
        assert_eq!(trio.send(C, region), Err(Hold::NoMember));
        order(&mut trio.nodes[region], Membership::Retire(member(C, 1)));
    }
    [(A, B), (B, A)].into_iter().for_each(|(from, to)| _ = trio.send(from, to).unwrap());
    assert_eq!(trio.send(A, C), Err(Hold::ShutOut));
    let (_, flushes) = trio.nodes[C].shard.unsent(&trio.nodes[C].data.store, &receipt, START);
    assert_eq!(flushes.iter().map(|flush| flush.db).collect::<Vec<_>>(), [Some(1)]);
}

#[test]
fn a_member_that_was_shut_out_brings_no_expired_key_back() {
    let mut trio = trio();
    trio.run(A, "SET k 5 EX 10; HSET h f 1 g 1; HEXPIRE h 10 FIELDS 1 f");
    trio.settle();
    trio.run(C, "INCRBY k 1; HINCRBY h f 1; HINCRBY h g 1");
    let receipt = trio.nodes[A].shard.receipt(member(C, 1));
    let Node { shard, data, .. } = &trio.nodes[C];
    let count_at = |ms| shard.unsent(&data.store, &receipt, START.plus_ms(ms)).0.len();
    assert_eq!([9_999, 10_000].map(count_at), [5, 1]);
}

#[test]
fn stamps_take_less_memory_than_small_values_while_a_region_is_away() {
    let mut trio = trio();
    let value = "v".repeat(64);
    // So many keys have just made a page grow: that is when it is emptiest.
    (0..1793).for_each(|number| trio.run(A, &format!("SET {{key}}:{number:010} {value}")));
    let node = &mut trio.nodes[A];
    node.shard.collect(usize::MAX);
    let data: usize = node.data.store.db(0).iter().map(|entry| Db::usage_of(entry, 0)).sum();
    assert_eq!(node.shard.stamped_keys(), 1793);
    assert!(node.shard.stamp_bytes() < data, "{} of {data} bytes", node.shard.stamp_bytes());
    trio.settle();
}

#[test]
fn stamps_do_not_grow_with_the_writes_to_one_key() {
    let mut trio = trio();
    let mut bytes_after = |rounds: usize| {
        for _ in 0..rounds {
            [A, B].into_iter().for_each(|region| {
                trio.run(region, "INCRBY n 1; SET n 5; INCRBY n 1; ZINCRBY z 1 m; SET k v")
            });
            [(A, B), (B, A)].into_iter().for_each(|(from, to)| _ = trio.send(from, to).unwrap());
        }
        trio.nodes[A].shard.collect(usize::MAX);
        trio.nodes[A].shard.stamp_bytes()
    };
    assert_eq!(bytes_after(2), bytes_after(50));
}

#[test]
fn the_memory_of_stamps_counts_before_it_is_measured() {
    for command in ["INCRBY {n}:# 1", "HINCRBY h # 1", "SADD m #", "SET {s}:# v"] {
        let mut trio = trio();
        for number in 10_000..12_000 {
            trio.run(A, &command.replace('#', &number.to_string()));
        }
        let shard = &mut trio.nodes[A].shard;
        let estimated = shard.stamp_bytes();
        shard.collect(usize::MAX);
        let measured = shard.stamp_bytes();
        assert!(estimated.abs_diff(measured) < measured / 4, "{command}: {estimated}, {measured}");
    }
}

#[test]
fn the_stamps_that_only_a_checkpoint_still_has_are_counted() {
    let mut trio = trio();
    (0..100).for_each(|number| trio.run(A, &format!("INCRBY {{n}}:{number} 1")));
    let bytes = trio.nodes[A].shard.stamp_bytes();
    let checkpoint = trio.nodes[A].shard.save_in_parts();
    assert_eq!(trio.nodes[A].shard.bytes_kept_for_checkpoint(), 0);
    trio.run(A, "INCRBY {n}:0 1; INCRBY {n}:1 1");
    assert!((bytes * 9 / 10..=bytes).contains(&trio.nodes[A].shard.bytes_kept_for_checkpoint()));
    drop(checkpoint);
    assert_eq!(trio.nodes[A].shard.bytes_kept_for_checkpoint(), 0);
}

const EVERY_EDIT: &str = "SET s 1 EX 5; INCRBY s 1; SET s 2; HSET h f 1 g 2; HINCRBY h f 1; HEXPIRE h 5 FIELDS 1 f; HDEL h g; \
    SADD m a; ZADD z 1 m; ZINCRBY z 0.5 m; RPUSH l a b c; LSET l 4 x; LREM l 0 y; LPUSH l d; RPOP l; XADD x 3-1 f v; \
    XADD x 9-1 f v; XDEL x 5-0; DEL old; SET k v; PFADD p a b; PFADD p 1:40; XGROUP CREATE x g 0; \
    XREADGROUP GROUP g c STREAMS x >; XACK x g 9-1; XGROUP SETID x g $; XGROUP CREATE x h $; XGROUP DESTROY x h";

/// A has made every kind of edit, and B has not received them.
fn busy_trio() -> Trio {
    let mut trio = trio();
    trio.run(A, "RPUSH l x y z; XADD x 2-0 f v; HSET old f v");
    trio.settle();
    trio.run(B, "XADD x 5-0 f v");
    trio.exchange();
    trio.send(A, B).unwrap();
    trio.run(A, EVERY_EDIT);
    trio.nodes[A].run(1, "FLUSHDB").unwrap();
    trio.nodes[A].mark();
    trio
}

/// A node with the data and the stamps of another.
fn copy_of(node: &Node) -> Node {
    let mut copy = Node::new(node.member, &KeyFilter::default());
    (copy.data.store, copy.shard, copy.now) =
        (data_of(&node.data.log), node.shard.clone(), node.now);
    copy
}

fn image_of(node: &Node) -> Vec<u8> {
    node.shard.save(&ALL_SLOTS)
}

fn damaged(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=rng.below(3) {
        let at = rng.index(bytes.len());
        bytes[at] = [bytes[at] ^ (1 << rng.below(8)), rng.below(9) as u8, 0xff][rng.index(3)];
    }
    bytes
}

/// Goes on writing, and collects everything.
fn use_up(mut node: Node) {
    EVERY_EDIT.split("; ").for_each(|command| _ = node.run(0, command));
    for region in [A, B, C] {
        order(&mut node, Membership::Retire(member(region, 1)));
    }
    node.shard.collect(usize::MAX);
    node.mark();
    node.shard.collect(usize::MAX);
}

fn mutations() -> u64 {
    std::env::var("MUTATIONS").map_or(3000, |text| text.parse().unwrap())
}

#[test]
fn damaged_batches_and_images_are_refused_or_harmless() {
    let (trio, mut rng) = (busy_trio(), Rng::new(1));
    let batch = trio.nodes[A].batches(member(A, 1).region).pop().unwrap();
    let image = image_of(&trio.nodes[A]);
    let (mut merged, mut loaded) = (0, 0);
    for _ in 0..mutations() {
        let (mut node, bytes) = (copy_of(&trio.nodes[B]), damaged(&batch, &mut rng));
        if Batch::decode(&bytes).is_ok() && node.receive(&bytes, Via::Origin).is_ok() {
            merged += 1;
            use_up(node);
        }
        let mut node = copy_of(&trio.nodes[A]);
        if node.shard.restore(&node.data.store, &damaged(&image, &mut rng)).is_ok() {
            loaded += 1;
            use_up(node);
        }
    }
    assert!(merged > 100 && loaded > 100, "too few have reached the merge: {merged}, {loaded}");
    assert!((0..batch.len()).all(|len| Batch::decode(&batch[..len]).is_err()));
}

#[test]
fn an_image_needs_its_data_and_an_admission() {
    let trio = busy_trio();
    let (image, store) = (image_of(&trio.nodes[A]), &trio.nodes[A].data.store);
    let shard = |region, timeline| Shard::new(member(region, timeline), KeyFilter::default());
    assert_eq!(shard(A, 1).restore(store, &image), Ok(()));
    assert_eq!(shard(A, 1).restore(&trio.nodes[B].data.store, &image), Err(LoadError::Mismatch));
    assert_eq!(shard(B, 2).restore(store, &image), Err(LoadError::NotAdmitted));
}

#[test]
fn slots_that_are_saved_late_are_as_of_the_moment() {
    let mut trio = busy_trio();
    let (parts, image) = (trio.nodes[A].shard.save_in_parts(), image_of(&trio.nodes[A]));
    trio.exchange();
    assert_ne!(image_of(&trio.nodes[A]), image);
    assert_eq!(parts.collect::<Vec<_>>(), [image]);
}

#[test]
fn fenced_slots_stand_still() {
    let mut trio = trio();
    trio.run(A, "SET k a");
    trio.run(B, "SET other b");
    let Node { shard, data, .. } = &mut trio.nodes[A];
    shard.fence(data, ALL_SLOTS, true);
    for command in ["SET k b", "evict k", "FLUSHALL"] {
        assert_eq!(trio.nodes[A].run(0, command), Err(Refusal::Fenced));
    }
    assert_eq!(trio.send(B, A), Ok(0));
    let Node { shard, data, .. } = &mut trio.nodes[A];
    shard.fence(data, ALL_SLOTS, false);
    assert_eq!(trio.send(B, A), Ok(1));
}

#[test]
fn notes_keep_their_bytes() {
    let mut trio = trio();
    trio.set_time(UnixMs(0x0102_0304));
    trio.run(B, "SET k v");
    let Some([Record::Note(bytes), _]) = trio.nodes[B].data.log.last_chunk() else { panic!() };
    let stamp = [1, 0, 0x40, 0x30, 0x20, 0x10, 0, 0];
    let (horizon, key, edits) = ([1, 0, 0, 0, 0, 0, 0, 0], [0, 1, b'k'], [1, 9, 1, b'v', 0]);
    assert_eq!(*bytes, [&[1, 0][..], &stamp, &horizon, &key, &edits].concat());
    assert_eq!(Note::decode(&[2, 0]), Err(DecodeError::Version(2)));
}
