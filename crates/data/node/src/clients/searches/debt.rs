//! Judges the debt of the indexes: the time and the memory that their unread keys will take.

use std::time::Duration;

use search::Debt;

/// Writers of documents wait while the noted keys would take longer. A query waits about this long for its index at most.
const NOTED_TIME_MAX: Duration = Duration::from_millis(100);
/// The same for their memory, which may also be at most this part of `maxmemory`.
const NOTED_BYTES_MAX: u64 = 16 << 20;
const NOTED_PART_OF_MAXMEMORY: u64 = 32;
/// The time of a read is the mean over about this much work.
const WINDOW: Duration = Duration::from_millis(200);

/// The recent speed at which the indexes read keys.
#[derive(Debug)]
pub(crate) struct Speed {
    time: Duration,
    reads: u64,
}

impl Default for Speed {
    /// About the speed for texts of 200 words. The first slices outweigh this guess.
    fn default() -> Speed {
        Speed { time: Duration::from_micros(400), reads: 16 }
    }
}

impl Speed {
    pub(crate) fn note(&mut self, time: Duration, reads: u64) {
        if reads == 0 {
            return;
        }
        if self.time > WINDOW {
            (self.time, self.reads) = (self.time / 2, self.reads.div_ceil(2));
        }
        (self.time, self.reads) = (self.time + time, self.reads + reads);
    }

    pub(crate) fn time_of(&self, keys: usize) -> Duration {
        self.time.mul_f64(keys as f64 / self.reads as f64)
    }

    /// Whether writers of documents must wait. The keys of a build do not count: writers have not caused that debt.
    pub(crate) fn is_at_bound(&self, debt: &Debt, maxmemory: u64) -> bool {
        let part = if maxmemory == 0 { u64::MAX } else { maxmemory / NOTED_PART_OF_MAXMEMORY };
        debt.noted_bytes as u64 > part.min(NOTED_BYTES_MAX)
            || self.time_of(debt.noted) > NOTED_TIME_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_follows_the_measured_speed_and_maxmemory() {
        let mut speed = Speed::default();
        let debt =
            |noted, noted_bytes| Debt { noted, noted_bytes, unread: 1 << 30, ..Debt::default() };
        (0..1000).for_each(|_| speed.note(Duration::from_millis(1), 1000));
        assert!(!speed.is_at_bound(&debt(90_000, 0), 0) && speed.is_at_bound(&debt(110_000, 0), 0));
        (0..2000).for_each(|_| speed.note(Duration::from_millis(1), 1));
        assert!(!speed.is_at_bound(&debt(10, 0), 0) && speed.is_at_bound(&debt(1000, 0), 0));
        assert!(
            !speed.is_at_bound(&debt(1, 2 << 20), 0)
                && speed.is_at_bound(&debt(1, 2 << 20), 32 << 20)
        );
    }
}
