//! Which node is master of a shard: leases, failover and switchover.

pub(crate) mod disk;
pub mod failover;
pub mod lease;
pub(crate) mod preference;
pub mod switchover;
pub mod vip;
