//! Strings: GET, SET and their relatives, ranges, counters.

mod increx;
mod options;

use base::buffer::SHARED_BYTES_MIN;
use base::extended::Extended;
use catalog::versions::ReplyChange;
use options::{Comparison, SetOptions, When};
use store::StringRef;
use wire::effect::{Effect, Expiry};
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::expiry::{self, Unit};
use super::{Args, Binding, CmdResult, CommandContext, Handler, NodeContext, Stop, bounds};
use crate::data::keyspace::{Applied, Class, Keyspace};

pub(crate) const COMMANDS: &[Binding] = &[
    ("get", Handler::Data(get)),
    ("set", Handler::Data(set)),
    ("setnx", Handler::Data(setnx)),
    ("setex", Handler::Data(setex)),
    ("psetex", Handler::Data(psetex)),
    ("getset", Handler::Data(getset)),
    ("getdel", Handler::Data(getdel)),
    ("getex", Handler::Data(getex)),
    ("mget", Handler::Data(mget)),
    ("mset", Handler::Data(mset)),
    ("msetnx", Handler::Data(msetnx)),
    ("msetex", Handler::Data(msetex)),
    ("delex", Handler::Data(delex)),
    ("delifeq", Handler::Data(delifeq)),
    ("digest", Handler::Data(digest)),
    ("append", Handler::Node(append)),
    ("strlen", Handler::Data(strlen)),
    ("setrange", Handler::Node(setrange)),
    ("getrange", Handler::Data(getrange)),
    ("substr", Handler::Data(getrange)),
    ("incr", Handler::Data(incr)),
    ("decr", Handler::Data(decr)),
    ("incrby", Handler::Data(incrby)),
    ("decrby", Handler::Data(decrby)),
    ("incrbyfloat", Handler::Data(incrbyfloat)),
    ("increx", Handler::Data(increx::increx)),
];

const TOO_LONG: ErrorReply =
    ErrorReply::new("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
const OVERFLOW: ErrorReply = ErrorReply::new("ERR increment or decrement would overflow");

/// A string as a reply.
fn reply_string(reply: &mut ReplyWriter<'_>, string: Option<StringRef<'_>>) {
    match string {
        None => reply.null(),
        Some(StringRef::Int(number)) => reply.bulk_integer(number),
        Some(StringRef::Bytes { bytes, .. }) => reply.bulk(bytes),
    }
}

fn get(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    match cx.keys.string(args.key(1))? {
        Some(StringRef::Bytes { bytes, .. }) if bytes.len() >= SHARED_BYTES_MIN => {
            reply_long_string(cx, args.key(1))
        }
        string => {
            reply_string(&mut cx.reply, string);
            Ok(())
        }
    }
}

/// Replies without a copy, unless the string was edited in place.
#[cold]
fn reply_long_string(cx: &mut CommandContext<'_>, key: &[u8]) -> CmdResult {
    match cx.keys.visible(cx.keys.db(), key).and_then(store::Entry::shared_string) {
        Some(bytes) => cx.reply.last_bulk(bytes),
        None => reply_string(&mut cx.reply, cx.keys.peek_string(key)?),
    }
    Ok(())
}

// --- SET

/// What SET and its relatives do, and tell subscribers.
#[inline]
fn put(keys: &mut Keyspace, key: &[u8], value: &[u8], expiry: Expiry) -> Applied<()> {
    keys.notify_before_set(key);
    keys.apply(Effect::SetString { key, value, expiry })?;
    keys.notify(Class::String, "set", key);
    if let Expiry::At(_) = expiry {
        keys.notify(Class::Generic, "expire", key);
    }
    Ok(())
}

fn set(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, value) = (args.key(1), args.key(2));
    if args.len() == 3 {
        put(cx.keys, key, value, Expiry::Clear)?;
        cx.reply.ok();
        return Ok(());
    }
    let options = SetOptions::parse(args, 3, cx.keys.times(), "set")?;
    let is_allowed = options.allow(cx.keys, key)?;
    if options.returns_old {
        let old = cx.keys.string(key)?;
        reply_string(&mut cx.reply, old);
    }
    match options.expiry {
        _ if !is_allowed => {}
        Expiry::At(at)
            if cx.keys.is_past(at) && ReplyChange::PastSetEvents.is_in(cx.reply.version()) =>
        {
            if cx.keys.peek_entry(key).is_some() {
                delete(cx.keys, key)?;
            }
        }
        expiry => put(cx.keys, key, value, expiry)?,
    }
    match (options.returns_old, is_allowed) {
        (true, _) => {}
        (false, true) => cx.reply.ok(),
        (false, false) => cx.reply.null(),
    }
    Ok(())
}

fn setnx(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, value) = (args.key(1), args.key(2));
    let is_missing = cx.keys.peek_entry(key).is_none();
    if is_missing {
        put(cx.keys, key, value, Expiry::Clear)?;
    }
    cx.reply.integer(i64::from(is_missing));
    Ok(())
}

fn setex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    set_with_expiry(cx, args, Unit::Seconds, "setex")
}

fn psetex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    set_with_expiry(cx, args, Unit::Milliseconds, "psetex")
}

fn set_with_expiry(
    cx: &mut CommandContext<'_>,
    args: &Args<'_>,
    unit: Unit,
    command: &str,
) -> CmdResult {
    let at = unit.deadline(args.int(2)?, cx.keys.times(), command)?;
    put(cx.keys, args.key(1), args.key(3), Expiry::At(at))?;
    cx.reply.ok();
    Ok(())
}

// --- reading and changing in one

fn getset(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, value) = (args.key(1), args.key(2));
    let old = cx.keys.string(key)?;
    reply_string(&mut cx.reply, old);
    put(cx.keys, key, value, Expiry::Clear)?;
    Ok(())
}

fn getdel(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    let old = cx.keys.string(key)?;
    reply_string(&mut cx.reply, old);
    if old.is_some() {
        delete(cx.keys, key)?;
    }
    Ok(())
}

fn delete(keys: &mut Keyspace, key: &[u8]) -> Applied<()> {
    keys.apply(Effect::Delete { key })?;
    keys.notify(Class::Generic, "del", key);
    Ok(())
}

fn delex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    let when = match (args.len(), cx.keys.peek_string(key)) {
        (2, _) | (4, Ok(None)) => When::Present,
        (4, Ok(Some(_))) => {
            let unknown = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
            When::Compared(Comparison::parse(args, 2).ok_or(ErrorReply::new(unknown))?, args.key(3))
        }
        (4, Err(_)) => {
            let text = "ERR Key should be of string type if conditions are specified";
            return Err(ErrorReply::new(text).into());
        }
        _ => return Err(ErrorReply::wrong_arity("delex").into()),
    };
    delete_when(cx, key, when)
}

fn delifeq(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    delete_when(cx, args.key(1), When::Compared(Comparison::Equal, args.key(2)))
}

fn delete_when(cx: &mut CommandContext<'_>, key: &[u8], when: When<'_>) -> CmdResult {
    let is_allowed = when.holds(cx.keys, key)?;
    if is_allowed {
        delete(cx.keys, key)?;
    }
    cx.reply.integer(i64::from(is_allowed));
    Ok(())
}

fn digest(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    match cx.keys.string(args.key(1))? {
        Some(string) => cx.reply.bulk(options::digest(string).as_bytes()),
        None => cx.reply.null(),
    }
    Ok(())
}

/// What GETEX does to the expiry.
enum GetexOption {
    Nothing,
    Persist,
    Time { unit: Unit, at: usize },
}

impl GetexOption {
    fn parse(args: &Args<'_>) -> Result<GetexOption, Stop> {
        let mut option = GetexOption::Nothing;
        let mut at = 2;
        while at < args.len() {
            let time = match option {
                GetexOption::Nothing => Unit::option(args, at, None),
                GetexOption::Time { unit, .. } => Unit::option(args, at, Some(unit)),
                GetexOption::Persist => None,
            };
            let is_timed = matches!(option, GetexOption::Time { .. });
            if args.is(at, "persist") && !is_timed {
                option = GetexOption::Persist;
            } else if let Some(unit) = time {
                option = GetexOption::Time { unit, at: at + 1 };
                at += 1;
            } else {
                return Err(ErrorReply::SYNTAX.into());
            }
            at += 1;
        }
        Ok(option)
    }
}

fn getex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let option = GetexOption::parse(args)?;
    let (key, times) = (args.key(1), cx.keys.times());
    let string = cx.keys.string(key)?;
    let is_there = string.is_some();
    // As in Redis, a wrong time does not matter to a key that is missing.
    let deadline = match option {
        GetexOption::Time { unit, at } if is_there => {
            Some(unit.deadline(args.int(at)?, times, "getex")?)
        }
        GetexOption::Time { .. } | GetexOption::Nothing | GetexOption::Persist => None,
    };
    reply_string(&mut cx.reply, string);
    match (deadline, option) {
        (Some(at), _) => expiry::expire_at(cx.keys, key, at)?,
        (None, GetexOption::Persist) => expiry::persist(cx.keys, key)?,
        (None, GetexOption::Nothing | GetexOption::Time { .. }) => false,
    };
    Ok(())
}

// --- several keys

fn mget(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.reply.array(args.len() - 1);
    for key in args.iter_from(1) {
        // A key of another type reads as missing.
        let string = cx.keys.string(key).unwrap_or(None);
        reply_string(&mut cx.reply, string);
    }
    Ok(())
}

fn mset(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    check_pairs(args, "mset")?;
    set_pairs(cx, args)?;
    cx.reply.ok();
    Ok(())
}

fn msetnx(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    check_pairs(args, "msetnx")?;
    let is_free = args.iter_from(1).step_by(2).all(|key| cx.keys.peek_entry(key).is_none());
    if is_free {
        set_pairs(cx, args)?;
    }
    cx.reply.integer(i64::from(is_free));
    Ok(())
}

fn msetex(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let count = bounds::at_least(args, 1, 1, "ERR invalid numkeys value")?;
    if count > (args.len() - 2) / 2 {
        return Err(ErrorReply::new("ERR wrong number of key-value pairs").into());
    }
    let keys = (2..2 + 2 * count).step_by(2);
    let options = SetOptions::parse(args, 2 + 2 * count, cx.keys.times(), "msetex")?;
    let mut is_allowed = true;
    for at in keys.clone() {
        is_allowed &= options.allow(cx.keys, args.key(at))?;
    }
    if is_allowed {
        for at in keys {
            put(cx.keys, args.key(at), args.key(at + 1), options.expiry)?;
        }
    }
    cx.reply.integer(i64::from(is_allowed));
    Ok(())
}

fn check_pairs(args: &Args<'_>, command: &str) -> CmdResult {
    if args.len().is_multiple_of(2) {
        return Err(ErrorReply::wrong_arity(command).into());
    }
    Ok(())
}

fn set_pairs(cx: &mut CommandContext<'_>, args: &Args<'_>) -> Applied<()> {
    for at in (1..args.len()).step_by(2) {
        let (key, value) = (args.key(at), args.key(at + 1));
        put(cx.keys, key, value, Expiry::Clear)?;
    }
    Ok(())
}

// --- ranges

fn append(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, value) = (args.key(1), args.key(2));
    let keys = &mut *cx.command.keys;
    let old = keys.peek_string(key)?.map_or(0, StringRef::len);
    check_length(cx.node.env.config.settings().proto_max_bulk_len, old as u64, value)?;
    let length = keys.apply(Effect::Append { key, value })?;
    keys.notify(Class::String, "append", key);
    cx.command.reply.integer(length.0);
    Ok(())
}

fn setrange(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, value) = (args.key(1), args.key(3));
    let offset =
        u64::try_from(args.int(2)?).map_err(|_| ErrorReply::new("ERR offset is out of range"))?;
    let keys = &mut *cx.command.keys;
    let old = keys.peek_string(key)?.map_or(0, StringRef::len);
    if value.is_empty() {
        cx.command.reply.count(old);
        return Ok(());
    }
    check_length(cx.node.env.config.settings().proto_max_bulk_len, offset, value)?;
    let length = keys.apply(Effect::SetRange { key, offset, value })?;
    keys.notify(Class::String, "setrange", key);
    cx.command.reply.integer(length.0);
    Ok(())
}

/// Whether `value` may stand behind `start` bytes.
fn check_length(bytes_max: u64, start: u64, value: &[u8]) -> CmdResult {
    let end = start.checked_add(value.len() as u64);
    let bytes_max = bytes_max.min(store::apply::STRING_BYTES_MAX);
    match end {
        Some(end) if end <= bytes_max => Ok(()),
        Some(_) | None => Err(TOO_LONG.into()),
    }
}

fn strlen(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let length = cx.keys.string(args.key(1))?.map_or(0, StringRef::len);
    cx.reply.count(length);
    Ok(())
}

fn getrange(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (start, end) = (args.int(2)?, args.int(3)?);
    let mut room = itoa::Buffer::new();
    let string = cx.keys.string(args.key(1))?;
    let text = string.as_ref().map_or(b"".as_slice(), |string| string.text(&mut room));
    cx.reply.bulk(part(text, start, end));
    Ok(())
}

/// The bytes from `start` to `end`, both included; negative positions count from the end.
fn part(text: &[u8], start: i64, end: i64) -> &[u8] {
    let length = i64::try_from(text.len()).expect("no string has 2^63 bytes");
    if start < 0 && end < 0 && start > end {
        return b"";
    }
    let from_front = |at: i64| if at < 0 { at.saturating_add(length).max(0) } else { at };
    let (start, end) = (from_front(start), from_front(end).min(length - 1));
    if start > end {
        return b"";
    }
    let index = |at: i64| usize::try_from(at).expect("clamped to the text");
    &text[index(start)..=index(end)]
}

// --- counters

fn incr(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    add(cx, args.key(1), 1)
}

fn decr(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    add(cx, args.key(1), -1)
}

fn incrby(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    add(cx, args.key(1), args.int(2)?)
}

fn decrby(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let delta = args.int(2)?.checked_neg();
    add(cx, args.key(1), delta.ok_or(ErrorReply::new("ERR decrement would overflow"))?)
}

fn add(cx: &mut CommandContext<'_>, key: &[u8], delta: i64) -> CmdResult {
    let old = match cx.keys.peek_string(key)? {
        None => 0,
        Some(string) => string.integer().ok_or(ErrorReply::NOT_AN_INTEGER)?,
    };
    let new = cx.keys.add_integer(key, delta, old.checked_add(delta).ok_or(OVERFLOW)?)?;
    cx.keys.notify(Class::String, "incrby", key);
    cx.reply.integer(new);
    Ok(())
}

fn incrbyfloat(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    let parse = |text: &[u8]| Extended::parse(text).ok_or(ErrorReply::NOT_A_FLOAT);
    let mut room = itoa::Buffer::new();
    let old = match cx.keys.peek_string(key)? {
        None => parse(b"0")?,
        Some(string) => parse(string.text(&mut room))?,
    };
    let sum = old.plus(parse(args.key(2))?);
    let sum = sum.ok_or(ErrorReply::new("ERR increment would produce NaN or Infinity"))?;
    let value = add_float(cx.keys, key, args.key(2), sum)?;
    cx.reply.bulk(&value);
    Ok(())
}

/// Adds `amount` to a key, and returns the new value. The log gets `sum` as text, so replicas cannot round differently.
fn add_float(
    keys: &mut Keyspace,
    key: &[u8],
    amount: &[u8],
    sum: Extended,
) -> Result<Vec<u8>, Stop> {
    let value = keys.add_text(key, None, amount, sum.to_text().into_bytes())?;
    keys.notify(Class::String, "incrbyfloat", key);
    Ok(value)
}
