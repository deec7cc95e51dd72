//! HyperLogLogs as regions merge them: each register takes the highest rank.
//!
//! Redis' bytes depend on the order of the additions, on a parameter, and on the cached count. These depend on none.
//!
//! Invariants
//! - Raising some registers and then others gives the same bytes as raising all at once, in any order.
//! - A text that is no sound sketch counts as an empty sketch.

use wire::hyperloglog::{self as format, Encoding, HEADER_BYTES, REGISTERS, sparse};

/// The number of a register, and a rank for it.
pub type Rank = (u16, u8);

/// A sketch with more registers above 0 is dense. A sparse one then has about 3,000 bytes, as in Redis by default.
const SPARSE_REGISTERS_MAX: usize = 1400;
const SPARSE_RANK_MAX: u8 = 32;
/// A dense register has six bits.
const RANK_MAX: u8 = 63;
/// The longest run of zeros that one byte describes.
const SHORT_ZEROS_MAX: usize = 64;

pub(crate) fn is_rank((register, rank): Rank) -> bool {
    usize::from(register) < REGISTERS && rank <= RANK_MAX
}

pub(crate) fn is_sketch(text: &[u8]) -> bool {
    is_dense(text) || sparse_ranks(text).is_some()
}

fn is_dense(text: &[u8]) -> bool {
    format::encoding(text) == Some(Encoding::Dense)
}

/// The registers above 0, in their order. `None`: it is no sound sparse sketch.
fn sparse_ranks(text: &[u8]) -> Option<Vec<Rank>> {
    format::encoding(text).filter(|encoding| *encoding == Encoding::Sparse)?;
    let (mut ranks, mut covered) = (Vec::new(), 0);
    for run in sparse::runs(&text[HEADER_BYTES..]) {
        let end = Some(covered + run.length).filter(|end| *end <= REGISTERS)?;
        if run.rank > 0 {
            ranks.extend((covered..end).map(|register| (register as u16, run.rank)));
        }
        covered = end;
    }
    (covered == REGISTERS).then_some(ranks)
}

/// Those of the ranks that are above their registers in a sketch.
pub(crate) fn above(text: &[u8], ranks: &[Rank]) -> Vec<Rank> {
    let (is_dense, set) = (is_dense(text), sparse_ranks(text).unwrap_or_default());
    let rank_of = |register: u16| match is_dense {
        true => format::dense_register(text, register.into()),
        false => set.binary_search_by_key(&register, |it| it.0).map_or(0, |at| set[at].1),
    };
    ranks.iter().copied().filter(|(register, rank)| *rank > rank_of(*register)).collect()
}

/// The sketch after its registers were raised to these ranks.
pub(crate) fn raised(text: Option<&[u8]>, ranks: impl Iterator<Item = Rank>) -> Vec<u8> {
    let (text, mut empty) = (text.unwrap_or_default(), format::empty());
    format::invalidate(&mut empty);
    let mut set = sparse_ranks(text).unwrap_or_default();
    set.extend(ranks.filter(|(_, rank)| *rank > 0));
    set.sort_by_key(|&(register, rank)| (register, std::cmp::Reverse(rank)));
    set.dedup_by_key(|(register, _)| *register);
    // Registers only rise, so a sketch that fails this test once fails it for ever.
    let is_small =
        set.len() <= SPARSE_REGISTERS_MAX && set.iter().all(|(_, rank)| *rank <= SPARSE_RANK_MAX);
    if is_small && !is_dense(text) {
        return encode_sparse(&empty[..HEADER_BYTES], &set);
    }
    let mut dense = format::to_dense(&empty).expect("an empty sketch is sound");
    if is_dense(text) {
        dense[HEADER_BYTES..].copy_from_slice(&text[HEADER_BYTES..]);
    }
    for (register, rank) in set {
        format::raise(&mut dense, register.into(), rank, 0).expect("a dense sketch is sound");
    }
    dense
}

/// [`sparse`] describes the opcodes.
fn encode_sparse(header: &[u8], set: &[Rank]) -> Vec<u8> {
    let push_zeros = |bytes: &mut Vec<u8>, count: usize| match count {
        0 => {}
        1..=SHORT_ZEROS_MAX => bytes.push((count - 1) as u8),
        _ => bytes.extend((0x4000 | (count - 1) as u16).to_be_bytes()),
    };
    let (mut bytes, mut covered) = (header.to_vec(), 0);
    for &(register, rank) in set {
        push_zeros(&mut bytes, usize::from(register) - covered);
        bytes.push(0x80 | ((rank - 1) << 2));
        covered = usize::from(register) + 1;
    }
    push_zeros(&mut bytes, REGISTERS - covered);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_raises_changes_no_byte() {
        for count in [0u32, 1, 100, 1400, 1500, 50_000] {
            let places = (0..count).map(|number| format::place(&number.to_le_bytes()));
            let ranks: Vec<Rank> = places.map(|(register, rank)| (register as u16, rank)).collect();
            let at_once = raised(None, ranks.iter().copied());
            let in_parts = ranks.rchunks(97).fold(raised(None, [].into_iter()), |text, part| {
                raised(Some(&text), part.iter().copied())
            });
            assert!(in_parts == at_once, "{count}");

            let mut as_redis = format::empty();
            for &(register, rank) in &ranks {
                format::raise(&mut as_redis, register.into(), rank, 3000).unwrap();
            }
            let registers = |text: &[u8]| {
                let mut registers = Box::new([0; REGISTERS]);
                format::merge(&mut registers, text).unwrap();
                registers
            };
            assert!(registers(&at_once) == registers(&as_redis), "{count}");
            assert_eq!(above(&at_once, &ranks), []);
            assert_eq!(format::cached_count(&at_once), None);
        }
    }
}
