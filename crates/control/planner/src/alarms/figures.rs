//! The newest figures, as rules read them.
//!
//! A node that is busy with slow commands answers late. Its figures of one second then cover several seconds, or none.

use super::facts::Facts;

const SECOND_US: f64 = 1_000_000.0;

/// A process with this much CPU time counts as working, us in a second. It is low because the core may be shared.
const WORKING_US: f64 = 250_000.0;

/// A rate needs figures that cover at least this time, us.
const COVERED_US_MIN: f64 = 250_000.0;

impl Facts<'_> {
    /// The newest figure of a process or host; 0 may have been left out.
    pub(super) fn figure(&self, subject: &str, name: &str) -> f64 {
        let figures = self.latest.subjects.get(subject);
        figures.and_then(|figures| figures.get(name)).copied().unwrap_or(0.0)
    }

    /// How much a counter of a node or proxy grows in a second.
    pub(super) fn rate(&self, process: &str, name: &str) -> f64 {
        let covered_us = self.covered_us(process);
        let seconds = if covered_us < COVERED_US_MIN { 1.0 } else { covered_us / SECOND_US };
        self.figure(process, name) / seconds
    }

    /// Whether a node has reported no new figures. Its rates are then unknown, not 0.
    pub(super) fn is_late(&self, node: &str) -> bool {
        // Proxies and nodes of version 0.1.0 do not tell this figure.
        let has_answered = self.figure(node, "memory_used_bytes") > 0.0;
        has_answered && self.covered_us(node) < COVERED_US_MIN
    }

    /// Whether a node is late because it works.
    pub(super) fn is_too_busy_to_answer(&self, node: &str) -> bool {
        self.is_late(node) && self.figure(node, "cpu_us") >= WORKING_US
    }

    /// The time that the newest figures of a node cover, by its own clock. 0 for other processes.
    pub(super) fn covered_us(&self, node: &str) -> f64 {
        self.figure(node, "executor_busy_us") + self.figure(node, "executor_idle_us")
    }
}
