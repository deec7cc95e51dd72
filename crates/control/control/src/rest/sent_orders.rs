//! The orders for nodes and endpoints that each host got last. They change rarely, and would be most of the work for each report.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use api::{Capabilities, EndpointOrders, HostReport, NodeOrder};
use base::Tick;
use planner::observed::Observed;
use planner::orders::{follow_reports, for_endpoints, known_to, removals};
use planner::state::State;

use crate::changes::facts::hash_seed;

/// By host.
#[derive(Debug, Default)]
pub(super) struct SentOrders(Mutex<BTreeMap<String, Sent>>);

#[derive(Debug, Default)]
struct Sent {
    /// The revision and the capabilities of the agent that `nodes` was made for.
    made_for: Option<(u64, Capabilities)>,
    nodes: Vec<NodeOrder>,
    removals: Vec<NodeOrder>,
    endpoints: EndpointOrders,
    /// Names all of these orders. A version is random, so that two leaders never use the same.
    version: Option<u64>,
}

impl SentOrders {
    /// The version of the orders for the reporting host, and these orders. They are empty if the agent holds that version.
    /// `zone`: the DNS zone of this config server.
    pub(super) fn nodes(
        &self,
        (state, observed): (&State, &Observed),
        report: &HostReport,
        held: Option<u64>,
        zone: Option<&str>,
        now: Tick,
    ) -> (u64, Vec<NodeOrder>, EndpointOrders) {
        let mut hosts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !hosts.contains_key(&report.host) {
            hosts.retain(|host, _| state.hosts.contains_key(host));
        }
        let sent = hosts.entry(report.host.clone()).or_default();
        let wanted = Some((state.revision, report.agent.capabilities));
        let has_changed = if std::mem::replace(&mut sent.made_for, wanted) == wanted {
            follow_reports(state, observed, &mut sent.nodes, now)
        } else {
            let mut nodes = known_to(state, report);
            follow_reports(state, observed, &mut nodes, now);
            let endpoints = for_endpoints(state, &report.host, zone);
            (std::mem::replace(&mut sent.nodes, nodes) != sent.nodes)
                | (std::mem::replace(&mut sent.endpoints, endpoints) != sent.endpoints)
        };
        let former_removals = std::mem::replace(&mut sent.removals, removals(state, report));
        sent.version.take_if(|_| has_changed || former_removals != sent.removals);
        // JSON numbers of other tools have 53 bits.
        let version = *sent.version.get_or_insert_with(|| hash_seed() >> 11);
        if held == Some(version) {
            return (version, Vec::new(), EndpointOrders::default());
        }
        (version, [&sent.nodes[..], &sent.removals].concat(), sent.endpoints.clone())
    }
}
