//! Sixty steps of one subject.
//!
//! ```text
//!   | subject | known: a bit for each step | directory: name and length of each column | columns |
//! ```
//!
//! A column that is not there is 0 in each step that is known. Names are keys of two: the even one has sums, or means; the odd one says by
//! how much the highest of what a mean was made of exceeds it.

use std::collections::BTreeMap;
use std::ops::Range;

use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use crate::UNKNOWN;
use crate::column::{COUNT_MAX, Numbers, decode, encode};
use crate::names::Rule;

/// Steps of a block.
pub(crate) const ROWS: usize = COUNT_MAX;
/// A block takes no more: columns that do not fit are left out, those with the greatest keys first.
pub(crate) const BYTES_MAX: usize = 16 << 10;
/// What there is in a block beside directory and columns: subject, steps, lengths.
const HEAD_BYTES_MAX: usize = SUBJECT_LENGTH_MAX + 16;
/// Longest name of a subject.
pub(crate) const SUBJECT_LENGTH_MAX: usize = 255;

pub(crate) type Key = u16;

static NOTHING: Numbers = [0; ROWS];

/// A block that can be changed. Its numbers stand in their rows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Block {
    /// Bit n: step n is known.
    known: u64,
    columns: BTreeMap<Key, Box<Numbers>>,
}

impl Block {
    /// The steps that are known.
    pub(crate) fn rows(&self) -> impl Iterator<Item = usize> + use<> {
        rows(self.known)
    }

    pub(crate) fn column(&self, key: Key) -> Option<&Numbers> {
        self.columns.get(&key).map(|column| &**column)
    }

    /// Replaces rows. A sum is divided among them, and a mean is repeated. Numbers that are left out are 0.
    pub(crate) fn put(
        &mut self,
        rows: Range<usize>,
        numbers: impl Iterator<Item = (Key, u64)>,
        rule: impl Fn(Key) -> Option<Rule>,
    ) {
        let (bits, count) = (rows.clone().fold(0, |bits, row| bits | 1 << row), rows.len() as u64);
        if self.known & bits != 0 {
            self.columns.values_mut().for_each(|column| column[rows.clone()].fill(0));
        }
        self.known |= bits;
        for (key, number) in numbers.filter(|(_, number)| *number != 0) {
            let is_sum = count > 1 && rule(key) == Some(Rule::Sum);
            let column = self.columns.entry(key).or_insert_with(|| Box::new(NOTHING));
            for (at, cell) in (0..).zip(&mut column[rows.clone()]) {
                *cell =
                    if is_sum { number / count + u64::from(at < number % count) } else { number };
            }
        }
    }

    fn set(&mut self, row: usize, key: Key, number: u64) {
        if number != 0 {
            self.columns.entry(key).or_insert_with(|| Box::new(NOTHING))[row] = number;
        }
    }

    pub(crate) fn pack(&self, subject: &str) -> Vec<u8> {
        let (mut directory, mut data, mut last) = (Vec::new(), Vec::new(), 0);
        for (key, column) in &self.columns {
            let numbers: Vec<u64> = self.rows().map(|row| column[row]).collect();
            if numbers.iter().all(|number| *number == 0) {
                continue;
            }
            let (before, column_start) = (directory.len(), data.len());
            encode(&numbers, &mut data);
            put_u64(&mut directory, u64::from(key - last));
            put_u64(&mut directory, (data.len() - column_start) as u64);
            if directory.len() + data.len() + HEAD_BYTES_MAX > BYTES_MAX {
                directory.truncate(before);
                data.truncate(column_start);
                break;
            }
            last = *key;
        }
        let mut bytes = Vec::with_capacity(subject.len() + directory.len() + data.len() + 16);
        put_bytes(&mut bytes, subject.as_bytes());
        bytes.extend_from_slice(&self.known.to_le_bytes());
        put_bytes(&mut bytes, &directory);
        bytes.extend_from_slice(&data);
        bytes
    }

    /// Takes in steps that are finer than ours: `group` of them make one, beginning with our step `first`. A step of which some seconds are
    /// missing counts as if these had been like the others, so that rates are right.
    pub(crate) fn take_in(
        &mut self,
        fine: &Block,
        first: usize,
        group: usize,
        rule: impl Fn(Key) -> Option<Rule>,
    ) {
        let groups: Vec<(usize, Vec<usize>)> = (0..ROWS / group)
            .map(|at| (first + at, at * group..(at + 1) * group))
            .map(|(row, steps)| (row, fine.rows().filter(|step| steps.contains(step)).collect()))
            .filter(|(row, steps): &(usize, Vec<usize>)| *row < ROWS && !steps.is_empty())
            .collect();
        for (row, _) in &groups {
            self.known |= 1 << *row;
        }
        let mut keys: Vec<Key> = fine.columns.keys().map(|key| key & !1).collect();
        keys.dedup();
        for key in keys {
            let numbers = fine.column(key).unwrap_or(&NOTHING);
            let excess = fine.column(key | 1).unwrap_or(&NOTHING);
            for (row, steps) in &groups {
                match rule(key) {
                    Some(Rule::Sum) => self.set(*row, key, sum(numbers, steps, group)),
                    Some(Rule::Mean) => {
                        let (mean, more) = mean(numbers, excess, steps);
                        self.set(*row, key, mean);
                        self.set(*row, key | 1, more);
                    }
                    None => {}
                }
            }
        }
    }
}

fn rows(known: u64) -> impl Iterator<Item = usize> {
    (0..ROWS).filter(move |row| (known >> row) & 1 == 1)
}

fn sum(numbers: &Numbers, steps: &[usize], group: usize) -> u64 {
    let sum: u128 = steps.iter().map(|step| u128::from(numbers[*step])).sum();
    let whole = rounded(sum * group as u128, steps.len());
    // What is not known has no sum.
    whole.min(UNKNOWN - 1)
}

/// The mean, and by how much the highest exceeds it.
fn mean(numbers: &Numbers, excess: &Numbers, steps: &[usize]) -> (u64, u64) {
    let known = || steps.iter().filter(|step| numbers[**step] != UNKNOWN);
    let count = known().count();
    if count == 0 {
        return (UNKNOWN, 0);
    }
    let mean = rounded(known().map(|step| u128::from(numbers[*step])).sum(), count);
    let highest = known().map(|step| numbers[*step].saturating_add(excess[*step])).max();
    (mean, highest.unwrap_or(mean).saturating_sub(mean))
}

fn rounded(sum: u128, count: usize) -> u64 {
    let count = count as u128;
    u64::try_from((sum + count / 2) / count).unwrap_or(UNKNOWN - 1)
}

/// A block as it is on disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packed<'a> {
    pub(crate) subject: &'a str,
    known: u64,
    directory: &'a [u8],
    data: &'a [u8],
}

impl<'a> Packed<'a> {
    /// `None`: these bytes were not made here.
    pub(crate) fn open(mut bytes: &'a [u8]) -> Option<Packed<'a>> {
        let subject = std::str::from_utf8(take_bytes(&mut bytes)?).ok()?;
        let (known, mut bytes) = bytes.split_first_chunk()?;
        let known = u64::from_le_bytes(*known);
        let directory = take_bytes(&mut bytes)?;
        (known != 0 && known >> ROWS == 0).then_some(Packed {
            subject,
            known,
            directory,
            data: bytes,
        })
    }

    /// With these columns only.
    pub(crate) fn unpack(&self, is_wanted: impl Fn(Key) -> bool) -> Option<Block> {
        let (mut directory, mut data, mut key) = (self.directory, self.data, 0);
        let mut columns = BTreeMap::new();
        while !directory.is_empty() {
            let further = Key::try_from(take_u64(&mut directory)?).ok()?;
            key = Key::checked_add(key, further)?;
            let length = usize::try_from(take_u64(&mut directory)?).ok()?;
            let (column, rest) = data.split_at_checked(length)?;
            data = rest;
            if is_wanted(key) {
                let numbers = decode(column, self.known.count_ones() as usize)?;
                columns.insert(key, self.in_rows(&numbers));
            }
        }
        Some(Block { known: self.known, columns })
    }

    fn in_rows(&self, numbers: &Numbers) -> Box<Numbers> {
        let mut column = Box::new(NOTHING);
        for (number, row) in numbers.iter().zip(rows(self.known)) {
            column[row] = *number;
        }
        column
    }
}

#[cfg(test)]
mod tests {
    use testkit::random::Random;

    use super::*;

    fn unpacked(block: &Block) -> Block {
        let bytes = block.pack("node-1");
        assert!(bytes.len() <= BYTES_MAX, "{} bytes", bytes.len());
        let packed = Packed::open(&bytes).expect("our own bytes");
        assert_eq!(packed.subject, "node-1");
        packed.unpack(|_| true).expect("our own bytes")
    }

    /// Sums have keys below 100.
    fn rule(key: Key) -> Option<Rule> {
        Some(if key < 100 { Rule::Sum } else { Rule::Mean })
    }

    #[test]
    fn a_block_has_gaps_and_names_that_come_and_go() {
        let mut random = Random::new(1);
        for _ in 0..500 {
            let mut block = Block::default();
            for row in (0..ROWS).filter(|_| random.chance(80)).collect::<Vec<_>>() {
                let numbers = (0..20).map(|key| (key * 3, random.next_u64() >> 50));
                block.put(row..row + 1, numbers.collect::<Vec<_>>().into_iter(), |_| None);
            }
            assert_eq!(unpacked(&block), block);
        }
    }

    #[test]
    fn a_row_can_be_put_again() {
        let mut block = Block::default();
        block.put(3..4, [(2, 7), (4, 8)].into_iter(), |_| None);
        block.put(3..4, [(4, 9)].into_iter(), |_| None);
        let numbers = |key| block.column(key).map(|column| column[3]);
        assert_eq!((numbers(2), numbers(4), numbers(6)), (Some(0), Some(9), None));
        assert_eq!(block.rows().collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn what_does_not_fit_is_left_out() {
        let mut random = Random::new(2);
        let mut block = Block::default();
        for row in 0..ROWS {
            let numbers: Vec<_> = (0..500).map(|key| (key, random.next_u64() / 2 + 1)).collect();
            block.put(row..row + 1, numbers.into_iter(), |_| None);
        }
        let found = unpacked(&block);
        assert_eq!(found.column(0), block.column(0));
        assert_eq!(found.column(499), None);
    }

    #[test]
    fn longer_steps_have_sums_and_means() {
        let mut fine = Block::default();
        for row in 0..20 {
            fine.put(
                row..row + 1,
                [(2, 5), (100, if row == 7 { 110 } else { 10 })].into_iter(),
                |_| None,
            );
        }
        // Half of a step is missing.
        for row in 20..25 {
            fine.put(row..row + 1, [(2, 4), (100, UNKNOWN)].into_iter(), |_| None);
        }
        let mut coarse = Block::default();
        coarse.take_in(&fine, 6, 10, rule);
        assert_eq!(coarse.rows().collect::<Vec<_>>(), [6, 7, 8]);
        let three = |key| coarse.column(key).map(|column| [column[6], column[7], column[8]]);
        assert_eq!(three(2), Some([50, 50, 40]));
        assert_eq!(three(100), Some([20, 10, UNKNOWN]));
        assert_eq!(three(101), Some([90, 0, 0]));
        let mut coarsest = Block::default();
        coarsest.take_in(&coarse, 0, 6, rule);
        let first = |key| coarsest.column(key).map(|column| (column[0], column[1]));
        // Its second step is made of those from 6 to 11.
        assert_eq!(first(2), Some((0, 280)));
        assert_eq!(first(100), Some((0, 15)));
        assert_eq!(first(101), Some((0, 95)));
    }

    #[test]
    fn bytes_of_others_do_no_harm() {
        let mut random = Random::new(3);
        let mut block = Block::default();
        for row in 0..ROWS {
            block
                .put(row..row + 1, (0..20).map(|key| (key, u64::from(key) * row as u64)), |_| None);
        }
        let bytes = block.pack("node-1");
        let mut opened = 0;
        for _ in 0..20_000 {
            let mut bytes = bytes.clone();
            let at = random.between(0, bytes.len() - 1);
            bytes[at] = random.next_u64().to_le_bytes()[0];
            bytes.truncate(random.between(0, 2 * bytes.len()));
            let packed = Packed::open(&bytes);
            opened += usize::from(packed.and_then(|packed| packed.unpack(|_| true)).is_some());
        }
        assert!(opened > 0 && opened < 20_000, "{opened} could be read");
    }

    #[test]
    fn a_row_of_several_seconds_keeps_its_sums_and_its_means() {
        let mut block = Block::default();
        let rule = |key| Some(if key == 2 { Rule::Sum } else { Rule::Mean });
        block.put(5..10, [(2, 7), (4, 7)].into_iter(), rule);
        assert_eq!(Vec::from_iter(block.rows()), [5, 6, 7, 8, 9]);
        let cells = |key| block.column(key).map(|column| column[4..11].to_vec());
        assert_eq!(cells(2), Some(vec![0, 2, 2, 1, 1, 1, 0]));
        assert_eq!(cells(4), Some(vec![0, 7, 7, 7, 7, 7, 0]));
    }
}
