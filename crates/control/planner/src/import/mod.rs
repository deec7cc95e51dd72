//! An instance that takes over the data of a running server.

pub mod cutover;
pub mod model;
pub mod progress;
pub(crate) mod state;
