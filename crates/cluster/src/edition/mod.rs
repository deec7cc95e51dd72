//! A change between the standard edition and the cluster edition.

mod plan;
pub(crate) mod state;

pub(crate) use plan::step;
