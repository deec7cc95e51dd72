//! The functions in expressions. Source of their names and meanings: the page "Aggregations" of Redis' manual.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveDateTime, NaiveTime, Utc};

use super::expression::{is_true, number_of};
use crate::index::geo_distance;
use crate::record::point_of;
use crate::value::{Value, number_text};
use crate::{Result, error, text};

/// Of the arguments of one call.
const ARGUMENT_BYTES_MAX: usize = 16 << 20;
const DAY_SECONDS: i64 = 86_400;
const TIME_FORMAT_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) struct Function {
    pub(super) name: &'static str,
    pub(super) arguments: RangeInclusive<usize>,
    pub(super) call: fn(&[Value]) -> Result<Value>,
}

const fn function(
    name: &'static str,
    least: usize,
    most: usize,
    call: fn(&[Value]) -> Result<Value>,
) -> Function {
    Function { name, arguments: least..=most, call }
}

static FUNCTIONS: [Function; 31] = [
    function("abs", 1, 1, |it| math(it, f64::abs)),
    function("ceil", 1, 1, |it| math(it, f64::ceil)),
    function("exp", 1, 1, |it| math(it, f64::exp)),
    function("floor", 1, 1, |it| math(it, f64::floor)),
    function("log", 1, 1, |it| math(it, f64::ln)),
    function("log2", 1, 1, |it| math(it, f64::log2)),
    function("sqrt", 1, 1, |it| math(it, f64::sqrt)),
    function("to_number", 1, 1, |it| number_of(&it[0]).map(Value::Number)),
    function("exists", 1, 1, |it| Ok(Value::of_bool(!it[0].is_null()))),
    function("case", 3, 3, |it| Ok(it[if is_true(&it[0]) { 1 } else { 2 }].clone())),
    function("to_str", 1, 1, |it| Ok(Value::Text(shown(&it[0])))),
    function("upper", 1, 1, |it| Ok(of_text(&it[0], <[u8]>::to_ascii_uppercase))),
    function("lower", 1, 1, |it| Ok(of_text(&it[0], |text| text::lowercase(text).into_owned()))),
    function("strlen", 1, 1, |it| Ok(Value::Number(text_of(&it[0])?.len() as f64))),
    function("startswith", 2, 2, |it| {
        Ok(Value::of_bool(!it[0].is_null() && text_of(&it[0])?.starts_with(text_of(&it[1])?)))
    }),
    function("contains", 2, 2, contains),
    function("substr", 3, 3, substring),
    function("format", 1, usize::MAX, format),
    function("split", 1, 3, split),
    function("geodistance", 2, 4, geodistance),
    function("minute", 1, 1, |it| time(it, |at| at.timestamp() / 60 * 60)),
    function("hour", 1, 1, |it| time(it, |at| at.timestamp() / 3600 * 3600)),
    function("day", 1, 1, |it| time(it, |at| at.timestamp() / DAY_SECONDS * DAY_SECONDS)),
    function("month", 1, 1, |it| {
        time(it, |at| (at.timestamp() / DAY_SECONDS - i64::from(at.day0())) * DAY_SECONDS)
    }),
    function("dayofweek", 1, 1, |it| time(it, |at| at.weekday().num_days_from_sunday().into())),
    function("dayofmonth", 1, 1, |it| time(it, |at| at.day().into())),
    function("dayofyear", 1, 1, |it| time(it, |at| at.ordinal0().into())),
    function("monthofyear", 1, 1, |it| time(it, |at| at.month0().into())),
    function("year", 1, 1, |it| time(it, |at| at.year().into())),
    function("timefmt", 1, 2, format_time),
    function("parsetime", 2, 2, parse_time),
];

pub(super) fn find(name: &[u8]) -> Option<&'static Function> {
    FUNCTIONS.iter().find(|function| function.name.as_bytes().eq_ignore_ascii_case(name))
}

pub(super) fn check_length(bytes: usize) -> Result<()> {
    let too_long = || {
        error(format_args!(
            "the arguments of a function have at most {} MiB",
            ARGUMENT_BYTES_MAX >> 20
        ))
    };
    (bytes <= ARGUMENT_BYTES_MAX).then_some(()).ok_or_else(too_long)
}

fn math(arguments: &[Value], calculate: fn(f64) -> f64) -> Result<Value> {
    Ok(Value::Number(arguments[0].as_number().map_or(f64::NAN, calculate)))
}

/// `None` for a time before 1970, or after the year 9999.
fn time_of(value: &Value) -> Option<DateTime<Utc>> {
    let seconds = value.as_number().filter(|at| (0.0..253_402_300_800.0).contains(at))?;
    DateTime::from_timestamp(seconds as i64, 0)
}

fn time(arguments: &[Value], calculate: fn(DateTime<Utc>) -> i64) -> Result<Value> {
    Ok(time_of(&arguments[0]).map_or(Value::Null, |at| Value::Number(calculate(at) as f64)))
}

/// A format of strftime.
fn time_format(value: &Value) -> Result<Option<&str>> {
    let format = Some(text_of(value)?).filter(|format| format.len() <= TIME_FORMAT_BYTES_MAX);
    Ok(format.and_then(|format| str::from_utf8(format).ok()))
}

/// Null for a wrong time or format.
fn format_time(arguments: &[Value]) -> Result<Value> {
    let (format, mut text) =
        (arguments.get(1).map_or(Ok(Some("%FT%TZ")), time_format)?, String::new());
    let written =
        time_of(&arguments[0]).zip(format).map(|(at, it)| write!(text, "{}", at.format(it)));
    Ok(if written == Some(Ok(())) { Value::Text(text.into_bytes()) } else { Value::Null })
}

/// Null if the text does not fit the format. A date alone means midnight in UTC.
fn parse_time(arguments: &[Value]) -> Result<Value> {
    let parse = |(text, format)| {
        let midnight =
            |_| NaiveDate::parse_from_str(text, format).map(|it| it.and_time(NaiveTime::MIN));
        NaiveDateTime::parse_from_str(text, format).or_else(midnight).ok()
    };
    let at = str::from_utf8(text_of(&arguments[0])?)
        .ok()
        .zip(time_format(&arguments[1])?)
        .and_then(parse);
    Ok(at.map_or(Value::Null, |at| Value::Number(at.and_utc().timestamp() as f64)))
}

fn text_of(value: &Value) -> Result<&[u8]> {
    if let Value::Text(text) = value {
        Ok(text)
    } else {
        Err(error("Invalid type for argument: expected a string"))
    }
}

fn of_text(value: &Value, change: fn(&[u8]) -> Vec<u8>) -> Value {
    text_of(value).map_or(Value::Null, |text| Value::Text(change(text)))
}

fn shown(value: &Value) -> Vec<u8> {
    match value {
        Value::Text(text) => text.clone(),
        Value::Number(number) => number_text(*number),
        Value::Null | Value::List(_) => b"(null)".to_vec(),
    }
}

/// The number of places at which the second text begins in the first text.
fn contains(arguments: &[Value]) -> Result<Value> {
    let (text, part) = (text_of(&arguments[0])?, text_of(&arguments[1])?);
    check_length(text.len().saturating_mul(part.len()) / 256)?;
    let count = if part.is_empty() {
        text.len() + 1
    } else {
        text.windows(part.len()).filter(|it| *it == part).count()
    };
    Ok(Value::Number(count as f64))
}

/// A negative offset counts from the end. A negative length leaves that many bytes out at the end.
fn substring(arguments: &[Value]) -> Result<Value> {
    let (text, &[Value::Number(offset), Value::Number(length)]) =
        (text_of(&arguments[0])?, &arguments[1..])
    else {
        return Err(error("Invalid type for argument: expected a number"));
    };
    let (offset, length, all) = (offset.trunc(), length.trunc(), text.len() as f64);
    let start = if offset < 0.0 { all + offset } else { offset };
    let rest = if start < 0.0 { &[] } else { &text[start.min(all) as usize..] };
    let length = if length < 0.0 { rest.len() as f64 + length } else { length };
    Ok(Value::Text(rest[..(length as usize).min(rest.len())].to_vec()))
}

/// Each `%s` takes an argument.
fn format(arguments: &[Value]) -> Result<Value> {
    let (mut pattern, mut values, mut text) =
        (text_of(&arguments[0])?.iter(), arguments[1..].iter(), Vec::new());
    while let Some(&byte) = pattern.next() {
        match (byte == b'%').then(|| pattern.next()) {
            None | Some(Some(b'%')) => text.push(byte),
            Some(Some(b's')) => text.extend(shown(
                values.next().ok_or_else(|| error("Not enough arguments for format"))?,
            )),
            Some(_) => return Err(error("Unknown format specifier passed")),
        }
    }
    Ok(Value::Text(text))
}

/// `split(text, separators, stripped bytes)`
fn split(arguments: &[Value]) -> Result<Value> {
    if arguments[0].is_null() {
        return Ok(Value::Null);
    }
    let set = |at: usize, default: &[u8]| -> Result<[bool; 256]> {
        let bytes = arguments.get(at).map_or(Ok(default), text_of)?;
        let mut set = [false; 256];
        bytes.iter().for_each(|byte| set[usize::from(*byte)] = true);
        Ok(set)
    };
    let (separators, stripped) = (set(1, b",")?, set(2, b" ")?);
    let parts =
        text_of(&arguments[0])?.split(|byte| separators[usize::from(*byte)]).filter_map(|part| {
            let is_kept = |byte: &u8| !stripped[usize::from(*byte)];
            Some(Value::Text(
                part[part.iter().position(is_kept)?..=part.iter().rposition(is_kept)?].to_vec(),
            ))
        });
    Ok(Value::List(parts.take(1024).collect()))
}

/// Metres. A point is a text, or its longitude and latitude.
fn geodistance(mut arguments: &[Value]) -> Result<Value> {
    let mut point = || match arguments {
        [Value::Number(longitude), Value::Number(latitude), rest @ ..] => {
            arguments = rest;
            Some([*latitude, *longitude])
        }
        _ => point_of(text_of(arguments.split_off_first()?).ok()?).ok(),
    };
    let meters = point().zip(point()).map_or(f64::NAN, |(one, other)| geo_distance(one, other));
    Ok(Value::Number((meters * 100.0).round() / 100.0))
}
