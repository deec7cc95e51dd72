//! How much of the slabs is unused, and which allocations keep a sparse slab alive: for jemalloc and for [`heap`].
//!
//! A slab of jemalloc is a few pages with allocations of one size class, up to 14 KiB. It goes back to the system only when all of them are
//! freed.
//!
//! The names and structures are those of jemalloc 5.4: `src/ctl.c` and `include/jemalloc/internal/inspect.h`.

use std::ffi::{CStr, c_uint, c_void};
use std::marker::PhantomData;
use std::ptr::{self, NonNull};

use tikv_jemalloc_sys::{mallctl, mallctlbymib, mallctlnametomib};

use super::{SPARSE_ONE_IN, heap, pages};

/// Memory by the allocator's own count (bytes).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    /// In allocations.
    pub allocated: u64,
    /// In pages that hold allocations.
    pub active: u64,
}

impl Usage {
    /// Takes some tens of microseconds. `None`: the program does not count its allocations.
    pub fn now() -> Option<Usage> {
        if super::used_bytes() == 0 {
            return None;
        }
        // SAFETY: `epoch` takes and returns a `uint64_t`, the others return a `size_t`.
        let (allocated, active) = unsafe {
            exchange(c"epoch", Some(1_u64))?;
            (
                exchange::<usize>(c"stats.allocated", None)?,
                exchange::<usize>(c"stats.active", None)?,
            )
        };
        let (allocated, active) = (allocated + heap::taken_bytes(), active + pages::active_bytes());
        Some(Usage { allocated: allocated as u64, active: active as u64 })
    }

    /// Bytes of active pages that hold nothing.
    pub fn wasted(self) -> u64 {
        self.active.saturating_sub(self.allocated)
    }
}

/// Reads a value of jemalloc, and writes `new` in its place.
///
/// # Safety
/// `T` is the type that jemalloc documents for the name.
unsafe fn exchange<T: Copy + Default>(name: &CStr, mut new: Option<T>) -> Option<T> {
    let (mut old, mut bytes) = (T::default(), size_of::<T>());
    let (new, new_bytes) = match &mut new {
        Some(new) => (ptr::from_mut(new).cast(), size_of::<T>()),
        None => (ptr::null_mut(), 0),
    };
    // SAFETY: both pointers are to values of the given size, and the caller vouches for their type.
    let status =
        unsafe { mallctl(name.as_ptr(), (&raw mut old).cast(), &raw mut bytes, new, new_bytes) };
    (status == 0).then_some(old)
}

/// A question to jemalloc about an address. Its name is looked up once.
#[derive(Debug)]
struct Question {
    mib: [usize; 4],
    length: usize,
}

impl Question {
    fn named(name: &CStr) -> Option<Question> {
        let (mut mib, mut length) = ([0; 4], 4);
        // SAFETY: `mib` has room for `length` numbers.
        let status = unsafe { mallctlnametomib(name.as_ptr(), mib.as_mut_ptr(), &raw mut length) };
        (status == 0).then_some(Question { mib, length })
    }

    /// # Safety
    /// `T` is the type of the answer, and the question may be asked of this address.
    unsafe fn ask<T: Default>(&self, mut address: *const c_void) -> Option<T> {
        let (mut answer, mut bytes) = (T::default(), size_of::<T>());
        // SAFETY: both pointers are to values of the given size; the caller vouches for the rest.
        let status = unsafe {
            mallctlbymib(
                self.mib.as_ptr(),
                self.length,
                (&raw mut answer).cast(),
                &raw mut bytes,
                (&raw mut address).cast(),
                size_of_val(&address),
            )
        };
        (status == 0).then_some(answer)
    }
}

/// The answer of `experimental.utilization.batch_query` for one address. A large allocation has one place, which is not free.
#[repr(C)]
#[derive(Default)]
struct Utilization {
    free: usize,
    places: usize,
    bytes: usize,
}

/// Tells which allocations should move.
///
/// While it lives, its thread allocates and frees without its cache. The cache would hand out the very place that was just left;
/// without it a copy goes into the oldest slab that has room.
#[derive(Debug)]
pub struct Slabs {
    arena: Question,
    utilization: Question,
    had_cache: bool,
    of_one_thread: PhantomData<*const ()>,
}

impl Slabs {
    /// `None`: this jemalloc does not tell.
    pub fn open() -> Option<Slabs> {
        let arena = Question::named(c"arenas.lookup")?;
        let utilization = Question::named(c"experimental.utilization.batch_query")?;
        let had_cache = use_cache(false)?;
        heap::use_cache(false);
        Some(Slabs { arena, utilization, had_cache, of_one_thread: PhantomData })
    }

    /// As [`is_sparse`](Self::is_sparse) for an allocation of [`heap`], which begins with `first`.
    pub(crate) fn is_sparse_place<T>(&self, first: &T, bytes: usize) -> bool {
        heap::is_sparse(NonNull::from(first).cast(), bytes).unwrap_or_else(|| self.is_sparse(first))
    }

    /// Whether `value` lies in a slab that is worth emptying. No for memory that is not jemalloc's.
    ///
    /// jemalloc does not say which slab takes the next allocation. So each pass moves the values of that slab in vain.
    pub fn is_sparse<T: ?Sized>(&self, value: &T) -> bool {
        if size_of_val(value) == 0 {
            return false;
        }
        let address = ptr::from_ref(value).cast::<c_void>();
        // SAFETY: `arenas.lookup` answers an `unsigned`, and fails for an address that jemalloc does not know. One that it knows is
        // in an allocation that `value` keeps alive, which is what the query needs.
        let found = unsafe {
            self.arena
                .ask::<c_uint>(address)
                .and_then(|_| self.utilization.ask::<Utilization>(address))
        };
        found.is_some_and(|slab| slab.free * SPARSE_ONE_IN > slab.places)
    }
}

impl Drop for Slabs {
    fn drop(&mut self) {
        use_cache(self.had_cache);
        heap::use_cache(true);
    }
}

/// Switches the cache of this thread on or off; whether it was on.
fn use_cache(is_on: bool) -> Option<bool> {
    // SAFETY: this name takes and returns a C `bool`.
    unsafe { exchange(c"thread.tcache.enabled", Some(is_on)) }
}

#[cfg(test)]
mod tests {
    use std::alloc::{GlobalAlloc, Layout};

    use tikv_jemallocator::Jemalloc;

    use super::*;

    #[test]
    fn only_allocations_in_sparse_slabs_should_move() {
        let slabs = Slabs::open().unwrap();
        let (small, large) = (Layout::new::<[u8; 448]>(), Layout::new::<[u8; 1 << 20]>());
        // SAFETY: the layouts have a size, only zeroed memory that is not freed yet is borrowed, and each allocation is freed once.
        unsafe {
            let mut all: Vec<*mut u8> = (0..6400).map(|_| Jemalloc.alloc_zeroed(small)).collect();
            let sparse = |all: &[*mut u8]| all.iter().filter(|at| slabs.is_sparse(&***at)).count();
            assert_eq!(sparse(&all), 0, "all slabs are full");
            let mut number = 0;
            for freed in all.extract_if(.., |_| (number % 2 == 0, number += 1).0) {
                Jemalloc.dealloc(freed, small);
            }
            assert_eq!(sparse(&all), 3200);
            all.into_iter().for_each(|memory| Jemalloc.dealloc(memory, small));

            let memory = Jemalloc.alloc_zeroed(large);
            assert!(!slabs.is_sparse(&*memory) && !slabs.is_sparse(&*memory.add(1 << 19)));
            Jemalloc.dealloc(memory, large);
        }
        let on_stack = 7;
        assert!(!slabs.is_sparse(&on_stack) && !slabs.is_sparse("constant"));
        assert!(!slabs.is_sparse(&*Box::new(7)) && !slabs.is_sparse(Vec::<u8>::new().as_slice()));
    }

    #[test]
    fn the_cache_of_the_thread_comes_back() {
        drop(Slabs::open().unwrap());
        assert_eq!(use_cache(true), Some(true));
    }
}
