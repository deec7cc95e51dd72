//! Migrations between a source and an instance.
//!
//! ```text
//!   Start --> source takes writes --Begin(Prepare), Drain, Switch--> instance takes writes --End-->
//!                     ^------------ rollback: the same three steps ------------'
//! ```
//!
//! Invariant: at most one side takes writes. `Switch` is applied only with the proof of the newest order, from the present masters.

pub mod inherit;
pub mod model;
pub mod orders;
mod state;
pub mod view;
