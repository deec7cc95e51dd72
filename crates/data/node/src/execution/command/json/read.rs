//! The commands that read values of any type, and objects.

use json::{Document, Json, Number, Printer, REPLY_BYTES_MAX, Style};
use wire::resp::reply::{Protocol, ReplyWriter};

use super::{Target, document_of, read_each, write_count};
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

/// `JSON.GET key [INDENT text] [NEWLINE text] [SPACE text] [path ...]`
pub(super) fn get(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (mut style, mut at) = (Style::default(), 2);
    let (mut first, mut others) = (None, Vec::new());
    while let Some(word) = args.get(at) {
        let option = match word {
            [b'$' | b'.', ..] => None,
            _ if at + 1 == args.len() => None,
            _ if args.is(at, "indent") => Some(&mut style.indent),
            _ if args.is(at, "newline") => Some(&mut style.newline),
            _ if args.is(at, "space") => Some(&mut style.space),
            _ => None,
        };
        match option {
            Some(option) => (*option, at) = (args.key(at + 1), at + 1),
            // Older clients send this option, which has no effect.
            None if args.is(at, "noescape") => {}
            None if first.is_none() => first = Some(word),
            None => others.push(Target::parse(Some(word))?),
        }
        at += 1;
    }
    let first = Target::parse(first)?;
    let Some(document) = document_of(cx.keys.value(args.key(1)))? else {
        cx.reply.null();
        return Ok(());
    };
    if !others.is_empty() {
        others.insert(0, first);
        return get_several(&mut cx.reply, document, &others, style);
    }
    if print(&mut cx.reply, document, &first, style)? { Ok(()) } else { Err(first.missing()) }
}

/// Writes the matches of one path. Returns `false`, and writes nothing, if an older path has no match.
#[inline]
fn print(
    reply: &mut ReplyWriter<'_>,
    document: &Document,
    target: &Target<'_>,
    style: Style<'_>,
) -> Result<bool, Stop> {
    let (only, all);
    let values = if target.path.is_singular() {
        only = target.path.only_value(document, |_| ());
        only.as_slice()
    } else {
        all = target.path.values(document)?;
        &all[..]
    };
    let mut text = Vec::with_capacity(values.first().map_or(0, |it| it.packed_bytes() * 3 / 2) + 8);
    let mut printer = Printer::new(&mut text, style);
    match (target.path.is_legacy, values.first()) {
        (true, None) => return Ok(false),
        (true, Some(value)) => printer.value(*value),
        (false, _) => printer.array(values.iter().copied()),
    }
    printer.finish()?;
    reply.bulk(&text);
    Ok(true)
}

/// An object with a member for each path. One path with `$` makes all members lists.
fn get_several(
    reply: &mut ReplyWriter<'_>,
    document: &Document,
    targets: &[Target<'_>],
    style: Style<'_>,
) -> CmdResult {
    const PATHS_MAX: usize = 1024;
    if targets.len() > PATHS_MAX {
        return Err(Stop::Error(format!("ERR JSON.GET takes at most {PATHS_MAX} paths").into()));
    }
    let is_legacy = targets.iter().all(|target| target.path.is_legacy);
    let (mut members, mut matches) = (Vec::new(), 0);
    for target in targets {
        let values = target.path.values(document)?;
        matches += values.len();
        if is_legacy && values.is_empty() {
            return Err(target.missing());
        } else if matches * size_of::<Json<'_>>() > REPLY_BYTES_MAX {
            return Err(json::Error::TooLong.into());
        } else if members.iter().all(|(text, _)| *text != target.text) {
            members.push((target.text, values));
        }
    }
    let mut text = Vec::new();
    let mut printer = Printer::new(&mut text, style);
    printer.object(members.into_iter(), |printer, values| match is_legacy {
        true => printer.value(values[0]),
        false => printer.array(values.into_iter()),
    });
    printer.finish()?;
    reply.bulk(&text);
    Ok(())
}

/// `JSON.MGET key [key ...] path`
pub(super) fn mget(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let target = Target::parse(args.get(args.len() - 1))?;
    cx.reply.array(args.len() - 2);
    let start = cx.reply.buffer().len();
    for at in 1..args.len() - 1 {
        match document_of(cx.keys.value(args.key(at))) {
            Ok(Some(document)) if print(&mut cx.reply, document, &target, Style::default())? => {}
            _ => cx.reply.null(),
        }
        check_length(&mut cx.reply, start)?;
    }
    Ok(())
}

/// A path can name one value many times.
fn check_length(reply: &mut ReplyWriter<'_>, start: usize) -> CmdResult {
    if reply.buffer().len() - start > REPLY_BYTES_MAX {
        Err(json::Error::TooLong.into())
    } else {
        Ok(())
    }
}

/// `JSON.TYPE key [path]`. In RESP3, Redis puts the reply into one more array.
pub(super) fn type_name(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let target = Target::of(args, 2, 3)?;
    let document = document_of(cx.keys.value(args.key(1)))?;
    if cx.reply.protocol() == Protocol::Resp3 {
        cx.reply.array(1);
    }
    let Some(document) = document else {
        cx.reply.null();
        return Ok(());
    };
    let values = first_if_legacy(&target, document)?;
    let names = values.into_iter().map(|value| Some(value.type_name())).collect();
    target.reply(&mut cx.reply, names, |reply, name| reply.bulk(name.as_bytes()));
    Ok(())
}

fn first_if_legacy<'a>(
    target: &'a Target<'_>,
    document: &'a Document,
) -> Result<Vec<Json<'a>>, Stop> {
    let mut values = target.path.values(document)?;
    values.truncate(if target.path.is_legacy { 1 } else { usize::MAX });
    Ok(values)
}

/// `JSON.DEBUG MEMORY key [path]`
pub(super) fn memory(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, target) = (args.key(2), Target::of(args, 3, 4)?);
    if cx.keys.peek_value(key).is_none() {
        let nothing = Vec::from_iter(target.path.is_legacy.then_some(Some(0)));
        target.reply(&mut cx.reply, nothing, write_count);
        return Ok(());
    }
    read_each(cx, (key, &target), "a value", |value| Some(value.memory_bytes()), write_count)
}

/// `JSON.OBJLEN key [path]`
pub(super) fn object_length(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let length = |value: Json<'_>| if let Json::Object(it) = value { Some(it.len()) } else { None };
    read_each(cx, (args.key(1), &Target::of(args, 2, 3)?), "object", length, write_count)
}

/// `JSON.OBJKEYS key [path]`
pub(super) fn object_keys(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (protocol, bytes) = (cx.reply.protocol(), std::cell::Cell::new(0));
    let names = |value: Json<'_>| {
        let Json::Object(object) = value else { return None };
        let mut text = Vec::new();
        if bytes.get() <= REPLY_BYTES_MAX {
            let mut reply = ReplyWriter::new(&mut text, protocol);
            reply.array(object.len());
            object.iter().for_each(|(name, _)| reply.bulk(name));
        }
        bytes.set(bytes.get() + text.len());
        Some(text)
    };
    let write = |reply: &mut ReplyWriter<'_>, text: Vec<u8>| reply.buffer().extend(text);
    read_each(cx, (args.key(1), &Target::of(args, 2, 3)?), "object", names, write)?;
    if bytes.get() > REPLY_BYTES_MAX { Err(json::Error::TooLong.into()) } else { Ok(()) }
}

/// `JSON.RESP key [path]`
pub(super) fn resp(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let target = Target::of(args, 2, 3)?;
    let Some(document) = document_of(cx.keys.value(args.key(1)))? else {
        cx.reply.null();
        return Ok(());
    };
    let (values, start) = (first_if_legacy(&target, document)?, cx.reply.buffer().len());
    match (target.path.is_legacy, values.len()) {
        (true, 0) => return Err(target.missing()),
        (true, _) => {}
        (false, count) => cx.reply.array(count),
    }
    values.into_iter().try_for_each(|value| {
        write_nested(&mut cx.reply, value);
        check_length(&mut cx.reply, start)
    })
}

fn write_nested(reply: &mut ReplyWriter<'_>, value: Json<'_>) {
    match value {
        Json::Null => reply.null(),
        Json::Bool(is_true) => reply.simple(if is_true { "true" } else { "false" }),
        Json::Number(number) => write_number(reply, number),
        Json::String(text) => reply.bulk(text),
        Json::Array(array) => {
            reply.array(1 + array.len());
            reply.simple("[");
            array.iter().for_each(|element| write_nested(reply, element));
        }
        Json::Object(object) => {
            reply.array(1 + 2 * object.len());
            reply.simple("{");
            for (name, member) in object.iter() {
                reply.bulk(name);
                write_nested(reply, member);
            }
        }
    }
}

pub(super) fn write_number(reply: &mut ReplyWriter<'_>, number: Number) {
    match number {
        Number::Integer(integer) => reply.integer(integer),
        other => reply.double_text(&base::number::format_double(other.as_float())),
    }
}
