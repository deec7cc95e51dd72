//! What only a master does: the endpoint, and its replicas.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::{Endpoint, Epoch, InSyncSet, NodeId, Tick};
use binlog::Log;
use mastership::Guard;
use net::{Driver, ListenerId, TcpOptions, TlsAcceptor, TlsError, Wake};
use replication::handshake::Answer;
use replication::progress::{SyncRestart, SyncStage};
use replication::replicas::{Hold, ReplicaConnection, ReplicaReport, Replicas, SharedPromises};
use replication::snapshot_queue::{Limits, SnapshotQueue};
use wire::resp::reply::ErrorReply;

use super::throttle::{Business, limits};
use super::{CLOCKS, Data, NO_REPLICAS, Replication, Role};
use crate::basics::clock::awake_clock;
use crate::basics::config::Settings;
use crate::basics::{boot, listeners};
use crate::persistence::parts::Surroundings;
use crate::persistence::requests::CheckpointRequests;

/// Pause between attempts to bind an endpoint that somebody else holds, ms: the master before may be about to hand it
/// over.
pub(super) const BIND_RETRY_MS: u64 = 10;
/// The same while clients are still served at the former endpoint, ms. After a restore in place, clients wait at the new endpoint.
const MOVE_RETRY_MS: u64 = 100;
/// The same if each attempt closes the former endpoint for a moment, ms.
const REOPEN_RETRY_MS: u64 = 1_000;
/// How long a new master waits for the socket that the one before has offered. It serves nobody yet.
const HANDOVER_PATIENCE: Duration = Duration::from_millis(50);

/// What a client hears that wants to write where only this node would have it.
const NO_COPY: ErrorReply = ErrorReply::new(
    "NOREPLICAS No second node holds what would be written, and the durability of this instance is strict",
);

/// What a client hears that wants to write while the instance takes over the data of another server.
const FOLLOWING: ErrorReply = ErrorReply::new(
    "READONLY This instance follows another server until `pollux instance cutover` ends that",
);

/// An endpoint that is open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    endpoint: Endpoint,
    listener: ListenerId,
    /// At the same address, `tls-port`.
    encrypted: Option<ListenerId>,
    /// The value of `tls-port` that `encrypted` follows. `None`: the certificate could not be read.
    tls_port: Option<u16>,
}

impl Bound {
    /// Opens the endpoint; what `former` has at the same address goes on. Says why it cannot be opened.
    fn open(
        around: &mut Surroundings<'_>,
        endpoint: Endpoint,
        former: Option<Bound>,
    ) -> Result<Bound, String> {
        let Endpoint { address, is_vip } = endpoint;
        let options = Bound::options(around, is_vip);
        let listener = listen(&mut around.front.net, address, &options, None)
            .map_err(|error| format!("cannot bind the endpoint {address}: {error}"))?;
        let mut bound = Bound { endpoint, listener, encrypted: None, tls_port: None };
        // A wrong path must not stop plain clients at the next failover. `follow_tls` reports that error, and tries again.
        if let Ok(acceptor) = acceptor(around) {
            let open = former.and_then(|former| former.encrypted);
            if let Err(problem) = bound.listen_tls(around, acceptor, open) {
                around.front.net.unlisten(listener);
                return Err(problem);
            }
        }
        tracing::info!(%address, "endpoint open");
        Ok(bound)
    }

    fn options(around: &Surroundings<'_>, is_vip: bool) -> TcpOptions {
        let has_proxies = around.sharding.is_some();
        TcpOptions {
            without_address: is_vip,
            has_inlet: !has_proxies,
            offers_tls: has_proxies,
            ..listeners::options(around.env.config.settings())
        }
    }

    /// Listens at `tls-port` if there is an acceptor. Goes on with `open` if that listener has the same address.
    fn listen_tls(
        &mut self,
        around: &mut Surroundings<'_>,
        acceptor: Option<TlsAcceptor>,
        open: Option<ListenerId>,
    ) -> Result<(), String> {
        let port = around.env.config.settings().tls_port;
        let address = SocketAddr::new(self.endpoint.address.ip(), port);
        let options = Bound::options(around, self.endpoint.is_vip);
        let net = &mut around.front.net;
        self.encrypted = match acceptor {
            None => None,
            Some(_) if open.is_some_and(|open| net.local_address(open) == Some(address)) => open,
            acceptor => {
                Some(listen(net, address, &options, acceptor).map_err(|error| {
                    format!("cannot take TLS connections at {address}: {error}")
                })?)
            }
        };
        self.tls_port = Some(port);
        Ok(())
    }

    /// Opens, moves or closes the TLS port. Connections stay, and so does the former port after an error.
    fn follow_tls(&mut self, around: &mut Surroundings<'_>) -> Result<(), String> {
        let former = self.encrypted;
        let acceptor =
            acceptor(around).map_err(|error| format!("cannot take TLS connections: {error}"))?;
        self.listen_tls(around, acceptor, former)?;
        if let Some(former) = former.filter(|_| former != self.encrypted) {
            around.front.net.unlisten(former);
        }
        tracing::info!(port = self.tls_port, "the TLS port has changed");
        Ok(())
    }

    /// Whether one of the two is for all addresses of the host: the system refuses the other beside it.
    fn excludes(&self, other: Endpoint) -> bool {
        let (here, there) = (self.endpoint.address, other.address);
        // `tls-port` is the same for both.
        let shares_port = here.port() == there.port() || self.encrypted.is_some();
        let is_any = here.ip().is_unspecified() || there.ip().is_unspecified();
        here.ip() != there.ip() && is_any && shares_port
    }

    pub(super) fn close(self, net: &mut Driver) {
        net.unlisten(self.listener);
        self.encrypted.into_iter().for_each(|listener| net.unlisten(listener));
        tracing::info!(address = %self.endpoint.address, "endpoint closed");
    }

    /// Keeps the sockets open for the next master of this host, for so long.
    pub(super) fn hand_over(self, net: &mut Driver, patience: Duration) {
        for listener in std::iter::once(self.listener).chain(self.encrypted) {
            if let Err(error) = net.hand_over(listener, patience) {
                tracing::warn!(%error, "the endpoint closes until the next master opens it");
            }
        }
        tracing::info!(address = %self.endpoint.address, "endpoint handed over");
    }
}

/// State that only a master has.
#[derive(Debug)]
pub(super) struct Mastership {
    /// Where clients are to be served.
    endpoint: Option<Endpoint>,
    bound: Option<Bound>,
    /// Proxies are served, which do not come by the endpoint.
    serves_proxies: bool,
    bind_tried: Option<Tick>,
    pub(super) replicas: Replicas,
    /// Replicas that wait for a snapshot.
    queue: Arc<SnapshotQueue>,
    limits: Option<Limits>,
    business: Business,
    /// `min-replicas-to-write` asks for more than there are.
    lacks_replicas: bool,
    /// Those that count for it, as long as it asks for any.
    pub(super) good_replicas: usize,
    own: NodeId,
    /// Whom replies wait for.
    guard: Guard,
    /// A newer set, from the next turn on.
    heard: Option<InSyncSet>,
    /// The instance takes over the data of another server.
    is_following: bool,
    /// By these the node stays master when the config servers are silent.
    peer_promises: SharedPromises,
}

impl Mastership {
    pub(super) fn new(
        endpoint: Option<Endpoint>,
        epoch: Epoch,
        own: NodeId,
        set: InSyncSet,
    ) -> Mastership {
        Mastership {
            own,
            guard: Guard::new(own, set),
            heard: None,
            is_following: false,
            peer_promises: SharedPromises::new(epoch),
            endpoint,
            bound: None,
            serves_proxies: false,
            bind_tried: None,
            replicas: Replicas::new(CLOCKS),
            queue: Arc::default(),
            limits: None,
            business: Business::default(),
            lacks_replicas: false,
            good_replicas: 0,
        }
    }

    /// Answers a replica and starts to serve it.
    pub(super) fn attach(
        &mut self,
        connection: ReplicaConnection,
        log: &Log,
        checkpoints: Arc<CheckpointRequests>,
        wake: Wake,
    ) -> io::Result<Answer> {
        self.replicas.attach(connection, log, checkpoints, &self.queue, (wake, &self.peer_promises))
    }

    /// The data is complete, and ends at `newest`.
    pub(super) fn begin(&mut self, newest: u64) {
        self.guard.begin(newest);
    }

    /// The set has changed. Taken between two turns, as it may cost clients their connection.
    pub(super) fn hear(&mut self, set: InSyncSet) {
        self.heard = Some(set);
    }

    fn take_heard(&mut self, around: &mut Surroundings<'_>) {
        let Some(set) = self.heard.take() else { return };
        let unsafe_behind = self.guard.hear(set);
        around.keys.waits_for_others = self.guard.waits();
        if let Some(op) = unsafe_behind {
            around.front.close_writers(op);
        }
    }

    /// See [`Guard::pass`].
    #[inline]
    pub(super) fn pass(&mut self, here: u64, is_durable: bool) -> u64 {
        let replicas = &mut self.replicas;
        replicas.hold = match (self.guard.waits(), is_durable) {
            (false, _) => Hold::Applied,
            (true, false) => Hold::Written,
            (true, true) => Hold::Fsynced,
        };
        self.guard.pass(here, |node| replicas.held(node))
    }

    /// The versions of the set that the master counts with, and that all of its nodes hold.
    pub(super) fn versions(&self) -> (u64, u64) {
        (self.guard.set().version, self.guard.held_version())
    }

    /// Whether only another server may change the data.
    pub(super) fn follow(&mut self, is_following: bool) {
        self.is_following = is_following;
    }

    pub(super) fn is_following(&self) -> bool {
        self.is_following
    }

    /// Whether every member of the set has `op`. The question keeps the pauses of replicas short.
    pub(super) fn is_held_by_all(&self, op: u64) -> bool {
        self.replicas.note_work();
        let others = self.guard.set().members.iter().filter(|member| **member != self.own);
        others.into_iter().all(|member| self.replicas.held(*member) >= op)
    }

    pub(super) fn durability(&self) -> base::Durability {
        self.guard.set().durability
    }

    /// The lease was renewed, as asked for at `asked`.
    pub(super) fn renew(&mut self, asked: Tick, until: Tick, ttl_ms: u64) {
        self.peer_promises.lock().renew(asked, until, ttl_ms);
    }

    /// Writes are held (`Some`: since when), or go on, by the config server's word.
    pub(super) fn fence(&mut self, since: Option<Tick>) {
        self.peer_promises.lock().fence(since);
    }

    pub(super) fn promised_until(&self) -> Option<Tick> {
        self.peer_promises.lock().until(self.guard.set(), self.own)
    }

    pub(super) fn queue(&self) -> Arc<SnapshotQueue> {
        Arc::clone(&self.queue)
    }

    #[cfg(test)]
    pub(super) fn peer_promises(&self) -> SharedPromises {
        self.peer_promises.clone()
    }

    /// Passes the settings of full synchronizations on.
    fn set_limits(&mut self, limits: Limits) {
        if self.limits != Some(limits) {
            self.limits = Some(limits);
            self.queue.set_limits(limits);
        }
    }

    /// Where clients are to be served from now on. Returns whether that is news.
    pub(super) fn move_endpoint(&mut self, endpoint: Option<Endpoint>) -> bool {
        self.bind_tried = None;
        std::mem::replace(&mut self.endpoint, endpoint) != endpoint
    }

    /// Where clients are served at present.
    pub(super) fn served_at(&self) -> Option<SocketAddr> {
        self.bound.map(|bound| bound.endpoint.address)
    }

    pub(super) fn is_bound(&self) -> bool {
        self.bound.is_some()
    }

    /// Whether anybody is served.
    pub(super) fn is_serving(&self) -> bool {
        self.is_bound() || self.serves_proxies
    }

    /// Whether proxies are served from now on. When nobody may be served any more, their connections are closed like all others.
    fn serve_proxies(&mut self, around: &mut Surroundings<'_>, may_serve: bool) {
        if self.serves_proxies && !may_serve {
            around.front.close_clients();
        }
        self.serves_proxies = may_serve && around.sharding.is_some();
    }

    pub(super) fn refuse_write(&self) -> Option<ErrorReply> {
        if self.is_following {
            return Some(FOLLOWING);
        }
        if self.guard.lacks_copy() {
            return Some(NO_COPY);
        }
        self.lacks_replicas.then_some(NO_REPLICAS)
    }

    /// The mastership is over.
    pub(super) fn end(&mut self, around: &mut Surroundings<'_>) {
        self.unbind(around);
        around.keys.commit();
        self.replicas.feed(around.keys.newest_op(), around.env.tick);
        self.replicas.close_all();
        around.env.counters.repl_bytes_out += self.replicas.take_sent();
    }

    /// No client is served any more.
    fn unbind(&mut self, around: &mut Surroundings<'_>) {
        if let Some(bound) = self.bound.take() {
            bound.close(&mut around.front.net);
            around.front.close_clients();
        }
    }

    /// Whether the address of the endpoint leaves this host with the mastership.
    pub(super) fn goes_with_address(&self) -> bool {
        self.endpoint.is_some_and(|endpoint| endpoint.is_vip)
    }

    /// The endpoint is another's to close.
    pub(super) fn release_endpoint(&mut self) -> Option<Bound> {
        self.bound.take()
    }

    /// Whether clients are served where they should be.
    fn is_in_place(&self, settings: &Settings) -> bool {
        self.served_at() == self.endpoint.map(|endpoint| endpoint.address)
            && self.bound.is_none_or(|bound| bound.tls_port == Some(settings.tls_port))
    }

    /// Opens the endpoint, and closes the former one only then. Says why it cannot be opened, when it was tried.
    fn bind(&mut self, around: &mut Surroundings<'_>, now: Tick) -> Option<String> {
        let endpoint = self.endpoint?;
        let pause_ms = match self.bound {
            None => BIND_RETRY_MS,
            Some(former) if former.excludes(endpoint) => REOPEN_RETRY_MS,
            Some(_) => MOVE_RETRY_MS,
        };
        if self.bind_tried.is_some_and(|tried| now.ms_since(tried) < pause_ms) {
            return None;
        }
        self.bind_tried = Some(now);
        if let Some(bound) =
            self.bound.as_mut().filter(|it| it.endpoint.address == endpoint.address)
        {
            return bound.follow_tls(around).err();
        }
        let closed = self.bound.take_if(|former| former.excludes(endpoint));
        if let Some(former) = closed {
            former.close(&mut around.front.net);
        }
        match Bound::open(around, endpoint, self.bound) {
            Ok(bound) => {
                let former = self.bound.replace(bound);
                if let Some(former) = former {
                    let is_kept = former.encrypted == bound.encrypted;
                    let encrypted = former.encrypted.filter(|_| !is_kept);
                    Bound { encrypted, ..former }.close(&mut around.front.net);
                }
                if former.or(closed).is_some() {
                    around.front.close_clients();
                }
                None
            }
            Err(problem) => {
                if let Some(former) = closed {
                    self.bound = Bound::open(around, former.endpoint, None).ok();
                }
                Some(match self.served_at() {
                    Some(former) => format!("{problem}; clients are still served at {former}"),
                    None => problem,
                })
            }
        }
    }

    fn count_replicas(&mut self, settings: &Settings, now: Tick, newest: u64) {
        let wanted = settings.min_replicas_to_write as usize;
        if wanted == 0 || settings.min_replicas_max_lag_seconds == 0 {
            self.lacks_replicas = false;
            return;
        }
        let lag_ms_max = u64::from(settings.min_replicas_max_lag_seconds) * 1000;
        let reports = self.replicas.reports(now, newest);
        let is_good = |report: &&ReplicaReport| report.lag_ms <= lag_ms_max;
        self.good_replicas = reports.iter().filter(is_good).count();
        self.lacks_replicas = self.good_replicas < wanted;
    }
}

/// Goes on with the socket of the master before, if that was on this host; else opens one.
fn listen(
    net: &mut Driver,
    address: SocketAddr,
    options: &TcpOptions,
    acceptor: Option<TlsAcceptor>,
) -> io::Result<ListenerId> {
    match net.take_over(address, options, acceptor.clone(), HANDOVER_PATIENCE) {
        Ok(Some(listener)) => return Ok(listener),
        Ok(None) => {}
        Err(error) => tracing::warn!(%address, %error, "the endpoint was not handed over"),
    }
    match acceptor {
        Some(acceptor) => net.listen_tls(address, options, acceptor),
        None => net.listen(address, options),
    }
}

/// `None`: the master has no TLS port. If there are proxies, that port is theirs, and a node offers TLS at its own port.
fn acceptor(around: &Surroundings<'_>) -> Result<Option<TlsAcceptor>, TlsError> {
    if around.sharding.is_some() { Ok(None) } else { boot::acceptor(around.env.config.settings()) }
}

impl Replication {
    /// What says how fast this master may send images.
    pub(crate) fn snapshot_queue(&self) -> Option<Arc<SnapshotQueue>> {
        match &self.role {
            Role::Master(mastership) => Some(mastership.queue()),
            Role::None | Role::Replica(_) => None,
        }
    }

    /// Bytes that this master has sent to its replicas since the last call.
    pub(crate) fn take_sent(&self) -> u64 {
        match &self.role {
            Role::Master(mastership) => mastership.replicas.take_sent(),
            Role::None | Role::Replica(_) => 0,
        }
    }

    /// Sets whether this master follows a source server, which is then the only writer.
    pub(crate) fn follow_source(&mut self, is_following: bool) {
        if let Role::Master(mastership) = &mut self.role {
            mastership.follow(is_following);
        }
    }

    /// Whether every node that may take over has `op`.
    pub(crate) fn is_held_by_set(&self, op: u64) -> bool {
        matches!(&self.role, Role::Master(mastership) if mastership.is_held_by_all(op))
    }

    /// A reply waits for the replicas, so they must apply records without delay.
    pub(crate) fn note_waiting(&self, now: Tick) {
        if let Role::Master(mastership) = &self.role {
            mastership.replicas.note_waiting(now);
        }
    }

    /// See [`Replicas::feed`].
    #[inline]
    pub(crate) fn feed_replicas(&mut self, committed: u64, now: Tick) {
        if let Role::Master(mastership) = &mut self.role {
            mastership.replicas.feed(committed, now);
        }
    }

    /// See [`Replicas::finish`].
    pub(crate) fn finish_links(&self) {
        if let Role::Master(mastership) = &self.role {
            mastership.replicas.finish();
        }
    }

    /// See [`Replicas::listen`].
    pub(crate) fn listen_to_replicas(&self) {
        if let Role::Master(mastership) = &self.role {
            mastership.replicas.listen();
        }
    }

    /// A master's share of the turn.
    pub(super) fn act_as_master(&mut self, around: &mut Surroundings<'_>, now: Tick) {
        let is_running = matches!(self.data, Data::Running);
        let may_serve = is_running && self.may_act_as_master(now);
        let Role::Master(mastership) = &mut self.role else { return };
        mastership.take_heard(around);
        // A switchover holds writes until the successor has them all.
        let is_fenced = around.env.holds.fence_until.is_some();
        if mastership.guard.waits() || is_fenced || !around.front.blocking.quorums().is_empty() {
            mastership.replicas.note_waiting(now);
        }
        let newest = around.keys.newest_op();
        let full_sync = &around.env.config.settings().full_sync;
        let is_busy = mastership.business.judge(now, around.env.counters.waited_ns);
        mastership.set_limits(limits(full_sync, is_busy));
        mastership.queue.zones.set(full_sync.zone_bytes_per_second, &around.env.remote_nodes);
        for _ in 0..mastership.replicas.close_stalled(awake_clock(), full_sync.stall_ms) {
            self.full_syncs.count_restart(SyncRestart::Stalled(SyncStage::Sending));
        }
        for image in mastership.queue.take_expired(Instant::now()) {
            around.keys.discard(image, usize::MAX);
        }
        mastership.replicas.poll(now, newest);
        mastership.count_replicas(around.env.config.settings(), now, newest);
        if mastership.is_bound() && (!may_serve || mastership.endpoint.is_none()) {
            if !may_serve {
                tracing::warn!(epoch = %self.epoch, "the lease has run out");
            }
            mastership.unbind(around);
        }
        mastership.serve_proxies(around, may_serve);
        if !may_serve {
            return;
        }
        let is_in_place = mastership.is_in_place(around.env.config.settings());
        let problem = if is_in_place { None } else { mastership.bind(around, now) };
        if is_in_place || mastership.is_in_place(around.env.config.settings()) {
            self.error = None;
        } else if let Some(problem) = problem
            && self.error.as_ref() != Some(&problem)
        {
            tracing::error!(problem, "the endpoint cannot be opened");
            self.error = Some(problem);
        }
    }
}
