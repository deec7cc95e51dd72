//! The value of a key in this process: compares two values, and turns a value into commands.

use std::collections::BTreeMap;
use std::iter::once;

use base::clock::unix_ms;
use base::{Times, UnixMs};
use image::admit::{Gates, Refusal, admit};
use image::encode;
use store::digest::of_foreign;
use store::{Body, Hash, Stream, StringRef, Thresholds, Value};
use wire::rdb::{dump, load};
use wire::stream::StreamId;

use super::side::{Command, INSTANCE_VERSION, command};
use crate::keys::parts::{self, Fetched};

/// Deadlines count as equal within this time, ms. Servers before Redis 7 tell only the time that is left.
const DEADLINE_SLACK_MS: u64 = 250;
/// A key or field that is due within this time may be missing, ms: each side expires keys by its own clock.
const EXPIRING_MS: u64 = 2000;

enum Contents {
    Decoded(Body<'static>),
    Fetched(Box<Fetched>),
}

pub(super) struct Item {
    contents: Contents,
    deadline: Option<UnixMs>,
}

impl Item {
    /// `None`: the payload is not understood.
    pub(super) fn of_dump(payload: &[u8], deadline: Option<UnixMs>) -> Option<Item> {
        Item::of_value(dump::open(payload).ok()?, deadline).ok()
    }

    pub(super) fn of_value(
        mut value: load::Value,
        deadline: Option<UnixMs>,
    ) -> Result<Item, Refusal> {
        let body = admit(&mut value, &Thresholds::default(), Gates::OPEN)?.into_owned();
        Ok(Item { contents: Contents::Decoded(body), deadline })
    }

    /// `None`: the key was gone when its parts were read.
    pub(super) fn of_parts(fetched: Fetched, deadline: Option<UnixMs>) -> Option<Item> {
        fetched.value()?;
        Some(Item { contents: Contents::Fetched(Box::new(fetched)), deadline })
    }

    /// Describes the value if an instance with these gates takes none of its type.
    pub(super) fn refusal(&self, gates: Gates) -> Option<String> {
        let Value::Typed(typed) = self.value() else { return None };
        gates.refusal(typed.data_type())
    }

    pub(super) fn may_expire(&self) -> bool {
        self.deadline.is_some()
    }

    pub(super) fn has_groups(&self) -> bool {
        matches!(self.value(), Value::Stream(stream) if stream.groups().next().is_some())
    }

    fn value(&self) -> Value<'_> {
        match &self.contents {
            Contents::Decoded(body) => body.value(),
            Contents::Fetched(fetched) => {
                fetched.value().expect("`of_parts` has checked the value")
            }
        }
    }

    fn is_expiring(&self, now: UnixMs) -> bool {
        let has_only_expiring = |hash: &Hash| {
            hash.iter_deadlines().filter(|(at, _)| is_expiring(Some(*at), now)).count()
                == hash.len()
        };
        is_expiring(self.deadline, now)
            || matches!(self.value(), Value::Hash(hash) if has_only_expiring(hash))
    }
}

/// The commands that give a key this value, or remove the key. Every version of Redis knows these commands, except those for
/// streams and for deadlines of fields. `draft`: the name under which the value is built.
pub(super) fn commands<'a>(
    key: &'a [u8],
    draft: Option<&'a [u8]>,
    item: Option<&'a Item>,
    version: u32,
) -> Box<dyn Iterator<Item = Command> + 'a> {
    let name = draft.unwrap_or(key);
    let remove = command(&[if version >= 4 { b"UNLINK" } else { b"DEL" }, name]);
    let Some(item) = item else { return Box::new(once(remove)) };
    let expire = item.deadline.map(|at| command(&[b"PEXPIREAT", key, at.0.to_string().as_bytes()]));
    let value = item.value();
    if let Value::Stream(stream) = value {
        if version < 7 {
            return Box::new(once(remove).chain(stream_commands(key, stream)).chain(expire));
        }
        // The old format lacks the IDs of XADD IDMP.
        let dump = if version == INSTANCE_VERSION { encode::dump } else { encode::dump_for_old };
        let payload = dump(value, Times { now: unix_ms(), lead_ms: 0 });
        return Box::new(
            once(command(&[b"RESTORE", key, b"0", &payload, b"REPLACE"])).chain(expire),
        );
    }
    let (add, mut parts) = parts::split(value);
    let with_words = move |verb: &[u8], words: Command| {
        command(&[verb, name]).into_iter().chain(words).collect::<Command>()
    };
    let first = parts.next().unwrap_or_else(|| vec![Vec::new()]);
    let mut head = match value {
        Value::String(_) => vec![with_words(b"SET", first)],
        _ => vec![remove, with_words(add, first)],
    };
    let mut tail = Vec::new();
    if let Some(draft) = draft {
        head.push(command(&[b"PEXPIRE", draft, parts::LIFE_MS]));
        tail.extend([command(&[b"PERSIST", draft]), command(&[b"RENAME", draft, key])]);
    }
    let hash = if let Value::Hash(hash) = value { Some(hash) } else { None };
    let fields = hash.into_iter().flat_map(Hash::iter_deadlines).map(move |(at, field)| {
        command(&[b"HPEXPIREAT", name, at.0.to_string().as_bytes(), b"FIELDS", b"1", field])
    });
    let parts = parts.map(move |words| with_words(add, words));
    Box::new(head.into_iter().chain(parts).chain(fields).chain(tail).chain(expire))
}

/// For Redis 5 and 6, which cannot read our payloads. Consumers without pending entries are left out.
fn stream_commands(key: &[u8], stream: &Stream) -> Vec<Command> {
    let text = |value: &dyn ToString| value.to_string().into_bytes();
    let add = |id: StreamId, pairs: Command| [command(&[b"XADD", key, &text(&id)]), pairs].concat();
    let mut entries =
        BTreeMap::from_iter(stream.range(StreamId::MIN, StreamId::MAX).map(|entry| {
            let pairs = entry.pairs().flat_map(|(field, value)| [field.to_vec(), value.to_vec()]);
            (entry.id, add(entry.id, pairs.collect()))
        }));
    let (mut groups, mut last) = (Vec::new(), Vec::new());
    for (name, group) in stream.groups() {
        groups.push(command(&[b"XGROUP", b"CREATE", key, name, &text(&group.last_id)]));
        for (id, pending) in group.pending() {
            // Only an entry that exists can be claimed.
            entries.entry(id).or_insert_with(|| {
                last.push(command(&[b"XDEL", key, &text(&id)]));
                add(id, command(&[b"", b""]))
            });
            let claim =
                command(&[b"XCLAIM", key, name, group.owner(pending).name(), b"0", &text(&id)]);
            let options =
                format!("TIME {} RETRYCOUNT {} FORCE JUSTID", pending.at.0, pending.count);
            groups.push(claim.into_iter().chain(options.split(' ').map(Vec::from)).collect());
        }
    }
    last.push(command(&[b"XSETID", key, &text(&stream.last_id())]));
    // Only a group creates an empty stream.
    let empty = [
        command(&[b"XGROUP", b"CREATE", key, b"", b"0", b"MKSTREAM"]),
        command(&[b"XGROUP", b"DESTROY", key, b""]),
    ];
    empty.into_iter().chain(entries.into_values()).chain(groups).chain(last).collect()
}

/// How closely a copy must match its original.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rigor {
    Exact,
    /// The dates of deadlines and the positions in streams may differ, as they may on a replica of Redis.
    Values,
}

impl Rigor {
    fn is_same_deadline(self, a: Option<UnixMs>, b: Option<UnixMs>) -> bool {
        let slack_ms = if self == Rigor::Exact { DEADLINE_SLACK_MS } else { u64::MAX };
        a.zip(b).map_or(a == b, |(a, b)| a.0.abs_diff(b.0) <= slack_ms)
    }
}

/// How the copy of a key differs from the original.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Difference {
    Missing,
    Extra,
    Type,
    Value,
    Deadline,
    FieldDeadlines,
    Groups,
}

impl Difference {
    pub(super) fn of(
        original: Option<&Item>,
        copy: Option<&Item>,
        now: UnixMs,
        rigor: Rigor,
    ) -> Option<Difference> {
        let (original, copy) = match (original, copy) {
            (None, None) => return None,
            (Some(item), None) => return (!item.is_expiring(now)).then_some(Difference::Missing),
            (None, Some(item)) => return (!item.is_expiring(now)).then_some(Difference::Extra),
            (Some(original), Some(copy)) => (original, copy),
        };
        let has_deadlines = |hash: &Hash| hash.iter_deadlines().next().is_some();
        match (original.value(), copy.value()) {
            (a, b) if a.kind() != b.kind() => Some(Difference::Type),
            _ if !rigor.is_same_deadline(original.deadline, copy.deadline) => {
                Some(Difference::Deadline)
            }
            (Value::Hash(a), Value::Hash(b)) if has_deadlines(a) || has_deadlines(b) => {
                of_hashes(a, b, now, rigor)
            }
            (a, b) if registers(a).is_some() && registers(a) == registers(b) => None,
            (a, b) if of_foreign(a) != of_foreign(b) => Some(Difference::Value),
            _ if rigor == Rigor::Values => None,
            (Value::Stream(a), Value::Stream(b)) if a.last_id() != b.last_id() => {
                Some(Difference::Value)
            }
            (Value::Stream(a), Value::Stream(b)) if positions(a).ne(positions(b)) => {
                Some(Difference::Groups)
            }
            _ => None,
        }
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Difference::Missing => "the copy lacks the key",
            Difference::Extra => "only the copy has the key",
            Difference::Type => "the types differ",
            Difference::Value => "the values differ",
            Difference::Deadline => "the TTLs differ",
            Difference::FieldDeadlines => "the TTLs of fields differ",
            Difference::Groups => "the positions or pending entries of consumer groups differ",
        }
    }
}

/// A HyperLogLog without its cached count, which PFCOUNT changes even on the side that follows.
fn registers(value: Value<'_>) -> Option<[&[u8]; 2]> {
    let Value::String(StringRef::Bytes { bytes, .. }) = value else { return None };
    Some([bytes.get(..8)?.strip_prefix(b"HYLL")?, bytes.get(16..)?])
}

fn is_expiring(deadline: Option<UnixMs>, now: UnixMs) -> bool {
    deadline.is_some_and(|at| at <= now.plus_ms(EXPIRING_MS))
}

fn of_hashes(original: &Hash, copy: &Hash, now: UnixMs, rigor: Rigor) -> Option<Difference> {
    let [original, copy] = [original, copy].map(|hash| {
        let deadlines: BTreeMap<&[u8], UnixMs> =
            hash.iter_deadlines().map(|(at, field)| (field, at)).collect();
        let fields = hash.iter().map(|(field, value)| {
            let field = field.to_vec();
            let deadline = deadlines.get(field.as_slice()).copied();
            (field, (value.to_vec(), deadline))
        });
        BTreeMap::from_iter(fields)
    });
    original.keys().chain(copy.keys()).find_map(|field| {
        match (original.get(field), copy.get(field)) {
            (Some(a), Some(b)) if a.0 != b.0 => Some(Difference::Value),
            (Some(a), Some(b)) => {
                (!rigor.is_same_deadline(a.1, b.1)).then_some(Difference::FieldDeadlines)
            }
            (a, b) => (!is_expiring(a.or(b)?.1, now)).then_some(Difference::Value),
        }
    })
}

/// The position of each group, then its pending entries with their owners. Counts and times of deliveries are left out,
/// because Redis changes them without telling its replicas.
fn positions(stream: &Stream) -> impl Iterator<Item = (StreamId, &[u8])> {
    stream.groups().flat_map(|(name, group)| {
        let pending = group.pending().map(move |(id, pending)| (id, group.owner(pending).name()));
        once((group.last_id, name)).chain(pending)
    })
}

#[cfg(test)]
mod tests {
    use testkit::client::{Client, Response};
    use testkit::differential::RedisServer;
    use testkit::needs::needs;

    use super::*;

    #[test]
    fn a_stream_is_read_in_parts_and_rebuilt_for_redis_5() {
        let Some(redis) = needs("redis-server", RedisServer::start()) else { return };
        let mut client = Client::connect(&redis.address()).unwrap();
        for change in [
            "XGROUP CREATE s g 0 MKSTREAM",
            "XADD s 1-1 a b",
            "XADD s 2-1 c d e f",
            "XREADGROUP GROUP g alice STREAMS s >",
            "XCLAIM s g bob 0 2-1",
            "XADD s MAXLEN 2 3-1 a b",
            "XDEL s 3-1",
        ] {
            let read = |client: &mut Client, key: &[u8]| {
                Item::of_dump(client.call(&[b"DUMP", key]).unwrap().as_bytes()?, None)
            };
            client.say(change);
            let original = read(&mut client, b"s");
            let difference = |copy: Option<Item>| {
                Difference::of(original.as_ref(), copy.as_ref(), UnixMs(0), Rigor::Exact)
            };
            let parts = Fetched::read(&mut |words| client.call(words), b"stream", b"s", 1).unwrap();
            assert_eq!(difference(Item::of_parts(parts.unwrap(), None)), None, "{change}");
            assert!(difference(read(&mut client, b"copy")).is_some(), "{change}");
            for words in commands(b"copy", None, original.as_ref(), 5) {
                let reply = client.call(&Vec::from_iter(words.iter().map(Vec::as_slice))).unwrap();
                assert!(!matches!(reply, Response::Error(_)), "{change}: {reply:?}");
            }
            assert_eq!(difference(read(&mut client, b"copy")), None, "{change}");
        }
    }
}
