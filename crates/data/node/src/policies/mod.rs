//! Decisions that need both the data and the clients: eviction, slots, mass removals, shutdown.

pub(crate) mod eviction;
pub(crate) mod removals;
pub(crate) mod sharding;
pub(crate) mod shutdown;
