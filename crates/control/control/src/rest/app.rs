//! The state that all handlers share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use api::{ApiError, ErrorCode, HostOrders, HostReport};
use auth::Auth;
use base::{ClusterId, Tick};
use browser::Browser;
use tokio::sync::{Mutex, watch};

use super::table::Routes;
use crate::changes::consequences::Check;
use crate::controller::Controller;
use crate::metrics::Metrics;
use crate::options::Options;
use crate::peers::Peers;
use crate::records::Records;
use crate::regions::Regions;
use crate::signer::Signer;
use crate::takeover::{Departure, LastReports};

/// The parts of the config server that run on their own, and that handlers use.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) controller: Arc<Controller>,
    pub(crate) signer: Option<Arc<Signer>>,
    pub(crate) peers: Peers,
    pub(crate) departure: watch::Sender<Option<Departure>>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) records: Arc<Records>,
    pub(crate) regions: Arc<Regions>,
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
    pub(super) options: Arc<Options>,
    /// Set once, when this server is to leave its group.
    pub(super) departure: watch::Sender<Option<Departure>>,
    /// For the preview of a takeover.
    pub(super) reports: Arc<LastReports>,
    /// For each host that may send a renewal: its last report, and its last orders without leases.
    pub(super) idle_hosts: Arc<Mutex<BTreeMap<String, (HostReport, HostOrders)>>>,
    pub(super) sent_orders: Arc<super::sent_orders::SentOrders>,
    pub(super) log_questions: Arc<super::log_questions::OpenQuestions>,
    pub(super) routes: Routes,
    /// Metrics of the last 30 days.
    pub(super) metrics: Arc<Metrics>,
    /// Events and audit entries of the last 90 days.
    pub(super) records: Arc<Records>,
    /// The gateway, and the calls to other regions.
    pub(super) regions: Arc<Regions>,
    pub(super) auth: Arc<Auth>,
    /// Recently assigned host names, each with its machine and the time. The lock admits one host at a time.
    pub(super) admissions: Arc<Mutex<BTreeMap<String, (String, Tick)>>>,
    /// Reads keys and values at nodes.
    pub(super) browser: Arc<Browser>,
}

impl App {
    /// The check of consequences for an instance.
    pub(super) fn check<'a>(&'a self, name: &'a str) -> Check<'a> {
        Check { controller: &self.controller, browser: &self.browser, name }
    }

    /// `ip:port` of all config servers.
    pub(super) fn config_servers(&self) -> Vec<String> {
        self.controller.config_servers()
    }

    /// The zone for which this server answers DNS queries.
    pub(super) fn dns_zone(&self) -> Option<&str> {
        self.options.sentinel.dns.as_ref().map(|dns| dns.zone.as_str())
    }

    /// Whether most voters answer this server. Without them, Raft goes on naming the last leader.
    pub(super) fn has_majority(&self) -> bool {
        let consensus = &self.controller.consensus;
        api::majority::losses_left(&consensus.roster().status(consensus, self.cluster)).is_some()
    }

    /// Makes this server leave its group. Only the first call counts.
    pub(super) fn depart(&self, departure: Departure) -> Result<(), ApiError> {
        let is_first = self.departure.send_if_modified(|known| {
            let is_first = known.is_none();
            known.get_or_insert(departure);
            is_first
        });
        let text = "this config server is leaving its group already";
        is_first.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::Conflict, text))
    }
}
