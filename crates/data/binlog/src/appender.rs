//! The appender: the executor's end of the log.
//!
//! ```text
//!   append, append, begin_group, append, append, end_group    encode into the open batch
//!   keep                                                      seal, copy into the log buffer: safe from a kill
//!   commit                                                    seal, publish, one notify
//! ```
//!
//! Invariants
//! - OpIDs are assigned here and nowhere else (on a master), dense.
//! - Every record of a group but the last carries `MORE`; a batch holds whole groups.
//! - Nothing here does I/O or waits, except [`Appender::begin_mastership`] and [`Appender::stop`], which
//!   belong to changes of role.
//! - The directory stays locked until the log's threads have ended and the manifest is closed.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;

use base::buffer;
use base::{Epoch, OpId, Position, UnixMs};
use wire::record::{self, Flags, Head, Label, Purpose, Record, RecordError};

use crate::buffer::Buffer;
use crate::directory::{Directory, LockFile, OpenError};
use crate::history::{History, HistoryError};
use crate::lead::LeadWriter;
use crate::log::{Log, Shared, SyncPolicy};
use crate::progress::Barrier;
use crate::recover::Recovered;
use crate::space::Room;
use crate::tail::{Batch, Times};
use crate::writer::REST_BYTES_MAX;

/// A fresh batch buffer is never made larger than this in advance, bytes.
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// The executor's end of a running log. See the module.
#[derive(Debug)]
pub struct Appender {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    lead: RefCell<LeadWriter>,
    /// Taken by [`Appender::stop`].
    lock: Option<LockFile>,
    buffer: Option<Buffer>,
    /// Records since the last commit, of one turn or of several: closed, and sealed up to `sealed`.
    open: Vec<u8>,
    sealed: usize,
    /// First OpID that is not sealed.
    unsealed_first: OpId,
    /// First OpID in `open`.
    open_first: OpId,
    /// Where in `open` the newest record starts.
    newest_at: usize,
    next: OpId,
    /// Epoch of the newest record.
    last_epoch: Epoch,
    /// Epoch that new records get.
    epoch: Epoch,
    /// Of the records in `open`.
    times: Times,
    group_depth: u32,
    /// OpID that was next when the outermost group began.
    group_first: OpId,
    /// Length of `open`, place and epoch of the newest record, and their times, when the outermost group began.
    before_group: (usize, usize, Epoch, Times),
    published_bytes: u64,
    /// The newest op that went into a ring. Such ops count as written and durable at once.
    in_ring: u64,
    /// See [`Appender::limit`]; `u64::MAX`: no limit.
    published_bytes_max: Cell<u64>,
}

impl Appender {
    pub(crate) fn new(
        shared: Arc<Shared>,
        threads: Vec<JoinHandle<()>>,
        lock: LockFile,
        buffer: Option<Buffer>,
        position: Position,
    ) -> Appender {
        let next = OpId::new(position.opid + 1).expect("one more than something is not zero");
        Appender {
            lead: RefCell::new(LeadWriter::new(&shared.path)),
            shared,
            threads,
            lock: Some(lock),
            buffer,
            open: Vec::new(),
            sealed: 0,
            unsealed_first: next,
            open_first: next,
            newest_at: 0,
            next,
            last_epoch: position.epoch,
            epoch: position.epoch,
            times: Times::default(),
            group_depth: 0,
            group_first: next,
            before_group: (0, 0, position.epoch, Times::default()),
            published_bytes: 0,
            in_ring: 0,
            published_bytes_max: Cell::new(u64::MAX),
        }
    }

    /// The handle that every other thread may use.
    pub fn log(&self) -> Log {
        Log::new(Arc::clone(&self.shared))
    }

    /// As [`Log::policy`]. Like the next two it is for every turn, and so makes no handle.
    pub fn policy(&self) -> SyncPolicy {
        self.shared.policy()
    }

    /// As [`Log::is_sound`].
    pub fn is_sound(&self) -> bool {
        self.shared.progress.is_sound()
    }

    /// As [`Log::room`].
    pub fn room(&self) -> Room {
        self.shared.space.room()
    }

    /// Where the log ends, the open batch included.
    #[inline]
    pub fn position(&self) -> Position {
        Position { epoch: self.last_epoch, opid: self.next.get() - 1 }
    }

    /// The epoch that [`Appender::append`] writes.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Starts a mastership: durably notes that `epoch` begins with the next op. Waits for the disk.
    pub fn begin_mastership(&mut self, epoch: Epoch) -> Result<(), OpenError> {
        assert!(self.open.is_empty(), "a mastership begins between commits");
        let mut history = self.shared.manifest.current().history.clone();
        history.begin(epoch, self.next)?;
        self.shared.commit_manifest(|manifest| {
            manifest.history = history.clone();
            manifest.epoch = manifest.epoch.max(epoch);
        })?;
        self.epoch = epoch;
        Ok(())
    }

    /// Durably notes an epoch that this node was told of. Waits for the disk when it is a new one.
    pub fn note_epoch(&mut self, epoch: Epoch) -> Result<(), OpenError> {
        if self.shared.manifest.current().epoch >= epoch {
            return Ok(());
        }
        Ok(self.shared.commit_manifest(|manifest| manifest.epoch = manifest.epoch.max(epoch))?)
    }

    /// Appends one record to the open batch; `payload` writes the encoded effect.
    pub fn append(
        &mut self,
        flags: Flags,
        db: u16,
        time: UnixMs,
        label: Label,
        payload: impl FnOnce(&mut Vec<u8>),
    ) -> OpId {
        let opid = self.next;
        let flags = if self.group_depth > 0 { flags.with(Flags::MORE) } else { flags };
        let head = Head { opid, epoch: self.epoch, time, label, flags, db };
        if self.open.is_empty() {
            self.open_first = opid;
            self.unsealed_first = opid;
        }
        let start = record::open(&mut self.open, &head);
        payload(&mut self.open);
        record::close(&mut self.open, start);
        self.newest_at = start;
        self.next = opid.next();
        self.last_epoch = self.epoch;
        self.times.add(time);
        opid
    }

    /// Begins an atomic group; groups nest, and the outermost one counts.
    #[inline]
    pub fn begin_group(&mut self) {
        if self.group_depth == 0 {
            self.group_first = self.next;
            self.before_group = (self.open.len(), self.newest_at, self.last_epoch, self.times);
        }
        self.group_depth += 1;
    }

    /// Ends a group. One that wrote nothing leaves no trace.
    #[inline]
    pub fn end_group(&mut self) {
        self.group_depth = self.group_depth.checked_sub(1).expect("a group was begun");
        if self.group_depth == 0 && self.next > self.group_first {
            record::end_group(&mut self.open, self.newest_at);
        }
    }

    /// Takes back what the running group has written so far, for a node that ends in the middle of it.
    pub fn abandon_group(&mut self) {
        assert!(self.group_depth > 0, "a group runs");
        let (length, newest_at, epoch, times) = self.before_group;
        self.open.truncate(length);
        (self.newest_at, self.last_epoch, self.next) = (newest_at, epoch, self.group_first);
        self.times = times;
    }

    /// Gives another purpose to the records of the running group that came after [`Appender::open_bytes`] was `from`.
    pub fn set_purpose(&mut self, from: usize, purpose: Purpose) {
        assert!(self.group_depth > 0 && from >= self.before_group.0, "the group has the records");
        record::set_purpose(&mut self.open[from..], purpose);
    }

    /// Makes what was appended safe from the death of this process, at once, by the log buffer. It may not have room,
    /// or not be there: [`Appender::kept`] tells how far it came.
    pub fn keep(&mut self) {
        assert_eq!(self.group_depth, 0, "only whole groups are kept");
        let records = &mut self.open[self.sealed..];
        let Some(buffer) = self.buffer.as_mut().filter(|_| !records.is_empty()) else { return };
        // While the disk is in trouble nothing is claimed that is not on it.
        if self.shared.ring.is_on()
            || !self.shared.progress.is_sound()
            || self.shared.is_writer_late()
        {
            return;
        }
        record::seal(records);
        let last = OpId::new(self.next.get() - 1).expect("there are records");
        let written = self.shared.progress.reached(Barrier::Written);
        buffer.keep(records, self.unsealed_first, last, written);
        // The writer rests when nobody waits for it.
        let kept = if self.shared.trusts_buffer() { buffer.kept(written) } else { written };
        self.shared.kept.store(kept, Ordering::Relaxed);
        self.sealed = self.open.len();
        self.unsealed_first = self.next;
    }

    /// The newest op that the death of this process cannot take. A ring promises nothing, so no reply waits for a ring.
    pub fn kept(&self) -> u64 {
        if self.shared.ring.is_on() {
            return self.next.get() - 1;
        }
        let written = self.written();
        let kept = self.buffer.as_ref().map_or(written, |buffer| buffer.kept(written));
        // Whether the buffer counts matters only when it has more than the segments.
        if kept > written && self.shared.trusts_buffer() { kept } else { written }
    }

    /// Turns whose replies had to wait for the writer although there is a log buffer.
    pub fn buffer_misses(&self) -> u64 {
        self.buffer.as_ref().map_or(0, Buffer::misses)
    }

    /// Seals the open batch and hands it over; the executor says when, which need not be at the end of each turn.
    /// Returns the newest OpID (0: none ever).
    pub fn commit(&mut self) -> u64 {
        assert_eq!(self.group_depth, 0, "a batch holds whole groups");
        if !self.open.is_empty() {
            let capacity = self.open.len().min(BUFFER_BYTES_MAX);
            let mut bytes = std::mem::replace(&mut self.open, Vec::with_capacity(capacity));
            record::seal(&mut bytes[self.sealed..]);
            self.sealed = 0;
            let last = OpId::new(self.next.get() - 1).expect("the batch is not empty");
            let times = std::mem::take(&mut self.times);
            self.publish(Batch::new(bytes, self.open_first, last, self.epoch, times));
        }
        self.next.get() - 1
    }

    /// A replica's way: adds the master's very bytes. They must follow [`Appender::position`]. An error, with
    /// nothing added, means that this log's history goes another way than the master's.
    pub fn append_raw(&mut self, batch: RawBatch) -> Result<(), HistoryError> {
        assert!(self.open.is_empty(), "a replica writes nothing of its own");
        assert_eq!(batch.first, self.next, "raw records follow the end of the log");
        let first_epoch = batch.first_epoch();
        {
            let mut manifest = self.shared.manifest.current();
            // A mastership of our own that was noted here, and is not the master's, shows even when none begins there.
            if manifest.history.newest() != first_epoch || !batch.masterships.is_empty() {
                let mut history = manifest.history.clone();
                history.observe(first_epoch, batch.first)?;
                batch.continue_history(&mut history)?;
                manifest.history = history;
                manifest.epoch = manifest.epoch.max(batch.last_epoch);
            }
        }
        self.next = batch.last.next();
        self.last_epoch = batch.last_epoch;
        self.epoch = self.epoch.max(batch.last_epoch);
        self.publish(Batch::new(batch.bytes, batch.first, batch.last, first_epoch, batch.times));
        Ok(())
    }

    fn publish(&mut self, batch: Batch) {
        self.published_bytes += batch.bytes().len() as u64;
        let last = batch.last().get();
        self.shared.tail.publish(Arc::new(batch));
        if self.shared.ring.is_on() {
            self.in_ring = last;
        }
        if self.unwritten_bytes() >= REST_BYTES_MAX || self.kept() < last {
            self.shared.tail.urge(last);
        }
    }

    fn unwritten_bytes(&self) -> u64 {
        self.published_bytes - self.shared.progress.written_bytes()
    }

    /// The newest op that readers of the log can see.
    #[inline]
    pub fn committed(&self) -> u64 {
        if self.open.is_empty() { self.next.get() - 1 } else { self.open_first.get() - 1 }
    }

    /// Whether no more writes should be read from clients: too much waits for the disk, or the limit is reached.
    pub fn backpressure(&self) -> bool {
        self.unwritten_bytes() > self.shared.options.unwritten_bytes_max || self.is_over_limit()
    }

    /// Bytes of all records since the log was started.
    pub fn appended_bytes(&self) -> u64 {
        self.published_bytes
    }

    /// Raises backpressure while [`Appender::appended_bytes`] exceeds `bytes_max`.
    pub fn limit(&self, bytes_max: Option<u64>) {
        self.published_bytes_max.set(bytes_max.unwrap_or(u64::MAX));
    }

    pub fn has_limit(&self) -> bool {
        self.published_bytes_max.get() < u64::MAX
    }

    pub fn is_over_limit(&self) -> bool {
        self.published_bytes > self.published_bytes_max.get()
    }

    /// The free bytes of the disk once all appended records are written; without a bound if that is unknown.
    pub fn spare_bytes(&self) -> u64 {
        self.shared.space.spare_bytes_after(self.published_bytes)
    }

    /// Newest OpID handed to the operating system.
    pub fn written(&self) -> u64 {
        self.shared.progress.reached(Barrier::Written).max(self.in_ring)
    }

    /// Newest OpID that is fsynced.
    pub fn durable(&self) -> u64 {
        self.shared.progress.reached(Barrier::Durable).max(self.in_ring)
    }

    /// Asks for one call of the waker when `barrier` reaches `opid`; true when it already has (no call
    /// will come). One wish per barrier: a later one replaces it.
    pub fn wake_when(&self, barrier: Barrier, opid: u64) -> bool {
        if opid <= self.in_ring {
            return true;
        }
        self.shared.tail.urge(opid);
        self.shared.progress.wake_when(barrier, opid)
    }

    /// Takes the wish of [`Appender::wake_when`] back; a wake that is already on its way still comes.
    pub fn cancel_wake(&self, barrier: Barrier) {
        self.shared.progress.cancel_wake(barrier);
    }

    /// Bytes appended since the last commit.
    #[inline]
    pub fn open_bytes(&self) -> usize {
        self.open.len()
    }

    /// Keeps the [lead](crate::read_lead) beside the log, without waiting. Call this regularly: during a write, a newer
    /// lead is only noted. The next call writes the newer lead, and so does the end of the log.
    pub fn keep_lead(&self, lead_ms: i64) {
        if !self.shared.ring.is_on() {
            self.lead.borrow_mut().keep(lead_ms);
        }
    }

    /// Forgets masterships of this node that wrote nothing: it follows another master now.
    pub fn follow(&mut self) {
        assert!(self.open.is_empty(), "roles change between commits");
        let end = self.next.get() - 1;
        self.shared.manifest.current().history.truncate_after(end);
        self.epoch = self.last_epoch;
    }

    /// Writes and fsyncs everything, ends the threads, and gives the directory back. Waits for the disk.
    pub fn stop(mut self) -> Result<Directory, OpenError> {
        self.commit();
        let end = self.next.get() - 1;
        self.join();
        let lock = self.lock.take().expect("only stop takes the lock");
        let durable = self.durable();
        self.shared.manifest.current().durable = durable;
        if durable < end {
            return Err(OpenError::Unwritten { count: end - durable, why: self.log().health() });
        }
        self.drop_buffer();
        let manifest = self.shared.manifest.current().clone();
        let (path, disk) = (self.shared.path.clone(), Arc::clone(&self.shared.disk));
        if manifest.is_volatile {
            let recovered = Recovered { segments: self.shared.segments().clone(), end, torn: None };
            return Ok(Directory::resume_volatile(path, disk, lock, manifest, recovered));
        }
        Directory::resume(path, disk, lock, manifest)
    }

    /// Not before everything is durable: what could not be written is taken from there by the next start.
    fn drop_buffer(&mut self) {
        if self.durable() == self.next.get() - 1
            && let Some(buffer) = self.buffer.take()
        {
            buffer.remove();
        }
    }

    fn join(&mut self) {
        self.shared.close();
        for thread in self.threads.drain(..) {
            thread.join().expect("a log thread does not panic");
        }
        // Who installs a checkpoint may come late: there is no file any more that it could close.
        self.shared.newest().active = None;
        self.shared.manifest.close();
        self.shared.end_retiring();
        self.lead.get_mut().finish();
    }
}

impl Drop for Appender {
    /// Lets the threads finish what was committed; the directory stays locked until they have.
    fn drop(&mut self) {
        self.join();
        self.drop_buffer();
    }
}

/// Records received from a master: checked, whole groups, following a known position.
#[derive(Debug)]
pub struct RawBatch {
    bytes: buffer::Buffer,
    first: OpId,
    last: OpId,
    /// Epoch of what it follows.
    begun_in: Epoch,
    last_epoch: Epoch,
    times: Times,
    /// Epochs in the batch, with the first OpID of each.
    masterships: Vec<(Epoch, OpId)>,
}

/// Why received bytes cannot be appended.
#[derive(Debug, thiserror::Error)]
pub enum RawError {
    #[error("record at byte {offset} of the batch: {error}")]
    Record { offset: usize, error: RecordError },
    #[error("record {found} came where {expected} was expected")]
    OutOfOrder { expected: OpId, found: OpId },
    #[error("epoch {found} came after epoch {newest}")]
    OldEpoch { newest: Epoch, found: Epoch },
    #[error("the batch ends inside a group")]
    CutGroup,
    #[error("the batch is empty")]
    Empty,
}

impl RawBatch {
    /// Checks `bytes` as records that follow `after`.
    pub fn validate(
        bytes: impl Into<buffer::Buffer>,
        after: Position,
    ) -> Result<RawBatch, RawError> {
        let bytes = bytes.into();
        let first = OpId::new(after.opid + 1).expect("one more than something is not zero");
        let (mut expected, mut epoch, mut masterships) = (first, after.epoch, Vec::new());
        let (mut offset, mut more, mut times) = (0, false, Times::default());
        while offset < bytes.len() {
            let decoded = Record::decode(&bytes[offset..]);
            let (Record { head, .. }, length) =
                decoded.map_err(|error| RawError::Record { offset, error })?;
            if head.opid != expected {
                return Err(RawError::OutOfOrder { expected, found: head.opid });
            }
            if head.epoch < epoch {
                return Err(RawError::OldEpoch { newest: epoch, found: head.epoch });
            }
            if head.epoch > epoch {
                epoch = head.epoch;
                masterships.push((epoch, head.opid));
            }
            more = head.flags.contains(Flags::MORE);
            times.add(head.time);
            expected = expected.next();
            offset += length;
        }
        if expected == first {
            return Err(RawError::Empty);
        }
        if more {
            return Err(RawError::CutGroup);
        }
        let last = OpId::new(expected.get() - 1).expect("the batch is not empty");
        Ok(RawBatch {
            bytes,
            first,
            last,
            begun_in: after.epoch,
            last_epoch: epoch,
            times,
            masterships,
        })
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The bytes, if a store may keep a part of them.
    pub fn shared(&self) -> Option<&buffer::Shared> {
        self.bytes.as_shared()
    }

    pub fn first(&self) -> OpId {
        self.first
    }

    /// Epoch of the first record.
    pub(crate) fn first_epoch(&self) -> Epoch {
        match self.masterships.first() {
            Some(&(epoch, first)) if first == self.first => epoch,
            _ => self.begun_in,
        }
    }

    /// The newest time of a record.
    pub(crate) fn newest_time(&self) -> UnixMs {
        self.times.newest
    }

    /// Where a log ends that has appended this batch.
    pub fn end(&self) -> Position {
        Position { epoch: self.last_epoch, opid: self.last.get() }
    }

    /// The master's clock at the last record.
    pub fn time(&self) -> UnixMs {
        self.times.last
    }

    /// Adds the epochs that begin in this batch to a history that ends where it starts.
    pub fn continue_history(&self, history: &mut History) -> Result<(), HistoryError> {
        self.masterships.iter().try_for_each(|&(epoch, first)| history.observe(epoch, first))
    }
}
