//! Retention: which closed segments go.
//!
//! ```text
//!   segments   [ 1 .. 100 ] [ 101 .. 180 ] [ 181 .. 300 ] [ 301 .. (open)
//!                  over the bytes, or too old?      ^ needed behind 190: the oldest kept checkpoint, the slowest consumer
//!                  goes           goes              stays
//! ```
//!
//! Looked at when a segment is closed, or a checkpoint was named: at no other time does anything
//! become unneeded that was needed, but for a consumer that leaves; its segments go with the next of these.
//! A [lean](crate::space) log keeps little that is not needed, and checks at each look at the disk.
//!
//! A segment leaves the page cache as soon as all consumers have read it, so that a busy log keeps writing into the same few pages.
//!
//! Files of discarded records go by the same two bounds, counted for themselves: nothing reads them but people, and nobody
//! removes them by hand for years.
//!
//! Invariants
//! - Segments go oldest first, and durably one after the other: what is left has no hole, whatever a crash keeps.
//! - None goes that is open, or that holds a record behind what is needed.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::SystemTime;

use base::OpId;

use crate::consumer::NamedConsumer;
use crate::directory::is_discarded;
use crate::log::{Log, Shared};
use crate::segment::SegmentInfo;

/// What closed segments may occupy. Both bounds yield to what the kept checkpoints and the registered
/// consumers still need.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// Bytes of all segments together.
    pub bytes_max: u64,
    /// Age of a closed segment, seconds since its last write.
    pub age_seconds_max: u64,
    /// A named consumer that is further behind, in bytes of log, holds nothing; nor does one whose log the disk has no room for.
    pub consumer_bytes_max: u64,
}

impl Default for Retention {
    fn default() -> Retention {
        Retention {
            bytes_max: 1 << 30,
            age_seconds_max: 7 * 24 * 3600,
            consumer_bytes_max: 16 << 30,
        }
    }
}

impl Log {
    /// The last op of the segments that retention would give up if its bounds were a quarter lower. Blocks on the disk.
    pub fn expiring(&self) -> Option<OpId> {
        let (retention, space) = (self.shared.retention(), &self.shared.space);
        let segments = Vec::from_iter(
            self.shared.segments().iter().map(|it| (it.last, it.bytes, it.path.clone())),
        );
        let mut total: u64 = segments.iter().map(|(_, bytes, _)| bytes).sum();
        let by_disk = match space.is_lean() {
            true => space.log_bytes_max(),
            false => {
                total.saturating_add(space.spare_bytes().saturating_sub(space.budget().lean_mark()))
            }
        };
        let bytes_max = retention.bytes_max.min(by_disk) / 4 * 3;
        let expiring = segments.into_iter().map_while(|(last, bytes, path)| {
            let is_over =
                total > bytes_max || age_seconds(&path) > retention.age_seconds_max / 4 * 3;
            total -= bytes;
            last.filter(|_| is_over)
        });
        expiring.last()
    }
}

impl Shared {
    /// Removes the segments that retention gives up. What cannot be removed is told, and stays part of the log.
    /// Returns whether segments were due, and are all gone.
    pub(crate) fn retire(&self) -> bool {
        // Two threads that remove at once would not keep the order.
        let mut uncached = self.retiring.lock().unwrap_or_else(PoisonError::into_inner);
        if self.manifest.is_closed() {
            // The segments belong to the next log.
            return false;
        }
        if let Err(error) = self.retire_discarded() {
            tracing::warn!(%error, "files of discarded records could not be removed");
        }
        self.uncache_read_segments(&mut uncached);
        let mut given_up = self.give_up();
        self.tell_overtaken(&given_up);
        let has_any = !given_up.is_empty();
        while let Some(oldest) = given_up.first() {
            let removed = self.folder().remove(&oldest.path);
            let is_gone = removed.is_ok();
            if let Err(error) = removed.and_then(|()| self.folder().sync()) {
                tracing::warn!(%error, "old segments could not be removed");
                // Behind one whose removal is not certain nothing may go: a log with a hole is refused.
                given_up.drain(..usize::from(is_gone));
                self.segments().splice(..0, given_up);
                self.space.note_untidy();
                return false;
            }
            given_up.remove(0);
        }
        has_any
    }

    fn uncache_read_segments(&self, uncached: &mut u64) {
        let due: Vec<(u64, PathBuf)> = {
            let segments = self.segments();
            let read = *uncached + 1..=self.unread_after(&segments);
            let closed = segments.iter().filter_map(|it| Some((it.last?.get(), &it.path)));
            let due = closed.filter(|(last, _)| read.contains(last));
            due.map(|(last, path)| (last, path.clone())).collect()
        };
        for (last, path) in due {
            File::open(path).iter().for_each(base::file::uncache);
            *uncached = last;
        }
    }

    /// Removes the oldest files of discarded records, until the rest is within the bounds.
    fn retire_discarded(&self) -> io::Result<()> {
        let retention = self.retention();
        let mut files = Vec::new();
        for entry in std::fs::read_dir(&self.path)? {
            let entry = entry?;
            if is_discarded(&entry.file_name().to_string_lossy()) {
                files.push((entry.metadata()?.modified()?, entry.metadata()?.len(), entry.path()));
            }
        }
        files.sort();
        let mut total: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
        for (_, bytes, path) in files {
            if total <= retention.bytes_max && age_seconds(&path) <= retention.age_seconds_max {
                break;
            }
            self.disk.remove(&path)?;
            total -= bytes;
            tracing::info!(file = %path.display(), bytes, "discarded records removed: log-retention-bytes or log-retention-seconds");
        }
        Ok(())
    }

    /// The manifest is closed: waits for who removes segments still; who comes later does nothing.
    pub(crate) fn end_retiring(&self) {
        drop(self.retiring.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Whoever stands in a segment that goes has lost its place.
    fn tell_overtaken(&self, given_up: &[SegmentInfo]) {
        let manifest = self.manifest.current();
        for NamedConsumer { name, position } in &manifest.consumers {
            let is_in = |gone: &SegmentInfo| {
                let next = position.opid + 1;
                gone.first.get() <= next && gone.last.is_some_and(|last| last.get() >= next)
            };
            if given_up.iter().any(is_in) {
                tracing::warn!(name, %position, "a consumer is too far behind: the log no longer has what it needs next");
            }
        }
    }

    /// Takes the segments that go out of the list.
    fn give_up(&self) -> Vec<SegmentInfo> {
        let retention = self.retention();
        let bytes_max = retention.bytes_max.min(self.space.log_bytes_max());
        let mut segments = self.segments();
        // Behind the lock: a consumer that registers and then finds a segment in the list keeps it.
        let needed_after = self.needed_after(&segments);
        let mut total: u64 = segments.iter().map(|segment| segment.bytes).sum();
        let mut given_up = Vec::new();
        while let Some(oldest) = segments.first() {
            let unneeded = oldest.last.is_some_and(|last| last.get() <= needed_after);
            let is_over =
                total > bytes_max || age_seconds(&oldest.path) > retention.age_seconds_max;
            if !(unneeded && is_over) {
                break;
            }
            total -= oldest.bytes;
            given_up.push(segments.remove(0));
        }
        given_up
    }
}

/// Seconds since the last write to a file; zero when the file system cannot tell.
fn age_seconds(path: &Path) -> u64 {
    let modified = std::fs::metadata(path).and_then(|metadata| metadata.modified());
    let age = modified.ok().and_then(|at| SystemTime::now().duration_since(at).ok());
    age.map_or(0, |age| age.as_secs())
}
