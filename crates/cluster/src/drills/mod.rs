//! Drills: a real failure at a chosen time.

pub mod model;
mod plan;
pub(crate) mod state;

pub(crate) use plan::end;
pub use plan::{
    Refused, SECONDS_DEFAULT, SECONDS_MAX, SECONDS_MIN, Wish, addresses, order, plan, servers_on,
};
