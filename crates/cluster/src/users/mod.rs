//! Users of the console and the API, their tokens, and the audit log.

pub(crate) mod audit;
pub(crate) mod state;
