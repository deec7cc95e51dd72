//! Keeps figures over time: for each subject and second a row of whole numbers, one for each name.
//!
//! ```text
//!   rows --> a minute in memory --> 1 s for an hour --> 10 s for a day --> 1 min for 30 days --> charts
//!                                   `------------------- files of blocks --------------------'
//! ```
//!
//! Invariants
//! - A block has 60 steps of one subject and is never changed. Longer steps are made of the blocks on disk, so a process that is
//!   killed loses the minute in memory and nothing else.
//! - Files are bounded in number, and blocks in size: a subject takes at most [`SUBJECT_BYTES_MAX`]. [`Recorder::bound`] keeps all of
//!   them together below what there is room for.
//! - How old files are tells their number, not a clock. A clock that jumps removes nothing, and what is recorded later for the same
//!   time takes the place of what was there.
//! - Each block has a checksum. One that is damaged is a gap in a chart.
//!
//! Why no database: one that finds a damaged page may end the process, and a config server must not end for a chart.

mod block;
mod column;
mod names;
mod recorder;
mod scale;
mod segment;

pub use names::{Name, Rule};
pub use recorder::{Damage, Figures, Query, Recorder};
pub use scale::{SUBJECT_BYTES_MAX, step};

/// In the place of a number that is not known. Only names whose longer steps are means may have it.
pub const UNKNOWN: u64 = u64::MAX;
