//! What it costs to archive an instance, and how far the archive lags.

use std::collections::BTreeMap;
use std::fs;

use testkit::site::{Site, files_in};

use crate::servers::cpu_seconds;

const MIB: f64 = 1_048_576.0;

#[derive(Debug, Default)]
pub(super) struct Archive {
    lag_ms_max: u64,
    /// Of each worker that there was, by pid.
    cpu_seconds: BTreeMap<u32, f64>,
}

impl Archive {
    pub(super) fn look(&mut self, site: &Site) {
        let instance = site.get("/v1/instances/default").unwrap_or_default();
        let lag_ms = instance["recovery"]["lag_ms"].as_u64().unwrap_or(0);
        self.lag_ms_max = self.lag_ms_max.max(lag_ms);
        for pid in site.pids_of("transfer") {
            // One that has just ended was seen before.
            self.cpu_seconds.extend(cpu_seconds(pid).ok().map(|seconds| (pid, seconds)));
        }
    }

    pub(super) fn text(&self, site: &Site) -> String {
        let files = files_in(&site.data().join("backups"));
        let sizes = files.iter().filter_map(|file| fs::metadata(file).ok()).map(|file| file.len());
        format!(
            "it lagged {:.1} s at most, takes {:.1} MiB, and the worker took {:.1} s of CPU time",
            self.lag_ms_max as f64 / 1000.0,
            sizes.sum::<u64>() as f64 / MIB,
            self.cpu_seconds.values().sum::<f64>()
        )
    }
}
