//! What clients send: request after request, as far as each client may go.
//!
//! ```text
//!   input --parse--> request --perform--> a link, or an answer at once
//!     ^                 `- deferred: begins when all before it are answered
//!     `--- what may not be looked at yet waits here, then in the sockets, and at last at the client
//! ```

use std::mem;

use catalog::Args;
use net::Token;
use wire::resp::reply::{ErrorReply, ReplyWriter};
use wire::resp::request::{Progress, ProtocolError, RequestLimits, RequestParser};
use wire::resp::response::encode_command;

use super::Worker;
use super::again::PATIENCE_MS;
use super::client::Client;
use super::commands::NO_LIMITS;
use super::scripting::Search;

/// Unread output (bytes) above which the requests of a client wait for it to read.
const UNREAD_BYTES_MAX: usize = 1 << 20;
/// A client that reads nothing for this long sends its whole pipeline first, ms. Its requests wait no longer.
const READS_LATER_MS: u64 = 100;
/// Unread output (bytes) at which they wait again, unless `client-output-buffer-limit` sets a hard limit. A client that reads nothing
/// for [`PATIENCE_MS`] then is closed.
const PIPELINE_BYTES_MAX: usize = 1 << 30;
/// How much further than it has come an unfinished request may grow before it is looked at again (bytes).
const PARTIAL_BYTES_MORE: usize = 1 << 20;

/// One request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) args: Args<'a>,
    /// As nodes read it: an array of strings.
    pub(crate) bytes: &'a [u8],
}

/// Why the next request of an input is not looked at.
enum Rest {
    /// The client has to wait.
    Stopped,
    /// It is not there, or not whole.
    Partial,
    Broken(ProtocolError),
}

impl Worker {
    /// Looks at what clients have sent that may go on.
    pub(super) fn hear(&mut self) {
        let mut ready = mem::take(&mut self.ready);
        for token in ready.drain(..) {
            if let Some(client) = self.ends.client_mut(token) {
                client.flow.is_listed = false;
                self.hear_client(token);
            }
        }
        // Who may go on already has its turn in the next one.
        ready.append(&mut self.ready);
        self.ready = ready;
    }

    /// Has a client looked at in the next [`Worker::hear`].
    #[inline]
    pub(super) fn list(&mut self, token: Token) {
        if let Some(client) = self.ends.client_mut(token)
            && !client.flow.is_listed
        {
            client.flow.is_listed = true;
            self.ready.push(token);
        }
    }

    fn hear_client(&mut self, token: Token) {
        if !self.is_to_be_heard(token) {
            return;
        }
        let Some(client) = self.ends.client_mut(token) else { return };
        client.flow.heard_us = self.now_us;
        client.flow.is_stopped = false;
        let mut parser = mem::take(&mut client.parser);
        let mut input = self.net.take_input(token);
        let mut at = 0;
        let rest = loop {
            let Some(limits) = self.may_ask(token) else { break Rest::Stopped };
            match parser.parse(&mut input[at..], &limits) {
                Ok(Progress::Request { consumed }) => {
                    self.perform_parsed(token, &input[at..at + consumed], &parser);
                    at += consumed;
                }
                Ok(Progress::Incomplete) => break Rest::Partial,
                Err(error) => break Rest::Broken(error),
            }
        };
        let (left, expected) = (input.len() - at, parser.expected());
        self.net.put_input(token, input, at);
        let Some(client) = self.ends.client_mut(token) else { return };
        client.parser = parser;
        match rest {
            // The next reply has it looked at again.
            Rest::Stopped => client.flow.is_stopped = true,
            Rest::Partial => self.await_input(token, left, expected),
            Rest::Broken(error) => {
                self.answer(token, |reply| reply.error(&ErrorReply::from(error)));
                self.dismiss(token);
            }
        }
    }

    /// Does what had to wait for earlier replies. Whether the input of the client may be looked at then.
    fn is_to_be_heard(&mut self, token: Token) -> bool {
        self.perform_deferred(token);
        let Some(client) = self.ends.client_mut(token) else { return false };
        let is_settled = client.replies.due() == 0;
        if client.flow.leaving_ms.is_some() {
            if is_settled {
                self.net.close_after_flush(token);
            }
            return false;
        }
        if client.flow.has_ended && client.flow.is_blocked && !is_settled {
            // Nothing shall be popped for a client that is gone. Redis, too, ends who waits and sends no more.
            self.close_client(token);
            return false;
        }
        let (is_listening, is_tracking) = (client.subscriptions.is_some(), client.cache.is_some());
        if is_settled && is_listening {
            self.end_confirming(token);
        }
        if is_settled && is_tracking {
            self.tell_again(token);
        }
        self.has_read(token)
    }

    /// Whether a client has read enough of what it was answered. If not, it is looked after.
    fn has_read(&mut self, token: Token) -> bool {
        let unread = self.net.output_pending(token);
        if unread > UNREAD_BYTES_MAX && self.is_slow(token) {
            self.close_client(token);
        }
        let is_full = unread > UNREAD_BYTES_MAX && self.is_pipeline_full(unread);
        let Some(Client { flow, .. }) = self.ends.client_mut(token) else { return false };
        flow.reads_later &= unread > UNREAD_BYTES_MAX / 2 && !is_full;
        let has_read = unread <= UNREAD_BYTES_MAX || flow.reads_later;
        if !has_read && !flow.is_unread {
            (flow.is_unread, flow.last_read) = (true, (unread, self.now_ms));
            self.unread.push_back(token);
        }
        has_read
    }

    fn is_pipeline_full(&self, unread: usize) -> bool {
        self.view.settings.replies.hard_bytes == 0 && unread > PIPELINE_BYTES_MAX
    }

    /// The limits of the next request; `None`: it may not be looked at yet.
    #[inline]
    fn may_ask(&mut self, token: Token) -> Option<RequestLimits> {
        let client = self.ends.client_mut(token)?;
        client.may_ask(self.map_epoch).then(|| RequestLimits {
            bulk_bytes_max: self.view.settings.bulk_bytes_max,
            unauthenticated: !client.session.is_authenticated,
            ..RequestLimits::default()
        })
    }

    #[inline]
    fn perform_parsed(&mut self, token: Token, bytes: &[u8], parser: &RequestParser) {
        if parser.args().is_empty() {
            return;
        }
        let args = Args::new(bytes, parser.args());
        if bytes[0] == b'*' {
            return self.perform(token, &Request { args, bytes });
        }
        let mut encoded = Vec::new();
        encode_command(&mut encoded, &args.from(0));
        self.perform(token, &Request { args, bytes: &encoded });
    }

    /// A request that had to wait until all before it were answered.
    fn perform_deferred(&mut self, token: Token) {
        let Some(client) = self.ends.client_mut(token) else { return };
        let flow = &client.flow;
        if client.replies.due() > 0 || flow.leaving_ms.is_some() || flow.search == Search::Running {
            return;
        }
        if let Some(mut bytes) = client.deferred.take() {
            let mut parser = RequestParser::new();
            if parser.parse(&mut bytes, &NO_LIMITS).is_ok() {
                self.perform_parsed(token, &bytes, &parser);
            }
        }
    }

    /// Everything whole has been looked at; `left` bytes of a request are here.
    fn await_input(&mut self, token: Token, left: usize, expected: usize) {
        let Some(client) = self.ends.client_mut(token) else { return };
        if client.flow.has_ended {
            return self.dismiss(token);
        }
        if left > self.view.settings.request_bytes_max {
            tracing::warn!(left, "client closed: its request exceeds client-query-buffer-limit");
            self.close_client(token);
        } else if left > 0 {
            self.net.allow_input(token, left + PARTIAL_BYTES_MORE, expected);
        }
    }

    /// Lets clients go on that have read what they had left unread, or that read only later. Looks at a part of them in each turn.
    pub(super) fn look_after_unread(&mut self) {
        const CLIENTS_MAX: usize = 256;
        for _ in 0..self.unread.len().min(CLIENTS_MAX) {
            let Some(token) = self.unread.pop_front() else { return };
            let unread = self.net.output_pending(token);
            let is_full = self.is_pipeline_full(unread);
            let Some(Client { flow, session, .. }) = self.ends.client_mut(token) else { continue };
            let (before, read_ms) = flow.last_read;
            flow.last_read = (unread, if unread < before { self.now_ms } else { read_ms });
            let idle_ms = self.now_ms - flow.last_read.1;
            flow.reads_later = idle_ms >= READS_LATER_MS && !is_full && session.is_authenticated;
            if unread <= UNREAD_BYTES_MAX / 2 || flow.reads_later {
                flow.is_unread = false;
                self.list(token);
            } else if is_full && idle_ms > PATIENCE_MS {
                tracing::warn!(unread, "client closed: it does not read its replies");
                self.close_client(token);
            } else {
                self.unread.push_back(token);
            }
        }
    }

    /// Answers a request of a client at once; that is, behind the replies to those before it.
    pub(crate) fn answer(&mut self, token: Token, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        let Some(client) = self.ends.client_mut(token) else { return };
        let (to, protocol) = (client.begin(), client.session.protocol);
        let mut text = mem::take(&mut self.scratch);
        text.clear();
        write(&mut ReplyWriter::new(&mut text, protocol));
        self.deliver(to, &text);
        self.scratch = text;
    }
}
