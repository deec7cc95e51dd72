//! The notes of an import about its source, and the report that is made of these notes. They outlive a session.

use std::time::{Duration, Instant};

use api::{MigrationGoal, MigrationOrder, MigrationProgress, SourceState, SourceStop, ValueCheck};

/// A shorter interruption is not reported, ms: a master that has just begun may lack its lease.
const PROBLEM_MS_MIN: u64 = 200;
const SNAPSHOT_PAUSE_MIN: Duration = Duration::from_secs(1);
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Link {
    #[default]
    Down,
    Snapshot,
    Stream,
}

/// [`SourceState`] describes the fields that have its names.
#[derive(Debug, Default)]
pub(super) struct SourceNotes {
    pub(super) link: Link,
    pub(super) master: Option<String>,
    pub(super) heard_at: Option<Instant>,
    pub(super) source_keys: Option<u64>,
    pub(super) lag_bytes: Option<u64>,
    pub(super) differing_keys: Option<i64>,
    pub(super) values: Option<ValueCheck>,
    pub(super) stopped: Option<SourceStop>,
    /// When and why a former fence could not be lifted.
    pub(super) lift_failure: Option<(Instant, String)>,
    /// When the last snapshot failed, and the pause until the next try. Each try costs the source a fork.
    snapshot_failure: Option<(Instant, Duration)>,
}

impl SourceNotes {
    pub(super) fn note_halt(&mut self) {
        (self.values, self.differing_keys) = (None, None);
        self.snapshot_failure = match (std::mem::take(&mut self.link), self.snapshot_failure) {
            (Link::Down, former) => former,
            (Link::Stream, _) => None,
            (Link::Snapshot, former) => {
                let pause = former.map_or(SNAPSHOT_PAUSE_MIN, |(_, pause)| pause * 8);
                Some((Instant::now(), pause.min(SNAPSHOT_PAUSE_MAX)))
            }
        };
    }

    pub(super) fn may_ask_for_snapshot(&self) -> bool {
        self.snapshot_failure.is_none_or(|(at, pause)| at.elapsed() >= pause)
    }

    /// The agent adds the fields that the master of the instance knows.
    pub(super) fn report(
        &self,
        order: &MigrationOrder,
        progress: &MigrationProgress,
    ) -> SourceState {
        let is_ending = order.goal == MigrationGoal::Drain;
        let problem = progress.problem.as_ref();
        let problem =
            problem.filter(|it| it.lasted_ms >= PROBLEM_MS_MIN || it.refused_order.is_some());
        let lift_failure = self.lift_failure.as_ref().filter(|_| !is_ending).map(|(_, why)| why);
        let (link, percent, warning) = match self.link {
            Link::Down => ("connect", 0, None),
            Link::Snapshot => ("sync", progress.scan_percent.unwrap_or(0), None),
            Link::Stream => ("connected", 100, progress.warning.as_ref().or(lift_failure)),
        };
        SourceState {
            order: Some(order.number),
            master: self.master.clone(),
            link: link.to_owned(),
            percent,
            lag_bytes: self.lag_bytes,
            keys: progress.instance_keys,
            source_keys: self.source_keys,
            differing_keys: self.differing_keys,
            is_complete: is_ending && progress.done_order == order.number,
            is_unfenced: !is_ending && progress.fenced_order == order.number,
            silent_ms: self.heard_at.map(|at| at.elapsed().as_millis() as u64),
            problem: problem.map(|it| &it.text).or(warning).cloned(),
            stopped: self.stopped,
            values: self.values.clone(),
            ..SourceState::default()
        }
    }
}
