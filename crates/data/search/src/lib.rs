//! Search on hashes and JSON documents: see `docs/internals/design/search.md`.
//!
//! ```text
//!   Store --noted keys--> Indexes --> Index <--select-- Selection <--plan-- Request <--parse-- words
//!     |                                 |
//!     |                               hits
//!     |                                 v
//!     '------ values of the hits --> Reader --> Part --(one of each shard)--> finish --> reply
//! ```
//!
//! Invariants
//! - An index follows from the data alone, and is in no log or image.
//! - A query runs only on an index that has read all noted keys. Its answer is whole, or an error.
//! - Equal hits are in the order of their keys. So several shards give the answer of one shard.

mod aggregate;
mod cursors;
mod highlight;
mod hybrid;
mod index;
mod indexes;
mod info;
mod part;
mod query;
mod reader;
mod record;
mod reply;
mod request;
mod schema;
mod suggestions;
mod text;
mod value;
mod words;

use wire::resp::reply::ErrorReply;

pub use cursors::{Cursors, Rest};
pub use index::{Counts, GraphJob, Halt, Index, Key, Selection};
pub use indexes::{
    BUILDERS_MAX, Debt, Indexes, Opened, Resolved, Shard, Status, estimate_bytes, resolve,
};
pub use part::Part;
pub use reader::{Progress, Reader};
pub use reply::{Finisher, finish};
pub use request::{Kind, Peers, Request};
pub use schema::{Definition, Schema};
pub use suggestions::{Addition, Completion, Dictionary, Lookup};
pub use text::TextRules;

/// The most indexes and aliases of a database. Each write compares its key with all their prefixes.
pub const DEFINITIONS_MAX: usize = 1024;
/// The most rows that a shard returns for one query.
const ROWS_MAX: usize = 1_000_000;
/// The most bytes of values in these rows, and the most bytes that the steps of an aggregation add.
const ROWS_BYTES_MAX: usize = 256 << 20;

pub const TIMEOUT: ErrorReply = ErrorReply::new(
    "ERR Timeout limit was reached. Use a narrower query, a larger TIMEOUT, or the parameter search-timeout",
);

pub const MALFORMED_PART: ErrorReply = ErrorReply::new("ERR the part of a shard is malformed");

type Result<T, E = ErrorReply> = std::result::Result<T, E>;

/// Says whether long work must end. It is asked once in some microseconds.
pub type IsOver<'a> = &'a dyn Fn() -> bool;

#[cold]
fn error(text: impl std::fmt::Display) -> ErrorReply {
    format!("ERR {text}").into()
}

/// The refusal of a feature that Redis has.
#[cold]
fn not_built(feature: impl std::fmt::Display) -> ErrorReply {
    error(format_args!("{feature} is not supported by Pollux"))
}

/// The beginning of a client's word, for an error.
fn shown(word: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(&word[..word.len().min(128)])
}
