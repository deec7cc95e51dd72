//! Who wrote a file, and what only they write.
//!
//! Redis and Valkey share the types up to 21 and most opcodes. Beyond that the same number means different things, so what is
//! unknown is refused where it stands, by its name as far as there is one.

use super::super::{HEADER_BYTES, RdbError, VERSION_OF_VALKEY, kind};
use super::cursor::{Cursor, Halt};

/// The type of an array of Redis 8.8.
pub(super) const ARRAY: u8 = 28;
/// A longer key is not named: the bytes are damaged, rather.
const KEY_BYTES_NAMED: usize = 64 << 10;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Dialect {
    #[default]
    Redis,
    Valkey,
}

/// Version and dialect of a file, from its first bytes: `REDIS0011` or `VALKEY080`.
pub(super) fn read_header(header: [u8; HEADER_BYTES]) -> Result<(u16, Dialect), RdbError> {
    let (digits, dialect) = match header.strip_prefix(b"VALKEY") {
        Some(digits) => (digits, Dialect::Valkey),
        None => (header.strip_prefix(b"REDIS").ok_or(RdbError::Signature)?, Dialect::Redis),
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        return Err(RdbError::Signature);
    }
    let version = digits.iter().fold(0, |version, digit| version * 10 + u16::from(digit - b'0'));
    let is_of_valkey = version >= VERSION_OF_VALKEY;
    if version == 0 || is_of_valkey != (dialect == Dialect::Valkey) {
        return Err(RdbError::Version(version));
    }
    Ok((version, dialect))
}

impl Dialect {
    /// The type that the byte `raw` of a file means, as [`kind`] numbers them.
    pub(super) fn kind(self, raw: u8) -> u8 {
        match (self, raw) {
            (Dialect::Redis, kind::VALKEY..) => u8::MAX,
            (Dialect::Redis, _) | (Dialect::Valkey, ..22) => raw,
            (Dialect::Valkey, _) => raw.saturating_add(kind::VALKEY),
        }
    }

    /// Why the value behind `cursor`, which begins with its key, is not read.
    pub(super) fn refuse(self, raw: u8, cursor: &mut Cursor<'_>) -> Halt {
        match self.name_value(raw, cursor) {
            Ok(error) => error.into(),
            Err(Halt::CutOff) => Halt::CutOff,
            Err(Halt::Wrong(_)) => RdbError::UnknownType(raw).into(),
        }
    }

    fn name_value(self, raw: u8, cursor: &mut Cursor<'_>) -> Result<RdbError, Halt> {
        let mut ahead = *cursor;
        if ahead.string_head()?.body_bytes() > KEY_BYTES_NAMED {
            return Ok(RdbError::UnknownType(raw));
        }
        let key = String::from_utf8_lossy(&cursor.string()?.decode()?).into_owned();
        let what = match (self, raw) {
            (_, kind::MODULE_2) => format!("a value of the module {}", module(cursor.length()?)),
            (_, kind::MODULE) => "a value of a module".to_owned(),
            (Dialect::Redis, ARRAY) => format!("an array of Redis 8 (type {raw})"),
            (Dialect::Valkey, 23) => format!("a path hash of Valkey 9.2 (type {raw})"),
            (Dialect::Valkey, 24) => {
                format!("a set of Valkey 10 whose members expire (type {raw})")
            }
            _ => format!("of the unknown type {raw}"),
        };
        Ok(RdbError::Key { key, what })
    }
}

/// The name of a module: nine characters of six bits, and ten bits of its version.
pub(super) fn module(id: u64) -> String {
    const CHARACTERS: &[u8; 64] =
        b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    (0..9).rev().map(|at| char::from(CHARACTERS[(id >> (10 + 6 * at)) as usize & 0x3f])).collect()
}

/// What a value in the data of a module is, by the number in front of it.
pub(super) enum ModuleValue {
    End,
    Length,
    Bytes(u8),
    Text,
}

impl ModuleValue {
    pub(super) fn read(cursor: &mut Cursor<'_>) -> Result<ModuleValue, Halt> {
        Ok(match cursor.length()? {
            0 => ModuleValue::End,
            1 | 2 => ModuleValue::Length,
            3 => ModuleValue::Bytes(4),
            4 => ModuleValue::Bytes(8),
            5 => ModuleValue::Text,
            _ => return Err(RdbError::Malformed("data of a module").into()),
        })
    }
}
