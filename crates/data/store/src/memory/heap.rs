//! The allocator of entries and elements: slabs with finer size classes than those of jemalloc.
//!
//! ```text
//!   allocate, free ──▶ cache of the thread ── a batch ──▶ class (locked) ── a slab ──▶ pages
//!
//!   slab   ┌ header ┬ place ┬ place ┬ ... ┬ never used ... ┐   aligned to its size, so a place finds its header
//!          └────────┴───────┴───────┴─────┴────────────────┘
//! ```
//!
//! Invariants
//! - A place belongs to a caller, to the cache of one thread, or to its slab. Any thread may free it.
//! - A header is read and written only under the lock of its class. No slab goes back to the system under that lock.
//! - A slab is the current slab of its class, or in `partial`, or full. An empty slab leaves its class at once.
//! - `used_memory` counts the places of callers only.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::allocation::size_class;

use super::memcheck;
use super::pages::{self, SLAB_BYTES};

/// Longer allocations are left to the allocator of the program.
const PLACE_BYTES_MAX: usize = 2048;
/// Size classes are this far apart up to 256 bytes. Above that, each doubling has 16 classes.
const STEP_BYTES: usize = 4;
const CLASS_COUNT: usize = 111;
/// A cache exchanges at most this many places with a class at once, and at most this many bytes. It holds up to two batches.
const BATCH_PLACES_MAX: usize = 32;
const BATCH_BYTES_MAX: usize = 8192;
const HEADER_BYTES: usize = size_of::<Header>().next_multiple_of(64);
/// The size of the free list's link, which is stored at the start of each free place.
const LINK_BYTES: usize = size_of::<usize>();

/// Bytes of a place, by class. The smallest place holds the link of a free list.
static PLACE_BYTES: [usize; CLASS_COUNT] = {
    let (mut all, mut class) = ([LINK_BYTES; CLASS_COUNT], 1);
    while class < CLASS_COUNT {
        let bytes = all[class - 1];
        all[class] = bytes + if bytes < 256 { STEP_BYTES } else { 1 << (bytes.ilog2() - 4) };
        class += 1;
    }
    assert!(all[CLASS_COUNT - 1] == PLACE_BYTES_MAX);
    all
};

/// The class of a size, by steps.
static CLASS_OF: [u8; PLACE_BYTES_MAX / STEP_BYTES + 1] = {
    let (mut all, mut steps) = ([0; _], 1);
    while steps < all.len() {
        let class = all[steps - 1];
        all[steps] = class + (PLACE_BYTES[class as usize] < steps * STEP_BYTES) as u8;
        steps += 1;
    }
    all
};

static CLASSES: [Mutex<Class>; CLASS_COUNT] = [const { Mutex::new(Class::new()) }; _];
/// Bytes of the places that callers and caches hold.
static TAKEN_BYTES: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static CACHE: Cache = const {
        Cache { lists: [const { FreeList::new() }; _], is_on: Cell::new(true) }
    };
}

#[inline]
fn class_of(bytes: usize) -> Option<usize> {
    (bytes <= PLACE_BYTES_MAX).then(|| usize::from(CLASS_OF[bytes.div_ceil(STEP_BYTES)]))
}

fn large_layout(bytes: usize) -> Layout {
    Layout::from_size_align(bytes, 8).expect("entries and elements are shorter than 8 GiB")
}

/// Bytes that an allocation of `bytes` takes.
pub(crate) fn rounded(bytes: usize) -> usize {
    class_of(bytes).map_or_else(|| size_class(bytes), |class| PLACE_BYTES[class])
}

/// Uninitialised memory. It is aligned to 4, and to 8 if `bytes` is a multiple of 8.
pub(crate) fn allocate(bytes: usize) -> NonNull<u8> {
    let Some(class) = class_of(bytes) else {
        let layout = large_layout(bytes);
        // SAFETY: the layout has a size.
        return NonNull::new(unsafe { alloc(layout) })
            .unwrap_or_else(|| handle_alloc_error(layout));
    };
    super::count_place(PLACE_BYTES[class] as i64);
    // A thread that is ending may have lost its cache.
    let place = CACHE
        .try_with(|cache| {
            let list = &cache.lists[class];
            list.pop().unwrap_or_else(|| refill(class, list, cache.batch(class)))
        })
        .unwrap_or_else(|_| refill(class, &FreeList::new(), 0));
    memcheck::allocated(place, bytes);
    place
}

/// # Safety
/// `memory` is from [`allocate`] with the same `bytes`, and is not used again.
pub(crate) unsafe fn free(memory: NonNull<u8>, bytes: usize) {
    let Some(class) = class_of(bytes) else {
        // SAFETY: `allocate` has used this layout.
        return unsafe { dealloc(memory.as_ptr(), large_layout(bytes)) };
    };
    memcheck::freed(memory);
    super::count_place(-(PLACE_BYTES[class] as i64));
    #[cfg(debug_assertions)]
    super::frees::add(bytes);
    let cached = CACHE.try_with(|cache| {
        let list = &cache.lists[class];
        // SAFETY: the caller gives up a place of this class.
        unsafe { list.push(memory) };
        let places = list.length.get();
        let is_full =
            places > 2 * BATCH_PLACES_MAX || places * PLACE_BYTES[class] > 2 * BATCH_BYTES_MAX;
        if is_full || !cache.is_on.get() {
            drain(class, list, cache.batch(class));
        }
    });
    if cached.is_err() {
        let list = FreeList::new();
        // SAFETY: as above.
        unsafe { list.push(memory) };
        drain(class, &list, 0);
    }
}

/// Whether this allocation lies in a slab that is worth emptying. `None`: it is too long for these slabs.
pub(super) fn is_sparse(memory: NonNull<u8>, bytes: usize) -> Option<bool> {
    let class = class_of(bytes)?;
    let (mut state, slab, places) = (lock(class), Slab::of(memory), places_of(class));
    let is_sparse = |taken, places| (places - taken) * super::SPARSE_ONE_IN > places;
    Some(
        is_sparse(state.taken, state.slabs * places)
            && state.partial.contains(&slab)
            && is_sparse(state.header(slab).taken, places),
    )
}

pub(super) fn taken_bytes() -> usize {
    TAKEN_BYTES.load(Ordering::Relaxed)
}

/// Returns the cached places of this thread, each of which may keep a slab alive.
pub(crate) fn flush_cache() {
    let _ = CACHE.try_with(Cache::flush);
}

/// Switches the cache of this thread on or off.
pub(super) fn use_cache(is_on: bool) {
    flush_cache();
    let _ = CACHE.try_with(|cache| cache.is_on.set(is_on));
}

/// Free places of one class. Each place begins with the address of the next.
struct FreeList {
    first: Cell<Option<NonNull<u8>>>,
    length: Cell<usize>,
}

impl FreeList {
    const fn new() -> FreeList {
        FreeList { first: Cell::new(None), length: Cell::new(0) }
    }

    /// # Safety
    /// The place is of the list's class, and has no other owner.
    #[inline]
    unsafe fn push(&self, place: NonNull<u8>) {
        memcheck::permit(place, LINK_BYTES);
        // SAFETY: every place has room for an address.
        unsafe { place.cast().write_unaligned(self.first.replace(Some(place))) };
        memcheck::forbid(place, LINK_BYTES);
        self.length.update(|length| length + 1);
    }

    #[inline]
    fn pop(&self) -> Option<NonNull<u8>> {
        let place = self.first.get()?;
        memcheck::permit(place, LINK_BYTES);
        // SAFETY: `push` has written the link, and the list has owned the place since.
        self.first.set(unsafe { place.cast().read_unaligned() });
        memcheck::forbid(place, LINK_BYTES);
        self.length.update(|length| length - 1);
        Some(place)
    }
}

struct Cache {
    lists: [FreeList; CLASS_COUNT],
    is_on: Cell<bool>,
}

impl Cache {
    fn batch(&self, class: usize) -> usize {
        let places = BATCH_PLACES_MAX.min(BATCH_BYTES_MAX / PLACE_BYTES[class]);
        if self.is_on.get() { places } else { 0 }
    }

    fn flush(&self) {
        let filled = self.lists.iter().enumerate().filter(|(_, list)| list.length.get() > 0);
        filled.for_each(|(class, list)| drain(class, list, 0));
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.flush();
    }
}

/// Takes one place for the caller, and `more` places for the list.
#[cold]
fn refill(class: usize, list: &FreeList, more: usize) -> NonNull<u8> {
    TAKEN_BYTES.fetch_add((more + 1) * PLACE_BYTES[class], Ordering::Relaxed);
    let mut state = lock(class);
    for _ in 0..more {
        // SAFETY: the class has just given the place up.
        unsafe { list.push(state.take(class)) };
    }
    state.take(class)
}

/// Returns places to their slabs until the list has `kept` places.
#[cold]
fn drain(class: usize, list: &FreeList, kept: usize) {
    let places = list.length.get() - kept;
    TAKEN_BYTES.fetch_sub(places * PLACE_BYTES[class], Ordering::Relaxed);
    let mut state = lock(class);
    for place in std::iter::from_fn(|| list.pop()).take(places) {
        // SAFETY: the list has owned this place of the class.
        if let Some(empty) = unsafe { state.put(class, place) } {
            drop(state);
            // SAFETY: no place of the slab is taken, and its class has forgotten it.
            unsafe { pages::release(empty.0) };
            state = lock(class);
        }
    }
}

fn lock(class: usize) -> MutexGuard<'static, Class> {
    CLASSES[class].lock().unwrap_or_else(PoisonError::into_inner)
}

fn places_of(class: usize) -> usize {
    (SLAB_BYTES - HEADER_BYTES) / PLACE_BYTES[class]
}

/// The address of a slab.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Slab(usize);

impl Slab {
    fn of(place: NonNull<u8>) -> Slab {
        Slab(place.addr().get() & !(SLAB_BYTES - 1))
    }

    fn at(self, offset: usize) -> NonNull<u8> {
        NonNull::new(ptr::with_exposed_provenance_mut(self.0 + offset)).expect("a slab is mapped")
    }
}

struct Header {
    /// Places that were taken and have come back. While there are none, the taken places are the first of the slab.
    free: FreeList,
    taken: usize,
}

impl Header {
    fn is_full(&self, class: usize) -> bool {
        HEADER_BYTES + (self.taken + 1) * PLACE_BYTES[class] > SLAB_BYTES
    }
}

/// The slabs of one size class.
struct Class {
    /// Serves allocations until it is full.
    current: Option<Slab>,
    /// The other slabs with room. The lowest is filled first, so that the others can run empty.
    partial: BTreeSet<Slab>,
    slabs: usize,
    /// Places, of all slabs.
    taken: usize,
}

impl Class {
    const fn new() -> Class {
        Class { current: None, partial: BTreeSet::new(), slabs: 0, taken: 0 }
    }

    /// `slab` is a slab of this class.
    fn header(&mut self, slab: Slab) -> &mut Header {
        // SAFETY: `next_slab` has written the header, and the borrow of the class proves that its lock is held.
        unsafe { slab.at(0).cast().as_mut() }
    }

    fn next_slab(&mut self) -> Slab {
        self.partial.pop_first().unwrap_or_else(|| {
            let slab = Slab(pages::acquire());
            memcheck::forbid(slab.at(HEADER_BYTES), SLAB_BYTES - HEADER_BYTES);
            // SAFETY: the slab is aligned, and has no other owner.
            unsafe { slab.at(0).cast().write(Header { free: FreeList::new(), taken: 0 }) };
            self.slabs += 1;
            slab
        })
    }

    #[inline]
    fn take(&mut self, class: usize) -> NonNull<u8> {
        let slab = self.current.unwrap_or_else(|| self.next_slab());
        let header = self.header(slab);
        let never_used = || slab.at(HEADER_BYTES + header.taken * PLACE_BYTES[class]);
        let place = header.free.pop().unwrap_or_else(never_used);
        header.taken += 1;
        self.current = (!header.is_full(class)).then_some(slab);
        self.taken += 1;
        place
    }

    /// Returns the slab of the place if that slab is now empty.
    ///
    /// # Safety
    /// The place is from [`take`](Self::take) of this class, and has no other owner.
    unsafe fn put(&mut self, class: usize, place: NonNull<u8>) -> Option<Slab> {
        self.taken -= 1;
        let slab = Slab::of(place);
        let header = self.header(slab);
        let was_full = header.is_full(class);
        // SAFETY: the caller gives the place up.
        unsafe { header.free.push(place) };
        header.taken -= 1;
        if header.taken == 0 {
            self.current.take_if(|current| *current == slab);
            self.partial.remove(&slab);
            self.slabs -= 1;
            return Some(slab);
        }
        if was_full {
            self.partial.insert(slab);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rng;
    use crate::defrag::{Mover, Tally};
    use crate::dict::Bytes;
    use crate::memory::Slabs;

    #[test]
    fn every_size_has_an_aligned_place_no_larger_than_in_jemalloc() {
        for bytes in 1..PLACE_BYTES_MAX + 20 {
            assert!((bytes..=size_class(bytes)).contains(&rounded(bytes)), "{bytes}");
            assert_eq!(rounded(bytes) % if bytes % 8 == 0 { 8 } else { 4 }, 0, "{bytes}");
        }
        assert_eq!([81, 84, 85, 257].map(rounded), [84, 84, 88, 272]);
    }

    #[test]
    fn threads_free_the_places_of_each_other() {
        let shared = Mutex::new(Vec::new());
        let work = |seed| {
            let mut rng = Rng::new(seed);
            for _ in 0..if cfg!(miri) { 2 } else { 40 } {
                let fresh = |_| {
                    let length = [0, 80, 1000, rng.index(1500), 3000][rng.index(5)];
                    let model = vec![rng.next_u64() as u8; length];
                    (Bytes::new(&model), model)
                };
                let mut own: Vec<_> = (0..if cfg!(miri) { 100 } else { 2000 }).map(fresh).collect();
                own.retain(|_| rng.below(3) > 0);
                std::mem::swap(&mut own, &mut shared.lock().unwrap());
                assert!(own.iter().all(|(bytes, model)| bytes.as_slice() == model));
            }
        };
        std::thread::scope(|scope| (1..4).for_each(|seed| drop(scope.spawn(move || work(seed)))));
    }

    /// No other test uses this size class.
    #[test]
    #[cfg_attr(miri, ignore = "asks jemalloc")]
    fn defragmentation_and_freeing_empty_the_slabs() {
        let class = class_of(1900).unwrap();
        let all = (0..100 * places_of(class)).map(|_| Bytes::new(&[7; 1896]));
        let mut kept: Vec<Bytes> = all.collect::<Vec<_>>().into_iter().step_by(4).collect();
        let (slabs, mut tally) = (Slabs::open().unwrap(), Tally::default());
        assert!(lock(class).slabs >= 100);
        kept.iter_mut().for_each(|bytes| bytes.defrag(&mut Mover::new(&slabs, &mut tally)));
        assert!(lock(class).slabs <= 28);
        assert!(kept.iter().all(|bytes| bytes.as_slice() == [7; 1896]));
        std::thread::spawn(|| drop(kept)).join().unwrap();
        assert_eq!(lock(class).slabs, 0);
    }
}
