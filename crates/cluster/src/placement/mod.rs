//! Which hosts and ports nodes and proxies get, and when they move.

mod choice;
pub mod ports;
pub(crate) mod proxies;
pub(crate) mod refill;
pub mod relocation;
pub mod resources;
pub(crate) mod state;

pub use choice::{
    Crowding, Spot, best, best_for_proxy, concern, crowding, spread, spread_shards, spread_to_homes,
};
