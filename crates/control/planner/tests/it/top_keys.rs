//! Questions for the top keys of an instance: who is asked, who is heard, and what comes of it.

use std::collections::BTreeMap;

use api::{BigKey, HotKey, TopKeysAnswer};
use base::{NodeId, ShardId, Tick, UnixMs};
use planner::observed::Observed;
use serde_json::json;

use crate::sharded::{promote, world};

/// The node tells of one key, by the name of its shard, and of one of its own.
fn answer(node: u32, number: u64) -> TopKeysAnswer {
    let hot = |key: String, ops: u32| json!({"key": key, "slot": 1, "ops_per_second": ops, "bytes_per_second": 0.5});
    let big = json!([{"key": format!("big:{node}"), "slot": 1, "type": "list", "memory_bytes": 100 * node, "elements": node}]);
    let hot =
        json!([hot(format!("shared:{}", node.div_ceil(2)), 10), hot(format!("own:{node}"), node)]);
    let keys = json!({"hot": {"by_ops": hot, "by_bytes": hot}, "big": {"by_memory": big, "by_elements": big}});
    TopKeysAnswer { node: NodeId(node), number, keys: serde_json::from_value(keys).expect("keys") }
}

#[test]
fn the_nodes_of_an_instance_answer_together() {
    let mut state = world();
    (0..3).for_each(|shard| promote(&mut state, shard, 2 * shard + 1));
    let mut observed = Observed::new(Tick(0));
    let questions = &mut observed.top_keys;
    let at = |ms| Tick(0).plus_ms(ms);
    let number = questions.ask("shop", at(0), UnixMs(50));
    assert_eq!(questions.wanted(&state, "a"), BTreeMap::from([(NodeId(1), 50), (NodeId(4), 50)]));
    questions.hear(&state, "b", answer(1, number));
    questions.hear(&state, "a", answer(1, number - 1));
    assert_eq!(questions.silent(&state, "shop", number).len(), 6, "another host, another question");
    for node in 1..=5 {
        let host = state.nodes[&NodeId(node)].host.clone();
        questions.hear(&state, &host, answer(node, number));
    }

    let hot = questions.hot(&state, "shop", number, 3);
    assert_eq!(hot.silent, [NodeId(6)]);
    let told =
        |key: &HotKey| (key.key.clone(), key.shard, key.ops_per_second, key.bytes_per_second);
    let shared = |number: u32, ops: f64, bytes: f64| {
        (format!("shared:{number}"), Some(ShardId(number - 1)), ops, bytes)
    };
    let expect = [shared(1, 20.0, 1.0), shared(2, 20.0, 1.0), shared(3, 10.0, 0.5)];
    assert_eq!(hot.by_ops.iter().map(told).collect::<Vec<_>>(), expect);
    // Replicas hold the same.
    let big = questions.big(&state, "shop", number, 2);
    let told = |key: &BigKey| (key.key.clone(), key.shard);
    let expect = [("big:5".to_owned(), Some(ShardId(2))), ("big:3".to_owned(), Some(ShardId(1)))];
    assert_eq!(big.by_memory.iter().map(told).collect::<Vec<_>>(), expect);

    // Nodes are asked once a second, by another number whatever the clock says, and what is old is forgotten.
    assert_eq!(questions.ask("shop", at(999), UnixMs(60)), number);
    let next = questions.ask("shop", at(1_000), UnixMs(40));
    assert_eq!((next, questions.wanted(&state, "a").len()), (51, 2));
    assert_eq!(questions.silent(&state, "shop", number), [NodeId(6)]);
    observed.refresh(&state, at(11_000));
    assert!(observed.top_keys.wanted(&state, "a").is_empty());
    assert_eq!(observed.top_keys.silent(&state, "shop", number).len(), 6);
}
