//! Replicas that live and do not read, or come back together: they cost their master no memory, and no place for longer than is allowed.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use base::{Epoch, NodeId};
use protocol::handshake::{Hello, Peer};
use testkit::client::Client;
use testkit::fault_relay::{Fate, FaultRelay};
use testkit::wait::eventually;
use trust::Name;
use wire::frame::{Ack, Frame};
use wire::record::Record;
use wire::resp::response::encode_command;

use crate::shard::{Agent, CLUSTER, Node, call, free_endpoint, hello, one_node, text};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;

/// A replica of node 1 that says that it lives, and reads when it is told to.
pub(crate) struct Laggard {
    socket: TcpStream,
    /// The frames of padding that were read.
    paddings: usize,
    over: Option<mpsc::Sender<()>>,
    acks: Option<JoinHandle<()>>,
}

impl Laggard {
    /// Follows from the beginning; `options` are the words behind the history.
    pub(crate) fn start(master: &Node, number: u32, epoch: u64, options: &[&[u8]]) -> Laggard {
        let door = master.door(&Name::node(CLUSTER, NodeId(number)));
        let mut socket = TcpStream::connect(door).unwrap();
        let hello = Hello { epoch: Epoch(epoch), ..hello(Peer::Node(NodeId(number))) };
        let mut words = Vec::new();
        let hello = hello.words();
        encode_command(&mut words, &hello.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let request = [&[b"POLLUX".as_slice(), b"SYNC", b"0-0", b"-"], options].concat();
        encode_command(&mut words, &request);
        socket.write_all(&words).unwrap();
        let (over, until_over) = mpsc::channel();
        let mut speaking = socket.try_clone().unwrap();
        let acks = std::thread::spawn(move || {
            let mut ack = Vec::new();
            Frame::Ack(Ack::default()).encode(&mut ack);
            let pause = Duration::from_millis(500);
            while until_over.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                if speaking.write_all(&ack).is_err() {
                    return;
                }
            }
        });
        Laggard { socket, paddings: 0, over: Some(over), acks: Some(acks) }
    }

    /// Reads records until op `newest`, and checks that none is missing. Returns each allowed pause with the op after it.
    fn read_until(&mut self, newest: u64) -> Vec<(u64, u64)> {
        let (mut input, mut pauses) = (Vec::new(), Vec::new());
        let mut chunk = vec![0; 1 << 20];
        let mut at = 0;
        let mut has_answer = false;
        while at < newest {
            let count = self.socket.read(&mut chunk).unwrap();
            assert!(count > 0, "the master has closed the link at op {at}");
            input.extend_from_slice(&chunk[..count]);
            if !has_answer {
                let Some(answer) = input.windows(11).position(|bytes| bytes == b"+CONTINUE 0")
                else {
                    continue;
                };
                input.drain(..answer + 13);
                has_answer = true;
            }
            let mut taken = 0;
            while let Some((frame, length)) = Frame::decode(&input[taken..]).unwrap() {
                if let Frame::Pace { delay_ms } = frame {
                    pauses.push((delay_ms, at + 1));
                }
                self.paddings += usize::from(matches!(frame, Frame::Padding(_)));
                if let Frame::Records(mut records) = frame {
                    while !records.is_empty() {
                        let (record, length) = Record::decode(records).unwrap();
                        assert_eq!(record.head.opid.get(), at + 1);
                        at += 1;
                        records = &records[length..];
                    }
                }
                taken += length;
            }
            input.drain(..taken);
        }
        pauses
    }
}

impl Drop for Laggard {
    fn drop(&mut self) {
        drop(self.over.take());
        // The master may have closed it.
        let _ = self.socket.shutdown(Shutdown::Both);
        if let Some(acks) = self.acks.take() {
            assert!(acks.join().is_ok() || std::thread::panicking());
        }
    }
}

fn master(dir: &std::path::Path, parameters: &[(&str, &str)]) -> (Node, Agent, Client) {
    let node = Node::start_with(dir, 1, parameters);
    let mut agent = node.agent();
    let client = agent.make_master(1, free_endpoint(), LONG_MS);
    (node, agent, client)
}

#[test]
fn a_replica_may_pause_only_if_it_has_asked_and_no_reply_waits() {
    let check = |durability: &str, command: &str, options: &[&[u8]], expect: &[(u64, u64)]| {
        let (_dir, node, mut agent) = one_node();
        let endpoint = free_endpoint();
        let mut client = agent.make_master(1, endpoint, LONG_MS);
        agent.order(&format!("ROLE MASTER 1 {endpoint} 1 {durability} node-1 -"));
        agent.until(|state| state.set_version == 1);
        call(&mut client, "SET k v");
        call(&mut client, command);
        assert_eq!(
            Laggard::start(&node, 2, 1, options).read_until(1),
            expect,
            "{durability} {command}"
        );
    };
    check("async", "PING", &[b"PACE"], &[(5, 1)]);
    check("async", "PING", &[b"PACE", b"GATHER"], &[(50, 1)]);
    check("async", "PING", &[], &[]);
    check("async", "WAIT 1 20", &[b"PACE"], &[]);
    check("sync", "PING", &[b"PACE"], &[]);
}

#[test]
fn a_master_ends_the_pause_of_a_replica_when_a_client_begins_to_wait() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _agent, mut client) = master(dir.path(), &[]);
    let mut laggard = Laggard::start(&node, 2, 1, &[b"PACE", b"GATHER"]);
    let (mut allowance, mut unread) = (Vec::new(), [0; 4096]);
    Frame::Pace { delay_ms: 50 }.encode(&mut allowance);
    eventually("the master allows pauses", || {
        let count = laggard.socket.peek(&mut unread).unwrap();
        unread[..count].windows(allowance.len()).any(|bytes| bytes == allowance).then_some(())
    });
    for command in ["SET k 1", "WAIT 1 20", "SET k 2"] {
        call(&mut client, command);
    }
    let pauses: Vec<u64> = laggard.read_until(2).into_iter().map(|(ms, _)| ms).collect();
    assert_eq!((pauses, laggard.paddings), (vec![50, 0], 1));
}

/// Several times as much is written as the log keeps in memory, and nothing of it is read meanwhile.
#[test]
fn a_replica_that_does_not_read_costs_its_master_no_memory() {
    let dir = tempfile::tempdir().unwrap();
    let (node, mut agent, mut client) = master(dir.path(), &[]);
    let value = vec![b'v'; 256 << 10];
    let mut write = |count: u64| {
        for _ in 0..count {
            client.call(&[b"SET", b"k", &value]).unwrap();
        }
    };
    let mut laggard = Laggard::start(&node, 2, 1, &[]);
    agent.until(|state| state.replicas.len() == 1);
    // What the log keeps in memory, 16 MiB, and what the system has of the link.
    write(160);
    // What is not written yet is in memory in any case.
    agent.until(|state| state.written == state.opid);
    let before = store::memory::used_bytes();
    write(400);
    agent.until(|state| state.written == state.opid);
    // Batches are freed a moment after they were written.
    eventually("less than 8 MiB for the 100 MiB that the replica lacks", || {
        (store::memory::used_bytes() < before + (8 << 20)).then_some(())
    });
    let state = agent.state();
    assert_eq!((state.replicas.len(), state.opid), (1, 560));
    laggard.read_until(560);
    assert!(agent.state().full_syncs.is_empty(), "{:?}", agent.state().full_syncs);
}

/// Its acknowledgements come, but nothing of its snapshot goes: the next in the queue gets its place.
#[test]
fn a_replica_that_does_not_read_its_snapshot_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let parameters = [("full-sync-stall-seconds", "3"), ("full-sync-streams-max", "1")];
    let (node, mut agent, mut client) = master(dir.path(), &parameters);
    // More than the system takes of a link that nobody reads.
    let mut value: Vec<u8> = Vec::new();
    for key in 0..40_u64 {
        let mut random = testkit::random::Random::new(key);
        value.clear();
        value.extend(
            std::iter::repeat_with(|| random.next_u64().to_le_bytes()).take(64 << 10).flatten(),
        );
        client.call(&[b"SET", key.to_string().as_bytes(), &value]).unwrap();
    }
    assert_eq!(text(&call(&mut client, "SAVE")), "OK");
    let laggard = Laggard::start(&node, 9, 1, &[b"FULL", b"asked"]);
    agent.until(|state| state.replicas.iter().any(|replica| replica.sync.stage == "sending"));
    let two = Node::start(dir.path(), 2);
    let mut second = two.agent();
    second.make_replica(1, &node);
    second.until_at(40);
    second.order("RESYNC");
    // The master's state does not change at the same instant as the replica's.
    agent.until(|state| {
        state.sync_restarts.contains_key("stalled-sending") && state.replicas.len() == 1
    });
    let state = second.until(|state| {
        state.full_syncs.contains_key("asked")
            && state.sync.as_ref().is_some_and(|s| s.stage == "following")
    });
    assert_eq!(state.opid, 40);
    let state = agent.state();
    assert_eq!(state.sync_restarts.get("stalled-sending"), Some(&1), "{:?}", state.sync_restarts);
    assert_eq!(state.replicas.len(), 1);
    drop(laggard);
}

/// Eight that were away come back at once: each goes on from the log.
#[test]
fn replicas_that_return_together_are_served_from_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (one, mut first, mut client) = master(dir.path(), &[("full-sync-streams-max", "1")]);
    call(&mut client, "SET k 0");
    let relay = FaultRelay::start(one.address);
    let replicas: Vec<Node> = (2..10).map(|number| Node::start(dir.path(), number)).collect();
    let mut agents: Vec<Agent> = replicas.iter().map(Node::agent).collect();
    for agent in &mut agents {
        agent.order(&format!("ROLE REPLICA 1 node-1 {}", relay.address));
        agent.until_at(1);
    }
    // They hear nothing until all of it is written.
    (0..10_000).for_each(|_| relay.next(Fate::Cut(0)));
    relay.cut_now();
    let value = vec![b'v'; 64 << 10];
    for _ in 0..500 {
        client.call(&[b"SET", b"k", &value]).unwrap();
    }
    let before = store::memory::used_bytes();
    relay.relent();
    for agent in &mut agents {
        let state = agent.until_at(501);
        assert!(state.full_syncs.is_empty(), "{:?}", state.full_syncs);
        assert_eq!(state.discarded_ops, 0);
    }
    // Of what each of them keeps of the log in memory, 16 MiB, and the frames on their way.
    eventually("less than 24 MiB for each replica", || {
        (store::memory::used_bytes() < before + 8 * (24 << 20)).then_some(())
    });
    assert!(first.state().full_syncs.is_empty());
    assert!(text(&call(&mut client, "INFO stats")).contains("sync_full:0\r\n"));
}
