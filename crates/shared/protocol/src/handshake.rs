//! `POLLUX HELLO`, the first command on every internal connection.
//!
//! ```text
//!   to a node    > POLLUX HELLO 1 <cluster> <shard> <from> <incarnation> <epoch> <secret>
//!                < map: version, node, incarnation, epoch       or -IDENTITY <what differs>
//!   to a proxy   > POLLUX HELLO 1 <cluster> <proxy> <secret>
//!                < +OK                                          or -IDENTITY <what differs>
//! ```
//!
//! `<from>` is `agent`, `config-N`, a proxy or a node. A node sends its own incarnation; other senders send the incarnation that they
//! expect of the receiver. The sender checks the node in the reply, so that it notices an address that another process has taken.

use std::fmt::Display;
use std::str::FromStr;

use base::{ClusterId, Epoch, Incarnation, NodeId, ProxyId, ShardId};
use wire::resp::reply::ErrorReply;
use wire::resp::response::Response;

use crate::Verb;

/// Version of the internal protocol. Both ends must have the same.
pub const VERSION: u64 = 1;

/// The other end of an internal link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Peer {
    Agent,
    Node(NodeId),
    Proxy(ProxyId),
    /// The config server with this number.
    Config(u64),
}

const AGENT: &str = "agent";
/// The name of a config server is this prefix and its number.
const CONFIG: &str = "config-";

/// The arguments of `POLLUX HELLO` to a node.
#[derive(Clone, Debug)]
pub struct Hello {
    pub cluster: ClusterId,
    pub shard: ShardId,
    pub from: Peer,
    pub incarnation: Incarnation,
    pub epoch: Epoch,
    pub secret: Vec<u8>,
}

/// Parses one argument of an internal command. `what` names the argument in the error.
pub fn word<T: FromStr>(bytes: &[u8], what: &str) -> Result<T, ErrorReply> {
    let text = std::str::from_utf8(bytes).ok();
    let parsed = text.and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| format!("ERR invalid {what}").into())
}

impl Hello {
    /// Reads the words after `POLLUX HELLO`.
    pub fn parse(words: &[&[u8]]) -> Result<Hello, ErrorReply> {
        let [version, cluster, shard, from, incarnation, epoch, secret] = words else {
            return Err(ErrorReply::wrong_arity("pollux|hello"));
        };
        let version: u64 = word(version, "version")?;
        if version != VERSION {
            return Err(differs("version", &VERSION, &version));
        }
        let from = match *from {
            agent if agent == AGENT.as_bytes() => Peer::Agent,
            proxy if proxy.starts_with(b"proxy-") => Peer::Proxy(word(proxy, "proxy")?),
            config if config.starts_with(CONFIG.as_bytes()) => {
                Peer::Config(word(&config[CONFIG.len()..], "config server")?)
            }
            node => Peer::Node(word(node, "node")?),
        };
        Ok(Hello {
            cluster: word(cluster, "cluster")?,
            shard: word(shard, "shard")?,
            from,
            incarnation: word(incarnation, "incarnation").map(Incarnation)?,
            epoch: word(epoch, "epoch").map(Epoch)?,
            secret: secret.to_vec(),
        })
    }

    /// The HELLO of an agent, a proxy or a config server to a node that should have this shard and incarnation.
    pub fn new(
        from: Peer,
        cluster: ClusterId,
        shard: ShardId,
        incarnation: Incarnation,
        secret: &[u8],
    ) -> Hello {
        Hello { cluster, shard, from, incarnation, epoch: Epoch(0), secret: secret.to_vec() }
    }

    /// The words of the whole command.
    pub fn words(&self) -> Vec<Vec<u8>> {
        let from = match self.from {
            Peer::Agent => AGENT.to_owned(),
            Peer::Node(node) => node.to_string(),
            Peer::Proxy(proxy) => proxy.to_string(),
            Peer::Config(server) => format!("{CONFIG}{server}"),
        };
        let Hello { cluster, shard, incarnation, epoch, secret, .. } = self;
        hello_words(&[&VERSION, cluster, shard, &from, incarnation, epoch], secret)
    }
}

/// The words of the HELLO that an agent sends to a proxy.
pub fn hello_to_proxy(cluster: ClusterId, proxy: ProxyId, secret: &[u8]) -> Vec<Vec<u8>> {
    hello_words(&[&VERSION, &cluster, &proxy], secret)
}

fn hello_words(facts: &[&dyn Display], secret: &[u8]) -> Vec<Vec<u8>> {
    let words = Verb::Hello.words(facts).into_iter().map(String::into_bytes);
    words.chain([secret.to_vec()]).collect()
}

/// Checks that the reply to a HELLO comes from the expected node. On a mismatch, returns the name in the reply.
pub fn check_node(reply: &Response, expected: NodeId) -> Result<(), String> {
    let found = reply.get("node").and_then(Response::as_bytes).unwrap_or_default();
    let found = String::from_utf8_lossy(found);
    if found == expected.to_string() { Ok(()) } else { Err(found.into_owned()) }
}

/// The error for a HELLO in which one field does not match.
pub fn differs(fact: &str, own: &dyn Display, received: &dyn Display) -> ErrorReply {
    format!("IDENTITY {fact} is {own}, not {received}").into()
}
