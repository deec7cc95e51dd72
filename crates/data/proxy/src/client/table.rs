//! All clients of a worker, and the lists of clients that need attention.

use std::collections::VecDeque;

use catalog::{CommandSpec, Group, timeout_at, wait_ms};
use net::Token;

use super::{Client, Inquiry};
use crate::link::LinkId;
use crate::link::profile::ProfileId;
use crate::link::queue::Due;
use crate::link::{Link, Purpose};
use crate::request::Request;
use crate::request::clients_reply::YES;
use crate::routing::dispatch::only_reads;

/// A blocking command that has no reply after this time (ms) is assumed to be parked at its node.
const PARKED_MS: u64 = 200;

#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// Each client is at the index of its token.
    table: Vec<Option<Box<Client>>>,
    /// Clients whose input is processed in the next pass.
    pub(crate) ready: Vec<Token>,
    /// Clients that have left too much output unread.
    pub(crate) unread: VecDeque<Token>,
    /// Clients whose unread output has counted for `maxmemory-clients`.
    pub(crate) large: Vec<Token>,
    /// Clients with CLIENT TRACKING ON BCAST.
    pub(crate) broadcast_trackers: Vec<Token>,
}

impl Clients {
    #[inline]
    pub(crate) fn get(&self, token: Token) -> Option<&Client> {
        self.at(token.index()).filter(|client| client.token == token)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, token: Token) -> Option<&mut Client> {
        self.table.get_mut(token.index())?.as_deref_mut().filter(|client| client.token == token)
    }

    pub(crate) fn insert(&mut self, client: Client) {
        let index = client.token.index();
        if index >= self.table.len() {
            self.table.resize_with(index + 1, || None);
        }
        self.table[index] = Some(Box::new(client));
    }

    pub(crate) fn remove(&mut self, token: Token) -> Option<Client> {
        let entry = self.table.get_mut(token.index())?;
        entry.take_if(|client| client.token == token).map(|client| *client)
    }

    /// The length of the table, for a walk in slices with [`Clients::at`].
    pub(crate) fn places(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub(crate) fn at(&self, place: usize) -> Option<&Client> {
        self.table.get(place)?.as_deref()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Client> {
        self.table.iter().filter_map(Option::as_deref)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        self.table.iter_mut().filter_map(Option::as_deref_mut)
    }

    /// Lists a client as ready, so that its input is processed in the next pass.
    #[inline]
    pub(crate) fn list(&mut self, token: Token) {
        if let Some(client) = self.get_mut(token)
            && !client.flow.is_listed
        {
            client.flow.is_listed = true;
            self.ready.push(token);
        }
    }

    /// Closes a client after the replies to its earlier requests are sent.
    pub(crate) fn dismiss(&mut self, token: Token, now_ms: u64) {
        if let Some(client) = self.get_mut(token) {
            client.flow.leaving_ms.get_or_insert(now_ms);
            client.flow.is_stopped = true;
            self.list(token);
        }
    }

    pub(crate) fn end_wait_for_link(&mut self, token: Token) {
        if let Some(client) = self.get_mut(token) {
            client.flow.waits_for_link = false;
            self.list(token);
        }
    }

    pub(crate) fn end_inquiry(&mut self, token: Token, answer: &[u8]) {
        if let Some(client) = self.get_mut(token) {
            client.flow.inquiry = Inquiry::Answered { is_yes: answer.starts_with(YES) };
            self.list(token);
        }
    }

    /// Frees the copy of a blocking command that has ended.
    pub(crate) fn trim(&mut self, token: Token) {
        if let Some(client) = self.get_mut(token).filter(|client| client.replies.due() == 0) {
            client.flow.wait_request.1 = Vec::new();
        }
    }

    pub(crate) fn note_end(&mut self, token: Token) {
        if let Some(client) = self.get_mut(token) {
            client.flow.has_ended = true;
            self.list(token);
        }
    }

    /// Numbers a new request of a client. Returns the client's profile, and the `Due` that tracks the reply.
    #[inline]
    pub(crate) fn begin_request(
        &mut self,
        token: Token,
        spec: &CommandSpec,
        request: &[u8],
        now_ms: u64,
    ) -> Option<(ProfileId, Due)> {
        let client = self.get_mut(token)?;
        let due = Due {
            to: client.begin(),
            length: request.len(),
            replies: 1,
            only_reads: only_reads(spec),
            may_call_scripts: spec.group == Group::Scripting,
            refusals: 0,
            since_ms: now_ms,
        };
        Some((client.profile, due))
    }

    /// The links on which a client watches keys.
    pub(crate) fn watch_links(&self, token: Token) -> Vec<LinkId> {
        let watch = self.get(token).and_then(|client| client.watch.as_ref());
        watch.map(|watch| watch.links.keys().copied().collect()).unwrap_or_default()
    }

    /// For a request that must be its client's only request in flight: returns whether it may begin now, or else defers it.
    pub(crate) fn begins_alone(&mut self, token: Token, request: &Request<'_>) -> bool {
        let Some(client) = self.get_mut(token) else { return false };
        let is_alone = client.replies.due() == 0;
        if is_alone {
            client.flow.must_settle = true;
        } else {
            client.deferred = Some(request.bytes.to_vec());
        }
        is_alone
    }

    /// Like [`Clients::begins_alone`], for a command that may block. Also notes the command's timeout.
    pub(crate) fn begins_to_wait(
        &mut self,
        token: Token,
        spec: &CommandSpec,
        request: &Request<'_>,
        now_ms: u64,
    ) -> bool {
        let begins = self.begins_alone(token, request);
        if begins {
            self.note_wait(token, spec, request, now_ms);
        }
        begins
    }

    fn note_wait(&mut self, token: Token, spec: &CommandSpec, request: &Request<'_>, now_ms: u64) {
        let until_ms = wait_ms(spec, &request.args).map(|ms| now_ms.saturating_add(ms));
        if let Some(client) = self.get_mut(token) {
            (client.flow.waits_since_ms, client.flow.waits_until_ms) = (now_ms, until_ms);
            if timeout_at(spec, &request.args).is_some() {
                client.flow.wait_request.0 = client.replies.asked();
                request.bytes.clone_into(&mut client.flow.wait_request.1);
            }
        }
    }

    /// Whether the timeout of a client's blocking command has passed.
    pub(crate) fn is_overdue(&self, token: Token, now_ms: u64) -> bool {
        self.get(token).is_some_and(|client| {
            let is_past = |until_ms: u64| until_ms <= now_ms;
            client.is_waiting() && client.flow.waits_until_ms.is_some_and(is_past)
        })
    }

    /// Whether the client waits for an event.
    pub(crate) fn is_blocked(&self, token: Token) -> bool {
        self.get(token).is_some_and(|it| it.flow.is_blocked && it.replies.due() > 0)
    }

    /// The client that waits for an event on this link.
    pub(crate) fn blocked_on(&self, link: &Link) -> Option<Token> {
        match link.purpose {
            Purpose::Once { client } => Some(client).filter(|client| self.is_blocked(*client)),
            _ => None,
        }
    }

    /// Whether the command of a blocked client was parked at its node, and so may be sent to the next master.
    pub(crate) fn is_parked(&self, token: Token, now_ms: u64) -> bool {
        let client = self.get(token);
        client.is_some_and(|client| now_ms.saturating_sub(client.flow.waits_since_ms) >= PARKED_MS)
    }

    /// A command was refused. If the client is queueing a transaction, its EXEC will abort.
    pub(crate) fn doom_transaction(&mut self, token: Token) {
        let client = self.get_mut(token);
        if let Some(transaction) = client.and_then(|client| client.transaction.as_mut()) {
            transaction.is_doomed = true;
        }
    }
}
