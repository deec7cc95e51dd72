//! Receives the replies of nodes, and matches each reply with its request.

use std::mem;

use net::Token;
use protocol::proxied::Note;
use tracing::{debug, warn};

use super::Relay;
use crate::link::queue::Recipient;
use crate::link::{LinkId, Purpose, RETRY_MS, epoch_of_hello, return_input};
use crate::pending::retries::Retry;
use crate::request::refusal_among;

/// Clients that have filled a queue continue when the queue is this short (bytes).
const QUEUE_BYTES_LOW: usize = 8 << 20;

impl Relay {
    /// Processes all complete replies that a node has sent.
    pub(crate) fn receive(&mut self, id: LinkId, token: Token) {
        let input = self.net.take_input(token);
        let mut at = 0;
        let expected = loop {
            // A reply may have ended the connection.
            let link = self.links.get_mut(id);
            let connection = link.and_then(|link| link.connection.as_mut());
            let Some(connection) = connection.filter(|connection| connection.token == token) else {
                break 0;
            };
            match connection.scanner.find_end(&input[at..]) {
                Ok(Some(length)) => {
                    let reply = &input[at..at + length];
                    at += length;
                    self.take_reply(id, reply);
                }
                Ok(None) => break connection.scanner.expected(),
                Err(error) => {
                    warn!(node = %connection.node.node, %error, "a node does not speak RESP");
                    self.lose_link(id);
                    break 0;
                }
            }
        };
        return_input(&mut self.net, token, input, at, expected);
        self.wake_waiting(id);
    }

    #[inline]
    fn take_reply(&mut self, id: LinkId, reply: &[u8]) {
        if Note::is_note(reply) {
            return self.take_note(id, reply);
        }
        let link = &self.links[id];
        if link.is_ungreeted() {
            return self.take_greeting(id, reply);
        }
        if link.purpose.is_for_all() {
            return self.take_next(id, reply);
        }
        if !self.take_message(id, reply) {
            self.take_next(id, reply);
            self.release_if_done(id);
        }
    }

    /// Takes the reply to the oldest request of the link.
    #[inline]
    fn take_next(&mut self, id: LinkId, reply: &[u8]) {
        let link = &mut self.links[id];
        let Some(due) = link.queue.next().copied() else {
            warn!(shard = %link.shard, "a node has answered what it was not asked");
            return self.lose_link(id);
        };
        link.last_client = self.gathers.client_of(due.to);
        if due.to == Recipient::Position {
            link.queue.pop();
            self.take_position(id, reply);
        } else if due.replies == 1 && reply[0] != b'-' {
            link.queue.pop();
            self.note_reply(id, &due);
            self.deliver(due.to, reply);
        } else if let Some(replies) = link.collect(reply, due.replies) {
            self.take_replies(id, &replies);
        }
    }

    /// Takes all replies to the oldest request. One of the replies may be a refusal.
    #[cold]
    fn take_replies(&mut self, id: LinkId, replies: &[u8]) {
        let queue = &self.links[id].queue;
        if queue.next().is_some_and(|due| due.may_call_scripts) {
            self.note_missing_scripts(queue.next_request(), replies);
        }
        let link = &mut self.links[id];
        let request = link.queue.next_request();
        let refusal = refusal_among(replies, request);
        if refusal.is_some()
            && matches!(link.purpose, Purpose::Listen { .. } | Purpose::Monitor { .. })
        {
            // The next connection repeats the request.
            self.lose_link(id);
            if let Some(link) = self.links.get_mut(id) {
                link.retry_ms = self.env.now_ms + RETRY_MS;
            }
            return;
        }
        let is_watch = matches!(link.purpose, Purpose::Watch { .. })
            && link.queue.next().is_some_and(|due| matches!(due.to, Recipient::Part { .. }));
        if refusal.is_some()
            && !is_watch
            && matches!(link.purpose, Purpose::Watch { .. } | Purpose::Exec { .. })
        {
            return self.break_watch(id);
        }
        let request = refusal.map(|_| request.to_vec());
        link.end_service(self.env.now_ms);
        let Some(due) = link.queue.pop() else { return };
        let (Some(refusal), Some(request)) = (refusal, request) else {
            self.note_reply(id, &due);
            return self.deliver(due.to, replies);
        };
        if matches!(link.purpose, Purpose::Replica { .. }) {
            return self.take_refusal(id, due, &request, replies);
        }
        let (shard, dedicated_to) = (Some(link.shard), link.purpose.client());
        let profile = self.profiles.share(link.profile);
        if let Some(client) = dedicated_to.filter(|_| is_watch) {
            self.withdraw_watch(client, id);
        }
        self.retry_refused(Retry { profile, shard, dedicated_to, due, request }, replies, refusal);
    }

    /// A reply to POLLUX HELLO, NOTES or SERVE.
    #[cold]
    fn take_greeting(&mut self, id: LinkId, reply: &[u8]) {
        let link = &mut self.links[id];
        let Some(connection) = &mut link.connection else { return };
        connection.greeted = connection.greeted.saturating_add(1);
        if connection.greeted == 1 {
            link.epoch = epoch_of_hello(reply).unwrap_or(link.epoch);
        }
        // An older node refuses POLLUX NOTES, the second greeting, and serves the link all the same.
        if reply[0] != b'-' || connection.greeted == 2 {
            connection.greetings -= 1;
            link.used_ms = self.env.now_ms;
            self.links.trouble = None;
            return;
        }
        let (node, error) = (connection.node.node, String::from_utf8_lossy(reply));
        // The node has carried out no request that followed the greeting.
        connection.unsent = usize::MAX;
        if matches!(link.purpose, Purpose::Replica { .. }) {
            debug!(%node, %error, "a replica does not answer yet");
        } else {
            self.links.trouble =
                Some(format!("{node} refuses this proxy: {}", error[1..].trim_end()));
        }
        self.lose_link(id);
    }

    /// Resumes the clients that have filled the queue of a link, if that queue is short again.
    pub(super) fn wake_waiting(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(id) else { return };
        if !link.waiting.is_empty() && link.queue.length() <= QUEUE_BYTES_LOW {
            let waiting = mem::take(&mut link.waiting);
            waiting.into_iter().for_each(|token| self.clients.end_wait_for_link(token));
        }
    }
}
