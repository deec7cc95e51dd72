//! Clock values. The core never asks for the time: a shell reads the clock and passes these in.

use std::time::Duration;

/// Wall-clock milliseconds since 1970-01-01 UTC.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct UnixMs(pub u64);

impl UnixMs {
    /// The same instant on a clock that is ahead by `ms`. The time 0 marks "before everything" on every clock, and stays.
    #[must_use]
    pub fn shifted(self, ms: i64) -> UnixMs {
        if self.0 == 0 { self } else { UnixMs(self.0.saturating_add_signed(ms)) }
    }

    #[must_use]
    pub fn plus_ms(self, ms: u64) -> UnixMs {
        UnixMs(self.0.saturating_add(ms))
    }

    /// Whole seconds, rounded down.
    pub fn seconds(self) -> u64 {
        self.0 / 1000
    }
}

/// Monotonic nanoseconds since the machine started, the time for which it was suspended included (CLOCK_BOOTTIME). For what
/// others rely on: leases, promises and the age of news go on while their holder sleeps. Comparable only within one
/// machine's uptime.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Tick(pub u64);

/// The same without the time for which the machine was suspended (CLOCK_MONOTONIC, as `std::time::Instant` on Linux). To judge
/// whether a process, a thread or a disk of this machine hangs, and how long work took: they slept as well.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Awake(pub u64);

/// What both have. They are two types, as a difference between them means nothing.
macro_rules! instant {
    ($instant:ident) => {
        impl $instant {
            #[must_use]
            pub fn plus(self, duration: Duration) -> $instant {
                let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
                $instant(self.0.saturating_add(ns))
            }

            #[must_use]
            pub fn plus_ms(self, ms: u64) -> $instant {
                $instant(self.0.saturating_add(ms.saturating_mul(1_000_000)))
            }

            /// Time since `earlier`; zero when `earlier` lies ahead.
            pub fn since(self, earlier: $instant) -> Duration {
                Duration::from_nanos(self.0.saturating_sub(earlier.0))
            }

            /// Whole milliseconds since `earlier`.
            pub fn ms_since(self, earlier: $instant) -> u64 {
                self.0.saturating_sub(earlier.0) / 1_000_000
            }
        }
    };
}

instant!(Tick);
instant!(Awake);

/// The time of a turn, and how to convert times that clients name or files hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Times {
    pub now: UnixMs,
    /// The shard's time minus the system's, ms.
    pub lead_ms: i64,
}

impl Times {
    /// The shard's time at a time of the system's clock (unix ms, any sign); `None` beyond 63 bits.
    pub fn to_shard(self, unix_ms: i64) -> Option<i64> {
        unix_ms.checked_add(self.lead_ms)
    }

    /// What the system's clock shows at a time of the shard.
    pub fn to_system(self, at: UnixMs) -> UnixMs {
        at.shifted(self.lead_ms.saturating_neg())
    }

    /// What the system's clock shows now.
    pub fn system_now(self) -> UnixMs {
        self.to_system(self.now)
    }
}
