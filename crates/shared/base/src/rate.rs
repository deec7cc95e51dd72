//! The arithmetic of a limit on bytes a second. The caller has the clock, and does the waiting.

use std::time::{Duration, Instant};

/// The time that `bytes` take at this rate. A rate of 0 means no limit.
#[inline]
pub fn cost(bytes: usize, bytes_per_second: u64) -> Duration {
    let ns = (bytes as u128 * 1_000_000_000).checked_div(bytes_per_second.into()).unwrap_or(0);
    Duration::from_nanos(u64::try_from(ns).unwrap_or(u64::MAX))
}

/// The bytes that have passed and whose time has not. Time in which nothing passes is not saved up.
#[derive(Clone, Copy, Debug, Default)]
pub struct Debt {
    paid_at: Option<Instant>,
}

impl Debt {
    pub const NONE: Debt = Debt { paid_at: None };

    /// How long the next bytes have to wait.
    pub fn delay(self, now: Instant) -> Duration {
        self.paid_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now))
    }

    #[must_use]
    pub fn with(self, bytes: usize, bytes_per_second: u64, now: Instant) -> Debt {
        Debt { paid_at: Some(now + self.delay(now) + cost(bytes, bytes_per_second)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_wait_for_those_before_and_idle_time_is_not_saved() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let debt = Debt::NONE.with(100, 1000, start).with(50, 1000, start + ms(20));
        assert_eq!((debt.delay(start + ms(20)), debt.delay(start + ms(150))), (ms(130), ms(0)));
        assert_eq!(debt.with(10, 1000, start + ms(9000)).delay(start + ms(9000)), ms(10));
        assert_eq!(Debt::NONE.with(usize::MAX, 0, start).delay(start), ms(0));
        assert!(Debt::NONE.with(usize::MAX, 1, start).delay(start) > ms(u32::MAX.into()));
    }
}
