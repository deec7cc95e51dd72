//! The machines of a cluster: how they join, and what their reports show.

pub mod clocks;
pub mod exits;
pub(crate) mod invites;
pub(crate) mod machines;
pub mod model;
pub mod silent;
pub(crate) mod state;
