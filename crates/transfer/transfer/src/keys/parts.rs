//! Large values, read from a node and written to it in parts: it serves others in between.
//!
//! ```text
//!   APPEND, RPUSH, SADD, HSET, ZADD --> another key of the same slot --> MULTI, its expiry, RENAME, EXEC
//! ```

mod stream;

use base::{Slot, Times, UnixMs};
use image::admit::{self, Gates};
use store::bloom::Filter;
use store::{Graveyard, Hash, Rng, Store as Data, StringRef, Typed, Value, digest};
use wire::data_type::DataType;
use wire::effect::{Effect, End};
use wire::listpack::Element;
use wire::rdb::load;
use wire::resp::response::Response;

use super::link::Link;
use super::now::of_payload;
use crate::error::TransferError;

/// Of strings, and about of all elements of one command.
const PART_BYTES: usize = 1 << 20;
const PART_COUNT: usize = 1000;
/// An unfinished copy of a key is gone after this long, ms.
pub(crate) const LIFE_MS: &[u8] = b"3600000";
/// The name of a key while it is being read.
const KEY: &[u8] = b"k";

/// Sends a command for the key, and returns the reply.
pub(crate) type Call<'c, E> = dyn FnMut(&[&[u8]]) -> Result<Response, E> + 'c;

/// A value that was read in parts.
pub(crate) struct Fetched {
    data: Data,
    /// Describes a value that Pollux cannot hold. Such a value is not read.
    pub(crate) unfit: Option<String>,
}

/// The number of elements in the next part, which follows from the size of the last part.
#[derive(Clone, Copy)]
struct Pace {
    bytes: usize,
    count: usize,
}

impl Pace {
    fn adapt(&mut self, part: &Response) {
        let fitting = self.count * self.bytes / bytes_of(part);
        self.count = fitting.clamp(1, PART_COUNT.min(self.count * 8));
    }
}

/// About the size of a reply on the network.
pub(crate) fn bytes_of(reply: &Response) -> usize {
    8 + match reply {
        Response::Array(items) => items.iter().map(bytes_of).sum(),
        reply => reply.as_bytes().map_or(0, <[u8]>::len),
    }
}

/// The digest of a value that a node has. `None`: it has none.
pub(super) fn fetch(link: &mut Link, key: &[u8]) -> Result<Option<u64>, TransferError> {
    let kind = link.call(&[b"TYPE", key])?;
    let kind = kind.as_bytes().unwrap_or_default();
    // The digest of a stream covers details that only DUMP tells.
    if kind == b"stream" {
        return Ok(link.call(&[b"DUMP", key])?.as_bytes().and_then(of_payload));
    }
    let fetched = Fetched::read(&mut |words| link.call(words), kind, key, PART_BYTES)?;
    Ok(fetched.and_then(|it| it.value().map(digest::of_value)))
}

impl Fetched {
    /// `kind`: the reply of TYPE. `part_bytes`: about the largest reply. `None`: the type is unknown.
    pub(crate) fn read<E>(
        call: &mut Call<'_, E>,
        kind: &[u8],
        key: &[u8],
        part_bytes: usize,
    ) -> Result<Option<Fetched>, E> {
        let pace = Pace { bytes: part_bytes.min(PART_BYTES), count: 1 };
        let mut data = Data::new(1, Graveyard::immediate(), Rng::new(1));
        let mut unfit = None;
        match kind {
            b"string" => fetch_string(call, key, pace.bytes, &mut data)?,
            b"list" => fetch_list(call, key, pace, &mut data)?,
            b"stream" => stream::fetch(call, key, pace, &mut data)?,
            // No command reads a document in parts.
            b"ReJSON-RL" => {
                let text = call(&[b"JSON.GET", key])?;
                let text = text.as_bytes();
                if let Some(Ok(packed)) = text.map(json::Packed::parse) {
                    let edit = &json::Edit::of_whole(packed.as_bytes());
                    add(&mut data, &Effect::Typed { key: KEY, kind: DataType::Json, edit });
                } else if let Some(text) = text {
                    unfit = admit::unfit(load::Value::Json(text.to_vec()), Gates::OPEN);
                }
            }
            b"MBbloom--" => unfit = fetch_filter(call, key, &mut data)?.map(str::to_owned),
            b"set" => scan(call, b"SSCAN", key, pace, |_, members| {
                add(&mut data, &Effect::SetAdd { key: KEY, members: members.to_vec() });
                Ok(())
            })?,
            b"zset" => scan(call, b"ZSCAN", key, pace, |_, pairs| {
                let score = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<f64>().ok();
                let (pairs, _) = pairs.as_chunks::<2>();
                let members = pairs
                    .iter()
                    .filter_map(|[member, text]| Some((score(text)?, *member)))
                    .collect();
                add(&mut data, &Effect::ZsetAdd { key: KEY, members });
                Ok(())
            })?,
            b"hash" => scan(call, b"HSCAN", key, pace, |call, pairs| {
                add(&mut data, &Effect::HashSet { key: KEY, pairs: pairs.to_vec() });
                fetch_deadlines(call, key, pairs, &mut data)
            })?,
            _ => return Ok(None),
        }
        Ok(Some(Fetched { data, unfit }))
    }

    /// `None`: the key was gone.
    pub(crate) fn value(&self) -> Option<Value<'_>> {
        self.data.db(0).get(KEY).map(|entry| entry.value())
    }
}

/// The value may change while it is read, and then is another one anyway: what does not fit is left out.
fn add(data: &mut Data, effect: &Effect<'_>) {
    let _ = data.apply(0, effect);
}

/// Returns the description of a filter whose header is refused.
fn fetch_filter<E>(
    call: &mut Call<'_, E>,
    key: &[u8],
    data: &mut Data,
) -> Result<Option<&'static str>, E> {
    let mut iterator = 0;
    while let Response::Array(answer) =
        call(&[b"BF.SCANDUMP", key, iterator.to_string().as_bytes()])?
        && let [Response::Integer(next), Response::Bulk(bytes)] = &answer[..]
        && *next > iterator
    {
        let filter = data.db(0).get(KEY).and_then(|entry| match entry.value() {
            Value::Typed(Typed::Bloom(filter)) => Some(filter),
            _ => None,
        });
        let Some(edit) = &Filter::edit_of_chunk(filter, next.cast_unsigned(), bytes) else {
            return Ok((iterator == 0).then_some(wire::bloom::UNFIT));
        };
        add(data, &Effect::Typed { key: KEY, kind: DataType::Bloom, edit });
        iterator = *next;
    }
    Ok(None)
}

fn fetch_string<E>(
    call: &mut Call<'_, E>,
    key: &[u8],
    part_bytes: usize,
    data: &mut Data,
) -> Result<(), E> {
    let mut offset = 0;
    loop {
        let (from, to) = (offset.to_string(), (offset + part_bytes - 1).to_string());
        let part = call(&[b"GETRANGE", key, from.as_bytes(), to.as_bytes()])?;
        let part = part.as_bytes().unwrap_or_default();
        add(data, &Effect::Append { key: KEY, value: part });
        if part.len() < part_bytes {
            return Ok(());
        }
        offset += part.len();
    }
}

fn fetch_list<E>(
    call: &mut Call<'_, E>,
    key: &[u8],
    mut pace: Pace,
    data: &mut Data,
) -> Result<(), E> {
    let mut offset = 0;
    loop {
        let (from, to) = (offset.to_string(), (offset + pace.count - 1).to_string());
        let part = call(&[b"LRANGE", key, from.as_bytes(), to.as_bytes()])?;
        let values = texts(&part);
        if values.is_empty() {
            return Ok(());
        }
        let count = values.len();
        offset += count;
        add(data, &Effect::ListPush { key: KEY, end: End::Tail, values });
        // A list that keeps growing would never return an empty part.
        if count < pace.count {
            return Ok(());
        }
        pace.adapt(&part);
    }
}

/// Reads a collection by its scan command.
fn scan<E>(
    call: &mut Call<'_, E>,
    command: &[u8],
    key: &[u8],
    mut pace: Pace,
    mut each: impl FnMut(&mut Call<'_, E>, &[&[u8]]) -> Result<(), E>,
) -> Result<(), E> {
    let mut cursor = b"0".to_vec();
    loop {
        let answer = call(&[command, key, &cursor, b"COUNT", pace.count.to_string().as_bytes()])?;
        pace.adapt(&answer);
        let Response::Array(answer) = answer else { return Ok(()) };
        let [next, elements] = &answer[..] else { return Ok(()) };
        let elements = texts(elements);
        if !elements.is_empty() {
            each(call, &elements)?;
        }
        cursor = next.as_bytes().unwrap_or(b"0").to_vec();
        if cursor == b"0" {
            return Ok(());
        }
    }
}

fn fetch_deadlines<E>(
    call: &mut Call<'_, E>,
    key: &[u8],
    pairs: &[&[u8]],
    data: &mut Data,
) -> Result<(), E> {
    let fields: Vec<&[u8]> = pairs.iter().step_by(2).copied().collect();
    let count = fields.len().to_string();
    let mut words = vec![b"HPEXPIRETIME".as_slice(), key, b"FIELDS", count.as_bytes()];
    words.extend(&fields);
    let Response::Array(times) = call(&words)? else { return Ok(()) };
    let deadline = |(time, field): (&Response, &[u8])| match time {
        Response::Integer(at) => Some((UnixMs(u64::try_from(*at).ok()?), field.to_vec())),
        _ => None,
    };
    let found: Vec<_> = times.iter().zip(fields).filter_map(deadline).collect();
    if !found.is_empty() {
        let fields = found.iter().map(|(at, field)| (*at, field.as_slice())).collect();
        add(data, &Effect::HashExpire { key: KEY, fields });
    }
    Ok(())
}

fn texts(answer: &Response) -> Vec<&[u8]> {
    match answer {
        Response::Array(items) => items.iter().filter_map(Response::as_bytes).collect(),
        _ => Vec::new(),
    }
}

/// Each element of a value, as the words that add it.
type Elements<'v> = Box<dyn Iterator<Item = Vec<Vec<u8>>> + 'v>;

/// The elements of a value, and the command that adds them.
fn elements(value: Value<'_>) -> (&'static [u8], Elements<'_>) {
    let pair = |(one, other): (Element<'_>, Element<'_>)| vec![one.to_vec(), other.to_vec()];
    let single = |one: Element<'_>| vec![one.to_vec()];
    match value {
        Value::String(StringRef::Bytes { bytes, .. }) => {
            (b"APPEND", Box::new(bytes.chunks(PART_BYTES).map(|part| vec![part.to_vec()])))
        }
        Value::String(StringRef::Int(number)) => {
            (b"APPEND", Box::new(std::iter::once(vec![number.to_string().into_bytes()])))
        }
        Value::List(list) => (b"RPUSH", Box::new(list.iter().map(single))),
        Value::Set(set) => (b"SADD", Box::new(set.iter().map(single))),
        Value::Hash(hash) => (b"HSET", Box::new(hash.iter().map(pair))),
        Value::Zset(zset) => {
            let scored = |(score, member): (f64, Element<'_>)| {
                vec![score.to_string().into_bytes(), member.to_vec()]
            };
            (b"ZADD", Box::new(zset.iter().map(scored)))
        }
        Value::Typed(Typed::Json(document)) => {
            (b"JSON.SET", Box::new(std::iter::once(vec![b"$".to_vec(), document.text()])))
        }
        Value::Typed(Typed::Bloom(filter)) => {
            let words = |(next, bytes): (u64, _)| vec![next.to_string().into_bytes(), bytes];
            (b"BF.LOADCHUNK", Box::new(filter.chunks(PART_BYTES).map(words)))
        }
        Value::Stream(_) => unreachable!("a stream is restored as a whole"),
    }
}

/// The command that adds to a value, and its arguments for each part of the value.
pub(crate) fn split(value: Value<'_>) -> (&'static [u8], impl Iterator<Item = Vec<Vec<u8>>>) {
    let (command, mut elements) = elements(value);
    // Such a command takes only one element.
    let words_max = if let Value::Typed(_) = value { 1 } else { PART_COUNT };
    let parts = std::iter::from_fn(move || {
        let (mut words, mut bytes) = (Vec::new(), 0);
        while bytes < PART_BYTES
            && words.len() < words_max
            && let Some(element) = elements.next()
        {
            bytes += element.iter().map(Vec::len).sum::<usize>();
            words.extend(element);
        }
        (!words.is_empty()).then_some(words)
    });
    (command, parts)
}

/// Gives `key` this value, all at once for who looks at it. `deadline`: by the clocks of people.
pub(super) fn write(
    link: &mut Link,
    (key, slot): (&[u8], Slot),
    value: Value<'_>,
    deadline: Option<UnixMs>,
    times: Times,
) -> Result<(), TransferError> {
    let copy = draft_name(slot);
    link.call(&[b"UNLINK", &copy])?;
    let (command, mut parts) = split(value);
    parts.try_for_each(|words| send(link, command, &copy, &words))?;
    if let Value::Hash(hash) = value {
        write_deadlines(link, &copy, hash, times)?;
    }
    take_place(link, &copy, key, deadline)
}

/// Adds elements to the copy, which goes by itself if this process dies.
fn send(
    link: &mut Link,
    command: &[u8],
    copy: &[u8],
    words: &[Vec<u8>],
) -> Result<(), TransferError> {
    let words: Vec<&[u8]> =
        [command, copy].into_iter().chain(words.iter().map(Vec::as_slice)).collect();
    link.queue(&words);
    link.queue(&[b"PEXPIRE", copy, LIFE_MS]);
    link.exchange().map(drop)
}

fn write_deadlines(
    link: &mut Link,
    copy: &[u8],
    hash: &Hash,
    times: Times,
) -> Result<(), TransferError> {
    for (number, (at, field)) in hash.iter_deadlines().enumerate() {
        let at = times.to_system(at).0.to_string();
        link.queue(&[b"HPEXPIREAT", copy, at.as_bytes(), b"FIELDS", b"1", field]);
        if number % PART_COUNT == PART_COUNT - 1 {
            link.exchange()?;
        }
    }
    link.exchange().map(drop)
}

/// The copy becomes the key.
fn take_place(
    link: &mut Link,
    copy: &[u8],
    key: &[u8],
    deadline: Option<UnixMs>,
) -> Result<(), TransferError> {
    link.queue(&[b"MULTI"]);
    match deadline {
        Some(at) => link.queue(&[b"PEXPIREAT", copy, at.0.to_string().as_bytes()]),
        None => link.queue(&[b"PERSIST", copy]),
    }
    link.queue(&[b"RENAME", copy, key]);
    link.queue(&[b"EXEC"]);
    let Some(Response::Array(answers)) = link.exchange()?.pop() else {
        return Err(link.failed(&"EXEC was refused"));
    };
    let refused = answers.iter().find_map(|answer| match answer {
        Response::Error(text) => Some(text),
        _ => None,
    });
    refused.map_or(Ok(()), |text| Err(link.failed(text)))
}

/// A name in this slot. No prefix of a key group has a semicolon.
pub(crate) fn draft_name(slot: Slot) -> Vec<u8> {
    let process = std::process::id();
    let mut names =
        (0_u64..).map(|number| format!("pollux-restore-{process}-{{;{number}}}").into_bytes());
    names.find(|name| Slot::of(name) == slot).expect("there is no end of names")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_in_the_slot_of_its_key() {
        for key in [b"k".as_slice(), b"a}b", b"{user:7}:cart", b"\r\n{"] {
            assert_eq!(
                base::Grouping::parse(b"p*").unwrap().slot_of(&draft_name(Slot::of(key))),
                Slot::of(key)
            );
        }
    }
}
