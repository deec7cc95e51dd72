//! The expressions of APPLY and FILTER.

use std::cmp::Ordering;

use base::number::parse_double;

use super::Allowance;
use super::functions::{self, Function};
use crate::text::{is_separator, take_until};
use crate::value::{Fields, Value};
use crate::{Result, error, not_built, shown};

/// Bounds the depth of an expression, too.
const OPERANDS_MAX: usize = 512;

#[derive(Debug)]
pub(crate) enum Expression<'a> {
    Constant(Value),
    Property(&'a [u8]),
    Not(Box<Expression<'a>>),
    Binary(Operator, Box<[Expression<'a>; 2]>),
    Call(&'static Function, Vec<Expression<'a>>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operator {
    Or,
    And,
    Compare(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

/// Each operator with its precedence. A longer symbol comes before its beginning.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 1, Operator::Or),
    ("&&", 2, Operator::And),
    ("==", 3, Operator::Compare(Ordering::is_eq)),
    ("!=", 3, Operator::Compare(Ordering::is_ne)),
    ("<=", 3, Operator::Compare(Ordering::is_le)),
    (">=", 3, Operator::Compare(Ordering::is_ge)),
    ("<", 3, Operator::Compare(Ordering::is_lt)),
    (">", 3, Operator::Compare(Ordering::is_gt)),
    ("+", 4, Operator::Arithmetic(|a, b| a + b)),
    ("-", 4, Operator::Arithmetic(|a, b| a - b)),
    ("*", 5, Operator::Arithmetic(|a, b| a * b)),
    ("/", 5, Operator::Arithmetic(|a, b| a / b)),
    ("%", 5, Operator::Arithmetic(|a, b| a % b)),
    ("^", 6, Operator::Arithmetic(f64::powf)),
];

struct Parser<'a> {
    rest: &'a [u8],
    operands: usize,
}

impl<'a> Parser<'a> {
    fn syntax_error<T>(&self) -> Result<T> {
        Err(error(format_args!("Syntax error in an expression near `{}`", shown(self.rest))))
    }

    fn eat(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(token.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    /// An expression whose operators have at least this precedence.
    fn binary(&mut self, lowest: u8) -> Result<Expression<'a>> {
        let mut left = self.operand()?;
        while let Some((symbol, precedence, operator)) =
            OPERATORS.into_iter().find(|it| it.1 >= lowest && self.eat(it.0))
        {
            let right = self.binary(precedence + u8::from(symbol != "^"))?;
            left = Expression::Binary(operator, Box::new([left, right]));
        }
        Ok(left)
    }

    fn word(&mut self, is_inside: impl Fn(usize) -> bool) -> &'a [u8] {
        let length = (0..self.rest.len())
            .take_while(|at| !is_separator(self.rest[*at]) || is_inside(*at))
            .count();
        self.rest.split_off(..length).unwrap_or_default()
    }

    fn operand(&mut self) -> Result<Expression<'a>> {
        self.operands += 1;
        if self.operands > OPERANDS_MAX {
            return Err(error(format_args!("an expression has at most {OPERANDS_MAX} operands")));
        }
        if self.eat("(") {
            let inner = self.binary(0)?;
            return if self.eat(")") { Ok(inner) } else { self.syntax_error() };
        } else if self.eat("!") {
            return Ok(Expression::Not(Box::new(self.operand()?)));
        } else if self.eat("@") {
            return Ok(Expression::Property(self.word(|_| false)));
        } else if let Some(quote) = ["\"", "'"].into_iter().find(|it| self.eat(it)) {
            let text = take_until(&mut self.rest, |byte| byte == quote.as_bytes()[0]).into_owned();
            return if self.eat(quote) {
                Ok(Expression::Constant(Value::Text(text)))
            } else {
                self.syntax_error()
            };
        }
        let all = self.rest;
        let is_signed = |at: usize| {
            at == 0 || all[at - 1].eq_ignore_ascii_case(&b'e') && !all[0].is_ascii_alphabetic()
        };
        let word = self.word(|at| all[at] == b'.' || b"+-".contains(&all[at]) && is_signed(at));
        match (parse_double(word), word) {
            (Some(number), _) => Ok(Expression::Constant(Value::Number(number))),
            (_, b"-") => {
                let operands = [Expression::Constant(Value::Number(-1.0)), self.operand()?];
                Ok(Expression::Binary(Operator::Arithmetic(|a, b| a * b), Box::new(operands)))
            }
            _ if word.eq_ignore_ascii_case(b"NULL") => Ok(Expression::Constant(Value::Null)),
            (_, [_, ..]) if self.eat("(") => self.call(word),
            _ => self.syntax_error(),
        }
    }

    fn call(&mut self, name: &[u8]) -> Result<Expression<'a>> {
        let function = functions::find(name)
            .ok_or_else(|| not_built(format_args!("the function `{}`", shown(name))))?;
        let mut arguments = Vec::new();
        while !self.eat(")") {
            if !arguments.is_empty() && !self.eat(",") {
                return self.syntax_error();
            }
            arguments.push(self.binary(0)?);
        }
        if !function.arguments.contains(&arguments.len()) {
            return Err(error(format_args!(
                "Invalid number of arguments for function `{}`",
                function.name
            )));
        }
        Ok(Expression::Call(function, arguments))
    }
}

impl<'a> Expression<'a> {
    pub(crate) fn parse(text: &'a [u8]) -> Result<Expression<'a>> {
        let mut parser = Parser { rest: text, operands: 0 };
        let expression = parser.binary(0)?;
        if parser.rest.trim_ascii().is_empty() { Ok(expression) } else { parser.syntax_error() }
    }

    pub(crate) fn properties(&self) -> Vec<&'a [u8]> {
        match self {
            Expression::Constant(_) => Vec::new(),
            Expression::Property(name) => vec![name],
            Expression::Not(inner) => inner.properties(),
            Expression::Binary(_, operands) => {
                operands.iter().flat_map(Expression::properties).collect()
            }
            Expression::Call(_, arguments) => {
                arguments.iter().flat_map(Expression::properties).collect()
            }
        }
    }

    /// For the FILTER of an index. An error counts as false.
    pub(crate) fn holds_for(&self, row: &Fields) -> bool {
        self.holds(row, &mut Allowance::new(&|| false)) == Ok(true)
    }

    pub(super) fn holds(&self, row: &Fields, allowance: &mut Allowance<'_>) -> Result<bool> {
        self.value(row, allowance).map(|value| is_true(&value))
    }

    pub(super) fn value(&self, row: &Fields, allowance: &mut Allowance<'_>) -> Result<Value> {
        let value = match self {
            Expression::Constant(value) => value.clone(),
            Expression::Property(name) => row.get(name).clone(),
            Expression::Not(inner) => Value::of_bool(!inner.holds(row, allowance)?),
            Expression::Binary(operator, operands) => match (operator, &**operands) {
                (Operator::Or, [a, b]) => {
                    Value::of_bool(a.holds(row, allowance)? || b.holds(row, allowance)?)
                }
                (Operator::And, [a, b]) => {
                    Value::of_bool(a.holds(row, allowance)? && b.holds(row, allowance)?)
                }
                (Operator::Compare(test), [a, b]) => Value::of_bool(compare(
                    *test,
                    &a.value(row, allowance)?,
                    &b.value(row, allowance)?,
                )?),
                (Operator::Arithmetic(calculate), [a, b]) => {
                    match (a.value(row, allowance)?, b.value(row, allowance)?) {
                        (Value::Null, _) | (_, Value::Null) => Value::Null,
                        (a, b) => Value::Number(calculate(number_of(&a)?, number_of(&b)?)),
                    }
                }
            },
            Expression::Call(function, arguments) => {
                let (mut values, mut bytes) = (Vec::new(), 0);
                for argument in arguments {
                    values.push(argument.value(row, allowance)?);
                    bytes += values.last().map_or(0, Value::bytes);
                    functions::check_length(bytes)?;
                }
                (function.call)(&values)?
            }
        };
        allowance.work(value.bytes()).map(|()| value)
    }
}

pub(super) fn is_true(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Number(number) => *number != 0.0,
        Value::Text(text) => !text.is_empty(),
        Value::List(values) => !values.is_empty(),
    }
}

pub(super) fn number_of(value: &Value) -> Result<f64> {
    value.as_number().ok_or_else(|| error("Could not convert value to a number"))
}

/// A text beside a number counts as a number. Values of other kinds are only unequal.
fn compare(test: fn(Ordering) -> bool, a: &Value, b: &Value) -> Result<bool> {
    let is_equality = test(Ordering::Less) == test(Ordering::Greater);
    match (a, b) {
        (Value::Null, Value::Null)
        | (Value::Text(_), Value::Text(_))
        | (Value::List(_), Value::List(_)) => Ok(test(a.cmp(b))),
        _ => match a.as_number().zip(b.as_number()) {
            Some((a, b)) => Ok(test(a.partial_cmp(&b).unwrap_or(Ordering::Equal))),
            None if is_equality || a.is_null() || b.is_null() => {
                Ok(is_equality && test(Ordering::Less))
            }
            None => Err(error("Error converting string to a number")),
        },
    }
}
