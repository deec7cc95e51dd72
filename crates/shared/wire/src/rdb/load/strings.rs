//! A long string, put together from chunks as they come.
//!
//! ```text
//!   chunk -> | head | bytes ...      -> plain:      appended as they are
//!   chunk -> ... bytes ...           -> compressed: appended as what they stand for, up to the last complete run
//! ```
//!
//! Waiting for all of a string before it is decoded would hold its bytes twice: what arrived, and what it stands for.
//!
//! Invariants
//! - Memory is asked for at once only if as many bytes are known to come; else it grows with what arrives.

use super::super::{RdbError, lzf};
use super::cursor::{BAD_PACKED, Cursor, Halt, StringHead};

/// Shorter ones are waited for (bytes in the file).
const LONG_BYTES_MIN: usize = 64 << 10;

/// A string of which a part is there.
pub(super) struct LongString {
    /// Bytes of the file that did not come yet.
    missing: usize,
    form: Form,
}

enum Form {
    Plain(Vec<u8>),
    Packed(lzf::Unpacker),
}

impl LongString {
    /// Takes the head of a long string, and leaves everything as it was if there is none, or if all of it is there.
    /// `coming` bytes at least are behind what `cursor` has.
    pub(super) fn begin(cursor: &mut Cursor<'_>, coming: u64) -> Result<Option<LongString>, Halt> {
        let mut ahead = *cursor;
        let head = ahead.string_head()?;
        let missing = head.body_bytes();
        if missing < LONG_BYTES_MIN || missing <= ahead.0.len() {
            return Ok(None);
        }
        let is_certain = (missing - ahead.0.len()) as u64 <= coming;
        let form = match head {
            StringHead::Integer(_) => return Ok(None),
            StringHead::Plain { len } => {
                Form::Plain(Vec::with_capacity(if is_certain { len } else { 0 }))
            }
            StringHead::Packed { packed, len } => {
                let unpacker = lzf::Unpacker::new(packed, len, is_certain).ok_or(BAD_PACKED)?;
                Form::Packed(unpacker)
            }
        };
        *cursor = ahead;
        Ok(Some(LongString { missing, form }))
    }

    /// Takes what is there. The string when it is complete.
    pub(super) fn read(&mut self, cursor: &mut Cursor<'_>) -> Result<Option<Vec<u8>>, Halt> {
        let there = &cursor.0[..self.missing.min(cursor.0.len())];
        let taken = match &mut self.form {
            Form::Plain(out) => {
                out.extend_from_slice(there);
                there.len()
            }
            Form::Packed(unpacker) => unpacker.feed(there).ok_or(BAD_PACKED)?,
        };
        let is_last = there.len() == self.missing;
        cursor.0 = &cursor.0[taken..];
        self.missing -= taken;
        match &mut self.form {
            // So that who reads goes on only when there is more.
            _ if !is_last && taken == 0 => Err(Halt::CutOff),
            _ if !is_last => Ok(None),
            Form::Plain(out) => Ok(Some(std::mem::take(out))),
            Form::Packed(unpacker) if self.missing == 0 => {
                Ok(Some(unpacker.finish().ok_or(BAD_PACKED)?))
            }
            Form::Packed(_) => Err(RdbError::into(BAD_PACKED)),
        }
    }
}
