//! A map from ranges to values: for slots, and for the positions of a list.
//!
//! Invariant: no range is empty, and no two overlap.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::codec::Field;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Ranges<K, V> {
    /// End and value, by start.
    pieces: BTreeMap<K, (K, V)>,
}

impl<K, V> Default for Ranges<K, V> {
    fn default() -> Self {
        Ranges { pieces: BTreeMap::new() }
    }
}

impl<K: Ord + Copy, V: Clone> Ranges<K, V> {
    /// The number of pieces.
    pub(crate) fn len(&self) -> usize {
        self.pieces.len()
    }

    pub(crate) fn get(&self, at: K) -> Option<&V> {
        let (_, (end, value)) = self.pieces.range(..=at).next_back()?;
        (at < *end).then_some(value)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (Range<K>, &V)> {
        self.pieces.iter().map(|(start, (end, value))| (*start..*end, value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (Range<K>, &mut V)> {
        self.pieces.iter_mut().map(|(start, (end, value))| (*start..*end, value))
    }

    /// The pieces that meet `range`, clipped to it.
    pub(crate) fn within(&self, range: Range<K>) -> impl Iterator<Item = (Range<K>, &V)> {
        let before = self.pieces.range(..range.start).next_back();
        let pieces = before.into_iter().chain(self.pieces.range(range.clone()));
        pieces
            .map(move |(start, (end, value))| (range.start.max(*start)..range.end.min(*end), value))
            .filter(|(piece, _)| !piece.is_empty())
    }

    /// The values of exactly this range. Pieces that reach beyond it are divided first.
    pub(crate) fn within_mut(&mut self, range: Range<K>) -> impl Iterator<Item = &mut V> {
        self.divide(range.start);
        self.divide(range.end);
        self.pieces.range_mut(range).map(|(_, (_, value))| value)
    }

    /// The parts of `range` without a value.
    pub(crate) fn gaps(&self, range: Range<K>) -> Vec<Range<K>> {
        let (mut gaps, mut from) = (Vec::new(), range.start);
        for piece in
            self.within(range.clone()).map(|(piece, _)| piece).chain([range.end..range.end])
        {
            if from < piece.start {
                gaps.push(from..piece.start);
            }
            from = piece.end;
        }
        gaps
    }

    /// Replaces what `range` had.
    pub(crate) fn insert(&mut self, range: Range<K>, value: V) {
        if !range.is_empty() {
            self.remove(range.clone());
            self.pieces.insert(range.start, (range.end, value));
        }
    }

    pub(crate) fn remove(&mut self, range: Range<K>) {
        self.divide(range.start);
        self.divide(range.end);
        self.pieces.extract_if(range, |_, _| true).for_each(drop);
    }

    /// Joins neighbours with equal values.
    pub(crate) fn coalesce(&mut self)
    where
        V: PartialEq,
    {
        for (start, (end, value)) in std::mem::take(&mut self.pieces) {
            match self.pieces.values_mut().next_back() {
                Some(last) if last.0 == start && last.1 == value => last.0 = end,
                _ => drop(self.pieces.insert(start, (end, value))),
            }
        }
    }

    fn divide(&mut self, at: K) {
        if let Some((_, (end, value))) = self.pieces.range_mut(..at).next_back()
            && at < *end
        {
            let upper = (std::mem::replace(end, at), value.clone());
            self.pieces.insert(at, upper);
        }
    }
}

impl<K: Ord + Copy, V: Clone> FromIterator<(Range<K>, V)> for Ranges<K, V> {
    fn from_iter<I: IntoIterator<Item = (Range<K>, V)>>(pieces: I) -> Self {
        let mut ranges = Ranges::default();
        pieces.into_iter().for_each(|(range, value)| ranges.insert(range, value));
        ranges
    }
}

impl<'a, K: Field<'a> + Ord + Copy, V: Field<'a> + Clone> Field<'a> for Ranges<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        self.pieces.put(out);
    }

    fn take(input: &mut &'a [u8]) -> Option<Self> {
        let ranges = Ranges { pieces: Field::take(input)? };
        let pieces = || ranges.iter().map(|(piece, _)| piece);
        let is_sound = pieces().all(|piece| !piece.is_empty())
            && pieces().zip(pieces().skip(1)).all(|(lower, upper)| lower.end <= upper.start);
        is_sound.then_some(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_divided_and_joined() {
        let mut ranges: Ranges<u16, char> = [(0..10, 'a'), (20..30, 'b')].into_iter().collect();
        ranges.within_mut(5..25).for_each(|value| *value = 'b');
        ranges.remove(1..2);
        assert_eq!(ranges.gaps(0..40), [1..2, 10..20, 30..40]);
        assert_eq!((ranges.get(9), ranges.get(10)), (Some(&'b'), None));
        ranges.insert(10..20, 'b');
        ranges.coalesce();
        assert_eq!(ranges.within(3..29).collect::<Vec<_>>(), [(3..5, &'a'), (5..29, &'b')]);
    }
}
