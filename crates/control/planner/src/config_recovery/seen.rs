//! The slot maps and proxies that hosts have reported since the state was found to be an older copy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use api::HostReport;
use base::ProxyId;
use base::routes::{Routes, ShardRoute};

use crate::state::State;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Recall {
    /// The hosts that have received orders from this state, and have reported their slot maps.
    pub(super) heard: BTreeSet<String>,
    /// The newest map of each instance.
    maps: BTreeMap<String, Routes>,
    /// Proxies that take clients, with their hosts.
    pub(super) proxies: BTreeMap<ProxyId, (String, SocketAddr)>,
}

impl Recall {
    pub(crate) fn hear(&mut self, desired: &State, report: &HostReport) {
        if desired.unsure.is_empty() {
            *self = Recall::default();
        } else if report.revision >= desired.unsure_since {
            self.heard.insert(report.host.clone());
            for (name, routes) in &report.routes {
                let known = self.maps.get(name).map_or(desired.known_routes(), |it| it.version);
                if known < routes.version && !desired.goes_on_without(name, &report.host) {
                    self.maps.insert(name.clone(), routes.clone());
                }
            }
            self.proxies.retain(|_, (host, _)| *host != report.host);
            for told in &report.proxies {
                if let Some(at) = told.state.as_ref().and_then(|state| state.listens) {
                    self.proxies.insert(told.proxy, (report.host.clone(), at));
                }
            }
        }
    }

    pub(super) fn map(&self, instance: &str) -> Option<&[ShardRoute]> {
        self.maps.get(instance).map(|routes| routes.shards.as_slice())
    }
}
