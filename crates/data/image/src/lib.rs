//! Images: saves the data of a store to an RDB file and loads it again. No node is needed for either.
//!
//! ```text
//!                  Snapshot::step                    snapshot writer (a thread for each file)
//!   store walk --> Encoder --pieces--> Weaver --> <name>.<n>.tmp -> fsync -> <name> -> fsync directory
//!
//!   file --> FileLoader: reader -> decoders (rdb::Cutter, rdb::Records) --> Store::load_batch
//!
//!   one value --> encode::dump --> payload of DUMP --> decode::body --> one value
//! ```
//!
//! Time, the position in the log and the priority of threads come in as values.
//!
//! Invariants
//! - The thread that owns the store never waits for a disk.
//! - A file gets its final name only when all of it is on disk: a crash leaves the old file or the new one.
//! - Pieces on the way out are bounded; the walk pauses while there are too many. Only what commands change
//!   ahead of the walk is buffered without a bound except that of the data.
//! - What is loaded replaces nothing until it was decoded and checked.

pub mod admit;
pub mod decode;
pub mod encode;
mod encoder;
mod facts;
mod file;
mod indexes;
mod load;
mod piece;
mod reload;
mod snapshot;
mod weave;

pub use facts::Facts;
pub use file::{FileError, FileWriter, Stream, UNSYNCED_BYTES_MAX};
pub use indexes::index_of;
pub use load::{FileLoader, LoadError, Loaded};
pub use piece::Piece;
pub use reload::{ReloadError, reload};
pub use snapshot::{Drain, Snapshot, SnapshotInfo, SnapshotStep};

/// The fact in the head of a file that says what its times were for the shard: they are those of the system's clock, and the shard's
/// time was ahead of that by so many milliseconds.
pub const CLOCK_LEAD: &str = aux::CLOCK_LEAD;

/// Names of the facts in the head of our files, beside those of Redis.
mod aux {
    pub(super) const OPID: &str = "pollux-opid";
    pub(super) const EPOCH: &str = "pollux-epoch";
    /// The shard's time minus the system's when the image was made, ms: what its times were for the shard. Without it they are the
    /// shard's own, as version 0.1.0 wrote them.
    pub(super) const CLOCK_LEAD: &str = "pollux-clock-lead";
    /// One of Redis: when the image was made, by the system's clock, in seconds.
    pub(super) const CREATED: &str = "ctime";
    /// Slots that the shard has at this position, as `0-5460,10923`. Left out where it has all.
    pub(super) const SLOTS: &str = "pollux-slots";
    /// The key groups at this position, if there are any.
    pub(super) const GROUPING: &str = "pollux-keep-together";
    /// The definition of one search index.
    pub(super) const INDEX: &str = "pollux-index";
    /// A part of the stamps of a shard of a global instance. Only a node reads them.
    pub(super) const STAMPS: &str = "pollux-stamps";
    /// One record of an unfinished transaction over several shards. Only a node reads these records.
    pub(super) const TRANSACTION: &str = "pollux-transaction";
    /// The newest stamps of the log at this position, as two numbers. Only a node reads them.
    pub(super) const LOG_STAMPS: &str = "pollux-log-stamps";
    /// One of Redis.
    pub(super) const STREAM_DB: &str = "repl-stream-db";
}

#[cfg(test)]
mod tests;
