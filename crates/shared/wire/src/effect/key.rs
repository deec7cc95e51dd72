//! The keys of an effect, and the kind of change that the effect makes there.

use super::{Effect, tag};
use crate::varint::take_bytes;

/// The key of an encoded effect, without decoding the rest. `None`: the effect has two keys, or no key.
pub fn only_key(payload: &[u8]) -> Option<&[u8]> {
    let (&tag, mut fields) = payload.split_first()?;
    match tag {
        tag::RENAME
        | tag::COPY
        | tag::FLUSH_DB
        | tag::FLUSH_ALL
        | tag::SWAP_DB
        | tag::FUNCTION_LOAD
        | tag::FUNCTION_DELETE
        | tag::FUNCTION_FLUSH
        | tag::INDEX_SET
        | tag::INDEX_DELETE
        | tag::DIGEST_BEGIN
        | tag::DIGEST_END
        | tag::OWNS
        | tag::CUT
        | tag::TRANSACTION
        | tag::TICK
        | tag::SET_GROUPING
        | tag::NOTE => None,
        _ => take_bytes(&mut fields),
    }
}

/// The data that an effect changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope<'a> {
    Key(&'a [u8], Aspect),
    /// A value goes to another name or database. `to_db` is `None` for the database of `from`.
    Transfer {
        from: &'a [u8],
        to: &'a [u8],
        to_db: Option<u16>,
        keeps_source: bool,
    },
    /// All keys of one database, or of all databases.
    Flush {
        is_all: bool,
    },
    Swap(u16, u16),
    /// The slots of keys.
    Grouping,
    /// Libraries of functions, definitions of indexes, and marks in the log.
    NoKey,
}

/// The kind of change of one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Aspect {
    /// The value or a deadline.
    Value,
    /// The value, in a way that can end the wait of a blocked client.
    AwaitedValue,
    /// The clock for eviction.
    Usage,
    /// The IDs of a stream, its consumer groups, and the entries that are done for a group.
    Groups,
    /// A consumer group is removed.
    GroupRemoval,
    /// The consumers, deliveries and producers of a stream.
    Clients,
}

impl<'a> Effect<'a> {
    #[inline]
    pub fn scope(&self) -> Scope<'a> {
        match *self {
            Effect::Delete { key, .. }
            | Effect::SetString { key, .. }
            | Effect::ListPush { key, .. }
            | Effect::ZsetAdd { key, .. }
            | Effect::StreamAdd { key, .. }
            | Effect::StreamInsert { key, .. }
            | Effect::StreamAddNode { key, .. } => Scope::Key(key, Aspect::AwaitedValue),
            Effect::ExpireAt { key, .. }
            | Effect::Persist { key, .. }
            | Effect::Append { key, .. }
            | Effect::SetRange { key, .. }
            | Effect::IncrBy { key, .. }
            | Effect::ListPop { key, .. }
            | Effect::ListSet { key, .. }
            | Effect::ListInsert { key, .. }
            | Effect::ListTrim { key, .. }
            | Effect::ListRemove { key, .. }
            | Effect::HashSet { key, .. }
            | Effect::HashSetAndKeep { key, .. }
            | Effect::HashDelete { key, .. }
            | Effect::HashExpire { key, .. }
            | Effect::HashPersist { key, .. }
            | Effect::SetAdd { key, .. }
            | Effect::SetRemove { key, .. }
            | Effect::ZsetRemove { key, .. }
            | Effect::Typed { key, .. }
            | Effect::StreamDelete { key, .. }
            | Effect::StreamTrim { key, .. } => Scope::Key(key, Aspect::Value),
            Effect::SetClock { key, .. } => Scope::Key(key, Aspect::Usage),
            Effect::StreamSet { key, .. }
            | Effect::StreamSetGroup { key, .. }
            | Effect::StreamRemoveConsumer { key, .. }
            | Effect::StreamClaim { key, .. }
            | Effect::StreamAck { key, .. } => Scope::Key(key, Aspect::Groups),
            Effect::StreamRemoveGroup { key, .. } => Scope::Key(key, Aspect::GroupRemoval),
            Effect::StreamSetConsumer { key, .. }
            | Effect::StreamDeliver { key, .. }
            | Effect::StreamProducers { key, .. } => Scope::Key(key, Aspect::Clients),
            Effect::Rename { from, to } => {
                Scope::Transfer { from, to, to_db: None, keeps_source: false }
            }
            Effect::Copy { from, to_db, to } => {
                Scope::Transfer { from, to, to_db: Some(to_db), keeps_source: true }
            }
            Effect::Move { key, to_db } => {
                Scope::Transfer { from: key, to: key, to_db: Some(to_db), keeps_source: false }
            }
            Effect::FlushDb => Scope::Flush { is_all: false },
            Effect::FlushAll => Scope::Flush { is_all: true },
            Effect::SwapDb { a, b } => Scope::Swap(a, b),
            Effect::SetGrouping { .. } => Scope::Grouping,
            Effect::FunctionLoad { .. }
            | Effect::FunctionDelete { .. }
            | Effect::FunctionFlush
            | Effect::IndexSet { .. }
            | Effect::IndexDelete { .. }
            | Effect::DigestBegin { .. }
            | Effect::DigestEnd { .. }
            | Effect::Owns { .. }
            | Effect::Cut { .. }
            | Effect::Note { .. }
            | Effect::Tick
            | Effect::Transaction { .. } => Scope::NoKey,
        }
    }

    /// Like [`only_key`], for a decoded effect.
    pub fn only_key(&self) -> Option<&'a [u8]> {
        match (self.scope(), self) {
            (Scope::Key(key, _), _) | (_, &Effect::Move { key, .. }) => Some(key),
            _ => None,
        }
    }
}
