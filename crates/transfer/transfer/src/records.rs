//! Records in files of an archive, and what a recovery reads of them.
//!
//! ```text
//!   file       LZ4 frame, a checksum for each block and one for all: | group | group | ...
//!   route      [101 ....... 150] [141 ........... 200] [201 ... 230]       a file each
//!                101 ... 140      141 ........... 200   201 .. 217         what is handed out: whole groups, dense
//! ```
//!
//! Every record is checked: its own checksum, its OpID, its epoch. What is handed out can be applied without another look.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::ops::ControlFlow;

use base::Position;
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use wire::record::{self, Flags, HEADER_BYTES, Record, RecordError};

use crate::catalog::{Leg, Route};
use crate::error::TransferError;
use crate::names::{FileName, LogName, ShardFolder};
use crate::store::Store;

/// Whole groups that are looked at together, about (bytes).
const VISITED_BYTES: usize = 1 << 20;
/// Read at once from a file.
const READ_BYTES: u64 = 256 << 10;

/// Compresses records on their way into a file. The SHA-256 of the file covers the whole content.
pub(crate) fn compressor<W: Write>(out: W) -> FrameEncoder<W> {
    let frame = FrameInfo::new()
        .block_size(BlockSize::Max256KB)
        .block_mode(BlockMode::Linked)
        .block_checksums(true);
    FrameEncoder::with_frame_info(frame, out)
}

/// Reads one file.
pub(crate) struct LogReader<R: Read> {
    /// Its name in the store, for messages.
    file: String,
    name: LogName,
    frame: FrameDecoder<R>,
    buffer: Vec<u8>,
    /// Up to here the buffer was checked,
    checked: usize,
    /// and up to here it has whole groups.
    whole: usize,
    /// OpID of the next record.
    next: u64,
    is_over: bool,
}

impl<R: Read> LogReader<R> {
    pub(crate) fn new(file: String, name: LogName, from: R) -> LogReader<R> {
        LogReader {
            file,
            name,
            frame: FrameDecoder::new(from),
            buffer: Vec::new(),
            checked: 0,
            whole: 0,
            next: name.first.get(),
            is_over: false,
        }
    }

    /// The next whole groups, about `bytes_max` of them, but one at least; `None` at the end.
    pub(crate) fn next(&mut self, bytes_max: usize) -> Result<Option<Vec<u8>>, TransferError> {
        loop {
            self.check()?;
            if self.whole >= bytes_max.max(1) || self.is_over && self.whole > 0 {
                let rest = self.buffer.split_off(self.whole);
                self.checked -= self.whole;
                self.whole = 0;
                return Ok(Some(std::mem::replace(&mut self.buffer, rest)));
            }
            if self.is_over {
                if self.buffer.is_empty() && self.next == self.name.last.get() + 1 {
                    return Ok(None);
                }
                return Err(self.damaged(format!("it ends after op {}", self.next - 1)));
            }
            self.fill()?;
        }
    }

    /// Checks the records that have arrived.
    fn check(&mut self) -> Result<(), TransferError> {
        loop {
            let (head, length) = match Record::decode(&self.buffer[self.checked..]) {
                Ok((record, length)) => (record.head, length),
                Err(RecordError::Torn { .. }) => return Ok(()),
                Err(error) => return Err(self.damaged(error)),
            };
            if head.opid.get() != self.next || head.epoch != self.name.epoch {
                let found = Position { epoch: head.epoch, opid: head.opid.get() };
                let expected = Position { epoch: self.name.epoch, opid: self.next };
                return Err(self.damaged(format!("op {found} stands where {expected} should")));
            }
            self.next += 1;
            self.checked += length;
            if !head.flags.contains(Flags::MORE) {
                self.whole = self.checked;
            }
        }
    }

    fn fill(&mut self) -> Result<(), TransferError> {
        let read = self.frame.by_ref().take(READ_BYTES).read_to_end(&mut self.buffer);
        let read = read.map_err(|error| TransferError::reading(&self.file, &error))?;
        self.is_over = read == 0;
        Ok(())
    }

    fn damaged(&self, why: impl std::fmt::Display) -> TransferError {
        TransferError::damaged(&self.file, why)
    }

    pub(crate) fn into_inner(self) -> R {
        self.frame.into_inner()
    }
}

/// Whole groups that follow one another.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Groups {
    pub bytes: Vec<u8>,
    pub last: u64,
}

type OpenFile = LogReader<Box<dyn Read + Send>>;

/// Reads the log of a route.
pub(crate) struct Records<'s> {
    store: &'s Store,
    folder: ShardFolder,
    legs: VecDeque<Leg>,
    open: Option<OpenFile>,
    /// Size of the files that were read, until somebody asks.
    passed: u64,
}

impl<'s> Records<'s> {
    pub(crate) fn new(store: &'s Store, folder: ShardFolder, route: &Route) -> Records<'s> {
        let legs = route.legs.iter().copied().collect();
        Records { store, folder, legs, open: None, passed: 0 }
    }

    /// Size of the files that were read since the last call.
    pub(crate) fn take_passed(&mut self) -> u64 {
        std::mem::take(&mut self.passed)
    }

    /// The next whole groups, about `bytes_max` of them, but one at least; `None` at the end of the route.
    pub(crate) fn next(&mut self, bytes_max: usize) -> Result<Option<Groups>, TransferError> {
        while let Some(leg) = self.legs.front().copied() {
            let open = match &mut self.open {
                Some(open) => open,
                none => {
                    let file = self.folder.file(&FileName::Log(leg.file));
                    let from = self.store.read(&file)?;
                    none.insert(LogReader::new(file, leg.file, from))
                }
            };
            let groups = match open.next(bytes_max)? {
                Some(bytes) => part_of(bytes, &leg).map_err(|why| open.damaged(why))?,
                None => return Err(open.damaged("it lacks what its name says")),
            };
            if groups.last == leg.last {
                self.open = None;
                self.legs.pop_front();
                self.passed += leg.bytes;
            }
            if !groups.bytes.is_empty() {
                return Ok(Some(groups));
            }
        }
        Ok(None)
    }
}

/// What of these groups belongs to a leg.
fn part_of(mut bytes: Vec<u8>, leg: &Leg) -> Result<Groups, String> {
    let (mut begin, mut end, mut last, mut is_whole) = (0, 0, 0, true);
    for (Record { head, .. }, own) in records(&bytes) {
        let opid = head.opid.get();
        if opid > leg.last {
            break;
        }
        end += own.len();
        if opid < leg.first {
            begin = end;
        }
        (last, is_whole) = (opid, !head.flags.contains(Flags::MORE));
    }
    if !is_whole {
        return Err(format!("op {last} is not the last of its atomic group"));
    }
    bytes.truncate(end);
    bytes.drain(..begin);
    Ok(Groups { bytes, last })
}

/// Shows the records of a leg, until `each` has enough.
pub(crate) fn visit(
    store: &Store,
    folder: ShardFolder,
    leg: &Leg,
    mut each: impl FnMut(&Record<'_>) -> ControlFlow<()>,
) -> Result<(), TransferError> {
    let file = folder.file(&FileName::Log(leg.file));
    let from = store.read(&file)?;
    let mut reader = LogReader::new(file, leg.file, from);
    while let Some(groups) = reader.next(VISITED_BYTES)? {
        for (record, _) in records(&groups) {
            let opid = record.head.opid.get();
            if opid < leg.first {
                continue;
            }
            if opid > leg.last || each(&record).is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// The parts of these files with the ops after `after` up to `end`, if the files follow one another.
pub(crate) fn legs_of(after: u64, logs: &[(LogName, u64)], end: u64) -> Vec<Leg> {
    let mut next = after + 1;
    let mut legs = Vec::new();
    for (at, (file, bytes)) in logs.iter().enumerate() {
        // A newer epoch counts from its first op on.
        let successor = logs.get(at + 1).filter(|(later, _)| later.epoch > file.epoch);
        let last = successor.map_or(u64::MAX, |(later, _)| later.first.get() - 1);
        let last = last.min(file.last.get()).min(end);
        if last >= next {
            let (file, bytes, newest) = (*file, *bytes, file.to);
            legs.push(Leg { file, bytes, first: next, last, newest });
            next = last + 1;
        }
    }
    legs
}

/// The records in bytes that were checked, each with its own.
pub(crate) fn records(checked: &[u8]) -> impl Iterator<Item = (Record<'_>, &[u8])> {
    let mut rest = checked;
    std::iter::from_fn(move || {
        let length = record::length(rest).ok()?;
        let (own, behind) = rest.split_at_checked(length)?;
        let record = Record { head: record::head(own).ok()?, payload: &own[HEADER_BYTES..] };
        rest = behind;
        Some((record, own))
    })
}

#[cfg(test)]
mod tests {
    use base::{Epoch, OpId, UnixMs};
    use wire::record::{Head, Label};

    use super::*;

    /// Records of 100 bytes, in groups of three.
    fn sample(first: u64, last: u64, epoch: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        for number in first..=last {
            let flags = if number % 3 == 0 { Flags::NONE } else { Flags::MORE };
            let (opid, epoch, time) = (OpId::new(number).unwrap(), Epoch(epoch), UnixMs(number));
            let head = Head { opid, epoch, time, label: Label::default(), flags, db: 0 };
            let start = record::open(&mut bytes, &head);
            bytes.extend(std::iter::repeat_n((number % 7) as u8, 53));
            record::close(&mut bytes, start);
        }
        record::seal(&mut bytes);
        bytes
    }

    fn name(first: u64, last: u64, epoch: u64) -> LogName {
        let opid = |number| OpId::new(number).unwrap();
        let (from, to) = (UnixMs(first), UnixMs(last));
        LogName { first: opid(first), last: opid(last), epoch: Epoch(epoch), from, to }
    }

    fn packed(records: &[u8]) -> Vec<u8> {
        let mut out = compressor(Vec::new());
        out.write_all(records).unwrap();
        out.finish().unwrap()
    }

    fn read(name: LogName, file: &[u8]) -> Result<Vec<u8>, TransferError> {
        let mut reader = LogReader::new("file".into(), name, file);
        let mut all = Vec::new();
        while let Some(groups) = reader.next(1000)? {
            let (last, _) = records(&groups).last().unwrap();
            assert!(!last.head.flags.contains(Flags::MORE) && groups.len() >= 300);
            all.extend(groups);
        }
        Ok(all)
    }

    #[test]
    fn what_is_written_is_read_in_whole_groups() {
        let bytes = sample(1, 9000, 1);
        let file = packed(&bytes);
        assert!(file.len() < bytes.len() && read(name(1, 9000, 1), &file).unwrap() == bytes);
    }

    #[test]
    fn damage_is_told() {
        let file = packed(&sample(1, 300, 1));
        for at in 0..file.len() {
            let mut wrong = file.clone();
            wrong[at] ^= 0x10;
            assert!(read(name(1, 300, 1), &wrong).is_err(), "byte {at}");
            // All records are there when only the last checksum is missing.
            let cut = read(name(1, 300, 1), &file[..at]);
            assert!(cut.is_err() || at + 8 >= file.len(), "cut at {at}");
        }
        for other in [name(1, 303, 1), name(1, 297, 1), name(4, 300, 1), name(1, 300, 2)] {
            assert!(read(other, &file).unwrap_err().to_string().starts_with("file is damaged"));
        }
    }

    #[test]
    fn a_route_is_read_from_op_to_op() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open("", dir.path()).unwrap();
        let instance = crate::names::InstanceFolder {
            cluster: base::ClusterId(1),
            timeline: base::ShardId(0),
        };
        let folder = instance.shard(base::ShardId(0));
        let names = [name(1, 150, 1), name(91, 240, 1), name(181, 300, 2)];
        for name in names {
            let file = packed(&sample(name.first.get(), name.last.get(), name.epoch.0));
            store.put(&folder.file(&FileName::Log(name)), &file).unwrap();
        }
        let read = |logs: &[LogName], end: u64| {
            let logs: Vec<(LogName, u64)> = logs.iter().map(|name| (*name, 1)).collect();
            let end = Position { epoch: Epoch(2), opid: end };
            let route = Route { image: None, legs: legs_of(0, &logs, end.opid), end };
            let mut reader = Records::new(&store, folder, &route);
            let mut all = Vec::new();
            while let Some(groups) = reader.next(1000)? {
                all.extend(groups.bytes);
            }
            Ok::<_, TransferError>(all)
        };
        let expect = [sample(1, 180, 1), sample(181, 270, 2)].concat();
        assert!(read(&names, 270).unwrap() == expect);
        let error = read(&names, 271).unwrap_err().to_string();
        assert!(error.contains("op 271 is not the last of its atomic group"), "{error}");
        std::fs::remove_file(dir.path().join(folder.file(&FileName::Log(names[1])))).unwrap();
        assert!(read(&names, 270).unwrap_err().is_damage());
    }
}
