//! What runs on this host, and for which instance.
//!
//! ```text
//!   reports of keepers, orders --> Running --> metrics: figures of each process
//!                                         `--> isolation: a control group for each instance
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{NodeOrder, NodePhase, NodeReport, ProcessId, ProxyOrder, ProxyReport, Role};
use base::number::parse_memory;
use protocol::memory::{PROCESS_BYTES, promised_bytes};
use tokio::sync::watch;

use crate::basics::task::{OwnTask, tell};
use crate::nodes::supervisor::Host;
use crate::resources::isolation::{self, Groups};
use crate::resources::metrics;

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
    /// The memory that its nodes and proxies need when they are full.
    pub(crate) promised_bytes: u64,
    /// Each node keeps its data below a `maxmemory`.
    pub(crate) is_limited: bool,
    /// A node is about to load or to fetch its data.
    pub(crate) is_loading: bool,
}

impl Default for Share {
    fn default() -> Share {
        Share { processes: Vec::new(), promised_bytes: 0, is_limited: true, is_loading: false }
    }
}

impl Running {
    /// A node that is to run keeps its share also between two processes, and while its first data is laid out.
    pub(crate) fn add_node(&mut self, order: Option<&NodeOrder>, report: &NodeReport) {
        let process = report.process.running();
        self.processes.extend(process.map(|process| (report.node.to_string(), process)));
        let Some(order) = order.filter(|order| !order.instance.is_empty()) else { return };
        if process.is_none() && matches!(order.role, Role::Stopped | Role::Removed) {
            return;
        }
        let maxmemory = maxmemory(&order.params);
        let share = self.instances.entry(order.instance.clone()).or_default();
        share.processes.extend(process);
        share.promised_bytes = share.promised_bytes.saturating_add(promised_bytes(maxmemory));
        // An instance keeps all keys while it follows another server.
        share.is_limited &= maxmemory > 0 && order.source.is_none();
        share.is_loading |= report.state.as_ref().is_none_or(|it| it.phase != NodePhase::Ready);
    }

    pub(crate) fn add_proxy(&mut self, order: Option<&ProxyOrder>, report: &ProxyReport) {
        let Some(process) = report.process.running() else { return };
        self.processes.insert(report.proxy.to_string(), process);
        if let Some(order) = order {
            let share = self.instances.entry(order.instance.clone()).or_default();
            share.processes.push(process);
            share.promised_bytes = share.promised_bytes.saturating_add(PROCESS_BYTES);
            // No `maxmemory` limits the replies that pass through a proxy.
            share.is_limited = false;
        }
    }
}

/// 0: no limit.
fn maxmemory(params: &BTreeMap<String, String>) -> u64 {
    params.get("maxmemory").and_then(|text| parse_memory(text)).unwrap_or(0)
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
    pub(crate) fn begin(host: Arc<Host>, start: u64) -> Observers {
        let groups = Groups::new(host.groups.clone());
        let running = watch::Sender::new(None);
        let (telling, isolation) = watch::channel(groups.to_string());
        let separating =
            isolation::keep(groups, host.nodes_dir.clone(), running.subscribe(), telling);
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
        let check = |nodes: &[(&str, &str)], promised_mb: u64, expect: (bool, bool)| {
            let mut running = Running::default();
            for (number, (bound, phase)) in (1..).zip(nodes) {
                let (order, report) = node(number, bound, phase);
                running.add_node(Some(&order), &report);
            }
            let share = &running.instances["shop"];
            assert_eq!(share.promised_bytes >> 20, promised_mb, "{nodes:?}");
            assert_eq!((share.is_limited, share.is_loading), expect, "{nodes:?}");
            assert_eq!(share.processes.len(), nodes.len());
        };
        check(&[("1gb", "ready"), ("512mb", "ready")], 2016, (true, false));
        check(&[("1gb", "ready"), ("0", "ready")], 1344, (false, false));
        check(&[("1gb", "ready"), ("1gb", "syncing")], 2656, (true, true));
        check(&[("1gb", "waiting")], 1328, (true, true));
    }

    #[test]
    fn a_process_without_orders_belongs_to_no_instance() {
        let mut running = Running::default();
        running.add_node(None, &node(3, "1gb", "ready").1);
        assert_eq!(running.processes["node-3"].pid, 3);
        assert!(running.instances.is_empty());
    }
}
