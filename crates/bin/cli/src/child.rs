//! A child of `up` or `host run`: started, or found running after its parent was killed; started again whenever
//! it dies, until it is told to end.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::process::{Exit, LOG_BYTES_MAX, Process, Spec, rotate_log};
use anyhow::{Context as _, Result};
use api::Backoff;
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::out::say;

/// The pause before a restart, from the second exit in a row on. The first restart has no pause.
const BACKOFF: Backoff = Backoff { first_ms: 200, max_ms: 5_000 };
/// A child that lived this long was not a failed start.
const SETTLED: Duration = Duration::from_secs(10);

/// A config server that was asked to end has its state on disk already.
const END_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the log of a child that runs is looked at: it must not grow for years.
const LOOK_AT_LOG: Duration = Duration::from_secs(5);

/// What the parent wants of a child.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wish {
    Run,
    /// Send this signal, and let it end.
    End(Signal),
}

/// What happened to a child.
#[derive(Debug)]
pub(crate) struct News {
    pub(crate) name: String,
    pub(crate) what: What,
}

#[derive(Debug)]
pub(crate) enum What {
    Started { pid: u32 },
    Found { pid: u32 },
    Died(Exit),
    CannotStart(std::io::Error),
}

/// Whether a child that ended so would end in the same way again.
pub(crate) fn is_final(exit: Exit) -> bool {
    exit == Exit::Code(crate::REMOVED.into())
}

/// A supervised child.
#[derive(Debug)]
pub(crate) struct Child {
    wish: watch::Sender<Wish>,
    pid: watch::Receiver<Option<u32>>,
    /// `None` once it was seen to end.
    task: Option<JoinHandle<()>>,
}

impl Child {
    /// Supervises `spec`; what happens to it is told to `news`.
    pub(crate) fn supervise(name: &str, spec: Spec, news: mpsc::UnboundedSender<News>) -> Child {
        let (wish, wishes) = watch::channel(Wish::Run);
        let (pid_now, pid) = watch::channel(None);
        let keeper = Keeper { name: name.to_owned(), spec, news, wishes, pid: pid_now };
        Child { wish, pid, task: Some(tokio::spawn(keeper.run())) }
    }

    /// Its pid, while it runs.
    pub(crate) fn pid(&self) -> Option<u32> {
        *self.pid.borrow()
    }

    /// Asks it to end; it is not started again.
    pub(crate) fn end(&self, signal: Signal) {
        self.wish.send_replace(Wish::End(signal));
    }

    /// Returns when it has ended after [`Child::end`]; may be given up and called again.
    pub(crate) async fn ended(&mut self) {
        let Some(task) = &mut self.task else { return };
        if let Err(error) = task.await {
            tracing::error!(%error, "supervisor of a child failed");
        }
        self.task = None;
    }

    /// As [`Child::ended`], but kills a child that takes long.
    pub(crate) async fn ended_soon(&mut self) {
        if timeout(END_TIMEOUT, self.ended()).await.is_err() {
            self.end(Signal::KILL);
            self.ended().await;
        }
    }
}

struct Keeper {
    name: String,
    spec: Spec,
    news: mpsc::UnboundedSender<News>,
    wishes: watch::Receiver<Wish>,
    pid: watch::Sender<Option<u32>>,
}

impl Keeper {
    async fn run(mut self) {
        let mut failures = 0_u32;
        let mut found = loop {
            match Process::find(&self.spec, None) {
                Ok(found) => break found,
                // It may run: a second one would only be in its way.
                Err(error) => self.tell(What::CannotStart(error)),
            }
            failures += 1;
            self.back_off(failures).await;
            if *self.wishes.borrow() != Wish::Run {
                return;
            }
        };
        while *self.wishes.borrow() == Wish::Run {
            let begin = Instant::now();
            let process = match found.take() {
                Some(process) => {
                    self.tell(What::Found { pid: process.pid() });
                    Some(process)
                }
                None => match Process::start(&self.spec) {
                    Ok(process) => {
                        self.tell(What::Started { pid: process.pid() });
                        Some(process)
                    }
                    Err(error) => {
                        self.tell(What::CannotStart(error));
                        None
                    }
                },
            };
            if let Some(process) = process {
                self.pid.send_replace(Some(process.pid()));
                let exit = self.wait(&process).await;
                self.pid.send_replace(None);
                match exit {
                    Some(exit) => {
                        self.tell(What::Died(exit));
                        if is_final(exit) {
                            return drop(self.wishes.wait_for(|wish| *wish != Wish::Run).await);
                        }
                    }
                    None => return,
                }
            }
            failures = if begin.elapsed() >= SETTLED { 0 } else { failures + 1 };
            self.back_off(failures).await;
        }
    }

    /// Until the process is gone; `None` when that was asked for.
    async fn wait(&mut self, process: &Process) -> Option<Exit> {
        let mut look = interval(LOOK_AT_LOG);
        loop {
            tokio::select! {
                _ = look.tick() => {
                    if let Err(error) = rotate_log(&self.spec.log, LOG_BYTES_MAX) {
                        tracing::warn!(name = self.name, %error, "its log cannot be rotated");
                    }
                }
                exit = process.exited() => {
                    return (*self.wishes.borrow() == Wish::Run).then_some(exit);
                }
                changed = self.wishes.changed() => {
                    // A supervisor without owner still waits for its process.
                    if changed.is_err() {
                        process.exited().await;
                        return None;
                    }
                    if let Wish::End(signal) = *self.wishes.borrow_and_update() {
                        process.signal(signal);
                    }
                }
            }
        }
    }

    async fn back_off(&mut self, failures: u32) {
        if failures < 2 {
            return;
        }
        tokio::select! {
            () = sleep(BACKOFF.pause(failures - 1)) => {}
            // A wish to end is looked at by the caller; without owner the loop ends there too.
            _ = self.wishes.changed() => {}
        }
    }

    /// Nobody listens any more when the parent itself ends.
    fn tell(&self, what: What) {
        let _ = self.news.send(News { name: self.name.clone(), what });
    }
}

/// The unexpected exits of a child.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    pub(crate) count: u32,
    /// The child's last error, which is printed once.
    pub(crate) why: String,
}

impl Failures {
    /// Prints the news of a child, but a repeated failure only once.
    pub(crate) fn report(&mut self, dir: &Path, news: &News) {
        let name = &news.name;
        match &news.what {
            What::Started { pid } if self.count == 0 => {
                say(format_args!("  {name} started (pid {pid})"));
            }
            What::Started { pid } => tracing::info!(name, pid, "started again"),
            What::Found { pid } => say(format_args!("  {name} still runs (pid {pid}); taken over")),
            What::Died(exit) => {
                self.count += 1;
                let log = log_file(dir, name);
                let why = agent::process::last_words(&log)
                    .unwrap_or_else(|| format!("{exit}; see {}", log.display()));
                if why != self.why {
                    let next = if is_final(*exit) { "" } else { "; it is started again" };
                    say(format_args!("  {name}: {why}{next}"));
                    self.why = why;
                }
            }
            What::CannotStart(error) => {
                self.count += 1;
                let why = format!("cannot be started: {error}");
                if why != self.why {
                    say(format_args!("  {name} {why}"));
                    self.why = why;
                }
            }
        }
    }
}

/// Ctrl-C and SIGTERM, as often as they come.
pub(crate) struct Interrupts {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    hangup: tokio::signal::unix::Signal,
}

impl Interrupts {
    pub(crate) fn new() -> std::io::Result<Interrupts> {
        Ok(Interrupts {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}

/// Creates the folders for the logs and the process records of children.
pub(crate) fn create_folders(dir: &Path) -> Result<()> {
    for folder in ["log", "run"].map(|name| dir.join(name)) {
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    Ok(())
}

fn log_file(dir: &Path, name: &str) -> PathBuf {
    dir.join("log").join(format!("{name}.log"))
}

/// A child is `pollux <args> --dir <dir>`.
pub(crate) fn spec(dir: &Path, binary: &Path, name: &str, args: &[&str]) -> Spec {
    let mut args: Vec<OsString> = args.iter().map(OsString::from).collect();
    args.extend(["--dir".into(), dir.into()]);
    Spec {
        binary: binary.to_owned(),
        args,
        log: log_file(dir, name),
        record: dir.join("run").join(format!("{name}.json")),
    }
}
