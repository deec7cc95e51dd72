//! The thread that keeps the archive of one node, and what it has to say.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use api::{ArchiveOrder, ArchiveState, JobWork, LogNeed, NodeArchive};
use base::{ClusterId, clock};

use super::{Event, news};
use crate::archive::{Archiver, Uploads, ms_since};
use crate::store::Store;

/// How often the log of a node is looked at.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The same when a command begins to wait for the archive.
const LOOK_EVERY_URGENT: Duration = Duration::from_millis(100);

/// The pause before the next look, for a command that has waited this long.
///
/// Each look may write a file. So the pause grows, and a long wait costs about twenty more files.
fn pause(waited: Option<Duration>) -> Duration {
    waited.map_or(LOOK_EVERY, |waited| (waited / 4).clamp(LOOK_EVERY_URGENT, LOOK_EVERY))
}

/// See the module. The thread ends when it is dropped, but not in the middle of something.
#[derive(Debug)]
pub(super) struct Post {
    cluster: ClusterId,
    archive: NodeArchive,
    shared: Arc<Shared>,
    thread: Option<Thread>,
}

#[derive(Debug)]
struct Shared {
    order: Mutex<ArchiveOrder>,
    told: Mutex<Told>,
    /// How often somebody else has written to the store.
    changes: AtomicU64,
    is_over: AtomicBool,
}

/// What there is to say of an archive.
#[derive(Clone, Debug, Default)]
pub(super) struct Told {
    pub(super) state: Option<ArchiveState>,
    /// Backups that were not tested yet.
    pub(super) unchecked: Vec<String>,
    /// When it was so.
    at: Option<Instant>,
    /// How many changes by others it covers.
    changes: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Post {
    pub(super) fn begin(
        cluster: ClusterId,
        archive: NodeArchive,
        own_store: PathBuf,
        uploads: Uploads,
        events: Sender<Event>,
    ) -> Post {
        let shared = Arc::new(Shared {
            order: Mutex::new(archive.order.clone()),
            told: Mutex::default(),
            changes: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
        });
        let keeper = Keeper { cluster, archive: archive.clone(), own_store, uploads, events };
        let name = format!("archive-{}", archive.node);
        let own = Arc::clone(&shared);
        let spawned = thread::Builder::new().name(name).spawn(move || keeper.run(&own));
        let spawned = spawned.inspect_err(|error| tracing::error!("no thread: {error}"));
        let thread = spawned.ok().map(|spawned| spawned.thread().clone());
        Post { cluster, archive, shared, thread }
    }

    /// Whether this is its node, shard and store.
    pub(super) fn is_for(&self, cluster: ClusterId, other: &NodeArchive) -> bool {
        let about = |archive: &NodeArchive| {
            let ArchiveOrder { policy, instance, .. } = &archive.order;
            (archive.shard, archive.dir.clone(), policy.store.clone(), instance.timeline)
        };
        self.cluster == cluster && about(&self.archive) == about(other)
    }

    /// As the policy names it.
    pub(super) fn store(&self) -> &str {
        &self.archive.order.policy.store
    }

    pub(super) fn obey(&self, order: ArchiveOrder) {
        let mut held = lock(&self.shared.order);
        if *held != order {
            *held = order;
            drop(held);
            self.wake();
        }
    }

    /// Whether a command waits for the newest writes.
    pub(super) fn is_awaited(&self) -> bool {
        lock(&self.shared.order).is_awaited
    }

    pub(super) fn told(&self) -> Told {
        let mut told = lock(&self.shared.told).clone();
        if let (Some(state), Some(at)) = (&mut told.state, told.at) {
            // What was written since then was not looked at.
            state.lag_ms = state.lag_ms.map(|lag_ms| lag_ms.saturating_add(ms_since(at)));
        }
        told
    }

    /// Somebody else has written to the store.
    pub(super) fn list_again(&self) {
        self.shared.changes.fetch_add(1, Ordering::Relaxed);
        self.wake();
    }

    /// Whether the store has changed since.
    pub(super) fn is_outdated(&self, told: &Told) -> bool {
        told.changes != self.shared.changes.load(Ordering::Relaxed)
    }

    /// What is to be done to test a backup.
    pub(super) fn test(&self, id: String) -> JobWork {
        let NodeArchive { shard, order, .. } = &self.archive;
        let (store, timeline) = (order.policy.store.clone(), order.instance.timeline);
        JobWork::Check { store, timeline, shard: *shard, id }
    }

    fn wake(&self) {
        if let Some(thread) = &self.thread {
            thread.unpark();
        }
    }
}

impl Drop for Post {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
        self.wake();
    }
}

/// What the thread has.
struct Keeper {
    cluster: ClusterId,
    archive: NodeArchive,
    own_store: PathBuf,
    uploads: Uploads,
    events: Sender<Event>,
}

impl Keeper {
    fn run(&self, shared: &Shared) {
        let is_over = || shared.is_over.load(Ordering::Relaxed);
        while !is_over() {
            let order = lock(&shared.order).clone();
            let mut changes = shared.changes.load(Ordering::Relaxed);
            let store = match Store::open(&order.policy.store, &self.own_store) {
                Ok(store) => Arc::new(store),
                Err(error) => {
                    let state = Some(self.without_store(&order, error.to_string()));
                    self.tell(shared, Told { state, changes, ..Told::default() });
                    thread::park_timeout(LOOK_EVERY);
                    continue;
                }
            };
            let archive = NodeArchive { order, ..self.archive.clone() };
            let mut archiver = Archiver::new(self.cluster, archive, store, self.uploads.clone());
            let mut urgent_since = None;
            while !is_over() {
                archiver.obey(lock(&shared.order).clone());
                let before =
                    std::mem::replace(&mut changes, shared.changes.load(Ordering::Relaxed));
                if changes != before {
                    archiver.list_again();
                }
                archiver.look(clock::unix_ms());
                let (state, at) = (Some(archiver.state()), Some(Instant::now()));
                self.tell(shared, Told { state, unchecked: archiver.unchecked(), at, changes });
                urgent_since = urgent_since.or(at).filter(|_| archiver.is_urgent());
                let pause = pause(urgent_since.map(|since| since.elapsed()));
                thread::park_timeout(pause.min(archiver.pause_max()));
            }
        }
    }

    fn tell(&self, shared: &Shared, told: Told) {
        let is_same = {
            let mut last = lock(&shared.told);
            let is_same = last.state.as_ref().map(news) == told.state.as_ref().map(news)
                && last.changes == told.changes;
            *last = told;
            is_same
        };
        if !is_same {
            // The desk is gone only when the process ends.
            let _ = self.events.send(Event::News);
        }
    }

    fn without_store(&self, order: &ArchiveOrder, error: String) -> ArchiveState {
        ArchiveState {
            node: self.archive.node,
            shard: self.archive.shard,
            timeline: order.instance.timeline,
            store: order.policy.store.clone(),
            reach: None,
            gaps: Vec::new(),
            lag_ms: None,
            needs: LogNeed::Unknown,
            differs_in: None,
            cut_offer: None,
            earlier: Vec::new(),
            bytes: 0,
            backups: Vec::new(),
            error: Some(error),
            warnings: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_costs_few_more_looks() {
        let (mut waited, mut looks) = (Duration::ZERO, 0);
        while pause(Some(waited)) < pause(None) {
            assert!(pause(Some(waited)) <= LOOK_EVERY_URGENT.max(waited / 4), "after {waited:?}");
            (waited, looks) = (waited + pause(Some(waited)), looks + 1);
        }
        assert!((10..25).contains(&looks), "{looks} looks in {waited:?}");
    }
}
