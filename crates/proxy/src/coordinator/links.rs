//! A coordinator's own connections to the masters. Each call blocks until its response has come.
//!
//! The links of workers cannot carry steps: a command that waits for a lock stops its link, and would stop the step that unlocks.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base::{NodeId, ShardId, Tick};
use net::{Backend, Driver, Event, Token};
use protocol::Verb;
use transactions::coordinator::Links;
use transactions::message::{Failure, Request, Response, decode, encode};
use wire::resp::scan::ReplyScanner;

use crate::env::Env;
use crate::link::{CONNECT_PATIENCE, PATIENCE_MS, reach, return_input, write_hello};
use crate::map::Map;
use crate::split::Raw;

/// The time between two checks for a new master, while a response is due.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Runs a future that uses [`MasterLinks`].
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => unreachable!("the links block instead of yielding"),
    }
}

pub(super) struct MasterLinks {
    pub(super) env: Env,
    pub(super) map: Arc<Map>,
    net: Driver,
    events: Vec<Event>,
    open: BTreeMap<ShardId, (NodeId, Token)>,
}

impl MasterLinks {
    pub(super) fn new(env: Env) -> io::Result<MasterLinks> {
        let (map, net) = (Arc::new(Map::new(&env.view.routes)), Driver::with(Backend::Epoll)?);
        Ok(MasterLinks { env, map, net, events: Vec::new(), open: BTreeMap::new() })
    }

    /// Takes the newest routes and settings, and closes the links to former masters.
    pub(super) fn refresh(&mut self) {
        let view = self.env.hub.view();
        if !Arc::ptr_eq(&view.routes, &self.env.view.routes) {
            let map = Map::new(&view.routes);
            self.close_where(|shard, (node, _)| map.master(shard).is_none_or(|it| it.node != node));
            self.map = Arc::new(map);
        }
        self.env.view = view;
    }

    fn close_where(&mut self, is_closed: impl Fn(ShardId, (NodeId, Token)) -> bool) {
        for (_, (_, token)) in self.open.extract_if(.., |shard, link| is_closed(*shard, *link)) {
            self.net.close(token);
        }
    }

    fn connect(&mut self, shard: ShardId) -> Option<()> {
        let node = self.map.master(shard).filter(|it| !self.env.is_silent(it.node))?.clone();
        let conf = Arc::clone(&self.env.conf);
        let token =
            reach(&mut self.net, &conf, self.env.connector.as_ref(), &node, CONNECT_PATIENCE)
                .ok()?;
        self.open.insert(shard, (node.node, token));
        let own = (conf.cluster, conf.proxy, conf.secret.as_slice());
        let greeting = self.exchange(shard, |out| write_hello(out, own, shard, &node))?;
        (!greeting.starts_with(b"-")).then_some(())
    }

    /// Sends one command, and waits for its reply.
    fn exchange(&mut self, shard: ShardId, write: impl FnOnce(&mut Vec<u8>)) -> Option<Vec<u8>> {
        let (_, token) = *self.open.get(&shard)?;
        let output = self.net.output(token)?;
        write(output.chunk());
        output.release();
        let (mut scanner, mut heard_ms) = (ReplyScanner::default(), self.env.hub.now_ms());
        while self.open.contains_key(&shard) && self.env.hub.now_ms() < heard_ms + PATIENCE_MS {
            self.net.flush();
            drop(self.net.take_spent());
            self.net.wait(Some(CHECK_EVERY), &mut self.events).ok()?;
            if self.events.is_empty() {
                self.refresh();
                continue;
            }
            let input = self.net.take_input(token);
            let reply = scanner.find_end(&input).ok()?.map(|end| input[..end].to_vec());
            if !input.is_empty() {
                heard_ms = self.env.hub.now_ms();
            }
            let used = reply.as_ref().map_or(0, Vec::len);
            return_input(&mut self.net, token, input, used, scanner.expected());
            while let Some(event) = self.events.pop() {
                if let Event::Ended { token } | Event::Closed { token, .. } = event {
                    self.close_where(|_, link| link.1 == token);
                }
            }
            if reply.is_some() {
                return reply;
            }
        }
        None
    }
}

impl Links for MasterLinks {
    async fn call(&mut self, shard: ShardId, request: Request) -> Option<Response> {
        let is_connected = self.open.contains_key(&shard) || self.connect(shard).is_some();
        let write = |out: &mut Vec<u8>| Verb::Transaction.encode(out, &[&encode(&request)]);
        let reply = if is_connected { self.exchange(shard, write) } else { None };
        let response = reply.and_then(|reply| decode(Raw(&reply).text().ok()?));
        if response.is_none() {
            self.close_where(|other, _| other == shard);
        }
        if is_connected { response } else { Some(Response::Failed(Failure::Unavailable)) }
    }

    fn disconnect(&mut self) {
        self.close_where(|_, _| true);
    }

    fn now(&self) -> Tick {
        Tick(0).plus_ms(self.env.hub.now_ms())
    }
}
