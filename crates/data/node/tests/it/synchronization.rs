//! Full synchronizations that are cut, frozen, queued and refused: they go on, and nothing is left behind.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use api::{NodeState, SyncState};
use base::{Epoch, Position, UnixMs};
use testkit::client::Client;
use testkit::fault_relay::{Fate, FaultRelay};
use testkit::random::Random;
use testkit::wait::{DEADLINE, until, within};
use wire::frame::Frame;
use wire::resp::response::Response;

use crate::shard::{Agent, Node, call, free_endpoint, text};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
/// DEBUG DIGEST is asked.
const DEBUG: (&str, &str) = ("enable-debug-command", "yes");
const KEYS: usize = 500;
const VALUE_BYTES: usize = 4000;

/// Bytes that do not compress, different for each key.
fn value(key: usize) -> Vec<u8> {
    Random::new(key as u64).bytes(VALUE_BYTES)
}

fn fill(client: &mut Client) {
    for key in 0..KEYS {
        client.call(&[b"SET", format!("key:{key}").as_bytes(), &value(key)]).unwrap();
    }
}

fn fill_and_save(client: &mut Client) {
    fill(client);
    assert_eq!(text(&call(client, "SAVE")), "OK");
}

fn count(map: &std::collections::BTreeMap<String, u64>, name: &str) -> u64 {
    map.get(name).copied().unwrap_or(0)
}

fn sync(state: &NodeState) -> SyncState {
    state.sync.clone().expect("a replica tells how far it is")
}

fn is_level(state: &NodeState, opid: u64) -> bool {
    state.link.as_ref().is_some_and(|link| link.up) && state.opid == opid
}

fn why_down(state: &NodeState) -> String {
    state.link.as_ref().and_then(|link| link.why_down.clone()).unwrap_or_default()
}

fn follow(replica: &mut Agent, epoch: u64, master: &Node, relay: &FaultRelay) {
    let (number, address) = (master.number, relay.address);
    replica.order(&format!("ROLE REPLICA {epoch} node-{number} {address}"));
}

/// A master with data, a replica that has all of it, and a relay between them.
struct Pair {
    first: Agent,
    client: Client,
    relay: FaultRelay,
    second: Agent,
    master: Node,
    replica: Node,
    /// The last to go.
    dir: tempfile::TempDir,
}

impl Pair {
    /// The master has an image of its data.
    fn start(parameters: &[(&str, &str)]) -> Pair {
        let mut pair = Pair::start_without_image(parameters);
        assert_eq!(text(&call(&mut pair.client, "SAVE")), "OK");
        pair
    }

    fn start_without_image(parameters: &[(&str, &str)]) -> Pair {
        let dir = tempfile::tempdir().unwrap();
        let parameters = [&[DEBUG], parameters].concat();
        let master = Node::start_with(dir.path(), 1, &parameters);
        let replica = Node::start_with(dir.path(), 2, &parameters);
        let (mut first, mut second) = (master.agent(), replica.agent());
        let mut client = first.make_master(1, free_endpoint(), LONG_MS);
        fill(&mut client);
        let relay = FaultRelay::start(master.address);
        follow(&mut second, 1, &master, &relay);
        second.until_at(first.state().opid);
        Pair { first, client, relay, second, master, replica, dir }
    }

    /// Has everything fetched anew; the state when that is done.
    fn resync(&mut self) -> NodeState {
        let asked = |state: &NodeState| count(&state.full_syncs, "asked");
        let before = asked(&self.second.state());
        self.second.order("RESYNC");
        self.until_level(|state| asked(state) > before)
    }

    fn until_level(&mut self, is_done: impl Fn(&NodeState) -> bool) -> NodeState {
        let at = self.first.state().opid;
        self.second.until(|state| is_done(state) && is_level(state, at))
    }

    /// Both hold the same; the replica is the master afterwards.
    fn assert_equal(mut self) {
        self.until_level(|_| true);
        let expect = text(&call(&mut self.client, "DEBUG DIGEST"));
        let mut client = self.second.make_master(2, free_endpoint(), LONG_MS);
        assert_eq!(text(&call(&mut client, "DEBUG DIGEST")), expect);
        assert_ne!(expect, "0".repeat(40));
    }
}

/// Threads and descriptors of this process, and bytes that it has allocated.
fn footprint() -> (usize, usize, u64) {
    let entries = |path: &str| std::fs::read_dir(path).unwrap().count();
    (entries("/proc/self/task"), entries("/proc/self/fd"), store::memory::used_bytes())
}

/// Fifty cuts, evenly over all that a master says in a full synchronization, and over the records behind it.
#[test]
fn a_full_sync_that_is_cut_anywhere_goes_on() {
    let mut pair = Pair::start(&[]);
    let before = pair.relay.passed();
    pair.resync();
    // The relay counts bytes after it has passed them on.
    until("the whole image", || pair.relay.passed() - before > (KEYS * VALUE_BYTES) as u64);
    let bytes = pair.relay.passed() - before;
    let mut settled = None;
    for round in 0..50 {
        let met = pair.relay.met();
        pair.relay.next(Fate::Cut((bytes + 2000) * round / 49));
        call(&mut pair.client, &format!("SET round {round}"));
        call(&mut pair.client, "INCRBY counter 3");
        pair.resync();
        if pair.relay.met() == met {
            pair.relay.cut_now();
        }
        call(&mut pair.client, &format!("RPUSH rounds {round}"));
        pair.until_level(|_| true);
        if round == 9 {
            settled = Some(footprint());
        }
    }
    let state = pair.second.state();
    let resumed = count(&state.sync_restarts, "resumed");
    assert!(resumed >= 25, "most cuts were in the middle: {:?}", state.sync_restarts);
    let all: Vec<&String> = state.sync_restarts.keys().collect();
    assert_eq!(all, ["resumed"], "nothing was sent twice");
    // Threads of connections that were cut end when they notice.
    let (threads, descriptors, used) = settled.unwrap();
    let is_flat = || {
        let now = footprint();
        now.0 <= threads && now.1 <= descriptors && now.2 <= used + (8 << 20)
    };
    let flat = within(DEADLINE, Duration::ZERO, "no more than before", || is_flat().then_some(()));
    assert!(flat.is_ok(), "{:?} then, {:?} now", settled, footprint());
    assert!(pair.replica.files("incoming-").is_empty(), "{:?}", pair.replica.files("incoming-"));
    pair.assert_equal();
}

#[test]
fn a_frozen_master_is_left_and_the_rest_fetched_from_it_later() {
    let mut pair = Pair::start(&[]);
    // In front of the answer, in the head, in the middle of the image, and behind it.
    let bytes = (KEYS * VALUE_BYTES) as u64;
    for after in [20, 400, bytes / 2] {
        pair.relay.next(Fate::Freeze(after));
        pair.resync();
    }
    assert_eq!(pair.relay.met(), 3);
    assert_eq!(count(&pair.second.state().sync_restarts, "resumed"), 1);
    pair.assert_equal();
}

/// A master whose log does not reach back to the beginning: who is empty needs an image.
fn pruned(dir: &Path, parameters: &[(&str, &str)]) -> (Node, Agent, Client) {
    let master = Node::start_with(dir, 1, &[DEBUG]);
    let mut client = master.agent().make_master(1, free_endpoint(), LONG_MS);
    fill_and_save(&mut client);
    drop(client);
    std::fs::remove_file(master.stop().join("00000000000000000001.binlog")).unwrap();
    let master = Node::start_with(dir, 1, &[&[DEBUG], parameters].concat());
    let mut first = master.agent();
    let client = first.make_master(2, free_endpoint(), LONG_MS);
    (master, first, client)
}

/// The part is a file: the next process of the replica goes on with it.
#[test]
fn what_has_arrived_outlives_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let (master, mut first, mut client) = pruned(dir.path(), &[]);
    let relay = FaultRelay::start(master.address);
    relay.next(Fate::Cut((KEYS * VALUE_BYTES / 2) as u64));
    // Who comes back hears nothing until then.
    (0..1000).for_each(|_| relay.next(Fate::Cut(0)));
    let replica = Node::start(dir.path(), 2);
    follow(&mut replica.agent(), 2, &master, &relay);
    until("the second link", || relay.met() >= 2);
    let replica = replica.restart(dir.path());
    let files = replica.files("incoming-");
    assert!(files.len() == 1 && files[0].ends_with(".part"), "{files:?}");
    let mut second = replica.agent();
    second.make_replica(2, &master);
    let state = second.until_at(first.state().opid);
    assert_eq!(count(&state.sync_restarts, "resumed"), 1, "{:?}", state.sync_restarts);
    assert_eq!(count(&state.full_syncs, "empty"), 1, "{:?}", state.full_syncs);
    assert!(replica.files("incoming-").is_empty());
    let expect = text(&call(&mut client, "DBSIZE"));
    let mut client = second.make_master(3, free_endpoint(), LONG_MS);
    assert_eq!(text(&call(&mut client, "DBSIZE")), expect);
    let held = client.call(&[b"GET", b"key:499"]).unwrap();
    assert!(held == Response::Bulk(value(499)));
}

/// The image changes on the master's disk while a replica has half of it: it begins anew, finds that the image is no
/// good, and gets another one.
#[test]
fn a_damaged_image_is_made_anew() {
    let mut pair = Pair::start(&[]);
    let bytes = (KEYS * VALUE_BYTES) as u64;
    pair.relay.next(Fate::Cut(bytes / 2));
    (0..1000).for_each(|_| pair.relay.next(Fate::Cut(0)));
    pair.second.order("RESYNC");
    until("the second link", || pair.relay.met() >= 2);
    let names = pair.master.files("checkpoint-");
    assert_eq!(names.len(), 1, "{names:?}");
    let image = std::fs::OpenOptions::new().write(true).open(pair.master.path(&names[0])).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&image, b"damage", bytes / 4).unwrap();
    pair.relay.relent();
    let state = pair.until_level(|state| count(&state.full_syncs, "image-damaged") == 1);
    let restarts = &state.sync_restarts;
    assert_eq!((count(restarts, "image-differs"), count(restarts, "resumed")), (1, 0));
    assert_eq!(count(&state.full_syncs, "asked"), 1);
    assert_eq!(count(&pair.first.state().full_syncs, "image-damaged"), 1);
    pair.assert_equal();
}

/// One at a time, the others wait in order; all arrive.
#[test]
fn replicas_that_come_together_queue_up() {
    let dir = tempfile::tempdir().unwrap();
    let slow = [("full-sync-streams-max", "1"), ("full-sync-bytes-per-second", "200000")];
    let (one, mut first, mut client) = pruned(dir.path(), &slow);
    let at = first.state().opid;
    let replicas: Vec<Node> = (2..10).map(|number| Node::start(dir.path(), number)).collect();
    let mut agents: Vec<Agent> = replicas.iter().map(Node::agent).collect();
    agents.iter_mut().for_each(|agent| agent.make_replica(2, &one));
    let stages = |state: &NodeState, name: &str| {
        state.replicas.iter().filter(|replica| replica.sync.stage == name).count()
    };
    let state = first.until(|state| stages(state, "waiting") == 7 && stages(state, "sending") == 1);
    let mut places: Vec<u64> = state.replicas.iter().map(|replica| replica.sync.place).collect();
    places.sort_unstable();
    assert_eq!(places, [0, 1, 2, 3, 4, 5, 6, 7]);
    let mut waiting = 0;
    for agent in &mut agents {
        let is_told = |sync: &SyncState| sync.stage == "receiving" || sync.place > 0;
        let state = agent.until(|state| is_told(&sync(state)));
        assert_eq!(sync(&state).reason.as_deref(), Some("empty"));
        waiting += usize::from(sync(&state).place > 0);
    }
    assert!(waiting >= 6, "{waiting} of them know their place");
    let info = text(&call(&mut client, "INFO replication"));
    assert!(info.contains("sync_node-2:stage=") && info.contains("full_sync_empty:8"), "{info}");
    assert_eq!(text(&call(&mut client, "CONFIG SET full-sync-bytes-per-second 0")), "OK");
    for agent in &mut agents {
        let state = agent.until_at(at);
        assert_eq!(count(&state.full_syncs, "empty"), 1);
        assert!(state.sync_restarts.is_empty(), "{:?}", state.sync_restarts);
    }
    assert_eq!(count(&first.state().full_syncs, "empty"), 8);
}

/// A bulk of `bytes` as the answer to HELLO; the words of the next command.
fn greet(listener: &TcpListener) -> (TcpStream, String) {
    let mut socket = listener.accept().unwrap().0;
    let mut input = [0; 4096];
    assert!(socket.read(&mut input).unwrap() > 0);
    socket.write_all(b"*2\r\n$4\r\nnode\r\n$6\r\nnode-9\r\n").unwrap();
    let length = socket.read(&mut input).unwrap();
    (socket, String::from_utf8_lossy(&input[..length]).into_owned())
}

fn frames(frames: &[Frame<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    frames.iter().for_each(|frame| frame.encode(&mut bytes));
    bytes
}

const IMAGE_AT: Position = Position { epoch: Epoch(1), opid: 50 };

/// It lives, as its heartbeats say, but nothing moves.
#[test]
fn a_master_that_does_not_move_on_is_left() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (seen, until_seen) = mpsc::channel::<String>();
    let thread = std::thread::spawn(move || {
        let heartbeat = Frame::Heartbeat { newest: IMAGE_AT, at: UnixMs(1) };
        let begin = Frame::SnapshotBegin { position: IMAGE_AT, bytes: 100, offset: 0, why: 0 };
        let walking = Frame::Waiting { place: 0, eta_ms: 0, done: 7, total: 9 };
        let queued = Frame::Waiting { place: 3, eta_ms: 500, done: 7, total: 0 };
        for said in [vec![queued], vec![walking], vec![begin, Frame::SnapshotChunk(b"123")]] {
            let (mut socket, asked) = greet(&listener);
            seen.send(asked).unwrap();
            let answer = b"+FULL 0 1:1 empty why\r\n";
            socket.write_all(&[answer.as_slice(), &frames(&said)].concat()).unwrap();
            let mut input = [0; 4096];
            // An answer to each acknowledgement, until the replica has had enough.
            while socket.read(&mut input).is_ok_and(|length| length > 0) {
                // It may have been left meanwhile.
                let _ = socket.write_all(&frames(std::slice::from_ref(&heartbeat)));
            }
        }
        let (_socket, asked) = greet(&listener);
        seen.send(asked).unwrap();
    });
    let one = Node::start_plain(dir.path(), 1, &[("full-sync-stall-seconds", "1")]);
    let mut first = one.agent();
    first.order(&format!("ROLE REPLICA 1 node-9 {address}"));
    for stage in ["waiting", "walking", "receiving"] {
        let state =
            first.until(|state| count(&state.sync_restarts, &format!("stalled-{stage}")) == 1);
        assert!(why_down(&state).contains(stage) || state.sync.is_some());
    }
    assert_eq!(first.state().full_syncs.get("empty"), Some(&1), "it is one and the same");
    let asked: Vec<String> = until_seen.iter().take(4).collect();
    let crc = crc32c_of(b"123");
    assert!(!asked[2].contains("PART"), "{asked:?}");
    assert!(asked[3].contains("PART") && asked[3].contains(&crc), "{asked:?}");
    thread.join().unwrap();
}

fn crc32c_of(bytes: &[u8]) -> String {
    // The checksum of a chunk frame is of its kind and payload; a part's is of the payload alone.
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = if crc & 1 == 1 { crc >> 1 ^ 0x82f6_3b78 } else { crc >> 1 };
        }
    }
    (!crc).to_string()
}

/// What does not load leaves the data as it was, and is not sent again.
#[test]
fn an_image_that_does_not_load_leaves_the_data_alone() {
    for mode in ["beside", "instead"] {
        let dir = tempfile::tempdir().unwrap();
        let one = Node::start_plain(dir.path(), 1, &[("full-sync-load", mode)]);
        let mut first = one.agent();
        let mut client = first.make_master(1, free_endpoint(), LONG_MS);
        call(&mut client, "SET mine 1");
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let thread = std::thread::spawn(move || {
            let (mut socket, _) = greet(&listener);
            let image = b"no image at all";
            let bytes = image.len() as u64;
            let crc = crc32c_of(image).parse().unwrap();
            let said = frames(&[
                Frame::SnapshotBegin { position: IMAGE_AT, bytes, offset: 0, why: 0 },
                Frame::SnapshotChunk(image),
                Frame::SnapshotEnd { position: IMAGE_AT, bytes, crc },
            ]);
            socket.write_all(b"+FULL 0 1:1 unrelated why\r\n").unwrap();
            socket.write_all(&said).unwrap();
            greet(&listener)
        });
        first.order(&format!("ROLE REPLICA 2 node-9 {address}"));
        let (_socket, asked) = thread.join().unwrap();
        assert!(asked.contains("NOT\r\n$4\r\n1-50\r\n"), "{mode}: {asked}");
        assert_eq!(count(&first.state().full_syncs, "unrelated"), 1);
        assert!(one.files("incoming-").is_empty(), "{:?}", one.files("incoming-"));
        let mut client = first.make_master(3, free_endpoint(), LONG_MS);
        assert_eq!(text(&call(&mut client, "GET mine")), "1", "{mode}");
    }
}

/// Until the image is complete in memory, the old data is what there is: here as that of a master.
#[test]
fn a_replica_that_is_promoted_while_it_loads_has_its_old_data() {
    let mut pair = Pair::start(&[("key-load-delay", "20000")]);
    let state = pair.second.state();
    call(&mut pair.client, "SET later 1");
    pair.second.order("RESYNC");
    let loading = pair.second.until(|state| sync(state).stage == "loading");
    assert!(sync(&loading).old_bytes.is_some_and(|bytes| bytes > 0), "{loading:?}");
    assert!(loading.opid >= state.opid);
    let mut client = pair.second.make_master(2, free_endpoint(), LONG_MS);
    assert_eq!(call(&mut client, "EXISTS key:0 key:499"), Response::Integer(2));
    call(&mut client, "SET mine 1");
    // And it can be followed.
    let address = pair.replica.address;
    pair.first.order(&format!("ROLE REPLICA 2 node-2 {address}"));
    let at = pair.second.state().opid;
    pair.first.until_at(at);
}

/// With no room for both, the old data goes first; the image was looked at before.
#[test]
fn without_room_for_both_the_old_data_goes_first() {
    for parameters in [("full-sync-load", "instead"), ("maxmemory", "3mb")] {
        let mut pair = Pair::start(&[("maxmemory-policy", "noeviction")]);
        let Pair { dir, master, first, client, .. } = &mut pair;
        let replica = Node::start_with(dir.path(), 3, &[parameters, DEBUG]);
        let mut third = replica.agent();
        third.make_replica(1, master);
        third.until_at(first.state().opid);
        third.order("RESYNC");
        let at = first.state().opid;
        let state =
            third.until(|state| count(&state.full_syncs, "asked") == 1 && is_level(state, at));
        assert!(state.sync_restarts.is_empty());
        let expect = text(&call(client, "DEBUG DIGEST"));
        let mut client = third.make_master(2, free_endpoint(), LONG_MS);
        assert_eq!(text(&call(&mut client, "DEBUG DIGEST")), expect);
    }
}

/// The link goes while the replica is in each of the stages that last: it comes back to the same data.
#[test]
fn a_cut_in_each_stage_is_healed() {
    let mut pair = Pair::start_without_image(&[("full-sync-streams-max", "1")]);
    let other = Node::start_with(pair.dir.path(), 3, &[DEBUG]);
    let mut third = other.agent();
    third.make_replica(1, &pair.master);
    third.until_at(pair.first.state().opid);
    let set = |pair: &mut Pair, line: &str| {
        assert_eq!(text(&call(&mut pair.client, &format!("CONFIG SET {line}"))), "OK");
    };
    let asked = |pair: &mut Pair| count(&pair.second.state().full_syncs, "asked");

    // No image is there, so one is made; ten seconds would it take.
    set(&mut pair, "rdb-key-save-delay 20000");
    pair.second.order("RESYNC");
    pair.second.until(|state| sync(state).stage == "walking");
    pair.relay.cut_now();
    set(&mut pair, "rdb-key-save-delay 0");
    let before = asked(&mut pair);
    pair.until_level(|state| count(&state.full_syncs, "asked") >= before.max(1));

    // Somebody else has the only stream.
    set(&mut pair, "full-sync-bytes-per-second 100000");
    third.order("RESYNC");
    third.until(|state| sync(state).stage == "receiving");
    let before = asked(&mut pair);
    pair.second.order("RESYNC");
    pair.second.until(|state| sync(state).stage == "waiting" && sync(state).place > 0);
    pair.relay.cut_now();
    set(&mut pair, "full-sync-bytes-per-second 0");
    pair.until_level(|state| count(&state.full_syncs, "asked") > before);
    let at = pair.first.state().opid;
    third.until(|state| is_level(state, at));

    // In the middle of the image.
    set(&mut pair, "full-sync-bytes-per-second 500000");
    let before = asked(&mut pair);
    pair.second.order("RESYNC");
    pair.second.until(|state| sync(state).stage == "receiving" && sync(state).done > 0);
    pair.relay.cut_now();
    set(&mut pair, "full-sync-bytes-per-second 0");
    pair.until_level(|state| count(&state.full_syncs, "asked") > before);
    // Its directory goes with the pair.
    drop((third, other));
    pair.assert_equal();
}

/// While the image is being loaded beside the old data, nothing of the link is needed but what comes behind it.
#[test]
fn a_cut_while_a_replica_loads_is_healed() {
    let mut pair = Pair::start_without_image(&[("key-load-delay", "2000")]);
    let before = count(&pair.second.state().full_syncs, "asked");
    pair.second.order("RESYNC");
    pair.second.until(|state| sync(state).stage == "loading");
    pair.relay.cut_now();
    call(&mut pair.client, "SET later 1");
    pair.until_level(|state| count(&state.full_syncs, "asked") > before);
    pair.assert_equal();
}
