//! Parses the input of clients and runs their requests, as far as flow control allows.
//!
//! ```text
//!   input --parse--> request --perform--> a link, or an answer at once
//!     ^                 `- deferred: begins when all earlier requests are answered
//!     `--- input that may not be processed yet waits here, then in the sockets, and at last at the client
//! ```

use std::mem;

use catalog::Args;
use net::Token;
use protocol::memory::ClientBound;
use wire::resp::reply::ErrorReply;
use wire::resp::request::{Progress, ProtocolError, RequestLimits, RequestParser};
use wire::resp::response::encode_command;

use crate::client::{Client, Inquiry, Search, counted_output, output_limit};
use crate::commands::{dispatch, order, pubsub};
use crate::link::PATIENCE_MS;
use crate::relay::Relay;
use crate::request::{NO_LIMITS, Request};
use crate::settings::OutputLimit;

/// With more unread output than this (bytes), the requests of a client wait until the client reads.
const UNREAD_BYTES_MAX: usize = 1 << 20;
/// If a client reads nothing for this long (ms), it is assumed to send its whole pipeline first, and its requests continue.
const READS_LATER_MS: u64 = 100;
/// With this much unread output (bytes), the requests wait again, unless `client-output-buffer-limit` sets a hard limit. A
/// client that then reads nothing for [`PATIENCE_MS`] is closed.
const PIPELINE_BYTES_MAX: usize = 1 << 30;
/// A client with more unread output than this (bytes) counts for `maxmemory-clients`.
const LARGE_BYTES: u64 = 4 << 20;
/// How many more bytes of an incomplete request are read before the request is parsed again.
const PARTIAL_BYTES_MORE: usize = 1 << 20;

/// Why the parsing of a client's input has stopped.
enum InputEnd {
    /// The client has to wait.
    Stopped,
    /// The next request is missing or incomplete.
    Partial,
    Broken(ProtocolError),
}

/// Processes the input of all ready clients.
pub(super) fn process_ready(relay: &mut Relay) {
    let mut ready = mem::take(&mut relay.clients.ready);
    for token in ready.drain(..) {
        if let Some(client) = relay.clients.get_mut(token) {
            client.flow.is_listed = false;
            process_client(relay, token);
        }
    }
    // Clients that became ready during this pass are processed in the next turn.
    ready.append(&mut relay.clients.ready);
    relay.clients.ready = ready;
}

fn process_client(relay: &mut Relay, token: Token) {
    if !may_process(relay, token) {
        return;
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    client.flow.read_us = relay.env.now_us;
    client.flow.is_stopped = false;
    let mut parser = mem::take(&mut client.parser);
    let mut input = relay.net.take_input(token);
    let mut at = 0;
    let rest = loop {
        let Some(limits) = next_limits(relay, token) else { break InputEnd::Stopped };
        match parser.parse(&mut input[at..], &limits) {
            Ok(Progress::Request { consumed }) => {
                perform_parsed(relay, token, &input[at..at + consumed], &parser);
                at += consumed;
            }
            Ok(Progress::Incomplete) => break InputEnd::Partial,
            Err(error) => break InputEnd::Broken(error),
        }
    };
    let (left, expected) = (input.len() - at, parser.expected());
    relay.net.put_input(token, input, at);
    let Some(client) = relay.clients.get_mut(token) else { return };
    client.parser = parser;
    match rest {
        // The next reply puts the client back on the ready list.
        InputEnd::Stopped => client.flow.is_stopped = true,
        InputEnd::Partial => await_input(relay, token, left, expected),
        InputEnd::Broken(error) => {
            relay.answer(token, |reply| reply.error(&ErrorReply::from(error)));
            relay.clients.dismiss(token, relay.env.now_ms);
        }
    }
}

/// Does the work that had to wait for earlier replies. Returns whether the client's input may be processed.
fn may_process(relay: &mut Relay, token: Token) -> bool {
    if !order::send_batch(relay, token) {
        return false;
    }
    perform_deferred(relay, token);
    let Some(client) = relay.clients.get_mut(token) else { return false };
    let is_settled = client.replies.due() == 0;
    if client.flow.leaving_ms.is_some() {
        if is_settled {
            relay.net.close_after_flush(token);
        }
        return false;
    }
    if client.flow.has_ended && client.flow.is_blocked && !is_settled {
        // No element must be popped for a client that is gone. Redis also closes a blocked client that has closed its sending
        // side.
        relay.close_client(token);
        return false;
    }
    let (is_listening, is_tracking) = (client.subscriptions.is_some(), client.tracking.is_some());
    if is_settled && is_listening {
        pubsub::end_confirming(relay, token);
    }
    if is_settled && is_tracking {
        relay.repeat_invalidations(token);
    }
    has_read(relay, token)
}

/// Whether a client has read enough of its output. If not, the client is listed for [`check_unread`].
fn has_read(relay: &mut Relay, token: Token) -> bool {
    let unread = relay.net.output_pending(token);
    if unread > UNREAD_BYTES_MAX && is_slow(relay, token) {
        relay.close_slow_client(token);
    }
    let is_full = unread > UNREAD_BYTES_MAX
        && (is_pipeline_full(relay, unread) || is_over_client_bound(relay, token));
    let Some(Client { flow, .. }) = relay.clients.get_mut(token) else { return false };
    flow.reads_later &= unread > UNREAD_BYTES_MAX / 2 && !is_full;
    let has_read = unread <= UNREAD_BYTES_MAX || flow.reads_later;
    if !has_read && !flow.is_unread {
        (flow.is_unread, flow.last_read) = (true, (unread, relay.env.now_ms));
        relay.clients.unread.push_back(token);
    }
    has_read
}

fn is_pipeline_full(relay: &Relay, unread: usize) -> bool {
    relay.env.view.settings.replies.hard_bytes == 0 && unread > PIPELINE_BYTES_MAX
}

/// The limits for the next request. `None`: the request may not be processed yet.
#[inline]
fn next_limits(relay: &mut Relay, token: Token) -> Option<RequestLimits> {
    let client = relay.clients.get_mut(token)?;
    client.may_send(relay.router.epoch).then(|| RequestLimits {
        bulk_bytes_max: relay.env.view.settings.bulk_bytes_max,
        unauthenticated: !client.session.is_authenticated,
        ..RequestLimits::default()
    })
}

#[inline]
fn perform_parsed(relay: &mut Relay, token: Token, bytes: &[u8], parser: &RequestParser) {
    if parser.args().is_empty() {
        return;
    }
    let args = Args::new(bytes, parser.args());
    if bytes[0] == b'*' {
        return dispatch::perform(relay, token, &Request { args, bytes });
    }
    let mut encoded = Vec::new();
    encode_command(&mut encoded, &args.from(0));
    dispatch::perform(relay, token, &Request { args, bytes: &encoded });
}

/// Runs the deferred request of a client, if all earlier requests are answered.
fn perform_deferred(relay: &mut Relay, token: Token) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let flow = &client.flow;
    let is_asking = flow.search == Search::Running || flow.inquiry == Inquiry::Running;
    if client.replies.due() > 0 || flow.leaving_ms.is_some() || is_asking {
        return;
    }
    if let Some(mut bytes) = client.deferred.take() {
        // The command is counted again when it runs.
        client.session.commands = client.session.commands.saturating_sub(1);
        let mut parser = RequestParser::new();
        if parser.parse(&mut bytes, &NO_LIMITS).is_ok() {
            perform_parsed(relay, token, &bytes, &parser);
        }
    }
}

/// All complete requests are processed, and `left` bytes of the next request have arrived.
fn await_input(relay: &mut Relay, token: Token, left: usize, expected: usize) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    if client.flow.has_ended {
        return relay.clients.dismiss(token, relay.env.now_ms);
    }
    if left > relay.env.view.settings.request_bytes_max {
        tracing::warn!(left, "client closed: its request exceeds client-query-buffer-limit");
        relay.counts.query_limit_closed += 1;
        relay.close_client(token);
    } else if left > 0 {
        relay.net.allow_input(token, left + PARTIAL_BYTES_MORE, expected);
    }
}

/// Resumes clients that have caught up on their output, or that read only after their whole pipeline. Checks some clients in
/// each turn.
pub(super) fn check_unread(relay: &mut Relay) {
    const CLIENTS_MAX: usize = 256;
    for _ in 0..relay.clients.unread.len().min(CLIENTS_MAX) {
        let Some(token) = relay.clients.unread.pop_front() else { return };
        let unread = relay.net.output_pending(token);
        let is_over_bound = is_over_client_bound(relay, token);
        let is_full = is_over_bound || is_pipeline_full(relay, unread);
        let patience_ms = if is_over_bound { ClientBound::STALL_MS } else { PATIENCE_MS };
        let Some(Client { flow, session, .. }) = relay.clients.get_mut(token) else { continue };
        let (before, read_ms) = flow.last_read;
        flow.last_read = (unread, if unread < before { relay.env.now_ms } else { read_ms });
        let idle_ms = relay.env.now_ms - flow.last_read.1;
        flow.reads_later = idle_ms >= READS_LATER_MS && !is_full && session.is_authenticated;
        if unread <= UNREAD_BYTES_MAX / 2 || flow.reads_later {
            flow.is_unread = false;
            relay.clients.list(token);
        } else if is_full && idle_ms > patience_ms {
            tracing::warn!(unread, "client closed: it does not read its replies");
            relay.close_slow_client(token);
        } else {
            relay.clients.unread.push_back(token);
        }
    }
}

/// `maxmemory-clients auto`, the unread output of all large clients, and that of `token`. `None`: the client is not large.
fn backlog(relay: &mut Relay, token: Token) -> Option<(ClientBound, u64, u64)> {
    let unsent = |token: &Token| relay.net.output_pending(*token) as u64;
    let bound = relay.env.view.settings.client_bound.filter(|_| unsent(&token) > LARGE_BYTES)?;
    let large = &mut relay.clients.large;
    large.retain(|other| *other != token && unsent(other) > LARGE_BYTES);
    large.push(token);
    Some((bound, large.iter().map(unsent).sum(), unsent(&token)))
}

fn is_over_client_bound(relay: &mut Relay, token: Token) -> bool {
    backlog(relay, token).is_some_and(|(bound, sum, own)| bound.holds(sum, own))
}

/// Whether a client's unread output exceeds `client-output-buffer-limit` or `maxmemory-clients`.
pub(super) fn is_slow(relay: &mut Relay, token: Token) -> bool {
    let unsent = relay.net.output_pending(token);
    if backlog(relay, token).is_some_and(|(bound, sum, own)| bound.is_flooded(sum, own)) {
        // Its output must not count until the socket is closed.
        relay.clients.large.pop();
        return true;
    }
    let Some(client) = relay.clients.get_mut(token) else { return false };
    let pending = counted_output(unsent, client.is_subscribed());
    let OutputLimit { hard_bytes, soft_bytes, soft_ms } =
        output_limit(&relay.env.view.settings, client);
    let is_over = |bound: u64| bound > 0 && pending > bound;
    if !is_over(soft_bytes) {
        client.flow.over_soft_limit_ms = None;
        return is_over(hard_bytes);
    }
    let since_ms = *client.flow.over_soft_limit_ms.get_or_insert(relay.env.now_ms);
    is_over(hard_bytes) || relay.env.now_ms - since_ms > soft_ms
}
