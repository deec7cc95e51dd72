//! Key groups (`keep-together`): keys that share a slot because of their prefix, as if they had a common hash tag.
//!
//! ```text
//!   KeyGroups   bull:* celery*,unacked*     two groups; the second group has two prefixes
//!   Grouping    bull:*;4096;rq:*            a change from rq:* to bull:*, done for keys whose plain slot is below 4096
//! ```
//!
//! The *plain slot* of a key is [`Slot::of`]. Of a key with a hash tag only that tag counts, so `job` and `{job}:log` never part.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::slot::hash_tag;
use crate::{Slot, SlotSet};

/// Each command compares its keys with all prefixes.
const PREFIXES_MAX: usize = 16;
const PREFIX_BYTES_MAX: usize = 64;
/// The first prefix of a [remnant](KeyGroup::remnant) is this text and a number.
const REMNANT_MARK: &str = "!kept-";
/// Each slot has such a prefix with a number below this bound.
const REMNANT_NUMBERS: u32 = 1_000_000;

/// Prefixes whose keys share a slot.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyGroup {
    /// Sorted.
    prefixes: Vec<String>,
    /// The plain slot of the first prefix.
    slot: Slot,
}

impl KeyGroup {
    /// Leaves out each prefix that another prefix includes. `None`: there is no prefix, or a prefix is invalid.
    pub fn of<'a>(prefixes: impl IntoIterator<Item = &'a str>) -> Option<KeyGroup> {
        let mut prefixes = Vec::from_iter(prefixes.into_iter().map(str::to_owned));
        prefixes.sort();
        prefixes.dedup_by(|next, previous| next.starts_with(previous.as_str()));
        let slot = Slot::of(prefixes.first()?.as_bytes());
        prefixes.iter().all(|it| KeyGroups::is_prefix(it)).then_some(KeyGroup { prefixes, slot })
    }

    /// A *remnant*: a group that leaves the keys with this prefix in the slot of a former group.
    ///
    /// The first prefix of a remnant only selects the slot. So all versions that know key groups can read a remnant.
    pub fn remnant(slot: Slot, prefix: &str) -> Option<KeyGroup> {
        let mut marks = (0..REMNANT_NUMBERS).map(|number| format!("{REMNANT_MARK}{number}:"));
        let mark = marks.find(|it| Slot::of(it.as_bytes()) == slot)?;
        KeyGroup::of([&mark, prefix]).filter(|group| group.slot == slot)
    }

    pub fn is_remnant(&self) -> bool {
        self.prefixes[0].starts_with(REMNANT_MARK)
    }

    /// The longest valid prefix that matches the key. It is empty if there is none.
    pub fn longest_prefix(key: &[u8]) -> &str {
        let text = hash_tag(key).utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let ends = text.char_indices().map(|(at, it)| at + it.len_utf8());
        &text[..ends.take_while(|end| KeyGroups::is_prefix(&text[..*end])).last().unwrap_or(0)]
    }

    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(String::as_str)
    }

    pub fn slot(&self) -> Slot {
        self.slot
    }

    pub fn has_key(&self, key: &[u8]) -> bool {
        self.matches(hash_tag(key))
    }

    /// Whether this group has all keys of the other group.
    pub fn includes(&self, other: &KeyGroup) -> bool {
        other.prefixes().all(|it| self.matches(it.as_bytes()))
    }

    /// Whether a key can be in both groups.
    pub fn overlaps(&self, other: &KeyGroup) -> bool {
        other.prefixes().any(|it| self.matches(it.as_bytes()))
            || self.prefixes().any(|it| other.matches(it.as_bytes()))
    }

    #[inline]
    fn matches(&self, hashed: &[u8]) -> bool {
        self.prefixes.iter().any(|it| hashed.starts_with(it.as_bytes()))
    }
}

impl fmt::Display for KeyGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}*", self.prefixes.join("*,"))
    }
}

/// A value of the parameter `keep-together`. No key matches two prefixes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct KeyGroups(Vec<KeyGroup>);

impl KeyGroups {
    pub fn iter(&self) -> impl Iterator<Item = &KeyGroup> {
        self.0.iter()
    }

    pub fn contains(&self, group: &KeyGroup) -> bool {
        self.0.contains(group)
    }

    /// Returns `false`, and changes nothing, if the group overlaps another group or there would be too many prefixes.
    pub fn add(&mut self, group: &KeyGroup) -> bool {
        let prefixes = self.iter().chain([group]).flat_map(KeyGroup::prefixes).count();
        let fits = prefixes <= PREFIXES_MAX && !self.iter().any(|it| it.overlaps(group));
        if fits {
            self.0.insert(self.0.partition_point(|it| it < group), group.clone());
        }
        fits
    }

    pub fn retain(&mut self, keeps: impl FnMut(&KeyGroup) -> bool) {
        self.0.retain(keeps);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a pattern may have this text before its `*`.
    pub fn is_prefix(text: &str) -> bool {
        let is_special =
            |it: char| it.is_control() || it.is_whitespace() || r#",;*?[]\{}'""#.contains(it);
        (1..=PREFIX_BYTES_MAX).contains(&text.len()) && !text.contains(is_special)
    }

    /// The groups that `other` lacks.
    pub fn without(&self, other: &KeyGroups) -> impl Iterator<Item = &KeyGroup> {
        self.0.iter().filter(|group| !other.0.contains(group))
    }
}

fn parse_prefix(pattern: &str) -> Result<String, String> {
    let prefix = pattern.strip_suffix('*').filter(|it| KeyGroups::is_prefix(it));
    prefix.map(str::to_owned).ok_or_else(|| {
        let shown: String = pattern.chars().take(PREFIX_BYTES_MAX).collect();
        format!(
            "{shown:?} must be a prefix and a *, such as bull:*. \
             A prefix has 1 to {PREFIX_BYTES_MAX} bytes, and no wildcards, braces, quotes or semicolons"
        )
    })
}

impl FromStr for KeyGroups {
    type Err = String;

    fn from_str(text: &str) -> Result<KeyGroups, String> {
        if text.matches('*').count().max(text.matches(',').count()) > PREFIXES_MAX {
            return Err(format!("at most {PREFIXES_MAX} patterns are allowed"));
        }
        let mut groups = Vec::new();
        for group in Vec::from_iter(text.split(',').map(str::trim)).join(",").split_whitespace() {
            let mut prefixes = group.split(',').map(parse_prefix).collect::<Result<Vec<_>, _>>()?;
            prefixes.sort();
            groups.push(KeyGroup { slot: Slot::of(prefixes[0].as_bytes()), prefixes });
        }
        groups.sort();
        let mut all: Vec<&String> = groups.iter().flat_map(|group| &group.prefixes).collect();
        all.sort();
        match all.windows(2).find(|pair| pair[1].starts_with(pair[0])) {
            Some(pair) => Err(format!("{}* already includes {}*", pair[0], pair[1])),
            None => Ok(KeyGroups(groups)),
        }
    }
}

impl fmt::Display for KeyGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.iter().map(KeyGroup::to_string)).join(" "))
    }
}

impl TryFrom<String> for KeyGroups {
    type Error = String;

    fn try_from(text: String) -> Result<KeyGroups, String> {
        text.parse()
    }
}

impl From<KeyGroups> for String {
    fn from(groups: KeyGroups) -> String {
        groups.to_string()
    }
}

/// The groups that are in force, for each range of plain slots. A grouping is part of a shard's data.
///
/// Each range has its start. The first start is 0, and adjacent ranges differ. `None`: there are no groups at all.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Grouping(Option<Arc<[(usize, KeyGroups)]>>);

impl Grouping {
    pub const NONE: Grouping = Grouping(None);
    /// The field of a node's INFO with its grouping. An empty grouping has no field.
    pub const INFO_FIELD: &str = "pollux_keep_together";

    fn of_ranges(mut ranges: Vec<(usize, KeyGroups)>) -> Grouping {
        ranges.dedup_by(|next, previous| next.1 == previous.1);
        Grouping(ranges.iter().any(|(_, groups)| !groups.is_empty()).then(|| ranges.into()))
    }

    /// Reads the printed form.
    pub fn parse(text: &[u8]) -> Option<Grouping> {
        let mut parts = str::from_utf8(text).ok()?.split(';');
        let mut ranges = vec![(0, parts.next()?.parse().ok()?)];
        while let Some(start) = parts.next() {
            let allowed = ranges.last()?.0 + 1..Slot::COUNT;
            ranges.push((
                start.parse().ok().filter(|it| allowed.contains(it))?,
                parts.next()?.parse().ok()?,
            ));
        }
        Some(Grouping::of_ranges(ranges))
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    #[inline]
    pub fn slot_of(&self, key: &[u8]) -> Slot {
        if self.is_empty() { Slot::of(key) } else { self.slot_with_groups(key) }
    }

    #[inline(never)]
    fn slot_with_groups(&self, key: &[u8]) -> Slot {
        let (plain, hashed) = (Slot::of(key), hash_tag(key));
        let group = self.at(plain.index()).0.iter().find(|group| group.matches(hashed));
        group.map_or(plain, |group| group.slot)
    }

    /// Whether `next` gives the key another slot. Most keys are in no group, and need no checksum for that.
    pub fn moves(&self, key: &[u8], next: &Grouping) -> bool {
        let hashed = hash_tag(key);
        let mut groups = self.groups().chain(next.groups());
        groups.any(|group| group.matches(hashed)) && self.slot_of(key) != next.slot_of(key)
    }

    fn ranges(&self) -> &[(usize, KeyGroups)] {
        static PLAIN: [(usize, KeyGroups); 1] = [(0, KeyGroups(Vec::new()))];
        self.0.as_deref().unwrap_or(&PLAIN)
    }

    fn at(&self, plain_slot: usize) -> &KeyGroups {
        let ranges = self.ranges();
        &ranges[ranges.partition_point(|(start, _)| *start <= plain_slot) - 1].1
    }

    /// The starts of the ranges and the `others`, in order.
    fn boundaries(&self, others: impl IntoIterator<Item = usize>) -> Vec<usize> {
        let mut starts = Vec::from_iter(self.ranges().iter().map(|it| it.0).chain(others));
        starts.retain(|start| *start < Slot::COUNT);
        starts.sort_unstable();
        starts.dedup();
        starts
    }

    /// The first plain slot for which other groups than `wanted` are in force.
    pub fn first_difference(&self, wanted: &KeyGroups) -> Option<usize> {
        self.ranges().iter().find(|(_, groups)| groups != wanted).map(|(start, _)| *start)
    }

    /// Whether the group is in force for all plain slots.
    pub fn has_formed(&self, group: &KeyGroup) -> bool {
        self.ranges().iter().all(|(_, groups)| groups.contains(group))
    }

    /// The groups that are in force for any plain slot. A group may come more than once.
    pub fn groups(&self) -> impl Iterator<Item = &KeyGroup> {
        self.ranges().iter().flat_map(|(_, groups)| groups.iter())
    }

    /// This grouping, but with `groups` in a range of plain slots.
    #[must_use]
    pub fn with(&self, range: &Range<usize>, groups: &KeyGroups) -> Grouping {
        let at =
            |start| (start, if range.contains(&start) { groups } else { self.at(start) }.clone());
        Grouping::of_ranges(self.boundaries([range.start, range.end]).into_iter().map(at).collect())
    }

    /// The slots that may have keys to which `next` gives another slot.
    pub fn slots_changed_by(&self, next: &Grouping) -> SlotSet {
        let (starts, mut slots) = (self.boundaries(next.boundaries([])), SlotSet::default());
        for (start, end) in starts.iter().zip(starts[1..].iter().chain([&Slot::COUNT])) {
            let (old, new) = (self.at(*start), next.at(*start));
            old.without(new).for_each(|group| slots.insert(group.slot));
            if new.without(old).next().is_some() {
                Slot::range(*start..*end).for_each(|slot| slots.insert(slot));
            }
        }
        slots
    }
}

impl From<KeyGroups> for Grouping {
    fn from(groups: KeyGroups) -> Grouping {
        Grouping::of_ranges(vec![(0, groups)])
    }
}

impl fmt::Display for Grouping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.ranges().iter().try_for_each(|(start, groups)| match start {
            0 => write!(f, "{groups}"),
            _ => write!(f, ";{start};{groups}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grouping(text: &str) -> Grouping {
        Grouping::parse(text.as_bytes()).expect(text)
    }

    #[test]
    fn groups_have_one_printed_form() {
        let groups: KeyGroups = " rq:*\tunacked* , celery*\r\n".parse().unwrap();
        assert_eq!(groups.to_string(), "celery*,unacked* rq:*");
        let many = Vec::from_iter(('a'..='q').map(|it| format!("{it}*"))).join(" ");
        for (text, error) in [
            ("bull:", "must be a prefix"),
            ("*", "must be a prefix"),
            ("a*b*", "must be a prefix"),
            ("{a}*", "must be a prefix"),
            ("a*,", "must be a prefix"),
            ("ab* c*,a*", "a* already includes ab*"),
            (&many, "at most 16"),
        ] {
            assert!(text.parse::<KeyGroups>().unwrap_err().contains(error), "{text}");
        }
        for text in ["a*;0;", "a*;16384;", "a*;7", "a*;7;;7;b*"] {
            assert_eq!(Grouping::parse(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn a_remnant_keeps_one_key_in_any_slot() {
        let slots = (0..REMNANT_NUMBERS).map(|it| format!("{REMNANT_MARK}{it}:"));
        assert_eq!(SlotSet::from_iter(slots.map(|it| Slot::of(it.as_bytes()))), SlotSet::all());
        let former = grouping("job:*");
        let keys: [(&[u8], &str); 3] =
            [(b"job:log", "job:log"), (b"a{job:7}", "job:7"), (b"job:a b\xff", "job:a")];
        for (key, prefix) in keys {
            assert_eq!(KeyGroup::longest_prefix(key), prefix);
            let remnant = KeyGroup::remnant(former.slot_of(key), prefix).unwrap();
            let next = grouping(&remnant.to_string());
            assert!(remnant.is_remnant() && !former.moves(key, &next));
            assert!(former.moves(b"job:1", &next));
        }
    }

    #[test]
    fn the_hashed_part_of_a_key_decides_its_group() {
        for (text, key, like) in [
            ("b*,a* f*", "bar", "a"),
            ("b*,a* f*", "foo", "f"),
            ("f*", "f{x}", "x"),
            ("f*", "f{}", "f"),
            ("f*", "x{foo}", "f"),
            ("f*", "bar", "bar"),
            ("f*;12182;", "foo", "foo"),
            ("f*;12183;", "foo", "f"),
        ] {
            assert_eq!(
                grouping(text).slot_of(key.as_bytes()),
                Slot::of(like.as_bytes()),
                "{text}: {key}"
            );
        }
    }

    #[test]
    fn a_change_names_the_slots_of_all_keys_that_move() {
        let mut old = Grouping::NONE;
        for (range, groups, expected, first_difference) in [
            (0..9000, "b*", "b*;9000;", Some(9000)),
            (0..4000, "a*,b*", "a*,b*;4000;b*;9000;", Some(4000)),
            (8000..Slot::COUNT, "b* c*", "a*,b*;4000;b*;8000;b* c*", Some(0)),
            (0..8000, "b* c*", "b* c*", None),
            (0..Slot::COUNT, "", "", None),
        ] {
            let groups = groups.parse().unwrap();
            let new = old.with(&range, &groups);
            assert_eq!((new.to_string().as_str(), &new), (expected, &grouping(expected)));
            assert_eq!(new.first_difference(&groups), first_difference);
            let changed = old.slots_changed_by(&new);
            for key in
                ('a'..='d').flat_map(|it| (0..200).map(move |number| format!("{it}{number}")))
            {
                let slot = old.slot_of(key.as_bytes());
                assert!(
                    slot == new.slot_of(key.as_bytes()) || changed.contains(slot),
                    "{expected}: {key}"
                );
            }
            old = new;
        }
        assert!(old.is_empty());
        assert_eq!(grouping("a* b*").slots_changed_by(&grouping("a*")).len(), 1);
    }
}
