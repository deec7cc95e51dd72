//! Runs a service in the program that an upgrade has chosen.
//!
//! ```text
//!   init system --> installed program: the service itself
//!                          | an upgrade chooses another program
//!                          v
//!                   the same process: the launcher --> chosen program: the service
//! ```
//!
//! The launcher passes signals on, and ends as its service ends. So the init system notices nothing.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{env, fs, io};

use api::Sha256;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getppid, kill_process, set_parent_process_death_signal,
    wait,
};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::time::sleep;

use crate::record::Record;
use crate::service::Programs;
use crate::store::{Store, identify};

/// The SHA-256 of the stored program that a service runs. Nodes and proxies inherit the variable.
const PROGRAM_VARIABLE: &str = "POLLUX_LAUNCHED_PROGRAM";
/// The path of the installed file.
const INSTALLED_VARIABLE: &str = "POLLUX_LAUNCHER_FILE";
const PID_VARIABLE: &str = "POLLUX_LAUNCHER_PID";
/// The exit code of a service that has chosen another program.
const SWITCH_CODE: i32 = 75;

/// A new program must reach the leader within this time. Masters leave a host whose agent is silent for 30 s.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// A new program is given up when it ends this often in a row, each time before [`SETTLED`].
const FAILURES_COUNT_MAX: u32 = 3;
const SETTLED: Duration = Duration::from_secs(60);
const RESTART_PAUSE: Duration = Duration::from_millis(200);

/// The stored program that a node or proxy runs. `None`: an installed program.
pub fn program_of(pid: u32) -> Option<Sha256> {
    let variables = fs::read(format!("/proc/{pid}/environ")).ok()?;
    let mut variables = variables.split(|byte| *byte == 0).flat_map(str::from_utf8);
    variables.find_map(|it| it.strip_prefix(PROGRAM_VARIABLE)?.strip_prefix('=')?.parse().ok())
}

#[derive(Debug)]
pub struct Launcher {
    programs: Arc<Programs>,
}

/// How a service has ended.
enum Ending {
    Switch,
    /// A signal to the launcher has asked for the end.
    Stopped(i32),
    Exited(WaitStatus),
    /// The service has not started, for this reason.
    Broken(String),
}

/// The signals that end a service, and the signal for the end of a child.
struct Signals {
    terminate: unix::Signal,
    interrupt: unix::Signal,
    drain: unix::Signal,
    child: unix::Signal,
}

impl Signals {
    fn new(runtime: &Runtime) -> io::Result<Signals> {
        let _inside = runtime.enter();
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            drain: signal(SignalKind::user_defined1())?,
            child: signal(SignalKind::child())?,
        })
    }

    /// The next signal to pass on. `None`: a child has ended.
    async fn next(&mut self) -> Option<Signal> {
        tokio::select! {
            _ = self.terminate.recv() => Some(Signal::TERM),
            _ = self.interrupt.recv() => Some(Signal::INT),
            _ = self.drain.recv() => Some(Signal::USR1),
            _ = self.child.recv() => None,
        }
    }
}

impl Launcher {
    /// `dir`: the directory for the programs of this service.
    pub fn new(dir: PathBuf) -> io::Result<Launcher> {
        let running = env::var(PROGRAM_VARIABLE).ok().and_then(|text| text.parse().ok());
        if running.is_some() {
            // SIGKILL for the launcher is meant for the service.
            set_parent_process_death_signal(Some(Signal::KILL))?;
            if env::var(PID_VARIABLE).ok() != getppid().map(|pid| pid.as_raw_nonzero().to_string())
            {
                return Err(io::Error::other("the launcher has ended"));
            }
        }
        let named = env::var_os(INSTALLED_VARIABLE).map(PathBuf::from);
        let installed = named.map_or_else(env::current_exe, Ok)?;
        Ok(Launcher { programs: Programs::new(Store::new(dir), installed, running) })
    }

    /// The programs for the service, if the service is to run in this process.
    pub fn here(&self) -> io::Result<Option<Arc<Programs>>> {
        let Programs { store, installed, running, .. } = &*self.programs;
        let here = Some(Arc::clone(&self.programs));
        let Some(record) = store.record()?.filter(|_| running.is_none()) else { return Ok(here) };
        let own = identify(installed, Some(&record.installed))?.sha256;
        if record.open.is_none() && (own != record.installed.sha256 || own == record.chosen) {
            // A program that was installed after the upgrade takes precedence.
            return store.clear().map(|()| here);
        }
        Ok(here.filter(|_| own == record.chosen && !record.can_fall_back()))
    }

    /// Whether the service in this process has ended to make way for another program.
    pub fn is_switching(&self) -> bool {
        *self.programs.switching.borrow() && !self.programs.is_stopped.load(Ordering::Relaxed)
    }

    /// Runs the chosen program with these arguments, and returns the exit code for this process.
    /// A service that ends with `final_code` is never started again.
    pub fn launch(&self, arguments: &[OsString], final_code: i32) -> io::Result<i32> {
        if self.programs.running.is_some() {
            return Ok(SWITCH_CODE);
        }
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (mut signals, mut failures) = (Signals::new(&runtime)?, 0);
        loop {
            let begun = Instant::now();
            let why = match runtime.block_on(self.run_once(arguments, &mut signals))? {
                Ending::Switch => {
                    failures = 0;
                    continue;
                }
                Ending::Stopped(code) => return Ok(code),
                Ending::Exited(status) => {
                    let code = status.exit_status().unwrap_or(1);
                    let record = self.record()?;
                    let is_final = (code == 0 || code == final_code) && !record.is_starting();
                    if is_final || !record.can_fall_back() {
                        return Ok(code);
                    }
                    failures = if begun.elapsed() < SETTLED { failures + 1 } else { 1 };
                    if failures < FAILURES_COUNT_MAX {
                        std::thread::sleep(RESTART_PAUSE);
                        continue;
                    }
                    match status.terminating_signal() {
                        Some(signal) => format!("ended {failures} times, by signal {signal}"),
                        None => format!("ended {failures} times, with code {code}"),
                    }
                }
                Ending::Broken(why) => why,
            };
            let mut record = self.record()?;
            let why = format!("program {} {why}", record.chosen.short());
            if !record.can_fall_back() {
                return Err(io::Error::other(why));
            }
            tracing::error!("{why}; the previous program starts");
            record.fall_back(why);
            self.programs.store.save(&record)?;
        }
    }

    fn record(&self) -> io::Result<Record> {
        self.programs.store.record()?.ok_or_else(|| io::Error::other("the record is gone"))
    }

    async fn run_once(&self, arguments: &[OsString], signals: &mut Signals) -> io::Result<Ending> {
        let chosen = self.record()?.chosen;
        let started = Command::new(self.programs.store.path(&chosen))
            .args(arguments)
            .env(PROGRAM_VARIABLE, chosen.as_str())
            .env(INSTALLED_VARIABLE, &self.programs.installed)
            .env(PID_VARIABLE, std::process::id().to_string())
            .spawn();
        // The pid belongs to the child until this function has collected its status.
        let pid = match started {
            Ok(child) => Pid::from_child(&child),
            Err(error) => return Ok(Ending::Broken(format!("cannot be started: {error}"))),
        };
        tracing::info!(program = chosen.short(), pid = pid.as_raw_nonzero().get(), "launched");
        let mut deadline = std::pin::pin!(sleep(START_TIMEOUT));
        let (mut is_stopped, mut is_late) = (false, None);
        loop {
            // Nodes that this process has started as an agent are its children, too.
            while let Some((ended, status)) = wait(WaitOptions::NOHANG)? {
                let code = status.exit_status();
                return Ok(match code {
                    _ if ended != pid => continue,
                    _ if is_stopped => {
                        Ending::Stopped(code.filter(|code| *code != SWITCH_CODE).unwrap_or(0))
                    }
                    Some(SWITCH_CODE) if self.record()?.chosen != chosen => Ending::Switch,
                    _ if is_late == Some(true) => Ending::Broken(format!(
                        "did not reach the leader in {} s",
                        START_TIMEOUT.as_secs()
                    )),
                    _ => Ending::Exited(status),
                });
            }
            tokio::select! {
                signal = signals.next() => if let Some(signal) = signal {
                    is_stopped = true;
                    kill_process(pid, signal)?;
                },
                () = &mut deadline, if is_late.is_none() => {
                    let record = self.record()?;
                    if *is_late.insert(record.is_starting() && record.chosen == chosen) {
                        kill_process(pid, Signal::KILL)?;
                    }
                }
            }
        }
    }
}
