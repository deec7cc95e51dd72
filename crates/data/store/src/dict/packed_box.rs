//! A box in 6 bytes without alignment, so that entries need no padding.

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;

use wire::thin::Address;

use crate::defrag::Mover;

/// An enum of such boxes takes 7 bytes instead of 16.
pub(crate) struct PackedBox<T>(Address, PhantomData<T>);

impl<T> PackedBox<T> {
    pub(crate) fn new(value: T) -> PackedBox<T> {
        PackedBox(Address::of(NonNull::from(Box::leak(Box::new(value)))), PhantomData)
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
        unsafe { self.0.get().as_ref() }
    }
}

impl<T> DerefMut for PackedBox<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: as in `deref`, borrowed uniquely.
        unsafe { self.0.get().as_mut() }
    }
}

impl<T> Drop for PackedBox<T> {
    fn drop(&mut self) {
        // SAFETY: `new` has leaked this box.
        drop(unsafe { Box::from_raw(self.0.get::<T>().as_ptr()) });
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
