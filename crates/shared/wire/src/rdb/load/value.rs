//! Values, unit by unit: a packed value, a count, one element.
//!
//! Invariants
//! - A unit that is cut off leaves everything as it was, and is decoded once it is there.
//! - What is allocated grows with the bytes that arrived, or that are known to come.

use std::mem;

use base::UnixMs;

use super::super::{RdbError, container, kind, legacy};
use super::cursor::{Cursor, Halt};
use super::dialect::Dialect;
use super::strings::LongString;
use super::{DEADLINE_MS_MAX, ListNode, Value, VolatileField, score_of, stream};
use crate::intset::Intset;
use crate::listpack::{Element, Listpack};

/// How much of a value was read.
pub(super) enum Shape {
    /// One string, whatever is packed inside it.
    Whole {
        kind: u8,
    },
    /// A count is next; before it, in some types, a deadline.
    Uncounted {
        kind: u8,
    },
    Elements {
        kind: u8,
        missing: u64,
        so_far: Value,
        /// Deadlines of fields are relative to this (ms).
        earliest: u64,
    },
    /// A string that did not arrive as a whole.
    Long(LongString),
    Stream(Box<stream::Parts>),
    /// The value of a module, as one unit.
    Module,
}

const OF_MODULE: RdbError = RdbError::Unsupported("value of a module");

/// Whether values of this type are read.
pub(super) fn check(kind: u8) -> Result<(), RdbError> {
    form_of(kind).map(|_| ())
}

/// What a type looks like.
enum FormOf {
    Whole,
    Elements,
    Stream,
    Module,
}

fn form_of(kind: u8) -> Result<FormOf, RdbError> {
    match kind {
        kind::STRING
        | kind::HASH_ZIPMAP
        | kind::LIST_ZIPLIST
        | kind::SET_INTSET
        | kind::ZSET_ZIPLIST
        | kind::HASH_ZIPLIST
        | kind::HASH_LISTPACK
        | kind::ZSET_LISTPACK
        | kind::SET_LISTPACK
        | kind::HASH_LISTPACK_EX
        | kind::HASH_LISTPACK_EX_OLD => Ok(FormOf::Whole),
        kind::LIST
        | kind::SET
        | kind::ZSET
        | kind::HASH
        | kind::ZSET_2
        | kind::LIST_QUICKLIST
        | kind::LIST_QUICKLIST_2
        | kind::HASH_METADATA
        | kind::HASH_METADATA_OLD
        | kind::VALKEY_HASH_2 => Ok(FormOf::Elements),
        kind::STREAM | kind::STREAM_2 | kind::STREAM_3 | kind::STREAM_4 | kind::STREAM_5 => {
            Ok(FormOf::Stream)
        }
        kind::MODULE_2 => Ok(FormOf::Module),
        kind::MODULE => Err(OF_MODULE),
        unknown => Err(RdbError::UnknownType(unknown)),
    }
}

impl Shape {
    pub(super) fn of(kind: u8) -> Result<Shape, RdbError> {
        Ok(match form_of(kind)? {
            FormOf::Whole => Shape::Whole { kind },
            FormOf::Elements => Shape::Uncounted { kind },
            FormOf::Stream => Shape::Stream(Box::new(stream::Parts::new(kind))),
            FormOf::Module => Shape::Module,
        })
    }

    /// All of a value that is there.
    pub(super) fn read_all(mut self, cursor: &mut Cursor<'_>) -> Result<Value, Halt> {
        loop {
            if let Some(value) = self.read(cursor)? {
                return Ok(value);
            }
        }
    }

    /// A string that is cut off and long is put together as it comes from here on, instead of waited for: it exists once
    /// then, not twice. `coming` bytes at least are behind what `cursor` has. `false`: it is nothing of that kind.
    pub(super) fn lengthen(&mut self, cursor: &mut Cursor<'_>, coming: u64) -> Result<bool, Halt> {
        if matches!(self, Shape::Whole { kind: kind::STRING })
            && let Some(string) = LongString::begin(cursor, coming)?
        {
            *self = Shape::Long(string);
            return Ok(true);
        }
        Ok(false)
    }

    /// Hands out the elements that were read so far; what is read later has the others only.
    pub(super) fn take_elements(&mut self) -> Option<Value> {
        match self {
            Shape::Elements { kind, so_far, .. } if !so_far.is_empty() => {
                Some(mem::replace(so_far, empty_value(*kind)))
            }
            _ => None,
        }
    }

    /// Reads one unit: the whole value, the count, or one element. The value when it is complete.
    pub(super) fn read(&mut self, cursor: &mut Cursor<'_>) -> Result<Option<Value>, Halt> {
        match self {
            Shape::Whole { kind } => {
                if *kind == kind::HASH_LISTPACK_EX {
                    // The earliest deadline, which the listpack tells again.
                    cursor.array::<8>()?;
                }
                Ok(Some(whole_value(*kind, cursor.string()?.decode()?)?))
            }
            Shape::Uncounted { kind } => {
                let kind = *kind;
                let earliest = match kind {
                    kind::HASH_METADATA => u64::from_le_bytes(cursor.array()?),
                    // So that what is read is the deadline itself.
                    _ => 1,
                };
                let missing = cursor.length()?;
                *self = Shape::Elements { kind, missing, so_far: empty_value(kind), earliest };
                Ok(None)
            }
            Shape::Elements { missing: 0, so_far, .. } => {
                Ok(Some(mem::replace(so_far, Value::String(Vec::new()))))
            }
            Shape::Elements { kind, missing, so_far, earliest } => {
                element(*kind, cursor, so_far, *earliest)?;
                *missing -= 1;
                Ok(None)
            }
            Shape::Long(string) => Ok(string.read(cursor)?.map(Value::String)),
            Shape::Stream(parts) => Ok(parts.read(cursor)?.map(|s| Value::Stream(Box::new(s)))),
            Shape::Module => super::typed::read(cursor).map(Some),
        }
    }
}

/// The value that fills `bytes`: a type, and what belongs to it.
pub(in super::super) fn read_value(bytes: &[u8], dialect: Dialect) -> Result<Value, RdbError> {
    let mut cursor = Cursor(bytes);
    let kind = cursor.byte().map(|raw| dialect.kind(raw));
    let value = kind.and_then(|kind| Shape::of(kind)?.read_all(&mut cursor));
    match value {
        // A file that is refused keeps a server from starting. A client can be told that its payload is wrong.
        Ok(Value::Stream(stream)) if stream.is_mended => Err(RdbError::Malformed("stream")),
        Ok(value) if cursor.0.is_empty() => Ok(value),
        Ok(_) => Err(RdbError::Malformed("value: more bytes than it has")),
        Err(Halt::CutOff) => Err(RdbError::Malformed("value: fewer bytes than it has")),
        Err(Halt::Wrong(error)) => Err(error),
    }
}

/// The value that is packed into one string.
fn whole_value(kind: u8, bytes: Vec<u8>) -> Result<Value, RdbError> {
    let listpack =
        |bytes: Vec<u8>, what| Listpack::from_bytes(&bytes).ok_or(RdbError::Malformed(what));
    let ziplist = |bytes: Vec<u8>| legacy::ziplist(&bytes).ok_or(RdbError::Malformed("ziplist"));
    match kind {
        kind::STRING => Ok(Value::String(bytes)),
        kind::SET_INTSET => {
            Intset::from_bytes(&bytes).map(Value::SetIntset).ok_or(RdbError::Malformed("intset"))
        }
        kind::SET_LISTPACK => listpack(bytes, "set").map(Value::SetListpack),
        kind::HASH_LISTPACK => hash_value(listpack(bytes, "hash")?),
        kind::HASH_LISTPACK_EX | kind::HASH_LISTPACK_EX_OLD => {
            volatile_hash_value(&listpack(bytes, "hash")?)
        }
        kind::HASH_ZIPLIST => hash_value(ziplist(bytes)?),
        kind::HASH_ZIPMAP => {
            hash_value(legacy::zipmap(&bytes).ok_or(RdbError::Malformed("zipmap"))?)
        }
        kind::ZSET_LISTPACK => zset_value(listpack(bytes, "sorted set")?),
        kind::ZSET_ZIPLIST => zset_value(ziplist(bytes)?),
        kind::LIST_ZIPLIST => Ok(Value::List(vec![ListNode::Packed(ziplist(bytes)?)])),
        other => unreachable!("type {other} is no whole value, says Shape::of"),
    }
}

fn hash_value(listpack: Listpack) -> Result<Value, RdbError> {
    if listpack.len().is_multiple_of(2) {
        Ok(Value::HashListpack(listpack))
    } else {
        Err(RdbError::Malformed("hash"))
    }
}

/// Field, value, deadline, ...
fn volatile_hash_value(listpack: &Listpack) -> Result<Value, RdbError> {
    let mut elements = listpack.iter();
    let mut fields = Vec::new();
    while let Some(field) = elements.next() {
        let (Some(value), Some(Element::Integer(at))) = (elements.next(), elements.next()) else {
            return Err(RdbError::Malformed("hash"));
        };
        let at = u64::try_from(at).map_err(|_| RdbError::Malformed("deadline"))?;
        let (field, value) = (field.to_vec(), value.to_vec());
        fields.push(VolatileField { field, value, deadline: deadline(Some(at))? });
    }
    Ok(Value::VolatileHash(fields))
}

/// 0 is none; `None` is a number that is too large.
pub(super) fn deadline(at: Option<u64>) -> Result<Option<UnixMs>, RdbError> {
    match at {
        Some(0) => Ok(None),
        Some(at) if at <= DEADLINE_MS_MAX => Ok(Some(UnixMs(at))),
        Some(_) | None => Err(RdbError::Malformed("deadline")),
    }
}

fn zset_value(listpack: Listpack) -> Result<Value, RdbError> {
    let is_even = listpack.len().is_multiple_of(2);
    let mut scores = listpack.iter().skip(1).step_by(2);
    if is_even && scores.all(|score| score_of(score).is_some()) {
        Ok(Value::ZsetListpack(listpack))
    } else {
        Err(RdbError::Malformed("sorted set"))
    }
}

fn empty_value(kind: u8) -> Value {
    match kind {
        kind::LIST | kind::LIST_QUICKLIST | kind::LIST_QUICKLIST_2 => Value::List(Vec::new()),
        kind::SET => Value::Set(Vec::new()),
        kind::HASH => Value::Hash(Vec::new()),
        kind::HASH_METADATA | kind::HASH_METADATA_OLD | kind::VALKEY_HASH_2 => {
            Value::VolatileHash(Vec::new())
        }
        kind::ZSET | kind::ZSET_2 => Value::Zset(Vec::new()),
        other => unreachable!("type {other} has no elements, says Shape::of"),
    }
}

/// Decodes one element and adds it to the value.
fn element(
    kind: u8,
    cursor: &mut Cursor<'_>,
    so_far: &mut Value,
    earliest: u64,
) -> Result<(), Halt> {
    match so_far {
        Value::List(nodes) => nodes.push(list_node(kind, cursor)?),
        Value::Set(members) => members.push(cursor.string()?.decode()?),
        Value::Hash(pairs) => {
            let (field, value) = (cursor.string()?, cursor.string()?);
            pairs.push((field.decode()?, value.decode()?));
        }
        Value::VolatileHash(fields) if kind == kind::VALKEY_HASH_2 => {
            let (field, value) = (cursor.string()?, cursor.string()?);
            // A negative deadline is none. Valkey has no upper bound.
            let at = u64::try_from(i64::from_le_bytes(cursor.array()?))
                .map_or(0, |at| at.min(DEADLINE_MS_MAX));
            let (field, value) = (field.decode()?, value.decode()?);
            fields.push(VolatileField { field, value, deadline: deadline(Some(at))? });
        }
        Value::VolatileHash(fields) => {
            let at = match cursor.length()? {
                0 => Some(0),
                behind => behind.checked_add(earliest).map(|at| at - 1),
            };
            let (field, value) = (cursor.string()?, cursor.string()?);
            let (field, value) = (field.decode()?, value.decode()?);
            fields.push(VolatileField { field, value, deadline: deadline(at)? });
        }
        Value::Zset(members) => {
            let member = cursor.string()?;
            let score = match kind {
                kind::ZSET => cursor.score_text()?,
                _ => f64::from_le_bytes(cursor.array()?),
            };
            if score.is_nan() {
                return Err(RdbError::Malformed("score").into());
            }
            members.push((member.decode()?, score));
        }
        Value::String(_)
        | Value::SetIntset(_)
        | Value::SetListpack(_)
        | Value::HashListpack(_)
        | Value::ZsetListpack(_)
        | Value::Json(_)
        | Value::Bloom(_)
        | Value::Stream(_) => unreachable!("empty_value makes values with elements"),
    }
    Ok(())
}

fn list_node(kind: u8, cursor: &mut Cursor<'_>) -> Result<ListNode, Halt> {
    let malformed = RdbError::Malformed("list node");
    Ok(match kind {
        kind::LIST => ListNode::Item(cursor.string()?.decode()?),
        kind::LIST_QUICKLIST => {
            let node = legacy::ziplist(&cursor.string()?.decode()?);
            ListNode::Packed(node.ok_or(malformed)?)
        }
        _ => match cursor.length()? {
            container::PLAIN => match cursor.string()?.decode()? {
                // Only items that are large for a listpack stand alone.
                item if item.is_empty() => return Err(malformed.into()),
                item => ListNode::Item(item),
            },
            container::PACKED => {
                let node = Listpack::from_bytes(&cursor.string()?.decode()?);
                ListNode::Packed(node.ok_or(malformed)?)
            }
            _ => return Err(malformed.into()),
        },
    })
}
