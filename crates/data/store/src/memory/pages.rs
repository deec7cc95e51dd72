//! The memory under the slabs of [`heap`](super::heap): mapped in large runs, and given back slab by slab.
//!
//! ```text
//!   mapped ──▶ active ◀──▶ spare (resident) ──▶ given back (only addresses) ──▶ active
//! ```
//!
//! Addresses are never unmapped. The thread that empties a slab gives spare slabs back, so no timer is needed.

use std::alloc::{Layout, handle_alloc_error};
use std::ops::Range;
use std::ptr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous};

/// Size and alignment of a slab: a multiple of every page size of the architecture.
pub(super) const SLAB_BYTES: usize = if cfg!(target_arch = "x86_64") { 32 << 10 } else { 64 << 10 };
const MAPPED_BYTES: usize = if cfg!(test) { 1 << 20 } else { 32 << 20 };
/// Empty slabs stay resident up to this many bytes, plus one slab for each [`SPARE_ONE_IN`] active slabs.
const SPARE_BYTES: usize = 1 << 20;
const SPARE_ONE_IN: usize = 32;

static POOL: Mutex<Pool> =
    Mutex::new(Pool { active: 0, spare: Vec::new(), given_back: Vec::new(), mapped: 0..0 });

struct Pool {
    /// Number of slabs that classes hold.
    active: usize,
    spare: Vec<usize>,
    given_back: Vec<usize>,
    /// Addresses that were never used.
    mapped: Range<usize>,
}

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn active_bytes() -> usize {
    pool().active * SLAB_BYTES
}

/// The address of an unused slab, whose provenance is exposed.
pub(super) fn acquire() -> usize {
    let mut pool = pool();
    pool.active += 1;
    if let Some(slab) = pool.spare.pop().or_else(|| pool.given_back.pop()) {
        return slab;
    }
    if pool.mapped.len() < SLAB_BYTES {
        pool.mapped = map();
    }
    pool.mapped.start += SLAB_BYTES;
    pool.mapped.start - SLAB_BYTES
}

fn map() -> Range<usize> {
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: the system chooses the address, so no other mapping changes.
    let mapped =
        unsafe { mmap_anonymous(ptr::null_mut(), MAPPED_BYTES, access, MapFlags::PRIVATE) };
    let Ok(start) = mapped else { handle_alloc_error(Layout::new::<[u8; MAPPED_BYTES]>()) };
    if cfg!(not(miri)) {
        // Otherwise khugepaged fills the slabs that were given back, to make a huge page (Linux, admin-guide/mm/transhuge.rst).
        // SAFETY: the advice changes no contents. A kernel without huge pages refuses it.
        let _ = unsafe { madvise(start, MAPPED_BYTES, Advice::LinuxNoHugepage) };
    }
    let start = start.expose_provenance();
    start.next_multiple_of(SLAB_BYTES)..start + MAPPED_BYTES
}

/// Takes an empty slab, and gives at most two slabs back to the system.
///
/// # Safety
/// `slab` is from [`acquire`], and is not used again.
pub(super) unsafe fn release(slab: usize) {
    let mut pool = pool();
    pool.active -= 1;
    pool.spare.push(slab);
    let kept = SPARE_BYTES / SLAB_BYTES + pool.active / SPARE_ONE_IN;
    let surplus = pool.spare.len().saturating_sub(kept);
    drop(pool);
    give_back(surplus.min(2));
}

/// Gives up to `slabs` spare slabs back to the system. The pool is not locked during the system calls.
pub(super) fn give_back(slabs: usize) {
    for _ in 0..slabs {
        let Some(slab) = pool().spare.pop() else { return };
        if cfg!(not(miri)) {
            let start = ptr::with_exposed_provenance_mut(slab);
            // SAFETY: the slab is whole pages, which only this thread knows. After a failure they merely stay resident.
            let _ = unsafe { madvise(start, SLAB_BYTES, Advice::LinuxDontNeed) };
        }
        pool().given_back.push(slab);
    }
}
