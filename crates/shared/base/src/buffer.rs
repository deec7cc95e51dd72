//! Long strings that several owners share without a copy: the input of a client, the store, the log and replies.
//!
//! Invariant: shared bytes never change. An owner that edits them gets a copy, unless no other owner is left.

use std::ops::{Deref, Range};
use std::sync::Arc;

use crate::allocation::size_class;

/// Shorter strings are copied, which costs less than their own allocation and their own part of a write.
pub const SHARED_BYTES_MIN: usize = 8 << 10;

/// A part of a reference-counted allocation.
#[derive(Clone, Debug)]
pub struct Shared {
    allocation: Arc<Vec<u8>>,
    range: Range<usize>,
}

impl Shared {
    pub fn new(bytes: Vec<u8>) -> Shared {
        Shared { range: 0..bytes.len(), allocation: Arc::new(bytes) }
    }

    /// Drops the first `count` bytes.
    #[must_use]
    pub fn skip(mut self, count: usize) -> Shared {
        assert!(count <= self.len(), "only bytes of this part can be skipped");
        self.range.start += count;
        self
    }

    /// Shares `part`, if it lies in these bytes, and if a copy would take as much memory as the whole allocation.
    pub fn adopt(&self, part: &[u8]) -> Option<Shared> {
        let start = self.range.start + part.as_ptr().addr().checked_sub(self.as_ptr().addr())?;
        let range = start..start + part.len();
        (range.end <= self.range.end && size_class(self.capacity()) == size_class(part.len()))
            .then(|| Shared { allocation: Arc::clone(&self.allocation), range })
    }

    /// The bytes of the whole allocation.
    pub fn capacity(&self) -> usize {
        self.allocation.capacity()
    }

    /// The whole allocation, if this was its last owner.
    pub fn into_allocation(self) -> Option<Vec<u8>> {
        Arc::into_inner(self.allocation)
    }

    fn take_vec(&mut self) -> Vec<u8> {
        let Some(allocation) = Arc::get_mut(&mut self.allocation) else { return self.to_vec() };
        let (mut bytes, range) = (std::mem::take(allocation), std::mem::take(&mut self.range));
        bytes.truncate(range.end);
        bytes.drain(..range.start);
        bytes
    }
}

impl Deref for Shared {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.allocation[self.range.clone()]
    }
}

/// Bytes with one owner, or shared bytes.
#[derive(Clone, Debug)]
pub enum Buffer {
    Owned(Vec<u8>),
    Shared(Shared),
}

impl Buffer {
    /// The bytes for an edit. They are not shared afterwards.
    #[inline]
    pub fn make_mut(&mut self) -> &mut Vec<u8> {
        if let Buffer::Shared(shared) = self {
            *self = Buffer::Owned(shared.take_vec());
        }
        let Buffer::Owned(bytes) = self else { unreachable!("shared bytes were replaced above") };
        bytes
    }

    /// The whole allocation, unless it has other owners. Its length and content must stay.
    pub fn allocation_mut(&mut self) -> Option<&mut Vec<u8>> {
        match self {
            Buffer::Owned(bytes) => Some(bytes),
            Buffer::Shared(shared) => Arc::get_mut(&mut shared.allocation),
        }
    }

    pub fn as_shared(&self) -> Option<&Shared> {
        match self {
            Buffer::Owned(_) => None,
            Buffer::Shared(shared) => Some(shared),
        }
    }

    /// The bytes of the whole allocation.
    #[inline]
    pub fn capacity(&self) -> usize {
        match self {
            Buffer::Owned(bytes) => bytes.capacity(),
            Buffer::Shared(shared) => shared.capacity(),
        }
    }

    /// The whole allocation, if this was its last owner.
    pub fn into_allocation(self) -> Option<Vec<u8>> {
        match self {
            Buffer::Owned(bytes) => Some(bytes),
            Buffer::Shared(shared) => shared.into_allocation(),
        }
    }
}

impl Default for Buffer {
    fn default() -> Buffer {
        Buffer::Owned(Vec::new())
    }
}

impl From<Vec<u8>> for Buffer {
    #[inline]
    fn from(bytes: Vec<u8>) -> Buffer {
        Buffer::Owned(bytes)
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Buffer::Owned(bytes) => bytes,
            Buffer::Shared(shared) => shared,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(count: usize) -> Shared {
        Shared::new((0..count).map(|number| number as u8).collect())
    }

    #[test]
    fn a_part_is_adopted_only_if_that_costs_no_memory() {
        let (whole, other) = (numbers(100_000).skip(9), numbers(100_000));
        let part = &whole[30..99_000];
        assert!(std::ptr::eq(&*whole.adopt(part).unwrap(), part));
        assert!(whole.adopt(&whole[..50_000]).is_none());
        assert!(whole.adopt(&other).is_none() && other.adopt(&whole).is_none());
    }

    #[test]
    fn an_edit_reaches_no_other_owner_and_the_last_owner_keeps_the_allocation() {
        let whole = numbers(100_000);
        let (address, expected) = (whole.as_ptr(), whole[7..99_998].to_vec());
        let mut first = Buffer::Shared(whole.adopt(&whole[7..99_998]).unwrap());
        let mut last = first.clone();
        assert!(whole.into_allocation().is_none());
        first.make_mut()[0] = 0;
        assert!(*last.make_mut() == expected && first[1..] == expected[1..]);
        assert_eq!((first[0], last.as_ptr()), (0, address));
    }
}
