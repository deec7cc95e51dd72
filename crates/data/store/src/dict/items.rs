//! Items of the large collections, one allocation each.
//!
//! ```text
//!   Bytes   ┌ bytes ┐
//!   Pair    ┌ 254 and a deadline u64, if any ┬ key length: u8, or 255 and u32 ┬ key ┬ value ┐
//!   Scored  ┌ score f64 ┬ bytes ┐
//! ```

use std::fmt;

use base::UnixMs;

use super::block::Block;
use super::{Item, Salted, hash_of};
use crate::defrag::Mover;

/// A byte string: member of a set.
pub struct Bytes(Block);

impl Bytes {
    pub fn new(bytes: &[u8]) -> Bytes {
        Bytes(Block::concat(&[bytes]))
    }

    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        self.0.bytes()
    }

    pub(crate) fn defrag(&mut self, mover: &mut Mover<'_>) {
        self.0.defrag(mover);
    }

    /// Bytes asked of the allocator.
    pub fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
}

impl Item for Bytes {
    type Key = [u8];
    type Order = Salted;

    fn hash(&self) -> u64 {
        hash_of(self.as_slice())
    }

    #[inline]
    fn is(&self, key: &[u8]) -> bool {
        self.as_slice() == key
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bytes(\"{}\")", self.as_slice().escape_ascii())
    }
}

/// A key and its value: field of a hash.
pub struct Pair(Block);

/// First byte of a pair with a deadline. The deadline follows.
const HAS_DEADLINE: u8 = u8::MAX - 1;
const DEADLINE_BYTES: usize = 1 + size_of::<u64>();
/// Stands for a key length that does not fit one byte. The length follows as u32.
const LONG_KEY: u8 = u8::MAX;

impl Pair {
    pub fn new(key: &[u8], value: &[u8]) -> Pair {
        Pair(match u8::try_from(key.len()) {
            Ok(length) if length < HAS_DEADLINE => Block::concat(&[&[length], key, value]),
            Ok(_) | Err(_) => {
                let length = u32::try_from(key.len()).expect("a key is shorter than 4 GiB");
                Block::concat(&[&[LONG_KEY], &length.to_le_bytes(), key, value])
            }
        })
    }

    /// Where the key starts and where it ends.
    #[inline]
    fn key_range(&self) -> (usize, usize) {
        match self.0.bytes()[0] {
            HAS_DEADLINE => self.key_range_from(DEADLINE_BYTES),
            LONG_KEY => self.key_range_from(0),
            length => (1, 1 + usize::from(length)),
        }
    }

    /// The same for a key length that stands at `offset`.
    #[inline(never)]
    fn key_range_from(&self, offset: usize) -> (usize, usize) {
        let (start, length) = match &self.0.bytes()[offset..] {
            [LONG_KEY, a, b, c, d, ..] => (5, u32::from_le_bytes([*a, *b, *c, *d]) as usize),
            bytes => (1, usize::from(bytes[0])),
        };
        (offset + start, offset + start + length)
    }

    pub fn deadline(&self) -> Option<UnixMs> {
        let [HAS_DEADLINE, rest @ ..] = self.0.bytes() else { return None };
        rest.first_chunk().map(|at| UnixMs(u64::from_le_bytes(*at)))
    }

    /// Sets or removes the deadline, and returns the former deadline.
    pub fn set_deadline(&mut self, deadline: Option<UnixMs>) -> Option<UnixMs> {
        let former = self.deadline();
        match (former, deadline.map(|at| at.0.to_le_bytes())) {
            (None, None) => {}
            (None, Some(at)) => self.0 = Block::concat(&[&[HAS_DEADLINE], &at, self.0.bytes()]),
            (Some(_), None) => self.0 = Block::concat(&[&self.0.bytes()[DEADLINE_BYTES..]]),
            (Some(_), Some(at)) => self.0.bytes_mut()[1..DEADLINE_BYTES].copy_from_slice(&at),
        }
        former
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        let (start, end) = self.key_range();
        &self.0.bytes()[start..end]
    }

    #[inline]
    pub fn value(&self) -> &[u8] {
        let (_, end) = self.key_range();
        &self.0.bytes()[end..]
    }

    /// Replaces the value; in place when the length stays.
    pub fn set_value(&mut self, value: &[u8]) {
        let (_, end) = self.key_range();
        if self.0.len() - end == value.len() {
            self.0.bytes_mut()[end..].copy_from_slice(value);
        } else {
            self.0 = Block::concat(&[&self.0.bytes()[..end], value]);
        }
    }

    pub(crate) fn defrag(&mut self, mover: &mut Mover<'_>) {
        self.0.defrag(mover);
    }

    /// Bytes asked of the allocator.
    pub fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
}

impl Clone for Pair {
    fn clone(&self) -> Pair {
        Pair(Block::concat(&[self.0.bytes()]))
    }
}

impl Item for Pair {
    type Key = [u8];
    type Order = Salted;

    fn hash(&self) -> u64 {
        hash_of(self.key())
    }

    #[inline]
    fn is(&self, key: &[u8]) -> bool {
        self.key() == key
    }
}

impl fmt::Debug for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pair(\"{}\", ", self.key().escape_ascii())?;
        write!(f, "\"{}\")", self.value().escape_ascii())
    }
}

/// A byte string with a score: member of a sorted set.
pub struct Scored(Block);

const SCORE_BYTES: usize = size_of::<f64>();

impl Scored {
    pub fn new(score: f64, member: &[u8]) -> Scored {
        Scored(Block::concat(&[&score.to_le_bytes(), member]))
    }

    #[inline]
    pub fn score(&self) -> f64 {
        let score = self.0.bytes().first_chunk().expect("the score stands in front");
        f64::from_le_bytes(*score)
    }

    pub fn set_score(&mut self, score: f64) {
        self.0.bytes_mut()[..SCORE_BYTES].copy_from_slice(&score.to_le_bytes());
    }

    #[inline]
    pub fn member(&self) -> &[u8] {
        &self.0.bytes()[SCORE_BYTES..]
    }

    pub(crate) fn defrag(&mut self, mover: &mut Mover<'_>) {
        self.0.defrag(mover);
    }

    /// Bytes asked of the allocator.
    pub fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
}

impl Item for Scored {
    type Key = [u8];
    type Order = Salted;

    fn hash(&self) -> u64 {
        hash_of(self.member())
    }

    #[inline]
    fn is(&self, key: &[u8]) -> bool {
        self.member() == key
    }
}

impl fmt::Debug for Scored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Scored({}, \"{}\")", self.score(), self.member().escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_give_back_what_they_were_made_of() {
        for length in [0, 1, 253, 254, 255, 256, 70_000] {
            let key = vec![b'k'; length];
            let mut pair = Pair::new(&key, b"value");
            assert_eq!((pair.key(), pair.value()), (key.as_slice(), b"value".as_slice()));
            pair.set_value(b"other");
            assert_eq!((pair.key(), pair.value()), (key.as_slice(), b"other".as_slice()));
            assert_eq!(pair.set_deadline(Some(UnixMs(7))), None);
            assert_eq!(pair.set_deadline(Some(UnixMs(9))), Some(UnixMs(7)));
            assert_eq!((pair.key(), pair.value()), (key.as_slice(), b"other".as_slice()));
            pair.set_value(b"");
            assert_eq!(pair.set_deadline(None), Some(UnixMs(9)));
            assert_eq!((pair.key(), pair.value()), (key.as_slice(), b"".as_slice()));
            assert_eq!(Bytes::new(&key).as_slice(), key);
            let mut scored = Scored::new(1.5, &key);
            assert_eq!((scored.score(), scored.member()), (1.5, key.as_slice()));
            scored.set_score(f64::NEG_INFINITY);
            assert_eq!((scored.score(), scored.member()), (f64::NEG_INFINITY, key.as_slice()));
            assert_eq!(scored.hash(), pair.hash());
        }
    }
}
