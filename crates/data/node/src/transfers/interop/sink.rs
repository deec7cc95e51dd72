//! This node as a replica of Redis: what REPLICAOF begins, and REPLICAOF NO ONE ends.
//!
//! ```text
//!   Idle --a second--> Talking (link thread) --Continue-----------------------------> Connected
//!    ^                    |      `-----------Image--> Loading (second store) --swap--> |
//!    `---- it failed -----'------------ closed, or silent for repl-timeout ------------'
//! ```
//!
//! Invariants
//! - The data is that of one instant of the master's history, of which the stream's offset tells: an image replaces it only
//!   when it was loaded as a whole.
//! - Bytes of the master are relayed when their commands have run; those of an open transaction after its end.
//! - The log begins anew with the image, by one step (`Directory::start_over`).

mod follow;
mod stop;

use std::path::PathBuf;
use std::time::Duration;

use base::{Tick, UnixMs};
use image::FileLoader;
use net::Token;
use remote::Login;
use store::Store;

use super::link::{Attached, Link, Request, Stage};
use crate::basics::boot;
use crate::basics::clock::monotonic_clock;
use crate::basics::config::Settings;
use crate::clients::blocking::ROLE_CHANGED;
use crate::clients::frontend::Frontend;
use crate::context::status::MasterFacts;
use crate::data::keyspace::Keyspace;
use crate::persistence::parts::Surroundings;
use crate::transfers::interop::follower::Follower;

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
    /// Names the write at which the node has stopped following.
    pub(super) failure: Option<String>,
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
            failure: None,
        }
    }

    /// Whether it follows this master, or tries to.
    pub(crate) fn is_of(&self, host: &str, port: u16) -> bool {
        self.host == host && self.port == port && self.failure.is_none()
    }

    /// The connection of the master, while its stream comes.
    pub(crate) fn master(&self) -> Option<Token> {
        match &self.phase {
            Phase::Connected(token) => Some(*token),
            Phase::Idle { .. } | Phase::Talking { .. } | Phase::Loading(_) => None,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.master().is_some()
    }

    /// Whether the executor has work here without being woken.
    pub(crate) fn is_busy(&self, now: Tick) -> bool {
        match &self.phase {
            Phase::Loading(loading) => loading.delayed_until <= now,
            Phase::Idle { .. } | Phase::Talking { .. } | Phase::Connected(_) => false,
        }
    }

    /// Whether an image is on its way into memory, while the data so far is served.
    pub(crate) fn is_loading(&self, settings: &Settings) -> bool {
        match &self.phase {
            Phase::Loading(_) => true,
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
    /// What a link to `host`:`port` begins with; it names no place for an image yet.
    fn request(
        &self,
        around: &Surroundings<'_>,
        (host, port): (String, u16),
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
        let (user, password) = (settings.masteruser.clone(), settings.masterauth.clone());
        let timeout = Duration::from_secs(u64::from(settings.repl_timeout_seconds));
        let source = settings.sync.bind_source_addr.clone();
        Ok(Request {
            login: Login { host, port, tls, tls_name: None, user, password, timeout, source },
            listening_port,
            announced_ip: settings.replica_announce_ip.clone(),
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
