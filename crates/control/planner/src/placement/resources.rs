//! Which hosts can take nodes and proxies: hosts that are alive, are not drained and have disk space. Pure.

use std::collections::BTreeSet;

use api::DiskRoom;
use base::Tick;

use crate::observed::{Observed, SeenHost};
use crate::placement::seen::HostResources;
use crate::state::State;

/// A disk with less free space is nearly full, whatever its size. Nodes make no checkpoints below 128 MiB by default.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// So is a disk with less than this part of it free, unless that is still [`AMPLE_BYTES`].
const FREE_PART_MIN: u64 = 20;
const AMPLE_BYTES: u64 = 10 << 30;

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
    let open = open_hosts(desired, observed, now).into_iter();
    let (short, ample): (Vec<&str>, Vec<&str>) =
        open.partition(|host| is_disk_short(desired, observed, host));
    if ample.len() >= nodes.max(1) {
        avoided.extend(short.into_iter().map(str::to_owned));
    }
    avoided
}

/// Why nodes and proxies have to leave the host, if they have to.
pub(crate) fn why_leave(
    desired: &State,
    observed: &Observed,
    host: &str,
    now: Tick,
) -> Option<String> {
    if desired.hosts.get(host).is_some_and(|host| host.draining) {
        return Some(format!("host {host} is being drained"));
    }
    let silent_ms = observed.host_silent_ms(host, now);
    (silent_ms >= desired.timing.replace_ms)
        .then(|| format!("nothing was heard of host {host} for {} s", silent_ms / 1000))
}

/// Whether the host is alive, and accepts new nodes and proxies.
pub(crate) fn is_open(desired: &State, observed: &Observed, host: &str, now: Tick) -> bool {
    let is_alive = |seen: &SeenHost| now.ms_since(seen.at) < desired.timing.host_silent_ms;
    !desired.is_draining(host) && observed.hosts.get(host).is_some_and(is_alive)
}

pub(crate) fn open_hosts<'a>(desired: &'a State, observed: &Observed, now: Tick) -> Vec<&'a str> {
    let hosts = desired.hosts.keys().map(String::as_str);
    hosts.filter(|host| is_open(desired, observed, host, now)).collect()
}
