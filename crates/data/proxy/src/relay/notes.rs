//! Handles the notes that nodes push on the links of clients.

use protocol::Verb;
use protocol::proxied::Note;

use super::Relay;
use crate::link::queue::Due;
use crate::link::{LinkId, Purpose};

/// A client's name is cut to this length (bytes) for the slow log.
const NAME_BYTES_MAX: usize = 1 << 10;

impl Relay {
    #[cold]
    pub(super) fn take_note(&mut self, id: LinkId, message: &[u8]) {
        match Note::parse(message) {
            Some(Note::Caller(ticket)) => self.name_caller(id, ticket),
            Some(Note::Locked) => self.begin_rewind(id),
            Some(Note::Skipped(commands)) => self.end_rewind(id, &commands),
            Some(Note::Unconfirmed) => {
                let link = &self.links[id];
                let token = link.queue.next().and_then(|due| self.gathers.client_of(due.to));
                if let Some(client) = token.and_then(|token| self.clients.get_mut(token)) {
                    client.flow.unconfirmed = Some((link.shard, self.env.now_ms));
                }
            }
            // The link's earlier messages are in the subscriber's output by now.
            Some(Note::Call { number, .. }) => {
                self.send_verb(id, Verb::Answer, &[number.to_string().as_bytes(), b""]);
            }
            Some(Note::Answers { .. } | Note::Others(_)) | None => {}
        }
    }

    pub(super) fn send_verb(&mut self, id: LinkId, verb: Verb, words: &[&[u8]]) {
        let mut request = Vec::new();
        verb.encode(&mut request, words);
        self.push(id, Due::own(request.len(), self.env.now_ms), &request);
    }

    /// Tells the node which client has sent the latest command on the link.
    fn name_caller(&mut self, id: LinkId, ticket: u64) {
        let link = &self.links[id];
        // A blocking command has no reply yet. Before its greeting is answered, a reused link still speaks of its former client.
        let owner = link.purpose.owner().filter(|_| !link.is_ungreeted());
        let (ticket, mut request) = (ticket.to_string(), Vec::new());
        match owner.or(link.last_client).and_then(|token| self.clients.get(token)) {
            Some(client) => {
                let (address, name) = (client.peer.to_string(), &client.session.name);
                let name = &name[..name.len().min(NAME_BYTES_MAX)];
                Verb::Caller.encode(&mut request, &[ticket.as_bytes(), address.as_bytes(), name]);
            }
            None => Verb::Caller.encode(&mut request, &[ticket.as_bytes()]),
        }
        let due = Due::own(request.len(), self.env.now_ms);
        if link.purpose.is_for_all() {
            return self.push(id, due, &request);
        }
        // On a dedicated link, the answer would end a wait.
        let Some(place) = self.router.map.place_of(link.shard) else { return };
        let key = self.profiles.key(link.profile).clone();
        let profile = self.profiles.hold(&key.user, key.db, self.profiles.protocol(link.profile));
        self.send_to_shard(profile, place, due, &request);
        self.profiles.release(profile);
    }

    /// Tells the shards of a subscriber that this proxy can confirm their messages. A subscriber at one shard needs no receipts.
    pub(super) fn offer_receipts(&mut self, id: LinkId) {
        let purpose @ Purpose::Listen { client } = self.links[id].purpose else { return };
        let Some(client) = self.clients.get(client).filter(|_| !self.links[id].confirms) else {
            return;
        };
        let mut links = client.links.clone();
        links.retain(|id| self.links[*id].purpose == purpose);
        if links.len() < 2 {
            return;
        }
        for id in links {
            if !std::mem::replace(&mut self.links[id].confirms, true) {
                self.send_verb(id, Verb::Confirm, &[]);
            }
        }
    }
}
