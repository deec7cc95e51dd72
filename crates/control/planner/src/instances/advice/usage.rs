//! The metrics of an instance over a period, reduced to the numbers that the rules ask for.

use std::collections::BTreeMap;

use api::MetricsAnswer;
use base::UnixMs;

/// The metrics that the rules read of each master.
pub const OF_MASTERS: &str = "keys,keys_with_expiry,keys_evicted,hits,misses,memory_used_bytes,\
    memory_limit_bytes,memory_resident_bytes,memory_refusals,is_master,executor_busy_us";
/// The metrics that the rules read of the instance as a whole.
pub const OF_INSTANCE: &str = "clients,clients_limit,commands_read,commands_write,commands_other";

#[derive(Debug)]
pub struct Usage {
    step_seconds: u64,
    steps: usize,
    /// By metric: for each master, or for the instance, a value for each step. Counters are per second.
    series: BTreeMap<String, Vec<Vec<f64>>>,
}

impl Usage {
    /// Keeps the steps from `since` on in which all of today's masters were masters: none before a scaling or a failover.
    pub fn new(metrics: &MetricsAnswer, since: UnixMs) -> Usage {
        let signs = || metrics.series.iter().filter(|series| series.name == "is_master");
        let count = signs().map(|series| series.values.len()).min().unwrap_or(0);
        let steps: Vec<usize> = (0..count)
            .filter(|step| metrics.from_ms + *step as u64 * metrics.step_ms >= since.0)
            .filter(|step| {
                signs().all(|series| series.values[*step].is_some_and(|share| share > 0.0))
            })
            .collect();
        let mut series = BTreeMap::<String, Vec<Vec<f64>>>::new();
        for found in &metrics.series {
            let value = |step: &usize| found.values.get(*step).copied().flatten().unwrap_or(0.0);
            series.entry(found.name.clone()).or_default().push(steps.iter().map(value).collect());
        }
        Usage { step_seconds: metrics.step_ms / 1000, steps: steps.len(), series }
    }

    pub fn seconds(&self) -> u64 {
        self.steps as u64 * self.step_seconds
    }

    fn of(&self, name: &str) -> impl Iterator<Item = &Vec<f64>> {
        debug_assert!(OF_MASTERS.split(',').chain(OF_INSTANCE.split(',')).any(|it| it == name));
        self.series.get(name).into_iter().flatten()
    }

    /// The mean over time of the sum of all masters.
    pub(super) fn mean(&self, name: &str) -> f64 {
        self.of(name).flatten().sum::<f64>() / self.steps.max(1) as f64
    }

    /// The sum of all masters in the newest step.
    pub(super) fn latest(&self, name: &str) -> f64 {
        self.of(name).filter_map(|values| values.last()).sum()
    }

    /// The highest value of any master in any step.
    pub(super) fn peak(&self, name: &str) -> f64 {
        self.of(name).flatten().copied().fold(0.0, f64::max)
    }

    /// For each master, the time in which the metric was at least `threshold`.
    pub(super) fn seconds_above(&self, name: &str, threshold: f64) -> impl Iterator<Item = u64> {
        let steps = move |values: &Vec<f64>| values.iter().filter(|it| **it >= threshold).count();
        self.of(name).map(move |values| steps(values) as u64 * self.step_seconds)
    }
}
