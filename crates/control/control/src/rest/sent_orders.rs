//! The orders for nodes that each host got last. They change rarely, and would be most of the work for each report.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use api::{Capabilities, HostReport, NodeOrder};
use base::Tick;
use planner::observed::Observed;
use planner::orders::{follow_reports, known_to, removals};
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
    /// Names both lists. A version is random, so that two leaders never use the same.
    version: Option<u64>,
}

impl SentOrders {
    /// The version of the orders for the nodes of the reporting host, and these orders. The list is empty if the agent holds that version.
    pub(super) fn nodes(
        &self,
        (state, observed): (&State, &Observed),
        report: &HostReport,
        held: Option<u64>,
        now: Tick,
    ) -> (u64, Vec<NodeOrder>) {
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
            std::mem::replace(&mut sent.nodes, nodes) != sent.nodes
        };
        let former_removals = std::mem::replace(&mut sent.removals, removals(state, report));
        sent.version.take_if(|_| has_changed || former_removals != sent.removals);
        // JSON numbers of other tools have 53 bits.
        let version = *sent.version.get_or_insert_with(|| hash_seed() >> 11);
        let all = || [&sent.nodes[..], &sent.removals].concat();
        (version, if held == Some(version) { Vec::new() } else { all() })
    }
}
