//! What runs on this host, and for which instance.
//!
//! ```text
//!   reports of keepers, orders --> Running --> metrics: figures of each process
//!                                         `--> isolation: a control group for each instance
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{NodeOrder, NodePhase, NodeReport, ProcessId, ProxyOrder, ProxyReport};
use base::number::parse_memory;
use tokio::sync::watch;

use crate::isolation::{self, Groups};
use crate::keeper::Host;
use crate::metrics;
use crate::task::{OwnTask, tell};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Running {
    /// Nodes and proxies by name, say `node-3`.
    pub(crate) processes: BTreeMap<String, ProcessId>,
    pub(crate) instances: BTreeMap<String, Share>,
}

/// What an instance has on this host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Share {
    pub(crate) processes: Vec<ProcessId>,
    /// Sum of `maxmemory` of its nodes (bytes). `None`: one of them has no bound.
    pub(crate) maxmemory: Option<u64>,
    /// No node is about to load or to fetch its data.
    pub(crate) is_settled: bool,
}

impl Default for Share {
    fn default() -> Share {
        Share { processes: Vec::new(), maxmemory: Some(0), is_settled: true }
    }
}

impl Running {
    pub(crate) fn add_node(&mut self, order: Option<&NodeOrder>, report: &NodeReport) {
        let Some(process) = report.process.running() else { return };
        self.processes.insert(report.node.to_string(), process);
        let Some(order) = order.filter(|order| !order.instance.is_empty()) else { return };
        let bound = order.params.get("maxmemory").and_then(|text| parse_memory(text));
        let is_ready = report.state.as_ref().is_some_and(|state| state.phase == NodePhase::Ready);
        let share = self.instances.entry(order.instance.clone()).or_default();
        share.processes.push(process);
        let both = share.maxmemory.zip(bound.filter(|bytes| *bytes > 0));
        share.maxmemory = both.map(|(sum, bytes)| sum.saturating_add(bytes));
        share.is_settled &= is_ready;
    }

    pub(crate) fn add_proxy(&mut self, order: Option<&ProxyOrder>, report: &ProxyReport) {
        let Some(process) = report.process.running() else { return };
        self.processes.insert(report.proxy.to_string(), process);
        if let Some(order) = order {
            self.instances.entry(order.instance.clone()).or_default().processes.push(process);
        }
    }
}

/// Those who go by what runs.
#[derive(Debug)]
pub(crate) struct Observers {
    running: watch::Sender<Option<Running>>,
    isolation: watch::Receiver<String>,
    _tasks: [OwnTask; 2],
}

impl Observers {
    /// `start`: number of this start of the agent.
    pub(crate) fn begin(host: Arc<Host>, start: u64, groups: Groups) -> Observers {
        let running = watch::Sender::new(None);
        let (telling, isolation) = watch::channel(groups.to_string());
        let separating = isolation::keep(groups, running.subscribe(), telling);
        let measuring = metrics::keep(host, start, running.subscribe());
        let tasks = [OwnTask::spawn(separating), OwnTask::spawn(measuring)];
        Observers { running, isolation, _tasks: tasks }
    }

    /// `None`: the host is to seem without power.
    pub(crate) fn tell(&self, running: Option<Running>) {
        tell(&self.running, running);
    }

    /// Whether instances are kept apart, for the report of the host.
    pub(crate) fn isolation(&self) -> String {
        self.isolation.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(number: u32, maxmemory: &str, phase: &str) -> (NodeOrder, NodeReport) {
        let node = format!("node-{number}");
        let order = json!({
            "node": node, "shard": "shard-0", "instance": "shop", "incarnation": 1, "epoch": 1,
            "role": {"is": "wait"}, "hash_seed": 0, "params": {"maxmemory": maxmemory},
        });
        let cluster = "000000000000000000000000000000c1";
        let report = json!({
            "node": node,
            "process": {"is": "running", "process": {"pid": number, "started": 7}},
            "state": {
                "cluster": cluster, "shard": "shard-0", "node": node, "incarnation": 1, "phase": phase,
            },
        });
        (serde_json::from_value(order).unwrap(), serde_json::from_value(report).unwrap())
    }

    #[test]
    fn an_instance_has_the_sum_of_its_nodes() {
        let check = |nodes: &[(&str, &str)], maxmemory: Option<u64>, is_settled: bool| {
            let mut running = Running::default();
            for (number, (bound, phase)) in (1..).zip(nodes) {
                let (order, report) = node(number, bound, phase);
                running.add_node(Some(&order), &report);
            }
            let share = &running.instances["shop"];
            assert_eq!((share.maxmemory, share.is_settled), (maxmemory, is_settled), "{nodes:?}");
            assert_eq!(share.processes.len(), nodes.len());
        };
        check(&[("1gb", "ready"), ("512mb", "ready")], Some(3 << 29), true);
        check(&[("1gb", "ready"), ("0", "ready")], None, true);
        check(&[("1gb", "ready"), ("1gb", "syncing")], Some(2 << 30), false);
        check(&[("1gb", "waiting")], Some(1 << 30), false);
    }

    #[test]
    fn a_process_without_orders_belongs_to_no_instance() {
        let mut running = Running::default();
        running.add_node(None, &node(3, "1gb", "ready").1);
        assert_eq!(running.processes["node-3"].pid, 3);
        assert!(running.instances.is_empty());
    }
}
