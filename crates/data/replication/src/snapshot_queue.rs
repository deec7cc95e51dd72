//! The queue of replicas that need a snapshot from a master: in which order they get it, and how fast.
//!
//! ```text
//!   join --> Ticket --enter--> Permit --allow(bytes)--> write --> ...   drop: the next ticket may enter
//!                                |
//!                                '--connection lost--> keep: open file, hold on the log --take--> continue
//! ```
//!
//! Invariants
//! - There are at most `streams_max` permits. Tickets enter in their order, those that continue a transfer first.
//! - All transfers together send at most `bytes_per_second`, plus one chunk each.
//! - One image is kept for each replica, [`KEPT_COUNT_MAX`] in all, each for a limited time.
//! - Dropping a ticket or a permit gives it back, also when the thread that had it fails.

use std::collections::VecDeque;
use std::fs::File;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::NodeId;
use binlog::{Checkpoint, Consumer, Log};

use crate::throttle::{Throttle, ZoneThrottle};

/// Images that are kept for replicas whose connection was lost.
const KEPT_COUNT_MAX: usize = 8;

/// The settings of full synchronizations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    pub streams_max: usize,
    /// 0: no limit.
    pub bytes_per_second: u64,
    /// How long the image of an interrupted transfer is kept.
    pub resume: Duration,
    /// Bytes of log that are held for a connected replica; 0: no limit.
    pub log_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            streams_max: 2,
            bytes_per_second: 0,
            resume: Duration::from_secs(60),
            log_bytes_max: 0,
        }
    }
}

/// A snapshot that is being sent.
#[derive(Debug)]
struct Transfer {
    begun: Instant,
    done: AtomicU64,
    total: AtomicU64,
}

impl Transfer {
    fn left(&self) -> u64 {
        self.total.load(Ordering::Relaxed).saturating_sub(self.done.load(Ordering::Relaxed))
    }

    /// Bytes per second so far; 0: unknown.
    fn speed(&self, now: Instant) -> f64 {
        let seconds = now.saturating_duration_since(self.begun).as_secs_f64();
        if seconds > 0.0 { self.done.load(Ordering::Relaxed) as f64 / seconds } else { 0.0 }
    }
}

/// The file of a checkpoint, open for reading.
#[derive(Debug)]
pub struct OpenImage {
    pub(crate) file: File,
    pub(crate) checkpoint: Checkpoint,
    /// Holds the log after it.
    pub(crate) consumer: Consumer,
}

impl OpenImage {
    /// Opens the newest wanted checkpoint of a running log from which that continues, and keeps the log after it.
    pub fn find(log: &Log, is_wanted: impl Fn(&Checkpoint) -> bool) -> Option<OpenImage> {
        let checkpoint = log.manifest().checkpoints.into_iter().rfind(is_wanted)?;
        let consumer = log.register_consumer(checkpoint.position.opid);
        let is_end = checkpoint.position.opid == log.position().opid;
        let oldest = log.oldest();
        let is_joined = is_end || oldest.is_some_and(|o| o.get() <= checkpoint.position.opid + 1);
        let file = File::open(log.directory().join(&checkpoint.file)).ok()?;
        let is_there = is_joined && checkpoint.is_in(log.directory());
        is_there.then_some(OpenImage { file, checkpoint, consumer })
    }
}

#[derive(Debug, Default)]
struct State {
    limits: Limits,
    next_ticket: u64,
    /// Numbers of the tickets, the next one first.
    waiting: VecDeque<u64>,
    active: Vec<Arc<Transfer>>,
    /// Bytes sent since the start. Waiting replicas see by it that the queue moves.
    sent: u64,
    kept: Vec<Kept>,
}

/// The image of an interrupted transfer, for which node, and until when it is kept.
type Kept = (NodeId, Instant, OpenImage);

/// See the module.
#[derive(Debug, Default)]
pub struct SnapshotQueue {
    state: Mutex<State>,
    news: Condvar,
    /// Limits all transfers together.
    pub throttle: Throttle,
    /// Limits snapshots and log for replicas in other zones.
    pub zones: ZoneThrottle,
}

/// The place of a ticket in the queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct QueuePosition {
    /// 1: the next.
    pub(crate) place: u64,
    /// Estimated time until it may enter, ms; 0: unknown.
    pub(crate) eta_ms: u64,
    /// Bytes sent to others: grows while the queue moves.
    pub(crate) moved: u64,
}

impl SnapshotQueue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn limits(&self) -> Limits {
        self.lock().limits
    }

    /// Takes effect at once. Transfers that have begun continue, even if there are now too many.
    pub fn set_limits(&self, limits: Limits) {
        self.lock().limits = limits;
        self.throttle.set_rate(limits.bytes_per_second);
        self.news.notify_all();
    }

    /// Joins the end of the queue, or its front to continue a transfer.
    pub(crate) fn join(self: &Arc<Self>, has_part: bool) -> Ticket {
        let mut state = self.lock();
        let number = state.next_ticket;
        state.next_ticket += 1;
        if has_part {
            state.waiting.push_front(number);
        } else {
            state.waiting.push_back(number);
        }
        Ticket { queue: Arc::clone(self), number }
    }

    /// Keeps the image of an interrupted transfer.
    pub(crate) fn keep(&self, node: NodeId, image: OpenImage) {
        let now = Instant::now();
        let mut state = self.lock();
        let is_gone = |(other, until, _): &mut Kept| *other == node || *until <= now;
        let mut gone: Vec<Kept> = state.kept.extract_if(.., is_gone).collect();
        if state.kept.len() == KEPT_COUNT_MAX {
            gone.push(state.kept.remove(0));
        }
        let until = now + state.limits.resume;
        state.kept.push((node, until, image));
        // The executor waits for this lock, and closing a deleted file may take long.
        drop(state);
        drop(gone);
    }

    /// Takes back the image that is kept for a replica.
    pub(crate) fn take(&self, node: NodeId) -> Option<OpenImage> {
        let now = Instant::now();
        let mut state = self.lock();
        let at = state.kept.iter().position(|(other, until, _)| *other == node && *until > now)?;
        Some(state.kept.remove(at).2)
    }

    /// Removes the images whose time is over. Closing a deleted file may take long: the caller drops them on a thread
    /// that may wait.
    pub fn take_expired(&self, now: Instant) -> Vec<OpenImage> {
        let mut state = self.lock();
        if state.kept.iter().all(|(_, until, _)| *until > now) {
            return Vec::new();
        }
        let gone = state.kept.extract_if(.., |(_, until, _)| *until <= now);
        gone.map(|(.., image)| image).collect()
    }
}

impl State {
    fn position_of(&self, number: u64, now: Instant) -> QueuePosition {
        let ahead = self.waiting.iter().take_while(|other| **other != number).count();
        let speeds: f64 = self.active.iter().map(|transfer| transfer.speed(now)).sum();
        let seconds = |bytes: f64, speed: f64| if speed > 0.0 { bytes / speed } else { 0.0 };
        let first = self.active.iter().map(|s| seconds(s.left() as f64, s.speed(now)));
        let first = first.min_by(f64::total_cmp).unwrap_or(0.0);
        let totals: u64 = self.active.iter().map(|s| s.total.load(Ordering::Relaxed)).sum();
        let average = totals as f64 / self.active.len().max(1) as f64;
        let eta_seconds = first + seconds(average * ahead as f64, speeds);
        QueuePosition {
            place: ahead as u64 + 1,
            eta_ms: (eta_seconds * 1000.0) as u64,
            moved: self.sent,
        }
    }
}

/// A place in the queue.
#[derive(Debug)]
pub(crate) struct Ticket {
    queue: Arc<SnapshotQueue>,
    number: u64,
}

impl Ticket {
    /// Waits up to `patience` for its turn; returns its place in the queue if it did not come.
    pub(crate) fn enter(&self, patience: Duration) -> Result<Permit, QueuePosition> {
        let is_turn = |state: &State| {
            let free = state.limits.streams_max.saturating_sub(state.active.len());
            state.waiting.iter().take(free).any(|number| *number == self.number)
        };
        let (mut state, _) = self
            .queue
            .news
            .wait_timeout_while(self.queue.lock(), patience, |state| !is_turn(state))
            .unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if !is_turn(&state) {
            return Err(state.position_of(self.number, now));
        }
        state.waiting.retain(|number| *number != self.number);
        let (done, total) = (AtomicU64::new(0), AtomicU64::new(0));
        let transfer = Arc::new(Transfer { begun: now, done, total });
        state.active.push(Arc::clone(&transfer));
        Ok(Permit { queue: Arc::clone(&self.queue), transfer })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.queue.lock().waiting.retain(|number| *number != self.number);
        self.queue.news.notify_all();
    }
}

/// The right to send a snapshot.
#[derive(Debug)]
pub(crate) struct Permit {
    queue: Arc<SnapshotQueue>,
    transfer: Arc<Transfer>,
}

impl Permit {
    /// The replica has `done` of `total` bytes already.
    pub(crate) fn begin(&self, done: u64, total: u64) {
        self.transfer.done.store(done, Ordering::Relaxed);
        self.transfer.total.store(total, Ordering::Relaxed);
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.transfer.done.fetch_add(bytes as u64, Ordering::Relaxed);
        self.queue.lock().sent += bytes as u64;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.queue.lock().active.retain(|transfer| !Arc::ptr_eq(transfer, &self.transfer));
        self.queue.news.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::ZERO;

    #[test]
    fn tickets_enter_in_their_order_and_parts_first() {
        let queue = Arc::new(SnapshotQueue::default());
        queue.set_limits(Limits { streams_max: 1, ..Limits::default() });
        let (first, second, third) = (queue.join(false), queue.join(false), queue.join(true));
        let permit = third.enter(NOW).unwrap();
        assert_eq!(first.enter(NOW).unwrap_err().place, 1);
        assert_eq!(second.enter(NOW).unwrap_err().place, 2);
        drop(permit);
        assert_eq!(second.enter(NOW).unwrap_err().place, 2, "it is not its turn");
        let permit = first.enter(NOW).unwrap();
        permit.begin(0, 1000);
        permit.sent(10);
        let position = second.enter(NOW).unwrap_err();
        assert_eq!((position.place, position.moved), (1, 10));
        // A larger limit lets it in at once. A dropped ticket does not block the queue.
        let fourth = queue.join(false);
        drop(fourth);
        queue.set_limits(Limits { streams_max: 2, ..Limits::default() });
        let _second = second.enter(NOW).unwrap();
    }
}
