//! Effects: the whole vocabulary of changes to a keyspace, and their bytes.
//!
//! ```text
//!   payload of a binlog record:  tag u8 | fields in the order of the variant
//!   bytes = varint length + bytes;  integer = varint (zigzag when signed);  list = varint count + items
//!   score = 8 bytes, little-endian IEEE 754
//! ```
//!
//! Invariants
//! - An effect is deterministic: no clock, no randomness, no order of iteration decides what it does.
//! - Tags are never reused; a new meaning takes a new tag.
//! - `decode(encode(e)) == e`, and `decode` of hostile bytes errs without allocating by their claims.

mod key;
mod shift;
mod stream;
mod tag;

use base::UnixMs;

pub use key::{Aspect, Scope, only_key};
pub use shift::{shifted, with_later_deadlines};
pub use stream::{Claim, ProducersChange};

use crate::data_type::DataType;
use crate::stream::StreamId;
use crate::varint::{put_bytes, put_i64, put_u64, take_bytes, take_i64, take_u64};

/// What happens to the expiry of a key whose value is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// The key never expires from now on.
    Clear,
    /// Whatever the key had stays.
    Keep,
    At(UnixMs),
}

/// End of a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    Head,
    Tail,
}

/// One deterministic change, borrowed from the command's arguments or from the log.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect<'a> {
    // keys
    Delete {
        key: &'a [u8],
    },
    /// Replaces `to` if it is there; the expiry travels with the value.
    Rename {
        from: &'a [u8],
        to: &'a [u8],
    },
    /// Copies value and expiry into `to_db`, replacing `to`.
    Copy {
        from: &'a [u8],
        to_db: u16,
        to: &'a [u8],
    },
    /// Moves the key with its expiry into `to_db`, where it must not be.
    Move {
        key: &'a [u8],
        to_db: u16,
    },
    ExpireAt {
        key: &'a [u8],
        at: UnixMs,
    },
    Persist {
        key: &'a [u8],
    },
    /// Says how lately or how often the key was used, for eviction: the lower 24 bits, which mean what the
    /// eviction policy wants. A missing key stays missing.
    SetClock {
        key: &'a [u8],
        clock: u32,
    },
    FlushDb,
    FlushAll,
    SwapDb {
        a: u16,
        b: u16,
    },
    // libraries of functions, which belong to no database
    /// Replaces the library of that name.
    FunctionLoad {
        name: &'a [u8],
        code: &'a [u8],
    },
    FunctionDelete {
        name: &'a [u8],
    },
    FunctionFlush,
    // search indexes, which belong to the database and end with its flush
    /// Replaces the index or alias of that name. The definition is a list of [`words`](crate::varint::words).
    IndexSet {
        name: &'a [u8],
        definition: &'a [u8],
    },
    IndexDelete {
        name: &'a [u8],
    },
    // digests, by which the nodes of a shard are compared; they change nothing
    /// Digests are to be taken of the data as it is here, that is behind op `at`, the one before this.
    DigestBegin {
        at: u64,
        /// The newest order that this answers; 0: none.
        order: u64,
    },
    /// What the master's digests were behind op `at`; their form is `store`'s.
    DigestEnd {
        at: u64,
        digests: &'a [u8],
    },
    // marks of instances with several shards; they change nothing. Only masters of the cluster edition write them, so nodes of
    // version 0.1.0 never meet them
    /// From here on the shard has these slots (text of a `base::SlotSet`), by the routes of that version.
    Owns {
        version: u64,
        slots: &'a [u8],
    },
    /// The line that cut `number` (unix ms) draws through the histories of all shards comes here.
    Cut {
        number: u64,
    },
    /// A record about the stamps of a global instance, which changes no data. The crate `merge` reads the bytes.
    Note {
        bytes: &'a [u8],
    },
    /// A record about a transaction over several shards, which changes no data. The crate `transactions` reads the bytes.
    Transaction {
        bytes: &'a [u8],
    },
    /// Changes no data, and carries only the [stamp](crate::record::Stamp) of its record. Only an instance with feeds writes ticks.
    Tick,
    /// Replaces the [`base::Grouping`], which is given in its printed form. No stored key may get another slot.
    SetGrouping {
        text: &'a [u8],
    },
    // strings
    SetString {
        key: &'a [u8],
        value: &'a [u8],
        expiry: Expiry,
    },
    Append {
        key: &'a [u8],
        value: &'a [u8],
    },
    /// Zero-pads up to `offset` (bytes).
    SetRange {
        key: &'a [u8],
        offset: u64,
        value: &'a [u8],
    },
    /// A missing key counts as 0; overflow was ruled out by the command.
    IncrBy {
        key: &'a [u8],
        delta: i64,
    },
    // lists
    /// Pushed one after the other, so that the last value ends up outermost.
    ListPush {
        key: &'a [u8],
        end: End,
        values: Vec<&'a [u8]>,
    },
    ListPop {
        key: &'a [u8],
        end: End,
        count: u64,
    },
    /// `index` counts from the head and exists.
    ListSet {
        key: &'a [u8],
        index: u64,
        value: &'a [u8],
    },
    /// Afterwards `value` stands at `index` (counted from the head, at most the old length).
    ListInsert {
        key: &'a [u8],
        index: u64,
        value: &'a [u8],
    },
    /// Keeps `start..start + count`.
    ListTrim {
        key: &'a [u8],
        start: u64,
        count: u64,
    },
    /// As LREM: from the head if `count` > 0, from the tail if < 0, all if 0.
    ListRemove {
        key: &'a [u8],
        count: i64,
        value: &'a [u8],
    },
    // hashes: field, value, field, value, ...
    /// The fields that are set expire no more.
    HashSet {
        key: &'a [u8],
        pairs: Vec<&'a [u8]>,
    },
    HashDelete {
        key: &'a [u8],
        fields: Vec<&'a [u8]>,
    },
    /// As `HashSet`, but a field that is there expires when it did.
    HashSetAndKeep {
        key: &'a [u8],
        pairs: Vec<&'a [u8]>,
    },
    /// Each field that is there expires at its time.
    HashExpire {
        key: &'a [u8],
        fields: Vec<(UnixMs, &'a [u8])>,
    },
    /// The fields expire no more.
    HashPersist {
        key: &'a [u8],
        fields: Vec<&'a [u8]>,
    },
    // sets
    SetAdd {
        key: &'a [u8],
        members: Vec<&'a [u8]>,
    },
    SetRemove {
        key: &'a [u8],
        members: Vec<&'a [u8]>,
    },
    // sorted sets: scores are final, never increments
    ZsetAdd {
        key: &'a [u8],
        members: Vec<(f64, &'a [u8])>,
    },
    ZsetRemove {
        key: &'a [u8],
        members: Vec<&'a [u8]>,
    },
    // streams
    /// `id` is above all that the stream has had; field, value, field, value, ... in `pairs`.
    StreamAdd {
        key: &'a [u8],
        id: StreamId,
        pairs: Vec<&'a [u8]>,
    },
    /// Puts an entry in its place among the others, or in place of the entry with its ID. Only regions write it.
    StreamInsert {
        key: &'a [u8],
        id: StreamId,
        pairs: Vec<&'a [u8]>,
    },
    /// Appends a whole node of entries, a listpack as in RDB; all of its IDs are above those of the stream.
    StreamAddNode {
        key: &'a [u8],
        first: StreamId,
        listpack: &'a [u8],
    },
    /// Removes entries, and remembers the largest of their IDs as deleted.
    StreamDelete {
        key: &'a [u8],
        ids: Vec<StreamId>,
    },
    /// Removes the first `count` entries.
    StreamTrim {
        key: &'a [u8],
        count: u64,
    },
    /// Sets what the stream remembers beside its entries. A missing stream is created, empty.
    StreamSet {
        key: &'a [u8],
        last_id: StreamId,
        max_deleted: StreamId,
        entries_added: u64,
    },
    /// Creates a group, and the stream if it is missing; or sets how far the group has read.
    /// `entries_read`: `None` when it is not known.
    StreamSetGroup {
        key: &'a [u8],
        group: &'a [u8],
        last_id: StreamId,
        entries_read: Option<u64>,
    },
    StreamRemoveGroup {
        key: &'a [u8],
        group: &'a [u8],
    },
    /// Creates a consumer of a group, or sets when it was heard of and served last.
    StreamSetConsumer {
        key: &'a [u8],
        group: &'a [u8],
        consumer: &'a [u8],
        seen: UnixMs,
        active: Option<UnixMs>,
    },
    /// What was pending for the consumer is pending no more.
    StreamRemoveConsumer {
        key: &'a [u8],
        group: &'a [u8],
        consumer: &'a [u8],
    },
    /// The group has read these entries for the consumer, who is created if it is missing, for the first time.
    StreamDeliver {
        key: &'a [u8],
        group: &'a [u8],
        consumer: &'a [u8],
        at: UnixMs,
        last_id: StreamId,
        entries_read: Option<u64>,
        ids: Vec<StreamId>,
    },
    /// These IDs are pending for the consumer, who exists, whoever had them before.
    StreamClaim {
        key: &'a [u8],
        group: &'a [u8],
        consumer: &'a [u8],
        claims: Vec<Claim>,
    },
    /// These IDs are pending no more.
    StreamAck {
        key: &'a [u8],
        group: &'a [u8],
        ids: Vec<StreamId>,
    },
    /// Changes the messages by which a stream recognizes a repeated XADD. Nodes of 0.3.0 cannot read this effect.
    StreamProducers {
        key: &'a [u8],
        change: ProducersChange<'a>,
    },
    /// Creates or changes a value of a type that Redis has as a module. The crate of that type reads the edit.
    Typed {
        key: &'a [u8],
        kind: DataType,
        edit: &'a [u8],
    },
}

/// Bytes that are not an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EffectError {
    #[error("unknown effect tag {0}")]
    UnknownTag(u8),
    #[error("effect is cut off or malformed")]
    Malformed,
    #[error("{0} bytes follow the effect")]
    TrailingBytes(usize),
}

impl<'a> Effect<'a> {
    /// Appends the payload bytes of this effect.
    #[expect(clippy::too_many_lines, reason = "one arm for each effect")]
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Effect::Delete { key } => tagged(out, tag::DELETE, key),
            Effect::Rename { from, to } => {
                tagged(out, tag::RENAME, from);
                put_bytes(out, to);
            }
            Effect::Copy { from, to_db, to } => {
                tagged(out, tag::COPY, from);
                put_u64(out, u64::from(*to_db));
                put_bytes(out, to);
            }
            Effect::Move { key, to_db } => {
                tagged(out, tag::MOVE, key);
                put_u64(out, u64::from(*to_db));
            }
            Effect::ExpireAt { key, at } => {
                tagged(out, tag::EXPIRE_AT, key);
                put_u64(out, at.0);
            }
            Effect::Persist { key } => tagged(out, tag::PERSIST, key),
            Effect::SetClock { key, clock } => {
                tagged(out, tag::SET_CLOCK, key);
                put_u64(out, u64::from(*clock));
            }
            Effect::FlushDb => out.push(tag::FLUSH_DB),
            Effect::FlushAll => out.push(tag::FLUSH_ALL),
            Effect::SwapDb { a, b } => {
                out.push(tag::SWAP_DB);
                put_u64(out, u64::from(*a));
                put_u64(out, u64::from(*b));
            }
            Effect::FunctionLoad { name, code } => {
                tagged(out, tag::FUNCTION_LOAD, name);
                put_bytes(out, code);
            }
            Effect::FunctionDelete { name } => tagged(out, tag::FUNCTION_DELETE, name),
            Effect::FunctionFlush => out.push(tag::FUNCTION_FLUSH),
            Effect::IndexSet { name, definition } => {
                tagged(out, tag::INDEX_SET, name);
                put_bytes(out, definition);
            }
            Effect::IndexDelete { name } => tagged(out, tag::INDEX_DELETE, name),
            Effect::Typed { key, kind, edit } => {
                let tag = match kind {
                    DataType::Json => tag::JSON,
                    DataType::Bloom => tag::BLOOM,
                };
                tagged(out, tag, key);
                put_bytes(out, edit);
            }
            Effect::DigestBegin { at, order } => {
                out.push(tag::DIGEST_BEGIN);
                put_u64(out, *at);
                put_u64(out, *order);
            }
            Effect::DigestEnd { at, digests } => {
                out.push(tag::DIGEST_END);
                put_u64(out, *at);
                put_bytes(out, digests);
            }
            Effect::Owns { version, slots } => {
                out.push(tag::OWNS);
                put_u64(out, *version);
                put_bytes(out, slots);
            }
            Effect::Cut { number } => {
                out.push(tag::CUT);
                put_u64(out, *number);
            }
            Effect::Tick => out.push(tag::TICK),
            Effect::Note { bytes } => tagged(out, tag::NOTE, bytes),
            Effect::SetGrouping { text } => tagged(out, tag::SET_GROUPING, text),
            Effect::Transaction { bytes } => tagged(out, tag::TRANSACTION, bytes),
            Effect::SetString { .. }
            | Effect::Append { .. }
            | Effect::SetRange { .. }
            | Effect::IncrBy { .. } => self.encode_string(out),
            Effect::ListPush { .. }
            | Effect::ListPop { .. }
            | Effect::ListSet { .. }
            | Effect::ListInsert { .. }
            | Effect::ListTrim { .. }
            | Effect::ListRemove { .. } => self.encode_list(out),
            Effect::HashSet { key, pairs } => keyed_list(out, tag::HASH_SET, key, pairs),
            Effect::HashDelete { key, fields } => keyed_list(out, tag::HASH_DELETE, key, fields),
            Effect::HashSetAndKeep { key, pairs } => {
                keyed_list(out, tag::HASH_SET_AND_KEEP, key, pairs);
            }
            Effect::HashExpire { key, fields } => {
                tagged(out, tag::HASH_EXPIRE, key);
                put_u64(out, fields.len() as u64);
                for (at, field) in fields {
                    put_u64(out, at.0);
                    put_bytes(out, field);
                }
            }
            Effect::HashPersist { key, fields } => keyed_list(out, tag::HASH_PERSIST, key, fields),
            Effect::SetAdd { key, members } => keyed_list(out, tag::SET_ADD, key, members),
            Effect::SetRemove { key, members } => keyed_list(out, tag::SET_REMOVE, key, members),
            Effect::ZsetAdd { key, members } => {
                tagged(out, tag::ZSET_ADD, key);
                put_u64(out, members.len() as u64);
                for (score, member) in members {
                    out.extend_from_slice(&score.to_le_bytes());
                    put_bytes(out, member);
                }
            }
            Effect::ZsetRemove { key, members } => keyed_list(out, tag::ZSET_REMOVE, key, members),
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
            | Effect::StreamAck { .. } => stream::encode(self, out),
        }
    }

    fn encode_string(&self, out: &mut Vec<u8>) {
        match self {
            Effect::SetString { key, value, expiry } => {
                match expiry {
                    Expiry::Clear => tagged(out, tag::SET_STRING, key),
                    Expiry::Keep => tagged(out, tag::SET_STRING_KEEP, key),
                    Expiry::At(at) => {
                        tagged(out, tag::SET_STRING_AT, key);
                        put_u64(out, at.0);
                    }
                }
                put_bytes(out, value);
            }
            Effect::Append { key, value } => {
                tagged(out, tag::APPEND, key);
                put_bytes(out, value);
            }
            Effect::SetRange { key, offset, value } => {
                tagged(out, tag::SET_RANGE, key);
                put_u64(out, *offset);
                put_bytes(out, value);
            }
            Effect::IncrBy { key, delta } => {
                tagged(out, tag::INCR_BY, key);
                put_i64(out, *delta);
            }
            _ => unreachable!("encode sends only string effects here"),
        }
    }

    fn encode_list(&self, out: &mut Vec<u8>) {
        match self {
            Effect::ListPush { key, end: End::Head, values } => {
                keyed_list(out, tag::LIST_PUSH_HEAD, key, values);
            }
            Effect::ListPush { key, end: End::Tail, values } => {
                keyed_list(out, tag::LIST_PUSH_TAIL, key, values);
            }
            Effect::ListPop { key, end, count } => {
                let tag = if *end == End::Head { tag::LIST_POP_HEAD } else { tag::LIST_POP_TAIL };
                tagged(out, tag, key);
                put_u64(out, *count);
            }
            Effect::ListSet { key, index, value } => {
                tagged(out, tag::LIST_SET, key);
                put_u64(out, *index);
                put_bytes(out, value);
            }
            Effect::ListInsert { key, index, value } => {
                tagged(out, tag::LIST_INSERT, key);
                put_u64(out, *index);
                put_bytes(out, value);
            }
            Effect::ListTrim { key, start, count } => {
                tagged(out, tag::LIST_TRIM, key);
                put_u64(out, *start);
                put_u64(out, *count);
            }
            Effect::ListRemove { key, count, value } => {
                tagged(out, tag::LIST_REMOVE, key);
                put_i64(out, *count);
                put_bytes(out, value);
            }
            _ => unreachable!("encode sends only list effects here"),
        }
    }

    /// Reads one effect that must fill `payload` exactly.
    pub fn decode(payload: &'a [u8]) -> Result<Effect<'a>, EffectError> {
        let (&tag, mut input) = payload.split_first().ok_or(EffectError::Malformed)?;
        let effect = decode_body(tag, &mut input)?;
        if input.is_empty() { Ok(effect) } else { Err(EffectError::TrailingBytes(input.len())) }
    }
}

fn tagged(out: &mut Vec<u8>, tag: u8, key: &[u8]) {
    out.push(tag);
    put_bytes(out, key);
}

fn keyed_list(out: &mut Vec<u8>, tag: u8, key: &[u8], items: &[&[u8]]) {
    tagged(out, tag, key);
    put_u64(out, items.len() as u64);
    for item in items {
        put_bytes(out, item);
    }
}

fn decode_body<'a>(tag: u8, input: &mut &'a [u8]) -> Result<Effect<'a>, EffectError> {
    let input = &mut Fields(input);
    Ok(match tag {
        tag::DELETE => Effect::Delete { key: input.bytes()? },
        tag::RENAME => Effect::Rename { from: input.bytes()?, to: input.bytes()? },
        tag::COPY => Effect::Copy { from: input.bytes()?, to_db: input.db()?, to: input.bytes()? },
        tag::MOVE => Effect::Move { key: input.bytes()?, to_db: input.db()? },
        tag::EXPIRE_AT => Effect::ExpireAt { key: input.bytes()?, at: UnixMs(input.number()?) },
        tag::PERSIST => Effect::Persist { key: input.bytes()? },
        tag::SET_CLOCK => Effect::SetClock { key: input.bytes()?, clock: input.clock()? },
        tag::FLUSH_DB => Effect::FlushDb,
        tag::FLUSH_ALL => Effect::FlushAll,
        tag::SWAP_DB => Effect::SwapDb { a: input.db()?, b: input.db()? },
        tag::FUNCTION_LOAD => Effect::FunctionLoad { name: input.bytes()?, code: input.bytes()? },
        tag::FUNCTION_DELETE => Effect::FunctionDelete { name: input.bytes()? },
        tag::FUNCTION_FLUSH => Effect::FunctionFlush,
        tag::INDEX_SET => Effect::IndexSet { name: input.bytes()?, definition: input.bytes()? },
        tag::INDEX_DELETE => Effect::IndexDelete { name: input.bytes()? },
        tag::JSON | tag::BLOOM => {
            let kind = if tag == tag::JSON { DataType::Json } else { DataType::Bloom };
            Effect::Typed { key: input.bytes()?, kind, edit: input.bytes()? }
        }
        tag::DIGEST_BEGIN => Effect::DigestBegin { at: input.number()?, order: input.number()? },
        tag::DIGEST_END => Effect::DigestEnd { at: input.number()?, digests: input.bytes()? },
        tag::OWNS => Effect::Owns { version: input.number()?, slots: input.bytes()? },
        tag::CUT => Effect::Cut { number: input.number()? },
        tag::TICK => Effect::Tick,
        tag::NOTE => Effect::Note { bytes: input.bytes()? },
        tag::SET_GROUPING => Effect::SetGrouping { text: input.bytes()? },
        tag::TRANSACTION => Effect::Transaction { bytes: input.bytes()? },
        tag::SET_STRING => {
            Effect::SetString { key: input.bytes()?, expiry: Expiry::Clear, value: input.bytes()? }
        }
        tag::SET_STRING_KEEP => {
            Effect::SetString { key: input.bytes()?, expiry: Expiry::Keep, value: input.bytes()? }
        }
        tag::SET_STRING_AT => Effect::SetString {
            key: input.bytes()?,
            expiry: Expiry::At(UnixMs(input.number()?)),
            value: input.bytes()?,
        },
        tag::APPEND => Effect::Append { key: input.bytes()?, value: input.bytes()? },
        tag::SET_RANGE => {
            Effect::SetRange { key: input.bytes()?, offset: input.number()?, value: input.bytes()? }
        }
        tag::INCR_BY => Effect::IncrBy { key: input.bytes()?, delta: input.signed()? },
        tag::HASH_SET => Effect::HashSet { key: input.bytes()?, pairs: input.pairs()? },
        tag::HASH_DELETE => Effect::HashDelete { key: input.bytes()?, fields: input.list()? },
        tag::HASH_SET_AND_KEEP => {
            Effect::HashSetAndKeep { key: input.bytes()?, pairs: input.pairs()? }
        }
        tag::HASH_EXPIRE => Effect::HashExpire { key: input.bytes()?, fields: input.timed()? },
        tag::HASH_PERSIST => Effect::HashPersist { key: input.bytes()?, fields: input.list()? },
        tag::SET_ADD => Effect::SetAdd { key: input.bytes()?, members: input.list()? },
        tag::SET_REMOVE => Effect::SetRemove { key: input.bytes()?, members: input.list()? },
        tag::ZSET_ADD => Effect::ZsetAdd { key: input.bytes()?, members: input.scored()? },
        tag::ZSET_REMOVE => Effect::ZsetRemove { key: input.bytes()?, members: input.list()? },
        tag::STREAM_ADD..=tag::STREAM_PRODUCERS => stream::decode(tag, input)?,
        tag => return decode_list(tag, input),
    })
}

fn decode_list<'a>(tag: u8, input: &mut Fields<'_, 'a>) -> Result<Effect<'a>, EffectError> {
    let end = match tag {
        tag::LIST_PUSH_HEAD | tag::LIST_POP_HEAD => End::Head,
        _ => End::Tail,
    };
    Ok(match tag {
        tag::LIST_PUSH_HEAD | tag::LIST_PUSH_TAIL => {
            Effect::ListPush { key: input.bytes()?, end, values: input.list()? }
        }
        tag::LIST_POP_HEAD | tag::LIST_POP_TAIL => {
            Effect::ListPop { key: input.bytes()?, end, count: input.number()? }
        }
        tag::LIST_SET => {
            Effect::ListSet { key: input.bytes()?, index: input.number()?, value: input.bytes()? }
        }
        tag::LIST_INSERT => Effect::ListInsert {
            key: input.bytes()?,
            index: input.number()?,
            value: input.bytes()?,
        },
        tag::LIST_TRIM => {
            Effect::ListTrim { key: input.bytes()?, start: input.number()?, count: input.number()? }
        }
        tag::LIST_REMOVE => Effect::ListRemove {
            key: input.bytes()?,
            count: input.signed()?,
            value: input.bytes()?,
        },
        unknown => return Err(EffectError::UnknownTag(unknown)),
    })
}

/// Reader of the fields of one payload.
struct Fields<'i, 'a>(&'i mut &'a [u8]);

impl<'a> Fields<'_, 'a> {
    fn bytes(&mut self) -> Result<&'a [u8], EffectError> {
        take_bytes(self.0).ok_or(EffectError::Malformed)
    }

    fn number(&mut self) -> Result<u64, EffectError> {
        take_u64(self.0).ok_or(EffectError::Malformed)
    }

    fn signed(&mut self) -> Result<i64, EffectError> {
        take_i64(self.0).ok_or(EffectError::Malformed)
    }

    fn db(&mut self) -> Result<u16, EffectError> {
        let db = u16::try_from(self.number()?).map_err(|_| EffectError::Malformed)?;
        if db < base::limits::DATABASES_MAX { Ok(db) } else { Err(EffectError::Malformed) }
    }

    fn clock(&mut self) -> Result<u32, EffectError> {
        u32::try_from(self.number()?).map_err(|_| EffectError::Malformed)
    }

    /// A count that the remaining bytes could hold, with at least `bytes_min` each.
    fn count(&mut self, bytes_min: usize) -> Result<usize, EffectError> {
        let count = usize::try_from(self.number()?).map_err(|_| EffectError::Malformed)?;
        let possible = self.0.len() / bytes_min;
        if count <= possible { Ok(count) } else { Err(EffectError::Malformed) }
    }

    fn list(&mut self) -> Result<Vec<&'a [u8]>, EffectError> {
        let count = self.count(1)?;
        (0..count).map(|_| self.bytes()).collect()
    }

    fn pairs(&mut self) -> Result<Vec<&'a [u8]>, EffectError> {
        let list = self.list()?;
        if list.len().is_multiple_of(2) { Ok(list) } else { Err(EffectError::Malformed) }
    }

    fn timed(&mut self) -> Result<Vec<(UnixMs, &'a [u8])>, EffectError> {
        let count = self.count(2)?;
        (0..count).map(|_| Ok((UnixMs(self.number()?), self.bytes()?))).collect()
    }

    fn scored(&mut self) -> Result<Vec<(f64, &'a [u8])>, EffectError> {
        let count = self.count(9)?;
        (0..count)
            .map(|_| {
                let (score, rest) =
                    self.0.split_first_chunk::<8>().ok_or(EffectError::Malformed)?;
                *self.0 = rest;
                let score = f64::from_le_bytes(*score);
                if score.is_nan() {
                    Err(EffectError::Malformed)
                } else {
                    Ok((score, self.bytes()?))
                }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests;
