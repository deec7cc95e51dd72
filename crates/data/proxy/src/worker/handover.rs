//! A worker's part in a handover: brings clients to rest and sends them away, or adopts the clients of another proxy.
//!
//! ```text
//!   stop the input --> end a wait --> all replies are written --> shards keep the messages --> detach, save, send
//! ```
//!
//! Invariant: a client leaves only without requests in flight. Each request has its reply in the output, or is still in the input.

use std::sync::atomic::Ordering;
use std::sync::mpsc;

use net::{Detached, Stream, TcpOptions, Token};
use tracing::warn;

use super::{Worker, endpoint, view};
use crate::client::{Client, Inquiry, Search, Session};
use crate::commands::{blocking, order, pubsub, restore};
use crate::hub::{Hub, Phase};
use crate::link::Purpose;
use crate::relay::Relay;
use crate::saved::{Busy, SavedConnection};

/// How long TCP handshakes may take to complete before the listeners close, ms.
const HANDSHAKE_MS: u64 = 5;
/// How long a client may stay to reach the EXEC of its WATCH, ms. That EXEC would fail at the next proxy.
const WATCH_MS: u64 = 1000;
/// How long a worker looks for clients that it can share, ms.
const SHARE_MS: u64 = 1000;

/// An order to give some clients to a proxy with fewer clients.
#[derive(Debug)]
pub(super) struct Share {
    count: u64,
    until_ms: u64,
    outbox: mpsc::Sender<SavedConnection>,
}

#[derive(Debug)]
pub(super) struct Handover {
    pub(super) share: Option<Share>,
    since_ms: Option<u64>,
    /// The connections of parked links. A node closes each when the next proxy has fetched its messages.
    parked: Vec<Token>,
    busy: Option<Busy>,
}

impl Handover {
    pub(super) fn new(hub: &Hub) -> Handover {
        Handover { share: None, since_ms: None, parked: Vec::new(), busy: Some(hub.busy.clone()) }
    }
}

impl Worker {
    /// Takes the clients that can leave off the ready list, so that they begin no further request.
    #[cold]
    pub(super) fn hand_over_ready(&mut self) {
        let now_ms = self.relay.env.now_ms;
        if self.handover.since_ms.is_none() {
            self.next_beat_ms = now_ms + HANDSHAKE_MS;
            for listener in self.endpoint.listeners().into_iter().flatten() {
                if let Err(error) = self.relay.net.stop_queueing(listener) {
                    warn!(%error, "clients that connect at this moment may be reset");
                }
            }
        }
        let is_early = now_ms - *self.handover.since_ms.get_or_insert(now_ms) < WATCH_MS;
        let mut staying = Vec::new();
        while let Some(token) = self.relay.clients.ready.pop() {
            let Some(Client { flow, watch, sequence, .. }) = self.relay.clients.get_mut(token)
            else {
                continue;
            };
            let is_ending = flow.has_ended || flow.leaving_ms.is_some();
            let is_in_exec = sequence.is_some() || watch.is_some() && is_early;
            if is_ending || self.relay.net.is_encrypted(token) || is_in_exec {
                staying.push(token);
                continue;
            }
            (flow.is_listed, flow.is_stopped) = (false, true);
            if self.advance(token).is_none() {
                self.relay.close_client(token);
            }
        }
        self.relay.clients.ready = staying;
    }

    pub(super) fn begin_share(&mut self, count: u64, outbox: mpsc::Sender<SavedConnection>) {
        let Relay { clients, env, .. } = &mut self.relay;
        self.handover.share = Some(Share { count, until_ms: env.now_ms + SHARE_MS, outbox });
        for token in Vec::from_iter(clients.iter().map(|client| client.token)) {
            clients.list(token);
        }
    }

    /// Sends away ready clients that are between two requests. No client is stopped for that.
    #[cold]
    pub(super) fn share_ready(&mut self, mut share: Share) {
        for token in self.relay.clients.ready.clone() {
            if share.count > 0 && moves_unnoticed(&self.relay, token) {
                share.count -= 1;
                if self.save(token).and_then(|it| share.outbox.send(it).ok()).is_none() {
                    self.relay.close_client(token);
                }
            }
        }
        if share.count > 0 && self.relay.env.now_ms < share.until_ms {
            self.handover.share = Some(share);
        }
    }

    /// The periodic work of a worker that ends.
    pub(super) fn check_handover(&mut self) {
        let relay = &mut self.relay;
        self.endpoint.close(relay);
        let has_failed = relay.env.view.phase == Phase::Draining;
        let is_parked =
            |it: &Client| it.subscriptions.as_ref().is_some_and(|it| it.parked.is_some());
        let clients: Vec<_> = relay.clients.iter().map(|it| (it.token, is_parked(it))).collect();
        for &(token, is_parked) in &clients {
            if is_parked && has_failed {
                relay.clients.dismiss(token, relay.env.now_ms);
            }
            relay.clients.list(token);
        }
        self.handover.parked.retain(|token| !has_failed && relay.net.is_open(*token));
        if clients.is_empty() && self.handover.parked.is_empty() {
            self.handover.busy = None;
        }
    }

    /// Takes the next step for a client that leaves. `None`: the client must be closed.
    fn advance(&mut self, token: Token) -> Option<()> {
        let relay = &mut self.relay;
        blocking::interrupt(relay, token);
        order::send_batch(relay, token);
        let Client { replies, flow, links, .. } = relay.clients.get(token)?;
        // Only the new master can keep the messages for the next proxy.
        if links.iter().any(|id| relay.links[*id].drains_until_ms.is_some()) {
            return Some(());
        }
        if replies.due() > 0 || flow.search == Search::Running || flow.inquiry == Inquiry::Running {
            return Some(());
        }
        pubsub::end_confirming(relay, token);
        match &relay.clients.get(token)?.subscriptions {
            Some(it) if it.parked.is_none() => pubsub::park(relay, token),
            Some(it) if it.parked != Some(it.placement(&relay.router.channel_map)) => None,
            _ => {
                let connection = self.save(token)?;
                self.relay.env.hub.outbox.get()?.send(connection).ok()
            }
        }
    }

    /// Takes a client out of this worker.
    fn save(&mut self, token: Token) -> Option<SavedConnection> {
        let relay = &mut self.relay;
        let Ok(Detached { stream: Stream::Plain(socket), mut input, output }) =
            relay.net.detach(token)
        else {
            return None;
        };
        let (client, mut monitored) = (relay.clients.get_mut(token)?, Vec::new());
        let parked = client.subscriptions.as_ref().and_then(|it| it.parked.as_deref());
        client.links.retain(|id| {
            let link = &mut relay.links[*id];
            let is_needed = parked.unwrap_or_default().iter().any(|it| it.0 == link.shard);
            match (link.purpose, &link.connection) {
                (Purpose::Monitor { .. }, _) => monitored.push(link.shard),
                (Purpose::Listen { .. }, Some(connection)) if is_needed => {
                    self.handover.parked.push(connection.token);
                    // The link outlives its client, and ignores all replies.
                    link.purpose = Purpose::Free;
                    drop(link.queue.take_all());
                    return false;
                }
                _ => {}
            }
            true
        });
        if let Some(request) = client.deferred.take() {
            input = [request, input].concat();
        }
        relay.env.hub.hide_client(client.id);
        let (client, busy) = (client.save(monitored, &relay.env), relay.env.hub.busy.clone());
        relay.forget_client(token);
        Some(SavedConnection { socket, client, input, output, busy })
    }

    pub(super) fn adopt(&mut self, connection: SavedConnection) {
        self.handover.busy = Some(connection.busy.clone());
        let id = connection.client.id;
        if adopt(&mut self.relay, connection).is_none() {
            warn!(id, "client closed: it cannot go on at this proxy");
        }
    }
}

/// Whether a client is at rest, and has no state at the shards that a handover could lose.
fn moves_unnoticed(relay: &Relay, token: Token) -> bool {
    let (Some(client), hub) = (relay.clients.get(token), &relay.env.hub) else { return false };
    client.is_plain()
        && client.replies.due() == 0
        && client.deferred.is_none()
        && client.watch.is_none()
        && client.links.is_empty()
        && !client.flow.has_ended
        && client.flow.leaving_ms.is_none()
        && !relay.net.is_encrypted(token)
        && relay.net.output_pending(token) == 0
        && !hub.ids.is_bound(client.id)
        && !hub.is_redirect_target(client.id)
}

/// `maxclients` does not apply, because the client was admitted before.
fn adopt(relay: &mut Relay, connection: SavedConnection) -> Option<()> {
    let SavedConnection { socket, client, input, output, .. } = connection;
    let of_socket = || socket.peer_addr().ok().zip(socket.local_addr().ok());
    let (peer, local) = client.addresses.or_else(of_socket)?;
    let (peer, session) = (peer.into(), Session::restored(&client, &relay.env)?);
    if !relay.env.view.access.allows(&peer) || relay.env.hub.find_client(client.id).is_some() {
        return None;
    }
    let options =
        TcpOptions { keepalive: relay.env.view.settings.keepalive, ..TcpOptions::default() };
    let token = relay.net.adopt(socket, &options).ok()?;
    relay.net.put_input(token, input, 0);
    let unsent = relay.net.output(token)?;
    *unsent.buffer() = output;
    unsent.release();
    relay.env.hub.clients.fetch_add(1, Ordering::Relaxed);
    endpoint::add_client(relay, token, client.id, peer, session);
    relay.clients.get_mut(token)?.local = local.into();
    relay.clients.list(token);
    let is_restored = restore::restore(relay, token, client).is_some();
    if !is_restored || !view::may_listen(relay.clients.get(token)?, &relay.env.view.settings.acl) {
        relay.close_client(token);
        return None;
    }
    Some(())
}
