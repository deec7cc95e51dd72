//! Clients come and go.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use net::{Address, ListenerId, TcpOptions, TlsAcceptor, Token};
use tracing::{info, warn};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::request::RequestParser;

use super::Worker;
use super::client::{Client, Flow, Session};
use super::replies::Replies;
use super::seen::Reading;
use crate::shared::Phase;

/// Between two lines about clients that were refused, ms.
const REFUSED_TOLD_MS: u64 = 60_000;

/// An address that was asked for, and the listener there.
type Open = (SocketAddr, ListenerId);

/// Where the worker takes clients.
#[derive(Debug, Default)]
pub(crate) struct Endpoint {
    plain: Option<Open>,
    encrypted: Option<Open>,
    /// Why one of them is missing.
    pub(crate) trouble: Option<String>,
}

impl Endpoint {
    #[cfg(test)]
    pub(crate) fn listeners(&self) -> [Option<ListenerId>; 2] {
        [self.plain, self.encrypted].map(|open| open.map(|(_, listener)| listener))
    }
}

impl Worker {
    /// Listens where the instance wants it; tried again at each beat. No client is taken before there are routes.
    pub(super) fn look_after_endpoint(&mut self) {
        let settings = Arc::clone(&self.view.settings);
        let is_wanted = self.view.phase == Phase::Serving
            && !self.view.routes.shards.is_empty()
            && self.view.outlook.unfit.is_none()
            && self.number < settings.threads;
        let plain = Some(settings.listen).filter(|_| is_wanted && !settings.is_tls_only);
        let tls = settings.tls.as_ref().filter(|_| is_wanted);
        let mut trouble = tls.and_then(|tls| tls.trouble.clone());
        let acceptor = tls.and_then(|tls| tls.acceptor.as_ref());
        let encrypted = tls.filter(|_| acceptor.is_some()).map(|tls| tls.address);
        self.endpoint.plain =
            self.open_listener(self.endpoint.plain, plain, None).unwrap_or_else(|problem| {
                trouble = Some(problem);
                None
            });
        self.endpoint.encrypted = self
            .open_listener(self.endpoint.encrypted, encrypted, acceptor)
            .unwrap_or_else(|problem| {
                trouble = Some(problem);
                None
            });
        if trouble != self.endpoint.trouble
            && let Some(problem) = &trouble
        {
            warn!(problem, "not all clients can be served");
        }
        self.endpoint.trouble = trouble;
    }

    /// Listens at the `wanted` address, and no more at another one; says why it cannot.
    fn open_listener(
        &mut self,
        open: Option<Open>,
        wanted: Option<SocketAddr>,
        acceptor: Option<&TlsAcceptor>,
    ) -> Result<Option<Open>, String> {
        if open.map(|(address, _)| address) == wanted {
            return Ok(open);
        }
        if let Some((_, listener)) = open {
            self.net.unlisten(listener);
        }
        let Some(address) = wanted else { return Ok(None) };
        let options = TcpOptions {
            backlog: self.view.settings.backlog,
            keepalive: self.view.settings.keepalive,
            // Other workers are there, and other proxies of this host.
            shares_address: true,
            is_guarded: true,
            ..TcpOptions::default()
        };
        let listener = match acceptor {
            None => self.net.listen(address, &options),
            Some(acceptor) => self.net.listen_tls(address, &options, acceptor.clone()),
        };
        let listener = listener.map_err(|error| format!("cannot listen at {address}: {error}"))?;
        info!(%address, is_encrypted = acceptor.is_some(), "takes clients");
        Ok(Some((address, listener)))
    }

    /// Where clients are taken, as the agent wants to hear it: `port 0` leaves the endpoint its address.
    pub(super) fn listens(&self) -> Option<SocketAddr> {
        match self.endpoint.plain {
            Some((_, listener)) => self.net.local_address(listener),
            None if self.view.settings.is_tls_only => {
                self.endpoint.encrypted.map(|_| self.view.settings.listen)
            }
            None => None,
        }
    }

    /// Lets a new connection in, or not.
    pub(super) fn welcome(&mut self, token: Token, peer: Address) {
        let settings = &self.view.settings;
        let count = self.shared.clients.fetch_add(1, Ordering::Relaxed);
        let refusal = if count >= settings.maxclients {
            self.counts.connections_rejected += 1;
            Some(ErrorReply::TOO_MANY_CLIENTS)
        } else if settings.is_protected
            && settings.acl.default_user().needs_no_password()
            && !peer.is_local()
            && !self.view.access.names(&peer)
        {
            self.counts.connections_denied += 1;
            Some(ErrorReply::PROTECTED)
        } else {
            None
        };
        if let Some(error) = refusal {
            self.shared.clients.fetch_sub(1, Ordering::Relaxed);
            if self.net.is_encrypted(token) {
                // Nothing can be said before the handshake, and nobody shall make the proxy wait for that.
                return self.net.close(token);
            }
            if let Some(output) = self.net.output(token) {
                ReplyWriter::new(output.buffer(), Protocol::Resp2).error(&error);
                output.release();
            }
            return self.net.close_after_flush(token);
        }
        self.counts.connections += 1;
        self.net.set_paced(token, true);
        self.net.keep_input(token);
        let session = Session::new(&settings.acl, self.wall_clock(), self.now_ms);
        if session.is_authenticated {
            self.net.set_known(token);
        }
        let profile = self.profiles.hold(session.user.name(), session.db, session.protocol);
        self.ends.insert_client(Client {
            token,
            id: self.shared.number_client(self.number, token),
            local: self.net.local(token).unwrap_or_else(|| peer.clone()),
            peer,
            parser: RequestParser::new(),
            replies: Replies::default(),
            flow: Flow::new(self.map_epoch),
            session,
            profile,
            deferred: None,
            transaction: None,
            watch: None,
            reading: Reading::default(),
            subscriptions: None,
            cache: None,
            former_keys: Vec::new(),
            links: Vec::new(),
        });
    }

    /// The access rules are others: clients that are not allowed any more are closed.
    pub(super) fn follow_access(&mut self) {
        let access = Arc::clone(&self.view.access);
        self.net.set_admission(Some(Arc::clone(&access)));
        let is_out = |client: &&Client| !access.allows(&client.peer);
        let out: Vec<Token> = self.ends.clients().filter(is_out).map(|it| it.token).collect();
        out.into_iter().for_each(|token| self.close_client(token));
    }

    /// The log tells of clients that were refused: at once of the first, then once a minute.
    pub(super) fn tell_refused(&mut self) {
        let refused = self.net.take_refused();
        self.counts.connections_denied += refused.count;
        let (count, told_ms) = &mut self.refused;
        *count += refused.count;
        let is_due = told_ms.is_none_or(|told_ms| self.now_ms - told_ms >= REFUSED_TOLD_MS);
        if let Some((peer, why)) = refused.newest.filter(|_| is_due) {
            let why = ErrorReply::refused(why);
            warn!(%peer, %why, count = *count, "the access rules of the instance refuse clients");
            self.refused = (0, Some(self.now_ms));
        }
    }

    /// Closes a client when it has the replies to what it has asked so far.
    pub(super) fn dismiss(&mut self, token: Token) {
        if let Some(client) = self.ends.client_mut(token) {
            client.flow.leaving_ms.get_or_insert(self.now_ms);
            client.flow.is_stopped = true;
            self.list(token);
        }
    }

    /// Closes a client at once.
    pub(super) fn close_client(&mut self, token: Token) {
        self.net.close(token);
        self.forget_client(token);
    }

    /// The connection of a client is gone. Links that it had for itself go too, with what it has waited for there.
    pub(super) fn forget_client(&mut self, token: Token) {
        let Some(client) = self.ends.remove_client(token) else { return };
        self.shared.forget_client(client.id);
        for id in client.links {
            self.remove_link(id);
        }
        let mut keys = client.former_keys;
        keys.push(self.profiles.key(client.profile).without_caching());
        self.end_tracking(&keys);
        self.profiles.release(client.profile);
    }
}
