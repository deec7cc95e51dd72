//! The grammar of paths.

use super::filter::{Operand, Query, Test};
use super::{Path, Segment, Selector};
use crate::parse::Scanner;
use crate::value::Json;
use crate::{Error, Packed};

const PATH_BYTES_MAX: usize = 64 << 10;
/// Parentheses and functions inside of each other. A filter counts as several, because its query can descend a whole document.
const NESTING_MAX: usize = 64;
const FILTER_NESTING: usize = 12;
/// The range of the standard, in which sums of two indexes cannot overflow.
const INDEX_MAX: i64 = (1 << 53) - 1;

type Parsed<T> = Result<T, &'static str>;

pub(super) fn path(text: &[u8]) -> Result<Path<'_>, Error> {
    let mut parser = Parser { scanner: Scanner { text, at: 0 }, nesting: 0 };
    parser.path().map_err(|why| Error::Path { why, position: parser.scanner.at + 1 })
}

struct Parser<'p> {
    scanner: Scanner<'p>,
    nesting: usize,
}

impl<'p> Parser<'p> {
    fn path(&mut self) -> Parsed<Path<'p>> {
        let text = self.scanner.text;
        if text.len() > PATH_BYTES_MAX || str::from_utf8(text).is_err() {
            return Err("expected at most 64 KiB of UTF-8");
        }
        let is_legacy =
            !matches!(text, [b'$'] | [b'$', b'.' | b'[' | b' ' | b'\t' | b'\n' | b'\r', ..]);
        let mut segments = Vec::new();
        match text {
            b"." => self.scanner.at = 1,
            [b'.' | b'[', ..] => {}
            _ if is_legacy => segments.push(self.after_dot(false)?),
            _ => self.scanner.at = 1,
        }
        self.segments(&mut segments)?;
        self.scanner.peek().map_or(Ok(Path { segments, is_legacy }), |_| Err("expected `.` or `[`"))
    }

    fn segments(&mut self, segments: &mut Vec<Segment<'p>>) -> Parsed<()> {
        loop {
            let before = self.scanner.at;
            segments.push(match self.scanner.peek_token() {
                Some(b'[') => self.brackets(false)?,
                Some(b'.') => {
                    self.scanner.at += 1;
                    let descends = self.scanner.eat(b".");
                    self.after_dot(descends)?
                }
                _ => {
                    self.scanner.at = before;
                    return Ok(());
                }
            });
        }
    }

    fn after_dot(&mut self, descends: bool) -> Parsed<Segment<'p>> {
        let is_in_filter = self.nesting > 0;
        let is_in_name = |byte: u8| match byte {
            ..=b' ' | b'.' | b'[' | b']' | b'*' | b'\'' | b'"' => false,
            b'=' | b'!' | b'<' | b'>' | b'&' | b'|' | b'(' | b')' | b',' => !is_in_filter,
            _ => true,
        };
        let first = match self.scanner.take_while(is_in_name) {
            [] if self.scanner.peek() == Some(b'[') => return self.brackets(descends),
            [] if self.scanner.eat(b"*") => Selector::Wildcard,
            [] => return Err("expected a name"),
            name => Selector::Name(name.into()),
        };
        Ok(Segment { descends, first, others: Vec::new() })
    }

    fn brackets(&mut self, descends: bool) -> Parsed<Segment<'p>> {
        self.scanner.at += 1;
        let mut segment = Segment { descends, first: self.selector()?, others: Vec::new() };
        while self.scanner.eat_token(b",") {
            segment.others.push(self.selector()?);
        }
        self.expect(b"]", "expected `]`").map(|()| segment)
    }

    fn selector(&mut self) -> Parsed<Selector<'p>> {
        if let Some(b'"' | b'\'') = self.scanner.peek_token() {
            return self.scanner.string().map(Selector::Name);
        }
        if self.scanner.eat(b"*") {
            return Ok(Selector::Wildcard);
        }
        if self.scanner.eat(b"?") {
            return Ok(Selector::Filter(Box::new(self.nested(FILTER_NESTING, Self::any)?)));
        }
        let start = self.index()?;
        if !self.scanner.eat_token(b":") {
            return start
                .map(Selector::Index)
                .ok_or("expected a quoted name, an index, `*` or `?`");
        }
        let end = self.index()?;
        let step = if self.scanner.eat_token(b":") { self.index()? } else { None };
        Ok(Selector::Slice { start, end, step: step.unwrap_or(1) })
    }

    fn index(&mut self) -> Parsed<Option<i64>> {
        self.scanner.peek_token();
        match self.scanner.take_while(|byte| byte == b'-' || byte.is_ascii_digit()) {
            [] => Ok(None),
            digits => {
                let index = base::number::parse_i64(digits);
                let index = index.filter(|it| (-INDEX_MAX..=INDEX_MAX).contains(it));
                index.map(Some).ok_or("invalid index")
            }
        }
    }

    fn expect(&mut self, token: &[u8], otherwise: &'static str) -> Parsed<()> {
        self.scanner.eat_token(token).then_some(()).ok_or(otherwise)
    }

    fn nested<T>(&mut self, levels: usize, parse: fn(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.nesting += levels;
        if self.nesting > NESTING_MAX {
            return Err("too many filters or parentheses inside of each other");
        }
        parse(self).inspect(|_| self.nesting -= levels)
    }

    /// The rest of `(...)`.
    fn in_parentheses<T>(&mut self, parse: fn(&mut Self) -> Parsed<T>) -> Parsed<T> {
        let inner = self.nested(1, parse)?;
        self.expect(b")", "expected `)`").map(|()| inner)
    }

    fn any(&mut self) -> Parsed<Test<'p>> {
        self.list(b"||", Test::Any, |parser| parser.list(b"&&", Test::All, Self::test))
    }

    fn list(
        &mut self,
        operator: &[u8],
        join: fn(Vec<Test<'p>>) -> Test<'p>,
        parse: fn(&mut Self) -> Parsed<Test<'p>>,
    ) -> Parsed<Test<'p>> {
        let mut tests = vec![parse(self)?];
        while self.scanner.eat_token(operator) {
            tests.push(parse(self)?);
        }
        Ok(if tests.len() == 1 { tests.remove(0) } else { join(tests) })
    }

    fn test(&mut self) -> Parsed<Test<'p>> {
        let is_negated = self.scanner.eat_token(b"!");
        let is_whole = self.scanner.eat_token(b"match(");
        let test = if is_whole || self.scanner.eat(b"search(") {
            let (text, pattern) = self.in_parentheses(|parser| {
                let text = parser.operand()?;
                parser.expect(b",", "expected `,`")?;
                Ok((text, parser.operand()?))
            })?;
            Test::Matches { text, pattern, is_whole }
        } else if self.scanner.eat(b"(") {
            self.in_parentheses(Self::any)?
        } else if let Some(b'$' | b'@') = self.scanner.peek() {
            let query = self.query()?;
            match self.scanner.peek_token() {
                Some(b'=' | b'!' | b'<' | b'>') if !is_negated => {
                    self.comparison(singular(query)?)?
                }
                _ => Test::Exists(query),
            }
        } else if is_negated {
            return Err("expected a path or `(`");
        } else {
            let left = self.operand()?;
            self.comparison(left)?
        };
        Ok(if is_negated { Test::Not(Box::new(test)) } else { test })
    }

    fn comparison(&mut self, left: Operand<'p>) -> Parsed<Test<'p>> {
        let mut operators = ["==", "!=", "=~", "<=", ">=", "<", ">"].into_iter();
        let operator = operators.find(|it| self.scanner.eat_token(it.as_bytes()));
        let (operator, right) = (operator.ok_or("expected a comparison")?, self.operand()?);
        let or_equal = operator.ends_with('=');
        Ok(match operator {
            "==" => Test::Equal(left, right),
            "!=" => Test::Not(Box::new(Test::Equal(left, right))),
            "<" | "<=" => Test::Less { low: left, high: right, or_equal },
            ">" | ">=" => Test::Less { low: right, high: left, or_equal },
            _ => Test::Matches { text: left, pattern: right, is_whole: false },
        })
    }

    fn operand(&mut self) -> Parsed<Operand<'p>> {
        Ok(match self.scanner.peek_token() {
            Some(b'$' | b'@') => singular(self.query()?)?,
            Some(b'"' | b'\'') => {
                Operand::Literal(Packed::of(Json::String(&self.scanner.string()?)))
            }
            _ if self.scanner.eat(b"length(") => {
                Operand::Length(Box::new(self.in_parentheses(Self::operand)?))
            }
            _ if self.scanner.eat(b"count(") => Operand::Count(self.in_parentheses(Self::query)?),
            _ if self.scanner.eat(b"value(") => Operand::Value(self.in_parentheses(Self::query)?),
            _ => Operand::Literal(Packed::of(self.scanner.simple_value()?)),
        })
    }

    fn query(&mut self) -> Parsed<Query<'p>> {
        let mut query = Query { is_absolute: self.scanner.eat_token(b"$"), segments: Vec::new() };
        if !query.is_absolute && !self.scanner.eat(b"@") {
            return Err("expected `@` or `$`");
        }
        self.segments(&mut query.segments).map(|()| query)
    }
}

fn singular(query: Query<'_>) -> Parsed<Operand<'_>> {
    let is_singular = query.segments.iter().all(Segment::is_singular);
    is_singular
        .then_some(Operand::Value(query))
        .ok_or("only a path to a single value can be compared")
}
