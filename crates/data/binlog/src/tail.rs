//! The tail: the newest batches of the log in memory, between the executor and everyone who reads.
//!
//! ```text
//!   executor --publish--> [ batch | batch | batch | batch ]  --> log writer   (all of them, in order)
//!                           ^ dropped when written and          --> senders     (from any OpID in here)
//!                             over the byte bound
//! ```
//!
//! Invariants
//! - Batches are dense and in order; each holds whole groups.
//! - A batch that is not written yet is never dropped, so memory and disk together have no gap.
//! - The lock is held for pointer work only: no I/O, no copying of bytes, no freeing of batches.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::allocation::size_class;
use base::buffer::Buffer;
use base::{Epoch, OpId, UnixMs};

/// What the master's clock said of records that follow one another. It may go back between two of them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Times {
    /// At the last record.
    pub(crate) last: UnixMs,
    pub(crate) newest: UnixMs,
}

impl Times {
    /// Counts the next record in.
    #[inline]
    pub(crate) fn add(&mut self, time: UnixMs) {
        self.last = time;
        self.newest = self.newest.max(time);
    }
}

/// The records of one commit: sealed, whole groups.
#[derive(Debug)]
pub struct Batch {
    bytes: Buffer,
    first: OpId,
    last: OpId,
    epoch: Epoch,
    times: Times,
}

/// What keeps a batch beside its records: itself with its counts of owners, and its place in the queue (bytes).
const BATCH_OVERHEAD: usize = size_of::<Batch>() + 3 * size_of::<usize>();

impl Batch {
    pub(crate) fn new(
        bytes: impl Into<Buffer>,
        first: OpId,
        last: OpId,
        epoch: Epoch,
        times: Times,
    ) -> Batch {
        Batch { bytes: bytes.into(), first, last, epoch, times }
    }

    /// With it in memory there is so much less (bytes): for small records as much again as for the records.
    fn memory_bytes(&self) -> usize {
        size_class(self.bytes.capacity()) + BATCH_OVERHEAD
    }

    /// The records, one behind the other.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn first(&self) -> OpId {
        self.first
    }

    pub fn last(&self) -> OpId {
        self.last
    }

    /// Epoch of the first record.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Time of the last record.
    pub fn time(&self) -> UnixMs {
        self.times.last
    }

    /// The newest time of a record.
    pub(crate) fn newest_time(&self) -> UnixMs {
        self.times.newest
    }
}

/// What a reader of the tail gets.
#[derive(Debug)]
pub(crate) enum TailRead {
    /// The batch that holds the wanted OpID.
    Batch(Arc<Batch>),
    /// The wanted OpID was dropped from memory; the disk has it.
    OnDisk,
    /// Nothing new in the time given.
    Idle,
    /// The log was stopped, and the wanted OpID was never published.
    Closed,
}

#[derive(Debug)]
struct Inner {
    batches: VecDeque<Arc<Batch>>,
    /// Bytes of all `batches`.
    bytes: usize,
    /// Memory of all `batches`, and of those that are just being freed (bytes).
    memory_bytes: usize,
    /// OpID that the next batch begins with.
    next: OpId,
    waiting: u32,
    /// The writer does not rest before this op is written.
    urgent_op: u64,
    is_writer_resting: bool,
    /// The writer has something to do without a new batch.
    is_poked: bool,
    closed: bool,
}

#[derive(Debug)]
pub(crate) struct Tail {
    inner: Mutex<Inner>,
    news: Condvar,
    /// Ends the rest of the writer.
    alarm: Condvar,
    bytes_max: AtomicUsize,
}

impl Tail {
    /// An empty tail of a log that goes on with `next`; keeps up to `bytes_max` of written batches.
    pub(crate) fn new(next: OpId, bytes_max: usize) -> Tail {
        let inner = Inner {
            batches: VecDeque::new(),
            bytes: 0,
            memory_bytes: 0,
            next,
            waiting: 0,
            urgent_op: 0,
            is_writer_resting: false,
            is_poked: false,
            closed: false,
        };
        Tail {
            inner: Mutex::new(inner),
            news: Condvar::new(),
            alarm: Condvar::new(),
            bytes_max: bytes_max.into(),
        }
    }

    /// Takes effect with the next [`Tail::shrink`].
    pub(crate) fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the next batch and wakes those who wait, with one notify.
    pub(crate) fn publish(&self, batch: Arc<Batch>) {
        let mut inner = self.lock();
        assert_eq!(batch.first, inner.next, "batches are published in order");
        inner.next = batch.last.next();
        inner.bytes += batch.bytes.len();
        inner.memory_bytes += batch.memory_bytes();
        inner.batches.push_back(batch);
        let anyone = inner.waiting > 0;
        drop(inner);
        if anyone {
            self.news.notify_all();
        }
    }

    /// Drops the oldest batches over the bound, as far as they are `written`.
    /// `held`: an op after which the batches stay, unless the tail takes more than so much memory.
    pub(crate) fn shrink(&self, written: u64, held: Option<(u64, usize)>) {
        let (mut dropped, mut freed) = (Vec::new(), 0);
        let bytes_max = self.bytes_max.load(Ordering::Relaxed);
        let mut inner = self.lock();
        while inner.bytes > bytes_max {
            let is_held = |(_, held_max): &(u64, usize)| inner.memory_bytes - freed <= *held_max;
            let last = held.filter(is_held).map_or(written, |(opid, _)| opid.min(written));
            let Some(oldest) = inner.batches.pop_front_if(|it| it.last.get() <= last) else {
                break;
            };
            inner.bytes -= oldest.bytes.len();
            freed += oldest.memory_bytes();
            dropped.push(oldest);
        }
        drop(inner);
        if dropped.is_empty() {
            return;
        }
        // Only now is it no longer memory of the log: `maxmemory` must not take it for data in between.
        drop(dropped);
        self.lock().memory_bytes -= freed;
    }

    /// The batch that holds `wanted`; waits up to `patience` for one that is not there yet.
    pub(crate) fn read(&self, wanted: OpId, patience: Duration) -> TailRead {
        let mut inner = self.lock();
        if wanted >= inner.next && !inner.closed && !patience.is_zero() {
            inner.waiting += 1;
            let wait = |inner: &mut Inner| wanted >= inner.next && !inner.closed;
            let (woken, _) = self
                .news
                .wait_timeout_while(inner, patience, wait)
                .unwrap_or_else(PoisonError::into_inner);
            inner = woken;
            inner.waiting -= 1;
        }
        if wanted >= inner.next {
            return if inner.closed { TailRead::Closed } else { TailRead::Idle };
        }
        match inner.position(wanted) {
            Some(at) => TailRead::Batch(Arc::clone(&inner.batches[at])),
            None => TailRead::OnDisk,
        }
    }

    /// The log writer's way to read: all batches from `next` on up to `bytes_max`, waiting without
    /// end. Empty after [`Tail::poke`]; `None` when the tail is closed and nothing is left.
    pub(crate) fn take_from(&self, next: OpId, bytes_max: usize) -> Option<Vec<Arc<Batch>>> {
        let mut inner = self.lock();
        inner.waiting += 1;
        let wait = |inner: &mut Inner| next >= inner.next && !inner.closed && !inner.is_poked;
        inner = self.news.wait_while(inner, wait).unwrap_or_else(PoisonError::into_inner);
        inner.waiting -= 1;
        inner.is_poked = false;
        if next >= inner.next {
            return (!inner.closed).then(Vec::new);
        }
        let from = inner.position(next).expect("what is not written is never dropped");
        let mut bytes = 0;
        let fits = |batch: &&Arc<Batch>| {
            let first_or_fits = bytes == 0 || bytes + batch.bytes.len() <= bytes_max;
            bytes += batch.bytes.len();
            first_or_fits
        };
        Some(inner.batches.range(from..).take_while(fits).cloned().collect())
    }

    /// Ends the writer's wait for the next batch.
    pub(crate) fn poke(&self) {
        self.lock().is_poked = true;
        self.news.notify_all();
    }

    /// Lets the writer, which goes on with `next`, rest for `time` or until [`Tail::urge`]. New batches do not wake the writer.
    pub(crate) fn rest(&self, next: OpId, time: Duration) {
        let may_rest = |inner: &mut Inner| {
            inner.is_writer_resting = inner.urgent_op < next.get() && !inner.closed;
            inner.is_writer_resting
        };
        let rested = self.alarm.wait_timeout_while(self.lock(), time, may_rest);
        rested.unwrap_or_else(PoisonError::into_inner).0.is_writer_resting = false;
    }

    /// Has everything up to `opid` written without a rest.
    pub(crate) fn urge(&self, opid: u64) {
        let mut inner = self.lock();
        if opid > inner.urgent_op {
            inner.urgent_op = opid;
            if std::mem::take(&mut inner.is_writer_resting) {
                drop(inner);
                self.alarm.notify_one();
            }
        }
    }

    /// Waits for [`Tail::close`], but not longer than `patience`; whether it is closed.
    pub(crate) fn wait_closed(&self, patience: Duration) -> bool {
        let mut inner = self.lock();
        inner.waiting += 1;
        let (mut inner, _) = self
            .news
            .wait_timeout_while(inner, patience, |inner| !inner.closed)
            .unwrap_or_else(PoisonError::into_inner);
        inner.waiting -= 1;
        inner.closed
    }

    /// Memory of the batches (bytes).
    pub(crate) fn memory_bytes(&self) -> usize {
        self.lock().memory_bytes
    }

    /// The oldest OpID in memory.
    pub(crate) fn oldest(&self) -> Option<OpId> {
        self.lock().batches.front().map(|batch| batch.first)
    }

    /// OpID that the next batch begins with.
    pub(crate) fn next(&self) -> OpId {
        self.lock().next
    }

    /// Nothing will be published any more; those who wait are woken.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.alarm.notify_one();
        self.news.notify_all();
    }
}

impl Inner {
    /// The place of the batch that holds `wanted`, or would hold it. Readers stand near the end as a rule, so
    /// the search starts there, with steps that double.
    fn position(&self, wanted: OpId) -> Option<usize> {
        let count = self.batches.len();
        let mut step = 1;
        while step < count && self.batches[count - step].first > wanted {
            step *= 2;
        }
        let (mut low, mut high) = (count.saturating_sub(step), count);
        while low < high {
            let middle = low.midpoint(high);
            if self.batches[middle].first <= wanted {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low.checked_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first: u64, last: u64, bytes: usize) -> Arc<Batch> {
        let opid = |value| OpId::new(value).unwrap();
        Arc::new(Batch::new(vec![0; bytes], opid(first), opid(last), Epoch(1), Times::default()))
    }

    fn holds(read: &TailRead, first: u64) -> bool {
        matches!(read, TailRead::Batch(batch) if batch.first().get() == first)
    }

    #[test]
    fn only_written_batches_are_dropped() {
        let opid = |value| OpId::new(value).unwrap();
        let tail = Tail::new(OpId::FIRST, 150);
        tail.publish(batch(1, 3, 100));
        tail.publish(batch(4, 4, 100));
        tail.publish(batch(5, 9, 100));
        let each = size_class(100) + BATCH_OVERHEAD;
        assert_eq!(tail.memory_bytes(), 3 * each);
        tail.shrink(3, None);
        assert!(matches!(tail.read(opid(2), Duration::ZERO), TailRead::OnDisk));
        assert!(holds(&tail.read(opid(4), Duration::ZERO), 4));
        tail.shrink(9, None);
        assert!(matches!(tail.read(opid(4), Duration::ZERO), TailRead::OnDisk));
        assert!(holds(&tail.read(opid(7), Duration::ZERO), 5));
        assert!(matches!(tail.read(opid(10), Duration::ZERO), TailRead::Idle));
    }

    #[test]
    fn only_an_urge_for_an_unwritten_op_or_the_end_shortens_a_rest() {
        let tail = Tail::new(OpId::FIRST, 0);
        let lasts = |next, ms, event: &(dyn Fn() + Sync)| {
            let (begun, time) = (std::time::Instant::now(), Duration::from_millis(ms));
            std::thread::scope(|scope| {
                scope.spawn(event);
                tail.rest(OpId::new(next).unwrap(), time);
            });
            begun.elapsed() >= time
        };
        assert!(lasts(1, 10, &|| tail.publish(batch(1, 3, 100))));
        assert!(!lasts(1, 60_000, &|| tail.urge(2)));
        assert!(lasts(4, 10, &|| tail.urge(3)));
        assert!(!lasts(4, 60_000, &|| tail.close()));
    }

    #[test]
    fn every_op_is_found_in_its_batch() {
        let opid = |value| OpId::new(value).unwrap();
        let tail = Tail::new(OpId::FIRST, usize::MAX);
        for number in 0..100 {
            tail.publish(batch(number * 3 + 1, number * 3 + 3, 1));
        }
        for wanted in 1..=300 {
            let first = (wanted - 1) / 3 * 3 + 1;
            assert!(holds(&tail.read(opid(wanted), Duration::ZERO), first), "{wanted}");
        }
    }

    #[test]
    fn closing_wakes_those_who_wait() {
        let tail = Arc::new(Tail::new(OpId::FIRST, 150));
        let reader = std::thread::spawn({
            let tail = Arc::clone(&tail);
            move || tail.take_from(OpId::FIRST, 1000)
        });
        tail.close();
        assert!(reader.join().unwrap().is_none());
    }

    #[test]
    fn the_writer_takes_at_least_one_batch() {
        let tail = Tail::new(OpId::FIRST, 0);
        for opid in 1..=3 {
            tail.publish(batch(opid, opid, 10));
        }
        assert_eq!(tail.take_from(OpId::FIRST, 1).unwrap().len(), 1);
        assert_eq!(tail.take_from(OpId::FIRST, 20).unwrap().len(), 2);
        assert_eq!(tail.take_from(OpId::FIRST, 1000).unwrap().len(), 3);
    }
}
