//! Which hosts and ports nodes and proxies get, and when they move.

pub mod addresses;
pub(crate) mod choice;
pub(crate) mod facts;
pub(crate) mod ledger;
pub mod model;
pub mod ports;
pub mod proxies;
pub(crate) mod refill;
pub mod relocation;
pub mod resources;
pub mod seen;
pub(crate) mod state;
