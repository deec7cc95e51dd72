//! table: the figures that processes count, with their names.
//!
//! ```text
//!   process --POLLUX METRICS {name: value}--> agent --once a second--> config servers --> charts, alarms, /metrics
//! ```
//!
//! Names never change their meaning: dashboards and alert rules of users rest on them.

use std::collections::BTreeMap;

/// How the values of a metric belong together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Counts from the start of the process, and only grows. Shown per second.
    Counter,
    /// What it is now.
    Gauge,
    /// Durations: one counter for each of [`BUCKETS`], named `NAME/BUCKET`. Shown as percentiles: `NAME_p50`, `NAME_p99`, `NAME_p999`.
    Histogram,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    Number,
    Bytes,
    Microseconds,
    Milliseconds,
    Seconds,
}

impl Unit {
    pub fn text(self) -> &'static str {
        match self {
            Unit::Number => "",
            Unit::Bytes => "bytes",
            Unit::Microseconds => "microseconds",
            Unit::Milliseconds => "milliseconds",
            Unit::Seconds => "seconds",
        }
    }
}

/// What an instance has of the figures of its processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Whole {
    /// The sum over nodes and proxies.
    Sum,
    /// The sum over its masters: replicas hold the same.
    SumOfMasters,
    /// The sum over its proxies, or over its masters where there are none: what its clients see.
    SumAtEndpoint,
    /// The highest of all.
    Highest,
    /// Nothing: the figure is about a process or a host.
    None,
}

/// One figure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    pub unit: Unit,
    /// Who has it, by the first letters of: node, proxy, host, config server, instance alone.
    pub of: &'static str,
    pub whole: Whole,
    pub about: &'static str,
}

const fn metric(
    name: &'static str,
    (kind, unit): (Kind, Unit),
    of: &'static str,
    whole: Whole,
    about: &'static str,
) -> Metric {
    Metric { name, kind, unit, of, whole, about }
}

const COUNT: (Kind, Unit) = (Kind::Counter, Unit::Number);
const COUNT_BYTES: (Kind, Unit) = (Kind::Counter, Unit::Bytes);
const COUNT_TIME: (Kind, Unit) = (Kind::Counter, Unit::Microseconds);
const NUMBER: (Kind, Unit) = (Kind::Gauge, Unit::Number);
const BYTES: (Kind, Unit) = (Kind::Gauge, Unit::Bytes);
const MS: (Kind, Unit) = (Kind::Gauge, Unit::Milliseconds);
const SECONDS: (Kind, Unit) = (Kind::Gauge, Unit::Seconds);
const TIMES: (Kind, Unit) = (Kind::Histogram, Unit::Microseconds);

/// All of them, in the order in which pages show them.
#[rustfmt::skip]
pub const METRICS: &[Metric] = &[
    // --- commands
    metric("commands_read", COUNT, "np", Whole::SumAtEndpoint, "Commands that read keys"),
    metric("commands_write", COUNT, "np", Whole::SumAtEndpoint, "Commands that write keys"),
    metric("commands_other", COUNT, "np", Whole::SumAtEndpoint, "Other commands"),
    metric("latency_read_us", TIMES, "np", Whole::SumAtEndpoint, "Time that a command which reads takes: from its arrival until its reply may leave, waiting included"),
    metric("latency_write_us", TIMES, "np", Whole::SumAtEndpoint, "The same of commands that write"),
    metric("latency_other_us", TIMES, "np", Whole::SumAtEndpoint, "The same of other commands"),
    metric("errors", COUNT, "np", Whole::SumAtEndpoint, "Error replies"),
    metric("slow_commands", COUNT, "n", Whole::Sum, "Commands that took longer than slowlog-log-slower-than"),
    metric("hits", COUNT, "n", Whole::Sum, "Look-ups of keys that were there"),
    metric("misses", COUNT, "n", Whole::Sum, "Look-ups of keys that were not there"),
    // --- clients
    metric("clients", NUMBER, "np", Whole::SumAtEndpoint, "Connected clients"),
    metric("clients_limit", NUMBER, "np", Whole::SumAtEndpoint, "Clients that may be connected (maxclients)"),
    metric("clients_blocked", NUMBER, "np", Whole::SumAtEndpoint, "Clients that wait in a blocking command"),
    metric("clients_memory_bytes", BYTES, "np", Whole::Sum, "Memory for what clients send and get"),
    metric("connections", COUNT, "np", Whole::SumAtEndpoint, "New connections of clients"),
    metric("connections_rejected", COUNT, "np", Whole::SumAtEndpoint, "Connections refused because of maxclients"),
    metric("connections_denied", COUNT, "np", Whole::SumAtEndpoint, "Connections refused by access rules"),
    metric("authentication_failures", COUNT, "np", Whole::SumAtEndpoint, "Wrong passwords"),
    metric("bytes_in", COUNT_BYTES, "np", Whole::SumAtEndpoint, "What clients send"),
    metric("bytes_out", COUNT_BYTES, "np", Whole::SumAtEndpoint, "What clients get"),
    // --- data
    metric("keys", NUMBER, "n", Whole::SumOfMasters, "Keys"),
    metric("keys_with_expiry", NUMBER, "n", Whole::SumOfMasters, "Keys that expire"),
    metric("keys_expired", COUNT, "n", Whole::SumOfMasters, "Keys removed because their time was over"),
    metric("keys_evicted", COUNT, "n", Whole::SumOfMasters, "Keys removed because memory was short"),
    metric("documents_failed", NUMBER, "n", Whole::SumOfMasters, "Documents that a search index leaves out for a wrong value"),
    metric("memory_refusals", COUNT, "n", Whole::SumOfMasters, "Commands refused because memory was short"),
    metric("memory_used_bytes", BYTES, "n", Whole::SumOfMasters, "Memory that counts for maxmemory"),
    metric("memory_limit_bytes", BYTES, "n", Whole::SumOfMasters, "maxmemory; 0: no limit"),
    metric("memory_resident_bytes", BYTES, "npc", Whole::Sum, "Memory that the process has from the system"),
    // --- replication, log, backups
    metric("is_master", NUMBER, "n", Whole::None, "1: the node is master"),
    metric("ops", COUNT, "n", Whole::SumOfMasters, "Changes written to the log"),
    metric("replica_lag_ops", NUMBER, "n", Whole::Highest, "Ops of the master that the replica lacks"),
    metric("replica_lag_ms", MS, "n", Whole::Highest, "Age of the oldest of them"),
    metric("replication_bytes_in", COUNT_BYTES, "n", Whole::Sum, "What the node gets from its master"),
    metric("replication_bytes_out", COUNT_BYTES, "n", Whole::Sum, "What the node sends to its replicas"),
    metric("full_syncs", COUNT, "n", Whole::Sum, "Replicas that had to fetch everything"),
    metric("log_bytes", BYTES, "n", Whole::Sum, "Size of log and checkpoints on disk"),
    metric("log_waits_ms", MS, "n", Whole::Highest, "For how long the log has waited for the disk"),
    metric("archive_lag_ms", MS, "i", Whole::None, "How far the archive lags"),
    metric("backup_age_seconds", SECONDS, "i", Whole::None, "Age of the newest verified backup"),
    // --- global instances
    metric("region_lag_ms", MS, "i", Whole::None, "Age of the oldest write of another region that this region lacks"),
    metric("channel_lag_ms", MS, "i", Whole::None, "Age of the oldest write of this region that another region lacks"),
    metric("channel_lag_ops", NUMBER, "i", Whole::None, "Writes of this region that the slowest other region lacks"),
    metric("channel_lag_bytes", BYTES, "i", Whole::None, "Size of these writes"),
    metric("channels_down", NUMBER, "i", Whole::None, "Channels to and from this region that cannot send, except paused ones"),
    metric("region_conflicts", NUMBER, "i", Whole::None, "Writes of other regions that have lost here since the masters started"),
    metric("region_stamp_bytes", BYTES, "i", Whole::None, "Memory for the stamps of writes that not all regions have confirmed"),
    metric("region_log_bytes", BYTES, "i", Whole::None, "Log that is kept for other regions"),
    // --- processes
    metric("cpu_us", COUNT_TIME, "npc", Whole::Sum, "CPU time of the process"),
    metric("executor_busy_us", COUNT_TIME, "n", Whole::None, "Time that the thread which owns the data has worked: 1,000,000 a second is all it can"),
    metric("executor_idle_us", COUNT_TIME, "n", Whole::None, "Time that the thread which owns the data has waited for work"),
    metric("open_files", NUMBER, "npc", Whole::None, "Open file descriptors"),
    metric("open_files_limit", NUMBER, "npc", Whole::None, "File descriptors that may be open"),
    // --- hosts
    metric("host_cpu_us", COUNT_TIME, "h", Whole::None, "CPU time of everything on the host"),
    metric("host_cpus", NUMBER, "h", Whole::None, "CPUs of the host"),
    metric("host_cpu_stolen_us", COUNT_TIME, "h", Whole::None, "CPU time that other virtual machines took"),
    metric("host_memory_bytes", BYTES, "h", Whole::None, "Memory of the host"),
    metric("host_memory_available_bytes", BYTES, "h", Whole::None, "Memory that programs can still get"),
    metric("disk_bytes", BYTES, "h", Whole::None, "Size of the file system with the data"),
    metric("disk_free_bytes", BYTES, "h", Whole::None, "What is free there"),
    metric("disk_read_bytes", COUNT_BYTES, "h", Whole::None, "Read from disks"),
    metric("disk_written_bytes", COUNT_BYTES, "h", Whole::None, "Written to disks"),
    metric("disk_busy_us", COUNT_TIME, "h", Whole::None, "Time that the busiest disk worked"),
    metric("network_in_bytes", COUNT_BYTES, "h", Whole::None, "Received by the network, loopback left out"),
    metric("network_out_bytes", COUNT_BYTES, "h", Whole::None, "Sent to the network, loopback left out"),
    metric("clock_ahead_ms", MS, "h", Whole::None, "How far the clock is ahead of that of most hosts; behind counts as well"),
    // --- config servers
    metric("requests", COUNT, "c", Whole::None, "Requests to the REST API"),
    metric("is_leader", NUMBER, "c", Whole::None, "1: the config server leads"),
    metric("commits", COUNT, "c", Whole::None, "Changes of the desired state"),
    metric("state_bytes", BYTES, "c", Whole::None, "Size of the files of the config server"),
];

/// The metric with this name.
pub fn find(name: &str) -> Option<&'static Metric> {
    METRICS.iter().find(|metric| metric.name == name)
}

/// Buckets of a histogram. The last one has all that is longer.
pub const BUCKETS: u8 = 104;
/// Buckets for each doubling: the value of a percentile is at most 25 % too high.
const BUCKETS_PER_DOUBLING: u32 = 4;

/// The bucket that counts this duration.
pub fn bucket(us: u64) -> u8 {
    let us = us.max(1);
    let doublings = us.ilog2();
    // The two bits after the first one.
    let part =
        if doublings >= 2 { (us >> (doublings - 2)) & 3 } else { (us << (2 - doublings)) & 3 };
    let bucket = doublings * BUCKETS_PER_DOUBLING + part as u32;
    u8::try_from(bucket).unwrap_or(u8::MAX).min(BUCKETS - 1)
}

/// The longest duration, us, that is counted there.
pub fn bucket_end_us(bucket: u8) -> u64 {
    let (doublings, part) = (u32::from(bucket) / BUCKETS_PER_DOUBLING, u64::from(bucket) % 4);
    let next = (4 + part + 1) << doublings;
    (next.div_ceil(4)).saturating_sub(1).max(1)
}

/// What a command does to keys. Each class has metrics of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    Read,
    Write,
    Other,
}

impl Class {
    pub const ALL: [Class; 3] = [Class::Read, Class::Write, Class::Other];

    /// Its place in [`Class::ALL`].
    #[inline]
    pub fn index(self) -> usize {
        self as usize
    }

    /// The metric that counts its commands.
    pub fn commands(self) -> &'static str {
        match self {
            Class::Read => "commands_read",
            Class::Write => "commands_write",
            Class::Other => "commands_other",
        }
    }

    /// The metric with the times that they take.
    pub fn latency(self) -> &'static str {
        match self {
            Class::Read => "latency_read_us",
            Class::Write => "latency_write_us",
            Class::Other => "latency_other_us",
        }
    }
}

/// Durations, counted in the buckets of a histogram.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Durations([u64; BUCKETS as usize]);

impl Default for Durations {
    fn default() -> Durations {
        Durations([0; BUCKETS as usize])
    }
}

impl Durations {
    /// Counts `count` durations of `us` microseconds.
    #[inline]
    pub fn add(&mut self, us: u64, count: u64) {
        self.0[usize::from(bucket(us))] += count;
    }

    /// Adds what was counted elsewhere since that was `before`.
    pub fn add_growth(&mut self, before: &Durations, now: &Durations) {
        for ((sum, before), now) in self.0.iter_mut().zip(&before.0).zip(&now.0) {
            *sum += now.saturating_sub(*before);
        }
    }

    /// Adds all that was counted elsewhere.
    pub fn add_all(&mut self, others: &Durations) {
        self.0.iter_mut().zip(&others.0).for_each(|(sum, count)| *sum += count);
    }

    /// How many were counted.
    pub fn count(&self) -> u64 {
        self.0.iter().sum()
    }
}

/// The answer to `POLLUX METRICS`: the figures of a process, by name.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize)]
#[serde(transparent)]
pub struct Figures(BTreeMap<String, u64>);

impl Figures {
    pub fn put(&mut self, name: &str, value: u64) {
        self.0.insert(name.to_owned(), value);
    }

    /// Of a histogram only buckets are told that have counted something.
    pub fn put_durations(&mut self, name: &str, durations: &Durations) {
        for (bucket, count) in durations.0.iter().enumerate().filter(|(_, count)| **count > 0) {
            self.0.insert(format!("{name}/{bucket}"), *count);
        }
    }

    pub fn by_name(&self) -> &BTreeMap<String, u64> {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_plain() {
        for (at, metric) in METRICS.iter().enumerate() {
            assert!(METRICS[..at].iter().all(|other| other.name != metric.name), "{}", metric.name);
            assert!(metric.name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'));
        }
        assert_eq!(find("keys").map(|metric| metric.kind), Some(Kind::Gauge));
    }

    #[test]
    fn a_duration_is_in_the_bucket_that_ends_after_it() {
        for us in (1..5000).chain([65_536, 1_000_000, 59_999_999]) {
            let bucket = bucket(us);
            assert!(us <= bucket_end_us(bucket), "{us} in {bucket}");
            assert!(bucket_end_us(bucket) as f64 <= us as f64 * 1.25 + 1.0, "{us} in {bucket}");
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
        assert_eq!(bucket(0), bucket(1));
    }
    #[test]
    fn each_class_has_its_metrics() {
        for (at, class) in Class::ALL.into_iter().enumerate() {
            assert_eq!(class.index(), at);
            assert_eq!(find(class.commands()).map(|metric| metric.kind), Some(Kind::Counter));
            assert_eq!(find(class.latency()).map(|metric| metric.kind), Some(Kind::Histogram));
        }
    }

    #[test]
    fn durations_are_told_by_bucket() {
        let (mut before, mut sum) = (Durations::default(), Durations::default());
        before.add(7, 2);
        let mut now = before.clone();
        now.add(7, 3);
        now.add(1 << 40, 1);
        sum.add_growth(&before, &now);
        assert_eq!(sum.count(), 4);
        let mut figures = Figures::default();
        figures.put("keys", 0);
        figures.put_durations("latency_read_us", &sum);
        let told: Vec<(&str, u64)> =
            figures.by_name().iter().map(|(name, value)| (name.as_str(), *value)).collect();
        assert_eq!(told, [("keys", 0), ("latency_read_us/103", 1), ("latency_read_us/11", 3)]);
    }
}
