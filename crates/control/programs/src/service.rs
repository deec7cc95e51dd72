//! Carries out the leader's orders inside a running service, and keeps the service's report.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api::{
    PROGRAM_PART_BYTES, Program, ProgramOrder, ProgramReport, ProgramState, ProgramTask,
    ProgramVersion, Sha256,
};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::probe;
use crate::record::{FileStamp, OpenUpgrade, Record, SwitchPhase};
use crate::store::{Store, identify, stamp_of};

/// With any value except `no`, the host accepts only its installed program.
const INSTALLED_ONLY_VARIABLE: &str = "POLLUX_INSTALLED_ONLY";
/// The program of this process, also after a package has replaced its file.
const OWN_PROGRAM: &str = "/proc/self/exe";
/// How often the installed file is checked, and a failed step is repeated.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Why a part of a program has not arrived.
#[derive(Debug)]
pub enum FetchError {
    Temporary(String),
    /// No process has the program.
    Missing,
}

/// The newest message of the leader.
#[derive(Clone, PartialEq, Debug)]
struct Received {
    order: Option<ProgramOrder>,
    is_working: bool,
}

/// The programs of a running service.
#[derive(Debug)]
pub struct Programs {
    pub(crate) store: Store,
    pub(crate) installed: PathBuf,
    /// `None`: this process was started from the installed file.
    pub(crate) running: Option<Sha256>,
    received: watch::Sender<Option<Received>>,
    report: watch::Sender<ProgramReport>,
    pub(crate) switching: watch::Sender<bool>,
    pub(crate) is_stopped: AtomicBool,
}

impl Programs {
    pub(crate) fn new(store: Store, installed: PathBuf, running: Option<Sha256>) -> Arc<Programs> {
        let installed_only = std::env::var_os(INSTALLED_ONLY_VARIABLE);
        let report = watch::Sender::new(ProgramReport {
            version: ProgramVersion::own().version,
            running: running.clone(),
            installed_only: installed_only.is_some_and(|value| !value.is_empty() && value != "no"),
            ..ProgramReport::default()
        });
        let (received, switching, is_stopped) = Default::default();
        Arc::new(Programs { store, installed, running, received, report, switching, is_stopped })
    }

    /// The file from which this service starts other processes.
    pub fn path(&self) -> PathBuf {
        self.running.as_ref().map_or_else(|| self.installed.clone(), |it| self.store.path(it))
    }

    pub fn report(&self) -> ProgramReport {
        self.report.borrow().clone()
    }

    /// Takes the leader's order; `None`: no upgrade is open. `is_in_step`: the service has the leader's newest state.
    pub fn receive(&self, order: Option<ProgramOrder>, is_in_step: bool) {
        self.received.send_if_modified(|known| {
            let is_working = is_in_step || known.as_ref().is_some_and(|known| known.is_working);
            let new = Received { order, is_working };
            known.replace(new.clone()) != Some(new)
        });
    }

    /// Returns when the service must end, so that another program can take its place.
    pub async fn switching(&self) {
        // The sender lives as long as `self`.
        drop(self.switching.subscribe().wait_for(|is_due| *is_due).await);
    }

    /// Notes a signal that ends the service. No other program takes its place then.
    pub fn note_stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Works with the store on a thread that may wait for the disk.
    pub async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.store.clone();
        tokio::task::spawn_blocking(move || work(&store)).await?
    }

    /// Follows the orders until the future is dropped. `fetch` gets the part of a program at an offset from the leader.
    pub async fn keep<F>(self: Arc<Programs>, fetch: impl Fn(Sha256, u64) -> F)
    where
        F: Future<Output = Result<Vec<u8>, FetchError>>,
    {
        let (mut messages, mut examined) = (self.received.subscribe(), None);
        while !*self.switching.borrow() {
            let received = messages.borrow_and_update().clone();
            match received {
                Some(Received { order: Some(order), is_working }) => {
                    examined = None;
                    if let Err(error) = self.follow(&order, is_working, &fetch).await {
                        tracing::warn!(%error, "this process cannot take part in the upgrade");
                        // The new program works even if its record cannot be read for a moment.
                        let ProgramReport { upgrade, state, .. } = self.report();
                        let is_working = (upgrade, state) == (order.upgrade, ProgramState::New);
                        if !is_working || order.task == ProgramTask::RunPrevious {
                            self.publish(order.upgrade, ProgramState::Failed, &error.to_string());
                        }
                    }
                }
                Some(Received { order: None, .. }) => {
                    if let Err(error) = self.rest(&mut examined).await {
                        tracing::debug!(%error, "the programs of this host were not examined");
                    }
                }
                None => {}
            }
            drop(timeout(LOOK_EVERY, messages.changed()).await);
        }
    }

    fn publish(&self, upgrade: u64, state: ProgramState, details: &str) {
        self.report.send_modify(|report| {
            (report.upgrade, report.state, report.details) = (upgrade, state, details.to_owned());
            report.waiting.take_if(|_| state != ProgramState::Idle);
        });
    }

    async fn save(&self, record: Record) -> io::Result<()> {
        self.with_store(move |store| store.save(&record)).await
    }

    async fn follow<F>(
        &self,
        order: &ProgramOrder,
        is_working: bool,
        fetch: &impl Fn(Sha256, u64) -> F,
    ) -> io::Result<()>
    where
        F: Future<Output = Result<Vec<u8>, FetchError>>,
    {
        let ProgramReport { upgrade, state, .. } = self.report();
        let is_over = matches!(state, ProgramState::Failed | ProgramState::Previous);
        let stored = match self.with_store(Store::record).await? {
            Some(record) if record.open.as_ref().is_some_and(|it| it.number == order.upgrade) => {
                record
            }
            // An administrator has removed the record, so the installed program runs.
            _ if order.task == ProgramTask::RunPrevious => {
                self.publish(order.upgrade, ProgramState::Previous, "");
                return Ok(());
            }
            _ if is_over && upgrade == order.upgrade => return Ok(()),
            older => {
                let prepared = self.prepare(order, older, fetch).await;
                self.with_store(Store::remove_parts).await?;
                prepared?
            }
        };
        let mut record = stored.clone();
        record.follow(order.task, self.running.as_ref(), is_working);
        if record != stored {
            self.save(record.clone()).await?;
        }
        if record.needs_switch(self.running.as_ref()) {
            tracing::info!(program = record.chosen.short(), "ends to run another program");
            self.switching.send_replace(true);
        } else {
            let (state, details) = record.state(is_working);
            self.publish(order.upgrade, state, details);
        }
        Ok(())
    }

    /// Stores the new program and the running program, and writes the record.
    async fn prepare<F>(
        &self,
        order: &ProgramOrder,
        older: Option<Record>,
        fetch: &impl Fn(Sha256, u64) -> F,
    ) -> io::Result<Record>
    where
        F: Future<Output = Result<Vec<u8>, FetchError>>,
    {
        let new = order.sha256.clone();
        self.publish(order.upgrade, ProgramState::Preparing, "checks the installed program");
        let (path, known) = (self.installed.clone(), older.map(|record| record.installed));
        let installed = self.with_store(move |_| identify(&path, known.as_ref())).await?;
        if installed.sha256 == new {
            self.add(&self.installed, &new).await?;
        } else if self.report().installed_only {
            return Err(io::Error::other(format!(
                "the host accepts only installed programs, and {} is program {}",
                self.installed.display(),
                installed.sha256.short()
            )));
        } else if !self.store.path(&new).exists() {
            self.download(order, fetch).await?;
        }
        probe::version_of(&self.store.path(&new)).await?;
        self.publish(order.upgrade, ProgramState::Preparing, "stores the previous program");
        let previous = match &self.running {
            Some(running) => running.clone(),
            None => {
                let (path, known) = (Path::new(OWN_PROGRAM), installed.clone());
                let own = self.with_store(move |_| identify(path, Some(&known))).await?;
                self.add(path, &own.sha256).await?;
                own.sha256
            }
        };
        let chosen = previous.clone();
        // A repeated upgrade restarts only the services that have joined since.
        let runs_new = self.running.as_ref() == Some(&new);
        let phase = if runs_new { SwitchPhase::Working } else { SwitchPhase::Ready };
        let open = OpenUpgrade { number: order.upgrade, new, previous, phase };
        let record = Record { chosen, installed, open: Some(open) };
        self.save(record.clone()).await.map(|()| record)
    }

    /// Stores a file of this host.
    async fn add(&self, from: &Path, sha256: &Sha256) -> io::Result<()> {
        let (from, sha256) = (from.to_owned(), sha256.clone());
        self.with_store(move |store| match store.path(&sha256).exists() {
            true => Ok(()),
            false => store.copy(&from, &sha256).and_then(|()| store.accept(&sha256)),
        })
        .await
    }

    async fn download<F>(
        &self,
        order: &ProgramOrder,
        fetch: &impl Fn(Sha256, u64) -> F,
    ) -> io::Result<()>
    where
        F: Future<Output = Result<Vec<u8>, FetchError>>,
    {
        let accept = || {
            let sha256 = order.sha256.clone();
            self.with_store(move |store| store.accept(&sha256))
        };
        // An administrator may have uploaded the program to this service.
        let Err(refusal) = accept().await else { return Ok(()) };
        let progress = |text: &str| self.publish(order.upgrade, ProgramState::Preparing, text);
        let mut offset = 0;
        while self.is_open(order.upgrade) {
            let sha256 = order.sha256.clone();
            match fetch(sha256.clone(), offset).await {
                Ok(part) => {
                    let bytes = part.len();
                    self.with_store(move |store| store.write_part(&sha256, offset, &part)).await?;
                    if bytes < PROGRAM_PART_BYTES {
                        return accept().await;
                    }
                    offset += bytes as u64;
                    progress(&format!("has fetched {} MiB of the program", offset >> 20));
                }
                Err(FetchError::Temporary(why)) => {
                    progress(&format!("waits for the program: {why}"));
                    sleep(LOOK_EVERY).await;
                }
                Err(FetchError::Missing) if refusal.kind() == io::ErrorKind::NotFound => {
                    let text = "the program is not installed, and was not uploaded to this leader";
                    return Err(io::Error::other(text));
                }
                Err(FetchError::Missing) => return Err(refusal),
            }
        }
        Err(io::Error::other("the upgrade has ended"))
    }

    fn is_open(&self, upgrade: u64) -> bool {
        let received = self.received.borrow();
        received.iter().flat_map(|it| &it.order).any(|order| order.upgrade == upgrade)
    }

    /// Without an open upgrade: removes unused programs, and examines a newly installed file once.
    async fn rest(&self, examined: &mut Option<FileStamp>) -> io::Result<()> {
        let (path, was_open) = (self.installed.clone(), self.report().upgrade != 0);
        self.publish(0, ProgramState::Idle, "");
        let looked = self.with_store(move |store| {
            let mut record = store.record()?;
            let open = record.as_mut().filter(|record| record.open.is_some());
            let is_closed = open.is_some();
            if let Some(record) = open {
                record.close(identify(&path, Some(&record.installed)).ok());
            }
            if is_closed || was_open {
                record.iter().try_for_each(|record| store.save(record))?;
                store.keep_only(record.as_ref().map(|record| &record.chosen))?;
            }
            let own = stamp_of(&File::open(OWN_PROGRAM)?)?;
            let known = record.as_ref().map_or(own, |record| record.installed.stamp);
            Ok((record, known, stamp_of(&File::open(path)?)?))
        });
        let (record, known, stamp) = looked.await?;
        if examined.replace(stamp) == Some(stamp) {
            return Ok(());
        }
        self.report.send_modify(|report| report.waiting = None);
        if stamp != known {
            let waiting = self.newly_installed(record).await?;
            self.report.send_modify(|report| report.waiting = waiting);
        }
        Ok(())
    }

    /// `None`: the same program was installed again.
    async fn newly_installed(&self, record: Option<Record>) -> io::Result<Option<Program>> {
        let path = self.installed.clone();
        let hashed = self.with_store(move |_| {
            let known = match record {
                Some(record) => vec![record.chosen, record.installed.sha256],
                None => vec![identify(Path::new(OWN_PROGRAM), None)?.sha256],
            };
            Ok(Some(identify(&path, None)?.sha256).filter(|sha256| !known.contains(sha256)))
        });
        let Some(sha256) = hashed.await? else { return Ok(None) };
        Ok(Some(Program { sha256, version: probe::version_of(&self.installed).await? }))
    }
}
