//! Opcodes: what stands between the values of a file.
//!
//! ```text
//!   AUX | SELECT_DB | RESIZE_DB | FUNCTION | EOF        facts of the file
//!   EXPIRE | IDLE | FREQ | AUX "field-deadlines"        traits: kept until the entry that they describe
//!   any type                                            the entry
//! ```
//!
//! Invariants
//! - An opcode that is cut off changes nothing.

use std::borrow::Cow;
use std::collections::HashMap;
use std::mem;

use base::UnixMs;

use super::super::{FIELD_DEADLINES, FIELD_DEADLINES_BYTES, STREAM_PRODUCERS, module, opcode};
use super::cursor::{Cursor, Halt};
use super::dialect::{Dialect, ModuleValue};
use super::stream::Producers;
use super::value::deadline;
use super::{MODULE_AUX, RdbError, Seam, Value, VolatileField};

/// What the opcodes so far say of what follows.
#[derive(Default)]
pub(super) struct Front {
    pub(super) db: u16,
    pub(super) dialect: Dialect,
    traits: Traits,
    /// Of fields of the next hash, by their names.
    deadlines: HashMap<Vec<u8>, UnixMs>,
    /// The producers of the next stream.
    producers: Option<Producers>,
    /// Data of so many modules is to be passed over, value by value.
    module_count: u64,
}

/// Opcodes that describe the entry behind them.
#[derive(Clone, Copy, Default)]
pub(super) struct Traits {
    pub(super) expire: Option<UnixMs>,
    pub(super) frequency: Option<u8>,
    pub(super) idle_seconds: Option<u64>,
}

/// What an opcode is.
pub(super) enum Step<'a> {
    /// It is remembered.
    Noted,
    Aux {
        name: Vec<u8>,
        value: Vec<u8>,
    },
    Sizes {
        keys: u64,
        expiries: u64,
    },
    Function(Vec<u8>),
    /// An entry begins.
    Entry {
        kind: u8,
        key: Cow<'a, [u8]>,
    },
    End,
}

pub(super) const BEFORE_7_0: RdbError =
    RdbError::Unsupported("function library of a release candidate of Redis 7.0");
pub(super) const OF_SLOT_IMPORT: RdbError =
    RdbError::Unsupported("file of a Valkey that imports slots");
/// In front of what a module says of a key: the name of its class.
const CLASS_BYTES: usize = 4;
const BAD_DEADLINES: RdbError = RdbError::Malformed("deadlines of fields");

/// The number behind SELECT_DB.
pub(super) fn db_number(cursor: &mut Cursor<'_>) -> Result<u16, Halt> {
    let number = u16::try_from(cursor.length()?).ok();
    let number = number.filter(|&db| db < base::limits::DATABASES_MAX);
    Ok(number.ok_or(RdbError::Malformed("database number"))?)
}

impl Front {
    pub(super) fn at(seam: Seam) -> Front {
        Front { db: seam.db, dialect: seam.dialect, ..Front::default() }
    }

    /// Reads one opcode, and the key behind it if it is a type; or one value of a module.
    pub(super) fn opcode<'a>(&mut self, cursor: &mut Cursor<'a>) -> Result<Step<'a>, Halt> {
        if self.module_count > 0 {
            self.module_value(cursor)?;
            return Ok(Step::Noted);
        }
        match cursor.byte()? {
            opcode::AUX => {
                let (name, value) = (cursor.string()?, cursor.string()?);
                let (name, value) = (name.decode()?, value.decode()?);
                if name == STREAM_PRODUCERS.as_bytes() {
                    self.producers = Some(Producers::of_fact(&value)?);
                    return Ok(Step::Noted);
                }
                if name != FIELD_DEADLINES.as_bytes() {
                    return Ok(Step::Aux { name, value });
                }
                read_deadlines(&value, &mut self.deadlines)?;
            }
            opcode::SELECT_DB => self.db = db_number(cursor)?,
            opcode::RESIZE_DB => {
                return Ok(Step::Sizes { keys: cursor.length()?, expiries: cursor.length()? });
            }
            opcode::EXPIRE_MS => {
                let at = i64::from_le_bytes(cursor.array()?);
                self.traits.expire = Some(expire(at));
            }
            opcode::EXPIRE_SECONDS => {
                let at = i64::from(i32::from_le_bytes(cursor.array()?)) * 1000;
                self.traits.expire = Some(expire(at));
            }
            opcode::IDLE => self.traits.idle_seconds = Some(cursor.length()?),
            opcode::FREQ => self.traits.frequency = Some(cursor.byte()?),
            opcode::EOF => return Ok(Step::End),
            opcode::FUNCTION => return Ok(Step::Function(cursor.string()?.decode()?)),
            opcode::FUNCTION_BEFORE_7_0 => return Err(BEFORE_7_0.into()),
            opcode::MODULE_AUX => {
                let value = module::name(cursor.length()?).into_bytes();
                self.module_count = 1;
                return Ok(Step::Aux { name: MODULE_AUX.as_bytes().to_vec(), value });
            }
            opcode::SLOT_INFO => {
                for _ in ["slot", "keys", "expiries"] {
                    cursor.length()?;
                }
            }
            opcode::KEY_META if self.dialect == Dialect::Redis => {
                let count = cursor.length()?;
                if count > 0 {
                    cursor.bytes(CLASS_BYTES)?;
                }
                self.module_count = count;
            }
            opcode::KEY_META => return Err(OF_SLOT_IMPORT.into()),
            raw => {
                let kind = self.dialect.admit(raw, *cursor)?;
                return Ok(Step::Entry { kind, key: cursor.string()?.borrow()? });
            }
        }
        Ok(Step::Noted)
    }

    /// Passes over one value of a module, or the end of its data.
    fn module_value(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Halt> {
        match ModuleValue::read(cursor)? {
            ModuleValue::Length => cursor.length().map(drop),
            ModuleValue::Bytes(count) => cursor.bytes(count.into()).map(drop),
            ModuleValue::Text => cursor.string().map(|_| ()),
            ModuleValue::End => {
                if self.module_count > 1 {
                    cursor.bytes(CLASS_BYTES)?;
                }
                self.module_count -= 1;
                Ok(())
            }
        }
    }

    /// What was told of the entry that is complete now.
    pub(super) fn take_traits(&mut self) -> Traits {
        mem::take(&mut self.traits)
    }

    /// A part of a value, with the deadlines that were told of its fields, or a stream with its producers.
    pub(super) fn with_deadlines(&mut self, mut part: Value) -> Result<Value, RdbError> {
        if let Value::Stream(stream) = &mut part
            && self.producers.is_some()
        {
            stream.producers = self.producers.take();
        }
        if self.deadlines.is_empty() {
            return Ok(part);
        }
        let mut volatile = |field: Vec<u8>, value: Vec<u8>| {
            let deadline = self.deadlines.remove(&field);
            VolatileField { field, value, deadline }
        };
        let fields: Vec<VolatileField> = match part {
            Value::Hash(pairs) => {
                pairs.into_iter().map(|(field, value)| volatile(field, value)).collect()
            }
            Value::HashListpack(listpack) => {
                let mut elements = listpack.iter();
                let pairs = std::iter::from_fn(|| Some((elements.next()?, elements.next()?)));
                pairs.map(|(field, value)| volatile(field.to_vec(), value.to_vec())).collect()
            }
            _ => return Err(BAD_DEADLINES),
        };
        Ok(Value::VolatileHash(fields))
    }

    /// All that was told must be of fields that are there.
    pub(super) fn check_deadlines(&self) -> Result<(), RdbError> {
        if self.producers.is_some() {
            return Err(RdbError::Malformed("producers without a stream"));
        }
        if self.deadlines.is_empty() { Ok(()) } else { Err(BAD_DEADLINES) }
    }
}

/// Redis keeps expiries signed; one before 1970 has passed like any other.
fn expire(at: i64) -> UnixMs {
    UnixMs(u64::try_from(at).unwrap_or(0))
}

/// Adds what one fact tells of deadlines: one of each field.
fn read_deadlines(told: &[u8], out: &mut HashMap<Vec<u8>, UnixMs>) -> Result<(), RdbError> {
    let mut rest = told;
    while !rest.is_empty() {
        // What was compressed may be much more than what arrived, so short ones are counted, and none comes twice.
        if told.len() - rest.len() >= FIELD_DEADLINES_BYTES {
            return Err(BAD_DEADLINES);
        }
        let (at, behind) = rest.split_first_chunk::<8>().ok_or(BAD_DEADLINES)?;
        let (length, behind) = behind.split_first_chunk::<4>().ok_or(BAD_DEADLINES)?;
        let length = usize::try_from(u32::from_le_bytes(*length)).map_err(|_| BAD_DEADLINES)?;
        let (field, behind) = behind.split_at_checked(length).ok_or(BAD_DEADLINES)?;
        let at = deadline(Some(u64::from_le_bytes(*at)))?.ok_or(BAD_DEADLINES)?;
        if out.insert(field.to_vec(), at).is_some() {
            return Err(BAD_DEADLINES);
        }
        rest = behind;
    }
    Ok(())
}
