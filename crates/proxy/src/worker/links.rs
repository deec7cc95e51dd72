//! Between clients and nodes: requests go out over links, and replies come back.
//!
//! ```text
//!   ask --> queue of the link --hand_over--> connection --> node
//!                  |                                          |
//!   deliver <-- its next due <------------- receive <---------'
//! ```
//!
//! Invariants
//! - A node is asked without waiting for anything: not for the connection, not for the answer to the greeting.
//! - A shard that is silent fills its own queues only.

use std::mem;
use std::time::Duration;

use base::ShardId;
use net::Token;
use tracing::{debug, warn};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::scan::ReplyScanner;

use super::Worker;
use super::again::{Errand, PATIENCE_MS, RETRY_MS};
use super::caching::options;
use super::client::Client;
use super::commands::refusal_among;
use super::link::{
    Link, LinkId, NodeConnection, Purpose, reach, write_hello, write_read, write_serve,
};
use super::profile::ProfileId;
use super::queue::{Due, Recipient};

/// A node that is not connected to by then is tried again.
const CONNECT_PATIENCE: Duration = Duration::from_secs(2);
/// Bytes that a connection is given beyond what it has sent: the rest stays in the queue, and has certainly not left.
const HANDED_BYTES_MAX: usize = 1 << 20;
/// How much further than it has come a reply may grow before it is looked at again (bytes).
const PARTIAL_BYTES_MORE: usize = 1 << 20;
/// Clients that have filled a queue go on when it is this short (bytes).
const QUEUE_BYTES_LOW: usize = 8 << 20;

impl Worker {
    // --- requests

    /// Asks the shard at `place`, by the link that all clients of the profile share.
    #[inline]
    pub(super) fn ask(
        &mut self,
        profile: ProfileId,
        place: usize,
        due: Due,
        request: &[u8],
    ) -> LinkId {
        let id = match self.profiles.link(profile, place) {
            Some(id) => id,
            None if self.profiles.key(profile).is_caching_said => {
                return self.ask_caching(profile, place, due, request);
            }
            None if self.map.is_second(place) && self.profiles.key(profile).tracker.is_some() => {
                // Only its own requests wait behind what is held.
                return self.ask(profile, self.map.first_place(place), due, request);
            }
            None => {
                let shard = self.map.shard(place).shard;
                let tracker = self.profiles.key(profile).tracker;
                let is_second = self.map.is_second(place);
                let for_all = if is_second { Purpose::Moving } else { Purpose::Shared };
                let purpose = tracker.map_or(for_all, |client| Purpose::Track { client });
                let id = self.open_link(shard, profile, purpose);
                self.profiles.set_link(profile, place, id);
                id
            }
        };
        self.push(id, due, request);
        id
    }

    pub(super) fn open_link(
        &mut self,
        shard: ShardId,
        profile: ProfileId,
        purpose: Purpose,
    ) -> LinkId {
        let profile = self.profiles.share(profile);
        LinkId(self.links.insert(Link::new(shard, profile, purpose, self.now_ms)))
    }

    #[inline]
    pub(super) fn push(&mut self, id: LinkId, due: Due, request: &[u8]) {
        if due.may_call_scripts {
            self.teach(id, request);
        }
        let link = &mut self.links[id.0];
        link.queue.push(due, request);
        link.used_ms = self.now_ms;
        link.told.is_due = true;
        if !link.is_listed {
            link.is_listed = true;
            self.to_send.push(id);
        }
        if matches!(due.to, Recipient::Part { .. }) {
            self.bound_parts(due.to, id);
        }
    }

    /// Sends what clients and nodes are to hear.
    pub(super) fn send(&mut self) {
        let mut listed = mem::take(&mut self.to_send);
        for id in &listed {
            self.hand_over(*id);
        }
        self.net.flush();
        listed.retain(|id| self.is_unfinished(*id));
        self.to_send = listed;
        // Large buffers that were sent are freed here: a proxy has nobody else to do it.
        drop(self.net.take_spent());
    }

    fn hand_over(&mut self, id: LinkId) {
        if self.links[id.0].connection.is_none() {
            self.connect(id);
        }
        if self.replicas.are_read() {
            self.ask_position(id);
        }
        let Link { connection, queue, .. } = &mut self.links[id.0];
        let Some(connection) = connection else { return };
        // Until `is_unfinished` looks after the flush: if that breaks the connection, nobody knows what has left.
        connection.unsent = 0;
        let room = HANDED_BYTES_MAX.saturating_sub(self.net.output_pending(connection.token));
        if queue.unhanded() == 0 || room == 0 {
            return;
        }
        if let Some(output) = self.net.output(connection.token) {
            output.chunk().extend_from_slice(queue.hand_over(room));
            output.release();
        }
    }

    /// Whether a link has more to send; notes what has not left yet.
    fn is_unfinished(&mut self, id: LinkId) -> bool {
        let link = &mut self.links[id.0];
        link.is_listed = match &mut link.connection {
            None => !link.queue.is_empty(),
            Some(connection) => {
                if self.net.is_open(connection.token) {
                    connection.unsent = self.net.output_pending(connection.token);
                }
                connection.unsent > 0 || link.queue.unhanded() > 0
            }
        };
        link.is_listed
    }

    /// When links have something to do although nothing comes, on the clock of the worker.
    pub(super) fn next_link_ms(&self) -> Option<u64> {
        let next = |id: &LinkId| {
            let link = &self.links[id.0];
            match &link.connection {
                None => Some(link.retry_ms),
                Some(connection) => (connection.unsent == 0).then_some(0),
            }
        };
        self.to_send.iter().filter_map(next).min()
    }

    // --- connections

    /// Begins a connection to the master of the link's shard, or to its replica, unless it is too early to try again.
    fn connect(&mut self, id: LinkId) {
        let link = &mut self.links[id.0];
        if self.now_ms < link.retry_ms {
            return;
        }
        link.retry_ms = self.now_ms + RETRY_MS;
        let (shard, profile, purpose) = (link.shard, link.profile, link.purpose);
        let (route, read_terms) = match purpose {
            Purpose::Replica { node } => {
                (self.map.replica(shard, node), Some(self.replicas.first_terms()))
            }
            _ => (self.map.master(shard), None),
        };
        let Some(node) = route.filter(|node| !self.is_silent(node.node)).cloned() else { return };
        let tls = self.connector.as_ref();
        let token = match reach(&mut self.net, &self.conf, tls, &node, CONNECT_PATIENCE) {
            Ok(token) => token,
            Err(error) => return debug!(node = %node.node, %error, "cannot connect"),
        };
        if let Some(output) = self.net.output(token) {
            let own = (self.conf.cluster, self.conf.proxy, self.conf.secret.as_slice());
            write_hello(output.chunk(), own, shard, &node);
            let client = match purpose {
                Purpose::Track { client } => self.ends.client(client),
                _ => None,
            };
            let options = client.and_then(Client::tracked).map_or_else(Vec::new, options);
            write_serve(output.chunk(), self.profiles.key(profile), &options);
            if let Some((position, lag_ms_max)) = read_terms {
                write_read(output.chunk(), position, lag_ms_max);
            }
            output.release();
        }
        self.ends.insert_link(token, id);
        let scanner = ReplyScanner::default();
        let greetings = if read_terms.is_some() { 3 } else { 2 };
        let connection = NodeConnection { token, node, scanner, greetings, unsent: 0 };
        self.links[id.0].connection = Some(connection);
        self.teach_again(id);
    }

    /// The connection of a link is gone. What may be asked again will be; the others hear that nobody knows.
    pub(super) fn lose_link(&mut self, id: LinkId) {
        let blocked = self.blocked_on(&self.links[id.0]);
        let is_parked = blocked.is_some_and(|client| self.is_parked(client));
        let link = &mut self.links[id.0];
        let Some(connection) = &link.connection else { return };
        let token = connection.token;
        // A node that has never answered is given time.
        link.retry_ms = if connection.greetings == 0 { 0 } else { self.now_ms + RETRY_MS };
        let (shard, purpose, is_retired) = (link.shard, link.purpose, link.retired_ms.is_some());
        let lost = link.lose_connection(self.now_ms, is_parked);
        self.net.close(token);
        self.ends.remove_link(token);
        if !lost.is_empty() {
            blocked.into_iter().for_each(|client| self.hang_up(client));
            let text = format!("ERR {shard} was lost: the command may have been carried out");
            let error = ErrorReply::from(text);
            for due in lost {
                self.deliver_error(due.to, due.replies, &error);
            }
        }
        if is_retired {
            return self.remove_link(id);
        }
        match purpose {
            Purpose::Shared | Purpose::Moving => self.list_link(id),
            Purpose::Replica { .. } => self.lose_replica(id),
            Purpose::Track { client } => {
                self.list_link(id);
                self.forget_cached(client);
            }
            Purpose::Once { .. } => {
                self.list_link(id);
                self.end_errand(id);
            }
            Purpose::Watch { .. } | Purpose::Exec { .. } => self.break_watch(id),
            Purpose::Listen { client } => self.listen_again(client, id),
            Purpose::Monitor { .. } => self.monitor_again(id),
            Purpose::Free => self.remove_link(id),
        }
        self.end_long_wait(id);
    }

    /// Has the link looked at when requests are sent, if it has any.
    fn list_link(&mut self, id: LinkId) {
        let link = &mut self.links[id.0];
        if !link.queue.is_empty() && !link.is_listed {
            link.is_listed = true;
            self.to_send.push(id);
        }
    }

    /// Closes a link for good. What it was asked and may be asked again goes elsewhere.
    pub(super) fn remove_link(&mut self, id: LinkId) {
        // The end of another link may have ended its client, and this one with it.
        let Some(mut link) = self.links.try_remove(id.0) else { return };
        self.to_send.retain(|listed| *listed != id);
        self.free.retain(|free| *free != id);
        self.profiles.forget_link(link.profile, id);
        if let Some(token) = link.connection.as_ref().map(|connection| connection.token) {
            self.net.close(token);
            self.ends.remove_link(token);
        }
        if let Some(client) = link.purpose.client().and_then(|token| self.ends.client_mut(token)) {
            client.links.retain(|own| *own != id);
        }
        let blocked = self.blocked_on(&link);
        let lost = link.lose_connection(self.now_ms, blocked.is_some_and(|it| self.is_parked(it)));
        if let Some(client) = blocked.filter(|_| !lost.is_empty()) {
            self.hang_up(client);
        }
        let gone = ErrorReply::new("ERR the shard was left: the command may have been carried out");
        for due in lost {
            self.deliver_error(due.to, due.replies, &gone);
        }
        let (shard, apart) = (Some(link.shard), link.purpose.client());
        let owner = link.purpose.owner();
        let is_wanted = owner.is_none_or(|client| self.ends.client(client).is_some());
        for (due, request) in link.queue.take_all() {
            if matches!(link.purpose, Purpose::Listen { .. } | Purpose::Monitor { .. }) {
                // No other link would pass messages on. What moves to another shard is subscribed there by `follow_channels`.
                self.deliver(due.to, &b"+OK\r\n".repeat(due.replies as usize));
                continue;
            }
            if !is_wanted {
                self.deliver_error(due.to, due.replies, &gone);
                continue;
            }
            let profile = self.profiles.share(link.profile);
            self.ask_later(Errand { profile, shard, apart, due, request });
        }
        link.waiting.into_iter().for_each(|token| self.end_wait_for_link(token));
        self.profiles.release(link.profile);
        if let Purpose::Track { client } = link.purpose {
            self.forget_cached(client);
        }
    }

    /// Tells those who wait for a shard without a master that it has been too long.
    pub(super) fn end_long_waits(&mut self) {
        self.to_send.clone().into_iter().for_each(|id| self.end_long_wait(id));
    }

    /// The same for one link, unless it is gone or has a connection. Also lets those go on who have waited for room in its queue.
    fn end_long_wait(&mut self, id: LinkId) {
        let Some(link) = self.links.get(id.0) else { return };
        // Subscribers and blocked clients wait for as long as they like.
        let may_wait = matches!(link.purpose, Purpose::Listen { .. } | Purpose::Monitor { .. });
        if may_wait || link.connection.is_some() || self.blocked_on(link).is_some() {
            return;
        }
        let link = &mut self.links[id.0];
        let until_ms = self.now_ms.checked_sub(PATIENCE_MS);
        let overdue = until_ms.map_or_else(Vec::new, |until_ms| link.queue.take_old(until_ms));
        let shard = link.shard;
        for due in overdue {
            let text = format!(
                "CLUSTERDOWN {shard} has had no master for {} s: the command was not carried out",
                PATIENCE_MS / 1000
            );
            self.deliver_error(due.to, due.replies, &ErrorReply::from(text));
        }
        self.wake_waiting(id);
        self.end_errand(id);
    }

    // --- replies

    /// Takes what a node has said.
    pub(super) fn receive(&mut self, id: LinkId, token: Token) {
        let input = self.net.take_input(token);
        let mut at = 0;
        let expected = loop {
            // A reply may have ended the connection.
            let link = self.links.get_mut(id.0);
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
        let left = input.len() - at;
        self.net.put_input(token, input, at);
        if left > 0 {
            self.net.allow_input(token, left + PARTIAL_BYTES_MORE, expected);
        }
        self.wake_waiting(id);
    }

    #[inline]
    fn take_reply(&mut self, id: LinkId, reply: &[u8]) {
        let link = &self.links[id.0];
        if link.is_ungreeted() {
            return self.take_greeting(id, reply);
        }
        if link.purpose.is_for_all() {
            return self.take_next(id, reply);
        }
        if !self.take_message(id, reply) {
            self.take_next(id, reply);
            self.end_errand(id);
        }
    }

    /// Takes a reply to what the link was asked first.
    #[inline]
    fn take_next(&mut self, id: LinkId, reply: &[u8]) {
        let link = &mut self.links[id.0];
        let Some(due) = link.queue.next().copied() else {
            warn!(shard = %link.shard, "a node has answered what it was not asked");
            return self.lose_link(id);
        };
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

    /// All replies to the next due are here, and one of them may say that a command was not carried out.
    #[cold]
    fn take_replies(&mut self, id: LinkId, replies: &[u8]) {
        let queue = &self.links[id.0].queue;
        if queue.next().is_some_and(|due| due.may_call_scripts) {
            self.note_missing_scripts(queue.next_request(), replies);
        }
        let link = &mut self.links[id.0];
        let request = link.queue.next_request();
        let refusal = refusal_among(replies, request);
        if refusal.is_some()
            && matches!(link.purpose, Purpose::Listen { .. } | Purpose::Monitor { .. })
        {
            // It is asked again by the next connection.
            self.lose_link(id);
            if let Some(link) = self.links.get_mut(id.0) {
                link.retry_ms = self.now_ms + RETRY_MS;
            }
            return;
        }
        if refusal.is_some() && matches!(link.purpose, Purpose::Watch { .. } | Purpose::Exec { .. })
        {
            return self.break_watch(id);
        }
        let request = refusal.map(|_| request.to_vec());
        link.end_service(self.now_ms);
        let Some(due) = link.queue.pop() else { return };
        let (Some(refusal), Some(request)) = (refusal, request) else {
            self.note_reply(id, &due);
            return self.deliver(due.to, replies);
        };
        if matches!(link.purpose, Purpose::Replica { .. }) {
            return self.take_refusal(id, due, &request, replies);
        }
        let (shard, apart) = (Some(link.shard), link.purpose.client());
        let profile = self.profiles.share(link.profile);
        self.turn_away(Errand { profile, shard, apart, due, request }, replies, refusal);
    }

    /// A reply to POLLUX HELLO or POLLUX SERVE.
    #[cold]
    fn take_greeting(&mut self, id: LinkId, reply: &[u8]) {
        let link = &mut self.links[id.0];
        let Some(connection) = &mut link.connection else { return };
        if reply[0] != b'-' {
            connection.greetings -= 1;
            link.used_ms = self.now_ms;
            self.trouble = None;
            return;
        }
        let (node, error) = (connection.node.node, String::from_utf8_lossy(reply));
        if matches!(link.purpose, Purpose::Replica { .. }) {
            debug!(%node, %error, "a replica does not answer yet");
        } else {
            self.trouble = Some(format!("{node} refuses this proxy: {}", error[1..].trim_end()));
        }
        // Nothing that stands behind it was carried out.
        connection.unsent = usize::MAX;
        self.lose_link(id);
    }

    /// Lets clients go on that have filled the queue of a link.
    fn wake_waiting(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(id.0) else { return };
        if !link.waiting.is_empty() && link.queue.length() <= QUEUE_BYTES_LOW {
            let waiting = mem::take(&mut link.waiting);
            waiting.into_iter().for_each(|token| self.end_wait_for_link(token));
        }
    }

    fn end_wait_for_link(&mut self, token: Token) {
        if let Some(client) = self.ends.client_mut(token) {
            client.flow.waits_for_link = false;
            self.list(token);
        }
    }

    /// Hands a reply to whoever has asked.
    #[inline]
    pub(super) fn deliver(&mut self, to: Recipient, reply: &[u8]) {
        match to {
            Recipient::Client { token, number, is_silent, begun } => {
                let Some(client) = self.ends.client_mut(token) else { return };
                let reply: &[u8] = if is_silent || client.flow.is_mute { b"" } else { reply };
                self.counts.note_reply(begun, self.now_us, reply);
                match self.net.output(token) {
                    Some(output) => {
                        client.replies.put(number, reply, output.chunk());
                        output.release();
                    }
                    // The client has gone. The rest of what it has sent is still carried out.
                    None => client.replies.put(number, b"", &mut Vec::new()),
                }
                client.flow.adapt(reply.len());
                if client.flow.is_stopped && !client.flow.is_listed {
                    client.flow.is_listed = true;
                    self.ready.push(token);
                }
            }
            Recipient::Part { gather, part } => self.take_part(gather, part, reply),
            Recipient::Lookup(number) => self.take_script(number, reply),
            Recipient::Position | Recipient::Nobody | Recipient::Follower => {}
        }
    }

    /// The same with an error in place of each of the replies.
    #[cold]
    pub(super) fn deliver_error(&mut self, to: Recipient, replies: u32, error: &ErrorReply) {
        let mut text = Vec::new();
        for _ in 0..replies {
            ReplyWriter::new(&mut text, Protocol::Resp2).error(error);
        }
        self.deliver(to, &text);
    }
}
