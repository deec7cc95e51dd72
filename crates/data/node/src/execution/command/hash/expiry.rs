//! Expiry of the fields of a hash: HEXPIRE, HTTL, HPERSIST and their relatives, as in Redis 7.4.
//!
//! ```text
//!   HPEXPIRE key ms [NX|XX|GT|LT] FIELDS n field ...   -> for each: -2 no field, 0 not met, 1 set, 2 deleted at once
//!   HPTTL    key                  FIELDS n field ...   -> for each: -2 no field, -1 no expiry, or the time
//!   HPERSIST key                  FIELDS n field ...   -> for each: -2 no field, -1 no expiry, 1 persisted
//! ```

use std::collections::BTreeSet;

use base::UnixMs;
use wire::effect::Effect;

use super::options;
use crate::basics::clock::Times;
use crate::data::keyspace::{Applied, Keyspace};
use crate::execution::command::expiry::Unit;
use crate::execution::command::{Args, CmdResult, CommandContext};

const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const CONDITION_NOT_MET: i64 = 0;
const DONE: i64 = 1;
const DELETED: i64 = 2;

// --- setting

pub(super) fn hexpire(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    expire(cx, args, Unit::Seconds, "hexpire")
}

pub(super) fn hpexpire(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    expire(cx, args, Unit::Milliseconds, "hpexpire")
}

pub(super) fn hexpireat(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    expire(cx, args, Unit::UnixSeconds, "hexpireat")
}

pub(super) fn hpexpireat(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    expire(cx, args, Unit::UnixMilliseconds, "hpexpireat")
}

fn expire(cx: &mut CommandContext<'_>, args: &Args<'_>, unit: Unit, name: &str) -> CmdResult {
    let key = args.key(1);
    cx.keys.peek_hash(key)?;
    let deadline = options::deadline(args.int(2)?, unit, cx.keys, name)?;
    let (condition, fields) = options::of_expire(args, cx.keys)?;
    cx.keys.settle_fields(key, fields.iter().copied());
    let is_past = cx.keys.is_past(deadline);
    // A field may stand there twice: the second time it meets what the first has made of it.
    let (mut planned, mut planned_once) = (Vec::new(), BTreeSet::new());
    let mut replies = Vec::with_capacity(fields.len());
    let hash = cx.keys.peek_hash(key)?;
    for field in fields {
        let old = match hash.and_then(|hash| hash.deadline(field)) {
            Some(_) if planned_once.contains(field) => (!is_past).then_some(Some(deadline)),
            old => old,
        };
        replies.push(match old {
            None => NO_FIELD,
            Some(old) if !condition.allows(old, deadline) => CONDITION_NOT_MET,
            Some(_) => {
                if planned_once.insert(field) {
                    planned.push(field);
                }
                if is_past { DELETED } else { DONE }
            }
        });
    }
    expire_at(cx.keys, key, planned, deadline)?;
    reply_all(cx, &replies);
    Ok(())
}

/// Gives fields that exist a deadline, or deletes them if that has passed.
pub(super) fn expire_at(
    keys: &mut Keyspace,
    key: &[u8],
    fields: Vec<&[u8]>,
    deadline: UnixMs,
) -> Applied<()> {
    if !fields.is_empty() && keys.is_past(deadline) {
        keys.expire_fields_now(key, fields)?;
    } else if !fields.is_empty() {
        let fields = fields.into_iter().map(|field| (deadline, field)).collect();
        keys.apply_to_hash("hexpire", key, &Effect::HashExpire { key, fields })?;
    }
    Ok(())
}

fn reply_all(cx: &mut CommandContext<'_>, replies: &[i64]) {
    cx.reply.array(replies.len());
    replies.iter().for_each(|reply| cx.reply.integer(*reply));
}

// --- asking

pub(super) fn httl(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    time(cx, args, Unit::Seconds)
}

pub(super) fn hpttl(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    time(cx, args, Unit::Milliseconds)
}

pub(super) fn hexpiretime(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    time(cx, args, Unit::UnixSeconds)
}

pub(super) fn hpexpiretime(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    time(cx, args, Unit::UnixMilliseconds)
}

fn time(cx: &mut CommandContext<'_>, args: &Args<'_>, unit: Unit) -> CmdResult {
    let times = cx.keys.times();
    let hash = cx.keys.hash(args.key(1))?;
    let replies = options::only_fields(args)?.into_iter().map(|field| {
        match hash.and_then(|hash| hash.deadline(field)) {
            None => NO_FIELD,
            Some(None) => NO_EXPIRY,
            Some(Some(deadline)) => shown(deadline, unit, times),
        }
    });
    let replies: Vec<i64> = replies.collect();
    reply_all(cx, &replies);
    Ok(())
}

/// A deadline as a reply says it.
fn shown(deadline: UnixMs, unit: Unit, times: Times) -> i64 {
    let (left, unix) = (deadline.0.saturating_sub(times.now.0), times.to_system(deadline).0);
    let shown = match unit {
        Unit::Seconds => left.div_ceil(1000),
        Unit::Milliseconds => left,
        Unit::UnixSeconds => unix.div_ceil(1000),
        Unit::UnixMilliseconds => unix,
    };
    shown.cast_signed()
}

// --- HPERSIST

pub(super) fn hpersist(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    let hash = cx.keys.peek_hash(key)?;
    let (mut planned, mut planned_once) = (Vec::new(), BTreeSet::new());
    let replies = options::only_fields(args)?.into_iter().map(|field| {
        match hash.and_then(|hash| hash.deadline(field)) {
            None => NO_FIELD,
            Some(Some(_)) if planned_once.insert(field) => {
                planned.push(field);
                DONE
            }
            Some(_) => NO_EXPIRY,
        }
    });
    let replies: Vec<i64> = replies.collect();
    persist(cx.keys, key, planned)?;
    reply_all(cx, &replies);
    Ok(())
}

/// Takes the deadline off fields that have a deadline.
pub(super) fn persist(keys: &mut Keyspace, key: &[u8], fields: Vec<&[u8]>) -> Applied<()> {
    if !fields.is_empty() {
        keys.apply_to_hash("hpersist", key, &Effect::HashPersist { key, fields })?;
    }
    Ok(())
}
