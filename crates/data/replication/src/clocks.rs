//! The clocks that the threads of a link read, passed in by the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::{Awake, Tick, UnixMs};

/// How to read the clocks of this machine.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// Time since the machine started. It counts while the machine is suspended.
    pub tick: fn() -> Tick,
    /// The same without the time for which the machine was suspended.
    pub awake: fn() -> Awake,
}

impl Clocks {
    pub(crate) fn tick(self) -> Tick {
        (self.tick)()
    }

    pub(crate) fn awake(self) -> Awake {
        (self.awake)()
    }
}

/// The shard's time for threads that are not the executor; a copy shows the same time.
#[derive(Clone, Debug, Default)]
pub struct SharedClock(Arc<AtomicU64>);

impl SharedClock {
    /// The shard's time is `time_ns` (since 1970) at `at`, and goes on from there.
    pub fn set(&self, time_ns: u64, at: Tick) {
        self.0.store(time_ns.wrapping_sub(at.0), Ordering::Relaxed);
    }

    /// The shard's time at `at`.
    pub fn at(&self, at: Tick) -> UnixMs {
        UnixMs(self.0.load(Ordering::Relaxed).wrapping_add(at.0) / 1_000_000)
    }
}

/// Clocks that stand still.
#[cfg(test)]
pub(crate) const STILL: Clocks = Clocks { tick: || Tick(1), awake: || Awake(1) };
