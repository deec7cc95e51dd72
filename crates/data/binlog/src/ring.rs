//! A log without a disk: the tail is a ring, and no segment is written. A running log can change between both.
//!
//! ```text
//!              manifest says `volatile`, then the files go
//!   on disk  ----------------------------------------------->  ring
//!      ^                                                        | segments begin with the next op
//!      '---- a checkpoint joins the segments ----  segments  <--'
//! ```
//!
//! Invariants
//! - Only the writer changes between the ring and segments, between two batches.
//! - While the files lack an op that counts as written, the manifest says `volatile`. Such a directory opens empty.
//! - The ring keeps what its consumers need, up to a bound. A consumer beyond that bound finds its records gone.

use std::io;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use base::OpId;

use crate::directory::{is_discarded, list_segments};
use crate::disk::Folder;
use crate::log::{Log, Shared};
use crate::manifest::Checkpoint;
use crate::progress::Barrier;

/// The value of [`Ring::written_from`] while no segment is written.
const NEVER: u64 = u64::MAX;

#[derive(Debug)]
pub(crate) struct Ring {
    is_wanted: AtomicBool,
    /// The first op from which on the segments have all ops.
    written_from: AtomicU64,
    /// The most memory that the ring takes for its consumers.
    held_bytes_max: AtomicUsize,
}

impl Ring {
    pub(crate) fn new(is_wanted: bool, written_from: u64) -> Ring {
        let held_bytes_max = usize::MAX.into();
        Ring { is_wanted: is_wanted.into(), written_from: written_from.into(), held_bytes_max }
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.written_from.load(Ordering::Acquire) == NEVER
    }

    /// Whether the segments continue a checkpoint at `opid`.
    pub(crate) fn joins(&self, opid: u64) -> bool {
        self.written_from.load(Ordering::Acquire) <= opid + 1
    }
}

impl Shared {
    /// Changes to the ring or to segments, if that is wanted. `next`: the first op that the writer has not passed.
    pub(crate) fn change_medium(&self, next: OpId) -> io::Result<()> {
        match (self.ring.is_wanted.load(Ordering::Acquire), self.ring.is_on()) {
            (true, false) => self.leave_disk()?,
            (false, true) => self.ring.written_from.store(next.get(), Ordering::Release),
            (true, true) | (false, false) => {}
        }
        Ok(())
    }

    fn leave_disk(&self) -> io::Result<()> {
        let _naming = self.naming.lock().unwrap_or_else(PoisonError::into_inner);
        self.commit_manifest(|manifest| {
            manifest.is_volatile = true;
            manifest.checkpoints.clear();
            manifest.consumers.clear();
        })?;
        self.ring.written_from.store(NEVER, Ordering::Release);
        if let Some(active) = std::mem::take(&mut *self.newest()).active {
            self.sync.forget(&active.file);
        }
        let _retiring = self.retiring.lock().unwrap_or_else(PoisonError::into_inner);
        self.segments().clear();
        self.pass_over(self.progress.reached(Barrier::Written));
        self.space.release(self.folder());
        if let Err(error) = remove_data(self.folder()) {
            tracing::warn!(%error, "files of the log stay until the next start");
        }
        Ok(())
    }

    /// Counts the ops up to `last` as written and durable, so that nobody waits for them.
    pub(crate) fn pass_over(&self, last: u64) {
        let durable = self.progress.reached(Barrier::Durable);
        for barrier in [Barrier::Written, Barrier::Durable] {
            self.progress.advance(barrier, last);
        }
        self.sync.wake_waiters_after(durable);
        self.shrink_ring();
    }

    /// Frees the oldest records of the ring.
    pub(crate) fn shrink_ring(&self) {
        let slowest = self.consumers().values().map(|at| at.load(Ordering::Acquire)).min();
        let retained = usize::try_from(self.retention().bytes_max).unwrap_or(usize::MAX);
        let held_bytes_max = self.ring.held_bytes_max.load(Ordering::Relaxed).min(retained);
        let held = slowest.map(|opid| (opid, held_bytes_max));
        self.tail.shrink(self.progress.reached(Barrier::Written), held);
    }
}

/// Removes all records and checkpoints of a directory whose manifest says `volatile`.
pub(crate) fn remove_data(folder: Folder<'_>) -> io::Result<()> {
    for segment in list_segments(folder.path)? {
        folder.remove(&segment.path)?;
    }
    for entry in std::fs::read_dir(folder.path)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if Checkpoint::is_one(&name) || is_discarded(&name) {
            folder.remove(&path)?;
        }
    }
    folder.sync()
}

impl Log {
    /// Has the log change to a ring in memory, or back to its disk. Does not wait.
    pub fn set_volatile(&self, is_volatile: bool) {
        if self.shared.ring.is_wanted.swap(is_volatile, Ordering::AcqRel) != is_volatile {
            self.shared.tail.poke();
        }
    }

    /// Whether the directory would open empty.
    pub fn is_volatile(&self) -> bool {
        self.shared.manifest.current().is_volatile
    }

    /// Whether the log writes segments again, and only a checkpoint is missing for a complete copy on disk.
    pub fn needs_checkpoint(&self) -> bool {
        !self.shared.ring.is_on() && self.is_volatile()
    }

    /// Whether images may be written to the directory.
    pub fn takes_checkpoints(&self) -> bool {
        !self.shared.ring.is_on() || self.shared.options.always_takes_checkpoints
    }

    /// Bounds the memory that a ring takes for its consumers. [`Retention::bytes_max`](crate::Retention) bounds it, too.
    pub fn limit_held(&self, bytes_max: usize) {
        self.shared.ring.held_bytes_max.store(bytes_max, Ordering::Relaxed);
    }
}
