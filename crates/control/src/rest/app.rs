//! The state that all handlers share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use auth::Auth;
use base::{ClusterId, Tick};
use browser::Browser;
use tokio::sync::{Mutex, watch};

use super::table::Routes;
use crate::controller::Controller;
use crate::metrics::Metrics;
use crate::peers::Peers;
use crate::records::Records;
use crate::signer::Signer;

/// The parts of the config server that run on their own, and that handlers use.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) controller: Arc<Controller>,
    pub(crate) signer: Option<Arc<Signer>>,
    pub(crate) peers: Peers,
    pub(crate) successors: watch::Sender<Vec<String>>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) records: Arc<Records>,
}

/// The state of every handler.
#[derive(Clone, Debug)]
pub(super) struct App {
    pub(super) controller: Arc<Controller>,
    pub(super) cluster: ClusterId,
    pub(super) secret: Arc<str>,
    /// The password of the Sentinel ports.
    pub(super) sentinel_password: Option<Arc<str>>,
    /// Where this server answers DNS queries.
    pub(super) dns: Option<SocketAddr>,
    /// `None`: links inside of the cluster are plain.
    pub(super) signer: Option<Arc<Signer>>,
    pub(super) peers: Peers,
    /// Receives the addresses of the config servers that have replaced this server.
    pub(super) successors: watch::Sender<Vec<String>>,
    pub(super) routes: Routes,
    /// Metrics of the last 30 days.
    pub(super) metrics: Arc<Metrics>,
    /// Events and audit entries of the last 90 days.
    pub(super) records: Arc<Records>,
    pub(super) auth: Arc<Auth>,
    /// Recently assigned host names, each with its machine and the time. The lock admits one host at a time.
    pub(super) admissions: Arc<Mutex<BTreeMap<String, (String, Tick)>>>,
    /// Reads keys and values at nodes.
    pub(super) browser: Arc<Browser>,
}

impl App {
    /// `ip:port` of all config servers.
    pub(super) fn config_servers(&self) -> Vec<String> {
        self.controller.config_servers()
    }
}
