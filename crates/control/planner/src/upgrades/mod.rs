//! Upgrades: all processes change to another program, one at a time. Pure. See `docs/internals/design/upgrades.md`.
//!
//! ```text
//!   Begin --> forward --Complete--> trial --Finish--> closed, new capabilities on
//!                '------GoBack--------'--> back --End--> closed
//! ```
//!
//! Invariants
//! - The state names at most one step, so a new leader never restarts a second process beside the first.
//! - While an upgrade is open, the cluster uses only the capabilities that it had before.

mod health;
pub mod model;
pub mod pace;
pub mod plan;
pub mod policy;
pub(crate) mod seen;
mod state;
pub mod view;
