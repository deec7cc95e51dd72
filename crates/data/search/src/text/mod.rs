//! Splits a text into words. Source of the rules for ASCII: the pages "Controlling text tokenization" and "Stop words" of Redis' manual.
//!
//! ```text
//!   text --ASCII punctuation, unless escaped--> chunks --other punctuation, scripts without spaces--> words, folded
//! ```
//!
//! The parser of queries finds the chunks by itself, and uses this module for the words. So a query and a document agree.

mod language;
mod unicode;

use std::borrow::Cow;
use std::ops::Range;

pub(crate) use language::Language;

/// An index keeps the rules with which it was created. So its shards agree, even while they run different versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TextRules {
    /// Those of Pollux 0.5.0: only ASCII ends a word, and edits count bytes.
    Ascii,
    Unicode,
}

/// A word in the form that an index stores.
#[derive(Debug)]
pub(crate) struct Word<'w> {
    pub(crate) text: &'w [u8],
    /// Where the word stands in the original text.
    pub(crate) span: Range<usize>,
    /// The word continues the previous word, in a script without spaces.
    pub(crate) is_joined: bool,
}

const SEPARATOR: u8 = 1;
const UPPER_CASE: u8 = 2;
const BACKSLASH: u8 = 4;
const NOT_ASCII: u8 = 8;

const CLASSES: [u8; 256] = {
    let (mut classes, mut at) = ([0; 256], 0);
    while at < classes.len() {
        classes[at] = match at as u8 {
            b'a'..=b'z' | b'0'..=b'9' | b'_' => 0,
            b'A'..=b'Z' => UPPER_CASE,
            b'\\' => BACKSLASH,
            0x80.. => NOT_ASCII,
            _ => SEPARATOR,
        };
        at += 1;
    }
    classes
};

/// Whether a byte ends a chunk, unless a backslash stands before that byte.
#[inline]
pub(crate) fn is_separator(byte: u8) -> bool {
    CLASSES[usize::from(byte)] == SEPARATOR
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

impl TextRules {
    #[inline]
    pub(crate) fn words(self, text: &[u8], mut visit: impl FnMut(Word<'_>)) {
        let (mut at, mut lower) = (0, Vec::new());
        while at < text.len() {
            let (start, mut classes) = (at, 0);
            while let Some(class) = text.get(at).map(|byte| CLASSES[usize::from(*byte)])
                && class != SEPARATOR
            {
                classes |= class;
                at += 1;
            }
            let (chunk, span) = (&text[start..at], start..at);
            match classes {
                _ if chunk.is_empty() => {}
                0 => visit(Word { text: chunk, span, is_joined: false }),
                UPPER_CASE => {
                    lower.clear();
                    lower.extend(chunk.iter().map(u8::to_ascii_lowercase));
                    visit(Word { text: &lower, span, is_joined: false });
                }
                _ => {
                    let mut rest = &text[start..];
                    let chunk = take_until(&mut rest, is_separator);
                    at = text.len() - rest.len();
                    // Without its backslashes, a chunk has other positions than the text.
                    let is_shifted = chunk.len() != at - start;
                    self.split(&chunk, &mut |word| {
                        let own = start + word.span.start..start + word.span.end;
                        visit(Word { span: if is_shifted { start..at } else { own }, ..word });
                    });
                }
            }
            at += 1;
        }
    }

    /// The words of a chunk without backslashes. No character of ASCII ends a word here.
    pub(crate) fn split(self, chunk: &[u8], visit: &mut dyn FnMut(Word<'_>)) {
        match self.as_unicode(chunk) {
            Some(chunk) => unicode::split(chunk, visit),
            None if chunk.is_empty() => {}
            None => visit(Word { text: &lowercase(chunk), span: 0..chunk.len(), is_joined: false }),
        }
    }

    /// The form that an index stores.
    pub(crate) fn fold(self, word: &[u8]) -> Vec<u8> {
        self.as_unicode(word)
            .map_or_else(|| lowercase(word).into_owned(), |it| unicode::fold(it).into_bytes())
    }

    /// `None`: the rules of Unicode do not apply, or would change nothing.
    fn as_unicode(self, bytes: &[u8]) -> Option<&str> {
        (self == TextRules::Unicode && !bytes.is_ascii()).then(|| str::from_utf8(bytes).ok())?
    }

    /// Whether at most `edits` insertions, removals and replacements of characters make one word of the other.
    pub(crate) fn is_similar(self, one: &[u8], other: &[u8], edits: usize) -> bool {
        let is_plain = self == TextRules::Ascii || one.is_ascii() && other.is_ascii();
        let texts = (!is_plain).then(|| str::from_utf8(one).ok().zip(str::from_utf8(other).ok()));
        match texts.flatten() {
            None => is_similar(one, other, edits),
            Some((one, other)) if one.chars().count().abs_diff(other.chars().count()) > edits => {
                false
            }
            Some((one, other)) => {
                is_similar(&Vec::from_iter(one.chars()), &Vec::from_iter(other.chars()), edits)
            }
        }
    }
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

fn is_similar<T: PartialEq>(one: &[T], other: &[T], edits: usize) -> bool {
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
