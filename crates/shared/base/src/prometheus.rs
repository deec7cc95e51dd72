//! What Prometheus calls our metrics: in base units, and with `_total` where a number only grows.
//!
//! The rules: <https://prometheus.io/docs/practices/naming/>. As with [`crate::metric`], names never change their meaning.

use crate::metric::{Kind, Metric, Unit};

/// 1 for each node, proxy and host that is heard of, 0 for each that is silent and should not be. Charts show silence as a gap, so this is
/// no [`Metric`].
pub const UP: &str = "pollux_up";

/// Words that say a unit, or the fraction of one.
const UNITS: [&str; 4] = ["bytes", "seconds", "ms", "us"];

/// `cpu_us` is `pollux_cpu_seconds_total`.
pub fn name(metric: &Metric) -> String {
    let words = metric.name.split('_').filter(|word| !UNITS.contains(word));
    let unit = match metric.unit {
        Unit::Number => None,
        Unit::Bytes => Some("bytes"),
        Unit::Microseconds | Unit::Milliseconds | Unit::Seconds => Some("seconds"),
    };
    let total = (metric.kind == Kind::Counter).then_some("total");
    let words = ["pollux"].into_iter().chain(words).chain(unit).chain(total);
    words.collect::<Vec<_>>().join("_")
}

/// How many of the metric's unit are one of the base unit.
pub fn parts(unit: Unit) -> u32 {
    match unit {
        Unit::Number | Unit::Bytes | Unit::Seconds => 1,
        Unit::Milliseconds => 1_000,
        Unit::Microseconds => 1_000_000,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metric::{METRICS, find};

    #[test]
    fn names_say_their_units_at_the_end() {
        for (ours, theirs) in [
            ("keys", "pollux_keys"),
            ("hits", "pollux_hits_total"),
            ("cpu_us", "pollux_cpu_seconds_total"),
            ("latency_read_us", "pollux_latency_read_seconds"),
            ("bytes_in", "pollux_in_bytes_total"),
            ("memory_used_bytes", "pollux_memory_used_bytes"),
            ("replica_lag_ms", "pollux_replica_lag_seconds"),
            ("backup_age_seconds", "pollux_backup_age_seconds"),
        ] {
            assert_eq!(name(find(ours).unwrap()), theirs);
        }
    }

    #[test]
    fn no_two_metrics_share_a_name() {
        let mut names: Vec<String> = METRICS.iter().map(name).chain([UP.to_owned()]).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), METRICS.len() + 1);
    }
}
