//! What makes records a file: the header, the checksum over everything, the end; and compression, as late as that.

use base::allocation::size_class;

use super::{Crc64, LongString, Packer, VERSION, opcode};

/// Records, or a part of one, from [`Writer::take_records`](super::Writer::take_records).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Records {
    pub(super) bytes: Vec<u8>,
    /// Strings that may be compressed, in their order.
    pub(super) strings: Vec<LongString>,
}

impl Records {
    /// Bytes, not compressed.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Memory that they take (bytes).
    pub fn memory_bytes(&self) -> usize {
        size_class(self.bytes.capacity())
            + size_class(self.strings.capacity() * size_of::<LongString>())
    }
}

/// The frame of one RDB file.
#[derive(Debug)]
pub struct Seal {
    crc: Crc64,
    packer: Packer,
}

impl Default for Seal {
    fn default() -> Seal {
        Seal::new()
    }
}

impl Seal {
    pub fn new() -> Seal {
        Seal { crc: Crc64::default(), packer: Packer::default() }
    }

    /// The first bytes of the file.
    pub fn header(&mut self) -> Vec<u8> {
        let header = format!("REDIS{VERSION:04}").into_bytes();
        self.put(&header);
        header
    }

    /// Takes the next bytes of the file into the checksum.
    pub fn put(&mut self, bytes: &[u8]) {
        self.crc.update(bytes);
    }

    /// Records as they stand in the file, shorter than before if anything could be compressed.
    pub fn pack(&mut self, records: Records) -> Vec<u8> {
        let Records { bytes: plain, strings } = records;
        let mut out = Vec::new();
        let mut done = 0;
        for LongString { start, end, bytes } in strings {
            if self.packer.pack(&plain[end - bytes..end]) {
                out.reserve(plain.len() - done);
                out.extend_from_slice(&plain[done..start]);
                self.packer.put(&mut out, bytes);
                done = end;
            }
        }
        if done == 0 {
            return plain;
        }
        out.extend_from_slice(&plain[done..]);
        out
    }

    /// The last bytes of the file.
    pub fn end(mut self) -> Vec<u8> {
        let mut last = vec![opcode::EOF];
        self.put(&last);
        last.extend_from_slice(&self.crc.value().to_le_bytes());
        last
    }
}
