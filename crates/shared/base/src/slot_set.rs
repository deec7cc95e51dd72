//! A set of hash slots: which of them a shard has.

use std::fmt;
use std::str::FromStr;

use crate::id::ParseIdError;
use crate::slot::Slot;

const WORDS: usize = Slot::COUNT / 64;

/// Text form: ranges and single slots with commas between, `0-5460,10923`; empty for none.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SlotSet(Box<[u64; WORDS]>);

impl SlotSet {
    pub fn all() -> SlotSet {
        SlotSet(Box::new([u64::MAX; WORDS]))
    }

    /// The slots of part `index` of `count` parts that are as equal as can be. `redis-cli --cluster create` cuts at the same places.
    pub fn part(index: usize, count: usize) -> SlotSet {
        let begin = |index: usize| (2 * index * Slot::COUNT + count) / (2 * count);
        (begin(index)..begin(index + 1)).filter_map(slot).collect()
    }

    #[inline]
    pub fn contains(&self, slot: Slot) -> bool {
        self.0[slot.index() / 64] & 1 << (slot.index() % 64) != 0
    }

    /// 64 slots from slot `64 * index` on, as bits: the first is the lowest.
    #[inline]
    pub fn word(&self, index: usize) -> u64 {
        self.0[index]
    }

    /// Whether a slot is in both.
    pub fn meets(&self, other: &SlotSet) -> bool {
        self.0.iter().zip(other.0.iter()).any(|(one, other)| one & other != 0)
    }

    pub fn insert(&mut self, slot: Slot) {
        self.0[slot.index() / 64] |= 1 << (slot.index() % 64);
    }

    pub fn remove(&mut self, slot: Slot) {
        self.0[slot.index() / 64] &= !(1 << (slot.index() % 64));
    }

    /// Adds the slots of `other` that this set lacks, and removes the slots that both sets have.
    pub fn toggle(&mut self, other: &SlotSet) {
        self.0.iter_mut().zip(other.0.iter()).for_each(|(own, other)| *own ^= other);
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// In order.
    pub fn iter(&self) -> impl Iterator<Item = Slot> {
        (0..Slot::COUNT).filter_map(slot).filter(|slot| self.contains(*slot))
    }

    /// The first slot from `start` on that is in the set.
    pub fn first_member(&self, start: Slot) -> Option<Slot> {
        self.find(start, true)
    }

    /// The first slot from `start` on that is not in the set.
    pub fn first_missing(&self, start: Slot) -> Option<Slot> {
        self.find(start, false)
    }

    /// The first slot from `start` on that is a member, or that is none.
    fn find(&self, start: Slot, is_member: bool) -> Option<Slot> {
        let first = start.index() / 64;
        let matches = |index: usize| {
            let from = if index == first { start.index() % 64 } else { 0 };
            let word = if is_member { self.0[index] } else { !self.0[index] };
            word >> from << from
        };
        let index = (first..WORDS).find(|index| matches(*index) != 0)?;
        slot(index * 64 + matches(index).trailing_zeros() as usize)
    }

    /// First and last slot of each gapless range, in order.
    pub fn ranges(&self) -> Vec<(Slot, Slot)> {
        let (mut ranges, mut gap) = (Vec::new(), slot(0));
        while let Some(first) = gap.and_then(|gap| self.find(gap, true)) {
            gap = self.find(first, false);
            let end = gap.map_or(Slot::COUNT, Slot::index);
            ranges.push((first, slot(end - 1).expect("a range has a slot")));
        }
        ranges
    }
}

fn slot(index: usize) -> Option<Slot> {
    u16::try_from(index).ok().and_then(Slot::new)
}

impl Default for SlotSet {
    fn default() -> SlotSet {
        SlotSet(Box::new([0; WORDS]))
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> SlotSet {
        let mut set = SlotSet::default();
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (first, last)) in self.ranges().into_iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            match first == last {
                true => write!(f, "{comma}{}", first.get())?,
                false => write!(f, "{comma}{}-{}", first.get(), last.get())?,
            }
        }
        Ok(())
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SlotSet({self})")
    }
}

impl FromStr for SlotSet {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<SlotSet, ParseIdError> {
        let number = |text: &str| {
            let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            let slot = text.parse().ok().filter(|_| is_number).and_then(Slot::new);
            slot.ok_or(ParseIdError)
        };
        let mut set = SlotSet::default();
        for part in text.split(',').filter(|_| !text.is_empty()) {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = (number(first)?, number(last)?);
            if last < first {
                return Err(ParseIdError);
            }
            (first.index()..=last.index()).filter_map(slot).for_each(|slot| set.insert(slot));
        }
        Ok(set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_round_trip_as_text() {
        for text in ["", "0", "0-16383", "0-5460,10923", "1,3,5-6", "63-64,128-191,193", "16383"] {
            assert_eq!(text.parse::<SlotSet>().unwrap().to_string(), text);
        }
        assert_eq!(SlotSet::all().to_string(), "0-16383");
        for text in ["-", "1-", "16384", "5-4", "1,,2", "+1", " 1"] {
            assert_eq!(text.parse::<SlotSet>(), Err(ParseIdError), "{text:?}");
        }
    }

    #[test]
    fn parts_cover_every_slot_once() {
        let texts: Vec<String> = (0..3).map(|index| SlotSet::part(index, 3).to_string()).collect();
        assert_eq!(texts, ["0-5460", "5461-10922", "10923-16383"]);
        for count in [1, 2, 3, 7, 100, 1024] {
            let parts: Vec<SlotSet> = (0..count).map(|index| SlotSet::part(index, count)).collect();
            assert_eq!(parts.iter().map(SlotSet::len).sum::<usize>(), Slot::COUNT);
            let union: SlotSet = parts.iter().flat_map(SlotSet::iter).collect();
            assert_eq!(union, SlotSet::all());
        }
    }

    #[test]
    fn slots_come_and_go() {
        let mut set: SlotSet = "4-6".parse().unwrap();
        let five = Slot::new(5).unwrap();
        assert!(set.contains(five));
        set.remove(five);
        assert!(!set.contains(five));
        assert_eq!((set.len(), set.to_string().as_str()), (2, "4,6"));
        set.insert(five);
        assert_eq!(set.ranges().len(), 1);
        assert_eq!((set.word(0), set.word(1)), (0b111_0000, 0));
        assert!(set.meets(&SlotSet::all()));
        assert!(!set.meets(&"0-3,7-16383".parse().unwrap()));
    }

    #[test]
    fn a_range_ends_at_the_first_slot_that_is_missing() {
        let set: SlotSet = "5-63,65-200,16000-16383".parse().unwrap();
        let check = |start: u16, expect: Option<u16>| {
            let found = set.first_missing(Slot::new(start).unwrap());
            assert_eq!(found.map(Slot::get), expect, "from {start}");
        };
        check(0, Some(0));
        check(5, Some(64));
        check(63, Some(64));
        check(65, Some(201));
        check(128, Some(201));
        check(201, Some(201));
        check(16000, None);
        check(16383, None);
    }
}
