//! Space on the disk of the log: how much is left, and what is kept for when there is none.
//!
//! ```text
//!   free bytes   ........ ample ........ | 2 x low ..... low ..... | low ..... scarce ..... 0 | reserve
//!   checkpoints        made              |  only such as fit       |                          |
//!   commands           all               |       all               |  none that add data      | pays for the records
//!   old segments       as retention says |  go as soon as nothing needs them                  | of deletions
//! ```
//!
//! Before the disk is low, its [budget](machine::budget::disk) makes the log *lean*: one checkpoint, small segments, and few that are not
//! needed.
//!
//! A thread looks every [`LOOK_EVERY`]. Who meets a full disk before it does gives the reserve up, and goes on at once.
//! The reserve also pays for a checkpoint that gives space back, if that checkpoint would not fit otherwise.
//! The reserve grows with the data, so that a node with little data takes little space.
//!
//! Invariants
//! - Behind an error for want of space things are better only when the reserve stands again, with room beside it: that is
//!   proof of quotas as well, of which no file system tells.
//! - The reserve holds nothing. It goes with each start, so that recovery has room, and whatever happens to it costs no data.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use machine::budget::disk::{Budget, Claim, Claims, device};

use crate::disk::{Disk, Folder, create_anew, is_full};
use crate::log::Shared;
use crate::manifest::{Checkpoint, Manifest};
use crate::verify::judge_image;

/// Name of the reserve in a log directory.
pub(crate) const RESERVE: &str = "RESERVE";
/// Held for an instant, to see whether there would be room.
const PROBE: &str = "RESERVE.tmp";

/// Between two looks at the free space.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The reserve of an empty log.
const RESERVE_BYTES_MIN: u64 = 1 << 20;
/// The record that deletes a small key can be this many times as large as the key in a checkpoint.
const RESERVE_PER_STORED_BYTE: u64 = 8;

/// The smallest segment of a lean log. A larger log has segments of an eighth of its image.
const LEAN_SEGMENT_BYTES_MIN: u64 = 4 << 20;

/// What is kept free, as far as it is up to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Margin {
    /// Full size of the reserve; 0: none.
    pub reserve_bytes: u64,
    /// Below this nothing is taken that adds data, below twice as much there are no checkpoints; 0: no mark.
    pub low_bytes: u64,
}

impl Margin {
    /// The size of the reserve for a log whose segments and checkpoints have `stored_bytes`.
    fn reserve_for(self, stored_bytes: u64) -> u64 {
        let needed = (stored_bytes * RESERVE_PER_STORED_BYTE).next_power_of_two();
        needed.max(RESERVE_BYTES_MIN).min(self.reserve_bytes)
    }
}

/// What there is room for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Room {
    #[default]
    Ample,
    /// Not for checkpoints, but for such as give back more than they take.
    Low,
    /// Not for more data.
    Scarce,
}

impl Room {
    fn from_code(code: u8) -> Room {
        match code {
            0 => Room::Ample,
            1 => Room::Low,
            _ => Room::Scarce,
        }
    }

    /// By the free bytes. Who has left a level comes back to it with a quarter more than the mark.
    fn judge(free: u64, low: u64, before: Room) -> Room {
        let is_below = |mark: u64, level: Room| {
            let back = if before >= level { mark / 4 } else { 0 };
            free < mark.saturating_add(back)
        };
        if is_below(low, Room::Scarce) {
            Room::Scarce
        } else if is_below(low.saturating_mul(2), Room::Low) {
            Room::Low
        } else {
            Room::Ample
        }
    }
}

#[derive(Debug, Default)]
struct State {
    /// The present size of the reserve; 0: there is none.
    reserved_bytes: u64,
    /// An error has told that there is no space; see the invariants.
    wants_proof: bool,
    is_closed: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Space {
    /// Apart from the state: the executor sets it, and must not wait for a disk.
    margin: Mutex<Margin>,
    /// Of all nodes on this disk, as of the newest look.
    claim: Mutex<Claim>,
    /// The expected size of the next checkpoint.
    image_bytes: AtomicU64,
    state: Mutex<State>,
    news: Condvar,
    room: AtomicU8,
    free_bytes: AtomicU64,
    /// The bytes of records that were written before the newest look.
    written_at_look: AtomicU64,
    /// Something was not removed, or not written into the manifest, that is to be.
    is_untidy: AtomicBool,
    /// A checkpoint waits for the space of the reserve.
    is_reserve_requested: AtomicBool,
}

impl Space {
    pub(crate) fn new(margin: Margin) -> Space {
        Space { margin: Mutex::new(margin), ..Space::default() }
    }

    fn margin(&self) -> Margin {
        *self.margin.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn room(&self) -> Room {
        Room::from_code(self.room.load(Ordering::Acquire))
    }

    pub(crate) fn budget(&self) -> Budget {
        let claim = *self.claim.lock().unwrap_or_else(PoisonError::into_inner);
        Budget::of_node(self.margin().low_bytes, claim, self.image_bytes.load(Ordering::Relaxed))
    }

    pub(crate) fn expect_image(&self, bytes: u64) {
        self.image_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether the log keeps only what it needs.
    pub(crate) fn is_lean(&self) -> bool {
        self.is_lean_after(0)
    }

    /// The bound that the disk sets for segments which nothing needs.
    pub(crate) fn log_bytes_max(&self) -> u64 {
        match self.room() {
            Room::Ample if !self.is_lean() => u64::MAX,
            Room::Ample => self.budget().lean_log_bytes(self.spare_bytes()),
            Room::Low | Room::Scarce => 0,
        }
    }

    /// The same as [`Space::is_lean`] when `bytes` more are taken.
    pub(crate) fn is_lean_after(&self, bytes: u64) -> bool {
        self.room() > Room::Ample
            || self.spare_bytes().saturating_sub(bytes) < self.budget().lean_mark()
    }

    /// The size at which a segment is closed. A segment goes only as a whole, so a lean log has small segments.
    pub(crate) fn segment_bytes(&self, usual: u64) -> u64 {
        let lean = (self.image_bytes.load(Ordering::Relaxed) / 8).max(LEAN_SEGMENT_BYTES_MIN);
        if self.is_lean() { lean.min(usual) } else { usual }
    }

    /// The free bytes once the log has written `appended_bytes` in all. Clients can write hundreds of megabytes between two looks.
    pub(crate) fn spare_bytes_after(&self, appended_bytes: u64) -> u64 {
        let unseen = appended_bytes.saturating_sub(self.written_at_look.load(Ordering::Relaxed));
        // Another node on the disk may be a replica, which writes the same records.
        self.spare_bytes().saturating_sub(unseen.saturating_mul(self.budget().claim.nodes.min(2)))
    }

    /// As of the newest look.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// The same; without a bound when nobody could tell.
    pub(crate) fn spare_bytes(&self) -> u64 {
        let free = self.free_bytes();
        if free == 0 && self.room() == Room::Ample { u64::MAX } else { free }
    }

    pub(crate) fn set_margin(&self, margin: Margin) {
        *self.margin.lock().unwrap_or_else(PoisonError::into_inner) = margin;
    }

    pub(crate) fn request_reserve(&self) {
        self.is_reserve_requested.store(true, Ordering::Relaxed);
    }

    /// Whether to give up the reserve for a request. Above the low mark, the next look would only make the reserve again.
    fn take_reserve_request(&self) -> bool {
        self.is_reserve_requested.swap(false, Ordering::Relaxed)
            && self.free_bytes() < self.margin().low_bytes
            && self.lock().reserved_bytes > 0
    }

    pub(crate) fn note_untidy(&self) {
        self.is_untidy.store(true, Ordering::Release);
    }

    pub(crate) fn is_untidy(&self) -> bool {
        self.is_untidy.load(Ordering::Acquire)
    }

    /// Whether there is something to make good, which is up to the caller from here on.
    pub(crate) fn take_untidy(&self) -> bool {
        self.is_untidy.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.news.notify_all();
    }

    /// Gives the reserve back and forgets the last look, because the log needs no disk now.
    pub(crate) fn release(&self, folder: Folder<'_>) {
        let mut state = self.lock();
        if state.reserved_bytes > 0 && folder.remove(&folder.path.join(RESERVE)).is_ok() {
            state.reserved_bytes = 0;
        }
        state.wants_proof = false;
        self.free_bytes.store(0, Ordering::Relaxed);
        self.room.store(Room::Ample as u8, Ordering::Release);
    }

    /// Waits for the next look; whether there is one.
    fn wait(&self) -> bool {
        let state = self.lock();
        let (state, _) = self
            .news
            .wait_timeout_while(state, LOOK_EVERY, |state| !state.is_closed)
            .unwrap_or_else(PoisonError::into_inner);
        !state.is_closed
    }

    /// The disk is full: gives the reserve up. Whether there was one, so that trying again is worth while.
    fn spend(&self, folder: Folder<'_>) -> bool {
        let mut state = self.lock();
        state.wants_proof = self.margin().reserve_bytes > 0;
        if state.wants_proof {
            self.room.store(Room::Scarce as u8, Ordering::Release);
        }
        if state.reserved_bytes == 0 {
            return false;
        }
        if let Err(error) = folder.disk.remove(&folder.path.join(RESERVE)) {
            tracing::warn!(%error, "the reserve on the disk of the log cannot be given up");
            return false;
        }
        state.reserved_bytes = 0;
        true
    }

    /// Grows a reserve that is too small for `stored_bytes`. A failure leaves the space that the reserve had.
    pub(crate) fn grow_reserve(&self, folder: Folder<'_>, stored_bytes: u64) {
        let (mut state, wanted) = (self.lock(), self.margin().reserve_for(stored_bytes));
        if !(1..wanted).contains(&state.reserved_bytes) || self.free_bytes() / 2 < wanted {
            return;
        }
        let file = OpenOptions::new().write(true).open(folder.path.join(RESERVE));
        match file.and_then(|file| folder.disk.reserve(&file, wanted)) {
            Ok(()) => state.reserved_bytes = wanted,
            Err(error) => tracing::debug!(%error, "the reserve on the disk of the log stays small"),
        }
    }

    /// Looks at the disk, and makes or grows the reserve if there is room. Returns the room before this look.
    fn look(&self, folder: Folder<'_>, stored_bytes: u64) -> io::Result<Room> {
        self.grow_reserve(folder, stored_bytes);
        let mut free = folder.disk.free_bytes(folder.path)?;
        let before = self.room();
        let mut state = self.lock();
        let mut margin = self.margin();
        // A disk that has been full gets the whole reserve.
        if !state.wants_proof {
            margin.reserve_bytes = margin.reserve_for(stored_bytes);
        }
        let Margin { reserve_bytes, low_bytes } = margin;
        let is_wanted = reserve_bytes > 0;
        if state.reserved_bytes > 0 && !is_wanted {
            folder.disk.remove(&folder.path.join(RESERVE))?;
            state.reserved_bytes = 0;
        }
        // On a disk that is low already the reserve matters most: without it the log may end up unable to write what a
        // checkpoint waits for that would give space back.
        let beside = if state.wants_proof { low_bytes } else { reserve_bytes };
        let has_room = free >= reserve_bytes.saturating_add(beside);
        if is_wanted && state.reserved_bytes == 0 && has_room {
            match make_reserve(folder, margin, state.wants_proof) {
                Ok(()) => {
                    (state.reserved_bytes, state.wants_proof) = (reserve_bytes, false);
                    // Else a node that has just started would take what there is no room for until the next look.
                    free = free.saturating_sub(reserve_bytes);
                }
                Err(error) if is_full(&error) => {}
                Err(error) => return Err(error),
            }
        }
        self.free_bytes.store(free, Ordering::Relaxed);
        let room = match is_wanted && state.wants_proof {
            true => Room::Scarce,
            false => Room::judge(free, low_bytes, before),
        };
        self.room.store(room as u8, Ordering::Release);
        Ok(before)
    }
}

/// Takes the space of the reserve; with a proof that there is as much beside it as is to be free.
fn make_reserve(folder: Folder<'_>, margin: Margin, with_proof: bool) -> io::Result<()> {
    let Folder { path, disk } = folder;
    take_space(disk, &path.join(RESERVE), margin.reserve_bytes)?;
    if with_proof && margin.low_bytes > 0 {
        let probe = path.join(PROBE);
        let proven = take_space(disk, &probe, margin.low_bytes).and_then(|()| disk.remove(&probe));
        if let Err(error) = proven {
            disk.remove(&path.join(RESERVE))?;
            return Err(error);
        }
    }
    Ok(())
}

/// Creates a file that occupies `bytes`; none is left when there is not as much.
fn take_space(disk: &dyn Disk, path: &Path, bytes: u64) -> io::Result<()> {
    let file = create_anew(disk, path)?;
    disk.reserve(&file, bytes).inspect_err(|_| {
        // What is told is why there is no space; a file that stays is found by the next attempt.
        let _ = disk.remove(path);
    })
}

impl Shared {
    /// Gives up the reserve on a full disk. Returns whether more may fit now.
    pub(crate) fn make_room(&self) -> bool {
        let has_spent = self.space.spend(self.folder());
        if has_spent {
            tracing::error!(
                "the disk of the log is full: its reserve is given up, and nothing is taken that adds data"
            );
            self.progress.wake();
        }
        has_spent
    }

    /// Writes the manifest, if need be into the space of the reserve.
    pub(crate) fn save_manifest(&self) -> io::Result<()> {
        match self.manifest.save(self.folder()) {
            Err(error) if is_full(&error) && self.make_room() => self.manifest.save(self.folder()),
            saved => saved,
        }
    }

    /// The same for a change that counts when it is on disk.
    pub(crate) fn commit_manifest(&self, change: impl Fn(&mut Manifest)) -> io::Result<()> {
        match self.manifest.commit(self.folder(), &change) {
            Err(error) if is_full(&error) && self.make_room() => {
                self.manifest.commit(self.folder(), &change)
            }
            committed => committed,
        }
    }

    /// One look at the disk, and what follows from it.
    pub(crate) fn look_at_space(&self) {
        if self.ring.is_on() {
            // A look may have run while the log left its disk, and a consumer may have left an idle ring.
            self.space.release(self.folder());
            return self.shrink_ring();
        }
        if self.space.take_reserve_request() {
            self.make_room();
        }
        if let Some(file) = &self.options.claims {
            let claim = device(&self.path).and_then(|device| Claims::read(file).on(device));
            *self.space.claim.lock().unwrap_or_else(PoisonError::into_inner) =
                claim.unwrap_or_default();
        }
        let written = self.progress.written_bytes();
        let segments: u64 = self.segments().iter().map(|segment| segment.bytes).sum();
        let images: u64 = self.manifest.current().checkpoints.iter().map(|image| image.bytes).sum();
        let before = match self.space.look(self.folder(), segments + images) {
            Ok(before) => before,
            // The writer will tell, if it is more than a whim.
            Err(error) => return tracing::debug!(%error, "the free space of the disk is unknown"),
        };
        self.space.written_at_look.store(written, Ordering::Relaxed);
        let (room, free_bytes) = (self.space.room(), self.space.free_bytes());
        if room != before {
            match room {
                Room::Ample => tracing::info!(free_bytes, "the disk of the log has space again"),
                Room::Low => {
                    tracing::warn!(
                        free_bytes,
                        "the disk of the log gets full: only checkpoints that fit are made"
                    );
                }
                Room::Scarce => {
                    tracing::error!(
                        free_bytes,
                        "the disk of the log is nearly full: nothing is taken that adds data"
                    );
                }
            }
            self.progress.wake();
        }
        // Behind a removal that is not certain nothing may go; `tidy` looks after that first.
        if self.space.is_lean() && !self.space.is_untidy() && self.retire() {
            // Writers and checkpoints may wait for that space.
            return self.look_at_space();
        }
        if self.space.is_untidy()
            && let Err(error) = self.tidy()
        {
            tracing::debug!(%error, "what a failure has left stays for now");
        }
    }

    /// Body of the thread that looks at the disk.
    pub(crate) fn watch_space(&self) {
        let mut damaged = None;
        while self.space.wait() {
            self.look_at_space();
            if self.space.room() > Room::Ample
                || self.space.spare_bytes() < self.space.budget().checkpoint_mark()
            {
                self.give_up_older_checkpoint(&mut damaged);
            }
        }
    }

    /// Makes room for the next checkpoint, if the newest checkpoint is sound. `damaged`: the checkpoint that was found unsound last.
    fn give_up_older_checkpoint(&self, damaged: &mut Option<Checkpoint>) {
        let checkpoints = self.manifest.current().checkpoints.clone();
        let [_, .., newest] = &checkpoints[..] else { return };
        if damaged.as_ref() == Some(newest) {
            return;
        }
        if !matches!(judge_image(&self.path.join(&newest.file), newest), Ok(None)) {
            *damaged = Some(newest.clone());
        } else if let Err(error) = self.keep_only(newest) {
            tracing::debug!(%error, "the older checkpoint stays for now");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_left_at_once_and_regained_with_a_quarter_more() {
        let steps = [
            (300, Room::Ample),
            (200, Room::Ample),
            (199, Room::Low),
            (249, Room::Low),
            (250, Room::Ample),
            (99, Room::Scarce),
            (124, Room::Scarce),
            (125, Room::Low),
            (0, Room::Scarce),
            (250, Room::Ample),
        ];
        let mut room = Room::Ample;
        for (free, expected) in steps {
            room = Room::judge(free, 100, room);
            assert_eq!(room, expected, "{free}");
        }
        assert_eq!(Room::judge(0, 0, Room::Scarce), Room::Ample, "there is no mark");
    }
}
