//! A bound on the bytes that this process writes in a second, to all stores together: what is left of disk and network is for clients.

use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use base::rate::Debt;

static DEBT: Mutex<Debt> = Mutex::new(Debt::NONE);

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
        let (now, mut debt) = (Instant::now(), DEBT.lock().unwrap_or_else(PoisonError::into_inner));
        let delay = debt.delay(now);
        *debt = debt.with(bytes, self.bytes_per_second, now);
        drop(debt);
        thread::sleep(delay);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
