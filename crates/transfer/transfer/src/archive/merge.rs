//! Which small files one larger file can take the place of. Pure.
//!
//! ```text
//!   every 5 s     [.][..][.][..][.][.][...][.]
//!   after a while [..........................][.][..]     what it has replaced goes later: a recovery may be reading it
//! ```

use crate::catalog::Leg;
use crate::names::LogName;

/// A file of this size, or with this much time in it, is large enough.
const BYTES: u64 = 16 << 20;
const TIME_MS: u64 = 3_600_000;
/// A backup does not wait for a merge of files that have this size on average (bytes).
const WORTH_NAMING_BYTES: u64 = 64 << 10;

/// Which runs are merged now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Occasion {
    /// All full runs.
    Routine,
    /// Only full runs of tiny files, because a merge compresses all records again.
    BackupWaits,
    /// All runs of tiny files, so that the manifest names few files.
    Manifest,
}

/// Small files that follow one another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    /// What a file with all of their records is called.
    pub(super) name: LogName,
    /// Their size in the store, bytes.
    pub(super) bytes: u64,
    /// Their number.
    pub(super) files: usize,
    /// Nothing more can join them.
    pub(super) is_full: bool,
}

impl Run {
    fn of(leg: &Leg) -> Run {
        Run { name: leg.file, bytes: leg.bytes, files: 1, is_full: false }
    }

    pub(super) fn is_due(&self, occasion: Occasion) -> bool {
        let is_cheap = self.files == 1 || self.bytes / (self.files as u64) < WORTH_NAMING_BYTES;
        match occasion {
            Occasion::Routine => self.is_full,
            Occasion::BackupWaits => self.is_full && is_cheap,
            Occasion::Manifest => is_cheap,
        }
    }

    fn is_large(&self) -> bool {
        self.bytes >= BYTES || self.name.to.0.saturating_sub(self.name.from.0) >= TIME_MS
    }

    /// Whether a file can join.
    fn takes(&self, leg: &Leg) -> bool {
        let follows = self.name.epoch == leg.file.epoch && self.name.last.next() == leg.file.first;
        !self.is_large() && follows && is_small(leg)
    }

    fn add(&mut self, leg: &Leg) {
        self.name = LogName { last: leg.file.last, to: self.name.to.max(leg.file.to), ..self.name };
        self.bytes += leg.bytes;
        self.files += 1;
    }
}

/// All of it counts, and it is much smaller than it may be.
fn is_small(leg: &Leg) -> bool {
    let is_whole = (leg.first, leg.last) == (leg.file.first.get(), leg.file.last.get());
    is_whole && leg.bytes < BYTES / 2 && !Run::of(leg).is_large()
}

/// The runs after an op.
pub(super) fn runs(legs: &[Leg], after: u64) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for leg in &legs[legs.partition_point(|leg| leg.first <= after)..] {
        match runs.last_mut().filter(|run| !run.is_full) {
            Some(run) if run.takes(leg) => run.add(leg),
            last => {
                if let Some(run) = last {
                    run.is_full = true;
                }
                if is_small(leg) {
                    runs.push(Run::of(leg));
                }
            }
        }
    }
    if let Some(run) = runs.last_mut() {
        run.is_full |= run.is_large();
    }
    runs
}

/// The op before the first one that waits to be put into a larger file.
pub(super) fn passed(runs: &[Run], place: u64) -> u64 {
    let waiting = runs.last().filter(|run| !run.is_full);
    waiting.map_or(place, |run| run.name.first.get() - 1)
}

#[cfg(test)]
mod tests {
    use base::{Epoch, OpId, UnixMs};

    use super::*;

    const MINUTE: u64 = 60_000;

    /// Files of ten ops each: epoch, bytes, minutes from the beginning.
    fn legs(files: &[(u64, u64, u64)]) -> Vec<Leg> {
        let leg = |(at, (epoch, bytes, minute)): (u64, &(u64, u64, u64))| {
            let (first, last) = (at * 10 + 1, at * 10 + 10);
            let opid = |number| OpId::new(number).unwrap();
            let (from, to) = (UnixMs(minute * MINUTE), UnixMs(minute * MINUTE + 5000));
            let epoch = Epoch(*epoch);
            let file = LogName { first: opid(first), last: opid(last), epoch, from, to };
            Leg { file, bytes: *bytes, first, last, newest: to }
        };
        (0..).zip(files).map(leg).collect()
    }

    fn found(files: &[(u64, u64, u64)], after: u64) -> Vec<(u64, u64, bool)> {
        let runs = runs(&legs(files), after);
        runs.iter().map(|run| (run.name.first.get(), run.name.last.get(), run.is_full)).collect()
    }

    #[test]
    fn small_files_become_one_after_an_hour_or_16_mib() {
        let minutes: Vec<(u64, u64, u64)> = (0..70).map(|minute| (1, 100, minute)).collect();
        assert_eq!(found(&minutes[..60], 0), [(1, 600, false)]);
        assert_eq!(found(&minutes, 0), [(1, 610, true), (611, 700, false)]);
        assert_eq!(found(&minutes, 610), [(611, 700, false)]);
        let large: Vec<(u64, u64, u64)> = (0..5).map(|minute| (1, 6 << 20, minute)).collect();
        assert_eq!(found(&large, 0), [(1, 30, true), (31, 50, false)]);
    }

    #[test]
    fn a_backup_waits_only_for_merges_of_tiny_files() {
        use Occasion::{BackupWaits, Manifest, Routine};
        for (bytes, minutes, expect) in [
            (100, 1, [false, false, true]),
            (100, 60, [true, true, true]),
            (1 << 20, 1, [false, false, false]),
            (1 << 20, 60, [true, false, false]),
        ] {
            let run = runs(&legs(&[(1, bytes, 0), (1, bytes, minutes)]), 0)[0];
            assert_eq!(
                [Routine, BackupWaits, Manifest].map(|it| run.is_due(it)),
                expect,
                "{run:?}"
            );
        }
    }

    #[test]
    fn a_file_that_is_large_or_of_another_epoch_ends_a_run() {
        let files = [(1, 100, 0), (1, 100, 1), (1, 16 << 20, 2), (1, 100, 3), (2, 100, 4)];
        assert_eq!(found(&files, 0), [(1, 20, true), (31, 40, true), (41, 50, false)]);
        let runs = runs(&legs(&files), 0);
        assert_eq!((passed(&runs, 50), passed(&runs[..2], 40)), (40, 40));
    }
}
