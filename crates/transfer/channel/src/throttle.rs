//! A bound on the bytes for each second.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

#[derive(Debug)]
pub(crate) struct Throttle {
    /// 0: no bound.
    pub(crate) bytes_per_second: u64,
    /// When the bytes that were counted have had their time.
    free_at: Cell<Instant>,
}

impl Throttle {
    pub(crate) fn new(bytes_per_second: u64) -> Throttle {
        Throttle { bytes_per_second, free_at: Cell::new(Instant::now()) }
    }

    pub(crate) fn count(&self, bytes: usize) {
        if let Some(cost_us) = (bytes as u64 * 1_000_000).checked_div(self.bytes_per_second) {
            let from = self.free_at.get().max(Instant::now());
            self.free_at.set(from + Duration::from_micros(cost_us));
        }
    }

    /// Waits until more bytes may pass.
    pub(crate) async fn wait(&self) {
        while self.free_at.get() > Instant::now() {
            sleep_until(self.free_at.get()).await;
        }
    }
}
