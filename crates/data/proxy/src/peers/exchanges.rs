//! The links to the nodes that relay calls between proxies. Such a node is an *exchange*.
//!
//! All proxies join at the nodes with the lowest ids. A node's role does not matter, so a failover changes nothing here.

use std::sync::Arc;

use base::ShardId;
use base::routes::{NodeRoute, Routes};
use net::{Driver, TlsConnector, Token};
use protocol::Verb;
use protocol::proxied::{Census, Note};
use trust::Role;
use wire::resp::scan::ReplyScanner;

use crate::conf::Conf;
use crate::link::{CONNECT_PATIENCE, PATIENCE_MS, reach, return_input, write_hello};

const EXCHANGES_MAX: usize = 3;
/// A proxy sends JOIN with its number of clients to each exchange this often, ms.
const JOIN_MS: u64 = 1000;
/// The pause before a new attempt to connect, ms.
const RECONNECT_MS: u64 = 200;
/// An exchange that has not answered a JOIN for this long (ms) is used only if no other exchange answers.
const SLOW_MS: u64 = 500;
/// A link with more unsent bytes takes no further request.
const UNSENT_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
struct Exchange {
    shard: ShardId,
    node: NodeRoute,
    token: Option<Token>,
    next_join_ms: u64,
    /// When the oldest unanswered JOIN was sent.
    asked_ms: Option<u64>,
    /// `None`: the node has not accepted a JOIN on this connection. An older node never does.
    others: Option<Census>,
}

#[derive(Debug)]
pub(super) struct Exchanges {
    pub(super) net: Driver,
    conf: Arc<Conf>,
    connector: Option<TlsConnector>,
    routes: Arc<Routes>,
    all: Vec<Exchange>,
}

impl Exchanges {
    pub(super) fn new(net: Driver, conf: Arc<Conf>) -> Exchanges {
        let credentials = conf.credentials.as_ref();
        let connector = credentials.map(|credentials| credentials.connector(Role::Node).into());
        Exchanges { net, conf, connector, routes: Arc::default(), all: Vec::new() }
    }

    pub(super) fn follow(&mut self, routes: &Arc<Routes>) {
        if Arc::ptr_eq(&self.routes, routes) {
            return;
        }
        self.routes = Arc::clone(routes);
        let mut nodes: Vec<(ShardId, &NodeRoute)> = Vec::new();
        for route in &routes.shards {
            nodes
                .extend(route.master.iter().chain(&route.replicas).map(|node| (route.shard, node)));
        }
        nodes.sort_by_key(|(_, node)| node.node);
        let mut former = std::mem::take(&mut self.all);
        for (shard, node) in nodes.into_iter().take(EXCHANGES_MAX) {
            self.all.push(match former.iter().position(|known| known.node == *node) {
                Some(at) => former.swap_remove(at),
                None => Exchange {
                    shard,
                    node: node.clone(),
                    token: None,
                    next_join_ms: 0,
                    asked_ms: None,
                    others: None,
                },
            });
        }
        former.iter().filter_map(|left| left.token).for_each(|token| self.net.close(token));
    }

    /// Connects and sends JOIN where that is due. Replaces connections that hang.
    pub(super) fn join(&mut self, own: impl Fn() -> Census, now_ms: u64) {
        for exchange in self.all.iter_mut().filter(|exchange| exchange.next_join_ms <= now_ms) {
            exchange.next_join_ms = now_ms + JOIN_MS;
            if exchange.asked_ms.is_some_and(|asked_ms| now_ms - asked_ms > PATIENCE_MS) {
                exchange.close(&mut self.net);
            }
            let is_new = exchange.token.is_none();
            if is_new {
                let tls = self.connector.as_ref();
                exchange.token =
                    reach(&mut self.net, &self.conf, tls, &exchange.node, CONNECT_PATIENCE).ok();
            }
            let Some(output) = exchange.token.and_then(|token| self.net.output(token)) else {
                continue;
            };
            if is_new {
                let own = (self.conf.cluster, self.conf.proxy, self.conf.secret.as_slice());
                write_hello(output.chunk(), own, exchange.shard, &exchange.node);
            }
            let numbers = own().numbers().map(|number| number.to_string());
            // The node counts the proxies itself.
            Verb::Join.encode(output.chunk(), &numbers.each_ref().map(String::as_bytes)[1..]);
            output.release();
            exchange.asked_ms.get_or_insert(now_ms);
        }
    }

    pub(super) fn next_join_ms(&self) -> Option<u64> {
        self.all.iter().map(|exchange| exchange.next_join_ms).min()
    }

    /// The link for calls, with its census. A node that has just started does not know all proxies yet.
    pub(super) fn best(&self, now_ms: u64) -> Option<(Token, Census)> {
        let rank = |exchange: &&Exchange| {
            let is_prompt = exchange.asked_ms.is_none_or(|asked_ms| now_ms - asked_ms < SLOW_MS);
            exchange.others.map(|others| (is_prompt, others.proxies))
        };
        let best = self.all.iter().max_by_key(rank)?;
        best.token.zip(best.others)
    }

    pub(super) fn has(&self, token: Token) -> bool {
        self.all.iter().any(|exchange| exchange.token == Some(token))
    }

    /// Returns `false` if the link is gone or full.
    pub(super) fn send(&mut self, token: Token, verb: Verb, words: &[&[u8]]) -> bool {
        let output = self.net.output(token).filter(|output| output.pending() <= UNSENT_BYTES_MAX);
        let Some(output) = output else { return false };
        verb.encode(output.chunk(), words);
        output.release();
        true
    }

    /// The calls and answers that have arrived on a link. Plain replies carry no information.
    pub(super) fn receive(&mut self, token: Token) -> Vec<Note> {
        let Some(exchange) = self.all.iter_mut().find(|known| known.token == Some(token)) else {
            return Vec::new();
        };
        let (input, mut at) = (self.net.take_input(token), 0);
        let (mut scanner, mut notes) = (ReplyScanner::default(), Vec::new());
        loop {
            let Ok(end) = scanner.find_end(&input[at..]) else {
                exchange.close(&mut self.net);
                return notes;
            };
            let Some(length) = end else { break };
            match Note::parse(&input[at..at + length]) {
                Some(Note::Others(others)) => exchange.others = Some(others),
                note => notes.extend(note),
            }
            (at, exchange.asked_ms) = (at + length, None);
        }
        return_input(&mut self.net, token, input, at, scanner.expected());
        notes
    }

    pub(super) fn lose(&mut self, token: Token, now_ms: u64) {
        if let Some(exchange) = self.all.iter_mut().find(|known| known.token == Some(token)) {
            exchange.close(&mut self.net);
            exchange.next_join_ms = now_ms + RECONNECT_MS;
        }
    }
}

impl Exchange {
    fn close(&mut self, net: &mut Driver) {
        self.token.take().into_iter().for_each(|token| net.close(token));
        (self.asked_ms, self.others) = (None, None);
    }
}
