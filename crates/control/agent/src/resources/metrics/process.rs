//! Figures that a process cannot tell of itself cheaply: from /proc/PID.

use std::fs;

use api::ProcessId;
use base::Awake;

use crate::processes::process::{parse_memory, parse_started, parse_ticks};

/// Microseconds of a clock tick in /proc; the same on every Linux (USER_HZ).
pub(super) const TICK_US: u64 = 10_000;
/// Between two looks at what changes slowly, or costs much: to count 10,000 open files takes milliseconds.
const SLOW_EVERY_MS: u64 = 10_000;

/// What is remembered of one process.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Watch {
    files: u64,
    files_max: u64,
    looked_at: Option<Awake>,
}

impl Watch {
    /// `None`: the process is gone.
    pub(super) fn look(
        &mut self,
        process: ProcessId,
        now: Awake,
    ) -> Option<[(&'static str, u64); 4]> {
        let read = |file: &str| fs::read_to_string(format!("/proc/{}/{file}", process.pid)).ok();
        let stat = read("stat")?;
        if parse_started(&stat)? != process.started {
            return None;
        }
        let memory = parse_memory(&read("status")?)?;
        let descriptors = format!("/proc/{}/fd", process.pid);
        // Since Linux 6.2 the size of the directory is their number; before, it is 0.
        let files = fs::metadata(&descriptors).map_or(0, |found| found.len());
        let is_due = self.looked_at.is_none_or(|at| now.ms_since(at) >= SLOW_EVERY_MS);
        if is_due {
            self.looked_at = Some(now);
            self.files_max = read("limits").and_then(|text| parse_files_max(&text)).unwrap_or(0);
        }
        if files > 0 {
            self.files = files;
        } else if is_due {
            self.files = fs::read_dir(&descriptors).map_or(0, |entries| entries.count() as u64);
        }
        Some([
            ("cpu_us", parse_ticks(&stat)? * TICK_US),
            ("memory_resident_bytes", memory),
            ("open_files", self.files),
            ("open_files_limit", self.files_max),
        ])
    }
}

/// The soft limit of open files, from /proc/PID/limits.
fn parse_files_max(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use base::clock::awake;

    use super::*;

    #[test]
    fn the_limit_of_files_is_the_soft_one() {
        let limits = "Limit                     Soft Limit           Hard Limit           Units\n\
                      Max processes             96193                96193                processes\n\
                      Max open files            1024                 524288               files\n";
        assert_eq!(parse_files_max(limits), Some(1024));
        assert_eq!(parse_files_max("Max processes 1 1\n"), None);
    }

    #[test]
    fn a_process_is_measured_as_long_as_it_is_the_same() {
        let pid = std::process::id();
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
        let own = ProcessId { pid, started: parse_started(&stat).unwrap() };
        let mut watch = Watch::default();
        let [_, memory, files, files_max] = watch.look(own, awake()).unwrap();
        assert!(memory.1 > 1 << 20 && files.1 > 2 && files_max.1 >= files.1, "{watch:?}");
        let other = ProcessId { started: own.started + 1, ..own };
        assert_eq!(watch.look(other, awake()), None);
    }
}
