//! The key of an encoded effect, without decoding the rest: whoever sorts a log by slots looks at each effect of it.

use super::tag;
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
        | tag::NOTE => None,
        _ => take_bytes(&mut fields),
    }
}
