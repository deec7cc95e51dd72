//! Everything the executor owns besides the data itself.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use acl::Acl;
use base::{Tick, UnixMs};
use net::{Address, Detached, Driver, ListenerId, Pace, TcpOptions, Token};
use replication::slots::SlotsRequest;
use tracing::warn;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use crate::access::Access;
use crate::barrier::Barrier;
use crate::blocking::Blocking;
use crate::client::{Clients, Counted, Session};
use crate::client_list::counted_output;
use crate::clock::{Clock, monotonic_clock, wall_clock};
use crate::config::{Config, ShutdownWords};
use crate::cuts::Drawer;
use crate::defrag::Defrag;
use crate::departure::Departure;
use crate::disk::DiskWatch;
use crate::eviction::Eviction;
use crate::info::Facts;
use crate::input::Input;
use crate::instance::InstanceSettings;
use crate::interop::{Adoption, Failover, Sink, Source};
use crate::journal;
use crate::keyspace::{Keyspace, Wanted};
use crate::latency::LatencyMonitor;
use crate::limits::Limits;
use crate::listeners::Listeners;
use crate::metrics::Metrics;
use crate::migrations::Migrations;
use crate::moves::Moves;
use crate::oom::OomScore;
use crate::persist::checkpoint::CheckpointRequests;
use crate::pubsub::{MessageBus, PubSub};
use crate::refusals::Refusals;
use crate::removals::Removals;
use crate::replicate::{Ask, Replication};
use crate::script::Scripts;
use crate::sharding::Sharding;
use crate::slowlog::Slowlog;
use crate::stats::Stats;
use crate::stopper::Stopper;
use crate::top_keys::TopKeys;
use crate::tracking::Tracking;

/// Connections at the node address that are not served as clients: agents and replicas are few, and a proxy says at once for whom
/// it speaks.
const PEERS_COUNT_MAX: usize = 1024;
/// The same at the socket for proxies, so that however many begin there at once, there is room for the agent.
const LINKS_COUNT_MAX: usize = 768;

/// The node: what commands of the kind `Handler::Node` may reach.
#[derive(Debug)]
pub struct Node {
    pub net: Driver,
    pub clients: Clients,
    pub limits: Limits,
    pub pubsub: PubSub,
    /// Messages from and for the other nodes of an instance with several shards.
    pub(crate) bus: MessageBus,
    /// Clients that are shown every command, in the order in which they came.
    pub(crate) monitors: Vec<Token>,
    /// Client-side caching.
    pub tracking: Tracking,
    pub holds: Holds,
    /// Users, and what was denied to them.
    pub acl: Acl,
    /// Who may connect.
    pub(crate) access: Access,
    /// Where clients are accepted, if the node decides that itself.
    pub listeners: Option<Listeners>,
    /// Data is being read from disk: only commands with the flag `loading` run.
    pub is_loading: bool,
    /// Set to end the executor after this turn.
    pub shutdown: Option<Shutdown>,
    /// Set while the node waits for its replicas before it ends.
    pub(crate) departure: Option<Departure>,
    /// How the node ends, as SHUTDOWN or the settings for a signal say it.
    pub(crate) ending: ShutdownWords,
    /// The wish of a signal that the node shall end.
    pub(crate) stopper: Option<Stopper>,
    pub(crate) oom: OomScore,
    pub counters: Stats,
    pub config: Config,
    pub scripts: Scripts,
    /// Keys on their way to other servers.
    pub(crate) migrations: Migrations,
    pub slowlog: Slowlog,
    pub latency: LatencyMonitor,
    /// Which keys are used most, and which are largest.
    pub(crate) top_keys: TopKeys,
    pub(crate) defrag: Defrag,
    pub(crate) metrics: Metrics,
    /// What has taken many keys at once.
    pub(crate) removals: Removals,
    pub facts: Facts,
    pub saving: Saving,
    /// What a command has asked for behind the checkpoint that runs.
    pub save_next: Option<SaveKind>,
    /// Requests for checkpoints.
    pub checkpoints: Arc<CheckpointRequests>,
    /// The node's part in its cluster; `None`: it belongs to none.
    pub replication: Option<Box<Replication>>,
    /// Which shard has which slots; `None`: this one has them all, and no command is asked for its slots.
    pub(crate) sharding: Option<Box<Sharding>>,
    /// Slots on their way to or from another shard.
    pub(crate) moves: Moves,
    /// Draws cuts while this node is the master of the first shard.
    pub(crate) drawer: Drawer,
    /// Settings are those of an instance, and change in its config servers. `None`: they are this node's own.
    pub(crate) instance: Option<Box<InstanceSettings>>,
    /// Replicas of Redis that follow this node.
    pub(crate) source: Source,
    /// The master of Redis that this node follows.
    pub(crate) sink: Option<Box<Sink>>,
    /// Whose data the instance takes over.
    pub(crate) adoption: Option<Box<Adoption>>,
    /// The role is about to be handed to a replica.
    pub(crate) failover: Option<Failover>,
    /// Who was to be the master instead of this node has said no.
    pub(crate) is_refused: bool,
    /// The op at which the checkpoint stands that is being made.
    pub(crate) round_op: Option<u64>,
    /// The checkpoint that is being made shall not be made (BGSAVE CANCEL).
    pub(crate) save_cancelled: bool,
    /// DEBUG SET-ACTIVE-EXPIRE: whether due keys are looked for.
    pub is_active_expire_on: bool,
    /// DEBUG PAUSE-CRON: no periodic work is done.
    pub is_cron_paused: bool,
    /// The error that the running command ends with was counted when it arose.
    pub(crate) is_error_counted: bool,
    /// When the running command began, the data took more than `maxmemory`, and no key might go.
    pub(crate) is_full: bool,
    pub(crate) eviction: Eviction,
    /// Replies that wait for the log.
    pub(crate) barrier: Barrier,
    pub(crate) clock: Clock,
    /// How the log's disk does.
    pub(crate) disk: DiskWatch,
    pub(crate) failed_handshakes: Refusals,
    pub(crate) web_requests: Refusals,
    pub(crate) refused: Refusals,
    /// Wall time of the turn.
    pub now: UnixMs,
    /// When the running command began.
    pub tick: Tick,
    /// Clients whose output changed in this turn.
    pub(crate) touched: Vec<Token>,
    /// What commands asked to be done to other clients, after the command.
    pub(crate) requests: Vec<Request>,
}

/// Checkpoints on demand: a command makes it `Wanted`, who writes checkpoints does the rest and ends with
/// [`Node::saved`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Saving {
    /// There is no directory to write to.
    #[default]
    Unavailable,
    Idle,
    Wanted(SaveKind),
    Running(SaveKind),
}

/// What a checkpoint is for. They are all alike; INFO tells them apart as Redis does its RDB files and AOF rewrites.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SaveKind {
    /// SAVE, BGSAVE, a save point, a replica that needs everything.
    Snapshot,
    /// BGREWRITEAOF, or the log has become long: it is cut behind the checkpoint.
    Rewrite,
}

/// How the executor shall end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shutdown {
    /// Everything acknowledged is on disk first.
    Clean,
}

/// Why commands wait: they are held without error until released or timed out.
#[derive(Clone, Debug, Default)]
pub struct Holds {
    /// The switchover fence; holds writes. A lease that was granted before it must run out within it, and leases
    /// know no steps of the wall clock.
    pub fence_until: Option<Tick>,
    /// CLIENT PAUSE.
    pub pause: Option<Pause>,
    /// The node waits for its replicas before it ends; holds writes.
    pub is_departing: bool,
    /// FAILOVER; holds writes.
    pub is_failing_over: bool,
    /// Which slots the shard has from now on is not in the log yet; holds writes, which would be before it there.
    pub(crate) owes_slots: bool,
    /// A cut is being drawn through the logs of all shards; holds writes.
    pub(crate) cut_until: Option<Tick>,
}

/// CLIENT PAUSE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pause {
    pub until: UnixMs,
    /// `ALL`; else only commands that may write.
    pub is_all: bool,
}

impl Holds {
    pub(crate) fn is_empty(&self) -> bool {
        self.fence_until.is_none()
            && self.pause.is_none()
            && !self.is_departing
            && !self.is_failing_over
            && !self.owes_slots
            && self.cut_until.is_none()
    }

    /// Whether commands that may write wait. Nothing then changes the data: no expiry, no eviction.
    pub fn hold_writes(&self) -> bool {
        !self.is_empty()
    }

    pub(crate) fn hold_all(&self) -> bool {
        self.pause.is_some_and(|pause| pause.is_all)
    }

    /// Whether somebody elsewhere counts on it that the log does not grow: what would be written for clients that wait for a key
    /// (BLPOP) must wait as well.
    pub(crate) fn hold_log(&self) -> bool {
        self.fence_until.is_some() || self.cut_until.is_some()
    }

    /// When the first of those ends that must end in time.
    pub(crate) fn earliest_end(&self) -> Option<Tick> {
        self.fence_until.into_iter().chain(self.cut_until).min()
    }

    /// Drops what has timed out.
    pub(crate) fn expire(&mut self, now: UnixMs, tick: Tick) {
        self.fence_until = self.fence_until.filter(|until| *until > tick);
        self.cut_until = self.cut_until.filter(|until| *until > tick);
        self.pause = self.pause.filter(|pause| pause.until > now);
    }
}

/// Done by the shell when the command that asked has ended.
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
    /// The connection becomes the link of a replica.
    Attach(Token, Box<Ask>),
    /// The connection becomes that of a master that copies slots.
    Give(Token, Box<SlotsRequest>),
}

impl Node {
    pub fn new(net: Driver, limits: Limits) -> Node {
        let checkpoints = Arc::new(CheckpointRequests::new(net.wake_handle()));
        Node {
            checkpoints,
            replication: None,
            sharding: None,
            moves: Moves::default(),
            drawer: Drawer::default(),
            instance: None,
            net,
            clients: Clients::default(),
            limits,
            pubsub: PubSub::default(),
            bus: MessageBus::default(),
            monitors: Vec::new(),
            tracking: Tracking::default(),
            holds: Holds::default(),
            acl: Acl::default(),
            access: Access::default(),
            listeners: None,
            is_loading: false,
            shutdown: None,
            departure: None,
            ending: ShutdownWords::default(),
            stopper: None,
            oom: OomScore::default(),
            counters: Stats::default(),
            config: Config::default(),
            scripts: Scripts::default(),
            migrations: Migrations::default(),
            slowlog: Slowlog::default(),
            latency: LatencyMonitor::default(),
            top_keys: TopKeys::default(),
            defrag: Defrag::default(),
            metrics: Metrics::new(monotonic_clock()),
            removals: Removals::default(),
            facts: Facts::new(wall_clock()),
            saving: Saving::default(),
            save_next: None,
            source: Source::default(),
            sink: None,
            adoption: None,
            failover: None,
            is_refused: false,
            round_op: None,
            save_cancelled: false,
            is_active_expire_on: true,
            is_cron_paused: false,
            is_error_counted: false,
            is_full: false,
            eviction: Eviction::default(),
            barrier: Barrier::default(),
            clock: Clock::default(),
            disk: DiskWatch::default(),
            failed_handshakes: Refusals::new(
                "no secure connection to a client: its TLS handshake failed",
            ),
            web_requests: Refusals::new(
                "connection closed: it speaks HTTP, maybe on behalf of an attacker",
            ),
            refused: Refusals::new("the access rules of the instance refuse clients"),
            now: UnixMs(0),
            tick: Tick(0),
            touched: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// Lets a new connection in, or not.
    pub(crate) fn welcome(&mut self, token: Token, peer: Address, listener: ListenerId) {
        if self.is_node_address(listener) {
            let is_link = matches!(peer, Address::Unix(_));
            self.welcome_peer(token, peer, if is_link { LINKS_COUNT_MAX } else { PEERS_COUNT_MAX });
        } else {
            self.welcome_client(token, peer);
        }
    }

    /// Connections at the node address count apart from clients: a full node must still be led.
    fn welcome_peer(&mut self, token: Token, peer: Address, count_max: usize) {
        if self.clients.peers() >= count_max {
            warn!(%peer, "too many connections at the node address");
            return self.net.close(token);
        }
        let local = self.net.local(token).unwrap_or_else(|| peer.clone());
        self.clients.insert(token, peer, local, self.now).is_internal = true;
        self.clients.count_as(token, Counted::Peer);
    }

    /// Lets in the next peer whose handshake was made by another thread; it has something to say.
    pub(crate) fn welcome_arrival(&mut self) -> Option<Token> {
        loop {
            let Detached { stream, input, .. } = self.replication.as_ref()?.next_arrival()?;
            match self.net.adopt(stream, &TcpOptions::default()) {
                Ok(token) => {
                    self.net.put_input(token, input, 0);
                    let Some(peer) = self.net.peer(token) else { continue };
                    self.welcome_peer(token, peer, PEERS_COUNT_MAX);
                    return Some(token);
                }
                Err(error) => warn!(%error, "a peer was lost at once"),
            }
        }
    }

    fn welcome_client(&mut self, token: Token, peer: Address) {
        let refusal = if self.clients.count() >= self.limits.maxclients {
            self.counters.rejected_connections += 1;
            Some(ErrorReply::TOO_MANY_CLIENTS)
        } else if self.limits.is_protected
            && self.acl.default_user().needs_no_password()
            && !peer.is_local()
            && !self.access.names(&peer)
        {
            self.counters.denied_connections += 1;
            Some(ErrorReply::PROTECTED)
        } else if self.is_tls_only() {
            self.counters.denied_connections += 1;
            Some(crate::access::TLS_ONLY)
        } else {
            None
        };
        if let Some(error) = refusal {
            if self.net.is_encrypted(token) {
                // Nothing can be said before the handshake, and nobody shall make the node wait for that.
                return self.net.close(token);
            }
            if let Some(output) = self.net.output(token) {
                ReplyWriter::new(output.buffer(), Protocol::Resp2).error(&error);
                output.release();
            }
            self.net.close_after_flush(token);
            return;
        }
        self.counters.accepted_connections += 1;
        let local = self.net.local(token).unwrap_or_else(|| peer.clone());
        self.net.set_paced(token, true);
        self.net.keep_input(token);
        let session = self.clients.insert(token, peer, local, self.now);
        session.start_as_default(&self.acl);
        if session.is_authenticated {
            self.net.set_known(token);
        }
    }

    /// Makes what the executor, its sockets, the data and the log read at every step equal to the
    /// configuration.
    pub fn configure(&mut self, keys: &mut Keyspace) {
        let settings = self.config.settings();
        self.slowlog.shrink(settings.slowlog_max_len);
        self.net.set_keepalive(Duration::from_secs(u64::from(settings.tcp_keepalive_seconds)));
        self.net.set_pace(Pace::new(settings.client_bytes_per_second));
        if let Some(log) = keys.log() {
            let log = log.log();
            log.set_policy(settings.appendfsync.policy());
            log.set_retention(settings.retention);
            log.set_margin(settings.disk_margin);
        }
        self.limits = Limits::of(settings);
        self.scripts
            .set_memory_max(usize::try_from(settings.lua_memory_limit).unwrap_or(usize::MAX));
        self.clients.measure_anew();
        let gives_back = self.config.get("jemalloc-bg-thread") == Some("yes");
        if !store::memory::give_back_in_background(gives_back) {
            tracing::warn!("the allocator has no threads: freed memory may stay with this process");
        }
        self.acl.configure(settings.acl_pubsub_opens, settings.acllog_max_len);
        journal::set_level(settings.loglevel);
        self.scripts.offers_deprecated = settings.process.lua_offers_deprecated;
        self.scripts.functions.offers_deprecated = settings.process.lua_offers_deprecated;
        let stream = keys.stream_mut();
        stream.unlinks_expired = settings.lazyfree_lazy_expire;
        stream.unlinks_evicted = settings.lazyfree_lazy_eviction;
        let store = keys.store_mut();
        store.set_thresholds(settings.thresholds());
        store.set_access(settings.access(self.now));
        keys.set_wanted(Wanted::parse(&settings.notify_keyspace_events));
    }

    /// A checkpoint is complete, or failed for the reason given; answers SAVE, and lets those try again that waited
    /// for its end.
    pub fn saved(&mut self, outcome: Result<(), &str>) {
        let kind = match self.saving {
            Saving::Wanted(kind) | Saving::Running(kind) => kind,
            Saving::Unavailable | Saving::Idle => SaveKind::Snapshot,
        };
        self.saving = self.save_next.take().map_or(Saving::Idle, Saving::Wanted);
        self.round_op = None;
        let facts = &mut self.facts.persistence;
        facts.last_try_at = self.now;
        (facts.save_keys_done, facts.save_keys_total) = (0, 0);
        let started_at = facts.save_started_at.take().unwrap_or(self.now);
        facts.last_save_failed = outcome.is_err();
        if outcome.is_ok() {
            let seconds = self.now.0.saturating_sub(started_at.0) / 1000;
            match kind {
                SaveKind::Snapshot => {
                    facts.last_save_seconds = Some(seconds);
                    facts.saves += 1;
                }
                SaveKind::Rewrite => {
                    facts.last_rewrite_seconds = Some(seconds);
                    facts.rewrites += 1;
                }
            }
        }
        self.answer_savers(kind, outcome.err());
    }

    /// A snapshot that was to be made next is not to be made.
    pub(crate) fn forget_save(&mut self, why: &str) {
        if self.save_next == Some(SaveKind::Snapshot) {
            self.save_next = None;
        } else {
            self.saving = Saving::Idle;
        }
        self.answer_savers(SaveKind::Snapshot, Some(why));
    }

    /// Answers SAVE, and lets those try again that waited for the end of a checkpoint.
    fn answer_savers(&mut self, kind: SaveKind, problem: Option<&str>) {
        let error = problem.map(|reason| ErrorReply::from(format!("ERR {reason}")));
        for session in self.clients.iter() {
            let token = session.token;
            match session.blocked.as_ref().map(|parked| parked.command.spec.name) {
                Some("save") if kind == SaveKind::Snapshot => {
                    self.requests.push(Request::Unblock { token, error: error.clone() });
                }
                Some("debug") => self.requests.push(Request::Rerun(token)),
                _ => {}
            }
        }
    }

    /// A checkpoint was given up, as nobody wants it any more: neither a success nor a failure.
    pub(crate) fn save_dropped(&mut self, why: &str) {
        self.answer_savers(SaveKind::Snapshot, Some(why));
        self.saving = self.save_next.take().map_or(Saving::Idle, Saving::Wanted);
        self.round_op = None;
        let facts = &mut self.facts.persistence;
        facts.save_started_at = None;
        (facts.save_keys_done, facts.save_keys_total) = (0, 0);
    }

    /// Whether data is read from disk, or comes from a master while other data is served.
    pub(crate) fn is_loading_anything(&self) -> bool {
        self.is_loading || self.is_loading_aside()
    }

    /// Whether data comes from a master while other data is served.
    #[inline]
    pub(crate) fn is_loading_aside(&self) -> bool {
        self.sink.as_ref().is_some_and(|sink| sink.is_loading(self.config.settings()))
    }

    /// Whether at `tick` nothing may change but by the command of a client: no expiry, no eviction.
    #[inline]
    pub(crate) fn is_still(&self, tick: Tick) -> bool {
        let replication = self.replication.as_ref();
        self.is_loading
            || self.holds.hold_writes()
            || replication.is_some_and(|replication| replication.refuse_write(tick).is_some())
    }

    /// Whether a master may write a mark at `tick`: not while no op may come behind those that there are. It may while clients are
    /// refused for want of replicas, as a mark changes nothing.
    pub(crate) fn may_mark(&self, keys: &Keyspace, tick: Tick) -> bool {
        let is_log_ready = keys.log().is_some() && keys.is_log_sound() && !keys.is_abandoned();
        let is_held = self.is_loading || self.holds.hold_writes();
        let replication = self.replication.as_ref();
        is_log_ready && !is_held && replication.is_some_and(|role| role.may_mark(tick))
    }

    /// Notes why a connection failed; of a handshake the log tells.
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

    /// Something was appended for a client that has asked for more than replies. Who then leaves more unread than its
    /// hard limit hears nothing more, and is closed when the running command has ended: a single command can say more
    /// than the memory holds.
    #[inline]
    pub(crate) fn bound_told(&mut self, token: Token, is_subscribed: bool) {
        let bound = self.limits.output(is_subscribed).hard_bytes;
        if bound > 0 && counted_output(self.net.output_pending(token), is_subscribed) > bound {
            self.silence(token);
        }
    }

    #[cold]
    fn silence(&mut self, token: Token) {
        if self.clients.is_proxied(token) {
            return;
        }
        let pending = self.net.output_pending(token);
        // The session of the running client is not here.
        let client = self.clients.get(token).map(|session| session.id.0);
        tracing::warn!(client, pending, "client closed: it does not read what it is told");
        self.counters.output_limit_closed += 1;
        self.net.mute(token);
        self.close(token);
    }

    /// Whether this listener is for the cluster's own traffic.
    pub(crate) fn is_node_address(&self, listener: ListenerId) -> bool {
        self.replication.as_ref().is_some_and(|replication| replication.is_node_address(listener))
    }

    /// Closes all clients of the endpoint at once, those included that are only waiting for their last replies:
    /// nothing that they were still to hear is sent.
    pub(crate) fn close_clients(&mut self) {
        self.barrier.clear();
        self.migrations.abandon();
        let clients = self.clients.iter().filter(|session| !session.is_internal);
        self.requests.extend(clients.map(|session| Request::Close(session.token)));
    }

    /// Closes clients that wait for the fate of what they have written behind `op`: they are to look what became of it.
    pub(crate) fn close_writers(&mut self, op: u64) {
        let is_writer = |session: &&Session| !session.is_internal && session.waits_for_op > op;
        let writers = self.clients.iter().filter(is_writer);
        self.requests.extend(writers.map(|session| Request::Close(session.token)));
    }

    /// The newest op whose replies may leave: by `appendfsync`, and by the durability of the instance.
    #[inline]
    pub(crate) fn passed_op(&mut self, keys: &Keyspace) -> u64 {
        let here = keys.passed_op();
        match &mut self.replication {
            Some(replication) => replication.pass(here, keys.wants_fsync()),
            None => here,
        }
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

    /// Ends every parked command, as the node changes its role.
    pub fn unblock_all(&mut self, error: ErrorReply) {
        self.migrations.abandon();
        self.requests.push(Request::UnblockAll(error));
    }

    /// Where to append something for a client other than the running one.
    pub fn output(&mut self, token: Token) -> Option<ReplyWriter<'_>> {
        let protocol = self.clients.get(token)?.protocol;
        self.touch(token);
        Some(ReplyWriter::new(self.net.output(token)?.buffer(), protocol))
    }

    /// Lists the client among those whose output is looked at before the turn ends.
    #[inline]
    pub(crate) fn touch(&mut self, token: Token) {
        if let Some(client) = self.clients.client(token)
            && !client.is_touched
        {
            client.is_touched = true;
            self.touched.push(token);
        }
    }
}

/// The surroundings of one command. The fields are apart so that a value can be borrowed from
/// `keys` while it is written to `reply`.
#[derive(Debug)]
pub struct Turn<'a> {
    pub keys: &'a mut Keyspace,
    pub reply: ReplyWriter<'a>,
    pub session: &'a mut Session,
}

/// The surroundings of a command that needs the node.
#[derive(Debug)]
pub struct NodeTurn<'a> {
    pub turn: Turn<'a>,
    pub node: &'a mut Node,
    pub(crate) blocking: &'a mut Blocking,
    /// What other clients have sent, and is parsed already: for a command that lasts, as others are served meanwhile.
    pub(crate) later: &'a mut [Input],
}

impl NodeTurn<'_> {
    /// Every client, the running one included.
    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.node.clients.iter().chain([&*self.turn.session])
    }

    /// Whether clients may not write because this node follows another one.
    pub(crate) fn is_read_only(&self) -> bool {
        self.turn.keys.is_replica() && self.node.config.settings().replica_read_only
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_the_wall_clock_does_not_end_a_fence() {
        let fence_until = Some(Tick(0).plus_ms(5_000));
        let until = UnixMs(1_000_000);
        let pause = Some(Pause { until, is_all: true });
        let mut holds = Holds { fence_until, pause, ..Holds::default() };
        holds.expire(UnixMs(2_000_000), Tick(0).plus_ms(4_999));
        assert!(holds.hold_writes() && !holds.hold_all(), "the pause is over, the fence is not");
        holds.expire(UnixMs(0), Tick(0).plus_ms(5_000));
        assert!(holds.is_empty());
    }
}
