//! Keeps the messages of a subscriber while the subscriber moves to another proxy (`docs/internals/design/proxy-clients.md`).
//!
//! Invariant: the next link gets all messages since PARK, or an error.

use std::collections::HashMap;

use net::Token;

/// The most bytes of messages that all parked links hold.
const KEPT_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Default)]
pub(crate) struct ParkedLinks {
    /// The id of each link's client, and its messages. `None`: the messages are dropped.
    links: HashMap<Token, Option<(u64, Vec<u8>)>>,
    by_client: HashMap<u64, Token>,
    bytes: usize,
}

impl ParkedLinks {
    #[inline]
    pub(crate) fn has(&self, token: Token) -> bool {
        !self.links.is_empty() && self.links.contains_key(&token)
    }

    pub(crate) fn park(&mut self, token: Token, client: Option<u64>) {
        self.remove(token);
        self.links.insert(token, client.map(|client| (client, Vec::new())));
        self.by_client.extend(client.map(|client| (client, token)));
    }

    #[cold]
    pub(crate) fn keep(&mut self, token: Token, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(Some((_, messages))) = self.links.get_mut(&token) else { return };
        let before = messages.len();
        write(messages);
        self.bytes += messages.len() - before;
        if self.bytes > KEPT_BYTES_MAX {
            self.park(token, None);
        }
    }

    /// The parked link of a client, and its messages.
    pub(crate) fn take(&mut self, client: u64) -> Option<(Token, Vec<u8>)> {
        let token = *self.by_client.get(&client)?;
        Some((token, self.remove(token)?))
    }

    pub(crate) fn remove(&mut self, token: Token) -> Option<Vec<u8>> {
        let (client, messages) = self.links.remove(&token)??;
        self.by_client.remove(&client);
        self.bytes -= messages.len();
        Some(messages)
    }
}
