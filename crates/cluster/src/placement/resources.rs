//! Free disk space and memory of hosts, as their agents measured them last. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::{DiskRoom, MetricsReport};
use base::Tick;

use crate::observed::Observed;
use crate::placement::relocation;
use crate::state::State;

/// A disk with less free space is nearly full, whatever its size. Nodes make no checkpoints below 128 MiB by default.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// So is a disk with less than this part of it free, unless that is still [`AMPLE_BYTES`].
const FREE_PART_MIN: u64 = 20;
const AMPLE_BYTES: u64 = 10 << 30;

/// `None`: the agent has not measured it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HostResources {
    pub disk_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    pub memory_free_bytes: Option<u64>,
}

/// By host.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resources(BTreeMap<String, HostResources>);

impl Resources {
    /// Takes in the metrics of an agent.
    pub fn hear(&mut self, desired: &State, report: &MetricsReport) {
        let subject = format!("host/{}", report.host);
        let Some(sample) = report.samples.iter().find(|it| it.subject == subject) else { return };
        let value = |name: &str| sample.values.get(name).copied();
        // A value of 0 may be left out.
        let free = |whole: &str, free: &str| {
            value(whole).filter(|bytes| *bytes > 0).map(|_| value(free).unwrap_or(0))
        };
        let measured = HostResources {
            disk_bytes: value("disk_bytes"),
            disk_free_bytes: free("disk_bytes", "disk_free_bytes"),
            memory_free_bytes: free("host_memory_bytes", "host_memory_available_bytes"),
        };
        self.0.insert(report.host.clone(), measured);
        self.0.retain(|host, _| desired.hosts.contains_key(host));
    }

    pub fn of(&self, host: &str) -> HostResources {
        self.0.get(host).copied().unwrap_or_default()
    }
}

/// Whether the disk of the host is nearly full, by its agent or by one of its nodes.
pub(crate) fn is_disk_short(desired: &State, observed: &Observed, host: &str) -> bool {
    let HostResources { disk_bytes, disk_free_bytes, .. } = observed.resources.of(host);
    let least = (disk_bytes.unwrap_or(0) / FREE_PART_MIN).clamp(FREE_BYTES_MIN, AMPLE_BYTES);
    let mut states =
        desired.nodes_of(host).filter_map(|node| observed.nodes.get(&node.id)?.state.as_ref());
    disk_free_bytes.is_some_and(|free| free < least)
        || states.any(|state| state.disk.room != DiskRoom::Ample)
}

/// Hosts that get no node of a new shard with `nodes` nodes: silent hosts, and hosts with a nearly full disk if enough others are left.
pub fn avoided_hosts(
    desired: &State,
    observed: &Observed,
    nodes: usize,
    now: Tick,
) -> BTreeSet<String> {
    let is_silent =
        |host: &&String| observed.host_silent_ms(host, now) >= desired.timing.host_silent_ms;
    let mut avoided: BTreeSet<String> = desired.hosts.keys().filter(is_silent).cloned().collect();
    let open = relocation::open_hosts(desired, observed, now).into_iter();
    let (short, ample): (Vec<&str>, Vec<&str>) =
        open.partition(|host| is_disk_short(desired, observed, host));
    if ample.len() >= nodes.max(1) {
        avoided.extend(short.into_iter().map(str::to_owned));
    }
    avoided
}
