//! This node as a replica of Redis: what REPLICAOF begins, and REPLICAOF NO ONE ends.
//!
//! ```text
//!   Idle --a second--> Talking (link thread) --Continue-----------------------------> Connected
//!    ^                    |      |-----------Image--> Loading (second store) --swap--> |
//!    |                    |      `- in an instance -> Replacing (key by key, log) ----> |
//!    `---- it failed -----'------------ closed, or silent for repl-timeout ------------'
//! ```
//!
//! Invariants
//! - The data is that of one instant of the master's history, of which the stream's offset tells: an image replaces it only
//!   when it was loaded as a whole.
//! - Bytes of the master are relayed when their commands have run; those of an open transaction after its end.
//! - The log begins anew with the image, by one step (`Directory::start_over`). In an instance the log goes on, and has the keys
//!   of the image as ops of their own: its other nodes read it.

mod follow;
mod stop;

use std::path::PathBuf;
use std::time::Duration;

use base::{Tick, UnixMs};
use image::FileLoader;
use net::Token;
use protocol::message::SourceStop;
use remote::Login;
use store::Store;

use super::link::{Attached, Link, Request, Stage};
use super::unpack::{Batch, Unpacking};
use crate::blocking::ROLE_CHANGED;
use crate::boot;
use crate::clock::monotonic_clock;
use crate::config::Settings;
use crate::facts::MasterFacts;
use crate::frontend::Frontend;
use crate::interop::follower::Follower;
use crate::keyspace::Keyspace;
use crate::surroundings::Surroundings;

/// Pause before the master is asked again.
const RETRY_MS: u64 = 1000;
/// An image on its way into a store of its own.
#[derive(Debug)]
struct Loading {
    attached: Attached,
    id: String,
    offset: u64,
    image: PathBuf,
    loader: Box<FileLoader>,
    store: Box<Store>,
    newline_at: Tick,
    /// For `key-load-delay`.
    delayed_until: Tick,
}

/// An image whose keys go through the log.
#[derive(Debug)]
struct Replacing {
    attached: Attached,
    id: String,
    offset: u64,
    image: PathBuf,
    unpacking: Unpacking,
    batch: Batch,
    newline_at: Tick,
}

#[derive(Debug)]
enum Phase {
    /// Until the next try.
    Idle {
        until: Tick,
    },
    Talking {
        link: Link,
        image: PathBuf,
    },
    Loading(Loading),
    Replacing(Replacing),
    Connected(Token),
}

/// A node's master that speaks the protocol of Redis.
#[derive(Debug)]
pub(crate) struct Sink {
    host: String,
    port: u16,
    phase: Phase,
    /// Bytes of commands that have run, or were queued, and are not relayed yet.
    pending: Vec<u8>,
    /// What the stream has selected.
    db: u16,
    /// The master asked how far we are.
    pub(crate) owes_ack: bool,
    acked_at: Tick,
    down_since: Tick,
    /// Images asked for, to give each a file of its own.
    images: u64,
    /// User and password, where these are not settings: the node is the master of an instance.
    login: Option<(String, String)>,
    /// Why it is not connected.
    problem: Option<String>,
    stopped: Option<SourceStop>,
}

impl Sink {
    fn new(host: String, port: u16) -> Sink {
        let now = monotonic_clock();
        Sink {
            host,
            port,
            phase: Phase::Idle { until: now },
            pending: Vec::new(),
            db: 0,
            owes_ack: false,
            acked_at: now,
            down_since: now,
            images: 0,
            login: None,
            problem: None,
            stopped: None,
        }
    }

    /// The data belongs to an instance: it goes through the log.
    pub(super) fn log_in_as(&mut self, login: (String, String)) {
        self.login = Some(login);
    }

    /// Whether keys of an image are on their way through the log.
    pub(super) fn is_replacing(&self) -> bool {
        matches!(self.phase, Phase::Replacing(_))
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.problem.clone()
    }

    /// How much of an image is here: half of the way is to receive it, half to load it.
    pub(super) fn percent(&self) -> u8 {
        let half = |done: u64, total: u64| {
            u8::try_from(done.min(total) * 50 / total.max(1)).expect("at most 50")
        };
        match &self.phase {
            Phase::Idle { .. } => 0,
            Phase::Talking { link, .. } => {
                let (here, total) = link.received();
                half(here, total)
            }
            Phase::Loading(loading) => {
                50 + half(loading.loader.bytes_read(), loading.loader.bytes_total())
            }
            Phase::Replacing(replacing) => {
                let (done, total) = replacing.unpacking.progress();
                50 + half(done, total)
            }
            Phase::Connected(_) => 100,
        }
    }

    /// Whether it follows this master, or tries to.
    pub(crate) fn is_of(&self, host: &str, port: u16) -> bool {
        self.host == host && self.port == port && self.stopped.is_none()
    }

    /// The connection of the master, while its stream comes.
    pub(crate) fn master(&self) -> Option<Token> {
        match &self.phase {
            Phase::Connected(token) => Some(*token),
            Phase::Idle { .. }
            | Phase::Talking { .. }
            | Phase::Loading(_)
            | Phase::Replacing(_) => None,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.master().is_some()
    }

    /// Whether the executor has work here without being woken.
    pub(crate) fn is_busy(&self, now: Tick) -> bool {
        match &self.phase {
            Phase::Loading(loading) => loading.delayed_until <= now,
            Phase::Replacing(_) => true,
            Phase::Idle { .. } | Phase::Talking { .. } | Phase::Connected(_) => false,
        }
    }

    /// Whether an image is on its way into memory, while the data so far is served.
    pub(crate) fn is_loading(&self, settings: &Settings) -> bool {
        match &self.phase {
            Phase::Loading(_) | Phase::Replacing(_) => true,
            Phase::Talking { link, .. } => {
                settings.sync.loads_diskless && link.stage() == Stage::Sync
            }
            Phase::Idle { .. } | Phase::Connected(_) => false,
        }
    }

    fn retry(&mut self, why: &str) {
        let now = monotonic_clock();
        if self.is_up() {
            tracing::info!("Connection with master lost.");
            self.down_since = now;
        }
        tracing::warn!(master = %self.host, port = self.port, "{why}");
        self.pending.clear();
        self.problem = Some(why.to_owned());
        self.phase = Phase::Idle { until: now.plus_ms(RETRY_MS) };
    }

    /// What INFO and ROLE tell.
    pub(crate) fn facts(&self, front: &Frontend, now: UnixMs) -> MasterFacts {
        let heard = self.master().and_then(|master| front.clients.get(master));
        let silent = heard.map(|session| now.0.saturating_sub(session.active_at.0) / 1000);
        let (state, received) = match &self.phase {
            Phase::Idle { .. } => ("connect", None),
            Phase::Talking { link, .. } => match link.stage() {
                Stage::Connecting => ("connecting", None),
                Stage::Handshake => ("handshake", None),
                Stage::Sync => ("sync", Some(link.received())),
            },
            Phase::Loading(loading) => {
                let bytes = loading.loader.bytes_total();
                ("sync", Some((bytes, bytes)))
            }
            Phase::Replacing(replacing) => {
                let (_, bytes) = replacing.unpacking.progress();
                ("sync", Some((bytes, bytes)))
            }
            Phase::Connected(_) => ("connected", None),
        };
        MasterFacts {
            host: self.host.clone(),
            port: self.port,
            state,
            silent_seconds: silent,
            received,
            unread: self
                .master()
                .map_or(0, |master| front.net.input_length(master) + self.pending.len()),
            down_seconds: monotonic_clock().ms_since(self.down_since) / 1000,
        }
    }
}

impl Follower {
    /// What a link to `host`:`port` begins with; it names no place for an image yet. `login`: other than by the settings.
    pub(super) fn request(
        &self,
        around: &Surroundings<'_>,
        (host, port): (String, u16),
        login: Option<(String, String)>,
    ) -> Result<Request, String> {
        let (settings, stream) = (around.env.config.settings(), around.keys.stream());
        let tls = settings.tls_links.replication.then(|| boot::connector(settings)).transpose();
        let tls = tls.map_err(|error| error.to_string())?;
        // Where we are served in the way in which we follow.
        let own_port = if tls.is_some() { settings.tls_port } else { settings.port };
        let listening_port = match settings.replica_announce_port {
            0 => own_port,
            port => port,
        };
        // The master of an instance serves at an endpoint that moves, and may be gone from there tomorrow. Sentinel turns whatever
        // answers at a replica's address into a replica (sentinelRefreshInstanceInfo: +convert-to-slave), and forgets no address. A
        // replica that names no port is shown with port 0, as `redis-cli --replica` is, and Sentinel never connects to that
        // (sentinelReconnectInstance; before Redis 3.2 it does not even note such a replica).
        let is_instance = login.is_some();
        let announced_ip = settings.replica_announce_ip.clone();
        let (user, password) =
            login.unwrap_or_else(|| (settings.masteruser.clone(), settings.masterauth.clone()));
        let timeout = Duration::from_secs(u64::from(settings.repl_timeout_seconds));
        let source = settings.sync.bind_source_addr.clone();
        Ok(Request {
            login: Login { host, port, tls, tls_name: None, user, password, timeout, source },
            listening_port: (!is_instance).then_some(listening_port),
            announced_ip: if is_instance { String::new() } else { announced_ip },
            id: stream.id().to_owned(),
            offset: stream.offset(),
            image: PathBuf::new(),
            is_failover: self.is_handing_over(),
            is_diskless: settings.sync.loads_diskless,
        })
    }

    /// REPLICAOF: from now on the data is that of the node at `host`:`port`.
    /// `db` is selected in the stream where this node stands, if it is of the same history.
    pub(crate) fn follow_redis(
        &mut self,
        around: &mut Surroundings<'_>,
        host: String,
        port: u16,
        db: u16,
    ) {
        tracing::info!(
            "Before turning into a replica of {host}:{port}, the history up to here is kept."
        );
        self.leave_master(around.front);
        let db = self.sink.take().map_or(db, |sink| sink.db);
        self.sink = Some(Box::new(Sink { db, ..Sink::new(host, port) }));
        around.keys.set_replica(true);
        around.keys.stream_mut().relay(db);
        around.env.oom.follow_role(around.env.config.settings(), true);
        around.front.unblock_all(ROLE_CHANGED);
    }

    /// Whether this is the connection of the master that this node follows as a replica of Redis.
    pub(crate) fn is_master_link(&self, token: Token) -> bool {
        self.sink.as_ref().is_some_and(|sink| sink.master() == Some(token))
    }

    /// REPLICAOF NO ONE: the data is this node's own, and the history goes on under a new name.
    pub(crate) fn lead_alone(&mut self, around: &mut Surroundings<'_>) {
        self.leave_master(around.front);
        if self.sink.take().is_some() {
            tracing::info!("MASTER MODE enabled");
            around.env.oom.follow_role(around.env.config.settings(), false);
            around.keys.set_replica(false);
            around.keys.stream_mut().lead();
            around.front.close_replicas();
        }
    }

    /// Ends the link to the master, of which something could not be done here. The data is of no history any more, and a
    /// history that nobody has is continued by nobody: whomever this node follows next begins with an image.
    pub(crate) fn ask_for_image(&mut self, around: &mut Surroundings<'_>) {
        around.keys.stream_mut().rename();
        around.front.close_replicas();
        self.leave_master(around.front);
    }

    /// The replication ID, offset and selected database to keep for the next start. `None`: no replication stream is open.
    pub(crate) fn replication_past(&self, keys: &Keyspace) -> Option<(String, u64, u16)> {
        let stream = keys.stream();
        let db = self.sink.as_ref().map_or(0, |sink| sink.db);
        stream.is_open().then(|| (stream.id().to_owned(), stream.offset(), db))
    }

    pub(super) fn leave_master(&self, front: &mut Frontend) {
        if let Some(master) = self.sink.as_ref().and_then(|sink| sink.master()) {
            front.close(master);
        }
    }
}
