//! The commands on arrays.

use std::cell::Cell;

use json::{Array, Change, Json, Packed, REPLY_BYTES_MAX};
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::{Target, change_each, read_each, write_count};
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

const OUT_OF_BOUNDS: ErrorReply = ErrorReply::new("ERR index out of bounds");
/// The packed bytes that one JSON.ARRINDEX may search, in all matches together.
const SEARCHED_BYTES_MAX: usize = 2 * json::DOCUMENT_BYTES_MAX;

fn as_array(value: Json<'_>) -> Option<Array<'_>> {
    if let Json::Array(array) = value { Some(array) } else { None }
}

/// A negative index counts from the end. The result may lie outside of the array.
fn from_start(index: i64, length: usize) -> i64 {
    if index < 0 { index + length as i64 } else { index }
}

/// `JSON.ARRLEN key [path]`
pub(super) fn length(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let length = |value: Json<'_>| as_array(value).map(Array::len);
    read_each(cx, (args.key(1), &Target::of(args, 2, 3)?), "array", length, write_count)
}

/// `JSON.ARRINDEX key path value [start [stop]]`. `stop` is left out of the search, and 0 means the end.
pub(super) fn index(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (target, wanted) = (Target::of(args, 2, 6)?, Packed::parse(args.key(3))?);
    let bound = |at: usize| if at < args.len() { args.int(at) } else { Ok(0) };
    let (start, stop, searched) = (bound(4)?, bound(5)?, Cell::new(0));
    let find = |value: Json<'_>| {
        let (array, length) = as_array(value).map(|array| (array, array.len()))?;
        searched.set(searched.get() + value.packed_bytes());
        let clamp = |index: i64| from_start(index, length).clamp(0, length as i64) as usize;
        let (start, stop) = (clamp(start), if stop == 0 { length } else { clamp(stop) });
        let count =
            if searched.get() > SEARCHED_BYTES_MAX { 0 } else { stop.saturating_sub(start) };
        let found = array.iter_from(start).take(count).position(|it| it == wanted.value());
        Some(found.map_or(-1, |at| (start + at) as i64))
    };
    read_each(cx, (args.key(1), &target), "array", find, |reply, index| reply.integer(index))?;
    if searched.get() > SEARCHED_BYTES_MAX { Err(json::Error::TooMuchWork.into()) } else { Ok(()) }
}

/// `JSON.ARRAPPEND key path value [value ...]`
pub(super) fn append(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    insert_at(cx, args, None, "json.arrappend")
}

/// `JSON.ARRINSERT key path index value [value ...]`
pub(super) fn insert(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    insert_at(cx, args, Some(args.int(3)?), "json.arrinsert")
}

fn insert_at(
    cx: &mut CommandContext<'_>,
    args: &Args<'_>,
    index: Option<i64>,
    event: &'static str,
) -> CmdResult {
    let (target, first) = (Target::parse(args.get(2))?, 3 + usize::from(index.is_some()));
    let mut elements = Vec::new();
    for text in args.iter_from(first) {
        elements.extend_from_slice(Packed::parse(text)?.as_bytes());
    }
    let lengths = change_each(cx.keys, (args.key(1), &target), ("array", event), |edit, found| {
        let Some(length) = as_array(found.value).map(Array::len) else { return Ok(None) };
        let at = index.map_or(Some(length), |it| usize::try_from(from_start(it, length)).ok());
        let at = at.filter(|at| *at <= length).ok_or(OUT_OF_BOUNDS)?;
        edit.push(found.location(), Change::Insert { at, elements: &elements })?;
        Ok(Some(length + args.len() - first))
    })?;
    target.reply(&mut cx.reply, lengths, write_count);
    Ok(())
}

/// `JSON.ARRPOP key [path [index]]`. An index outside of the array means the nearer end.
pub(super) fn pop(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (target, mut bytes) = (Target::of(args, 2, 4)?, 0);
    let index = if args.len() > 3 { args.int(3)? } else { -1 };
    let names = ("array", "json.arrpop");
    let texts = change_each(cx.keys, (args.key(1), &target), names, |edit, found| {
        let Some(array) = as_array(found.value) else { return Ok(None) };
        let at = from_start(index, array.len()).min(array.len() as i64 - 1).max(0) as usize;
        let Some(text) = array.get(at).map(Json::text) else { return Ok(Some(None)) };
        bytes += text.len();
        if bytes > REPLY_BYTES_MAX {
            return Err(Stop::from(json::Error::TooLong));
        }
        edit.remove_element(found.location(), at)?;
        Ok(Some(Some(text)))
    })?;
    let write = |reply: &mut ReplyWriter<'_>, text: Vec<u8>| reply.bulk(&text);
    target.reply(&mut cx.reply, texts.into_iter().map(Option::flatten).collect(), write);
    Ok(())
}

/// `JSON.ARRTRIM key path start stop`. `stop` is kept, too.
pub(super) fn trim(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (target, start, stop) = (Target::parse(args.get(2))?, args.int(3)?, args.int(4)?);
    let names = ("array", "json.arrtrim");
    let lengths = change_each(cx.keys, (args.key(1), &target), names, |edit, found| {
        let Some(length) = as_array(found.value).map(Array::len) else { return Ok(None) };
        let start = from_start(start, length).clamp(0, length as i64) as usize;
        let end = from_start(stop, length).saturating_add(1).clamp(0, length as i64) as usize;
        let count = end.saturating_sub(start);
        if count < length {
            edit.push(found.location(), Change::Keep { start, count })?;
        }
        Ok(Some(count))
    })?;
    target.reply(&mut cx.reply, lengths, write_count);
    Ok(())
}
