//! Puts the pieces of a snapshot together to one RDB file.
//!
//! ```text
//!   trunk ----------------------.
//!   strand that came first -----+---> file   ... | trunk | strand A ........... | trunk | ... || strand B | trunk | ...
//!   all others while it lasts ------> spill file ------------------------- at the end -------'
//! ```
//!
//! A record in an RDB file is contiguous, so only one strand at a time can go directly into the file. Everything else that
//! arrives before its end goes to the spill file, and is appended at the end, strand by strand. Pieces of the direct strand
//! that arrive too early (a string that changes ahead of the walk) are spilled as well. So data is written twice at most, and
//! memory holds one piece, and 40 bytes for each piece in the spill file.
//!
//! This runs in the thread that writes, as do compression and the checksum: the thread of the store only copies.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Cursor, Read, Seek, SeekFrom, Write};
use std::mem;
use std::sync::{Mutex, PoisonError};

use store::StrandId;
use wire::rdb::save::{Records, Seal};

use super::piece::{Content, Piece, PiecePlace, Section};
use super::snapshot::Drain;

/// The spill file is copied in chunks of this many bytes.
const COPY_BYTES: usize = 256 << 10;

/// What a spill file must be able to do.
pub(super) trait Spill: Read + Write + Seek {}
impl<S: Read + Write + Seek> Spill for S {}

/// Where a piece is in the spill file. The order is that in which they are appended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Spilled {
    /// `None`: of the trunk.
    strand: Option<(StrandId, Section)>,
    number: u64,
    /// Bytes.
    offset: u64,
    length: u64,
}

/// Puts pieces into a file.
pub(super) struct Weaver<O, S: Write> {
    out: O,
    seal: Seal,
    written: u64,
    is_compressing: bool,
    /// Makes the spill file.
    make_spill: fn(&O) -> io::Result<S>,
    spill: Option<BufWriter<S>>,
    spilled: Vec<Spilled>,
    spilled_bytes: u64,
    /// The strand whose record is being written to the file.
    direct: Option<Direct>,
}

/// The strand that goes directly into the file.
struct Direct {
    id: StrandId,
    /// The number of the next piece.
    next: u64,
    /// Pieces that arrived too early, by number: their offset and length in the spill file (bytes).
    early: BTreeMap<u64, (u64, u64)>,
}

impl<O: Write, S: Spill> Weaver<O, S> {
    pub(super) fn new(
        mut out: O,
        is_compressing: bool,
        make_spill: fn(&O) -> io::Result<S>,
    ) -> io::Result<Weaver<O, S>> {
        let mut seal = Seal::new();
        let header = seal.header();
        out.write_all(&header)?;
        let written = header.len() as u64;
        let (spill, spilled, spilled_bytes, direct) = (None, Vec::new(), 0, None);
        Ok(Weaver {
            out,
            seal,
            written,
            is_compressing,
            make_spill,
            spill,
            spilled,
            spilled_bytes,
            direct,
        })
    }

    /// Takes the next piece.
    pub(super) fn take(&mut self, piece: Piece) -> io::Result<()> {
        // Its memory counts until it is written.
        let Piece { place, content, held: _held } = piece;
        let is_compressing = self.is_compressing;
        match place {
            PiecePlace::Trunk if self.direct.is_none() => {
                content.records(is_compressing, |records| self.append(records))
            }
            PiecePlace::Trunk => {
                content.records(is_compressing, |records| self.set_aside(None, 0, records))
            }
            PiecePlace::Strand { id, section, number, is_only, is_end } => {
                if self.direct.is_none() && is_only && number == 0 {
                    self.direct = Some(Direct { id, next: 0, early: BTreeMap::new() });
                }
                match &mut self.direct {
                    Some(direct) if direct.id == id && direct.next == number => {
                        direct.next += 1;
                        content.records(is_compressing, |records| self.append(records))?;
                        self.append_early()?;
                        if is_end {
                            self.direct = None;
                        }
                        Ok(())
                    }
                    Some(direct) if direct.id == id => {
                        let Content::Records(records) = content else {
                            unreachable!("strands are bytes")
                        };
                        let place = self.spill(records)?;
                        let direct = self.direct.as_mut().expect("looked at above");
                        direct.early.insert(number, place);
                        Ok(())
                    }
                    _ => content.records(is_compressing, |records| {
                        self.set_aside(Some((id, section)), number, records)
                    }),
                }
            }
        }
    }

    /// Appends the pieces of the direct strand that arrived early and are next now.
    fn append_early(&mut self) -> io::Result<()> {
        while let Some(direct) = &mut self.direct
            && let Some((offset, length)) = direct.early.remove(&direct.next)
        {
            direct.next += 1;
            self.copy(offset, length)?;
        }
        Ok(())
    }

    fn append(&mut self, records: Records) -> io::Result<()> {
        let bytes = self.seal.pack(records);
        self.append_bytes(&bytes)
    }

    fn append_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.seal.put(bytes);
        self.written += bytes.len() as u64;
        self.out.write_all(bytes)
    }

    fn set_aside(
        &mut self,
        strand: Option<(StrandId, Section)>,
        number: u64,
        records: Records,
    ) -> io::Result<()> {
        let (offset, length) = self.spill(records)?;
        self.spilled.push(Spilled { strand, number, offset, length });
        Ok(())
    }

    /// Writes records to the spill file; returns their offset and length there (bytes).
    fn spill(&mut self, records: Records) -> io::Result<(u64, u64)> {
        let bytes = self.seal.pack(records);
        let spill = match &mut self.spill {
            Some(spill) => spill,
            None => self
                .spill
                .insert(BufWriter::with_capacity(COPY_BYTES, (self.make_spill)(&self.out)?)),
        };
        spill.write_all(&bytes)?;
        let (offset, length) = (self.spilled_bytes, bytes.len() as u64);
        self.spilled_bytes += length;
        Ok((offset, length))
    }

    /// Appends a part of the spill file to the file.
    fn copy(&mut self, offset: u64, length: u64) -> io::Result<()> {
        let spill = self.spill.as_mut().expect("something was spilled");
        spill.flush()?;
        spill.get_mut().seek(SeekFrom::Start(offset))?;
        let mut left = length;
        let mut copied = vec![0; COPY_BYTES.min(usize::try_from(length).unwrap_or(COPY_BYTES))];
        while left > 0 {
            let count = copied.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            let spill = self.spill.as_mut().expect("something was spilled");
            spill.get_mut().read_exact(&mut copied[..count])?;
            self.append_bytes(&copied[..count])?;
            left -= count as u64;
        }
        let spill = self.spill.as_mut().expect("something was spilled");
        spill.get_mut().seek(SeekFrom::Start(self.spilled_bytes))?;
        Ok(())
    }

    /// Appends the spill file and ends the file. Returns the output and its length in bytes.
    pub(super) fn finish(mut self) -> io::Result<(O, u64)> {
        assert!(self.direct.is_none(), "every strand has an end");
        let mut spilled = mem::take(&mut self.spilled);
        spilled.sort_unstable();
        // Adjacent parts are copied at once.
        let mut copies =
            spilled.into_iter().map(|spilled| (spilled.offset, spilled.length)).peekable();
        while let Some((offset, mut length)) = copies.next() {
            while let Some((_, more)) = copies.next_if(|(next, _)| *next == offset + length) {
                length += more;
            }
            self.copy(offset, length)?;
        }
        let Weaver { mut out, seal, mut written, .. } = self;
        let last = seal.end();
        out.write_all(&last)?;
        written += last.len() as u64;
        Ok((out, written))
    }
}

/// A snapshot in memory.
pub(crate) struct Memory(Mutex<Option<InMemory>>);

type InMemory = Weaver<Vec<u8>, Cursor<Vec<u8>>>;

impl Memory {
    pub(crate) fn new(is_compressing: bool) -> Memory {
        let weaver = Weaver::new(Vec::new(), is_compressing, |_| Ok(Cursor::default()));
        Memory(Mutex::new(Some(weaver.expect("memory can be written"))))
    }

    /// The file. All pieces must have come.
    pub(crate) fn take_bytes(&self) -> Vec<u8> {
        let weaver = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let woven = weaver.expect("it is asked once").finish();
        woven.expect("memory can be written").0
    }
}

/// Never full.
impl Drain for Memory {
    fn offer(&self, piece: Piece) -> Result<(), Piece> {
        let mut weaver = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let weaver = weaver.as_mut().expect("no piece comes after the end");
        weaver.take(piece).expect("memory can be written");
        Ok(())
    }

    fn finish(&self) -> bool {
        true
    }
}
