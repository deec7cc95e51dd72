//! How much memory is in use: an allocator that counts.
//!
//! ```text
//!   thread's counter  += size class   ── every KiB of difference ──▶  process counter   ◀── used_bytes()
//! ```
//!
//! Counted is what an allocation takes, its size class, not what was asked for; so
//! `maxmemory` holds what Redis' `used_memory` would hold. The process counter is off by at most
//! [`FLUSH_BYTES`] for each thread that lives or has lived.
//!
//! Entries and elements have [their own slabs](heap), and count in the same way. All other memory is from jemalloc.
//!
//! What is freed stays with jemalloc for a while. It gives it back while others allocate, so a process that has little to do
//! after FLUSHALL would keep it for ever; therefore threads of jemalloc do this (`jemalloc-bg-thread`).
//!
//! This module is one of the few with `unsafe`: it is the allocator's interface.

pub(crate) mod heap;
mod memcheck;
mod pages;
mod slabs;

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ffi::CStr;
use std::ptr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};

use base::allocation::size_class;
pub use slabs::{Slabs, Usage};

/// Difference after which a thread tells the process. The executor allocates what the log's threads free: with more than
/// a little of that not told, `used_memory` drifts, and `maxmemory` evicts keys for nothing.
pub const FLUSH_BYTES: i64 = 1 << 10;

/// A slab, or all slabs of a size class, are sparse if more than one place in this many is free.
const SPARSE_ONE_IN: usize = 16;

static PROCESS: AtomicI64 = AtomicI64::new(0);

/// Whether the allocator of the program is a [`CountingAllocator`].
static IS_COUNTING: LazyLock<bool> = LazyLock::new(|| {
    let sum = AtomicI64::new(0);
    let probe = || std::hint::black_box(Vec::<u8>::with_capacity(2 * FLUSH_BYTES as usize));
    drop(follow(&sum, probe));
    sum.into_inner() != 0
});

thread_local! {
    // Const and without destructor: using it never allocates.
    static THREAD: Cell<i64> = const { Cell::new(0) };
    /// The sum that [`follow`] was given; null: none.
    static FOLLOWED: Cell<*const AtomicI64> = const { Cell::new(ptr::null()) };
}

/// Bytes in use by the process, 0 without a [`CountingAllocator`].
pub fn used_bytes() -> u64 {
    let own = THREAD.try_with(Cell::get).unwrap_or(0);
    u64::try_from(PROCESS.load(Ordering::Relaxed) + own).unwrap_or(0)
}

/// An estimate of memory that is in use, but no more than what is in use beside `others` (bytes). One large item among a few samples
/// makes an estimate too high by any factor.
pub fn plausible(estimate: usize, others: usize) -> usize {
    match usize::try_from(used_bytes()).unwrap_or(usize::MAX) {
        // Nothing is counted.
        0 => estimate,
        used => estimate.min(used.saturating_sub(others)),
    }
}

/// Runs `work` and adds to `sum`, while it runs, what this thread allocates less what it frees (bytes). `sum` is off by at most
/// [`FLUSH_BYTES`].
pub fn follow<T>(sum: &AtomicI64, work: impl FnOnce() -> T) -> T {
    /// Restores the former sum, also when `work` panics.
    struct Former(*const AtomicI64);

    impl Drop for Former {
        fn drop(&mut self) {
            FOLLOWED.set(self.0);
        }
    }

    let _former = Former(FOLLOWED.replace(ptr::from_ref(sum)));
    work()
}

/// Tells the process what this thread has counted and not told. A thread that allocates and ends says so last, or the
/// process' counter is off by what it kept, for good.
///
/// Also returns the thread's cached places to their slabs.
pub fn settle() {
    heap::flush_cache();
    let own = THREAD.try_with(|thread| thread.replace(0)).unwrap_or(0);
    PROCESS.fetch_add(own, Ordering::Relaxed);
}

/// Whether threads of jemalloc give freed memory back to the system, some seconds after it was freed. `false`: they could not
/// be started, or ended.
pub fn give_back_in_background(is_wanted: bool) -> bool {
    let mut is_wanted = is_wanted;
    // SAFETY: this name takes a C `bool`, which is copied, and nothing else is read or written.
    let status = unsafe {
        tikv_jemalloc_sys::mallctl(
            c"background_thread".as_ptr(),
            ptr::null_mut(),
            ptr::null_mut(),
            (&raw mut is_wanted).cast(),
            size_of::<bool>(),
        )
    };
    status == 0
}

/// All arenas: `MALLCTL_ARENAS_ALL` is 4096.
const PURGE: &CStr = c"arena.4096.purge";

/// Gives all freed memory back to the system. It takes long where that is much: not for the executor.
pub fn give_back_now() {
    heap::flush_cache();
    pages::give_back(usize::MAX);
    // SAFETY: this name takes and returns nothing.
    unsafe {
        let none = ptr::null_mut();
        tikv_jemalloc_sys::mallctl(PURGE.as_ptr(), none, ptr::null_mut(), ptr::null_mut(), 0);
    }
}

/// Gives all freed memory back when it is dropped: for the end of a queue of things to be freed.
#[derive(Debug)]
pub struct GiveBack;

impl Drop for GiveBack {
    fn drop(&mut self) {
        give_back_now();
    }
}

#[cfg(debug_assertions)]
mod frees {
    use std::cell::Cell;

    thread_local! {
        static FREES: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
    }

    pub(super) fn add(bytes: usize) {
        // A thread that is ending may have lost its counter, and is asked no more.
        let _ = FREES.try_with(|frees| {
            let (count, sum) = frees.get();
            frees.set((count + 1, sum + bytes as u64));
        });
    }

    /// Allocations that this thread has freed, and their bytes as they were asked for: proves that work is left to
    /// other threads. Counted in builds with debug assertions only.
    pub fn frees_of_this_thread() -> (u64, u64) {
        FREES.get()
    }
}

#[cfg(debug_assertions)]
pub use frees::frees_of_this_thread;

/// Adds what a thread has counted to the sums that others read.
fn tell(bytes: i64) {
    let followed = FOLLOWED.try_with(Cell::get).unwrap_or(ptr::null());
    // SAFETY: `follow` has a reference to this sum, and takes the pointer away before that ends.
    let Some(sum) = (unsafe { followed.as_ref() }) else {
        PROCESS.fetch_add(bytes, Ordering::Relaxed);
        return;
    };
    // Eviction subtracts the sum from the process' counter. In this order, that difference is never too large.
    for counter in if bytes > 0 { [sum, &PROCESS] } else { [&PROCESS, sum] } {
        counter.fetch_add(bytes, Ordering::Release);
    }
}

#[inline]
fn count(bytes: i64) {
    // A thread that is ending may have lost its counter; then the process counter takes it directly.
    let counted = THREAD.try_with(|thread| {
        let sum = thread.get() + bytes;
        if sum.abs() < FLUSH_BYTES {
            thread.set(sum);
        } else {
            thread.set(0);
            tell(sum);
        }
    });
    if counted.is_err() {
        PROCESS.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// Counts a place of the own slabs, unless the program counts no other memory.
#[inline]
fn count_place(bytes: i64) {
    if *IS_COUNTING {
        count(bytes);
    }
}

fn counted(layout: Layout) -> i64 {
    i64::try_from(size_class(layout.size().max(layout.align()))).expect("no layout is larger")
}

/// Counts what passes through and leaves the work to `A`.
#[derive(Debug, Default)]
pub struct CountingAllocator<A>(pub A);

// SAFETY: every call goes to `A` with the same arguments, and what `A` returns is returned; counting touches no
// memory but its counters and neither allocates nor panics.
unsafe impl<A: GlobalAlloc> GlobalAlloc for CountingAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller keeps the contract, which is the same.
        let memory = unsafe { self.0.alloc(layout) };
        if !memory.is_null() {
            count(counted(layout));
        }
        memory
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller keeps the contract, which is the same.
        let memory = unsafe { self.0.alloc_zeroed(layout) };
        if !memory.is_null() {
            count(counted(layout));
        }
        memory
    }

    #[inline]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        count(-counted(layout));
        #[cfg(debug_assertions)]
        frees::add(layout.size());
        // SAFETY: the caller keeps the contract, which is the same.
        unsafe { self.0.dealloc(memory, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller keeps the contract, which is the same.
        let moved = unsafe { self.0.realloc(memory, layout, bytes) };
        if !moved.is_null() {
            let new = size_class(bytes.max(layout.align()));
            count(i64::try_from(new).expect("no layout is larger") - counted(layout));
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use std::alloc::System;

    use super::*;

    static ALLOCATOR: CountingAllocator<System> = CountingAllocator(System);

    /// Nobody else in this test process counts, so the sums are exact but for the threshold.
    #[test]
    fn what_is_freed_is_no_longer_counted() {
        let allocator = CountingAllocator(System);
        let layout = Layout::from_size_align(1 << 20, 8).unwrap();
        // SAFETY: the layouts have a size, and what is freed is what was allocated, with its layout.
        unsafe {
            let before = used_bytes();
            let memory = allocator.alloc(layout);
            assert_eq!(used_bytes() - before, 1 << 20);
            let memory = allocator.realloc(memory, layout, 2 << 20);
            assert_eq!(used_bytes() - before, 2 << 20);
            allocator.dealloc(memory, Layout::from_size_align(2 << 20, 8).unwrap());
            assert_eq!(used_bytes(), before);
        }
    }

    #[test]
    fn a_thread_can_be_followed() {
        let layout = Layout::from_size_align(1 << 20, 8).unwrap();
        let sum = AtomicI64::new(3 << 20);
        // SAFETY: the layout has a size, and what is freed is what was allocated, with its layout.
        unsafe {
            for left in [2, 1, 0] {
                let memory = ALLOCATOR.alloc(layout);
                follow(&sum, || ALLOCATOR.dealloc(memory, layout));
                assert_eq!(sum.load(Ordering::Relaxed), left << 20);
            }
        }
    }

    #[test]
    fn estimates_are_no_higher_than_what_is_in_use() {
        let layout = Layout::from_size_align(1 << 20, 8).unwrap();
        // SAFETY: the layout has a size, and what is freed is what was allocated, with its layout.
        let memory = unsafe { ALLOCATOR.alloc(layout) };
        assert_eq!(plausible(1 << 19, 0), 1 << 19);
        assert_eq!(plausible(1 << 19, 3 << 18), 1 << 18);
        assert!(plausible(usize::MAX, 0) < 1 << 30);
        // SAFETY: as above.
        unsafe { ALLOCATOR.dealloc(memory, layout) };
    }

    #[test]
    fn jemalloc_knows_what_it_is_asked_for() {
        assert!(give_back_in_background(true));
        give_back_now();
        assert!(give_back_in_background(false));
    }

    #[test]
    fn a_thread_that_settles_leaves_nothing_uncounted() {
        let before = used_bytes();
        let layout = Layout::from_size_align(64, 8).unwrap();
        let thread = std::thread::spawn(move || {
            // SAFETY: the layout has a size, and what is freed is what was allocated, with its layout.
            unsafe {
                let (kept, freed) = (ALLOCATOR.alloc(layout), ALLOCATOR.alloc(layout));
                ALLOCATOR.dealloc(freed, layout);
                settle();
                kept.expose_provenance()
            }
        });
        let address = thread.join().unwrap();
        assert_eq!(used_bytes() - before, 64);
        // SAFETY: it was allocated with this layout, by a thread that has ended.
        unsafe { ALLOCATOR.dealloc(std::ptr::with_exposed_provenance_mut(address), layout) };
        assert_eq!(used_bytes(), before);
    }
}
