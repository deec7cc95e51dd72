//! The commands of streams on the key of a change feed. The entries come from the logs, and the key has only the groups.

use ::feed::{Call, Found, Refusal, Viewer, id};
use catalog::{CommandSpec, KeyFlag};
use protocol::feeds::Feed;
use wire::record::Stamp;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};
use wire::stream::{IdText, StreamId};

use super::pending::no_group;
use super::read::Read;
use super::{ids, put_header, put_id};
use crate::basics::clock::monotonic_clock;
use crate::data::feed_state::FEED_DB;
use crate::data::keyspace::Keyspace;
use crate::execution::command::{
    Args, Awaited, BlockOn, CmdResult, CommandContext, Stop, TimeoutReply,
};

/// A read without BLOCK waits this long for the shards, ms.
const ANSWER_MS_MAX: u64 = 3_000;
const GROUPS_MAX: usize = 32;
const GROUP_NAME_BYTES_MAX: usize = 256;

const NOT_ALONE: ErrorReply = ErrorReply::new("ERR a feed must be the only stream of a command");
const OTHER_DB: ErrorReply =
    ErrorReply::new("ERR the groups of a feed are in database 0. Use SELECT 0");
const NO_LOG: ErrorReply = ErrorReply::new("ERR only a master with a log on disk serves a feed");
const NO_RIGHTS: ErrorReply = ErrorReply::new(
    "NOPERM User has no permissions to read all keys of this feed in all databases, which a member of a group needs. XREAD gives the keys that the user may read",
);
const NOT_FOR_FEEDS: ErrorReply = ErrorReply::new(
    "ERR this key is a change feed, which takes only XREAD, XREADGROUP without CLAIM, XACK, XGROUP and XINFO GROUPS. Entries that are pending for 30 s are delivered again",
);

/// The feed with this key.
#[inline]
pub(super) fn of_key(keys: &Keyspace, key: &[u8]) -> Option<Feed> {
    keys.feeds.all.of_key(key).cloned()
}

/// For the commands that would find only an empty stream.
#[inline]
pub(super) fn refuse(keys: &Keyspace, key: &[u8]) -> CmdResult {
    keys.feeds.all.of_key(key).map_or(Ok(()), |_| Err(NOT_FOR_FEEDS.into()))
}

/// Whether the user may read all keys of the feed, in all databases.
fn may_read_all(cx: &CommandContext<'_>, feed: &Feed, spec: &CommandSpec, args: &Args<'_>) -> bool {
    let user = &cx.session.user;
    let may_read = |db| {
        feed.prefixes().all(|it| {
            acl::may_use_prefix(user, Some(db), spec, args, (it.as_bytes(), KeyFlag::Access))
        })
    };
    user.is_unrestricted() || (0..cx.keys.databases()).all(may_read)
}

/// The position before the oldest change of the feed.
fn first_change(keys: &Keyspace, feed: &Feed) -> StreamId {
    id::after(Stamp::before(feed.since), keys.feeds.shard())
}

fn end(keys: &Keyspace, feed: &Feed) -> StreamId {
    keys.feed_end().max(first_change(keys, feed))
}

/// The position at argument `at`. `0` is the beginning of the feed, which may be a snapshot.
fn position(keys: &Keyspace, feed: &Feed, args: &Args<'_>, at: usize) -> Result<StreamId, Stop> {
    if args.key(at) == b"$" {
        return Ok(end(keys, feed));
    }
    let given = ids::strict(args, at, 0)?;
    Ok(if given == StreamId::MIN && !feed.has_snapshot { first_change(keys, feed) } else { given })
}

/// The position that the feed's key has for a group.
fn stored(cx: &CommandContext<'_>, feed: &Feed, group: &[u8]) -> Result<Option<StreamId>, Stop> {
    if cx.keys.db() != FEED_DB {
        return Err(OTHER_DB.into());
    }
    Ok(cx
        .keys
        .view_stream(feed.key().as_bytes())?
        .and_then(|it| it.group(group))
        .map(|it| it.last_id))
}

/// XREAD and XREADGROUP.
#[cold]
pub(super) fn read(cx: &mut CommandContext<'_>, args: &Args<'_>, read: &Read<'_>) -> CmdResult {
    let [key] = read.keys[..] else { return Err(NOT_ALONE.into()) };
    let feed = of_key(cx.keys, key).expect("the caller has found a feed");
    if cx.keys.is_replica() || cx.keys.log().is_none() || !cx.keys.takes_checkpoints() {
        return Err(NO_LOG.into());
    }
    let name: &[u8] = if read.group.is_some() { b"xreadgroup" } else { b"xread" };
    let spec = catalog::find(name).expect("the catalog has the command");
    let is_limited = !may_read_all(cx, &feed, spec, args);
    let call = Call {
        client: cx.session.id.0,
        number: cx.session.commands,
        count_max: read.count.unwrap_or(usize::MAX),
        blocks: read.blocks.is_some(),
        now: monotonic_clock(),
    };
    let start = cx.reply.buffer().len();
    let (found, after) = match read.group {
        // The group's position would pass the entries that this member cannot get.
        Some(_) if is_limited => return Err(NO_RIGHTS.into()),
        Some(names) => (read_group(cx, (&feed, names), (args, read), call)?, None),
        // A proxy asks for the last entry to learn what `$` means.
        None if args.key(read.ids_at) == b"+" => (Found::Progress(end(cx.keys, &feed)), None),
        None => {
            let after = position(cx.keys, &feed, args, read.ids_at)?;
            let user = &cx.session.user;
            let may_read = |db, key: &[u8]| acl::may_read_key(user, (db, key), spec, args);
            let viewer = is_limited.then(|| Viewer { name: user.name(), may_read: &may_read });
            let put = |entry: &feed::Entry| entry.put(cx.reply.buffer());
            let found = cx.keys.feeds.readers.read(&feed, (after, viewer), call, put);
            (found.map_err(|it| error_of(it, &feed))?, Some(after))
        }
    };
    let count = match found {
        Found::Entries(count) => count,
        Found::Progress(position) => {
            feed::put_progress(&mut cx.reply, position);
            1
        }
        Found::Nothing => {
            cx.reply.null_array();
            return Ok(());
        }
        Found::NotYet => return Err(wait(cx.keys, args, read, after)),
    };
    put_header(&mut cx.reply, start, |reply| {
        if reply.protocol() == Protocol::Resp3 {
            reply.map(1);
        } else {
            reply.array(1);
            reply.array(2);
        }
        reply.bulk(key);
        reply.array(count);
    });
    Ok(())
}

fn read_group(
    cx: &mut CommandContext<'_>,
    (feed, (group, consumer)): (&Feed, (&[u8], &[u8])),
    (args, read): (&Args<'_>, &Read<'_>),
    call: Call,
) -> Result<Found, Stop> {
    if read.claim_idle_ms.is_some() {
        return Err(NOT_FOR_FEEDS.into());
    }
    let stored = stored(cx, feed, group)?.ok_or_else(|| no_group(read.keys[0], group))?;
    let is_new = args.key(read.ids_at) == b">";
    let pending_after = (!is_new).then(|| ids::strict(args, read.ids_at, 0)).transpose()?;
    let put = |entry: &feed::Entry| entry.put(cx.reply.buffer());
    let wanted = (consumer, pending_after, read.is_noack);
    let found = cx.keys.feeds.readers.read_group((feed, group, stored), wanted, call, put);
    cx.keys.store_position(feed, group, stored);
    found.map_err(|it| error_of(it, feed))
}

/// `after`: the position of an XREAD, which later runs must keep.
fn wait(keys: &Keyspace, args: &Args<'_>, read: &Read<'_>, after: Option<StreamId>) -> Stop {
    let again = after.map(|after| {
        let mut words = Vec::from_iter(args.iter_from(0).map(<[u8]>::to_vec));
        words[read.ids_at] = IdText::of(after).as_bytes().to_vec();
        words
    });
    let (deadline, on_timeout) = match read.blocks {
        Some(deadline) => (deadline, TimeoutReply::NullArray),
        None => (Some(keys.now().plus_ms(ANSWER_MS_MAX)), TimeoutReply::Feed),
    };
    Stop::Block(BlockOn {
        keys: vec![read.keys[0].to_vec()],
        awaited: Awaited::Feed,
        deadline,
        on_timeout,
        again,
    })
}

fn error_of(refusal: Refusal, feed: &Feed) -> Stop {
    let remedy = if feed.has_snapshot {
        "0, which gives the present keys"
    } else {
        "$, and copy the present keys"
    };
    Stop::Error(match refusal {
        Refusal::Gap(gap) => format!(
            "FEEDGAP The feed cannot go on from this position: {}. Start again at {remedy}",
            gap.0
        )
        .into(),
        Refusal::NoSnapshot(why) => format!("TRYAGAIN The snapshot has failed: {why}").into(),
        Refusal::TooManyReaders => {
            ErrorReply::new("ERR too many clients wait for feeds. Let them share a group")
        }
        Refusal::TooManyConsumers => {
            ErrorReply::new("ERR this group of a feed has too many consumers")
        }
    })
}

/// `XACK key group id ...`
#[cold]
pub(super) fn acknowledge(cx: &mut CommandContext<'_>, args: &Args<'_>, feed: &Feed) -> CmdResult {
    let (group, ids) = (args.key(2), ids::list(args, 3..args.len())?);
    let Some(stored) = stored(cx, feed, group)? else {
        cx.reply.count(0);
        return Ok(());
    };
    let count = cx.keys.feeds.readers.group(feed, group, stored).acknowledge(&ids);
    cx.keys.store_position(feed, group, stored);
    // Another consumer may have waited for these keys.
    cx.keys.interest.arrived(FEED_DB, args.key(1));
    cx.reply.count(count);
    Ok(())
}

/// `XGROUP CREATE` and `XGROUP SETID`, whose options the caller has checked.
#[cold]
pub(super) fn set_group(
    cx: &mut CommandContext<'_>,
    args: &Args<'_>,
    feed: &Feed,
    is_new: bool,
) -> CmdResult {
    let group = args.key(3);
    let position = position(cx.keys, feed, args, 4)?;
    match (stored(cx, feed, group)?, is_new) {
        (Some(_), true) => {
            return Err(ErrorReply::new("BUSYGROUP Consumer Group name already exists").into());
        }
        (None, false) => return Err(no_group(args.key(2), group)),
        (None, true)
            if group.len() > GROUP_NAME_BYTES_MAX
                || cx.keys.feed_groups(feed).len() >= GROUPS_MAX =>
        {
            let text = format!(
                "ERR a feed has at most {GROUPS_MAX} groups, with names of at most {GROUP_NAME_BYTES_MAX} bytes"
            );
            return Err(ErrorReply::from(text).into());
        }
        _ => {}
    }
    cx.keys.feeds.readers.forget_group(&feed.name, group);
    cx.keys.set_feed_group(feed, group, position);
    cx.keys.interest.arrived(FEED_DB, args.key(2));
    cx.reply.ok();
    Ok(())
}

/// `XGROUP DELCONSUMER`. The consumer's pending entries go to the other consumers.
#[cold]
pub(super) fn delete_consumer(
    cx: &mut CommandContext<'_>,
    args: &Args<'_>,
    feed: &Feed,
) -> CmdResult {
    let group = args.key(3);
    let stored = stored(cx, feed, group)?.ok_or_else(|| no_group(args.key(2), group))?;
    let pending = cx.keys.feeds.readers.group(feed, group, stored).remove_consumer(args.key(4));
    cx.keys.interest.arrived(FEED_DB, args.key(2));
    cx.reply.count(pending);
    Ok(())
}

/// `XINFO GROUPS`. No count of entries is known, so the lag is a time.
#[cold]
pub(super) fn list_groups(cx: &mut CommandContext<'_>, feed: &Feed) {
    let (groups, now) = (cx.keys.feed_groups(feed), cx.keys.times().system_now());
    let reply = &mut cx.reply;
    let put_number = |reply: &mut ReplyWriter<'_>, name: &str, number: usize| {
        reply.bulk(name.as_bytes());
        reply.count(number);
    };
    reply.array(groups.len());
    for (name, stored) in groups {
        let group = cx.keys.feeds.readers.known_group(&feed.name, &name);
        let since = group.and_then(feed::Group::waiting_since).unwrap_or(now);
        reply.map(5);
        reply.bulk(b"name");
        reply.bulk(&name);
        put_number(reply, "consumers", group.map_or(0, feed::Group::consumers));
        put_number(reply, "pending", group.map_or(0, feed::Group::pending));
        reply.bulk(b"last-delivered-id");
        put_id(reply, stored);
        put_number(reply, "lag-ms", now.0.saturating_sub(since.0) as usize);
    }
}
