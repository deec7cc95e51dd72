//! The rules by which regions that all take writes converge, as functions of stamps and a store.
//!
//! ```text
//!   region A                                               region B
//!   effect ─ Shard::write ─ change ─ log ─ Batcher ─ batch ─ Shard::receive ─ outcome: ordinary effects ─ log
//!                │                                                │
//!             stamps                                           stamps       until Shard::collect finds them settled
//! ```
//!
//! `docs/internals/design/regions.md` explains the design, and `docs/reference/conflicts.md` the rules. Read `change`, `progress` and `key`
//! first, then `shard`.
//!
//! Invariants
//! - Regions that have applied the same changes have the same data, whatever the order between regions was.
//! - Data is plain, and changes only by effects. A key whose writes are settled has no stamps.
//! - Nothing here reads a clock or does I/O, and no region waits for another.

mod amount;
mod change;
mod codec;
mod host;
mod key;
mod note;
mod outcome;
mod patch;
mod plain;
mod progress;
mod ranges;
mod rules;
mod shard;
mod sketch;
mod stamp;
mod table;

pub use amount::Amount;
pub use change::Change;
pub use codec::DecodeError;
pub use host::{Conflict, Host};
pub use key::{Cause, Redo, Unsent};
pub use note::{ALL_SLOTS, Batch, Batcher, Flush, Mark, Membership, Note, Report, Slots};
pub use patch::PATCHED_BYTES_MIN;
pub use plain::{WAITING, digest, own_stream_id, waiting};
pub use progress::{Peer, Progress};
pub use rules::{RESENT_BYTES_MAX, Refusal, Rule, rule};
pub use shard::{
    AWAY_GRACE_MS, Counted, Hold, KeyFilter, LoadError, Mode, Receipt, Shard, Via, Waiting,
};
pub use sketch::Rank;
pub use stamp::{Member, Region, Stamp};
