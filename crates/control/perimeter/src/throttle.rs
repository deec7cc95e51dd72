//! Warnings that anybody can cause, limited to one log line a minute.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const LOG_EVERY: Duration = Duration::from_secs(60);

/// A warning that is logged at most once a minute, with the number of occurrences.
#[derive(Debug)]
pub struct ThrottledWarning {
    message: &'static str,
    /// Occurrences since the last log line, and the time of that line.
    state: Mutex<(u64, Option<Instant>)>,
}

impl ThrottledWarning {
    pub const fn new(message: &'static str) -> ThrottledWarning {
        ThrottledWarning { message, state: Mutex::new((0, None)) }
    }

    /// Counts one occurrence; `about` names the caller or the error.
    pub fn note(&self, about: impl fmt::Display) {
        if let Some(times) = self.count(Instant::now()) {
            tracing::warn!(times, latest = %about, "{}", self.message);
        }
    }

    /// The occurrences since the last log line, if another line is due.
    fn count(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.0 += 1;
        if state.1.is_some_and(|at| now.duration_since(at) < LOG_EVERY) {
            return None;
        }
        state.1 = Some(now);
        Some(std::mem::take(&mut state.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_one_line_a_minute() {
        let warning = ThrottledWarning::new("a wrong password");
        let begin = Instant::now();
        assert_eq!(warning.count(begin), Some(1));
        assert!((1..1000).all(|ms| warning.count(begin + Duration::from_millis(ms)).is_none()));
        assert_eq!(warning.count(begin + LOG_EVERY), Some(1000));
    }
}
