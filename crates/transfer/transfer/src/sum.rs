//! How many bytes a file has, and their SHA-256, found out while they pass.

use std::io::{self, Read, Write};

use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// By which a file is known.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Sum {
    pub bytes: u64,
    /// In hexadecimal digits.
    pub sha256: String,
}

/// A reader or writer that sums up what passes.
pub(crate) struct Summed<T> {
    inner: T,
    hash: Context,
    bytes: u64,
}

impl<T> Summed<T> {
    pub(crate) fn new(inner: T) -> Summed<T> {
        Summed { inner, hash: Context::new(&SHA256), bytes: 0 }
    }

    /// That of what has passed so far.
    pub(crate) fn sum(&self) -> Sum {
        let sha256 = base::hex::encode(self.hash.clone().finish().as_ref());
        Sum { bytes: self.bytes, sha256 }
    }

    pub(crate) fn finish(self) -> (T, Sum) {
        let sum = self.sum();
        (self.inner, sum)
    }

    fn add(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
    }
}

impl<T> std::fmt::Debug for Summed<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Summed").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.add(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<R: Read> Read for Summed<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(bytes)?;
        self.add(&bytes[..read]);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_have_one_sum() {
        let (mut out, sum) = {
            let mut out = Summed::new(Vec::new());
            out.write_all(b"abc").unwrap();
            assert_eq!(out.sum().bytes, 3);
            out.finish()
        };
        let expect = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!((sum.bytes, sum.sha256.as_str()), (3, expect));
        let mut back = Summed::new(out.as_slice());
        back.read_to_end(&mut Vec::new()).unwrap();
        assert_eq!(back.finish().1, sum);
        out.push(b'd');
        let mut changed = Summed::new(out.as_slice());
        changed.read_to_end(&mut Vec::new()).unwrap();
        assert_ne!(changed.finish().1, sum);
    }
}
