//! Reads the fields of a finished entry: for a group's lag, and for a user who may read only some keys.

use base::UnixMs;
use base::number::parse_i64;

use super::Entry;
use super::format::{DATABASE, Writer};

impl Entry {
    /// When the change was made. The time in the ID stays ahead after a clock has been wrong.
    pub(crate) fn time(&self) -> UnixMs {
        let time = values(self.fields()).nth(5).and_then(number);
        UnixMs(time.unwrap_or(self.id.ms))
    }

    /// The entry as the user sees it. A rename or a copy names no key that the user may not read.
    pub(crate) fn shown(self, may_read: &dyn Fn(u16, &[u8]) -> bool) -> Option<Entry> {
        let mut values = values(self.fields());
        let [_, db, key, kind, op, time] = [(); 6].map(|()| values.next().unwrap_or_default());
        let db = number(db)?;
        if kind == DATABASE.as_bytes() {
            drop(values);
            return Some(self);
        }
        if !matches!(op, b"rename" | b"copy") {
            drop(values);
            return may_read(db, key).then_some(self);
        }
        let (from, from_db) = (values.next()?, number(values.next()?)?);
        let (mut bytes, are_shown) = (Vec::new(), (may_read(from_db, from), may_read(db, key)));
        let mut writer = Writer::at_home(&mut bytes, (from_db, from), UnixMs(number(time)?));
        writer.of_transfer(from, (db, key), op == b"copy", are_shown);
        (!bytes.is_empty()).then(|| Entry::alone(self.id, bytes))
    }
}

fn number<T: TryFrom<i64>>(text: &[u8]) -> Option<T> {
    parse_i64(text)?.try_into().ok()
}

/// Every second string of an array of bulk strings.
fn values(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    take_count(&mut bytes);
    let strings = std::iter::from_fn(move || {
        let length = take_count(&mut bytes)?;
        bytes.split_off(..length.checked_add(2)?)?.get(..length)
    });
    strings.skip(1).step_by(2)
}

/// Reads a line such as `$5`.
fn take_count(bytes: &mut &[u8]) -> Option<usize> {
    let end = bytes.iter().position(|byte| *byte == b'\r')?;
    number(bytes.split_off(..end + 2)?.get(1..end)?)
}
