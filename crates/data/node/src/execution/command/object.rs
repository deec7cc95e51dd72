//! OBJECT: what the store knows about one key. None of it counts as a use of the key.

use base::RedisVersion;
use catalog::versions::ReplyChange;
use store::{Entry, StringRef, Value};
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, CmdResult, CommandContext, Handler, NodeContext};

pub(crate) const COMMANDS: &[Binding] = &[
    ("object|encoding", Handler::Data(encoding)),
    ("object|freq", Handler::Data(freq)),
    ("object|idletime", Handler::Data(idletime)),
    ("object|refcount", Handler::Node(refcount)),
];

const NO_FREQUENCY: ErrorReply = ErrorReply::new(
    "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that \
     when switching between policies at runtime LRU and LFU data will take some time to adjust.",
);
const NO_IDLE_TIME: ErrorReply = ErrorReply::new(
    "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when \
     switching between policies at runtime LRU and LFU data will take some time to adjust.",
);

fn encoding(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    match cx.keys.inspect(args.key(2)).map(Entry::value) {
        Some(value) => cx.reply.bulk(encoding_in(cx.reply.version(), value).as_bytes()),
        None => cx.reply.null(),
    }
    Ok(())
}

/// The name that the version has for the value's encoding.
fn encoding_in(version: RedisVersion, value: Value<'_>) -> &'static str {
    let lacks = |change: ReplyChange| !change.is_in(version);
    match (value, value.encoding()) {
        (Value::List(_), "listpack") if lacks(ReplyChange::Quicklists) => "ziplist",
        (Value::List(_), _) if lacks(ReplyChange::Quicklists) => "linkedlist",
        (Value::List(_), _) if lacks(ReplyChange::SmallListsAndSets) => "quicklist",
        (Value::Set(_), "listpack") if lacks(ReplyChange::SmallListsAndSets) => "hashtable",
        (_, "listpack" | "listpackex") if lacks(ReplyChange::Listpacks) => "ziplist",
        (_, "embstr") if lacks(ReplyChange::EmbeddedStrings) => "raw",
        (_, name) => name,
    }
}

fn freq(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let Some(clock) = cx.keys.inspect(args.key(2)).map(Entry::clock) else {
        cx.reply.null();
        return Ok(());
    };
    let access = cx.keys.store().access();
    if !access.is_lfu {
        return Err(NO_FREQUENCY.into());
    }
    cx.reply.integer(i64::from(access.frequency(clock)));
    Ok(())
}

fn idletime(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let Some(clock) = cx.keys.inspect(args.key(2)).map(Entry::clock) else {
        cx.reply.null();
        return Ok(());
    };
    let access = cx.keys.store().access();
    if access.is_lfu {
        return Err(NO_IDLE_TIME.into());
    }
    cx.reply.integer(i64::from(access.idle_seconds(clock)));
    Ok(())
}

/// Integers below this one are part of the entry and cost nothing (Redis: OBJ_SHARED_INTEGERS, objects that all keys share).
const FREE_INTEGERS_END: i64 = 10_000;
/// What Redis says of an object that is shared and never freed.
const SHARED: i64 = i32::MAX as i64;

/// Values are never shared between keys; small integers need no memory of their own, and are told to be shared, but where
/// Redis needs a clock for each: under a policy that goes by use.
fn refcount(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let settings = cx.node.env.config.settings();
    let may_share = settings.maxmemory == 0
        || !(settings.maxmemory_policy.is_lru() || settings.maxmemory_policy.is_lfu());
    let cx = &mut cx.command;
    let Some(entry) = cx.keys.inspect(args.key(2)) else {
        cx.reply.null();
        return Ok(());
    };
    let is_free = matches!(entry.value(), Value::String(StringRef::Int(0..FREE_INTEGERS_END)));
    cx.reply.integer(if is_free && may_share { SHARED } else { 1 });
    Ok(())
}
