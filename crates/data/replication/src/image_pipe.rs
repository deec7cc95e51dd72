//! An image on its way between two threads. Nodes without a disk send and load their snapshots through such pipes.
//!
//! ```text
//!   master:   walk --> snapshot thread --pipe--> sender --> socket
//!   replica:  socket --> link thread --pipe--> loader --> second store
//! ```
//!
//! Invariants
//! - A pipe holds at most [`CHUNKS_MAX`] chunks. So a slow loader slows the walk, and no copy of the data piles up.
//! - The last bytes leave the writer only with its finish. So a reader never gets a whole image that the writer has given up.

use std::fs::File;
use std::io::{self, Read, Write};
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::Position;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};
use wire::record::Stamp;

const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 4;

pub fn pipe() -> (PipeWriter, PipeReader) {
    let (sender, chunks) = bounded(CHUNKS_MAX);
    let reader = PipeReader { chunks, chunk: Vec::new(), taken: 0, is_complete: false };
    (PipeWriter { sender, chunk: Vec::new() }, reader)
}

/// Writes wait for the reader, and fail when the reader is gone.
#[derive(Debug)]
pub struct PipeWriter {
    /// An empty chunk is the end.
    sender: Sender<Vec<u8>>,
    chunk: Vec<u8>,
}

impl PipeWriter {
    pub fn finish(mut self) -> io::Result<()> {
        if !self.chunk.is_empty() {
            self.send()?;
        }
        // The reader may leave as soon as it has the whole image.
        let _ = self.send();
        Ok(())
    }

    fn send(&mut self) -> io::Result<()> {
        let sent = self.sender.send(std::mem::take(&mut self.chunk));
        sent.map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "its reader is gone"))
    }
}

impl Write for PipeWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunk.len() == CHUNK_BYTES && !bytes.is_empty() {
            self.send()?;
        }
        let room = CHUNK_BYTES - self.chunk.len();
        self.chunk.reserve_exact(room);
        self.chunk.write(&bytes[..bytes.len().min(room)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
pub struct PipeReader {
    chunks: Receiver<Vec<u8>>,
    chunk: Vec<u8>,
    taken: usize,
    is_complete: bool,
}

impl PipeReader {
    /// Up to `bytes_max` bytes; none at the end. `None`: no bytes have come within `patience`.
    fn next(&mut self, bytes_max: usize, patience: Duration) -> io::Result<Option<&[u8]>> {
        if self.taken == self.chunk.len() && !self.is_complete {
            self.chunk = match self.chunks.recv_timeout(patience) {
                Ok(chunk) => chunk,
                Err(RecvTimeoutError::Timeout) => return Ok(None),
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(io::Error::new(io::ErrorKind::BrokenPipe, "it was given up"));
                }
            };
            (self.taken, self.is_complete) = (0, self.chunk.is_empty());
        }
        let start = self.taken;
        self.taken = self.chunk.len().min(start + bytes_max);
        Ok(Some(&self.chunk[start..self.taken]))
    }
}

impl Read for PipeReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.next(buffer.len(), Duration::MAX)?;
        bytes.ok_or(io::ErrorKind::Interrupted)?.read(buffer)
    }
}

/// Where a sender reads an image.
#[derive(Debug)]
pub enum ImageSource {
    File(File),
    Pipe(PipeReader),
}

impl ImageSource {
    /// Replaces `chunk` by the next bytes, which are none if a pipe has none within `patience`. Returns `false` at the end.
    pub fn read(
        &mut self,
        chunk: &mut Vec<u8>,
        bytes_max: usize,
        patience: Duration,
    ) -> io::Result<bool> {
        chunk.clear();
        match self {
            ImageSource::File(file) => Ok(file.take(bytes_max as u64).read_to_end(chunk)? > 0),
            ImageSource::Pipe(pipe) => {
                let Some(bytes) = pipe.next(bytes_max, patience)? else { return Ok(true) };
                chunk.extend_from_slice(bytes);
                Ok(!bytes.is_empty())
            }
        }
    }
}

/// An image that was made for one sender.
#[derive(Debug)]
pub struct OrderedImage {
    pub source: ImageSource,
    pub position: Position,
    /// The stamp of the op at that position.
    pub stamp: Stamp,
    /// The length of a file. For a pipe, the memory of the node's data.
    pub bytes: u64,
}

type Outcome = Result<OrderedImage, String>;

/// The sending thread's end of an order. Dropping this value withdraws the order, and ends the walk.
#[derive(Debug)]
pub struct PendingImage {
    outcome: Receiver<Outcome>,
    _reply: Arc<Sender<Outcome>>,
}

impl PendingImage {
    pub fn new() -> (PendingImage, ImageReply) {
        let (reply, outcome) = unbounded();
        let reply = Arc::new(reply);
        let weak = ImageReply(Arc::downgrade(&reply));
        (PendingImage { outcome, _reply: reply }, weak)
    }

    /// `None`: the image cannot be read yet.
    pub fn wait(&self, timeout: Duration) -> Option<Outcome> {
        self.outcome.recv_timeout(timeout).ok()
    }
}

/// The executor's end of an order.
#[derive(Clone, Debug)]
pub struct ImageReply(Weak<Sender<Outcome>>);

impl ImageReply {
    pub fn is_withdrawn(&self) -> bool {
        self.0.strong_count() == 0
    }

    pub fn answer(&self, outcome: Outcome) {
        if let Some(reply) = self.0.upgrade() {
            // The order may be withdrawn at this moment.
            let _ = reply.send(outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finished_pipe_gives_all_its_bytes() {
        for length in [0, 5, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
            for is_finished in [true, false] {
                let (image, mut read) =
                    (Vec::from_iter((0..length).map(|at| at as u8)), Vec::new());
                let (mut writer, mut reader) = pipe();
                writer.write_all(&image).unwrap();
                if is_finished {
                    writer.finish().unwrap()
                } else {
                    drop(writer)
                }
                assert_eq!(reader.read_to_end(&mut read).is_ok(), is_finished, "{length}");
                assert_eq!(read == image, is_finished || length == 0, "{length}");
            }
        }
    }
}
