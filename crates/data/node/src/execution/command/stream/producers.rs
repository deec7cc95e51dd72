//! Idempotent XADD, XCFGSET and XIDMPRECORD.
//!
//! Invariants
//! - An entry and its message are one atomic group, so a failover keeps both or neither.
//! - A repeated XADD writes its counter. So its reply waits until the first XADD is durable.
//! - Without `Keyspace::keeps_producers`, clients get an error, and the entries of a followed Redis come without their messages.

use std::borrow::Cow;

use store::Stream;
use store::stream::Producers;
use twox_hash::XxHash3_64;
use wire::effect::{Effect, ProducersChange};
use wire::resp::reply::ErrorReply;
use wire::stream::{Idempotence, StreamId, Window};

use super::ids;
use crate::data::keyspace::{Applied, Keyspace};
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

/// Expired messages that one command forgets.
const FORGOTTEN_MAX: usize = 256;

/// The identity of an XADD.
pub(super) struct Message<'a> {
    producer: &'a [u8],
    name: Cow<'a, [u8]>,
}

impl<'a> Message<'a> {
    /// The number of words of the option IDMP or IDMPAUTO. `None`: neither is at `at`.
    pub(super) fn check(
        args: &Args<'_>,
        at: usize,
        is_repeated: bool,
    ) -> Result<Option<usize>, Stop> {
        let is_there =
            |(option, words): &(&str, usize)| args.is(at, option) && at + words <= args.len();
        let Some((option, words)) = [("IDMP", 3), ("IDMPAUTO", 2)].into_iter().find(is_there)
        else {
            return Ok(None);
        };
        let problem = match (1..words).find(|word| args.key(at + word).is_empty()) {
            _ if is_repeated => "IDMP/IDMPAUTO specified multiple times".to_owned(),
            Some(1) => format!("{option} requires a non-empty producer ID"),
            Some(_) => format!("{option} requires a non-empty idempotent ID"),
            None => return Ok(Some(words)),
        };
        Err(Stop::Error(format!("ERR syntax error, {problem}").into()))
    }

    /// The message of the checked option at `at`.
    pub(super) fn of(args: &Args<'a>, at: usize, pairs: &[&[u8]]) -> Message<'a> {
        let name =
            if args.is(at, "IDMP") { args.key(at + 2).into() } else { fingerprint(pairs).into() };
        Message { producer: args.key(at + 1), name }
    }

    /// The entry that this message has added before; counts the repetition. `has_id`: the XADD names its ID.
    pub(super) fn repeated(
        &self,
        cx: &mut CommandContext<'_>,
        key: &[u8],
        has_id: bool,
    ) -> Result<Option<StreamId>, Stop> {
        check_available(cx)?;
        cx.keys.peek_stream(key)?;
        let mut found = self.find(cx.keys, key);
        if cx.session.is_master {
            // The master has decided: it sends a new entry with its ID, and a repetition with `*`.
            found = (!has_id).then(|| found.unwrap_or_default());
        }
        if let Some(mut state) = found.and_then(|_| producers(cx.keys, key)).map(Producers::state) {
            state.duplicates = state.duplicates.wrapping_add(1);
            change(cx.keys, key, ProducersChange::Set(state))?;
        }
        Ok(found)
    }

    fn find(&self, keys: &Keyspace, key: &[u8]) -> Option<StreamId> {
        producers(keys, key)?.find(self.producer, &self.name, keys.times().system_now())
    }

    /// The stream exists.
    pub(super) fn remember(&self, keys: &mut Keyspace, key: &[u8], id: StreamId) -> Applied<()> {
        if producers(keys, key).is_none() {
            change(keys, key, ProducersChange::Set(state(keys, None)))?;
        }
        change(
            keys,
            key,
            ProducersChange::Remember { producer: self.producer, message: &self.name, id },
        )?;
        Ok(())
    }
}

/// 128 bits that depend on the pairs, but not on their order. Fingerprints are stored, so this function never changes.
fn fingerprint(pairs: &[&[u8]]) -> Vec<u8> {
    let half = |seed| {
        let hash = XxHash3_64::oneshot_with_seed;
        let of_pair = |pair: &[&[u8]; 2]| {
            hash(seed, pair.map(|word| hash(seed, word).to_le_bytes()).as_flattened())
        };
        pairs.as_chunks().0.iter().map(of_pair).fold(0, u64::wrapping_add).to_le_bytes()
    };
    [0, 0x9e37_79b9_7f4a_7c15].map(half).concat()
}

fn producers<'k>(keys: &'k Keyspace, key: &[u8]) -> Option<&'k Producers> {
    keys.view_stream(key).ok().flatten().and_then(Stream::producers)
}

/// A stream without producers follows the settings.
pub(super) fn state(keys: &Keyspace, producers: Option<&Producers>) -> Idempotence {
    let unused = Idempotence { window: keys.default_window, added: 0, duplicates: 0 };
    producers.map_or(unused, Producers::state)
}

fn change(keys: &mut Keyspace, key: &[u8], change: ProducersChange<'_>) -> Applied<()> {
    if keys.keeps_producers {
        keys.apply(Effect::StreamProducers { key, change })?;
    }
    Ok(())
}

fn check_available(cx: &CommandContext<'_>) -> CmdResult {
    if cx.keys.keeps_producers || cx.session.is_master {
        return Ok(());
    }
    let text = "ERR idempotent XADD needs an instance with a version: pollux instance set NAME --redis-version VERSION";
    Err(ErrorReply::new(text).into())
}

/// Frees the memory of some expired messages.
pub(super) fn forget_expired(keys: &mut Keyspace, key: &[u8]) -> Applied<()> {
    let now = keys.times().system_now();
    let count = producers(keys, key).map_or(0, |it| it.expired(now, FORGOTTEN_MAX)) as u64;
    if count > 0 {
        change(keys, key, ProducersChange::Forget { count })?;
    }
    Ok(())
}

/// `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]`
pub(super) fn xcfgset(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let error = |text: String| Err(Stop::Error(text.into()));
    let key = args.key(1);
    cx.keys.peek_stream(key)?.ok_or(ErrorReply::NO_SUCH_KEY)?;
    if args.len() == 2 {
        return error("ERR At least one parameter must be specified".to_owned());
    }
    let mut state = state(cx.keys, producers(cx.keys, key));
    let mut options = [
        ("IDMP-DURATION", Window::MAX.seconds, "seconds", Some(&mut state.window.seconds)),
        ("IDMP-MAXSIZE", Window::MAX.messages, "entries", Some(&mut state.window.messages)),
    ];
    for at in (2..args.len()).step_by(2) {
        let option = options.iter_mut().find(|it| args.is(at, it.0) && at + 1 < args.len());
        let (name, max, unit, target) = option.ok_or(ErrorReply::SYNTAX)?;
        let Some(target) = target.take() else {
            return error(format!("ERR {name} specified multiple times"));
        };
        match u32::try_from(args.int(at + 1)?) {
            Ok(value) if (1..=*max).contains(&value) => *target = value,
            _ => return error(format!("ERR {name} must be between 1 and {max} {unit}")),
        }
    }
    check_available(cx)?;
    change(cx.keys, key, ProducersChange::Set(state))?;
    cx.reply.ok();
    Ok(())
}

/// `XIDMPRECORD key producer message id`
pub(super) fn xidmprecord(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let error = |text| Err(Stop::Error(ErrorReply::new(text)));
    let (key, id) = (args.key(1), ids::strict(args, 4, 0)?);
    let message = Message { producer: args.key(2), name: args.key(3).into() };
    if message.producer.is_empty() {
        return error("ERR producer ID must be non-empty");
    }
    if message.name.is_empty() {
        return error("ERR idempotent ID must be non-empty");
    }
    check_available(cx)?;
    let stream = cx.keys.peek_stream(key)?.ok_or(ErrorReply::NO_SUCH_KEY)?;
    if stream.entry(id).is_none() && !cx.session.is_master {
        return error("ERR No such message in stream");
    }
    match message.find(cx.keys, key) {
        Some(known) if known == id => {}
        Some(_) if !cx.session.is_master => {
            return error("ERR IID already exists for this producer with a different stream ID");
        }
        _ => {
            forget_expired(cx.keys, key)?;
            message.remember(cx.keys, key, id)?;
        }
    }
    cx.reply.ok();
    Ok(())
}
