//! The progress of a synchronization, since when it is stalled, and why it was started again.
//!
//! ```text
//!   master     waiting -> walking -> sending -> catching-up -> following
//!   replica    connecting -> waiting -> walking -> receiving -> verifying -> loading -> catching-up -> following
//! ```
//!
//! | stage | counter | after `full-sync-stall-seconds` without progress |
//! |---|---|---|
//! | waiting | bytes sent to the replicas before this replica | dial again, at the end of the queue |
//! | walking | keys visited | dial again; the walk goes on for other replicas |
//! | sending, receiving | bytes | dial again, and continue after the bytes that have arrived |
//! | loading | bytes loaded | keep the old data, and ask for a new snapshot |
//! | catching-up | ops received | dial again, for a partial sync |
//!
//! Silence also ends a link: 3 s without a heartbeat of the master, or 10 s without an acknowledgement of the replica.
//!
//! Invariant: every stage has a counter, by which a [`StallDetector`] notices that it makes no progress.

use std::collections::BTreeMap;

use base::Awake;
use protocol::message::FullSync;

use crate::handshake::FullReason;

/// The stage of a synchronization.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SyncStage {
    /// No answer yet.
    Connecting,
    /// In the queue for a snapshot.
    Waiting,
    /// A snapshot is being made.
    Walking,
    Sending,
    Receiving,
    /// The complete image is being checked.
    Verifying,
    Loading,
    CatchingUp,
    Following,
}

impl SyncStage {
    pub fn name(self) -> &'static str {
        match self {
            SyncStage::Connecting => "connecting",
            SyncStage::Waiting => "waiting",
            SyncStage::Walking => "walking",
            SyncStage::Sending => "sending",
            SyncStage::Receiving => "receiving",
            SyncStage::Verifying => "verifying",
            SyncStage::Loading => "loading",
            SyncStage::CatchingUp => "catching-up",
            SyncStage::Following => "following",
        }
    }
}

/// Progress of a stage: in keys while walking, in ops while catching up, else in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SyncProgress {
    pub stage: SyncStage,
    pub done: u64,
    /// 0: unknown.
    pub total: u64,
    /// Place in the queue while waiting; 1: the next.
    pub place: u64,
    /// Estimated time until the stage ends, ms; 0: unknown.
    pub eta_ms: u64,
}

impl SyncProgress {
    pub fn new(stage: SyncStage, done: u64, total: u64) -> SyncProgress {
        SyncProgress { stage, done, total, place: 0, eta_ms: 0 }
    }

    /// 0 to 100.
    pub fn percent(&self) -> u8 {
        let done = u128::from(self.done.min(self.total)) * 100;
        let percent = done.checked_div(u128::from(self.total)).unwrap_or(0);
        u8::try_from(percent).expect("the part is at most the whole")
    }
}

/// A progress, and when it last grew.
#[derive(Clone, Copy, Debug)]
pub struct StallDetector {
    pub progress: SyncProgress,
    moved_at: Awake,
}

impl StallDetector {
    pub fn new(progress: SyncProgress, now: Awake) -> StallDetector {
        StallDetector { progress, moved_at: now }
    }

    /// Notes the progress at `now`. A new estimate is no progress.
    pub fn note(&mut self, progress: SyncProgress, now: Awake) {
        let counter = |progress: &SyncProgress| (progress.stage, progress.done, progress.place);
        if counter(&progress) != counter(&self.progress) {
            self.moved_at = now;
        }
        self.progress = progress;
    }

    /// The time until `now` does not count: the other side was not the reason.
    pub(crate) fn reset(&mut self, now: Awake) {
        self.moved_at = now;
    }

    /// Time without progress, ms.
    pub fn stalled_ms(&self, now: Awake) -> u64 {
        now.ms_since(self.moved_at)
    }
}

/// What became of an interrupted full synchronization.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SyncRestart {
    /// It continues after the part of the image that the replica has.
    Resumed,
    /// The master no longer has that image.
    ImageGone,
    /// The master's image begins with other bytes.
    ImageDiffers,
    /// There was no progress for too long.
    Stalled(SyncStage),
}

impl SyncRestart {
    fn name(self) -> String {
        match self {
            SyncRestart::Resumed => "resumed".to_owned(),
            SyncRestart::ImageGone => "image-gone".to_owned(),
            SyncRestart::ImageDiffers => "image-differs".to_owned(),
            SyncRestart::Stalled(stage) => format!("stalled-{}", stage.name()),
        }
    }

    /// The code in the header of a snapshot, where 0 means that nothing was interrupted.
    pub(crate) fn code(self) -> u64 {
        match self {
            SyncRestart::Resumed => 1,
            SyncRestart::ImageGone => 2,
            SyncRestart::ImageDiffers => 3,
            SyncRestart::Stalled(_) => 0,
        }
    }

    pub(crate) fn of_code(code: u64) -> Option<SyncRestart> {
        let known = [SyncRestart::Resumed, SyncRestart::ImageGone, SyncRestart::ImageDiffers];
        known.into_iter().find(|restart| restart.code() == code)
    }
}

/// Counts the full synchronizations of this process by their reasons.
#[derive(Clone, Debug, Default)]
pub struct FullSyncCounters {
    full: BTreeMap<&'static str, u64>,
    restarts: BTreeMap<String, u64>,
    needed: Option<FullSync>,
}

impl FullSyncCounters {
    /// Counts one that this node needs.
    pub fn count_needed(&mut self, reason: FullReason) {
        self.count(reason);
        let number = self.needed.as_ref().map_or(1, |newest| newest.number + 1);
        self.needed =
            Some(FullSync { number, reason: reason.code().into(), why: reason.text().into() });
    }

    /// The newest one that this node needed.
    pub fn needed(&self) -> Option<FullSync> {
        self.needed.clone()
    }

    /// Counts one, of this node or of a replica.
    pub fn count(&mut self, reason: FullReason) {
        *self.full.entry(reason.code()).or_default() += 1;
    }

    pub fn count_restart(&mut self, restart: SyncRestart) {
        *self.restarts.entry(restart.name()).or_default() += 1;
    }

    /// How often each reason occurred.
    pub fn by_reason(&self) -> BTreeMap<String, u64> {
        self.full.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
    }

    pub fn restarts(&self) -> BTreeMap<String, u64> {
        self.restarts.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_counter_is_movement() {
        let at = |ms: u64| Awake(0).plus_ms(ms);
        let waiting = SyncProgress { place: 2, ..SyncProgress::new(SyncStage::Waiting, 10, 0) };
        let mut watch = StallDetector::new(waiting, at(0));
        watch.note(SyncProgress { eta_ms: 700, total: 5, ..waiting }, at(100));
        assert_eq!(watch.stalled_ms(at(100)), 100);
        watch.note(SyncProgress { place: 1, ..waiting }, at(200));
        assert_eq!(watch.stalled_ms(at(250)), 50);
        watch.note(SyncProgress { done: 11, place: 1, ..waiting }, at(300));
        assert_eq!(watch.stalled_ms(at(300)), 0);
        watch.reset(at(900));
        assert_eq!(watch.stalled_ms(at(1000)), 100);
    }

    #[test]
    fn codes_of_restarts_come_back() {
        for restart in [SyncRestart::Resumed, SyncRestart::ImageGone, SyncRestart::ImageDiffers] {
            assert_eq!(SyncRestart::of_code(restart.code()), Some(restart));
        }
        assert_eq!(SyncRestart::of_code(0), None);
        assert_eq!(SyncRestart::of_code(99), None);
    }

    #[test]
    fn a_share_is_never_more_than_all() {
        let percent = |done, total| SyncProgress::new(SyncStage::Sending, done, total).percent();
        assert_eq!((percent(0, 0), percent(1, 3), percent(9, 3)), (0, 33, 100));
        assert_eq!(percent(u64::MAX, u64::MAX), 100);
    }
}
