//! What becomes of clients when a node is lost or silent, or the proxy is cut off (`crate::lookout`).
//!
//! Invariant: a client that waits for an event (BRPOP) gets no error for a lost master, as the workers of job queues end on errors.
//! It goes on waiting, or loses its connection.

use base::NodeId;
use net::Token;

use super::Worker;
use super::link::{Link, LinkId, Purpose};

/// A command without a reply after this long has found nothing to pop, ms.
const PARKED_MS: u64 = 200;

impl Worker {
    pub(super) fn is_silent(&self, node: NodeId) -> bool {
        self.view.outlook.silent.binary_search(&node).is_ok()
    }

    /// Ends the connections to silent nodes. Their requests then fare as when a shard has no master.
    pub(super) fn leave_silent_nodes(&mut self) {
        let ids: Vec<usize> = self.links.iter().map(|(id, _)| id).collect();
        for id in ids {
            let connection = self.links.get(id).and_then(|link| link.connection.as_ref());
            if connection.is_some_and(|connection| self.is_silent(connection.node.node)) {
                self.lose_link(LinkId(id));
            }
        }
    }

    /// Closes all clients, so that they try another proxy. Replies that are due still reach them.
    pub(super) fn let_clients_go(&mut self) {
        let clients = self.ends.clients().map(|client| (client.token, client.is_waiting()));
        for (token, is_waiting) in clients.collect::<Vec<(Token, bool)>>() {
            if is_waiting { self.hang_up(token) } else { self.dismiss(token) }
        }
    }

    /// Whether the client waits for an event.
    pub(super) fn is_blocked(&self, token: Token) -> bool {
        self.ends.client(token).is_some_and(|it| it.flow.is_blocked && it.replies.due() > 0)
    }

    /// The client that waits for an event on this link.
    pub(super) fn blocked_on(&self, link: &Link) -> Option<Token> {
        match link.purpose {
            Purpose::Once { client } => Some(client).filter(|client| self.is_blocked(*client)),
            _ => None,
        }
    }

    /// Whether the command of a blocked client was parked at its node, and so may be sent to the next master.
    pub(super) fn is_parked(&self, token: Token) -> bool {
        let client = self.ends.client(token);
        client.is_some_and(|client| {
            self.now_ms.saturating_sub(client.flow.waits_since_ms) >= PARKED_MS
        })
    }

    /// Closes a client without an answer to the command that it waits for. Earlier replies still reach it.
    pub(super) fn hang_up(&mut self, token: Token) {
        if let Some(client) = self.ends.client_mut(token) {
            client.flow.is_mute = true;
            self.dismiss(token);
            self.net.close_after_flush(token);
        }
    }
}
