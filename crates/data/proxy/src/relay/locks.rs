//! Takes the clients that wait for a slow lock off a shared link. `node::execution::execute::locks` shows the dialogue.
//!
//! Invariants
//! - The node has run no request in the queue. Of the first request, the node may have answered reads, or MULTI and its commands.
//! - All requests of a client leave the link together, and the client sends nothing more until they are answered.

use std::collections::HashMap;

use net::Token;
use protocol::Verb;

use super::Relay;
use crate::link::queue::Recipient;
use crate::link::{Link, LinkId, Purpose};

impl Relay {
    /// The node skips all requests from now on.
    pub(super) fn begin_rewind(&mut self, id: LinkId) {
        let Link { connection: Some(connection), queue, .. } = &mut self.links[id] else { return };
        connection.is_rewinding = true;
        if let Some(output) = self.net.output(connection.token) {
            output.chunk().extend_from_slice(queue.hand_over_begun());
            Verb::Rewind.encode(output.chunk(), &[]);
            output.release();
        }
    }

    /// Sends all requests again. `skipped` says of each command whether that command needs a slow lock.
    pub(super) fn end_rewind(&mut self, id: LinkId, skipped: &[u8]) {
        let link = &mut self.links[id];
        let (answered, profile) = (link.rewind(), link.profile);
        let place = self.router.map.place_of(link.shard).filter(|_| link.retired_ms.is_none());
        let requests = link.queue.take_all();
        let mut commands = std::iter::repeat_n(0, answered).chain(skipped.iter().copied());
        let mut own_links: HashMap<Option<Token>, LinkId> = HashMap::new();
        for (due, _) in &requests {
            let is_locked = commands.by_ref().take(due.replies as usize).max() == Some(1);
            let Some(place) = place.filter(|_| is_locked) else { continue };
            let token = self.gathers.client_of(due.to);
            own_links
                .entry(token)
                .or_insert_with(|| self.open_dedicated(profile, place, Purpose::Locked));
            if let Some(client) = token.and_then(|token| self.clients.get_mut(token)) {
                client.flow.must_settle = true;
            }
        }
        for (due, request) in requests {
            // Scripts and positions belong to the connection. Reads for the cache have no client, and may meet a lock.
            let may_leave = matches!(
                due.to,
                Recipient::Client { .. } | Recipient::Part { .. } | Recipient::Cache(_)
            );
            match own_links.get(&self.gathers.client_of(due.to)).filter(|_| may_leave) {
                Some(own) => self.push(*own, due, &request),
                None => self.links.push(id, due, &request, self.env.now_ms),
            }
        }
        if place.is_none() {
            // The node is no longer the master, so the requests become retries.
            self.remove_link(id);
        }
    }
}
