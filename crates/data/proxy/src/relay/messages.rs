//! Messages that nodes push without a request: published messages, MONITOR lines and invalidations.
//!
//! Invariant: an invalidation follows the replies that it makes outdated. If such a reply may still be held in the proxy, the
//! invalidation is sent twice.

use std::mem;

use catalog::tracking::{Mode, Tracked};
use net::Token;
use wire::resp::reply::{Protocol, ReplyWriter};

use super::Relay;
use crate::client::subscriptions::first_word;
use crate::client::{counted_output, output_limit};
use crate::hub::{Message, PeerMessage};
use crate::link::{LinkId, Purpose};

/// The beginning of an invalidation. An array of keys follows.
const CHANGED: &[u8] = b">2\r\n$10\r\ninvalidate\r\n";
/// The beginning of an invalidation for a subscriber in RESP2.
const CHANGED_MESSAGE: &[u8] = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n";
/// Stands for all keys in an invalidation.
pub(crate) const EVERYTHING: &[u8] = b"_\r\n";
/// How many invalidations may wait to be repeated. Beyond that, all keys are invalidated.
const AGAIN_COUNT_MAX: usize = 64;

/// [`EVERYTHING`] for a redirect. As in Redis, the null has the protocol of the tracking client.
pub(crate) fn everything(is_resp3: bool) -> &'static [u8] {
    if is_resp3 { EVERYTHING } else { b"$-1\r\n" }
}

impl Relay {
    /// If `reply` is a pushed message, passes it to the client of the link and returns `true`.
    pub(super) fn take_message(&mut self, id: LinkId, reply: &[u8]) -> bool {
        let link = &mut self.links[id];
        match link.purpose {
            Purpose::Listen { client } => {
                if reply[0] == b'>' {
                    link.subscribed_in = Some(link.epoch);
                }
                self.take_published(client, reply)
            }
            Purpose::Monitor { client } if link.queue.is_empty() => {
                self.push_message(client, &[reply]);
                true
            }
            Purpose::Track { client } if reply[0] == b'>' => {
                self.take_invalidation(client, reply);
                true
            }
            Purpose::Free => true,
            Purpose::Monitor { .. }
            | Purpose::Shared
            | Purpose::Moving
            | Purpose::Locked
            | Purpose::Replica { .. }
            | Purpose::Track { .. }
            | Purpose::Once { .. }
            | Purpose::Watch { .. }
            | Purpose::Exec { .. } => false,
        }
    }

    /// Pushes a message to a client. A client that does not read is closed, because its messages would fill the memory.
    pub(crate) fn push_message(&mut self, token: Token, pieces: &[&[u8]]) {
        let Some(output) = self.net.output(token) else { return };
        pieces.iter().for_each(|piece| output.chunk().extend_from_slice(piece));
        output.release();
        self.counts.bytes_out += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        let unsent = self.net.output_pending(token);
        let Some(client) = self.clients.get(token) else { return };
        let bound = output_limit(&self.env.view.settings, client).hard_bytes;
        let pending = counted_output(unsent, client.is_subscribed());
        if bound > 0 && pending > bound {
            tracing::warn!(pending, "client closed: it does not read what it is told");
            self.close_slow_client(token);
        }
    }

    /// Passes a published message to a subscriber. Returns `false` if `reply` is the reply to a request.
    fn take_published(&mut self, token: Token, reply: &[u8]) -> bool {
        if reply[0] != b'>' || !first_word(reply).ends_with(b"message") {
            return false;
        }
        let Some(client) = self.clients.get_mut(token) else { return true };
        let Some(subscriptions) = &mut client.subscriptions else { return true };
        let first = if client.session.protocol == Protocol::Resp3 { b'>' } else { b'*' };
        if subscriptions.is_confirming {
            subscriptions.held.push(first);
            subscriptions.held.extend_from_slice(&reply[1..]);
            let held = subscriptions.held.len() as u64;
            let bound = self.env.view.settings.messages.hard_bytes;
            if bound > 0 && held > bound {
                tracing::warn!(held, "client closed: its subscription takes too long");
                self.close_slow_client(token);
            }
        } else {
            self.push_message(token, &[&[first], &reply[1..]]);
        }
        true
    }

    /// Passes on a shard's invalidation of keys that the client may have cached.
    fn take_invalidation(&mut self, token: Token, push: &[u8]) {
        if let Some(keys) = push.strip_prefix(CHANGED) {
            self.invalidate(token, keys);
        }
    }

    /// A shard no longer knows which keys the client has read, so the client is told to forget all of them.
    pub(crate) fn invalidate_all(&mut self, token: Token) {
        let client = self.clients.get_mut(token);
        if let Some(tracking) = client.and_then(|client| client.tracking.as_mut()) {
            tracking.may_have_missed |= tracking.tracked.mode == Mode::Broadcast;
            self.invalidate(token, EVERYTHING);
        }
    }

    /// No shard tracks the keys that the client reads now, so all keys are invalidated after the reply.
    pub(crate) fn invalidate_after_reply(&mut self, token: Token) {
        let Some(client) = self.clients.get_mut(token) else { return };
        if let Some(tracking) =
            client.tracking.as_mut().filter(|tracking| tracking.tracked.remembers())
        {
            tracking.again = vec![EVERYTHING.to_vec()];
            client.settle();
        }
    }

    pub(crate) fn invalidate(&mut self, token: Token, keys: &[u8]) {
        let Some(client) = self.clients.get_mut(token) else { return };
        let Some(tracking) = &mut client.tracking else { return };
        if client.replies.due() > 0
            && (client.replies.has_early() || self.gathers.may_hold_reply_for(token))
        {
            if tracking.again.len() < AGAIN_COUNT_MAX {
                tracking.again.push(keys.to_vec());
            } else {
                tracking.again = vec![EVERYTHING.to_vec()];
            }
            client.settle();
        }
        self.send_invalidation(token, keys);
    }

    /// Repeats the invalidations that may have overtaken a reply. All requests of the client are answered by now.
    pub(crate) fn repeat_invalidations(&mut self, token: Token) {
        let client = self.clients.get_mut(token);
        let Some(tracking) = client.and_then(|client| client.tracking.as_mut()) else { return };
        for keys in mem::take(&mut tracking.again) {
            self.send_invalidation(token, &keys);
        }
    }

    fn send_invalidation(&mut self, token: Token, keys: &[u8]) {
        let Some(client) = self.clients.get(token) else { return };
        let Some(tracking) = &client.tracking else { return };
        let (from, is_resp3) =
            ((self.env.number, token), client.session.protocol == Protocol::Resp3);
        let keys = if keys == EVERYTHING { everything(is_resp3) } else { keys };
        match (tracking.redirect, tracking.tracked.redirect) {
            (Some((worker, to)), _) => {
                self.env
                    .hub
                    .post(worker, Message::Changed { from: Some(from), to, keys: keys.to_vec() });
            }
            (None, Some(to)) => {
                self.env.hub.post_to_peers(PeerMessage::Changed {
                    from,
                    to,
                    keys: keys.to_vec(),
                    is_resp3,
                });
            }
            (None, None) if is_resp3 => self.push_message(token, &[CHANGED, keys]),
            (None, None) => {}
        }
    }

    /// Sends client `to` an invalidation that client `from` redirects to it.
    pub(crate) fn take_redirected(&mut self, from: Option<(usize, Token)>, to: Token, keys: &[u8]) {
        let Some(client) = self.clients.get(to) else {
            if let Some((worker, client)) = from {
                self.env.hub.post(worker, Message::RedirectBroken { client });
            }
            return;
        };
        if client.session.protocol == Protocol::Resp3 {
            self.push_message(to, &[CHANGED, keys]);
        } else if client.is_subscribed() {
            self.push_message(to, &[CHANGED_MESSAGE, keys]);
        }
    }

    /// The client that received this client's invalidations is gone.
    pub(crate) fn break_redirect(&mut self, token: Token) {
        let Some(client) = self.clients.get_mut(token) else { return };
        let Some(tracking) = &mut client.tracking else { return };
        if self.env.hub.outbox.get().is_some() {
            // The recipient may have gone to the next proxy, where the peers thread finds it.
            if tracking.redirect.take().is_some() {
                self.invalidate(token, EVERYTHING);
            }
            return;
        }
        tracking.tracked.is_redirect_broken = true;
        if client.session.protocol == Protocol::Resp3 {
            let mut text = Vec::new();
            let mut push = ReplyWriter::new(&mut text, Protocol::Resp3);
            push.push(2);
            push.bulk(b"tracking-redir-broken");
            push.integer(Tracked::redirect_number(Some(&tracking.tracked)));
            self.push_message(token, &[&text]);
        }
    }
}
