//! Loops over bitmaps, listpacks, HyperLogLogs and embeddings, with the vector instructions that the processor has.
//!
//! Each function has a portable version, which defines the result, and a version for AVX2. The choice is made at run time.
//!
//! This module is one of the few with `unsafe`; it offers only safe functions.

#[cfg(target_arch = "x86_64")]
mod avx2;
mod portable;

/// Calls the best version of a function.
macro_rules! dispatch {
    ($name:ident($($argument:expr),*)) => {{
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("avx2") {
            // SAFETY: the processor has AVX2, and the function requires nothing else.
            return unsafe { avx2::$name($($argument),*) };
        }
        portable::$name($($argument),*)
    }};
}

/// The number of bits that are set.
pub fn count_ones(bytes: &[u8]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx512vpopcntdq") {
        // SAFETY: the processor has this extension, and the function requires nothing else.
        return unsafe { count_ones_avx512(bytes) };
    }
    dispatch!(count_ones(bytes))
}

/// With this extension the compiler counts eight words in one instruction.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx512vpopcntdq")]
fn count_ones_avx512(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let ones = words.iter().map(|word| u64::from(u64::from_ne_bytes(*word).count_ones()));
    ones.sum::<u64>() + portable::count_ones(rest)
}

/// The position of the first byte that differs from `skipped`.
pub fn first_other(bytes: &[u8], skipped: u8) -> Option<usize> {
    dispatch!(first_other(bytes, skipped))
}

/// The first position at which `bytes` has the three bytes of `pattern`.
pub(crate) fn find(bytes: &[u8], pattern: [u8; 3]) -> Option<usize> {
    dispatch!(find(bytes, pattern))
}

/// Sets `target[i]` to `of(target[i], source[i])`, up to the end of the shorter slice.
pub fn combine(target: &mut [u8], source: &[u8], of: impl Fn(u8, u8) -> u8) {
    dispatch!(combine(target, source, of))
}

/// The dot product of two vectors of equal length. All processors round it in the same way.
/// Meanwhile, the processor loads `next` into its cache.
#[inline]
pub fn dot(a: &[f32], b: &[f32], next: &[f32]) -> f32 {
    dispatch!(sum_terms(a, b, next, false))
}

/// As [`dot`], the square of the Euclidean distance.
#[inline]
pub fn squared_distance(a: &[f32], b: &[f32], next: &[f32]) -> f32 {
    dispatch!(sum_terms(a, b, next, true))
}

/// As [`dot`], for at most 131,072 numbers from -127 to 127.
#[inline]
pub fn dot_bytes(a: &[i8], b: &[i8], next: &[i8]) -> i32 {
    dispatch!(dot_bytes(a, b, next))
}

/// Asks the processor to load the beginning of a slice.
#[inline]
pub fn prefetch<T>(items: &[T]) {
    dispatch!(prefetch(items))
}

/// 32 registers of a HyperLogLog, one byte each. A register is below 64.
pub(crate) type Row = [u8; 32];
/// The same registers with 6 bits each, starting at the lowest bit of the first byte.
pub(crate) type PackedRow = [u8; 24];

/// Raises each register to the corresponding packed register.
pub(crate) fn merge_packed(rows: &mut [Row], packed: &[PackedRow]) {
    dispatch!(merge_packed(rows, packed))
}

pub(crate) fn pack(rows: &[Row], packed: &mut [PackedRow]) {
    dispatch!(pack(rows, packed))
}

/// The number of registers with each value.
pub(crate) fn histogram(rows: &[Row]) -> [u32; 64] {
    dispatch!(histogram(rows))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn counters_of_one_byte_do_not_overflow() {
        assert_eq!(count_ones(&vec![0xff; 100_001]), 800_008);
        assert_eq!(histogram(&vec![[63; 32]; 512])[63], 16_384);
        assert_eq!(dot_bytes(&vec![-127; 1 << 17], &vec![127; 1 << 17], &[]), -(127 * 127) << 17);
    }

    #[test]
    fn another_byte_is_found_at_each_position() {
        for skipped in [0, 0xff] {
            let mut bytes = [skipped; 600];
            assert_eq!(first_other(&bytes, skipped), None);
            for at in (0..bytes.len()).rev() {
                bytes[at] ^= 1 << (at % 8);
                assert_eq!(first_other(&bytes, skipped), Some(at));
                assert_eq!(portable::first_other(&bytes, skipped), Some(at));
            }
        }
    }

    proptest! {
        #[test]
        fn versions_agree_on_bitmaps(bytes in vec(any::<u8>(), 32..3000), start in 0usize..=32) {
            let source = &bytes[start..];
            let without_avx512 = || dispatch!(count_ones(source));
            prop_assert_eq!([count_ones(source), without_avx512()], [portable::count_ones(source); 2]);
            let (mut found, mut expect) = (bytes.clone(), bytes.clone());
            combine(&mut found, source, |a, b| a & !b);
            portable::combine(&mut expect, source, |a, b| a & !b);
            prop_assert_eq!(found, expect);
        }

        #[test]
        fn versions_agree_on_distances(pairs in vec((-1e3f32..1e3, -1e3f32..1e3), 0..200)) {
            let (a, b): (Vec<f32>, Vec<f32>) = pairs.into_iter().unzip();
            prop_assert_eq!(dot(&a, &b, &[]), portable::sum_terms(&a, &b, &[], false));
            prop_assert_eq!(squared_distance(&a, &b, &a), portable::sum_terms(&a, &b, &a, true));
            let exact: f64 = a.iter().zip(&b).map(|(a, b)| f64::from(a - b).powi(2)).sum();
            prop_assert!((f64::from(squared_distance(&a, &b, &[])) - exact).abs() <= exact * 1e-5);
        }

        #[test]
        fn versions_agree_on_products_of_bytes(pairs in vec((-127i8..=127, -127i8..=127), 0..300)) {
            let (a, b): (Vec<i8>, Vec<i8>) = pairs.into_iter().unzip();
            prop_assert_eq!(dot_bytes(&a, &b, &a), portable::dot_bytes(&a, &b, &[]));
        }

        #[test]
        fn versions_agree_on_searches(bytes in vec(0u8..4, 0..200), pattern in [0u8..4, 0u8..4, 0u8..4]) {
            let expect = bytes.windows(3).position(|window| window == pattern);
            prop_assert_eq!((find(&bytes, pattern), portable::find(&bytes, pattern)), (expect, expect));
        }

        #[test]
        fn versions_agree_on_registers(packed in vec(any::<PackedRow>(), 0..80), least in 0u8..64) {
            let [mut found, mut expect] = [(); 2].map(|()| vec![[least; 32]; packed.len()]);
            merge_packed(&mut found, &packed);
            portable::merge_packed(&mut expect, &packed);
            prop_assert_eq!(&found, &expect);
            prop_assert_eq!(histogram(&found), portable::histogram(&found));
            let (mut repacked, mut expect) = (packed.clone(), packed);
            pack(&found, &mut repacked);
            portable::pack(&found, &mut expect);
            prop_assert_eq!(repacked, expect);
        }
    }
}
