//! The process of one node or proxy, from one to the next: found, started, watched, ended.
//!
//! ```text
//!   <dir>/<role>.conf      what it is told at its start
//!   <dir>/<role>.log       its output
//!   <dir>/<role>.address   where it hears its agent; it writes this, and then
//!   <dir>/<role>.pid       its process id
//!   <dir>/process.json     which process the agent has started
//! ```
//!
//! Invariants
//! - Nobody else starts or kills the process.
//! - It counts as running until the kernel has said that it is gone.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use api::{LastExit, ProcessId, ProcessState};
use base::Awake;
use base::clock::awake;

use crate::basics::directory::{create_private, replace_unsynced};
use crate::processes::decide::{
    Action, Credit, Duty, KillReason, Patience, Seen, Silence, Wanted, credit, decide, work_ms,
};
use crate::processes::process::{self, Exit, Process, Spec};
use crate::processes::progress::Thread;

/// Commands of the program that start a node and a proxy.
pub(crate) const NODE: &str = "node";
pub(crate) const PROXY: &str = "proxy";

const RECORD_FILE: &str = "process.json";
/// Extension of a directory that is being removed.
pub(crate) const REMOVED: &str = "removed";
/// A process that is silent for this long (ms) is looked at: does it work?
const LOOK_AFTER_MS: u64 = 500;
/// Between two looks at its memory and at the size of its log, ms.
const SIZES_EVERY_MS: u64 = 1_000;

/// What is known of the process that belongs to a directory, and of those before it.
#[derive(Debug)]
pub(crate) struct Life {
    role: &'static str,
    dir: PathBuf,
    /// That of the directory: `node-1`.
    name: String,
    spec: Spec,
    patience: Patience,
    /// Its keeper says it before each decision.
    pub(crate) duty: Duty,
    running: Option<Running>,
    /// Valid while nothing runs.
    ended: ProcessState,
    ended_at: Awake,
    log_checked_at: Awake,
    /// How many processes in a row ended before they had settled.
    pub(crate) failures: u32,
    /// What is wrong, for a person.
    pub(crate) error: Option<String>,
    pub(crate) last_exit: Option<LastExit>,
}

#[derive(Debug)]
struct Running {
    process: Process,
    since: Awake,
    has_answered: bool,
    /// It answers, and has lived for a while: what was wrong before it is over.
    has_settled: bool,
    silence: Silence,
    /// When it last answered, or the agent was last paused.
    answered_at: Awake,
    /// The newest look at its executor during this silence.
    thread: Option<Thread>,
    /// When progress last kept it from being killed.
    reprieved_at: Awake,
    /// Memory that it had when that was looked at last, and when that was.
    memory: Option<(u64, Awake)>,
    /// [`machine::oom_kills`] at the last two looks at its memory. The older count is from before any kill of this process.
    oom_kills: [Option<u64>; 2],
    ending: Option<Awake>,
    killed: Option<KillReason>,
}

impl Running {
    fn memory_bytes(&self) -> u64 {
        self.memory.map_or(0, |(bytes, _)| bytes)
    }

    /// From when its time to end counts. Progress extends that time by the work that its data may need.
    fn ending_since(&self, asked_at: Awake) -> Awake {
        let progressed_at = self.silence.since().max(self.reprieved_at);
        progressed_at.clamp(asked_at, asked_at.plus_ms(work_ms(self.memory_bytes())))
    }

    fn forget_silence(&mut self, now: Awake) {
        (self.answered_at, self.thread) = (now, None);
    }

    /// Looks whether the silent process makes progress.
    fn look(&mut self, duty: Duty, now: Awake, patience: &Patience) {
        let Some(thread) = self.process.main_thread() else { return };
        let effort = thread.effort(self.thread.replace(thread));
        let duty = if self.has_answered || duty == Duty::OnlyCopy { duty } else { Duty::Starting };
        let patience = patience.for_data(self.memory_bytes());
        match credit(duty, effort, now.ms_since(self.answered_at), &patience) {
            Credit::Answer => self.silence.broken(now),
            Credit::Reprieve => self.reprieved_at = now,
            Credit::None => {}
        }
    }
}

/// How the process that belongs to `dir` is started.
fn spec(role: &str, binary: &Path, dir: &Path) -> Spec {
    Spec {
        binary: binary.to_owned(),
        args: vec![role.into(), "--detach".into(), "--dir".into(), dir.into()],
        log: file(role, dir, "log"),
        record: dir.join(RECORD_FILE),
    }
}

fn file(role: &str, dir: &Path, kind: &str) -> PathBuf {
    dir.join(format!("{role}.{kind}"))
}

/// Kills every node and proxy of a host whose agent is gone, and returns when they are.
pub async fn kill_all(binary: &Path, nodes_dir: &Path, proxies_dir: &Path) -> io::Result<()> {
    for (role, parent) in [(NODE, nodes_dir), (PROXY, proxies_dir)] {
        let entries = match fs::read_dir(parent) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let dir = entry?.path();
            let pid_file = file(role, &dir, "pid");
            if let Some(process) = Process::find(&spec(role, binary, &dir), Some(&pid_file))? {
                process.kill();
                process.exited().await;
            }
        }
    }
    Ok(())
}

impl Life {
    pub(crate) fn new(role: &'static str, binary: &Path, dir: PathBuf, patience: Patience) -> Life {
        Life {
            role,
            name: dir.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            spec: spec(role, binary, &dir),
            dir,
            patience,
            duty: Duty::Replaceable,
            running: None,
            ended: ProcessState::Absent,
            ended_at: awake(),
            log_checked_at: awake(),
            failures: 0,
            error: None,
            last_exit: None,
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Where the process writes down at which address it hears its agent.
    pub(crate) fn address_file(&self) -> PathBuf {
        self.file("address")
    }

    fn file(&self, kind: &str) -> PathBuf {
        file(self.role, &self.dir, kind)
    }

    /// Looks for the process that an earlier agent has left. `false`: that cannot be known at present.
    pub(crate) fn find(&mut self) -> bool {
        match Process::find(&self.spec, Some(&self.file("pid"))) {
            Ok(found) => {
                if let Some(process) = found {
                    tracing::info!(name = self.name, pid = process.pid(), "found running");
                    self.watch(process);
                }
                true
            }
            Err(error) => {
                self.fail("cannot look for its process", &error);
                false
            }
        }
    }

    /// The process that runs, by what was written down, as long as it cannot be looked for. That it runs is the safe thing to
    /// say, as it proves nobody's death; it is not said when a later process may have been started.
    pub(crate) fn recorded(&self) -> Option<ProcessId> {
        process::recorded(&self.spec, &self.file("pid"))
    }

    /// The process that runs.
    pub(crate) fn process(&self) -> Option<ProcessId> {
        self.running.as_ref().map(|running| running.process.id())
    }

    pub(crate) fn state(&self) -> ProcessState {
        match self.process() {
            Some(process) => ProcessState::Running { process },
            None => self.ended.clone(),
        }
    }

    /// For how long the process has left its agent without an answer.
    pub(crate) fn silent_ms(&self) -> u64 {
        let running = self.running.as_ref();
        running.map_or(0, |running| awake().ms_since(running.silence.since()))
    }

    /// Memory that the process has; 0: not known.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.running.as_ref().map_or(0, Running::memory_bytes)
    }

    /// Since when it is asked to end.
    pub(crate) fn ending(&self) -> Option<Awake> {
        self.running.as_ref()?.ending
    }

    /// Has the process end if that is wanted, or if it is hung. `true`: it is time to start one.
    pub(crate) fn tend(&mut self, wanted: Wanted, now: Awake) -> bool {
        self.forgive_own_pause(now);
        let action = decide(wanted, self.seen(), now, &self.patience);
        match action {
            Action::Nothing | Action::Start => {}
            Action::End => self.end(now),
            Action::Kill(reason) => self.kill(reason),
        }
        action == Action::Start
    }

    /// What the process did while this agent was stopped or starved is not known: it may have been, too. So it gets all of its
    /// time again. Before each decision, whatever has led to it.
    fn forgive_own_pause(&mut self, now: Awake) {
        let Some(running) = &mut self.running else { return };
        let Some(pause_ms) = running.silence.cycle(now) else { return };
        tracing::warn!(
            name = self.name,
            pause_ms,
            "the agent itself was paused; samples discarded"
        );
        running.forget_silence(now);
        running.ending = running.ending.map(|_| now);
    }

    fn seen(&self) -> Seen {
        match &self.running {
            None => Seen::Gone { since: self.ended_at, failures: self.failures },
            Some(Running { killed: Some(_), .. }) => Seen::Killed,
            Some(running @ Running { ending: Some(at), .. }) => {
                Seen::Ending { since: running.ending_since(*at) }
            }
            Some(running) => Seen::Running {
                since: running.since,
                answered: running.has_answered,
                silent: running.silence.since().max(running.reprieved_at),
                duty: self.duty,
            },
        }
    }

    /// Makes the directory, if there is none.
    pub(crate) fn create_dir(&self) -> Result<(), String> {
        create_private(&self.dir).map_err(|error| self.failed("cannot create", &error))
    }

    /// Makes the directory ready for a start: `conf` is in it, and nothing that the last process has said of itself.
    pub(crate) fn furnish(&self, conf: &str) -> Result<(), String> {
        for kind in ["pid", "address"] {
            base::file::remove(&self.file(kind))
                .map_err(|error| self.failed("cannot clean", &error))?;
        }
        replace_unsynced(&self.file("conf"), conf.as_bytes())
            .map_err(|error| self.failed("cannot write the configuration in", &error))
    }

    fn failed(&self, what: &str, error: &io::Error) -> String {
        format!("{what} {}: {error}", self.dir.display())
    }

    /// `prepared`: why it cannot be started, if it cannot.
    pub(crate) fn start(&mut self, prepared: Result<(), String>) {
        let started = prepared.and_then(|()| {
            Process::start(&self.spec).map_err(|error| format!("cannot start: {error}"))
        });
        match started {
            Ok(process) => {
                tracing::info!(name = self.name, pid = process.pid(), "started");
                self.watch(process);
            }
            Err(why) => {
                if self.error.as_ref() != Some(&why) {
                    tracing::error!(name = self.name, why, "not started");
                }
                self.error = Some(why);
                self.failures += 1;
                self.ended_at = awake();
            }
        }
    }

    fn watch(&mut self, process: Process) {
        let now = awake();
        self.running = Some(Running {
            process,
            since: now,
            has_answered: false,
            has_settled: false,
            silence: Silence::new(now),
            answered_at: now,
            thread: None,
            reprieved_at: now,
            memory: None,
            oom_kills: [machine::oom_kills(); 2],
            ending: None,
            killed: None,
        });
    }

    /// Its courier asks it to end; a process that never answered gets a signal instead.
    fn end(&mut self, now: Awake) {
        if let Some(running) = &mut self.running {
            tracing::info!(name = self.name, pid = running.process.pid(), "asked to end");
            running.ending = Some(now);
            if !running.has_answered {
                running.process.terminate();
            }
        }
    }

    fn kill(&mut self, reason: KillReason) {
        if let Some(running) = &mut self.running {
            tracing::warn!(name = self.name, "{} {reason}", running.process.id());
            running.killed = Some(reason);
            running.process.kill();
        }
    }

    /// The process has answered.
    /// `delay`: the next question comes this much later than usual, which is no silence of the process.
    pub(crate) fn answered(&mut self, delay: Duration) {
        if let Some(running) = &mut self.running {
            let now = awake();
            running.has_answered = true;
            running.silence.broken(now.plus(delay));
            running.forget_silence(now);
        }
    }

    /// The periodic work: after each answer, and every 100 ms without answers.
    pub(crate) fn cycle(&mut self) {
        let now = awake();
        if let Some(running) = &mut self.running
            && !running.has_settled
            && running.has_answered
            && now.ms_since(running.since) >= self.patience.settled_ms
        {
            running.has_settled = true;
            // Not before: a process that fails again and again would show why for a moment only.
            self.error = None;
        }
        if let Some(running) = &mut self.running
            && running.memory.is_none_or(|(_, at)| now.ms_since(at) >= SIZES_EVERY_MS)
        {
            running.memory = running.process.memory_bytes().map(|bytes| (bytes, now));
            // A dying process has no memory any more.
            if running.memory.is_some() {
                running.oom_kills = [running.oom_kills[1], machine::oom_kills()];
            }
        }
        if let Some(running) = &mut self.running
            && now.ms_since(running.silence.since()) >= LOOK_AFTER_MS
        {
            running.look(self.duty, now, &self.patience);
        }
        if now.ms_since(self.log_checked_at) < SIZES_EVERY_MS {
            return;
        }
        self.log_checked_at = now;
        if let Err(error) = process::rotate_log(&self.spec.log, process::LOG_BYTES_MAX) {
            self.fail("cannot rotate its log", &error);
        }
    }

    /// Waits for the end of the process; for ever when there is none.
    pub(crate) async fn exited(&self) -> Exit {
        match &self.running {
            Some(running) => running.process.exited().await,
            None => std::future::pending().await,
        }
    }

    /// The process has come to its end.
    pub(crate) fn on_exit(&mut self, exit: Exit) {
        let Some(running) = self.running.take() else { return };
        let now = awake();
        let process = running.process.id();
        let settled = now.ms_since(running.since) >= self.patience.settled_ms;
        let asked = match running.killed {
            // Nobody wanted that: it would not work, or would not any more.
            Some(KillReason::Hung { .. } | KillReason::NeverStarted { .. }) => false,
            Some(_) => true,
            None => running.ending.is_some(),
        };
        self.failures = if asked || settled { 0 } else { self.failures + 1 };
        self.ended_at = now;
        let how = match (running.killed, exit) {
            (Some(reason), _) => reason.to_string(),
            (None, Exit::Code(1..)) => match process::last_words(&self.spec.log) {
                Some(why) => format!("{exit}: {why}"),
                None => exit.to_string(),
            },
            (None, _) if is_oom_kill(exit, running.oom_kills[0], machine::oom_kills()) => {
                LastExit::OUT_OF_MEMORY.to_owned()
            }
            (None, _) => exit.to_string(),
        };
        self.ended = match (running.killed, exit) {
            (Some(_), _) => ProcessState::Killed { process },
            (None, Exit::Code(code)) => {
                ProcessState::Exited { process, code: Some(code), signal: None }
            }
            (None, Exit::Signal(signal)) => {
                ProcessState::Exited { process, code: None, signal: Some(signal) }
            }
            (None, Exit::Unknown) => ProcessState::Exited { process, code: None, signal: None },
        };
        if asked {
            tracing::info!(name = self.name, "{process} {how}");
        } else {
            tracing::warn!(name = self.name, "{process} {how}");
            self.error = Some(format!("{process} {how}; see {}", self.spec.log.display()));
        }
        self.last_exit = Some(LastExit { process, how, is_unexpected: !asked });
    }

    /// Removes the directory as a whole, its name first, so that a crash in between leaves nothing that could be taken for a
    /// node or a proxy. Once, and only while nothing runs.
    pub(crate) fn remove(&mut self) {
        if self.running.is_some() || self.ended == ProcessState::Removed {
            return;
        }
        let doomed = self.dir.with_extension(REMOVED);
        let delete = |path: &Path| absent_is_fine(fs::remove_dir_all(path));
        let removed = delete(&doomed)
            .and_then(|()| absent_is_fine(fs::rename(&self.dir, &doomed)))
            .and_then(|()| delete(&doomed));
        match removed {
            Ok(()) => {
                tracing::info!(name = self.name, "directory removed as ordered");
                self.ended = ProcessState::Removed;
                self.error = None;
            }
            Err(error) => self.fail("cannot remove its directory", &error),
        }
    }

    pub(crate) fn fail(&mut self, what: &str, error: &io::Error) {
        let text = format!("{what}: {error}");
        if self.error.as_ref() != Some(&text) {
            tracing::error!(name = self.name, "{text}");
        }
        self.error = Some(text);
    }
}

/// Linux does not name the victim to its parent, but counts the kill before it sends the signal.
fn is_oom_kill(exit: Exit, kills_before: Option<u64>, kills_now: Option<u64>) -> bool {
    matches!(exit, Exit::Signal(9) | Exit::Unknown)
        && kills_before.zip(kills_now).is_some_and(|(before, now)| now > before)
}

fn absent_is_fine(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kill_by_linux_needs_the_signal_and_the_count() {
        assert!(is_oom_kill(Exit::Signal(9), Some(1), Some(2)));
        assert!(!is_oom_kill(Exit::Signal(9), Some(2), Some(2)));
        assert!(!is_oom_kill(Exit::Signal(9), None, Some(2)));
        assert!(!is_oom_kill(Exit::Signal(11), Some(1), Some(2)));
    }

    #[tokio::test]
    async fn a_process_that_fails_is_told_of_and_waits_for_its_next_start() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("node-1");
        let long = 600_000;
        let patience = Patience {
            backoff: api::Backoff { first_ms: long, max_ms: long },
            settled_ms: long,
            ..Patience::default()
        };
        let mut life = Life::new(NODE, Path::new("false"), dir.clone(), patience);
        assert!(life.find(), "nothing runs");
        assert!(life.tend(Wanted::Running, awake()));
        let prepared = life.create_dir().and_then(|()| life.furnish("pollux-node node-1\n"));
        life.start(prepared);
        let process = life.process().unwrap();
        assert_eq!(life.state(), ProcessState::Running { process });
        let exit = life.exited().await;
        life.on_exit(exit);
        let ended = ProcessState::Exited { process, code: Some(1), signal: None };
        assert_eq!((life.state(), life.failures), (ended, 1));
        assert!(life.error.as_ref().unwrap().contains("ended with code 1"), "{:?}", life.error);
        assert!(!life.tend(Wanted::Running, awake()), "not so soon");
        life.remove();
        assert_eq!((life.state(), &life.error), (ProcessState::Removed, &None));
        assert!(!dir.exists());
    }
}
