//! A bound on the bytes for each second.

use std::cell::Cell;

use base::rate::Debt;
use tokio::time::{Instant, sleep};

#[derive(Debug)]
pub(crate) struct Throttle {
    /// 0: no bound.
    pub(crate) bytes_per_second: u64,
    debt: Cell<Debt>,
}

impl Throttle {
    pub(crate) fn new(bytes_per_second: u64) -> Throttle {
        Throttle { bytes_per_second, debt: Cell::default() }
    }

    pub(crate) fn count(&self, bytes: usize) {
        self.debt.update(|debt| debt.with(bytes, self.bytes_per_second, Instant::now().into_std()));
    }

    /// Waits until more bytes may pass.
    pub(crate) async fn wait(&self) {
        while let delay = self.debt.get().delay(Instant::now().into_std())
            && !delay.is_zero()
        {
            sleep(delay).await;
        }
    }
}
