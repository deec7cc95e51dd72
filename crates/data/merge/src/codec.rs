//! How notes, batches, images and receipts become bytes.
//!
//! ```text
//!   whole    version u8 | value
//!   struct   its fields in the order of its `fields!`       enum   tag u8 | fields in the order of its `variants!`
//!   integer  varint; 128 bits: zigzag, low half first       stamp  8 bytes, little-endian
//!   bytes    varint length | bytes                          list   varint count | items        option  0 | 1, value
//! ```
//!
//! Invariants
//! - Tags are never reused, and another layout takes another [`VERSION`].
//! - Every item takes at least one byte, and a count reserves little: hostile bytes cost memory in proportion
//!   to their length.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use base::UnixMs;
use store::Kind;
use wire::effect::End;
use wire::stream::StreamId;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

const VERSION: u8 = 1;
/// Items that a list gets room for before they are read.
const ITEMS_RESERVED_MAX: u64 = 8;

/// Bytes that this version cannot use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("the format has version {0}, and this program reads version {VERSION}")]
    Version(u8),
    #[error("the bytes are cut off or malformed")]
    Malformed,
}

/// A value with a form in bytes. It may borrow from them.
pub(crate) trait Field<'a>: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn take(input: &mut &'a [u8]) -> Option<Self>;
}

pub(crate) fn encode<'a>(value: &impl Field<'a>, out: &mut Vec<u8>) {
    out.push(VERSION);
    value.put(out);
}

/// Reads a value that fills `bytes` exactly.
pub(crate) fn decode<'a, T: Field<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    let mut input = after_version(bytes)?;
    T::take(&mut input).filter(|_| input.is_empty()).ok_or(DecodeError::Malformed)
}

/// Reads what a value begins with.
pub(crate) fn decode_start<'a, T: Field<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    T::take(&mut after_version(bytes)?).ok_or(DecodeError::Malformed)
}

fn after_version(bytes: &[u8]) -> Result<&[u8], DecodeError> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => Ok(rest),
        Some((&version, _)) => Err(DecodeError::Version(version)),
        None => Err(DecodeError::Malformed),
    }
}

/// Implements [`Field`] for a struct. Fields after a `;` are not saved, and begin with their default.
macro_rules! fields {
    ($name:ident $(<$life:lifetime>)? { $($field:ident),* $(; $($unsaved:ident),*)? }) => {
        impl<'a> $crate::codec::Field<'a> for $name $(<$life>)? {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::codec::Field::put(&self.$field, out);)*
            }

            fn take(input: &mut &'a [u8]) -> Option<Self> {
                Some($name {
                    $($field: $crate::codec::Field::take(input)?,)*
                    $($($unsaved: Default::default(),)*)?
                })
            }
        }
    };
}

/// Implements [`Field`] for an enum.
macro_rules! variants {
    ($name:ident $(<$life:lifetime>)? {
        $($tag:literal => $variant:ident $({ $($field:ident),* })? $(($only:ident))?),* $(,)?
    }) => {
        impl<'a> $crate::codec::Field<'a> for $name $(<$life>)? {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $($name::$variant $({ $($field),* })? $(($only))? => {
                        out.push($tag);
                        $($($crate::codec::Field::put($field, out);)*)?
                        $($crate::codec::Field::put($only, out);)?
                    })*
                }
            }

            fn take(input: &mut &'a [u8]) -> Option<Self> {
                match <u8 as $crate::codec::Field<'a>>::take(input)? {
                    $($tag => {
                        $($(let $field = $crate::codec::Field::take(input)?;)*)?
                        $(let $only = $crate::codec::Field::take(input)?;)?
                        Some($name::$variant $({ $($field),* })? $(($only))?)
                    })*
                    _ => None,
                }
            }
        }
    };
}

pub(crate) use {fields, variants};

variants!(Kind { 0 => String, 1 => List, 2 => Hash, 3 => Set, 4 => Zset, 5 => Stream, 6 => Json, 7 => Bloom });
variants!(End { 0 => Head, 1 => Tail });

/// Implements [`Field`] for a type that is written as another one.
macro_rules! written_as {
    ($name:ty, $form:ty, $to:expr, $from:expr) => {
        impl<'a> Field<'a> for $name {
            #[inline]
            fn put(&self, out: &mut Vec<u8>) {
                let to: fn(&$name) -> $form = $to;
                to(self).put(out);
            }

            fn take(input: &mut &'a [u8]) -> Option<$name> {
                let from: fn($form) -> Option<$name> = $from;
                from(Field::take(input)?)
            }
        }
    };
}

written_as!(bool, u8, |flag| u8::from(*flag), |byte| (byte <= 1).then_some(byte == 1));
written_as!(u16, u64, |number| u64::from(*number), |number| number.try_into().ok());
written_as!(UnixMs, u64, |time| time.0, |ms| Some(UnixMs(ms)));
written_as!(StreamId, (u64, u64), |id| (id.ms, id.seq), |(ms, seq)| Some(StreamId::new(ms, seq)));
written_as!(
    i128,
    (u64, u64),
    |number| {
        let zigzag = ((number << 1) ^ (number >> 127)).cast_unsigned();
        (zigzag as u64, (zigzag >> 64) as u64)
    },
    |(low, high)| {
        let zigzag = u128::from(high) << 64 | u128::from(low);
        Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }
);

impl Field<'_> for u8 {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }

    fn take(input: &mut &[u8]) -> Option<u8> {
        input.split_off_first().copied()
    }
}

impl Field<'_> for u64 {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, *self);
    }

    fn take(input: &mut &[u8]) -> Option<u64> {
        take_u64(input)
    }
}

impl<'a> Field<'a> for &'a [u8] {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self);
    }

    fn take(input: &mut &'a [u8]) -> Option<&'a [u8]> {
        take_bytes(input)
    }
}

impl<'a> Field<'a> for Cow<'a, [u8]> {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self);
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        take_bytes(input).map(Cow::Borrowed)
    }
}

impl Field<'_> for Box<[u8]> {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        take_bytes(input).map(Box::from)
    }
}

impl<'a, T: Field<'a>> Field<'a> for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        T::take(input).map(Box::new)
    }
}

impl<'a, T: Field<'a>> Field<'a> for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        Some(if bool::take(input)? { Some(T::take(input)?) } else { None })
    }
}

impl<'a, A: Field<'a>, B: Field<'a>> Field<'a> for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        Some((A::take(input)?, B::take(input)?))
    }
}

/// A range is never empty.
impl<'a, T: Field<'a> + Ord> Field<'a> for Range<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.start.put(out);
        self.end.put(out);
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        Some(T::take(input)?..T::take(input)?).filter(|range| !range.is_empty())
    }
}

impl<'a, T: Field<'a>> Field<'a> for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len() as u64);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        let count = take_u64(input)?;
        let mut items = Vec::with_capacity(count.min(ITEMS_RESERVED_MAX) as usize);
        for _ in 0..count {
            items.push(T::take(input)?);
        }
        Some(items)
    }
}

impl<'a, K: Field<'a> + Ord, V: Field<'a>> Field<'a> for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len() as u64);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        (0..take_u64(input)?).map(|_| Field::take(input)).collect()
    }
}

impl Field<'_> for () {
    fn put(&self, _: &mut Vec<u8>) {}

    fn take(_: &mut &[u8]) -> Option<()> {
        Some(())
    }
}
