//! The allocator of the program: jemalloc, with a count of the bytes in use for INFO and `maxmemory`.
//!
//! An allocator is compiled with the optimisation of the crate that declares it. In `cli`, which tests leave unoptimised,
//! the allocator would take up to a fifth of a test's CPU time.

use store::memory::CountingAllocator;
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: CountingAllocator<Jemalloc> = CountingAllocator(Jemalloc);
