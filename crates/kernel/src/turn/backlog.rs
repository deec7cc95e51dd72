//! Holds the requests of a proxy while its link has many unsent replies.
//!
//! `maxmemory-clients` never closes the link of a proxy, and a node makes large replies much faster than a proxy reads them.
//! A proxy reads its links whatever its clients do, so the hold ends.

use std::time::Duration;

use net::Token;

use super::Executor;

/// The longest wait of a turn while a link is held. Sending alone does not always end a wait.
pub(super) const PATIENCE: Duration = Duration::from_millis(1);

impl Executor {
    pub(super) fn is_backed_up(&self, token: Token) -> bool {
        self.node.front.net.output_pending(token) > self.node.env.limits.output_per_turn / 2
            && self.node.env.config.settings().client_bound.is_some()
            && self.node.front.clients.get(token).is_some_and(|session| session.is_proxied)
    }

    /// Lets the rest of a client's input run in a later turn.
    pub(super) fn postpone(&mut self, token: Token) {
        if !self.is_backed_up(token) {
            self.defer(token);
        } else if let Some(client) = self.node.front.clients.client(token) {
            client.is_held = true;
            self.waits.postpone(&mut client.wait);
            self.held_for_output.push(token);
        }
    }

    #[cold]
    pub(super) fn release_drained(&mut self) {
        let held = std::mem::take(&mut self.held_for_output).into_iter();
        let (held, drained): (Vec<Token>, Vec<Token>) = held.partition(|it| self.is_backed_up(*it));
        self.held_for_output = held;
        self.release_held(&drained);
    }
}
