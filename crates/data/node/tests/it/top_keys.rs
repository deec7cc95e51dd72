//! The keys that clients use, as the cluster is told of them.

use api::{HotKey, TopKeys};
use base::Slot;
use testkit::wait::eventually;
use wire::resp::response::Response;

use crate::shard::{Agent, call, free_endpoint, one_node, text};

/// A lease that outlasts the test.
const LONG_MS: u64 = 600_000;

fn top_keys(agent: &mut Agent) -> TopKeys {
    match agent.say("TOPKEYS") {
        Response::Bulk(json) => serde_json::from_slice(&json).unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn keys_are_known_by_what_clients_do_with_them() {
    let (_dir, _node, mut agent) = one_node();
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    assert_eq!(top_keys(&mut agent), TopKeys::default());

    for _ in 0..50 {
        call(&mut client, "GET often");
    }
    call(&mut client, "MULTI");
    for _ in 0..30 {
        call(&mut client, "INCR queued");
    }
    call(&mut client, "EXEC");
    let script = b"for i = 1, 20 do redis.call('GET', KEYS[1]) end return 'done'";
    let answer = client.call(&[b"EVAL", script, b"1", b"scripted"]).unwrap();
    assert_eq!(text(&answer), "done");
    let large = "v".repeat(1 << 20);
    client.call(&[b"SET", b"\xffwide\n", large.as_bytes()]).unwrap();
    call(&mut client, "SELECT 3");
    call(&mut client, "RPUSH list a b c");

    let hot = top_keys(&mut agent).hot;
    let names = |told: &[HotKey]| told.iter().map(|told| told.key.clone()).collect::<Vec<_>>();
    assert_eq!(names(&hot.by_ops)[..3], ["often", "queued", "scripted"]);
    assert_eq!(hot.by_ops[0].slot, Slot::of(b"often").get());
    assert_eq!(names(&hot.by_bytes)[0], r"\xffwide\n");
    eventually("the large keys", || {
        let big = top_keys(&mut agent).big;
        let (wide, list) = (big.by_memory.first()?, big.by_elements.first()?);
        let is_wide = (wide.key.as_str(), wide.kind.as_str()) == (r"\xffwide\n", "string");
        let is_list = (list.key.as_str(), list.db, list.elements) == ("list", 3, 3);
        (is_wide && wide.memory_bytes > 1 << 20 && is_list).then_some(())
    });
    call(&mut client, "FLUSHALL");
    assert_eq!(top_keys(&mut agent).big, Default::default());
}
