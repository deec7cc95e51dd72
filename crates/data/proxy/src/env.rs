//! A worker's view of its process and of the time. Only the worker's event loop changes these values.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use base::{NodeId, UnixMs};
use net::TlsConnector;
use trust::Role;

use crate::conf::Conf;
use crate::hub::{Hub, Pause, View};

#[derive(Debug)]
pub(crate) struct Env {
    /// The number of this worker.
    pub(crate) number: usize,
    pub(crate) conf: Arc<Conf>,
    /// Encrypts links to nodes.
    pub(crate) connector: Option<TlsConnector>,
    pub(crate) hub: Arc<Hub>,
    /// The routes and settings that the worker has applied.
    pub(crate) view: Arc<View>,
    /// The CLIENT PAUSE that is in force.
    pub(crate) pause: Option<Pause>,
    /// The time of the turn, on the clock that all workers share.
    pub(crate) now_ms: u64,
    /// The low 32 bits of the same time in microseconds, to measure durations below an hour.
    pub(crate) now_us: u32,
}

impl Env {
    pub(crate) fn new(number: usize, conf: Arc<Conf>, hub: Arc<Hub>) -> Env {
        let credentials = conf.credentials.as_ref();
        let connector = credentials.map(|credentials| credentials.connector(Role::Node).into());
        let (view, now_ms) = (hub.view(), hub.now_ms());
        Env { number, conf, connector, hub, view, pause: None, now_ms, now_us: 0 }
    }

    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.view.health.silent.binary_search(&node).is_ok()
    }

    pub(crate) fn remember_script(&self, text: &[u8], stays: bool) {
        let (sha, now_us) = (lua::sha1_hex(text), self.hub.now_us());
        self.hub.scripts().remember(sha, text, stays, now_us);
    }

    /// The wall clock, for display only.
    pub(crate) fn wall_clock(&self) -> UnixMs {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}
