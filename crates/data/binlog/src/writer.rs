//! The writer thread: moves published batches from the tail into segments.
//!
//! ```text
//!   take batches -> rotate if full -> [mark] + batches in one write -> written mark -> syncer
//! ```
//!
//! Rotation is the only place where it waits for the disk: a segment must be durable before its
//! successor exists. Meanwhile the queue takes what comes, and raises backpressure at its bound. To keep that wait short, the
//! syncer is asked for most of a segment before it is full.
//!
//! Nobody waits for records that are in the log buffer. The writer then rests between two writes, so that one wake and one write
//! serve many batches.
//!
//! No error ends the log. The batches stay in memory, nothing is claimed, and the same write is made again until it
//! succeeds: at the very byte where it stopped when there was no space, else in a fresh file (see `newest`).

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use base::OpId;

use crate::disk::is_full;
use crate::index::Index;
use crate::log::Shared;
use crate::newest::{Active, LogFile, Newest};
use crate::progress::Barrier;
use crate::segment::{self, Footer, Header};
use crate::tail::Batch;

/// Bytes of batches that go into one write, unless a single batch is larger.
const WRITE_BYTES_MAX: usize = 4 << 20;

/// The syncer is asked for an fsync when this much room is left in a segment (bytes). The first one takes the bulk, the second one what
/// came meanwhile. Smaller segments take little time anyway.
const EARLY_SYNCS_BYTES: [u64; 2] = [16 << 20, 4 << 20];

/// Pause between two attempts on a full disk.
const FULL_RETRY: Duration = Duration::from_millis(200);
/// The same after another error: each attempt may copy a whole segment.
const FAILED_RETRY: Duration = Duration::from_millis(500);

/// Rest between two writes that nobody waits for. What replicas have of it at this master they have from memory.
pub(crate) const REST: Duration = Duration::from_millis(50);
/// This many unwritten bytes end the rest.
pub(crate) const REST_BYTES_MAX: u64 = 512 << 10;

/// The space that a new segment takes in advance. That space doubles as the segment fills.
const ALLOCATED_BYTES_MIN: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Writer {
    shared: Arc<Shared>,
    next: OpId,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, next: OpId) -> Writer {
        Writer { shared, next }
    }

    /// Body of the writer thread.
    pub(crate) fn run(mut self) {
        // A backlog must not end up in one giant segment.
        let segment_bytes = usize::try_from(self.shared.options.segment_bytes);
        let bytes_max = WRITE_BYTES_MAX.min(segment_bytes.unwrap_or(usize::MAX));
        while let Some(batches) = self.shared.tail.take_from(self.next, bytes_max) {
            let last = batches.last().map(|batch| batch.last());
            // Fixed for all attempts: what a reader saw of a half done write must not move.
            let durable = self.shared.progress.reached(Barrier::Durable);
            self.shared.note_writing(true);
            let written = self.shared.insist(|| {
                self.shared.change_medium(self.next)?;
                let last = last.filter(|_| !self.shared.ring.is_on());
                last.map_or(Ok(()), |last| self.shared.write(&batches, last, durable))
            });
            self.shared.note_writing(false);
            match (written, last) {
                (None, _) => break,
                (Some(()), Some(last)) => self.release(batches, last),
                (Some(()), None) => {}
            }
        }
        self.shared.sync.close();
    }

    /// Lets the tail free batches that the writer is done with, and rests if nobody waits for the next ones.
    fn release(&mut self, batches: Vec<Arc<Batch>>, last: OpId) {
        let Writer { shared, next } = self;
        let bytes = batches.iter().map(|batch| batch.bytes().len() as u64).sum();
        // The tail counts batches until it frees them, so the tail must hold the last reference.
        drop(batches);
        *next = last.next();
        if shared.ring.is_on() {
            shared.progress.add_written_bytes(bytes);
            shared.pass_over(last.get());
        } else {
            shared.tail.shrink(last.get(), None);
        }
        if shared.ring.is_on() || shared.kept.load(Ordering::Relaxed) >= last.get() {
            shared.tail.rest(*next, REST);
        }
    }
}

/// Whether a write to these bytes of a segment has passed one of [`EARLY_SYNCS_BYTES`].
fn is_nearly_full(segment_bytes: u64, written: Range<u64>) -> bool {
    let mut places = EARLY_SYNCS_BYTES.iter().filter_map(|room| segment_bytes.checked_sub(*room));
    places.any(|place| written.contains(&place))
}

impl Shared {
    pub(crate) fn newest(&self) -> MutexGuard<'_, Newest> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does something with the disk until it succeeds. `None`: the log was stopped meanwhile, and a last attempt has
    /// failed as well.
    pub(crate) fn insist<T>(&self, mut act: impl FnMut() -> io::Result<T>) -> Option<T> {
        let (mut has_suffered, mut is_last) = (false, false);
        loop {
            let error = match act() {
                Ok(done) => {
                    if has_suffered {
                        self.progress.recover();
                    }
                    return Some(done);
                }
                Err(error) => error,
            };
            if is_full(&error) && self.make_room() {
                continue;
            }
            has_suffered = true;
            self.progress.suffer(&error);
            // Who waits for durability shall hear of it.
            self.sync.poke();
            if is_last {
                return None;
            }
            is_last =
                self.tail.wait_closed(if is_full(&error) { FULL_RETRY } else { FAILED_RETRY });
        }
    }

    /// Writes `batches`, which end with `last`, behind what is written.
    fn write(&self, batches: &[Arc<Batch>], last: OpId, durable: u64) -> io::Result<()> {
        let mut newest = self.newest();
        if newest.is_distrusted() {
            self.mend(&mut newest)?;
        }
        match &newest.active {
            Some(active) if active.bytes >= self.options.segment_bytes => {
                self.rotate(&mut newest)?
            }
            Some(active)
                if active.bytes >= self.space.segment_bytes(self.options.segment_bytes)
                    && !newest.is_half_written =>
            {
                self.rotate_early(&mut newest)?;
            }
            Some(_) | None => {}
        }
        self.settle_manifest(&mut newest)?;
        let Newest { active, is_half_written, .. } = &mut *newest;
        let active = match active {
            Some(active) => active,
            none => none.insert(self.create(&batches[0])?),
        };
        let mark = segment::encode_mark(durable, active.bytes);
        let mut parts: Vec<&[u8]> = Vec::with_capacity(batches.len() + 1);
        if durable > active.marked {
            parts.push(&mark);
        }
        parts.extend(batches.iter().map(|batch| batch.bytes()));
        let end = active.bytes + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        if self.allocated_for(end) > self.allocated_for(active.bytes) {
            // Clients can fill a disk between two looks at its space.
            self.space.grow_reserve(self.folder(), end);
            self.allocate(&active.file.file, end)?;
        }
        *is_half_written = true;
        self.disk.write(&active.file.file, &parts, active.bytes).inspect_err(|error| {
            if !is_full(error) {
                active.file.distrust();
            }
        })?;
        *is_half_written = false;
        let before = std::mem::replace(&mut active.bytes, end);
        active.marked = active.marked.max(durable);
        let bytes = batches.iter().map(|batch| batch.bytes().len() as u64).sum();
        if let Some(newest) = self.segments().last_mut() {
            newest.bytes = active.bytes;
            let mut at = active.bytes - bytes;
            for batch in batches {
                newest.index.add(batch.first(), at, batch.newest_time());
                at += batch.bytes().len() as u64;
            }
        }
        self.progress.add_written_bytes(bytes);
        // Before the syncer hears of it: nothing is durable that is not written.
        self.progress.advance(Barrier::Written, last.get());
        if let Some(mark) = self.buffer_mark.get() {
            mark.set(last.get());
        }
        self.sync.written(&active.file, last);
        if is_nearly_full(self.options.segment_bytes, before..active.bytes) {
            self.sync.force(last);
        }
        Ok(())
    }

    /// Vouches with a mark for what was fsynced, up to `durable`, if that is all there is: else the next write does. There may be none for
    /// long, and records that are damaged meanwhile would look like a torn end.
    pub(crate) fn vouch(&self, durable: u64) {
        let is_all = || self.tail.next().get() == durable + 1;
        if !is_all() {
            return;
        }
        // Its writer has nothing left to do, and lets go in a moment.
        let mut newest = self.newest();
        if !is_all() || newest.is_half_written || newest.is_distrusted() {
            return;
        }
        let Some(active) = newest.active.as_mut().filter(|active| active.marked < durable) else {
            return;
        };
        let mark = segment::encode_mark(durable, active.bytes);
        if let Err(error) = self.disk.write(&active.file.file, &[&mark], active.bytes) {
            // The next write goes to the same place.
            if !is_full(&error) {
                active.file.distrust();
            }
            return;
        }
        active.bytes += mark.len() as u64;
        active.marked = durable;
        if let Some(newest) = self.segments().last_mut() {
            newest.bytes = active.bytes;
        }
    }

    /// Closes the newest segment although there is room in it, so that retention can have it. Not in the middle of
    /// trouble: then it is closed when its time comes.
    pub(crate) fn close_early(&self) -> io::Result<()> {
        let mut newest = self.newest();
        let written = self.progress.reached(Barrier::Written);
        let has_records = self.segments().last().is_some_and(|last| last.first.get() <= written);
        if newest.is_half_written || newest.is_distrusted() || !has_records {
            return Ok(());
        }
        self.rotate_early(&mut newest)?;
        self.settle_manifest(&mut newest)
    }

    /// Closes a segment that is not full, and gives back the space that it took in advance.
    fn rotate_early(&self, newest: &mut Newest) -> io::Result<()> {
        if let Some(active) = &newest.active {
            self.disk.cut(&active.file.file, active.bytes)?;
        }
        self.rotate(newest)
    }

    /// Closes the newest segment: index, footer, fsync.
    fn rotate(&self, newest: &mut Newest) -> io::Result<()> {
        let Some(active) = &newest.active else { return Ok(()) };
        let written = self.progress.reached(Barrier::Written);
        let last = OpId::new(written).expect("an active segment holds a record");
        let index = self.segments().last().map(|newest| newest.index.encode());
        let index = index.expect("the active segment is in the list");
        let index_bytes = index.len() as u64;
        let footer = Footer { last, at: active.bytes + index_bytes, index_bytes };
        let end: [&[u8]; 2] = [&index, &footer.encode()];
        self.disk.write(&active.file.file, &end, active.bytes).inspect_err(|error| {
            // Half an index must not stay behind records that are written over it.
            if !is_full(error) || self.disk.cut(&active.file.file, active.bytes).is_err() {
                active.file.distrust();
            }
        })?;
        active.file.sync(&*self.disk)?;
        self.progress.advance(Barrier::Durable, last.get());
        self.sync.forget(&active.file);
        {
            let mut segments = self.segments();
            let newest = segments.last_mut().expect("the active segment is in the list");
            newest.bytes = footer.at + segment::FOOTER_BYTES as u64;
            newest.last = Some(last);
            newest.index = Index::default();
        }
        newest.active = None;
        newest.owes_manifest = true;
        Ok(())
    }

    /// Lets the manifest vouch for a segment that was closed, before there is another one; then retention works.
    fn settle_manifest(&self, newest: &mut Newest) -> io::Result<()> {
        if !newest.owes_manifest {
            return Ok(());
        }
        {
            let durable = self.progress.reached(Barrier::Durable);
            let mut manifest = self.manifest.current();
            manifest.durable = manifest.durable.max(durable);
        }
        self.save_manifest()?;
        newest.owes_manifest = false;
        self.retire();
        Ok(())
    }

    /// Creates the segment that begins with `batch`, durably, and adds it to the list.
    fn create(&self, batch: &Batch) -> io::Result<Active> {
        let header = Header::of(&self.manifest.current(), batch.epoch(), batch.first());
        let (file, created) =
            segment::create(self.folder(), &header, |file| self.allocate(file, 0))?;
        let bytes = created.bytes;
        self.segments().push(created);
        let marked = self.progress.reached(Barrier::Durable);
        Ok(Active { file: Arc::new(LogFile::new(file)), bytes, marked })
    }

    /// The space that a segment of `length` bytes takes in advance.
    fn allocated_for(&self, length: u64) -> u64 {
        length.next_power_of_two().max(ALLOCATED_BYTES_MIN).min(self.options.segment_bytes)
    }

    /// Takes that space, unless the disk is getting full.
    fn allocate(&self, file: &std::fs::File, length: u64) -> io::Result<()> {
        // An attempt that fails takes all there is for an instant.
        if self.space.is_lean_after(self.options.segment_bytes) {
            return Ok(());
        }
        match self.disk.reserve(file, self.allocated_for(length)) {
            // Less space may do for long.
            Err(error) if is_full(&error) => Ok(()),
            reserved => reserved,
        }
    }
}
