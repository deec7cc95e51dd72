//! A process that does one job.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child as Process, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use api::{JobOrder, JobResult, JobState};

use super::Event;

/// It is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Child {
    /// Its standard input stays open: at the end of that it ends.
    process: Process,
    state: Arc<Mutex<JobState>>,
    /// Its output was read to the end. The process closes its output only by ending.
    has_ended: Arc<AtomicBool>,
}

/// Moves a job into the control group of its instance, if this host has that group. Otherwise the job stays in the worker's.
/// When memory runs out, Linux kills the job before any node (`oom_score_adj` in proc(5)).
fn confine(pid: u32, instance: Option<&str>) {
    let group = instance.and_then(machine::group_of_instance);
    let entry = group.map(|group| (group.join("cgroup.procs"), pid));
    for (file, value) in
        entry.into_iter().chain([(format!("/proc/{pid}/oom_score_adj").into(), 1000)])
    {
        if let Err(error) = std::fs::write(&file, value.to_string()) {
            tracing::debug!(%error, file = %file.display(), "a job is not confined");
        }
    }
}

impl Child {
    /// Starts `program` for a job. `events` gets news when the process has ended.
    pub(super) fn start(
        program: &Path,
        order: &JobOrder,
        instance: Option<&str>,
        events: Sender<Event>,
    ) -> io::Result<Child> {
        let mut process = Command::new(program)
            .args(["transfer", "--job"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        // Before the job gets its order, and takes memory.
        confine(process.id(), instance);
        let state = JobState { id: order.id, percent: 0, doing: String::new(), result: None };
        let state = Arc::new(Mutex::new(state));
        let mut line = serde_json::to_vec(order)?;
        line.push(b'\n');
        let input = process.stdin.as_mut().expect("it is a pipe");
        // If that fails it has ended already, which is noticed later.
        let _ = input.write_all(&line).and_then(|()| input.flush());
        let output = BufReader::new(process.stdout.take().expect("it is a pipe"));
        let has_ended = Arc::new(AtomicBool::new(false));
        let (told, ended) = (Arc::clone(&state), Arc::clone(&has_ended));
        thread::Builder::new().name("job".to_owned()).spawn(move || {
            for line in output.split(b'\n').map_while(Result::ok) {
                if let Ok(state) = serde_json::from_slice(&line) {
                    *told.lock().unwrap_or_else(PoisonError::into_inner) = state;
                }
            }
            ended.store(true, Ordering::Release);
            // The desk is gone only when the worker ends.
            let _ = events.send(Event::News);
        })?;
        Ok(Child { process, state, has_ended })
    }

    /// How far it is.
    pub(super) fn state(&self) -> JobState {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Its last state, once it has ended.
    pub(super) fn ended(&mut self) -> Option<JobState> {
        if !self.has_ended.load(Ordering::Acquire) {
            return None;
        }
        let status = self.process.wait().ok()?;
        let died = || JobResult::Failed(format!("the process that did this has died: {status}"));
        let JobState { id, percent, doing, result } = self.state();
        Some(JobState { id, percent, doing, result: result.or_else(|| Some(died())) })
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
