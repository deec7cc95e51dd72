//! Bytes behind one pointer: what listpacks and intsets are kept in.
//!
//! ```text
//!   ThinBytes ──▶ ┌ total u32 ┬ bytes ... ┬ spare ... ┐      as large as the total's size class
//!                 └───────────┴───────────┴───────────┘
//! ```
//!
//! The total counts itself, little-endian: that is how a listpack begins, so the run from there on is one.
//!
//! A `Vec<u8>` is 24 bytes; millions of small collections would pay for them, and for another allocation
//! to put them in. This is an [`Address`] of 6 bytes, which fit into the entry of the key.
//!
//! An entry can also lend a part of its own allocation to short bytes. They leave that room when their length changes.
//!
//! Invariants
//! - An own allocation is aligned to [`OWN_ALIGNMENT`], and a lent room is not.
//! - The allocation has the layout that [`layout`] gives for the length: so there is no capacity to be
//!   remembered, and what the size class has to spare is used before anything moves.
//! - So many bytes as the total says are initialised. Nobody outside this file can write the total.
//!
//! This module is one of the few with `unsafe`.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut, Range};
use std::ptr::NonNull;

use base::allocation::size_class;

const HEADER_BYTES: usize = size_of::<u32>();

/// The address of a lent room must not be a multiple of this.
pub const OWN_ALIGNMENT: usize = 4;

/// A pointer in 6 bytes. Linux maps memory above 2^48 only for a process that asks for such an address.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed)]
pub struct Address {
    low: u32,
    high: u16,
}

impl Address {
    #[inline]
    pub fn of<T>(pointer: NonNull<T>) -> Address {
        let address = pointer.as_ptr().expose_provenance() as u64;
        let high = u16::try_from(address >> 32).expect("an address has 48 bits");
        Address { low: address as u32, high }
    }

    #[inline]
    pub fn number(self) -> usize {
        (u64::from(self.high) << 32 | u64::from(self.low)) as usize
    }

    #[inline]
    pub fn get<T>(self) -> NonNull<T> {
        // SAFETY: `of` has kept all bits of a pointer that was not null.
        unsafe { NonNull::new_unchecked(std::ptr::with_exposed_provenance_mut(self.number())) }
    }
}

/// Owned bytes that grow and shrink, below 4 GiB.
pub struct ThinBytes {
    address: Address,
    owns: PhantomData<[u8]>,
}

/// Of the allocation for so many bytes.
fn layout(length: usize) -> Layout {
    Layout::from_size_align(size_class(HEADER_BYTES + length), OWN_ALIGNMENT)
        .expect("4 GiB fit an isize")
}

/// What is written in front of so many bytes.
fn total(length: usize) -> u32 {
    let total = u32::try_from(HEADER_BYTES + length);
    total.expect("a listpack or intset is shorter than 4 GiB").to_le()
}

impl ThinBytes {
    /// A copy of `bytes`.
    pub(crate) fn new(bytes: &[u8]) -> ThinBytes {
        ThinBytes::resized(bytes, bytes.len())
    }

    /// A copy of `bytes`, cut off or filled with zeros.
    #[inline]
    fn resized(bytes: &[u8], length: usize) -> ThinBytes {
        let (total, layout, copied) = (total(length), layout(length), length.min(bytes.len()));
        // SAFETY: the layout has at least the header's size.
        let memory = unsafe { alloc(layout) }.cast::<u32>();
        let memory = NonNull::new(memory).unwrap_or_else(|| handle_alloc_error(layout));
        // SAFETY: the allocation starts with an aligned u32, and has room for the bytes behind it.
        unsafe {
            memory.write(total);
            let to = memory.add(1).cast::<u8>();
            to.copy_from_nonoverlapping(NonNull::from(bytes).cast(), copied);
            to.add(copied).write_bytes(0, length - copied);
        }
        ThinBytes { address: Address::of(memory), owns: PhantomData }
    }

    /// Moves the total and the bytes into a lent room. When they leave the room or are dropped, the total there becomes 0.
    ///
    /// # Safety
    /// The room is as long as [`with_total`](Self::with_total). It stays valid, and nothing else writes to it, until its total is 0.
    #[inline]
    pub unsafe fn move_to(&mut self, room: NonNull<u8>) {
        assert!(!room.addr().get().is_multiple_of(OWN_ALIGNMENT), "the address marks a lent room");
        // SAFETY: the caller vouches for the room, which is other memory.
        unsafe { room.copy_from_nonoverlapping(self.memory().cast(), self.with_total().len()) };
        *self = ThinBytes { address: Address::of(room), owns: PhantomData };
    }

    #[inline]
    fn memory(&self) -> NonNull<u32> {
        self.address.get()
    }

    #[inline]
    fn is_in_lent_room(&self) -> bool {
        !self.address.number().is_multiple_of(OWN_ALIGNMENT)
    }

    #[inline]
    fn length(&self) -> usize {
        // SAFETY: the allocation starts with the total, which is at least its own size.
        unsafe { u32::from_le(self.memory().read_unaligned()) as usize - HEADER_BYTES }
    }

    #[inline]
    fn first(&self) -> NonNull<u8> {
        // SAFETY: the allocation is at least as long as the header.
        unsafe { self.memory().add(1).cast() }
    }

    /// Cuts the end off, or puts zeros there.
    pub(crate) fn resize(&mut self, length: usize) {
        let old = self.length();
        if self.is_in_lent_room() {
            if length != old {
                *self = ThinBytes::resized(self, length);
            }
            return;
        }
        let (total, from, to) = (total(length), layout(old), layout(length));
        if from != to {
            // SAFETY: allocated with the layout `from`; the new size is not 0.
            let memory = unsafe { realloc(self.memory().as_ptr().cast(), from, to.size()) };
            let memory = NonNull::new(memory).unwrap_or_else(|| handle_alloc_error(to));
            self.address = Address::of(memory);
        }
        // SAFETY: the allocation has room for `length` bytes behind the total; those up to the shorter
        // one are initialised, the others are written here.
        unsafe {
            self.memory().write(total);
            if length > old {
                self.first().add(old).write_bytes(0, length - old);
            }
        }
    }

    /// Takes `range` out; what follows moves up.
    pub(crate) fn cut(&mut self, range: Range<usize>) {
        let length = self.length() - range.len();
        self.copy_within(range.end.., range.start);
        self.resize(length);
    }

    /// The total and the bytes.
    #[inline]
    pub fn with_total(&self) -> &[u8] {
        // SAFETY: the total and so many bytes behind it are initialised, borrowed as long as `self`.
        unsafe {
            let first = self.memory().cast::<u8>().as_ptr();
            std::slice::from_raw_parts(first, HEADER_BYTES + self.length())
        }
    }

    /// Bytes of the own allocation.
    pub(crate) fn heap_bytes(&self) -> usize {
        if self.is_in_lent_room() { 0 } else { layout(self.length()).size() }
    }
}

impl Deref for ThinBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: that many initialised bytes follow the total, borrowed as long as `self`.
        unsafe { std::slice::from_raw_parts(self.first().as_ptr(), self.length()) }
    }
}

impl DerefMut for ThinBytes {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `deref`; `self` is borrowed uniquely.
        unsafe { std::slice::from_raw_parts_mut(self.first().as_ptr(), self.length()) }
    }
}

impl Drop for ThinBytes {
    fn drop(&mut self) {
        if self.is_in_lent_room() {
            // SAFETY: the room is valid until this write.
            return unsafe { self.memory().write_unaligned(0) };
        }
        // SAFETY: allocated with the layout of this very length.
        unsafe { dealloc(self.memory().as_ptr().cast(), layout(self.length())) }
    }
}

impl Clone for ThinBytes {
    fn clone(&self) -> ThinBytes {
        ThinBytes::new(self)
    }
}

impl PartialEq for ThinBytes {
    fn eq(&self, other: &ThinBytes) -> bool {
        **self == **other
    }
}

impl Eq for ThinBytes {}

impl std::fmt::Debug for ThinBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Resize(usize),
        Cut(usize, usize),
        Fill(usize, u8),
        Clone,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0usize..700).prop_map(Step::Resize),
            (0usize..700, 0usize..80).prop_map(|(at, count)| Step::Cut(at, count)),
            (0usize..700, any::<u8>()).prop_map(|(at, byte)| Step::Fill(at, byte)),
            Just(Step::Clone),
        ]
    }

    proptest! {
        #[test]
        fn behaves_like_a_vec(steps in prop::collection::vec(step(), 1..60)) {
            let (mut thin, mut model) = (ThinBytes::new(b"start"), b"start".to_vec());
            for step in steps {
                match step {
                    Step::Resize(length) => {
                        thin.resize(length);
                        model.resize(length, 0);
                    }
                    Step::Cut(at, count) => {
                        let start = at.min(model.len());
                        let end = (start + count).min(model.len());
                        thin.cut(start..end);
                        model.drain(start..end);
                    }
                    Step::Fill(at, byte) => {
                        let start = at.min(model.len());
                        thin[start..].fill(byte);
                        model[start..].fill(byte);
                    }
                    Step::Clone => thin = thin.clone(),
                }
                prop_assert_eq!(&*thin, model.as_slice());
                let run = thin.with_total();
                prop_assert_eq!(&run[..4], &u32::try_from(run.len()).unwrap().to_le_bytes());
                prop_assert_eq!(&run[4..], model.as_slice());
                prop_assert!(thin.heap_bytes() >= run.len());
            }
        }
    }

    #[test]
    fn takes_six_bytes_without_alignment() {
        assert_eq!((size_of::<ThinBytes>(), align_of::<ThinBytes>()), (6, 1));
    }
}
