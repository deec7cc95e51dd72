//! The state of operations that only the leader has: progress, tasks of workers, and operations that are not in Raft.

use std::collections::{BTreeMap, BTreeSet};

use api::{JobState, TransferJob, TransferTask};
use base::UnixMs;

use super::model::Operations;

#[derive(Clone, Debug, Default)]
pub struct LeaderWork {
    /// Operations that end with this leader: those that a user can simply request again. While a config server lacks the
    /// capability `Operations`, all operations are kept here.
    pub operations: Operations,
    /// The percentage and the current work of each running operation. A new leader computes both again.
    pub progress: BTreeMap<u64, (u8, String)>,
    /// Cancelled operations whose work cannot be rolled back any more. They run to their end.
    pub too_late: BTreeSet<u64>,
    tasks: BTreeMap<u64, Task>,
    newest_id: u64,
}

#[derive(Clone, Debug)]
struct Task {
    host: String,
    job: TransferJob,
    /// `None`: the worker has not reported the task yet.
    reported: Option<JobState>,
    /// The task is no longer in the orders, but the worker may still run it.
    is_stopping: bool,
}

impl LeaderWork {
    /// IDs are timestamps, so that they differ from the IDs of former leaders: a worker runs each ID only once.
    pub fn next_id(&mut self, time: UnixMs) -> u64 {
        self.newest_id = time.0.max(self.newest_id + 1);
        self.newest_id
    }

    /// Adds a task to the orders of a host, and returns its ID.
    pub fn give(&mut self, host: &str, task: TransferTask, time: UnixMs) -> u64 {
        let id = self.next_id(time);
        let (host, job) = (host.to_owned(), TransferJob { id, task });
        self.tasks.insert(id, Task { host, job, reported: None, is_stopping: false });
        id
    }

    pub fn tasks_of(&self, host: &str) -> Vec<TransferJob> {
        let tasks = self.tasks.values().filter(|task| task.host == host && !task.is_stopping);
        tasks.map(|task| task.job.clone()).collect()
    }

    /// Processes the report of a host's worker.
    pub fn receive(&mut self, host: &str, jobs: &[JobState]) {
        let runs = |id: u64| jobs.iter().any(|job| job.id == id && job.result.is_none());
        self.tasks.retain(|id, task| !task.is_stopping || task.host != host || runs(*id));
        for job in jobs {
            if let Some(task) = self.tasks.get_mut(&job.id).filter(|task| task.host == host) {
                task.reported = Some(job.clone());
            }
        }
    }

    pub fn reported(&self, task: u64) -> Option<&JobState> {
        self.tasks.get(&task)?.reported.as_ref()
    }

    /// Removes a task from the orders, and remembers the task until its worker no longer reports it.
    pub fn stop(&mut self, task: u64) {
        self.tasks.entry(task).and_modify(|task| task.is_stopping = true);
    }

    pub fn has_task(&self, task: u64) -> bool {
        self.tasks.contains_key(&task)
    }

    /// Removes a task from the orders. The worker stops the task if it still runs.
    pub fn take_back(&mut self, task: u64) {
        self.tasks.remove(&task);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_ordered_until_it_is_taken_back() {
        let mut work = LeaderWork::default();
        let list = || TransferTask::List { store: "s3://b".into() };
        let ids = (work.give("a", list(), UnixMs(7)), work.give("b", list(), UnixMs(7)));
        assert_eq!(ids, (7, 8), "no ID is given twice");
        assert_eq!(work.tasks_of("a"), [TransferJob { id: 7, task: list() }]);
        let state = |id, percent| JobState { id, percent, doing: String::new(), result: None };
        work.receive("a", &[state(7, 40), state(8, 50), state(9, 60)]);
        assert_eq!(work.reported(7).map(|job| job.percent), Some(40));
        assert_eq!(work.reported(8), None, "that task is another host's");
        work.stop(7);
        work.receive("a", &[state(7, 41)]);
        assert!(work.tasks_of("a").is_empty() && work.has_task(7), "the worker still runs it");
        work.receive("a", &[]);
        assert!(!work.has_task(7));
        work.take_back(7);
        assert!(work.tasks_of("a").is_empty() && work.tasks_of("b").len() == 1);
    }
}
