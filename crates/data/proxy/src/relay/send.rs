//! Sends requests: picks or opens a link, queues the request, connects, and flushes.
//!
//! Most requests take the link that all clients of a profile share. A command that changes the session, or that other clients must
//! not wait for, gets a dedicated link:
//!
//! ```text
//!   open_dedicated --> a free link of the same shard and user, by POLLUX SERVE; or a new link
//!                                        ^
//!   answered, EXEC, no more channels ----'      the client has left: closed, so that no element is popped and lost
//! ```

use std::mem;

use base::ShardId;
use catalog::tracking::Mode;
use net::Token;
use protocol::Verb;
use protocol::proxied::SHARED_LINK;
use tracing::debug;
use wire::resp::response::encode_command;
use wire::resp::scan::ReplyScanner;

use super::Relay;
use crate::client::Client;
use crate::client::subscriptions::Scope;
use crate::client::tracking::tracking_options;
use crate::link::profile::ProfileId;
use crate::link::queue::{Due, Recipient};
use crate::link::{
    CONNECT_PATIENCE, Link, LinkId, NodeConnection, Purpose, RETRY_MS, reach, write_hello,
    write_read, write_serve,
};
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::request::is_transaction;

/// A client whose request makes a link's queue longer than this (bytes) must wait.
pub(crate) const QUEUE_BYTES_MAX: usize = 16 << 20;
/// The most unsent bytes that a connection is given. The rest stays in the queue, and has certainly not left the process.
const HANDED_BYTES_MAX: usize = 1 << 20;
const MONITOR: &[u8] = b"*1\r\n$7\r\nMONITOR\r\n";

impl Relay {
    /// Queues a request for the shard at `place`, on the link that all clients of the profile share.
    #[inline]
    pub(crate) fn send_to_shard(
        &mut self,
        profile: ProfileId,
        place: usize,
        due: Due,
        request: &[u8],
    ) -> LinkId {
        let id = match self.profiles.link(profile, place) {
            Some(id) => id,
            None if self.profiles.key(profile).is_caching_said => {
                return self.send_with_caching(profile, place, due, request);
            }
            None if self.router.map.is_second(place)
                && self.profiles.key(profile).tracker.is_some() =>
            {
                // A tracking client has its own links, so a held command delays no other client.
                return self.send_to_shard(
                    profile,
                    self.router.map.first_place(place),
                    due,
                    request,
                );
            }
            None => {
                let shard = self.router.map.shard(place).shard;
                let tracker = self.profiles.key(profile).tracker;
                let is_second = self.router.map.is_second(place);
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

    /// Queues CLIENT CACHING and the request as one unit, so that a retry also repeats both.
    fn send_with_caching(
        &mut self,
        profile: ProfileId,
        place: usize,
        due: Due,
        request: &[u8],
    ) -> LinkId {
        let key = self.profiles.key(profile).without_caching();
        let client = key.tracker.and_then(|client| self.clients.get(client));
        let is_no = client.and_then(Client::tracked).is_some_and(|it| it.mode == Mode::OptOut);
        let profile = self.profiles.hold_key(key);
        if !due.only_reads && !is_transaction(request) {
            // Shards do not track writes.
            let link = self.send_to_shard(profile, place, due, request);
            self.profiles.release(profile);
            return link;
        }
        let mut bytes = Vec::new();
        let word: &[u8] = if is_no { b"NO" } else { b"YES" };
        encode_command(&mut bytes, &[b"CLIENT", b"CACHING", word]);
        bytes.extend_from_slice(request);
        let Due { to, only_reads, since_ms, .. } = due;
        let options = PartOptions { only_reads, dedicated_to: None, since_ms };
        let answer = Answer { to, profile, options, plan: Plan::SkipFirst };
        let to = Recipient::Part { gather: self.gathers.insert(answer, 1), part: 0 };
        let due = Due { to, length: bytes.len(), replies: due.replies + 1, ..due };
        self.send_to_shard(profile, place, due, &bytes)
    }

    pub(crate) fn open_link(
        &mut self,
        shard: ShardId,
        profile: ProfileId,
        purpose: Purpose,
    ) -> LinkId {
        let profile = self.profiles.share(profile);
        self.links.insert(Link::new(shard, profile, purpose, self.env.now_ms))
    }

    #[inline]
    pub(crate) fn push(&mut self, id: LinkId, due: Due, request: &[u8]) {
        if due.may_call_scripts {
            self.preload_scripts(id, request);
        }
        self.links.push(id, due, request, self.env.now_ms);
        if matches!(due.to, Recipient::Part { .. }) {
            self.bound_parts(due.to, id);
        }
    }

    /// The client has filled the queue of a link, and continues when there is room.
    #[cold]
    pub(crate) fn await_link(&mut self, token: Token, link: LinkId) {
        if let Some(client) = self.clients.get_mut(token) {
            client.flow.waits_for_link = true;
            self.links[link].waiting.push(token);
        }
    }

    /// Makes the client of a part wait, if that part has filled the queue of a link.
    fn bound_parts(&mut self, part: Recipient, link: LinkId) {
        if self.links[link].queue.length() > QUEUE_BYTES_MAX
            && let Some(token) = self.gathers.client_of(part)
        {
            self.await_link(token, link);
        }
    }

    pub(crate) fn send_subscriptions(
        &mut self,
        link: LinkId,
        to: Recipient,
        scope: Scope,
        begins: bool,
        names: &[&[u8]],
    ) {
        if begins {
            self.offer_receipts(link);
        }
        let command = scope.words()[usize::from(!begins)];
        let (mut request, mut replies) = (Vec::new(), 0);
        // One command for each name, so that each name has a reply even if that reply is an error.
        for name in names {
            if begins && to == Recipient::Follower {
                Verb::Missed.encode(&mut request, &[]);
                replies += 1;
            }
            encode_command(&mut request, &[command, name]);
            replies += 1;
        }
        let due = Due { to, replies, ..Due::own(request.len(), self.env.now_ms) };
        self.push(link, due, &request);
    }

    pub(crate) fn send_monitor(&mut self, id: LinkId, to: Recipient) {
        let due = Due { to, ..Due::own(MONITOR.len(), self.env.now_ms) };
        self.push(id, due, MONITOR);
    }

    /// Queues a request for the shard at `place` on a dedicated link.
    pub(crate) fn send_dedicated(
        &mut self,
        client: Token,
        profile: ProfileId,
        place: usize,
        due: Due,
        request: &[u8],
    ) {
        // XREAD may need the ends of its streams first. Asking for them changes nothing.
        if due.only_reads && self.resolve_stream_ends(client, profile, place, due, request) {
            return;
        }
        let id = self.open_dedicated(profile, place, Purpose::Once { client });
        self.push(id, due, request);
    }

    /// A dedicated link to the shard at `place`: a free link, or a new link.
    pub(crate) fn open_dedicated(
        &mut self,
        profile: ProfileId,
        place: usize,
        purpose: Purpose,
    ) -> LinkId {
        let shard = self.router.map.shard(place).shard;
        let user = &self.profiles.key(profile).user;
        // Only a link of the same user fits. The node closes the links of a deleted user, and that must not affect the clients
        // of other users.
        let fits =
            |link: &Link| link.shard == shard && self.profiles.key(link.profile).user == *user;
        let id = match self.links.take_free(fits) {
            Some(id) => self.reuse(id, profile, purpose),
            None => self.open_link(shard, profile, purpose),
        };
        if let Some(client) = purpose.client().and_then(|token| self.clients.get_mut(token)) {
            client.links.push(id);
        }
        id
    }

    fn reuse(&mut self, id: LinkId, profile: ProfileId, purpose: Purpose) -> LinkId {
        let profile = self.profiles.share(profile);
        let link = &mut self.links[id];
        let former = mem::replace(&mut link.profile, profile);
        link.purpose = purpose;
        if let Some(connection) = &mut link.connection
            && let Some(output) = self.net.output(connection.token)
        {
            connection.greetings += 1;
            write_serve(output.chunk(), self.profiles.key(profile), &[]);
            output.release();
        }
        self.profiles.release(former);
        id
    }

    /// Releases a dedicated link whose only request is answered.
    pub(super) fn release_if_done(&mut self, id: LinkId) {
        let is_done = self.links.get(id).is_some_and(|link| {
            let is_last = matches!(
                link.purpose,
                Purpose::Once { .. } | Purpose::Exec { .. } | Purpose::Locked
            );
            is_last && link.queue.is_empty()
        });
        if is_done {
            self.release_link(id);
        }
    }

    /// Keeps a dedicated link for the next client, or closes it. No reply may be due.
    pub(crate) fn release_link(&mut self, id: LinkId) {
        let Some(former) = self.links.keep_free(id, self.env.now_ms) else {
            return self.remove_link(id);
        };
        if let Some(client) = former.client().and_then(|token| self.clients.get_mut(token)) {
            client.links.retain(|own| *own != id);
        }
    }

    /// Sends the queued requests to nodes, and the written replies to clients.
    pub(crate) fn flush(&mut self) {
        let mut listed = mem::take(&mut self.links.to_send);
        for id in &listed {
            self.hand_over(*id);
        }
        if !self.hot_keys.cache.outbox.is_empty() {
            self.hot_keys.send(&mut self.net, &self.env, &self.router);
        }
        self.net.flush();
        listed.retain(|id| self.links.is_unfinished(*id, &self.net));
        self.links.to_send = listed;
        // Large buffers that were sent are freed here, because a proxy has no background thread for that.
        drop(self.net.take_spent());
    }

    fn hand_over(&mut self, id: LinkId) {
        if self.links[id].connection.is_none() {
            self.connect(id);
        }
        if self.replicas.are_read() {
            self.request_position(id);
        }
        let Link { connection, queue, .. } = &mut self.links[id];
        let Some(connection) = connection else { return };
        // Until `is_unfinished` checks after the flush, all bytes count as sent. If the flush breaks the connection, any of
        // them may have left.
        connection.unsent = 0;
        let room = HANDED_BYTES_MAX.saturating_sub(self.net.output_pending(connection.token));
        if queue.unhanded() == 0 || room == 0 || connection.is_rewinding {
            return;
        }
        if let Some(output) = self.net.output(connection.token) {
            output.chunk().extend_from_slice(queue.hand_over(room));
            output.release();
        }
    }

    /// Begins a connection to the master of the link's shard, or to its replica, unless it is too early to try again.
    fn connect(&mut self, id: LinkId) {
        let link = &mut self.links[id];
        if self.env.now_ms < link.retry_ms {
            return;
        }
        link.retry_ms = self.env.now_ms + RETRY_MS;
        let (shard, profile, purpose) = (link.shard, link.profile, link.purpose);
        let (route, read_terms) = match purpose {
            Purpose::Replica { node } => {
                (self.router.map.replica(shard, node), Some(self.replicas.first_terms()))
            }
            _ => (self.router.map.master(shard), None),
        };
        let Some(node) = route.filter(|node| !self.env.is_silent(node.node)).cloned() else {
            return;
        };
        let tls = self.env.connector.as_ref();
        let token = match reach(&mut self.net, &self.env.conf, tls, &node, CONNECT_PATIENCE) {
            Ok(token) => token,
            Err(error) => return debug!(node = %node.node, %error, "cannot connect"),
        };
        if let Some(output) = self.net.output(token) {
            let own = (self.env.conf.cluster, self.env.conf.proxy, self.env.conf.secret.as_slice());
            write_hello(output.chunk(), own, shard, &node);
            Verb::Notes
                .encode(output.chunk(), purpose.is_for_all().then_some(SHARED_LINK).as_slice());
            let client = match purpose {
                Purpose::Track { client } => self.clients.get(client),
                _ => None,
            };
            let options = client.and_then(Client::tracked).map_or_else(Vec::new, tracking_options);
            write_serve(output.chunk(), self.profiles.key(profile), &options);
            if let Some((position, lag_ms_max)) = read_terms {
                write_read(output.chunk(), position, lag_ms_max);
            }
            output.release();
        }
        self.links.add_token(token, id);
        let scanner = ReplyScanner::default();
        let greetings = if read_terms.is_some() { 4 } else { 3 };
        let connection = NodeConnection {
            token,
            node,
            scanner,
            greetings,
            greeted: 0,
            unsent: 0,
            is_rewinding: false,
        };
        self.links[id].connection = Some(connection);
        self.preload_scripts_again(id);
    }
}
