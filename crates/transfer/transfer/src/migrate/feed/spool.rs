//! A queue of bytes that overflows into files, so that a master never has to buffer data for a slow copy.
//!
//! Each file is removed as soon as it is open. So its space is freed with its last chunk, or when the process dies.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const CHUNK_BYTES: usize = 256 << 10;
const FILE_BYTES: u64 = 64 << 20;
/// The disk must keep this many times the queued bytes free, because the logs of nodes grow by the same data.
const RESERVE_FACTOR: u64 = 3;

#[derive(Debug)]
enum Chunk {
    Memory(Vec<u8>),
    File { file: Arc<File>, at: u64, length: usize },
}

#[derive(Debug)]
pub(super) struct Spool {
    dir: PathBuf,
    memory_bytes_max: u64,
    chunks: VecDeque<Chunk>,
    /// The bytes after the last chunk.
    tail: Vec<u8>,
    bytes: u64,
}

impl Spool {
    pub(super) fn new(dir: PathBuf, memory_bytes_max: u64) -> Spool {
        Spool { dir, memory_bytes_max, chunks: VecDeque::new(), tail: Vec::new(), bytes: 0 }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.tail.extend_from_slice(bytes);
        self.bytes += bytes.len() as u64;
        if self.tail.len() >= CHUNK_BYTES {
            let chunk = match self.bytes <= self.memory_bytes_max {
                true => Chunk::Memory(std::mem::take(&mut self.tail)),
                false => self.spill().map_err(|error| self.failed(&error))?,
            };
            self.chunks.push_back(chunk);
        }
        Ok(())
    }

    /// Removes the oldest bytes. The result is empty if the queue is empty.
    pub(super) fn pop(&mut self) -> Result<Vec<u8>, String> {
        let bytes = match self.chunks.pop_front() {
            None => std::mem::take(&mut self.tail),
            Some(Chunk::Memory(bytes)) => bytes,
            Some(Chunk::File { file, at, length }) => {
                let mut bytes = vec![0; length];
                file.read_exact_at(&mut bytes, at).map_err(|error| self.failed(&error))?;
                bytes
            }
        };
        self.bytes -= bytes.len() as u64;
        Ok(bytes)
    }

    fn spill(&mut self) -> io::Result<Chunk> {
        let (file, at) = match self.chunks.back() {
            Some(Chunk::File { file, at, length }) if *at < FILE_BYTES => {
                (Arc::clone(file), at + *length as u64)
            }
            _ => (Arc::new(self.create()?), 0),
        };
        file.write_all_at(&self.tail, at)?;
        Ok(Chunk::File { file, at, length: self.tail.drain(..).len() })
    }

    fn create(&self) -> io::Result<File> {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let disk = rustix::fs::statvfs(&self.dir)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) / RESERVE_FACTOR < self.bytes + FILE_BYTES {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        let path = self.dir.join(format!("spool-{}-{serial}", std::process::id()));
        let file =
            File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        fs::remove_file(path).map(|()| file)
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("its data cannot be buffered in {}: {error}", self.dir.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_keep_their_order_through_memory_and_files() {
        let dir = tempfile::tempdir().unwrap();
        let mut spool = Spool::new(dir.path().to_owned(), 1 << 20);
        let sent = Vec::from_iter((0..1_000_000u32).flat_map(u32::to_le_bytes));
        let mut received = Vec::new();
        for (number, piece) in sent.chunks(70_001).enumerate() {
            spool.push(piece).unwrap();
            if number % 9 == 0 {
                received.extend(spool.pop().unwrap());
            }
        }
        assert!(spool.chunks.iter().any(|chunk| matches!(chunk, Chunk::File { .. })));
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        while spool.bytes() > 0 {
            received.extend(spool.pop().unwrap());
        }
        assert!(received == sent);
    }
}
