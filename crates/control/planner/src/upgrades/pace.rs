//! The two clocks of one step: how long the cluster has been healthy, and how long nothing has advanced.

use std::collections::BTreeSet;

use base::Tick;

/// The cluster must be healthy for this long between two steps, ms.
const HEALTHY_MS: u64 = 1_000;
/// The most reasons for waiting that count as progress in one step.
const REASONS_COUNT_MAX: usize = 4096;

#[derive(Debug)]
pub struct Pace {
    reasons: BTreeSet<String>,
    progressed: Tick,
    waited: Tick,
}

impl Pace {
    pub fn new(now: Tick) -> Pace {
        Pace { reasons: BTreeSet::new(), progressed: now, waited: now }
    }

    /// Only a new reason is progress, so a process that fails in a loop does not renew the timeout.
    pub fn wait(&mut self, reason: &str, now: Tick) {
        self.waited = now;
        if self.reasons.len() < REASONS_COUNT_MAX && self.reasons.insert(reason.to_owned()) {
            self.progressed = now;
        }
    }

    pub fn is_overdue(&self, timeout_ms: u64, now: Tick) -> bool {
        now.ms_since(self.progressed) >= timeout_ms
    }

    pub fn is_settled(&self, now: Tick) -> bool {
        now.ms_since(self.waited) >= HEALTHY_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_reason_renews_the_timeout() {
        let at = |seconds: u64| Tick(0).plus_ms(seconds * 1000);
        let mut pace = Pace::new(at(0));
        for (second, reason, is_overdue) in
            [(9, "1 %", false), (18, "2 %", false), (27, "1 %", false), (28, "2 %", true)]
        {
            pace.wait(reason, at(second));
            assert_eq!(pace.is_overdue(10_000, at(second)), is_overdue, "{second}");
            assert!(!pace.is_settled(at(second)) && pace.is_settled(at(second + 1)));
        }
    }
}
