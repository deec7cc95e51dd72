//! Up to sixty numbers of one name, packed.
//!
//! ```text
//!   | order: 2 bits, low bits: 6 bits | first number: varint | the others: a code for each, bit by bit |
//! ```
//!
//! What is packed are the numbers themselves (order 0, good for rare events), their differences (1, for what wavers), or the
//! differences of these (2, for what grows steadily): whichever is shortest. A code is a Rice code: the high bits as so many zeros and a
//! one, then the low bits. Numbers that do not change take two or three bytes together.

use wire::varint::{put_u64, take_u64};

/// Numbers of a column at most.
pub(crate) const COUNT_MAX: usize = 60;

pub(crate) type Numbers = [u64; COUNT_MAX];

/// After this many zeros the code follows as it is, in 64 bits.
const ZEROS_MAX: u32 = 20;
/// In the place of the number of low bits: all codes are 0, and none follows.
const STEADY: u8 = 63;
/// More low bits are of no use: codes that are so large follow as they are.
const LOW_BITS_MAX: u32 = 56;

/// Appends 1 to 60 numbers.
pub(crate) fn encode(numbers: &[u64], out: &mut Vec<u8>) {
    let ways = [0, 1, 2].map(|order| Way::of(numbers, order));
    let way = ways.into_iter().min_by_key(|way| way.size).expect("there are three");
    out.push((way.order << 6) | way.low_bits);
    put_u64(out, way.codes[0]);
    if way.low_bits == STEADY {
        return;
    }
    let mut bits = BitWriter { out, held: 0, count: 0 };
    for code in &way.codes[1..numbers.len()] {
        bits.put_code(*code, u32::from(way.low_bits));
    }
    bits.finish();
}

/// `count` numbers, and zeros after them. `None`: these bytes were not made here.
pub(crate) fn decode(bytes: &[u8], count: usize) -> Option<Numbers> {
    let (head, mut rest) = bytes.split_first()?;
    let (order, low_bits) = (usize::from(head >> 6), head & STEADY);
    if order > 2 || (low_bits != STEADY && u32::from(low_bits) > LOW_BITS_MAX) {
        return None;
    }
    let mut numbers = [0; COUNT_MAX];
    numbers[0] = take_u64(&mut rest)?;
    let others = numbers.get_mut(1..count)?;
    if low_bits != STEADY {
        let mut bits = BitReader { bytes: rest, held: 0, count: 0 };
        for number in others {
            let code = bits.take_code(u32::from(low_bits))?;
            *number = if order == 0 { code } else { signed(code) };
        }
    }
    for pass in (1..=order).rev() {
        for at in pass..count {
            numbers[at] = numbers[at].wrapping_add(numbers[at - 1]);
        }
    }
    Some(numbers)
}

/// One of the ways to pack numbers.
struct Way {
    order: u8,
    low_bits: u8,
    /// Bits that the codes take.
    size: u32,
    /// The first is no code, but the number itself.
    codes: Numbers,
}

impl Way {
    fn of(numbers: &[u64], order: u8) -> Way {
        let mut codes = [0; COUNT_MAX];
        codes[..numbers.len()].copy_from_slice(numbers);
        for pass in 1..=usize::from(order) {
            for at in (pass..numbers.len()).rev() {
                codes[at] = codes[at].wrapping_sub(codes[at - 1]);
            }
        }
        let others = &mut codes[1..numbers.len()];
        if order > 0 {
            others.iter_mut().for_each(|code| *code = unsigned(*code));
        }
        let (low_bits, size) = best_low_bits(others);
        Way { order, low_bits, size, codes }
    }
}

/// How many low bits make the codes shortest, and how long they are then.
fn best_low_bits(codes: &[u64]) -> (u8, u32) {
    let sum = codes.iter().fold(0_u64, |sum, code| sum.saturating_add(*code));
    if sum == 0 {
        return (STEADY, 0);
    }
    let size = |low_bits: u32| codes.iter().map(|code| code_size(*code, low_bits)).sum::<u32>();
    // The mean is a good guess, but too high where a few codes are much larger than the others.
    let mut low_bits = ((sum / codes.len() as u64).max(1).ilog2() + 1).min(LOW_BITS_MAX);
    let mut best = size(low_bits);
    while low_bits > 0 {
        let fewer = size(low_bits - 1);
        if fewer > best {
            break;
        }
        (low_bits, best) = (low_bits - 1, fewer);
    }
    (u8::try_from(low_bits).expect("at most LOW_BITS_MAX"), best)
}

fn code_size(code: u64, low_bits: u32) -> u32 {
    match code >> low_bits {
        zeros if zeros < u64::from(ZEROS_MAX) => zeros as u32 + 1 + low_bits,
        _ => ZEROS_MAX + 64,
    }
}

/// Differences as codes: 0, -1, 1, -2, ... become 0, 1, 2, 3, ...
fn unsigned(difference: u64) -> u64 {
    (difference << 1) ^ (difference.cast_signed() >> 63).cast_unsigned()
}

fn signed(code: u64) -> u64 {
    (code >> 1) ^ (code & 1).wrapping_neg()
}

/// Bits fill bytes from the lowest on.
struct BitWriter<'a> {
    out: &'a mut Vec<u8>,
    held: u64,
    /// Less than 8 between two calls.
    count: u32,
}

impl BitWriter<'_> {
    /// At most 32 bits, all others of `value` being 0.
    fn put(&mut self, value: u64, bits: u32) {
        self.held |= value << self.count;
        self.count += bits;
        while self.count >= 8 {
            self.out.push(self.held.to_le_bytes()[0]);
            self.held >>= 8;
            self.count -= 8;
        }
    }

    fn put_low(&mut self, value: u64, bits: u32) {
        let first = bits.min(32);
        self.put(value & ((1 << first) - 1), first);
        if bits > first {
            self.put((value >> first) & ((1 << (bits - first)) - 1), bits - first);
        }
    }

    fn put_code(&mut self, code: u64, low_bits: u32) {
        match code >> low_bits {
            zeros if zeros < u64::from(ZEROS_MAX) => {
                self.put(1 << zeros, zeros as u32 + 1);
                self.put_low(code, low_bits);
            }
            _ => {
                self.put(0, ZEROS_MAX);
                self.put_low(code, 64);
            }
        }
    }

    fn finish(self) {
        if self.count > 0 {
            self.out.push(self.held.to_le_bytes()[0]);
        }
    }
}

struct BitReader<'a> {
    bytes: &'a [u8],
    held: u64,
    count: u32,
}

impl BitReader<'_> {
    /// At most 32 bits.
    fn take(&mut self, bits: u32) -> Option<u64> {
        while self.count < bits {
            let (first, rest) = self.bytes.split_first()?;
            self.held |= u64::from(*first) << self.count;
            self.count += 8;
            self.bytes = rest;
        }
        let value = self.held & ((1 << bits) - 1);
        self.held >>= bits;
        self.count -= bits;
        Some(value)
    }

    fn take_low(&mut self, bits: u32) -> Option<u64> {
        let first = bits.min(32);
        let low = self.take(first)?;
        Some(low | (self.take(bits - first)? << first))
    }

    fn take_code(&mut self, low_bits: u32) -> Option<u64> {
        let mut zeros = 0;
        while zeros < u64::from(ZEROS_MAX) && self.take(1)? == 0 {
            zeros += 1;
        }
        if zeros == u64::from(ZEROS_MAX) {
            return self.take_low(64);
        }
        Some((zeros << low_bits) | self.take_low(low_bits)?)
    }
}

#[cfg(test)]
mod tests {
    use testkit::random::Random;

    use super::*;

    fn packed(numbers: &[u64]) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(numbers, &mut bytes);
        let found = decode(&bytes, numbers.len()).expect("our own bytes");
        assert_eq!(&found[..numbers.len()], numbers, "{bytes:?}");
        assert!(found[numbers.len()..].iter().all(|number| *number == 0));
        bytes
    }

    /// Numbers as processes count them, and as they should never be.
    fn numbers(random: &mut Random) -> Vec<u64> {
        let count = random.between(1, COUNT_MAX);
        let size = random.between(0, 63);
        let kind = random.between(0, 4);
        let mut last = random.next_u64() >> size;
        let number = |_| {
            let noise = random.next_u64() >> size;
            last = match kind {
                0 => noise,
                1 => last.wrapping_add(noise),
                2 if random.chance(95) => 0,
                3 if random.chance(95) => last,
                _ => *random.pick(&[0, 1, u64::MAX, u64::MAX - 1, 1 << 63, noise]),
            };
            last
        };
        (0..count).map(number).collect()
    }

    #[test]
    fn whatever_is_packed_comes_back() {
        let mut random = Random::new(7);
        for _ in 0..20_000 {
            packed(&numbers(&mut random));
        }
    }

    #[test]
    fn bytes_of_others_do_no_harm() {
        let mut random = Random::new(8);
        for _ in 0..20_000 {
            let mut bytes = packed(&numbers(&mut random));
            let at = random.between(0, bytes.len() - 1);
            bytes[at] ^= 1 << random.between(0, 7);
            bytes.truncate(random.between(0, bytes.len()));
            // Other numbers or none, and no panic.
            let found = decode(&bytes, random.between(0, COUNT_MAX + 1));
            assert!(!bytes.is_empty() || found.is_none());
        }
    }

    #[test]
    fn usual_figures_are_small() {
        let all = |number: fn(u64) -> u64| (0..60).map(number).collect::<Vec<u64>>();
        for (what, numbers, bytes_max) in [
            ("a limit", all(|_| 10_000), 3),
            ("an age", all(|at| 86_400 + at), 12),
            ("not known", all(|_| u64::MAX), 11),
            ("one event", all(|at| u64::from(at == 30)), 10),
            ("keys that grow", all(|at| 5_000_000 + 1_000 * at + at * 7 % 5), 55),
        ] {
            let size = packed(&numbers).len();
            assert!(size <= bytes_max, "{what}: {size} bytes");
        }
    }
}
