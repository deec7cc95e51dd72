//! Which node is master of a shard: leases, failover and switchover.

pub mod confirmed;
pub(crate) mod disk;
pub mod failover;
mod in_sync;
pub mod lease;
pub(crate) mod plan;
pub(crate) mod preference;
pub mod routed;
pub mod seen;
mod state;
pub(crate) mod successor;
pub mod switchover;
pub mod vip;
