//! A fingerprint of the data, by which a master and its replica are compared.
//!
//! It depends on keys, types, elements and expiries, and not on order, encodings, access clocks (of keys, and of the
//! consumers of streams), or the hash seed of the process: two stores that a client cannot tell apart have the same
//! digest.

mod later;
mod slots;

use std::hash::{BuildHasher, Hasher};

use base::UnixMs;
use foldhash::quality::FixedState;
use json::Json;
use wire::hyperloglog;
use wire::listpack::{Element, TextBuffer};
use wire::stream::node::Entry as StreamEntry;
use wire::stream::{Idempotence, StreamId};

use crate::db::Db;
use crate::dict::Entry;
use crate::store::Store;
use crate::stream::{Group, Producers, Stream};
use crate::typed::Typed;
use crate::value::{Kind, Value};

pub use slots::{Adding, Differences, SlotDigests};

/// Of strings that are longer, pieces of this length are digested apart.
const PIECE_BYTES: usize = 64 << 10;

/// Never to be changed: digests of different processes are compared.
const SEED: u64 = 0x506f_6c6c_7578;

/// How deadlines and times of delivery count in a digest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Times {
    Exact,
    /// Only whether there is one counts: two shards have two clocks.
    Ignored,
}

impl Times {
    fn number(self, at: UnixMs) -> u64 {
        match self {
            Times::Exact => at.0,
            Times::Ignored => 0,
        }
    }
}

/// The digest of all databases.
pub fn of_store(store: &Store) -> u64 {
    let numbered = (0..store.databases()).map(|number| (number, of_db(store.db(number))));
    // An empty database adds nothing, so that the setting `databases` does not matter.
    numbered
        .filter(|(_, digest)| *digest != 0)
        .map(|(number, digest)| mix(&[&number.to_le_bytes(), &digest.to_le_bytes()]))
        .fold(0, u64::wrapping_add)
}

/// The digest of one database; 0 when it is empty.
pub fn of_db(db: &Db) -> u64 {
    db.iter().map(of_entry).fold(0, u64::wrapping_add)
}

/// The digest of one key with its value and expiry.
pub fn of_entry(entry: &Entry) -> u64 {
    of_entry_with(entry, Times::Exact)
}

fn of_entry_with(entry: &Entry, times: Times) -> u64 {
    let value = entry.value();
    of_parts(entry.key(), value.kind(), entry.expiry(), of_value_with(value, times), times)
}

/// The same, of a value whose digest is known.
fn of_parts(key: &[u8], kind: Kind, expiry: Option<UnixMs>, value: u64, times: Times) -> u64 {
    // No expiry and the expiry 0 must differ; a time is never u64::MAX.
    let expiry = expiry.map_or(u64::MAX, |at| times.number(at));
    mix(&[key, kind.name().as_bytes(), &value.to_le_bytes(), &expiry.to_le_bytes()])
}

/// The digest of a value alone, whatever its key, type and expiry.
pub fn of_value(value: Value<'_>) -> u64 {
    of_value_with(value, Times::Exact)
}

fn of_value_with(value: Value<'_>, times: Times) -> u64 {
    let mut room = TextBuffer::default();
    let mut text = |element: Element<'_>| mix(&[element.text(&mut room)]);
    match value {
        Value::String(string) => of_string(string.text(&mut itoa::Buffer::new())),
        Value::List(list) => list.iter().fold(0, of_next),
        Value::Hash(hash) => hash
            .iter()
            .map(|(field, value)| mix(&[&text(field).to_le_bytes(), &text(value).to_le_bytes()]))
            .chain(hash.iter_deadlines().map(|(at, field)| of_deadline(mix(&[field]), at, times)))
            .fold(0, u64::wrapping_add),
        Value::Set(set) => set.iter().map(text).fold(0, u64::wrapping_add),
        Value::Zset(zset) => zset
            .iter()
            .map(|(score, member)| of_scored(score, text(member)))
            .fold(0, u64::wrapping_add),
        Value::Stream(stream) => of_stream(stream, times),
        Value::Typed(Typed::Json(document)) => of_string(&document.text()),
        Value::Typed(Typed::Bloom(filter)) => filter
            .chunks(PIECE_BYTES)
            .map(|(next, bytes)| of_piece(next, &bytes))
            .fold(0, u64::wrapping_add),
    }
}

/// The digest of a value and its type, to compare it with the value that another kind of server has. Times do not count. Of a stream
/// only the entries and the names of groups count: Redis does not replicate all that it notes about consumers.
pub fn of_foreign(value: Value<'_>) -> u64 {
    let digest = match value {
        Value::Stream(stream) => {
            let entries = stream.range(StreamId::MIN, StreamId::MAX).fold(0, of_next_entry);
            stream.groups().fold(entries, |digest, (name, _)| mix(&[&digest.to_le_bytes(), name]))
        }
        Value::String(string) => of_foreign_string(string.text(&mut itoa::Buffer::new())),
        Value::Typed(Typed::Json(document)) => of_foreign_json(document.root()),
        value => of_value_with(value, Times::Ignored),
    };
    mix(&[value.kind().name().as_bytes(), &digest.to_le_bytes()])
}

/// The order of members does not count: Redis changes that order when it removes a member.
fn of_foreign_json(value: Json<'_>) -> u64 {
    let part = |before: &[u8], value| mix(&[before, &of_foreign_json(value).to_le_bytes()]);
    match value {
        Json::Array(array) => array.iter().fold(1, |sum: u64, it| part(&sum.to_le_bytes(), it)),
        Json::Object(object) => {
            object.iter().map(|(name, it)| part(name, it)).fold(0, u64::wrapping_add)
        }
        scalar => mix(&[&scalar.text()]),
    }
}

/// Equal HyperLogLogs may have different bytes: they cache their count, and have two encodings.
fn of_foreign_string(bytes: &[u8]) -> u64 {
    if hyperloglog::encoding(bytes).is_some() {
        let mut registers = [0; size_of::<hyperloglog::Registers>()];
        if hyperloglog::merge(&mut registers, bytes).is_ok() {
            return of_string(&registers);
        }
    }
    of_string(bytes)
}

/// Elements are added up where their order means nothing, so that a table can be walked in any.
fn of_deadline(field: u64, at: UnixMs, times: Times) -> u64 {
    mix(&[b"deadline", &field.to_le_bytes(), &times.number(at).to_le_bytes()])
}

fn of_scored(score: f64, member: u64) -> u64 {
    // -0 and 0 are the same score to a client.
    let score = score + 0.0;
    mix(&[&score.to_le_bytes(), &member.to_le_bytes()])
}

/// The digest of bytes. Pieces are added up, each with its number, so that they may come in any order.
pub fn of_string(text: &[u8]) -> u64 {
    if text.len() <= PIECE_BYTES {
        return mix(&[text]);
    }
    (0..)
        .zip(text.chunks(PIECE_BYTES))
        .map(|(number, piece)| of_piece(number, piece))
        .fold(0, u64::wrapping_add)
}

fn of_piece(number: u64, piece: &[u8]) -> u64 {
    mix(&[&number.to_le_bytes(), piece])
}

/// The digest of a sequence, and of the element behind it.
fn of_next(digest: u64, element: Element<'_>) -> u64 {
    let element = mix(&[element.text(&mut TextBuffer::default())]);
    mix(&[&digest.to_le_bytes(), &element.to_le_bytes()])
}

fn of_stream(stream: &Stream, times: Times) -> u64 {
    let entries = stream.range(StreamId::MIN, StreamId::MAX).fold(0, of_next_entry);
    mix(&[&entries.to_le_bytes(), &of_rest(stream, times).to_le_bytes()])
}

/// Everything of a stream but its entries.
fn of_rest(stream: &Stream, times: Times) -> u64 {
    let about = [
        &stream.last_id().to_bytes()[..],
        &stream.max_deleted().to_bytes(),
        &stream.entries_added().to_le_bytes(),
    ];
    let about = mix(&about).wrapping_add(stream.producers().map_or(0, of_producers));
    stream.groups().fold(about, |digest, (name, group)| {
        mix(&[&digest.to_le_bytes(), name, &of_group(group, times).to_le_bytes()])
    })
}

/// The digest of entries, and of the one behind them.
fn of_next_entry(digest: u64, entry: StreamEntry<'_>) -> u64 {
    let mut room = TextBuffer::default();
    let mut text = |element: Element<'_>| mix(&[element.text(&mut room)]).to_le_bytes();
    let digest = mix(&[&digest.to_le_bytes(), &entry.id.to_bytes()]);
    entry.pairs().fold(digest, |digest, (field, value)| {
        mix(&[&digest.to_le_bytes(), &text(field), &text(value)])
    })
}

fn of_producers(producers: &Producers) -> u64 {
    let Idempotence { window, added, duplicates } = producers.state();
    let numbers = [window.seconds.into(), window.messages.into(), added, duplicates];
    let about = mix(&[numbers.map(u64::to_le_bytes).as_flattened()]);
    producers.messages().fold(about, |digest, (producer, message, id)| {
        mix(&[&digest.to_le_bytes(), producer, message, &id.to_bytes()])
    })
}

fn of_group(group: &Group, times: Times) -> u64 {
    let read = group.entries_read.unwrap_or(u64::MAX);
    let about = mix(&[&group.last_id.to_bytes(), &read.to_le_bytes()]);
    let pending = group.pending().fold(about, |digest, (id, pending)| {
        let (at, count) = (times.number(pending.at).to_le_bytes(), pending.count.to_le_bytes());
        let owner = group.owner(pending).name();
        mix(&[&digest.to_le_bytes(), &id.to_bytes(), &at, &count, owner])
    });
    group.consumers().fold(pending, |digest, consumer| {
        // When it was last active is not in snapshots, so it is no part of the data either.
        mix(&[&digest.to_le_bytes(), consumer.name()])
    })
}

/// The hash of the parts, each with its length.
fn mix(parts: &[&[u8]]) -> u64 {
    let mut hasher = FixedState::with_seed(SEED).build_hasher();
    for part in parts {
        hasher.write_u64(part.len() as u64);
        hasher.write(part);
    }
    hasher.finish()
}
