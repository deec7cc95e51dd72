//! JSON documents: see `docs/internals/design/json.md`.
//!
//! ```text
//!   text --parse--> Packed --+--> Edit --bytes--> log --apply--> Document --root--> Json --Printer--> text
//!                            |                                                       |
//!   path --parse--> Path ----+----------------- locations <----------- find ---------'
//! ```
//!
//! Invariants
//! - An edit names locations and final values. So a replica evaluates no path, and does no arithmetic.
//! - The members of an object keep the order in which they were added.
//! - No value lies deeper than [`DEPTH_MAX`], which bounds all recursion.

mod document;
mod edit;
mod location;
mod packed;
mod parse;
mod patch;
mod path;
mod precision;
mod print;
mod tree;
mod undo;
mod value;

pub use document::Document;
pub use edit::{Change, Changes, Edit};
pub use location::{Location, Step};
pub use packed::Packed;
pub use patch::{Condition, merge, set};
pub use path::{Found, Path};
pub use precision::Precision;
pub use print::{Printer, REPLY_BYTES_MAX, Style, TextPieces};
pub use undo::undo;
pub use value::{Array, Elements, Json, Members, Number, Object};

/// The most arrays and objects around a value.
pub const DEPTH_MAX: usize = 128;
/// The largest packed document. Its text is at most six times as long, and so fits a string of an RDB file.
pub const DOCUMENT_BYTES_MAX: usize = 256 << 20;

/// Why a text, a path or an edit is refused. Clients get these words.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error("{why} at line {line} column {column}")]
    Text { why: &'static str, line: usize, column: usize },
    #[error("invalid JSON path: {why} at position {position}")]
    Path { why: &'static str, position: usize },
    #[error("the JSON path needs too much work, or has too many matches. Use a narrower path")]
    TooMuchWork,
    #[error("recursion limit exceeded: a JSON document has at most {DEPTH_MAX} levels")]
    TooDeep,
    #[error("a JSON document has at most {} MiB", DOCUMENT_BYTES_MAX >> 20)]
    TooLarge,
    #[error("the reply is longer than {} MiB. Ask for a smaller part", REPLY_BYTES_MAX >> 20)]
    TooLong,
    #[error("new objects must be created at the root")]
    NotAtRoot,
    #[error("wrong static path: only a path to a single place can add a member")]
    NotStatic,
    #[error("array index out of range")]
    NoSuchIndex,
    #[error("value out of range for {0}")]
    OutOfRange(&'static str),
    #[error("the edit is malformed, or does not fit the document")]
    Misfit,
}
