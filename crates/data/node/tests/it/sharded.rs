//! One shard of several: who answers for which slot, what proxies may say, and the slot map in the forms of Redis Cluster.

mod caches;
pub(crate) mod transactions;

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::sync::LazyLock;

use api::NodePhase;
use base::routes::{NodeRoute, Routes, ShardRoute};
use base::{Incarnation, NodeId, Position, ProxyId, ShardId, Slot};
use protocol::handshake::Peer;
use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::{Response, encode_command};

use crate::interop::ask;
use crate::laggards::Laggard;
use crate::shard::{Agent, CLUSTER, Node, call, free_endpoint, hello, one_node, text};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
/// Where clients of node 9 are sent, which is never there. Nobody connects.
const ELSEWHERE: &str = "127.0.0.1:7009";
const NOT_SERVED: &str = "CLUSTERDOWN Hash slot not served";

// Keys with their slots: `bar` 5061, `hello` 866, `foo` 12182.

/// The node address of node 9: a socket of this test that answers nobody.
fn silent() -> SocketAddr {
    static SILENT: LazyLock<TcpListener> =
        LazyLock::new(|| TcpListener::bind("127.0.0.1:0").unwrap());
    SILENT.local_addr().unwrap()
}

pub(crate) fn at(number: u32, client: SocketAddr) -> NodeRoute {
    NodeRoute {
        node: NodeId(number),
        incarnation: Incarnation(1),
        host: "host".to_owned(),
        address: client,
        client,
    }
}

/// Shard 0 with these nodes, the master first; shard 1 with node 9.
pub(crate) fn shards(slots: &str, nodes: &[NodeRoute], others: &str) -> Vec<ShardRoute> {
    let shard = |number: u32, slots: &str, nodes: &[NodeRoute]| ShardRoute {
        shard: ShardId(number),
        slots: slots.parse().unwrap(),
        master: nodes.first().cloned(),
        replicas: nodes.iter().skip(1).cloned().collect(),
    };
    let elsewhere = NodeRoute { address: silent(), ..at(9, ELSEWHERE.parse().unwrap()) };
    vec![shard(0, slots, nodes), shard(1, others, &[elsewhere])]
}

pub(crate) fn tell(agent: &mut Agent, version: u64, shards: Vec<ShardRoute>) {
    let routes = Routes { version, shards, ..Routes::default() };
    let routes = serde_json::to_string(&routes).unwrap();
    agent.order(&format!("ROUTES {routes}"));
}

/// Says each line, and compares the beginning of what is heard.
fn check(client: &mut Client, lines: &[(&str, &str)]) {
    for (line, expect) in lines {
        let heard = text(&call(client, line));
        assert!(heard.starts_with(expect), "{line}: {heard}");
    }
}

fn connect(address: SocketAddr) -> Client {
    Client::connect(&address.to_string()).unwrap()
}

#[test]
fn a_node_answers_for_the_slots_of_its_shard() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, here) = (node.agent(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16000"));
    let mut client = agent.make_master(1, here, LONG_MS);
    let moved = format!("MOVED 12182 {ELSEWHERE}");
    let is_free = |key: &String| Slot::of(key.as_bytes()).get() > 16000;
    let free = (0..).map(|number: u32| format!("key:{number}")).find(is_free).unwrap();
    check(
        &mut client,
        &[
            ("SET bar 1", "OK"),
            ("MSET {bar}a 1 {bar}b 2", "OK"),
            ("GET foo", &moved),
            ("SSUBSCRIBE foo", &moved),
            ("SPUBLISH foo x", &moved),
            (&format!("GET {free}"), NOT_SERVED),
            ("MGET bar hello", "CROSSSLOT Keys in request don't hash to the same slot"),
            ("SORT bar BY weight_*", "ERR BY option of SORT denied in Cluster mode"),
            ("DBSIZE", "Integer(3)"),
            ("MIGRATE 127.0.0.1 7009 bar 0 100", "ERR MIGRATE is not available in a cluster"),
            ("PSYNC ? -1", "ERR an instance with several shards has no single history"),
            ("SHUTDOWN NOSAVE", "ERR clients cannot stop an instance with several shards"),
            ("REPLICAOF NO ONE", "ERR clients cannot change the nodes of a cluster"),
        ],
    );
    let mut eval = |code: &str| text(&client.call(&[b"EVAL", code.as_bytes(), b"0"]).unwrap());
    let two_slots = "redis.call('GET', 'bar') return redis.call('SET', 'hello', 1)";
    assert_eq!(eval(two_slots), "OK");
    let heard = eval(&format!("#!lua\n{two_slots}"));
    assert!(heard.starts_with("ERR Script attempted to access keys that do not hash"), "{heard}");
    // There is no such key, so nothing would be sent.
    let heard = eval("return redis.call('MIGRATE', '127.0.0.1', 7009, '{bar}none', 0, 100)");
    assert!(heard.starts_with("ERR MIGRATE is not available in a cluster"), "{heard}");
    let heard = eval("return redis.call('GET', 'foo')");
    assert!(heard.starts_with("ERR Script attempted to access a non local key"), "{heard}");
    let heard = eval("#!lua flags=no-cluster\nreturn 1");
    assert!(heard.starts_with("ERR Can not run script on cluster"), "{heard}");
}

/// A proxy that loses its link cannot know that its pending writes were refused.
#[test]
fn the_link_of_a_proxy_survives_the_first_role() {
    let ((_dir, node, mut agent), here) = (one_node(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let mut link = node.proxy();
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK"), ("SET bar 1", NOT_SERVED)]);
    agent.make_master(1, here, LONG_MS);
    check(&mut link, &[("SET bar 1", "OK")]);
}

#[test]
fn hotkeys_records_only_the_selected_slots() {
    let (_dir, _node, mut agent) = one_node();
    let here = free_endpoint();
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let mut client = agent.make_master(1, here, LONG_MS);
    check(
        &mut client,
        &[
            ("HOTKEYS START METRICS 1 NET SLOTS 1 12182", "ERR slot 12182 not handled"),
            ("HOTKEYS START METRICS 1 NET SLOTS 1 16384", "ERR Invalid or out of range slot"),
            ("HOTKEYS START METRICS 1 NET SLOTS 2 1", "ERR SLOTS count does not match"),
            ("HOTKEYS START METRICS 1 NET SLOTS 3 5061 7 5062 COUNT 5", "OK"),
            ("SET bar 1", "OK"),
            ("SET hello 1", "OK"),
        ],
    );
    let report = ask(&mut client, "HOTKEYS GET").replace("\r\n", " ");
    assert!(report.contains(" selected-slots *2 *1 :7 *2 :5061 :5062 "), "{report}");
    assert!(report.contains(" by-net-bytes *2 $3 bar :"), "{report}");
}

#[test]
fn what_was_begun_follows_its_slot() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, here) = (node.agent(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let mut client = agent.make_master(1, here, LONG_MS);
    let (mut watching, mut blocked, mut listening) = (connect(here), connect(here), connect(here));
    check(&mut watching, &[("WATCH bar", "OK"), ("MULTI", "OK"), ("SET hello 1", "QUEUED")]);
    check(&mut client, &[("MULTI", "OK"), ("SET bar 1", "QUEUED")]);
    call(&mut listening, "SSUBSCRIBE bar");
    blocked.send(b"BLPOP {bar}list 0\r\n").unwrap();
    let mut observer = connect(here);
    until("a client is parked", || {
        text(&call(&mut observer, "INFO clients")).contains("blocked_clients:1\r\n")
    });

    tell(&mut agent, 3, shards("0-5000", &[at(1, here)], "5001-16383"));
    let moved = format!("MOVED 5061 {ELSEWHERE}");
    assert_eq!(text(&blocked.receive().unwrap().0), moved);
    assert_eq!(call(&mut watching, "EXEC"), Response::Null, "another shard may change the key");
    let told = listening.receive().unwrap().0;
    let words = [Response::Bulk(b"sunsubscribe".into()), Response::Bulk(b"bar".into())];
    assert_eq!(told, Response::Array([&words[..], &[Response::Integer(0)]].concat()));
    check(
        &mut client,
        &[
            ("EXEC", &moved),
            // The transaction is over.
            ("GET hello", "Null"),
            ("MULTI", "OK"),
            ("SET bar 1", &moved),
            ("EXEC", "EXECABORT"),
        ],
    );
    // An older map changes nothing.
    tell(&mut agent, 2, shards("0-8191", &[at(1, here)], "8192-16383"));
    check(&mut client, &[("SET bar 1", &moved)]);
    let Response::Bulk(state) = agent.say("STATE") else { panic!("a state is text") };
    let state: serde_json::Value = serde_json::from_slice(&state).unwrap();
    assert_eq!(state["routes"], 3);
    // One without shards ends it.
    tell(&mut agent, 4, Vec::new());
    check(&mut client, &[("MSET bar 1 foo 2", "OK"), ("CLUSTER INFO", "ERR This instance has")]);
}

#[test]
fn a_proxy_speaks_for_one_client_after_the_other() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, here) = (node.agent(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    agent.order("ROLE MASTER 1 -");
    agent.until(|state| state.phase == NodePhase::Ready);
    let mut link = node.proxy();
    let moved = format!("MOVED 12182 {ELSEWHERE}");
    check(
        &mut link,
        &[
            ("POLLUX STATE", "ERR a proxy says POLLUX SERVE"),
            ("POLLUX SERVE default 0 2", "OK"),
            ("PING", "PONG"),
            ("GET bar", NOT_SERVED),
            ("DBSIZE", NOT_SERVED),
        ],
    );
    let nonce = agent.state().nonce;
    agent.order(&format!("LEASE {nonce} 1 {LONG_MS}"));
    let state = agent.until(|state| state.endpoint_bound);
    assert_eq!(state.endpoint, Some(here), "the routes say where");
    check(
        &mut link,
        &[
            ("MSET bar 1 hello 2", "OK"),
            ("GET foo", &moved),
            ("MULTI", "OK"),
            ("CLIENT SETNAME one", "QUEUED"),
            ("POLLUX SERVE default 3 3", "OK"),
            ("EXEC", "ERR EXEC without MULTI"),
        ],
    );
    let info = text(&call(&mut link, "CLIENT INFO"));
    assert!(info.contains(" name= ") && info.contains(" db=3 ") && info.contains(" resp=3 "));
    assert!(agent.refused("SERVE default 0 2").starts_with("ERR a proxy says"));
    // What follows a refusal must not run for the client before.
    check(
        &mut link,
        &[
            ("POLLUX SERVE nobody 0 2", "NOUSER nobody"),
            ("GET bar", "CLUSTERDOWN POLLUX SERVE was refused"),
            ("POLLUX SERVE default 0 2", "OK"),
            ("GET bar", "1"),
        ],
    );
}

#[test]
fn a_scan_over_all_shards_stops_where_slots_of_others_begin() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, here) = (node.agent(), free_endpoint());
    tell(&mut agent, 1, shards("0-5100,12000-12200", &[at(1, here)], "5101-11999,12201-16383"));
    let mut client = agent.make_master(1, here, LONG_MS);
    let mut link = node.proxy();
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK"), ("MSET hello 1 bar 2 foo 3", "OK")]);
    // The low bits are the fingerprint of an instance without key groups.
    let cursor = |slot: u16| (Slot::new(slot).unwrap().cursor() | 512).to_string();
    let bulk = |text: &str| Response::Bulk(text.into());
    let scanned = |next: &str, keys: &[&str]| {
        let keys = keys.iter().map(|key| bulk(key)).collect();
        Response::Array(vec![bulk(next), Response::Array(keys)])
    };
    let across = |from: &str| format!("SCAN {from} ACROSS SHARDS COUNT 100");
    assert_eq!(call(&mut link, &across("0")), scanned(&cursor(5101), &["hello", "bar"]));
    let moved = format!("MOVED 5101 {ELSEWHERE}");
    check(&mut link, &[(&across(&cursor(5101)), &moved)]);
    assert_eq!(call(&mut link, &across(&cursor(12000))), scanned(&cursor(12201), &["foo"]));

    // Without these words it is about this node alone.
    let all = scanned("0", &["hello", "bar", "foo"]);
    assert_eq!(call(&mut link, "SCAN 0 COUNT 100"), all);
    assert_eq!(call(&mut client, "SCAN 0 COUNT 100"), all);
    let from_elsewhere = format!("SCAN {} COUNT 100", cursor(5101));
    assert_eq!(call(&mut client, &from_elsewhere), scanned("0", &["foo"]));
    check(&mut client, &[("SCAN 0 ACROSS SHARDS", "ERR syntax error")]);

    // The cursor of CLUSTERSCAN leads to the shard at which the scan continues.
    let mut step = |line: String| {
        let Response::Array(parts) = call(&mut client, &line) else { panic!("{line}") };
        (parts[0].as_bytes().unwrap().escape_ascii().to_string(), parts[1].clone())
    };
    let (first, _) = step("CLUSTERSCAN 0 SLOT 866".into());
    let found = step(format!("CLUSTERSCAN {first} SLOT 866 COUNT 100"));
    assert_eq!(found, ("0".into(), Response::Array(vec![bulk("hello")])));
    let (first, _) = step("CLUSTERSCAN 0".into());
    let (next, keys) = step(format!("CLUSTERSCAN {first} COUNT 100"));
    assert_eq!(keys, Response::Array(vec![bulk("hello"), bulk("bar")]));
    check(
        &mut client,
        &[
            (&format!("CLUSTERSCAN {next}"), &moved),
            ("CLUSTERSCAN 0-{bar}-1", "ERR invalid cursor"),
        ],
    );
}

#[test]
fn a_proxy_waits_for_what_was_written_by_other_connections() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, here) = (node.agent(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let mut client = agent.make_master(1, here, LONG_MS);
    check(&mut client, &[("SET bar 1", "OK")]);
    // It lives, and has nothing.
    let _replica = Laggard::start(&node, 2, 1, &[]);
    agent.until(|state| state.replicas.len() == 1);
    let mut link = node.proxy();
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK"), ("WAIT 1 1", "Integer(0)")]);
    let heard = call(&mut link, "WAITAOF 0 1 1");
    assert!(matches!(&heard, Response::Array(counts) if counts[1] == Response::Integer(0)));
}

#[test]
fn proxies_of_the_same_host_have_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let path = dir.path().join("node-1").join("link.sock");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let ask = |from: Peer, end: &[u8]| {
        let mut output = Vec::new();
        let greeting = hello(from).words();
        encode_command(&mut output, &greeting.iter().map(Vec::as_slice).collect::<Vec<_>>());
        encode_command(&mut output, &[b"POLLUX", b"SERVE", b"default", b"0", b"2"]);
        encode_command(&mut output, &[b"PING"]);
        let mut socket = UnixStream::connect(&path).unwrap();
        socket.write_all(&output).unwrap();
        let mut heard = Vec::new();
        let mut chunk = [0; 1024];
        while !heard.ends_with(end) {
            let length = socket.read(&mut chunk).unwrap();
            assert!(length > 0, "closed after {}", heard.escape_ascii());
            heard.extend_from_slice(&chunk[..length]);
        }
    };
    ask(Peer::Proxy(ProxyId(1)), b"so nothing runs on this connection\r\n");
    tell(&mut node.agent(), 1, shards("0-8191", &[], "8192-16383"));
    ask(Peer::Proxy(ProxyId(1)), b"+OK\r\n+PONG\r\n");
    ask(Peer::Agent, b"-IDENTITY this socket is for proxies of the same host\r\n");
}

/// Node 1 as master of shard 0, and node 2 as its replica.
struct Pair {
    one: Node,
    two: Node,
    first: Agent,
    second: Agent,
    /// Where clients reach them.
    at: [SocketAddr; 2],
    master: Client,
}

impl Pair {
    fn start(dir: &std::path::Path) -> Pair {
        let at = [free_endpoint(), free_endpoint()];
        let (one, two) = (Node::start_at(dir, 1, at[0]), Node::start_at(dir, 2, at[1]));
        let (mut first, mut second) = (one.agent(), two.agent());
        for agent in [&mut first, &mut second] {
            tell(agent, 1, Pair::shards([1, 2], at));
        }
        let mut master = first.make_master(1, at[0], LONG_MS);
        second.make_replica(1, &one);
        check(&mut master, &[("SET bar 1", "OK")]);
        second.until_at(first.state().opid);
        second.until(|state| state.readable == Some(at[1].to_string()));
        Pair { one, two, first, second, at, master }
    }

    /// The map with this master and this replica.
    fn shards([master, replica]: [u32; 2], at: [SocketAddr; 2]) -> Vec<ShardRoute> {
        let place = |number: u32| self::at(number, at[number as usize - 1]);
        shards("0-8191", &[place(master), place(replica)], "8192-16383")
    }
}

#[test]
fn a_replica_sends_clients_to_its_master_unless_they_say_readonly() {
    let dir = tempfile::tempdir().unwrap();
    let pair = Pair::start(dir.path());
    let moved = format!("MOVED 5061 {}", pair.at[0]);
    let mut client = connect(pair.at[1]);
    check(
        &mut client,
        &[
            ("GET bar", &moved),
            ("READONLY", "OK"),
            ("GET bar", "1"),
            ("SET bar 2", &moved),
            ("GET foo", &format!("MOVED 12182 {ELSEWHERE}")),
            ("READWRITE", "OK"),
            ("GET bar", &moved),
            ("DBSIZE", "Integer(1)"),
        ],
    );
    let mut link = pair.two.proxy();
    check(
        &mut link,
        &[
            ("POLLUX SERVE default 0 2", "OK"),
            // A proxy means the master of the shard.
            ("DBSIZE", &format!("MOVED 0 {}", pair.at[0])),
            ("READONLY", "OK"),
            ("DBSIZE", "Integer(1)"),
            ("GET bar", "1"),
        ],
    );
}

#[test]
fn a_replica_answers_proxies_if_its_data_is_new_enough() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::start(dir.path());
    let (mut to_master, mut link) = (pair.one.proxy(), pair.two.proxy());
    check(&mut to_master, &[("POLLUX SERVE default 0 2", "OK"), ("GET bar", "1")]);
    let seen = text(&call(&mut to_master, "POLLUX POSITION"));
    let position: Position = seen.parse().unwrap();
    pair.second.until_at(position.opid);
    let moved = format!("MOVED 5061 {}", pair.at[0]);
    check(
        &mut link,
        &[
            ("POLLUX READ 0-0 1000", "CLUSTERDOWN POLLUX SERVE was refused"),
            ("POLLUX SERVE default 0 2", "OK"),
            ("GET bar", &moved),
            (&format!("POLLUX READ {seen} 600000"), "1-"),
            ("GET bar", "1"),
            ("SET bar 2", &moved),
            ("POLLUX READ 1-1000000 600000", "1-"),
            ("GET bar", "BEHIND "),
            // It may be that of a former master.
            ("POLLUX READ 2-1 600000", "1-"),
            ("GET bar", "BEHIND "),
            ("POLLUX READ x 600000", "ERR invalid position"),
            ("POLLUX READ 0-0 200", "1-"),
        ],
    );
    let Pair { one, two: _two, .. } = pair;
    drop(one);
    until("the data is old", || text(&call(&mut link, "GET bar")).starts_with("LAGGING "));
    check(&mut link, &[("POLLUX READ 0-0 600000", "1-"), ("GET bar", "1")]);
}

#[test]
fn a_replica_leaves_slots_that_move_to_its_master() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::start(dir.path());
    let moved = format!("MOVED 5061 {}", pair.at[0]);
    let mut client = connect(pair.at[1]);
    check(&mut client, &[("READONLY", "OK"), ("GET bar", "1")]);
    let give = r#"{"id":1,"slots":"5000-5100","do":"give","fenced":false}"#;
    pair.second.order(&format!("MOVES [{give}]"));
    check(&mut client, &[("GET bar", &moved), ("GET hello", "Null")]);
    // New routes change nothing about it.
    tell(&mut pair.second, 2, Pair::shards([1, 2], pair.at));
    check(&mut client, &[("GET bar", &moved)]);
    pair.second.order("MOVES []");
    check(&mut client, &[("GET bar", "1")]);
}

#[test]
fn a_node_keeps_its_address_in_every_role() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::start(dir.path());
    let mut link = pair.one.proxy();
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK"), ("GET bar", "1")]);
    for agent in [&mut pair.first, &mut pair.second] {
        tell(agent, 2, Pair::shards([2, 1], pair.at));
    }
    check(&mut pair.master, &[("GET bar", "1")]);
    pair.first.order("FENCE 1 60000");
    pair.master.send(b"SET bar 2\r\n").unwrap();
    pair.first.make_replica(2, &pair.two);
    let moved = format!("MOVED 5061 {}", pair.at[1]);
    assert_eq!(text(&pair.master.receive().unwrap().0), moved, "it was held, and ran nowhere");
    let mut client = pair.second.make_master(2, pair.at[1], LONG_MS);
    check(&mut client, &[("GET bar", "1")]);
    pair.first.until(|state| state.readable == Some(pair.at[0].to_string()));
    check(&mut connect(pair.at[0]), &[("GET bar", &moved)]);
    // Its link was not closed, so no request of its clients is in doubt.
    check(&mut link, &[("SET bar 2", &moved)]);
}

#[test]
fn the_map_has_the_forms_of_redis_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::start(dir.path());
    let ids = [1, 2, 9].map(|number: u32| format!("{number:08x}{CLUSTER}"));
    let [one, two, nine] = &ids;
    let ports = pair.at.map(|address| address.port());
    let lines = [
        format!("{one} 127.0.0.1:{0}@{0} myself,master - 0 0 1 connected 0-8191", ports[0]),
        format!("{two} 127.0.0.1:{0}@{0} slave {one} 0 0 1 connected", ports[1]),
        format!("{nine} {ELSEWHERE}@{} master - 0 0 1 connected 8192-16383", silent().port()),
    ];
    let client = &mut pair.master;
    assert_eq!(text(&call(client, "CLUSTER NODES")), lines.join("\n") + "\n");
    let replicas = call(client, &format!("CLUSTER REPLICAS {one}"));
    assert_eq!(replicas, Response::Array(vec![Response::Bulk(lines[1].clone().into())]));

    let number = |number: u16| Response::Integer(number.into());
    let node = |port: u16, id: &str| {
        let names = [Response::Bulk(b"127.0.0.1".into()), number(port), Response::Bulk(id.into())];
        Response::Array([&names[..], &[Response::Array(Vec::new())]].concat())
    };
    let slots = [
        vec![number(0), number(8191), node(ports[0], one), node(ports[1], two)],
        vec![number(8192), number(16383), node(7009, nine)],
    ];
    let slots = Response::Array(slots.map(Response::Array).into());
    assert_eq!(call(client, "CLUSTER SLOTS"), slots);

    let Response::Array(shards) = call(client, "CLUSTER SHARDS") else { panic!("an array") };
    assert_eq!(shards[0].get("slots"), Some(&Response::Array(vec![number(0), number(8191)])));
    let Some(Response::Array(nodes)) = shards[0].get("nodes") else { panic!("{shards:?}") };
    let roles: Vec<_> = nodes.iter().map(|node| node.get("role").unwrap().as_bytes()).collect();
    assert_eq!(roles, [Some(&b"master"[..]), Some(&b"replica"[..])]);

    check(
        client,
        &[
            ("CLUSTER INFO", "cluster_state:ok\r\ncluster_slots_assigned:16384\r\n"),
            ("CLUSTER MYID", one),
            ("CLUSTER KEYSLOT foo", "Integer(12182)"),
            ("CLUSTER COUNTKEYSINSLOT 5061", "Integer(1)"),
            ("CLUSTER COUNTKEYSINSLOT 16384", "ERR Invalid slot"),
            ("CLUSTER COUNT-FAILURE-REPORTS x", "ERR Unknown node x"),
            ("CLUSTER FAILOVER", "ERR clients cannot choose the masters of a cluster"),
            ("CLUSTER SAVECONFIG", "OK"),
            ("INFO cluster", "# Cluster\r\ncluster_enabled:1\r\n"),
        ],
    );
    let keys = call(client, "CLUSTER GETKEYSINSLOT 5061 10");
    assert_eq!(keys, Response::Array(vec![Response::Bulk(b"bar".into())]));
    for (filter, expected) in [
        ("SLOTSRANGE 5060 5061", [(5060, 0), (5061, 1)]),
        ("SLOTSRANGE 8190 9000", [(8190, 0), (8191, 0)]),
        ("ORDERBY key-count LIMIT 2", [(5061, 1), (0, 0)]),
        ("ORDERBY key-count ASC LIMIT 2", [(0, 0), (1, 0)]),
    ] {
        let rows = expected.map(|(slot, keys)| {
            let metrics = vec![Response::Bulk(b"key-count".into()), Response::Integer(keys)];
            Response::Array(vec![Response::Integer(slot), Response::Array(metrics)])
        });
        assert_eq!(
            call(client, &format!("CLUSTER SLOT-STATS {filter}")),
            Response::Array(rows.into())
        );
    }
    let mode = call(client, "HELLO");
    assert_eq!(mode.get("mode").and_then(Response::as_bytes), Some(&b"cluster"[..]));
}

/// A master of shard 0 with a client, and a link of a proxy that speaks for nobody yet.
fn master(node: &Node) -> (Agent, Client, Client) {
    let (mut agent, here) = (node.agent(), free_endpoint());
    tell(&mut agent, 1, shards("0-8191", &[at(1, here)], "8192-16383"));
    let client = agent.make_master(1, here, LONG_MS);
    (agent, client, node.proxy())
}

#[test]
fn what_follows_a_command_that_waits_ends_the_wait_of_a_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (_agent, mut client, mut link) = master(&node);
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK")]);
    link.ask_all(&["BLPOP {bar}list 0", "POLLUX UNBLOCK", "PING"]);
    assert_eq!([link.hear(), link.hear(), link.hear()].map(|r| text(&r)), ["Null", "OK", "PONG"]);
    link.ask("BLPOP {bar}list 0");
    until("the client is parked", || {
        text(&call(&mut client, "INFO clients")).contains("blocked_clients:1\r\n")
    });
    link.ask("POLLUX UNBLOCK");
    assert_eq!([link.hear(), link.hear()].map(|r| text(&r)), ["Null", "OK"]);
    check(&mut client, &[("RPUSH {bar}list x", "Integer(1)"), ("LLEN {bar}list", "Integer(1)")]);
    // A client that has sent more waits on.
    client.ask_all(&["BLPOP {bar}none 0.01", "PING"]);
    assert_eq!([client.hear(), client.hear()].map(|r| text(&r)), ["Null", "PONG"]);
}

#[test]
fn a_proxy_hears_of_changes_for_its_client() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, mut client, mut link) = master(&node);
    let told = |what: Response| Response::Push(vec![Response::Bulk(b"invalidate".into()), what]);
    check(&mut link, &[("POLLUX SERVE default 0 2 ON", "OK"), ("GET bar", "Null")]);
    check(&mut client, &[("SET bar 1", "OK")]);
    assert_eq!(link.hear(), told(Response::Array(vec![Response::Bulk(b"bar".into())])));
    check(&mut link, &[("GET bar", "1")]);
    // Another shard may change it unseen.
    tell(&mut agent, 2, shards("0-5000", &[], "5001-16383"));
    assert_eq!(link.hear(), told(Response::Null));
    check(&mut link, &[("POLLUX SERVE default 0 2 ON NOPE", "ERR syntax error")]);
    check(&mut link, &[("PING", "CLUSTERDOWN POLLUX SERVE was refused")]);
}

#[test]
fn what_a_proxy_has_denied_is_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (_agent, mut client, mut link) = master(&node);
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK")]);
    check(&mut link, &[("POLLUX DENIED auth toplevel AUTH alice id=7", "OK")]);
    check(&mut link, &[("POLLUX DENIED nothing toplevel AUTH alice id=7", "ERR invalid reason")]);
    let Response::Array(entries) = call(&mut client, "ACL LOG") else { panic!("a list") };
    assert_eq!(entries.len(), 1);
    for (field, expect) in [("reason", "auth"), ("username", "alice"), ("client-info", "id=7")] {
        assert_eq!(entries[0].get(field).map(text).as_deref(), Some(expect), "{field}");
    }
}

#[test]
fn cursors_of_clients_fit_a_double() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (_agent, mut client, _) = master(&node);
    for number in 0..200 {
        call(&mut client, &format!("SET {{bar}}{number} 1"));
    }
    let (mut cursor, mut found) = (0, 0);
    loop {
        let Response::Array(reply) = call(&mut client, &format!("SCAN {cursor} COUNT 1")) else {
            panic!("an array")
        };
        let [next, Response::Array(keys)] = &reply[..] else { panic!("{reply:?}") };
        let next: u64 = text(next).parse().unwrap();
        found += keys.len();
        if next == 0 {
            break;
        }
        assert!(cursor < next && next < 1 << 53, "{cursor}, then {next}");
        cursor = next;
    }
    assert_eq!(found, 200);
}

#[test]
fn scripts_and_transactions_of_a_proxy_do_not_take_one_shard_for_all() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, mut client, mut link) = master(&node);
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK"), ("SET {bar}1 1", "OK")]);
    let script = |command: &str| format!("EVAL return(redis.call(unpack(ARGV))) 0 {command}");
    for command in [
        "KEYS *",
        "KEYS {foo}*",
        "SCAN 0",
        "SCAN 0 MATCH {bar}* MATCH *",
        "DBSIZE",
        "RANDOMKEY",
        "FLUSHDB",
        "FLUSHALL",
        "SWAPDB 0 1",
    ] {
        let heard = text(&call(&mut link, &script(command)));
        assert!(heard.contains(" needs all shards"), "{command}: {heard}");
    }
    check(
        &mut link,
        &[
            (&script("KEYS {bar}*"), "Array([Bulk"),
            (&script("SCAN 0 COUNT 5 MATCH {bar}*"), "Array([Bulk"),
            ("MULTI", "OK"),
            ("FLUSHALL", "QUEUED"),
            ("EXEC", "ERR FLUSHALL needs all shards"),
            ("DBSIZE", "Integer(1)"),
        ],
    );
    check(&mut client, &[(&script("DBSIZE"), "Integer(1)")]);
    tell(&mut agent, 2, shards("0-16383", &[at(1, free_endpoint())], "0")[..1].to_vec());
    check(
        &mut node.proxy(),
        &[("POLLUX SERVE default 0 2", "OK"), (&script("DBSIZE"), "Integer(1)")],
    );
}

#[test]
fn a_proxy_fetches_and_brings_scripts_but_does_not_undo_a_flush() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (_agent, mut client, mut link) = master(&node);
    let sha = text(&call(&mut client, "SCRIPT LOAD return(7)"));
    let found = vec![Response::Bulk(b"return(7)".into()), Response::Integer(1)];
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK"), ("POLLUX SCRIPT other", "Null")]);
    assert_eq!(call(&mut link, &format!("POLLUX SCRIPT {sha}")), Response::Array(found));
    let run = format!("EVALSHA {sha} 0");
    check(
        &mut link,
        &[
            ("SCRIPT FLUSH", "OK"),
            // The proxy has had it for an hour.
            ("POLLUX LEARN return(7) 1 3600000000", "OK"),
            (&run, "NOSCRIPT"),
            ("POLLUX LEARN return(7) 1 0", "OK"),
            (&run, "Integer(7)"),
        ],
    );
}

#[test]
fn a_proxy_learns_of_newer_routes_and_reports_nodes_that_are_down() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (_agent, mut client, mut link) = master(&node);
    let layout = [1, 0, 1, 1, 1, 9, 1].map(Response::Integer).to_vec();
    assert_eq!(call(&mut link, "POLLUX MAP 0"), Response::Array(layout));
    for (probe, flags, slots, health) in [
        ("POLLUX PROBE 1 node-9", " master,fail - 0 0 1 disconnected ", "8192", "fail"),
        ("POLLUX PROBE 1", " master - 0 0 1 connected ", "0", "online"),
    ] {
        check(&mut link, &[(probe, "Null")]);
        client.ask_all(&["CLUSTER NODES", "CLUSTER INFO", "CLUSTER SHARDS"]);
        assert!(text(&client.hear()).contains(flags), "{probe}");
        assert!(text(&client.hear()).contains(&format!("cluster_slots_fail:{slots}\r\n")));
        let Response::Array(shards) = client.hear() else { panic!("an array") };
        let Some(Response::Array(nodes)) = shards[1].get("nodes") else { panic!("{shards:?}") };
        assert_eq!(nodes[0].get("health").map(text).as_deref(), Some(health));
    }
}

#[test]
fn with_tls_alone_a_node_serves_only_proxies() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, mut client, mut link) = master(&node);
    let here = agent.state().endpoint.unwrap();
    let identity = testkit::certificates::Authority::new("one").issue(dir.path(), "one");
    let mut set_port = |port: &str| {
        let params = serde_json::json!({
            "port": port,
            "tls-port": "6401",
            "tls-auth-clients": "no",
            "tls-cert-file": identity.certificate_file,
            "tls-key-file": identity.key_file,
        });
        agent.order(&format!(r#"SETTINGS {{"instance":"shop","params":{params},"users":{{}}}}"#));
    };
    set_port("0");
    until("the client is closed", || client.call(&[b"PING"]).is_err());
    assert!(text(&connect(here).say("PING")).starts_with("DENIED This instance takes only TLS"));
    check(&mut link, &[("POLLUX SERVE default 0 2", "OK"), ("SET bar 1", "OK")]);
    set_port("6379");
    check(&mut connect(here), &[("GET bar", "1")]);
}
