//! Others, while a script runs for too long: they hear -BUSY, and may end it.
//!
//! ```text
//!   the script's hook -> look -> serve_others: sockets -> requests -> allowed? run : -BUSY -> replies leave
//! ```
//!
//! Invariants
//! - Requests are answered in order; one that is not complete stays in its connection's buffer, and what a client sends
//!   while it waits for something waits as well.
//! - What the executor had parsed already goes back to the buffers first: who has sent SCRIPT KILL in the same moment as
//!   the script came must be heard.
//! - What a master sends stays where it is until the script has ended: it is neither refused nor taken for relayed.
//! - No command runs that changes data, roles or where the log goes: the script is in the middle of its group. The
//!   cluster's questions, leases and orders are taken; a fence, which promises that nothing is written, is refused.

use std::time::Duration;

use net::{CloseReason, Event, Token};
use wire::resp::reply::ErrorReply;
use wire::resp::request::{Progress, RequestLimits};

use crate::basics::clock::wall_clock_micros;
use crate::execution::command::{Args, NodeContext, table};
use crate::execution::execute::{After, ExecutionContext};

impl NodeContext<'_> {
    /// Serves whoever has something to say; does not wait.
    pub(crate) fn serve_others(&mut self) {
        // A script that waits for time to pass must end.
        self.command.keys.shown_us = wall_clock_micros();
        let mut heard = std::mem::take(&mut self.node.scripts.heard);
        for input in self.later.iter_mut().filter(|input| !input.bytes.is_empty()) {
            let (token, bytes) = (input.token, input.withdraw());
            self.node.front.net.put_input(token, bytes, 0);
            if let Some((parser, _)) = self.node.front.clients.parts(token) {
                parser.reset();
            }
            heard.push(token);
        }
        let mut events = Vec::new();
        if let Err(error) = self.node.front.net.wait(Some(Duration::ZERO), &mut events) {
            tracing::warn!(%error, "sockets cannot be looked at while a script runs");
        }
        for event in events {
            match event {
                Event::Accepted { token, peer, listener } => {
                    self.node.welcome(token, peer, listener);
                }
                Event::Received { token, count } => {
                    self.node.env.counters.bytes_in += count as u64;
                    self.node.env.counters.reads_processed += 1;
                    self.node.front.note_input(&self.node.env, token, count);
                    self.note_heard(token);
                    heard.push(token);
                }
                Event::Ended { token } => {
                    let own = &mut *self.command.session;
                    let other = self.node.front.clients.get_mut(token);
                    if let Some(session) = if own.token == token { Some(own) } else { other } {
                        session.has_ended = true;
                    }
                    heard.push(token);
                }
                Event::Closed { token, reason } => {
                    if let CloseReason::Failed(error) = &reason {
                        let peer =
                            self.node.front.clients.get(token).map(|client| client.peer.clone());
                        self.node.front.note_failure(peer, error);
                    }
                    self.forget(token);
                }
                Event::Woken => {
                    self.node.replication.iter().for_each(|role| role.listen_to_replicas());
                    while let Some(token) = self.node.welcome_arrival() {
                        heard.push(token);
                    }
                }
                Event::AcceptFailed { .. } => {}
            }
        }
        heard.sort_unstable_by_key(|token| token.index());
        heard.dedup();
        for token in &heard {
            self.serve(*token);
            let may_go =
                self.node.front.clients.get(*token).is_some_and(|session| session.may_go());
            let net = &mut self.node.front.net;
            if may_go && net.input_length(*token) == 0 && net.is_flushed(*token) {
                net.close(*token);
                self.forget(*token);
            }
        }
        self.node.scripts.heard = heard;
        self.send_replies();
    }

    /// The turn's time stands still, but who speaks is not idle.
    fn note_heard(&mut self, token: Token) {
        let own = &mut *self.command.session;
        let session =
            if own.token == token { Some(own) } else { self.node.front.clients.get_mut(token) };
        if let Some(session) = session {
            session.active_at = self.node.env.clock.peek();
        }
    }

    /// Drops a client whose connection is gone; that of the script itself, too.
    fn forget(&mut self, token: Token) {
        if self.command.session.token == token {
            self.node.front.retire_session(self.command.keys, self.command.session);
        }
        self.node.front.forget(self.command.keys, token);
    }

    /// Answers the complete requests of a client: the few that are allowed run, others are refused.
    fn serve(&mut self, token: Token) {
        if self.node.follower.is_master_link(token)
            || self.node.front.clients.client(token).is_none_or(|client| client.is_held)
        {
            return;
        }
        let mut bytes = self.node.front.net.take_input(token);
        if !bytes.is_empty() {
            self.node.front.touch(token);
        }
        let mut done = 0;
        while self.may_speak(token) {
            let bulk_bytes_max = self.node.env.limits.proto_max_bulk_len;
            let Some((parser, session)) = self.node.front.clients.parts(token) else { break };
            let unauthenticated = !session.is_authenticated;
            let limits =
                RequestLimits { bulk_bytes_max, unauthenticated, ..RequestLimits::default() };
            match parser.parse(&mut bytes[done..], &limits) {
                Ok(Progress::Incomplete) => break,
                Ok(Progress::Request { consumed }) => {
                    let spans = parser.args().to_vec();
                    if !spans.is_empty() {
                        let args = Args::new(&bytes[done..done + consumed], &spans);
                        let resolved = table::resolve(&args);
                        let after = self.for_other(|cx| cx.perform(token, resolved, &args, None));
                        if matches!(after, After::Held | After::HeldForKey) {
                            // It is parsed again when the script has ended.
                            break;
                        }
                    }
                    done += consumed;
                }
                Err(error) => {
                    let error = ErrorReply::from(error);
                    self.for_other(|cx| cx.answer(token, |reply| reply.error(&error)));
                    if let Some(session) = self.node.front.clients.get_mut(token) {
                        session.close_after_reply = true;
                    }
                }
            }
        }
        self.node.front.net.put_input(token, bytes, done);
    }

    fn may_speak(&self, token: Token) -> bool {
        let session = self.node.front.clients.get(token);
        session.is_some_and(|session| session.blocked.is_none() && !session.close_after_reply)
    }

    /// Does something for another client than that of the script, in the same way as at any other time.
    fn for_other<R>(&mut self, act: impl FnOnce(&mut ExecutionContext<'_>) -> R) -> R {
        let result = act(&mut ExecutionContext {
            node: &mut *self.node,
            keys: &mut *self.command.keys,
            scratch: &mut Vec::new(),
            later: &mut [],
        });
        self.command.keys.serve(self.command.session);
        result
    }

    /// Lets the replies leave that wait for nothing; the others wait for the end of the turn, as ever.
    fn send_replies(&mut self) {
        let passed = self.node.passed_op(self.command.keys);
        let touched = self.node.take_touched(self.command.keys);
        for token in &touched {
            let Some(session) = self.node.front.clients.get(*token) else { continue };
            let is_leaving = session.is_leaving();
            if session.awaited_op(self.command.keys) <= passed
                && let Some(output) = self.node.front.net.output(*token)
            {
                output.release();
                if is_leaving {
                    self.node.front.net.close_after_flush(*token);
                }
            }
        }
        self.node.front.touched.extend(touched);
        self.node.front.net.flush();
    }
}
