//! XINFO.

use base::UnixMs;
use catalog::versions::ReplyChange;
use store::Stream;
use store::stream::{Consumer, Group};
use wire::resp::reply::{ErrorReply, ReplyWriter};
use wire::stream::StreamId;
use wire::stream::node::Entry;

use super::group::{find_group, shown_consumer_count, shown_consumers};
use super::{producers, put_entries, put_entry, put_id};
use crate::basics::clock::Times;
use crate::data::keyspace::Keyspace;
use crate::execution::command::{Args, CmdResult, CommandContext, Stop, wrong_form};

/// Entries, and pending ones of each group and consumer, that FULL shows unless COUNT says otherwise.
const COUNT_DEFAULT: usize = 10;

/// The stream, which must be there.
fn find<'t>(cx: &'t mut CommandContext<'_>, key: &[u8]) -> Result<&'t Stream, Stop> {
    cx.keys.read_stream(key)?.ok_or(Stop::Error(ErrorReply::NO_SUCH_KEY))
}

/// `XINFO STREAM key [FULL [COUNT count]]`
pub(super) fn stream(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(2);
    cx.keys.read_stream(key)?.ok_or(ErrorReply::NO_SUCH_KEY)?;
    let full = parse_full(args)?;
    let times = cx.keys.times();
    let Some(stream) = cx.keys.view_stream(key)? else { return Ok(()) };
    let reply = &mut cx.reply;
    let shows_producers =
        ReplyChange::StreamIdmpFields.is_in(reply.version()) || stream.producers().is_some();
    let newer = 3 * usize::from(shows_counters(reply)) + 6 * usize::from(shows_producers);
    reply.map(6 + usize::from(full.is_none()) + newer);
    put_number(reply, "length", stream.len() as u64);
    put_number(reply, "radix-tree-keys", stream.nodes().len() as u64);
    put_number(reply, "radix-tree-nodes", stream.radix_nodes() as u64);
    put_named_id(reply, "last-generated-id", stream.last_id());
    if shows_counters(reply) {
        put_named_id(reply, "max-deleted-entry-id", stream.max_deleted());
        put_number(reply, "entries-added", stream.entries_added());
        put_named_id(reply, "recorded-first-entry-id", stream.first_id());
    }
    if shows_producers {
        put_producers(reply, cx.keys, stream);
    }
    match full {
        Some(count) => {
            reply.bulk(b"entries");
            put_entries(reply, stream.range(StreamId::MIN, StreamId::MAX), count);
            reply.bulk(b"groups");
            reply.array(stream.groups().len());
            for (name, group) in stream.groups() {
                put_full_group(reply, times, stream, (name, group), count);
            }
        }
        None => {
            put_number(reply, "groups", stream.groups().len() as u64);
            let mut forwards = stream.range(StreamId::MIN, StreamId::MAX);
            put_edge(reply, "first-entry", forwards.next());
            let mut backwards = stream.range_back(StreamId::MIN, StreamId::MAX);
            put_edge(reply, "last-entry", backwards.next());
        }
    }
    Ok(())
}

/// `Some` with FULL: how many entries it shows, `None` for all.
fn parse_full(args: &Args<'_>) -> Result<Option<Option<usize>>, Stop> {
    if args.len() == 3 {
        return Ok(None);
    }
    let is_full = args.is(3, "FULL") && matches!(args.len(), 4 | 6);
    if !is_full || args.len() == 6 && !args.is(4, "COUNT") {
        return Err(wrong_form(args));
    }
    if args.len() == 4 {
        return Ok(Some(Some(COUNT_DEFAULT)));
    }
    let count = usize::try_from(args.int(5)?).unwrap_or(COUNT_DEFAULT);
    Ok(Some((count > 0).then_some(count)))
}

fn shows_counters(reply: &ReplyWriter<'_>) -> bool {
    ReplyChange::StreamCounters.is_in(reply.version())
}

fn shows_activity(reply: &ReplyWriter<'_>) -> bool {
    ReplyChange::ConsumerActivity.is_in(reply.version())
}

fn put_producers(reply: &mut ReplyWriter<'_>, keys: &Keyspace, stream: &Stream) {
    let (state, now) = (producers::state(keys, stream.producers()), keys.times().system_now());
    let (producers, messages) = stream.producers().map_or((0, 0), |it| it.tracked(now));
    put_number(reply, "idmp-duration", state.window.seconds.into());
    put_number(reply, "idmp-maxsize", state.window.messages.into());
    put_number(reply, "pids-tracked", producers as u64);
    put_number(reply, "iids-tracked", messages as u64);
    put_number(reply, "iids-added", state.added);
    put_number(reply, "iids-duplicates", state.duplicates);
}

fn put_edge(reply: &mut ReplyWriter<'_>, name: &str, entry: Option<Entry<'_>>) {
    reply.bulk(name.as_bytes());
    match entry {
        Some(entry) => put_entry(reply, &entry),
        None => reply.null(),
    }
}

fn put_number(reply: &mut ReplyWriter<'_>, name: &str, value: u64) {
    reply.bulk(name.as_bytes());
    reply.integer(value.cast_signed());
}

fn put_named_id(reply: &mut ReplyWriter<'_>, name: &str, id: StreamId) {
    reply.bulk(name.as_bytes());
    put_id(reply, id);
}

fn put_name(reply: &mut ReplyWriter<'_>, name: &[u8]) {
    reply.bulk(b"name");
    reply.bulk(name);
}

/// A time, or -1 when there was none.
fn put_time(reply: &mut ReplyWriter<'_>, name: &str, at: Option<UnixMs>) {
    reply.bulk(name.as_bytes());
    reply.integer(at.map_or(-1, |at| at.0.cast_signed()));
}

/// How far a group has read, and what it has not; null where that is unknown.
fn put_progress(reply: &mut ReplyWriter<'_>, stream: &Stream, group: &Group) {
    if !shows_counters(reply) {
        return;
    }
    let lag = if ReplyChange::TrimmedLag.is_in(reply.version()) {
        stream.lag_without_trimmed(group)
    } else {
        stream.lag(group)
    };
    for (name, value) in [("entries-read", group.entries_read.map(u64::cast_signed)), ("lag", lag)]
    {
        reply.bulk(name.as_bytes());
        match value {
            Some(value) => reply.integer(value),
            None => reply.null(),
        }
    }
}

fn put_full_group(
    reply: &mut ReplyWriter<'_>,
    times: Times,
    stream: &Stream,
    (name, group): (&[u8], &Group),
    count: Option<usize>,
) {
    let pending = group.pending();
    let shown = count.map_or(pending.len(), |count| count.min(pending.len()));
    let shows_released = ReplyChange::ReleasedCount.is_in(reply.version());
    reply.map(5 + 2 * usize::from(shows_counters(reply)) + usize::from(shows_released));
    put_name(reply, name);
    put_named_id(reply, "last-delivered-id", group.last_id);
    put_progress(reply, stream, group);
    put_number(reply, "pel-count", pending.len() as u64);
    if shows_released {
        let released = group.consumer(b"").filter(|consumer| consumer.is_placeholder());
        put_number(reply, "nacked-count", released.map_or(0, |it| it.pending().len()) as u64);
    }
    reply.bulk(b"pending");
    reply.array(shown);
    for (id, pending) in pending.take(shown) {
        reply.array(4);
        put_id(reply, id);
        reply.bulk(group.owner(pending).name());
        reply.integer(times.to_system(pending.at).0.cast_signed());
        reply.integer(pending.count.cast_signed());
    }
    reply.bulk(b"consumers");
    reply.array(shown_consumer_count(group));
    for consumer in shown_consumers(group) {
        put_full_consumer(reply, times, group, consumer, count);
    }
}

fn put_full_consumer(
    reply: &mut ReplyWriter<'_>,
    times: Times,
    group: &Group,
    consumer: &Consumer,
    count: Option<usize>,
) {
    let pending = consumer.pending();
    let shown = count.map_or(pending.len(), |count| count.min(pending.len()));
    reply.map(4 + usize::from(shows_activity(reply)));
    put_name(reply, consumer.name());
    put_time(reply, "seen-time", Some(times.to_system(consumer.seen)));
    if shows_activity(reply) {
        put_time(reply, "active-time", consumer.active.map(|at| times.to_system(at)));
    }
    put_number(reply, "pel-count", pending.len() as u64);
    reply.bulk(b"pending");
    reply.array(shown);
    for id in pending.take(shown) {
        let pending = group.find_pending(id).expect("what a consumer has, its group has");
        reply.array(3);
        put_id(reply, id);
        reply.integer(times.to_system(pending.at).0.cast_signed());
        reply.integer(pending.count.cast_signed());
    }
}

/// `XINFO GROUPS key`
pub(super) fn groups(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    if let Some(feed) = super::feed::of_key(cx.keys, args.key(2)) {
        super::feed::list_groups(cx, &feed);
        return Ok(());
    }
    find(cx, args.key(2))?;
    let Some(stream) = cx.keys.view_stream(args.key(2))? else { return Ok(()) };
    let reply = &mut cx.reply;
    reply.array(stream.groups().len());
    for (name, group) in stream.groups() {
        reply.map(4 + 2 * usize::from(shows_counters(reply)));
        put_name(reply, name);
        put_number(reply, "consumers", shown_consumer_count(group) as u64);
        put_number(reply, "pending", group.pending().len() as u64);
        put_named_id(reply, "last-delivered-id", group.last_id);
        put_progress(reply, stream, group);
    }
    Ok(())
}

/// `XINFO CONSUMERS key group`
pub(super) fn consumers(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let now = cx.keys.now().0.cast_signed();
    find(cx, args.key(2))?;
    let Some(stream) = cx.keys.view_stream(args.key(2))? else { return Ok(()) };
    let group = find_group(stream, args.key(2), args.key(3))?;
    let reply = &mut cx.reply;
    let since = |at: UnixMs| now.saturating_sub(at.0.cast_signed());
    reply.array(shown_consumer_count(group));
    for consumer in shown_consumers(group) {
        reply.map(3 + usize::from(shows_activity(reply)));
        put_name(reply, consumer.name());
        put_number(reply, "pending", consumer.pending().len() as u64);
        reply.bulk(b"idle");
        reply.integer(since(consumer.seen).max(0));
        if shows_activity(reply) {
            reply.bulk(b"inactive");
            reply.integer(consumer.active.map_or(-1, since));
        }
    }
    Ok(())
}
