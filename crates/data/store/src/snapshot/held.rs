//! What a snapshot takes in memory until it is written: copies, and removed data that only the image needs.
//!
//! `maxmemory` is for data, so the owner of the store must be able to tell this apart from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::graveyard::Graveyard;
use crate::slots::Slots;

/// The sum of all that is held (bytes), shared with the threads that let it go.
#[derive(Clone, Debug, Default)]
pub struct SnapshotMemory(Arc<AtomicUsize>);

/// Memory that counts until this is dropped.
#[derive(Debug)]
pub struct Held {
    bytes: usize,
    sum: SnapshotMemory,
}

impl SnapshotMemory {
    pub fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts `bytes` from now on.
    pub fn hold(&self, bytes: usize) -> Held {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Held { bytes, sum: self.clone() }
    }
}

impl Held {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn resize(&mut self, bytes: usize) {
        // An atomic addition wraps around, so it subtracts as well.
        self.sum.0.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        self.bytes = bytes;
    }
}

impl Held {
    /// The snapshot has no more need of these tables, whose memory this is: they wait to be freed from now on.
    pub(crate) fn bury(self, slots: Slots, graveyard: &Graveyard) {
        let (keys, bytes) = (slots.len(), self.bytes);
        drop(self);
        graveyard.bury(slots, keys, bytes);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.sum.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_counts_as_long_as_it_is_held() {
        let memory = SnapshotMemory::default();
        let (first, mut second) = (memory.hold(100), memory.hold(10));
        assert_eq!((memory.bytes(), first.bytes()), (110, 100));
        second.resize(50);
        second.resize(20);
        assert_eq!(memory.bytes(), 120);
        drop(first);
        assert_eq!(memory.bytes(), 20);
        drop(second);
        assert_eq!(memory.bytes(), 0);
    }
}
