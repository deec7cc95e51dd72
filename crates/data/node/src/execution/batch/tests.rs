use std::net::{TcpListener, TcpStream};

use net::{Driver, TcpOptions};
use store::{Graveyard, Rng, Store};
use wire::effect::Effect;

use super::*;

fn keyspace() -> Keyspace {
    Keyspace::new(Store::new(1, Graveyard::immediate(), Rng::new(1)), Rng::new(2))
}

/// A batch with these requests, each line those of one client.
fn batch(inputs: &[&str]) -> Batch {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let token = Driver::new().unwrap().adopt(socket, &TcpOptions::default()).unwrap();
    let mut batch = Batch::default();
    for input in inputs {
        let bytes = input.replace("; ", "\r\n") + "\r\n";
        let (mut parser, limits) = (RequestParser::new(), RequestLimits::default());
        batch.add(token, 0, bytes.into_bytes(), &mut parser, &limits, usize::MAX);
    }
    batch
}

fn slots(batch: &Batch) -> Vec<Option<Slot>> {
    batch.requests.iter().map(|request| request.slot).collect()
}

#[test]
fn requests_that_look_alike_are_told_apart() {
    let requests =
        "GET a; GET b; get c; GET; CLIENT ID; CLIENT GETNAME; CLIENT; TTL a; DEL a; DEL b c";
    let batch = batch(&[requests, "DEL a"]);
    let names = batch.requests.iter().map(|request| match request.resolved {
        Resolved::Known { spec, .. } => spec.name,
        _ => "",
    });
    let expect =
        ["get", "get", "get", "", "client|id", "client|getname", "", "ttl", "del", "del", "del"];
    assert_eq!(names.collect::<Vec<_>>(), expect);
}

#[test]
fn the_first_key_of_each_request_tells_its_slot() {
    let mut batch = batch(&["GET a; PING; MSET b 1 c 2", "OBJECT ENCODING d; NOTHING e"]);
    batch.prefetch(0, &keyspace());
    let of = |key: &str| Some(Slot::of(key.as_bytes()));
    assert_eq!(slots(&batch), [of("a"), None, of("b"), of("d"), None]);
}

#[test]
fn a_group_ends_with_many_arguments() {
    let mget = format!("MGET{}", " k".repeat(GROUP_ARGS / 2));
    let mut batch = batch(&[[mget.as_str(); 5].join("; ").as_str()]);
    let keys = keyspace();
    for (index, end) in [(0, 2), (1, 2), (2, 4), (4, 5)] {
        batch.prefetch(index, &keys);
        assert_eq!(batch.fetched, end, "before request {index}");
    }
}

#[test]
fn requests_that_are_passed_over_are_not_fetched() {
    let (count, keys) = (10 * GROUP_COMMANDS, keyspace());
    let mut batch = batch(&[["GET k"; 10 * GROUP_COMMANDS].join("; ").as_str()]);
    batch.prefetch(0, &keys);
    let next = batch.groups[0].end;
    assert_eq!((batch.fetched, next), (GROUP_COMMANDS, GROUPS * GROUP_COMMANDS));
    batch.prefetch(count - 1, &keys);
    let slots = slots(&batch);
    assert!(slots[..next].iter().all(Option::is_some) && slots[count - 1].is_some());
    assert!(slots[next..count - 1].iter().all(Option::is_none));
    assert_eq!(batch.fetched, count);
}

/// A script that runs for long has the inputs of others withdrawn, while its own client may have sent more.
#[test]
fn withdrawn_requests_are_left_out() {
    let mut batch = batch(&["GET a; GET b", "GET c"]);
    drop(batch.inputs[1].withdraw());
    batch.prefetch(1, &keyspace());
    assert_eq!(slots(&batch), [None, Some(Slot::of(b"b")), None]);
}

#[test]
fn elements_are_fetched_where_collections_are_large() {
    let mut keys = keyspace();
    let value = [b'v'; 100];
    keys.apply(Effect::HashSet { key: b"small", pairs: vec![b"f", b"v"] }).unwrap();
    keys.apply(Effect::HashSet { key: b"large", pairs: vec![b"f", &value] }).unwrap();
    let check = |requests: &str, expect: bool| {
        let mut batch = batch(&[requests]);
        batch.prefetch(0, &keys);
        assert_eq!(batch.has_met_large, expect, "{requests}");
    };
    check("HGET small f; HSET small f 1 g 2; HGET missing f", false);
    check("HGET small f; HGET large f", true);
    check("HMGET large f g", true);
    check("HLEN large; GET large", false);
}

#[test]
fn keys_that_an_argument_counts_are_fetched_ahead() {
    for (request, count) in [
        ("EVAL x 2 a b c", 2),
        ("ZUNION 1 a", 1),
        ("EVAL x 0 a", 0),
        ("EVAL x -1", 0),
        ("EVAL x 9 a", 0),
    ] {
        let mut batch = batch(&[request]);
        batch.begin_group(0, &keyspace());
        assert_eq!((batch.groups[0].keys.len(), slots(&batch)), (count, vec![None]), "{request}");
    }
}
