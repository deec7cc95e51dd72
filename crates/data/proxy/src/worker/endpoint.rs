//! Listens for clients, and admits or refuses each new connection.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use net::{Address, Driver, Event, ListenerId, TcpOptions, TlsAcceptor, Token};
use tracing::{info, warn};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::resp::request::RequestParser;

use crate::client::replies::Replies;
use crate::client::{Client, Flow, Session};
use crate::env::Env;
use crate::hub::Phase;
use crate::link::positions::ReadState;
use crate::metrics::Counts;
use crate::relay::Relay;

/// The shortest time between two log lines about refused clients, ms.
const REFUSED_LOG_MS: u64 = 60_000;

/// The configured address, and its listener.
type Open = (SocketAddr, ListenerId);

/// The listeners of a worker.
#[derive(Debug, Default)]
pub(crate) struct Endpoint {
    plain: Option<Open>,
    encrypted: Option<Open>,
    /// Why a listener is missing.
    pub(crate) trouble: Option<String>,
    /// How many clients the access rules have refused since the last log line about them, and the time of that line.
    refused: (u64, Option<u64>),
}

impl Endpoint {
    pub(crate) fn listeners(&self) -> [Option<ListenerId>; 2] {
        [self.plain, self.encrypted].map(|open| open.map(|(_, listener)| listener))
    }

    /// Opens and closes listeners to match the settings. Called again at each beat. The worker does not listen before it has
    /// routes.
    pub(super) fn update(&mut self, net: &mut Driver, env: &Env) {
        if env.view.phase == Phase::HandingOver {
            return;
        }
        let settings = &env.view.settings;
        let is_wanted = env.view.phase == Phase::Serving
            && !env.view.routes.shards.is_empty()
            && env.view.health.unfit.is_none()
            && env.number < env.view.threads();
        let plain = (is_wanted && !settings.is_tls_only).then_some(settings.listen);
        let tls = settings.tls.as_ref().filter(|_| is_wanted);
        let mut trouble = tls.and_then(|tls| tls.trouble.clone());
        let acceptor = tls.and_then(|tls| tls.acceptor.as_ref());
        let encrypted = tls.filter(|_| acceptor.is_some()).map(|tls| tls.address);
        self.plain = open_listener(self.plain, plain, None, net, env).unwrap_or_else(|problem| {
            trouble = Some(problem);
            None
        });
        self.encrypted = open_listener(self.encrypted, encrypted, acceptor, net, env)
            .unwrap_or_else(|problem| {
                trouble = Some(problem);
                None
            });
        if trouble != self.trouble
            && let Some(problem) = &trouble
        {
            warn!(problem, "not all clients can be served");
        }
        self.trouble = trouble;
    }

    /// Closes the listeners, and admits the connections in their queues.
    pub(super) fn close(&mut self, relay: &mut Relay) {
        let mut events = Vec::new();
        for (_, listener) in [self.plain.take(), self.encrypted.take()].into_iter().flatten() {
            relay.net.unlisten_after_queue(listener, &mut events);
        }
        for event in events {
            if let Event::Accepted { token, peer, .. } = event {
                accept(relay, token, peer);
            }
        }
    }

    /// The address that is reported to the agent. With `port 0` only the TLS port is open, but the plain address is reported.
    pub(super) fn address(&self, net: &Driver, env: &Env) -> Option<SocketAddr> {
        match self.plain {
            Some((_, listener)) => net.local_address(listener),
            None if env.view.settings.is_tls_only => {
                self.encrypted.map(|_| env.view.settings.listen)
            }
            None => None,
        }
    }

    /// Logs refused clients: the first at once, then once a minute.
    pub(super) fn log_refused(&mut self, net: &mut Driver, env: &Env, counts: &mut Counts) {
        let refused = net.take_refused();
        counts.connections_denied += refused.count;
        let (count, logged_ms) = &mut self.refused;
        *count += refused.count;
        let is_due = logged_ms.is_none_or(|logged_ms| env.now_ms - logged_ms >= REFUSED_LOG_MS);
        if let Some((peer, why)) = refused.newest.filter(|_| is_due) {
            let why = ErrorReply::refused(why);
            warn!(%peer, %why, count = *count, "the access rules of the instance refuse clients");
            self.refused = (0, Some(env.now_ms));
        }
    }
}

/// Replaces the `open` listener by one at the `wanted` address, if they differ. The error says why listening failed.
fn open_listener(
    open: Option<Open>,
    wanted: Option<SocketAddr>,
    acceptor: Option<&TlsAcceptor>,
    net: &mut Driver,
    env: &Env,
) -> Result<Option<Open>, String> {
    if open.map(|(address, _)| address) == wanted {
        return Ok(open);
    }
    if let Some((_, listener)) = open {
        net.unlisten(listener);
    }
    let Some(address) = wanted else { return Ok(None) };
    let options = TcpOptions {
        backlog: env.view.settings.backlog,
        keepalive: env.view.settings.keepalive,
        // Other workers and other proxies of this host listen at the same address.
        shares_address: true,
        is_guarded: true,
        has_inlet: true,
        offers_tls: false,
        without_address: env.view.settings.is_routed,
    };
    let listener = match acceptor {
        None => net.listen(address, &options),
        Some(acceptor) => net.listen_tls(address, &options, acceptor.clone()),
    };
    let listener = listener.map_err(|error| format!("cannot listen at {address}: {error}"))?;
    info!(%address, is_encrypted = acceptor.is_some(), "takes clients");
    Ok(Some((address, listener)))
}

/// Admits or refuses a new connection.
pub(super) fn accept(relay: &mut Relay, token: Token, peer: Address) {
    let settings = &relay.env.view.settings;
    let count = relay.env.hub.clients.fetch_add(1, Ordering::Relaxed);
    let refusal = if count >= settings.maxclients {
        relay.counts.connections_rejected += 1;
        Some(ErrorReply::TOO_MANY_CLIENTS)
    } else if settings.is_protected
        && settings.acl.default_user().needs_no_password()
        && !peer.is_local()
        && !relay.env.view.access.names(&peer)
    {
        relay.counts.connections_denied += 1;
        Some(ErrorReply::PROTECTED)
    } else {
        None
    };
    if let Some(error) = refusal {
        relay.env.hub.clients.fetch_sub(1, Ordering::Relaxed);
        if relay.net.is_encrypted(token) {
            // No error can be sent before the TLS handshake, and a refused client must not make the proxy wait for a handshake.
            return relay.net.close(token);
        }
        if let Some(output) = relay.net.output(token) {
            ReplyWriter::new(output.buffer(), Protocol::Resp2).error(&error);
            output.release();
        }
        return relay.net.close_after_flush(token);
    }
    relay.counts.connections += 1;
    let session = Session::new(&settings.acl, relay.env.wall_clock(), relay.env.now_ms);
    let id = relay.env.hub.ids.issue();
    add_client(relay, token, id, peer, session);
}

/// Makes a connection a client. The caller has counted the client in the hub.
pub(super) fn add_client(
    relay: &mut Relay,
    token: Token,
    id: u64,
    peer: Address,
    session: Session,
) {
    relay.env.hub.place_client(id, relay.env.number, token);
    relay.net.set_paced(token, true);
    relay.net.keep_input(token);
    if session.is_authenticated {
        relay.net.set_known(token);
    }
    let profile = relay.profiles.hold(session.user.name(), session.db, session.protocol);
    relay.clients.insert(Client {
        token,
        id,
        local: relay.net.local(token).unwrap_or_else(|| peer.clone()),
        peer,
        parser: RequestParser::new(),
        replies: Replies::default(),
        flow: Flow::new(relay.router.epoch),
        session,
        profile,
        deferred: None,
        transaction: None,
        sequence: None,
        watch: None,
        reading: ReadState::default(),
        subscriptions: None,
        tracking: None,
        former_keys: Vec::new(),
        links: Vec::new(),
    });
}
