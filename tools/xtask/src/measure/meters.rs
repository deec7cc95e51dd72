//! Reads the CPU time, the sleeps and the memory of processes from /proc.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Result;

use crate::servers::{cpu_seconds, resident_bytes};

/// What a process has used since its start.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    /// CPU seconds in ticks of 10 ms. Includes ended threads and children, such as a rewrite of the AOF.
    pub(super) cpu: f64,
    /// CPU seconds of the threads that still exist. The value is exact while these threads sleep.
    pub(super) exact_cpu: f64,
    pub(super) main_thread_cpu: f64,
    /// Voluntary context switches of the threads that still exist.
    pub(super) sleeps: f64,
    /// Bytes that go to a disk, in whole pages. Files on tmpfs do not count.
    pub(super) written: f64,
}

/// The usage of some processes and of their descendants, at one moment.
pub(super) struct Reading(BTreeMap<u32, Usage>);

impl Reading {
    pub(super) fn take(roots: &[u32]) -> Reading {
        Reading(with_descendants(roots).into_iter().map(|pid| (pid, usage(pid))).collect())
    }

    /// The growth of a counter in all processes. The time of a child that has ended counts for its parent.
    pub(super) fn since(&self, before: &Reading, counter: fn(&Usage) -> f64) -> f64 {
        let total = |reading: &Reading| reading.0.values().map(counter).sum::<f64>();
        total(self) - total(before)
    }

    /// The CPU seconds of one process since `before`.
    pub(super) fn cpu_since(&self, before: &Reading, pid: u32) -> f64 {
        let cpu = |reading: &Reading| reading.0.get(&pid).map_or(0.0, |usage| usage.cpu);
        cpu(self) - cpu(before)
    }

    /// The exact CPU seconds since `before`, of the processes that ran at both moments.
    pub(super) fn exact_cpu_since(&self, before: &Reading) -> f64 {
        let grown = |(pid, now): (&u32, &Usage)| {
            Some((now.exact_cpu - before.0.get(pid)?.exact_cpu).max(0.0))
        };
        self.0.iter().filter_map(grown).sum()
    }
}

/// Reads the usage of one process. A process or thread that has exited counts as zero.
fn usage(pid: u32) -> Usage {
    let seconds = |schedstat: String| number(&schedstat, "") / 1e9;
    let sleeps = |status: String| number(&status, "voluntary_ctxt_switches:");
    Usage {
        cpu: cpu_seconds(pid).unwrap_or(0.0),
        exact_cpu: thread_files(pid, "schedstat").map(seconds).sum(),
        main_thread_cpu: fs::read_to_string(format!("/proc/{pid}/schedstat")).map_or(0.0, seconds),
        sleeps: thread_files(pid, "status").map(sleeps).sum(),
        written: fs::read_to_string(format!("/proc/{pid}/io"))
            .map_or(0.0, |io| number(&io, "write_bytes:")),
    }
}

pub(super) fn with_descendants(roots: &[u32]) -> Vec<u32> {
    let (mut waiting, mut pids) = (roots.to_vec(), Vec::new());
    while let Some(pid) = waiting.pop() {
        if !pids.contains(&pid) {
            pids.push(pid);
            for children in thread_files(pid, "children") {
                waiting.extend(children.split_whitespace().flat_map(str::parse::<u32>));
            }
        }
    }
    pids
}

/// The resident bytes of a server, plus the bytes that its children do not share with it.
pub(super) fn resident(pid: u32) -> Result<f64> {
    let private = |child: &u32| {
        let text = fs::read_to_string(format!("/proc/{child}/smaps_rollup")).unwrap_or_default();
        number(&text, "Private_Dirty:") * 1024.0
    };
    Ok(resident_bytes(pid)? as f64 + with_descendants(&[pid])[1..].iter().map(private).sum::<f64>())
}

fn thread_files(pid: u32, name: &str) -> impl Iterator<Item = String> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(move |thread| fs::read_to_string(thread.path().join(name)).ok())
}

/// The number after `label` in the first line that starts with the label.
fn number(text: &str, label: &str) -> f64 {
    let rest = text.lines().find_map(|line| line.strip_prefix(label));
    rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A counter that always reads zero would meet every bound.
    #[test]
    fn the_counters_of_this_process_grow() {
        let own = [std::process::id()];
        let before = Reading::take(&own);
        testkit::wait::until("all counters grow", || {
            let now = Reading::take(&own);
            now.exact_cpu_since(&before) > 0.0
                && now.cpu_since(&before, own[0]) > 0.0
                && now.since(&before, |usage| usage.sleeps) > 0.0
        });
        assert!(resident(own[0]).unwrap() > 0.0);
    }
}
