//! Words of a text. Source of the rules: the pages "Controlling text tokenization" and "Stop words" of Redis' manual.

use std::borrow::Cow;

use frostem::{Algorithm, Stemmer};

/// Redis finds a shorter word only as it stands.
const STEMMED_BYTES_MIN: usize = 4;
/// A longer word is not English.
const STEMMED_BYTES_MAX: usize = 64;

/// Whether a byte ends a word, unless a backslash stands before that byte.
pub(crate) fn is_separator(byte: u8) -> bool {
    byte.is_ascii() && !byte.is_ascii_alphanumeric() && byte != b'_' && byte != b'\\'
}

/// Takes bytes from the front until `ends` holds for a byte without a backslash, and removes the backslashes.
pub(crate) fn take_until<'t>(input: &mut &'t [u8], ends: impl Fn(u8) -> bool) -> Cow<'t, [u8]> {
    let plain = input.iter().position(|byte| *byte == b'\\' || ends(*byte)).unwrap_or(input.len());
    let mut word = Cow::Borrowed(input.split_off(..plain).unwrap_or_default());
    loop {
        match *input {
            [b'\\', byte, rest @ ..] => {
                word.to_mut().push(*byte);
                *input = rest;
            }
            [b'\\'] => *input = &[],
            [byte, rest @ ..] if !ends(*byte) => {
                word.to_mut().push(*byte);
                *input = rest;
            }
            _ => return word,
        }
    }
}

/// The words in lower case.
pub(crate) fn words(mut text: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    std::iter::from_fn(move || {
        text = &text[text.iter().position(|byte| !is_separator(*byte))?..];
        Some(match take_until(&mut text, is_separator) {
            Cow::Borrowed(word) => lowercase(word),
            Cow::Owned(word) => Cow::Owned(lowercase(&word).into_owned()),
        })
    })
    .filter(|word| !word.is_empty())
}

/// Of bytes that are not UTF-8, only the letters of ASCII change.
pub(crate) fn lowercase(word: &[u8]) -> Cow<'_, [u8]> {
    if word.iter().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return Cow::Borrowed(word);
    }
    // Letter by letter, so that the result of a prefix is a prefix of the result.
    let of_text =
        |text: &str| text.chars().flat_map(char::to_lowercase).collect::<String>().into_bytes();
    Cow::Owned(str::from_utf8(word).map_or_else(|_| word.to_ascii_lowercase(), of_text))
}

/// The English stem of a word in lower case, if that stem differs from the word.
pub(crate) fn stem(word: &[u8]) -> Option<Vec<u8>> {
    let is_english =
        (STEMMED_BYTES_MIN..=STEMMED_BYTES_MAX).contains(&word.len()) && word.is_ascii();
    let word = str::from_utf8(word).ok().filter(|_| is_english)?;
    let stem = Stemmer::new(Algorithm::English).stem(word);
    (stem != word).then(|| stem.as_bytes().to_vec())
}

pub(crate) fn is_stop_word(word: &[u8]) -> bool {
    matches!(
        word,
        b"a" | b"an"
            | b"and"
            | b"are"
            | b"as"
            | b"at"
            | b"be"
            | b"but"
            | b"by"
            | b"for"
            | b"if"
            | b"in"
            | b"into"
            | b"is"
            | b"it"
            | b"no"
            | b"not"
            | b"of"
            | b"on"
            | b"or"
            | b"such"
            | b"that"
            | b"the"
            | b"their"
            | b"then"
            | b"there"
            | b"these"
            | b"they"
            | b"this"
            | b"to"
            | b"was"
            | b"will"
            | b"with"
    )
}

/// Whether at most `edits` insertions, removals and replacements of bytes make one word of the other.
pub(crate) fn is_similar(one: &[u8], other: &[u8], edits: usize) -> bool {
    if one.len().abs_diff(other.len()) > edits {
        return false;
    }
    let same = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    match (&one[same..], &other[same..], edits) {
        ([], _, _) | (_, [], _) => true,
        (_, _, 0) => false,
        (one, other, _) => [(1, 1), (1, 0), (0, 1)]
            .into_iter()
            .any(|(a, b)| is_similar(&one[a..], &other[b..], edits - 1)),
    }
}
