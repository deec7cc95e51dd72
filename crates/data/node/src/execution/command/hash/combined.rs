//! HSETEX, HGETEX and HGETDEL: fields are written or read, and get a deadline or are deleted in the same command.

use std::collections::BTreeSet;

use store::hash::Visible;
use wire::effect::{Effect, Expiry};
use wire::resp::reply::ReplyWriter;

use super::expiry::{expire_at, persist};
use super::options::{self, SetFields};
use crate::execution::command::element::element_or_null;
use crate::execution::command::{Args, CmdResult, CommandContext};

pub(super) fn hsetex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    let SetFields { key_exists, fields_exist, expiry, pairs } = options::of_set(args, cx.keys)?;
    let mut seen = BTreeSet::new();
    let fields: Vec<&[u8]> =
        pairs.iter().copied().step_by(2).filter(|field| seen.insert(*field)).collect();
    cx.keys.settle_fields(key, fields.iter().copied());
    let hash = cx.keys.peek_hash(key)?;
    // Outer `None`: the field is missing. Inner `None`: the field has no deadline.
    let old = || fields.iter().map(|field| hash?.deadline(field));
    let is_allowed = key_exists.is_none_or(|wanted| hash.is_some() == wanted)
        && fields_exist.is_none_or(|wanted| old().all(|it| it.is_some() == wanted));
    if is_allowed {
        let effect = match expiry == Expiry::Keep {
            true => cx.keys.keeping_deadlines(key, pairs),
            false => Effect::HashSet { key, pairs },
        };
        cx.keys.apply_to_hash("hset", key, &effect)?;
        if let Expiry::At(deadline) = expiry {
            expire_at(cx.keys, key, fields, deadline)?;
        }
    }
    cx.reply.integer(i64::from(is_allowed));
    Ok(())
}

pub(super) fn hgetex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    // A read: the key counts as used, also if no deadline changes.
    cx.keys.hash(key)?;
    let (expiry, fields) = options::of_get(args, cx.keys)?;
    cx.keys.settle_fields(key, fields.iter().copied());
    let deletes = matches!(expiry, Expiry::At(deadline) if cx.keys.is_past(deadline));
    let hash = cx.keys.peek_hash(key)?;
    let mut found = reply_values(&mut cx.reply, hash, fields, deletes);
    match expiry {
        Expiry::Keep => {}
        Expiry::At(deadline) => expire_at(cx.keys, key, found, deadline)?,
        Expiry::Clear => {
            found.retain(|field| hash.and_then(|hash| hash.deadline(field)?).is_some());
            persist(cx.keys, key, found)?;
        }
    }
    Ok(())
}

pub(super) fn hgetdel(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    cx.keys.peek_hash(key)?;
    let fields = options::only_fields(args)?;
    cx.keys.settle_fields(key, fields.iter().copied());
    let fields = reply_values(&mut cx.reply, cx.keys.peek_hash(key)?, fields, true);
    if !fields.is_empty() {
        cx.keys.apply_to_hash("hdel", key, &Effect::HashDelete { key, fields })?;
    }
    Ok(())
}

/// Replies with the values, and returns each field that exists once. If the command `deletes`, a repeated field reads as missing.
fn reply_values<'a>(
    reply: &mut ReplyWriter<'_>,
    hash: Option<Visible<'_>>,
    mut fields: Vec<&'a [u8]>,
    deletes: bool,
) -> Vec<&'a [u8]> {
    let mut found = BTreeSet::new();
    reply.array(fields.len());
    fields.retain(|field| {
        let value = hash.and_then(|hash| hash.get(field));
        let is_first = value.is_some() && found.insert(*field);
        element_or_null(reply, value.filter(|_| is_first || !deletes));
        is_first
    });
    fields
}
