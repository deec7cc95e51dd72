//! When a replica pauses between two reads, to apply many small batches at once.
//!
//! Each read wakes six threads in two processes, which costs more than the few ops of a small turn.
//! The master still sends at once. As far as TCP's window reaches, records wait in the replica's socket, and outlive the master there.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Tick;

/// The pause that a master allows, and the longest pause that a replica makes, ms.
const DELAY_MS: u64 = 5;
/// A client that has waited for replicas will probably wait again. There are no pauses for this long, ms.
const AWAITED_MS: u64 = 10_000;
/// A read of this size is a large batch already, and pauses could fill the socket's buffer.
const LARGE_BYTES: usize = 64 << 10;
/// There are no pauses for this long after a large read, ms.
const LARGE_MS: u64 = 100;

/// The master's side: whether anything waits for the replicas. The executor shares this with the senders.
#[derive(Clone, Debug, Default)]
pub(crate) struct Demand {
    awaited_until: Arc<AtomicU64>,
}

impl Demand {
    pub(crate) fn note_waiting(&self, now: Tick) {
        self.awaited_until.store(now.plus_ms(AWAITED_MS).0, Ordering::Relaxed);
    }

    /// The pause that replicas may make.
    pub(crate) fn delay_ms(&self, now: Tick) -> u64 {
        if now.0 < self.awaited_until.load(Ordering::Relaxed) { 0 } else { DELAY_MS }
    }
}

/// The replica's side, for one connection.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    allowed_ms: u64,
    /// Bytes of records since the last call of [`Pace::pause`].
    bytes: usize,
    large_until: Tick,
}

impl Pace {
    pub(crate) fn allow(&mut self, delay_ms: u64) {
        self.allowed_ms = delay_ms.min(DELAY_MS);
    }

    pub(crate) fn note_records(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// The pause before the next read.
    pub(crate) fn pause(&mut self, now: Tick) -> Duration {
        let bytes = std::mem::take(&mut self.bytes);
        if bytes >= LARGE_BYTES {
            self.large_until = now.plus_ms(LARGE_MS);
        }
        let is_trickle = bytes > 0 && now >= self.large_until;
        Duration::from_millis(if is_trickle { self.allowed_ms } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_pauses_after_few_records_if_its_master_allows() {
        let mut pace = Pace::default();
        for (ms, allowed, bytes, expect) in [
            (0, 0, 100, 0),
            (1, 5, 100, 5),
            (6, 5, 0, 0),
            (7, u64::MAX, 100, 5),
            (20, 5, LARGE_BYTES, 0),
            (119, 5, 100, 0),
            (120, 5, 100, 5),
        ] {
            pace.allow(allowed);
            pace.note_records(bytes);
            assert_eq!(pace.pause(Tick(0).plus_ms(ms)).as_millis(), expect, "at {ms} ms");
        }
    }

    #[test]
    fn a_master_allows_pauses_again_when_nothing_has_waited_for_a_while() {
        let demand = Demand::default();
        demand.note_waiting(Tick(0));
        let delays = [AWAITED_MS - 1, AWAITED_MS].map(|ms| demand.delay_ms(Tick(0).plus_ms(ms)));
        assert_eq!(delays, [0, DELAY_MS]);
    }
}
