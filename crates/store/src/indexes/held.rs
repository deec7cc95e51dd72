//! Counts the memory that running queries hold. Eviction leaves that memory out: evicting a key makes a view copy that key.

use std::sync::atomic::{AtomicUsize, Ordering};

static BYTES: AtomicUsize = AtomicUsize::new(0);

/// The sum of all [`Held`] of the process.
#[inline]
pub fn held_bytes() -> usize {
    BYTES.load(Ordering::Relaxed)
}

/// A share of that sum, until this value is dropped.
#[derive(Debug, Default)]
pub struct Held(usize);

impl Held {
    pub fn bytes(&self) -> usize {
        self.0
    }

    pub fn set(&mut self, bytes: usize) {
        // The sum wraps around to a decrease.
        BYTES.fetch_add(
            bytes.wrapping_sub(std::mem::replace(&mut self.0, bytes)),
            Ordering::Relaxed,
        );
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.set(0);
    }
}
