//! What an index reads, and when: its first build, new fields, its filter, and its debt.

use std::collections::BTreeMap;

use search::{Definition, TextRules};
use store::Rng;
use wire::effect::Effect;

use crate::shards::Shards;

const OLD: &str = "PREFIX 1 doc: SCHEMA t TEXT";
const DOCUMENTS: usize = 300;

fn filled(definition: &str) -> Shards {
    let mut shards = Shards::new(1, definition);
    for key in 0..DOCUMENTS {
        let n = key.to_string();
        shards.put(
            &format!("doc:{key}"),
            &[
                ("t", b"lamp"),
                ("u", ["desk", "desk chair"][key % 2].as_bytes()),
                ("n", n.as_bytes()),
            ],
        );
    }
    shards
}

#[test]
fn new_fields_are_filled_while_the_old_fields_answer() {
    let (new, mut shards) = (format!("{OLD} u TEXT n NUMERIC"), filled(OLD));
    shards.settle();
    shards.redefine(&format!("{OLD} u TEXT"));
    for step in 0..20 {
        if step == 10 {
            shards.redefine(&new);
        }
        shards.put("doc:7", &[("t", b"lamp"), ("u", b"desk chair"), ("n", b"7")]);
        shards.0[0].slice();
        let status = shards.0[0].slice();
        assert!(status.is_current && status.build.is_some(), "{status:?}");
        assert_eq!((status.index.len(), status.index.filled_fields()), (DOCUMENTS as u64, 1));
    }
    let options = "WITHSCORES LIMIT 0 300";
    for query in ["lamp chair", "@n:[5 50] desk"] {
        assert_eq!(shards.keys(query, options), filled(&new).keys(query, options));
    }
}

#[test]
fn any_other_change_of_the_definition_builds_the_index_again() {
    let mut shards = filled(OLD);
    shards.settle();
    shards.redefine("PREFIX 1 doc:29 FILTER @n>295 SCHEMA t TEXT n NUMERIC");
    assert_eq!(shards.keys("lamp", ""), "doc:296 doc:297 doc:298 doc:299");
    shards.put("doc:297", &[("t", b"lamp"), ("n", b"1")]);
    shards.put("doc:29", &[("t", b"lamp"), ("n", b"999")]);
    shards.put("doc:1", &[("t", b"lamp"), ("n", b"999")]);
    assert_eq!(shards.keys("lamp", ""), "doc:29 doc:296 doc:298 doc:299");
}

#[test]
fn many_indexes_read_only_their_own_keys() {
    let mut shards = filled(OLD);
    for tenant in 100..200 {
        let (name, words) =
            (tenant.to_string(), format!("PREFIX 2 doc:{tenant} doc:{tenant}x SCHEMA n NUMERIC"));
        let (name, words) = (name.as_bytes(), words.split(' ').map(str::as_bytes).collect());
        let definition = &Definition::Index(words, TextRules::Unicode).encode(name).unwrap();
        shards.0[0].store.apply(0, &Effect::IndexSet { name, definition }).unwrap();
    }
    shards.settle();
    assert_eq!(shards.0[0].indexes.reads(), DOCUMENTS as u64 + 100);
    assert_eq!(shards.0[0].indexes.totals(), [101, DOCUMENTS as u64 + 100, 0]);
    shards.put("doc:150x", &[("n", b"1")]);
    shards.settle();
    assert_eq!(shards.0[0].indexes.reads(), DOCUMENTS as u64 + 102);
}

#[test]
fn the_debt_counts_memory_only_for_new_documents() {
    let mut shards = filled(OLD);
    let debt = |shards: &mut Shards| {
        let member = &mut shards.0[0];
        member.indexes.has_work(&mut member.store);
        member.indexes.debt(&member.store)
    };
    assert_eq!(debt(&mut shards).unread, DOCUMENTS);
    shards.settle();
    // If a removal counted, each eviction would cause the next eviction.
    shards.put("doc:1", &[]);
    shards.put("doc:2", &[("t", b"desk")]);
    assert_eq!((debt(&mut shards).noted, debt(&mut shards).added_bytes), (2, 0));
    shards.put("doc:new", &[("t", b"desk")]);
    assert!(debt(&mut shards).added_bytes > 0);
    shards.settle();
    assert_eq!(debt(&mut shards), search::Debt::default());
}

#[test]
fn a_graph_begins_when_the_first_build_has_ended() {
    let mut shards = Shards::new(1, "SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2");
    for key in 0..DOCUMENTS {
        shards.put(&key.to_string(), &[("v", &(key as f32).to_le_bytes())]);
    }
    let member = &mut shards.0[0];
    while !member.slice().is_current {
        assert!(member.indexes.take_graph_jobs().is_empty());
    }
    assert!(!member.indexes.take_graph_jobs().is_empty());
}

#[test]
fn a_query_that_waits_for_written_keys_asks_to_hold_the_writers() {
    let mut shards = filled(OLD);
    shards.0[0].slice();
    shards.put("doc:new", &[("t", b"desk")]);
    shards.put("doc:newer", &[("t", b"desk")]);
    // The writers have not caused the first build.
    assert!(!shards.0[0].slice().is_current && !shards.0[0].indexes.take_is_query_behind());
    shards.settle();
    (0..10).for_each(|key| shards.put(&format!("doc:{key}"), &[("t", b"desk")]));
    let member = &mut shards.0[0];
    for _ in 1..10 {
        assert!(!member.slice().is_current && member.indexes.take_is_query_behind());
    }
    assert!(member.slice().is_current && !member.indexes.take_is_query_behind());
}

#[test]
fn terms_that_begin_alike_stay_apart_while_they_come_and_go() {
    let tags = Vec::from_iter((0..40).map(|at| "a".repeat(8 + at / 5) + &(at % 5).to_string()));
    let (mut shards, mut rng) = (Shards::new(1, "SCHEMA t TAG"), Rng::new(1));
    let mut tag_of = BTreeMap::new();
    for _ in 0..300 {
        for _ in 0..10 {
            // The first tags have many documents, and the last tags often have none.
            let at = (rng.next_u64() % (1 + rng.next_u64() % 40)) as usize;
            let key = (10 + rng.next_u64() % 90).to_string();
            shards.put(&key, &[("t", tags[at].as_bytes())]);
            tag_of.insert(key, at);
        }
        for (at, tag) in tags.iter().enumerate().step_by(3) {
            let keys = tag_of.iter().filter(|(_, own)| **own == at).map(|(key, _)| &key[..]);
            let found = shards.keys(&format!("@t:{{{tag}}}"), "LIMIT 0 100");
            assert_eq!(found, Vec::from_iter(keys).join(" "), "{tag}");
        }
    }
}
