//! Nodes of a shard in this process, and an agent's hand that orders them about.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::NodeState;
use base::{ClusterId, Epoch, Incarnation, NodeId, ProxyId, ShardId, UnixMs};
use binlog::Owner;
use node::basics::config::Config;
use node::basics::config::file::Directive;
use node::basics::stopper::Stopper;
use node::modes::member::{Member, MemberError, NodeConf};
use protocol::handshake::{Hello, Peer};
use replication::handshake::Identity;
use tempfile::TempDir;
use testkit::client::Client;
use testkit::tunnel;
use testkit::wait::{DEADLINE, within};
use trust::{Authority, Credentials, Name, NewKey};
use wire::resp::response::Response;

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);
const SECRET: &[u8] = b"a secret";

/// What a process of the cluster shows to others.
pub(crate) fn credentials(name: &Name) -> Arc<Credentials> {
    static AUTHORITY: OnceLock<Authority> = OnceLock::new();
    let authority = AUTHORITY.get_or_init(|| Authority::create(CLUSTER, now()).unwrap());
    vouched_for(authority, name)
}

/// The same by another authority.
pub(crate) fn vouched_for(authority: &Authority, name: &Name) -> Arc<Credentials> {
    let key = NewKey::generate().unwrap();
    let issued = authority.issue(name, &key.public(), &[], now()).unwrap();
    let authorities = vec![authority.certificate.clone()];
    let own = Some(key.certified(issued));
    Credentials::new(trust::Identity { cluster: name.cluster, authorities, own }).unwrap()
}

pub(crate) fn now() -> UnixMs {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    UnixMs(now.as_millis().try_into().unwrap())
}

/// Which node of the shard, and what is special about it.
pub(crate) fn conf(node: u32, parameters: &[(&str, &str)]) -> NodeConf {
    let owner = Owner {
        cluster: CLUSTER,
        shard: ShardId(0),
        node: NodeId(node),
        incarnation: Incarnation(1),
    };
    let mut config = Config::of_member();
    let lines: Vec<Directive> = parameters
        .iter()
        .map(|(name, value)| Directive {
            name: (*name).to_owned(),
            words: vec![(*value).to_owned()],
        })
        .collect();
    config.load(&lines).unwrap();
    NodeConf {
        identity: Identity {
            owner,
            secret: SECRET.to_vec(),
            credentials: Some(credentials(&Name::node(CLUSTER, NodeId(node)))),
        },
        hash_seed: 0,
        listen: "127.0.0.1:0".parse().unwrap(),
        readers: Some(([127, 0, 0, 1], 0).into()),
        client: None,
        config,
    }
}

/// A running node; ends, cleanly, when it is dropped.
pub(crate) struct Node {
    pub(crate) number: u32,
    shard: ShardId,
    pub(crate) address: SocketAddr,
    dir: PathBuf,
    /// Its links are not encrypted.
    is_plain: bool,
    stopper: Stopper,
    thread: Option<JoinHandle<Result<(), MemberError>>>,
}

impl Node {
    pub(crate) fn start(dir: &Path, number: u32) -> Node {
        Node::start_with(dir, number, &[])
    }

    pub(crate) fn start_with(dir: &Path, number: u32, parameters: &[(&str, &str)]) -> Node {
        Node::run(dir, conf(number, parameters))
    }

    /// With an address for clients that is the same in every role.
    pub(crate) fn start_at(dir: &Path, number: u32, client: SocketAddr) -> Node {
        let mut conf = conf(number, &[]);
        conf.client = Some(client);
        Node::run(dir, conf)
    }

    /// The same, of this shard.
    pub(crate) fn start_of(dir: &Path, number: u32, shard: ShardId, client: SocketAddr) -> Node {
        let mut conf = conf(number, &[("enable-debug-command", "yes")]);
        (conf.identity.owner.shard, conf.client) = (shard, Some(client));
        Node::run(dir, conf)
    }

    /// With plain links, for tests that play its master.
    pub(crate) fn start_plain(dir: &Path, number: u32, parameters: &[(&str, &str)]) -> Node {
        let mut conf = conf(number, parameters);
        conf.identity.credentials = None;
        Node::run(dir, conf)
    }

    fn run(dir: &Path, conf: NodeConf) -> Node {
        let Owner { node: NodeId(number), shard, .. } = conf.identity.owner;
        let is_plain = conf.identity.credentials.is_none();
        let dir = dir.join(format!("node-{number}"));
        let member = Member::open(&dir, conf).unwrap();
        let (address, stopper) = (member.address(), member.stopper());
        let thread = std::thread::spawn(move || member.run());
        Node { number, shard, address, dir, is_plain, stopper, thread: Some(thread) }
    }

    /// Ends it and starts it again.
    pub(crate) fn restart(mut self, parent: &Path) -> Node {
        self.end();
        Node::start(parent, self.number)
    }

    fn end(&mut self) {
        self.stopper.stop();
        if let Some(thread) = self.thread.take() {
            let ended = thread.join();
            assert!(matches!(ended, Ok(Ok(()))) || std::thread::panicking(), "{ended:?}");
        }
    }

    /// Waits until it ends by itself, and returns why.
    pub(crate) fn wait_failed(&mut self) -> MemberError {
        let thread = self.thread.take().expect("it runs");
        thread.join().expect("the node panicked").expect_err("it ended as if all were well")
    }

    /// Ends it; its log directory.
    pub(crate) fn stop(mut self) -> PathBuf {
        self.end();
        self.dir.join("binlog")
    }

    /// Names of the files of the log directory that begin so.
    pub(crate) fn files(&self, prefix: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir.join("binlog")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.starts_with(prefix)).collect()
    }

    /// A file of the log directory.
    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.dir.join("binlog").join(file)
    }

    /// Takes one plain connection, which reaches the node address with the certificate of `name`.
    pub(crate) fn door(&self, name: &Name) -> SocketAddr {
        if self.is_plain {
            return self.address;
        }
        tunnel::open(&credentials(name), &format!("node-{}", self.number), self.address).unwrap()
    }

    /// A connection to the node address with the certificate of `name`; nothing was said yet.
    pub(crate) fn link(&self, name: &Name) -> Client {
        Client::connect(&self.door(name).to_string()).unwrap()
    }

    /// The same, and it has said HELLO.
    fn introduce(&self, name: &Name, from: Peer) -> Client {
        let mut link = self.link(name);
        let words = Hello { shard: self.shard, ..hello(from) }.words();
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let answer = link.call(&words).unwrap();
        let node = answer.get("node").and_then(Response::as_bytes);
        assert_eq!(node, Some(format!("node-{}", self.number).as_bytes()), "{answer:?}");
        link
    }

    pub(crate) fn agent(&self) -> Agent {
        Agent { link: self.introduce(&Name::agent(CLUSTER, "host"), Peer::Agent) }
    }

    /// A link of a config server; it is no client yet.
    pub(crate) fn config_server(&self) -> Client {
        self.introduce(&Name::config(CLUSTER, 1), Peer::Config(1))
    }

    /// A link of another node.
    pub(crate) fn other_node(&self, id: NodeId) -> Client {
        self.introduce(&Name::node(CLUSTER, id), Peer::Node(id))
    }

    /// A link of a proxy; it serves nobody yet.
    pub(crate) fn proxy(&self) -> Client {
        self.introduce(&Name::proxy(CLUSTER, ProxyId(1)), Peer::Proxy(ProxyId(1)))
    }
}

/// Starts node 1 in a new directory, and connects as its agent.
pub(crate) fn one_node() -> (TempDir, Node, Agent) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let agent = node.agent();
    (dir, node, agent)
}

/// Starts nodes 1 and 2 in a new directory, and connects as their agents.
pub(crate) fn two_nodes() -> (TempDir, [Node; 2], [Agent; 2]) {
    let dir = tempfile::tempdir().unwrap();
    let nodes = [1, 2].map(|number| Node::start(dir.path(), number));
    let agents = nodes.each_ref().map(Node::agent);
    (dir, nodes, agents)
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end();
    }
}

pub(crate) fn hello(from: Peer) -> Hello {
    Hello {
        cluster: CLUSTER,
        shard: ShardId(0),
        from,
        incarnation: Incarnation(1),
        epoch: Epoch(0),
        secret: SECRET.to_vec(),
    }
}

/// A free port of the loopback interface.
pub(crate) fn free_endpoint() -> SocketAddr {
    testkit::ports::free_address()
}

/// The connection of an agent.
pub(crate) struct Agent {
    link: Client,
}

impl Agent {
    /// Says `POLLUX ...`.
    pub(crate) fn say(&mut self, words: &str) -> Response {
        let words: Vec<&[u8]> =
            std::iter::once("POLLUX").chain(words.split(' ')).map(str::as_bytes).collect();
        self.link.call(&words).unwrap()
    }

    pub(crate) fn order(&mut self, words: &str) {
        let answer = self.say(words);
        assert!(matches!(&answer, Response::Simple(ok) if ok == "OK"), "{words}: {answer:?}");
    }

    /// Its connection becomes that of a client.
    pub(crate) fn become_client(mut self) -> Client {
        self.order("CLIENT");
        self.link
    }

    /// Its connection, for orders that are not text.
    pub(crate) fn into_link(self) -> Client {
        self.link
    }

    pub(crate) fn refused(&mut self, words: &str) -> String {
        match self.say(words) {
            Response::Error(text) => text,
            other => panic!("{words}: {other:?}"),
        }
    }

    pub(crate) fn state(&mut self) -> NodeState {
        match self.say("STATE") {
            Response::Bulk(json) => serde_json::from_slice(&json).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// Asks until the state is as wanted: each question is answered between two turns of the node.
    pub(crate) fn until(&mut self, is_wanted: impl Fn(&NodeState) -> bool) -> NodeState {
        let found = within(DEADLINE, Duration::ZERO, "the wanted state", || {
            let state = self.state();
            is_wanted(&state).then_some(state)
        });
        found.unwrap_or_else(|error| panic!("{error}: {:#?}", self.state()))
    }

    /// Makes it master of `epoch` with a lease of `ttl_ms`; returns when it serves.
    pub(crate) fn make_master(&mut self, epoch: u64, endpoint: SocketAddr, ttl_ms: u64) -> Client {
        self.order(&format!("ROLE MASTER {epoch} {endpoint}"));
        let state = self.state();
        self.order(&format!("LEASE {} {epoch} {ttl_ms}", state.nonce));
        self.until(|state| state.endpoint_bound);
        Client::connect(&endpoint.to_string()).unwrap()
    }

    pub(crate) fn make_replica(&mut self, epoch: u64, master: &Node) {
        self.order(&format!("ROLE REPLICA {epoch} node-{} {}", master.number, master.address));
    }

    /// Returns when it has everything up to `opid` and follows.
    pub(crate) fn until_at(&mut self, opid: u64) -> NodeState {
        self.until(|state| state.link.as_ref().is_some_and(|link| link.up) && state.opid >= opid)
    }
}

/// One command of a client, its words in one text.
pub(crate) fn call(client: &mut Client, words: &str) -> Response {
    let words: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
    client.call(&words).unwrap()
}

pub(crate) fn text(response: &Response) -> String {
    match response {
        Response::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Response::Simple(text) | Response::Error(text) => text.clone(),
        other => format!("{other:?}"),
    }
}
