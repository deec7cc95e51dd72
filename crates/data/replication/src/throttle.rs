//! A limit on the bytes that several sender threads write in a second.
//!
//! Invariant: all threads together send at most the rate, plus one chunk each.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::NodeId;
use base::rate::Debt;

/// Bytes of a snapshot that are sent at once without a limit.
const CHUNK_BYTES_MAX: u64 = 256 << 10;
const CHUNK_BYTES_MIN: u64 = 1 << 10;
/// With a limit, chunks are so small that about this many of them take a second.
const CHUNKS_PER_SECOND: u64 = 10;

/// See the module.
#[derive(Debug, Default)]
pub struct Throttle {
    state: Mutex<State>,
    rate_changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// 0: no limit.
    bytes_per_second: u64,
    debt: Debt,
}

impl Throttle {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A new rate takes effect at once, also for threads that wait. 0: no limit.
    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        let mut state = self.lock();
        if state.bytes_per_second != bytes_per_second {
            *state = State { bytes_per_second, debt: Debt::NONE };
            drop(state);
            self.rate_changed.notify_all();
        }
    }

    /// Bytes of the next chunk.
    pub(crate) fn chunk_bytes(&self) -> usize {
        let bytes = match self.lock().bytes_per_second {
            0 => CHUNK_BYTES_MAX,
            rate => (rate / CHUNKS_PER_SECOND).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX),
        };
        usize::try_from(bytes).expect("a chunk is small")
    }

    /// Waits up to `patience` until `bytes` may be sent. False: not yet.
    pub fn allow(&self, bytes: usize, patience: Duration) -> bool {
        let deadline = Instant::now() + patience;
        let mut state = self.lock();
        loop {
            let now = Instant::now();
            let delay = state.debt.delay(now);
            if delay.is_zero() {
                state.debt = state.debt.with(bytes, state.bytes_per_second, now);
                return true;
            }
            if now >= deadline {
                return false;
            }
            let pause = delay.min(deadline - now);
            state = match self.rate_changed.wait_timeout(state, pause) {
                Ok((state, _)) => state,
                Err(poisoned) => poisoned.into_inner().0,
            };
        }
    }
}

/// The limit on everything that a master sends to its replicas in other zones.
#[derive(Debug, Default)]
pub struct ZoneThrottle {
    throttle: Throttle,
    /// Without a limit, neither the executor nor a sender takes a lock.
    has_limit: AtomicBool,
    remote_nodes: Mutex<Vec<NodeId>>,
}

impl ZoneThrottle {
    fn remote_nodes(&self) -> MutexGuard<'_, Vec<NodeId>> {
        self.remote_nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes effect at once. A rate of 0 means no limit. The executor calls this in every turn.
    #[inline]
    pub fn set(&self, bytes_per_second: u64, remote_nodes: &[NodeId]) {
        if bytes_per_second > 0 || self.has_limit.load(Ordering::Relaxed) {
            remote_nodes.clone_into(&mut self.remote_nodes());
            self.throttle.set_rate(bytes_per_second);
            self.has_limit.store(bytes_per_second > 0, Ordering::Relaxed);
        }
    }

    /// The throttle of the link to `node`, if the link has a limit.
    pub(crate) fn of(&self, node: NodeId) -> Option<&Throttle> {
        (self.has_limit.load(Ordering::Relaxed) && self.remote_nodes().contains(&node))
            .then_some(&self.throttle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::ZERO;

    fn throttle(bytes_per_second: u64) -> Throttle {
        let throttle = Throttle::default();
        throttle.set_rate(bytes_per_second);
        throttle
    }

    #[test]
    fn what_was_sent_is_paid_for() {
        let throttle = throttle(1 << 20);
        assert_eq!(throttle.chunk_bytes(), (1 << 20) / 10);
        assert!(throttle.allow(1 << 30, NOW), "the first is free");
        assert!(!throttle.allow(1, NOW), "a thousand seconds are owed");
        throttle.set_rate(1 << 20);
        assert!(!throttle.allow(1, NOW), "the same rate cancels no debt");
        throttle.set_rate(0);
        assert!(throttle.allow(1 << 30, NOW) && throttle.allow(1 << 30, NOW));
        assert_eq!(throttle.chunk_bytes(), 256 << 10);
    }

    /// The rate holds over many chunks: the time that they took is compared with what they cost.
    #[test]
    fn the_rate_holds() {
        let throttle = throttle(10 << 20);
        let begun = Instant::now();
        for _ in 0..5 {
            while !throttle.allow(256 << 10, Duration::from_millis(5)) {}
        }
        // Four chunks of 25 ms are paid for before the fifth goes.
        assert!(begun.elapsed() >= Duration::from_millis(99), "{:?}", begun.elapsed());
    }

    #[test]
    fn remote_nodes_share_one_limit() {
        let zones = ZoneThrottle::default();
        zones.set(1 << 20, &[NodeId(2), NodeId(3)]);
        assert!(zones.of(NodeId(1)).is_none());
        assert!(zones.of(NodeId(2)).unwrap().allow(1 << 30, NOW));
        assert!(!zones.of(NodeId(3)).unwrap().allow(1, NOW));
        zones.set(0, &[NodeId(2), NodeId(3)]);
        assert!(zones.of(NodeId(2)).is_none());
    }
}
