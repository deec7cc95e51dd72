//! The commands on strings, numbers and booleans.

use json::{Change, Json, Number, Packed, Printer, Style};
use wire::resp::reply::{ErrorReply, Protocol};

use super::read::write_number;
use super::{Target, change_each, read_each, write_count};
use crate::execution::command::{Args, CmdResult, CommandContext};

const NO_STRING: ErrorReply =
    ErrorReply::new("ERR the value to append must be a JSON string, with its quotes");
const NO_NUMBER: ErrorReply = ErrorReply::new("ERR bad input number");
const NOT_FINITE: ErrorReply = ErrorReply::new("ERR result is not a number");

/// `JSON.STRLEN key [path]`
pub(super) fn length(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let length = |value: Json<'_>| if let Json::String(it) = value { Some(it.len()) } else { None };
    read_each(cx, (args.key(1), &Target::of(args, 2, 3)?), "string", length, write_count)
}

/// `JSON.STRAPPEND key [path] value`
pub(super) fn append(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let target = if args.len() == 3 { Target::parse(None)? } else { Target::of(args, 2, 4)? };
    let more = Packed::parse(args.key(args.len() - 1))?;
    let Json::String(more) = more.value() else { return Err(NO_STRING.into()) };
    let names = ("string", "json.strappend");
    let lengths = change_each(cx.keys, (args.key(1), &target), names, |edit, found| {
        let Json::String(text) = found.value else { return Ok(None) };
        edit.push(found.location(), Change::Append(more))?;
        Ok(Some(text.len() + more.len()))
    })?;
    target.reply(&mut cx.reply, lengths, write_count);
    Ok(())
}

/// `JSON.TOGGLE key [path]`
pub(super) fn toggle(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (target, names) = (Target::of(args, 2, 3)?, ("boolean", "json.toggle"));
    let values = change_each(cx.keys, (args.key(1), &target), names, |edit, found| {
        let Json::Bool(was_true) = found.value else { return Ok(None) };
        edit.push(found.location(), Change::Set(Packed::of(Json::Bool(!was_true)).as_bytes()))?;
        Ok(Some(!was_true))
    })?;
    target.reply(&mut cx.reply, values, |reply, is_true| match target.path.is_legacy {
        true => reply.bulk(&Json::Bool(is_true).text()),
        false => reply.integer(is_true.into()),
    });
    Ok(())
}

/// `JSON.NUMINCRBY key path number`
pub(super) fn increment(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    calculate(cx, args, "json.numincrby", i128::checked_add, |a, b| a + b)
}

/// `JSON.NUMMULTBY key path number`
pub(super) fn multiply(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    calculate(cx, args, "json.nummultby", i128::checked_mul, |a, b| a * b)
}

/// `JSON.NUMPOWBY key path number`
pub(super) fn raise(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    calculate(cx, args, "json.numpowby", |a, b| a.checked_pow(b.try_into().ok()?), f64::powf)
}

/// Two integers give an integer, unless the result needs more than 64 bits.
fn calculate(
    cx: &mut CommandContext<'_>,
    args: &Args<'_>,
    event: &'static str,
    exact: fn(i128, i128) -> Option<i128>,
    rounded: fn(f64, f64) -> f64,
) -> CmdResult {
    let (target, operand) = (Target::parse(args.get(2))?, Packed::parse(args.key(3))?);
    let Json::Number(operand) = operand.value() else { return Err(NO_NUMBER.into()) };
    let numbers =
        change_each(cx.keys, (args.key(1), &target), ("number", event), |edit, found| {
            let Json::Number(old) = found.value else { return Ok(None) };
            let integer = old.as_integer().zip(operand.as_integer()).and_then(|(a, b)| exact(a, b));
            let float =
                Some(rounded(old.as_float(), operand.as_float())).filter(|it| it.is_finite());
            let new = integer
                .and_then(Number::of_integer)
                .or(float.map(Number::Float))
                .ok_or(NOT_FINITE)?;
            edit.push(found.location(), Change::Set(Packed::of(Json::Number(new)).as_bytes()))?;
            Ok(Some(new))
        })?;
    // RESP3 has a list for both kinds of path, and RESP2 has JSON text.
    if cx.reply.protocol() == Protocol::Resp3 {
        cx.reply.array(numbers.len());
        for number in numbers {
            match number {
                Some(number) => write_number(&mut cx.reply, number),
                None => cx.reply.null(),
            }
        }
        return Ok(());
    }
    let mut text = Vec::new();
    let mut printer = Printer::new(&mut text, Style::default());
    match numbers.iter().flatten().next_back() {
        Some(last) if target.path.is_legacy => printer.value(Json::Number(*last)),
        _ => printer.array(numbers.iter().map(|it| it.map_or(Json::Null, Json::Number))),
    }
    cx.reply.bulk(&text);
    Ok(())
}
