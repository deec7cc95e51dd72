//! Drills: a real failure at a chosen time.

pub mod model;
mod network;
mod plan;
pub(crate) mod state;

pub use network::ServerSockets;
pub(crate) use plan::end;
pub use plan::{
    Refused, SECONDS_DEFAULT, SECONDS_MAX, SECONDS_MIN, Wish, addresses, order, plan, servers_on,
};
