//! How far apart checkpoints are that only keep the log short.
//!
//! ```text
//!   log after the newest checkpoint
//!   |------- wanted -------|------------------- slack -------------------|---->
//!           none           | one, when ten times as long has passed as   | one
//!                          | the newest took                             |
//! ```
//!
//! The settings say which length is wanted. When clients write much, the log is as long again before the next checkpoint is
//! complete. Without slack one would follow the other, and take a fifth of all CPU time. When clients write little, the log
//! takes so long to grow that the slack is not used.

use base::Awake;

/// Checkpoints run for at most 1/N of the time, unless the slack is used up.
const PARTS_OF_TIME: u32 = 10;
/// The maximum slack: how far the log may exceed its wanted length (bytes).
/// Loading this much log takes a few seconds (docs/reference/performance.md).
const SLACK_BYTES_MAX: u64 = 512 << 20;
/// The slack is at most N times the wanted length, so a small setting still gives a short log.
const SLACK_PER_WANTED: u64 = 7;
/// The slack is at most 1/N of the disk space allowed for old segments. The log after the two newest checkpoints is
/// kept, so two slacks must fit into that space.
const PART_OF_RETENTION: u64 = 2;
/// The slack is at most 1/N of the free disk space, because a nearly full disk allows only checkpoints that free space.
const PART_OF_FREE: u64 = 4;

/// What bounds the log after the newest checkpoint (bytes).
#[derive(Clone, Copy, Debug)]
pub(super) struct LogBounds {
    /// Length from which on a checkpoint is wanted.
    pub(super) wanted: u64,
    /// What old segments may take on the disk.
    pub(super) retention: u64,
    /// Free space of the disk above the checkpoint mark of its budget; 0: also if it is not known.
    pub(super) free: u64,
}

impl LogBounds {
    /// By how much the log may be longer than wanted (bytes).
    fn slack(&self) -> u64 {
        SLACK_BYTES_MAX
            .min(self.wanted.saturating_mul(SLACK_PER_WANTED))
            .min(self.retention / PART_OF_RETENTION)
            .min(self.free / PART_OF_FREE)
    }
}

/// When the newest checkpoint was made, and how long the next one can wait.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spacing {
    begun: Awake,
    rests_until: Awake,
}

impl Spacing {
    /// A checkpoint begins.
    pub(super) fn begin(&mut self, now: Awake) {
        self.begun = now;
    }

    /// It is complete.
    pub(super) fn complete(&mut self, now: Awake) {
        let took = now.since(self.begun);
        self.rests_until = self.begun.plus(took.saturating_mul(PARTS_OF_TIME));
    }

    /// Whether a log of `log_bytes` after the newest checkpoint asks for the next one.
    pub(super) fn is_due(&self, now: Awake, log_bytes: u64, bounds: &LogBounds) -> bool {
        let Some(excess) = log_bytes.checked_sub(bounds.wanted) else { return false };
        now >= self.rests_until || excess >= bounds.slack()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const UNBOUNDED: LogBounds =
        LogBounds { wanted: 64 * MIB, retention: u64::MAX, free: u64::MAX };

    fn at(second: u64) -> Awake {
        Awake(second * 1_000_000_000)
    }

    #[test]
    fn a_checkpoint_waits_for_its_part_of_the_time_or_for_a_long_log() {
        let mut spacing = Spacing::default();
        assert!(!spacing.is_due(at(9), 64 * MIB - 1, &UNBOUNDED));
        assert!(spacing.is_due(at(9), 64 * MIB, &UNBOUNDED), "there was none before");
        spacing.begin(at(10));
        spacing.complete(at(13));
        for (second, log_mib, is_due) in
            [(13, 64, false), (39, 511, false), (39, 512, true), (40, 63, false), (40, 64, true)]
        {
            let found = spacing.is_due(at(second), log_mib * MIB, &UNBOUNDED);
            assert_eq!(found, is_due, "{second} s, {log_mib} MiB");
        }
    }

    #[test]
    fn the_slack_is_bounded_by_settings_and_disk() {
        for (wanted, retention, free, slack) in [
            (64, 1024, 100_000, 448),
            (4096, 1024, 100_000, 512),
            (4096, 100_000, 100_000, 512),
            (1, 1024, 100_000, 7),
            (64, 128, 100_000, 64),
            (64, 1024, 400, 100),
            (64, 1024, 0, 0),
            (0, 1024, 100_000, 0),
        ] {
            let bounds =
                LogBounds { wanted: wanted * MIB, retention: retention * MIB, free: free * MIB };
            assert_eq!(bounds.slack(), slack * MIB, "{bounds:?}");
        }
    }
}
