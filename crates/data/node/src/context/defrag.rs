//! Active defragmentation (`activedefrag`): when a pass over the data begins, and how much of the executor it gets.
//!
//! ```text
//!   each second: how much is wasted?  --above both thresholds-->  a pass:  slice-------slice-------slice
//!                                                                          the more is wasted, the shorter the rests
//! ```
//!
//! The settings mean what they mean in Redis 7.2 (`computeDefragCycles` in its `defrag.c`).
//!
//! Invariants
//! - A turn is held up for about [`SLICE`] at most.
//! - A pass that gained little is repeated only when more is wasted, or after a long pause: some waste cannot be moved.

mod step;

use std::mem;
use std::time::Duration;

use base::Awake;
use store::defrag::Pass;
use store::memory::Usage;

use crate::basics::config::DefragSettings;

/// Longest time that a pass takes at once.
const SLICE: Duration = Duration::from_micros(500);
/// Between two looks at the allocator.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Waste counts as changed when it has changed by one part in this many.
const CHANGE_ONE_IN: u64 = 8;
/// The pause after a pass that gained little: this many times as long as the pass, and at least this long.
const PAUSE_PER_PASS: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Defrag {
    running: Option<Running>,
    next_look: Awake,
    /// What a pass has left that gained little (bytes), or less if less was seen since.
    stubborn_bytes: u64,
    /// Before this time no pass begins for waste that is about as large as `stubborn_bytes`.
    pauses_until: Awake,
}

#[derive(Debug)]
struct Running {
    pass: Pass,
    begun: Awake,
    /// End of its newest slice.
    worked_at: Awake,
    /// Wasted when it began (bytes).
    wasted: u64,
    /// Its share of the executor's time, per cent.
    percent: u32,
    rests_until: Awake,
}

impl Defrag {
    /// The share of the time that the running pass may take, per cent; 0: none runs.
    pub(crate) fn percent(&self) -> u32 {
        self.running.as_ref().map_or(0, |running| running.percent)
    }

    /// For how long the running pass has been under way.
    pub(crate) fn running_ms(&self, now: Awake) -> u64 {
        self.running.as_ref().map_or(0, |running| now.ms_since(running.begun))
    }

    /// How long the executor may wait before the next slice.
    pub(crate) fn patience(&self, now: impl FnOnce() -> Awake) -> Duration {
        self.running.as_ref().map_or(Duration::MAX, |running| running.rests_until.since(now()))
    }

    /// Begins a pass if it is worth it, or gives the running one more time.
    fn look(&mut self, settings: &DefragSettings, usage: Usage, now: Awake) {
        let wasted = usage.wasted();
        self.stubborn_bytes = self.stubborn_bytes.min(wasted);
        let is_known = wasted <= self.stubborn_bytes + self.stubborn_bytes / CHANGE_ONE_IN;
        let (percent, wasted_percent) = share(settings, usage);
        match &mut self.running {
            // Waste falls during a pass. The pass must not slow down because of that.
            Some(running) => running.percent = running.percent.max(percent).min(settings.cycle_max),
            None if wasted_percent < settings.threshold_lower || wasted < settings.ignore_bytes => {
            }
            None if is_known && now < self.pauses_until => {}
            None => {
                let pass = Pass::default();
                self.running = Some(Running {
                    pass,
                    begun: now,
                    worked_at: now,
                    wasted,
                    percent,
                    rests_until: now,
                });
            }
        }
    }

    /// Ends the running pass, after which `left` bytes are wasted.
    fn finish(&mut self, left: u64, now: Awake) {
        let Some(Running { wasted, begun, .. }) = self.running.take() else { return };
        // Much more than before: clients have made it, and the next pass may well gain.
        let is_same = left.abs_diff(wasted) < wasted / CHANGE_ONE_IN;
        self.stubborn_bytes = if is_same { left } else { 0 };
        self.pauses_until = now.plus((now.since(begun) * PAUSE_PER_PASS).max(PAUSE_MIN));
    }
}

impl Running {
    /// A slice took from `begin` to `end`. Returns the time since the end of the one before it.
    fn rest(&mut self, begin: Awake, end: Awake) -> Duration {
        // A slice that took much longer was interrupted.
        let worked = end.since(begin).min(2 * SLICE);
        self.rests_until = end.plus(worked * (100 - self.percent) / self.percent);
        end.since(mem::replace(&mut self.worked_at, end))
    }
}

/// The share of the time that this much waste is worth, and the waste for each byte in use; both per cent.
fn share(settings: &DefragSettings, usage: Usage) -> (u32, u32) {
    let wasted = usage.wasted().saturating_mul(100) / usage.allocated.max(1);
    let wasted = u32::try_from(wasted).unwrap_or(u32::MAX);
    let DefragSettings { threshold_lower, threshold_upper, cycle_min, cycle_max, .. } = *settings;
    let span = threshold_upper.saturating_sub(threshold_lower).max(1);
    let above = wasted.saturating_sub(threshold_lower).min(span);
    let percent = cycle_min + cycle_max.saturating_sub(cycle_min) * above / span;
    (percent.min(cycle_max), wasted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::basics::config::Config;

    const MB: u64 = 1 << 20;

    fn defaults() -> DefragSettings {
        Config::default().settings().defrag
    }

    fn usage(allocated: u64, wasted: u64) -> Usage {
        Usage { allocated: allocated * MB, active: (allocated + wasted) * MB }
    }

    #[test]
    fn more_waste_gets_more_time() {
        for (allocated, wasted, percent) in [
            (100, 99, 0),
            (2000, 150, 0),
            (1000, 100, 1),
            (1000, 550, 13),
            (1000, 1000, 25),
            (1, 9000, 25),
        ] {
            let mut defrag = Defrag::default();
            defrag.look(&defaults(), usage(allocated, wasted), Awake(0));
            assert_eq!(defrag.percent(), percent, "{wasted} MB wasted beside {allocated}");
        }
    }

    #[test]
    fn bounds_in_the_wrong_order_give_a_share() {
        let settings = DefragSettings { threshold_upper: 0, cycle_min: 50, ..defaults() };
        assert_eq!(share(&settings, usage(1000, 500)).0, 25);
    }

    #[test]
    fn a_pass_keeps_its_share_until_the_bound_is_lowered() {
        let mut defrag = Defrag::default();
        defrag.look(&defaults(), usage(1000, 1000), Awake(0));
        defrag.look(&defaults(), usage(1000, 10), Awake(0));
        assert_eq!(defrag.percent(), 25);
        defrag.running.as_mut().unwrap().rest(Awake(0), Awake(0).plus(SLICE));
        assert_eq!(defrag.patience(|| Awake(0)), SLICE * 4);
        defrag.look(&DefragSettings { cycle_max: 5, ..defaults() }, usage(1000, 10), Awake(0));
        assert_eq!(defrag.percent(), 5);
    }

    #[test]
    fn a_pass_that_gains_nothing_is_not_repeated_soon() {
        let mut defrag = Defrag::default();
        let mut begins = |wasted: u64, left: u64| {
            defrag.look(&defaults(), usage(1000, wasted), Awake(0));
            let has_begun = defrag.percent() > 0;
            defrag.finish(left * MB, Awake(0));
            has_begun
        };
        assert!(begins(800, 300));
        assert!(begins(300, 299), "the first one has gained");
        assert!(!begins(299, 0) && !begins(320, 0));
        assert!(begins(400, 399), "more is wasted");
        assert!(!begins(150, 0));
        assert!(begins(200, 200), "more than was seen in between");
        assert!(!begins(200, 0));
        // It may have missed the data: after SWAPDB, for example.
        defrag.look(&defaults(), usage(1000, 200), Awake(0).plus(PAUSE_MIN));
        assert!(defrag.percent() > 0);
    }
}
