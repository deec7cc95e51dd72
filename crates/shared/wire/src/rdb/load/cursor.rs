//! Bytes of a file that are there, taken from the front.

use std::borrow::Cow;

use base::number::parse_double;

use super::super::{RdbError, STRING_BYTES_MAX, length, lzf};

/// Why a unit was not decoded.
pub(super) enum Halt {
    CutOff,
    Wrong(RdbError),
}

impl Halt {
    /// Names the key of an unfit value.
    #[cold]
    pub(super) fn of_key(self, key: &[u8]) -> Halt {
        match self {
            Halt::Wrong(error) => Halt::Wrong(error.of_key(key)),
            Halt::CutOff => Halt::CutOff,
        }
    }
}

impl From<RdbError> for Halt {
    fn from(error: RdbError) -> Halt {
        Halt::Wrong(error)
    }
}

/// What stands in front of the bytes of a string, and how many those are.
#[derive(Clone, Copy)]
pub(super) enum StringHead {
    Integer(i32),
    Plain { len: usize },
    Packed { packed: usize, len: usize },
}

impl StringHead {
    /// Bytes behind it.
    pub(super) fn body_bytes(self) -> usize {
        match self {
            StringHead::Integer(_) => 0,
            StringHead::Plain { len } => len,
            StringHead::Packed { packed, .. } => packed,
        }
    }
}

/// A string that is there as a whole, not yet decoded.
pub(super) enum RawString<'a> {
    Plain(&'a [u8]),
    Integer(i32),
    Packed { bytes: &'a [u8], len: usize },
}

impl<'a> RawString<'a> {
    /// As it stands in the file, where it stands there as it is.
    pub(super) fn borrow(self) -> Result<Cow<'a, [u8]>, RdbError> {
        match self {
            RawString::Plain(bytes) => Ok(Cow::Borrowed(bytes)),
            RawString::Integer(_) | RawString::Packed { .. } => self.decode().map(Cow::Owned),
        }
    }

    pub(super) fn decode(self) -> Result<Vec<u8>, RdbError> {
        match self {
            RawString::Plain(bytes) => Ok(bytes.to_vec()),
            RawString::Integer(value) => Ok(itoa::Buffer::new().format(value).as_bytes().to_vec()),
            RawString::Packed { bytes, len } => lzf::decompress(bytes, len).ok_or(BAD_PACKED),
        }
    }
}

pub(super) const BAD_PACKED: RdbError = RdbError::Malformed("compressed string");

/// What was not understood yet.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a>(pub(super) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(super) fn byte(&mut self) -> Result<u8, Halt> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Halt> {
        let (array, rest) = self.0.split_first_chunk::<N>().ok_or(Halt::CutOff)?;
        self.0 = rest;
        Ok(*array)
    }

    pub(super) fn bytes(&mut self, len: usize) -> Result<&'a [u8], Halt> {
        let (bytes, rest) = self.0.split_at_checked(len).ok_or(Halt::CutOff)?;
        self.0 = rest;
        Ok(bytes)
    }

    pub(super) fn length(&mut self) -> Result<u64, Halt> {
        let first = self.byte()?;
        self.length_from(first)
    }

    pub(super) fn length_from(&mut self, first: u8) -> Result<u64, Halt> {
        Ok(match first {
            0..length::BITS_14 => u64::from(first),
            length::BITS_14..length::BITS_32 => {
                u64::from(first & 0x3f) << 8 | u64::from(self.byte()?)
            }
            length::BITS_32 => u64::from(u32::from_be_bytes(self.array()?)),
            length::BITS_64 => u64::from_be_bytes(self.array()?),
            _ => return Err(RdbError::Malformed("length").into()),
        })
    }

    pub(super) fn string(&mut self) -> Result<RawString<'a>, Halt> {
        Ok(match self.string_head()? {
            StringHead::Integer(value) => RawString::Integer(value),
            StringHead::Plain { len } => RawString::Plain(self.bytes(len)?),
            StringHead::Packed { packed, len } => {
                RawString::Packed { bytes: self.bytes(packed)?, len }
            }
        })
    }

    /// All of a string that is not its bytes.
    pub(super) fn string_head(&mut self) -> Result<StringHead, Halt> {
        Ok(match self.byte()? {
            length::INT_8 => StringHead::Integer(i8::from_le_bytes(self.array()?).into()),
            length::INT_16 => StringHead::Integer(i16::from_le_bytes(self.array()?).into()),
            length::INT_32 => StringHead::Integer(i32::from_le_bytes(self.array()?)),
            length::LZF => {
                let packed = bounded("compressed string", self.length()?)?;
                let len = bounded("string", self.length()?)?;
                StringHead::Packed { packed, len }
            }
            first => StringHead::Plain { len: bounded("string", self.length_from(first)?)? },
        })
    }

    /// A score of old files: its length and text, or a special length.
    pub(super) fn score_text(&mut self) -> Result<f64, Halt> {
        match self.byte()? {
            253 => Ok(f64::NAN),
            254 => Ok(f64::INFINITY),
            255 => Ok(f64::NEG_INFINITY),
            len => {
                let text = self.bytes(usize::from(len))?;
                parse_double(text).ok_or(RdbError::Malformed("score").into())
            }
        }
    }
}

pub(super) fn bounded(what: &'static str, bytes: u64) -> Result<usize, RdbError> {
    usize::try_from(bytes)
        .ok()
        .filter(|&len| len <= STRING_BYTES_MAX)
        .ok_or(RdbError::TooLarge { what, bytes })
}
