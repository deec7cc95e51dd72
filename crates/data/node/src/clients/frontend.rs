//! The frontend: the sockets and clients of a node, and everything that is kept for these clients.
//!
//! The frontend knows no command handler, no checkpoint and no role. Higher layers call the frontend to push to clients, wake them
//! or close them. Work that needs a handler is left to the executor, as a [`Request`].

use std::io;

use acl::Acl;
use base::{NodeId, UnixMs};
use net::{Address, Driver, Token};
use replication::handshake::SyncRequest;
use replication::slots::SlotsRequest;
use tracing::warn;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use crate::basics::barrier::Barrier;
use crate::basics::clock::monotonic_clock;
use crate::basics::listeners::Listeners;
use crate::basics::refusals::Refusals;
use crate::clients::access::Access;
use crate::clients::blocking::Blocking;
use crate::clients::client::{Clients, Counted, Session};
use crate::clients::client_list::counted_output;
use crate::clients::migrate::Migrations;
use crate::clients::monitor_lines::MonitorLines;
use crate::clients::proxy_calls::{CallerQuestion, ProxyCalls};
use crate::clients::pubsub::PubSub;
use crate::clients::redis_replicas::source::Source;
use crate::clients::tracking::Tracking;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

/// The clients of a node.
#[derive(Debug)]
pub struct Frontend {
    pub net: Driver,
    /// The listeners for clients, if the node opens them itself.
    pub listeners: Option<Listeners>,
    /// Who may connect.
    pub(crate) access: Access,
    /// Users, and the log of denials.
    pub acl: Acl,
    pub clients: Clients,
    /// Clients with input to parse, in order of arrival.
    pub(crate) ready: Vec<Token>,
    /// Clients whose output changed in this turn.
    pub(crate) touched: Vec<Token>,
    /// Replies that wait for the log.
    pub(crate) barrier: Barrier,
    /// Work on other clients, to be done after the running command.
    pub(crate) requests: Vec<Request>,
    pub(crate) blocking: Blocking,
    pub pubsub: PubSub,
    /// Client-side caching.
    pub tracking: Tracking,
    /// Clients that have sent MONITOR, oldest first.
    pub(crate) monitors: Vec<Token>,
    pub(crate) monitor_lines: MonitorLines,
    pub(crate) proxies: ProxyCalls,
    /// Clients that follow this node as replicas of Redis.
    pub(crate) source: Source,
    /// MIGRATE commands that wait for other servers.
    pub(crate) migrations: Migrations,
    pub(crate) failed_handshakes: Refusals,
    pub(crate) web_requests: Refusals,
    pub(crate) refused: Refusals,
}

/// Work that the executor does when the running command has ended.
#[derive(Debug)]
pub(crate) enum Request {
    Close(Token),
    Unblock {
        token: Token,
        error: Option<ErrorReply>,
    },
    /// Ends every parked command with this error.
    UnblockAll(ErrorReply),
    /// Runs the parked command of a client again.
    Rerun(Token),
    AskCaller(CallerQuestion),
    /// The connection becomes the link of a replica.
    Attach(Token, Box<Ask>),
    /// The connection becomes the link of another master that copies slots from this node.
    Give(Token, Box<SlotsRequest>),
}

/// A replica's request `POLLUX SYNC`. The executor carries it out after the command's handler has returned.
#[derive(Debug)]
pub(crate) struct Ask {
    pub(crate) node: NodeId,
    pub(crate) request: SyncRequest,
}

impl Frontend {
    pub(crate) fn new(net: Driver) -> Frontend {
        Frontend {
            net,
            listeners: None,
            access: Access::default(),
            acl: Acl::default(),
            clients: Clients::default(),
            ready: Vec::new(),
            touched: Vec::new(),
            barrier: Barrier::default(),
            requests: Vec::new(),
            blocking: Blocking::default(),
            pubsub: PubSub::default(),
            tracking: Tracking::default(),
            monitors: Vec::new(),
            monitor_lines: MonitorLines::default(),
            proxies: ProxyCalls::default(),
            source: Source::default(),
            migrations: Migrations::default(),
            failed_handshakes: Refusals::new(
                "no secure connection to a client: its TLS handshake failed",
            ),
            web_requests: Refusals::new(
                "connection closed: it speaks HTTP, maybe on behalf of an attacker",
            ),
            refused: Refusals::new("the access rules of the instance refuse clients"),
        }
    }

    /// Connections at the node address are counted separately from clients: a full node must still receive orders.
    pub(crate) fn welcome_peer(
        &mut self,
        token: Token,
        peer: Address,
        count_max: usize,
        now: UnixMs,
    ) {
        if self.clients.peers() >= count_max {
            warn!(%peer, "too many connections at the node address");
            return self.net.close(token);
        }
        let local = self.net.local(token).unwrap_or_else(|| peer.clone());
        self.clients.insert(token, peer, local, now).is_internal = true;
        self.clients.count_as(token, Counted::Peer);
    }

    /// Accepts a client, or refuses the client with an error. `lacks_tls`: the client needs TLS, and has none.
    pub(crate) fn welcome_client(
        &mut self,
        env: &mut Environment,
        token: Token,
        peer: Address,
        lacks_tls: bool,
    ) {
        let refusal = if self.clients.count() >= env.limits.maxclients {
            env.counters.rejected_connections += 1;
            Some(ErrorReply::TOO_MANY_CLIENTS)
        } else if env.limits.is_protected
            && self.acl.default_user().needs_no_password()
            && !peer.is_local()
            && !self.access.names(&peer)
        {
            env.counters.denied_connections += 1;
            Some(ErrorReply::PROTECTED)
        } else if lacks_tls {
            env.counters.denied_connections += 1;
            Some(crate::clients::access::TLS_ONLY)
        } else {
            None
        };
        if let Some(error) = refusal {
            if self.net.is_encrypted(token) {
                // No error can be sent before the TLS handshake, and a refused client must not make the node wait for that.
                return self.net.close(token);
            }
            if let Some(output) = self.net.output(token) {
                ReplyWriter::new(output.buffer(), Protocol::Resp2).error(&error);
                output.release();
            }
            self.net.close_after_flush(token);
            return;
        }
        env.counters.accepted_connections += 1;
        let local = self.net.local(token).unwrap_or_else(|| peer.clone());
        self.net.set_paced(token, true);
        self.net.keep_input(token);
        let session = self.clients.insert(token, peer, local, env.now);
        session.start_as_default(&self.acl);
        if session.is_authenticated {
            self.net.set_known(token);
        }
    }

    /// Notes why a connection failed. Failed TLS handshakes are logged.
    pub(crate) fn note_failure(&mut self, peer: Option<Address>, error: &io::Error) {
        tracing::debug!(%error, "connection failed");
        if let (Some(peer), Some(why)) = (peer, trust::explain(error)) {
            self.failed_handshakes.note(peer, why, monotonic_clock());
        }
    }

    /// Closes another client when the running command has ended; output that was not sent is lost.
    /// For the running command's own client set `Session::close_after_reply`.
    pub fn close(&mut self, token: Token) {
        self.requests.push(Request::Close(token));
    }

    /// Closes the matching clients when the running command has ended. Returns their number.
    pub(crate) fn close_where(&mut self, matches: impl Fn(&Session) -> bool) -> usize {
        let before = self.requests.len();
        let matching = self.clients.iter().filter(|session| matches(session));
        self.requests.extend(matching.map(|session| Request::Close(session.token)));
        self.requests.len() - before
    }

    /// Checks the output limit after a push to a client. A client above the hard limit receives nothing more, and is closed when the
    /// running command has ended: a single command can push more than the memory holds.
    #[inline]
    pub(crate) fn bound_told(&mut self, env: &mut Environment, token: Token, is_subscribed: bool) {
        let bound = env.limits.output(is_subscribed).hard_bytes;
        if bound > 0 && counted_output(self.net.output_pending(token), is_subscribed) > bound {
            self.silence(env, token);
        }
    }

    #[cold]
    fn silence(&mut self, env: &mut Environment, token: Token) {
        if self.clients.is_proxied(token) {
            return;
        }
        let pending = self.net.output_pending(token);
        // `None` for the running client, whose session is not in the table during its command.
        let client = self.clients.get(token).map(|session| session.id.0);
        tracing::warn!(client, pending, "client closed: it does not read what it is told");
        env.counters.output_limit_closed += 1;
        self.net.mute(token);
        self.close(token);
    }

    /// Closes all clients of the endpoint at once, including clients that only wait for their last replies.
    /// Pending output is not sent.
    pub(crate) fn close_clients(&mut self) {
        self.barrier.clear();
        self.migrations.abandon();
        self.close_where(|session| !session.is_internal);
    }

    /// Closes the clients that wait for the outcome of writes after `op`. These clients must check the outcome themselves.
    pub(crate) fn close_writers(&mut self, op: u64) {
        self.close_where(|session| !session.is_internal && session.waits_for_op > op);
    }

    /// Ends the parked command of a client: with its timeout reply, or with `error`.
    /// `false` when it is not parked.
    pub fn unblock(&mut self, token: Token, error: Option<ErrorReply>) -> bool {
        let is_blocked = self.clients.get(token).is_some_and(|session| session.blocked.is_some());
        if is_blocked {
            self.requests.push(Request::Unblock { token, error });
        }
        is_blocked
    }

    /// Ends every parked command, because the node changes its role.
    pub fn unblock_all(&mut self, error: ErrorReply) {
        self.migrations.abandon();
        self.requests.push(Request::UnblockAll(error));
    }

    /// The output buffer of a client other than the running client.
    pub fn output(&mut self, token: Token) -> Option<ReplyWriter<'_>> {
        let protocol = self.clients.get(token)?.protocol;
        self.touch(token);
        Some(ReplyWriter::new(self.net.output(token)?.buffer(), protocol))
    }

    /// Marks the client so that its output is checked before the turn ends.
    #[inline]
    pub(crate) fn touch(&mut self, token: Token) {
        if let Some(client) = self.clients.client(token)
            && !client.is_touched
        {
            client.is_touched = true;
            self.touched.push(token);
        }
    }

    /// Releases all replies whose ops are at or before `passed`. Closes the clients that wait for later ops.
    pub(crate) fn release_passed(&mut self, keys: &Keyspace, passed: u64) {
        let net = &mut self.net;
        self.barrier.pass(passed, |token, end| {
            if let Some(output) = net.output(token) {
                output.release_to(end);
            }
        });
        // The output of this turn has not reached the barrier yet.
        let is_unsafe = |token: &Token| {
            self.clients.get(*token).is_some_and(|session| session.awaited_op(keys) > passed)
        };
        let late = self.touched.iter().copied().filter(is_unsafe);
        let unheard: Vec<Token> = self.barrier.waiting().chain(late).collect();
        self.barrier.clear();
        let is_client =
            |token: &Token| self.clients.get(*token).is_some_and(|session| !session.is_internal);
        self.requests.extend(unheard.into_iter().filter(is_client).map(Request::Close));
    }

    /// Closes all clients once their pending replies are sent, except those that can stay.
    pub(crate) fn dismiss_clients(&mut self) {
        let is_dismissed = |session: &&Session| !session.is_internal && !session.may_stay();
        let clients = self.clients.iter().filter(is_dismissed);
        let clients: Vec<Token> = clients.map(|session| session.token).collect();
        for token in clients {
            if let Some(session) = self.clients.get_mut(token) {
                session.close_after_reply = true;
            }
            self.touch(token);
        }
    }

    /// Closes a connection at once, and drops its client.
    pub(crate) fn disconnect(&mut self, keys: &mut Keyspace, token: Token) {
        self.net.close(token);
        self.forget(keys, token);
    }

    /// Drops a client whose connection is gone.
    pub(crate) fn forget(&mut self, keys: &mut Keyspace, token: Token) {
        self.retire(keys, token);
        let gone = self.clients.remove(token);
        if let Some(transaction) = gone.and_then(|session| session.transaction) {
            keys.forget_queue(transaction);
        }
    }

    /// Ends the subscriptions, watches and waits of a client. The client stays listed until its last replies are sent. Until
    /// then it counts as connected, its output is bounded, and it is closed together with the other clients.
    pub(crate) fn retire(&mut self, keys: &mut Keyspace, token: Token) {
        let Some(mut session) = self.clients.take_session(token) else { return };
        self.retire_session(keys, &mut session);
        self.clients.put_session(session);
    }

    /// Like [`Frontend::retire`], for the session of the running command.
    pub(crate) fn retire_session(&mut self, keys: &mut Keyspace, session: &mut Session) {
        self.pubsub.unsubscribe_all(session);
        self.tracking.disable(session);
        self.end_monitor(session);
        if session.introduced.is_some() {
            self.proxies.forget(session.token);
            self.send_to_proxies();
        }
        self.blocking.unpark(keys, session);
        keys.unwatch(session);
        self.follow_trackers(keys);
    }
}
