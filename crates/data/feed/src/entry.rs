//! An entry in the memory of the home. [`format`] says how an effect becomes an entry.

mod fields;
mod format;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::UnixMs;
pub(crate) use format::{SnapshotMark, Translator};
pub use format::{keys_of_image, put_progress};
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::stream::{IdText, StreamId};

use crate::message::Entries;

/// The keys of one lane go to one consumer at a time. Keys with the same hash tag share a lane.
pub(crate) const LANES: usize = 4096;

static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The memory of all entries in this process. `maxmemory` does not count this memory, so no reader causes an eviction.
pub fn held_bytes() -> usize {
    HELD_BYTES.load(Ordering::Relaxed)
}

/// Bytes that count in [`held_bytes`].
#[derive(Debug)]
pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    counted: usize,
}

impl Buffer {
    /// `more`: memory that lasts as long as the buffer.
    pub(crate) fn new(bytes: Vec<u8>, more: usize) -> Arc<Buffer> {
        let counted = bytes.capacity() + more;
        HELD_BYTES.fetch_add(counted, Ordering::Relaxed);
        Arc::new(Buffer { bytes, counted })
    }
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
    /// The entries of one answer, which share a buffer. `id_of` gives the ID for the order of a span.
    pub(crate) fn all(
        Entries { spans, bytes }: Entries,
        id_of: impl Fn(u64) -> StreamId,
    ) -> impl Iterator<Item = Entry> {
        let buffer = Buffer::new(bytes, spans.len() * size_of::<Entry>());
        spans.into_iter().map(move |span| Entry {
            id: id_of(span.order),
            lane: span.lane.map(|lane| lane % LANES as u16),
            buffer: Arc::clone(&buffer),
            range: span.start..span.end,
        })
    }

    /// An entry about all keys.
    fn alone(id: StreamId, bytes: Vec<u8>) -> Entry {
        Entry { id, lane: None, range: 0..bytes.len(), buffer: Buffer::new(bytes, 0) }
    }

    pub(crate) fn of_snapshot(id: StreamId, mark: SnapshotMark) -> Entry {
        Entry::alone(id, mark.fields(UnixMs(id.ms)))
    }

    /// Appends `[id, [field, value, ...]]`, which is the same in RESP2 and RESP3.
    #[inline]
    pub fn put(&self, out: &mut Vec<u8>) {
        let mut reply = ReplyWriter::new(out, Protocol::Resp2);
        reply.array(2);
        reply.bulk(IdText::of(self.id).as_bytes());
        out.extend_from_slice(self.fields());
    }

    #[inline]
    pub(crate) fn fields(&self) -> &[u8] {
        &self.buffer.bytes[self.range.clone()]
    }
}
