//! The versions for AVX2, whose vectors have 32 bytes. The parent module describes the functions.

use std::arch::x86_64::*;

use super::portable::{self, LANES};
use super::{PackedRow, Row};

/// As an index of a shuffle, this value selects a zero.
const Z: u8 = 0x80;

#[inline(always)]
fn load(bytes: [u8; 32]) -> __m256i {
    // SAFETY: both types have 32 bytes, and allow any bits.
    unsafe { std::mem::transmute(bytes) }
}

#[inline(always)]
fn store(vector: __m256i) -> [u8; 32] {
    // SAFETY: as in `load`.
    unsafe { std::mem::transmute(vector) }
}

/// A vector from its halves. A shuffle works on each half separately.
#[inline(always)]
fn halves(low: &[u8], high: &[u8]) -> __m256i {
    let mut bytes = [0; 32];
    bytes[..16].copy_from_slice(low);
    bytes[16..].copy_from_slice(high);
    load(bytes)
}

#[inline]
#[target_feature(enable = "avx2")]
fn sum_bytes(vector: __m256i) -> u32 {
    let four = _mm256_sad_epu8(vector, _mm256_setzero_si256());
    let two = _mm_add_epi64(_mm256_castsi256_si128(four), _mm256_extracti128_si256::<1>(four));
    (_mm_cvtsi128_si32(two) + _mm_extract_epi32::<2>(two)).cast_unsigned()
}

/// Looks up the count of each half of a byte in a table (Muła, Kurz and Lemire, arXiv:1611.07612).
#[target_feature(enable = "avx2")]
pub(super) fn count_ones(bytes: &[u8]) -> u64 {
    const ONES: [u8; 16] = [0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4];
    /// Each row adds up to 8 to a counter of one byte.
    const BLOCK_ROWS: usize = 255 / 8;
    let (table, mask) = (halves(&ONES, &ONES), _mm256_set1_epi8(0x0f));
    let (rows, rest) = bytes.as_chunks::<32>();
    let mut total = portable::count_ones(rest);
    for block in rows.chunks(BLOCK_ROWS) {
        let mut counts = _mm256_setzero_si256();
        for row in block {
            let low = _mm256_shuffle_epi8(table, _mm256_and_si256(load(*row), mask));
            let high = _mm256_shuffle_epi8(
                table,
                _mm256_and_si256(_mm256_srli_epi16::<4>(load(*row)), mask),
            );
            counts = _mm256_add_epi8(counts, _mm256_add_epi8(low, high));
        }
        total += u64::from(sum_bytes(counts));
    }
    total
}

/// Compares 32 positions at a time. `memmem` takes longer to prepare a search than this loop takes for most listpacks.
#[target_feature(enable = "avx2")]
pub(super) fn find(bytes: &[u8], pattern: [u8; 3]) -> Option<usize> {
    let Some(last) = bytes.len().checked_sub(34) else { return portable::find(bytes, pattern) };
    let mut start = 0;
    loop {
        let window = &bytes[start..start + 34];
        let mut equal = _mm256_set1_epi8(-1);
        for (at, byte) in pattern.into_iter().enumerate() {
            let row = load(*window[at..].first_chunk()?);
            let byte = _mm256_set1_epi8(byte.cast_signed());
            equal = _mm256_and_si256(equal, _mm256_cmpeq_epi8(row, byte));
        }
        match _mm256_movemask_epi8(equal) {
            0 if start == last => return None,
            0 => start = last.min(start + 32),
            bits => return Some(start + bits.trailing_zeros() as usize),
        }
    }
}

#[target_feature(enable = "avx2")]
pub(super) fn first_other(bytes: &[u8], skipped: u8) -> Option<usize> {
    let mut start = 0;
    for block in bytes.as_chunks::<128>().0 {
        let mut differences = _mm256_setzero_si256();
        for row in block.as_chunks::<32>().0 {
            differences = _mm256_or_si256(
                differences,
                _mm256_xor_si256(load(*row), _mm256_set1_epi8(skipped.cast_signed())),
            );
        }
        if _mm256_testz_si256(differences, differences) == 0 {
            break;
        }
        start += block.len();
    }
    Some(start + portable::first_other(&bytes[start..], skipped)?)
}

#[target_feature(enable = "avx2")]
pub(super) fn combine(target: &mut [u8], source: &[u8], of: impl Fn(u8, u8) -> u8) {
    portable::combine(target, source, of);
}

/// Spreads each 24 bits over a lane of 32 bits, then each 12 bits over 16, then each 6 bits over 8.
#[target_feature(enable = "avx2")]
pub(super) fn merge_packed(rows: &mut [Row], packed: &[PackedRow]) {
    // The high half is loaded from byte 8, so its registers begin at index 4.
    let spread = halves(
        &[0, 1, 2, Z, 3, 4, 5, Z, 6, 7, 8, Z, 9, 10, 11, Z],
        &[4, 5, 6, Z, 7, 8, 9, Z, 10, 11, 12, Z, 13, 14, 15, Z],
    );
    for (row, packed) in rows.iter_mut().zip(packed) {
        let fours = _mm256_shuffle_epi8(halves(&packed[..16], &packed[8..]), spread);
        let pairs = _mm256_blend_epi16::<0b1010_1010>(fours, _mm256_slli_epi32::<4>(fours));
        let low = _mm256_and_si256(pairs, _mm256_set1_epi16(0x003f));
        let high = _mm256_and_si256(_mm256_slli_epi16::<2>(pairs), _mm256_set1_epi16(0x3f00));
        *row = store(_mm256_max_epu8(load(*row), _mm256_or_si256(low, high)));
    }
}

/// Joins neighbours by multiplying and adding: two registers to 12 bits, then two pairs to 24 bits.
#[target_feature(enable = "avx2")]
pub(super) fn pack(rows: &[Row], packed: &mut [PackedRow]) {
    const GATHER: [u8; 16] = [0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, Z, Z, Z, Z];
    for (row, packed) in rows.iter().zip(packed) {
        let pairs = _mm256_maddubs_epi16(load(*row), _mm256_set1_epi16(64 << 8 | 1));
        let fours = _mm256_madd_epi16(pairs, _mm256_set1_epi32(4096 << 16 | 1));
        let bytes = store(_mm256_shuffle_epi8(fours, halves(&GATHER, &GATHER)));
        packed[..12].copy_from_slice(&bytes[..12]);
        packed[12..].copy_from_slice(&bytes[16..28]);
    }
}

/// Makes one pass over a block for each value in its range. The registers of a real sketch span about a dozen values.
#[target_feature(enable = "avx2")]
pub(super) fn histogram(rows: &[Row]) -> [u32; 64] {
    const BLOCK_ROWS: usize = 32;
    let (blocks, rest) = rows.as_chunks::<BLOCK_ROWS>();
    let mut counts = portable::histogram(rest);
    for block in blocks {
        let (mut least, mut most) = (load(block[0]), load(block[0]));
        for row in block {
            (least, most) = (_mm256_min_epu8(least, load(*row)), _mm256_max_epu8(most, load(*row)));
        }
        let least = store(least).into_iter().fold(u8::MAX, u8::min);
        for value in least..=store(most).into_iter().fold(0, u8::max) {
            let (wanted, mut matches) =
                (_mm256_set1_epi8(value.cast_signed()), _mm256_setzero_si256());
            for row in block {
                // A comparison gives -1 for equal bytes.
                matches = _mm256_sub_epi8(matches, _mm256_cmpeq_epi8(load(*row), wanted));
            }
            counts[usize::from(value & 0x3f)] += sum_bytes(matches);
        }
    }
    counts
}

#[target_feature(enable = "avx2")]
pub(super) fn sum_terms(a: &[f32], b: &[f32], next: &[f32], is_squared: bool) -> f32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut sums = [_mm256_setzero_ps(); 4];
    let mut ahead = next.as_chunks::<LANES>().0.iter();
    for (a, b) in a.iter().zip(b) {
        if let Some(lines) = ahead.next() {
            _mm_prefetch::<_MM_HINT_T0>(lines.as_ptr().cast());
            _mm_prefetch::<_MM_HINT_T0>(lines[LANES / 2..].as_ptr().cast());
        }
        // SAFETY: 32 floats and four vectors have the same size, and allow any bits.
        let [a, b] =
            unsafe { std::mem::transmute::<[[f32; LANES]; 2], [[__m256; 4]; 2]>([*a, *b]) };
        let term = |at: usize| match is_squared {
            true => _mm256_mul_ps(_mm256_sub_ps(a[at], b[at]), _mm256_sub_ps(a[at], b[at])),
            false => _mm256_mul_ps(a[at], b[at]),
        };
        let added = |at: usize| _mm256_add_ps(sums[at], term(at));
        sums = [added(0), added(1), added(2), added(3)];
    }
    let folded = _mm256_add_ps(_mm256_add_ps(sums[0], sums[1]), _mm256_add_ps(sums[2], sums[3]));
    // SAFETY: `__m256` and eight floats have the same size, and any bits are valid floats.
    let folded = unsafe { std::mem::transmute::<__m256, [f32; 8]>(folded) };
    portable::finish_sum(folded, a_rest, b_rest, is_squared)
}

/// The instruction for products of bytes needs one factor without a sign, so the other factor takes both signs.
#[target_feature(enable = "avx2")]
pub(super) fn dot_bytes(a: &[i8], b: &[i8], next: &[i8]) -> i32 {
    next.chunks(64).for_each(|line| prefetch(line));
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<32>(), b.as_chunks::<32>());
    let mut sums = _mm256_setzero_si256();
    for (a, b) in a.iter().zip(b) {
        // SAFETY: as in `load`.
        let [a, b] = unsafe { std::mem::transmute::<[[i8; 32]; 2], [__m256i; 2]>([*a, *b]) };
        let pairs = _mm256_maddubs_epi16(_mm256_abs_epi8(a), _mm256_sign_epi8(b, a));
        sums = _mm256_add_epi32(sums, _mm256_madd_epi16(pairs, _mm256_set1_epi16(1)));
    }
    let sum: i32 = store(sums).as_chunks().0.iter().map(|lane| i32::from_le_bytes(*lane)).sum();
    sum + portable::dot_bytes(a_rest, b_rest, &[])
}

#[target_feature(enable = "avx2")]
pub(super) fn prefetch<T>(items: &[T]) {
    _mm_prefetch::<_MM_HINT_T0>(items.as_ptr().cast());
}
