//! A worker: one thread with an event loop, its own clients, and its own links to every shard.
//!
//! ```text
//!   turn:  wait -> take over -> read -> follow -> hear -> send -> patrol
//!                  (routes,     (replies, (nodes,  (requests)
//!                   settings)    clients)  MOVED)
//!
//!   client --input--> perform --ask--> Link { queue } --> node
//!   client <-- Replies, in order <--deliver-- Link <------ node
//! ```
//!
//! Invariants
//! - Replies leave in the order of the requests of their client.
//! - Nothing in a turn waits, except its beginning for something to do.
//! - A client, a shard and a request have bounds on what they may keep here; who reaches one waits, and nobody else.

mod accept;
mod again;
mod blocking;
mod caching;
mod client;
mod commands;
mod connection;
mod cut_off;
mod denials;
mod ends;
mod follow;
mod gather;
mod giving;
mod input;
mod link;
mod links;
pub(crate) mod members;
mod monitor;
mod one_shard;
mod overdue;
mod own_link;
mod patrol;
mod pause;
mod perform;
mod pieces;
mod profile;
mod pubsub;
mod queue;
mod refusal;
mod replicas;
mod replies;
mod scripting;
mod seen;
#[cfg(test)]
mod tests;
mod transaction;
mod unblock;
mod way;
mod whole;

use std::collections::VecDeque;
use std::io;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::UnixMs;
use net::{CloseReason, Driver, Event, TlsConnector, Token};
use slab::Slab;
use tracing::warn;
use trust::Role;

use crate::conf::Conf;
use crate::map::Map;
use crate::metrics::Counts;
use crate::shared::{Pause, Phase, Shared, View};
use accept::Endpoint;
use again::Errands;
use ends::Ends;
use gather::{Answer, Gather};
use link::{Link, LinkId};
use profile::Profiles;
use replicas::Replicas;
use scripting::Lookups;
use way::Ways;

pub(crate) use again::PATIENCE_MS;
pub(crate) use link::{reach, write_hello};

/// Periodic work comes this often.
const BEAT_MS: u64 = 100;

/// The state of one thread.
#[derive(Debug)]
pub(crate) struct Worker {
    net: Driver,
    /// Its place among the workers.
    number: usize,
    conf: Arc<Conf>,
    /// Links to nodes are encrypted by it.
    connector: Option<TlsConnector>,
    shared: Arc<Shared>,
    /// What is acted upon, and its version.
    view: Arc<View>,
    seen: u64,
    endpoint: Endpoint,
    map: Map,
    /// The map by which subscriptions were made.
    channel_map: Map,
    /// Grows when a slot gets another owner.
    map_epoch: u64,
    /// Links may lead to nodes that are no masters any more.
    has_new_masters: bool,
    ways: Ways,
    ends: Ends,
    profiles: Profiles,
    links: Slab<Link>,
    /// Links that wait for their next purpose.
    free: Vec<LinkId>,
    replicas: Replicas,
    gathers: Slab<Gather>,
    /// Answers that need a shard which the routes do not have yet.
    unrouted: Vec<Answer>,
    errands: Errands,
    lookups: Lookups,
    pause: Option<Pause>,
    /// Why a node does not take this proxy.
    trouble: Option<String>,
    /// Clients that the access rules have refused since the log told of them, and when that was.
    refused: (u64, Option<u64>),
    events: Vec<Event>,
    /// Clients to be looked at.
    ready: Vec<Token>,
    /// Clients that hear of all changes (CLIENT TRACKING ON BCAST).
    listening: Vec<Token>,
    /// Clients that have left too much unread.
    unread: VecDeque<Token>,
    /// Links with something to send.
    to_send: Vec<LinkId>,
    scratch: Vec<u8>,
    counts: Counts,
    /// The time of the turn: milliseconds on the clock that all workers share.
    now_ms: u64,
    /// The same in microseconds, without what is above 32 bits: to measure what takes less than an hour.
    now_us: u32,
    next_beat_ms: u64,
    /// Place of the client that is looked at next.
    next_place: usize,
}

impl Worker {
    pub(crate) fn new(
        mut net: Driver,
        number: usize,
        conf: Arc<Conf>,
        shared: Arc<Shared>,
    ) -> Worker {
        let view = shared.view();
        net.set_pace(view.settings.pace.clone());
        net.set_admission(Some(Arc::clone(&view.access)));
        let map = Map::new(&view.routes);
        let credentials = conf.credentials.as_ref();
        Worker {
            net,
            number,
            connector: credentials.map(|credentials| credentials.connector(Role::Node).into()),
            conf,
            now_ms: shared.now_ms(),
            shared,
            view,
            // What is there now counts as news, so that the first turn acts upon it.
            seen: 0,
            endpoint: Endpoint::default(),
            channel_map: map.clone(),
            map,
            map_epoch: 0,
            has_new_masters: false,
            ways: Ways::new(),
            ends: Ends::default(),
            profiles: Profiles::default(),
            links: Slab::new(),
            free: Vec::new(),
            replicas: Replicas::new(),
            gathers: Slab::new(),
            unrouted: Vec::new(),
            errands: Errands::default(),
            lookups: Lookups::default(),
            pause: None,
            trouble: None,
            refused: (0, None),
            events: Vec::new(),
            ready: Vec::new(),
            listening: Vec::new(),
            unread: VecDeque::new(),
            to_send: Vec::new(),
            scratch: Vec::new(),
            counts: Counts::default(),
            now_us: 0,
            next_beat_ms: 0,
            next_place: 0,
        }
    }

    /// Serves until the proxy ends.
    pub(crate) fn run(mut self) -> io::Result<()> {
        while self.view.phase != Phase::Ended {
            self.turn()?;
        }
        Ok(())
    }

    /// One turn; waits at its beginning when there is nothing to do.
    pub(crate) fn turn(&mut self) -> io::Result<()> {
        let patience = self.patience();
        self.net.wait(Some(patience), &mut self.events)?;
        let now_us = self.shared.now_us();
        (self.now_ms, self.now_us) = (now_us / 1000, now_us as u32);
        self.take_over();
        self.read();
        self.follow();
        self.hear();
        self.send();
        self.patrol();
        Ok(())
    }

    /// How long the turn may wait for something to do.
    fn patience(&self) -> Duration {
        if !self.ready.is_empty() {
            return Duration::ZERO;
        }
        let others = [self.next_link_ms(), self.errands.next_ms()];
        let next_ms = others.into_iter().flatten().fold(self.next_beat_ms, u64::min);
        Duration::from_millis(next_ms.saturating_sub(self.now_ms))
    }

    /// Sorts what has happened: replies are handed on at once, and clients are looked at after all of them.
    fn read(&mut self) {
        let mut events = mem::take(&mut self.events);
        for event in events.drain(..) {
            match event {
                Event::Received { token, count } => match self.ends.link(token) {
                    Some(link) => self.receive(link, token),
                    None => self.note_input(token, count),
                },
                Event::Accepted { token, peer, .. } => self.welcome(token, peer),
                Event::AcceptFailed { error, .. } => warn!(%error, "cannot accept connections"),
                Event::Ended { token } => match self.ends.link(token) {
                    Some(link) => self.lose_link(link),
                    None => self.note_end(token),
                },
                Event::Closed { token, reason } => self.note_closed(token, &reason),
                Event::Woken => self.read_messages(),
            }
        }
        self.events = events;
    }

    fn note_input(&mut self, token: Token, count: usize) {
        self.counts.bytes_in += count as u64;
        if let Some(client) = self.ends.client_mut(token) {
            client.session.active_ms = self.now_ms;
            self.list(token);
        }
    }

    fn note_end(&mut self, token: Token) {
        if let Some(client) = self.ends.client_mut(token) {
            client.flow.has_ended = true;
            self.list(token);
        }
    }

    fn note_closed(&mut self, token: Token, reason: &CloseReason) {
        let Some(id) = self.ends.link(token) else { return self.forget_client(token) };
        if let CloseReason::Failed(error) = reason
            && let Some(connection) = &mut self.links[id.0].connection
        {
            tracing::debug!(node = %connection.node.node, %error, "a link has failed");
            if error.kind() == io::ErrorKind::ConnectionRefused {
                connection.unsent = usize::MAX;
            }
        }
        self.lose_link(id);
    }

    /// The wall clock, for people.
    fn wall_clock(&self) -> UnixMs {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}
