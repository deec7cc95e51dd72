//! Slots that go from one shard to another while clients use them: two masters, and the orders of their agents.

use std::net::SocketAddr;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use api::{MoveOrder, MoveState, MoveTask};
use base::routes::{NodeRoute, Routes, ShardRoute};
use base::{Incarnation, KeyGroups, NodeId, ShardId, Slot, SlotSet};
use testkit::client::Client;
use testkit::wait::until;
use transactions::message::{self, Dumps, Failure, Regroup, Request, Then};
use wire::resp::response::Response;

use crate::shard::{Agent, Node, call, free_endpoint, text};
use crate::sharded::transactions::{export, id, regroup, send, step};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
/// What moves, and what stays. Keys with their slots: `bar` 5061, `hello` 866, `foo` 12182.
const MOVING: &str = "0-8191";
const STAYING: &str = "8192-16383";
const ALL: &str = "0-16383";

/// Shard 0, which has all slots at first, and shard 1.
pub(crate) struct Shards {
    pub(crate) nodes: [Node; 2],
    agents: [Agent; 2],
    /// Where clients reach the masters.
    at: [SocketAddr; 2],
    clients: [Client; 2],
    version: u64,
}

impl Shards {
    pub(crate) fn start(dir: &Path) -> Shards {
        let at = [free_endpoint(), free_endpoint()];
        let nodes = [0, 1]
            .map(|shard: u32| Node::start_of(dir, shard + 1, ShardId(shard), at[shard as usize]));
        let mut agents = [nodes[0].agent(), nodes[1].agent()];
        tell(&mut agents, &routes(&nodes, at, 1, [ALL, ""]));
        let [first, second] = &mut agents;
        let clients = [first.make_master(1, at[0], LONG_MS), second.make_master(1, at[1], LONG_MS)];
        Shards { nodes, agents, at, clients, version: 1 }
    }

    /// The config servers give the slots to the shards so.
    pub(crate) fn commit(&mut self, slots: [&str; 2]) {
        self.version += 1;
        tell(&mut self.agents, &routes(&self.nodes, self.at, self.version, slots));
    }

    fn order(&mut self, shard: usize, task: Option<MoveTask>) {
        let slots: SlotSet = MOVING.parse().unwrap();
        let orders: Vec<MoveOrder> =
            task.into_iter().map(|task| MoveOrder { id: 7, slots: slots.clone(), task }).collect();
        let json = serde_json::to_string(&orders).unwrap();
        self.agents[shard].order(&format!("MOVES {json}"));
    }

    fn fence(&mut self, fenced: bool) {
        self.order(0, Some(MoveTask::Give { fenced }));
    }

    /// Has shard 1 copy the slots, and waits until it follows.
    pub(crate) fn copy(&mut self) {
        self.begin_copy();
        self.until(1, |state| state.stage == "following" && state.op > 0);
    }

    fn begin_copy(&mut self) {
        self.fence(false);
        let from = route(&self.nodes[0], self.at[0]);
        self.order(1, Some(MoveTask::Take { from, shard: ShardId(0) }));
    }

    /// Holds commands on the slots until shard 1 has everything.
    pub(crate) fn hand_over(&mut self) {
        self.fence(true);
        let fence = self.until(0, |state| state.stage == "fenced").op;
        self.until(1, |state| state.op >= fence);
    }

    fn drop_copy(&mut self, shard: usize) {
        self.order(shard, Some(MoveTask::Drop));
        self.until(shard, |state| state.stage == "done");
    }

    fn state(&mut self, shard: usize) -> MoveState {
        let Response::Bulk(json) = self.agents[shard].say("STATE") else { panic!("a text") };
        let state: serde_json::Value = serde_json::from_slice(&json).unwrap();
        let states: Vec<MoveState> = serde_json::from_value(state["moves"].clone()).unwrap();
        states.into_iter().next().expect("it was ordered")
    }

    fn until(&mut self, shard: usize, is_wanted: impl Fn(&MoveState) -> bool) -> MoveState {
        let mut seen = self.state(shard);
        until("the wanted stage of a move", || {
            seen = self.state(shard);
            is_wanted(&seen)
        });
        seen
    }

    fn say(&mut self, shard: usize, line: &str) -> String {
        text(&call(&mut self.clients[shard], line))
    }

    pub(crate) fn connect(&self, shard: usize) -> Client {
        Client::connect(&self.at[shard].to_string()).unwrap()
    }
}

fn route(node: &Node, client: SocketAddr) -> NodeRoute {
    NodeRoute {
        node: NodeId(node.number),
        incarnation: Incarnation(1),
        host: "host".to_owned(),
        address: node.address,
        client,
    }
}

fn routes(nodes: &[Node; 2], at: [SocketAddr; 2], version: u64, slots: [&str; 2]) -> Routes {
    let shard = |index: usize| ShardRoute {
        shard: ShardId(index as u32),
        slots: slots[index].parse().unwrap(),
        master: Some(route(&nodes[index], at[index])),
        replicas: Vec::new(),
    };
    Routes { version, shards: vec![shard(0), shard(1)], ..Routes::default() }
}

fn tell(agents: &mut [Agent], routes: &Routes) {
    let routes = serde_json::to_string(routes).unwrap();
    agents.iter_mut().for_each(|agent| agent.order(&format!("ROUTES {routes}")));
}

/// Counts, and appends to a list, until it is sent elsewhere. Returns how far it came, and where it was sent.
fn write(mut client: Client) -> JoinHandle<(i64, String)> {
    thread::spawn(move || {
        let mut written = 0;
        loop {
            match call(&mut client, "INCR {bar}counter") {
                Response::Integer(count) => written = count,
                other => return (written, text(&other)),
            }
            let pushed = call(&mut client, &format!("RPUSH {{bar}}pushed {written}"));
            if pushed != Response::Integer(written) {
                // It was counted, and not appended: the counter is one ahead.
                return (written, text(&pushed));
            }
        }
    })
}

#[test]
fn a_repeated_xadd_is_recognized_after_a_move() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    shards.agents.iter_mut().for_each(|agent| agent.order(crate::idempotence::WITH_VERSION));
    let adds = ["XADD bar IDMP p copied * f v", "XADD bar IDMP p followed * f v"];
    let copied = shards.say(0, adds[0]);
    shards.copy();
    let followed = shards.say(0, adds[1]);
    shards.hand_over();
    shards.commit([STAYING, MOVING]);
    assert_eq!(adds.map(|add| shards.say(1, add)), [copied, followed]);
    assert_eq!(shards.say(1, "XLEN bar"), "Integer(2)");
}

#[test]
fn slots_move_while_clients_write() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    for number in 0..1000 {
        assert_eq!(shards.say(0, &format!("SET key:{number} {number}")), "OK");
    }
    let fields: Vec<String> = (0..20_000).map(|field| format!("f{field} {field}")).collect();
    let filled = [
        format!("HSET {{bar}}hash {}", fields.join(" ")),
        "SETRANGE {bar}large 3000000 x".to_owned(),
        "SET {bar}volatile x PXAT 4000000000123".to_owned(),
        "ZADD {bar}zset 1.5 a 2 b".to_owned(),
        "XADD {bar}stream 1-1 f v".to_owned(),
        "XGROUP CREATE {bar}stream group 0".to_owned(),
        "XREADGROUP GROUP group one STREAMS {bar}stream >".to_owned(),
        "SET foo stays".to_owned(),
    ];
    filled.iter().for_each(|line| assert!(!shards.say(0, line).starts_with("ERR"), "{line:.50}"));
    let writer = write(shards.connect(0));
    let mut blocked = shards.connect(0);
    blocked.send(b"BLPOP {bar}queue 0\r\n").unwrap();
    shards.copy();

    assert!(shards.state(1).keys > 400, "they are there");
    assert!(shards.say(0, "INFO persistence").contains("rdb_saves:0\r\n"), "no checkpoint");
    let moved = format!("MOVED 5061 {}", shards.at[0]);
    for (line, expect) in [
        ("DBSIZE", "Integer(0)"),
        ("KEYS *", "Array([])"),
        ("RANDOMKEY", "Null"),
        ("GET bar", moved.as_str()),
        ("INFO keyspace", "# Keyspace\r\n"),
    ] {
        assert_eq!(shards.say(1, line), expect, "{line}");
    }
    until("the writer has made its keys", || shards.say(0, "EXISTS {bar}pushed") == "Integer(1)");
    let before = shards.say(0, "DBSIZE");
    shards.hand_over();
    assert_eq!(shards.say(0, "GET foo"), "stays", "other slots go on");
    shards.commit([STAYING, MOVING]);

    let moved = format!("MOVED 5061 {}", shards.at[1]);
    let (written, heard) = writer.join().unwrap();
    assert_eq!((heard, text(&blocked.receive().unwrap().0)), (moved.clone(), moved));
    shards.drop_copy(0);
    let pushed = shards.say(1, "LLEN {bar}pushed");
    assert!([written, written - 1].map(|count| format!("Integer({count})")).contains(&pushed));
    for (line, expect) in [
        ("GET {bar}counter", written.to_string().as_str()),
        ("HLEN {bar}hash", "Integer(20000)"),
        ("HGET {bar}hash f19999", "19999"),
        ("STRLEN {bar}large", "Integer(3000001)"),
        ("PEXPIRETIME {bar}volatile", "Integer(4000000000123)"),
        ("ZSCORE {bar}zset a", "1.5"),
        ("XLEN {bar}stream", "Integer(1)"),
        ("XACK {bar}stream group 1-1", "Integer(1)"),
        ("EXISTS foo", format!("MOVED 12182 {}", shards.at[0]).as_str()),
    ] {
        assert_eq!(shards.say(1, line), expect, "{line}");
    }
    let count = |size: String| -> u64 {
        size.trim_start_matches("Integer(").trim_end_matches(')').parse().unwrap()
    };
    let sizes = [shards.say(0, "DBSIZE"), shards.say(1, "DBSIZE")].map(count);
    assert_eq!(sizes[0] + sizes[1], count(before), "none is in both");
    assert_eq!(shards.say(0, "GET foo"), "stays");
}

#[test]
fn a_reload_waits_only_until_the_image_of_a_move_is_made() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    for line in ["MSET {bar}a 1 {bar}b 2 {bar}c 3", "CONFIG SET rdb-key-save-delay 600000000"] {
        assert_eq!(shards.say(0, line), "OK");
    }
    shards.begin_copy();
    let mut client = shards.connect(0);
    let is_blocked =
        |shards: &mut Shards| shards.say(0, "INFO clients").contains("blocked_clients:1\r\n");
    until("a reload meets the walk", || {
        client.send(b"DEBUG RELOAD\r\n").unwrap();
        is_blocked(&mut shards)
    });
    shards.say(0, "CONFIG SET rdb-key-save-delay 0");
    until("the reload has run", || !is_blocked(&mut shards));
}

#[test]
fn the_giver_keeps_its_copy_until_the_taker_serves_the_slots() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    assert_eq!(shards.say(0, "MSET bar 1 {bar}2 2"), "OK");
    shards.copy();
    shards.hand_over();
    // The giver hears of the commit first.
    let at = free_endpoint();
    let replica = Node::start_of(dir.path(), 3, ShardId(1), at);
    let mut committed = routes(&shards.nodes, shards.at, 2, [STAYING, MOVING]);
    committed.shards[1].replicas.push(route(&replica, at));
    let committed = format!("ROUTES {}", serde_json::to_string(&committed).unwrap());
    shards.agents[0].order(&committed);
    shards.order(0, Some(MoveTask::Drop));
    let waits_for = |shards: &mut Shards, node: &str| {
        let names_node = |state: &MoveState| state.error.iter().any(|why| why.contains(node));
        let kept = shards.until(0, |state| names_node(state) || state.stage == "done");
        assert_eq!((kept.stage.as_str(), kept.keys), ("dropping", 2), "{node}");
    };
    waits_for(&mut shards, "node-2 of shard-1");
    shards.agents[1].order(&committed);
    waits_for(&mut shards, "node-3 of shard-1");
    replica.agent().order(&committed);
    shards.until(0, |state| state.stage == "done");
    assert_eq!(shards.say(1, "EXISTS bar {bar}2"), "Integer(2)");
}

#[test]
fn the_stream_ends_at_the_fence_until_that_is_lifted() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    assert_eq!(shards.say(0, "SET bar 1 EX 1000"), "OK");
    shards.copy();
    shards.hand_over();
    let fence = shards.state(0).op;
    // No client can write to the slots now, but the key expires.
    shards.agents[0].order("CLOCK 3600000");
    shards.until(0, |state| state.keys_total == 0);
    assert_eq!((shards.state(1).keys, shards.state(1).op), (1, fence));
    shards.fence(false);
    shards.until(1, |state| state.keys == 0 && state.op > fence);
}

#[test]
fn with_a_feed_a_fence_needs_the_replicas_of_the_giver_and_stops_expiry() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    shards.agents.iter_mut().for_each(|agent| agent.order(crate::feeds::WITH_FEED));
    for line in ["SET bar 1 EX 1000", "SET foo 1 EX 1000"] {
        assert_eq!(shards.say(0, line), "OK");
    }
    shards.copy();
    let role = |version: u64, members: &str| {
        format!("ROLE MASTER 1 {} {version} async {members} -", shards.at[0])
    };
    let (with_silent_replica, alone) = (role(2, "node-1,node-3"), role(3, "node-1"));
    shards.agents[0].order(&with_silent_replica);
    let before = shards.state(1).op;
    shards.fence(true);
    shards.until(1, |state| state.op > before);
    assert_eq!(shards.state(0).stage, "open");
    shards.agents[0].order(&alone);
    shards.until(0, |state| state.stage == "fenced");
    shards.agents[0].order("CLOCK 3600000");
    until("the other key expires", || shards.say(0, "INFO stats").contains("expired_keys:1\r\n"));
    assert_eq!(shards.state(0).keys_total, 1);
}

#[test]
fn a_feed_keeps_the_order_of_a_key_that_moves_to_a_slower_clock() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    shards.agents.iter_mut().for_each(|agent| agent.order(crate::feeds::WITH_FEED));
    assert_eq!(shards.say(0, "DEBUG POLLUX-CLOCK 3600000"), "OK");
    shards.say(0, "APPEND in:{bar} a");
    shards.copy();
    shards.hand_over();
    shards.commit([STAYING, MOVING]);
    shards.say(1, "APPEND in:{bar} b");
    shards.drop_copy(0);
    let home = usize::from(Slot::of(b"pollux:feed:f").get() < 8192);
    let (mut client, mut position, mut values) =
        (shards.connect(home), "0".to_owned(), Vec::<u8>::new());
    until("both entries", || {
        let entries = testkit::feed::read_all(&mut client, "f", &mut position).unwrap_or_default();
        values.extend(entries.iter().flat_map(|entry| entry.get("value")));
        values.len() >= 2
    });
    assert_eq!(values, b"ab");
}

#[test]
fn a_copy_that_differs_is_never_taken_for_complete() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    let limit = |bytes: u64| {
        let params = format!(r#"{{"full-sync-bytes-per-second":"{bytes}"}}"#);
        format!(r#"SETTINGS {{"instance":"shop","params":{params},"users":{{}}}}"#)
    };
    assert_eq!(shards.say(0, "SETRANGE bar 3000000 x"), "Integer(3000001)");
    // Only the first part of the image passes. The value then changes without an op in the log.
    shards.agents[0].order(&limit(1024));
    shards.begin_copy();
    shards.until(1, |state| state.keys == 1);
    shards.agents[0].order("FLIP 0 bar");
    shards.agents[0].order(&limit(0));
    let state = shards.until(1, |state| ["lost", "following"].contains(&state.stage.as_str()));
    assert_eq!((state.stage.as_str(), state.op), ("lost", 0));
    assert!(state.error.unwrap().contains("5061"));
}

#[test]
fn deadlines_keep_the_time_that_they_have_left() {
    for skew_ms in [3_600_000, -3_600_000] {
        let dir = tempfile::tempdir().unwrap();
        let mut shards = Shards::start(dir.path());
        shards.agents[1].order(&format!("CLOCK {skew_ms}"));
        for line in [
            "SET bar 1 EX 1800",
            "HSET {bar}hash f 1",
            "HEXPIRE {bar}hash 1800 FIELDS 1 f",
            "XADD {bar}stream 1-1 f v",
            "XGROUP CREATE {bar}stream group 0",
            "XCLAIM {bar}stream group one 0 1-1 FORCE TIME 5",
        ] {
            assert!(!shards.say(0, line).starts_with("ERR"), "{line}");
        }
        shards.copy();
        assert_eq!(shards.say(0, "SET hello 1 EX 1800"), "OK");
        shards.hand_over();
        shards.commit([STAYING, MOVING]);
        for line in ["TTL bar", "TTL hello", "HTTL {bar}hash FIELDS 1 f"] {
            let left = shards.say(1, line).replace(|c: char| !c.is_ascii_digit(), "");
            assert!(
                (1600..1900).contains(&left.parse::<u64>().unwrap()),
                "{skew_ms}: {line}: {left}"
            );
        }
    }
}

#[test]
fn a_fence_that_is_lifted_lets_commands_run() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    assert_eq!(shards.say(0, "SET bar 1"), "OK");
    shards.copy();
    shards.hand_over();
    let held = ["INCR bar", "MGET bar {bar}none", "EVAL return 0"].map(|line| {
        let mut client = shards.connect(0);
        client.send(format!("{line}\r\n").as_bytes()).unwrap();
        client
    });
    until("three commands are held", || {
        shards.say(0, "INFO clients").contains("blocked_clients:3\r\n")
    });
    assert_eq!(shards.say(0, "SET foo 1"), "OK", "other slots go on");
    shards.fence(false);
    let answers = held.map(|mut client| text(&client.receive().unwrap().0));
    assert_eq!((answers[0].as_str(), answers[2].as_str()), ("Integer(2)", "Null"));
    // What they did has reached the copy.
    assert_eq!(shards.say(0, "SET hello 2"), "OK");
    let newest = shards.agents[0].state().opid;
    shards.until(1, |state| state.op >= newest);
    shards.hand_over();
    shards.commit([STAYING, MOVING]);
    assert_eq!((shards.say(1, "GET bar"), shards.say(1, "GET hello")), ("2".into(), "2".into()));
}

#[test]
fn a_transaction_hears_of_keys_that_change_at_the_other_shard() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    assert_eq!(shards.say(0, "SET bar 1"), "OK");
    shards.copy();
    let mut client = shards.connect(0);
    for (line, expect) in [("WATCH bar", "OK"), ("MULTI", "OK"), ("SET foo 1", "QUEUED")] {
        assert_eq!(text(&call(&mut client, line)), expect);
    }
    shards.hand_over();
    client.send(b"EXEC\r\n").unwrap();
    until("the transaction is held", || {
        shards.say(0, "INFO clients").contains("blocked_clients:1\r\n")
    });
    shards.commit([STAYING, MOVING]);
    assert_eq!(text(&client.receive().unwrap().0), "Null");
    assert_eq!(shards.say(0, "EXISTS foo"), "Integer(0)");
}

#[test]
fn a_fence_holds_a_new_watch_and_waits_for_the_exec_of_an_open_watch() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    shards.copy();
    let [mut early, mut late] = [(); 2].map(|()| shards.connect(0));
    let began = Instant::now();
    for (line, expect) in [("WATCH bar", "OK"), ("MULTI", "OK"), ("SET bar 1", "QUEUED")] {
        assert_eq!(text(&call(&mut early, line)), expect);
    }
    shards.fence(true);
    // The first reply may leave before the turn has looked at the order.
    let stage = [shards.state(0).stage, shards.state(0).stage];
    late.send(b"WATCH hello\r\n").unwrap();
    early.send(b"EXEC\r\n").unwrap();
    shards.hand_over();
    let was_in_time = began.elapsed() < Duration::from_millis(500);
    shards.commit([STAYING, MOVING]);
    let (early, late) = (text(&early.receive().unwrap().0), text(&late.receive().unwrap().0));
    assert!(late.starts_with("MOVED 866"), "{late}");
    if was_in_time {
        assert_eq!((&*stage[1], &*shards.say(1, "GET bar")), ("open", "1"), "{early}");
    }
}

#[test]
fn databases_are_emptied_and_exchanged_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    assert_eq!(shards.say(0, "SET bar old"), "OK");
    shards.copy();
    // As a proxy does it: in both shards, one after the other.
    for line in ["FLUSHALL", "SET bar new", "SWAPDB 0 3"] {
        assert_eq!(shards.say(0, line), "OK");
    }
    for line in ["FLUSHALL", "SWAPDB 0 3"] {
        assert_eq!(shards.say(1, line), "OK");
    }
    assert_eq!(shards.say(0, "SET hello 1"), "OK");
    let newest = shards.agents[0].state().opid;
    shards.until(1, |state| state.op >= newest);
    shards.hand_over();
    shards.commit([STAYING, MOVING]);
    assert_eq!(shards.say(1, "GET hello"), "1");
    assert_eq!(shards.say(1, "EXISTS bar"), "Integer(0)");
    assert_eq!(shards.say(1, "SELECT 3"), "OK");
    assert_eq!(shards.say(1, "GET bar"), "new");
}

#[test]
fn what_was_flushed_while_slots_change_hands_does_not_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    assert_eq!(shards.say(0, "SET bar old"), "OK");
    shards.copy();
    shards.hand_over();
    // As a proxy does it: the giving shard holds the command, and the other one carries it out.
    let mut flushing = shards.connect(0);
    flushing.send(b"FLUSHALL\r\n").unwrap();
    until("the command is held", || {
        shards.say(0, "INFO clients").contains("blocked_clients:1\r\n")
    });
    assert_eq!(shards.say(1, "FLUSHALL"), "OK");
    shards.commit([STAYING, MOVING]);
    assert_eq!(text(&flushing.receive().unwrap().0), "OK");
    assert_eq!(shards.say(1, "EXISTS bar"), "Integer(0)");
}

#[test]
fn a_copy_counts_when_a_power_cut_cannot_take_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    for number in 0..1000 {
        assert_eq!(shards.say(0, &format!("SET key:{number} {number}")), "OK");
    }
    shards.copy();
    let taker = shards.agents[1].state();
    // It may have noted since how far it follows.
    assert!(taker.durable > 400, "{taker:?}");
}

#[test]
fn a_copy_goes_on_where_its_link_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    assert_eq!(shards.say(0, "RPUSH {bar}list 1"), "Integer(1)");
    shards.copy();
    // The giving master is another process, under the next epoch, and at another address.
    let Shards { nodes: [first, second], agents: [_, taker], at, clients: [_, client], version } =
        shards;
    first.stop();
    let first = Node::start_of(dir.path(), 1, ShardId(0), at[0]);
    let (mut giver, nodes) = (first.agent(), [first, second]);
    giver.order(&format!(
        "ROUTES {}",
        serde_json::to_string(&routes(&nodes, at, version, [ALL, ""])).unwrap()
    ));
    let again = giver.make_master(2, at[0], LONG_MS);
    let (agents, clients) = ([giver, taker], [again, client]);
    let mut shards = Shards { nodes, agents, at, clients, version };
    assert_eq!(shards.say(0, "RPUSH {bar}list 2"), "Integer(2)");
    shards.copy();
    shards.hand_over();
    shards.commit([STAYING, MOVING]);
    assert_eq!(shards.say(1, "LLEN {bar}list"), "Integer(2)", "nothing came twice");
    assert_eq!(shards.say(1, "LINDEX {bar}list 1"), "2");
}

#[test]
fn a_shard_without_slots_takes_the_whole_set_of_definitions_at_each_move() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    let settings = r#"SETTINGS {"instance":"shop","params":{"enable-search":"yes"},"users":{}}"#;
    shards.agents[0].order(settings);
    let load = |shards: &mut Shards, name: &str, version: u32| {
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return {version} end)"
        );
        let words = ["FUNCTION", "LOAD", "REPLACE", &code].map(str::as_bytes);
        let reply = shards.clients[0].call(&words).unwrap();
        assert_eq!(text(&reply), name);
    };
    let digests = |shards: &mut Shards| {
        [0, 1].map(|shard: usize| -> String {
            shards.clients[shard].info_field("everything", "pollux_definitions_digest").unwrap()
        })
    };
    load(&mut shards, "kept", 1);
    load(&mut shards, "dropped", 1);
    for index in ["old", "new"] {
        assert_eq!(shards.say(0, &format!("FT.CREATE {index} SCHEMA a TAG")), "OK");
    }
    shards.copy();
    shards.order(0, None);
    shards.drop_copy(1);
    load(&mut shards, "kept", 2);
    for line in ["FUNCTION DELETE dropped", "FT.DROPINDEX old", "FT.ALTER new SCHEMA ADD b TAG"] {
        assert_eq!(shards.say(0, line), "OK");
    }
    shards.copy();
    let [given, taken] = digests(&mut shards);
    assert_eq!(given, taken);
    // No client sends this flush to the new shard.
    assert_eq!(shards.say(0, "FLUSHALL"), "OK");
    shards.hand_over();
    let [flushed, taken] = digests(&mut shards);
    assert!(flushed == taken && flushed != given);
}

#[test]
fn a_move_that_is_given_up_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    for number in 0..1000 {
        assert_eq!(shards.say(0, &format!("SET key:{number} {number}")), "OK");
    }
    shards.copy();
    let copied = shards.state(1).keys;
    shards.order(0, None);
    shards.drop_copy(1);
    assert!(copied > 0 && shards.state(1).keys == 0);
    assert_eq!(shards.say(0, "DBSIZE"), "Integer(1000)");
    // An order that comes too late removes nothing that is served.
    shards.order(0, Some(MoveTask::Drop));
    let state = shards.until(0, |state| state.error.is_some());
    assert_eq!((state.stage.as_str(), state.keys), ("dropping", copied));
    assert_eq!(shards.say(0, "DBSIZE"), "Integer(1000)");
}

#[test]
fn the_empty_replacement_of_a_shard_serves_only_with_the_groups_and_functions_of_the_others() {
    let (dir, at) = (tempfile::tempdir().unwrap(), [free_endpoint(), free_endpoint()]);
    let nodes = [0, 1].map(|shard: u32| {
        Node::start_of(dir.path(), shard + 1, ShardId(shard), at[shard as usize])
    });
    let mut agents = [nodes[0].agent(), nodes[1].agent()];
    tell(&mut agents, &routes(&nodes, at, 1, [STAYING, MOVING]));
    let (mut survivor, mut link) = (agents[0].make_master(1, at[0], LONG_MS), nodes[0].proxy());
    send(&mut link, &export(1, "q:*"));
    send(&mut link, &Request::End { id: id(1), is_committed: true });
    // The plain slot of this key, 4983, belongs to the replacement.
    assert_eq!(text(&survivor.say("SET q:2 kept")), "OK");
    let code = b"#!lua name=app\nredis.register_function('one', function() return 1 end)";
    assert_eq!(text(&survivor.call(&[b"FUNCTION", b"LOAD", code]).unwrap()), "app");

    let mut replacement = agents[1].make_master(1, at[1], LONG_MS);
    assert_eq!(replacement.say("FCALL one 1 bar"), Response::Integer(1));
    for command in ["GET q:2", "SET q:2 lost"] {
        assert_eq!(text(&replacement.say(command)), format!("MOVED 11377 {}", at[0]));
    }
}

#[test]
fn a_shard_that_lacks_a_round_redirects_the_keys_that_the_round_has_moved() {
    let (dir, at) = (tempfile::tempdir().unwrap(), [free_endpoint(), free_endpoint()]);
    let start =
        |shard: u32| Node::start_of(dir.path(), shard + 1, ShardId(shard), at[shard as usize]);
    let round = |node: &Node, number, groups| {
        let mut link = node.proxy();
        send(&mut link, &export(number, groups));
        send(&mut link, &Request::End { id: id(number), is_committed: true });
    };
    let nodes = [0, 1].map(start);
    let mut agents = nodes.each_ref().map(Node::agent);
    tell(&mut agents, &routes(&nodes, at, 1, [STAYING, MOVING]));
    agents[0].make_master(1, at[0], LONG_MS);
    assert_eq!(text(&agents[1].make_master(1, at[1], LONG_MS).say("SET q:2 archived")), "OK");
    let [survivor, lost] = nodes;
    lost.stop();
    round(&survivor, 1, "q:*");

    let nodes = [survivor, start(1)];
    agents[1] = nodes[1].agent();
    agents[1].order(r#"SETTINGS {"instance":"shop","params":{"keep-together":"q:*"},"users":{}}"#);
    let mut without_survivor = routes(&nodes, at, 1, [STAYING, MOVING]);
    without_survivor.shards[0].master = None;
    tell(&mut agents[1..], &without_survivor);
    let mut restored = agents[1].make_master(2, at[1], LONG_MS);
    assert!(text(&restored.say("SET q:2 lost")).starts_with("CLUSTERDOWN"));
    tell(&mut agents[1..], &routes(&nodes, at, 2, [STAYING, MOVING]));
    let has_answer = || text(&nodes[1].proxy().say("POLLUX GROUPING")).is_empty();
    until("the survivor's answer", has_answer);
    for (command, expect) in [
        ("GET q:2", "MOVED 11377"),
        ("SET q:2 lost", "MOVED 11377"),
        ("EVAL redis.call('DEL','q:2') 0", "non local key"),
        ("SET bar stays", "OK"),
    ] {
        let reply = text(&restored.say(command));
        assert!(reply.contains(expect), "{command}: {reply}");
    }
    let reply = send(&mut nodes[1].proxy(), &step(2, 0, &["SET q:2 lost"], Then::Prepare));
    assert!(matches!(reply, message::Response::Failed(Failure::Unavailable)), "{reply:?}");
    let askers = [nodes[1].proxy(), nodes[1].other_node(NodeId(9))];
    assert_eq!(askers.map(|mut it| text(&it.say("POLLUX GROUPING"))), ["", "q:*"]);

    // The groups are dissolved instead, and the key comes back with a newer value.
    assert_eq!(text(&Client::connect(&at[0].to_string()).unwrap().say("SET q:2 newer")), "OK");
    let mut links = nodes.each_ref().map(Node::proxy);
    let dissolve = || Regroup::Export(KeyGroups::default(), 0..Slot::COUNT);
    let exported = send(&mut links[0], &regroup(3, dissolve(), Then::Prepare));
    let message::Response::Done { replies, .. } = exported else { panic!("{exported:?}") };
    let (_, dump) = message::decode::<Dumps>(&replies[0]).unwrap().remove(0);
    send(&mut links[1], &regroup(3, dissolve(), Then::Continue));
    send(&mut links[1], &regroup(3, Regroup::Import(dump), Then::Prepare));
    for link in &mut links {
        send(link, &Request::End { id: id(3), is_committed: true });
    }
    until("the next answer", has_answer);
    assert_eq!(text(&restored.say("GET q:2")), "newer");
}
