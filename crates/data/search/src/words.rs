//! Reads the arguments of a command from left to right.

use std::ops::RangeInclusive;

use base::number::{parse_double, parse_i64};

use crate::{Result, error, not_built, shown};

#[derive(Clone, Debug)]
pub(crate) struct Words<'w, 'a>(pub(crate) &'w [&'a [u8]]);

impl<'w, 'a> Words<'w, 'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the next word if that word is `keyword`, in any case.
    pub(crate) fn eat(&mut self, keyword: &str) -> bool {
        let is_there = self.0.first().is_some_and(|it| it.eq_ignore_ascii_case(keyword.as_bytes()));
        self.0 = &self.0[usize::from(is_there)..];
        is_there
    }

    /// As [`Words::eat`], for several keywords.
    pub(crate) fn choice<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(keyword, _)| self.eat(keyword)).map(|(_, value)| *value)
    }

    /// `option` is named in the error.
    pub(crate) fn word(&mut self, option: &str) -> Result<&'a [u8]> {
        let word = self.0.split_off_first().copied();
        word.ok_or_else(|| error(format_args!("Bad arguments for {option}: a value is missing")))
    }

    pub(crate) fn count(&mut self, option: &str, range: RangeInclusive<usize>) -> Result<usize> {
        count_of(self.word(option)?, option, range)
    }

    pub(crate) fn float(&mut self, option: &str, range: RangeInclusive<f64>) -> Result<f64> {
        float_of(self.word(option)?, option, range)
    }

    /// A count, and that many words.
    pub(crate) fn list(&mut self, option: &str) -> Result<&'w [&'a [u8]]> {
        let count = self.count(option, 0..=self.0.len().saturating_sub(1))?;
        Ok(self.0.split_off(..count).unwrap_or_default())
    }

    /// Refuses the next word by name if that word is one of the `features`, which are separated by spaces.
    pub(crate) fn refuse(&mut self, features: &str) -> Result<()> {
        features.split(' ').find(|it| self.eat(it)).map_or(Ok(()), |it| Err(not_built(it)))
    }

    pub(crate) fn unknown<T>(&self) -> Result<T> {
        let word = shown(self.0.first().copied().unwrap_or_default());
        Err(error(format_args!("Unknown argument `{word}`")))
    }
}

pub(crate) fn count_of(word: &[u8], option: &str, range: RangeInclusive<usize>) -> Result<usize> {
    let count = parse_i64(word).and_then(|it| usize::try_from(it).ok());
    count.filter(|it| range.contains(it)).ok_or_else(|| out_of(word, option, "an integer", &range))
}

pub(crate) fn float_of(word: &[u8], option: &str, range: RangeInclusive<f64>) -> Result<f64> {
    let float = parse_double(word).filter(|it| range.contains(it));
    float.ok_or_else(|| out_of(word, option, "a number", &range))
}

fn out_of<T: std::fmt::Display>(
    word: &[u8],
    option: &str,
    kind: &str,
    range: &RangeInclusive<T>,
) -> wire::resp::reply::ErrorReply {
    let (word, low, high) = (shown(word), range.start(), range.end());
    error(format_args!("Bad arguments for {option}: `{word}` is not {kind} from {low} to {high}"))
}
