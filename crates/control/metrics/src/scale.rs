//! Which steps there are, and how long figures are kept at each.

use std::ops::Range;

use crate::block;

/// A length of steps, with the files that hold them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Scale {
    /// Seconds of a step.
    pub(crate) step: u64,
    /// Chunks of a segment: each has one block of each subject.
    pub(crate) chunks: usize,
    /// Segments that are kept. The newest is not full, so this is one more than the time takes.
    pub(crate) segments: usize,
}

/// The finest first.
pub(crate) const SCALES: [Scale; 3] = [
    Scale { step: 1, chunks: 10, segments: 7 },
    Scale { step: 10, chunks: 24, segments: 7 },
    Scale { step: 60, chunks: 24, segments: 31 },
];

/// A subject takes at most so many bytes on disk: all its blocks as large as they may be. A busy node takes about half of it.
pub const SUBJECT_BYTES_MAX: usize = {
    let [fine, middle, coarse] = SCALES;
    let blocks = fine.blocks() + middle.blocks() + coarse.blocks();
    blocks * block::BYTES_MAX
};

impl Scale {
    /// Seconds of a block.
    pub(crate) const fn span(&self) -> u64 {
        self.step * block::ROWS as u64
    }

    /// Seconds for which figures are kept at least.
    const fn kept(&self) -> u64 {
        self.span() * (self.chunks * (self.segments - 1)) as u64
    }

    const fn blocks(&self) -> usize {
        self.chunks * self.segments
    }

    /// The start of the block that has this second.
    pub(crate) fn start(&self, second: u64) -> u64 {
        second - second % self.span()
    }
}

/// Seconds between two points of a chart of `range`, so that there are at most `points` of them, and the figures go back so far.
pub fn step(range: &Range<u64>, points: u64, now: u64) -> u64 {
    let least = range.end.saturating_sub(range.start).div_ceil(points.max(1)).max(1);
    let age = now.saturating_sub(range.start);
    // Whoever asks for an hour does so some seconds after it has begun.
    let kept = SCALES.into_iter().find(|scale| age <= scale.kept() + 60).unwrap_or(SCALES[2]);
    let coarsest = SCALES.into_iter().rfind(|scale| scale.step <= least).unwrap_or(kept);
    let unit = kept.step.max(coarsest.step);
    least.next_multiple_of(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_kept_as_long_as_promised() {
        assert_eq!(SCALES.map(|scale| scale.kept()), [3_600, 86_400, 30 * 86_400]);
        assert_eq!(SUBJECT_BYTES_MAX >> 20, 15);
    }

    #[test]
    fn a_chart_has_the_finest_steps_that_fit() {
        let now = 1_000 * 86_400;
        for (from, length, points, expect) in [
            (60, 60, 300, 1),
            (3_601, 3_600, 300, 20),
            (3_600, 3_600, 2_000, 2),
            // No seconds are kept for so long.
            (7_200, 60, 300, 10),
            (86_400, 86_400, 300, 300),
            (30 * 86_400, 30 * 86_400, 300, 8_640),
            (30 * 86_400, 3_600, 300, 60),
            (300 * 86_400, 300 * 86_400, 300, 86_400),
            (10, 0, 0, 1),
        ] {
            let range = now - from..now - from + length;
            assert_eq!(step(&range, points, now), expect, "{from} s ago, for {length} s");
        }
    }
}
