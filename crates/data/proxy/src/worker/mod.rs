//! A worker: one thread with an event loop, its own clients, and its own links to every shard.
//!
//! ```text
//!   turn:  wait -> apply the view -> read events -> follow masters -> process input -> flush -> housekeep
//!                  (routes,          (replies,      (and retry)       (requests)
//!                   settings)         clients)
//!
//!   client --input--> commands --> Relay: Link { queue } --> node
//!   client <-- Replies, in order <--deliver-- Link <-------- node
//! ```
//!
//! Invariants
//! - Replies leave in the order of the requests of their client.
//! - A turn waits only at its beginning, for events.
//! - The memory of each client, shard and request is bounded. A client that reaches a bound waits; other clients do not.

mod endpoint;
mod handover;
mod housekeep;
mod input;
mod routes;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Arc;
use std::time::Duration;
use std::{io, mem};

use endpoint::Endpoint;
use handover::Handover;
use net::{CloseReason, Driver, Event, Token};
use tracing::warn;

use crate::commands::{atomic, blocking, client_list};
use crate::conf::Conf;
use crate::env::Env;
use crate::hub::{Hub, Message, Phase};
use crate::relay::Relay;
use crate::request::clients_reply::count_line;

/// The time between two rounds of periodic work, ms.
const BEAT_MS: u64 = 100;

/// The state of one thread.
#[derive(Debug)]
pub(crate) struct Worker {
    relay: Relay,
    endpoint: Endpoint,
    handover: Handover,
    /// The version of the view that was applied last.
    view_version: u64,
    events: Vec<Event>,
    next_beat_ms: u64,
    /// How far housekeeping has come in its walk through the clients.
    next_place: usize,
}

impl Worker {
    pub(crate) fn new(mut net: Driver, number: usize, conf: Arc<Conf>, hub: Arc<Hub>) -> Worker {
        let env = Env::new(number, conf, hub);
        net.set_pace(env.view.settings.pace.clone());
        net.set_admission(Some(Arc::clone(&env.view.access)));
        Worker {
            handover: Handover::new(&env.hub),
            relay: Relay::new(net, env),
            endpoint: Endpoint::default(),
            // No view has this version, so the first turn applies the current view.
            view_version: 0,
            events: Vec::new(),
            next_beat_ms: 0,
            next_place: 0,
        }
    }

    /// Serves until the proxy ends.
    pub(crate) fn run(mut self) -> io::Result<()> {
        while self.relay.env.view.phase != Phase::Ended {
            self.turn()?;
        }
        Ok(())
    }

    /// Runs one turn. Waits at the beginning if there is nothing to do.
    pub(crate) fn turn(&mut self) -> io::Result<()> {
        let patience = self.patience();
        self.relay.net.wait(Some(patience), &mut self.events)?;
        let now_us = self.relay.env.hub.now_us();
        (self.relay.env.now_ms, self.relay.env.now_us) = (now_us / 1000, now_us as u32);
        self.apply_view();
        self.read_events();
        routes::follow_masters(&mut self.relay);
        if self.relay.env.view.phase == Phase::HandingOver {
            self.hand_over_ready();
        }
        if let Some(share) = self.handover.share.take() {
            self.share_ready(share);
        }
        input::process_ready(&mut self.relay);
        self.relay.flush();
        self.housekeep();
        Ok(())
    }

    /// How long the turn may wait for events.
    fn patience(&self) -> Duration {
        if !self.relay.clients.ready.is_empty() {
            return Duration::ZERO;
        }
        let others = [self.relay.links.next_ms(), self.relay.retries.next_ms()];
        let next_ms = others.into_iter().flatten().fold(self.next_beat_ms, u64::min);
        Duration::from_millis(next_ms.saturating_sub(self.relay.env.now_ms))
    }

    /// Handles the events of the turn. Replies are delivered at once; clients with input are only listed as ready.
    fn read_events(&mut self) {
        let mut events = mem::take(&mut self.events);
        for event in events.drain(..) {
            match event {
                Event::Received { token, count } => match self.relay.links.by_token(token) {
                    Some(link) => self.relay.receive(link, token),
                    None => self.note_input(token, count),
                },
                Event::Accepted { token, peer, .. } => {
                    endpoint::accept(&mut self.relay, token, peer)
                }
                Event::AcceptFailed { error, .. } => warn!(%error, "cannot accept connections"),
                Event::Ended { token } => match self.relay.links.by_token(token) {
                    Some(link) => self.relay.lose_link(link),
                    None => {
                        self.relay.hot_keys.lose(&mut self.relay.net, token, self.relay.env.now_ms);
                        self.relay.clients.note_end(token);
                    }
                },
                Event::Closed { token, reason } => self.note_closed(token, &reason),
                Event::Woken => self.read_messages(),
            }
        }
        self.events = events;
    }

    fn note_input(&mut self, token: Token, count: usize) {
        if let Some(client) = self.relay.clients.get_mut(token) {
            self.relay.counts.bytes_in += count as u64;
            client.session.active_ms = self.relay.env.now_ms;
            let is_first = client.session.received_bytes == 0;
            client.session.received_bytes += count as u64;
            if is_first && self.relay.env.view.settings.logs_in_by_certificate {
                crate::commands::log_in_by_certificate(&mut self.relay, token);
            }
            self.relay.clients.list(token);
        } else {
            self.relay.hot_keys.receive(&mut self.relay.net, token, self.relay.env.now_ms);
        }
    }

    fn note_closed(&mut self, token: Token, reason: &CloseReason) {
        let Some(id) = self.relay.links.by_token(token) else {
            self.relay.hot_keys.lose(&mut self.relay.net, token, self.relay.env.now_ms);
            return self.relay.forget_client(token);
        };
        if let CloseReason::Failed(error) = reason
            && let Some(connection) = &mut self.relay.links[id].connection
        {
            tracing::debug!(node = %connection.node.node, %error, "a link has failed");
            if error.kind() == io::ErrorKind::ConnectionRefused {
                connection.unsent = usize::MAX;
            }
        }
        self.relay.lose_link(id);
    }

    /// Handles the messages of other workers.
    fn read_messages(&mut self) {
        for message in self.relay.env.hub.take_messages(self.relay.env.number) {
            match message {
                Message::Transaction(outcome) => atomic::finish(&mut self.relay, &outcome),
                Message::Adopt(connection) => self.adopt(*connection),
                Message::Share { count, outbox } => self.begin_share(count, outbox),
                Message::Filter { to, filter } => {
                    let text = client_list::apply_filter(&mut self.relay, &filter);
                    self.relay.env.hub.reply(to, text);
                }
                Message::Reply { gather, part, text } => self.relay.take_part(gather, part, &text),
                Message::Unblock { to, client, with_error } => {
                    let was_waiting =
                        blocking::unblock_for_good(&mut self.relay, client, with_error);
                    self.relay.env.hub.reply(to, count_line(usize::from(was_waiting)));
                }
                Message::Changed { from, to, keys } => self.relay.take_redirected(from, to, &keys),
                Message::RedirectBroken { client } => self.relay.break_redirect(client),
            }
        }
    }
}
