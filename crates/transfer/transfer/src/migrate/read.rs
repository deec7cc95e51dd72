//! Reads the present values of keys, in requests that fit the [`Room`] of the server.

use api::{CANNOT_HOLD, LACKS_TYPE};
use base::UnixMs;
use base::clock::unix_ms;
use image::admit::Gates;
use wire::resp::response::Response;

use super::room::Room;
use super::side::{Command, Side, Window, command, first_error, position_in};
use super::value::Item;
use crate::keys::parts::Fetched;

/// A DUMP stalls a server for some milliseconds per MiB. These are the largest values that are read so, by their memory.
pub(super) const COMPARED_WHOLE_BYTES_MAX: usize = 64 << 20;
pub(super) const COPIED_WHOLE_BYTES_MAX: usize = 256 << 20;
/// The size that is assumed for each key of a server without MEMORY USAGE.
const UNKNOWN_BYTES: usize = 32 << 10;

pub(super) enum Found {
    /// `None`: there is no such key.
    Value(Option<Item>),
    /// The name of a type that Pollux lacks.
    UnknownType(String),
    /// Describes a document or a filter that Pollux cannot hold.
    Unfit(String),
    Refused(String),
    /// The key has changed between its parts, which do not fit together.
    Torn,
}

impl Found {
    /// For a value that the instance cannot hold: what it is, and the reason of a failure.
    pub(super) fn unfit(&self, gates: Gates) -> Option<(String, String)> {
        let (start, what) = match self {
            Found::Value(item) => (CANNOT_HOLD, item.as_ref()?.refusal(gates)?),
            Found::UnknownType(kind) => (LACKS_TYPE, kind.clone()),
            Found::Unfit(what) => (CANNOT_HOLD, what.clone()),
            Found::Refused(_) | Found::Torn => return None,
        };
        let why = format!("{start} {what}");
        Some((what, why))
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SizedKey<'k> {
    pub(super) key: &'k [u8],
    /// The server's estimate of the memory.
    pub(super) bytes: usize,
}

pub(super) fn is_known(kind: &[u8]) -> bool {
    matches!(
        kind,
        b"string" | b"list" | b"set" | b"zset" | b"hash" | b"stream" | b"ReJSON-RL" | b"MBbloom--"
    )
}

pub(super) fn unknown(kind: &[u8]) -> Found {
    Found::UnknownType(format!("{:.40}", kind.escape_ascii().to_string()))
}

pub(super) fn sizes<'k>(
    side: &mut Side,
    db: u16,
    keys: &[&'k [u8]],
) -> Result<Vec<SizedKey<'k>>, String> {
    let asks = side.select(db)? && side.version >= 4;
    let usage = |key: &[u8]| Vec::from_iter(asks.then(|| command(&[b"MEMORY", b"USAGE", key])));
    let bytes = side.ask(keys, usage)?.into_iter().map(|reply| match reply[..] {
        [Response::Integer(bytes)] => usize::try_from(bytes).unwrap_or(0),
        [Response::Null] => 0,
        _ => UNKNOWN_BYTES,
    });
    Ok(keys.iter().zip(bytes).map(|(key, bytes)| SizedKey { key, bytes }).collect())
}

/// Divides the keys into batches of small keys, and large keys.
pub(super) fn plan<'k>(
    side: &mut Side,
    db: u16,
    keys: &[&'k [u8]],
    room: Room,
) -> Result<(Vec<Vec<SizedKey<'k>>>, Vec<SizedKey<'k>>), String> {
    let (large, small): (_, Vec<_>) =
        sizes(side, db, keys)?.into_iter().partition(|it| room.is_large(it.bytes));
    let (mut batches, mut left) = (Vec::<Vec<_>>::new(), 0);
    for sized in small {
        match batches.last_mut() {
            Some(batch) if sized.bytes <= left => batch.push(sized),
            _ => {
                batches.push(vec![sized]);
                left = room.batch_bytes();
            }
        }
        left -= sized.bytes;
    }
    Ok((batches, large))
}

/// Reads a batch. `None` stands for a key whose DUMP was refused or not understood.
pub(super) fn dumps(
    side: &mut Side,
    db: u16,
    keys: &[&[u8]],
) -> Result<(Vec<Option<Found>>, Option<Window>), String> {
    if !side.select(db)? {
        return Ok((keys.iter().map(|_| Some(Found::Value(None))).collect(), None));
    }
    let version = side.version;
    let (dumps, window) = side.ask_in_window(keys, |key| with_deadline(b"DUMP", key, version))?;
    Ok((dumps.iter().map(|replies| of_dump(replies)).collect(), window))
}

/// The reply of TYPE, which is empty after a refusal. Selects the database for [`whole`] and [`in_parts`].
pub(super) fn kind(side: &mut Side, db: u16, key: &[u8]) -> Result<Vec<u8>, String> {
    side.select(db)?;
    let replies = side.ask(&[key], |key| vec![command(&[b"TYPE", key])])?;
    Ok(replies[0][0].as_bytes().unwrap_or_default().to_vec())
}

/// Reads a key and the offset of the stream in one transaction, so that no change comes in between.
pub(super) fn whole(
    side: &mut Side,
    key: &[u8],
) -> Result<Option<(Found, Option<Window>)>, String> {
    let mut commands = with_deadline(b"DUMP", key, side.version);
    let count = commands.len();
    if side.has_offsets {
        commands.insert(0, command(&[b"MULTI"]));
        commands.extend([command(&[b"INFO", b"replication"]), command(&[b"EXEC"])]);
    }
    let (replies, mut window) = side.ask_in_window(&[key], |_| commands.clone())?;
    let found = match (&replies[0][..], &mut window) {
        (replies, None) => of_dump(replies),
        ([.., Response::Array(replies)], Some(window)) if replies.len() == count + 1 => {
            let (owner, offset) = (side.owner(key), position_in(&replies[count])?.offset);
            (window.start[owner], window.end[owner]) = (offset, offset);
            of_dump(&replies[..count])
        }
        // If MULTI is refused, the commands run by themselves.
        (replies, _) => of_dump(&replies[1..=count]),
    };
    Ok(found.map(|found| (found, window)))
}

/// Reads a key in parts, so that the server answers other clients in between.
pub(super) fn in_parts(side: &mut Side, key: &[u8]) -> Result<Found, String> {
    let version = side.version;
    let replies = side.ask(&[key], |key| with_deadline(b"TYPE", key, version))?.remove(0);
    let (Some(kind), Some(lifetime)) = (replies[0].as_bytes(), lifetime(&replies[1..])) else {
        return Ok(refusal(&replies));
    };
    let Lifetime::Until(deadline) = lifetime else { return Ok(Found::Value(None)) };
    if kind == b"none" {
        return Ok(Found::Value(None));
    }
    let (mut refused, part_bytes) = (None, side.room.batch_bytes());
    let mut call = |words: &[&[u8]]| {
        let mut replies = side.ask(&[key], |_| vec![command(words)])?.remove(0);
        // A server without HPEXPIRETIME has no deadlines of fields.
        let is_expected =
            |why: &str| words[0] == b"HPEXPIRETIME" && why.contains("unknown command");
        if first_error(&replies).is_some_and(|why| !is_expected(why)) {
            refused = Some(refusal(&replies));
        }
        Ok::<_, String>(replies.remove(0))
    };
    let found = match Fetched::read(&mut call, kind, key, part_bytes)? {
        Some(Fetched { unfit: Some(what), .. }) => Found::Unfit(what),
        Some(fetched) => Found::Value(Item::of_parts(fetched, deadline)),
        None => unknown(kind),
    };
    Ok(refused.unwrap_or(found))
}

fn with_deadline(name: &[u8], key: &[u8], version: u32) -> Vec<Command> {
    match version {
        7.. => vec![command(&[name, key]), command(&[b"PEXPIRETIME", key])],
        _ => vec![command(&[name, key]), command(&[b"PTTL", key]), command(&[b"TIME"])],
    }
}

enum Lifetime {
    Over,
    Until(Option<UnixMs>),
}

fn lifetime(replies: &[Response]) -> Option<Lifetime> {
    let at = match replies {
        [Response::Integer(-2), ..] => return Some(Lifetime::Over),
        [Response::Integer(-1), ..] => return Some(Lifetime::Until(None)),
        [Response::Integer(at)] => u64::try_from(*at).ok()?,
        // A user without the right for TIME.
        [Response::Integer(left), Response::Error(_)] => unix_ms().0.checked_add_signed(*left)?,
        [Response::Integer(left), now] => time_of(now)?.0.checked_add_signed(*left)?,
        _ => return None,
    };
    Some(Lifetime::Until(Some(UnixMs(at))))
}

/// Reads the reply of TIME.
pub(super) fn time_of(reply: &Response) -> Option<UnixMs> {
    let Response::Array(parts) = reply else { return None };
    let number = |at: usize| str::from_utf8(parts.get(at)?.as_bytes()?).ok()?.parse::<u64>().ok();
    number(0)?.checked_mul(1000)?.checked_add(number(1)? / 1000).map(UnixMs)
}

fn of_dump(replies: &[Response]) -> Option<Found> {
    match (&replies[0], lifetime(&replies[1..])?) {
        (Response::Null, _) | (_, Lifetime::Over) => Some(Found::Value(None)),
        (payload, Lifetime::Until(at)) => {
            Some(Found::Value(Some(Item::of_dump(payload.as_bytes()?, at)?)))
        }
    }
}

fn refusal(replies: &[Response]) -> Found {
    let why = first_error(replies).map_or("the reply is not understood".to_owned(), shortened);
    Found::Refused(format!("cannot be read: {why}"))
}

/// An error reply without the arguments that it repeats.
pub(super) fn shortened(error: &str) -> String {
    format!("{:.160}", error.split(", with args").next().unwrap_or_default())
}
