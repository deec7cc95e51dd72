//! The clocks of the operating system.
//!
//! For the outermost code only, which hands the values to everything that decides by them. The data plane has its own:
//! `clock.rs` in the crate `node`.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::{Awake, Tick, UnixMs};

/// For leases and the age of news: goes on while the machine is suspended.
pub fn tick() -> Tick {
    Tick(read_ns(ClockId::Boottime))
}

/// For judging processes of this machine: stands still while it is suspended, as they do.
pub fn awake() -> Awake {
    Awake(read_ns(ClockId::Monotonic))
}

/// The wall clock, for people and for what is due on a certain day. Somebody may set it.
pub fn unix_ms() -> UnixMs {
    UnixMs(read_ns(ClockId::Realtime) / 1_000_000)
}

/// For how long the machine has been suspended since it was started: at least, and at most. The clocks cannot be read at one
/// instant.
pub fn suspended() -> (Duration, Duration) {
    let before = awake();
    let all = tick();
    let after = awake();
    let beyond = |awake: Awake| Duration::from_nanos(all.0.saturating_sub(awake.0));
    (beyond(after), beyond(before))
}

fn read_ns(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanoseconds = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds)
}

#[cfg(test)]
mod tests {
    use std::time::{SystemTime, UNIX_EPOCH};

    use super::*;

    #[test]
    fn the_wall_clock_is_that_of_the_system() {
        let system = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let (before, now, after) = (system(), u128::from(unix_ms().0), system());
        assert!((before..=after).contains(&now), "{before} {now} {after}");
    }

    #[test]
    fn time_goes_on() {
        let (first, second) = (tick(), tick());
        assert!(first <= second && first.0 > 0);
        let (first, second) = (awake(), awake());
        assert!(first <= second && first.0 > 0);
        let (least, most) = suspended();
        assert!(least <= most);
    }
}
