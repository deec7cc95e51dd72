//! Counts the memory of the buffers that exist only because of I/O threads.

use std::sync::atomic::{AtomicUsize, Ordering};

static TOTAL: AtomicUsize = AtomicUsize::new(0);

/// Bytes in the buffers of all I/O threads of this process, and in their mailboxes.
pub fn thread_buffer_bytes() -> usize {
    TOTAL.load(Ordering::Relaxed)
}

/// A part of [`thread_buffer_bytes`], until it is dropped.
#[derive(Debug, Default)]
pub(super) struct CountedBytes(usize);

impl CountedBytes {
    pub(super) fn set(&mut self, bytes: usize) {
        if bytes != self.0 {
            TOTAL.fetch_add(bytes.wrapping_sub(self.0), Ordering::Relaxed);
            self.0 = bytes;
        }
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.set(0);
    }
}
