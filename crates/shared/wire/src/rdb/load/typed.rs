//! Reads the values of the modules that Pollux has built in. [`module`] has their formats.

use super::super::{RdbError, module};
use super::Value;
use super::cursor::{Cursor, Halt};
use crate::bloom::{Header, LAYERS_MAX, Layer, Step, UNFIT};

const MALFORMED: RdbError = RdbError::Malformed("value of a module");

pub(super) fn read(cursor: &mut Cursor<'_>) -> Result<Value, Halt> {
    match cursor.length()? {
        module::JSON => {
            let text = marked(cursor, module::STRING)?.string()?;
            marked(cursor, module::END)?;
            Ok(Value::Json(text.decode()?))
        }
        module::BLOOM => filter(cursor).map(Value::Bloom),
        other => Err(RdbError::Unfit(module::describe(other)).into()),
    }
}

fn marked<'c, 'a>(cursor: &'c mut Cursor<'a>, mark: u64) -> Result<&'c mut Cursor<'a>, Halt> {
    if cursor.length()? == mark { Ok(cursor) } else { Err(MALFORMED.into()) }
}

fn number<N: TryFrom<u64>>(cursor: &mut Cursor<'_>) -> Result<N, Halt> {
    N::try_from(marked(cursor, module::UNSIGNED)?.length()?).map_err(|_| MALFORMED.into())
}

fn double(cursor: &mut Cursor<'_>) -> Result<f64, Halt> {
    marked(cursor, module::DOUBLE)?.array().map(f64::from_le_bytes)
}

/// Returns the edit that creates the filter.
fn filter(cursor: &mut Cursor<'_>) -> Result<Vec<u8>, Halt> {
    let unfit = || RdbError::Unfit(UNFIT.to_owned());
    let (items, count): (_, u64) = (number(cursor)?, number(cursor)?);
    if count > LAYERS_MAX {
        return Err(unfit().into());
    }
    let mut header =
        Header { items, options: number(cursor)?, expansion: number(cursor)?, layers: Vec::new() };
    let mut strings = Vec::new();
    for _ in 0..count {
        let (capacity, error, hashes) = (number(cursor)?, double(cursor)?, number(cursor)?);
        let (bits_per_item, bits, power): (_, u64, _) =
            (double(cursor)?, number(cursor)?, number(cursor)?);
        strings.push(marked(cursor, module::STRING)?.string()?);
        let (bytes, items) = (bits.div_ceil(8), number(cursor)?);
        header.layers.push(Layer {
            bytes,
            bits,
            items,
            error,
            bits_per_item,
            hashes,
            capacity,
            power,
        });
    }
    marked(cursor, module::END)?;
    let mut header = header.checked().ok_or_else(unfit)?;
    let (mut writes, mut offset) = (Vec::new(), 0);
    for (layer, string) in header.layers.iter_mut().zip(strings) {
        let bytes = &string.borrow()?;
        // Redis may round the bytes up to whole words.
        if !(layer.bytes..layer.bytes + 8).contains(&(bytes.len() as u64)) {
            return Err(MALFORMED.into());
        }
        Step::Write { offset, bytes }.put(&mut writes);
        layer.bytes = bytes.len() as u64;
        offset += layer.bytes;
    }
    let mut edit = Vec::new();
    Step::Create(header).put(&mut edit);
    edit.append(&mut writes);
    Ok(edit)
}
