//! The index of a segment: where some of its groups begin, by OpID and by time.
//!
//! ```text
//!   | records ................................................... | index | footer |
//!     ^ 101, byte 64    ^ 163, byte 65,600    ^ 224, byte 131,210
//!
//!   index  fd ff ff ff | crc u32 | newest time u64 | point, point, ...
//!   point  opid u64 | offset u64 | newest time in front of it, within the segment u64
//! ```
//!
//! It grows in memory while the segment is written, and goes into the file with the footer: so whatever cuts, replaces
//! or removes a segment does that to its index as well. Only readers look into it, never the executor.
//!
//! Invariants
//! - It saves time and decides nothing: one that is not there, or is damaged, stands for "read from the beginning", and what is
//!   found at a point is compared with it.
//! - At most [`POINTS_COUNT_MAX`] points, whatever the size of the segment: when there are more, each second one goes.
//! - Times may go back from record to record; those of points never do.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use base::{OpId, UnixMs};

use crate::segment::Footer;

/// 24 KiB; two points of a segment of 64 MiB are 64 to 128 KiB apart.
const POINTS_COUNT_MAX: usize = 1024;

/// First bytes of an index; no record starts like this.
pub(crate) const INDEX: u32 = 0xffff_fffd;
const HEAD_BYTES: usize = 16;
const POINT_BYTES: usize = 24;

/// The beginning of a group, and what stands in front of it in its segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Point {
    pub(crate) opid: OpId,
    pub(crate) offset: u64,
    /// The newest time in front of it; zero when nothing is.
    pub(crate) newest: UnixMs,
}

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Index {
    points: Vec<Point>,
    /// Bytes that two points are apart at least.
    apart: u64,
    /// Of all records.
    newest: UnixMs,
}

impl Index {
    /// Counts whole groups in that begin with `first` at `offset`, behind all others; `newest` is their newest time.
    pub(crate) fn add(&mut self, first: OpId, offset: u64, newest: UnixMs) {
        if self.points.last().is_none_or(|last| offset >= last.offset + self.apart) {
            if self.points.len() == POINTS_COUNT_MAX {
                self.thin();
            }
            self.points.push(Point { opid: first, offset, newest: self.newest });
        }
        self.newest = self.newest.max(newest);
    }

    /// Drops each second point, and keeps new ones as far apart as the others are on average.
    fn thin(&mut self) {
        let mut stays = false;
        self.points.retain(|_| {
            stays = !stays;
            stays
        });
        if let [first, .., last] = self.points.as_slice() {
            self.apart = (last.offset - first.offset) / self.points.len() as u64;
        }
    }

    /// Forgets the places from `offset` on.
    pub(crate) fn truncate(&mut self, offset: u64) {
        self.points.retain(|point| point.offset < offset);
    }

    /// The newest time of all records.
    pub(crate) fn newest(&self) -> UnixMs {
        self.newest
    }

    /// The last point at or before `opid`.
    pub(crate) fn find(&self, opid: OpId) -> Option<Point> {
        let behind = self.points.partition_point(|point| point.opid <= opid);
        behind.checked_sub(1).map(|at| self.points[at])
    }

    /// The last point that has only records older than `time` in front of it, unless all are older.
    pub(crate) fn find_time(&self, time: UnixMs) -> Option<Point> {
        let behind = self.points.partition_point(|point| point.newest < time);
        behind.checked_sub(1).map(|at| self.points[at])
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_BYTES + self.points.len() * POINT_BYTES);
        out.extend_from_slice(&INDEX.to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&self.newest.0.to_le_bytes());
        for point in &self.points {
            out.extend_from_slice(&point.opid.get().to_le_bytes());
            out.extend_from_slice(&point.offset.to_le_bytes());
            out.extend_from_slice(&point.newest.0.to_le_bytes());
        }
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> Option<Index> {
        let (head, points) = bytes.split_first_chunk::<HEAD_BYTES>()?;
        let (points, rest) = points.as_chunks::<POINT_BYTES>();
        let word =
            |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        if word(0) != INDEX || word(4) != crc32c::crc32c(&bytes[8..]) || !rest.is_empty() {
            return None;
        }
        let number = |bytes: &[u8]| bytes.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
        let point = |bytes: &[u8; POINT_BYTES]| {
            let (opid, offset) = (OpId::new(number(&bytes[..])?)?, number(&bytes[8..])?);
            Some(Point { opid, offset, newest: UnixMs(number(&bytes[16..])?) })
        };
        let points = points.iter().map(point).collect::<Option<Vec<Point>>>()?;
        Some(Index { points, apart: 0, newest: UnixMs(number(&head[8..])?) })
    }

    /// The index of a closed segment, if it has one that is sound. Why it cannot be read is of no interest.
    pub(crate) fn read(file: &File, footer: &Footer) -> Option<Index> {
        let length = usize::try_from(footer.index_bytes).ok()?;
        if length > HEAD_BYTES + POINTS_COUNT_MAX * POINT_BYTES {
            return None;
        }
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, footer.records_end()).ok()?;
        Index::decode(&bytes)
    }
}

/// Adds records to an index one by one; a group counts when it is whole.
#[derive(Debug, Default)]
pub(crate) struct Indexer {
    pub(crate) index: Index,
    /// The group that is not whole yet: its beginning, and its newest time.
    group: Option<(OpId, u64, UnixMs)>,
}

impl Indexer {
    pub(crate) fn add(&mut self, opid: OpId, offset: u64, time: UnixMs, ends_group: bool) {
        let (first, from, newest) = self.group.unwrap_or((opid, offset, time));
        let newest = newest.max(time);
        if ends_group {
            self.group = None;
            self.index.add(first, from, newest);
        } else {
            self.group = Some((first, from, newest));
        }
    }
}

/// Holds an index against the records that it tells of.
#[derive(Debug)]
pub(crate) struct Audit {
    index: Index,
    /// Points that were met.
    met: usize,
    newest: UnixMs,
}

impl Audit {
    pub(crate) fn new(index: Index) -> Audit {
        Audit { index, met: 0, newest: UnixMs(0) }
    }

    /// Takes the next record, from the first one on.
    pub(crate) fn add(&mut self, opid: OpId, offset: u64, time: UnixMs, begins_group: bool) {
        let here = Point { opid, offset, newest: self.newest };
        if begins_group && self.index.points.get(self.met) == Some(&here) {
            self.met += 1;
        }
        self.newest = self.newest.max(time);
    }

    /// Whether every point was met, and nothing is newer than it says.
    pub(crate) fn is_right(&self) -> bool {
        self.met == self.index.points.len() && self.newest == self.index.newest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opid(value: u64) -> OpId {
        OpId::new(value).unwrap()
    }

    /// Records of 100 bytes, one a millisecond; each tenth is from a clock that was an hour ahead.
    fn index(count: u64) -> Index {
        let mut index = Index::default();
        for n in 1..=count {
            let ahead = if n.is_multiple_of(10) { 3_600_000 } else { 0 };
            index.add(opid(n), n * 100, UnixMs(n + ahead));
        }
        index
    }

    #[test]
    fn a_few_points_are_spread_over_any_size() {
        for count in [1, 2, 1024, 1025, 10_000, 1_000_000] {
            let index = index(count);
            let points = &index.points;
            assert!(points.len() as u64 >= count.min(512) && points.len() <= 1024, "{count}");
            let widest = points.windows(2).map(|pair| pair[1].offset - pair[0].offset).max();
            assert!(widest.unwrap_or(0) <= 100 * (count / 256 + 1), "{count}: {widest:?}");
            assert_eq!(points[0].opid, opid(1));
            assert!(points.last().unwrap().offset + 100 * (count / 256 + 1) >= count * 100);
        }
    }

    #[test]
    fn places_are_found_by_opid_and_by_the_newest_time_so_far() {
        let index = index(50);
        assert_eq!(index.find(opid(7)).unwrap().offset, 700);
        assert_eq!(index.find(opid(5000)).unwrap().offset, 5000);
        assert_eq!(Index::default().find(opid(1)), None);
        let at = |time| index.find_time(UnixMs(time)).unwrap().opid.get();
        // In front of 5 stand 1 to 4. Behind 10 everything counts as an hour later.
        assert_eq!([at(5), at(10), at(11), at(3_600_010)], [5, 10, 10, 10]);
        assert_eq!([at(3_600_011), at(3_600_021), at(9_000_000)], [20, 30, 50]);
        assert_eq!(index.newest(), UnixMs(3_600_050));
    }

    #[test]
    fn what_is_written_is_read_and_damage_is_seen() {
        let index = Index { apart: 0, ..index(20) };
        let bytes = index.encode();
        assert_eq!(Index::decode(&bytes), Some(index));
        for at in 0..bytes.len() {
            assert_eq!(Index::decode(&bytes[..at]), None, "cut at {at}");
            let mut wrong = bytes.clone();
            wrong[at] ^= 0x10;
            assert_eq!(Index::decode(&wrong), None, "byte {at}");
        }
    }
}
