//! Measures what the writers notice: pauses, latency, errors and lost connections.

use std::io;
use std::time::Duration;

use testkit::client::Response;

/// The measurements of all writers since the meter was last reset.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// The longest time between two acknowledged writes of one writer. A pause counts when it is over.
    pub(super) longest_pause: Duration,
    latencies: Vec<Duration>,
    pub(super) errors: u64,
    pub(super) last_error: Option<String>,
    pub(super) lost_connections: u64,
}

impl Meter {
    pub(super) fn note_write(&mut self, latency: Duration, since_last_write: Duration) {
        self.latencies.push(latency);
        self.longest_pause = self.longest_pause.max(since_last_write);
    }

    pub(super) fn note_reply(&mut self, reply: &io::Result<Response>) {
        match reply {
            Ok(Response::Error(text)) => self.note_error(text.clone()),
            Ok(_) => {}
            Err(_) => self.lost_connections += 1,
        }
    }

    pub(super) fn note_error(&mut self, text: String) {
        self.errors += 1;
        self.last_error = Some(text);
    }

    /// Resets the pause and the latencies. Keeps errors and lost connections, so that none between two measurements is missed.
    pub(super) fn reset_times(&mut self) {
        (self.longest_pause, self.latencies) = Default::default();
    }

    /// The 99th percentile of the latency of acknowledged writes.
    pub(super) fn p99(&self) -> Duration {
        let mut sorted = self.latencies.clone();
        sorted.sort_unstable();
        let at = (sorted.len() * 99).div_ceil(100).saturating_sub(1);
        sorted.get(at).copied().unwrap_or_default()
    }
}
