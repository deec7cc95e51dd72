//! What people wait for, and what workers do for it. The leader remembers both; they are no part of the state.
//!
//! ```text
//!   people --begin--> request --give--> task of one host --orders--> worker
//!          <-status--    ^                   ^---------- hear --------'
//!                        '--- one task after another, and orders for nodes between them
//! ```

use std::collections::BTreeMap;

use api::{Examples, JobResult, JobState, JobStatus, TransferJob, TransferTask};
use base::{Tick, UnixMs};

/// The outcome of a request can be looked at for so long, ms.
const KEPT_MS: u64 = 3_600_000;

#[derive(Clone, Debug, Default)]
pub struct Jobs {
    /// The newest number of a request or a task.
    newest: u64,
    requests: BTreeMap<u64, Request>,
    tasks: BTreeMap<u64, Task>,
}

#[derive(Clone, Debug)]
struct Request {
    status: JobStatus,
    /// It looks for keys, and its result names them.
    is_about_keys: bool,
    /// The instance whose keys it removes.
    removes_from: Option<String>,
    /// Who has told it to stop.
    stopped_by: Option<String>,
    ended: Option<Tick>,
}

#[derive(Clone, Debug)]
struct Task {
    host: String,
    job: TransferJob,
    /// `None`: the worker has not heard of it yet.
    told: Option<JobState>,
}

impl Jobs {
    /// Another leader may have given numbers before, and workers do each once: so they are made of the time.
    fn number(&mut self, time: UnixMs) -> u64 {
        self.newest = time.0.max(self.newest + 1);
        self.newest
    }

    /// Somebody waits for something from now on.
    pub fn begin(&mut self, doing: &str, time: UnixMs) -> JobStatus {
        let id = self.number(time);
        let status = JobStatus { id, percent: 0, doing: doing.to_owned(), result: None };
        let request = Request {
            status: status.clone(),
            is_about_keys: false,
            removes_from: None,
            stopped_by: None,
            ended: None,
        };
        self.requests.insert(id, request);
        status
    }

    /// Nobody hears of the request who may see no keys.
    pub fn hide(&mut self, id: u64) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.is_about_keys = true;
        }
    }

    /// The request removes keys of an instance, and can be stopped.
    pub fn note_removal(&mut self, id: u64, instance: &str) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.removes_from = Some(instance.to_owned());
        }
    }

    /// Tells the requests that remove keys of an instance to stop. `false`: none runs.
    pub fn stop_removals(&mut self, instance: &str, by: &str) -> bool {
        let mut has_any = false;
        for request in self.requests.values_mut() {
            if request.ended.is_none() && request.removes_from.as_deref() == Some(instance) {
                request.stopped_by.get_or_insert_with(|| by.to_owned());
                has_any = true;
            }
        }
        has_any
    }

    /// Who has told a request to stop, if anybody has.
    pub fn stopped_by(&self, id: u64) -> Option<&str> {
        self.requests.get(&id)?.stopped_by.as_deref()
    }

    /// How far a request is.
    pub fn status(&self, id: u64) -> Option<&JobStatus> {
        self.requests.get(&id).map(|request| &request.status)
    }

    /// The same for somebody who may see no keys: examples are left out. `None`: there is no such request, or it is about keys.
    pub fn status_without_keys(&self, id: u64) -> Option<JobStatus> {
        let request = self.requests.get(&id).filter(|request| !request.is_about_keys)?;
        let mut status = request.status.clone();
        if let Some(JobResult::Done(result)) = &mut status.result
            && let Some(examples) = result.get_mut("examples")
        {
            *examples = serde_json::to_value(Examples::default()).unwrap_or_default();
        }
        Some(status)
    }

    pub fn tell(&mut self, id: u64, percent: u8, doing: &str) {
        if let Some(Request { status, .. }) = self.requests.get_mut(&id) {
            (status.percent, status.doing) = (percent.min(100), doing.to_owned());
        }
    }

    pub fn end(&mut self, id: u64, result: JobResult, now: Tick) {
        if let Some(Request { status, ended, .. }) = self.requests.get_mut(&id) {
            (status.percent, status.doing) = (100, String::new());
            (status.result, *ended) = (Some(result), Some(now));
        }
    }

    /// Gives a host something to do; its number.
    pub fn give(&mut self, host: &str, task: TransferTask, time: UnixMs) -> u64 {
        let id = self.number(time);
        let (host, job) = (host.to_owned(), TransferJob { id, task });
        self.tasks.insert(id, Task { host, job, told: None });
        id
    }

    /// What the worker of a host is to do.
    pub fn wanted(&self, host: &str) -> Vec<TransferJob> {
        let its = self.tasks.values().filter(|task| task.host == host);
        its.map(|task| task.job.clone()).collect()
    }

    /// Takes in what the worker of a host says of it.
    pub fn hear(&mut self, host: &str, jobs: &[JobState]) {
        for told in jobs {
            if let Some(task) = self.tasks.get_mut(&told.id).filter(|task| task.host == host) {
                task.told = Some(told.clone());
            }
        }
    }

    /// What was said of a task last.
    pub fn told(&self, task: u64) -> Option<&JobState> {
        self.tasks.get(&task).and_then(|task| task.told.as_ref())
    }

    /// The result of a task was heard, or nobody waits for it any more: it leaves the orders.
    pub fn take_back(&mut self, task: u64) {
        self.tasks.remove(&task);
    }

    pub(crate) fn forget(&mut self, now: Tick) {
        self.requests
            .retain(|_, request| request.ended.is_none_or(|ended| now.ms_since(ended) < KEPT_MS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_ordered_until_its_result_was_heard() {
        let mut jobs = Jobs::default();
        let list = || TransferTask::List { store: "s3://b".into() };
        let (first, second) =
            (jobs.give("a", list(), UnixMs(7)), jobs.give("b", list(), UnixMs(7)));
        assert_eq!((first, second), (7, 8), "no number is given twice");
        assert_eq!(jobs.wanted("a"), [TransferJob { id: 7, task: list() }]);
        let state = |id, percent| JobState { id, percent, doing: String::new(), result: None };
        jobs.hear("a", &[state(7, 40), state(8, 50), state(9, 60)]);
        assert_eq!(jobs.told(7).map(|told| told.percent), Some(40));
        assert_eq!(jobs.told(8), None, "that is another host's");
        jobs.take_back(7);
        assert!(jobs.wanted("a").is_empty() && jobs.wanted("b").len() == 1);
    }

    #[test]
    fn people_who_may_see_no_keys_can_follow_what_shows_none() {
        let mut jobs = Jobs::default();
        let (restore, search) =
            (jobs.begin("restores", UnixMs(1)).id, jobs.begin("", UnixMs(2)).id);
        jobs.hide(search);
        let result = serde_json::json!({"added": 1, "examples": {"added": ["secret"]}});
        jobs.end(restore, JobResult::Done(result), Tick(0));
        let shown = serde_json::to_string(&jobs.status_without_keys(restore)).expect("JSON");
        assert!(shown.contains(r#""added":1"#) && !shown.contains("secret"), "{shown}");
        assert!(jobs.status(search).is_some() && jobs.status_without_keys(search).is_none());
    }

    #[test]
    fn an_outcome_can_be_looked_at_for_a_while() {
        let mut jobs = Jobs::default();
        let id = jobs.begin("looks", UnixMs(9)).id;
        jobs.tell(id, 120, "reads");
        assert_eq!(jobs.status(id).map(|it| (it.percent, it.doing.as_str())), Some((100, "reads")));
        jobs.forget(Tick(0).plus_ms(KEPT_MS));
        jobs.end(id, JobResult::Failed("no".into()), Tick(0));
        assert!(jobs.status(id).is_some_and(|status| status.result.is_some()));
        jobs.forget(Tick(0).plus_ms(KEPT_MS));
        assert_eq!(jobs.status(id), None);
    }

    #[test]
    fn only_running_removals_of_the_instance_are_stopped() {
        let mut jobs = Jobs::default();
        let ids = [(); 4].map(|()| jobs.begin("", UnixMs(1)).id);
        for (id, instance) in ids.into_iter().zip(["shop", "shop", "cache"]) {
            jobs.note_removal(id, instance);
        }
        jobs.end(ids[1], JobResult::Failed("no".into()), Tick(0));
        assert!(jobs.stop_removals("shop", "alice") && !jobs.stop_removals("other", "alice"));
        assert_eq!(ids.map(|id| jobs.stopped_by(id)), [Some("alice"), None, None, None]);
    }
}
