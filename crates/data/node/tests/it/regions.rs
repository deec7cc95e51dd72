//! Two masters of a global instance in this process. The test plays their config servers and channels.

mod transactions;

mod deadlines;

use std::ops::ControlFlow;

use binlog::Survey;
use merge::Batcher;
use protocol::global::{
    Call, Doubt, Loaded, MemberId, Merged, NodeOrder, Origin, PeerOrder, PeerStep, SlotPosition,
    SlotRange, WriteMode, time_of,
};
use tempfile::TempDir;
use testkit::client::Client;
use testkit::wait::{eventually, until};
use wire::effect::Effect;
use wire::resp::response::Response;
use wire::varint::put_bytes;

use crate::shard::{Agent, Node, free_endpoint, now, text};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
const A: MemberId = MemberId { region: 0, timeline: 1 };
const B: MemberId = MemberId { region: 1, timeline: 1 };

struct Region {
    client: Client,
    agent: Agent,
    /// A second link of the agent, for calls with bytes.
    link: Client,
    node: Node,
    order: NodeOrder,
    _dir: TempDir,
}

fn admitted(member: MemberId) -> PeerOrder {
    PeerOrder { member, step: PeerStep::Admitted }
}

/// A has founded a global instance, and B has joined it.
fn pair() -> (Region, Region) {
    let (mut a, mut b) = (Region::start(A, Origin::Found, B), Region::start(B, Origin::Join, A));
    b.copy_from(&mut a).unwrap();
    (a, b)
}

/// A retires B, and B begins a new timeline. It is still to take the copy.
fn shut_out(a: &mut Region, b: &mut Region) {
    let next = MemberId { timeline: 2, ..B };
    a.reorder(|order| {
        order.peers = vec![PeerOrder { member: B, step: PeerStep::Retired }, admitted(next)]
    });
    b.reorder(|order| (order.member, order.origin) = (next, Origin::Return));
}

impl Region {
    fn start(member: MemberId, origin: Origin, peer: MemberId) -> Region {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start_with(dir.path(), 1, &[("enable-debug-command", "yes")]);
        let (mut agent, link) = (node.agent(), node.agent().into_link());
        let client = agent.make_master(1, free_endpoint(), LONG_MS);
        let (keys, mode, peers) = (Vec::new(), WriteMode::Writable, vec![admitted(peer)]);
        let (read_only, confirmed) = Default::default();
        let order = NodeOrder {
            version: 0,
            member,
            origin,
            keys,
            mode,
            peers,
            read_only,
            confirmed,
            sends_patches: true,
        };
        let mut region = Region { client, agent, link, node, order, _dir: dir };
        region.reorder(|_| {});
        region
    }

    /// Changes the order, and waits until the master has followed it.
    fn reorder(&mut self, change: impl FnOnce(&mut NodeOrder)) {
        change(&mut self.order);
        self.order.version += 1;
        self.call(&Call::Order(Some(self.order.clone())), &[]).unwrap();
        let version = self.order.version;
        self.agent.until(|it| it.global.as_ref().is_some_and(|it| it.held_version == version));
    }

    fn call(&mut self, call: &Call, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let json = serde_json::to_vec(call).unwrap();
        match self.link.call(&[b"POLLUX", b"GLOBAL", &json, bytes]).unwrap() {
            Response::Bulk(bytes) => Ok(bytes),
            Response::Error(error) => Err(error),
            _ => Ok(Vec::new()),
        }
    }

    /// Runs commands that are separated by `; `. Returns their replies, separated by spaces.
    fn say(&mut self, commands: &str) -> String {
        let replies = commands.split("; ").map(|command| flat(&self.client.say(command)));
        replies.collect::<Vec<_>>().join(" ")
    }

    /// All nodes of the process count the same memory, so tests use a limit of 1 byte, or none.
    fn limit(&mut self, maxmemory: u64, policy: &str) {
        let params = format!(r#"{{"maxmemory":"{maxmemory}","maxmemory-policy":"{policy}"}}"#);
        self.agent
            .order(&format!(r#"SETTINGS {{"instance":"shop","params":{params},"users":{{}}}}"#));
    }

    fn copy_from(&mut self, donor: &mut Region) -> Result<(), String> {
        let mut chunk = Vec::new();
        loop {
            let loaded: Loaded = serde_json::from_slice(&self.call(&Call::Load, &chunk)?).unwrap();
            let Some(&slots) = loaded.missing.first() else { return Ok(()) };
            chunk = donor.call(&Call::Copy { to: self.order.member, slots }, &[])?;
        }
    }

    /// Ends the open batch, and returns all batches of this timeline.
    fn batches(&mut self, to: MemberId) -> Vec<u8> {
        // A copy begins with a mark.
        self.call(&Call::Copy { to, slots: SlotRange { start: 0, end: 1 } }, &[]).unwrap();
        let (own, marked) = (self.order.member, self.agent.state().global.unwrap().marked);
        eventually("the mark in the log", || {
            let mut batcher = Batcher::new(merge::Region::new(own.region).unwrap());
            let (mut batches, mut newest) = (Vec::new(), 0);
            for segment in Survey::take(&self.node.path("")).unwrap().segments() {
                let visited = segment.visit(&mut |record, _| {
                    if let Effect::Note { bytes } = Effect::decode(record.payload).unwrap()
                        && let Some((batch, mark)) = batcher.push(bytes).unwrap()
                        && mark.member.timeline == own.timeline
                    {
                        put_bytes(&mut batches, &batch);
                        newest = mark.stamp.bits();
                    }
                    ControlFlow::Continue(())
                });
                visited.ok()?;
            }
            (newest >= marked).then_some(batches)
        })
    }

    /// Sends all writes so far. Returns the reason if the receiver holds a batch.
    fn send(&mut self, to: &mut Region) -> Option<String> {
        let batches = self.batches(to.order.member);
        let reply = to.call(&Call::Merge { is_relayed: false }, &batches).unwrap();
        serde_json::from_slice::<Merged>(&reply).unwrap().hold.map(|hold| hold.reason)
    }
}

fn exchange(a: &mut Region, b: &mut Region) {
    assert_eq!((a.send(b), b.send(a)), (None, None));
}

#[test]
fn a_restarted_master_takes_no_write_before_its_peer_has_confirmed_its_past() {
    for lead in [0, 1] {
        let (mut a, mut b) = pair();
        // The newest mark then covers all slots.
        exchange(&mut a, &mut b);
        let Region { node, order, _dir: dir, .. } = b;
        let node = node.restart(dir.path());
        let (mut agent, link) = (node.agent(), node.agent().into_link());
        let client = agent.make_master(2, free_endpoint(), LONG_MS);
        let mut b = Region { client, agent, link, node, order, _dir: dir };
        b.call(&Call::Order(Some(b.order.clone())), &[]).unwrap();
        let doubt = |state: &api::NodeState| state.global.as_ref().and_then(|it| it.doubt);
        let marked = b.agent.until(|it| doubt(it) == Some(Doubt::Unchecked)).global.unwrap().marked;
        b.client.ask("SET key 1");
        let slots = SlotRange { start: 0, end: 16384 };
        let positions = vec![SlotPosition { slots, stamp: marked + lead }];
        b.call(&Call::Check { peer: A, positions }, &[]).unwrap();
        let reply = flat(&b.client.hear());
        if lead == 0 {
            assert_eq!((reply.as_str(), doubt(&b.agent.state())), ("OK", None));
            continue;
        }
        assert!(reply.contains("old data"), "{reply}");
        assert_eq!(doubt(&b.agent.state()), Some(Doubt::WentBack));
        shut_out(&mut a, &mut b);
        assert!(b.say("SET key 1").contains("old data"), "the copy would undo this write");
        b.copy_from(&mut a).unwrap();
        b.agent.until(|it| doubt(it).is_none());
        assert_eq!(b.say("SET key 1"), "OK");
    }
}

#[test]
fn a_copy_adds_the_definitions_that_a_region_lacks_and_a_flush_leaves_them() {
    let (mut a, mut b) = pair();
    let load = |region: &mut Region, name: &str, version: u32| {
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return {version} end)"
        );
        flat(&region.client.call(&[b"FUNCTION", b"LOAD", code.as_bytes()]).unwrap())
    };
    for region in [&mut a, &mut b] {
        region
            .agent
            .order(r#"SETTINGS {"instance":"shop","params":{"enable-search":"yes"},"users":{}}"#);
    }
    assert_eq!(
        [load(&mut a, "app", 1), load(&mut a, "own", 1), load(&mut b, "own", 2)],
        ["app", "own", "own"]
    );
    assert_eq!(a.say("FT.CREATE items SCHEMA a TAG; FT.ALIASADD all items; SET key 1"), "OK OK OK");
    let definitions = a.call(&Call::Definitions, &[]).unwrap();
    b.call(&Call::Define, &definitions).unwrap();
    assert_eq!(b.say("FCALL app 0; FCALL own 0; FT.ALIASLIST items"), "1 2 all");
    // A script that loads the same definitions in each region still works: the copied ones may be defined once more.
    assert_eq!(load(&mut b, "app", 1), "app");
    assert!(load(&mut b, "app", 4).contains("already exists"));
    let create = "FT.CREATE items SCHEMA a TAG";
    assert_eq!(b.say(&format!("{create}; FT.ALIASADD all items")), "OK OK");
    assert!(b.say("FT.CREATE items SCHEMA b TAG").contains("already exists"));
    a.say("FLUSHALL");
    exchange(&mut a, &mut b);
    assert_eq!(b.say("DBSIZE; FT._LIST"), "0 items");
}

#[test]
fn a_region_that_returns_sets_aside_what_would_replace_newer_writes() {
    let (mut a, mut b) = pair();
    a.say("MSET written old removed old counter 10");
    exchange(&mut a, &mut b);
    b.say("SET written away; DEL removed; INCR counter; RPUSH list away; SET only away EX 1000");
    b.say("SELECT 1; FLUSHDB; SELECT 0");
    a.say("MSET written new removed new; INCRBY counter 2; RPUSH list new");
    shut_out(&mut a, &mut b);
    b.copy_from(&mut a).unwrap();
    exchange(&mut a, &mut b);
    for region in [&mut a, &mut b] {
        let values = region.say("GET written; GET removed; GET counter; LLEN list; GET only");
        assert_eq!(values, "new new 13 2 away");
        assert_ne!(region.say("TTL only"), "-1");
    }

    let progress = b.agent.state().global.unwrap();
    assert_eq!(progress.set_aside, 3);
    let commands = eventually("the file", || {
        let bytes = std::fs::read(progress.set_aside_file.as_ref().unwrap()).ok()?;
        let all = String::from_utf8_lossy(&bytes).into_owned();
        ["ABSTTL", "DEL", "FLUSHDB of db 1"].iter().all(|it| all.contains(it)).then_some(bytes)
    });
    b.client.send(&commands).unwrap();
    (0..6).for_each(|_| assert!(!matches!(b.client.hear(), Response::Error(_))));
    assert_eq!(b.say("GET written; EXISTS removed"), "away 0");
}

#[test]
fn hyperloglogs_of_two_regions_give_the_union_and_send_only_registers() {
    let (mut a, mut b) = pair();
    let add = |key: &str, numbers: std::ops::Range<u32>| {
        numbers.fold(format!("PFADD {key}"), |command, number| format!("{command} {number}"))
    };
    assert_eq!(a.say("PFADD small x y; PFADD small x; PFADD empty; PFADD empty"), "1 0 1 0");
    assert_eq!(b.say("PFADD small y z; PFADD source m n; PFMERGE small source"), "1 1 OK");
    a.say(&add("large", 0..6000));
    b.say(&add("large", 4000..10_000));
    exchange(&mut a, &mut b);
    a.say(&add("whole", 0..10_000));
    let union = a.say("PFCOUNT whole");
    for region in [&mut a, &mut b] {
        assert_eq!(
            region.say("PFCOUNT small; EXISTS empty; PFCOUNT large"),
            format!("5 1 {union}")
        );
    }
    assert!(a.client.say("MGET small large") == b.client.say("MGET small large"));

    let before = a.batches(B).len();
    let raised = (10_000..10_100).filter(|it| a.say(&format!("PFADD large {it}")) == "1").count();
    let bytes = a.batches(B).len() - before;
    assert!(raised > 10 && bytes < 200 * raised, "{bytes} bytes for {raised} registers");

    a.say("APPEND small damage; SET text v");
    assert!(a.say("PFADD small new").starts_with("INVALIDOBJ"));
    assert!(a.say("PFADD text new").starts_with("WRONGTYPE"));
}

#[test]
fn full_regions_hold_writes_with_a_reason_and_take_each_others_removals() {
    let (mut a, mut b) = pair();
    a.say("MSET one 1 two 2");
    exchange(&mut a, &mut b);
    [&mut a, &mut b].into_iter().for_each(|region| region.limit(1, "noeviction"));
    assert_eq!([a.say("DEL one"), b.say("DEL two")], ["1", "1"]);
    exchange(&mut a, &mut b);
    assert_eq!([a.say("DBSIZE"), b.say("DBSIZE")], ["0", "0"]);

    a.limit(0, "noeviction");
    a.say("SET three 3");
    assert!(a.send(&mut b).is_some_and(|reason| reason.contains("maxmemory")));
    assert_eq!(b.say("DBSIZE"), "0");
    b.limit(0, "noeviction");
    assert_eq!(a.send(&mut b), None);
    assert_eq!(b.say("GET three"), "3");
}

#[test]
fn a_full_region_holds_the_copy_of_its_join() {
    let (mut a, mut b) = (Region::start(A, Origin::Found, B), Region::start(B, Origin::Join, A));
    a.say("SET key value");
    b.limit(1, "noeviction");
    assert!(b.copy_from(&mut a).is_err_and(|reason| reason.contains("maxmemory")));
    b.limit(0, "noeviction");
    b.copy_from(&mut a).unwrap();
    assert_eq!(b.say("GET key"), "value");
}

#[test]
fn keys_that_an_absent_region_cannot_know_are_freed_when_they_expire() {
    let (mut a, mut b) = pair();
    a.say("SET known v EX 1000");
    exchange(&mut a, &mut b);
    b.say("PERSIST known");
    // To A, B has now been silent for more than the grace time.
    assert_eq!(a.say(&format!("DEBUG POLLUX-CLOCK {}", merge::AWAY_GRACE_MS + 60_000)), "OK");
    let now_ms = now().0 + merge::AWAY_GRACE_MS + 30_000;
    a.agent.until(|it| it.global.as_ref().is_some_and(|it| time_of(it.marked).0 > now_ms));
    a.say("SET string v PX 1; HSET hash f v; HPEXPIRE hash 1 FIELDS 1 f");
    until("the new keys are freed", || a.say("DBSIZE") == "1");
    exchange(&mut a, &mut b);
    assert_eq!([a.say("GET known; DBSIZE"), b.say("GET known; DBSIZE")], ["v 1", "v 1"]);
}

/// The words of a reply, separated by spaces.
fn flat(reply: &Response) -> String {
    match reply {
        Response::Array(items) => items.iter().map(flat).collect::<Vec<_>>().join(" "),
        Response::Integer(number) => number.to_string(),
        other => text(other),
    }
}

/// The IDs of the new entries that a consumer of the group `g` gets.
fn read_jobs(region: &mut Region, options: &str) -> String {
    let reply = region.say(&format!("XREADGROUP GROUP g c {options} STREAMS jobs >"));
    assert!(reply.starts_with("jobs") || reply == "Null", "{reply}");
    reply.split(' ').filter(|word| word.contains('-')).collect::<Vec<_>>().join(" ")
}

fn add_jobs(region: &mut Region, times: &[u64]) {
    for ms in times {
        assert_eq!(region.say(&format!("XADD jobs {ms}-0 f v")), format!("{ms}-0"));
    }
}

#[test]
fn a_consumer_group_goes_on_in_a_promoted_region() {
    let (mut a, mut b) = pair();
    b.reorder(|order| order.mode = WriteMode::ReadOnly);
    a.say("XGROUP CREATE jobs g $ MKSTREAM");
    add_jobs(&mut a, &[1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(read_jobs(&mut a, "COUNT 1 NOACK"), "1-0");
    assert_eq!(read_jobs(&mut a, "COUNT 5"), "2-0 3-0 4-0 5-0 6-0");
    assert_eq!(a.say("XACK jobs g 5-0; RENAME jobs old; COPY old jobs; XDEL jobs 2-0"), "1 OK 1 1");
    exchange(&mut a, &mut b);
    assert!(b.say("XREADGROUP GROUP g c STREAMS jobs >").starts_with("READONLY"));

    b.reorder(|order| order.mode = WriteMode::Writable);
    assert_eq!(read_jobs(&mut b, "COUNT 1"), "3-0");
    assert_eq!(read_jobs(&mut b, "COUNT 9"), "4-0 6-0 7-0");
    assert_eq!(b.say("XACK jobs g 3-0 4-0 6-0 7-0"), "4");
    exchange(&mut a, &mut b);
    for region in [&mut a, &mut b] {
        assert_eq!(read_jobs(region, "COUNT 9"), "");
        let info = region.say("XINFO GROUPS jobs");
        assert!(info.ends_with("pending 0 last-delivered-id 7-0 entries-read 7 lag 0"), "{info}");
    }
}

#[test]
fn deleted_entries_reach_other_regions_and_released_entries_stay_open() {
    let (mut a, mut b) = pair();
    a.say("XGROUP CREATE jobs g $ MKSTREAM");
    add_jobs(&mut a, &[1, 2, 3, 4]);
    assert_eq!(read_jobs(&mut a, "COUNT 3"), "1-0 2-0 3-0");
    assert_eq!(a.say("XNACK jobs g FAIL IDS 1 1; XACKDEL jobs g IDS 1 2; XACK jobs g 3"), "1 1 1");
    exchange(&mut a, &mut b);
    assert_eq!(b.say("XTRIM jobs MAXLEN 0 ACKED"), "1");
    exchange(&mut a, &mut b);
    for region in [&mut a, &mut b] {
        assert_eq!(region.say("XLEN jobs"), "2");
        assert_eq!(read_jobs(region, "CLAIM 1000000"), "1-0 4-0");
    }
}

#[test]
fn a_repeated_xadd_is_recognized_only_in_its_region() {
    let (mut a, mut b) = pair();
    let add = "XADD s IDMP p m * f v";
    for region in [&mut a, &mut b] {
        region.agent.order(crate::idempotence::WITH_VERSION);
    }
    let id = a.say(add);
    exchange(&mut a, &mut b);
    assert_ne!(b.say(add), id);
    exchange(&mut a, &mut b);
    assert_eq!((a.say(add), a.say("XLEN s")), (id, "2".to_owned()));
}

#[test]
fn bounded_increments_add_up_and_each_region_checks_its_own_bound() {
    let (mut a, mut b) = pair();
    for region in [&mut a, &mut b] {
        let replies =
            region.say("INCREX n BYINT 5 UBOUND 3 SATURATE EX 999 ENX; INCREX f BYFLOAT 0.1");
        assert_eq!(replies, "3 3 0.1 0.1");
    }
    exchange(&mut a, &mut b);
    assert_eq!([a.say("MGET n f"), b.say("MGET n f")], ["6 0.2", "6 0.2"]);
}

#[test]
fn a_blocked_consumer_gets_late_entries_and_learns_of_changes_to_its_group() {
    let (mut a, mut b) = pair();
    a.say("XGROUP CREATE jobs g $ MKSTREAM");
    add_jobs(&mut a, &[5]);
    assert_eq!(read_jobs(&mut a, "NOACK"), "5-0");
    let mut observer = a.node.agent().become_client();
    for (command, reply, info) in [
        ("XADD jobs 1-0 f late", "jobs 1-0 f late", "entries-read 2 lag 0"),
        ("XGROUP SETID jobs g 1-0", "jobs 5-0 f v", "entries-read 2 lag 0"),
        ("XGROUP DESTROY jobs g", "NOGROUP", ""),
    ] {
        a.client.ask("XREADGROUP GROUP g c BLOCK 0 STREAMS jobs >");
        until("the client blocks", || {
            observer.info_field::<u32>("clients", "blocked_clients").unwrap() == 1
        });
        b.say(command);
        exchange(&mut a, &mut b);
        let got = flat(&a.client.hear());
        assert!(got.starts_with(reply), "{command}: {got}");
        assert!(a.say("XINFO GROUPS jobs").ends_with(info), "{command}");
    }
}

#[test]
fn a_client_that_blocked_before_its_region_became_read_only_takes_nothing() {
    let (mut a, mut b) = pair();
    let mut observer = a.node.agent().become_client();
    a.client.ask("BLPOP jobs 0");
    until("the client blocks", || {
        observer.info_field::<u32>("clients", "blocked_clients").unwrap() == 1
    });
    a.reorder(|order| order.mode = WriteMode::ReadOnly);
    b.say("RPUSH jobs mail");
    exchange(&mut a, &mut b);
    assert!(flat(&a.client.hear()).starts_with("READONLY"));
    assert_eq!(a.say("LINDEX jobs 0"), "mail");
}

#[test]
fn a_consumer_group_keeps_its_open_entries_through_a_join_and_a_return() {
    let (mut a, mut b) = (Region::start(A, Origin::Found, B), Region::start(B, Origin::Join, A));
    add_jobs(&mut a, &[1, 2]);
    a.say("XGROUP CREATE jobs g 0; XREADGROUP GROUP g c STREAMS jobs >; XACK jobs g 2-0");
    b.copy_from(&mut a).unwrap();
    add_jobs(&mut a, &[3, 4]);
    add_jobs(&mut b, &[5]);
    assert_eq!(read_jobs(&mut b, "NOACK"), "1-0 5-0");
    shut_out(&mut a, &mut b);
    b.copy_from(&mut a).unwrap();
    exchange(&mut a, &mut b);
    assert_eq!(read_jobs(&mut a, "COUNT 9"), "3-0 4-0");
    // A new position also skips entries that wait.
    b.say("XGROUP SETID jobs g 3-0");
    assert_eq!(read_jobs(&mut b, "COUNT 9"), "4-0 5-0");
    exchange(&mut a, &mut b);
    assert_eq!(a.say("XPENDING jobs g"), "1 4-0 4-0 c 1");
}

#[test]
fn writes_from_another_region_publish_keyspace_events() {
    let (mut a, mut b) = pair();
    b.agent.order(
        r#"SETTINGS {"instance":"shop","params":{"notify-keyspace-events":"KA"},"users":{}}"#,
    );
    b.say("SUBSCRIBE __keyspace@0__:k");
    a.say("INCR k; SET k 1; INCR k; EXPIRE k 1000; DEL k; HSET k f 1 g 2; HDEL k f g; XADD k * f v; FLUSHDB; SADD k m");
    exchange(&mut a, &mut b);
    for event in ["set", "set", "set", "expire", "del", "hset", "hdel", "del", "xadd", "sadd"] {
        assert_eq!(flat(&b.client.hear()), format!("message __keyspace@0__:k {event}"));
    }
}

#[test]
fn a_refused_write_changes_nothing_and_large_values_are_still_built() {
    let (mut a, mut b) = pair();
    let offset = merge::RESENT_BYTES_MAX + 1;
    assert!(a.say(&format!("SETRANGE large {offset} x")).contains("smaller keys"));
    assert!(a.say("SWAPDB 0 1").starts_with("ERR SWAPDB"));
    assert_eq!(a.say(&format!("DBSIZE; BITFIELD large SET u8 #{offset} 7; MOVE large 1")), "0 0 1");
    exchange(&mut a, &mut b);
    assert_eq!(b.say(&format!("DBSIZE; SELECT 1; BITFIELD large GET u8 #{offset}")), "0 OK 7");
}
