//! The key of an encoded effect, without decoding the rest: whoever sorts a log by slots looks at each effect of it.

use super::{Effect, tag};
use crate::varint::take_bytes;

/// The key that an effect is about. `None`: it is about two keys or about none.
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
        | tag::DIGEST_BEGIN
        | tag::DIGEST_END
        | tag::OWNS
        | tag::CUT
        | tag::TRANSACTION
        | tag::SET_GROUPING
        | tag::NOTE => None,
        _ => take_bytes(&mut fields),
    }
}

impl<'a> Effect<'a> {
    /// Like [`only_key`], for a decoded effect.
    pub fn only_key(&self) -> Option<&'a [u8]> {
        match self {
            Effect::Delete { key, .. }
            | Effect::Move { key, .. }
            | Effect::ExpireAt { key, .. }
            | Effect::Persist { key, .. }
            | Effect::SetClock { key, .. }
            | Effect::SetString { key, .. }
            | Effect::Append { key, .. }
            | Effect::SetRange { key, .. }
            | Effect::IncrBy { key, .. }
            | Effect::ListPush { key, .. }
            | Effect::ListPop { key, .. }
            | Effect::ListSet { key, .. }
            | Effect::ListInsert { key, .. }
            | Effect::ListTrim { key, .. }
            | Effect::ListRemove { key, .. }
            | Effect::HashSet { key, .. }
            | Effect::HashDelete { key, .. }
            | Effect::HashSetAndKeep { key, .. }
            | Effect::HashExpire { key, .. }
            | Effect::HashPersist { key, .. }
            | Effect::SetAdd { key, .. }
            | Effect::SetRemove { key, .. }
            | Effect::ZsetAdd { key, .. }
            | Effect::ZsetRemove { key, .. }
            | Effect::StreamAdd { key, .. }
            | Effect::StreamInsert { key, .. }
            | Effect::StreamAddNode { key, .. }
            | Effect::StreamDelete { key, .. }
            | Effect::StreamTrim { key, .. }
            | Effect::StreamSet { key, .. }
            | Effect::StreamSetGroup { key, .. }
            | Effect::StreamRemoveGroup { key, .. }
            | Effect::StreamSetConsumer { key, .. }
            | Effect::StreamRemoveConsumer { key, .. }
            | Effect::StreamDeliver { key, .. }
            | Effect::StreamClaim { key, .. }
            | Effect::StreamAck { key, .. }
            | Effect::StreamProducers { key, .. } => Some(key),
            Effect::Rename { .. }
            | Effect::Copy { .. }
            | Effect::FlushDb
            | Effect::FlushAll
            | Effect::SwapDb { .. }
            | Effect::FunctionLoad { .. }
            | Effect::FunctionDelete { .. }
            | Effect::FunctionFlush
            | Effect::DigestBegin { .. }
            | Effect::DigestEnd { .. }
            | Effect::Owns { .. }
            | Effect::Cut { .. }
            | Effect::Note { .. }
            | Effect::SetGrouping { .. }
            | Effect::Transaction { .. } => None,
        }
    }
}
