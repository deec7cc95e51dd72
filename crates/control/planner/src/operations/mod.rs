//! Operations: all work that takes longer than a request. `docs/internals/adr/0011-operations.md` gives the reasons for this design.
//!
//! ```text
//!   Begin --> phase --Advance--> phase --Advance--> Ended: done, failed or cancelled
//!               ^        '-- with the commands of that step, all or nothing
//!   Cancel -----'  only sets a mark; the leader rolls the work back and ends the operation
//! ```
//!
//! Invariants
//! - A phase holds everything that a new leader needs to continue.
//! - `Advance` names the expected version, so each step is committed only once, whichever leader proposes it.

pub mod leader;
pub mod model;
mod state;
mod view;

pub use view::{find, list, status};
