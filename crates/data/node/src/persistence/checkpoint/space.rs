//! Checkpoints on a disk that is short of space, by its [budget](machine::budget::disk).
//!
//! Only a checkpoint shortens the log. So it begins while it still fits, and the log may not take its space meanwhile.

use base::Awake;
use binlog::{Appender, Log, Room};
use machine::budget::disk::{Allowance, next_image_bytes};

/// The expected size of the next image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Estimate {
    /// This much must fit.
    pub(super) bytes_max: u64,
    /// For judging whether a checkpoint frees space.
    likely_bytes: u64,
}

impl Estimate {
    /// After a failure the newest checkpoint is no guide: the data may have stopped compressing.
    pub(super) fn new(
        memory_bytes: u64,
        newest_bytes: u64,
        log_bytes: u64,
        has_failed: bool,
    ) -> Estimate {
        let bytes_max = if has_failed {
            memory_bytes
        } else {
            next_image_bytes(memory_bytes, newest_bytes, log_bytes)
        };
        let likely_bytes = if bytes_max < memory_bytes { newest_bytes } else { memory_bytes };
        Estimate { bytes_max, likely_bytes }
    }
}

/// Whether the disk needs a checkpoint now. `log_bytes`: the log after the newest checkpoint.
///
/// Asks for the reserve if the image would fit with that space.
pub(super) fn is_needed(
    appender: &Appender,
    Estimate { bytes_max: image_bytes, likely_bytes }: Estimate,
    log_bytes: u64,
    reserve_bytes: u64,
) -> bool {
    let (log, free) = (appender.log(), appender.spare_bytes());
    let (budget, is_ample) = (log.budget(), log.room() == Room::Ample);
    if is_ample && free >= budget.checkpoint_mark() {
        return false;
    }
    let images: u64 = log.manifest().checkpoints.iter().map(|checkpoint| checkpoint.bytes).sum();
    // On a low disk the older records in the open segment count, too.
    let log_bytes = if is_ample { log_bytes } else { log.bytes_on_disk() };
    if !budget.pays_off(likely_bytes, images + log_bytes, free) {
        return false;
    }
    let fits = budget.fits(image_bytes, free);
    if !fits && budget.fits(image_bytes, free.saturating_add(reserve_bytes)) {
        log.request_reserve();
    }
    fits
}

/// Slows writers down while a checkpoint runs, so that both fit on the disk. With enough space the limit is never reached.
#[derive(Debug)]
pub(super) struct Throttle {
    log: Log,
    begun: Awake,
    /// The bytes that the log had appended then.
    appended_bytes: u64,
    image_bytes: u64,
    allowance: Allowance,
}

impl Throttle {
    /// `None`: the image may not fit anyway, or writes are refused already.
    pub(super) fn begin(appender: &Appender, image_bytes: u64, now: Awake) -> Option<Throttle> {
        let (log, free) = (appender.log(), appender.spare_bytes());
        let budget = log.budget();
        let (appended_bytes, allowance) =
            (appender.appended_bytes(), budget.allowance(image_bytes, free));
        (budget.fits(image_bytes, free) && log.room() < Room::Scarce).then_some(Throttle {
            log,
            begun: now,
            appended_bytes,
            image_bytes,
            allowance,
        })
    }

    /// Lets writers use space that was freed since the beginning.
    pub(super) fn widen(&mut self, appender: &Appender) {
        let written = appender.appended_bytes().saturating_sub(self.appended_bytes);
        let free = appender.spare_bytes().saturating_add(written);
        self.allowance = self.allowance.max(self.log.budget().allowance(self.image_bytes, free));
    }

    /// The limit for the log, when the walk has `(done, total)` keys. `None`: the disk is so full that writes must be refused.
    pub(super) fn limit(&self, progress: (u64, u64), now: Awake) -> Option<u64> {
        let is_full = self.log.room() == Room::Scarce
            && self.log.free_bytes() < self.log.budget().low_bytes / 8;
        let released = self.allowance.released(progress, now.ms_since(self.begun));
        (self.log.is_sound() && !is_full).then(|| self.appended_bytes.saturating_add(released))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_failure_the_size_in_memory_counts() {
        assert_eq!(Estimate::new(400, 40, 10, false), Estimate { bytes_max: 60, likely_bytes: 40 });
        assert_eq!(
            Estimate::new(400, 40, 10, true),
            Estimate { bytes_max: 400, likely_bytes: 400 }
        );
        assert_eq!(Estimate::new(5, 40, 10, false), Estimate { bytes_max: 5, likely_bytes: 5 });
    }
}
