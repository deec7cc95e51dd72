//! What the worker does once: what the config servers have ordered, and the tests of new backups.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::Sender;

use api::{JobOrder, JobResult, JobState, JobWork, NodeAccess, TransferJob, TransferTask};
use base::{ClusterId, ShardId};

use super::child::Child;
use super::{Event, Options};

/// Jobs that are done at a time; others wait.
const JOBS_COUNT_MAX: usize = 2;
/// How often a test is begun that comes to no result.
const ATTEMPTS_MAX: u32 = 3;

/// See the module.
#[derive(Debug)]
pub(super) struct Jobs {
    options: Options,
    /// For the processes.
    events: Sender<Event>,
    cluster: ClusterId,
    access: NodeAccess,
    /// The instance of each shard that this host archives.
    pub(super) instances: BTreeMap<ShardId, String>,
    /// Those that are named in the orders.
    ordered: Vec<TransferJob>,
    running: BTreeMap<u64, Child>,
    /// Also on disk, so that no job is done twice.
    done: BTreeMap<u64, JobState>,
    /// The test that runs.
    test: Option<(Test, Child)>,
    waiting: Vec<(Test, JobWork)>,
    /// How often each was begun; those that have a result are as if they had been begun too often.
    attempts: BTreeMap<Test, u32>,
}

/// A backup of a shard, by their names.
type Test = (String, String);

impl Jobs {
    pub(super) fn new(options: Options, events: Sender<Event>) -> Jobs {
        let mut jobs = Jobs {
            options,
            events,
            cluster: ClusterId(0),
            access: NodeAccess::default(),
            instances: BTreeMap::new(),
            ordered: Vec::new(),
            running: BTreeMap::new(),
            done: BTreeMap::new(),
            test: None,
            waiting: Vec::new(),
            attempts: BTreeMap::new(),
        };
        // The first worker has no such directory yet.
        let files = fs::read_dir(&jobs.options.dir).into_iter().flatten().flatten();
        let states = files.filter_map(|file| {
            let text = fs::read(file.path()).ok()?;
            serde_json::from_slice::<JobState>(&text).ok()
        });
        jobs.done = states.map(|state| (state.id, state)).collect();
        jobs
    }

    /// Whether there are any that must be looked after.
    pub(super) fn has_processes(&self) -> bool {
        !self.running.is_empty() || self.test.is_some()
    }

    fn file(&self, id: u64) -> PathBuf {
        self.options.dir.join(format!("job-{id}.json"))
    }

    pub(super) fn obey(
        &mut self,
        cluster: ClusterId,
        ordered: Vec<TransferJob>,
        access: NodeAccess,
    ) {
        (self.cluster, self.ordered, self.access) = (cluster, ordered, access);
        let is_ordered = |id: &u64| self.ordered.iter().any(|job| job.id == *id);
        self.running.retain(|id, _| is_ordered(id));
        let heard: Vec<u64> = self.done.keys().filter(|id| !is_ordered(id)).copied().collect();
        for id in heard {
            self.done.remove(&id);
            if let Err(error) = base::file::remove(&self.file(id)) {
                tracing::warn!(%error, "the result of job {id} stays");
            }
        }
    }

    /// Has a backup tested that was not yet.
    pub(super) fn test(&mut self, work: JobWork) {
        let JobWork::Check { shard, id, .. } = &work else { return };
        let test = (shard.to_string(), id.clone());
        let is_running = self.test.as_ref().is_some_and(|(running, _)| *running == test);
        let is_known = is_running || self.waiting.iter().any(|(waiting, _)| *waiting == test);
        if !is_known && self.attempts.get(&test).is_none_or(|attempts| *attempts < ATTEMPTS_MAX) {
            self.waiting.push((test, work));
        }
    }

    /// Looks after the processes. Returns whether one has ended: it may have changed a store.
    pub(super) fn look(&mut self) -> bool {
        let mut has_ended = false;
        let ended: Vec<JobState> = self.running.values_mut().filter_map(Child::ended).collect();
        for state in ended {
            has_ended = true;
            self.running.remove(&state.id);
            self.note(state);
        }
        if let Some((test, child)) = &mut self.test
            && let Some(JobState { result, .. }) = child.ended()
        {
            has_ended = true;
            let attempts = self.attempts.entry(test.clone()).or_default();
            match result {
                Some(JobResult::Failed(why)) => {
                    *attempts += 1;
                    tracing::warn!("backup {} of {} was not tested: {why}", test.1, test.0);
                }
                _ => *attempts = ATTEMPTS_MAX,
            }
            self.test = None;
        }
        has_ended
    }

    fn note(&mut self, state: JobState) {
        let text = serde_json::to_vec(&state).expect("a state is JSON");
        let file = self.file(state.id);
        let written =
            fs::create_dir_all(&self.options.dir).and_then(|()| base::file::replace(&file, &text));
        if let Err(error) = written {
            tracing::warn!(%error, "the result of job {} is only in memory", state.id);
        }
        self.done.insert(state.id, state);
    }

    /// Begins what can be begun.
    pub(super) fn begin(&mut self) {
        let is_new = |job: &&TransferJob| {
            !self.running.contains_key(&job.id) && !self.done.contains_key(&job.id)
        };
        // Such a job waits for the reader of a feed, so it must not keep a restore waiting. Nodes bound the number of such jobs.
        let is_light = |job: &&TransferJob| matches!(job.task, TransferTask::SendLog(_));
        let heavy = || self.ordered.iter().filter(|job| !is_light(job));
        let running = heavy().filter(|job| self.running.contains_key(&job.id)).count();
        let next = heavy().filter(is_new).take(JOBS_COUNT_MAX.saturating_sub(running));
        let next = Vec::from_iter(
            next.chain(self.ordered.iter().filter(is_light).filter(is_new)).cloned(),
        );
        for TransferJob { id, task } in next {
            match self.start(id, JobWork::Task(task)) {
                Ok(child) => _ = self.running.insert(id, child),
                Err(error) => {
                    let result = Some(JobResult::Failed(format!("no process for it: {error}")));
                    self.note(JobState { id, percent: 0, doing: String::new(), result });
                }
            }
        }
        if self.test.is_none() && !self.waiting.is_empty() {
            let (test, work) = self.waiting.remove(0);
            match self.start(0, work) {
                Ok(child) => self.test = Some((test, child)),
                Err(error) => {
                    *self.attempts.entry(test).or_default() += 1;
                    tracing::warn!(%error, "no process to test a backup");
                }
            }
        }
    }

    fn start(&self, id: u64, work: JobWork) -> std::io::Result<Child> {
        let own_store = self.options.own_store.clone();
        let (cluster, access) = (self.cluster, self.access.clone());
        let order = JobOrder { id, cluster, own_store, access, work };
        let instance = self.instance_of(&order.work);
        Child::start(&self.options.program, &order, instance, self.events.clone())
    }

    /// `None`: the order does not name the instance.
    fn instance_of<'a>(&'a self, work: &'a JobWork) -> Option<&'a str> {
        match work {
            JobWork::Check { shard, .. }
            | JobWork::Task(TransferTask::Export { shard: Some(shard), .. }) => {
                self.instances.get(shard).map(String::as_str)
            }
            JobWork::Task(TransferTask::Measure { plan, .. } | TransferTask::Keys { plan, .. }) => {
                Some(&plan.instance.name)
            }
            JobWork::Task(_) | JobWork::Seed { .. } => None,
        }
    }

    /// How far the ordered jobs are.
    pub(super) fn states(&self) -> Vec<JobState> {
        let state = |job: &TransferJob| {
            let running = self.running.get(&job.id).map(Child::state);
            running.or_else(|| self.done.get(&job.id).cloned()).unwrap_or_else(|| JobState {
                id: job.id,
                percent: 0,
                doing: "waiting for others".to_owned(),
                result: None,
            })
        };
        self.ordered.iter().map(state).collect()
    }
}
