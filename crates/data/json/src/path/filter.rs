//! The expressions in `[?...]`.

use std::cmp::Ordering;

use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::syntax;

use super::Segment;
use super::walk::Walk;
use crate::value::{Json, Number};
use crate::{Error, Packed};

const PATTERN_BYTES_MAX: usize = 1024;
const AUTOMATON_BYTES_MAX: usize = 1 << 20;
/// The work of compiling a pattern, for each of its bytes. A class of Unicode takes tens of microseconds.
const PATTERN_BYTE_WORK: usize = 256;
const REGEXES_KEPT: usize = 8;

#[derive(Debug)]
pub(super) enum Test<'p> {
    Any(Vec<Test<'p>>),
    All(Vec<Test<'p>>),
    Not(Box<Test<'p>>),
    Exists(Query<'p>),
    Equal(Operand<'p>, Operand<'p>),
    Less { low: Operand<'p>, high: Operand<'p>, or_equal: bool },
    Matches { text: Operand<'p>, pattern: Operand<'p>, is_whole: bool },
}

/// A path from `$`, or from `@`.
#[derive(Debug)]
pub(super) struct Query<'p> {
    pub(super) is_absolute: bool,
    pub(super) segments: Vec<Segment<'p>>,
}

#[derive(Debug)]
pub(super) enum Operand<'p> {
    Literal(Packed),
    /// The only match of a query.
    Value(Query<'p>),
    Count(Query<'p>),
    Length(Box<Operand<'p>>),
}

impl<'a> Test<'a> {
    pub(super) fn holds(&'a self, walk: &mut Walk<'a>, current: Json<'a>) -> Result<bool, Error> {
        walk.charge(1)?;
        let mut both = |one: &'a Operand<'a>, other: &'a Operand<'a>| {
            let values = (one.value(walk, current)?, other.value(walk, current)?);
            let bytes = values.0.zip(values.1).map(|(a, b)| a.packed_bytes().min(b.packed_bytes()));
            walk.charge(bytes.unwrap_or(0) / 4).map(|()| values)
        };
        Ok(match self {
            Test::Any(tests) | Test::All(tests) => {
                let decisive = matches!(self, Test::Any(_));
                for test in tests {
                    if test.holds(walk, current)? == decisive {
                        return Ok(decisive);
                    }
                }
                !decisive
            }
            Test::Not(test) => !test.holds(walk, current)?,
            Test::Exists(query) => query.run(walk, current)?.0 > 0,
            Test::Equal(one, other) => is_equal(both(one, other)?),
            Test::Less { low, high, or_equal } => match both(low, high)? {
                (Some(Json::Number(low)), Some(Json::Number(high)))
                    if low.compare(high).is_lt() =>
                {
                    true
                }
                (Some(Json::String(low)), Some(Json::String(high))) if low < high => true,
                values => *or_equal && is_equal(values),
            },
            Test::Matches { text, pattern, is_whole } => match both(text, pattern)? {
                (Some(Json::String(text)), Some(Json::String(pattern))) => {
                    matches(walk, text, pattern, *is_whole)?
                }
                _ => false,
            },
        })
    }
}

impl<'a> Query<'a> {
    /// The number of matches, and the last match.
    fn run(
        &'a self,
        walk: &mut Walk<'a>,
        current: Json<'a>,
    ) -> Result<(usize, Option<Json<'a>>), Error> {
        let mut found = (0, None);
        let start = if self.is_absolute { walk.root } else { current };
        walk.apply(&self.segments, start, &mut |_, value| {
            found = (found.0 + 1, Some(value));
            Ok(())
        })?;
        Ok(found)
    }
}

impl<'a> Operand<'a> {
    fn value(&'a self, walk: &mut Walk<'a>, current: Json<'a>) -> Result<Option<Json<'a>>, Error> {
        let number = |count: usize| Json::Number(Number::Integer(count as i64));
        Ok(match self {
            Operand::Literal(packed) => Some(packed.value()),
            Operand::Value(query) => match query.run(walk, current)? {
                (1, value) => value,
                _ => None,
            },
            Operand::Count(query) => Some(number(query.run(walk, current)?.0)),
            Operand::Length(operand) => match operand.value(walk, current)? {
                Some(Json::String(text)) => {
                    walk.charge(text.len() / 16)?;
                    Some(number(text.iter().filter(|byte| **byte & 0xc0 != 0x80).count()))
                }
                Some(Json::Array(array)) => Some(number(array.len())),
                Some(Json::Object(object)) => Some(number(object.len())),
                _ => None,
            },
        })
    }
}

/// Two missing values are equal, too.
fn is_equal(values: (Option<Json<'_>>, Option<Json<'_>>)) -> bool {
    match values {
        (Some(one), Some(other)) => is_same(one, other),
        (one, other) => one.is_none() && other.is_none(),
    }
}

/// Equality with numbers compared by value.
fn is_same<'a>(one: Json<'a>, other: Json<'a>) -> bool {
    match (one, other) {
        (Json::Number(one), Json::Number(other)) => one.compare(other) == Ordering::Equal,
        (Json::Array(one), Json::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other.iter()).all(|(a, b)| is_same(a, b))
        }
        (Json::Object(one), Json::Object(other)) => one.matches(other, is_same),
        _ => one == other,
    }
}

/// A compiled pattern. The engine needs time linear in the text.
pub(super) struct Regex<'a> {
    source: (&'a [u8], bool),
    /// `None`: the pattern is invalid, and matches nothing.
    engine: Option<(PikeVM, Cache)>,
}

fn compile(pattern: &[u8], is_whole: bool) -> Option<PikeVM> {
    let pattern = str::from_utf8(pattern).ok().filter(|it| it.len() <= PATTERN_BYTES_MAX)?;
    let limits = thompson::Config::new().nfa_size_limit(Some(AUTOMATON_BYTES_MAX));
    PikeVM::builder()
        .syntax(syntax::Config::new().crlf(true).nest_limit(32))
        .thompson(limits.which_captures(WhichCaptures::Implicit))
        .build(&if is_whole { format!(r"\A(?:{pattern})\z") } else { pattern.to_owned() })
        .ok()
}

fn matches<'a>(
    walk: &mut Walk<'a>,
    text: &[u8],
    pattern: &'a [u8],
    is_whole: bool,
) -> Result<bool, Error> {
    let source = (pattern, is_whole);
    let known = walk.regexes.iter().position(|regex| regex.source == source);
    if known.is_none() {
        let engine = compile(pattern, is_whole).map(|it| (it.clone(), it.create_cache()));
        let bytes = engine.as_ref().map_or(AUTOMATON_BYTES_MAX, |it| it.0.get_nfa().memory_usage());
        walk.charge(pattern.len().min(PATTERN_BYTES_MAX) * PATTERN_BYTE_WORK + bytes / 16)?;
        walk.regexes.truncate(REGEXES_KEPT - 1);
        walk.regexes.insert(0, Regex { source, engine });
    }
    let at = known.unwrap_or(0);
    let states = walk.regexes[at].engine.as_ref().map_or(0, |it| it.0.get_nfa().states().len());
    // Few states of a large automaton are active at a time: those of a class of Unicode exclude each other.
    walk.charge(text.len().saturating_mul(1 + states / 64))?;
    Ok(walk.regexes[at].engine.as_mut().is_some_and(|(engine, cache)| engine.is_match(cache, text)))
}
