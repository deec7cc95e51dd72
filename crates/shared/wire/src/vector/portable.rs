//! The versions for every processor. The parent module describes the functions.

use super::{PackedRow, Row};

pub(super) fn count_ones(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let in_words: u64 =
        words.iter().map(|word| u64::from(u64::from_le_bytes(*word).count_ones())).sum();
    in_words + rest.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>()
}

pub(super) fn first_other(bytes: &[u8], skipped: u8) -> Option<usize> {
    let (words, _) = bytes.as_chunks::<8>();
    let start = words.iter().take_while(|word| **word == [skipped; 8]).count() * 8;
    Some(start + bytes[start..].iter().position(|byte| *byte != skipped)?)
}

pub(super) fn find(bytes: &[u8], pattern: [u8; 3]) -> Option<usize> {
    memchr::memmem::find(bytes, &pattern)
}

/// Always inlined, so that the compiler vectorizes the loop with the instructions of the caller.
#[inline(always)]
pub(super) fn combine(target: &mut [u8], source: &[u8], of: impl Fn(u8, u8) -> u8) {
    for (to, from) in target.iter_mut().zip(source) {
        *to = of(*to, *from);
    }
}

pub(super) fn merge_packed(rows: &mut [Row], packed: &[PackedRow]) {
    let (fours, _) = rows.as_flattened_mut().as_chunks_mut::<4>();
    for (four, &[a, b, c]) in fours.iter_mut().zip(packed.as_flattened().as_chunks::<3>().0) {
        let unpacked = [a, a >> 6 | b << 2, b >> 4 | c << 4, c >> 2];
        combine(four, &unpacked, |old, new| old.max(new & 0x3f));
    }
}

pub(super) fn pack(rows: &[Row], packed: &mut [PackedRow]) {
    let (threes, _) = packed.as_flattened_mut().as_chunks_mut::<3>();
    for (three, &[a, b, c, d]) in threes.iter_mut().zip(rows.as_flattened().as_chunks::<4>().0) {
        *three = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    }
}

pub(super) fn histogram(rows: &[Row]) -> [u32; 64] {
    let mut counts = [0; 64];
    for register in rows.as_flattened() {
        counts[usize::from(register & 0x3f)] += 1;
    }
    counts
}

/// The terms of a distance are added in this many separate sums.
pub(super) const LANES: usize = 32;

pub(super) fn sum_terms(a: &[f32], b: &[f32], _next: &[f32], is_squared: bool) -> f32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut sums = [0.0; LANES];
    for (a, b) in a.iter().zip(b) {
        (0..LANES).for_each(|lane| sums[lane] += term(a[lane], b[lane], is_squared));
    }
    let folded = |lane: usize| (sums[lane] + sums[lane + 8]) + (sums[lane + 16] + sums[lane + 24]);
    finish_sum(std::array::from_fn(folded), a_rest, b_rest, is_squared)
}

/// Adds eight sums, and the terms of the numbers that fill no chunk.
#[inline(always)]
pub(super) fn finish_sum(s: [f32; 8], a: &[f32], b: &[f32], is_squared: bool) -> f32 {
    let sum = ((s[0] + s[4]) + (s[2] + s[6])) + ((s[1] + s[5]) + (s[3] + s[7]));
    a.iter().zip(b).fold(sum, |sum, (a, b)| sum + term(*a, *b, is_squared))
}

#[inline(always)]
fn term(a: f32, b: f32, is_squared: bool) -> f32 {
    if is_squared { (a - b) * (a - b) } else { a * b }
}

#[inline(always)]
pub(super) fn dot_bytes(a: &[i8], b: &[i8], _next: &[i8]) -> i32 {
    a.iter().zip(b).map(|(a, b)| i32::from(*a) * i32::from(*b)).sum()
}

pub(super) fn prefetch<T>(_: &[T]) {}
