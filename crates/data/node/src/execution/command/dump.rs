//! DUMP and RESTORE: a value as a sealed string of bytes, for another place or another time.

use base::UnixMs;
use image::{decode, encode};
use store::Body;
use store::unfold;
use wire::effect::{Claim, Effect};
use wire::rdb::VERSION;
use wire::rdb::dump::{self, OpenError};
use wire::rdb::load::Value;
use wire::resp::reply::ErrorReply;

use super::{Args, Binding, CmdResult, CommandContext, Handler, Stop};
use crate::data::keyspace::{Applied, Class, Keyspace};
use crate::data::redis_stream::stream::Phrase;

pub(crate) const COMMANDS: &[Binding] = &[
    ("dump", Handler::Data(dump_command)),
    ("restore", Handler::Data(restore)),
    ("restore-asking", Handler::Data(restore)),
];

const BUSY_KEY: ErrorReply = ErrorReply::new("BUSYKEY Target key name already exists.");
const BAD_TTL: ErrorReply = ErrorReply::new("ERR Invalid TTL value, must be >= 0");
const BAD_IDLE_TIME: ErrorReply = ErrorReply::new("ERR Invalid IDLETIME value, must be >= 0");
const BAD_FREQUENCY: ErrorReply =
    ErrorReply::new("ERR Invalid FREQ value, must be >= 0 and <= 255");
const BAD_SEAL: ErrorReply = ErrorReply::new("ERR DUMP payload version or checksum are wrong");
const BAD_DATA: ErrorReply = ErrorReply::new("ERR Bad data format");
const GROWN: &str = "RESTORE refused a payload that is too large unpacked.";
/// The newest type of value that Redis 7.0 reads: a stream without the last activity of its consumers.
const TYPE_OF_7_0_MAX: u8 = 19;
/// What an effect of its own takes in the log besides what it holds, about (bytes).
const RECORD_BYTES: usize = 64;
/// Unix milliseconds of the latest deadline that Redis can hold.
const DEADLINE_MAX: u64 = i64::MAX.unsigned_abs();
/// The longest idle time that an access clock can tell (seconds).
const IDLE_SECONDS_MAX: u32 = (1 << 24) - 1;

/// What a payload says it holds, in the words of Redis' log.
fn form(payload: &[u8]) -> &'static str {
    match payload.first() {
        Some(7) => "Module value",
        Some(9) => "Zipmap",
        Some(10) => "List ziplist",
        Some(11) => "Intset",
        Some(12) => "Zset ziplist",
        Some(13) => "Hash ziplist",
        Some(14) => "Ziplist",
        Some(15 | 19 | 21 | 26 | 27) => "Stream listpack",
        Some(16) => "Hash listpack",
        Some(17) => "Zset listpack",
        Some(18) => "Listpack",
        Some(20) => "Set listpack",
        _ => "Value",
    }
}

/// Tells the log what kind of value was refused.
#[cold]
fn bad_data(payload: &[u8]) -> ErrorReply {
    tracing::warn!("{} integrity check failed: RESTORE refused a payload.", form(payload));
    BAD_DATA
}

/// The same of a value that is well-formed, but that no key can hold.
#[cold]
fn bad_value(payload: &[u8]) -> ErrorReply {
    let what = match form(payload) {
        "Stream listpack" => {
            "Duplicate stream consumer detected, or a pending entry that has not one owner"
                .to_owned()
        }
        "Module value" => "Value of a module that is malformed or too large".to_owned(),
        form => format!("{form} with dup elements, or without any"),
    };
    tracing::warn!("{what}: integrity check failed, RESTORE refused a payload.");
    BAD_DATA
}

fn dump_command(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let times = cx.keys.times();
    match cx.keys.value(args.key(1)) {
        Some(value) => {
            let sealed = encode::dump(value, times);
            let sealed = cx.keys.temporary(sealed);
            cx.reply.bulk(&sealed);
        }
        None => cx.reply.null(),
    }
    Ok(())
}

/// Options of RESTORE.
#[derive(Default)]
struct Options {
    is_replacing: bool,
    is_absolute: bool,
    /// At most one of the two is set.
    idle_seconds: Option<u32>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(args: &Args<'_>) -> Result<Options, Stop> {
        let mut options = Options::default();
        let mut at = 4;
        while at < args.len() {
            let has_value = at + 1 < args.len();
            if args.is(at, "replace") {
                options.is_replacing = true;
            } else if args.is(at, "absttl") {
                options.is_absolute = true;
            } else if args.is(at, "idletime") && has_value && options.frequency.is_none() {
                let seconds = u64::try_from(args.int(at + 1)?).map_err(|_| BAD_IDLE_TIME)?;
                let seconds = u32::try_from(seconds).unwrap_or(IDLE_SECONDS_MAX);
                options.idle_seconds = Some(seconds.min(IDLE_SECONDS_MAX));
                at += 1;
            } else if args.is(at, "freq") && has_value && options.idle_seconds.is_none() {
                let count = u8::try_from(args.int(at + 1)?).map_err(|_| BAD_FREQUENCY)?;
                options.frequency = Some(count);
                at += 1;
            } else {
                return Err(ErrorReply::SYNTAX.into());
            }
            at += 1;
        }
        Ok(options)
    }

    /// The access clock of the restored key; `None` for that of a new one. What does not fit the policy is ignored.
    fn clock(&self, access: &store::Access) -> Option<u32> {
        if access.is_lfu {
            self.frequency.map(|count| access.lfu_clock(count))
        } else {
            self.idle_seconds.map(|seconds| access.idle_clock(seconds))
        }
    }
}

/// `RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds | FREQ count]`
fn restore(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, now) = (args.key(1), cx.keys.now());
    let options = Options::parse(args)?;
    // What is replaced is not looked at: it does not expire before.
    let is_there = if options.is_replacing {
        cx.keys.store().db(cx.keys.db()).get(key).is_some()
    } else {
        cx.keys.peek_entry(key).is_some()
    };
    if is_there && !options.is_replacing {
        return Err(BUSY_KEY.into());
    }
    let ttl = u64::try_from(args.int(2)?).map_err(|_| BAD_TTL)?;
    let payload = args.key(3);
    let open = if cx.keys.skips_checksums { dump::open_unchecked } else { dump::open };
    let mut value = open(payload).map_err(|error| match error {
        OpenError::Seal => BAD_SEAL,
        OpenError::Value(_) => bad_data(payload),
    })?;
    match value {
        Value::Json(_) => super::json::check_enabled(cx)?,
        Value::Bloom(_) => super::bloom::check_enabled(cx.keys)?,
        _ => {}
    }
    decode::to_shard(&mut value, cx.keys.times().lead_ms);
    let checked = Restored::check(value, cx.keys, payload.len());
    let value = checked.ok_or_else(|| bad_value(payload))?;
    let expiry = match ttl {
        0 => None,
        at if options.is_absolute => {
            let at = i64::try_from(at).ok().and_then(|at| cx.keys.times().to_shard(at));
            Some(UnixMs(at.map_or(ttl, |at| u64::try_from(at).unwrap_or(0))))
        }
        // A deadline that does not fit wraps round in Redis, into the past.
        ms => Some(now.plus_ms(ms)).filter(|at| at.0 <= DEADLINE_MAX).or(Some(UnixMs(0))),
    };
    cx.keys.check_room(value.lengths(key)).inspect_err(|_| tracing::warn!("{GROWN}"))?;
    let old = cx.keys.kind_for_events(cx.keys.db(), key);
    let phrase = cx.keys.stream().phrase();
    if is_there {
        cx.keys.apply(Effect::Delete { key })?;
    }
    if !expiry.is_some_and(|at| cx.keys.is_past(at)) {
        value.put(cx.keys, key, expiry)?;
        if let Some(clock) = options.clock(cx.keys.store().access()) {
            cx.keys.apply(Effect::SetClock { key, clock })?;
        }
        tell(cx.keys, phrase, args, &options, expiry);
        cx.keys.notify(Class::Generic, "restore", key);
        cx.keys.notify_overwritten(cx.keys.db(), key, old);
    } else if is_there {
        cx.keys.notify(Class::Generic, "del", key);
    }
    value.discard(cx.keys);
    cx.reply.ok();
    Ok(())
}

/// Replicas of Redis hear of it as it was said, with the time that it means. What only newer ones can read is said in our own form,
/// which 7.0 reads: by its effects a stream would lose what is pending, though deleted. There is no such form of hashes some
/// of whose fields expire; those are told by their effects.
fn tell(
    keys: &mut Keyspace,
    phrase: Phrase,
    args: &Args<'_>,
    options: &Options,
    expiry: Option<UnixMs>,
) {
    if !keys.stream().is_open() {
        return;
    }
    // What DUMP gives here names the old version also where its type is a newer one.
    let is_read_by_all = |payload: &[u8]| {
        dump::version(payload).is_some_and(|version| version <= VERSION)
            && payload.first().is_some_and(|kind| *kind <= TYPE_OF_7_0_MAX)
    };
    let times = keys.times();
    let at = expiry.map(|at| times.to_system(at).0.to_string());
    let own;
    let mut words = args.from(0);
    if !is_read_by_all(args.key(3)) {
        let Some(entry) = keys.inspect(args.key(1)) else { return };
        own = encode::dump_for_old(entry.value(), times);
        if !is_read_by_all(&own) {
            return;
        }
        words[3] = &own;
    }
    if let Some(at) = &at {
        words[2] = at.as_bytes();
        words.extend((!options.is_absolute).then_some(b"ABSTTL".as_slice()));
    }
    let db = keys.db();
    keys.stream_mut().instead(phrase, db, &words);
}

/// A value that was found to be one that a key can hold.
struct Restored(Body<'static>);

impl Restored {
    /// `None` for a collection that is empty or has an element twice. `bytes`: length of the payload.
    fn check(mut value: Value, keys: &Keyspace, bytes: usize) -> Option<Restored> {
        if let Value::String(bytes) = value {
            return Some(Restored(Body::large(bytes)));
        }
        let body = decode::body(&mut value, &keys.store().thresholds()).map(Body::into_owned);
        // An element takes two bytes of the payload at least.
        keys.discard(value, bytes / 2);
        body.map(Restored)
    }

    /// How long the elements are that [`Restored::put`] writes to the log (bytes): many times what the payload is, as that
    /// may be compressed.
    fn lengths<'a>(&'a self, key: &'a [u8]) -> Box<dyn Iterator<Item = usize> + 'a> {
        match self.0.value() {
            store::Value::String(value) => Box::new(std::iter::once(value.len())),
            store::Value::Typed(typed) => Box::new(std::iter::once(typed.edit_bytes())),
            store::Value::List(list) => Box::new(list.iter().map(|element| element.text_len())),
            store::Value::Set(set) => Box::new(set.iter().map(|member| member.text_len())),
            store::Value::Zset(zset) => Box::new(zset.iter().map(|(_, member)| member.text_len())),
            store::Value::Hash(hash) => {
                let fields = hash.iter().flat_map(|(field, value)| [field, value]);
                let fields = fields.map(|element| element.text_len());
                Box::new(fields.chain(hash.iter_deadlines().map(|(_, field)| field.len())))
            }
            store::Value::Stream(stream) => {
                let nodes = stream.nodes().map(|(_, node)| node.as_listpack().as_bytes().len());
                let groups = stream.groups().flat_map(|(name, group)| {
                    let consumers = group.consumers().flat_map(|consumer| {
                        let own = RECORD_BYTES + name.len() + consumer.name().len();
                        std::iter::once(own).chain(consumer.pending().map(|_| size_of::<Claim>()))
                    });
                    std::iter::once(RECORD_BYTES + name.len()).chain(consumers)
                });
                let messages = stream.producers().into_iter().flat_map(|it| it.messages());
                let messages = messages
                    .map(|(producer, message, _)| key.len() + producer.len() + message.len());
                Box::new(nodes.chain(messages).map(|length| RECORD_BYTES + length).chain(groups))
            }
        }
    }

    /// Stores the value under a key that is not there. Its effects are one atomic group, as they belong to one command.
    fn put(&self, keys: &mut Keyspace, key: &[u8], expiry: Option<UnixMs>) -> Applied<()> {
        let mut applied = Ok(());
        unfold(key, self.0.value(), expiry, |effect| {
            if applied.is_ok() && keys.admits(&effect) {
                applied = keys.apply_part(&effect).map(drop);
            }
        });
        applied?;
        if let Body::Stream(_) = self.0 {
            // An empty stream has no entries by which those who watch the key would know it.
            let db = keys.db();
            keys.interest.changed(db, key);
        }
        Ok(())
    }

    /// Lets go of the value: the keyspace has its own.
    fn discard(self, keys: &Keyspace) {
        keys.store().graveyard().discard_body(self.0);
    }
}
