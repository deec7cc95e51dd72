//! An effect in words: its name, the keys it changes, and the rest, quoted so that any bytes stay on one line.

use base::UnixMs;
use json::Change;
use wire::bloom::Step;
use wire::data_type::DataType;
use wire::effect::{Effect, End, Expiry, ProducersChange, Scope};

use crate::out::utc;

/// One word behind the name of an effect.
#[derive(Debug)]
pub(super) enum Word<'a> {
    /// What a client gave: shown in quotes.
    Bytes(&'a [u8]),
    /// The same, if the log has these bytes in another form.
    Owned(Vec<u8>),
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
    is_of_databases: bool,
}

impl Told<'_> {
    /// Whether it may have changed a key that is meant: one of its keys, or all of a database.
    pub(super) fn touches(&self, mut is_meant: impl FnMut(&[u8]) -> bool) -> bool {
        self.is_of_databases || self.keys.iter().any(|key| is_meant(key))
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
pub(super) fn tell<'a>(effect: &Effect<'a>) -> Told<'a> {
    let ((name, words), scope) = (describe(effect), effect.scope());
    let keys = match (effect.only_key(), scope) {
        (None, Scope::Transfer { from, to, .. }) => vec![from, to],
        (key, _) => Vec::from_iter(key),
    };
    let is_of_databases = matches!(scope, Scope::Flush { .. } | Scope::Swap(..));
    Told { name, keys, words, is_of_databases }
}

fn filter_edit(edit: &[u8]) -> Vec<Word<'_>> {
    let words = |step| match step {
        Step::Create(header) => [plain("create"), named("bytes", header.bytes())],
        Step::Reshape(header) => [plain("reshape"), named("bytes", header.bytes())],
        Step::Write { offset, bytes } => [named("write", offset), Word::Bytes(bytes)],
        Step::Add(item) => [plain("add"), Word::Bytes(item)],
    };
    Step::all(edit).map_or_else(
        || vec![plain("malformed")],
        |steps| steps.into_iter().flat_map(words).collect(),
    )
}

/// For each change: its kind, its path, and its values as JSON text.
fn json_edit<'a>(edit: &[u8]) -> Vec<Word<'a>> {
    let Ok(changes) = json::Changes::of(edit) else { return vec![plain("malformed")] };
    let mut words = Vec::new();
    for (location, change) in changes {
        words.push(match change {
            Change::Set(_) => plain("set"),
            Change::Remove => plain("remove"),
            Change::Insert { at, .. } => named("insert", at),
            Change::Keep { start, count } => named("keep", format!("{start}+{count}")),
            Change::Append(_) => plain("append"),
            Change::Add { .. } => plain("add"),
        });
        words.push(Word::Owned(location.to_path(None)));
        for (name, value) in change.values() {
            words.extend(
                name.map(<[u8]>::to_vec).into_iter().chain([value.text()]).map(Word::Owned),
            );
        }
        if let Change::Append(text) = change {
            words.push(Word::Owned(text.to_vec()));
        }
    }
    words
}

/// The name of an effect, and the words after its keys.
#[expect(clippy::too_many_lines, reason = "one arm for each effect")]
fn describe<'a>(effect: &Effect<'a>) -> (&'static str, Vec<Word<'a>>) {
    match effect {
        Effect::Delete { .. } => ("delete", Vec::new()),
        Effect::Rename { .. } => ("rename", Vec::new()),
        Effect::Copy { to_db, .. } => ("copy", vec![named("to_db", to_db)]),
        Effect::Move { to_db, .. } => ("move", vec![named("to_db", to_db)]),
        Effect::ExpireAt { at, .. } => ("expire", vec![time("at", *at)]),
        Effect::Persist { .. } => ("persist", Vec::new()),
        Effect::SetClock { clock, .. } => ("clock", vec![plain(clock)]),
        Effect::FlushDb => ("flushdb", Vec::new()),
        Effect::FlushAll => ("flushall", Vec::new()),
        Effect::SwapDb { a, b } => ("swapdb", list(&[*a, *b])),
        Effect::FunctionLoad { name, code } => ("function-load", bytes(&[name, code])),
        Effect::FunctionDelete { name } => ("function-delete", bytes(&[name])),
        Effect::FunctionFlush => ("function-flush", Vec::new()),
        Effect::IndexSet { definition, .. } => {
            ("index-set", wire::varint::words(definition).map(Word::Bytes).collect())
        }
        Effect::IndexDelete { name } => ("index-delete", bytes(&[name])),
        Effect::Typed { kind: DataType::Json, edit, .. } => ("json", json_edit(edit)),
        Effect::Typed { kind: DataType::Bloom, edit, .. } => ("bloom", filter_edit(edit)),
        Effect::DigestBegin { at, order } => {
            ("digest-begin", vec![named("at", at), named("order", order)])
        }
        Effect::DigestEnd { at, digests } => {
            ("digest-end", vec![named("at", at), named("bytes", digests.len())])
        }
        Effect::Owns { version, slots } => {
            ("owns", vec![Word::Bytes(slots), named("version", version)])
        }
        Effect::Note { bytes } => ("note", vec![plain(bytes.len())]),
        Effect::Tick => ("tick", Vec::new()),
        Effect::Transaction { bytes } => ("transaction", vec![plain(bytes.len())]),
        Effect::SetGrouping { text } => ("keep-together", vec![Word::Bytes(text)]),
        Effect::Cut { number } => ("cut", vec![plain(number)]),
        Effect::SetString { value, expiry, .. } => {
            ("set", bytes(&[value]).into_iter().chain(kept(expiry)).collect())
        }
        Effect::Append { value, .. } => ("append", bytes(&[value])),
        Effect::SetRange { offset, value, .. } => {
            ("set-range", vec![named("at", offset), Word::Bytes(value)])
        }
        Effect::IncrBy { delta, .. } => ("incr", vec![plain(delta)]),
        Effect::ListPush { end, values, .. } => (at(*end, "push-head", "push-tail"), bytes(values)),
        Effect::ListPop { end, count, .. } => {
            (at(*end, "pop-head", "pop-tail"), vec![named("count", count)])
        }
        Effect::ListSet { index, value, .. } => {
            ("list-set", vec![named("index", index), Word::Bytes(value)])
        }
        Effect::ListInsert { index, value, .. } => {
            ("list-insert", vec![named("index", index), Word::Bytes(value)])
        }
        Effect::ListTrim { start, count, .. } => {
            ("list-trim", vec![named("start", start), named("count", count)])
        }
        Effect::ListRemove { count, value, .. } => {
            ("list-remove", vec![named("count", count), Word::Bytes(value)])
        }
        Effect::HashSet { pairs, .. } => ("hash-set", bytes(pairs)),
        Effect::HashDelete { fields, .. } => ("hash-delete", bytes(fields)),
        Effect::HashSetAndKeep { pairs, .. } => ("hash-set-keep", bytes(pairs)),
        Effect::HashExpire { fields, .. } => {
            let pairs = fields.iter().flat_map(|(at, field)| [Word::Bytes(field), time("at", *at)]);
            ("hash-expire", pairs.collect())
        }
        Effect::HashPersist { fields, .. } => ("hash-persist", bytes(fields)),
        Effect::SetAdd { members, .. } => ("set-add", bytes(members)),
        Effect::SetRemove { members, .. } => ("set-remove", bytes(members)),
        Effect::ZsetAdd { members, .. } => {
            let pairs =
                members.iter().flat_map(|(score, member)| [plain(score), Word::Bytes(member)]);
            ("zset-add", pairs.collect())
        }
        Effect::ZsetRemove { members, .. } => ("zset-remove", bytes(members)),
        Effect::StreamAdd { id, pairs, .. } => {
            ("stream-add", std::iter::once(plain(id)).chain(bytes(pairs)).collect())
        }
        Effect::StreamInsert { id, pairs, .. } => {
            ("stream-insert", std::iter::once(plain(id)).chain(bytes(pairs)).collect())
        }
        Effect::StreamAddNode { first, listpack, .. } => {
            ("stream-add-node", vec![plain(first), named("bytes", listpack.len())])
        }
        Effect::StreamDelete { ids, .. } => ("stream-delete", list(ids)),
        Effect::StreamTrim { count, .. } => ("stream-trim", vec![named("count", count)]),
        Effect::StreamSet { last_id, max_deleted, entries_added, .. } => {
            let words = [
                named("last", last_id),
                named("max-deleted", max_deleted),
                named("added", entries_added),
            ];
            ("stream-set", words.into())
        }
        Effect::StreamSetGroup { group, last_id, entries_read, .. } => {
            let mut words = vec![Word::Bytes(group), named("last", last_id)];
            words.extend(entries_read.map(|read| named("read", read)));
            ("stream-group", words)
        }
        Effect::StreamRemoveGroup { group, .. } => ("stream-remove-group", bytes(&[group])),
        Effect::StreamSetConsumer { group, consumer, seen, active, .. } => {
            let mut words = vec![Word::Bytes(group), Word::Bytes(consumer), time("seen", *seen)];
            words.extend(active.map(|active| time("active", active)));
            ("stream-consumer", words)
        }
        Effect::StreamRemoveConsumer { group, consumer, .. } => {
            ("stream-remove-consumer", bytes(&[group, consumer]))
        }
        Effect::StreamDeliver { group, consumer, at, last_id, ids, .. } => {
            let mut words = vec![Word::Bytes(group), Word::Bytes(consumer)];
            words.extend([time("at", *at), named("last", last_id)]);
            words.extend(list(ids));
            ("stream-deliver", words)
        }
        Effect::StreamClaim { group, consumer, claims, .. } => {
            let mut words = vec![Word::Bytes(group), Word::Bytes(consumer)];
            words.extend(claims.iter().flat_map(|claim| {
                [plain(claim.id), time("at", claim.at), named("count", claim.count)]
            }));
            ("stream-claim", words)
        }
        Effect::StreamAck { group, ids, .. } => {
            ("stream-ack", std::iter::once(Word::Bytes(group)).chain(list(ids)).collect())
        }
        Effect::StreamProducers { change, .. } => ("stream-producers", of_producers(*change)),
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
