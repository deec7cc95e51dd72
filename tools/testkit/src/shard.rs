//! The nodes of one shard as processes of their own; the test orders them about, as an agent would.
//!
//! ```text
//!   Node (pollux node --dir D) <-- POLLUX ROLE, LEASE, STATE ... -- Agent
//!     `-- node address <-- FaultRelay <-- replicas
//! ```

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use wire::resp::response::Response;

use crate::client::Client;
use crate::ports::free_address;
use crate::site::signal;
use crate::wait::eventually;

const CLUSTER: &str = "000000000000000000000000000000c1";
const SECRET: &str = "secret";

/// A node and what is needed to start it again; killed when dropped.
#[derive(Debug)]
pub struct Node {
    pub number: u32,
    /// Where its agent and its replicas find it, in all its lives.
    pub address: SocketAddr,
    binary: PathBuf,
    dir: PathBuf,
    child: Option<Child>,
}

impl Node {
    /// Starts node `number` in a directory below `parent`; `parameters` are lines of redis.conf.
    pub fn start(binary: &Path, parent: &Path, number: u32, parameters: &str) -> Node {
        let dir = parent.join(format!("node-{number}"));
        fs::create_dir_all(&dir).expect("a directory for the node");
        let address = free_address();
        let conf = format!(
            "pollux-cluster {CLUSTER}\npollux-shard shard-0\npollux-node node-{number}\n\
             pollux-incarnation 1\npollux-secret {SECRET}\npollux-hash-seed 7\n\
             pollux-listen {address}\nenable-debug-command yes\n{parameters}"
        );
        fs::write(dir.join("node.conf"), conf).expect("node.conf");
        let mut node = Node { number, address, binary: binary.to_owned(), dir, child: None };
        node.revive();
        node
    }

    /// Starts it again, on what it has.
    pub fn revive(&mut self) {
        assert!(self.child.is_none(), "it runs");
        let log = File::options().create(true).append(true).open(self.dir.join("node.log"));
        let log = log.expect("the log of the node");
        let child = Command::new(&self.binary)
            .args(["node", "--dir"])
            .arg(&self.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn();
        self.child = Some(child.expect("pollux node starts"));
    }

    /// SIGKILL, and waits for its end.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // It may have ended by itself; then its log says why.
            let _ = child.kill();
            child.wait().expect("our child");
        }
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// Stops it for a while (SIGSTOP), or lets it go on (SIGCONT).
    pub fn signal(&self, which: Signal) {
        signal(self.pid(), which);
    }

    /// The connection of an agent; waits until the node listens.
    pub fn agent(&self) -> Agent {
        eventually("an answer at the node address", || Agent::connect(self).ok())
    }

    /// The end of what it has said.
    pub fn said(&self) -> String {
        let log = fs::read_to_string(self.dir.join("node.log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// See [`Node::agent`].
#[derive(Debug)]
pub struct Agent {
    client: Client,
}

impl Agent {
    fn connect(node: &Node) -> io::Result<Agent> {
        let mut agent = Agent { client: Client::connect(&node.address.to_string())? };
        match agent.say(&format!("HELLO 1 {CLUSTER} shard-0 agent 1 0 {SECRET}"))? {
            Response::Error(why) => panic!("node {} refuses its agent: {why}", node.number),
            _ => Ok(agent),
        }
    }

    /// Says `POLLUX ...`.
    pub fn say(&mut self, words: &str) -> io::Result<Response> {
        let words: Vec<&[u8]> =
            std::iter::once("POLLUX").chain(words.split(' ')).map(str::as_bytes).collect();
        self.client.call(&words)
    }

    /// An order that is obeyed.
    pub fn order(&mut self, words: &str) {
        let answer = self.say(words).expect("a node that lives");
        assert!(matches!(&answer, Response::Simple(ok) if ok == "OK"), "{words}: {answer:?}");
    }

    /// What `POLLUX STATE` says.
    pub fn state(&mut self) -> Value {
        match self.say("STATE").expect("a node that lives") {
            Response::Bulk(json) => serde_json::from_slice(&json).expect("JSON"),
            other => panic!("no state: {other:?}"),
        }
    }

    /// Makes it master of `epoch`; returns when it serves clients at `endpoint`.
    pub fn make_master(&mut self, epoch: u64, endpoint: SocketAddr) {
        self.order(&format!("ROLE MASTER {epoch} {endpoint}"));
        eventually("a master that serves", || {
            let state = self.state();
            // As long as a lease may be; nobody else is made master without an order to this one.
            let lease = format!("LEASE {} {epoch} 600000", state["nonce"]);
            self.order(&lease);
            (state["endpoint_bound"] == true).then_some(())
        });
    }

    /// Makes it replica of node `master`, which it finds at `address`.
    pub fn make_replica(&mut self, epoch: u64, master: u32, address: SocketAddr) {
        self.order(&format!("ROLE REPLICA {epoch} node-{master} {address}"));
    }
}
