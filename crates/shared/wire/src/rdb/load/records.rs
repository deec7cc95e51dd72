//! Whole records: a stretch of a file between two of its seams, read without copying what stands there as it is.
//!
//! Where the seams are, [`Cutter`](super::Cutter) says. What such a stretch means depends on nothing before it but the
//! selected database, so that stretches can be read side by side.

use std::borrow::Cow;

use base::UnixMs;

use super::super::{RdbError, kind};
use super::cursor::{Cursor, Halt, RawString};
use super::front::{Front, Step, Traits};
use super::value::Shape;
use super::{Misfit, Seam, Value};

/// Reads one stretch.
pub struct Records<'a> {
    front: Front,
    cursor: Cursor<'a>,
    /// Where `cursor` stands in the file.
    offset: u64,
}

impl std::fmt::Debug for Records<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Records").field("offset", &self.offset).finish_non_exhaustive()
    }
}

/// What [`Records::next_fact`] found.
#[derive(Clone, PartialEq, Debug)]
pub enum Fact<'a> {
    Aux {
        name: Vec<u8>,
        value: Vec<u8>,
    },
    /// What the writer claims to follow.
    Sizes {
        db: u16,
        keys: u64,
        expiries: u64,
    },
    Record(Record<'a>),
    /// The code of a library of functions.
    Function(Vec<u8>),
}

/// One key.
#[derive(Clone, PartialEq, Debug)]
pub struct Record<'a> {
    pub db: u16,
    pub key: Cow<'a, [u8]>,
    pub expire: Option<UnixMs>,
    /// LFU counter, when the file has one.
    pub frequency: Option<u8>,
    /// Time since the last access, when the file has one.
    pub idle_seconds: Option<u64>,
    pub value: Held<'a>,
}

/// A value, borrowed where that is possible.
#[derive(Clone, PartialEq, Debug)]
pub enum Held<'a> {
    String(Cow<'a, [u8]>),
    /// A string that is this number.
    Integer(i32),
    Other(Value),
}

impl<'a> Records<'a> {
    /// `bytes` begin at the seam `at`.
    pub fn new(bytes: &'a [u8], at: Seam) -> Records<'a> {
        Records { front: Front::at(at), cursor: Cursor(bytes), offset: at.offset }
    }

    /// Where the next fact begins in the file.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The next fact; `None` at the end. An error names the first byte of the fact, and ends the reading.
    pub fn next_fact(&mut self) -> Result<Option<Fact<'a>>, Misfit> {
        let (offset, there) = (self.offset, self.cursor.0.len());
        while !self.cursor.0.is_empty() {
            let fact = self.fact();
            self.offset = offset + (there - self.cursor.0.len()) as u64;
            match fact {
                Ok(None) => {}
                Ok(Some(fact)) => return Ok(Some(fact)),
                Err(Halt::Wrong(error)) => return Err(Misfit { offset, error }),
                Err(Halt::CutOff) => {
                    let error = RdbError::Malformed("value: fewer bytes than it has");
                    return Err(Misfit { offset, error });
                }
            }
        }
        Ok(None)
    }

    fn fact(&mut self) -> Result<Option<Fact<'a>>, Halt> {
        Ok(Some(match self.front.opcode(&mut self.cursor)? {
            Step::Noted => return Ok(None),
            Step::Aux { name, value } => Fact::Aux { name, value },
            Step::Sizes { keys, expiries } => Fact::Sizes { db: self.front.db, keys, expiries },
            Step::Function(code) => Fact::Function(code),
            Step::Entry { kind, key } => Fact::Record(self.record(kind, key)?),
            Step::End => return Err(RdbError::Malformed("end").into()),
        }))
    }

    fn record(&mut self, kind: u8, key: Cow<'a, [u8]>) -> Result<Record<'a>, Halt> {
        let value = if kind == kind::STRING {
            match self.cursor.string()? {
                RawString::Integer(number) => Held::Integer(number),
                string => Held::String(string.borrow()?),
            }
        } else {
            let value =
                Shape::of(kind)?.read_all(&mut self.cursor).map_err(|halt| halt.of_key(&key))?;
            Held::Other(self.front.with_deadlines(value)?)
        };
        self.front.check_deadlines()?;
        let Traits { expire, frequency, idle_seconds } = self.front.take_traits();
        Ok(Record { db: self.front.db, key, expire, frequency, idle_seconds, value })
    }
}
