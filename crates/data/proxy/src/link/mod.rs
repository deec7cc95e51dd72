//! A link holds the requests for one shard from the clients of one profile, and the connection that carries them.
//!
//! ```text
//!   Link { shard, profile, purpose }
//!     |- queue        requests until they are answered; outlives the connection
//!     `- connection   to the current master; opened when there is a request to send
//!          > POLLUX HELLO ..., POLLUX SERVE ..., request, request, ...        without waiting for an answer
//! ```

pub(crate) mod cache;
pub(crate) mod pool;
pub(crate) mod positions;
pub(crate) mod profile;
pub(crate) mod queue;

use std::collections::HashMap;
use std::time::Duration;
use std::{io, mem};

use base::routes::NodeRoute;
use base::{ClusterId, Epoch, NodeId, Position, ProxyId, ShardId};
use net::{Driver, TcpOptions, TlsConnector, Token};
use positions::LinkPosition;
use profile::{Key, ProfileId};
use protocol::Verb;
use protocol::handshake::{Hello, Peer};
use queue::{Due, Queue};
use wire::resp::response::encode_command;
use wire::resp::scan::ReplyScanner;

use crate::conf::Conf;
use crate::scripts::Sha;
use crate::split::Raw;

/// How long requests wait for a shard that has no master, ms.
pub(crate) const PATIENCE_MS: u64 = 10_000;
/// The timeout of one attempt to connect to a node.
pub(crate) const CONNECT_PATIENCE: Duration = Duration::from_secs(2);
/// How many more bytes of an incomplete reply are read before the reply is scanned again.
const PARTIAL_BYTES_MORE: usize = 1 << 20;
/// The pause before a retry or a new attempt to connect, ms.
pub(crate) const RETRY_MS: u64 = 20;
/// How long a former master may still answer the requests that it has received, ms. Unless it hangs, a former master
/// replies MOVED to the requests that it has not run.
pub(crate) const RETIRE_MS: u64 = 1000;
/// Makes a node end the wait of the preceding blocking command. Does nothing if there is no such command.
pub(crate) const UNBLOCK: &[u8] = b"*2\r\n$6\r\nPOLLUX\r\n$7\r\nUNBLOCK\r\n";
/// Where a node listens for proxies of its host, in its directory.
const LINK_SOCKET: &str = "link.sock";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LinkId(pub(crate) usize);

/// What a link is used for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// All clients of the profile.
    Shared,
    /// Shared by all clients of the profile, for requests that the shard may hold during a slot move.
    Moving,
    /// Shared by all clients of the profile, for reads that this replica answers. All other links lead to masters.
    Replica { node: NodeId },
    /// One request of the client that may take long.
    Once { client: Token },
    /// The requests of a client that waits for a slow lock. As on a shared link, they run even if the client leaves.
    Locked,
    /// The keys that the client watches, until its EXEC.
    Watch { client: Token },
    /// The EXEC of a client that watches keys.
    Exec { client: Token },
    /// Subscriptions of the client.
    Listen { client: Token },
    /// MONITOR of the client.
    Monitor { client: Token },
    /// All requests of a client that tracks keys.
    Track { client: Token },
    /// Unused, and kept for the next client.
    Free,
}

impl Purpose {
    /// Whether many clients use the link at the same time.
    #[inline]
    pub(crate) fn is_for_all(self) -> bool {
        matches!(self, Purpose::Shared | Purpose::Moving | Purpose::Replica { .. })
    }

    /// The client that has the link for a time.
    pub(crate) fn client(self) -> Option<Token> {
        match self {
            Purpose::Shared
            | Purpose::Moving
            | Purpose::Replica { .. }
            | Purpose::Track { .. }
            | Purpose::Locked
            | Purpose::Free => None,
            Purpose::Once { client }
            | Purpose::Watch { client }
            | Purpose::Exec { client }
            | Purpose::Listen { client }
            | Purpose::Monitor { client } => Some(client),
        }
    }

    /// The client that owns the link. The link ends when this client disconnects.
    pub(crate) fn owner(self) -> Option<Token> {
        match self {
            Purpose::Track { client } => Some(client),
            other => other.client(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) shard: ShardId,
    pub(crate) profile: ProfileId,
    pub(crate) purpose: Purpose,
    pub(crate) queue: Queue,
    pub(crate) connection: Option<NodeConnection>,
    /// The log position of the node, which shows how new its data is.
    pub(crate) node_position: LinkPosition,
    /// The replies received so far for the oldest request, if that request has several replies.
    partial: Vec<u8>,
    partial_count: u32,
    /// Set when the shard has another master or is gone. Until this time, the old node may still answer pending requests.
    pub(crate) retired_ms: Option<u64>,
    /// The earliest time of the next attempt to connect.
    pub(crate) retry_ms: u64,
    /// When the link last queued a request, or completed a greeting.
    pub(crate) used_ms: u64,
    /// Listed among the links that have something to send.
    pub(crate) is_listed: bool,
    /// Clients that continue when the queue is shorter.
    pub(crate) waiting: Vec<Token>,
    /// Scripts that were queued for the present connection, each with its `seen_us` at that time.
    pub(crate) sent_scripts: HashMap<Sha, u64>,
    /// The client that got the latest reply. The node may ask for its name.
    pub(crate) last_client: Option<Token>,
    /// POLLUX CONFIRM was queued for the present connection.
    pub(crate) confirms: bool,
    /// The epoch in the node's latest reply to POLLUX HELLO.
    pub(crate) epoch: Epoch,
    /// The epoch of the master that has last served the subscriptions of this link.
    pub(crate) subscribed_in: Option<Epoch>,
    /// The connection leads to a former master, whose last messages are read until this time.
    pub(crate) drains_until_ms: Option<u64>,
}

impl Link {
    /// Whether no node has answered the greeting of the present connection, or there is no connection.
    pub(crate) fn is_ungreeted(&self) -> bool {
        self.connection.as_ref().is_none_or(|connection| connection.greetings > 0)
    }

    pub(crate) fn new(shard: ShardId, profile: ProfileId, purpose: Purpose, now_ms: u64) -> Link {
        Link {
            shard,
            profile,
            purpose,
            queue: Queue::default(),
            connection: None,
            node_position: LinkPosition::default(),
            partial: Vec::new(),
            partial_count: 0,
            retired_ms: None,
            retry_ms: 0,
            used_ms: now_ms,
            is_listed: false,
            waiting: Vec::new(),
            sent_scripts: HashMap::new(),
            last_client: None,
            confirms: false,
            epoch: Epoch(0),
            subscribed_in: None,
            drains_until_ms: None,
        }
    }

    /// Stores one reply to a request that has `count` replies. Returns all replies when the last has arrived.
    pub(crate) fn collect(&mut self, reply: &[u8], count: u32) -> Option<Vec<u8>> {
        self.partial.extend_from_slice(reply);
        self.partial_count += 1;
        (self.partial_count == count).then(|| {
            self.partial_count = 0;
            mem::take(&mut self.partial)
        })
    }

    /// Ends a rewind. Drops the replies to the oldest request, and returns their number.
    pub(crate) fn rewind(&mut self) -> usize {
        self.connection.iter_mut().for_each(|it| it.is_rewinding = false);
        self.partial.clear();
        mem::take(&mut self.partial_count) as usize
    }

    /// Called when the node stops working on the request of a dedicated link. That request may have blocked for hours (BLPOP),
    /// so its timeout for finding a node starts now.
    pub(crate) fn end_service(&mut self, now_ms: u64) {
        let is_ready = self.connection.as_ref().is_some_and(|connection| connection.greetings == 0);
        if is_ready && matches!(self.purpose, Purpose::Once { .. }) {
            self.queue.delay(now_ms - self.used_ms);
            self.used_ms = now_ms;
        }
    }

    /// Drops the connection. Returns the requests that the node may or may not have run. Returns none if the command
    /// `is_parked` at the node, or if the node has skipped the requests.
    pub(crate) fn lose_connection(&mut self, now_ms: u64, is_parked: bool) -> Vec<Due> {
        self.end_service(now_ms);
        (self.partial, self.partial_count) = (Vec::new(), 0);
        (self.last_client, self.confirms, self.drains_until_ms) = (None, false, None);
        let is_parked = is_parked || self.connection.as_ref().is_some_and(|it| it.is_rewinding);
        let unsent = self.connection.take().map_or(0, |connection| connection.unsent);
        self.queue.lose_connection(if is_parked { usize::MAX } else { unsent })
    }
}

/// A connection to a node.
#[derive(Debug)]
pub(crate) struct NodeConnection {
    pub(crate) token: Token,
    /// The node at the other end.
    pub(crate) node: NodeRoute,
    pub(crate) scanner: ReplyScanner,
    /// How many replies to the greeting (POLLUX HELLO, NOTES, SERVE and READ) are outstanding.
    pub(crate) greetings: u32,
    /// How many replies to greetings have arrived.
    pub(crate) greeted: u32,
    /// Bytes that had certainly not left this process at the last check.
    pub(crate) unsent: usize,
    /// `POLLUX REWIND` has no answer yet, so no request may follow.
    pub(crate) is_rewinding: bool,
}

/// Begins a connection to a node: by its socket in the file system if the node is on this host, else over the network.
pub(crate) fn reach(
    net: &mut Driver,
    conf: &Conf,
    connector: Option<&TlsConnector>,
    node: &NodeRoute,
    patience: Duration,
) -> io::Result<Token> {
    let name = node.node.to_string();
    if node.host == conf.host
        && let Ok(token) = net.connect_unix(&conf.nodes.join(&name).join(LINK_SOCKET))
    {
        return Ok(token);
    }
    let options = TcpOptions::default();
    match connector {
        None => net.connect(node.address, &options, patience),
        Some(tls) => net.connect_tls(node.address, &options, patience, tls, &name),
    }
}

/// Returns a node's input to the driver, without the first `used` bytes. `expected` is the length of an incomplete reply, or 0.
#[inline]
pub(crate) fn return_input(
    net: &mut Driver,
    token: Token,
    input: Vec<u8>,
    used: usize,
    expected: usize,
) {
    let left = input.len() - used;
    net.put_input(token, input, used);
    if left > 0 {
        net.allow_input(token, left + PARTIAL_BYTES_MORE, expected);
    }
}

/// What a proxy says first: who it is, and whom it expects.
pub(crate) fn write_hello(
    out: &mut Vec<u8>,
    own: (ClusterId, ProxyId, &[u8]),
    shard: ShardId,
    node: &NodeRoute,
) {
    let (cluster, proxy, secret) = own;
    let words = Hello::new(Peer::Proxy(proxy), cluster, shard, node.incarnation, secret).words();
    encode_command(out, &words.iter().map(Vec::as_slice).collect::<Vec<_>>());
}

/// The epoch in a node's reply to POLLUX HELLO.
pub(crate) fn epoch_of_hello(reply: &[u8]) -> Option<Epoch> {
    let fields = Raw(reply).texts().ok()?;
    let epoch = fields.into_iter().skip_while(|field| *field != b"epoch").nth(1)?;
    str::from_utf8(epoch).ok()?.parse().ok().map(Epoch)
}

/// Sets the user, database and protocol of the connection. `options` are those of CLIENT TRACKING, if the client tracks keys.
pub(crate) fn write_serve(out: &mut Vec<u8>, profile: &Key, options: &[&[u8]]) {
    let db = profile.db.to_string();
    let protocol: &[u8] = if profile.is_resp3 { b"3" } else { b"2" };
    let words: [&[u8]; 3] = [&profile.user, db.as_bytes(), protocol];
    Verb::Serve.encode(out, &[words.as_slice(), options].concat());
}

/// Makes a replica answer the following reads only if it has reached `position` and lags at most `lag_ms_max`.
pub(crate) fn write_read(out: &mut Vec<u8>, position: Position, lag_ms_max: u64) {
    let (position, lag) = (position.to_string(), lag_ms_max.to_string());
    Verb::Read.encode(out, &[position.as_bytes(), lag.as_bytes()]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::tests::routes;

    #[test]
    fn the_words_between_proxy_and_node() {
        let mut out = Vec::new();
        let routes = routes(1);
        let own = (ClusterId(0xc1), ProxyId(2), b"secret".as_slice());
        let node = routes.shards[0].master.as_ref().unwrap();
        write_hello(&mut out, own, ShardId(7), node);
        let key = Key {
            user: b"a b".as_slice().into(),
            db: 3,
            is_resp3: true,
            tracker: None,
            is_caching_said: false,
        };
        write_serve(&mut out, &key, &[b"ON"]);
        let text = String::from_utf8(out).unwrap();
        let words = text.split("\r\n").filter(|line| !line.starts_with(['*', '$']));
        let cluster = "000000000000000000000000000000c1";
        let expect =
            format!("POLLUX HELLO 1 {cluster} shard-7 proxy-2 1 0 secret POLLUX SERVE a b 3 3 ON ");
        assert_eq!(words.collect::<Vec<_>>().join(" "), expect);
    }
}
