//! A bound on the bytes that this process writes in a second, to all stores together: what is left of disk and network is for clients.

use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// When what was let through so far has had its time; `None`: nothing was yet.
static FREE_AT: Mutex<Option<Instant>> = Mutex::new(None);

#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// 0: there is no bound.
    bytes_per_second: u64,
}

impl Pace {
    pub(super) fn new(bytes_per_second: u64) -> Pace {
        Pace { bytes_per_second }
    }

    /// Waits until this many more bytes may pass.
    pub(super) fn pass(self, bytes: usize) {
        if self.bytes_per_second == 0 {
            return;
        }
        let cost_ns = bytes as u128 * 1_000_000_000 / u128::from(self.bytes_per_second);
        let cost = Duration::from_nanos(u64::try_from(cost_ns).unwrap_or(u64::MAX));
        let now = Instant::now();
        let begin = {
            let mut free_at = FREE_AT.lock().unwrap_or_else(PoisonError::into_inner);
            let begin = free_at.map_or(now, |free_at| free_at.max(now));
            *free_at = Some(begin + cost);
            begin
        };
        thread::sleep(begin.saturating_duration_since(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_comes_later_waits_for_those_before() {
        let begun = Instant::now();
        // They belong to two stores.
        Pace::new(1 << 20).pass(100 << 10);
        Pace::new(1 << 20).pass(100 << 10);
        Pace::new(1 << 20).pass(1);
        assert!(begun.elapsed() >= Duration::from_millis(195), "200 KiB at 1 MiB a second");
        Pace::new(0).pass(usize::MAX);
    }
}
