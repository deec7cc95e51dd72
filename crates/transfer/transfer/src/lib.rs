//! Moves data between nodes, files and stores: archives of logs, backups, recovery from them, and migrations.
//!
//! ```text
//!   binlog/ of a node --Archiver--> Store --rebuild--> binlog/ of a new node
//!                                     |----keys------> masters of a running instance
//!                                     |----send_log--> a master, for the readers of a feed
//!                                     '----export----> dump.rdb
//!   a source <------migrate------> masters of a running instance
//!   pollux transfer (worker) --a process for each job--> pollux transfer --job
//! ```
//!
//! How it works: `docs/internals/design/backup.md`. No node waits for anything here.
//!
//! Invariants
//! - Nothing in the directory of a running node is written, created or locked.
//! - Any process may be killed at any moment: files get their names when they are whole, and the next process goes on by what is there.

mod archive;
mod catalog;
mod check;
mod erase;
mod error;
mod export;
mod follow;
mod head;
mod instances;
mod job;
mod keys;
mod listing;
mod manifest;
mod measure;
mod memory;
mod migrate;
mod names;
mod outlet;
mod plan;
mod priority;
mod progress;
mod rebuild;
mod records;
mod restore;
mod retention;
mod send_log;
mod settings;
mod store;
mod subset;
mod sum;
mod sweep;
mod worker;

pub use crate::store::{Store, StoreError};
pub use archive::{Archiver, Uploads};
pub use image::admit::{Gates, unfit};
pub use job::run_job;
pub use migrate::run_migration;
pub use outlet::Follower;
pub use worker::{Options, run};

/// The log of a node, in its directory.
const LOG_DIRECTORY: &str = "binlog";
