//! Which hosts and ports nodes and proxies get, and when they move.

pub mod addresses;
pub mod capacity;
pub(crate) mod choice;
pub(crate) mod facts;
pub(crate) mod ledger;
pub(crate) mod load;
pub mod model;
pub mod ports;
pub mod proxies;
pub mod rebalance;
pub mod relays;
pub mod relocation;
pub mod resources;
pub mod seating;
pub mod seen;
pub(crate) mod state;
