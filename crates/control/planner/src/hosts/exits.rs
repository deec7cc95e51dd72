//! How often the processes of a node or proxy have ended lately, and how. Pure.

use std::collections::VecDeque;

use api::{LastExit, ProcessId};
use base::Tick;

/// How long an end counts, ms.
const COUNTED_MS: u64 = 600_000;
/// Of each node or proxy.
const COUNT_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Ends {
    /// The newest process whose end is known.
    process: Option<ProcessId>,
    /// Ends that nobody had asked for, newest last.
    at: VecDeque<Tick>,
    /// The newest of them in words.
    how: String,
}

impl Ends {
    /// For the next report. What ended before this leader has heard of the node or proxy is no news: agents report to a new leader
    /// one after the other.
    pub(crate) fn resumed(before: Option<&Ends>, exit: Option<&LastExit>) -> Ends {
        let first = || Ends { process: exit.map(|exit| exit.process), ..Ends::default() };
        before.cloned().unwrap_or_else(first)
    }

    /// Takes in the newest end that is known.
    pub(crate) fn note(&mut self, exit: Option<&LastExit>, now: Tick) {
        if let Some(exit) = exit.filter(|exit| self.process != Some(exit.process)) {
            self.process = Some(exit.process);
            if exit.is_unexpected {
                self.at.push_back(now);
                self.how = exit.to_string();
            }
        }
        let is_old = |at: &Tick| now.ms_since(*at) >= COUNTED_MS;
        while self.at.len() > COUNT_MAX || self.at.front().is_some_and(is_old) {
            self.at.pop_front();
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.at.len()
    }

    /// The newest one that nobody had asked for; `None`: there was none lately.
    pub(crate) fn newest(&self) -> Option<&str> {
        (!self.at.is_empty()).then_some(self.how.as_str())
    }

    /// Whether Linux has killed the newest process for lack of memory.
    pub(crate) fn is_out_of_memory(&self) -> bool {
        self.newest().is_some_and(|how| how.ends_with(LastExit::OUT_OF_MEMORY))
    }

    /// How far the newest end is from something that happened `age_ms` ago, ms. `None`: an older end is nearer.
    pub(crate) fn newest_distance_ms(&self, age_ms: u64, now: Tick) -> Option<u64> {
        let distance = |at: &Tick| now.ms_since(*at).abs_diff(age_ms);
        let newest = distance(self.at.back()?);
        self.at.iter().all(|at| distance(at) >= newest).then_some(newest)
    }

    /// How long ago the newest end was, ms.
    pub(crate) fn age_ms(&self, now: Tick) -> Option<u64> {
        self.at.back().map(|at| now.ms_since(*at))
    }

    /// Tells the newest one from others.
    pub(crate) fn occasion(&self) -> u64 {
        self.process.map_or(0, |process| process.pid.into())
    }

    /// All of them in words that follow the name of the node or proxy.
    pub(crate) fn summary(&self) -> String {
        let (count, minutes) = (self.count(), COUNTED_MS / 60_000);
        format!("has ended {count} times in {minutes} min, the last time: {}", self.how)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exit(pid: u32, is_unexpected: bool) -> LastExit {
        let process = ProcessId { pid, started: 1 };
        LastExit { process, how: "ended by signal 9".to_owned(), is_unexpected }
    }

    #[test]
    fn each_end_counts_once_and_for_a_while() {
        let at = |seconds: u64| Tick(0).plus_ms(seconds * 1000);
        let mut ends = Ends::resumed(None, Some(&exit(1, true)));
        ends.note(Some(&exit(1, true)), at(1));
        assert_eq!(ends.newest(), None, "it was before");
        ends.note(Some(&exit(2, false)), at(2));
        assert_eq!(ends.newest(), None, "somebody had asked for it");
        for seconds in [3, 4] {
            ends.note(Some(&exit(3, true)), at(seconds));
        }
        assert_eq!((ends.count(), ends.occasion()), (1, 3));
        ends = Ends::resumed(Some(&ends), Some(&exit(4, true)));
        ends.note(Some(&exit(4, true)), at(300));
        let text = "has ended 2 times in 10 min, the last time: pid 4 ended by signal 9";
        assert_eq!(ends.summary(), text);
        ends.note(Some(&exit(4, true)), at(603));
        assert_eq!(ends.count(), 1);
        ends.note(None, at(900));
        assert_eq!(ends.newest(), None);
    }
}
