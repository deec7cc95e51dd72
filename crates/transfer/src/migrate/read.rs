//! Reads the present values of keys. A large value is read in parts, so that the server answers other clients in between.

use base::UnixMs;
use wire::resp::response::Response;

use super::side::{Command, Side, command, first_error};
use super::value::Item;
use crate::keys::parts::Fetched;

/// A value that takes more memory is read in parts (bytes).
const LARGE_BYTES: i64 = 256 << 10;

pub(super) enum Found {
    /// `None`: there is no such key.
    Value(Option<Item>),
    /// The name of a type that Pollux lacks.
    UnknownType(String),
    Refused(String),
}

/// `None` stands for a key that must be read by [`single`].
pub(super) fn batch(
    side: &mut Side,
    db: u16,
    keys: &[&[u8]],
) -> Result<Vec<Option<Found>>, String> {
    if !side.select(db)? {
        return Ok(keys.iter().map(|_| Some(Found::Value(None))).collect());
    }
    let version = side.version;
    let sizes = side.ask(keys, |key| {
        Vec::from_iter((version >= 4).then(|| command(&[b"MEMORY", b"USAGE", key])))
    })?;
    let is_small = |size: &[Response]| !matches!(size, [Response::Integer(LARGE_BYTES..)]);
    let small = keys.iter().zip(&sizes).filter_map(|(key, size)| is_small(size).then_some(*key));
    let mut dumps =
        side.ask(&Vec::from_iter(small), |key| with_deadline(b"DUMP", key, version))?.into_iter();
    let found = |size: &Vec<Response>| of_dump(&is_small(size).then(|| dumps.next())??);
    Ok(sizes.iter().map(found).collect())
}

/// Reads a key that is large, or whose DUMP was refused or not understood. [`batch`] has selected the database.
pub(super) fn single(side: &mut Side, key: &[u8]) -> Result<Found, String> {
    let version = side.version;
    let replies = side.ask(&[key], |key| with_deadline(b"TYPE", key, version))?.remove(0);
    let (Some(kind), Some(lifetime)) = (replies[0].as_bytes(), lifetime(&replies[1..])) else {
        return Ok(refusal(&replies));
    };
    let Lifetime::Until(deadline) = lifetime else { return Ok(Found::Value(None)) };
    match kind {
        b"none" => return Ok(Found::Value(None)),
        b"stream" => {
            let replies = side.ask(&[key], |key| with_deadline(b"DUMP", key, version))?.remove(0);
            return Ok(of_dump(&replies).unwrap_or_else(|| refusal(&replies)));
        }
        _ => {}
    }
    let mut refused = None;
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
    let found = match Fetched::read(&mut call, kind, key)? {
        Some(fetched) => Found::Value(Item::of_parts(fetched, deadline)),
        None => Found::UnknownType(format!("{:.40}", kind.escape_ascii().to_string())),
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
