//! A bound on the bytes that clients send and get, all together.
//!
//! ```text
//!   bytes in, bytes out --spend--> the time that they take at this rate is added to `until`
//!   next read of a client <------- once `until` has come; before that its bytes wait in the socket, and at last at the client
//! ```
//!
//! Invariant: no read waits for longer than [`DELAY_MAX`], however large the last value was: others must not take the server for dead.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// What was not used in this time may be used at once.
const BURST: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(1);

/// Several drivers may share one.
#[derive(Debug)]
pub struct Pace {
    bytes_per_second: NonZeroU64,
    begun: Instant,
    /// When all bytes so far would be through at this rate, ns after `begun`.
    until_ns: AtomicU64,
}

impl Pace {
    /// `None`: 0 is no bound.
    pub fn new(bytes_per_second: u64) -> Option<Arc<Pace>> {
        let bytes_per_second = NonZeroU64::new(bytes_per_second)?;
        Some(Arc::new(Pace {
            bytes_per_second,
            begun: Instant::now(),
            until_ns: AtomicU64::new(0),
        }))
    }

    fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Counts bytes that went either way.
    pub(crate) fn spend(&self, bytes: usize) {
        self.spend_at(self.now(), bytes);
    }

    /// How long the next read has to wait; `None`: not at all.
    pub(crate) fn delay(&self) -> Option<Duration> {
        self.delay_at(self.now())
    }

    /// Others may spend at the same time. Then a few bytes may be counted twice or not at all, which does no harm.
    fn spend_at(&self, now: Duration, bytes: usize) {
        let cost = ns(base::rate::cost(bytes, self.bytes_per_second.get()).min(DELAY_MAX));
        self.until_ns.fetch_max(ns(now.saturating_sub(BURST)), Ordering::Relaxed);
        self.until_ns.fetch_add(cost, Ordering::Relaxed);
        self.until_ns.fetch_min(ns(now + DELAY_MAX), Ordering::Relaxed);
    }

    fn delay_at(&self, now: Duration) -> Option<Duration> {
        let until = Duration::from_nanos(self.until_ns.load(Ordering::Relaxed));
        until.checked_sub(now).filter(|delay| !delay.is_zero())
    }
}

/// A process that runs for longer than 500 years has no bound any more.
fn ns(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spends `bytes` whenever it may; how many there were after `seconds`.
    fn spent(pace: &Pace, bytes: usize, seconds: u64) -> usize {
        let (mut now, mut total) = (Duration::from_secs(10), 0);
        let end = now + Duration::from_secs(seconds);
        while now < end {
            match pace.delay_at(now) {
                Some(delay) => now += delay,
                None => {
                    pace.spend_at(now, bytes);
                    total += bytes;
                }
            }
        }
        total
    }

    #[test]
    fn the_rate_is_kept_whatever_the_size() {
        for bytes in [100, 10_000, 500_000] {
            let pace = Pace::new(1_000_000).unwrap();
            let total = spent(&pace, bytes, 10);
            // A burst at the beginning, and one piece at the end.
            assert!((10_000_000..=10_100_000 + 2 * bytes).contains(&total), "{bytes}: {total}");
        }
        assert!(Pace::new(0).is_none());
    }

    #[test]
    fn no_read_waits_for_long() {
        let pace = Pace::new(1).unwrap();
        let now = Duration::from_secs(3);
        pace.spend_at(now, usize::MAX);
        pace.spend_at(now, usize::MAX);
        assert_eq!(pace.delay_at(now), Some(DELAY_MAX));
        assert_eq!(pace.delay_at(now + DELAY_MAX), None);
    }
}
