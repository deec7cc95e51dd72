//! The ordered history of a shard on disk.
//!
//! ```text
//!                     commit                 take             fdatasync
//!   executor: Appender ------> Tail (memory) -----> writer ------------> syncer
//!                               |                     |
//!                     Cursor <--+---- Reader <--- segments, MANIFEST, checkpoints
//! ```
//!
//! [`Directory::open`] locks and recovers; [`Directory::start`] gives the executor its [`Appender`];
//! every other thread uses a [`Log`] handle. From outside, a [`Survey`] reads what is there.
//! A log without a disk has only the tail: see `ring`.
//!
//! Invariants
//! - Payloads are not interpreted here.
//! - The executor never does I/O and never waits, except where a role changes.
//! - Nothing is removed before what replaces it is durable.

mod appender;
mod buffer;
mod consumer;
mod cursor;
mod directory;
mod disk;
mod history;
mod index;
mod lead;
mod log;
mod manifest;
mod newest;
mod progress;
mod prune;
mod recover;
mod retention;
mod ring;
mod segment;
mod space;
mod survey;
mod sync;
mod tail;
mod verify;
mod writer;

pub use appender::{Appender, RawBatch, RawError};
pub use consumer::{Consumer, NAMED_CONSUMERS_MAX, NamedConsumer, RegisterError};
pub use cursor::{Cursor, ReadError, Reader, Records, Step};
pub use directory::{Directory, Discarded, OpenError, Torn};
pub use disk::{Disk, RealDisk, create_anew, is_full};
pub use history::{History, HistoryError, MASTERSHIPS_COUNT_MAX, Mastership};
pub use lead::{LEAD, keep_lead, read_lead};
pub use log::{Log, Options, SyncPolicy};
pub use manifest::{
    CHECKPOINTS_KEPT, Checkpoint, Discards, MANIFEST, Manifest, ManifestError, Owner,
};
pub use progress::{Barrier, Health, Troubles, Waker};
pub use prune::{Prunable, Prune};
pub use retention::Retention;
pub use space::{Margin, Room};
pub use survey::{FileEnd, FileKind, Holder, RecordFile, Survey, Visited, Walk};
pub use tail::Batch;
pub use verify::{Finding, Verdict, verify};
