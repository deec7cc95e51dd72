//! Which nodes are down, according to the proxies. Routes name a master until another node takes over, also if it is dead.
//! Only the replies of CLUSTER depend on this.

use std::collections::BTreeMap;

use base::{NodeId, ProxyId, Tick};

/// How long a report counts, ms. A proxy renews it every second.
const REPORT_MS: u64 = 5000;

/// The newest report of each proxy.
#[derive(Debug, Default)]
pub(crate) struct Failures(BTreeMap<ProxyId, (Tick, Vec<NodeId>)>);

impl Failures {
    /// The proxy gets no answer from the nodes in `down`.
    pub(crate) fn note(&mut self, proxy: ProxyId, down: Vec<NodeId>, now: Tick) {
        self.0.retain(|_, (at, _)| now.ms_since(*at) <= REPORT_MS);
        self.0.insert(proxy, (now, down));
    }

    /// Whether most proxies that reach this node get no answer from `node`.
    pub(crate) fn is_down(&self, node: NodeId, now: Tick) -> bool {
        let fresh = self.0.values().filter(|(at, _)| now.ms_since(*at) <= REPORT_MS);
        2 * fresh.clone().filter(|(_, down)| down.contains(&node)).count() > fresh.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_down_while_most_fresh_reports_say_so() {
        let (mut failures, node, at) = (Failures::default(), NodeId(9), |ms| Tick(0).plus_ms(ms));
        assert!(!failures.is_down(node, at(0)));
        failures.note(ProxyId(1), Vec::new(), at(0));
        failures.note(ProxyId(2), vec![node], at(3000));
        let seen = [3000, 6000, 9000].map(|ms| failures.is_down(node, at(ms)));
        assert_eq!(seen, [false, true, false]);
    }
}
