//! Events and audit entries of the last 90 days, on the disk of this config server.
//!
//! ```text
//!   who changed what -> audit() -> queue.rs -> Raft -> State, which has the newest
//!                                                        | each change
//!   REST <------- records.redb (file.rs) <---------------+
//!                      ^--- missing.rs: from other config servers, when this one was away
//! ```
//!
//! Every config server has all of them, and can tell what happened also while there is no leader.
//!
//! Invariants
//! - No request waits for its audit entry.
//! - Numbers are dense, except after a restore. So it can be seen what the file lacks, and it may be lost or damaged.

mod file;
mod missing;
mod queue;
mod quota;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use api::AuditEntry;
use base::clock;
use file::File;
pub(crate) use file::{Kind, Record, Span, Wanted};
use perimeter::throttle::ThrottledWarning;
use planner::state::State;
use queue::Queue;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::consensus::Consensus;
use crate::controller::Controller;
use crate::peers::Peers;

const FILE_NAME: &str = "records.redb";
/// A crash of the machine undoes no more than this. What is lost by it is found in the state, or at other config servers.
const SYNC_EVERY: Duration = Duration::from_secs(5);
/// Pause after the disk has failed.
const RETRY: Duration = Duration::from_secs(1);
/// Requests that look into the file at the same time: a search may have to read all of it.
const SEARCHES_COUNT_MAX: usize = 2;

/// See the module.
#[derive(Debug)]
pub(crate) struct Records {
    path: PathBuf,
    /// `None`: it was not needed yet, or has failed.
    file: Mutex<Option<Arc<File>>>,
    is_closed: AtomicBool,
    /// No other config server has answered yet about some gap of the file.
    is_fetching: AtomicBool,
    queue: Queue,
    searches: Semaphore,
}

impl Records {
    /// With a file in `dir`, which is opened when it is needed.
    pub(crate) fn new(dir: &Path) -> Arc<Records> {
        Arc::new(Records {
            path: dir.join(FILE_NAME),
            file: Mutex::default(),
            is_closed: AtomicBool::new(false),
            is_fetching: AtomicBool::new(false),
            queue: Queue::new(),
            searches: Semaphore::new(SEARCHES_COUNT_MAX),
        })
    }

    /// Writes an entry to the audit log in the background. The entry gets its number and its time when it is applied.
    pub(crate) fn audit(&self, entry: AuditEntry) {
        self.queue.admit(entry);
    }

    /// Passes on an entry that another config server has admitted to the audit log.
    pub(crate) fn relay(&self, entry: AuditEntry) {
        self.queue.relay(entry);
    }

    /// Copies what is new, fetches what is missing, and brings audit entries to the leader, until it is dropped.
    pub(crate) async fn run(self: Arc<Records>, controller: Arc<Controller>, peers: Peers) {
        let consensus = &controller.consensus;
        tokio::join!(
            self.copy(consensus),
            self.fetch_missing(consensus, &peers),
            self.queue.run(&controller, &peers)
        );
    }

    async fn copy(self: &Arc<Records>, consensus: &Consensus) {
        static FAILED: ThrottledWarning =
            ThrottledWarning::new("events and audit entries cannot be written to the disk");
        let mut states = consensus.watch();
        let mut synced = Instant::now();
        loop {
            let state = Arc::clone(&states.borrow_and_update());
            let is_due = synced.elapsed() >= SYNC_EVERY;
            let copied = self.with(move |file| {
                file.take_in(state, clock::unix_ms())?;
                if is_due { file.sync() } else { Ok(()) }
            });
            if let Err(error) = copied.await {
                FAILED.note(error);
                sleep(RETRY).await;
                continue;
            }
            if is_due {
                synced = Instant::now();
            }
            if let Ok(Err(_)) = timeout(SYNC_EVERY, states.changed()).await {
                // Raft has stopped.
                return;
            }
        }
    }

    /// Opens the file if it is not open. That takes a moment, as all of it is read.
    fn file(&self) -> io::Result<Arc<File>> {
        let mut known = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = &*known {
            return Ok(Arc::clone(file));
        }
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(io::Error::other("this config server has stopped"));
        }
        let file = Arc::new(File::open(&self.path)?);
        *known = Some(Arc::clone(&file));
        Ok(file)
    }

    /// Lets go of the file, for good: the next server in this directory needs it, and requests may still be under way.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        *self.file.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Does something with the file, off the runtime's own threads.
    async fn with<T: Send + 'static>(
        self: &Arc<Records>,
        act: impl FnOnce(&File) -> Result<T, redb::Error> + Send + 'static,
    ) -> io::Result<T> {
        let records = Arc::clone(self);
        let acting = tokio::task::spawn_blocking(move || {
            let file = records.file()?;
            act(&file).map_err(|error| {
                // After a failure it takes nothing more until it is opened again.
                *records.file.lock().unwrap_or_else(PoisonError::into_inner) = None;
                io::Error::other(error)
            })
        });
        acting.await.map_err(io::Error::other)?
    }

    /// Records that `is_wanted` accepts, at most `limit` of them. What `state` has is among them.
    pub(crate) async fn find<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Records>,
        state: Arc<State>,
        wanted: Wanted,
        limit: usize,
        is_wanted: impl Fn(&T) -> bool + Send + 'static,
    ) -> io::Result<Vec<T>> {
        let _turn = self.searches.acquire().await;
        self.with(move |file| {
            file.take_in(state, clock::unix_ms())?;
            let mut span = file.span(&wanted)?;
            let mut found = Vec::new();
            while found.len() < limit {
                let page = file.page(&mut span)?;
                if page.is_empty() {
                    break;
                }
                // What a newer version has written may not be readable here.
                let known =
                    page.iter().filter_map(|record| serde_json::from_str::<T>(&record.text).ok());
                found.extend(known.filter(|item| is_wanted(item)).take(limit - found.len()));
            }
            Ok(found)
        })
        .await
    }

    /// Where to read what is wanted, page by page. What `state` has is part of it.
    pub(crate) async fn span(
        self: &Arc<Records>,
        state: Arc<State>,
        wanted: Wanted,
    ) -> io::Result<Span> {
        let _turn = self.searches.acquire().await;
        self.with(move |file| {
            file.take_in(state, clock::unix_ms())?;
            file.span(&wanted)
        })
        .await
    }

    /// The next records of a span, and the rest of it. None: that was all.
    pub(crate) async fn page(
        self: &Arc<Records>,
        mut span: Span,
    ) -> io::Result<(Vec<Record>, Span)> {
        let _turn = self.searches.acquire().await;
        self.with(move |file| Ok((file.page(&mut span)?, span))).await
    }
}
