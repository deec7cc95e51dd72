//! Users of the console and the API, their tokens, and the audit log.

pub(crate) mod audit;
pub mod model;
pub(crate) mod state;
