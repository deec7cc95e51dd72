//! When a replica pauses between two reads, to apply many small batches at once.
//!
//! Each read wakes four threads in two processes, which costs more than the few ops of a small turn.
//! The master still sends at once. As far as TCP's window reaches, records wait in the replica's socket, and outlive the master there.
//! A pause ends when [`GATHERED_BYTES`] have come, so a master can end a pause with padding.
//!
//! | at the master | longest pause | acknowledgements |
//! |---|---|---|
//! | `sync` or `strict`; a WAIT, a transaction over shards or a switchover has waited within 250 ms | none | at once |
//! | a slot move or a channel has asked for the replicas within 1 s | 5 ms | at once |
//! | nothing has waited | 50 ms | every 40 to 100 ms |
//!
//! A burst beyond TCP's window waits at the master. If the master's host fails at that moment, the writes of another
//! 2 to 20 ms can be lost, or of up to 40 ms before Linux 6.15.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Tick;

/// The pause while work in the background waits for replicas, ms. Version 0.4.0 knows no longer pause.
pub(crate) const SHORT_MS: u64 = 5;
/// The pause while nothing waits, ms.
const LONG_MS: u64 = 50;
/// Replicas make no pause for this long after a reply has waited for them, ms. With a longer time, a rare transaction,
/// such as the heartbeat of a job queue's worker, would make all other writes expensive.
const AFTER_REPLY_MS: u64 = 250;
/// Replicas make only short pauses for this long after background work has waited for them, ms.
const AFTER_WORK_MS: u64 = 1_000;
/// This many bytes in the socket end a pause.
pub(crate) const GATHERED_BYTES: usize = 32 << 10;

/// The master's side: whether anything waits for the replicas. The executor shares this with the senders.
#[derive(Clone, Debug, Default)]
pub(crate) struct Demand {
    reply_until: Arc<AtomicU64>,
    work_until: Arc<AtomicU64>,
}

impl Demand {
    pub(crate) fn note_reply(&self, now: Tick) {
        self.reply_until.store(now.plus_ms(AFTER_REPLY_MS).0, Ordering::Relaxed);
    }

    pub(crate) fn note_work(&self, now: Tick) {
        self.work_until.store(now.plus_ms(AFTER_WORK_MS).0, Ordering::Relaxed);
    }

    /// The pause that replicas may make.
    #[inline]
    pub(crate) fn delay_ms(&self, now: Tick) -> u64 {
        if now.0 < self.reply_until.load(Ordering::Relaxed) {
            0
        } else if now.0 < self.work_until.load(Ordering::Relaxed) {
            SHORT_MS
        } else {
            LONG_MS
        }
    }
}

/// The replica's side, for one connection.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    allowed_ms: u64,
    /// Records have come since the last call of [`Pace::pause`].
    has_records: bool,
    /// The beginning of the last pause, and its length.
    paused_at: Tick,
    paused_ms: u64,
}

impl Pace {
    pub(crate) fn allow(&mut self, delay_ms: u64) {
        self.allowed_ms = delay_ms.min(LONG_MS);
    }

    /// Whether nothing at the master waits for acknowledgements.
    pub(crate) fn is_relaxed(&self) -> bool {
        self.allowed_ms > SHORT_MS
    }

    pub(crate) fn note_records(&mut self) {
        self.has_records = true;
    }

    /// The pause before the next read. Pauses double while records keep coming, as TCP's window does. So a short burst is
    /// applied soon.
    pub(crate) fn pause(&mut self, now: Tick) -> Duration {
        if !std::mem::take(&mut self.has_records) {
            return Duration::ZERO;
        }
        let is_steady = now.ms_since(self.paused_at) <= 2 * LONG_MS;
        let doubled_ms = if is_steady { 2 * self.paused_ms } else { 0 };
        (self.paused_at, self.paused_ms) = (now, doubled_ms.max(1).min(self.allowed_ms));
        Duration::from_millis(self.paused_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_while_records_keep_coming_as_far_as_the_master_allows() {
        let mut pace = Pace::default();
        let mut pause = |ms, allowed| {
            pace.allow(allowed);
            assert!(pace.pause(Tick(0).plus_ms(ms)).is_zero(), "no records have come");
            pace.note_records();
            pace.pause(Tick(0).plus_ms(ms)).as_millis()
        };
        assert_eq!(
            [0, 1, 3, 7, 15, 31, 63].map(|ms| pause(ms, u64::MAX)),
            [1, 2, 4, 8, 16, 32, 50]
        );
        assert_eq!([pause(113, 5), pause(214, 50), pause(215, 0)], [5, 1, 0]);
    }

    #[test]
    fn a_master_allows_pauses_again_when_nothing_has_waited_for_a_while() {
        let demand = Demand::default();
        demand.note_reply(Tick(0));
        demand.note_work(Tick(0));
        let delays = [AFTER_REPLY_MS - 1, AFTER_REPLY_MS, AFTER_WORK_MS];
        assert_eq!(delays.map(|ms| demand.delay_ms(Tick(0).plus_ms(ms))), [0, SHORT_MS, LONG_MS]);
    }
}
