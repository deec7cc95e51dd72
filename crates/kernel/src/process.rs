//! What the operating system knows of this process: read from /proc.

use std::sync::OnceLock;
use std::{fs, thread};

use base::number::parse_proc_bytes;

/// Clock ticks of /proc/*/stat a second; the same on every Linux (USER_HZ).
const TICKS_PER_SECOND: f64 = 100.0;

/// More I/O threads than this would only wait for the executor.
const AUTO_IO_THREADS_MAX: usize = 8;

/// CPU time in seconds.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct CpuTime {
    pub(crate) user: f64,
    pub(crate) system: f64,
}

/// CPU time of all threads; zero where there is no /proc.
pub(crate) fn cpu() -> CpuTime {
    cpu_of("/proc/self/stat")
}

/// CPU time of the calling thread.
pub(crate) fn cpu_of_thread() -> CpuTime {
    cpu_of("/proc/thread-self/stat")
}

fn cpu_of(path: &str) -> CpuTime {
    fs::read_to_string(path).ok().and_then(|stat| read_cpu(&stat)).unwrap_or_default()
}

/// Fields 14 and 15; the name in field 2 may hold anything, so counting starts behind its `)`.
fn read_cpu(stat: &str) -> Option<CpuTime> {
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let mut seconds = || Some(fields.next()?.parse::<f64>().ok()? / TICKS_PER_SECOND);
    Some(CpuTime { user: seconds()?, system: seconds()? })
}

/// Memory of the process that is in RAM, bytes.
pub(crate) fn resident_bytes() -> u64 {
    let table = fs::read_to_string("/proc/self/status").unwrap_or_default();
    parse_proc_bytes(&table, "VmRSS:").unwrap_or(0)
}

/// RAM of the machine or the container at the first call, bytes.
pub(crate) fn system_bytes() -> u64 {
    static BYTES: OnceLock<u64> = OnceLock::new();
    *BYTES.get_or_init(|| machine::memory().map_or(0, |memory| memory.total_bytes))
}

/// The meaning of `io-threads auto`: half of the cores that affinity and cgroup allow. The log, replication and Linux need the rest.
pub(crate) fn auto_io_threads() -> usize {
    static CORES: OnceLock<usize> = OnceLock::new();
    let cores = CORES.get_or_init(|| thread::available_parallelism().map_or(1, usize::from));
    (cores / 2).clamp(1, AUTO_IO_THREADS_MAX)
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
    fn fields_of_proc() {
        let stat = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0";
        assert_eq!(read_cpu(stat), Some(CpuTime { user: 2.5, system: 0.5 }));
        assert_eq!(read_cpu("7 (a"), None);
        assert!(resident_bytes() > 0 && system_bytes() > resident_bytes());
    }
}
