//! The commands that set and remove values of any type.

use std::collections::HashMap;

use json::{Change, Condition, Document, Edit, Found, Json, Number, Packed, Precision};
use wire::effect::Effect;
use wire::resp::reply::ErrorReply;

use super::{NO_KEY, Target, check_enabled, commit, document_of};
use crate::data::keyspace::Class;
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

/// `JSON.SET key path value [NX | XX] [FPHA precision]`
pub(super) fn set(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (mut condition, mut precision, mut at) = (Condition::Always, None, 4);
    while at < args.len() {
        match condition {
            Condition::Always if args.is(at, "nx") => condition = Condition::IfMissing,
            Condition::Always if args.is(at, "xx") => condition = Condition::IfPresent,
            _ if args.is(at, "fpha") => {
                at += 1;
                precision =
                    Some(args.get(at).and_then(Precision::named).ok_or(ErrorReply::SYNTAX)?);
            }
            _ => return Err(ErrorReply::SYNTAX.into()),
        }
        at += 1;
    }
    let (target, mut value) = (Target::parse(args.get(2))?, Packed::parse(args.key(3))?);
    if let Some(precision) = precision {
        value = precision.round_arrays(&value)?;
    }
    write(cx, args.key(1), "json.set", |document| {
        json::set(document, &target.path, &value, condition)
    })
}

/// `JSON.MERGE key path patch`
pub(super) fn merge(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (target, patch) = (Target::parse(args.get(2))?, Packed::parse(args.key(3))?);
    write(cx, args.key(1), "json.merge", |document| json::merge(document, &target.path, &patch))
}

/// Replies OK, or null if `edit_of` makes no edit.
#[inline]
fn write(
    cx: &mut CommandContext<'_>,
    key: &[u8],
    event: &'static str,
    edit_of: impl FnOnce(Option<&Document>) -> Result<Option<Edit>, json::Error>,
) -> CmdResult {
    let document = document_of(cx.keys.peek_value(key))?;
    let Some(edit) = edit_of(document)? else {
        cx.reply.null();
        return Ok(());
    };
    let edit = edit.finish(document)?;
    if document.is_none() {
        check_enabled(cx)?;
    }
    commit(cx.keys, key, &edit, event)?;
    cx.reply.ok();
    Ok(())
}

/// `JSON.MSET key path value [key path value ...]`: all values are set, or none.
pub(super) fn mset(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.len() % 3 != 1 {
        return Err(ErrorReply::wrong_arity("json.mset").into());
    }
    // A later value for a key must see the earlier values. A copy of a document shares its memory.
    let (mut copies, mut edits) = (HashMap::<&[u8], Document>::new(), Vec::new());
    for at in (1..args.len()).step_by(3) {
        let (key, target) = (args.key(at), Target::parse(args.get(at + 1))?);
        let value = Packed::parse(args.key(at + 2))?;
        let old = match copies.remove(key) {
            Some(copy) => Some(copy),
            None => document_of(cx.keys.peek_value(key))?.cloned(),
        };
        let edit = json::set(old.as_ref(), &target.path, &value, Condition::Always)?;
        let edit = edit.ok_or_else(|| target.missing())?.finish(old.as_ref())?;
        let copy = match old {
            Some(mut copy) => {
                let bytes = if target.path.is_root() { 0 } else { copy.root().packed_bytes() };
                if cx.keys.is_too_large_to_edit(key, bytes) {
                    return Err(merge::Refusal::TooLarge.into());
                }
                copy.apply(&edit, &mut Vec::new()).map(|()| copy)?
            }
            None => check_enabled(cx).and_then(|()| Ok(Document::create(&edit)?))?,
        };
        copies.insert(key, copy);
        edits.push((key, edit));
    }
    drop(copies);
    cx.keys.check_room(edits.iter().map(|(_, edit)| edit.len()))?;
    edits.iter().try_for_each(|(key, edit)| commit(cx.keys, key, edit, "json.mset"))?;
    cx.reply.ok();
    Ok(())
}

/// `JSON.DEL key [path]`
pub(super) fn delete(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, target) = (args.key(1), Target::of(args, 2, 3)?);
    let count = match document_of(cx.keys.peek_value(key))? {
        None => 0,
        Some(_) if target.path.is_root() => {
            cx.keys.apply(Effect::Delete { key })?;
            cx.keys.notify(Class::Module, "json.del", key);
            1
        }
        Some(document) => {
            let (count, edit) =
                edit_outermost(document, target.path.find(document)?, |_| Some(Change::Remove))?;
            commit(cx.keys, key, &edit, "json.del")?;
            count
        }
    };
    cx.reply.count(count);
    Ok(())
}

/// `JSON.CLEAR key [path]`
pub(super) fn clear(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, target) = (args.key(1), Target::of(args, 2, 3)?);
    let document = document_of(cx.keys.peek_value(key))?.ok_or(NO_KEY)?;
    let empty = [
        Json::Array(json::Array::EMPTY),
        Json::Object(json::Object::EMPTY),
        Json::Number(Number::Integer(0)),
    ];
    let [array, object, zero] = &empty.map(Packed::of);
    let (count, edit) =
        edit_outermost(document, target.path.find(document)?, |value| match value {
            Json::Array(it) if !it.is_empty() => Some(Change::Set(array.as_bytes())),
            Json::Object(it) if !it.is_empty() => Some(Change::Set(object.as_bytes())),
            Json::Number(it) if it.as_float() != 0.0 => Some(Change::Set(zero.as_bytes())),
            _ => None,
        })?;
    commit(cx.keys, key, &edit, "json.clear")?;
    cx.reply.count(count);
    Ok(())
}

/// The number of changes, and their edit. A match inside of another match does not count.
fn edit_outermost<'c>(
    document: &Document,
    found: Vec<Found<'_>>,
    change_of: impl Fn(Json<'_>) -> Option<Change<'c>>,
) -> Result<(usize, Vec<u8>), Stop> {
    let (mut edit, mut count) = (Edit::default(), 0);
    for found in Found::outermost(found) {
        if let Some(change) = change_of(found.value) {
            edit.push(found.location(), change)?;
            count += 1;
        }
    }
    Ok((count, edit.finish(Some(document))?))
}
