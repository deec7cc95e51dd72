//! Checkpoints: when the node writes an image of its data, and how it starts from one. Crate `image` makes and reads the files.
//!
//! ```text
//!   save points, BGSAVE, replicas --> checkpoint --> image::Snapshot --> file --> manifest of the log --> export (dump.rdb)
//!                                        '-- crate::basics::pacer: how much of the executor the walk gets
//!
//!   start --> restore: image::FileLoader, then the log after the checkpoint
//! ```

pub mod checkpoint;
pub(crate) mod export;
pub(crate) mod parts;
pub mod requests;
pub mod restore;

pub use restore::{Restore, RestoreError, RestoreProgress};

/// Added to the niceness of threads that write and load images.
const NICENESS: i32 = 10;

/// Lowers the priority of the calling thread: where the executor wants the same core, files can wait.
pub(crate) fn lower_priority() {
    net::stand_back(NICENESS);
}

#[cfg(test)]
mod faults;
