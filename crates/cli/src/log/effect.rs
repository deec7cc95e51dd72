//! An effect in words: its name, the keys it changes, and the rest, quoted so that any bytes stay on one line.

use base::UnixMs;
use wire::effect::{Effect, End, Expiry, ProducersChange};

use crate::out::utc;

/// One word behind the name of an effect.
#[derive(Debug)]
pub(super) enum Word<'a> {
    /// What a client gave: shown in quotes.
    Bytes(&'a [u8]),
    /// A number, a time or a word of ours.
    Plain(String),
}

/// An effect, taken apart for people.
#[derive(Debug)]
pub(super) struct Told<'a> {
    pub(super) name: &'static str,
    /// None when it changes whole databases, or no key at all.
    pub(super) keys: Vec<&'a [u8]>,
    pub(super) words: Vec<Word<'a>>,
}

impl Told<'_> {
    /// Whether it may have changed a key that is meant: one of its keys, or all of a database.
    pub(super) fn touches(&self, mut is_meant: impl FnMut(&[u8]) -> bool) -> bool {
        let is_of_databases = matches!(self.name, "flushdb" | "flushall" | "swapdb");
        is_of_databases || self.keys.iter().any(|key| is_meant(key))
    }
}

fn plain<'a>(word: impl std::fmt::Display) -> Word<'a> {
    Word::Plain(word.to_string())
}

fn named<'a>(name: &str, value: impl std::fmt::Display) -> Word<'a> {
    Word::Plain(format!("{name}={value}"))
}

fn time<'a>(name: &str, at: UnixMs) -> Word<'a> {
    named(name, utc(at.0))
}

fn bytes<'a>(all: &[&'a [u8]]) -> Vec<Word<'a>> {
    all.iter().map(|one| Word::Bytes(one)).collect()
}

fn list<'a, T: std::fmt::Display>(all: &[T]) -> Vec<Word<'a>> {
    all.iter().map(plain).collect()
}

/// How an effect reads.
#[expect(clippy::too_many_lines, reason = "one arm for each effect")]
pub(super) fn tell<'a>(effect: &Effect<'a>) -> Told<'a> {
    let told = |name, key: &'a [u8], words| Told { name, keys: vec![key], words };
    let of_two =
        |name, from: &'a [u8], to: &'a [u8], words| Told { name, keys: vec![from, to], words };
    match effect {
        Effect::Delete { key } => told("delete", key, Vec::new()),
        Effect::Rename { from, to } => of_two("rename", from, to, Vec::new()),
        Effect::Copy { from, to_db, to } => of_two("copy", from, to, vec![named("to_db", to_db)]),
        Effect::Move { key, to_db } => told("move", key, vec![named("to_db", to_db)]),
        Effect::ExpireAt { key, at } => told("expire", key, vec![time("at", *at)]),
        Effect::Persist { key } => told("persist", key, Vec::new()),
        Effect::SetClock { key, clock } => told("clock", key, vec![plain(clock)]),
        Effect::FlushDb
        | Effect::FlushAll
        | Effect::SwapDb { .. }
        | Effect::FunctionLoad { .. }
        | Effect::FunctionDelete { .. }
        | Effect::FunctionFlush
        | Effect::DigestBegin { .. }
        | Effect::DigestEnd { .. }
        | Effect::Owns { .. }
        | Effect::Cut { .. }
        | Effect::Transaction { .. }
        | Effect::SetGrouping { .. }
        | Effect::Note { .. } => of_node(effect),
        Effect::SetString { key, value, expiry } => {
            told("set", key, bytes(&[value]).into_iter().chain(kept(expiry)).collect())
        }
        Effect::Append { key, value } => told("append", key, bytes(&[value])),
        Effect::SetRange { key, offset, value } => {
            told("set-range", key, vec![named("at", offset), Word::Bytes(value)])
        }
        Effect::IncrBy { key, delta } => told("incr", key, vec![plain(delta)]),
        Effect::ListPush { key, end, values } => {
            told(at(*end, "push-head", "push-tail"), key, bytes(values))
        }
        Effect::ListPop { key, end, count } => {
            told(at(*end, "pop-head", "pop-tail"), key, vec![named("count", count)])
        }
        Effect::ListSet { key, index, value } => {
            told("list-set", key, vec![named("index", index), Word::Bytes(value)])
        }
        Effect::ListInsert { key, index, value } => {
            told("list-insert", key, vec![named("index", index), Word::Bytes(value)])
        }
        Effect::ListTrim { key, start, count } => {
            told("list-trim", key, vec![named("start", start), named("count", count)])
        }
        Effect::ListRemove { key, count, value } => {
            told("list-remove", key, vec![named("count", count), Word::Bytes(value)])
        }
        Effect::HashSet { key, pairs } => told("hash-set", key, bytes(pairs)),
        Effect::HashDelete { key, fields } => told("hash-delete", key, bytes(fields)),
        Effect::HashSetAndKeep { key, pairs } => told("hash-set-keep", key, bytes(pairs)),
        Effect::HashExpire { key, fields } => {
            let pairs = fields.iter().flat_map(|(at, field)| [Word::Bytes(field), time("at", *at)]);
            told("hash-expire", key, pairs.collect())
        }
        Effect::HashPersist { key, fields } => told("hash-persist", key, bytes(fields)),
        Effect::SetAdd { key, members } => told("set-add", key, bytes(members)),
        Effect::SetRemove { key, members } => told("set-remove", key, bytes(members)),
        Effect::ZsetAdd { key, members } => {
            let pairs =
                members.iter().flat_map(|(score, member)| [plain(score), Word::Bytes(member)]);
            told("zset-add", key, pairs.collect())
        }
        Effect::ZsetRemove { key, members } => told("zset-remove", key, bytes(members)),
        Effect::StreamAdd { .. }
        | Effect::StreamInsert { .. }
        | Effect::StreamAddNode { .. }
        | Effect::StreamDelete { .. }
        | Effect::StreamTrim { .. }
        | Effect::StreamSet { .. }
        | Effect::StreamSetGroup { .. }
        | Effect::StreamRemoveGroup { .. }
        | Effect::StreamSetConsumer { .. }
        | Effect::StreamRemoveConsumer { .. }
        | Effect::StreamDeliver { .. }
        | Effect::StreamClaim { .. }
        | Effect::StreamProducers { .. }
        | Effect::StreamAck { .. } => of_stream(effect),
    }
}

/// What becomes of the expiry, unless it goes.
fn kept<'a>(expiry: &Expiry) -> Option<Word<'a>> {
    match expiry {
        Expiry::Clear => None,
        Expiry::Keep => Some(plain("keep-expiry")),
        Expiry::At(at) => Some(time("expires", *at)),
    }
}

fn at(end: End, head: &'static str, tail: &'static str) -> &'static str {
    match end {
        End::Head => head,
        End::Tail => tail,
    }
}

/// What belongs to no key.
fn of_node<'a>(effect: &Effect<'a>) -> Told<'a> {
    let of_all = |name, words| Told { name, keys: Vec::new(), words };
    match effect {
        Effect::FlushDb => of_all("flushdb", Vec::new()),
        Effect::FlushAll => of_all("flushall", Vec::new()),
        Effect::SwapDb { a, b } => of_all("swapdb", list(&[*a, *b])),
        Effect::FunctionLoad { name, code } => of_all("function-load", bytes(&[name, code])),
        Effect::FunctionDelete { name } => of_all("function-delete", bytes(&[name])),
        Effect::FunctionFlush => of_all("function-flush", Vec::new()),
        Effect::DigestBegin { at, order } => {
            of_all("digest-begin", vec![named("at", at), named("order", order)])
        }
        Effect::DigestEnd { at, digests } => {
            of_all("digest-end", vec![named("at", at), named("bytes", digests.len())])
        }
        Effect::Owns { version, slots } => {
            of_all("owns", vec![Word::Bytes(slots), named("version", version)])
        }
        Effect::Note { bytes } => of_all("note", vec![plain(bytes.len())]),
        Effect::Transaction { bytes } => of_all("transaction", vec![plain(bytes.len())]),
        Effect::SetGrouping { text } => of_all("keep-together", vec![Word::Bytes(text)]),
        Effect::Cut { number } => of_all("cut", vec![plain(number)]),
        _ => unreachable!("only effects without a key come here"),
    }
}

fn of_stream<'a>(effect: &Effect<'a>) -> Told<'a> {
    let told = |name, key: &'a [u8], words| Told { name, keys: vec![key], words };
    match effect {
        Effect::StreamAdd { key, id, pairs } => {
            told("stream-add", key, std::iter::once(plain(id)).chain(bytes(pairs)).collect())
        }
        Effect::StreamInsert { key, id, pairs } => {
            told("stream-insert", key, std::iter::once(plain(id)).chain(bytes(pairs)).collect())
        }
        Effect::StreamAddNode { key, first, listpack } => {
            told("stream-add-node", key, vec![plain(first), named("bytes", listpack.len())])
        }
        Effect::StreamDelete { key, ids } => told("stream-delete", key, list(ids)),
        Effect::StreamTrim { key, count } => told("stream-trim", key, vec![named("count", count)]),
        Effect::StreamSet { key, last_id, max_deleted, entries_added } => {
            let words = [
                named("last", last_id),
                named("max-deleted", max_deleted),
                named("added", entries_added),
            ];
            told("stream-set", key, words.into())
        }
        Effect::StreamSetGroup { key, group, last_id, entries_read } => {
            let mut words = vec![Word::Bytes(group), named("last", last_id)];
            words.extend(entries_read.map(|read| named("read", read)));
            told("stream-group", key, words)
        }
        Effect::StreamRemoveGroup { key, group } => {
            told("stream-remove-group", key, bytes(&[group]))
        }
        Effect::StreamSetConsumer { key, group, consumer, seen, active } => {
            let mut words = vec![Word::Bytes(group), Word::Bytes(consumer), time("seen", *seen)];
            words.extend(active.map(|active| time("active", active)));
            told("stream-consumer", key, words)
        }
        Effect::StreamRemoveConsumer { key, group, consumer } => {
            told("stream-remove-consumer", key, bytes(&[group, consumer]))
        }
        Effect::StreamDeliver { key, group, consumer, at, last_id, ids, .. } => {
            let mut words = vec![Word::Bytes(group), Word::Bytes(consumer)];
            words.extend([time("at", *at), named("last", last_id)]);
            words.extend(list(ids));
            told("stream-deliver", key, words)
        }
        Effect::StreamClaim { key, group, consumer, claims } => {
            let mut words = vec![Word::Bytes(group), Word::Bytes(consumer)];
            words.extend(claims.iter().flat_map(|claim| {
                [plain(claim.id), time("at", claim.at), named("count", claim.count)]
            }));
            told("stream-claim", key, words)
        }
        Effect::StreamAck { key, group, ids } => {
            told("stream-ack", key, std::iter::once(Word::Bytes(group)).chain(list(ids)).collect())
        }
        Effect::StreamProducers { key, change } => {
            told("stream-producers", key, of_producers(*change))
        }
        _ => unreachable!("only effects on streams come here"),
    }
}

fn of_producers(change: ProducersChange<'_>) -> Vec<Word<'_>> {
    match change {
        ProducersChange::Set(state) => vec![
            named("duration", state.window.seconds),
            named("maxsize", state.window.messages),
            named("added", state.added),
            named("duplicates", state.duplicates),
        ],
        ProducersChange::Remember { producer, message, id } => {
            vec![Word::Bytes(producer), Word::Bytes(message), plain(id)]
        }
        ProducersChange::Forget { count } => vec![named("forget", count)],
    }
}

/// Bytes as text on one line: printable ASCII as it is, `\"`, `\\`, `\n`, `\r`, `\t`, and `\xff` for all else. What is longer than
/// `bytes_max` ends with how long it is.
pub(super) fn escape(bytes: &[u8], bytes_max: usize) -> String {
    let shown = &bytes[..bytes.len().min(bytes_max)];
    let mut text = String::with_capacity(shown.len());
    for &byte in shown {
        match byte {
            b'"' => text.push_str("\\\""),
            b'\\' => text.push_str("\\\\"),
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            b' '..=b'~' => text.push(char::from(byte)),
            _ => text.push_str(&format!("\\x{byte:02x}")),
        }
    }
    if shown.len() < bytes.len() {
        text.push_str(&format!("...({} bytes)", bytes.len()));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_stay_on_one_line() {
        assert_eq!(escape(b"a\"b\\c\r\n\t\0\xff", 100), r#"a\"b\\c\r\n\t\x00\xff"#);
        assert_eq!(escape(b"abcdef", 4), "abcd...(6 bytes)");
    }

    #[test]
    fn keys_are_told_apart_from_the_rest() {
        let rename = tell(&Effect::Rename { from: b"a", to: b"b" });
        assert!(rename.touches(|key| key == b"b") && !rename.touches(|key| key == b"c"));
        assert!(tell(&Effect::FlushAll).touches(|_| false));
        assert!(!tell(&Effect::FunctionFlush).touches(|_| true));
        let set =
            tell(&Effect::SetString { key: b"k", value: b"v", expiry: Expiry::At(UnixMs(0)) });
        let [Word::Bytes(b"v"), Word::Plain(expiry)] = &set.words[..] else { panic!("{set:?}") };
        assert_eq!(expiry, "expires=1970-01-01T00:00:00.000Z");
    }
}
