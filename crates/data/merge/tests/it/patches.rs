//! What a change inside a long value costs, and the repairs that the examples of conflicts do not reach.

use merge::{Hold, KeyFilter, Membership, RESENT_BYTES_MAX, Receipt, Redo, Via};

use crate::node::Node;
use crate::trio::{A, B, C, START, Trio};

const LONG_BYTES: usize = 100_000;

fn with_long_values() -> Trio {
    let (mut trio, long) = (Trio::new(&KeyFilter::default()), "x".repeat(LONG_BYTES));
    trio.run(C, &format!("SET k {long}; JSON.SET doc $ [0,\"{long}\"]"));
    trio.settle();
    trio
}

/// The bytes of the batches of all regions.
fn sent_bytes(trio: &Trio) -> usize {
    trio.nodes.iter().flat_map(|node| node.batches(node.member.region)).map(|it| it.len()).sum()
}

fn assert_equal(trio: &Trio) {
    assert!(trio.show(A) == trio.show(B) && trio.show(B) == trio.show(C));
}

#[test]
fn changes_of_one_region_after_another_send_no_copy() {
    let mut trio = with_long_values();
    let before = sent_bytes(&trio);
    for region in [A, A, B, C, B, A] {
        trio.run(region, &format!("APPEND k a; SETRANGE k 7 {region}; JSON.SET doc $[0] {region}"));
        trio.exchange();
    }
    trio.settle();
    assert_equal(&trio);
    assert!(sent_bytes(&trio) - before < LONG_BYTES / 10);
}

#[test]
fn a_conflict_costs_one_copy_however_many_patches_were_missed() {
    let mut trio = with_long_values();
    let before = sent_bytes(&trio);
    trio.run(B, "SET k short");
    trio.send(B, C).unwrap();
    trio.set_time(START.plus_ms(1));
    for _ in 0..20 {
        trio.run(A, "APPEND k a");
        trio.send(A, B).unwrap();
    }
    trio.settle();
    assert_equal(&trio);
    assert!(trio.show(B).ends_with(&format!("x{}", "a".repeat(20))));
    assert_eq!((sent_bytes(&trio) - before) / LONG_BYTES, 1);
}

/// A's patch has reached B and C, and B has missed it. Then A is lost.
fn lose_the_writer(has_c_missed_it: bool) -> (Trio, Receipt) {
    let mut trio = with_long_values();
    trio.run(B, "SET k short");
    if has_c_missed_it {
        trio.send(B, C).unwrap();
    }
    trio.set_time(START.plus_ms(1));
    trio.run(A, "APPEND k a");
    trio.send(A, B).unwrap();
    let batches = trio.nodes[A].batches(trio.nodes[A].member.region);
    batches.iter().for_each(|batch| _ = trio.nodes[C].receive(batch, Via::Origin).unwrap());
    let lost = trio.nodes[A].member;
    let receipt = trio.nodes[B].shard.receipt(lost);
    for step in [Membership::Seal(lost), Membership::Retire(lost)] {
        for Node { shard, data, .. } in &mut trio.nodes[B..] {
            shard.change_membership(data, step.clone());
        }
    }
    for (from, to) in [(B, C), (C, B)] {
        trio.send(from, to).unwrap();
    }
    assert!(trio.show(B) == trio.show(C));
    (trio, receipt)
}

#[test]
fn any_region_that_has_applied_a_patch_restates_it() {
    assert!(lose_the_writer(false).0.show(B).ends_with("xa"));
}

#[test]
fn a_patch_that_all_others_have_missed_is_set_aside_when_its_region_returns() {
    let (trio, receipt) = lose_the_writer(true);
    assert!(trio.show(B).ends_with("k = short"));
    let [a, b, _] = &trio.nodes;
    let (unsent, _) = a.shard.unsent(&a.data.store, &receipt, a.now);
    let redo = Redo::new(&unsent, b.entry(0, "k"));
    assert!(redo.is_partial && redo.writes.is_empty());
}

#[test]
fn a_batch_that_needs_many_restatements_is_merged_in_several_attempts() {
    let (mut trio, keys) = (Trio::new(&KeyFilter::default()), 0..34);
    keys.clone().for_each(|key| trio.run(A, &format!("SET {key} old")));
    trio.settle();
    trio.run(B, "FLUSHDB");
    trio.set_time(START.plus_ms(1));
    keys.for_each(|key| trio.run(A, &format!("SETRANGE {key} {RESENT_BYTES_MAX} x")));
    trio.send(A, B).unwrap();
    trio.nodes[B].mark();
    let batches = trio.nodes[B].batches(trio.nodes[B].member.region);
    let mut attempt = || {
        let results = batches.iter().map(|it| trio.nodes[A].receive(it, Via::Origin));
        results.sum::<Result<usize, Hold>>()
    };
    assert_eq!(attempt(), Err(Hold::Restating));
    assert_eq!(attempt(), Ok(1 + 34));
}
