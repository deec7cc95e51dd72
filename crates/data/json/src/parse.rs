//! Reads JSON text (RFC 8259) straight into the packed form.
//!
//! Of members with the same name, the last value counts, in the place of the first member.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::packed::{self, ARRAY, LONG_HEAD_BYTES, OBJECT, take_name};
use crate::tree::take_member;
use crate::value::{Json, Number};
use crate::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Error, Packed};

/// A stored document must load again, so there is some room above the limit for commands.
const PACKED_BYTES_MAX: usize = DOCUMENT_BYTES_MAX + DOCUMENT_BYTES_MAX / 4;
/// Up to this many names are compared in pairs.
const FEW_MEMBERS: usize = 16;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

impl Packed {
    pub fn parse(text: &[u8]) -> Result<Packed, Error> {
        let mut scanner = Scanner { text, at: 0 };
        if let Err(error) = str::from_utf8(text) {
            scanner.at = error.valid_up_to();
            return Err(scanner.error("invalid UTF-8"));
        }
        scanner.eat(BYTE_ORDER_MARK);
        let out = Vec::with_capacity(text.len().min(PACKED_BYTES_MAX) + LONG_HEAD_BYTES);
        let mut parser = Parser { scanner, out, names: Vec::new() };
        parser.value(DEPTH_MAX)?;
        match parser.scanner.peek_token() {
            Some(_) => Err(parser.scanner.error("trailing characters")),
            None => Ok(Packed(parser.out)),
        }
    }
}

/// Reads the tokens that JSON text and paths have in common. An error is the reason; `at` then is its place.
#[derive(Debug)]
pub(crate) struct Scanner<'t> {
    pub(crate) text: &'t [u8],
    pub(crate) at: usize,
}

impl<'t> Scanner<'t> {
    pub(crate) fn rest(&self) -> &'t [u8] {
        &self.text[self.at..]
    }

    pub(crate) fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    /// Skips white space first.
    pub(crate) fn peek_token(&mut self) -> Option<u8> {
        self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
        self.peek()
    }

    pub(crate) fn eat(&mut self, word: &[u8]) -> bool {
        let is_there = self.rest().starts_with(word);
        self.at += if is_there { word.len() } else { 0 };
        is_there
    }

    /// Skips white space first.
    pub(crate) fn eat_token(&mut self, word: &[u8]) -> bool {
        self.peek_token();
        self.eat(word)
    }

    pub(crate) fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &'t [u8] {
        let rest = self.rest();
        let length = rest.iter().position(|byte| !is_wanted(*byte)).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    /// Null, a boolean or a number.
    pub(crate) fn simple_value(&mut self) -> Result<Json<'static>, &'static str> {
        match self.peek() {
            Some(b'-' | b'0'..=b'9') => self.number().map(Json::Number),
            _ if self.eat(b"null") => Ok(Json::Null),
            _ if self.eat(b"true") => Ok(Json::Bool(true)),
            _ if self.eat(b"false") => Ok(Json::Bool(false)),
            Some(_) => Err("expected value"),
            None => Err("EOF while parsing a value"),
        }
    }

    fn number(&mut self) -> Result<Number, &'static str> {
        let (start, is_negative) = (self.at, self.eat(b"-"));
        let digits = self.digits()?;
        if digits.len() > 1 && digits[0] == b'0' {
            return Err("invalid number");
        }
        let integer_end = self.at;
        if self.eat(b".") {
            self.digits()?;
        }
        if self.eat(b"e") || self.eat(b"E") {
            let _ = self.eat(b"+") || self.eat(b"-");
            self.digits()?;
        }
        if self.at == integer_end && digits.len() <= 20 {
            let amount = digits.iter().fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));
            if let Some(number) = Number::of_integer(if is_negative { -amount } else { amount }) {
                return Ok(number);
            }
        }
        let text = str::from_utf8(&self.text[start..self.at]).ok();
        let float = text.and_then(|text| text.parse::<f64>().ok()).filter(|it| it.is_finite());
        float.map(Number::Float).ok_or("number out of range")
    }

    fn digits(&mut self) -> Result<&'t [u8], &'static str> {
        Some(self.take_while(|byte| byte.is_ascii_digit()))
            .filter(|it| !it.is_empty())
            .ok_or("invalid number")
    }

    /// The string that begins with the quote at the present place.
    pub(crate) fn string(&mut self) -> Result<Cow<'t, [u8]>, &'static str> {
        let (quote, mut unescaped) = (self.text[self.at], Vec::new());
        self.at += 1;
        loop {
            let rest = self.rest();
            let Some(length) = find_special(rest, quote) else {
                self.at = self.text.len();
                return Err("EOF while parsing a string");
            };
            self.at += length + 1;
            if rest[length] == quote && unescaped.is_empty() {
                return Ok(Cow::Borrowed(&rest[..length]));
            }
            unescaped.extend_from_slice(&rest[..length]);
            match rest[length] {
                b'\\' => unescaped.extend(self.escape(quote)?.encode_utf8(&mut [0; 4]).bytes()),
                byte if byte == quote => return Ok(Cow::Owned(unescaped)),
                _ => {
                    return Err("control character (\\u0000-\\u001F) found while parsing a string");
                }
            }
        }
    }

    fn escape(&mut self, quote: u8) -> Result<char, &'static str> {
        let letter = self.peek().ok_or("EOF while parsing a string")?;
        self.at += 1;
        Ok(match letter {
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.code_unit()?;
                let is_pair = (0xd800..0xdc00).contains(&first) && self.eat(b"\\u");
                let second = if is_pair { Some(self.code_unit()?) } else { None };
                let decoded = char::decode_utf16([first].into_iter().chain(second)).next();
                decoded.and_then(Result::ok).ok_or("lone surrogate in hex escape")?
            }
            _ if [b'\\', b'/', quote].contains(&letter) => letter.into(),
            _ => return Err("invalid escape"),
        })
    }

    fn code_unit(&mut self) -> Result<u16, &'static str> {
        let add = |sum: u16, digit: &u8| Some(sum << 4 | char::from(*digit).to_digit(16)? as u16);
        let unit = self.rest().get(..4).and_then(|digits| digits.iter().try_fold(0, add));
        unit.inspect(|_| self.at += 4).ok_or("invalid escape")
    }

    #[cold]
    fn error(&self, why: &'static str) -> Error {
        let lines = self.text[..self.at].split(|byte| *byte == b'\n');
        let (line, last) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
        Error::Text { why, line, column: last + usize::from(self.at < self.text.len()) }
    }
}

/// The place of the first quote, backslash or control character.
#[inline]
pub(crate) fn find_special(text: &[u8], quote: u8) -> Option<usize> {
    let is_special = |byte: &u8| (*byte < 0x20) | (*byte == quote) | (*byte == b'\\');
    // The compiler makes vector instructions of a test without an early end.
    let is_plain =
        |chunk: &&[u8; 16]| !chunk.iter().fold(false, |any, byte| any | is_special(byte));
    let plain = 16 * text.as_chunks().0.iter().take_while(is_plain).count();
    text[plain..].iter().position(is_special).map(|at| plain + at)
}

struct Parser<'t> {
    scanner: Scanner<'t>,
    out: Vec<u8>,
    /// Where the members of the open objects begin in `out`.
    names: Vec<usize>,
}

impl Parser<'_> {
    fn value(&mut self, levels: usize) -> Result<(), Error> {
        match self.scanner.peek_token() {
            Some(b'"') => self.string()?,
            Some(b'[') => self.items(ARRAY, b"]", levels)?,
            Some(b'{') => self.items(OBJECT, b"}", levels)?,
            _ => {
                let value = self.scanner.simple_value().map_err(|why| self.scanner.error(why))?;
                packed::put(&mut self.out, value);
            }
        }
        (self.out.len() <= PACKED_BYTES_MAX).then_some(()).ok_or(Error::TooLarge)
    }

    fn string(&mut self) -> Result<(), Error> {
        let text = self.scanner.string().map_err(|why| self.scanner.error(why))?;
        packed::put_string(&mut self.out, &text);
        Ok(())
    }

    /// An array or an object.
    fn items(&mut self, tag: u8, bracket: &[u8], levels: usize) -> Result<(), Error> {
        let levels = levels.checked_sub(1).ok_or(Error::TooDeep)?;
        let (start, outer_names) = (packed::begin(&mut self.out, tag), self.names.len());
        self.scanner.at += 1;
        let mut is_first = true;
        while !self.scanner.eat_token(bracket) {
            if !std::mem::take(&mut is_first) && !self.scanner.eat(b",") {
                let why = if tag == ARRAY { "expected `,` or `]`" } else { "expected `,` or `}`" };
                return Err(self.scanner.error(why));
            }
            if tag == OBJECT {
                self.name()?;
            }
            self.value(levels)?;
        }
        if self.may_repeat_name(outer_names) {
            self.merge_members(start + LONG_HEAD_BYTES);
        }
        self.names.truncate(outer_names);
        packed::end(&mut self.out, start);
        Ok(())
    }

    fn name(&mut self) -> Result<(), Error> {
        if self.scanner.peek_token() != Some(b'"') {
            return Err(self.scanner.error("key must be a string"));
        }
        self.names.push(self.out.len());
        self.string()?;
        self.scanner.eat_token(b":").then_some(()).ok_or_else(|| self.scanner.error("expected `:`"))
    }

    fn may_repeat_name(&self, outer_names: usize) -> bool {
        let (names, name) =
            (&self.names[outer_names..], |at: &usize| take_name(&mut &self.out[*at..]));
        let is_repeated = |at: usize| names[..at].iter().any(|it| name(it) == name(&names[at]));
        names.len() > FEW_MEMBERS || (1..names.len()).any(is_repeated)
    }

    /// Leaves one member of each name, from `start` on.
    fn merge_members(&mut self, start: usize) {
        let (mut rest, mut members, mut count) = (&self.out[start..], Vec::new(), 0);
        let mut places = HashMap::with_hasher(foldhash::fast::RandomState::default());
        while let Some((name, member)) = take_member(&mut rest) {
            match *places.entry(name).or_insert(members.len()) {
                place if place < members.len() => members[place] = member,
                _ => members.push(member),
            }
            count += 1;
        }
        if members.len() < count {
            let merged = members.concat();
            self.out.truncate(start);
            self.out.extend(merged);
        }
    }
}
