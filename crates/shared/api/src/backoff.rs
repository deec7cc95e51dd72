//! Exponential backoff for the retries of the control plane.

use std::time::Duration;

/// A pause that doubles with each failure in a row, up to a maximum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backoff {
    /// The pause after the first failure.
    pub first_ms: u64,
    pub max_ms: u64,
}

impl Backoff {
    /// The pause after this many failures in a row; 0 without a failure.
    pub fn pause_ms(self, failures: u32) -> u64 {
        let Some(doublings) = failures.checked_sub(1) else { return 0 };
        self.first_ms.saturating_mul(2_u64.saturating_pow(doublings)).min(self.max_ms)
    }

    pub fn pause(self, failures: u32) -> Duration {
        Duration::from_millis(self.pause_ms(failures))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_its_maximum() {
        let backoff = Backoff { first_ms: 200, max_ms: 1000 };
        let pauses = [0, 1, 2, 3, 4, u32::MAX].map(|failures| backoff.pause_ms(failures));
        assert_eq!(pauses, [0, 200, 400, 800, 1000, 1000]);
    }
}
