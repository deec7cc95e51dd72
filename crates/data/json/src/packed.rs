//! The packed form of a value, in memory and in the log.
//!
//! | tag | value | followed by |
//! |---|---|---|
//! | 0, 1, 2 | null, false, true | |
//! | 3 | integer | a zigzag varint |
//! | 4 | integer above 2^63 - 1 | 8 bytes |
//! | 5, 6 | float | 4 bytes if they hold the number exactly, or else 8 |
//! | 7 | string | a varint length, and the text |
//! | 8, 9 | array | a length of 1 or 4 bytes, and the elements |
//! | 10, 11 | object | the same, with a string before each value |
//! | 64 to 127 | the integers 0 to 63 | |
//! | 128 to 255 | string of 0 to 127 bytes | the text |
//!
//! Invariant: this module writes each value in one way only, so equal values have equal bytes.

use wire::varint::{put_bytes, put_i64, take_bytes, take_i64};

use crate::value::{Array, Json, Number, Object};
use crate::{DEPTH_MAX, Error};

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INTEGER: u8 = 3;
const UNSIGNED: u8 = 4;
const FLOAT: u8 = 5;
const DOUBLE: u8 = 6;
const STRING: u8 = 7;
pub(crate) const ARRAY: u8 = 8;
const LONG_ARRAY: u8 = 9;
pub(crate) const OBJECT: u8 = 10;
const LONG_OBJECT: u8 = 11;
const SMALL_INTEGER: u8 = 64;
const SHORT_STRING: u8 = 128;

/// The tag and the length of a long array or object.
pub(crate) const LONG_HEAD_BYTES: usize = 5;

/// One well-formed packed value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packed(pub(crate) Vec<u8>);

impl Packed {
    pub fn of(value: Json<'_>) -> Packed {
        let mut bytes = Vec::with_capacity(value.packed_bytes());
        put(&mut bytes, value);
        Packed(bytes)
    }

    /// `None`: the foreign bytes are not one packed value.
    pub fn read(bytes: &[u8]) -> Option<Json<'_>> {
        check_value(bytes, DEPTH_MAX).ok().map(|()| first(bytes))
    }

    pub fn value(&self) -> Json<'_> {
        first(&self.0)
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// The first value of well-formed bytes.
pub(crate) fn first(mut bytes: &[u8]) -> Json<'_> {
    take(&mut bytes).expect("the bytes were checked")
}

/// Takes a value from the front, without a look into arrays and objects. `None`: the input is empty or malformed.
#[inline]
pub(crate) fn take<'a>(input: &mut &'a [u8]) -> Option<Json<'a>> {
    let tag = *input.split_off_first()?;
    Some(match tag {
        SHORT_STRING.. => Json::String(input.split_off(..usize::from(tag - SHORT_STRING))?),
        SMALL_INTEGER.. => Json::Number(Number::Integer((tag - SMALL_INTEGER).into())),
        NULL => Json::Null,
        FALSE | TRUE => Json::Bool(tag == TRUE),
        INTEGER => Json::Number(Number::Integer(take_i64(input)?)),
        UNSIGNED => Json::Number(Number::Unsigned(u64::from_le_bytes(take_array(input)?))),
        FLOAT => Json::Number(Number::Float(f32::from_le_bytes(take_array(input)?).into())),
        DOUBLE => Json::Number(Number::Float(f64::from_le_bytes(take_array(input)?))),
        STRING => Json::String(take_bytes(input)?),
        ARRAY | LONG_ARRAY => Json::Array(Array::packed(take_body(input, tag == LONG_ARRAY)?)),
        OBJECT | LONG_OBJECT => Json::Object(Object::packed(take_body(input, tag == LONG_OBJECT)?)),
        _ => return None,
    })
}

#[inline]
pub(crate) fn take_name<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    match *input.split_off_first()? {
        tag @ SHORT_STRING.. => input.split_off(..usize::from(tag - SHORT_STRING)),
        STRING => take_bytes(input),
        _ => None,
    }
}

/// Takes the bytes of a value from the front.
#[inline]
pub(crate) fn take_raw<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let all = *input;
    skip(input)?;
    Some(&all[..all.len() - input.len()])
}

/// As [`take`], without the value.
#[inline]
pub(crate) fn skip(input: &mut &[u8]) -> Option<()> {
    let length = match *input.first()? {
        tag @ SHORT_STRING.. => 1 + usize::from(tag - SHORT_STRING),
        SMALL_INTEGER.. | NULL | FALSE | TRUE => 1,
        _ => return take(input).map(drop),
    };
    input.split_off(..length).map(drop)
}

#[inline]
fn take_array<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    input.split_off(..N)?.try_into().ok()
}

#[inline]
fn take_body<'a>(input: &mut &'a [u8], is_long: bool) -> Option<&'a [u8]> {
    let length = match is_long {
        true => u32::from_le_bytes(take_array(input)?) as usize,
        false => usize::from(*input.split_off_first()?),
    };
    input.split_off(..length)
}

pub(crate) fn put(out: &mut Vec<u8>, value: Json<'_>) {
    match value {
        Json::Null => out.push(NULL),
        Json::Bool(is_true) => out.push(if is_true { TRUE } else { FALSE }),
        Json::Number(number) => put_number(out, number),
        Json::String(text) => put_string(out, text),
        Json::Array(array) => {
            let start = begin(out, ARRAY);
            match array.as_packed() {
                Some(body) => out.extend_from_slice(body),
                None => array.iter().for_each(|element| put(out, element)),
            }
            end(out, start);
        }
        Json::Object(object) => {
            let start = begin(out, OBJECT);
            match object.as_packed() {
                Some(body) => out.extend_from_slice(body),
                None => object.iter().for_each(|(name, value)| put_member(out, name, value)),
            }
            end(out, start);
        }
    }
}

pub(crate) fn put_member(out: &mut Vec<u8>, name: &[u8], value: Json<'_>) {
    put_string(out, name);
    put(out, value);
}

pub(crate) fn put_number(out: &mut Vec<u8>, number: Number) {
    match number {
        Number::Integer(small @ 0..64) => out.push(SMALL_INTEGER + small as u8),
        Number::Integer(integer) => {
            out.push(INTEGER);
            put_i64(out, integer);
        }
        Number::Unsigned(large) => {
            out.push(UNSIGNED);
            out.extend(large.to_le_bytes());
        }
        // The numbers of an embedding are usually of this kind.
        Number::Float(float) if f64::from(float as f32) == float => {
            out.push(FLOAT);
            out.extend((float as f32).to_le_bytes());
        }
        Number::Float(float) => {
            out.push(DOUBLE);
            out.extend(float.to_le_bytes());
        }
    }
}

pub(crate) fn put_string(out: &mut Vec<u8>, text: &[u8]) {
    match u8::try_from(text.len()) {
        Ok(length @ ..SHORT_STRING) => {
            out.push(SHORT_STRING + length);
            out.extend_from_slice(text);
        }
        _ => {
            out.push(STRING);
            put_bytes(out, text);
        }
    }
}

/// Begins an [`ARRAY`] or an [`OBJECT`]. Returns the position that [`end`] needs.
pub(crate) fn begin(out: &mut Vec<u8>, tag: u8) -> usize {
    out.extend([tag, 0, 0, 0, 0]);
    out.len() - LONG_HEAD_BYTES
}

pub(crate) fn end(out: &mut Vec<u8>, start: usize) {
    let length = out.len() - start - LONG_HEAD_BYTES;
    if let Ok(short) = u8::try_from(length) {
        out[start + 1] = short;
        out.drain(start + 2..start + LONG_HEAD_BYTES);
    } else {
        let long = u32::try_from(length).expect("a document is smaller than 4 GiB");
        out[start] += 1;
        out[start + 1..start + LONG_HEAD_BYTES].copy_from_slice(&long.to_le_bytes());
    }
}

/// Checks that the bytes are one value with at most `levels` of arrays and objects.
pub(crate) fn check_value(mut bytes: &[u8], levels: usize) -> Result<(), Error> {
    check_inside(take(&mut bytes).ok_or(Error::Misfit)?, levels)?;
    bytes.is_empty().then_some(()).ok_or(Error::Misfit)
}

/// As [`check_value`], for the elements of an array, or for the members of an object.
pub(crate) fn check_run(mut run: &[u8], has_names: bool, levels: usize) -> Result<(), Error> {
    while !run.is_empty() {
        if has_names {
            take_name(&mut run).ok_or(Error::Misfit)?;
        }
        check_inside(take(&mut run).ok_or(Error::Misfit)?, levels)?;
    }
    Ok(())
}

#[inline]
fn check_inside(value: Json<'_>, levels: usize) -> Result<(), Error> {
    let (body, has_names) = match value {
        Json::Array(array) => (array.as_packed(), false),
        Json::Object(object) => (object.as_packed(), true),
        Json::Number(Number::Float(float)) if !float.is_finite() => return Err(Error::Misfit),
        _ => return Ok(()),
    };
    check_run(body.unwrap_or_default(), has_names, levels.checked_sub(1).ok_or(Error::TooDeep)?)
}
