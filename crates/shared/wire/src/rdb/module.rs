//! The IDs of modules: nine characters of six bits, and ten bits for the version of the encoding.
//!
//! ```text
//!   JSON    id | text of the document | end
//!   Bloom   id | items, layers, options, expansion | layer* | end
//!   layer   capacity, error, hashes, bits for each item, bits, power, the bytes, items
//! ```
//!
//! Source: `dom_load` in `src/json/dom.cc` of valkey-json, which exchanges files with Redis in version 3 of this encoding.
//! The source for Bloom filters is named in [`crate::bloom`]. A mark precedes each number and each string.

use crate::data_type::DataType;

const CHARACTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const VERSION_BITS: u32 = 10;

/// Marks in the data of a module.
pub(super) const END: u64 = 0;
pub(super) const UNSIGNED: u64 = 2;
pub(super) const DOUBLE: u64 = 4;
pub(super) const STRING: u64 = 5;

/// The ID of a JSON document.
pub(super) const JSON: u64 = id(DataType::Json.name(), 3);
pub(super) const BLOOM: u64 = id(DataType::Bloom.name(), 4);

const fn id(name: &str, version: u64) -> u64 {
    let (mut id, mut rest) = (0, name.as_bytes());
    while let [letter, later @ ..] = rest {
        let mut code = 0;
        while CHARACTERS[code] != *letter {
            code += 1;
        }
        (id, rest) = (id << 6 | code as u64, later);
    }
    id << VERSION_BITS | version
}

/// Describes a value whose module, or whose encoding, is not read.
pub(super) fn describe(id: u64) -> String {
    let (name, version) = (name(id), id & ((1 << VERSION_BITS) - 1));
    match [JSON, BLOOM].iter().any(|known| known >> VERSION_BITS == id >> VERSION_BITS) {
        true => format!("a value of the module {name} in its encoding {version}"),
        false => format!("a value of the module {name}"),
    }
}

pub(super) fn name(id: u64) -> String {
    let letter = |at: u32| char::from(CHARACTERS[(id >> (VERSION_BITS + 6 * at)) as usize & 0x3f]);
    (0..9).rev().map(letter).collect()
}
