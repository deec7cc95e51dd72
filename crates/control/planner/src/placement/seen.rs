//! Free disk space and memory of hosts, as their agents measured them last.

use std::collections::BTreeMap;

use api::MetricsReport;

use crate::state::State;

/// The resources of one host. `None`: the agent has not measured the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HostResources {
    pub disk_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub memory_free_bytes: Option<u64>,
}

/// By host.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resources(BTreeMap<String, HostResources>);

impl Resources {
    /// Records the metrics that an agent has reported.
    pub fn hear(&mut self, desired: &State, report: &MetricsReport) {
        let subject = format!("host/{}", report.host);
        let Some(sample) = report.samples.iter().find(|it| it.subject == subject) else { return };
        let value = |name: &str| sample.values.get(name).copied();
        // A report may omit a metric whose value is 0.
        let free = |whole: &str, free: &str| {
            value(whole).filter(|bytes| *bytes > 0).map(|_| value(free).unwrap_or(0))
        };
        let measured = HostResources {
            disk_bytes: value("disk_bytes"),
            disk_free_bytes: free("disk_bytes", "disk_free_bytes"),
            memory_bytes: value("host_memory_bytes"),
            memory_free_bytes: free("host_memory_bytes", "host_memory_available_bytes"),
        };
        if self.0.insert(report.host.clone(), measured).is_none() {
            self.0.retain(|host, _| desired.hosts.contains_key(host));
        }
    }

    pub fn of(&self, host: &str) -> HostResources {
        self.0.get(host).copied().unwrap_or_default()
    }
}
