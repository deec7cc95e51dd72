//! The hash of elements: 64-bit MurmurHash2 (variant A) of Austin Appleby, with the seed that Redis uses.

use super::{RANK_MAX, REGISTERS};

const SEED: u64 = 0xadc8_3b19;
pub(crate) const MULTIPLIER: u64 = 0xc6a4_a793_5bd1_e995;
const SHIFT: u32 = 47;
const INDEX_BITS: u32 = REGISTERS.trailing_zeros();

/// The register of an element, and the rank that it has there (1 to [`RANK_MAX`]).
pub fn place(element: &[u8]) -> (usize, u8) {
    let hash = murmur(element, SEED);
    let index = usize::try_from(hash % REGISTERS as u64).expect("below the number of registers");
    let zeros = (hash >> INDEX_BITS).trailing_zeros().min(u32::from(RANK_MAX) - 1);
    (index, u8::try_from(zeros + 1).expect("at most 51"))
}

/// An element that has this rank (1 to [`RANK_MAX`]) in this register. PFADD of such elements gives a sketch the registers of
/// another one.
pub fn element(index: usize, rank: u8) -> [u8; 8] {
    // The bit behind the zeros; with the largest rank there is none.
    let end = 1_u64.checked_shl(INDEX_BITS + u32::from(rank) - 1).unwrap_or(0);
    unmurmur(index as u64 | end)
}

/// The eight bytes that have this hash: every step of [`murmur`] can be taken back.
fn unmurmur(hash: u64) -> [u8; 8] {
    const INVERSE: u64 = inverse(MULTIPLIER);
    // Shifted by more than half of its bits, a number is its own key.
    let unshift = |value: u64| value ^ value >> SHIFT;
    let mixed = unshift(unshift(hash).wrapping_mul(INVERSE)).wrapping_mul(INVERSE);
    let word = mixed ^ SEED ^ 8_u64.wrapping_mul(MULTIPLIER);
    unshift(word.wrapping_mul(INVERSE)).wrapping_mul(INVERSE).to_le_bytes()
}

/// What an odd number is multiplied with to give 1, modulo 2^64: each step of Newton's method doubles the bits that are right,
/// and three are from the start.
const fn inverse(odd: u64) -> u64 {
    let mut inverse = odd;
    let mut step = 0;
    while step < 5 {
        inverse = inverse.wrapping_mul(2_u64.wrapping_sub(odd.wrapping_mul(inverse)));
        step += 1;
    }
    inverse
}

pub(crate) fn murmur(text: &[u8], seed: u64) -> u64 {
    let mut hash = seed ^ (text.len() as u64).wrapping_mul(MULTIPLIER);
    let (words, tail) = text.as_chunks::<8>();
    for word in words {
        let mut word = u64::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        word = (word ^ word >> SHIFT).wrapping_mul(MULTIPLIER);
        hash = (hash ^ word).wrapping_mul(MULTIPLIER);
    }
    if !tail.is_empty() {
        let mut last = [0; 8];
        last[..tail.len()].copy_from_slice(tail);
        hash = (hash ^ u64::from_le_bytes(last)).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ hash >> SHIFT).wrapping_mul(MULTIPLIER);
    hash ^ hash >> SHIFT
}
