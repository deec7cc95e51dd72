//! A heap block of bytes behind a pointer of 6 bytes.
//!
//! ```text
//!   Block ──▶ ┌ length u32 ┬ bytes ... ┐      one allocation, aligned to 4
//!             └────────────┴───────────┘
//! ```
//!
//! `Box<[u8]>` is 16 bytes and would not fit a cell of a table; this one keeps its length in front of its
//! bytes. It is one of the few modules with `unsafe`, so that what is built on it needs none.

use std::ptr::NonNull;

use wire::thin::Address;

use crate::defrag::Mover;
use crate::memory::heap;

const HEADER_BYTES: usize = size_of::<u32>();

/// Owned bytes behind a thin pointer.
pub(super) struct Block(Address);

impl Block {
    /// The parts one after the other. Panics above 4 GiB in all: an argument of a command is smaller.
    pub(super) fn concat(parts: &[&[u8]]) -> Block {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let header = u32::try_from(length).expect("a block is shorter than 4 GiB");
        let memory = heap::allocate(HEADER_BYTES + length).cast::<u32>();
        // SAFETY: the allocation starts with an aligned u32, `length` bytes follow it, and the parts,
        // which are other memory, fill them exactly.
        unsafe {
            memory.write(header);
            let mut to = memory.add(1).cast::<u8>();
            for part in parts {
                to.copy_from_nonoverlapping(NonNull::from(*part).cast(), part.len());
                to = to.add(part.len());
            }
        }
        Block(Address::of(memory))
    }

    #[inline]
    fn header(&self) -> NonNull<u32> {
        self.0.get()
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        // SAFETY: `concat` wrote the header and nobody changes it.
        unsafe { self.header().read() as usize }
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        // SAFETY: `len` initialised bytes follow the header, borrowed as long as `self`.
        unsafe { std::slice::from_raw_parts(self.header().add(1).cast().as_ptr(), self.len()) }
    }

    #[inline]
    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `bytes`; `self` is borrowed uniquely.
        unsafe { std::slice::from_raw_parts_mut(self.header().add(1).cast().as_ptr(), self.len()) }
    }

    pub(super) fn defrag(&mut self, mover: &mut Mover<'_>) {
        // SAFETY: `concat` wrote the header, borrowed as long as `self`.
        if mover.wants_place(unsafe { self.header().as_ref() }, self.heap_bytes()) {
            *self = Block::concat(&[self.bytes()]);
        }
    }

    /// Bytes asked of the allocator.
    pub(super) fn heap_bytes(&self) -> usize {
        HEADER_BYTES + self.len()
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        // SAFETY: allocated in `concat` with this size.
        unsafe { heap::free(self.0.get(), self.heap_bytes()) }
    }
}
