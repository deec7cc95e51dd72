//! The definitions of search indexes in a file. Each definition is an auxiliary field, which Redis skips.

use wire::effect::Effect;
use wire::varint::{put_bytes, take_bytes};

use crate::aux;

pub(crate) fn encode(db: u16, name: &[u8], definition: &[u8]) -> Vec<u8> {
    let mut value = db.to_le_bytes().to_vec();
    put_bytes(&mut value, name);
    value.extend_from_slice(definition);
    value
}

/// The effect that defines the index in an auxiliary field, with its database. `None`: the field has no index.
pub fn index_of<'v>(field: &[u8], value: &'v [u8]) -> Option<(u16, Effect<'v>)> {
    let (db, mut rest) = value.split_first_chunk().filter(|_| field == aux::INDEX.as_bytes())?;
    let name = take_bytes(&mut rest)?;
    Some((u16::from_le_bytes(*db), Effect::IndexSet { name, definition: rest }))
}
