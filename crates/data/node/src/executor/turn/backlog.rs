//! `maxmemory-clients auto`: slows down the clients that leave many replies unread, and closes those that have stopped.
//!
//! | the large clients together | what happens |
//! |---|---|
//! | exceed the bound | the requests of each wait until it has read its replies |
//! | and a client moves no byte for 2 s | that client is closed |
//! | exceed eight times the bound | the largest clients are closed at once |
//!
//! The link of a proxy is held, and never closed. A proxy reads its links whatever its clients do, so the hold ends.

use std::collections::HashMap;
use std::time::Duration;

use net::Token;
use protocol::memory::ClientBound;

use super::Executor;
use crate::basics::limits::Limits;
use crate::clients::client::Session;

/// The longest wait of a turn while a client is held. Sending alone does not always end a wait.
pub(super) const PATIENCE: Duration = Duration::from_millis(1);

/// A client with fewer waiting bytes does not count, and is neither held nor closed.
const SMALL_BYTES: usize = 128 << 10;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Clients whose requests wait until their replies are sent.
    pub(super) held: Vec<Token>,
    /// The sum after the last look at all clients, bytes.
    checked_bytes: u64,
    /// By the ID of a large client: a number that changes when it reads or sends, and the beats since that has changed.
    stalls: HashMap<u64, (u64, u64)>,
}

impl Executor {
    /// The requests and replies that wait in the buffers of a large client.
    pub(crate) fn backlog_bytes(&self, session: &Session) -> u64 {
        let net = &self.node.front.net;
        let queued = session.transaction.as_ref().map_or(0, |multi| multi.bytes);
        let bytes = net.output_pending(session.token) + net.input_length(session.token) + queued;
        if bytes > SMALL_BYTES && session.may_be_evicted() { bytes as u64 } else { 0 }
    }

    pub(super) fn is_backed_up(&self, token: Token) -> bool {
        let (front, env) = (&self.node.front, &self.node.env);
        let unsent = front.net.output_pending(token);
        let Some(bound) = env.config.settings().client_bound.filter(|_| unsent > SMALL_BYTES)
        else {
            return false;
        };
        front.clients.get(token).is_some_and(|session| match self.backlog_bytes(session) {
            0 => session.is_proxied && unsent > env.limits.output_per_turn / 2,
            own => bound.holds(front.clients.noted_bytes(), own),
        })
    }

    /// Lets the rest of a client's input run in a later turn.
    pub(super) fn postpone(&mut self, token: Token) {
        if !self.is_backed_up(token) {
            self.defer(token);
        } else if let Some(client) = self.node.front.clients.client(token) {
            client.is_held = true;
            self.waits.postpone(&mut client.wait);
            self.backlog.held.push(token);
        }
    }

    #[cold]
    pub(super) fn release_drained(&mut self) {
        let held = std::mem::take(&mut self.backlog.held);
        held.iter().for_each(|token| self.measure_large(*token));
        let (held, drained): (Vec<Token>, Vec<Token>) =
            held.iter().partition(|it| self.is_backed_up(**it));
        self.backlog.held = held;
        self.release_held(&drained);
    }

    /// The check between two clients.
    pub(crate) fn bound_backlog(&mut self, bound: ClientBound) {
        let sum = self.node.front.clients.noted_bytes();
        // Over the bound, each client gets about one large reply in a turn.
        self.node.env.limits.output_per_turn = match sum > bound.all_bytes {
            true => SMALL_BYTES,
            false => Limits::output_per_turn(Some(bound)),
        };
        if sum > bound.flood_bytes().max(self.backlog.checked_bytes + SMALL_BYTES as u64) {
            self.stop_flood(bound);
        }
    }

    /// Measures all clients, and closes the largest during a flood. Returns the other large clients, the largest last.
    #[cold]
    fn stop_flood(&mut self, bound: ClientBound) -> Vec<(u64, Token)> {
        let sessions = self.node.front.clients.iter();
        let mut large = Vec::from_iter(sessions.map(|it| (self.backlog_bytes(it), it.token)));
        large.iter().for_each(|(bytes, token)| self.node.front.clients.note_bytes(*token, *bytes));
        large.retain(|(bytes, _)| *bytes > 0);
        large.sort_unstable();
        while let Some((bytes, token)) = large
            .pop_if(|(bytes, _)| bound.is_flooded(self.node.front.clients.noted_bytes(), *bytes))
        {
            self.evict_client(token, bytes);
        }
        self.backlog.checked_bytes = self.node.front.clients.noted_bytes();
        large
    }

    /// The check of each beat. It counts beats, because no client can read while a long command runs.
    pub(crate) fn close_stalled(&mut self, bound: ClientBound) {
        let former = std::mem::take(&mut self.backlog.stalls);
        (self.backlog.checked_bytes, self.node.eviction.clients_that_stay) = (0, 0);
        if self.node.front.clients.noted_bytes() <= bound.all_bytes {
            return;
        }
        let beats_max = u64::from(self.node.env.limits.hz) * ClientBound::STALL_MS / 1000;
        let passed = self.node.passed_op(&self.keys);
        for (bytes, token) in self.stop_flood(bound).into_iter().rev() {
            let front = &self.node.front;
            let Some(session) = front.clients.get(token) else { continue };
            let is_unread = front.net.output_pending(token) > 0;
            // Otherwise the client waits for the node: for a replica, a blocking command or the end of a hold.
            let is_its_turn = match is_unread {
                true => session.awaited_op(&self.keys) <= passed,
                false => {
                    session.blocked.is_none()
                        && !self.held.contains(&token)
                        && !self.held_for_keys.contains(&token)
                }
            };
            let (id, mark) =
                (session.id.0, front.net.sent_bytes(token) + if is_unread { 0 } else { bytes });
            let still = former.get(&id).filter(|(before, _)| *before == mark && is_its_turn);
            let beats = still.map_or(0, |(_, beats)| beats + 1);
            if beats >= beats_max && bound.holds(front.clients.noted_bytes(), bytes) {
                self.evict_client(token, bytes);
            } else {
                self.backlog.stalls.insert(id, (mark, beats));
            }
        }
    }
}
