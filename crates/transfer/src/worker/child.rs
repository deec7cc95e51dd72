//! A process that does one job.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child as Process, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use api::{JobOrder, JobResult, JobState};

/// It is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Child {
    /// Its standard input stays open: at the end of that it ends.
    process: Process,
    /// Reads what it says, up to its end.
    reader: Option<JoinHandle<()>>,
    state: Arc<Mutex<JobState>>,
}

impl Child {
    /// Starts `program` for a job.
    pub(super) fn start(program: &Path, order: &JobOrder) -> io::Result<Child> {
        let mut process = Command::new(program)
            .args(["transfer", "--job"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let state = JobState { id: order.id, percent: 0, doing: String::new(), result: None };
        let state = Arc::new(Mutex::new(state));
        let mut line = serde_json::to_vec(order)?;
        line.push(b'\n');
        let input = process.stdin.as_mut().expect("it is a pipe");
        // If that fails it has ended already, which is noticed later.
        let _ = input.write_all(&line).and_then(|()| input.flush());
        let output = BufReader::new(process.stdout.take().expect("it is a pipe"));
        let told = Arc::clone(&state);
        let reader = thread::Builder::new().name("job".to_owned()).spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if let Ok(state) = serde_json::from_str(&line) {
                    *told.lock().unwrap_or_else(PoisonError::into_inner) = state;
                }
            }
        })?;
        Ok(Child { process, reader: Some(reader), state })
    }

    /// How far it is.
    pub(super) fn state(&self) -> JobState {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Its last state, once it has ended.
    pub(super) fn ended(&mut self) -> Option<JobState> {
        let status = self.process.try_wait().ok().flatten()?;
        // What it said last may not have been read yet.
        if let Some(reader) = self.reader.take() {
            reader.join().expect("reading lines does not panic");
        }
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
