//! Deleting entries: XDEL, XDELEX, XACKDEL, and trimming.

use std::collections::BTreeSet;
use std::ops::Range;

use store::Stream;
use store::stream::{Effort, Group, Trim};
use wire::effect::Effect;
use wire::resp::reply::ErrorReply;
use wire::stream::StreamId;

use super::ids;
use crate::data::keyspace::{Applied, Class, Keyspace, try_in_parts};
use crate::execution::command::{Args, CmdResult, CommandContext, Stop, bounds};

/// The replies of XDELEX and XACKDEL for one ID.
const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const STILL_NEEDED: i64 = 2;

/// How a deletion treats the consumer groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum References {
    /// A deleted entry stays pending.
    #[default]
    Keep,
    /// A deleted entry is acknowledged in all groups.
    Delete,
    /// An entry is deleted only if all groups have read and acknowledged it.
    Acked,
}

impl References {
    pub(super) fn parse(args: &Args<'_>, at: usize) -> Option<References> {
        match () {
            () if args.is(at, "KEEPREF") => Some(References::Keep),
            () if args.is(at, "DELREF") => Some(References::Delete),
            () if args.is(at, "ACKED") => Some(References::Acked),
            () => None,
        }
    }
}

/// `XDEL key id ...`
pub(super) fn xdel(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    let deleted = match cx.keys.peek_stream(key)? {
        Some(_) => delete(cx.keys, key, ids::list(args, 2..args.len())?)?,
        None => 0,
    };
    cx.reply.integer(deleted);
    Ok(())
}

/// `XDELEX key [KEEPREF|DELREF|ACKED] IDS count id ...`
pub(super) fn xdelex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    delete_listed(cx, args, None)
}

/// `XACKDEL key group [KEEPREF|DELREF|ACKED] IDS count id ...`
pub(super) fn xackdel(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    delete_listed(cx, args, Some(args.key(2)))
}

/// With a group, only its pending entries count, and they are acknowledged first.
fn delete_listed(cx: &mut CommandContext<'_>, args: &Args<'_>, group: Option<&[u8]>) -> CmdResult {
    let key = args.key(1);
    let stream = cx.keys.peek_stream(key)?;
    let (references, listed) = parse_options(args, if group.is_some() { 3 } else { 2 })?;
    let found = stream.zip(group).and_then(|(stream, group)| stream.group(group));
    let Some(stream) = stream.filter(|_| found.is_some() == group.is_some()) else {
        cx.reply.array(listed.len());
        listed.for_each(|_| cx.reply.integer(NOT_FOUND));
        return Ok(());
    };
    let ids = ids::list(args, listed)?;
    let (mut met, mut deleted) = (BTreeSet::new(), Vec::new());
    cx.reply.array(ids.len());
    for id in ids {
        let is_found = match found {
            Some(found) => found.find_pending(id).is_some() && met.insert(id),
            None => met.insert(id) && stream.entry(id).is_some(),
        };
        if !is_found && group.is_some() {
            cx.reply.integer(NOT_FOUND);
        } else if references == References::Acked && is_needed(stream, id, group) {
            cx.reply.integer(STILL_NEEDED);
        } else {
            deleted.push(id);
            cx.reply.integer(if is_found { DELETED } else { NOT_FOUND });
        }
    }
    if references == References::Delete {
        acknowledge_everywhere(cx.keys, key, &Vec::from_iter(met))?;
    } else if let Some(group) = group {
        acknowledge(cx.keys, key, group, met)?;
    }
    delete(cx.keys, key, deleted).map(|_| ())
}

/// Returns the option, and the positions of the IDs among the arguments.
fn parse_options(args: &Args<'_>, mut at: usize) -> Result<(References, Range<usize>), Stop> {
    let (mut references, mut listed) = (None, None);
    while at < args.len() {
        if let Some(named) = References::parse(args, at).filter(|_| references.is_none()) {
            references = Some(named);
            at += 1;
        } else if args.is(at, "IDS") && at + 1 < args.len() {
            let count =
                bounds::at_least(args, at + 1, 1, "ERR Number of IDs must be a positive integer")?;
            at += 2;
            if count > args.len() - at {
                let text = "ERR The `numids` parameter must match the number of arguments";
                return Err(ErrorReply::new(text).into());
            }
            listed = Some(at..at + count);
            at += count;
        } else {
            return Err(ErrorReply::SYNTAX.into());
        }
    }
    Ok((references.unwrap_or_default(), listed.ok_or(ErrorReply::SYNTAX)?))
}

/// Whether a group has yet to read or to acknowledge the entry. `acknowledging`: a group that does the latter now.
fn is_needed(stream: &Stream, id: StreamId, acknowledging: Option<&[u8]>) -> bool {
    stream.groups().any(|(name, group)| {
        id > group.last_id || Some(name) != acknowledging && group.find_pending(id).is_some()
    })
}

/// Deletes the entries that exist, and returns their number.
fn delete(keys: &mut Keyspace, key: &[u8], mut ids: Vec<StreamId>) -> Result<i64, Stop> {
    let Some(stream) = keys.view_stream(key)? else { return Ok(0) };
    ids.retain(|id| stream.entry(*id).is_some());
    if ids.is_empty() {
        return Ok(0);
    }
    let deleted = keys.apply(Effect::StreamDelete { key, ids })?;
    keys.notify(Class::Stream, "xdel", key);
    Ok(deleted.0)
}

pub(super) fn acknowledge(
    keys: &mut Keyspace,
    key: &[u8],
    group: &[u8],
    ids: impl IntoIterator<Item = StreamId>,
) -> Applied<()> {
    try_in_parts(
        ids.into_iter(),
        |_| size_of::<StreamId>(),
        |ids| keys.apply(Effect::StreamAck { key, group, ids: ids.to_vec() }),
    )?;
    Ok(())
}

/// `ids` are in order. A group costs the number of IDs or of its pending entries, whichever is lower.
fn acknowledge_everywhere(keys: &mut Keyspace, key: &[u8], ids: &[StreamId]) -> CmdResult {
    let select = |group: &Group| -> Vec<StreamId> {
        if group.pending().len() < ids.len() {
            group.pending().map(|(id, _)| id).filter(|id| ids.binary_search(id).is_ok()).collect()
        } else {
            ids.iter().copied().filter(|id| group.find_pending(*id).is_some()).collect()
        }
    };
    let groups = keys.view_stream(key)?.into_iter().flat_map(Stream::groups);
    let selected =
        groups.map(|(name, group)| (name, select(group))).filter(|(_, ids)| !ids.is_empty());
    let selected: Vec<_> = selected.map(|(name, ids)| (name.to_vec(), ids)).collect();
    keys.check_room(
        selected.iter().map(|(name, ids)| key.len() + name.len() + size_of_val(&**ids)),
    )?;
    for (group, ids) in selected {
        acknowledge(keys, key, &group, ids)?;
    }
    Ok(())
}

/// Removes the oldest entries, and returns their number. With `~` the number depends on how this node of the shard stores
/// the stream, so the effect names the number.
pub(super) fn trim(
    keys: &mut Keyspace,
    key: &[u8],
    (trim, effort): (Trim, Effort),
    references: References,
) -> Result<u64, Stop> {
    let Some(stream) = keys.view_stream(key)? else { return Ok(0) };
    let (count, scattered) = match references {
        References::Keep => (stream.trim_count(trim, effort), Vec::new()),
        References::Delete => {
            let ids: Vec<StreamId> = excess(stream, trim, effort, references).collect();
            acknowledge_everywhere(keys, key, &ids)?;
            (ids.len() as u64, Vec::new())
        }
        References::Acked => {
            let mut ids = excess(stream, trim, effort, references).peekable();
            let oldest = stream.range(StreamId::MIN, StreamId::MAX);
            let count = oldest.map_while(|entry| ids.next_if_eq(&entry.id)).count();
            let scattered: Vec<StreamId> = ids.collect();
            keys.check_room(std::iter::once(size_of_val(&*scattered)))?;
            (count as u64, scattered)
        }
    };
    let removed = count + scattered.len() as u64;
    if count > 0 {
        keys.apply(Effect::StreamTrim { key, count })?;
    }
    try_in_parts(
        scattered.into_iter(),
        |_| size_of::<StreamId>(),
        |ids| keys.apply(Effect::StreamDelete { key, ids: ids.to_vec() }),
    )?;
    if removed > 0 {
        keys.notify(Class::Stream, "xtrim", key);
    }
    Ok(removed)
}

/// The entries that DELREF or ACKED trims. As in Redis, `~` does not round to whole nodes here, but its LIMIT holds.
fn excess(
    stream: &Stream,
    trim: Trim,
    effort: Effort,
    references: References,
) -> impl Iterator<Item = StreamId> {
    let (mut end, mut count) = match trim {
        Trim::MaxLen(length) => (StreamId::MAX, (stream.len() as u64).saturating_sub(length)),
        Trim::MinId(first) => (first.previous().unwrap_or(StreamId::MIN), u64::MAX),
    };
    if let Effort::WholeNodes { limit: limit @ 1.. } = effort {
        count = count.min(limit);
    }
    let spares_needed = references == References::Acked;
    if spares_needed {
        // Each XADD would otherwise walk through the whole backlog of the slowest group.
        end = stream.groups().map(|(_, group)| group.last_id).fold(end, StreamId::min);
    }
    let ids = stream.range(StreamId::MIN, end).map(|entry| entry.id);
    ids.filter(move |id| !(spares_needed && is_needed(stream, *id, None))).take(count as usize)
}
