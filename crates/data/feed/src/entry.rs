//! An entry in the memory of the home. [`format`] says how an effect becomes an entry.

mod format;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::ShardId;
pub(crate) use format::Translator;
pub use format::put_progress;
use wire::record::Stamp;
use wire::stream::StreamId;

use crate::id;
use crate::message::Span;

/// The keys of one lane go to one consumer at a time. Keys with the same hash tag share a lane.
pub(crate) const LANES: usize = 4096;

static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The memory of all entries in this process. `maxmemory` does not count this memory, so no reader causes an eviction.
pub fn held_bytes() -> usize {
    HELD_BYTES.load(Ordering::Relaxed)
}

/// The bytes that the entries of one answer share.
#[derive(Debug)]
struct Buffer {
    bytes: Vec<u8>,
    counted: usize,
}

impl Drop for Buffer {
    fn drop(&mut self) {
        HELD_BYTES.fetch_sub(self.counted, Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub struct Entry {
    pub id: StreamId,
    /// `None`: the entry is about several keys.
    pub(crate) lane: Option<u16>,
    buffer: Arc<Buffer>,
    range: Range<usize>,
}

impl Entry {
    pub(crate) fn all(
        shard: ShardId,
        spans: Vec<Span>,
        bytes: Vec<u8>,
    ) -> impl Iterator<Item = Entry> {
        let counted = bytes.capacity() + spans.len() * size_of::<Entry>();
        HELD_BYTES.fetch_add(counted, Ordering::Relaxed);
        let buffer = Arc::new(Buffer { bytes, counted });
        spans.into_iter().map(move |span| Entry {
            id: id::of_entry(Stamp(span.stamp), shard),
            lane: span.lane.map(|lane| lane % LANES as u16),
            buffer: Arc::clone(&buffer),
            range: span.start..span.end,
        })
    }

    /// `[id, [field, value, ...]]`, which is the same in RESP2 and RESP3.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.buffer.bytes[self.range.clone()]
    }
}
