//! Makes rows of whole seconds from what a process reports about once a second.
//!
//! ```text
//!   reports    |  .    |  .    |   .   |.      |   counters since the start of the process
//!   rows       |-------|-------|-------|       |   their increase in each second of the clock
//! ```
//!
//! Reports do not come at the beginning of a second. What counters were then lies between two reports, on a straight line: so no increase is
//! lost or counted twice, and a chart has no teeth.
//!
//! In a fleet, a row covers a `step` of several seconds, and begins at a multiple of that step.

use std::collections::VecDeque;

use base::metric::Kind;

use super::row::{self, Row};

/// After a longer silence nobody knows when the counters grew.
const SILENT_MS_MAX: u64 = 10_000;

/// What is known of one subject.
#[derive(Debug)]
pub(super) struct Track {
    process: u64,
    /// When the newest report was made, by the clock of this server.
    pub(super) at: u64,
    /// The newest report: counters since the start of the process.
    pub(super) newest: Row,
    /// A second that has begun, and the counters at its beginning.
    begun: Option<(u64, Row)>,
}

impl Track {
    pub(super) fn new(process: u64, at: u64, report: Row) -> Track {
        Track { process, at, newest: report, begun: None }
    }

    /// Drops the row that has begun, because the next rows have another length.
    pub(super) fn change_step(&mut self) {
        self.begun = None;
    }

    /// Takes in a report, and returns the rows that are complete with it.
    pub(super) fn hear(
        &mut self,
        process: u64,
        (at, step): (u64, u64),
        mut report: Row,
    ) -> Vec<(u64, Row)> {
        if at.abs_diff(self.at) > SILENT_MS_MAX + (step - 1) * 2_000 || process != self.process {
            *self = Track::new(process, at, report);
            return Vec::new();
        }
        if at <= self.at {
            // It was held up on its way, and the next one has the same counters.
            return Vec::new();
        }
        if !self.go_on(&mut report) {
            *self = Track::new(process, at, report);
            return Vec::new();
        }
        let mut complete = Vec::new();
        for second in (self.at / 1_000 + 1..=at / 1_000).filter(|it| it.is_multiple_of(step)) {
            let counters = self.counters_at(second * 1_000, at, &report);
            let before = self.begun.replace((second, counters));
            if let (Some((begun, before)), Some((_, now))) = (before, &self.begun) {
                complete.push((begun, increase(&before, now, &report)));
            }
        }
        (self.at, self.newest) = (at, report);
        complete
    }

    /// Whether it is still the same process. A counter that is left out is as it was; one that has fallen began again.
    fn go_on(&self, report: &mut [u64]) -> bool {
        let counters = row::all().filter(|(metric, _)| metric.kind != Kind::Gauge);
        for place in counters.flat_map(|(_, places)| places) {
            let (before, now) = (self.newest[place], &mut report[place]);
            if *now == 0 {
                *now = before;
            }
            if *now < before {
                return false;
            }
        }
        true
    }

    /// The counters at a time between the newest report and the one that was made `at`.
    fn counters_at(&self, time: u64, at: u64, report: &[u64]) -> Row {
        let (part, whole) = (u128::from(time - self.at), u128::from(at - self.at));
        let between = |(before, now): (&u64, &u64)| {
            // Gauges may fall; nobody uses what this makes of them.
            let grown = u128::from(now.saturating_sub(*before)) * part / whole;
            before.saturating_add(u64::try_from(grown).unwrap_or(u64::MAX))
        };
        self.newest.iter().zip(report).map(between).collect()
    }
}

/// What counters grew by, and gauges as they are.
fn increase(before: &[u64], now: &[u64], report: &[u64]) -> Row {
    let grown = now.iter().zip(before).map(|(now, before)| now.saturating_sub(*before));
    let mut row: Row = grown.collect();
    for (metric, places) in row::all() {
        if metric.kind == Kind::Gauge {
            row[places.clone()].copy_from_slice(&report[places]);
        }
    }
    row
}

/// How far the clock of another machine is ahead of ours, ms. Reports take a while to get here, so the one that took least tells it best.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Ahead {
    pub(super) ms: i64,
    /// When it was last heard of, by our clock.
    pub(super) heard: u64,
}

/// No report is on its way for longer: the clock was set.
const LATE_MS_MAX: i64 = 5_000;
/// A clock that goes slower than ours is followed by this part of the difference with each report.
const FOLLOW: i64 = 32;

impl Ahead {
    pub(super) fn new(theirs: u64, ours: u64) -> Ahead {
        Ahead { ms: theirs.wrapping_sub(ours).cast_signed(), heard: ours }
    }

    /// Takes in the time of a report, and returns when it was made by our clock.
    pub(super) fn hear(&mut self, theirs: u64, ours: u64) -> u64 {
        let told = Ahead::new(theirs, ours);
        let late = self.ms.saturating_sub(told.ms);
        let ms = match late {
            1..=LATE_MS_MAX => self.ms - late / FOLLOW,
            _ => told.ms,
        };
        *self = Ahead { ms, heard: ours };
        theirs.wrapping_sub(ms.cast_unsigned()).min(ours)
    }
}

/// The clock in the middle.
pub(super) fn middle(mut clocks: Vec<i64>) -> Option<i64> {
    clocks.sort_unstable();
    clocks.get(clocks.len() / 2).copied()
}

/// Keeps the buckets of the last few seconds: so many commands make a percentile that means something.
#[derive(Debug, Default)]
pub(super) struct Recent {
    /// Seconds with their rows, the newest last.
    rows: VecDeque<(u64, Row)>,
    /// The seconds that the newest row covers.
    step: u64,
}

/// Seconds whose commands count for the newest percentiles.
const RECENT_SECONDS: u64 = 5;

impl Recent {
    pub(super) fn step(&self) -> u64 {
        self.step
    }

    pub(super) fn push(&mut self, (second, step): (u64, u64), row: Row) {
        self.step = step;
        self.rows
            .retain(|(old, _)| (second.saturating_sub(RECENT_SECONDS) + 1..second).contains(old));
        self.rows.push_back((second, row));
    }

    pub(super) fn newest(&self) -> Option<(u64, &Row)> {
        self.rows.back().map(|(second, row)| (*second, row))
    }

    /// The sum of a place over these seconds.
    pub(super) fn sum(&self, place: usize) -> u64 {
        self.rows.iter().map(|(_, row)| row[place]).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HITS: &str = "hits";
    const KEYS: &str = "keys";

    fn report(hits: u64, keys: u64) -> Row {
        let mut report = row::empty();
        for (name, number) in [(HITS, hits), (KEYS, keys)] {
            report[row::place(name).expect("a metric")] = number;
        }
        report
    }

    /// Second, hits and keys of what is complete.
    fn shown(complete: &[(u64, Row)]) -> Vec<(u64, u64, u64)> {
        let number = |row: &Row, name| row[row::place(name).expect("a metric")];
        complete.iter().map(|(at, row)| (*at, number(row, HITS), number(row, KEYS))).collect()
    }

    #[test]
    fn no_hit_is_lost_or_counted_twice() {
        let mut track = Track::new(1, 10_300, report(1_000, 1));
        let mut all = Vec::new();
        // 100 hits a second, while reports come early and late.
        for at in [11_300_u64, 12_290, 13_350, 14_010, 14_990, 17_300, 18_300] {
            all.extend(track.hear(1, (at, 1), report((at - 10_300) / 10 + 1_000, at)));
        }
        let all = shown(&all);
        assert_eq!(
            all.iter().map(|(at, ..)| *at).collect::<Vec<_>>(),
            [11, 12, 13, 14, 15, 16, 17]
        );
        assert!(all.iter().all(|(_, hits, _)| hits.abs_diff(100) <= 1), "{all:?}");
        assert_eq!(all.iter().map(|(_, hits, _)| hits).sum::<u64>(), 700);
        assert_eq!(all[0].2, 12_290, "what it was soon after the second");
    }

    #[test]
    fn a_new_process_counts_from_its_own_start() {
        for (process, hits) in [(2, 5_000), (1, 50)] {
            let mut track = Track::new(1, 1_000, report(1_000, 1));
            assert!(track.hear(1, (2_000, 1), report(1_100, 1)).is_empty());
            assert_eq!(shown(&track.hear(1, (3_000, 1), report(1_200, 1))), [(2, 100, 1)]);
            assert!(track.hear(process, (4_000, 1), report(hits, 1)).is_empty());
            assert!(track.hear(process, (5_000, 1), report(hits + 7, 1)).is_empty());
            assert_eq!(shown(&track.hear(process, (6_000, 1), report(hits + 9, 1))), [(5, 2, 1)]);
        }
    }

    #[test]
    fn silence_is_a_gap_and_what_is_left_out_is_as_it_was() {
        let mut track = Track::new(1, 1_000, report(1_000, 1));
        track.hear(1, (2_000, 1), report(1_100, 1));
        assert_eq!(shown(&track.hear(1, (3_000, 1), report(0, 0))), [(2, 0, 0)]);
        assert!(track.hear(1, (2_500, 1), report(1_150, 3)).is_empty());
        assert_eq!(shown(&track.hear(1, (4_000, 1), report(1_300, 3))), [(3, 200, 3)]);
        assert!(track.hear(1, (60_000, 1), report(9_000, 4)).is_empty());
        track.hear(1, (61_000, 1), report(9_001, 4));
        assert_eq!(shown(&track.hear(1, (62_000, 1), report(9_003, 4))), [(61, 2, 4)]);
    }

    #[test]
    fn a_report_that_was_held_up_keeps_its_time() {
        let mut clock = Ahead::new(70_000, 10_000);
        let made = [(71_000, 11_020), (72_000, 14_900), (73_000, 14_901), (74_000, 14_990)];
        let made = made.map(|(theirs, ours)| clock.hear(theirs, ours));
        let expect = [11_000, 12_000, 13_000, 14_000];
        assert!(made.iter().zip(expect).all(|(made, at)| made.abs_diff(at) < 200), "{made:?}");
        // Set by an hour, in either direction.
        assert_eq!(clock.hear(3_675_000, 15_000), 15_000);
        assert_eq!(clock.hear(76_000, 16_000), 16_000);
    }

    #[test]
    fn a_clock_is_compared_with_most() {
        assert_eq!(middle(vec![5, -60_000, 0]), Some(0));
        assert_eq!(middle(vec![77]), Some(77));
    }

    #[test]
    fn percentiles_rest_on_the_last_seconds() {
        let mut recent = Recent::default();
        let hits = row::place(HITS).expect("a metric");
        for second in 1..=9 {
            recent.push((second, 1), report(second, 0));
        }
        assert_eq!(
            (recent.sum(hits), recent.newest().map(|(at, _)| at)),
            (5 + 6 + 7 + 8 + 9, Some(9))
        );
        // After a clock was set back the seconds before it do not count.
        recent.push((3, 1), report(1, 0));
        assert_eq!(recent.sum(hits), 1);
    }
}
