//! A coordinator's connections to the masters. All transactions of the coordinator share one connection to each master.
//!
//! The links of workers cannot carry steps: a command that waits for a lock stops its link, and would stop the step that unlocks.
//!
//! Invariant: a transaction waits for one response at a time, and stops waiting only when the connection closes.
//! So the number of the transaction can be the number of its requests.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base::{NodeId, ShardId, Tick};
use net::{Backend, Driver, Event, Token, Wake};
use protocol::Verb;
use transactions::coordinator::Links;
use transactions::message::{Failure, Numbered, Request, Response, decode};
use wire::resp::scan::ReplyScanner;

use crate::env::Env;
use crate::hub::{Hub, View};
use crate::link::{CONNECT_PATIENCE, PATIENCE_MS, RETRY_MS, reach, return_input, write_hello};
use crate::map::Map;
use crate::split::Raw;

/// The most transactions that a coordinator interleaves. More would lengthen the queues for locks.
pub(super) const TRANSACTIONS_MAX: usize = 32;
/// How long a former master may take to respond, ms.
const FORMER_PATIENCE_MS: u64 = 100;
/// The response to a request that no master has received.
const NOT_SENT: Response = Response::Failed(Failure::Unavailable);

enum Wait {
    ForNode(NodeId),
    UntilMs(u64),
    Over(Option<Response>),
}

struct Link {
    shard: ShardId,
    token: Token,
    scanner: ReplyScanner,
    /// The requests that wait until the node has accepted the handshake. `None` afterwards.
    unsent: Option<Vec<u8>>,
    /// The number of requests without a response.
    in_flight: usize,
    /// When the last input came, or the first request after an idle time.
    heard_ms: u64,
}

pub(super) struct MasterLinks {
    env: Env,
    map: Arc<Map>,
    net: Driver,
    events: Vec<Event>,
    open: BTreeMap<NodeId, Link>,
    /// By the number of the transaction.
    waits: [Wait; TRANSACTIONS_MAX],
}

impl MasterLinks {
    pub(super) fn new(env: Env) -> io::Result<MasterLinks> {
        let (map, net) = (
            Arc::new(Map::new(&env.view.routes).with_grouping(env.view.grouping())),
            Driver::with(Backend::Epoll)?,
        );
        let waits = [const { Wait::Over(None) }; _];
        Ok(MasterLinks { env, map, net, events: Vec::new(), open: BTreeMap::new(), waits })
    }

    /// Ends a [`MasterLinks::turn`] from another thread.
    pub(super) fn wake_handle(&self) -> Wake {
        self.net.wake_handle()
    }

    /// Whether the transaction can go on.
    pub(super) fn is_ready(&self, number: usize) -> bool {
        matches!(self.waits[number], Wait::Over(_))
    }

    /// Takes the newest routes and settings.
    pub(super) fn refresh(&mut self) -> (Arc<View>, Arc<Map>) {
        let view = self.env.hub.view();
        if !Arc::ptr_eq(&view, &self.env.view) {
            self.map = Arc::new(Map::new(&view.routes).with_grouping(view.grouping()));
        }
        self.env.view = Arc::clone(&view);
        (view, Arc::clone(&self.map))
    }

    /// Sends the requests of all transactions together, and waits for responses.
    pub(super) fn turn(&mut self) {
        self.net.flush();
        drop(self.net.take_spent());
        if let Err(error) = self.net.wait(Some(Duration::from_millis(RETRY_MS)), &mut self.events) {
            tracing::warn!(%error, "a coordinator cannot wait for its links");
            self.close_where(|_, _| true);
        }
        let (now_ms, mut events) = (self.env.hub.now_ms(), std::mem::take(&mut self.events));
        for event in events.drain(..) {
            match event {
                Event::Received { token, .. } if self.receive(token, now_ms).is_some() => {}
                Event::Received { token, .. }
                | Event::Ended { token }
                | Event::Closed { token, .. } => {
                    self.close_where(|_, link| link.token == token);
                }
                Event::Accepted { .. } | Event::AcceptFailed { .. } | Event::Woken => {}
            }
        }
        self.events = events;
        let (_, map) = self.refresh();
        self.close_where(|node, link| {
            match map.master(link.shard).is_some_and(|it| it.node == node) {
                true => link.in_flight > 0 && now_ms >= link.heard_ms + PATIENCE_MS,
                false => link.in_flight == 0 || now_ms >= link.heard_ms + FORMER_PATIENCE_MS,
            }
        });
        for wait in
            self.waits.iter_mut().filter(|it| matches!(it, Wait::UntilMs(at) if *at <= now_ms))
        {
            *wait = Wait::Over(None);
        }
    }

    fn close_where(&mut self, is_closed: impl Fn(NodeId, &Link) -> bool) {
        for (node, link) in self.open.extract_if(.., |node, link| is_closed(*node, link)) {
            self.net.close(link.token);
            for wait in self
                .waits
                .iter_mut()
                .filter(|it| matches!(it, Wait::ForNode(other) if *other == node))
            {
                *wait = Wait::Over(link.unsent.is_some().then_some(NOT_SENT));
            }
        }
    }

    /// The master of the shard, with an open link.
    fn connect(&mut self, shard: ShardId) -> Option<NodeId> {
        let (master, Env { conf, connector, .. }) = (self.map.master(shard)?, &self.env);
        if self.open.contains_key(&master.node) {
            return Some(master.node);
        }
        if self.env.is_silent(master.node) {
            return None;
        }
        let token =
            reach(&mut self.net, conf, connector.as_ref(), master, CONNECT_PATIENCE).ok()?;
        let output = self.net.output(token)?;
        write_hello(
            output.chunk(),
            (conf.cluster, conf.proxy, conf.secret.as_slice()),
            shard,
            master,
        );
        output.release();
        let (scanner, unsent) = (ReplyScanner::default(), Some(Vec::new()));
        self.open
            .insert(master.node, Link { shard, token, scanner, unsent, in_flight: 0, heard_ms: 0 });
        Some(master.node)
    }

    /// Queues a request for the next turn. Returns the node that will respond.
    fn send(&mut self, shard: ShardId, request: &[u8]) -> Option<NodeId> {
        let node = self.connect(shard)?;
        let link = self.open.get_mut(&node)?;
        if let Some(unsent) = &mut link.unsent {
            Verb::Transaction.encode(unsent, &[request]);
        } else {
            let output = self.net.output(link.token)?;
            Verb::Transaction.encode(output.chunk(), &[request]);
            output.release();
        }
        if link.in_flight == 0 {
            link.heard_ms = self.env.hub.now_ms();
        }
        link.in_flight += 1;
        Some(node)
    }

    /// Gives the complete responses to their transactions. `None`: the node has refused the link, or broken the protocol.
    fn receive(&mut self, token: Token, now_ms: u64) -> Option<()> {
        let (node, link) = self.open.iter_mut().find(|(_, link)| link.token == token)?;
        link.heard_ms = now_ms;
        let (input, mut used) = (self.net.take_input(token), 0);
        while let Some(length) = link.scanner.find_end(&input[used..]).ok()? {
            let reply = &input[used..used + length];
            used += length;
            if link.unsent.is_some() {
                let output = self.net.output(token).filter(|_| !reply.starts_with(b"-"))?;
                output.chunk().append(&mut link.unsent.take()?);
                output.release();
                continue;
            }
            let Numbered { number, message } = decode(Raw(reply).text().ok()?)?;
            let wait = self
                .waits
                .get_mut(number)
                .filter(|it| matches!(it, Wait::ForNode(other) if other == node))?;
            *wait = Wait::Over(Some(message));
            link.in_flight -= 1;
        }
        return_input(&mut self.net, token, input, used, link.scanner.expected());
        Some(())
    }
}

/// One transaction's access to the links.
#[derive(Clone, Copy)]
pub(super) struct Caller<'c> {
    pub(super) hub: &'c Hub,
    pub(super) links: &'c RefCell<MasterLinks>,
    pub(super) number: usize,
}

impl Caller<'_> {
    /// Runs a future of this transaction to its end. No other transaction of the coordinator runs meanwhile.
    pub(super) fn block_on<T>(self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(value) => return value,
                Poll::Pending => self.links.borrow_mut().turn(),
            }
        }
    }

    /// Waits before the next attempt.
    pub(super) async fn back_off(self) {
        self.wait(Wait::UntilMs(self.hub.now_ms() + RETRY_MS)).await;
    }

    fn wait(self, wait: Wait) -> impl Future<Output = Option<Response>> {
        self.links.borrow_mut().waits[self.number] = wait;
        poll_fn(move |_| match &mut self.links.borrow_mut().waits[self.number] {
            Wait::Over(response) => Poll::Ready(response.take()),
            Wait::ForNode(_) | Wait::UntilMs(_) => Poll::Pending,
        })
    }
}

impl Links for Caller<'_> {
    fn call(&mut self, shard: ShardId, request: Request) -> impl Future<Output = Option<Response>> {
        let node = self.links.borrow_mut().send(shard, &request.encode(self.number));
        self.wait(node.map_or(Wait::Over(Some(NOT_SENT)), Wait::ForNode))
    }

    fn now(&self) -> Tick {
        Tick(0).plus_ms(self.hub.now_ms())
    }
}
