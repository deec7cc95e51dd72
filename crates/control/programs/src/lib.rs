//! The programs of one service, that is, of an agent or a config server. See `docs/internals/design/upgrades.md`.
//!
//! ```text
//!   order --> service: fetch, check, choose --> record --> launcher: start the chosen program, or fall back
//! ```
//!
//! Invariants
//! - A received file is not executable until its SHA-256 has been checked.
//! - The installed file is never changed.
//! - The previous program is stored before the new program is chosen, and stays until the upgrade has ended.
//! - The launcher may be many versions older than its service. The record, the variables and the exit code between
//!   them never change their meaning.

mod launcher;
mod probe;
mod record;
mod service;
mod store;

pub use launcher::{Launcher, program_of};
pub use service::{FetchError, Programs};
pub use store::{Store, sha256_of};
