//! Finding where records end, without decoding them.
//!
//! ```text
//!   file    | header | aux aux record | record | record | rec...      pass(bytes): so many were passed
//!                    ^seam            ^seam    ^seam    ^seam
//!   record  what describes it, type, key, value
//!   value   a program of its type, [Each([Text, Score])] and the like: lengths are read, bytes passed over
//! ```
//!
//! It also checks what belongs to no record: the header, the numbers of databases, the checksum at the end.
//!
//! Invariants
//! - Between two seams stand whole records, with all that describes them.
//! - What is passed is passed once: cutting takes time in proportion to the file however it arrives, and no memory.

mod sieve;

pub use sieve::Sieve;

use super::super::{Crc64, HEADER_BYTES, RdbError, kind, opcode};
use super::cursor::{Cursor, Halt};
use super::dialect::{Dialect, ModuleValue, read_header};
use super::front::{BEFORE_7_0, OF_SLOT_IMPORT, db_number};

/// What is wrong with a file, and where.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{error}, at byte {offset}")]
pub struct Misfit {
    /// Of the file: where the record or the length begins that cannot be.
    pub offset: u64,
    pub error: RdbError,
}

/// A part of a value.
#[derive(Clone, Copy, Debug)]
enum Part {
    /// A string.
    Text,
    Length,
    Bytes(u8),
    /// A score as text.
    Score,
    /// A count, and so many times these.
    Each(&'static [Part]),
    /// What a module wrote, up to its end.
    Module,
    /// An array of Redis 8: a count, the optional index of the last insert, and the elements.
    Array,
    /// A tag, and a string or a number.
    ArrayValue,
}

use Part::{Array, ArrayValue, Bytes, Each, Length, Module, Score, Text};

const NODES: Part = Each(&[Text, Text]);
const PENDING: Part = Each(&[Bytes(16), Bytes(8), Length]);
const OWNED: Part = Each(&[Bytes(16)]);
/// Groups of a stream: consumers have one time in the second form, two in the third.
const GROUPS: Part = Each(&[Text, Length, Length, PENDING, Each(&[Text, Bytes(8), OWNED])]);
const GROUPS_2: Part =
    Each(&[Text, Length, Length, Length, PENDING, Each(&[Text, Bytes(8), OWNED])]);
const GROUPS_3: Part =
    Each(&[Text, Length, Length, Length, PENDING, Each(&[Text, Bytes(16), OWNED])]);
const GROUPS_5: Part =
    Each(&[Text, Length, Length, Length, PENDING, Each(&[Text, Bytes(16), OWNED]), OWNED]);

/// A stream since Redis 8.6. After the groups: how long and how many IDs of producers are kept, the producers with their IDs, and two
/// counters.
const fn with_producers(groups: Part) -> [Part; 15] {
    const PRODUCERS: Part = Each(&[Text, Each(&[Text, Length, Length])]);
    [
        NODES, Length, Length, Length, Length, Length, Length, Length, Length, groups, Length,
        Length, PRODUCERS, Length, Length,
    ]
}

/// What stands behind the key.
fn parts_of(kind: u8) -> &'static [Part] {
    match kind {
        kind::MODULE_2 => &[Length, Module],
        kind::LIST | kind::SET | kind::LIST_QUICKLIST => &[Each(&[Text])],
        kind::ZSET => &[Each(&[Text, Score])],
        kind::ZSET_2 => &[Each(&[Text, Bytes(8)])],
        kind::HASH => &[Each(&[Text, Text])],
        kind::LIST_QUICKLIST_2 => &[Each(&[Length, Text])],
        kind::HASH_METADATA_OLD => &[Each(&[Length, Text, Text])],
        kind::HASH_METADATA => &[Bytes(8), Each(&[Length, Text, Text])],
        kind::HASH_LISTPACK_EX => &[Bytes(8), Text],
        kind::VALKEY_HASH_2 => &[Each(&[Text, Text, Bytes(8)])],
        // Length and last ID; since the second form first ID, largest deleted ID, and entries added.
        kind::STREAM => &[NODES, Length, Length, Length, GROUPS],
        kind::STREAM_2 => {
            &[NODES, Length, Length, Length, Length, Length, Length, Length, Length, GROUPS_2]
        }
        kind::STREAM_3 => {
            &[NODES, Length, Length, Length, Length, Length, Length, Length, Length, GROUPS_3]
        }
        kind::STREAM_4 => const { &with_producers(GROUPS_3) },
        kind::STREAM_5 => const { &with_producers(GROUPS_5) },
        _ => &[Text],
    }
}

/// What is left of a program.
#[derive(Clone, Copy)]
struct Frame {
    parts: &'static [Part],
    /// The next of them.
    at: usize,
    /// How often they come again after this time.
    again: u64,
}

/// How far a value, or something else of several parts, was passed over.
#[derive(Default)]
struct Passage {
    /// Bytes to be passed over unseen.
    skip: u64,
    /// The innermost is the last.
    frames: Vec<Frame>,
}

impl Passage {
    fn begin(&mut self, parts: &'static [Part]) {
        self.frames.push(Frame { parts, at: 0, again: 0 });
    }

    #[inline]
    fn is_over(&self) -> bool {
        self.frames.is_empty() && self.skip == 0
    }

    /// Passes one unit; one that is cut off changes nothing.
    #[inline]
    fn unit(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
        if self.skip > 0 {
            if cursor.0.is_empty() {
                return Err(Halt::CutOff);
            }
            self.skip_over(cursor);
        } else if let Some(frame) = self.frames.last().copied() {
            self.part(frame, cursor)?;
        }
        Ok(())
    }

    #[inline]
    fn skip_over(&mut self, cursor: &mut Cursor<'_>) {
        let taken = usize::try_from(self.skip).unwrap_or(usize::MAX).min(cursor.0.len());
        cursor.0 = &cursor.0[taken..];
        self.skip -= taken as u64;
    }

    #[inline]
    fn string(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
        self.skip = cursor.string_head()?.body_bytes() as u64;
        self.skip_over(cursor);
        Ok(())
    }

    /// Passes the next part of a value.
    #[inline]
    fn part(&mut self, frame: Frame, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
        let mut inner = None;
        match frame.parts[frame.at] {
            Text => self.string(cursor)?,
            Bytes(count) => {
                self.skip = u64::from(count);
                self.skip_over(cursor);
            }
            Length => drop(cursor.length()?),
            Score => drop(cursor.score_text()?),
            Each(parts) => {
                let again = cursor.length()?.checked_sub(1);
                inner = again.map(|again| Frame { parts, at: 0, again });
            }
            Array => {
                let again = cursor.length()?.checked_sub(1);
                if cursor.length()? != 0 {
                    cursor.length()?;
                }
                inner = again.map(|again| Frame { parts: &[Length, ArrayValue], at: 0, again });
            }
            ArrayValue => match cursor.length()? {
                0 | 3 => self.string(cursor)?,
                1 | 2 => _ = cursor.bytes(8)?,
                _ => return Err(RdbError::Malformed("element of an array").into()),
            },
            Module => {
                let parts: &[Part] = match ModuleValue::read(cursor)? {
                    ModuleValue::End => &[],
                    ModuleValue::Length => &[Length],
                    ModuleValue::Bytes(4) => &[Bytes(4)],
                    ModuleValue::Bytes(_) => &[Bytes(8)],
                    ModuleValue::Text => &[Text],
                };
                if !parts.is_empty() {
                    // This part is next again behind it.
                    self.begin(parts);
                    return Ok(());
                }
            }
        }
        let outer = self.frames.last_mut().expect("the frame is that of the last");
        outer.at += 1;
        if outer.at == outer.parts.len() {
            match outer.again.checked_sub(1) {
                Some(again) => (outer.at, outer.again) = (0, again),
                None => drop(self.frames.pop()),
            }
        }
        self.frames.extend(inner);
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Header,
    Records,
    Checksum,
    End,
}

/// A place between two records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Seam {
    /// Of the file.
    pub offset: u64,
    /// The database that is selected there.
    pub db: u16,
    pub dialect: Dialect,
}

/// Cuts one file.
pub struct Cutter {
    state: State,
    version: u16,
    dialect: Dialect,
    db: u16,
    passage: Passage,
    /// Something was said of the record to come.
    is_described: bool,
    crc: Crc64,
    /// Bytes that were passed.
    offset: u64,
    seam: Seam,
}

impl std::fmt::Debug for Cutter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cutter").field("offset", &self.offset).finish_non_exhaustive()
    }
}

impl Default for Cutter {
    fn default() -> Cutter {
        Cutter::new()
    }
}

impl Cutter {
    pub fn new() -> Cutter {
        Cutter {
            state: State::Header,
            version: 0,
            dialect: Dialect::default(),
            db: 0,
            passage: Passage::default(),
            is_described: false,
            crc: Crc64::default(),
            offset: 0,
            seam: Seam::default(),
        }
    }

    /// Bytes that were passed since the beginning of the file.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The last seam that was passed.
    pub fn seam(&self) -> Seam {
        self.seam
    }

    /// Whether the end was passed; then the checksum was right.
    pub fn is_complete(&self) -> bool {
        self.state == State::End
    }

    /// Passes over what is next in the file, and says how many bytes that were: the rest, a few bytes, must come again
    /// with what follows it. After an error [`seam`](Self::seam) holds still; calling again makes no sense.
    pub fn pass(&mut self, bytes: &[u8]) -> Result<usize, Misfit> {
        let begin = self.offset;
        let mut cursor = Cursor(bytes);
        let mut hashed = 0;
        while self.state != State::End {
            let at = bytes.len() - cursor.0.len();
            self.offset = begin + at as u64;
            if self.state == State::Records {
                self.look_for_seam(cursor);
            } else if self.state == State::Checksum {
                // Everything up to here is under the checksum, and nothing behind it.
                self.crc.update(&bytes[hashed..at]);
                hashed = bytes.len();
            }
            let mut ahead = cursor;
            match self.unit(&mut ahead) {
                Ok(()) => cursor = ahead,
                Err(Halt::Wrong(error)) => return Err(Misfit { offset: self.offset, error }),
                Err(Halt::CutOff) => {
                    self.crc.update(bytes.get(hashed..at).unwrap_or_default());
                    return Ok(at);
                }
            }
        }
        let passed = bytes.len() - cursor.0.len();
        self.offset = begin + passed as u64;
        Ok(passed)
    }

    #[inline]
    fn look_for_seam(&mut self, cursor: Cursor<'_>) {
        // What is said of a record that does not come belongs to nothing, but is not to be lost.
        if self.passage.is_over() && (!self.is_described || cursor.0.first() == Some(&opcode::EOF))
        {
            self.seam = Seam { offset: self.offset, db: self.db, dialect: self.dialect };
        }
    }

    /// Passes one unit; one that is cut off changes nothing.
    #[inline]
    fn unit(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
        match self.state {
            State::Header => {
                (self.version, self.dialect) = read_header(cursor.array::<HEADER_BYTES>()?)?;
                self.state = State::Records;
            }
            State::Records if self.passage.is_over() => self.opcode(cursor)?,
            State::Records => self.passage.unit(cursor)?,
            State::Checksum => self.checksum(cursor)?,
            State::End => {}
        }
        Ok(())
    }

    fn opcode(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
        let (parts, describes): (&[Part], bool) = match cursor.byte()? {
            opcode::EOF => {
                self.state = State::Checksum;
                return Ok(());
            }
            opcode::SELECT_DB => {
                self.db = db_number(cursor)?;
                return Ok(());
            }
            opcode::RESIZE_DB => (&[Length, Length], self.is_described),
            opcode::FUNCTION => (&[Text], self.is_described),
            // It may tell deadlines of fields.
            opcode::AUX => (&[Text, Text], true),
            opcode::EXPIRE_MS => (&[Bytes(8)], true),
            opcode::EXPIRE_SECONDS => (&[Bytes(4)], true),
            opcode::IDLE => (&[Length], true),
            opcode::FREQ => (&[Bytes(1)], true),
            opcode::FUNCTION_BEFORE_7_0 => return Err(BEFORE_7_0.into()),
            opcode::MODULE_AUX => (&[Length, Module], self.is_described),
            opcode::SLOT_INFO => (&[Length, Length, Length], self.is_described),
            opcode::KEY_META if self.dialect == Dialect::Redis => {
                (&[Each(&[Bytes(4), Module])], true)
            }
            opcode::KEY_META => return Err(OF_SLOT_IMPORT.into()),
            raw => {
                let parts = parts_of(self.dialect.admit(raw, *cursor)?);
                // The key.
                self.passage.string(cursor)?;
                (parts, false)
            }
        };
        self.is_described = describes;
        self.passage.begin(parts);
        Ok(())
    }

    fn checksum(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
        check_sum(self.version, self.crc, cursor)?;
        self.state = State::End;
        Ok(())
    }
}

/// What stands behind the end of a file of this version, whose bytes have this checksum.
pub(super) fn check_sum(version: u16, crc: Crc64, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
    // Before version 5 files had no checksum; a zero says that the writer was told to save the time.
    if version >= 5 {
        let expected = u64::from_le_bytes(cursor.array()?);
        let found = crc.value();
        if expected != 0 && expected != found {
            return Err(RdbError::Checksum { expected, found }.into());
        }
    }
    Ok(())
}
