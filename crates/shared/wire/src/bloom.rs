//! Bloom filters as Redis has them: their header, the bits of an item, and their edits in the log.
//!
//! ```text
//!   header   items u64 | layers u32 | options u32 | expansion u32 | layer*
//!   layer    bytes u64 | bits u64 | items u64 | error f64 | bits for each item f64 | hashes u32 | capacity u64 | power u8
//!   edit     (tag u8 | fields)*
//! ```
//!
//! Source: the example of BF.SCANDUMP in Redis' manual, and `internal/rdb/types/mbbloom.go` of RedisShake.
//!
//! Invariant: a [`Header`] that this module returns is valid. Its sizes are bounded, and each bit lies in its layer.

use std::f64::consts::LN_2;

use crate::hyperloglog::{MULTIPLIER, murmur};
use crate::varint::{put_bytes, put_u64, take_bytes, take_u64};

/// The bits of all layers.
pub const BYTES_MAX: u64 = 256 << 20;
/// Describes a filter whose header is refused.
pub const UNFIT: &str = "a Bloom filter above 256 MiB, or of an early version of its module";
pub(crate) const LAYERS_MAX: u64 = 1000;
const HASHES_MAX: u32 = 1024;
/// With 15 digits, as in the headers that Redis writes.
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

/// Options: sizes are not rounded to a power of two; hashes have 64 bits; no layer is added.
const UNROUNDED: u32 = 1;
const WIDE_HASHES: u32 = 4;
const NON_SCALING: u32 = 8;

#[derive(Clone, PartialEq, Debug)]
pub struct Header {
    pub items: u64,
    pub(crate) options: u32,
    /// The capacity of a new layer, as a multiple of the previous capacity.
    pub expansion: u32,
    /// At least one. New items go into the last layer.
    pub layers: Vec<Layer>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Layer {
    pub bytes: u64,
    pub bits: u64,
    pub items: u64,
    pub error: f64,
    pub(crate) bits_per_item: f64,
    pub hashes: u32,
    pub capacity: u64,
    /// Unless 0, the number of bits is this power of two.
    pub(crate) power: u8,
}

/// The two hashes from which all bits of an item follow.
#[derive(Clone, Copy, Debug)]
pub struct ItemHash(u64, u64);

impl ItemHash {
    pub fn of(item: &[u8]) -> ItemHash {
        let first = murmur(item, MULTIPLIER);
        ItemHash(first, murmur(item, first))
    }
}

impl Layer {
    fn new(capacity: u64, error: f64) -> Layer {
        let bits_per_item = -error.ln() / LN_2_SQUARED;
        let bytes = ((capacity as f64 * bits_per_item) as u64).div_ceil(64).max(1) * 8;
        let hashes = (LN_2 * bits_per_item).ceil() as u32;
        Layer {
            bytes,
            bits: bytes.saturating_mul(8),
            items: 0,
            error,
            bits_per_item,
            hashes,
            capacity,
            power: 0,
        }
    }

    /// The offset of each byte that an item uses, with the mask of its bit.
    pub fn places(
        &self,
        ItemHash(first, step): ItemHash,
    ) -> impl Iterator<Item = (usize, u8)> + use<> {
        let bits = self.bits;
        (0..u64::from(self.hashes)).map(move |number| {
            let bit = first.wrapping_add(number.wrapping_mul(step)) % bits;
            ((bit / 8) as usize, 1 << (bit % 8))
        })
    }

    fn is_valid(&self) -> bool {
        (1..=BYTES_MAX).contains(&self.bytes)
            && ((self.bytes * 8).saturating_sub(63).max(1)..=self.bytes * 8).contains(&self.bits)
            && (self.power == 0 || 1_u64.checked_shl(self.power.into()) == Some(self.bits))
            && (1..=HASHES_MAX).contains(&self.hashes)
            && self.error > 0.0
            && self.error < 1.0
            && self.bits_per_item.is_finite()
            && self.capacity > 0
    }
}

impl Header {
    /// `expansion`: `None` for a filter that never grows. `None`: the filter would be too large.
    pub fn new(capacity: u64, error: f64, expansion: Option<u32>) -> Option<Header> {
        // Each layer gets half of the previous error, so that the sum of all errors stays below `error`.
        let (options, error) =
            if expansion.is_some() { (0, error / 2.0) } else { (NON_SCALING, error) };
        let (options, layers) =
            (options | UNROUNDED | WIDE_HASHES, vec![Layer::new(capacity, error)]);
        Header { items: 0, options, expansion: expansion.unwrap_or(2), layers }.checked()
    }

    /// This header with a further layer. `None`: the filter would be too large.
    pub fn grown(&self) -> Option<Header> {
        let (mut grown, last) = (self.clone(), self.layers.last()?);
        grown
            .layers
            .push(Layer::new(last.capacity.checked_mul(self.expansion.into())?, last.error / 2.0));
        grown.checked()
    }

    /// Filters of the first versions of Redis' module have hashes of 32 bits, and are refused.
    pub(crate) fn checked(self) -> Option<Header> {
        let is_valid = (1..=LAYERS_MAX).contains(&(self.layers.len() as u64))
            && self.layers.iter().all(Layer::is_valid)
            && self.bytes() <= BYTES_MAX
            && self.options & WIDE_HASHES != 0;
        is_valid.then_some(self)
    }

    pub fn is_scaling(&self) -> bool {
        self.options & NON_SCALING == 0
    }

    pub fn is_full(&self) -> bool {
        self.layers.last().is_some_and(|last| last.items >= last.capacity)
    }

    pub fn bytes(&self) -> u64 {
        self.layers.iter().map(|layer| layer.bytes).sum()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.items.to_le_bytes().to_vec();
        out.extend(
            [self.layers.len() as u32, self.options, self.expansion]
                .map(u32::to_le_bytes)
                .as_flattened(),
        );
        for layer in &self.layers {
            let numbers = [
                layer.bytes,
                layer.bits,
                layer.items,
                layer.error.to_bits(),
                layer.bits_per_item.to_bits(),
            ];
            out.extend(numbers.map(u64::to_le_bytes).as_flattened());
            out.extend(layer.hashes.to_le_bytes());
            out.extend(layer.capacity.to_le_bytes());
            out.push(layer.power);
        }
        out
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Header> {
        let mut take = |length: usize| {
            Some(
                bytes
                    .split_off(..length)?
                    .iter()
                    .rfold(0, |number, byte| number << 8 | u64::from(*byte)),
            )
        };
        let (items, count, options, expansion) =
            (take(8)?, take(4)?, take(4)? as u32, take(4)? as u32);
        let layer = |_| {
            Some(Layer {
                bytes: take(8)?,
                bits: take(8)?,
                items: take(8)?,
                error: f64::from_bits(take(8)?),
                bits_per_item: f64::from_bits(take(8)?),
                hashes: take(4)? as u32,
                capacity: take(8)?,
                power: take(1)? as u8,
            })
        };
        let layers = (0..count.min(LAYERS_MAX + 1)).map(layer).collect::<Option<_>>()?;
        Header { items, options, expansion, layers }.checked().filter(|_| bytes.is_empty())
    }
}

/// A part of an edit. The master computes the size of a new layer, so a replica does no arithmetic with floats.
#[derive(Clone, PartialEq, Debug)]
pub enum Step<'a> {
    /// Replaces the filter by a filter without any set bit.
    Create(Header),
    /// Replaces the header. Each layer whose size stays the same keeps its bits.
    Reshape(Header),
    /// Overwrites bytes of one layer. The offset counts through all layers.
    Write { offset: u64, bytes: &'a [u8] },
    /// Sets the bits of an item in the last layer, and counts the item. A replica of Redis needs the item, not its hashes.
    Add(&'a [u8]),
}

impl<'a> Step<'a> {
    pub fn put(&self, out: &mut Vec<u8>) {
        match self {
            Step::Create(header) | Step::Reshape(header) => {
                out.push(u8::from(matches!(self, Step::Reshape(_))));
                put_bytes(out, &header.encode());
            }
            Step::Write { offset, bytes } => {
                out.push(2);
                put_u64(out, *offset);
                put_bytes(out, bytes);
            }
            Step::Add(item) => {
                out.push(3);
                put_bytes(out, item);
            }
        }
    }

    /// The steps of an edit. `None`: the edit is malformed.
    pub fn all(mut edit: &'a [u8]) -> Option<Vec<Step<'a>>> {
        let (input, mut steps) = (&mut edit, Vec::new());
        while let Some(tag) = input.split_off_first() {
            steps.push(match tag {
                0 => Step::Create(Header::decode(take_bytes(input)?)?),
                1 => Step::Reshape(Header::decode(take_bytes(input)?)?),
                2 => Step::Write { offset: take_u64(input)?, bytes: take_bytes(input)? },
                3 => Step::Add(take_bytes(input)?),
                _ => return None,
            });
        }
        Some(steps)
    }
}
