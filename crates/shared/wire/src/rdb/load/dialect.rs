//! Who wrote a file, and what only they write.
//!
//! Redis and Valkey share the types up to 21 and most opcodes. Beyond that the same number means different things, so what is
//! unknown is refused where it stands, by its name as far as there is one.

use super::super::{HEADER_BYTES, RdbError, VERSION_OF_VALKEY, kind, module};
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

    /// As [`Dialect::kind`], for a record that can be read. `at_key` begins with the key of the record.
    #[inline]
    pub(super) fn admit(self, raw: u8, mut at_key: Cursor<'_>) -> Result<u8, Halt> {
        let (kind, mut ahead) = (self.kind(raw), at_key);
        let is_read = match kind {
            kind::MODULE_2 => match ahead.string_head()?.body_bytes() {
                // A longer key is not waited for here. The reader of the value checks the module.
                KEY_BYTES_NAMED.. => true,
                length => {
                    let id = ahead.bytes(length).and_then(|_| ahead.length())?;
                    matches!(id, module::JSON | module::BLOOM)
                }
            },
            _ => super::value::check(kind).is_ok(),
        };
        if is_read { Ok(kind) } else { Err(self.refuse(raw, &mut at_key)) }
    }

    /// Why the value after `cursor`, which begins with its key, is not read.
    #[cold]
    fn refuse(self, raw: u8, cursor: &mut Cursor<'_>) -> Halt {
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
            (_, kind::MODULE_2) => module::describe(cursor.length()?),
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
            module::END => ModuleValue::End,
            1 | 2 => ModuleValue::Length,
            3 => ModuleValue::Bytes(4),
            4 => ModuleValue::Bytes(8),
            module::STRING => ModuleValue::Text,
            _ => return Err(RdbError::Malformed("data of a module").into()),
        })
    }
}
