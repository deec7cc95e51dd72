//! A sorted set in one listpack: member, score, member, score, ..., ascending.

use base::number::{format_double, parse_double};
use wire::listpack::{Element, Listpack, Needle, Place, TextBuffer};

use super::Entry;
use super::rank_tree::compare;

/// A search compares every so many members first: passing a member costs far less than parsing its score.
const STRIDE: usize = 8;

#[inline]
pub(super) fn parse_score(element: Element<'_>) -> Option<f64> {
    match element {
        Element::Integer(value) => Some(value as f64),
        Element::Bytes(text) => parse_double(text),
    }
}

#[inline]
fn score_at(pack: &Listpack, place: Place) -> f64 {
    pack.get(place).and_then(parse_score).expect("a score follows each member")
}

/// Where the member stands, and its score.
pub(super) fn find(pack: &Listpack, member: &[u8]) -> Option<(Place, f64)> {
    let place = pack.find(pack.begin(), &Needle::new(member), 2)?;
    Some((place, score_at(pack, pack.after(place))))
}

/// The number of members before the one at `place`.
pub(super) fn index_of(pack: &Listpack, place: Place) -> usize {
    let (mut at, mut index) = (pack.begin(), 0);
    while at != place {
        at = pack.after(pack.after(at));
        index += 1;
    }
    index
}

/// The index and place of the first member for which `is_before` is false. It must be false for all later members, too.
pub(super) fn partition(pack: &Listpack, is_before: impl Fn(f64, &[u8]) -> bool) -> (usize, Place) {
    let mut buffer = TextBuffer::default();
    let mut holds = |place: Place| {
        pack.get(place).is_some_and(|member| {
            is_before(score_at(pack, pack.after(place)), member.text(&mut buffer))
        })
    };
    let (mut index, mut place) = (0, pack.begin());
    if !holds(place) {
        return (index, place);
    }
    // The end is a common result, for example for a score that is the current time.
    if pack.before(pack.end()).and_then(|score| pack.before(score)).is_some_and(&mut holds) {
        return (pack.len() / 2, pack.end());
    }
    for step in [STRIDE, 2, 1] {
        while let next = pack.skip(place, 2 * step)
            && holds(next)
        {
            (index, place) = (index + step, next);
        }
    }
    (index + 1, pack.skip(place, 2))
}

/// Puts a member that is not there where it belongs.
pub(super) fn insert(pack: &mut Listpack, score: f64, member: &[u8]) {
    let (_, place) = partition(pack, |found, name| compare((found, name), (score, member)).is_lt());
    // Zero loses its sign here, as in Redis.
    pack.insert(place, &format_double(if score == 0.0 { 0.0 } else { score }));
    pack.insert(place, member);
}

/// Members of a span of indexes, from both ends.
#[derive(Clone, Debug)]
pub(super) struct Range<'a> {
    pack: &'a Listpack,
    front: Place,
    back: Place,
    left: usize,
}

impl<'a> Range<'a> {
    pub(super) fn new(pack: &'a Listpack, start: usize, count: usize) -> Range<'a> {
        let length = pack.len() / 2;
        let start = start.min(length);
        let left = count.min(length - start);
        let at = |index: usize| pack.at(2 * index).unwrap_or(pack.end());
        let front = if left == 0 { pack.end() } else { at(start) };
        let is_short = left <= length - (start + left);
        let back = if is_short { pack.skip(front, 2 * left) } else { at(start + left) };
        Range { pack, front, back, left }
    }

    fn entry(&self, place: Place) -> Option<Entry<'a>> {
        let member = self.pack.get(place)?;
        Some((score_at(self.pack, self.pack.after(place)), member))
    }
}

impl<'a> Iterator for Range<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        self.left = self.left.checked_sub(1)?;
        let place = self.front;
        self.front = self.pack.after(self.pack.after(place));
        self.entry(place)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl DoubleEndedIterator for Range<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        self.back = self.pack.before(self.pack.before(self.back)?)?;
        self.entry(self.back)
    }
}

impl ExactSizeIterator for Range<'_> {}
