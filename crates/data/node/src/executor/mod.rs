//! The executor's loop: each turn runs commands, and then housekeeping.

pub(crate) mod expiry;
pub(crate) mod housekeep;
pub mod turn;
