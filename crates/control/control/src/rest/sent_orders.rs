//! The orders for nodes that each host got last. They change rarely, and would be most of the work for each report.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api::{Capabilities, HostReport, NodeOrder};
use planner::orders::known_to;
use planner::state::State;

use crate::changes::facts::hash_seed;

/// By host.
#[derive(Debug, Default)]
pub(super) struct SentOrders(Mutex<BTreeMap<String, Sent>>);

#[derive(Debug, Default)]
struct Sent {
    /// The revision and the capabilities of the agent that `stated` was made for.
    made_for: Option<(u64, Capabilities)>,
    /// The orders as far as they follow from the state.
    stated: Arc<[NodeOrder]>,
    /// The last complete orders with their version. A version is random, so that two leaders never use the same.
    last: Option<(u64, Vec<NodeOrder>)>,
}

impl SentOrders {
    fn hosts(&self) -> MutexGuard<'_, BTreeMap<String, Sent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The result of [`known_to`], which is calculated once for each revision.
    pub(super) fn stated(&self, state: &State, report: &HostReport) -> Arc<[NodeOrder]> {
        let (mut hosts, wanted) = (self.hosts(), Some((state.revision, report.agent.capabilities)));
        if !hosts.contains_key(&report.host) {
            hosts.retain(|host, _| state.hosts.contains_key(host));
        }
        let sent = hosts.entry(report.host.clone()).or_default();
        if sent.made_for != wanted {
            (sent.made_for, sent.stated) = (wanted, known_to(state, report).into());
        }
        Arc::clone(&sent.stated)
    }

    /// The version of these orders: the same as before if the host got the same orders before.
    pub(super) fn version(&self, host: &str, nodes: &[NodeOrder]) -> Option<u64> {
        let mut hosts = self.hosts();
        let last = &mut hosts.get_mut(host)?.last;
        last.take_if(|(_, sent)| sent != nodes);
        // JSON numbers of other tools have 53 bits.
        Some(last.get_or_insert_with(|| (hash_seed() >> 11, nodes.to_vec())).0)
    }
}
