//! Copies a file without its arrays, and without the values of modules that cannot be loaded.
//! A JSON document or a Bloom filter is held back until the caller has judged it.
//! Other unknown types are refused, because their length is unknown.
//!
//! Invariant: the copy gets its checksum only after the checksum of the original was found to be right.

use super::super::cursor::{Cursor, Halt};
use super::super::dialect::{ARRAY, Dialect};
use super::super::{Value, typed};
use super::{Array, Cutter, Length, Misfit, Module, Part, State};
use crate::rdb::{Crc64, RdbError, kind, opcode};

/// The deadline, idle time and frequency of a key take at most 21 bytes.
const TRAITS_BYTES_MAX: usize = 64;

/// Where the bytes of the present opcode or record go.
#[derive(Clone, Copy, Debug, Default)]
enum Destination {
    #[default]
    Copy,
    Traits,
    Held,
    Nowhere,
}

/// Filters one file.
#[derive(Debug, Default)]
pub struct Sieve {
    cutter: Cutter,
    destination: Destination,
    /// The opcodes that describe the next key. They are held back until the type of that key is known.
    traits: Vec<u8>,
    /// The record of a document or a filter, until its end.
    held: Vec<u8>,
    copy_crc: Crc64,
}

impl Sieve {
    pub fn is_complete(&self) -> bool {
        self.cutter.is_complete()
    }

    /// As [`Cutter::pass`], and appends the kept bytes to `copy`. `skipped` gets the database, name and type of each other key.
    /// `refuse` describes a document or a filter that is to be left out.
    pub fn pass(
        &mut self,
        bytes: &[u8],
        copy: &mut Vec<u8>,
        refuse: impl Fn(Value) -> Option<String>,
        mut skipped: impl FnMut(u16, &[u8], &str),
    ) -> Result<usize, Misfit> {
        let mut rest = bytes;
        while !self.is_complete() {
            let (mut cursor, copied) = (Cursor(rest), copy.len());
            match self.unit(&mut cursor, copy, &mut skipped) {
                Ok(()) => {}
                Err(Halt::CutOff) => break,
                Err(Halt::Wrong(error)) => {
                    return Err(Misfit { offset: self.cutter.offset, error });
                }
            }
            let unit = &rest[..rest.len() - cursor.0.len()];
            match self.destination {
                // The last unit is empty in a version without checksums.
                _ if self.is_complete() => {
                    copy.extend_from_slice(&self.copy_crc.value().to_le_bytes()[..unit.len()])
                }
                Destination::Copy => copy.extend_from_slice(unit),
                Destination::Traits => self.traits.extend_from_slice(unit),
                Destination::Held => self.held.extend_from_slice(unit),
                Destination::Nowhere => {}
            }
            if !self.held.is_empty() && self.cutter.passage.is_over() {
                self.release(copy, &refuse, &mut skipped);
            }
            self.copy_crc.update(&copy[copied..]);
            self.cutter.crc.update(unit);
            self.cutter.offset += unit.len() as u64;
            rest = cursor.0;
        }
        Ok(bytes.len() - rest.len())
    }

    /// Copies or skips the held record. A damaged record is copied, so that the loader refuses the file.
    fn release(
        &mut self,
        copy: &mut Vec<u8>,
        refuse: &impl Fn(Value) -> Option<String>,
        skipped: &mut impl FnMut(u16, &[u8], &str),
    ) {
        let (traits, record) = (std::mem::take(&mut self.traits), std::mem::take(&mut self.held));
        let mut cursor = Cursor(&record[1..]);
        let key = cursor.string().ok().and_then(|key| key.borrow().ok());
        let refusal = match typed::read(&mut cursor) {
            Ok(value) => refuse(value),
            Err(Halt::Wrong(RdbError::Unfit(what))) => Some(what),
            Err(_) => None,
        };
        match key.zip(refusal) {
            Some((key, what)) => skipped(self.cutter.db, &key, &what),
            None => [&traits, &record].into_iter().for_each(|it| copy.extend_from_slice(it)),
        }
    }

    /// Passes one unit, and chooses its destination. A unit that is cut off changes nothing.
    fn unit(
        &mut self,
        cursor: &mut Cursor<'_>,
        copy: &mut Vec<u8>,
        skipped: &mut impl FnMut(u16, &[u8], &str),
    ) -> Result<(), Halt> {
        if self.cutter.state != State::Records || !self.cutter.passage.is_over() {
            return self.cutter.unit(cursor);
        }
        if self.traits.len() > TRAITS_BYTES_MAX {
            return Err(RdbError::Malformed("deadline or usage of a key").into());
        }
        let mut at_key = *cursor;
        let first = at_key.byte()?;
        self.destination = match (self.cutter.unit(cursor), self.skippable(first)) {
            (Err(Halt::Wrong(RdbError::Key { what, .. })), Some(parts)) => {
                *cursor = at_key;
                skipped(self.cutter.db, &cursor.string()?.borrow()?, &what);
                self.cutter.passage.begin(parts);
                self.traits.clear();
                Destination::Nowhere
            }
            (Err(halt), _) => return Err(halt),
            (Ok(()), _) => match first {
                opcode::EXPIRE_MS | opcode::EXPIRE_SECONDS | opcode::IDLE | opcode::FREQ => {
                    Destination::Traits
                }
                opcode::KEY_META.. => Destination::Copy,
                kind::MODULE_2 => Destination::Held,
                _type => {
                    copy.append(&mut self.traits);
                    Destination::Copy
                }
            },
        };
        Ok(())
    }

    /// The layout of a value that can be passed over, but not loaded.
    fn skippable(&self, raw: u8) -> Option<&'static [Part]> {
        match (self.cutter.dialect, raw) {
            (_, kind::MODULE_2) => Some(&[Length, Module]),
            (Dialect::Redis, ARRAY) => Some(&[Array]),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::module;

    const EXPIRE: &[u8] = b"\xfc12345\0\0\0";
    const TEXT: &[u8] = b"\0\x01k\x01v";
    const ELEMENTS: &[u8] = b"\x1c\x01a\x03\x01\x05\x03\x03\x01x\x04\x0112345678\x05\0\x08a string";
    const VECTORS: &[u8] = b"\x07\x01v\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\0\x02\x02\x05\x01e\0";

    fn file(records: &[&[u8]]) -> Vec<u8> {
        let mut bytes = [b"REDIS0014\xfe\x03".as_slice(), &records.concat(), b"\xff"].concat();
        bytes.extend(crate::rdb::crc64(&bytes).to_le_bytes());
        bytes
    }

    fn sift(file: &[u8], chunk_bytes: usize) -> Result<(Vec<u8>, Vec<String>), Misfit> {
        let (mut sieve, mut input, mut copy, mut names) =
            (Sieve::default(), Vec::new(), Vec::new(), Vec::new());
        for chunk in file.chunks(chunk_bytes) {
            input.extend_from_slice(chunk);
            let refuse = |value| (value == Value::Json(b"2".to_vec())).then(|| "two".to_owned());
            let passed = sieve.pass(&input, &mut copy, refuse, |db, key, kind| {
                names.push(format!("{db} {}: {kind}", key.escape_ascii()))
            })?;
            input.drain(..passed);
        }
        Ok((copy, names))
    }

    #[test]
    fn a_key_is_left_out_with_its_deadline() {
        let original = file(&[EXPIRE, ELEMENTS, TEXT, VECTORS, EXPIRE, TEXT]);
        for chunk_bytes in 1..=original.len() {
            let (copy, names) = sift(&original, chunk_bytes).unwrap();
            assert_eq!(copy, file(&[TEXT, EXPIRE, TEXT]));
            assert_eq!(
                names,
                ["3 a: an array of Redis 8 (type 28)", "3 v: a value of the module vectorset"]
            );
        }
    }

    #[test]
    fn documents_and_filters_are_judged_by_their_values() {
        let record = |id: u64, value: &[u8]| {
            [b"\x07\x01m\x81".as_slice(), &id.to_be_bytes(), value, b"\0"].concat()
        };
        let [kept, refused] = [b"\x05\x011", b"\x05\x012"].map(|it| record(module::JSON, it));
        let old = record(module::JSON - 3, b"\x02\x01");
        let without_layers = record(module::BLOOM, b"\x02\0\x02\0\x02\0\x02\0");
        let original = file(&[EXPIRE, &refused, &old, EXPIRE, &kept, &without_layers, TEXT]);
        for chunk_bytes in 1..=original.len() {
            let (copy, names) = sift(&original, chunk_bytes).unwrap();
            assert_eq!(copy, file(&[EXPIRE, &kept, TEXT]));
            let old = "a value of the module ReJSON-RL in its encoding 0";
            assert_eq!(names, ["two", old, crate::bloom::UNFIT].map(|it| format!("3 m: {it}")));
        }
    }

    #[test]
    fn damage_and_types_of_unknown_length_are_refused() {
        let mut damaged = file(&[ELEMENTS]);
        damaged[13] = b'b';
        for (file, expect) in [
            (damaged, "checksum"),
            (file(&[b"\x63\x01k"]), "unknown type 99"),
            (file(&[EXPIRE; 9]), "malformed"),
        ] {
            let error = sift(&file, 5).unwrap_err().to_string();
            assert!(error.contains(expect), "{error}");
        }
    }
}
