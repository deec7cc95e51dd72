//! An instance that takes over the data of a real redis-server, and its place.

use api::{NodePhase, NodeState, SourceState, SourceStop};
use testkit::client::{Client, Response};
use testkit::differential::{Duel, RedisServer};
use testkit::wait::until;

use crate::interop::{ask, connect, replicaof, write_some};
use crate::shard::{Agent, Node, call, free_endpoint, one_node, text, two_nodes};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;

fn order(redis: &RedisServer, ending: &str) -> String {
    let address = redis.address();
    let (host, port) = address.split_once(':').unwrap();
    format!("SOURCE {{\"host\":\"{host}\",\"port\":{port},\"ending\":\"{ending}\"}}")
}

fn source(state: &NodeState) -> SourceState {
    state.source.clone().unwrap_or_default()
}

fn refusal(client: &mut Client, words: &str) -> String {
    match call(client, words) {
        Response::Error(text) => text,
        other => panic!("{words}: {other:?}"),
    }
}

/// Takes all deadlines off, so that time changes nothing any more.
fn persist_all(redis: &mut Client) {
    for db in 0..3 {
        ask(redis, &format!("SELECT {db}"));
        let script =
            "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('PERSIST', key) end";
        redis.call(&[b"EVAL", script.as_bytes(), b"0"]).unwrap();
    }
    ask(redis, "SELECT 0");
}

#[test]
fn an_instance_takes_over_the_data_and_the_place_of_a_server() {
    let redis = RedisServer::start().expect("redis-server can be started");
    let mut old = connect(&redis.address());
    ask(&mut old, "CONFIG SET repl-diskless-sync-delay 0");
    write_some(&mut old, 1, 1500);
    let (_dir, [one, _two], [mut first, mut second]) = two_nodes();
    first.order(&order(&redis, "no"));
    second.order(&order(&redis, "no"));
    let endpoint = free_endpoint();
    let mut new = first.make_master(1, endpoint, LONG_MS);
    second.make_replica(1, &one);
    assert!(refusal(&mut new, "SET k v").starts_with("READONLY"), "never, not even at first");
    first.until(|state| source(state).is_following());
    let replicas = ask(&mut old, "INFO replication");
    assert!(replicas.contains(",port=0,"), "Sentinel would look for a replica there: {replicas}");
    write_some(&mut old, 2, 1500);
    persist_all(&mut old);

    first.order(&order(&redis, "fence"));
    let state = first.until(|state| {
        let told = source(state);
        told.is_complete && told.differing_keys == Some(0) && told.difference().is_none()
    });
    let values = source(&state).values.unwrap();
    assert!(values.compared >= source(&state).keys && values.incomplete.is_none(), "{values:?}");
    assert_eq!(source(&state).lag_bytes, Some(0));
    assert!(refusal(&mut old, "SET k v").starts_with("NOREPLICAS"), "nobody would hear of it");
    assert!(refusal(&mut new, "SET k v").starts_with("READONLY"), "one after the other");
    let duel = Duel { redis: redis.address(), pollux: endpoint.to_string() };
    let found = duel.compare_keyspace().unwrap();
    assert!(found.is_none(), "{}", found.unwrap());

    first.order("SOURCE -");
    second.order("SOURCE -");
    until("writes are taken", || ask(&mut new, "SET k v") == "+OK\r\n");
    let at = first.state().opid;
    let state = second.until_at(at);
    assert_eq!((state.phase, state.source), (NodePhase::Ready, None));
    let mut reader = Client::connect(&state.readable.unwrap()).unwrap();
    assert_eq!(text(&call(&mut reader, "GET k")), "v");
}

/// As Sentinel does it while an instance follows the old master.
#[test]
fn the_writers_are_stopped_at_the_master_of_a_source_that_became_a_replica() {
    let servers = [RedisServer::start().unwrap(), RedisServer::start().unwrap()];
    let [mut followed, mut promoted] = servers.each_ref().map(|server| connect(&server.address()));
    ask(&mut followed, "SET early 1");
    replicaof(&mut promoted, &servers[0].address());
    let (_dir, _node, mut agent) = one_node();
    agent.order(&order(&servers[0], "no"));
    let mut new = agent.make_master(1, free_endpoint(), LONG_MS);
    agent.until(|state| source(state).is_following());

    until("it is a replica", || ask(&mut promoted, "GET early") == "$1\r\n1\r\n");
    ask(&mut promoted, "REPLICAOF NO ONE");
    replicaof(&mut followed, &servers[1].address());
    ask(&mut promoted, "SET late 1");
    ask(&mut promoted, "CONFIG SET min-replicas-to-write 1");

    agent.order(&order(&servers[0], "fence"));
    let state =
        agent.until(|state| source(state).is_complete && source(state).differing_keys == Some(0));
    assert_eq!(source(&state).master, Some(servers[1].address()));
    assert!(refusal(&mut promoted, "SET lost 1").starts_with("NOREPLICAS"));
    assert_eq!(ask(&mut new, "GET late"), "$1\r\n1\r\n");

    agent.order(&order(&servers[0], "no"));
    until("what was set is set again", || {
        ask(&mut promoted, "CONFIG GET min-replicas-to-write").ends_with("\r\n1\r\n")
    });
}

/// How far the source's stream has come is known to the master alone.
#[test]
fn the_next_master_begins_with_an_image_and_ends_a_fence_that_it_did_not_make() {
    let redis = RedisServer::start().expect("redis-server can be started");
    let mut old = connect(&redis.address());
    ask(&mut old, "CONFIG SET repl-diskless-sync-delay 0");
    ask(&mut old, "SET gone 1");
    ask(&mut old, "CONFIG SET min-replicas-max-lag 0");
    let (_dir, [one, _two], [mut first, mut second]) = two_nodes();
    for agent in [&mut first, &mut second] {
        agent.order(&order(&redis, "fence"));
    }
    first.make_master(1, free_endpoint(), LONG_MS);
    second.make_replica(1, &one);
    first.until(|state| source(state).is_complete);
    second.until(|state| state.followed.0 == 1);
    drop((first, one));

    second.order(&order(&redis, "no"));
    let mut new = second.make_master(2, free_endpoint(), LONG_MS);
    second.until(|state| source(state).is_following());
    second.until(|state| source(state).is_unfenced);
    assert_eq!(ask(&mut old, "DEL gone"), ":1\r\n", "the server takes writes again");
    let lag = ask(&mut old, "CONFIG GET min-replicas-max-lag");
    assert!(lag.ends_with("\r\n0\r\n"), "it was so before: {lag}");
    ask(&mut old, "INCR counter");
    until("the counter is there", || ask(&mut new, "GET counter") == "$1\r\n1\r\n");
    assert_eq!(ask(&mut new, "EXISTS gone"), ":0\r\n");
}

/// An instance of one node that follows a server with two keys.
struct Following {
    redis: RedisServer,
    old: Client,
    new: Client,
    agent: Agent,
    _node: Node,
    _dir: tempfile::TempDir,
}

impl Following {
    fn start() -> Following {
        let redis = RedisServer::start().expect("redis-server can be started");
        let mut old = connect(&redis.address());
        ask(&mut old, "CONFIG SET repl-diskless-sync-delay 0");
        ask(&mut old, "MSET a 1 b 2");
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path(), 1);
        let mut agent = node.agent();
        agent.order(&order(&redis, "no"));
        let new = agent.make_master(1, free_endpoint(), LONG_MS);
        agent.until(|state| source(state).is_following());
        Following { redis, old, new, agent, _node: node, _dir: dir }
    }

    fn until_stopped(&mut self) -> SourceState {
        source(&self.agent.until(|state| source(state).stopped.is_some()))
    }
}

#[test]
fn a_follower_stops_at_a_write_that_it_cannot_carry_out() {
    for (writes, named) in [
        (&["NOSUCHSET a 5"][..], "NOSUCHSET a"),
        (&["LPUSH a 5"], "LPUSH a"),
        (&["MULTI", "LPUSH b 5", "EXEC"], "LPUSH b"),
    ] {
        let mut it = Following::start();
        for write in writes {
            assert_eq!(ask(&mut it.old, &format!("DEBUG REPLICATE {write}")), "+OK\r\n");
        }
        ask(&mut it.old, "SET later 1");
        let told = it.until_stopped();
        assert_eq!((told.stopped, told.is_following()), (Some(SourceStop::WriteFailed), false));
        assert!(told.problem.unwrap().contains(named), "{named}");
        assert_eq!(ask(&mut it.new, "EXISTS later"), ":0\r\n");
        until("the source counts no replica", || {
            ask(&mut it.old, "INFO replication").contains("connected_slaves:0")
        });
    }
}

#[test]
fn a_value_that_differs_is_named_before_a_cutover() {
    let mut it = Following::start();
    ask(&mut it.old, "DEBUG REPLICATE SET b other");
    until("the write is there", || ask(&mut it.new, "GET b").contains("other"));
    it.agent.order(&order(&it.redis, "fence"));
    let told = source(&it.agent.until(|state| source(state).is_complete));
    let expect =
        "1 of 2 compared values differ from those of the source, first \"b\" in database 0";
    assert_eq!(told.difference().as_deref(), Some(expect));
}

#[test]
fn a_source_that_begins_again_without_its_keys_empties_nothing() {
    let mut it = Following::start();
    // As after a restart: no keys, and another history.
    for words in ["MULTI", "CLIENT KILL TYPE replica", "FLUSHALL", "DEBUG CHANGE-REPL-ID", "EXEC"] {
        ask(&mut it.old, words);
    }
    assert_eq!(it.until_stopped().stopped, Some(SourceStop::SourceEmptied));
    assert_eq!(ask(&mut it.new, "DBSIZE"), ":2\r\n");
}

#[test]
fn a_node_of_a_redis_cluster_is_not_taken_for_all_data() {
    let dir = tempfile::tempdir().unwrap();
    let (bus, file) = (free_endpoint().port(), dir.path().join("nodes.conf"));
    let words = format!(
        "--cluster-enabled yes --cluster-port {bus} --cluster-config-file {}",
        file.display()
    );
    let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
    let redis = RedisServer::start_with(&words).expect("redis-server can be started");
    let node = Node::start(dir.path(), 1);
    let mut agent = node.agent();
    agent.order(&order(&redis, "fence"));
    agent.make_master(1, free_endpoint(), LONG_MS);
    let told = source(&agent.until(|state| source(state).stopped.is_some()));
    assert_eq!((told.stopped, told.is_complete), (Some(SourceStop::PartOfCluster), false));
    let wanted = ask(&mut connect(&redis.address()), "CONFIG GET min-replicas-to-write");
    assert!(wanted.ends_with("\r\n0\r\n"), "its writers go on: {wanted}");
}

#[test]
fn a_source_that_cannot_be_followed_is_told_with_its_reason() {
    let redis = RedisServer::start().expect("redis-server can be started");
    ask(&mut connect(&redis.address()), "CONFIG SET requirepass secret");
    let (_dir, _node, mut agent) = one_node();
    agent.order(&order(&redis, "no"));
    agent.make_master(1, free_endpoint(), LONG_MS);
    let state = agent.until(|state| source(state).problem.is_some());
    let why = source(&state).problem.unwrap();
    assert!(why.contains("NOAUTH"), "{why}");
}
