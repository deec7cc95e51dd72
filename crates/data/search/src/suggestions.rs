//! The dictionaries of FT.SUGADD and FT.SUGGET, which complete what a user has begun to type.
//!
//! A dictionary is a sorted set whose scores are all 0, so its members are in the order of their bytes:
//!
//! ```text
//!   folded text \0 text \0 weight [\0 payload]
//! ```
//!
//! The completions of a prefix are then one range of ranks. Log, backups, moves and regions need no code for dictionaries.
//! Two regions may change a text at the same time, and leave two members for it. The first member counts.

use std::collections::BinaryHeap;
use std::ops::Range;

use base::number::parse_double;
use store::Zset;
use wire::listpack::Element;
use wire::resp::reply::ErrorReply;

use crate::text::TextRules;
use crate::words::{Words, float_of};
use crate::{Result, error};

const TEXT_BYTES_MAX: usize = 1024;
const WEIGHT_MAX: f64 = 1e30;
const COMPLETIONS_DEFAULT: usize = 5;
/// The score of a text that equals the prefix, as in the example of Redis' manual for FT.SUGGET.
const SCORE_OF_EQUAL: f64 = 2_147_483_648.0;
/// The part of its score that a text keeps if it matches only with an edit.
const FUZZY_FACTOR: f64 = 0.1;

/// A sorted set that holds suggestions, or a key that does not exist.
#[derive(Clone, Copy, Debug)]
pub struct Dictionary<'z>(Option<&'z Zset>);

/// One member of a dictionary.
#[derive(Clone, Copy, Debug)]
struct Entry<'z> {
    folded: &'z [u8],
    text: &'z [u8],
    weight: f64,
    payload: Option<&'z [u8]>,
}

/// The arguments of FT.SUGADD after the key.
#[derive(Debug)]
pub struct Addition<'a> {
    text: &'a [u8],
    weight: f64,
    is_increment: bool,
    payload: Option<&'a [u8]>,
}

/// The arguments of FT.SUGGET after the key.
#[derive(Debug)]
pub struct Lookup {
    folded: Vec<u8>,
    is_fuzzy: bool,
    count: usize,
    pub wants_scores: bool,
    pub wants_payloads: bool,
}

/// One result of FT.SUGGET.
#[derive(Debug)]
pub struct Completion<'z> {
    pub text: &'z [u8],
    pub score: f64,
    pub payload: Option<&'z [u8]>,
}

fn fold(text: &[u8]) -> Result<Vec<u8>> {
    if text.len() > TEXT_BYTES_MAX || text.contains(&0) {
        return Err(error(format_args!(
            "a suggestion has at most {TEXT_BYTES_MAX} bytes, and no zero byte"
        )));
    }
    Ok(TextRules::Unicode.fold(text))
}

/// The bytes of the first character. A byte that is not UTF-8 counts as a character.
fn first_character(text: &[u8]) -> &[u8] {
    let character = text[..text.len().min(4)].utf8_chunks().next();
    let length = character.and_then(|it| it.valid().chars().next()).map_or(1, char::len_utf8);
    &text[..length.min(text.len())]
}

impl<'z> Entry<'z> {
    fn of(member: &'z [u8]) -> Option<Entry<'z>> {
        let mut parts = member.splitn(4, |byte| *byte == 0);
        let (folded, text, weight) = (parts.next()?, parts.next()?, parse_double(parts.next()?)?);
        let is_valid = (0.0..=WEIGHT_MAX).contains(&weight);
        is_valid.then_some(Entry { folded, text, weight, payload: parts.next() })
    }

    /// Short texts come first among texts of one weight.
    fn score(&self, prefix: &[u8]) -> f64 {
        if self.folded == prefix {
            return SCORE_OF_EQUAL;
        }
        let characters = |text: &[u8]| text.iter().filter(|byte| **byte & 0xc0 != 0x80).count();
        let missing = characters(self.folded).abs_diff(characters(prefix));
        let factor = if self.folded.starts_with(prefix) { 1.0 } else { FUZZY_FACTOR };
        factor * self.weight / (1.0 + missing as f64).sqrt()
    }
}

impl<'a> Addition<'a> {
    pub fn parse(words: &[&'a [u8]]) -> Result<Addition<'a>> {
        let mut words = Words(words);
        let text = words.word("FT.SUGADD")?;
        if fold(text)?.is_empty() {
            return Err(error("a suggestion must not be empty"));
        }
        let weight = float_of(words.word("FT.SUGADD")?, "the score", -WEIGHT_MAX..=WEIGHT_MAX)?;
        let mut addition = Addition { text, weight, is_increment: false, payload: None };
        while !words.is_empty() {
            if words.eat("INCR") {
                addition.is_increment = true;
            } else if words.eat("PAYLOAD") {
                addition.payload = Some(words.word("PAYLOAD")?);
            } else {
                return words.unknown();
            }
        }
        Ok(addition)
    }

    /// The new member, and the members that it replaces. A text keeps its payload until it gets another payload.
    pub fn apply_to(&self, dictionary: Dictionary<'_>) -> Result<(Vec<u8>, Vec<Vec<u8>>)> {
        let replaced = dictionary.members_of(self.text)?;
        let old = replaced.first().and_then(|member| Entry::of(member));
        let base = old.filter(|_| self.is_increment).map_or(0.0, |old| old.weight);
        let weight = (base + self.weight).clamp(0.0, WEIGHT_MAX).to_string();
        let folded = fold(self.text)?;
        let mut parts = vec![&folded[..], self.text, weight.as_bytes()];
        parts.extend(self.payload.or(old.and_then(|old| old.payload)));
        Ok((parts.join(&0), replaced))
    }
}

impl Lookup {
    pub fn parse(words: &[&[u8]]) -> Result<Lookup> {
        let mut words = Words(words);
        let mut lookup = Lookup {
            folded: fold(words.word("FT.SUGGET")?)?,
            is_fuzzy: false,
            count: COMPLETIONS_DEFAULT,
            wants_scores: false,
            wants_payloads: false,
        };
        while !words.is_empty() {
            if words.eat("FUZZY") {
                lookup.is_fuzzy = true;
            } else if words.eat("WITHSCORES") {
                lookup.wants_scores = true;
            } else if words.eat("WITHPAYLOADS") {
                lookup.wants_payloads = true;
            } else if words.eat("MAX") {
                lookup.count = words.count("MAX", 0..=crate::ROWS_MAX)?;
            } else {
                return words.unknown();
            }
        }
        Ok(lookup)
    }
}

impl<'z> Dictionary<'z> {
    /// Refuses an ordinary sorted set, as far as its first and last member show that.
    pub fn of(zset: Option<&'z Zset>) -> Result<Dictionary<'z>> {
        let is_entry = |(score, member): (f64, Element<'_>)| {
            score == 0.0 && matches!(member, Element::Bytes(bytes) if Entry::of(bytes).is_some())
        };
        let has_entries = |zset: &Zset| {
            zset.range(0, 1).chain(zset.range(zset.len().saturating_sub(1), 1)).all(is_entry)
        };
        if zset.is_none_or(has_entries) {
            Ok(Dictionary(zset))
        } else {
            Err(ErrorReply::WRONG_TYPE)
        }
    }

    pub fn count(self) -> usize {
        self.0.map_or(0, Zset::len)
    }

    /// The members for exactly this text.
    pub fn members_of(self, text: &[u8]) -> Result<Vec<Vec<u8>>> {
        let ranks = self.ranks(&[&fold(text)?[..], text, b""].join(&0));
        Ok(self.members(ranks).map(<[u8]>::to_vec).collect())
    }

    /// The best completions, by descending score and then in alphabetical order.
    pub fn complete(self, lookup: &Lookup) -> Vec<Completion<'z>> {
        let prefix = &lookup.folded[..];
        let ranges =
            if lookup.is_fuzzy { self.fuzzy_ranks(prefix) } else { vec![self.ranks(prefix)] };
        // The top of the heap is the worst completion. No score is negative, so the bits of scores have the order of the scores.
        let mut best = BinaryHeap::new();
        let mut previous = None;
        for member in ranges.into_iter().flat_map(|ranks| self.members(ranks)) {
            let Some(entry) = Entry::of(member) else { continue };
            if previous.replace(entry.text) == Some(entry.text) {
                continue;
            }
            let candidate = (!entry.score(prefix).abs().to_bits(), member);
            if best.len() < lookup.count {
                best.push(candidate);
            } else if let Some(mut worst) = best.peek_mut().filter(|worst| candidate < **worst) {
                *worst = candidate;
            }
        }
        let entries =
            best.into_sorted_vec().into_iter().filter_map(|(_, member)| Entry::of(member));
        entries
            .map(|it| Completion { text: it.text, score: it.score(prefix), payload: it.payload })
            .collect()
    }

    /// The members that begin with `prefix`.
    fn ranks(self, prefix: &[u8]) -> Range<usize> {
        let Some(zset) = self.0 else { return 0..0 };
        let start = zset.rank_where(|_, member| member < prefix);
        start..zset.rank_where(|_, member| member < prefix || member.starts_with(prefix)).max(start)
    }

    fn members(self, ranks: Range<usize>) -> impl Iterator<Item = &'z [u8]> {
        let members = self.0.into_iter().flat_map(move |zset| zset.range(ranks.start, ranks.len()));
        members.filter_map(|(_, member)| match member {
            Element::Bytes(bytes) => Some(bytes),
            Element::Integer(_) => None,
        })
    }

    /// The members that begin with `prefix` after at most one edit, as ascending ranges without overlap.
    ///
    /// The sorted members serve as a trie: at each place of the prefix, only the characters that follow in some member are tried.
    fn fuzzy_ranks(self, prefix: &[u8]) -> Vec<Range<usize>> {
        let (mut found, mut at) = (vec![self.ranks(prefix)], 0);
        while at < prefix.len() {
            let (head, rest) = prefix.split_at(at);
            let tail = &rest[first_character(rest).len()..];
            let mut left = self.ranks(head);
            if left.is_empty() {
                break;
            }
            found.push(self.ranks(&[head, tail].concat()));
            while let Some(rank) = left.next() {
                let member = self.members(rank..rank + 1).next().unwrap_or_default();
                let other = first_character(member.get(at..).unwrap_or_default());
                // A zero byte ends the folded text.
                if other != [0] {
                    let edits = [tail, rest].map(|end| self.ranks(&[head, other, end].concat()));
                    found.extend(edits.into_iter().filter(|ranks| !ranks.is_empty()));
                }
                left.start = left.start.max(self.ranks(&[head, other].concat()).end);
            }
            at = prefix.len() - tail.len();
        }
        found.sort_unstable_by_key(|ranks| ranks.start);
        let mut end = 0;
        for ranks in &mut found {
            ranks.start = ranks.start.max(end);
            end = end.max(ranks.end);
        }
        found.retain(|ranks| !ranks.is_empty());
        found
    }
}
