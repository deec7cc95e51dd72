//! Carries out operations on the leader. Their record is in [`planner::operations`].
//!
//! ```text
//!   handler: check, begin --Raft--> State.operations --> supervisor --> a task for each running operation
//!                                          ^                                |  waits for reports, gives tasks to workers
//!                                          '------------ Advance -----------'
//! ```
//!
//! A new leader starts each task at the committed phase, so the function of a phase must be safe to run again.

pub(crate) mod autoscaling;
pub(crate) mod backup;
pub(crate) mod cutover;
pub(crate) mod erase;
pub(crate) mod feed_archives;
pub(crate) mod global;
pub(crate) mod lost_shard;
pub(crate) mod migration;
pub(crate) mod rebalance;
mod resize;
pub(crate) mod restore;
mod restore_file;
mod restore_keys;
mod restore_plan;
mod restore_room;
pub(crate) mod runner;
pub(crate) mod scale;
pub(crate) mod sharing;
pub(crate) mod stores;
pub(crate) mod supervisor;
pub(crate) mod undo;
pub(crate) mod upgrade;
mod watch;
pub(crate) mod workers;
