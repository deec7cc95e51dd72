//! What the operating system knows of this process.

use std::sync::OnceLock;
use std::{fs, thread};

use base::number::parse_proc_bytes;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};

/// More I/O threads than this would only wait for the executor.
const AUTO_IO_THREADS_MAX: usize = 8;

/// CPU time in seconds.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct CpuTime {
    pub(crate) user: f64,
    pub(crate) system: f64,
}

/// CPU time of all threads.
pub(crate) fn cpu() -> CpuTime {
    cpu_of(UsageWho::RUSAGE_SELF)
}

/// CPU time of the calling thread.
pub(crate) fn cpu_of_thread() -> CpuTime {
    cpu_of(UsageWho::RUSAGE_THREAD)
}

fn cpu_of(who: UsageWho) -> CpuTime {
    let Ok(usage) = getrusage(who) else { return CpuTime::default() };
    let seconds = |time: TimeVal| time.num_microseconds() as f64 / 1e6;
    CpuTime { user: seconds(usage.user_time()), system: seconds(usage.system_time()) }
}

/// Memory of the process that is in RAM, bytes.
pub(crate) fn resident_bytes() -> u64 {
    let table = fs::read_to_string("/proc/self/status").unwrap_or_default();
    parse_proc_bytes(&table, "VmRSS:").unwrap_or(0)
}

/// The path of the program at the first call.
pub(crate) fn executable() -> &'static str {
    static PATH: OnceLock<String> = OnceLock::new();
    PATH.get_or_init(|| std::env::current_exe().unwrap_or_default().display().to_string())
}

/// RAM of the machine or the container at the first call, bytes.
pub(crate) fn system_bytes() -> u64 {
    static BYTES: OnceLock<u64> = OnceLock::new();
    *BYTES.get_or_init(|| machine::memory().map_or(0, |memory| memory.total_bytes))
}

/// The warning for a `maxmemory` that the machine or the container cannot give.
pub(crate) fn memory_shortage(maxmemory: u64) -> Option<String> {
    let promised = (maxmemory > 0).then(|| protocol::memory::promised_bytes(maxmemory))?;
    protocol::memory::shortage(promised, system_bytes())
}

/// `disable-thp`. The allocator's pages are not the node's to advise, so the whole process does without huge pages.
pub(crate) fn disable_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "transparent huge pages stay as they are");
    }
}

/// The cores that affinity and cgroup allow.
pub(crate) fn cores() -> usize {
    static CORES: OnceLock<usize> = OnceLock::new();
    *CORES.get_or_init(|| thread::available_parallelism().map_or(1, usize::from))
}

/// The meaning of `io-threads auto`: half of the cores. The log, replication and Linux need the rest.
pub(crate) fn auto_io_threads() -> usize {
    (cores() / 2).clamp(1, AUTO_IO_THREADS_MAX)
}

/// `Linux 6.1.0 x86_64`
pub(crate) fn system_name() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| {
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        format!("Linux {} {}", release.trim(), std::env::consts::ARCH)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_reports_time_and_memory() {
        let [thread, all] = [cpu_of_thread(), cpu()].map(|time| time.user + time.system);
        assert!(all > 0.0 && all >= thread);
        assert!(resident_bytes() > 0 && system_bytes() > resident_bytes());
    }
}
