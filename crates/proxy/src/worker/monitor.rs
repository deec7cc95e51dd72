//! MONITOR, and what else nodes tell without being asked.

use net::Token;

use super::Worker;
use super::client::Client;
use super::gather::{Answer, Manner, Plan};
use super::input::Request;
use super::link::{LinkId, Purpose};
use super::patrol::{counted_output, output_limit};
use super::queue::{Due, Recipient};

const REQUEST: &[u8] = b"*1\r\n$7\r\nMONITOR\r\n";

impl Worker {
    /// Shows a client every command of these shards, until it leaves.
    pub(super) fn monitor(&mut self, token: Token, places: Vec<usize>, request: &Request<'_>) {
        let Some(client) = self.ends.client(token) else { return };
        if self.is_monitor(client) || !self.begins_alone(token, request) {
            return;
        }
        let Some(client) = self.ends.client_mut(token) else { return };
        let (to, profile) = (client.begin(), client.profile);
        let manner = Manner { only_reads: true, apart: None, asked_ms: self.now_ms };
        let answer = Answer { to, profile: self.profiles.share(profile), manner, plan: Plan::Last };
        let gather = self.expect_parts(answer, places.len());
        for (part, place) in places.into_iter().enumerate() {
            let id = self.open_own(profile, place, Purpose::Monitor { client: token });
            self.ask_monitor(id, Recipient::Part { gather, part });
        }
    }

    /// Whether a client has said MONITOR.
    pub(super) fn is_monitor(&self, client: &Client) -> bool {
        let is_it = |id: &LinkId| matches!(self.links[id.0].purpose, Purpose::Monitor { .. });
        client.links.iter().any(is_it)
    }

    fn ask_monitor(&mut self, id: LinkId, to: Recipient) {
        let due = Due { to, ..Due::own(REQUEST.len(), self.now_ms) };
        self.push(id, due, REQUEST);
    }

    /// A new connection has to be asked as well.
    pub(super) fn monitor_again(&mut self, id: LinkId) {
        if self.links[id.0].queue.is_empty() {
            self.ask_monitor(id, Recipient::Nobody);
        }
    }

    /// Whether what a node says is no answer, but meant for the client that has the link. Then the client has it.
    pub(super) fn take_message(&mut self, id: LinkId, reply: &[u8]) -> bool {
        let link = &self.links[id.0];
        match link.purpose {
            Purpose::Listen { client } => self.hear_channel(client, reply),
            Purpose::Monitor { client } if link.queue.is_empty() => {
                self.tell(client, &[reply]);
                true
            }
            Purpose::Track { client } if reply[0] == b'>' => {
                self.hear_changes(client, reply);
                true
            }
            Purpose::Free => true,
            Purpose::Monitor { .. }
            | Purpose::Shared
            | Purpose::Moving
            | Purpose::Replica { .. }
            | Purpose::Track { .. }
            | Purpose::Once { .. }
            | Purpose::Watch { .. }
            | Purpose::Exec { .. } => false,
        }
    }

    /// Sends a client a message that is no reply. A client that does not read is closed, as its messages would fill the memory.
    pub(super) fn tell(&mut self, token: Token, pieces: &[&[u8]]) {
        let Some(output) = self.net.output(token) else { return };
        pieces.iter().for_each(|piece| output.chunk().extend_from_slice(piece));
        output.release();
        self.counts.bytes_out += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        let unsent = self.net.output_pending(token);
        let Some(client) = self.ends.client(token) else { return };
        let bound = output_limit(&self.view.settings, client).hard_bytes;
        let pending = counted_output(unsent, client.is_subscribed());
        if bound > 0 && pending > bound {
            tracing::warn!(pending, "client closed: it does not read what it is told");
            self.close_client(token);
        }
    }
}
