//! Whether the machine was suspended since a majority last confirmed this leader.
//!
//! ```text
//!   heartbeat answered --- suspended for 10 s: others elect a leader --- awake: "answered 50 ms ago", says CLOCK_MONOTONIC
//! ```
//!
//! openraft takes its times from `Instant`, which on Linux is CLOCK_MONOTONIC and does not count that pause. A leader that wakes
//! up would grant leases although another one has named a new master.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Shorter pauses do not matter: a lease has a greater margin.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// For how long the machine had been suspended, in all, when leadership was last confirmed, ns.
#[derive(Debug, Default)]
pub(super) struct Suspension(AtomicU64);

impl Suspension {
    /// Takes the least and the greatest time for which the machine may have been suspended since its start.
    pub(super) fn is_new(&self, (_, most): (Duration, Duration)) -> bool {
        most > Duration::from_nanos(self.0.load(Ordering::Relaxed)) + PAUSE_MIN
    }

    /// A majority has confirmed the leader after `suspended` was read.
    pub(super) fn confirm(&self, (least, _): (Duration, Duration)) {
        let ns = u64::try_from(least.as_nanos()).unwrap_or(u64::MAX);
        self.0.fetch_max(ns, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sleep_of_the_machine_is_noticed_once() {
        let ms = |least, most| (Duration::from_millis(least), Duration::from_millis(most));
        let suspension = Suspension::default();
        assert!(!suspension.is_new(ms(0, 1)));
        assert!(suspension.is_new(ms(10_000, 10_001)));
        assert!(suspension.is_new(ms(10_000, 10_001)), "until it is confirmed");
        suspension.confirm(ms(10_000, 10_001));
        assert!(!suspension.is_new(ms(10_000, 10_001)));
        // Interrupted between the two clocks: better asked once too often.
        suspension.confirm(ms(9_000, 10_500));
        assert!(suspension.is_new(ms(9_000, 10_500)));
        assert!(suspension.is_new(ms(13_000, 13_001)));
    }
}
