//! A change between the standard edition and the cluster edition.

pub mod model;
mod plan;
pub(crate) mod state;

pub(crate) use plan::step;
