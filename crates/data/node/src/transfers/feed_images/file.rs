//! Reads an image as numbered records. Each pass over the file gives the same records, so a reader can go on at any number.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use base::{Grouping, Position, Times};
use feed::{Answer, ImageState};
use replication::image_pipe::{ImageSource, OrderedImage};
use store::{Access, Thresholds};
use wire::record::{self, Stamp};

use crate::data::keyspace::Keyspace;
use crate::transfers::moves::extract::Extract;

const READ_BYTES: u64 = 128 << 10;
/// An answer ends with the record that reaches this size. One read may complete a string of hundreds of megabytes.
const ANSWER_BYTES: usize = 1 << 20;
/// One answer skips at most this many reads on its way to the wanted record.
const SKIPPED_READS_MAX: usize = 128;
/// Two readers may share a snapshot, if the second begins at an ID of the first.
const CURSORS_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct ImageFile {
    file: File,
    bytes: u64,
    pub(super) position: Position,
    pub(super) stamp: Stamp,
    about: (Thresholds, Access),
    /// The cursor that was used last comes last.
    cursors: Mutex<Vec<Cursor>>,
    is_read: AtomicBool,
}

struct Cursor {
    extract: Extract,
    offset: u64,
    /// The records of the last read stay, because its answer may be lost.
    records: Vec<u8>,
    /// The numbers of the first of these records, and of the record after them.
    numbers: (u64, u64),
    is_complete: bool,
}

impl std::fmt::Debug for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Cursor({:?})", self.numbers)
    }
}

impl ImageFile {
    pub(super) fn new(image: OrderedImage, keys: &Keyspace) -> Result<ImageFile, String> {
        let OrderedImage { source: ImageSource::File(file), position, stamp, bytes } = image else {
            return Err("the node has no disk".to_owned());
        };
        let about = (keys.store().thresholds(), *keys.store().access());
        let (cursors, is_read) = Default::default();
        Ok(ImageFile { file, bytes, position, stamp, about, cursors, is_read })
    }

    /// Whether a reader has reached the end.
    pub(super) fn is_read(&self) -> bool {
        self.is_read.load(Ordering::Relaxed)
    }

    /// The cursor that is nearest before this record.
    fn take_cursor(&self, from: u64) -> Cursor {
        let mut cursors = self.cursors.lock().unwrap_or_else(PoisonError::into_inner);
        let before = (0..cursors.len()).filter(|at| cursors[*at].numbers.0 <= from);
        match before.max_by_key(|at| cursors[*at].numbers.0) {
            Some(at) => cursors.remove(at),
            None => Cursor {
                extract: Extract::new(&Grouping::NONE, self.about, self.position, self.bytes),
                offset: 0,
                records: Vec::new(),
                numbers: (0, 0),
                is_complete: false,
            },
        }
    }

    fn keep_cursor(&self, cursor: Cursor) {
        let mut cursors = self.cursors.lock().unwrap_or_else(PoisonError::into_inner);
        if cursors.len() >= CURSORS_MAX {
            cursors.remove(0);
        }
        cursors.push(cursor);
    }

    /// Replaces the records of the cursor by the next records.
    fn read(&self, cursor: &mut Cursor) -> Result<(), String> {
        let mut chunk = vec![0; READ_BYTES.min(self.bytes - cursor.offset) as usize];
        if chunk.is_empty() {
            return Err("the image is cut off".to_owned());
        }
        self.file.read_exact_at(&mut chunk, cursor.offset).map_err(|error| error.to_string())?;
        cursor.offset += chunk.len() as u64;
        let records = &mut cursor.records;
        *records = Vec::new();
        let fed = cursor.extract.feed(&chunk, &mut |more: &[u8]| {
            records.extend_from_slice(more);
            Ok(())
        });
        cursor.is_complete = fed.map_err(|error| error.to_string())?;
        let first = cursor.numbers.1;
        cursor.numbers = (first, first + record::checked(records).count() as u64);
        Ok(())
    }
}

/// The work of one answer.
#[derive(Debug)]
pub(crate) struct Read {
    pub(super) file: Arc<ImageFile>,
    pub(super) patterns: Vec<String>,
    pub(super) from: u64,
    pub(super) times: Times,
}

impl Read {
    /// Blocks on the disk.
    pub(crate) fn run(self) -> Answer {
        let Read { file, patterns, from, times } = self;
        let mut cursor = file.take_cursor(from);
        for _ in 0..SKIPPED_READS_MAX {
            if cursor.is_complete || cursor.numbers.1 > from {
                break;
            }
            if let Err(why) = file.read(&mut cursor) {
                return Answer::Image(ImageState::Failed(why));
            }
        }
        let records = record::checked(&cursor.records).skip((from - cursor.numbers.0) as usize);
        let (mut bytes, mut next) = (0, from);
        let records = records.take_while(|record| {
            let has_room = bytes < ANSWER_BYTES;
            (bytes, next) = (bytes + record.payload.len(), next + u64::from(has_room));
            has_room
        });
        let entries = feed::keys_of_image(records, from, (&patterns, times));
        let next = (!cursor.is_complete || next < cursor.numbers.1).then_some(next);
        file.is_read.store(next.is_none(), Ordering::Relaxed);
        file.keep_cursor(cursor);
        Answer::Keys { entries, next }
    }
}
