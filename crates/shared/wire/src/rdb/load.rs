//! Loading: an RDB file that arrives in chunks becomes entries.
//!
//! ```text
//!   chunk -> feed -> buffer:  | checksummed | understood | cut-off unit |
//!                                           ^hashed      ^at
//!   next_event -> Aux | Database | Entry | End | NeedMore
//!
//!   unit = what is decoded at once: an opcode with its fields, a type with its key, a packed value, one element
//! ```
//!
//! A cut-off unit is only measured, never decoded twice, and elements of a large collection are kept from call
//! to call; so loading takes time in proportion to the file however it is cut into chunks. Of values that nobody wants only the
//! lengths are read.
//!
//! Invariants
//! - The buffer holds at most one unit and one chunk.
//! - What is allocated for a value grows with the bytes that arrived.

mod cursor;
mod cut;
mod dialect;
mod front;
mod records;
mod stream;
mod strings;
mod typed;
mod value;

use base::UnixMs;
use base::number::parse_double;

pub use cut::{Cutter, Misfit, Seam, Sieve};
pub use dialect::Dialect;
pub use records::{Fact, Held, Record, Records};
pub use stream::{Consumer, Group, Pending, Producer, Producers, Stream};
pub(super) use value::read_value;

use super::dump::FunctionsError;
use super::{Crc64, HEADER_BYTES, RdbError, kind, opcode};
use crate::intset::Intset;
use crate::listpack::{Element, Listpack};
use cursor::{Cursor, Halt};
use front::{Front, Step, Traits};
use value::Shape;

/// A value as the file held it, checked. Collections may be empty and may hold an element twice when a foreign
/// writer erred; whoever builds the real thing decides.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    String(Vec<u8>),
    List(Vec<ListNode>),
    Set(Vec<Vec<u8>>),
    SetIntset(Intset),
    SetListpack(Listpack),
    Hash(Vec<(Vec<u8>, Vec<u8>)>),
    /// Field, value, ...: an even number of elements.
    HashListpack(Listpack),
    /// A hash some of whose fields expire.
    VolatileHash(Vec<VolatileField>),
    /// No score is NaN.
    Zset(Vec<(Vec<u8>, f64)>),
    /// Member, score, ...: read it with [`scored`].
    ZsetListpack(Listpack),
    Stream(Box<Stream>),
    /// The text of a document. Its syntax is not checked here.
    Json(Vec<u8>),
    /// The [edit](crate::bloom::Step) that creates a filter.
    Bloom(Vec<u8>),
}

/// A field of a [`Value::VolatileHash`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolatileField {
    pub field: Vec<u8>,
    pub value: Vec<u8>,
    /// Below [`DEADLINE_MS_MAX`].
    pub deadline: Option<UnixMs>,
}

/// Name of the fact that stands for data of a module, whose name is its value.
pub const MODULE_AUX: &str = "module-aux";

/// Latest deadline of a field that Redis can hold (unix ms).
pub const DEADLINE_MS_MAX: u64 = (1 << 48) - 1;

/// A piece of a list, head first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ListNode {
    Item(Vec<u8>),
    Packed(Listpack),
}

/// Members and scores of a [`Value::ZsetListpack`].
pub fn scored(listpack: &Listpack) -> impl Iterator<Item = (Element<'_>, f64)> {
    let mut elements = listpack.iter();
    std::iter::from_fn(move || {
        let member = elements.next()?;
        let score = elements.next().and_then(score_of);
        Some((member, score.expect("the scores were checked when the value was read")))
    })
}

fn score_of(element: Element<'_>) -> Option<f64> {
    match element {
        Element::Integer(value) => Some(value as f64),
        Element::Bytes(text) => parse_double(text),
    }
}

/// One key of the file.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    pub db: u16,
    pub key: Vec<u8>,
    pub expire: Option<UnixMs>,
    /// LFU counter, when the file has one.
    pub frequency: Option<u8>,
    /// Time since the last access, when the file has one.
    pub idle_seconds: Option<u64>,
    pub value: Value,
}

/// What [`Reader::next_event`] found.
#[derive(Clone, PartialEq, Debug)]
pub enum Event {
    /// Nothing more can be said before another chunk is fed.
    NeedMore,
    Aux {
        name: Vec<u8>,
        value: Vec<u8>,
    },
    /// What the writer claims to follow; for sizing tables within reason.
    Sizes {
        db: u16,
        keys: u64,
        expiries: u64,
    },
    Entry(Entry),
    /// The code of a library of functions.
    Function(Vec<u8>),
    /// The file is complete and its checksum right. Bytes behind it are in [`Reader::rest`].
    End,
}

/// Reads one file.
pub struct Reader {
    buffer: Vec<u8>,
    at: usize,
    hashed: usize,
    crc: Crc64,
    state: State,
    version: u16,
    front: Front,
    /// See [`Reader::expect`].
    to_come: u64,
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let waiting = self.buffer.len() - self.at;
        f.debug_struct("Reader").field("db", &self.front.db).field("waiting", &waiting).finish()
    }
}

/// Where the next unit belongs.
enum State {
    Header,
    Opcode,
    Value { key: Vec<u8>, shape: Shape },
    Checksum,
    End,
}

impl Default for Reader {
    fn default() -> Reader {
        Reader::new()
    }
}

impl Reader {
    pub fn new() -> Reader {
        Reader {
            buffer: Vec::new(),
            at: 0,
            hashed: 0,
            crc: Crc64::default(),
            state: State::Header,
            version: 0,
            front: Front::default(),
            to_come: 0,
        }
    }

    /// Reads on at a seam. The checksum of the whole is not known then, so the end of the file must not be in what is fed.
    pub fn resume(seam: Seam) -> Reader {
        Reader { state: State::Opcode, front: Front::at(seam), ..Reader::new() }
    }

    /// Says that so many bytes more will be fed for certain; a string that needs no more gets its memory at once.
    pub fn expect(&mut self, bytes: u64) {
        self.to_come = bytes;
    }

    /// The key of the entry that is being read, empty between two.
    pub fn key(&self) -> &[u8] {
        match &self.state {
            State::Value { key, .. } => key,
            State::Header | State::Opcode | State::Checksum | State::End => &[],
        }
    }

    /// The database of that entry.
    pub fn db(&self) -> u16 {
        self.front.db
    }

    /// Hands out what was read of the collection whose entry is not complete; the entry will have what comes after
    /// that. To be asked for at [`Event::NeedMore`], by who does not want to hold all of a large collection twice.
    pub fn take_elements(&mut self) -> Result<Option<Value>, RdbError> {
        let State::Value { shape, .. } = &mut self.state else { return Ok(None) };
        shape.take_elements().map(|part| self.front.with_deadlines(part)).transpose()
    }

    /// Hands over the next bytes of the file.
    pub fn feed(&mut self, chunk: &[u8]) {
        // Understood bytes go only when they are the greater part, so that each is moved about once.
        if self.at > self.buffer.len() / 2 {
            self.checksum_understood();
            self.buffer.drain(..self.at);
            self.at = 0;
            self.hashed = 0;
        }
        self.buffer.extend_from_slice(chunk);
        self.to_come = self.to_come.saturating_sub(chunk.len() as u64);
    }

    /// Fed bytes that were not understood yet; after [`Event::End`], what follows the file.
    pub fn rest(&self) -> &[u8] {
        &self.buffer[self.at..]
    }

    /// The next fact of the file. An error ends the reading: calling again makes no sense.
    pub fn next_event(&mut self) -> Result<Event, RdbError> {
        loop {
            match self.unit() {
                Ok(Some(event)) => return Ok(event),
                Ok(None) => {}
                Err(Halt::CutOff) => return Ok(Event::NeedMore),
                Err(Halt::Wrong(error)) => return Err(error),
            }
        }
    }

    fn checksum_understood(&mut self) {
        self.crc.update(&self.buffer[self.hashed..self.at]);
        self.hashed = self.at;
    }

    /// Decodes one unit; the state changes only when it is there as a whole.
    fn unit(&mut self) -> Result<Option<Event>, Halt> {
        match self.state {
            State::Header => self.header(),
            State::Opcode => self.opcode(),
            State::Value { .. } => self.value(),
            State::Checksum => self.checksum(),
            State::End => Ok(Some(Event::End)),
        }
    }

    fn header(&mut self) -> Result<Option<Event>, Halt> {
        let mut cursor = Cursor(&self.buffer[self.at..]);
        (self.version, self.front.dialect) = dialect::read_header(cursor.array()?)?;
        self.at += HEADER_BYTES;
        self.state = State::Opcode;
        Ok(None)
    }

    fn opcode(&mut self) -> Result<Option<Event>, Halt> {
        let mut cursor = Cursor(&self.buffer[self.at..]);
        let event = match self.front.opcode(&mut cursor)? {
            Step::Noted => None,
            Step::Aux { name, value } => Some(Event::Aux { name, value }),
            Step::Sizes { keys, expiries } => {
                Some(Event::Sizes { db: self.front.db, keys, expiries })
            }
            Step::Function(code) => Some(Event::Function(code)),
            Step::Entry { kind, key } => {
                self.state = State::Value { key: key.into_owned(), shape: Shape::of(kind)? };
                None
            }
            Step::End => {
                self.state = State::Checksum;
                None
            }
        };
        self.at = self.buffer.len() - cursor.0.len();
        Ok(event)
    }

    fn value(&mut self) -> Result<Option<Event>, Halt> {
        let State::Value { shape, key } = &mut self.state else {
            unreachable!("called in this state only")
        };
        let mut cursor = Cursor(&self.buffer[self.at..]);
        let value = match shape.read(&mut cursor) {
            Err(Halt::CutOff) => {
                cursor = Cursor(&self.buffer[self.at..]);
                if !shape.lengthen(&mut cursor, self.to_come)? {
                    return Err(Halt::CutOff);
                }
                None
            }
            read => read.map_err(|halt| halt.of_key(key))?,
        };
        self.at = self.buffer.len() - cursor.0.len();
        let Some(value) = value else { return Ok(None) };
        let State::Value { key, .. } = std::mem::replace(&mut self.state, State::Opcode) else {
            unreachable!("matched above")
        };
        let value = self.front.with_deadlines(value)?;
        self.front.check_deadlines()?;
        let Traits { expire, frequency, idle_seconds } = self.front.take_traits();
        let entry = Entry { db: self.front.db, key, expire, frequency, idle_seconds, value };
        Ok(Some(Event::Entry(entry)))
    }

    fn checksum(&mut self) -> Result<Option<Event>, Halt> {
        self.checksum_understood();
        let mut cursor = Cursor(&self.buffer[self.at..]);
        cut::check_sum(self.version, self.crc, &mut cursor)?;
        self.at = self.buffer.len() - cursor.0.len();
        self.state = State::End;
        Ok(Some(Event::End))
    }
}

impl Value {
    /// Whether it is a collection without elements, which no key holds.
    pub fn is_empty(&self) -> bool {
        match self {
            Value::List(nodes) => nodes.iter().all(|node| match node {
                ListNode::Item(_) => false,
                ListNode::Packed(pack) => pack.is_empty(),
            }),
            Value::Set(members) => members.is_empty(),
            Value::SetIntset(ints) => ints.is_empty(),
            Value::Hash(pairs) => pairs.is_empty(),
            Value::VolatileHash(fields) => fields.is_empty(),
            Value::Zset(members) => members.is_empty(),
            Value::SetListpack(pack) | Value::HashListpack(pack) | Value::ZsetListpack(pack) => {
                pack.is_empty()
            }
            Value::String(_) | Value::Stream(_) | Value::Json(_) | Value::Bloom(_) => false,
        }
    }
}

/// The code of the libraries that fill `bytes`.
pub(super) fn read_functions(bytes: &[u8]) -> Result<Vec<Vec<u8>>, FunctionsError> {
    let mut cursor = Cursor(bytes);
    let mut libraries = Vec::new();
    while !cursor.0.is_empty() {
        match cursor.byte() {
            Ok(opcode::FUNCTION) => {}
            Ok(opcode::FUNCTION_BEFORE_7_0) => return Err(FunctionsError::Before7),
            Ok(_) | Err(_) => return Err(FunctionsError::OtherType),
        }
        let code = cursor.string().and_then(|code| Ok(code.decode()?));
        libraries.push(code.map_err(|_| FunctionsError::Malformed)?);
    }
    Ok(libraries)
}
