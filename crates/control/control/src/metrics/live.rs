//! The newest metrics of all subjects, in memory.
//!
//! ```text
//!   report --> Track, one a subject --> rows of a second --until all should have told--> with those of instances --> Recent, files
//! ```

use std::collections::BTreeMap;

use api::{GlobalStatus, LatestMetrics, MetricsReport, MetricsSample, RecoveryStatus};
use base::UnixMs;
use base::metric::Kind;
use metrics::UNKNOWN;
use planner::state::State;
use protocol::command_metrics::is_of_command;

use super::exposition::CommandCounters;
use super::measure::Measure;
use super::regions;
use super::row::{self, Row, Subject};
use super::track::{Ahead, Recent, Track, middle};
use super::whole::{self, Rows};

/// How long after its end a second is taken as complete, ms: agents report once a second.
const LATE_MS: u64 = 1_500;
/// Metrics older than this (ms) are left out of the newest metrics.
const FRESH_MS: u64 = 10_000;
/// Processes and hosts that are silent for this long, ms, are forgotten.
const FORGET_MS: u64 = 60_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Live {
    /// When it began to listen.
    since: UnixMs,
    /// The seconds that one row covers.
    step: u64,
    /// How far the clock in the middle of all hosts is ahead of this server's clock, ms.
    middle_clock_ms: Option<i64>,
    tracks: BTreeMap<String, Track>,
    /// By node: its newest counters of single commands.
    commands: BTreeMap<String, CommandCounters>,
    /// By who reports.
    clocks: BTreeMap<String, Ahead>,
    /// By second: rows that have come so far.
    coming: BTreeMap<u64, Rows>,
    /// The newest second that is done.
    done: u64,
    recent: BTreeMap<String, Recent>,
    /// By instance. Only the leader knows.
    recovery: BTreeMap<String, RecoveryStatus>,
    /// By instance. Only the leader knows.
    globals: BTreeMap<String, GlobalStatus>,
}

impl Live {
    pub(super) fn new(now: UnixMs) -> Live {
        Live { since: now, step: 1, ..Live::default() }
    }

    /// Takes in a report of `source`, which may speak for the subjects that `is_its` names.
    pub(super) fn hear(
        &mut self,
        source: &str,
        report: &MetricsReport,
        now: UnixMs,
        is_its: impl Fn(&str) -> bool,
    ) {
        let theirs = report.at_ms.0;
        let clock = self.clocks.entry(source.to_owned());
        let at = clock.or_insert_with(|| Ahead::new(theirs, now.0)).hear(theirs, now.0);
        for sample in report.samples.iter().filter(|sample| is_its(&sample.subject)) {
            let mut row = row::empty();
            for (name, number) in &sample.values {
                // A newer agent may have more names.
                if let Some(place) = row::place(name) {
                    row[place] = *number;
                }
            }
            self.hear_commands(sample);
            if matches!(Subject::parse(&sample.subject), Some(Subject::Host(_))) {
                self.compare_clocks(source, &mut row);
            }
            let Some(track) = self.tracks.get_mut(&sample.subject) else {
                let track = Track::new(sample.process, at, row);
                self.tracks.insert(sample.subject.clone(), track);
                continue;
            };
            for (second, row) in track.hear(sample.process, (at, self.step), row) {
                if second > self.done {
                    self.coming.entry(second).or_default().insert(sample.subject.clone(), row);
                }
            }
        }
    }

    fn hear_commands(&mut self, sample: &MetricsSample) {
        let reported = || sample.values.iter().filter(|(name, _)| is_of_command(name));
        match self.commands.get_mut(&sample.subject) {
            // The usual case needs no memory.
            Some(held) if held.iter().map(|(name, _)| name).eq(reported().map(|it| it.0)) => {
                held.iter_mut().zip(reported()).for_each(|(held, new)| held.1 = *new.1);
            }
            _ => {
                let counters = reported().map(|(name, value)| (name.clone(), *value)).collect();
                self.commands.insert(sample.subject.clone(), counters);
            }
        }
    }

    /// The counters of single commands, for the nodes that were heard of in the last seconds.
    pub(super) fn commands(&self, now: UnixMs) -> impl Iterator<Item = (&str, &CommandCounters)> {
        let all = self.commands.iter().map(|(name, counters)| (name.as_str(), counters));
        all.filter(move |(name, counters)| {
            !counters.is_empty() && self.is_heard(name, now) == Some(true)
        })
    }

    fn compare_clocks(&self, source: &str, row: &mut [u64]) {
        if let (Some(own), Some(place)) = (self.clocks.get(source), row::place("clock_ahead_ms")) {
            row[place] = own.ms.abs_diff(self.middle_clock_ms.unwrap_or(own.ms));
        }
    }

    /// Whether a report of `source` would come too soon after its last report. An older agent reports each second in any cluster.
    pub(super) fn is_early(&self, source: &str, now: UnixMs) -> bool {
        let heard = self.clocks.get(source).map(|clock| now.0.abs_diff(clock.heard));
        self.step > 1 && heard.is_some_and(|ms| ms + 500 < self.step * 1_000)
    }

    pub(super) fn step(&self) -> u64 {
        self.step
    }

    /// The start of the newest row that is done.
    pub(super) fn done(&self) -> u64 {
        self.done
    }

    pub(super) fn set_step(&mut self, step: u64) {
        if std::mem::replace(&mut self.step, step) != step {
            self.tracks.values_mut().for_each(Track::change_step);
            self.coming.clear();
            tracing::info!(seconds = step, "metrics are kept in other steps from now on");
        }
    }

    /// A row is done two steps after its start, and is the newest row for another step.
    fn is_fresh(&self, at: u64, now: UnixMs) -> bool {
        now.0.abs_diff(at) <= FRESH_MS + (self.step - 1) * 3_000
    }

    /// What the leader knows of archives and backups, by instance; nothing elsewhere.
    pub(super) fn note_recovery(&mut self, recovery: BTreeMap<String, RecoveryStatus>) {
        self.recovery = recovery;
    }

    /// What the leader knows of global instances; nothing elsewhere.
    pub(super) fn note_globals(&mut self, globals: Vec<GlobalStatus>) {
        self.globals = globals.into_iter().map(|it| (it.instance.clone(), it)).collect();
    }

    /// The seconds that are over, with the rows of instances.
    pub(super) fn finish(&mut self, state: &State, now: UnixMs) -> Vec<(u64, Rows)> {
        let last = (now.0.saturating_sub(LATE_MS) / 1_000).saturating_sub(2 * self.step - 1);
        let last = last - last % self.step;
        let hosts = self
            .clocks
            .iter()
            .filter(|(name, _)| matches!(Subject::parse(name), Some(Subject::Host(_))));
        self.middle_clock_ms = middle(hosts.map(|(_, clock)| clock.ms).collect());
        // Where the clock was set back there are rows of a time that is still to come.
        self.coming.retain(|second, _| *second <= now.seconds());
        let mut finished = Vec::new();
        while let Some(first) = self.coming.first_entry()
            && *first.key() <= last
        {
            let (second, mut rows) = first.remove_entry();
            for (subject, mut row) in whole::instances(state, &rows) {
                self.add_recovery(&subject, now, &mut row);
                if let Some(Subject::Instance(name)) = Subject::parse(&subject)
                    && let Some(global) = self.globals.get(name)
                {
                    regions::fill(global, &mut row);
                }
                rows.insert(subject, row);
            }
            for (subject, row) in &rows {
                self.recent
                    .entry(subject.clone())
                    .or_default()
                    .push((second, self.step), row.clone());
            }
            finished.push((second, rows));
        }
        if std::mem::replace(&mut self.done, last) != last {
            self.forget(now);
        }
        finished
    }

    fn add_recovery(&self, subject: &str, now: UnixMs, row: &mut [u64]) {
        let Some(Subject::Instance(name)) = Subject::parse(subject) else { return };
        let known = self.recovery.get(name);
        // Without an archive of the log there is nothing that could lag.
        let lag_ms = known.filter(|known| known.to_ms.is_some()).map(|known| known.lag_ms);
        let verified = known.and_then(|known| known.newest_verified);
        let age = verified.map(|at| now.0.saturating_sub(at.0) / 1_000);
        for (name, number) in [("archive_lag_ms", lag_ms), ("backup_age_seconds", age)] {
            if let Some(place) = row::place(name) {
                row[place] = number.unwrap_or(UNKNOWN);
            }
        }
    }

    fn forget(&mut self, now: UnixMs) {
        let is_heard = |at: u64| now.0.abs_diff(at) < FORGET_MS;
        self.tracks.retain(|_, track| is_heard(track.at));
        self.commands.retain(|name, _| self.tracks.contains_key(name));
        self.clocks.retain(|_, clock| is_heard(clock.heard));
        let is_known =
            |recent: &Recent| recent.newest().is_some_and(|(at, _)| is_heard(at * 1_000));
        self.recent.retain(|_, recent| is_known(recent));
    }

    /// The newest values of these measures, for the subjects that report and are wanted.
    pub(super) fn latest(
        &self,
        now: UnixMs,
        is_wanted: impl Fn(&str) -> bool,
        wanted: &[&Measure],
    ) -> LatestMetrics {
        let measures = |(name, recent): (&String, &Recent)| {
            let (second, row) = recent.newest().filter(|_| is_wanted(name))?;
            let subject = Subject::parse(name)?;
            let measure = |measure: &&Measure| {
                let seconds = if measure.metric.kind == Kind::Gauge { 1 } else { recent.step() };
                let value = |place: usize| known(row[place]).map(|value| value / seconds as f64);
                Some((measure.name.clone(), measure.of(value, |place| recent.sum(place) as f64)?))
            };
            let measures = wanted.iter().filter(|it| subject.has(it.metric)).filter_map(measure);
            self.is_fresh((second + 1) * 1_000, now).then(|| (name.clone(), measures.collect()))
        };
        let subjects = self.recent.iter().filter_map(measures).collect();
        LatestMetrics { at_ms: now.0, subjects }
    }

    /// What processes and hosts said last, counters from their start: by subject, if it was heard of in the last seconds. Of instances
    /// their last second.
    pub(super) fn told(&self, now: UnixMs) -> impl Iterator<Item = (&str, &Row)> {
        let tracks = self.tracks.iter().filter(move |(_, track)| self.is_fresh(track.at, now));
        let instances = self.recent.iter().filter_map(move |(name, recent)| {
            let (second, row) = recent.newest()?;
            let is_told = self.is_fresh(second * 1_000, now) && !self.tracks.contains_key(name);
            is_told.then_some((name.as_str(), row))
        });
        tracks.map(|(name, track)| (name.as_str(), &track.newest)).chain(instances)
    }

    /// Whether a process or host was heard of in the last seconds. `None`: it is too early to say.
    pub(super) fn is_heard(&self, subject: &str, now: UnixMs) -> Option<bool> {
        let is_heard = self.tracks.get(subject).is_some_and(|track| self.is_fresh(track.at, now));
        (is_heard || !self.is_fresh(self.since.0, now)).then_some(is_heard)
    }
}

fn known(number: u64) -> Option<f64> {
    (number != UNKNOWN).then_some(number as f64)
}

#[cfg(test)]
mod tests {
    use base::ClusterId;
    use serde_json::json;

    use super::*;

    const START: u64 = 1_797_854_400_000;

    fn all(live: &Live, now: UnixMs) -> LatestMetrics {
        live.latest(now, |_| true, &Vec::from_iter(crate::metrics::measure::all()))
    }

    #[test]
    fn a_fleet_has_longer_rows_with_the_same_rates() {
        let (mut live, state, mut rows) = (Live::new(UnixMs(START)), state(), Vec::new());
        live.set_step(10);
        for at in (START..START + 60_000).step_by(1_000).map(|at| at + 300) {
            if !live.is_early("host/a", UnixMs(at)) {
                live.hear("host/a", &report(at, 0), UnixMs(at), |_| true);
            }
            rows.extend(
                live.finish(&state, UnixMs(at)).iter().map(|(second, _)| second - START / 1_000),
            );
            let reads = all(&live, UnixMs(at)).subjects.get("node-1").map(|it| it["commands_read"]);
            assert_eq!(reads, (!rows.is_empty()).then_some(100.0), "{}", at - START);
        }
        assert_eq!(rows, [10, 20, 30]);
    }

    /// One instance, whose master is node-1 on host a.
    fn state() -> State {
        let mut state = State::default();
        let instance = json!({"name": "shop", "edition": "single", "endpoint": "host:1", "params": {},
            "shards": ["shard-1"], "deleting": false});
        let shard = json!({"id": "shard-1", "instance": "shop", "epoch": 1, "in_sync": ["node-1"], "hash_seed": 0,
            "mastership": {"Held": {"node": "node-1", "process": {"pid": 1, "started": 1}}}, "nodes": ["node-1"]});
        let instance = serde_json::from_value(instance).expect("an instance");
        state.instances.insert("shop".to_owned(), instance);
        let shard = serde_json::from_value(shard).expect("a shard");
        state.shards.insert(base::ShardId(1), shard);
        state
    }

    /// 100 reads a second, each of 50 us.
    fn report(at: u64, ahead_ms: u64) -> MetricsReport {
        let reads = (at - START) / 10 + 1_000;
        let bucket = format!("latency_read_us/{}", base::metric::bucket(50));
        let values =
            [("commands_read", reads), (bucket.as_str(), reads), ("keys", 7), ("no such name", 1)];
        let values = values.map(|(name, number)| (name.to_owned(), number)).into();
        let sample = MetricsSample { subject: "node-1".to_owned(), process: 1, values };
        let host = MetricsSample { subject: "host/a".to_owned(), ..MetricsSample::default() };
        let at_ms = UnixMs(at + ahead_ms);
        MetricsReport {
            cluster: ClusterId(1),
            host: "a".to_owned(),
            at_ms,
            samples: vec![sample, host],
        }
    }

    #[test]
    fn the_newest_metrics_are_those_of_the_last_seconds() {
        let (mut live, state) = (Live::new(UnixMs(0)), state());
        let mut seconds = Vec::new();
        for at in (START..START + 10_000).step_by(1_000).map(|at| at + 300) {
            live.hear("host/a", &report(at, 5_000), UnixMs(at + 2), |_| true);
            let finished = live.finish(&state, UnixMs(at + 400));
            seconds.extend(finished.iter().map(|(second, _)| second - START / 1_000));
        }
        assert_eq!(seconds, [1, 2, 3, 4, 5, 6, 7]);
        let now = UnixMs(START + 9_700);
        let latest = all(&live, now);
        for subject in ["node-1", "instance/shop"] {
            let measures = &latest.subjects[subject];
            let reads = measures["commands_read"];
            assert!((reads - 100.0).abs() <= 1.0, "{subject}: {reads}");
            assert_eq!(measures["keys"], 7.0);
            let end = base::metric::bucket_end_us(base::metric::bucket(50));
            assert_eq!(measures["latency_read_us_p99"], end as f64);
            assert!(!measures.contains_key("latency_write_us_p99"), "nobody writes");
        }
        let instance = &latest.subjects["instance/shop"];
        assert!(!instance.contains_key("archive_lag_ms") && !instance.contains_key("disk_bytes"));
        assert_eq!(latest.subjects["host/a"]["clock_ahead_ms"], 0.0, "there is no other clock");
        let told: Vec<&str> = live.told(now).map(|(name, _)| name).collect();
        assert_eq!(told, ["host/a", "node-1", "instance/shop"]);
        assert_eq!(live.is_heard("node-1", now), Some(true));
        // Then it is silent.
        let later = UnixMs(START + 30_000);
        assert!(all(&live, later).subjects.is_empty() && live.told(later).next().is_none());
        assert_eq!(live.is_heard("node-1", later), Some(false));
        live.finish(&state, UnixMs(START + 100_000));
        assert!(live.tracks.is_empty() && live.recent.is_empty() && live.clocks.is_empty());
    }

    #[test]
    fn nothing_counts_as_silent_right_after_the_start() {
        let mut live = Live::new(UnixMs(START));
        live.hear("host/a", &report(START, 0), UnixMs(START), |subject| subject == "node-1");
        let heard = |ms: u64| {
            ["node-1", "host/a"].map(|subject| live.is_heard(subject, UnixMs(START + ms)))
        };
        assert_eq!(heard(5_000), [Some(true), None]);
        assert_eq!(heard(15_000), [Some(false), Some(false)]);
    }

    #[test]
    fn the_leader_knows_how_far_an_archive_lags() {
        let (mut live, state) = (Live::new(UnixMs(0)), state());
        let recovery = json!({"to_ms": START, "lag_ms": 40, "newest_verified": START - 60_000});
        let recovery = serde_json::from_value(recovery).expect("a recovery status");
        live.note_recovery(BTreeMap::from([("shop".to_owned(), recovery)]));
        for at in (START..START + 5_000).step_by(1_000) {
            live.hear("host/a", &report(at, 0), UnixMs(at), |subject| subject == "node-1");
            live.finish(&state, UnixMs(at));
        }
        let latest = all(&live, UnixMs(START + 5_000)).subjects;
        assert_eq!(latest["instance/shop"]["archive_lag_ms"], 40.0);
        assert_eq!(latest["instance/shop"]["backup_age_seconds"], 64.0);
        assert!(!latest.contains_key("host/a"), "it is not for this one to say");
    }
}
