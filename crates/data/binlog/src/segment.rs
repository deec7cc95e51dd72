//! A segment: one file of the log.
//!
//! ```text
//!   ┌ header 64 B ┬ record ┬ record ┬ mark 24 B ┬ record ┬ ... ┬ index, footer 32 B (only when closed) ┐
//!   └─────────────┴────────┴────────┴───────────┴────────┴─────┴───────────────────────────────────────┘
//!
//!   header  magic 8 | version u32 | generation u32 | cluster u128 | shard u32 | zero u32
//!           | epoch u64 | first_opid u64 | zero u32 | crc u32
//!   mark    ff ff ff fe | crc u32 | durable u64 | zero u64          crc also covers the mark's offset
//!   index   see `index`; segments of before it was thought of have none
//!   footer  ff ff ff ff | crc u32 | last_opid u64 | bytes in front of it u64 | bytes of the index u64
//! ```
//!
//! A mark says "when I was written, everything up to `durable` had been fsynced". It is what tells a
//! torn tail (legal: only bytes behind the last fsync can be torn) from corruption (bytes that had been
//! fsynced and are damaged now).
//!
//! Invariants
//! - A segment is named by its first OpID, zero-padded to 20 digits, so names sort like OpIDs.
//! - OpIDs inside are dense, epochs never fall, and a segment begins and ends at group boundaries.
//! - A closed segment never changes and was fsynced before its successor was created: a torn tail is
//!   legal only in the newest segment.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use base::{ClusterId, Epoch, OpId, ShardId};
use wire::record::{self, Record, RecordError};

use crate::disk::{Folder, create_anew};
use crate::index::{INDEX, Index, Point};
use crate::manifest::{Manifest, Owner};

pub(crate) const HEADER_BYTES: usize = 64;
pub(crate) const MARK_BYTES: usize = 24;
pub(crate) const FOOTER_BYTES: usize = 32;

const MAGIC: &[u8; 8] = b"POLLUXBL";
const VERSION: u32 = 1;
const MARK: u32 = 0xffff_fffe;
const FOOTER: u32 = 0xffff_ffff;

/// How much a scan reads at once, bytes.
const WINDOW_BYTES: usize = 256 << 10;

/// The facts in front of the records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(crate) generation: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) shard: ShardId,
    /// Epoch of the first record.
    pub(crate) epoch: Epoch,
    pub(crate) first: OpId,
}

/// File name of the segment that begins with `first`.
pub(crate) fn file_name(first: OpId) -> String {
    format!("{:020}.binlog", first.get())
}

/// Creates the segment that `header` begins, durably. `prepare` may take the space for it before anything is written.
pub(crate) fn create(
    Folder { path, disk }: Folder<'_>,
    header: &Header,
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<(File, SegmentInfo)> {
    let first = header.first;
    let name = path.join(file_name(first));
    let file = create_anew(disk, &name)?;
    let prepared = prepare(&file)
        .and_then(|()| disk.write(&file, &[&header.encode()], 0))
        .and_then(|()| disk.sync(&file))
        .and_then(|()| disk.sync_directory(path));
    if let Err(error) = prepared {
        // Nothing was promised in this file yet; the next attempt begins with a new one, and replaces what stays.
        let _ = disk.remove(&name);
        return Err(error);
    }
    let (bytes, index) = (HEADER_BYTES as u64, Index::default());
    Ok((file, SegmentInfo { first, last: None, bytes, path: name, index }))
}

/// The first OpID that a file name tells, if it is that of a segment.
pub(crate) fn parse_file_name(name: &str) -> Option<OpId> {
    let digits = name.strip_suffix(".binlog")?;
    if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    OpId::new(digits.parse().ok()?)
}

impl Header {
    /// Of a segment that begins with `first`, in the log of this manifest.
    pub(crate) fn of(manifest: &Manifest, epoch: Epoch, first: OpId) -> Header {
        let Owner { cluster, shard, .. } = manifest.owner;
        Header { generation: manifest.generation, cluster, shard, epoch, first }
    }

    pub(crate) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        out[0..8].copy_from_slice(MAGIC);
        out[8..12].copy_from_slice(&VERSION.to_le_bytes());
        out[12..16].copy_from_slice(&self.generation.to_le_bytes());
        out[16..32].copy_from_slice(&self.cluster.0.to_le_bytes());
        out[32..36].copy_from_slice(&self.shard.0.to_le_bytes());
        out[40..48].copy_from_slice(&self.epoch.0.to_le_bytes());
        out[48..56].copy_from_slice(&self.first.get().to_le_bytes());
        let crc = crc32c::crc32c(&out[..60]);
        out[60..64].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// The header, or what is wrong with it.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Header, &'static str> {
        let bytes: &[u8; HEADER_BYTES] =
            bytes.first_chunk().ok_or("it is shorter than a segment header")?;
        if &bytes[0..8] != MAGIC {
            return Err("it has a foreign magic number");
        }
        if u32_at(bytes, 60) != crc32c::crc32c(&bytes[..60]) {
            return Err("the checksum of its header does not match");
        }
        if u32_at(bytes, 8) != VERSION {
            return Err("it was written by another version of the format");
        }
        Ok(Header {
            generation: u32_at(bytes, 12),
            cluster: ClusterId(u128::from_le_bytes(
                *bytes[16..].first_chunk().expect("a header has 64 bytes"),
            )),
            shard: ShardId(u32_at(bytes, 32)),
            epoch: Epoch(u64_at(bytes, 40)),
            first: OpId::new(u64_at(bytes, 48)).ok_or("its first OpID is zero")?,
        })
    }
}

/// A mark at file offset `at` that vouches for everything up to OpID `durable`.
pub(crate) fn encode_mark(durable: u64, at: u64) -> [u8; MARK_BYTES] {
    let mut out = [0; MARK_BYTES];
    out[0..4].copy_from_slice(&MARK.to_le_bytes());
    out[8..16].copy_from_slice(&durable.to_le_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&at.to_le_bytes()), &out[8..]);
    out[4..8].copy_from_slice(&crc.to_le_bytes());
    out
}

fn decode_mark(bytes: &[u8; MARK_BYTES], at: u64) -> Option<u64> {
    let crc = crc32c::crc32c_append(crc32c::crc32c(&at.to_le_bytes()), &bytes[8..]);
    (u32_at(bytes, 0) == MARK && u32_at(bytes, 4) == crc).then(|| u64_at(bytes, 8))
}

/// The end of a closed segment: which record is its last, and where what stands in front of this ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Footer {
    pub(crate) last: OpId,
    /// File offset of the footer itself.
    pub(crate) at: u64,
    /// Zero when there is no index.
    pub(crate) index_bytes: u64,
}

impl Footer {
    /// File offset behind the last record, where the index begins.
    pub(crate) fn records_end(&self) -> u64 {
        self.at - self.index_bytes
    }

    pub(crate) fn encode(&self) -> [u8; FOOTER_BYTES] {
        let mut out = [0; FOOTER_BYTES];
        out[0..4].copy_from_slice(&FOOTER.to_le_bytes());
        out[8..16].copy_from_slice(&self.last.get().to_le_bytes());
        out[16..24].copy_from_slice(&self.at.to_le_bytes());
        out[24..32].copy_from_slice(&self.index_bytes.to_le_bytes());
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    fn decode(bytes: &[u8; FOOTER_BYTES], at: u64) -> Option<Footer> {
        let index_bytes = u64_at(bytes, 24);
        let sound = u32_at(bytes, 0) == FOOTER
            && u32_at(bytes, 4) == crc32c::crc32c(&bytes[8..])
            && u64_at(bytes, 16) == at
            && index_bytes <= at.saturating_sub(HEADER_BYTES as u64);
        if sound {
            Some(Footer { last: OpId::new(u64_at(bytes, 8))?, at, index_bytes })
        } else {
            None
        }
    }

    /// What stands at the end of a file, if that is a footer.
    pub(crate) fn read(file: &File) -> io::Result<Option<Footer>> {
        let size = file.metadata()?.len();
        let Some(at) = size.checked_sub(FOOTER_BYTES as u64) else { return Ok(None) };
        let mut bytes = [0; FOOTER_BYTES];
        file.read_exact_at(&mut bytes, at)?;
        Ok(Footer::decode(&bytes, at))
    }
}

/// The largest durable OpID that any sound mark at or behind file offset `from` vouches for.
pub(crate) fn find_marks(file: &File, from: u64) -> io::Result<Option<u64>> {
    let size = file.metadata()?.len();
    let mut found = None;
    let mut window = vec![0; WINDOW_BYTES];
    let mut at = from;
    while at < size {
        let want = usize::try_from(size - at).unwrap_or(usize::MAX).min(WINDOW_BYTES);
        file.read_exact_at(&mut window[..want], at)?;
        for offset in 0..want.saturating_sub(MARK_BYTES - 1) {
            let bytes = window[offset..].first_chunk().expect("the loop leaves room for a mark");
            if let Some(durable) = decode_mark(bytes, at + offset as u64) {
                found = found.max(Some(durable));
            }
        }
        // Windows overlap, so that a mark on their border is seen by the second of them.
        let step = if want < WINDOW_BYTES { want } else { want - (MARK_BYTES - 1) };
        at += step as u64;
    }
    Ok(found)
}

/// What stands at one place of a segment.
#[derive(Debug)]
pub(crate) enum Item<'a> {
    /// A sound record, and its very bytes.
    Record(Record<'a>, &'a [u8]),
    /// A sound mark; only recovery asks for what it vouches, see [`find_marks`].
    Mark,
    /// The index, sound or not: the footer tells where it ends.
    Index,
    Footer {
        last: OpId,
    },
    /// The file ends here, between two items.
    End,
}

/// Why a scan cannot go on from where it is.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScanError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("a damaged mark or footer")]
    Mark,
    #[error("{0}")]
    Header(&'static str),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Reads a segment item by item through a window that grows only for records that are really there.
#[derive(Debug)]
pub(crate) struct Scan {
    file: Arc<File>,
    window: Vec<u8>,
    /// Where in `window` the next item starts.
    start: usize,
    /// File offset of `window[start]`.
    at: u64,
    /// Once it is known that the segment is closed.
    footer: Option<Footer>,
}

impl Scan {
    /// Opens a segment behind its header.
    pub(crate) fn open(file: Arc<File>) -> Result<(Header, Scan), ScanError> {
        let mut bytes = [0; HEADER_BYTES];
        let length = read_some_at(&file, &mut bytes, 0)?;
        let header = Header::decode(&bytes[..length]).map_err(ScanError::Header)?;
        let footer = Footer::read(&file)?;
        let at = HEADER_BYTES as u64;
        Ok((header, Scan { file, window: Vec::new(), start: 0, at, footer }))
    }

    /// The index of the segment, if it is closed and has one that is sound.
    pub(crate) fn index(&self) -> Option<Index> {
        Index::read(&self.file, self.footer.as_ref()?)
    }

    /// Goes on at `point`, if the record that it tells of stands there; else the scan stays where it is.
    pub(crate) fn seek(&mut self, point: Point) -> bool {
        let back = self.at;
        self.go(point.offset);
        let found = self.next();
        let is_there =
            matches!(found, Ok(Item::Record(record, _)) if record.head.opid == point.opid);
        self.go(if is_there { point.offset } else { back });
        is_there
    }

    /// Goes on behind the last record of a closed segment; returns its OpID.
    pub(crate) fn seek_end(&mut self) -> Option<OpId> {
        let footer = self.footer?;
        self.go(footer.records_end());
        Some(footer.last)
    }

    /// Takes what stands at file offset `at` next.
    fn go(&mut self, at: u64) {
        let within =
            at.checked_sub(self.at - self.start as u64).and_then(|at| usize::try_from(at).ok());
        match within.filter(|&start| start <= self.window.len()) {
            Some(start) => self.start = start,
            None => {
                self.window.clear();
                self.start = 0;
            }
        }
        self.at = at;
    }

    /// File offset of the next item.
    pub(crate) fn offset(&self) -> u64 {
        self.at
    }

    /// Takes the next item. After an error the scan stays where it is.
    pub(crate) fn next(&mut self) -> Result<Item<'_>, ScanError> {
        let offset = self.at;
        if self.is_at_index(offset) {
            return Ok(self.pass_index());
        }
        let there = self.fill(4)?;
        if there == 0 {
            return Ok(Item::End);
        }
        let word = if there < 4 { 0 } else { u32_at(&self.window, self.start) };
        match word {
            MARK => {
                self.fill(MARK_BYTES)?;
                let bytes = self.window[self.start..].first_chunk();
                let durable = bytes.and_then(|bytes| decode_mark(bytes, offset));
                durable.ok_or(ScanError::Mark)?;
                self.advance(MARK_BYTES);
                Ok(Item::Mark)
            }
            FOOTER => {
                self.fill(FOOTER_BYTES)?;
                let bytes = self.window[self.start..].first_chunk();
                let footer = bytes.and_then(|bytes| Footer::decode(bytes, offset));
                let Footer { last, .. } = footer.ok_or(ScanError::Mark)?;
                self.advance(FOOTER_BYTES);
                Ok(Item::Footer { last })
            }
            // Closed since it was opened, or not quite.
            INDEX => {
                self.footer = Footer::read(&self.file)?;
                if self.is_at_index(offset) { Ok(self.pass_index()) } else { Err(ScanError::Mark) }
            }
            _ => self.next_record(offset),
        }
    }

    fn is_at_index(&self, offset: u64) -> bool {
        self.footer.is_some_and(|footer| footer.index_bytes > 0 && footer.records_end() == offset)
    }

    fn pass_index(&mut self) -> Item<'static> {
        let footer = self.footer.expect("the caller stands at the index that the footer tells of");
        self.go(footer.at);
        Item::Index
    }

    fn next_record(&mut self, offset: u64) -> Result<Item<'_>, ScanError> {
        let length = record::length(&self.window[self.start..])?;
        if self.window.len() - self.start < length {
            // Asked once a window, not once a record: a system call would cost more than the record.
            let left = self.file.metadata()?.len().saturating_sub(offset);
            let have = usize::try_from(left).unwrap_or(usize::MAX);
            if have < length {
                return Err(RecordError::Torn { needed: length, have }.into());
            }
            self.fill(length)?;
        }
        let bytes = &self.window[self.start..self.start + length];
        let (record, _) = Record::decode(bytes)?;
        self.start += length;
        self.at += length as u64;
        Ok(Item::Record(record, bytes))
    }

    fn advance(&mut self, bytes: usize) {
        self.start += bytes;
        self.at += bytes as u64;
    }

    /// Makes `needed` bytes visible behind `start`, unless the file ends before; returns how many are.
    fn fill(&mut self, needed: usize) -> io::Result<usize> {
        let there = self.window.len() - self.start;
        if there >= needed {
            return Ok(there);
        }
        self.window.drain(..self.start);
        self.start = 0;
        self.window.resize(needed.max(WINDOW_BYTES), 0);
        let read = read_some_at(&self.file, &mut self.window[there..], self.at + there as u64)?;
        self.window.truncate(there + read);
        Ok(self.window.len())
    }
}

/// Reads until `buffer` is full or the file ends.
fn read_some_at(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        match file.read_at(&mut buffer[done..], at + done as u64) {
            Ok(0) => break,
            Ok(read) => done += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// A segment as the running log knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SegmentInfo {
    pub(crate) first: OpId,
    /// Set when the segment is closed.
    pub(crate) last: Option<OpId>,
    pub(crate) bytes: u64,
    pub(crate) path: PathBuf,
    /// As long as it is open: a closed one has it in its file.
    pub(crate) index: Index,
}

impl SegmentInfo {
    /// The bytes that belong to ops behind `opid`, as if all ops in here were of one size. `end` is the
    /// newest op of the log.
    pub(crate) fn bytes_behind(&self, opid: u64, end: u64) -> u64 {
        let first = self.first.get();
        let last = self.last.map_or(end, OpId::get);
        let ops = (last + 1).saturating_sub(first);
        let behind = last.saturating_sub(opid).min(ops);
        let share = u128::from(self.bytes) * u128::from(behind);
        let bytes = share.checked_div(u128::from(ops)).unwrap_or(0);
        u64::try_from(bytes).expect("a share is not larger than the whole")
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(*bytes[at..].first_chunk().expect("the caller checked the length"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[at..].first_chunk().expect("the caller checked the length"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_like_opids() {
        let name = file_name(OpId::new(42).unwrap());
        assert_eq!(name, "00000000000000000042.binlog");
        assert_eq!(parse_file_name(&name), OpId::new(42));
        for foreign in
            ["42.binlog", "00000000000000000000.binlog", "discarded-3.binlog", "MANIFEST"]
        {
            assert_eq!(parse_file_name(foreign), None, "{foreign}");
        }
    }

    #[test]
    fn headers_round_trip_and_damage_is_seen() {
        let header = Header {
            generation: 2,
            cluster: ClusterId(7),
            shard: ShardId(3),
            epoch: Epoch(4),
            first: OpId::new(101).unwrap(),
        };
        let bytes = header.encode();
        assert_eq!(Header::decode(&bytes), Ok(header));
        for at in 0..HEADER_BYTES {
            let mut wrong = bytes;
            wrong[at] ^= 0x10;
            assert!(Header::decode(&wrong).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_segment_counts_by_the_share_of_its_ops() {
        let opid = |value| OpId::new(value);
        let segment = |last: Option<OpId>| SegmentInfo {
            first: OpId::new(101).unwrap(),
            last,
            bytes: 1000,
            path: PathBuf::new(),
            index: Index::default(),
        };
        let closed = segment(opid(200));
        for (behind, bytes) in [(0, 1000), (100, 1000), (150, 500), (199, 10), (200, 0), (900, 0)] {
            assert_eq!(closed.bytes_behind(behind, 5000), bytes, "{behind}");
        }
        // One that is open ends with the log; nothing may be written in it yet.
        assert_eq!(segment(None).bytes_behind(125, 150), 500);
        assert_eq!(segment(None).bytes_behind(0, 100), 0);
    }

    #[test]
    fn a_copied_mark_does_not_count() {
        let mark = encode_mark(9, 1000);
        assert_eq!(decode_mark(&mark, 1000), Some(9));
        assert_eq!(decode_mark(&mark, 1001), None);
    }
}
