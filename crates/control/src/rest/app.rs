//! The state that all handlers share.

use std::collections::BTreeMap;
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

/// What every handler needs.
#[derive(Clone, Debug)]
pub(crate) struct App {
    pub(crate) controller: Arc<Controller>,
    pub(crate) cluster: ClusterId,
    pub(crate) secret: Arc<str>,
    /// What the Sentinel ports ask for.
    pub(crate) sentinel_password: Option<Arc<str>>,
    /// `None`: links inside of the cluster are plain.
    pub(crate) signer: Option<Arc<Signer>>,
    pub(crate) peers: Peers,
    /// Gets the addresses of others that were founded in the place of this one.
    pub(crate) successors: watch::Sender<Vec<String>>,
    pub(crate) routes: Routes,
    /// Metrics of the last 30 days.
    pub(crate) metrics: Arc<Metrics>,
    /// Events and audit entries of the last 90 days.
    pub(crate) records: Arc<Records>,
    pub(crate) auth: Arc<Auth>,
    /// Host names that were given out a moment ago, each with its machine and the time. The lock admits one host at a time.
    pub(crate) admissions: Arc<Mutex<BTreeMap<String, (String, Tick)>>>,
    /// Reads keys and values at nodes.
    pub(crate) browser: Arc<Browser>,
}

impl App {
    /// `ip:port` of all config servers.
    pub(crate) fn config_servers(&self) -> Vec<String> {
        self.controller.config_servers()
    }
}
