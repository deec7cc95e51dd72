//! Pointers without alignment, so that buckets and entries need no padding.

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::ptr::{self, NonNull};

use crate::defrag::Mover;

/// A pointer in 6 bytes. Linux maps memory above 2^48 only for a process that asks for such an address.
#[derive(Clone, Copy)]
#[repr(C, packed)]
pub(super) struct Address {
    low: u32,
    high: u16,
}

impl Address {
    #[inline]
    pub(super) fn of<T>(pointer: NonNull<T>) -> Address {
        let address = pointer.as_ptr().expose_provenance() as u64;
        let high = u16::try_from(address >> 32).expect("an address has 48 bits");
        Address { low: address as u32, high }
    }

    #[inline]
    pub(super) fn number(self) -> usize {
        (u64::from(self.high) << 32 | u64::from(self.low)) as usize
    }

    #[inline]
    pub(super) fn get<T>(self) -> NonNull<T> {
        // SAFETY: `of` has kept all bits of a pointer that was not null.
        unsafe { NonNull::new_unchecked(ptr::with_exposed_provenance_mut(self.number())) }
    }
}

/// A `Box` without alignment. An enum of such boxes takes 9 bytes instead of 16.
#[repr(C, packed)]
pub(crate) struct PackedBox<T>(NonNull<T>, PhantomData<T>);

// SAFETY: the value is owned as by a `Box`.
unsafe impl<T: Send> Send for PackedBox<T> {}
// SAFETY: as above.
unsafe impl<T: Sync> Sync for PackedBox<T> {}

impl<T> PackedBox<T> {
    pub(crate) fn new(value: T) -> PackedBox<T> {
        PackedBox(NonNull::from(Box::leak(Box::new(value))), PhantomData)
    }
}

impl<T: Default> PackedBox<T> {
    /// Defragments the box itself, not the allocations of its value.
    pub(crate) fn defrag_box(&mut self, mover: &mut Mover<'_>) {
        if mover.wants(&**self) {
            *self = PackedBox::new(std::mem::take(&mut **self));
        }
    }
}

impl<T> Deref for PackedBox<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        // SAFETY: the value lives until `drop`, and is borrowed with `self`.
        unsafe { &*self.0.as_ptr() }
    }
}

impl<T> DerefMut for PackedBox<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: as in `deref`, borrowed uniquely.
        unsafe { &mut *self.0.as_ptr() }
    }
}

impl<T> Drop for PackedBox<T> {
    fn drop(&mut self) {
        // SAFETY: `new` has leaked this box.
        drop(unsafe { Box::from_raw(self.0.as_ptr()) });
    }
}

impl<T: Clone> Clone for PackedBox<T> {
    fn clone(&self) -> PackedBox<T> {
        PackedBox::new(T::clone(self))
    }
}

impl<T: std::fmt::Debug> std::fmt::Debug for PackedBox<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        T::fmt(self, f)
    }
}
