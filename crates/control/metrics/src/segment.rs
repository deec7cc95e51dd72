//! Two files with blocks of one step length: they only grow, until they are removed as a whole.
//!
//! ```text
//!   10-0000000007.data     blocks, one after the other
//!   10-0000000007.index    | length u32 | checksum u32 | start u64 | at u64 | { subject u64, length u32, checksum u32 } for each block |
//! ```
//!
//! A record of the index is a chunk: blocks of several subjects with one start. It is written after its blocks, and is not waited for: a
//! disk that is asked to sync makes the config servers wait for their own log. A crash of the machine may cost the last half minute more.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::block;

/// Length and checksum of a record.
const HEAD_BYTES: usize = 8;
/// Start and place, before the blocks.
const PLACE_BYTES: usize = 16;
const ENTRY_BYTES: usize = 16;

/// Where a block is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Entry {
    /// [`hash`] of its name.
    subject: u64,
    at: u64,
    length: u32,
    checksum: u32,
}

/// Blocks of several subjects that begin at the same time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Chunk {
    pub(crate) start: u64,
    /// Sorted by subject.
    entries: Vec<Entry>,
}

impl Chunk {
    pub(crate) fn subjects(&self) -> impl Iterator<Item = u64> {
        self.entries.iter().map(|entry| entry.subject)
    }
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// Without an extension.
    path: PathBuf,
    data: File,
    data_bytes: u64,
    index_bytes: u64,
    chunks: Vec<Chunk>,
}

impl Segment {
    /// Of both files, without an extension.
    fn path(dir: &Path, step: u64, number: u64) -> PathBuf {
        dir.join(format!("{step}-{number:010}"))
    }

    /// Where its index is.
    pub(crate) fn index_path(dir: &Path, step: u64, number: u64) -> PathBuf {
        Segment::path(dir, step, number).with_extension("index")
    }

    pub(crate) fn create(dir: &Path, step: u64, number: u64) -> io::Result<Segment> {
        let path = Segment::path(dir, step, number);
        let make = |path: PathBuf| {
            OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)
        };
        make(path.with_extension("index"))?;
        let data = make(path.with_extension("data"))?;
        Ok(Segment { number, path, data, data_bytes: 0, index_bytes: 0, chunks: Vec::new() })
    }

    /// Also returns how many bytes at the end of its index are no record: a crash may have left them.
    pub(crate) fn open(dir: &Path, step: u64, number: u64) -> io::Result<(Segment, u64)> {
        let path = Segment::path(dir, step, number);
        let index = std::fs::read(path.with_extension("index"))?;
        let data = OpenOptions::new().read(true).write(true).open(path.with_extension("data"))?;
        let (mut chunks, mut rest, mut data_bytes) = (Vec::new(), index.as_slice(), 0);
        while let Some((chunk, end)) = take_record(&mut rest) {
            data_bytes = data_bytes.max(end);
            chunks.push(chunk);
        }
        let index_bytes = (index.len() - rest.len()) as u64;
        Ok((Segment { number, path, data, data_bytes, index_bytes, chunks }, rest.len() as u64))
    }

    /// Steps and numbers of all segments there, sorted.
    pub(crate) fn find(dir: &Path) -> io::Result<Vec<(u64, u64)>> {
        let mut found = Vec::new();
        for file in std::fs::read_dir(dir)? {
            let name = file?.file_name();
            let name = name.to_str().and_then(|name| name.strip_suffix(".index"));
            let numbers = name.and_then(|name| name.split_once('-'));
            let numbers = numbers.and_then(|(step, number)| {
                Some((step.parse::<u64>().ok()?, number.parse::<u64>().ok()?))
            });
            found.extend(numbers);
        }
        found.sort_unstable();
        Ok(found)
    }

    pub(crate) fn chunks(&self) -> &[Chunk] {
        &self.chunks
    }

    /// Bytes of both files.
    pub(crate) fn bytes(&self) -> u64 {
        self.data_bytes + self.index_bytes
    }

    /// Adds a chunk: blocks with the hashes of their subjects. After an error nothing of it counts.
    pub(crate) fn append(&mut self, start: u64, blocks: &[(u64, Vec<u8>)]) -> io::Result<()> {
        let mut data = Vec::with_capacity(blocks.iter().map(|(_, block)| block.len()).sum());
        let mut entries = Vec::with_capacity(blocks.len());
        for (subject, block) in blocks {
            entries.push(Entry {
                subject: *subject,
                at: self.data_bytes + data.len() as u64,
                length: u32::try_from(block.len()).expect("blocks are bounded"),
                checksum: crc32c::crc32c(block),
            });
            data.extend_from_slice(block);
        }
        self.data.write_all_at(&data, self.data_bytes)?;
        let record = record(start, self.data_bytes, &entries);
        let index = OpenOptions::new().write(true).open(self.path.with_extension("index"))?;
        index.write_all_at(&record, self.index_bytes)?;
        self.data_bytes += data.len() as u64;
        self.index_bytes += record.len() as u64;
        entries.sort_unstable_by_key(|entry| entry.subject);
        self.chunks.push(Chunk { start, entries });
        Ok(())
    }

    /// The block of a subject, if the chunk has one that is whole.
    pub(crate) fn read(&self, chunk: &Chunk, subject: u64) -> io::Result<Option<Vec<u8>>> {
        let Ok(at) = chunk.entries.binary_search_by_key(&subject, |entry| entry.subject) else {
            return Ok(None);
        };
        let entry = chunk.entries[at];
        let mut block = vec![0; entry.length as usize];
        match self.data.read_exact_at(&mut block, entry.at) {
            // The machine crashed before the disk had it.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
            Ok(()) => Ok((crc32c::crc32c(&block) == entry.checksum).then_some(block)),
        }
    }

    pub(crate) fn remove(self) -> io::Result<()> {
        // The index goes last: by it a segment is found.
        base::file::remove(&self.path.with_extension("data"))?;
        base::file::remove(&self.path.with_extension("index"))
    }
}

/// FNV-1a. Blocks have the name itself, to be compared.
pub(crate) fn hash(subject: &str) -> u64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    subject.bytes().fold(0xcbf2_9ce4_8422_2325, mix)
}

fn record(start: u64, at: u64, entries: &[Entry]) -> Vec<u8> {
    let length = PLACE_BYTES + entries.len() * ENTRY_BYTES;
    let mut record = vec![0; HEAD_BYTES];
    record.extend_from_slice(&start.to_le_bytes());
    record.extend_from_slice(&at.to_le_bytes());
    for entry in entries {
        record.extend_from_slice(&entry.subject.to_le_bytes());
        record.extend_from_slice(&entry.length.to_le_bytes());
        record.extend_from_slice(&entry.checksum.to_le_bytes());
    }
    let checksum = crc32c::crc32c(&record[HEAD_BYTES..]);
    let length = u32::try_from(length).expect("subjects are bounded");
    record[..4].copy_from_slice(&length.to_le_bytes());
    record[4..HEAD_BYTES].copy_from_slice(&checksum.to_le_bytes());
    record
}

/// The next chunk, and where its last block ends. `None`: there is none, or it is damaged; `input` stays as it is then.
fn take_record(input: &mut &[u8]) -> Option<(Chunk, u64)> {
    let (length, rest) = input.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    let (record, rest) = rest.split_at_checked(length)?;
    if crc32c::crc32c(record) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let (start, blocks) = record.split_first_chunk()?;
    let (at, blocks) = blocks.split_first_chunk()?;
    let mut at = u64::from_le_bytes(*at);
    let mut entries = Vec::with_capacity(blocks.len() / ENTRY_BYTES);
    for entry in blocks.as_chunks::<ENTRY_BYTES>().0 {
        let (subject, entry) = entry.split_first_chunk()?;
        let (length, checksum) = entry.split_first_chunk()?;
        let length = u32::from_le_bytes(*length);
        if length as usize > block::BYTES_MAX {
            return None;
        }
        let checksum = u32::from_le_bytes(*checksum.first_chunk()?);
        entries.push(Entry { subject: u64::from_le_bytes(*subject), at, length, checksum });
        at = at.checked_add(length.into())?;
    }
    entries.sort_unstable_by_key(|entry| entry.subject);
    *input = rest;
    Some((Chunk { start: u64::from_le_bytes(*start), entries }, at))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocks(texts: &[&str]) -> Vec<(u64, Vec<u8>)> {
        texts.iter().map(|text| (hash(text), text.as_bytes().to_vec())).collect()
    }

    fn read(segment: &Segment, chunk: usize, subject: &str) -> Option<Vec<u8>> {
        segment.read(&segment.chunks()[chunk], hash(subject)).unwrap()
    }

    #[test]
    fn a_segment_is_as_it_was_when_it_is_opened_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut segment = Segment::create(dir.path(), 10, 7).unwrap();
        segment.append(600, &blocks(&["b", "a"])).unwrap();
        segment.append(0, &blocks(&["a"])).unwrap();
        assert_eq!(Segment::find(dir.path()).unwrap(), [(10, 7)]);
        let (again, rest) = Segment::open(dir.path(), 10, 7).unwrap();
        assert_eq!((again.chunks(), again.bytes(), rest), (segment.chunks(), segment.bytes(), 0));
        assert_eq!(read(&again, 0, "b"), Some(b"b".to_vec()));
        assert_eq!((read(&again, 1, "b"), read(&again, 1, "a")), (None, Some(b"a".to_vec())));
        again.remove().unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn after_a_crash_it_goes_on_where_it_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let mut segment = Segment::create(dir.path(), 1, 1).unwrap();
        segment.append(0, &blocks(&["a", "b"])).unwrap();
        let whole = segment.index_bytes;
        segment.append(60, &blocks(&["a", "b"])).unwrap();
        let index = dir.path().join("1-0000000001.index");
        let bytes = std::fs::read(&index).unwrap();
        for length in usize::try_from(whole).unwrap()..bytes.len() {
            std::fs::write(&index, &bytes[..length]).unwrap();
            let (mut cut, rest) = Segment::open(dir.path(), 1, 1).unwrap();
            assert_eq!((cut.chunks().len(), rest), (1, length as u64 - whole));
            cut.append(120, &blocks(&["c"])).unwrap();
            let (again, _) = Segment::open(dir.path(), 1, 1).unwrap();
            let starts: Vec<u64> = again.chunks().iter().map(|chunk| chunk.start).collect();
            assert_eq!((starts, read(&again, 1, "c")), (vec![0, 120], Some(b"c".to_vec())));
        }
    }

    #[test]
    fn a_damaged_block_is_not_there() {
        let dir = tempfile::tempdir().unwrap();
        let mut segment = Segment::create(dir.path(), 1, 1).unwrap();
        segment.append(0, &blocks(&["a", "b"])).unwrap();
        let data = dir.path().join("1-0000000001.data");
        std::fs::write(&data, "x").unwrap();
        let (segment, _) = Segment::open(dir.path(), 1, 1).unwrap();
        assert_eq!((read(&segment, 0, "a"), read(&segment, 0, "b")), (None, None));
    }
}
