//! Periodic work: timeouts, idle clients and links, and reports to the hub.

use net::Token;

use super::{BEAT_MS, Worker, input, routes};
use crate::client::{Client, Inquiry, Search};
use crate::commands::{blocking, tracking};
use crate::hub::{Phase, Report};
use crate::relay::Relay;

/// The buffers of a client are freed after this long without input, ms.
const TRIM_AFTER_MS: u64 = 2000;
/// A client that is being closed has this long to read its last replies, ms.
const LEAVING_MS_MAX: u64 = 60_000;
/// The minimum number of clients that a beat checks. Every client is checked once a second.
const CLIENTS_PER_BEAT_MIN: usize = 64;

impl Worker {
    pub(super) fn housekeep(&mut self) {
        input::check_unread(&mut self.relay);
        self.end_pause();
        if self.relay.env.now_ms < self.next_beat_ms {
            return;
        }
        self.next_beat_ms = self.relay.env.now_ms + BEAT_MS;
        self.endpoint.update(&mut self.relay.net, &self.relay.env);
        self.endpoint.log_refused(&mut self.relay.net, &self.relay.env, &mut self.relay.counts);
        blocking::end_overdue_waits(&mut self.relay);
        self.relay.end_long_waits();
        self.relay.lookups.end_overdue(&self.relay.env, &mut self.relay.clients);
        self.relay.resume_unrouted();
        routes::end_retired(&mut self.relay);
        routes::end_idle_links(&mut self.relay);
        self.relay.check_replicas();
        self.relay.hot_keys.housekeep(&mut self.relay.net, self.relay.env.now_ms);
        tracking::connect_broadcast_trackers(&mut self.relay);
        self.check_clients();
        if matches!(self.relay.env.view.phase, Phase::HandingOver | Phase::Draining) {
            self.check_handover();
            drain(&mut self.relay);
        }
        let unfit = self.relay.env.view.health.unfit.map(str::to_owned);
        if unfit.is_some() {
            dismiss_all(&mut self.relay);
        }
        let trouble = unfit
            .or_else(|| self.endpoint.trouble.clone().or_else(|| self.relay.links.trouble.clone()));
        let paused = count_paused(&self.relay);
        let Relay { net, env, counts, .. } = &self.relay;
        let listens = self.endpoint.address(net, env);
        env.hub.report(env.number, Report { listens, trouble, paused });
        env.hub.publish_counts(env.number, counts);
    }

    /// Checks this beat's share of the clients. Closes clients that are idle or do not read, and frees the buffers of silent
    /// clients.
    fn check_clients(&mut self) {
        let places = self.relay.clients.places();
        let beats = usize::try_from(1000 / BEAT_MS).expect("few beats a second");
        for _ in 0..(places / beats).max(CLIENTS_PER_BEAT_MIN).min(places) {
            self.next_place = if self.next_place + 1 < places { self.next_place + 1 } else { 0 };
            if self.next_place == 0 {
                self.relay.counts.end_walk();
            }
            let Some(client) = self.relay.clients.at(self.next_place) else { continue };
            let (input, output) = self.relay.net.buffer_bytes(client.token);
            let is_blocked = client.flow.is_blocked && client.replies.due() > 0;
            let bytes = (input + output + size_of::<Client>()) as u64;
            self.relay.counts.walk(bytes, is_blocked, client.census());
            let token = client.token;
            let silent_ms = self.relay.env.now_ms.saturating_sub(client.session.active_ms);
            if is_idle(&self.relay, client, silent_ms) || is_stuck(&self.relay, client) {
                self.relay.close_client(token);
            } else if input::is_slow(&mut self.relay, token) {
                self.relay.close_slow_client(token);
            } else if silent_ms >= TRIM_AFTER_MS {
                self.relay.net.trim(token);
                self.relay.clients.trim(token);
            }
        }
    }

    /// Ends a pause whose time is over.
    fn end_pause(&mut self) {
        if self.relay.env.pause.is_some_and(|pause| pause.until_ms <= self.relay.env.now_ms) {
            self.relay.env.pause = None;
            self.wake_deferred();
        }
    }
}

/// Whether `timeout` closes this client. Clients that wait for something are exempt.
fn is_idle(relay: &Relay, client: &Client, silent_ms: u64) -> bool {
    let timeout = relay.env.view.settings.timeout;
    let is_waiting = client.replies.due() > 0
        || client.is_held()
        || client.is_subscribed()
        || relay.links.has_monitor(&client.links);
    !timeout.is_zero() && !is_waiting && u128::from(silent_ms) > timeout.as_millis()
}

/// Whether a client that is being closed has stopped reading its last replies.
fn is_stuck(relay: &Relay, client: &Client) -> bool {
    client.flow.leaving_ms.is_some_and(|since| relay.env.now_ms - since > LEAVING_MS_MAX)
}

/// Closes the clients that wait for nothing, because the proxy is draining.
fn drain(relay: &mut Relay) {
    let is_free = |client: &&Client| {
        client.replies.due() == 0
            && (relay.env.view.phase == Phase::Draining || relay.net.is_encrypted(client.token))
            && client.transaction.is_none()
            && client.flow.search == Search::None
            && client.flow.inquiry != Inquiry::Running
            && client.links.is_empty()
            && relay.net.input_length(client.token) == 0
    };
    let free: Vec<Token> =
        relay.clients.iter().filter(is_free).map(|client| client.token).collect();
    free.into_iter().for_each(|token| relay.clients.dismiss(token, relay.env.now_ms));
}

/// Closes all clients, so that they try another proxy. Replies that are due still reach them.
fn dismiss_all(relay: &mut Relay) {
    let clients = relay.clients.iter().map(|client| (client.token, client.is_waiting()));
    for (token, is_waiting) in clients.collect::<Vec<(Token, bool)>>() {
        if is_waiting {
            relay.hang_up(token)
        } else {
            relay.clients.dismiss(token, relay.env.now_ms)
        }
    }
}

/// Clients that wait for the end of a pause.
fn count_paused(relay: &Relay) -> u64 {
    match relay.env.pause {
        Some(_) => relay.clients.iter().filter(|client| client.is_held()).count() as u64,
        None => 0,
    }
}
